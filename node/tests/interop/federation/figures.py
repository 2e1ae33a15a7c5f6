"""figures.py HERONRY [MESSAGES]: what federation costs between two single nodes on loopback, with TLS on every connection."""

import asyncio
import statistics
import sys
import time

from network import black_hole, certificate, run_isolated, serve_names
from servers import Heronry, start
from streams import Device, expect

WINDOW = 8
DEAD_DOMAINS = 1000
NEW_DOMAINS = 9


async def cpu_microseconds(servers: list[Heronry], sender: Device, recipient: Device, count: int) -> list[float]:
    """The CPU time of each server for a message."""
    body = "x" * 100
    before = [server.metric("process_cpu_seconds_total") for server in servers]
    for _ in range(count // WINDOW):
        sender.send(f"<message to='{recipient.jid}' type='chat'><body>{body}</body></message>" * WINDOW)
        for _ in range(WINDOW):
            await recipient.hears(body)
    after = [server.metric("process_cpu_seconds_total") for server in servers]
    return [(end - begin) / count * 1e6 for begin, end in zip(before, after, strict=True)]


async def latency_milliseconds(sender: Device, recipient: Device, seconds: float) -> float:
    """The median time from sender to recipient, of a message every millisecond."""
    times, end = [], time.perf_counter() + seconds
    while (began := time.perf_counter()) < end:
        sender.chat(recipient.jid, "now")
        await recipient.hears("now")
        times.append(time.perf_counter() - began)
        await asyncio.sleep(0.001)
    return statistics.median(times) * 1e3


async def main(count: str = "40000") -> None:
    """Prints the figures."""
    certificate("a.example")
    certificate("b.example", "DNS:b.example,DNS:*.b.example")
    await serve_names("a A 127.0.0.2\nb A 127.0.0.3\n*.b A 127.0.0.3\n*.closed A 127.0.0.4\n*.hole A 127.0.0.5")
    black_hole("127.0.0.5")
    new = [f"new{number}.b.example" for number in range(NEW_DOMAINS)]
    a, b = Heronry("a.example", "127.0.0.2"), Heronry("b.example", "127.0.0.3", {"domains": ["b.example", *new]})
    await start(a, b)
    sender, neighbour, partner = await a.device(), await a.device("neighbour"), await b.device()

    times = []
    for domain in new:
        began = time.perf_counter()
        expect(await sender.pings(domain), "result")
        times.append(time.perf_counter() - began)
    print(f"first request to a new domain and its answer, median: {statistics.median(times) * 1e3:.1f} ms")

    await sender.talks_with(partner)
    [local] = await cpu_microseconds([a], sender, neighbour, int(count))
    sending, receiving = await cpu_microseconds([a, b], sender, partner, int(count))
    print(f"CPU per message, {WINDOW} under way: local {local:.1f} µs; federated {sending:.1f} µs sending, {receiving:.1f} µs receiving")

    alone = await latency_milliseconds(sender, partner, 4)
    for number in range(DEAD_DOMAINS):
        sender.chat(f"meter@{number}.{'closed' if number % 2 else 'hole'}.example", "anybody there?")
    await sender.talks_with(partner)
    beside = await latency_milliseconds(sender, partner, 8)
    waiting = sum(pair["queued"] > 0 for pair in a.pairs() if pair["remote"] != "b.example")
    print(f"median latency: {alone:.3f} ms; beside {waiting} dead domains {beside:.3f} ms ({beside / alone - 1:+.0%})")


if __name__ == "__main__":
    run_isolated(lambda: main(*sys.argv[2:]))
