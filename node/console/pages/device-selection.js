// A selection of devices, and what can be done to all of them.

import { call, Problem } from "../lib/api.js";
import { h, update } from "../lib/dom.js";
import { count, counted, readable } from "../lib/format.js";
import { ask, tell } from "../ui/dialog.js";
import { field, names } from "../ui/form.js";
import { button } from "../ui/parts.js";
import { table } from "../ui/table.js";
import { commandForm } from "./device-commands.js";

/** @import { Content } from "../lib/dom.js" */
/** @import { Values } from "../ui/form.js" */

/**
 * @typedef {object} Action
 * @property {string} about
 * @property {Content} [fields]
 * @property {boolean} [isForSessions] Otherwise it is done once for each account.
 * @property {(address: string, values: Values) => Promise<unknown>} send
 */

/** @type {Record<string, () => Action>} */
const ACTIONS = {
  Command: () => ({ about: "Each gets it when it listens.", ...commandForm() }),
  "Change roles": () => ({
    about: "Their other roles stay.",
    fields: [field("Add", "add", { hint: "Separated by commas." }), field("Remove", "remove")],
    send: (account, { add, remove }) =>
      call("PATCH /accounts/{account}", {
        params: { account },
        body: { add_roles: names(add), remove_roles: names(remove) },
      }),
  }),
  Disconnect: () => ({
    about: "An MQTT session loses its subscriptions and its queue. The devices may log in again.",
    isForSessions: true,
    send: (jid) => call("DELETE /sessions", { params: { jid } }),
  }),
  Disable: () => ({
    about: "All sessions of these accounts end, and no device can log in to them.",
    send: (account) => call("POST /accounts/{account}/disable", { params: { account } }),
  }),
  Enable: () => ({
    about: "Their devices can log in again.",
    send: (account) => call("POST /accounts/{account}/enable", { params: { account } }),
  }),
};

/**
 * A selection outlasts the turning of pages.
 * @param {() => void} changed Called after an action.
 */
export function selection(changed) {
  /** @type {Set<string>} */
  const chosen = new Set();
  const element = h("div", { class: "row selection" });
  const boxes = () => /** @type {NodeListOf<HTMLInputElement>} */ (document.querySelectorAll("input.selects"));

  /** @param {Iterable<string>} devices */
  function choose(devices, isChosen = true) {
    for (const device of devices) chosen[isChosen ? "add" : "delete"](device);
    for (const box of boxes()) box.checked = chosen.has(box.value);
    update(
      element,
      button("Select this page", () => choose([...boxes()].map((box) => box.value)), { kind: "quiet" }),
      chosen.size > 0 && [
        button("Select none", () => choose(chosen, false), { kind: "quiet" }),
        h("strong", { role: "status" }, `${count(chosen.size)} selected`),
        Object.entries(ACTIONS).map(([verb, action]) => button(verb, () => act(verb, action()))),
      ],
    );
  }

  /**
   * Those for which it fails stay selected.
   * @param {string} verb
   * @param {Action} action
   */
  function act(verb, { about, fields, isForSessions, send }) {
    const addressOf = (/** @type {string} */ device) => (isForSessions ? device : device.split("/")[0]);
    const addresses = [...new Set([...chosen].map(addressOf))];
    const all = counted(addresses.length, isForSessions ? "device" : "account");
    const progress = h("progress", { "aria-label": verb, max: addresses.length, hidden: true });
    /** @type {(values: Values, signal: AbortSignal) => Promise<string | (() => void)>} */
    const run = async (values, signal) => {
      /** @type {[address: string, reason: string][]} */
      const failures = [];
      for (const [index, address] of addresses.entries()) {
        if (signal.aborted) return `Stopped after ${count(index)} of ${all}.`;
        [progress.hidden, progress.value] = [false, index];
        try {
          await send(address, values);
          choose(
            [...chosen].filter((device) => addressOf(device) === address),
            false,
          );
        } catch (error) {
          if (!(error instanceof Problem)) throw error;
          failures.push([address, error.message]);
        }
      }
      progress.hidden = true;
      if (failures.length === addresses.length) throw new Error(failures[0][1]);
      return failures.length === 0 ? `Done for ${all}.` : () => report(failures, all);
    };
    ask({
      title: `${verb}: ${all}`,
      about,
      fields: [fields, progress],
      verb,
      destructive: verb.startsWith("Dis"),
      run,
      done: changed,
    });
  }

  choose([]);
  return {
    element,
    clear: () => choose(chosen, false),
    /** The box of a row. @param {{ device: string }} row */
    box: ({ device }) =>
      h("input", {
        type: "checkbox",
        class: "selects",
        value: device,
        checked: chosen.has(device),
        "aria-label": `Select ${readable(device)}`,
        onclick: (event) => choose([device], event.target.checked),
      }),
  };
}

/** @type {(failures: [string, string][], all: string) => void} */
const report = (failures, all) =>
  tell(
    `It has failed for ${count(failures.length)} of ${all}`,
    table(
      "Failures",
      failures,
      [
        ["Device", ([address]) => readable(address)],
        ["Reason", ([, reason]) => reason],
      ],
      { tall: true },
    ),
  );
