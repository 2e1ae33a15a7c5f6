"""The faults of soak.py. Each lasts a while, is undone, and says what it was."""

import random
import signal
import subprocess
import time
from collections.abc import Callable

from cluster import CORES, PEER_PORT, START_SECONDS, Cluster
from postgres import Postgres


class Faults:
    def __init__(self, cluster: Cluster, postgres: Postgres, seed: int, longest_seconds: float) -> None:
        self.nodes, self.postgres, self.random, self.longest_seconds = cluster.of(CORES), postgres, random.Random(seed), longest_seconds
        self.left: list[Callable[[float], str]] = []

    def next(self) -> str:
        """Each kind comes once, in random order, before any comes again."""
        kinds: list[Callable[[float], str]] = [self.kill, self.stop, self.freeze, self.cut, self.kill_database]
        self.left = self.left or self.random.sample(kinds, len(kinds))
        seconds = self.longest_seconds * self.random.uniform(0.1, 1)
        return f"{self.left.pop()(seconds)} for {seconds:.0f} s"

    def restart(self, how: signal.Signals, seconds: float) -> str:
        node = self.random.choice(self.nodes[1:])
        node.process.send_signal(how)
        node.process.wait(START_SECONDS)
        time.sleep(seconds)
        node.start()
        return f"node {node.number} was down by {how.name}"

    def kill(self, seconds: float) -> str:
        return self.restart(signal.SIGKILL, seconds)

    def stop(self, seconds: float) -> str:
        return self.restart(signal.SIGTERM, seconds)

    def freeze(self, seconds: float) -> str:
        node = self.random.choice(self.nodes)
        node.process.send_signal(signal.SIGSTOP)
        time.sleep(seconds)
        node.process.send_signal(signal.SIGCONT)
        return f"node {node.number} was frozen"

    def cut(self, seconds: float) -> str:
        """The connections that the node has opened itself go on."""
        node = self.random.choice(self.nodes)
        rule = f"ip daddr {node.address} tcp dport {PEER_PORT} drop"
        subprocess.run(["nft", f"table ip soak {{ chain cut {{ type filter hook input priority 0; {rule}; }}; }}"], check=True)
        time.sleep(seconds)
        subprocess.run(["nft", "delete table ip soak"], check=True)
        return f"no packet reached the peer port of node {node.number}"

    def kill_database(self, seconds: float) -> str:
        self.postgres.kill()
        time.sleep(seconds)
        self.postgres.start()
        return "PostgreSQL was down by SIGKILL"
