"""Load for a cluster whose cores are killed: paho clients publish numbers with QoS 1 and 2 until standard input ends.

Publishers are at MQTT_HOST, subscribers at the address in the first argument; the other arguments are accounts. Each line
of input is answered with "flowing" once every subscriber has got messages that were published after it.
"""

import sys
import threading
from concurrent.futures import ThreadPoolExecutor

from mqtt_client import Device

WINDOW = 8


class Stream:
    """One publisher, and a subscriber of another account."""

    def __init__(self, writer: str, reader: str, qos: int, reader_host: str) -> None:
        self.topic, self.qos = f"load/{writer}/{qos}", qos
        self.writer = Device(user=writer).connect()
        self.reader = Device(user=reader).connect(reader_host, SessionExpiryInterval=600 * (qos - 1))
        self.reader.subscribe(f"+/{writer}/{qos}", qos)
        self.sent = self.received = 0

    def exchange(self) -> None:
        """Publishes a window of numbers. Each must be acknowledged and arrive in order, and with QoS 2 only once."""
        for _ in range(WINDOW):
            self.sent += 1
            self.writer.paho.publish(self.topic, self.sent, self.qos)
        for _ in range(WINDOW):
            assert not self.writer.wait("publish")[1].is_failure, self.topic
        while self.received < self.sent:
            number = int(self.reader.message().payload)
            if self.qos == 2 or number > self.received:
                assert number == self.received + 1, f"{self.topic}: {number} after {self.received}"
                self.received = number

    def run(self, stop: threading.Event) -> None:
        try:
            while not stop.is_set():
                self.exchange()
        finally:
            stop.set()


def main(reader_host: str, *users: str) -> None:
    for user in users:
        Device("absent", user).connect(SessionExpiryInterval=600).subscribe("rounds", 2).leave()
    announcer = Device(user=users[0]).connect()
    streams = [Stream(user, users[at - 1], qos, reader_host) for at, user in enumerate(users) for qos in (1, 2)]
    stop, rounds = threading.Event(), []
    with ThreadPoolExecutor(len(streams)) as pool:
        running = [pool.submit(stream.run, stop) for stream in streams]
        try:
            while not stop.is_set() and sys.stdin.readline():
                rounds.append(str(len(rounds)))
                announcer.publish("rounds", rounds[-1], 2)
                for stream, sent in [(stream, stream.sent) for stream in streams]:
                    while stream.received <= sent + WINDOW and not stop.is_set():
                        stop.wait(0.01)
                print("failed" if stop.is_set() else "flowing", flush=True)
        finally:
            stop.set()
    for result in running:
        result.result()
    for user in users:
        assert Device("absent", user).connect(reader_host, clean=False).texts(len(rounds)) == rounds, user
    print(sum(stream.sent for stream in streams), "messages", file=sys.stderr)


if __name__ == "__main__":
    main(*sys.argv[1:])
