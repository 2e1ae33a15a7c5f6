// The rollouts of a domain, and one rollout with its progress and its devices.

import { call } from "../lib/api.js";
import { h, show } from "../lib/dom.js";
import { count, counted, duration, words } from "../lib/format.js";
import { go, href } from "../lib/router.js";
import { caller, may } from "../lib/session.js";
import { ask } from "../ui/dialog.js";
import { domainPicker } from "../ui/domains.js";
import { choice, field, lines, picker, textArea } from "../ui/form.js";
import { ago, button, card, code, empty, facts, figures, head, link, muted, notice, state } from "../ui/parts.js";
import { pagedTable } from "../ui/table.js";
import { view } from "../ui/view.js";

/** @import { Query, Visit } from "../lib/router.js" */
/** @import { Tone } from "../ui/parts.js" */
/** @import { View } from "../ui/view.js" */
/** @import { Schema } from "../types.js" */
/** @typedef {Schema<"Rollout">} Rollout */
/** @typedef {{ name: string, domain?: string }} Name */

/** The states of a device in a rollout; from `succeeded` on they are results. */
const STATES = /** @type {const} */ ([
  "queued",
  "sent",
  "running",
  "succeeded",
  "failed",
  "timed_out",
  "cancelled",
  "skipped",
]);
const RESULTS = STATES.slice(3);

/** Of rollouts and of their devices. @type {Record<string, Tone | undefined>} */
const TONES = {
  running: "info",
  paused: "warn",
  skipped: "warn",
  finished: "good",
  succeeded: "good",
  stopped: "bad",
  failed: "bad",
  timed_out: "bad",
};

/** @param {Visit} visit */
export function rollouts({ query, signal }) {
  if (query.name) return rollout(signal, query.name, query);
  const list = pagedTable(signal, {
    label: "Rollouts",
    every: 2000,
    load: (page, signal) => call("GET /rollouts", { params: { ...page, domain: query.domain }, signal }),
    columns: [
      ["Rollout", ({ name }) => link(name, href("rollouts", { name, domain: query.domain }))],
      ["State", badgeOf],
      ["Progress", progress, "wide"],
      ["Failed", (it) => count(sum(it, ["failed", "timed_out"])), "number"],
      ["Made", ({ created }) => ago(created), "wide"],
    ],
    empty: () =>
      empty("upload", "There are no rollouts", "A rollout sends an update to the devices that a search finds."),
  });
  const actions = [
    domainPicker(signal, query.domain, (domain) => list.filter(query, { domain })),
    may("operator") && button("Add a rollout", () => add(query.domain), { kind: "primary", icon: "plus" }),
  ];
  return [head("Rollouts", "Updates and other jobs on their way to many devices.", actions), card({}, list.element)];
}

/**
 * @param {AbortSignal} lifetime
 * @param {string} name
 * @param {Query} query
 */
