import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.eclipse.paho.mqttv5.client.IMqttToken;
import org.eclipse.paho.mqttv5.client.MqttAsyncClient;
import org.eclipse.paho.mqttv5.client.MqttCallback;
import org.eclipse.paho.mqttv5.client.MqttClient;
import org.eclipse.paho.mqttv5.client.MqttConnectionOptions;
import org.eclipse.paho.mqttv5.client.MqttDisconnectResponse;
import org.eclipse.paho.mqttv5.client.persist.MemoryPersistence;
import org.eclipse.paho.mqttv5.common.MqttException;
import org.eclipse.paho.mqttv5.common.MqttMessage;
import org.eclipse.paho.mqttv5.common.packet.MqttProperties;

/** Paho for Java with MQTT 5, against the broker at MQTT_HOST. Prints a line for each check that holds. */
public class PahoMqtt5 implements MqttCallback {
    static final int PATIENCE_SECONDS = 60;
    static final int BURST = 300;
    static final String URL = "tcp://" + System.getenv("MQTT_HOST") + ":1883";

    final BlockingQueue<String> events = new LinkedBlockingQueue<>();
    final MqttClient client;

    public static void main(String[] arguments) throws Exception {
        // Paho's threads would keep the process alive after a failure.
        Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        var publisher = new PahoMqtt5("publisher", false);
        var subscriber = new PahoMqtt5("subscriber", true);
        subscriber.client.subscribe("orders/+", 2);
        for (int qos = 0; qos <= 2; qos++) {
            for (int number = 0; number < 20; number++) {
                publisher.publish("orders/" + qos, "order " + number, qos, false);
                subscriber.expect("orders/" + qos + " order " + number);
            }
        }
        System.out.println("ok every QoS");

        subscriber.client.disconnect();
        publisher.publish("orders/late", "queued", 1, false);
        subscriber = new PahoMqtt5("subscriber", true);
        subscriber.expect("orders/late queued");
        System.out.println("ok a persistent session");

        subscriber.publish("state", "on", 1, true);
        publisher.client.subscribe("state", 1);
        publisher.expect("state on");
        System.out.println("ok a retained message");

        new PahoMqtt5("publisher", false);
        publisher.expect("disconnected 0x8e");
        System.out.println("ok a takeover");

        resendAfterReconnect(subscriber);
        System.out.println("ok a reconnect with publishes in flight");
        System.exit(0);
    }

    /** With topic aliases Paho would resend these without their topic. */
    static void resendAfterReconnect(PahoMqtt5 subscriber) throws Exception {
        var client = new MqttAsyncClient(URL, "resender", new MemoryPersistence());
        client.connect(options(true)).waitForCompletion(PATIENCE_SECONDS * 1000);
        for (int number = 0; number < BURST; number++) {
            client.publish("orders/" + number % 2, ("burst " + number).getBytes(UTF_8), 2, false);
        }
        client.disconnectForcibly(0, 0, false);
        // An error in a thread of the former connection would end the next one.
        for (var thread : Thread.getAllStackTraces().keySet()) {
            if (thread.getName().matches("MQTT (Snd|Rec): resender")) {
                thread.join(PATIENCE_SECONDS * 1000);
            }
        }
        client.connect(options(true)).waitForCompletion(PATIENCE_SECONDS * 1000);
        for (int number = 0; number < BURST; number++) {
            subscriber.expect("orders/" + number % 2 + " burst " + number);
        }
    }

    static MqttConnectionOptions options(boolean isPersistent) {
        var options = new MqttConnectionOptions();
        options.setUserName("juliet");
        options.setPassword("wherefore".getBytes(UTF_8));
        options.setCleanStart(!isPersistent);
        options.setSessionExpiryInterval(isPersistent ? 3600L : 0L);
        return options;
    }

    PahoMqtt5(String id, boolean isPersistent) throws MqttException {
        client = new MqttClient(URL, id, new MemoryPersistence());
        client.setTimeToWait(PATIENCE_SECONDS * 1000);
        client.setCallback(this);
        client.connect(options(isPersistent));
    }

    void publish(String topic, String text, int qos, boolean retain) throws MqttException {
        client.publish(topic, text.getBytes(UTF_8), qos, retain);
    }

    void expect(String expected) throws InterruptedException {
        var event = events.poll(PATIENCE_SECONDS, TimeUnit.SECONDS);
        if (!expected.equals(event)) {
            throw new AssertionError("expected " + expected + ", got " + event);
        }
    }

    @Override
    public void messageArrived(String topic, MqttMessage message) {
        events.add(topic + " " + new String(message.getPayload(), UTF_8));
    }

    @Override
    public void disconnected(MqttDisconnectResponse response) {
        events.add("disconnected 0x%x".formatted(response.getReturnCode()));
    }

    @Override
    public void mqttErrorOccurred(MqttException error) {
        events.add(error.toString());
    }

    @Override
    public void deliveryComplete(IMqttToken token) {}

    @Override
    public void connectComplete(boolean isReconnect, String uri) {}

    @Override
    public void authPacketArrived(int reason, MqttProperties properties) {}
}
