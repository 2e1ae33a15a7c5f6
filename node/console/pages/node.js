// The node that serves the console: its alarms, listeners, certificates and logins, and the cluster's backups.

import { call } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bytes, count, date, duration, sentence } from "../lib/format.js";
import { href } from "../lib/router.js";
import { mayInCluster } from "../lib/session.js";
import { ask } from "../ui/dialog.js";
import { ago, badges, button, card, code, facts, figures, head, link, muted, notice } from "../ui/parts.js";
import { pagedTable, table } from "../ui/table.js";
import { view } from "../ui/view.js";
import { backups, continuousBackup } from "./backups.js";
import { stuckSinks } from "./streams.js";

/** @import { Visit } from "../lib/router.js" */
/** @import { Schema } from "../types.js" */
/** @import { View } from "../ui/view.js" */

/** @param {Visit} visit */
export function node({ signal }) {
  const status = view(
    signal,
    5000,
    (signal) => call("GET /status", { signal }),
    (it) => [
      it.problems.length === 0 && notice("good", "This node has no alarms"),
      it.problems.map((problem) => notice("warn", "Alarm", sentence(problem))),
      figures([
        ["Running for", duration(it.uptime_seconds), `Version ${it.version}`],
        ["Connections", count(it.streams), `of ${count(it.streams_max)}`],
        ["Memory", bytes(it.memory_bytes)],
        ["Free disk", bytes(it.disk_free_bytes), `of ${bytes(it.disk_size_bytes)}`],
      ]),
    ],
  );
  const settings = view(
    signal,
    60_000,
    (signal) => call("GET /configuration", { signal }),
    (it) =>
      h(
        "div",
        { class: "columns" },
        card(
          { title: "Listeners" },
          table("Listeners", Object.entries(it.listeners), [
            ["Key", ([key]) => code(key)],
            ["Addresses", ([, all]) => all.join(", ")],
          ]),
        ),
        h("div", { class: "stack" }, certificates(it), logins(it)),
      ),
  );
  return [
    head("This node", "The process that serves this console."),
    stuckSinks(signal, undefined),
    status.element,
    settings.element,
    h("div", { class: "columns" }, continuousBackup(signal), backups(signal)),
    revoked(signal),
  ];
}

/** @param {Schema<"Configuration">} configuration */
function certificates({ certificates: shown, keys }) {
  const end = (/** @type {string | null | undefined} */ time) => time && [date(time), " ", muted(ago(time))];
  return card(
    { title: "Certificates" },
    facts({
      File: keys["tls.certificate"] ? code(keys["tls.certificate"]) : "None: it has signed its own",
      "The first ends": end(shown?.expires),
      "Revocation lists end": end(shown?.revocation_lists_expire),
    }),
    shown?.warnings.map((warning) => notice("info", "", sentence(warning))),
  );
}

/** @param {Schema<"Configuration">} configuration */
function logins({ mechanisms, keys }) {
  /** The keys that are set, as the configuration has them. @param {RegExp} pattern */
  const set = (pattern) => {
    const found = Object.entries(keys).filter(([key]) => pattern.test(key));
    return found.length > 0 ? found.map((pair) => h("div", {}, code(pair.join(" = ")))) : "Off";
  };
  return card(
    { title: "Logins" },
    facts({
      Mechanisms: badges(mechanisms),
      Certificates: set(/^tls\.client_/),
      Tokens: set(/^auth\.jwt\./),
      "HTTP hook": set(/^auth\.http\./),
      "Anonymous MQTT": set(/^gateway\.mqtt\.anonymous/),
      "Single sign-on": set(/^admin\.oidc\./),
    }),
  );
}

/** @param {AbortSignal} lifetime */
function revoked(lifetime) {
  const restore = (/** @type {string} */ id) =>
    ask({
      title: "Accept this certificate again?",
      about: code(id),
      verb: "Restore",
      run: () => call("DELETE /certificates/revoked/{id}", { params: { id } }).then(() => "It logs in again."),
      done: list.refresh,
    });
  /** @type {View} */
  const list = pagedTable(lifetime, {
    label: "Revoked certificates",
    load: (page, signal) => call("GET /certificates/revoked", { params: page, signal }),
    columns: [
      ["Certificate", ({ id }) => h("code", { class: "preview" }, id)],
      ["End", ({ expires }) => ago(expires), "wide"],
      mayInCluster("operator") && ["Actions", ({ id }) => button("Restore", () => restore(id), { of: id }), "actions"],
    ],
    empty: () => muted(["None. A certificate is revoked on the page of its ", link("device", href("devices")), "."]),
  });
  return card({ title: "Revoked certificates", about: "Of devices, in the whole cluster" }, list.element);
}