function rollout(lifetime, name, query) {
  const params = { name, domain: query.domain };
  /** @type {View} */
  const details = view(
    lifetime,
    1000,
    (signal) => call("GET /rollouts/{name}", { params, signal }),
    (it) => [
      it.state === "stopped" &&
        notice("bad", "It has stopped itself", `${it.pace.stop_at_percent} % or more of its results were failures.`),
      it.state === "failed" &&
        notice("bad", "It has ended without a success", it.things === 0 && "No device has met its conditions."),
      sum(it, ["skipped"]) > 0 &&
        notice(
          "warn",
          `It has skipped ${counted(sum(it, ["skipped"]), "device")}`,
          "Their versions cannot be compared with that in a condition. The list below has the reason for each.",
        ),
      figures([
        [
          "Devices",
          count(it.things),
          it.searching ? "More are being found" : it.open && "Open for those that match later",
        ],
        ["Queued", count(sum(it, ["queued"])), it.asleep > 0 && `${count(it.asleep)} asleep or busy`],
        ["Under way", count(sum(it, ["sent", "running"]))],
        ["Succeeded", count(sum(it, ["succeeded"]))],
        [
          "Failed",
          count(sum(it, ["failed", "timed_out"])),
          `${count(sum(it, ["timed_out"]))} timed out${it.retrying ? `, ${count(it.retrying)} to be tried again` : ""}`,
        ],
      ]),
      card(
        { title: "Rollout", actions: may("operator") && steering(params, it, details.refresh) },
        facts({
          State: badgeOf(it),
          Progress: progress(it),
          Target:
            it.target.length > 0 ? code(it.target.join(" ")) : it.takes_accounts ? "Every account" : "Every thing",
          Rate: `${count(it.rate)} a minute`,
          "Time-out": duration(it.pace.timeout),
          "Stops at": `${it.pace.stop_at_percent} % failures among ${counted(it.pace.stop_after, "result")} or more`,
          Retries: it.retries ? `${it.retries}, each after ${duration(it.retry_after ?? 0)}` : "None",
          ...(it.command
            ? { Topic: code(it.command.topic), Payload: code(it.command.payload) }
            : { [it.desired ? "Desired state" : "Document"]: code(JSON.stringify(it.desired ?? it.document)) }),
          "Success when": it.success?.length ? code(it.success.join(" ")) : "The device confirms it",
        }),
      ),
    ],
  );
  const things = pagedTable(lifetime, {
    label: "Devices",
    every: 2000,
    load(page, signal) {
      const state = STATES.find((name) => name === query.state);
      return call("GET /rollouts/{name}/things", { params: { ...page, ...params, state }, signal });
    },
    columns: [
      ["Device", ({ address }) => link(address, href("device", { device: address }))],
      ["State", badgeOf],
      ["Detail", ({ detail }) => detail],
      ["Since", ({ since }) => ago(since), "wide"],
    ],
    empty: () => muted("There are none."),
  });
  /** @type {[string, string][]} */
  const choices = STATES.map((name) => [name, words(name)]);
  const filter = picker("State", [["", "All states"], ...choices], query.state, (state) =>
    things.filter(query, { state }),
  );
  const back = { label: "Rollouts", href: href("rollouts", { domain: query.domain }) };
  return [
    head(name, "", may("operator") && button("Remove", () => remove(params), { kind: "danger" }), back),
    details.element,
    card({ title: "Devices", actions: filter }, things.element),
  ];
}

/** @param {string | undefined} domain */
export function add(domain, conditions = "") {
  /** @type {(label: string, name: string, value: string, hint: string) => HTMLElement} */
  const number = (label, name, value, hint) =>
    field(label, name, { type: "number", min: 1, value, hint, required: value !== "" });
  ask({
    title: `Add a rollout to ${domain || caller.domain || "the first domain"}`,
    about: "It begins paused, so you see which devices it has found before any gets the job.",
    fields: [
      field("Name", "name", { required: true, placeholder: "lamps-2" }),
      textArea("Target", "target", {
        rows: 2,
        value: conditions,
        placeholder: "tag.MODEL=lamp\nreported.version<v2.1",
        hint: "One condition in each line. Without any: every thing, and for a command every account.",
      }),
      jobFields(),
      textArea("Success when (optional)", "success", { rows: 1, placeholder: "reported.version>=v2.1" }),
      h(
        "div",
        { class: "fields top" },
        number("Devices a minute", "rate", "60", "At first."),
        number("Double after (optional)", "double", "", "So many successes double the rate."),
        number("Time-out", "timeout", "60", "Minutes that each device has."),
        number("Stop at", "stop", "10", "This percentage of failures."),
        number("Retries (optional)", "retries", "", "For a device that fails or times out."),
      ),
      field("Stay open for devices that match later", "open", { type: "checkbox" }),
    ],
    verb: "Add",
    async run(values) {
      const pace = {
        rate: Number(values.rate),
        double_after: Number(values.double) || null,
        timeout: 60 * Number(values.timeout),
        stop_at_percent: Number(values.stop),
      };
      const body = {
        name: values.name.trim(),
        target: lines(values.target),
        ...jobOf(values),
        success: lines(values.success),
        retries: Number(values.retries),
        open: Boolean(values.open),
        pace,
        paused: true,
      };
      const { name } = await call("POST /rollouts", { params: { domain }, body });
      go("rollouts", { name, domain: domain ?? "" });
    },
  });
}

