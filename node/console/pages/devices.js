// The list of devices: conditions, totals, and a selection to act on.

import { address, call, Problem } from "../lib/api.js";
import { h, show } from "../lib/dom.js";
import { clipped, count, counted, protocol, readable } from "../lib/format.js";
import { href } from "../lib/router.js";
import { may } from "../lib/session.js";
import { domainPicker } from "../ui/domains.js";
import { field, form, lines, picker, searchBox, submitButton } from "../ui/form.js";
import { icon } from "../ui/icons.js";
import { ago, badge, button, card, code, empty, head, link, muted, notice, state } from "../ui/parts.js";
import { pagedTable } from "../ui/table.js";
import { view } from "../ui/view.js";
import { selection } from "./device-selection.js";
import { add as addRollout } from "./rollouts.js";

/** @import { Query, Visit } from "../lib/router.js" */
/** @import { Answer } from "../types.js" */
/** @import { Column } from "../ui/table.js" */
/** @typedef {Answer<"GET /devices">["items"][number]} Found */

/** What the two fields propose. */
const EXAMPLES = {
  conditions:
    "offline_for>1d online_for<5m last_contact=never protocol=mqtt address=10.0.0.0/8 role=pump attribute.site=north tag.FIRMWARE<1.10.0 reported.battery<20 certificate.expires_in<30d",
  fields: "protocol role owner attribute.site tag.MODEL tag.FIRMWARE reported.version",
};

/** The most values that are shown with their counts. */
const GROUPS_MAX = 24;

/** @param {Visit} visit */
export function devices({ query, signal }) {
  const chosen = selection(() => change({}));
  const [applied, actions, order] = [h("div", { class: "row" }), h("div", { class: "row" }), h("div")];
  /** @type {Column<Found>[]} */
  const columns = [];
  const list = pagedTable(signal, {
    label: "Devices",
    load: (page, signal) =>
      call("GET /devices", { params: { ...page, ...listed(query) }, signal }).catch((error) => {
        if (query.incomparable || !(error instanceof Problem && error.status === 409)) throw error;
        // A cluster that is being upgraded cannot sort yet.
        return call("GET /devices", { params: { ...page, ...matching(query) }, signal });
      }),
    orderBy: ({ device }) => (listed(query).sort ? "" : device),
    columns,
    empty: () => nothing(query),
  });
  const totals = view(
    signal,
    Infinity,
    (signal) => call("GET /devices/count", { params: { ...matching(query), by: query.by }, signal }),
    (found) => [
      sums(found, query.by, (condition) => narrow(withCondition(query, condition))),
      leftOut(found.incomparable ?? 0, Boolean(query.incomparable), narrow),
    ],
  );

  /** @param {Query} changes */
  function change(changes) {
    list.filter(query, changes);
    if (!("sort" in changes)) totals.refresh();
    draw();
  }

  /** No action may reach a device that a filter hides. @param {Query} changes */
  function narrow(changes) {
    chosen.clear();
    change(changes);
  }

  function draw() {
    const { where, field: fields } = listed(query);
    columns.splice(0, Infinity, may("operator") && ["Selected", chosen.box, "box"], ...columnsOf(fields));
    applied.hidden = where.length === 0;
    const without = (/** @type {string} */ condition) =>
      narrow({ where: where.filter((it) => it !== condition).join("\n") });
    show(
      applied,
      where.map((it) =>
        h(
          "button",
          { class: "button chip", "aria-label": `Remove ${it}`, onclick: () => without(it) },
          code(it),
          icon("close"),
        ),
      ),
    );
    if (!order.contains(document.activeElement))
      show(
        order,
        picker("Order", orders(fields, query.search), query.sort, (sort) => change({ sort })),
      );
    show(
      actions,
      h(
        "a",
        {
          class: "button",
          href: address("GET /devices/export", { ...listed(query), sort: query.sort }),
          download: "devices.csv",
        },
        "Export",
      ),
      may("operator") &&
        button("Roll out", () => addRollout(query.domain, target(query)), {
          icon: "upload",
          disabled: Boolean(query.search),
        }),
    );
  }

  const toolbar = h(
    "div",
    { class: "toolbar" },
    searchBox("Part of a name or client identifier", query.search, (search) => narrow({ search })),
    picker(
      "State",
      [
        ["", "Any state"],
        ["online", "Online"],
        ["offline", "Offline"],
      ],
      query.state,
      (state) => narrow({ state }),
    ),
    domainPicker(signal, query.domain, (domain) => narrow({ domain }), { withAll: true }),
    order,
    button("Refresh", () => change({})),
  );
  draw();
  return [
    head("Devices", "Sessions of all protocols, and accounts that have none.", actions),
    card({}, toolbar, questions(query, narrow), applied),
    card({}, totals.element, may("operator") && chosen.element, list.element),
  ];
}

/**
 * The form for a further condition, and for the field to count by. What the broker refuses stays in it to be mended.
 * @param {Query} query
 * @param {(changes: Query) => void} narrow
 */
function questions(query, narrow) {
  return form(
    async (values, element) => {
      const [condition, by] = [values.condition.trim(), values.by.trim()];
      await call("GET /devices", { params: { where: [condition], field: [by], limit: 1 } });
      element.condition.value = "";
      narrow({ ...withCondition(query, condition), by });
    },
    h(
      "div",
      { class: "fields" },
      field("Condition", "condition", { list: "conditions", placeholder: "offline_for>1d" }),
      field("Count by", "by", { list: "fields", value: query.by, placeholder: "reported.version" }),
      submitButton("Apply", ""),
      Object.entries(EXAMPLES).map(([id, all]) =>
        h(
          "datalist",
          { id },
          all.split(" ").map((value) => h("option", { value })),
        ),
      ),
    ),
  );
}

