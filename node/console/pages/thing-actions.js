// What an operator does for a thing or for its owner.

import { call, events } from "../lib/api.js";
import { h, show, update } from "../lib/dom.js";
import { count, counted } from "../lib/format.js";
import { go } from "../lib/router.js";
import { ask, reveal, tell } from "../ui/dialog.js";
import { choice, field, names, pairs, textArea } from "../ui/form.js";
import { code, facts, muted, notice } from "../ui/parts.js";
import { table } from "../ui/table.js";

/** @import { Schema } from "../types.js" */
/** @typedef {{ address: string, node?: string, source?: string, partition?: string }} Name */
/** @typedef {() => void} Done */

/** The tags that always are numbers. Any other is one with `#` before its name. */
const NUMBERS = ["V", "LAT", "LON", "ALT"];

/** @param {Done} done */
export function add(done, account = "") {
  ask({
    title: "Add a thing",
    about: "Its account is made if there is none. It waits for a claim, unless you name an owner.",
    fields: [
      field("Account", "address", { required: true, value: account, placeholder: "lamp@example.org" }),
      textArea("Tags", "tags", {
        rows: 3,
        placeholder: "SN=1042\nKEY=7f3a9c1e55d2",
        hint: "One name=value in each line. Without any it gets a random KEY.",
      }),
      field("Password (optional)", "password", {
        type: "password",
        autocomplete: "new-password",
        hint: "For a new account.",
      }),
      field("Profile (optional)", "profile", { hint: "For an MQTT device that cannot be changed, such as tasmota." }),
      field("Owner (optional)", "owner"),
    ],
    verb: "Add",
    async run(values) {
      const body = {
        address: values.address.trim(),
        tags: tagsOf(values.tags),
        password: values.password || null,
        profile: values.profile.trim() || null,
        owner: values.owner.trim() || null,
      };
      const { address, label, owner } = await call("POST /things", { body });
      if (owner || !label) return `${address} belongs to ${owner}.`;
      return () => reveal(`The label of ${address}`, label, "This code claims it. Copy it now: it is not stored.");
    },
    done,
  });
}

/** @param {Done} changed */
export function importFile(changed) {
  const picked = field("CSV file", "file", { type: "file", required: true, accept: ".csv,.txt,text/csv" });
  const progress = h("div", { class: "field", role: "status", hidden: true });
  const merge = field("Only change tags of registered things", "merge", { type: "checkbox" });
  // The file of which the dialog has said that it replaces labels.
  /** @type {File | undefined} */
  let announced;
  ask({
    title: "Import things",
    about: [
      "The first line names the columns, such as ",
      code("jid,SN,KEY,owner"),
      ". A file with a mistake changes nothing.",
    ],
    fields: [picked, merge, progress],
    verb: "Import",
    async run(values, signal) {
      const body = picked.querySelector("input")?.files?.[0];
      /** @type {Schema<"RefusedThing">[]} */
      const refusals = [];
      progress.hidden = false;
      show(progress, h("progress", { "aria-label": "Import" }));
      try {
        const params = { merge: Boolean(values.merge) };
        if (!params.merge && body !== announced) {
          for await (const sums of events("POST /thing-imports", { params: { check: true }, body, signal })) {
            if (!sums.relabelled) continue;
            announced = body;
            const things = counted(sums.relabelled, "unclaimed thing");
            throw new Error(`this file replaces the label and all tags of ${things}. Press Import again to do that`);
          }
        }
        for await (const sums of events("POST /thing-imports", { params, body, signal })) {
          refusals.push(...sums.refusals);
          update(
            progress,
            h("progress", { "aria-label": "Import", value: sums.registered + sums.kept, max: sums.things }),
          );
          if (sums.done) return () => report(sums, refusals);
        }
      } finally {
        progress.hidden = true;
        changed();
      }
    },
  });
}

/** @param {string | undefined} owner */
export function claim(owner) {
  ask({
    title: "Claim a thing",
    about: "The account becomes its owner, and decides who may read and control it.",
    fields: [
      textArea("Code on the label", "code", {
        required: true,
        rows: 2,
        placeholder: "iotdisco:KEY=7f3a9c1e55d2;SN=1042",
        hint: "Or all its tags, one name=value in each line.",
      }),
      field("Owner", "owner", { required: true, value: owner, placeholder: "juliet@example.org" }),
      field("Let the searches of all clients find it", "public", { type: "checkbox" }),
    ],
    verb: "Claim",
    async run(values) {
      const proof = /^\s*iotdisco/i.test(values.code) ? { label: values.code.trim() } : { tags: tagsOf(values.code) };
      const body = { ...proof, owner: values.owner.trim(), public: Boolean(values.public) };
      const { address, node, source, partition } = await call("POST /thing-claims", { body });
      go("things", { address, node: node ?? "", source: source ?? "", partition: partition ?? "" });
      return `${address} belongs to ${body.owner}.`;
    },
  });
}