/** The choice of a kind of job, and the fields of the chosen one. */
function jobFields() {
  /** @type {Record<string, HTMLElement[]>} */
  const kinds = {
    "Package or document": [
      textArea("Job", "job", { required: true, rows: 2, hint: "The URL of a package, or any document in JSON." }),
    ],
    Command: [
      field("Topic", "topic", { required: true, placeholder: "pumps/${name}/update" }),
      textArea("Payload", "payload", { rows: 2 }),
      field("Answer topic (optional)", "answer"),
      field("Send it at most once, even if the connection breaks", "once", { type: "checkbox" }),
    ],
    "Desired state": [textArea("State", "desired", { required: true, rows: 2, placeholder: '{"version": "2.1.0"}' })],
    "Tasmota firmware": [
      field("URL", "url", { required: true, type: "url" }),
      field("Version", "version", { required: true }),
    ],
  };
  const kind = choice(
    "Kind of job",
    "kind",
    Object.keys(kinds).map((name) => [name, name]),
  );
  const fields = h("div", { class: "stack" }, Object.values(kinds)[0]);
  return [h("div", { onchange: (event) => show(fields, kinds[event.target.value]) }, kind), fields];
}

/**
 * @param {import("../ui/form.js").Values} values
 * @throws {Error} When a job is neither a URL nor JSON.
 */
function jobOf({ topic, payload, answer, once, desired, url, version, job }) {
  if (topic) {
    const answerTopic = answer.trim() || undefined;
    return { command: { topic: topic.trim(), payload, answer_topic: answerTopic, at_most_once: Boolean(once) } };
  }
  if (desired) return { desired: JSON.parse(desired) };
  if (url) return { tasmota: { url, version: version.trim() } };
  const text = job.trim();
  if (text.startsWith("{")) return { document: JSON.parse(text) };
  if (!URL.canParse(text)) throw new Error("the job is neither a URL nor an object in JSON");
  return { package: { file_name: new URL(text).pathname.split("/").pop() || text, url: text } };
}

/**
 * @param {Name} params
 * @param {Rollout} rollout
 * @param {() => void} done
 */
function steering(params, rollout, done) {
  const now = rollout.state;
  /** @type {(verb: "pause" | "resume" | "cancel" | "retry" | "close", label: string, about: string) => HTMLElement} */
  const order = (verb, label, about) => {
    const run = () => call(`POST /rollouts/{name}/${verb}`, { params }).then((it) => `${it.name} is ${it.state}.`);
    const question = {
      title: `${words(verb)} ${params.name}?`,
      about,
      verb: label,
      destructive: verb === "cancel",
      run,
      done,
    };
    return button(label, () => ask(question), { kind: verb === "resume" ? "primary" : undefined });
  };
  const rests = ["paused", "stopped"].includes(now);
  return [
    now === "running" && order("pause", "Pause", "Devices that have the job go on with it."),
    rests && order("resume", "Resume", "Its queued devices get the job at its rate."),
    sum(rollout, ["failed", "timed_out", "skipped"]) > 0 &&
      now !== "cancelled" &&
      order("retry", "Retry", "The devices that have failed, timed out or were skipped are queued again."),
    rollout.open &&
      now !== "cancelled" &&
      order("close", "Close", "It takes no further devices, and ends with those that it has."),
    (rests || now === "running") && order("cancel", "Cancel the rollout", "No further device gets the job."),
  ];
}

/** @param {Name} params */
const remove = (params) =>
  ask({
    title: `Remove ${params.name}?`,
    about: "The states of its devices are deleted, and the job is withdrawn from those that have it.",
    verb: "Remove",
    destructive: true,
    run: () => call("DELETE /rollouts/{name}", { params }).then(() => `Removed ${params.name}.`),
    done: () => go("rollouts", { domain: params.domain ?? "" }),
  });

/** @type {(rollout: Rollout, states: string[]) => number} */
const sum = ({ jobs }, states) => states.reduce((total, name) => total + (jobs[name] ?? 0), 0);

/** @param {{ state: string }} it */
export const badgeOf = (it) => state(words(it.state), TONES[it.state] ?? "plain");

/** @param {Rollout} it */
const progress = (it) => [
  h("progress", { "aria-label": `Progress of ${it.name}`, value: sum(it, RESULTS), max: it.things || 1 }),
  muted(` ${count(sum(it, RESULTS))} of ${count(it.things)}`),
];
