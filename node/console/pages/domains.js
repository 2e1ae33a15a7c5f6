// Domains with their usage, and one domain with its quotas, administrators and isolation.

import { call } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bytes, count, counted, rate } from "../lib/format.js";
import { go, href } from "../lib/router.js";
import { may, mayInCluster } from "../lib/session.js";
import { ask } from "../ui/dialog.js";
import { field, names } from "../ui/form.js";
import { badge, badges, button, card, empty, facts, figures, head, link, notice } from "../ui/parts.js";
import { pagedTable } from "../ui/table.js";
import { view } from "../ui/view.js";

/** @import { Visit } from "../lib/router.js" */
/** @import { Schema } from "../types.js" */
/** @typedef {Schema<"Domain">} Domain */

/** What a domain has a quota for: the key, its label, and how it is written. */
const MEASURES = /** @type {const} */ ([
  ["connections", "Connections", count],
  ["messages_per_second", "Messages", rate],
  ["topics", "Topics", count],
  ["stored_bytes", "Stored", bytes],
]);

/** @param {Visit} visit */
export function domains({ query, signal }) {
  if (query.domain) return domain(signal, query.domain);
  const list = pagedTable(signal, {
    label: "Domains",
    every: 5000,
    load: (params, signal) => call("GET /domains", { params, signal }),
    columns: [
      [
        "Domain",
        ({ name, isolated, removing }) => [
          link(name, href("domains", { domain: name })),
          " ",
          isolated && badge("isolated", "info"),
          " ",
          removing && badge("being removed", "warn"),
        ],
      ],
      ...MEASURES.map(
        ([key, label, format], index) =>
          /** @type {import("../ui/table.js").Column<Domain>} */ ([
            label,
            ({ usage, quotas }) => `${format(usage[key])}${quotas[key] === null ? "" : ` of ${format(quotas[key])}`}`,
            index === 0 ? "number" : "number wide",
          ]),
      ),
    ],
    empty: () => empty("domain", "No domains", "A domain has its own accounts, topics and policy."),
  });
  const add = () =>
    ask({
      title: "Add a domain",
      about: "It is served at all nodes at once, with its own accounts, topics and policy.",
      fields: [field("Name", "name", { required: true, placeholder: "acme.example" }), isolation(false)],
      verb: "Add",
      async run({ name, isolated }) {
        const added = await call("PUT /domains/{domain}", {
          params: { domain: name.trim() },
          body: isolated ? { isolated: true } : {},
        });
        return `${added.name} is served.`;
      },
      done: list.refresh,
    });
  return [
    head(
      "Domains",
      "The tenants of the cluster, and what they use.",
      mayInCluster("administrator") && button("Add a domain", add, { kind: "primary", icon: "plus" }),
    ),
    card({}, list.element),
  ];
}

/**
 * @param {AbortSignal} lifetime
 * @param {string} name
 */
function domain(lifetime, name) {
  const details = view(
    lifetime,
    3000,
    (signal) => call("GET /domains/{domain}", { params: { domain: name }, signal }),
    (found) => {
      /** @type {import("../lib/dom.js").Content} */
      const actions = [
        may("administrator") && button("Edit", () => edit(found, details.refresh)),
        mayInCluster("administrator") && !found.configured && button("Remove", () => remove(name), { kind: "danger" }),
      ];
      return [
        found.removing && notice("warn", "", "Its removal is under way, or has failed and is to be repeated."),
        figures(
          MEASURES.map(([key, label, format]) => [
            label,
            format(found.usage[key]),
            found.quotas[key] === null ? "No quota" : `of ${format(found.quotas[key])}`,
          ]),
        ),
        card(
          { title: "Settings", actions },
          facts({
            Source: found.configured ? "The node’s configuration" : "Added while the cluster runs",
            Isolated: found.isolated ? "Yes: it is cut off from the other domains" : "No",
            Certificate: found.has_certificate ? "This node has one" : "This node has none for it",
            "XMPP administrators": badges(found.admins),
            "Its pages": h(
              "span",
              { class: "row" },
              ["Overview", "Devices", "Topics", "Accounts", "Access"].map((page) =>
                link(page, href(page.toLowerCase(), { domain: name })),
              ),
            ),
          }),
        ),
      ];
    },
  );
  return [head(name, "", undefined, { label: "Domains", href: href("domains") }), details.element];
}

/**
 * @param {Domain} domain
 * @param {() => void} done
 */
function edit({ name, admins, isolated, quotas }, done) {
  const setsLimits = mayInCluster("administrator");
  const labels = {
    connections: "Connections",
    messages_per_second: "Messages a second",
    topics: "Topics",
    stored_bytes: "Stored bytes",
  };
  const limits = MEASURES.map(([key]) =>
    field(labels[key], key, { type: "number", min: 0, value: quotas[key], placeholder: "No quota" }),
  );
  ask({
    title: `Edit ${name}`,
    fields: [
      field("XMPP administrators", "admins", {
        value: admins.join(", "),
        hint: "Accounts that may use its ad-hoc commands, separated by commas.",
      }),
      setsLimits && [h("div", { class: "fields" }, limits), isolation(isolated)],
    ],
    verb: "Save",
    async run(values) {
      const quotas = Object.fromEntries(MEASURES.map(([key]) => [key, values[key] ? Number(values[key]) : null]));
      const body = { admins: names(values.admins), ...(setsLimits && { quotas, isolated: Boolean(values.isolated) }) };
      await call("PATCH /domains/{domain}", { params: { domain: name }, body });
      return `Changed ${name}.`;
    },
    done,
  });
}

/** @param {string} domain */
function remove(domain) {
  ask({
    title: `Remove ${domain}?`,
    about:
      "Its connections end, and its accounts, things, topics, streams, sinks, rooms, schemas and policy are deleted. This cannot be undone.",
    fields: field("Type its name to confirm", "name", { required: true }),
    verb: "Remove",
    destructive: true,
    async run({ name }) {
      if (name.trim() !== domain) throw new Error(`that is not ${domain}`);
      const { accounts } = await call("DELETE /domains/{domain}", { params: { domain } });
      return `Removed ${domain} with ${counted(accounts, "account")}.`;
    },
    done: () => go("domains"),
  });
}

/** @param {boolean} checked */
const isolation = (checked) =>
  field("Isolated", "isolated", {
    type: "checkbox",
    checked,
    hint: "Nothing passes between it and the other domains of the cluster.",
  });
