// The dialogs that add, change, move, test and remove streams, consumers and sinks.

import { call } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { counted, sentence } from "../lib/format.js";
import { go } from "../lib/router.js";
import { ask, tell } from "../ui/dialog.js";
import { choice, field, lines, textArea } from "../ui/form.js";
import { code, notice } from "../ui/parts.js";
import { table } from "../ui/table.js";

/** @import { Schema } from "../types.js" */
/** @import { Values } from "../ui/form.js" */
/** @typedef {Schema<"Stream">} Stream */
/** @typedef {Schema<"Consumer">} Consumer */
/** @typedef {Schema<"Sink">} Sink */

const PLACES = "beginning, end, a duration ago such as 1h, a time such as 2030-01-31T12:00:00Z, or a record’s id.";

/** A setting of a target, or one item of it. A column is written as its flag has it. @param {any} value */
export function setting(value) {
  if (typeof value.from === "string")
    return `${[value.name, value.type, value.optional && "optional"].filter(Boolean).join(":")}=${value.from}`;
  return typeof value === "string" ? value : JSON.stringify(value);
}

/** The reverse, for a column. The broker checks its type. @param {string} line */
function columnOf(line) {
  const [, left = line, from = line] = /^([^=]*)=(.*)$/.exec(line) ?? [];
  const [name, ...marks] = left.split(":").map((word) => word.trim());
  const type = /** @type {Schema<"SinkColumnType"> | undefined} */ (marks.find((mark) => mark !== "optional"));
  return { name, from: from.trim(), type, optional: marks.includes("optional") };
}

/** @param {Sink} [sink] */
const rowFields = (sink) => [
  textArea("Columns (optional)", "columns", {
    rows: 3,
    value: sink?.columns?.map(setting).join("\n"),
    placeholder: "time\ncelsius:float=/temperature",
    hint: "One NAME:TYPE=FROM in each line.",
  }),
  textArea("Conditions (optional)", "where", {
    rows: 2,
    value: sink?.where?.join("\n"),
    placeholder: "/temperature > 30",
    hint: "One in each line. A record that fails one is skipped.",
  }),
];

/** @param {Values} values */
const rowSettings = ({ columns, where }) => ({ columns: lines(columns).map(columnOf), where: lines(where) });

/** @param {Stream} [stream] */
const streamFields = (stream) => [
  textArea("Topics", "topics", {
    required: true,
    rows: 2,
    placeholder: "devices/#",
    value: stream?.topics?.join("\n"),
    hint: "MQTT filters, one a line.",
  }),
  h(
    "div",
    { class: "fields" },
    field("Keep for", "max_age", { value: stream?.max_age, placeholder: "7d; empty is forever" }),
    field("Keep at most", "max_bytes", { value: stream?.max_bytes, placeholder: "50GiB; empty is unlimited" }),
  ),
  choice(
    "When full",
    "when_full",
    [
      ["drop-oldest", "Delete the oldest records"],
      ["refuse", "Refuse publishes until records are consumed"],
    ],
    { value: stream?.when_full ?? undefined },
  ),
  h(
    "div",
    { class: "fields" },
    field("Unique by", "unique_by", { value: stream?.unique_by, placeholder: "/seq; empty records repeats" }),
    field("Unique within", "unique_within", { value: stream?.unique_within, placeholder: "10m" }),
  ),
];

/** @param {Values} values */
const streamSettings = ({ topics, max_age: age, max_bytes: size, when_full: full, ...unique }) => ({
  topics: lines(topics),
  max_age: age.trim() || "forever",
  max_bytes: size.trim() || "unlimited",
  when_full: /** @type {"drop-oldest" | "refuse"} */ (full),
  unique_by: unique.unique_by.trim() || "none",
  unique_within: unique.unique_by.trim() ? unique.unique_within.trim() || "10m" : undefined,
});

const readerFields = () => [
  field("Begin at", "start", { value: "beginning", required: true, hint: `Write ${PLACES}` }),
  textArea("Only these topics (optional)", "topics", { rows: 2, hint: "MQTT filters, one a line." }),
];

/** @param {Values} values */
const readerSettings = ({ name, start, topics }) => ({
  name: name.trim(),
  start: start.trim(),
  topics: lines(topics),
});

/**
 * @param {string | undefined} domain
 * @param {() => void} done
 */
