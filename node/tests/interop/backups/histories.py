"""Random histories of one backup path, whose restores are compared with a model.

A seed decides the steps. `HERON_SEED=n` plays one seed, and `HERON_SEEDS=n` a twentieth of n, because a history takes real
processes. Only the place at which a kill interrupts an erasure differs between two runs.
"""

import copy
import json
import os
import random
import re
import shutil
import subprocess
from dataclasses import dataclass, field

from nodes import PASSWORD, Bench, run, until
from sites import Device, Site

NAMES = ("anna", "anna", "anna", "bob")
STEPS = 20
FIRST_SEED = 59  # it interrupts an erasure, reuses a name, takes a detour and restores into a cluster that is set up

CLUSTER_FILE = """
[[domain]]
name = "localhost"
policy = "rule = [{{ who = ['*'], allow = ['publish'], topics = ['values/#', 'rules/{0}'] }}]"
schema = [{{ name = "s{0}", text = "{{}}" }}]
"""


@dataclass
class State:
    """What a cluster has. An account, its retained value, a key, a policy and a schema are each the number of the step that made it."""

    accounts: dict = field(default_factory=dict)
    values: set = field(default_factory=set)
    key: int | None = None
    rules: int | None = None
    schemas: set = field(default_factory=set)
    unfinished: set = field(default_factory=set)  # accounts whose erasure was interrupted


class Model:
    """A restore gives the state after a step, without the accounts, values and keys that anybody has erased or removed since."""

    def __init__(self):
        self.names = {}  # of all accounts that ever existed
        self.removals = []  # (step, account or key)
        self.destroyed = []  # (step, the values of a name that the erasing cluster had)
        self.moments = {}  # step: (time, State)

    def restored(self, step, repeats_later, applied):
        """The expected state, and the values that may be missing: those that an erased account's predecessors have left,
        and those that another branch had destroyed before that step."""
        state = copy.deepcopy(self.moments[step][1])
        gone, destroyed = set(), set()
        if repeats_later:
            gone = state.unfinished | {what for when, what in self.removals if when > step}
            destroyed = {it for when, values in self.destroyed if when > step for it in values}
            state.unfinished = set()
        erased_names = {self.names.get(it) for it in gone}
        optional = {it for it in state.values - gone if self.names[it] in erased_names} - set(state.accounts.values())
        optional |= {it for _, values in self.destroyed for it in values if self.names[it] in erased_names} - gone
        state.accounts = {name: it for name, it in state.accounts.items() if it not in gone}
        state.values -= gone | destroyed
        state.key = None if state.key in gone else state.key
        if applied:
            state.rules = state.rules or applied
            state.schemas.add(applied)
        return state, optional - destroyed


