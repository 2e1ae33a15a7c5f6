"""Limits on the CPU time of processes, as a container has them: by a cgroup for each where the host allows that, or else by signals."""

import os
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import host

CGROUPS = Path("/sys/fs/cgroup")
# The kernel's default period, and its bounds on a period and a quota (Documentation/scheduler/sched-bwc.rst).
PERIOD_US, PERIOD_US_MAX, QUOTA_US_MIN = 100_000, 1_000_000, 1000
# How often the CPU time of a process that runs is compared with its allowance.
LOOK_SECONDS = 0.002
BY_CGROUPS, BY_SIGNALS = "cgroups", "SIGSTOP and SIGCONT"


def quota_us(share: float) -> tuple[int, int]:
    """The quota and the period for a share of one processor."""
    period = round(min(PERIOD_US_MAX, max(PERIOD_US, QUOTA_US_MIN / max(share, 1e-9))))
    return max(QUOTA_US_MIN, round(share * period)), period


def cgroup_of(pid: int) -> tuple[Path, int]:
    """The cgroup that controls the CPU time of a process, and the version of its hierarchy."""
    lines = [line.split(":", 2) for line in Path(f"/proc/{pid}/cgroup").read_text().splitlines()]
    first = [(CGROUPS / names / path[1:], 1) for _, names, path in lines if "cpu" in names.split(",")]
    return [*first, (CGROUPS / lines[-1][2][1:], 2)][0]


@contextmanager
def in_cgroup(pid: int, share: float) -> Iterator[None]:
    """The new cgroup is below that of the process, whose limits therefore stay. Raises OSError if the host does not allow it."""
    (parent, version), (quota, period) = cgroup_of(pid), quota_us(share)
    group = parent / f"heronry-{pid}"

    def write(file: Path, value: object) -> None:
        # The file is the kernel's, and is never created.
        with file.open("r+") as opened:
            opened.write(str(value))

    if not (parent / "cgroup.procs").exists():
        raise FileNotFoundError(f"{parent} is no cgroup")
    group.mkdir()
    try:
        for name, value in ({"cpu.cfs_period_us": period, "cpu.cfs_quota_us": quota} if version == 1 else {"cpu.max": f"{quota} {period}"}).items():
            write(group / name, value)
        write(group / "cgroup.procs", pid)
        yield
    finally:
        if (group / "cgroup.procs").read_text():
            write(parent / "cgroup.procs", pid)
        group.rmdir()


def by_signals(shares: dict[int, float], seconds: float) -> None:
    """Stops each process when it has used its share of a period, until the next one. What it has overdrawn counts against that."""
    period, end = PERIOD_US / 1e6, time.monotonic() + seconds
    allowed = {pid: host.cpu_seconds(pid) for pid in shares}
    try:
        while (began := time.monotonic()) < end:
            allowed = {pid: min(allowed[pid], host.cpu_seconds(pid)) + share * period for pid, share in shares.items()}
            running = {pid for pid in shares if host.cpu_seconds(pid) < allowed[pid]}
            for pid in shares:
                os.kill(pid, signal.SIGCONT if pid in running else signal.SIGSTOP)
            while time.monotonic() < began + period:
                time.sleep(LOOK_SECONDS)
                for pid in [pid for pid in running if host.cpu_seconds(pid) >= allowed[pid]]:
                    os.kill(pid, signal.SIGSTOP)
                    running.remove(pid)
    finally:
        for pid in shares:
            os.kill(pid, signal.SIGCONT)


def limit(shares: dict[int, float], seconds: float, wait: Callable[[float], None], tries_cgroups: bool = True) -> str:
    """Limits processes to these shares of one processor for a while, and says by what."""
    with ExitStack() as limits:
        try:
            for pid, share in shares.items() if tries_cgroups else ():
                limits.enter_context(in_cgroup(pid, share))
        except OSError:
            tries_cgroups = False
        if tries_cgroups:
            wait(seconds)
            return BY_CGROUPS
    by_signals(shares, seconds)
    return BY_SIGNALS