export function addStream(domain, done) {
  ask({
    title: domain ? `Add a stream to ${domain}` : "Add a stream",
    about: "From now on it records each publish to its topics, before that is acknowledged.",
    fields: [field("Name", "name", { required: true, placeholder: "readings" }), streamFields()],
    verb: "Add",
    async run(values) {
      const body = { name: values.name.trim(), ...streamSettings(values) };
      const added = await call("POST /streams", { params: { domain }, body });
      return `Added ${added.name} to ${added.domain}.`;
    },
    done,
  });
}

/**
 * @param {Stream} found
 * @param {() => void} done
 */
export function editStream(found, done) {
  const params = { domain: found.domain, stream: found.name };
  ask({
    title: `Edit ${found.name}`,
    about: "Records beyond a lower bound are deleted at once.",
    fields: streamFields(found),
    verb: "Save",
    run: (values) =>
      call("PATCH /streams/{stream}", { params, body: streamSettings(values) }).then(() => `Changed ${found.name}.`),
    done,
  });
}

/** @param {Stream} found */
export function removeStream({ domain, name: stream, records }) {
  ask({
    title: `Remove ${stream}?`,
    about: `This deletes ${counted(records, "record")} and its consumers, and cannot be undone.`,
    fields: field("Type its name to confirm", "name", { required: true }),
    verb: "Remove",
    destructive: true,
    async run({ name }) {
      if (name.trim() !== stream) throw new Error(`that is not ${stream}`);
      await call("DELETE /streams/{stream}", { params: { domain, stream } });
      return `Removed ${stream}.`;
    },
    done: () => go("streams"),
  });
}

/**
 * @param {Stream} found
 * @param {() => void} done
 */
export function addConsumer({ domain, name: stream }, done) {
  ask({
    title: `Add a consumer to ${stream}`,
    about: "Its members compete for the records. One that is not acknowledged is given out again.",
    fields: [
      field("Name", "name", { required: true, placeholder: "billing" }),
      readerFields(),
      field("Only for this account (optional)", "account"),
      field("Ordered", "ordered", { type: "checkbox", hint: "One publisher’s records are at one member at a time." }),
    ],
    verb: "Add",
    async run(values) {
      const body = {
        ...readerSettings(values),
        account: values.account.trim() || "*",
        ordered: Boolean(values.ordered),
      };
      await call("POST /streams/{stream}/consumers", { params: { domain, stream }, body });
      return `Added ${body.name}.`;
    },
    done,
  });
}

/**
 * @param {Stream} found
 * @param {() => void} done
 */
export function addSink({ domain, name: stream }, done) {
  ask({
    title: `Add a sink to ${stream}`,
    about: "Certificates and secrets from files are set with the command heronry sink change.",
    fields: [
      field("Name", "name", { required: true, placeholder: "database" }),
      field("Target", "to", { required: true, placeholder: "postgres://iot@db.example.org/iot" }),
      field("Password (optional)", "password", { type: "password", autocomplete: "new-password" }),
      readerFields(),
      rowFields(),
    ],
    verb: "Add",
    async run(values) {
      const password = values.password ? { value: values.password } : undefined;
      const body = { ...readerSettings(values), ...rowSettings(values), stream, to: values.to.trim(), password };
      await call("POST /sinks", { params: { domain }, body });
      return `Added ${body.name}.`;
    },
    done,
  });
}

/**
 * @param {Sink} found
 * @param {() => void} done
 */
export function editSink(found, done) {
  const params = { domain: found.domain, sink: found.name };
  ask({
    title: `Edit ${found.name}`,
    about: "It holds for the records that are not written yet.",
    fields: rowFields(found),
    verb: "Save",
    run: (values) =>
      call("PATCH /sinks/{sink}", { params, body: rowSettings(values) }).then(() => `Changed ${found.name}.`),
    done,
  });
}

/**
 * @param {string} name
 * @param {(body: { to: string }) => Promise<unknown>} send
 * @param {() => void} done
 */
function seek(name, send, done) {
  ask({
    title: `Move ${name}`,
    about: "Moved back, it gets records again. Moved forwards, it skips them.",
    fields: field("Go on at", "to", { required: true, hint: `Write ${PLACES}` }),
    verb: "Move",
    destructive: true,
    run: ({ to }) => send({ to: to.trim() }).then(() => `Moved ${name}.`),
    done,
  });
}

