"""What the machine and its processes use, from /proc, and whether the machine's limits allow a run."""

import itertools
import os
import random
import resource
import socket
import time
from pathlib import Path

GIB = 1 << 30
# A run stops when the machine has no more than this left.
RESERVE_BYTES = GIB // 2
# Blocks of ten ports, below those that the kernel hands out. Servers that start at the same time get different ones.
PORTS = itertools.cycle(random.sample(range(20_000, 25_000, 10), 500))


def fields(path: str) -> dict[str, int]:
    """The numbers of a file with lines such as `Slab: 123 kB`."""
    return {line.split(":")[0]: int(line.split()[1]) for line in Path(path).read_text().splitlines()}


def setting(path: str) -> int | None:
    """The number in a file of the kernel; None if there is no such file, or no limit."""
    try:
        return int(Path(path).read_text())
    except (OSError, ValueError):
        return None


def cpu_seconds(pid: int) -> float:
    """CPU time of a process to the nanosecond, by the clock that clock_getcpuclockid(3) gives on Linux."""
    return time.clock_gettime(~pid << 3 | 2)


def processor_seconds() -> dict[str, float]:
    """How all processors have spent their time, by the names in proc_stat(5)."""
    names = "user", "nice", "system", "idle", "iowait", "irq", "softirq", "steal"
    ticks = Path("/proc/stat").read_text().split(maxsplit=len(names) + 1)[1:]
    return {name: int(count) / os.sysconf("SC_CLK_TCK") for name, count in zip(names, ticks)}


def stolen_seconds() -> float:
    """Time for which a hypervisor has run other machines on this one's processors."""
    return processor_seconds()["steal"]


def idle_share(before: dict[str, float], after: dict[str, float]) -> float:
    """The part of the time between two results of `processor_seconds` in which the processors had nothing to do."""
    spent = {name: after[name] - before[name] for name in after}
    return (spent["idle"] + spent["iowait"]) / sum(spent.values())


def private_bytes(pid: int) -> int:
    """Resident memory without the program's text, which all its processes share."""
    _, resident, shared, *_ = Path(f"/proc/{pid}/statm").read_text().split()
    return (int(resident) - int(shared)) * resource.getpagesize()


def written_bytes(pid: int) -> int:
    """What a process has written to disks; 0 where the kernel does not count it."""
    path = f"/proc/{pid}/io"
    return fields(path)["write_bytes"] if Path(path).exists() else 0


def loopback_bytes() -> int:
    lines = (line.replace(":", " ").split() for line in Path("/proc/net/dev").read_text().splitlines())
    return next(int(line[1]) for line in lines if line[0] == "lo")


def directory_bytes(directory: Path) -> int:
    """Of a directory whose files come and go."""
    total = 0
    for file in directory.rglob("*"):
        try:
            total += file.stat().st_size
        except FileNotFoundError:
            continue
    return total


def raise_open_files() -> int:
    """Raises the limit of open files for this process and its children as far as it is allowed, and gives it."""
    _, files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    return files


def free_ports(count: int) -> int:
    """The first of so many free ports of 127.0.0.1, ten at most."""
    for first in itertools.islice(PORTS, 100):
        try:
            for port in range(first, first + count):
                socket.create_server(("127.0.0.1", port)).close()
            return first
        except OSError:
            continue
    raise RuntimeError("there are no free ports on 127.0.0.1")


def check_limits(connections: int) -> None:
    """Raises an error that names the kernel setting which is too low for so many loopback connections. Changes none."""
    needs = {"fs.file-max": 2 * connections, "fs.epoll.max_user_watches": 2 * connections}
    if setting("/proc/sys/net/netfilter/nf_conntrack_count"):
        needs["net.netfilter.nf_conntrack_max"] = connections * 3 // 2
    for name, need in needs.items():
        limit = setting("/proc/sys/" + name.replace(".", "/"))
        if limit is not None and limit < need * 1.05:
            raise RuntimeError(f"{name} is {limit}: use fewer sessions, or run `sysctl {name}={2 * need}`")


class MemoryGuard:
    """Watches the memory of a run: that of its processes, and what the kernel has allocated since it began."""

    def __init__(self, limit_bytes: float) -> None:
        container = setting("/sys/fs/cgroup/memory.max") or setting("/sys/fs/cgroup/memory/memory.limit_in_bytes")
        self.limit_bytes = min(limit_bytes, container - RESERVE_BYTES) if container else limit_bytes
        self.before = fields("/proc/meminfo")
        self.peak_bytes = 0

    def growth(self, name: str) -> int:
        return max(0, fields("/proc/meminfo")[name] - self.before[name]) * 1024

    def kernel_bytes(self) -> int:
        return self.growth("Slab")

    def check(self, process_bytes: int) -> None:
        used = process_bytes + self.kernel_bytes()
        self.peak_bytes = max(self.peak_bytes, used)
        if used > self.limit_bytes:
            raise RuntimeError(f"the run uses {used / GIB:.2f} GiB of memory, and its limit is {self.limit_bytes / GIB:.2f} GiB")
        # The kernel counts the inodes of open sockets as available, although it cannot free them.
        if fields("/proc/meminfo")["MemAvailable"] * 1024 - self.growth("SReclaimable") < RESERVE_BYTES:
            raise RuntimeError(f"the machine's memory is almost used up, {used / GIB:.1f} GiB of it by this run")