/**
 * @param {Name} thing
 * @param {Done} done
 */
export function read(thing, done) {
  ask({
    title: `Read ${thing.address}`,
    about: "The thing is asked for its values. Its twin answers while it sleeps.",
    fields: actorField(),
    verb: "Read",
    async run(values, signal) {
      const params = { ...thing, as: values.as.trim() };
      const { fields, failures } = await call("POST /things/{address}/read", { params, body: {}, signal });
      return () =>
        tell(
          `Values of ${thing.address}`,
          failures.map((text) => notice("warn", "", text)),
          table("Values", fields, [
            ["Field", ({ node, name }) => [node && muted(`${node} · `), name]],
            ["Value", ({ value, unit }) => [String(value), " ", muted(unit)]],
          ]),
        );
    },
    done,
  });
}

/**
 * @param {Name} thing
 * @param {Done} done
 */
export function control(thing, done) {
  ask({
    title: `Control ${thing.address}`,
    fields: [
      valuesField(""),
      choice("While it sleeps", "wait", [
        ["", "Give up"],
        ["3600", "Keep the request for an hour"],
        ["86400", "Keep the request for a day"],
      ]),
      actorField(),
    ],
    verb: "Set",
    async run(values, signal) {
      const params = { ...thing, as: values.as.trim() };
      const body = { values: valuesOf(values.values), wait: Number(values.wait) || null };
      const { set, waits_until: until } = await call("POST /things/{address}/set", { params, body, signal });
      if (until) return "The request waits for the thing.";
      const left = Object.keys(body.values).filter((name) => !set.includes(name));
      if (left.length > 0) throw new Error(`only ${set.join(", ")} was set, and not ${left.join(", ")}`);
      return `Set ${set.join(", ")}.`;
    },
    done,
  });
}

/**
 * Sends only the differences, so that a change by another user meanwhile is kept.
 * @param {Name} thing
 * @param {Schema<"TwinState">["desired"]} before
 * @param {Done} done
 */
export function desire(thing, before, done) {
  const lines = Object.entries(before).map(([name, value]) => `${name}=${JSON.stringify(value)}`);
  ask({
    title: `Desired state of ${thing.address}`,
    about: "The thing gets the difference at once, or when it returns.",
    fields: valuesField(lines.join("\n"), false),
    verb: "Save",
    async run(values) {
      const after = valuesOf(values.values);
      const removed = Object.keys(before).filter((name) => !Object.hasOwn(after, name));
      const changed = Object.entries(after).filter(([name, it]) => JSON.stringify(it) !== JSON.stringify(before[name]));
      const desired = Object.fromEntries([...removed.map((name) => [name, null]), ...changed]);
      if (removed.length + changed.length === 0) return;
      const { version } = await call("PATCH /things/{address}/state", { params: thing, body: { desired } });
      return `The twin has the version ${version}.`;
    },
    done,
  });
}

/**
 * @param {Name} thing
 * @param {{ allow?: boolean, action?: string, who?: string }} proposal What the fields begin with, such as the answer to a question.
 * @param {Done} done
 */
export function setRule(thing, { allow = true, action, who }, done) {
  ask({
    title: `A rule for ${thing.address}`,
    about: "It replaces the rule for the same callers and action, and holds at once.",
    fields: [
      field("Who", "who", { required: true, value: who, hint: "An account, role:NAME, a domain, or * for everybody." }),
      choice(
        "Decision",
        "allow",
        [
          ["yes", "Allow"],
          ["", "Deny"],
        ],
        { value: allow ? "yes" : "" },
      ),
      choice(
        "Action",
        "action",
        [
          ["read", "Read its values"],
          ["control", "Control it"],
          ["befriend", "Subscribe to its presence"],
        ],
        { value: action },
      ),
      field("Only these fields (optional)", "fields", { hint: "Separated by commas." }),
    ],
    verb: "Save",
    async run(values) {
      const action = /** @type {Schema<"ThingAction">} */ (values.action);
      const body = { who: values.who, allow: Boolean(values.allow), action, fields: names(values.fields) };
      await call("POST /things/{address}/rules", { params: thing, body });
      return "The rule holds.";
    },
    done,
  });
}