/** @type {(query: Query, condition: string) => Query} */
const withCondition = ({ where = "" }, condition) => ({
  where: [...new Set(lines(`${where}\n${condition}`))].join("\n"),
});

/** @param {Query} query */
const matching = ({ search, domain, state, where = "" }) => ({
  search,
  domain,
  online: state ? state === "online" : undefined,
  where: lines(where),
});

/** A field that is asked about gets a column, unless it always has one. @param {Query} query */
function listed(query) {
  const asked = [...lines(query.where ?? ""), query.by, query.sort?.replace(/^-/, "")];
  const fields = asked.flatMap((text = "") => /^(role|owner|\w+\.[^=!<>~]+)/.exec(text)?.[0].trim() ?? []);
  // Sorting reads the whole fleet, and a search should show a whole name at once.
  const sort = query.sort || (query.search ? undefined : "name");
  return { ...matching(query), sort, field: [...new Set(fields)], incomparable: query.incomparable ? true : undefined };
}

/** The filters as the conditions of a rollout. A search has none that means the same. @param {Query} query */
const target = ({ state, where }) => [state && `state=${state}`, where].filter(Boolean).join("\n");

/**
 * @param {string[]} fields
 * @param {string} [search]
 */
const orders = (fields, search) =>
  /** @type {[string, string][]} */ ([
    ...(search ? [["", "As found"]] : []),
    ["name", "By name"],
    ["last_contact", "Longest silent first"],
    ["-last_contact", "Last heard first"],
    ["address", "By address"],
    ...fields.flatMap((name) => [
      [name, `Lowest ${name} first`],
      [`-${name}`, `Highest ${name} first`],
    ]),
  ]);

/**
 * @param {string[]} fields
 * @returns {Column<Found>[]}
 */
const columnsOf = (fields) => [
  [
    "Device",
    ({ device, account, client }) =>
      link(readable(client ? `${account}/${client}` : device), href("device", { device })),
  ],
  ["State", (found) => presence(found.online, found.disabled)],
  ["Last contact", ({ online, since }) => (online ? "Connected" : (ago(since) ?? muted("Never"))), "wide"],
  ["Protocol", (found) => found.protocol && protocol(found.protocol), "wide"],
  ["Address", (found) => found.address, "wide"],
  ...fields.map(
    (name) => /** @type {Column<Found>} */ ([name, ({ values }) => clipped(String(values?.[name] ?? ""), 60)]),
  ),
];

/**
 * @param {Answer<"GET /devices/count">} found
 * @param {string | undefined} by
 * @param {(condition: string) => void} narrow
 */
function sums({ total, online, groups }, by, narrow) {
  /** A time, and a text that is cut or has several lines, cannot be asked for. @param {unknown} value */
  const isWritable = (value) =>
    value !== null &&
    !/^(last_contact|\w+_for|certificate\.expires)/.test(by ?? "") &&
    !/\p{Cc}|…$/u.test(String(value));
  const condition = (/** @type {unknown} */ value) => `${by}=${typeof value !== "string" ? value : `"${value}"`}`;
  const shown = groups
    .slice(0, GROUPS_MAX)
    .map(({ value, total }) =>
      h(
        "button",
        { class: "button chip", disabled: !isWritable(value), onclick: () => narrow(condition(value)) },
        clipped(String(value ?? "None"), 40),
        " ",
        badge(count(total)),
      ),
    );
  return [
    h(
      "div",
      { class: "row", role: "status" },
      h("h2", {}, counted(total, "device")),
      state(`${count(online)} online`, online ? "good" : "plain"),
      state(`${count(total - online)} offline`, "plain"),
    ),
    groups.length > 0 && h("div", { class: "row" }, shown, groups.length > GROUPS_MAX && muted("and rarer values")),
  ];
}

/**
 * The notice of the devices whose version cannot be compared, with the switch between them and those that match.
 * @param {number} devices
 * @param {boolean} areShown
 * @param {(changes: Query) => void} narrow
 */
const leftOut = (devices, areShown, narrow) =>
  (devices > 0 || areShown) &&
  notice(
    "warn",
    `The version of ${counted(devices, "other device")} cannot be compared`,
    button(areShown ? "Show those that match" : "Show them", () => narrow({ incomparable: areShown ? "" : "true" })),
  );

/** @param {Query} query */
function nothing({ search, state, where }) {
  if (where)
    return empty("search", "No device matches", "A device that lacks a field never meets a condition about it.");
  return search || state
    ? empty("search", "No device matches", [
        "Try a shorter part of its name. If its logins are refused, ",
        link("Why not?", href("why-not", { device: search })),
        " has the reason.",
      ])
    : empty("device", "No devices yet", [
        "A device needs ",
        link("an account", href("accounts")),
        ". Make one, or import those of your fleet.",
      ]);
}

/** Whether a device is connected, as a badge. @param {boolean} isOnline */
export function presence(isOnline, isDisabled = false) {
  return isDisabled ? state("Disabled", "bad") : isOnline ? state("Online", "good") : state("Offline", "plain");
}
