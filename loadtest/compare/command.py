"""What the measuring scripts share: flags, Markdown tables, and where results are written."""

import argparse
import json
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any, NoReturn

from servers import machine

ROOT = Path(__file__).resolve().parents[2]
PAGE = ROOT / "docs/benchmarks.md"
README = ROOT / "README.md"
REPORTS = ROOT / "target/reports"
MEASUREMENTS = ROOT / "loadtest/src/plan/measured.json"
PASSWORD = "secret"
# What ends a measurement with a sentence instead of a traceback.
FAILURES = (RuntimeError, OSError, subprocess.SubprocessError)

Table = list[list[str]]


def parser(description: str | None, writes: bool = True) -> argparse.ArgumentParser:
    flags = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    flags.add_argument("--bin", type=programs, default=str(ROOT / "target/release"), help="directory of heronry and heronry-loadtest")
    flags.add_argument("--out", type=Path, default=REPORTS, help="directory for the results (target/reports)")
    if writes:
        flags.add_argument("--write", action="store_true", help="also replace the figures in the checkout: the manual's, or those of the capacity model")
    return flags


def programs(text: str) -> Path:
    for name in ("heronry", "heronry-loadtest"):
        if not os.access(Path(text, name), os.X_OK):
            raise argparse.ArgumentTypeError(f"there is no {name} in {text}: run `make build`")
    return Path(text).resolve()


def program(text: str) -> Path:
    if not shutil.which(Path(text).resolve()):
        raise argparse.ArgumentTypeError(f"{text} is no program")
    return Path(text).resolve()


def add_settings(flags: argparse.ArgumentParser, nodes: str = "all nodes") -> None:
    """`--set KEY=VALUE`, as pairs in `settings`."""
    def setting(text: str) -> tuple[str, str]:
        key, value = text.split("=", 1)
        return key, value
    flags.add_argument("--set", type=setting, action="append", default=[], dest="settings", metavar="KEY=VALUE", help=f"a key of the configuration of {nodes}")


def above_zero(text: str) -> float:
    if not 0 < float(text) < float("inf"):
        raise argparse.ArgumentTypeError("must be above zero")
    return float(text)


def at_least(minimum: int) -> Callable[[str], int]:
    def integer(text: str) -> int:
        if int(text) < minimum:
            raise argparse.ArgumentTypeError(f"must be at least {minimum}")
        return int(text)
    return integer


def run(main: Callable[[argparse.Namespace], bool], flags: argparse.ArgumentParser) -> NoReturn:
    """Exits with 0 if `main` says that all went well. SIGTERM and SIGHUP act like Ctrl-C, so that it cleans up."""
    options = flags.parse_args()
    for signal_number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(signal_number) != signal.SIG_IGN:
            signal.signal(signal_number, signal.default_int_handler)
    try:
        options.out.mkdir(parents=True, exist_ok=True)
        sys.exit(0 if main(options) else 1)
    except (*FAILURES, KeyboardInterrupt) as error:
        sys.exit(f"{flags.prog}: {str(error) or 'interrupted'}")


class Median(float):
    """The median of several rounds. Its `spread` is half of their range, as a part of it."""

    spread: float

    def __new__(cls, value: float, spread: float) -> "Median":
        median = super().__new__(cls, value)
        median.spread = spread
        return median


def number(value: float) -> str:
    """With three significant digits, or all that are before the point."""
    return f"{value:,.0f}".replace(",", " ") if abs(value) >= 100 else f"{round(value, 3):.3g}"


def markdown(rows: Iterable[Sequence[str]]) -> str:
    head, *body = rows
    lines = ["| " + " | ".join(row) + " |" for row in (head, *body)]
    return "\n".join([lines[0], "|---" * len(head) + "|", *lines[1:]])


def this_machine() -> str:
    return "{processors} × {cpu}, {memory_gib} GiB, Linux {kernel}".format(**machine())


def write_json(file: Path, value: Any) -> None:
    file.write_text(json.dumps(value, indent=1, ensure_ascii=False) + "\n")


def write_report(file: Path, text: str) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text + "\n")


def write_page(options: argparse.Namespace, file: Path, title: str, parts: list[dict[str, Any]], run: Path | None = None) -> None:
    """Has the load tool write a `Page` of loadtest/src/html/mod.rs, followed by the plots of a run's result."""
    subprocess.run([options.bin / "heronry-loadtest", "page", "/dev/stdin", f"--out={file}", *([f"--run={run}"] if run else [])],
                   input=json.dumps({"title": title, "parts": parts}).encode(), check=True)


def write_section(name: str, text: str, page: Path = PAGE) -> None:
    """Replaces what is between the marks of that name in a page."""
    begin, end = f"<!-- written by {name}: begin -->", "<!-- end -->"
    before, found, rest = page.read_text().partition(begin)
    if not found:
        raise RuntimeError(f"{page} has no line {begin}")
    page.write_text(f"{before}{begin}\n{text}\n{end}{rest.partition(end)[2]}")


def write_measurements(options: argparse.Namespace, part: str, values: dict[str, Any]) -> None:
    """Replaces one part of the input of `heronry-loadtest plan`. A new file has the built-in values for the others."""
    for file in [options.out / MEASUREMENTS.name] + ([MEASUREMENTS] if options.write else []):
        write_json(file, json.loads((file if file.exists() else MEASUREMENTS).read_text()) | {part: values})
