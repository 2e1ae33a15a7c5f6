import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.eclipse.paho.client.mqttv3.IMqttDeliveryToken;
import org.eclipse.paho.client.mqttv3.MqttCallback;
import org.eclipse.paho.client.mqttv3.MqttClient;
import org.eclipse.paho.client.mqttv3.MqttConnectOptions;
import org.eclipse.paho.client.mqttv3.MqttException;
import org.eclipse.paho.client.mqttv3.MqttMessage;
import org.eclipse.paho.client.mqttv3.persist.MemoryPersistence;

/** Paho for Java with MQTT 3.1.1, against the broker at MQTT_HOST. Prints a line for each check that holds. */
public class PahoMqtt3 implements MqttCallback {
    static final int PATIENCE_SECONDS = 60;

    final BlockingQueue<String> events = new LinkedBlockingQueue<>();
    final MqttClient client;

    public static void main(String[] arguments) throws Exception {
        // Paho's threads would keep the process alive after a failure.
        Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        var publisher = new PahoMqtt3("publisher", false);
        var subscriber = new PahoMqtt3("subscriber", true);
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
        subscriber = new PahoMqtt3("subscriber", true);
        subscriber.expect("orders/late queued");
        System.out.println("ok a persistent session");

        subscriber.publish("state", "on", 1, true);
        publisher.client.subscribe("state", 1);
        publisher.expect("state on");
        System.out.println("ok a retained message");

        new PahoMqtt3("publisher", false);
        publisher.expect("disconnected");
        System.out.println("ok a takeover");
        System.exit(0);
    }

    PahoMqtt3(String id, boolean isPersistent) throws MqttException {
        var options = new MqttConnectOptions();
        options.setMqttVersion(MqttConnectOptions.MQTT_VERSION_3_1_1);
        options.setUserName("juliet");
        options.setPassword("wherefore".toCharArray());
        options.setCleanSession(!isPersistent);
        client = new MqttClient("tcp://" + System.getenv("MQTT_HOST") + ":1883", id, new MemoryPersistence());
        client.setTimeToWait(PATIENCE_SECONDS * 1000);
        client.setCallback(this);
        client.connect(options);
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
    public void connectionLost(Throwable cause) {
        events.add("disconnected");
    }

    @Override
    public void deliveryComplete(IMqttDeliveryToken token) {}
}
