// The cluster's continuous backup, and its single ones.

import { call, download } from "../lib/api.js";
import { date, sentence } from "../lib/format.js";
import { mayInCluster } from "../lib/session.js";
import { ask } from "../ui/dialog.js";
import { ago, button, card, code, facts, muted, notice } from "../ui/parts.js";
import { table } from "../ui/table.js";
import { view } from "../ui/view.js";

const ROLES = {
  unknown: "Changes its leader",
  shipping: "Writes all that it commits",
  awaiting: "Waits for a restore",
  standby: "Is a standby",
  promoting: "Is being promoted",
  fenced: "Is fenced: a standby has taken over",
};

/** How far a restore would reach. @param {AbortSignal} lifetime */
export function continuousBackup(lifetime) {
  const state = view(
    lifetime,
    5000,
    (signal) => call("GET /backups/continuous", { signal }),
    ({ role, url, reaches, gap, problem, warnings }) =>
      role === "off"
        ? muted(["None. ", code("backup.to"), " names its store."])
        : [
            facts({
              "This cluster": ROLES[role],
              Store: url && code(url),
              "A restore reaches": reaches && [date(reaches), " ", muted(ago(reaches))],
              "Last gap": gap && `${date(gap.from)} to ${gap.until ? date(gap.until) : "now"}`,
            }),
            problem && notice("warn", "", sentence(problem)),
            warnings.map((warning) => notice("info", "", sentence(warning))),
          ],
  );
  return card({ title: "Continuous backup" }, state.element);
}

/** The single backups that the audit log knows. @param {AbortSignal} lifetime */
export function backups(lifetime) {
  const list = view(
    lifetime,
    60_000,
    (signal) => call("GET /audit", { params: { act: "backup", limit: 5 }, signal }),
    ({ items }) =>
      items.length === 0
        ? muted("The audit log has none lately.")
        : table("Backups", items, [
            ["Begun", ({ at }) => ago(at)],
            ["By", ({ actor }) => actor],
          ]),
  );
  const make = () =>
    ask({
      title: "Download a backup",
      about: "It has the keys of accounts, and passes through this browser. For a large cluster use heronry backup.",
      verb: "Download",
      run: (_, signal) => download("POST /backups", `heronry-${new Date().toISOString().slice(0, 10)}.tar`, signal),
      done: list.refresh,
    });
  const actions = mayInCluster("administrator") && button("Download a backup", make);
  return card({ title: "Backups", about: "The latest that were begun", actions }, list.element);
}
