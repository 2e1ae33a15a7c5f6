// The rollouts of a domain, and one rollout with its progress and its things.

import { call } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { count, counted, duration, words } from "../lib/format.js";
import { go, href } from "../lib/router.js";
import { may } from "../lib/session.js";
import { ask } from "../ui/dialog.js";
import { domainPicker } from "../ui/domains.js";
import { field, picker, textArea } from "../ui/form.js";
import { ago, button, card, code, empty, facts, figures, head, link, muted, notice, state } from "../ui/parts.js";
import { pagedTable } from "../ui/table.js";
import { view } from "../ui/view.js";

/** @import { Query, Visit } from "../lib/router.js" */
/** @import { Tone } from "../ui/parts.js" */
/** @import { View } from "../ui/view.js" */
/** @import { Schema } from "../types.js" */
/** @typedef {Schema<"Rollout">} Rollout */
/** @typedef {{ name: string, domain?: string }} Name */

/** The states of a thing in a rollout; from `succeeded` on they are results. */
const STATES = /** @type {const} */ (["queued", "sent", "running", "succeeded", "failed", "timed_out", "cancelled"]);
const RESULTS = STATES.slice(3);

/** Of rollouts and of their things. @type {Record<string, Tone | undefined>} */
const TONES = {
  running: "info",
  paused: "warn",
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
      empty("upload", "There are no rollouts", "A rollout sends an update to the things that a search finds."),
  });
  const actions = [
    domainPicker(signal, query.domain, (domain) => list.filter(query, { domain })),
    may("operator") && button("Add a rollout", () => add(query.domain), { kind: "primary", icon: "plus" }),
  ];
  return [head("Rollouts", "Updates and other jobs on their way to many things.", actions), card({}, list.element)];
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
      figures([
        ["Things", count(it.things), it.searching && "More are being found"],
        ["Queued", count(sum(it, ["queued"])), it.asleep > 0 && `${count(it.asleep)} asleep`],
        ["Under way", count(sum(it, ["sent", "running"]))],
        ["Succeeded", count(sum(it, ["succeeded"]))],
        ["Failed", count(sum(it, ["failed", "timed_out"])), `${count(sum(it, ["timed_out"]))} timed out`],
      ]),
      card(
        { title: "Rollout", actions: may("operator") && steering(params, it.state, details.refresh) },
        facts({
          State: badgeOf(it),
          Progress: progress(it),
          Target: it.target.length > 0 ? code(it.target.join(" ")) : "Every thing",
          Rate: `${count(it.rate)} a minute`,
          "Time-out": duration(it.pace.timeout),
          "Stops at": `${it.pace.stop_at_percent} % failures among ${counted(it.pace.stop_after, "result")} or more`,
          Document: code(JSON.stringify(it.document)),
        }),
      ),
    ],
  );
  const things = pagedTable(lifetime, {
    label: "Things",
    every: 2000,
    load(page, signal) {
      const state = STATES.find((name) => name === query.state);
      return call("GET /rollouts/{name}/things", { params: { ...page, ...params, state }, signal });
    },
    columns: [
      ["Thing", ({ address }) => link(address, href("things", { address }))],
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
    card({ title: "Things", actions: filter }, things.element),
  ];
}

/** @param {string | undefined} domain */
function add(domain) {
  /** @type {(label: string, name: string, value: string, hint: string) => HTMLElement} */
  const number = (label, name, value, hint) =>
    field(label, name, { type: "number", min: 1, value, hint, required: value !== "" });
  ask({
    title: "Add a rollout",
    about: "It begins paused, so you see which things it has found before any gets the job.",
    fields: [
      field("Name", "name", { required: true, placeholder: "lamps-2" }),
      textArea("Target", "target", {
        rows: 2,
        placeholder: "MODEL=lamp\nV<2",
        hint: "One condition in each line. Without any: every thing.",
      }),
      textArea("Job", "job", { required: true, rows: 2, hint: "The URL of a package, or any document in JSON." }),
      number("Things a minute", "rate", "60", "At first."),
      number("Double after (optional)", "double", "", "The rate doubles with every so many successes."),
      number("Time-out", "timeout", "60", "Minutes that each thing has."),
      number("Stop at", "stop", "10", "The percentage of failures that stops it."),
    ],
    verb: "Add",
    async run(values) {
      const pace = {
        rate: Number(values.rate),
        double_after: Number(values.double) || null,
        timeout: 60 * Number(values.timeout),
        stop_at_percent: Number(values.stop),
      };
      const target = values.target
        .split("\n")
        .map((line) => line.trim())
        .filter(Boolean);
      const body = { name: values.name.trim(), target, ...jobOf(values.job.trim()), pace, paused: true };
      const { name } = await call("POST /rollouts", { params: { domain }, body });
      go("rollouts", { name, domain: domain ?? "" });
    },
  });
}

/**
 * @param {string} text
 * @throws {Error} When it is neither a URL nor JSON.
 */
function jobOf(text) {
  if (text.startsWith("{")) return { document: JSON.parse(text) };
  if (!URL.canParse(text)) throw new Error("the job is neither a URL nor an object in JSON");
  return { package: { file_name: new URL(text).pathname.split("/").pop() || text, url: text } };
}

/**
 * @param {Name} params
 * @param {string} now The rollout's state.
 * @param {() => void} done
 */
function steering(params, now, done) {
  /** @type {(verb: "pause" | "resume" | "cancel", label: string, about: string) => HTMLElement} */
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
    now === "running" && order("pause", "Pause", "Things that have the job go on with it."),
    rests && order("resume", "Resume", "Its queued things get the job at its rate."),
    (rests || now === "running") && order("cancel", "Cancel the rollout", "No further thing gets the job."),
  ];
}

/** @param {Name} params */
const remove = (params) =>
  ask({
    title: `Remove ${params.name}?`,
    about: "The states of its things are deleted, and no further thing gets the job.",
    verb: "Remove",
    destructive: true,
    run: () => call("DELETE /rollouts/{name}", { params }).then(() => `Removed ${params.name}.`),
    done: () => go("rollouts", { domain: params.domain ?? "" }),
  });

/** @type {(rollout: Rollout, states: string[]) => number} */
const sum = ({ jobs }, states) => states.reduce((total, name) => total + (jobs[name] ?? 0), 0);

/** @param {{ state: string }} it */
const badgeOf = (it) => state(words(it.state), TONES[it.state] ?? "plain");

/** @param {Rollout} it */
const progress = (it) => [
  h("progress", { "aria-label": `Progress of ${it.name}`, value: sum(it, RESULTS), max: it.things || 1 }),
  muted(` ${count(sum(it, RESULTS))} of ${count(it.things)}`),
];
