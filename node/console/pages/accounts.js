// Accounts, and their import from a file.

import { address, call, events } from "../lib/api.js";
import { h, show, update } from "../lib/dom.js";
import { count, counted, readable } from "../lib/format.js";
import { href } from "../lib/router.js";
import { may } from "../lib/session.js";
import { ask, tell } from "../ui/dialog.js";
import { domainPicker } from "../ui/domains.js";
import { choice, field, searchBox } from "../ui/form.js";
import { ago, badge, badges, button, card, code, empty, facts, head, link, notice } from "../ui/parts.js";
import { pagedTable, table } from "../ui/table.js";
import { addAccount, deleteAccount, editIdentity } from "./device-actions.js";

/** @import { Visit } from "../lib/router.js" */
/** @import { Schema } from "../types.js" */

/** The most refused lines of an import that are listed. */
const REFUSALS_MAX = 200;

/** @param {Visit} visit */
export function accounts({ query, signal }) {
  const list = pagedTable(signal, {
    label: "Accounts",
    load: (page, signal) =>
      call("GET /accounts", {
        params: { ...page, prefix: query.prefix, role: query.role, domain: query.domain },
        signal,
      }),
    orderBy: ({ jid }) => jid,
    columns: [
      [
        "Account",
        ({ jid, old_hash: isOld }) => [
          link(readable(jid), href("device", { device: jid })),
          " ",
          isOld && badge("mosquitto hash", "warn"),
        ],
      ],
      ["Roles", ({ roles }) => badges(roles), "wide"],
      ["Attributes", ({ attributes }) => badges(Object.entries(attributes).map((pair) => pair.join("="))), "wide"],
      ["Created", ({ created }) => ago(created), "wide"],
      may("operator") && [
        "Actions",
        (account) => [
          button("Edit", () => editIdentity(account.jid, account, list.refresh), { of: account.jid }),
          button("Delete", () => deleteAccount(account.jid, list.refresh), { kind: "danger", of: account.jid }),
        ],
        "actions",
      ],
    ],
    empty: () =>
      query.prefix || query.role
        ? empty("search", "No account matches", [
            "Addresses are matched from their beginning. ",
            link("Devices", href("devices", { search: query.prefix })),
            " searches for any part.",
          ])
        : empty(
            "account",
            "No accounts yet",
            "A device logs in with an account. Make the first, or import a CSV file with those of your fleet.",
          ),
  });
  const actions = [
    may("administrator") && h("a", { class: "button", href: address("GET /account-export"), download: true }, "Export"),
    may("operator") && [
      button("Import", () => importFile(list.refresh), { icon: "upload" }),
      button("New account", () => addAccount(list.refresh), { kind: "primary", icon: "plus" }),
    ],
  ];
  const toolbar = h(
    "div",
    { class: "toolbar" },
    searchBox("Beginning of an address", query.prefix, (prefix) => list.filter(query, { prefix })),
    searchBox("Role", query.role, (role) => list.filter(query, { role })),
    domainPicker(signal, query.domain, (domain) => list.filter(query, { domain }), { withAll: true }),
  );
  return [
    head("Accounts", "The names and passwords with which devices log in.", actions),
    card({}, toolbar, list.element),
  ];
}

/** @param {() => void} changed */
function importFile(changed) {
  const picked = field("CSV file", "file", { type: "file", required: true, accept: ".csv,.txt,text/csv" });
  const progress = h("div", { class: "field", role: "status", hidden: true });
  ask({
    title: "Import accounts",
    about: [
      "The first line names the columns, such as ",
      code("jid,password"),
      ". Cancelling stops the import; it may be repeated.",
    ],
    fields: [
      picked,
      choice("Accounts that exist", "existing", [
        ["keep", "Stay as they are"],
        ["replace", "Get the file’s password and roles"],
        ["refuse", "Count as refused"],
      ]),
      field("Only check the file", "check", { type: "checkbox" }),
      progress,
    ],
    verb: "Import",
    async run(values, signal) {
      const [body, check] = [picked.querySelector("input")?.files?.[0], Boolean(values.check)];
      const existing = /** @type {"keep" | "replace" | "refuse"} */ (values.existing);
      /** @type {Schema<"RefusedLine">[]} */
      const refusals = [];
      progress.hidden = false;
      show(progress, h("progress", { "aria-label": "Import" }), h("p", { class: "muted small" }, "Sending the file…"));
      try {
        for await (const sums of events("POST /account-imports", { params: { existing, check }, body, signal })) {
          refusals.push(...sums.refusals.slice(0, REFUSALS_MAX - refusals.length));
          const taken = sums.created + sums.replaced + sums.kept;
          update(
            progress,
            h("progress", { "aria-label": "Import", value: sums.bytes_read, max: sums.bytes }),
            h("p", { class: "muted small" }, `${counted(taken, "account")} taken, ${count(sums.refused)} refused`),
          );
          if (sums.done) return () => report(sums, refusals, check);
        }
      } finally {
        progress.hidden = true;
        changed();
      }
    },
  });
}

/**
 * @param {Schema<"ImportProgress">} sums
 * @param {Schema<"RefusedLine">[]} refusals
 * @param {boolean} isCheck
 */
function report({ created, replaced, kept, refused, guessed_encoding_at: guessed, warnings = [] }, refusals, isCheck) {
  tell(
    isCheck ? "The file is checked" : "The import is done",
    facts(
      isCheck
        ? { Usable: count(created), Refused: count(refused) }
        : { Created: count(created), Replaced: count(replaced), Kept: count(kept), Refused: count(refused) },
    ),
    guessed !== null &&
      notice(
        "warn",
        "",
        `Line ${guessed} is not UTF-8, so the file was read as Windows-1252. For another code page use heronry user import.`,
      ),
    ...warnings.map((warning) => notice("warn", "", `Warning: ${warning}`)),
    refusals.length > 0 &&
      table(
        "Refused lines",
        refusals.toSorted((one, other) => one.line - other.line),
        [
          ["Line", ({ line }) => line],
          ["Account", ({ jid }) => jid],
          ["Reason", ({ reason }) => reason],
        ],
        { tall: true },
      ),
    refused > refusals.length &&
      h("p", { class: "muted small" }, `Only ${refusals.length} of the refused lines are listed.`),
  );
}
