"""Load for a cluster whose nodes restart: paho clients with persistent sessions publish numbers with QoS 1.

The edges are at MQTT_HOST and at the address in the first argument; a client that loses one goes to the other. The
other arguments are accounts. Each line of input is answered with "flowing" once every subscriber has got all that was
published before it, and more. When the input ends, every number must have been acknowledged and have arrived, also at
a subscriber that was away all the time.
"""

import sys
import threading
import time
from collections.abc import Callable
from typing import Any

from mqtt_client import HOST, PATIENCE, Device, PacketTypes, paho, properties

WINDOW = 4  # publishes of one client that are not acknowledged
PAUSE = 0.05  # seconds between two of them


class Roamer:
    """A client with a persistent session, which connects again at the next edge. paho repeats its open publishes."""

    def __init__(self, name: str, user: str, hosts: list[str], protocol: int) -> None:
        self.name, self.hosts = f"{user}/{name}", hosts
        self.received: set[int] = set()
        self.answers: list[Any] = []
        self.session_present: list[bool] = []
        self.subscribed = threading.Event()
        modern = protocol == paho.MQTTv5
        self.paho = paho.Client(paho.CallbackAPIVersion.VERSION2, name, None if modern else False, protocol=protocol)
        self.paho.username_pw_set(user, "wherefore")
        self.paho.reconnect_delay_set(1, 1)
        self.paho.on_connect = self.connected
        self.paho.on_disconnect = self.paho.on_connect_fail = self.move_on
        self.paho.on_subscribe = lambda *_: self.subscribed.set()
        self.paho.on_publish = lambda _client, _data, _id, reason, _properties: self.answers.append(reason)
        self.paho.on_message = lambda _client, _data, message: self.received.add(int(message.payload))
        kept = {"clean_start": False, "properties": properties(PacketTypes.CONNECT, SessionExpiryInterval=3600)}
        self.paho.connect(hosts[0], **(kept if modern else {}))
        self.paho.loop_start()
        until(f"{self.name} is connected", lambda: bool(self.session_present))

    def connected(self, _client: Any, _data: Any, flags: Any, reason: Any, _properties: Any) -> None:
        if not reason.is_failure:
            self.session_present.append(flags.session_present)

    def move_on(self, *_: Any) -> None:
        self.hosts = [*self.hosts[1:], self.hosts[0]]
        # The public setter refuses until paho has noted the end of the connection, which is after this call.
        self.paho._host = self.hosts[0]


class Stream:
    """One publisher, and a subscriber of another account that begins at the other edge."""

    def __init__(self, writer: str, reader: str, hosts: list[str], protocol: int) -> None:
        self.topic, self.account, self.sent = f"load/{writer}", reader, 0
        Device("absent", reader).connect(SessionExpiryInterval=3600).subscribe(self.topic).leave()
        self.writer = Roamer("writer", writer, hosts, protocol)
        self.reader = Roamer("reader", reader, hosts[::-1], protocol)
        self.reader.paho.subscribe(f"+/{writer}", 1)
        assert self.reader.subscribed.wait(PATIENCE)

    def publish(self) -> None:
        if self.sent - len(self.writer.answers) < WINDOW:
            self.writer.paho.publish(self.topic, self.sent, 1)
            self.sent += 1

    def delivers(self, count: int) -> None:
        """Waits until the subscriber has the first `count` numbers."""
        until(f"{count} numbers of {self.topic} have arrived", lambda: self.reader.received >= set(range(count)))

    def judge(self) -> None:
        until(f"{self.topic} is acknowledged", lambda: len(self.writer.answers) == self.sent)
        assert not any(answer.is_failure for answer in self.writer.answers), self.topic
        self.delivers(self.sent)
        for client in (self.writer, self.reader):
            assert client.session_present[1:] and all(client.session_present[1:]), (client.name, client.session_present)
        absent, missing = Device("absent", self.account).connect(clean=False), set(range(self.sent))
        while missing:
            missing.discard(int(absent.message().payload))


def until(what: str, holds: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not holds():
        assert time.monotonic() < deadline, f"not within {PATIENCE} s: {what}"
        time.sleep(0.01)


def main(other_host: str, *users: str) -> None:
    protocols = [paho.MQTTv5, paho.MQTTv311]
    streams = [Stream(user, users[at - 1], [HOST, other_host], protocols[at % 2]) for at, user in enumerate(users)]
    stop = threading.Event()

    def publish() -> None:
        while not stop.wait(PAUSE):
            for stream in streams:
                stream.publish()

    publisher = threading.Thread(target=publish, daemon=True)
    publisher.start()
    while sys.stdin.readline():
        for stream in streams:
            stream.delivers(stream.sent + WINDOW)
        print("flowing", flush=True)
    stop.set()
    publisher.join()
    for stream in streams:
        stream.judge()
    print(sum(stream.sent for stream in streams), "MQTT messages, none lost", file=sys.stderr)


if __name__ == "__main__":
    main(*sys.argv[1:])
