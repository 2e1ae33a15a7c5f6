"""paho-mqtt as the MQTT checks use it: a client whose every event can be waited for. The broker's address is in MQTT_HOST."""

import os
import queue
import socket
import sys
from collections.abc import Callable, Iterable
from typing import Any

from paho.mqtt import client as paho
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties
from paho.mqtt.subscribeoptions import SubscribeOptions

HOST = os.environ["MQTT_HOST"]
PATIENCE = 60  # seconds for anything that has to happen


def properties(packet_type: int, **values: object) -> Properties | None:
    """The properties of a packet, by paho's names."""
    made = Properties(packet_type)
    for name, value in values.items():
        setattr(made, name, value)
    return made if values else None


class Device:
    """One connection, with MQTT 5 unless `options` for paho say otherwise. It never reconnects."""

    def __init__(self, client_id: str = "", user: str = "juliet", password: str = "wherefore", **options: Any) -> None:
        options.setdefault("protocol", paho.MQTTv5)
        self.paho = paho.Client(paho.CallbackAPIVersion.VERSION2, client_id, reconnect_on_failure=False, **options)
        self.paho.username_pw_set(user, password)
        self.events: dict[str, queue.Queue[Any]] = {}
        for name in ("connect", "disconnect", "message", "publish", "subscribe", "unsubscribe"):
            events = self.events[name] = queue.Queue()
            setattr(self.paho, f"on_{name}", lambda _client, _data, *event, put=events.put: put(event))

    def wait(self, event: str) -> Any:
        """The arguments of paho's next call of `on_EVENT`."""
        return self.events[event].get(timeout=PATIENCE)

    def connect(self, host: str = HOST, port: int = 1883, clean: bool = True, expect: int = 0, **values: object) -> "Device":
        """Connects with these properties, and checks the reason code."""
        extra = {"clean_start": clean, "properties": properties(PacketTypes.CONNECT, **values)}
        self.paho.connect(host, port, **(extra if self.paho.protocol == paho.MQTTv5 else {}))
        self.paho.loop_start()
        flags, reason, self.granted = self.wait("connect")
        assert reason.value == expect, reason
        self.session_present = flags.session_present
        return self

    def subscribe(self, topic: str, qos: int = 1, identifier: int = 0, **options: Any) -> "Device":
        if self.paho.protocol == paho.MQTTv5:
            numbered = properties(PacketTypes.SUBSCRIBE, SubscriptionIdentifier=identifier) if identifier else None
            self.paho.subscribe(topic, options=SubscribeOptions(qos, **options), properties=numbered)
        else:
            self.paho.subscribe(topic, qos)
        [granted] = self.wait("subscribe")[1]
        assert granted.value == qos, granted
        return self

    def publish(self, topic: str, payload: str | bytes, qos: int = 1, retain: bool = False, **values: object) -> int:
        """Publishes with these properties, and returns the reason code of the acknowledgement."""
        self.paho.publish(topic, payload, qos, retain, properties(PacketTypes.PUBLISH, **values))
        return self.wait("publish")[1].value

    def message(self) -> paho.MQTTMessage:
        return self.wait("message")[0]

    def texts(self, count: int) -> list[str]:
        """The payloads of the next messages."""
        return [self.message().payload.decode() for _ in range(count)]

    def leave(self) -> None:
        self.paho.disconnect()
        self.wait("disconnect")

    def vanish(self) -> None:
        """Closes the socket without DISCONNECT."""
        self.paho.socket().shutdown(socket.SHUT_RDWR)
        self.wait("disconnect")


def run(checks: Iterable[Callable[[], None]]) -> None:
    """Runs the checks that the command line names, or all, and prints a line for each that holds."""
    for check in checks:
        if check.__name__ in (sys.argv[1:] or [check.__name__]):
            check()
            print("ok", check.__name__, flush=True)
