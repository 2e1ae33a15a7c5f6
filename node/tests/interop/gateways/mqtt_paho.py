"""The features of MQTT as paho-mqtt sees them. That a message does not come is shown by a later one on its topic."""

import time

from mqtt_client import PATIENCE, Device, properties, run
from paho.mqtt.client import MQTTv5, MQTTv311
from paho.mqtt.packettypes import PacketTypes


def every_qos_in_both_versions_and_over_websocket() -> None:
    payload = bytes(range(256)) * 160
    for protocol, transport, port in ((MQTTv311, "tcp", 1883), (MQTTv5, "tcp", 1883), (MQTTv311, "websockets", 8083)):
        device = Device(protocol=protocol, transport=transport).connect(port=port)
        for granted in range(3):
            device.subscribe("qos/+", granted)
            for qos in range(3):
                device.publish("qos/é", payload, qos)
                message = device.message()
                assert (message.topic, message.qos, message.payload) == ("qos/é", min(qos, granted), payload)
        device.leave()


def user_names_are_accounts() -> None:
    assert Device(user="juliet@localhost").connect().granted.AssignedClientIdentifier
    for user, password in (("juliet", "therefore"), ("nobody", "wherefore"), ("juliet@elsewhere", "wherefore")):
        Device(user=user, password=password).connect(expect=0x86)


def only_a_retained_publish_changes_the_retained_value() -> None:
    writer = Device().connect()
    writer.publish("kept/a", "retained", retain=True)
    writer.publish("kept/a", "passing")
    for topic in ("kept/a", "kept/#", "+/a"):
        reader = Device(user="romeo").connect().subscribe(topic)
        while not (message := reader.message()).retain:
            pass  # a publish that was still on its way
        assert message.payload == b"retained", topic
    writer.publish("kept/a", "", retain=True)
    reader = Device().connect().subscribe("kept/a")
    writer.publish("kept/a", "later")
    while (message := reader.message()).payload != b"later":
        assert not message.retain, message.payload


def subscription_options_apply() -> None:
    device, other = Device().connect(), Device().connect()
    device.publish("options", "old", retain=True)
    device.subscribe("options", identifier=77, noLocal=True, retainAsPublished=True, retainHandling=2)
    device.publish("options", "own")
    other.publish("options", "new", retain=True)
    message = device.message()
    assert (message.payload, message.retain, message.properties.SubscriptionIdentifier) == (b"new", True, [77])
    device.paho.unsubscribe(["options", "never"])
    assert [reason.value for reason in device.wait("unsubscribe")[1]] == [0, 0x11]


def a_will_follows_only_a_lost_connection() -> None:
    watcher = Device(user="romeo").connect().subscribe("wills")
    for name, delay, end in (("left", 0, Device.leave), ("lost", 0, Device.vanish), ("delayed", 1, Device.vanish)):
        device = Device(name)
        device.paho.will_set("wills", name, 1, properties=properties(PacketTypes.WILLMESSAGE, WillDelayInterval=delay))
        end(device.connect(SessionExpiryInterval=600))
    assert sorted(watcher.texts(2)) == ["delayed", "lost"]


def a_session_keeps_messages_until_a_clean_start() -> None:
    Device("sleeper", protocol=MQTTv311, clean_session=False).connect().subscribe("mail/#", 2).leave()
    writer = Device(user="romeo").connect()
    for number in range(20):
        writer.publish("mail/box", str(number), 2)
    sleeper = Device("sleeper", protocol=MQTTv311, clean_session=False).connect()
    assert sleeper.session_present
    assert sleeper.texts(20) == [str(number) for number in range(20)]
    assert not Device("sleeper").connect().session_present
    sleeper.wait("disconnect")


def a_session_expires() -> None:
    watcher = Device().connect().subscribe("expired")
    device = Device("brief")
    # The end of the session cuts the delay short.
    device.paho.will_set("expired", "now", 1, properties=properties(PacketTypes.WILLMESSAGE, WillDelayInterval=3600))
    device.connect(SessionExpiryInterval=1).vanish()
    assert watcher.texts(1) == ["now"]
    assert not Device("brief").connect(clean=False).session_present


def a_shared_subscription_delivers_each_message_once() -> None:
    workers = [Device(user=user).connect().subscribe("$share/pool/jobs/+") for user in ("juliet", "romeo")]
    writer = Device().connect()
    for number in range(40):
        writer.publish("jobs/new", str(number))
    deadline = time.monotonic() + PATIENCE
    while sum(shares := [worker.events["message"].qsize() for worker in workers]) < 40:
        assert time.monotonic() < deadline, shares
        time.sleep(0.01)
    assert all(shares), shares
    assert sorted(int(text) for worker, share in zip(workers, shares) for text in worker.texts(share)) == list(range(40))


def a_request_finds_its_response() -> None:
    server, client = Device(user="romeo").connect().subscribe("ask"), Device().connect().subscribe("answer")
    sent = {
        "ResponseTopic": "answer",
        "CorrelationData": b"\0\xff",
        "ContentType": "text/plain",
        "PayloadFormatIndicator": 1,
        "UserProperty": [("b", "1"), ("a", "<2>"), ("b", "3")],
    }
    client.publish("ask", "time?", MessageExpiryInterval=600, **sent)
    request = server.message().properties
    assert {name: getattr(request, name) for name in sent} == sent
    assert 0 < request.MessageExpiryInterval <= 600
    server.publish(request.ResponseTopic, "noon", CorrelationData=request.CorrelationData)
    assert client.message().properties.CorrelationData == b"\0\xff"


def a_takeover_is_read_with_its_reason() -> None:
    for bytes_max in (1000, 30):
        first = Device("twin").connect(MaximumPacketSize=bytes_max)
        second = Device("twin").connect()
        assert first.wait("disconnect")[1] == "Session taken over"
        second.leave()


def receive_maximum_holds_deliveries_back() -> None:
    slow = Device(manual_ack=True).connect(ReceiveMaximum=1).subscribe("flow")
    for number in range(5):
        slow.publish("flow", str(number))
    for number in range(5):
        message = slow.message()
        slow.publish("round-trip", "x")
        assert int(message.payload) == number and slow.events["message"].empty()
        slow.paho.ack(message.mid, 1)


def a_refused_publish_has_a_reason_code() -> None:
    device = Device().connect()
    assert device.publish("$SYS/x", "x") == 0x87
    assert device.publish("long" * 300, "x") == 0x90
    assert device.publish("allowed", "x") < 0x80


CHECKS = [
    every_qos_in_both_versions_and_over_websocket,
    user_names_are_accounts,
    only_a_retained_publish_changes_the_retained_value,
    subscription_options_apply,
    a_will_follows_only_a_lost_connection,
    a_session_keeps_messages_until_a_clean_start,
    a_session_expires,
    a_shared_subscription_delivers_each_message_once,
    a_request_finds_its_response,
    a_takeover_is_read_with_its_reason,
    receive_maximum_holds_deliveries_back,
    a_refused_publish_has_a_reason_code,
]

if __name__ == "__main__":
    run(CHECKS)