/** @type {(thing: Name, rule: Schema<"ThingRules">["rules"][number], done: Done) => void} */
export const deleteRule = (thing, { who, action, node }, done) =>
  ask({
    title: `Delete the rule for ${who} to ${action}?`,
    verb: "Delete",
    destructive: true,
    run: () =>
      call("DELETE /things/{address}/rules/{action}/{who}", {
        params: { ...thing, node: node ?? undefined, who, action },
      }).then(() => "The rule is deleted."),
    done,
  });

/** @type {(thing: Name, done: Done) => void} */
export const clearRules = (params, done) =>
  ask({
    title: `Delete the rules of ${params.address}?`,
    about: "Its open questions go too. Rights from the policy stay.",
    verb: "Delete",
    destructive: true,
    run: () => call("DELETE /things/{address}/rules", { params }).then(() => "The rules are deleted."),
    done,
  });

/** @type {(thing: Name, done: Done) => void} */
export const hide = (params, done) =>
  ask({
    title: `Hide ${params.address}?`,
    about: "The searches of clients will not find it until it is claimed anew.",
    verb: "Hide",
    run: () => call("POST /things/{address}/hide", { params }).then(() => "Searches do not find it."),
    done,
  });

/** @type {(thing: Name, done: Done) => void} */
export const disown = (params, done) =>
  ask({
    title: `Take ${params.address} from its owner?`,
    about: "Its tags, rules and twin are deleted. It can be claimed when it has registered again.",
    verb: "Disown",
    destructive: true,
    run: () => call("POST /things/{address}/disown", { params }).then(() => `${params.address} has no owner.`),
    done,
  });

/** @param {Name} params */
export const remove = (params) =>
  ask({
    title: `Remove ${params.address} from the registry?`,
    about: "It loses its owner, tags, rules and twin. Its account stays.",
    verb: "Remove",
    destructive: true,
    run: () => call("DELETE /things/{address}", { params }).then(() => `Removed ${params.address}.`),
    done: () => go("things"),
  });

/**
 * @param {Schema<"ThingImportProgress">} sums
 * @param {Schema<"RefusedThing">[]} refusals
 */
function report(sums, refusals) {
  const { registered, kept, refused, accounts_created: created, guessed_encoding_at: guessed } = sums;
  const isRefused = refused > 0 && !sums.has_begun;
  tell(
    isRefused ? "Nothing was imported" : "The import is done",
    isRefused
      ? muted(`${counted(refused, "line")} cannot be used.`)
      : facts({
          Registered: count(registered),
          "Given an owner": count(sums.claimed ?? 0),
          "Labels replaced": count(sums.relabelled ?? 0),
          "Claimed already": count(kept),
          "New accounts": count(created),
        }),
    guessed !== null && notice("warn", "", `Line ${guessed} is not UTF-8, so the file was read as Windows-1252.`),
    refusals.length > 0 &&
      table(
        "Refused lines",
        refusals,
        [
          ["Line", ({ line }) => line],
          ["Reason", ({ reason }) => reason],
        ],
        { tall: true },
      ),
  );
}

const actorField = () => field("As (optional)", "as", { hint: "Another account than the owner, to try its rights." });

/** @param {string} value */
const valuesField = (value, required = true) =>
  textArea("Values", "values", {
    value,
    required,
    placeholder: "On=true",
    hint: "One name=value in each line. A value is JSON if it reads as that, and otherwise text.",
  });

/** @param {string} text */
function valuesOf(text) {
  const value = (/** @type {string} */ written) => {
    try {
      return JSON.parse(written);
    } catch {
      return written;
    }
  };
  return Object.fromEntries(Object.entries(pairs(text)).map(([name, written]) => [name, value(written)]));
}

/**
 * @param {string} text
 * @throws {Error} For a number that is none.
 */
function tagsOf(text) {
  const tags = Object.entries(pairs(text)).map(([name, value]) => {
    if (!name.startsWith("#") && !NUMBERS.includes(name.toUpperCase())) return [name, value];
    if (!value || !Number.isFinite(Number(value))) throw new Error(`the tag ${name} is not a number`);
    return [name.replace(/^#/, ""), Number(value)];
  });
  return Object.fromEntries(tags);
}
