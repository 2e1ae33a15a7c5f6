"""Commands: the `--help` of each, and which of its arguments the program no longer takes as it says.

What today's help lacks may be a hidden alias, so the program is asked. With `--help` at the end, no command is run.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field

from clients import Bench, program

PROMPT = "$ heronry "


@dataclass
class Argument:
    is_required: bool = False
    # How many values it can be given; 2 stands for more, too.
    counts: set[int] = field(default_factory=set)
    # Its `default` and its `env`.
    notes: dict[str, str] = field(default_factory=dict)
    values: set[str] = field(default_factory=set)


def describe(bench: Bench, *command: str) -> str:
    page = program(bench, *command, "--help").stdout
    groups = re.findall(r"^(?:Commands|\w+ commands):\n((?:.+\n)+)", page, re.MULTILINE)
    names = re.findall(r"^  (\S+)", "".join(groups), re.MULTILINE)
    below = "".join(describe(bench, *command, name) for name in names if name != "help")
    return f"{PROMPT}{' '.join([*command, '--help'])}\n{page}{below}"


def lost(bench: Bench, released: str) -> Iterator[str]:
    for entry in f"\n{released}".split(f"\n{PROMPT}")[1:]:
        line, page = entry.split("\n", 1)
        command = line.split()[:-1]
        yield from (" ".join(["heronry", *command, loss]) for loss in lost_of(bench, command, page))


def lost_of(bench: Bench, command: list[str], page: str) -> Iterator[str]:
    today = program(bench, *command, "--help")
    if today.returncode != 0:
        yield "is gone"
        return
    before, now, heirs = arguments(page), arguments(today.stdout), []
    for name, old in before.items():
        if not (new := now.get(name) or hidden(bench, command, name, old, now)):
            yield f"{name} is gone"
            continue
        heirs += [new] if old.is_required else []
        if not old.counts <= new.counts:
            yield f"{name} takes another number of values"
        yield from (f"{name} has lost its {key} {text}" for key, text in old.notes.items() - new.notes.items())
        for value in old.values - new.values:
            words = [f"{name}={value}"] if name[0] == "-" else [*leading(before, name), value]
            if program(bench, *command, *words, "--help").returncode != 0:
                yield f"{name} no longer takes {value}"
    for name, new in now.items():
        if new.is_required and not any(new is heir for heir in heirs):
            yield f"{name} is required"
    # One of some arguments, or a subcommand.
    choices = [len(re.findall(r"<COMMAND>|<(?:--|[^\s>]+\|)", usage(each))) for each in (page, today.stdout)]
    if choices[1] > choices[0]:
        yield "requires a further choice"


def hidden(bench: Bench, command: list[str], name: str, old: Argument, now: dict[str, Argument]) -> Argument | None:
    """The flag for which a name stands that the help does not have."""
    if name[0] != "-":
        return None
    answer = program(bench, *command, name, "--help")
    if wanting := re.search(r"a value is required for '(-[\w-]+)", answer.stderr):
        return now.get(wanting[1], Argument(counts=old.counts - {0}, notes=old.notes))
    # A command that takes any word has not taken it as a flag.
    is_flag = answer.returncode == 0 and program(bench, *command, "--no-such-flag", "--help").returncode != 0
    return old if is_flag and 0 in old.counts else None


def leading(known: dict[str, Argument], name: str) -> list[str]:
    """Values for the positional arguments before one."""
    return [min(known[f"#{place}"].values, default="1") for place in range(1, int(name[1:]))]


def usage(page: str) -> str:
    return page.split("Usage: ")[1].split("\n")[0]


def arguments(page: str) -> dict[str, Argument]:
    """By each name of a flag, and positional ones as `#1`, `#2` and so on."""
    found, places = {}, 0
    entries = r"^(?:  |      )((?:--?\w|[<\[])\S*(?: \S+)*)(.*(?:\n+ {7}.*)*)"
    for head, text in re.findall(entries, page.split("Usage: ")[1], re.MULTILINE):
        notes = dict(re.findall(r"\[([a-z ]+): (.*?)\](?=[ ;.]|$)", " ".join(text.replace("`", "").split())))
        names = re.findall(r"(?<!\S)--?\w[\w-]*", f"{head} {notes.get('alias', '')} {notes.get('aliases', '')}")
        if names:
            counts = {0, 1} if re.search(r"\[=?<", head) else {1} if "<" in head else {0}
            argument = Argument(any(name in usage(page).split() for name in names), counts)
        else:
            places += 1
            names, argument = [f"#{places}"], Argument(head[0] == "<", {1})
        argument.counts |= {2} if head.endswith("...") else set()
        # Several words without quotes are prose, which may change.
        exact = [key for key in ("default", "env") if re.fullmatch(r'\S+|".*"', notes.get(key, ""))]
        argument.notes = {key: notes[key] for key in exact}
        listed = re.findall(r"^ +- ([^\s:]+)", text.partition("Possible values:")[2], re.MULTILINE)
        argument.values = {*listed, *notes.get("possible values", "").replace(",", " ").split()}
        found |= dict.fromkeys(names, argument)
    return found
