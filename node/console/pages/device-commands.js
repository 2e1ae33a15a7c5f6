// The commands of a device, and its jobs in rollouts.

import { call } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { clipped, date, readable, words } from "../lib/format.js";
import { href } from "../lib/router.js";
import { may } from "../lib/session.js";
import { ask, tell } from "../ui/dialog.js";
import { choice, field, textArea } from "../ui/form.js";
import { ago, button, card, code, facts, link, muted, state } from "../ui/parts.js";
import { pagedTable } from "../ui/table.js";
import { randomText } from "./device-actions.js";
import { badgeOf } from "./rollouts.js";

/** @import { Schema } from "../types.js" */
/** @import { Values } from "../ui/form.js" */
/** @import { Tone } from "../ui/parts.js" */
/** @import { View } from "../ui/view.js" */
/** @typedef {Schema<"DeviceCommand">} Command */

/** @type {Record<string, [string, Tone] | undefined>} */
const STATES = {
  waiting: ["Not sent yet", "info"],
  sent: ["Sent", "info"],
  answered: ["Answered", "good"],
  failed: ["Failed", "bad"],
  unanswered: ["Sent, unanswered", "warn"],
  expired: ["Never sent", "warn"],
  refused: ["Refused", "bad"],
};

/**
 * @param {AbortSignal} lifetime
 * @param {string} device An account.
 */
export function commands(lifetime, device) {
  /** @type {View} */
  const list = pagedTable(lifetime, {
    label: "Commands",
    every: 3000,
    load: (page, signal) => call("GET /commands", { params: { ...page, device }, signal }),
    columns: [
      ["Command", ({ payload, topic }) => beginning(payload || topic)],
      ["State", stateOf],
      ["Answer", ({ answer, detail }) => beginning(answer) || detail, "wide"],
      ["Given", ({ created }) => ago(created), "wide"],
      [
        "Actions",
        (it) => [
          may("operator") && !it.ended && button("Cancel", () => cancel(it, list.refresh), { of: `command ${it.id}` }),
          button("Show", () => showCommand(it), { of: `command ${it.id}` }),
        ],
        "actions",
      ],
    ],
    empty: () => muted("There are none."),
  });
  const actions = may("operator") && button("Send a command", () => send(device, list.refresh), { icon: "send" });
  return card({ title: "Commands", about: "They wait for the device, in order", actions }, list.element);
}

/**
 * @param {AbortSignal} lifetime
 * @param {string} device An account.
 * @param {string | undefined} domain
 */
export function jobs(lifetime, device, domain) {
  const list = pagedTable(lifetime, {
    label: "Jobs",
    every: 10_000,
    load: (page, signal) => call("GET /devices/jobs", { params: { ...page, device }, signal }),
    columns: [
      ["Rollout", ({ rollout: name }) => link(name, href("rollouts", { name, domain }))],
      ["State", badgeOf],
      ["Detail", ({ detail }) => detail],
      ["Since", ({ since }) => ago(since), "wide"],
    ],
    empty: () => muted("It is in no rollout."),
  });
  return card({ title: "Jobs" }, list.element);
}

/** The keys of commands whose requests have failed. One may be stored all the same, so its repeat has the same key. @type {Map<string, string>} */
const unconfirmed = new Map();

/** The fields of a command, and what sends it to an account. */
export function commandForm() {
  const fields = [
    field("Topic", "topic", {
      placeholder: "pumps/${name}/command",
      hint: "${name} stands for the device. An XMPP device needs no topic.",
    }),
    textArea("Payload", "payload", { rows: 2 }),
    h(
      "div",
      { class: "fields" },
      field("Answer topic (MQTT 3.1.1)", "answer_topic", { placeholder: "pumps/${name}/answer" }),
      field("Pointer to its id (optional)", "answer_pointer", { placeholder: "/id" }),
    ),
    h(
      "div",
      { class: "fields" },
      field("Not before (optional)", "at", { type: "datetime-local" }),
      choice(
        "Wait for the device",
        "expires",
        [
          ["60", "A minute"],
          ["3600", "An hour"],
          ["86400", "A day"],
          ["604800", "A week"],
        ],
        { value: "86400" },
      ),
    ),
    field("It needs no answer", "no_answer", { type: "checkbox" }),
    field("It may be sent again while unanswered", "repeatable", { type: "checkbox" }),
    field("Send it at most once, even if the connection breaks", "at_most_once", { type: "checkbox" }),
  ];
  /** @type {(device: string, values: Values) => Promise<Command>} */
  const send = async (device, values) => {
    const order = JSON.stringify([device, values]);
    const key = unconfirmed.get(order) ?? randomText();
    unconfirmed.set(order, key);
    const command = await call("POST /commands", {
      body: {
        device,
        key,
        topic: values.topic.trim() || undefined,
        payload: values.payload,
        answer_topic: values.answer_topic.trim() || undefined,
        answer_pointer: values.answer_pointer.trim() || undefined,
        at: values.at ? new Date(values.at).toISOString() : undefined,
        expires: Number(values.expires),
        no_answer: Boolean(values.no_answer),
        repeatable: Boolean(values.repeatable),
        at_most_once: Boolean(values.at_most_once),
      },
    });
    unconfirmed.delete(order);
    return command;
  };
  return { fields, send };
}

/**
 * @param {string} device
 * @param {() => void} done
 */
function send(device, done) {
  const form = commandForm();
  const run = (/** @type {Values} */ values) => form.send(device, values).then(({ id }) => `Command ${id} is stored.`);
  ask({ title: `Send a command to ${readable(device)}`, fields: form.fields, verb: "Send", run, done });
}

/** @type {(command: Command, done: () => void) => void} */
const cancel = ({ device, id }, done) =>
  ask({
    title: `Take command ${id} back?`,
    about: "If it has been sent already, the device may still carry it out.",
    verb: "Take it back",
    destructive: true,
    run: () =>
      call("DELETE /commands/{device}/{id}", { params: { device, id } }).then(() => `Cancelled command ${id}.`),
    done,
  });

/** @param {Command} it */
function showCommand(it) {
  /** @type {(title: string, text: string | null, encoding: string | null) => import("../lib/dom.js").Content} */
  const block = (title, text, encoding) =>
    text && [
      h("h3", {}, title, encoding === "base64" && ", in base64"),
      h("pre", { class: "payload", tabindex: 0 }, text),
    ];
  tell(
    `Command ${it.id}`,
    facts({
      State: [stateOf(it), " ", it.detail],
      Topic: it.topic && code(it.topic),
      From: it.rollout ? `The rollout ${it.rollout}` : it.by,
      Given: it.created && date(it.created),
      Sent: it.sent ? [date(it.sent), it.attempts > 1 && `, ${it.attempts} times`] : "Never",
      Acknowledged: it.acknowledged && date(it.acknowledged),
      Ended: it.ended && date(it.ended),
    }),
    block("Payload", it.payload, it.encoding),
    block(it.answer_cut ? "The beginning of the answer" : "Answer", it.answer, it.answer_encoding),
  );
}

/** @param {Command} it */
const stateOf = (it) => state(STATES[it.state]?.[0] ?? words(it.state), STATES[it.state]?.[1] ?? "plain");

/** @param {string | null} text */
const beginning = (text) => text && h("code", { class: "preview" }, clipped(text, 160));