/**
 * @param {Consumer} found
 * @param {() => void} done
 */
export function seekConsumer({ domain, stream, name: consumer }, done) {
  const params = { domain, stream, consumer };
  seek(consumer, (body) => call("POST /streams/{stream}/consumers/{consumer}/seek", { params, body }), done);
}

/**
 * @param {Sink} found
 * @param {() => void} done
 */
export function seekSink({ domain, name: sink }, done) {
  seek(sink, (body) => call("POST /sinks/{sink}/seek", { params: { domain, sink }, body }), done);
}

/**
 * Pauses a sink, or lets a paused one go on.
 * @param {Sink} found
 * @param {() => void} done
 */
export function pauseSink({ domain, name: sink, paused }, done) {
  const verb = paused ? "Resume" : "Pause";
  const route = paused ? "POST /sinks/{sink}/resume" : "POST /sinks/{sink}/pause";
  ask({
    title: `${verb} ${sink}?`,
    about: "A paused sink keeps its position. The stream’s retention goes on.",
    verb,
    run: () => call(route, { params: { domain, sink } }).then(() => `${verb}d ${sink}.`),
    done,
  });
}

/**
 * @param {Sink} found
 * @param {() => void} done
 */
export function retrySink({ domain, name: sink }, done) {
  ask({
    title: `Send the dead letters of ${sink} again?`,
    about: "Those that still do not fit become dead letters once more.",
    verb: "Retry",
    run: () => call("POST /sinks/{sink}/retry", { params: { domain, sink } }).then(() => "They are being sent."),
    done,
  });
}

/** @param {Consumer} found */
export function removeConsumer({ domain, stream, name: consumer }) {
  const params = { domain, stream, consumer };
  ask({
    title: `Remove ${consumer}?`,
    about: "Its position is lost. The records stay in the stream.",
    verb: "Remove",
    destructive: true,
    run: () => call("DELETE /streams/{stream}/consumers/{consumer}", { params }).then(() => `Removed ${consumer}.`),
    done: () => go("streams", { domain, stream }),
  });
}

/** @param {Sink} found */
export function removeSink({ domain, stream, name: sink }) {
  ask({
    title: `Remove ${sink}?`,
    about: "Its position is lost. What it has written stays in its target.",
    verb: "Remove",
    destructive: true,
    run: () => call("DELETE /sinks/{sink}", { params: { domain, sink } }).then(() => `Removed ${sink}.`),
    done: () => go("streams", { domain, stream }),
  });
}

/** @param {Sink} found */
export function testSink({ domain, name: sink }) {
  ask({
    title: `Test ${sink}`,
    about: "This node connects to the target, and makes the row of a sample. Nothing is written.",
    fields: [
      field("Topic", "topic", { hint: "Without one, the sample is the stream’s latest record." }),
      textArea("Payload", "payload"),
    ],
    verb: "Test",
    async run({ topic, payload }, signal) {
      const body = topic || payload ? { sample: { topic, payload } } : {};
      const trial = await call("POST /sinks/{sink}/test", { params: { domain, sink }, body, signal });
      return () => tell(`Test of ${sink}`, outcome(trial));
    },
  });
}

/** @param {Schema<"SinkTrial">} trial */
function outcome({ topic, row, further_rows: further = [], row_count: count = 0, text, skipped, rejected, problem }) {
  const rows = row.length > 0 ? [row, ...further] : [];
  const isEmpty = topic !== null && !skipped && !rejected && rows.length === 0;
  return [
    problem && notice("bad", "The target cannot be used", sentence(problem)),
    topic === null && notice("info", "", "The stream has no record for a sample: write one."),
    skipped && notice("info", "The sample would be skipped", `It does not meet ${skipped}.`),
    rejected && notice("warn", "The sample would be a dead letter", sentence(rejected)),
    isEmpty && notice("info", "The sample would be skipped", "Its list gives no row."),
    count > rows.length && notice("info", "", `These are the first ${rows.length} of ${counted(count, "row")}.`),
    rows.map((cells, index) =>
      table(rows.length > 1 ? `Row ${index + 1}` : "Row", cells, [
        ["Column", ({ column }) => column],
        ["Value", ({ value }) => code(value)],
      ]),
    ),
    text && h("pre", { class: "payload", tabindex: 0 }, text),
  ];
}