class History:
    """The clusters of one seed, and what the model says of them."""

    def __init__(self, bench, seed):
        self.bench, self.random, self.model, self.state = bench, random.Random(seed), Model(), State()
        self.folder = str(bench.directory / "backup")
        self.secrets, self.deleted = {}, {}  # of keys; the last accounts of names that this cluster has removed
        self.step, self.trace, self.faults = 0, [], {}
        self.site = self.shipping(0)

    def play(self):
        """Returns a trace for each kind of mismatch."""
        while self.step < STEPS:
            self.random.choices([self.change, self.interrupt, self.restore, self.fail_over], [16, 3, 4, 1])[0]()
            self.keep_moment()
        self.restore(takes_over=False)
        return self.faults

    def keep_moment(self):
        self.model.moments[self.step] = self.site.reached(), copy.deepcopy(self.state)

    def note(self, subject, words):
        self.step += 1
        self.trace.append((subject, f"{self.step}: {words}"))

    def change(self, is_shipped=True):
        name = self.random.choice(NAMES)
        choices = [self.change_key, self.apply]
        if name in self.state.accounts:
            choices += [lambda: self.erase(name), lambda: self.remove(name)] + [lambda: self.replace(name)] * 2 * is_shipped
        else:
            choices += [lambda: self.add(name)] * 5 + [lambda: self.erase(name)] * (is_shipped and name in self.deleted)
        self.random.choice(choices)()

    def add(self, name):
        self.note(name, f"add {name}")
        self.site.command("user", "add", name, "--password", PASSWORD, "--role", f"n{self.step}")
        until(lambda: self.site.login(name) == "Success")
        with Device(self.site, name) as device:
            device.publish(f"values/{self.step}", "21.5", retain=True)
        self.model.names[self.step], self.state.accounts[name] = name, self.step
        self.state.values.add(self.step)

    def remove(self, name):
        self.note(name, f"remove {name}")
        self.site.command("user", "remove", name, "--yes")
        self.deleted[name] = self.state.accounts.pop(name)

    def erase(self, name):
        self.note(name, f"erase {name}")
        self.site.command("user", "erase", name, "--yes")
        self.model.removals.append((self.step, self.state.accounts.pop(name, None) or self.deleted[name]))
        self.deleted.pop(name, None)
        of_name = self.note_destroyed(name)
        self.state.values -= of_name
        self.state.unfinished -= of_name

    def note_destroyed(self, name):
        """An erasure takes the values of all accounts of a name, which this returns."""
        of_name = {it for it, other in self.model.names.items() if other == name}
        self.model.destroyed.append((self.step, self.state.values & of_name))
        return of_name

    def replace(self, name):
        self.erase(name)
        self.keep_moment()
        self.add(name)

    def interrupt(self):
        """Kills the broker during an erasure, which the operator may then repeat."""
        if not self.state.accounts:
            return self.change()
        name, known = self.random.choice(sorted(self.state.accounts)), len(self.get(self.site, "erasures")["items"])
        account = self.state.accounts[name]
        self.note(name, f"kill the broker while it erases {name}")
        command = [self.bench.options.heronry, "user", "erase", name, "--yes", *self.site.flags]
        erasing = self.bench.spawn(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        while len(self.get(self.site, "erasures")["items"]) == known:
            assert not erasing.poll(), "the erasure has failed"
        erasing.kill()
        self.site.kill()
        self.note_destroyed(name)
        seen = self.observe(self.site.up())
        self.state.accounts, self.state.values = seen.accounts, seen.values
        self.state.unfinished.add(account)
        self.model.removals.append((self.step, account))
        self.deleted[name] = account
        if self.random.random() < 0.6:
            self.replace(name)

    def change_key(self):
        self.note("key", "remove the key" if self.state.key else "add the key")
        if self.state.key:
            self.site.command("api-key", "remove", "deploy")
            self.model.removals.append((self.step, self.state.key))
            self.state.key = None
        else:
            self.secrets[self.step] = self.site.json("api-key", "add", "deploy", "--role", "reader")["secret"]
            self.state.key = self.step

    def apply(self):
        self.note("policy", "apply")
        self.apply_to(self.site)
        self.state.rules = self.step
        self.state.schemas.add(self.step)

    def apply_to(self, site):
        path = self.bench.directory / "cluster.toml"
        path.write_text(CLUSTER_FILE.format(self.step))
        site.command("apply", str(path))

    def restore(self, takes_over=None, after=0):
        """Restores some time into a new cluster, which may be set up already, and may then take the path over."""
        if takes_over is None and len(self.model.moments) < 3:
            return self.change()
        steps = [it for it in self.model.moments if it >= after]
        step = self.random.choice(steps[len(steps) // 2:] if takes_over is False else steps)
        is_set_up, repeats_later = self.random.random() < 0.5, self.random.random() < 0.85
        takes_over = self.random.random() < 0.6 if takes_over is None else takes_over
        flags = [] if repeats_later else ["--without-later"]
        self.note("", " ".join([*["apply, and"] * is_set_up, f"restore the time after {step}", *flags]))
        self.close_moments()
        new = Site(self.bench, self.spare_number()).up()
        if is_set_up:
            self.apply_to(new)
        new.command("restore", self.folder, "--at", self.model.moments[step][0], *flags)
        seen = self.compare(new, *self.model.restored(step, repeats_later, is_set_up and self.step))
        if not takes_over:
            return new.kill()
        self.site.kill()
        self.site, self.state, self.deleted = new, seen, {}
        if self.random.random() < 0.4:
            self.change(is_shipped=False)
        self.note("", "take the path over")
        new.kill()
        self.site, self.deleted = self.shipping(new.number), {}
        self.site.command("cluster", "promote", "--force")
        if self.random.random() < 0.7:
            # The time was too early.
            self.restore(takes_over=False, after=step)

    def fail_over(self):
        self.note("", "promote a standby")
        self.close_moments()
        standby = self.shipping(self.spare_number())
        standby.command("restore", self.folder, "--follow")
        standby.command("cluster", "promote")
        self.site.kill()
        self.site, self.state, self.deleted = standby, self.compare(standby, self.state, set()), {}

    def shipping(self, number):
        return Site(self.bench, number, f"backup.to={self.folder}").up()

    def spare_number(self):
        number = 1 - self.site.number
        shutil.rmtree(self.bench.directory / str(number), ignore_errors=True)
        return number

    def close_moments(self):
        """An idle cluster writes no mark, and a time can be restored only if a mark follows it."""
        self.site.command("ban", "add", f"192.0.2.{self.step}")
        self.site.reached()

    def get(self, site, path, secret=None):
        secret = secret or (site.data / "admin.token").read_text().strip()
        answer = site.http("admin.listen", "GET", f"/api/v1/{path}", headers={"Authorization": f"Bearer {secret}"})
        assert answer.status in (200, 401, 404), answer
        return json.loads(answer.body) if answer.status == 200 else {}

    def observe(self, site):
        rules = re.search(r"rules/(\d+)", site.attempt("policy", "show").stdout)
        return State(
            accounts={it["jid"].split("@")[0]: int(it["roles"][0][1:]) for it in site.json("user", "list") if it["roles"]},
            values={it for it in self.model.names if self.get(site, f"topics/details?topic=values/{it}").get("retained")},
            key=next((it for it, secret in self.secrets.items() if self.get(site, "status", secret)), None),
            rules=rules and int(rules[1]),
            schemas={int(it) for it in re.findall(r"\bs(\d+)\b", site.command("schema", "list"))},
        )

    def compare(self, site, expected, optional):
        """Notes the mismatches. The history goes on with what the cluster really has."""
        seen = self.observe(site)
        seen.unfinished = expected.unfinished
        for kind, subject, wanted, found in [
            ("account", None, set(expected.accounts.values()), set(seen.accounts.values())),
            ("value", None, expected.values - optional, seen.values - optional),
            ("key", "key", {expected.key} - {None}, {seen.key} - {None}),
            ("policy", "policy", {expected.rules} - {None}, {seen.rules} - {None}),
            ("schema", "policy", expected.schemas, seen.schemas),
        ]:
            for it in sorted(wanted ^ found):
                mismatch = f"{kind} {'lost' if it in wanted else 'present'}"
                lines = [line for about, line in self.trace if about in ("", subject or self.model.names[it])]
                self.faults.setdefault(mismatch, f"{mismatch}, that of step {it}, after: {'; '.join(lines)}")
        return seen


def seeds():
    if "HERON_SEED" in os.environ:
        return [int(os.environ["HERON_SEED"])]
    first = int(os.environ.get("HERON_FIRST", FIRST_SEED))
    return range(first, first + max(1, int(os.environ.get("HERON_SEEDS", 0)) // 20))


def check_every_restore_agrees_with_the_model(bench):
    faults = []
    for seed in seeds():
        with Bench(bench.options) as own:
            faults += [f"HERON_SEED={seed}: {fault}" for fault in History(own, seed).play().values()]
    assert not faults, "\n".join(["", *faults])


if __name__ == "__main__":
    run(globals())
