// The schemas of a domain: they are written, tried on the records of a stream, and removed here.

import { call } from "../lib/api.js";
import { h, show } from "../lib/dom.js";
import { count, counted, sentence } from "../lib/format.js";
import { go } from "../lib/router.js";
import { may } from "../lib/session.js";
import { ask, tell } from "../ui/dialog.js";
import { domainPicker } from "../ui/domains.js";
import { choice, field, form, names, submitButton, textArea } from "../ui/form.js";
import { button, card, code, empty, head, muted, notice } from "../ui/parts.js";
import { pagedTable, table } from "../ui/table.js";

/** @import { Visit } from "../lib/router.js" */
/** @import { Schema } from "../types.js" */
/** @typedef {Schema<"PayloadSchema">} Stored */

const FORMATS = /** @type {const} */ (["json", "cbor", "senml", "sparkplug", "text"]);

/** @param {Visit} visit */
export function schemas({ query: { domain }, signal }) {
  /** @param {Stored} schema */
  const actions = (schema) => {
    const of = schema.name;
    const text = () => tell(of, h("pre", { class: "payload", tabindex: 0 }, schema.text));
    if (!may("administrator")) return button("Show", text, { of });
    return [
      button("Edit", () => edit(domain, list.refresh, schema), { of }),
      button("Remove", () => remove(domain, list.refresh, of), { of }),
    ];
  };
  const list = pagedTable(signal, {
    label: "Schemas",
    load: (page, signal) => call("GET /schemas", { params: { domain, ...page }, signal }),
    columns: [
      ["Schema", ({ name }) => name],
      ["Kind", ({ message }) => (message ? ["Protobuf ", code(message)] : "JSON Schema")],
      ["Topics", ({ topics }) => (topics.length > 0 ? code(topics.join(" ")) : muted("The policy does not name it"))],
      ["Warnings", ({ warnings }) => warnings.map((it) => h("p", {}, sentence(it)))],
      ["Actions", actions, "actions"],
    ],
    empty: () => empty("list", "No schemas", "Add a JSON Schema or a .proto file, and name it in the policy."),
  });
  const add = button("Add schema", () => edit(domain, list.refresh), { kind: "primary", icon: "plus" });
  return [
    head("Schemas", "What the payloads of topics have to fit.", [
      domainPicker(signal, domain, (domain) => go("schemas", { domain })),
      may("administrator") && add,
    ]),
    card({}, list.element),
    may("operator") && trial(domain, signal),
  ];
}

/** @param {Stored} [schema] */
function fileFields(schema) {
  return [
    textArea("JSON Schema or .proto file", "text", { required: true, rows: 10, value: schema?.text }),
    field("Message", "message", { value: schema?.message ?? "", hint: "Only for a .proto file that has several." }),
  ];
}

/**
 * @param {string | undefined} domain
 * @param {() => void} done
 * @param {Stored} [former]
 */
function edit(domain, done, former) {
  ask({
    title: former ? `Edit ${former.name}` : "Add schema",
    about: "It replaces a schema of the same name, and holds at once where the policy names it.",
    fields: [field("Name", "name", { required: true, value: former?.name }), fileFields(former)],
    verb: "Save",
    async run({ name, text, message }) {
      await call("PUT /schemas/{name}", { params: { domain, name }, body: { text, message } });
      return `Saved ${name}.`;
    },
    done,
  });
}

/**
 * @param {string | undefined} domain
 * @param {() => void} done
 * @param {string} name
 */
function remove(domain, done, name) {
  const run = () => call("DELETE /schemas/{name}", { params: { domain, name } }).then(() => `Removed ${name}.`);
  ask({ title: `Remove ${name}?`, about: "Its text is deleted.", verb: "Remove", destructive: true, run, done });
}

/**
 * @param {string | undefined} domain
 * @param {AbortSignal} signal
 */
function trial(domain, signal) {
  const result = h("div", { class: "stack", role: "status" });
  /** @type {[string, string][]} */
  const formats = FORMATS.map((name) => [name, name]);
  const fields = form(
    async ({ text, message, stream, topics, format }) => {
      show(result);
      const body = { text, message, stream, topics: names(topics), format: FORMATS.find((it) => it === format) };
      show(result, findings(await call("POST /schema-trials", { params: { domain }, body, signal })));
    },
    fileFields(),
    field("Stream", "stream", { required: true, hint: "Its last 1000 records are checked. Nothing is changed." }),
    field("Topics", "topics", { hint: "Filters; without one, all records." }),
    choice("Format", "format", [["", "As the policy says"], ...formats]),
    h("div", { class: "row" }, submitButton("Try")),
  );
  return card({ title: "Try a schema" }, h("div", { class: "stack" }, fields, result));
}

/** @param {Schema<"SchemaTrial">} trial */
function findings({ records, invalid, findings, warnings }) {
  return [
    ...warnings.map((it) => notice("warn", "", sentence(it))),
    notice(invalid > 0 ? "warn" : "good", "", `${counted(records, "record")} checked, ${count(invalid)} invalid.`),
    invalid > 0 &&
      table("Reasons", findings, [
        ["Records", (it) => count(it.records)],
        ["Reason", (it) => sentence(it.reason)],
        ["First topic", (it) => code(it.topic)],
        ["Its publisher", (it) => it.publisher],
      ]),
  ];
}
