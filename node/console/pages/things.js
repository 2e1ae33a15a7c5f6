// The things of the registry on a map and in a list, those of an owner, and the cards of one thing for its device's page.

import { call, Problem } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { count } from "../lib/format.js";
import { href } from "../lib/router.js";
import { caller, may } from "../lib/session.js";
import { searchBox } from "../ui/form.js";
import { map } from "../ui/map.js";
import { ago, badge, button, card, code, empty, facts, head, link, muted } from "../ui/parts.js";
import { pagedTable, table } from "../ui/table.js";
import { view } from "../ui/view.js";
import { device } from "./device.js";
import * as act from "./thing-actions.js";

/** @import { Query, Visit } from "../lib/router.js" */
/** @import { Column } from "../ui/table.js" */
/** @import { View } from "../ui/view.js" */
/** @import { Schema } from "../types.js" */
/** @typedef {Schema<"Thing">} Thing */
/** @import { Name } from "./thing-actions.js" */

/** The most things on the map. */
const PLACES_MAX = 1000;

const QUESTIONS = "Requests that were refused, because no rule decides them";

/** @param {Visit} visit */
export function things({ query, signal }) {
  const { address, node } = query;
  if (address && !node) return device({ query, signal });
  if (address) {
    const back = { label: address, href: href("device", { device: address }) };
    return [
      head(nameOf({ address, node }), "A node behind a concentrator.", undefined, back),
      thingCards(signal, address, query),
    ];
  }
  if (query.owner) return owned(signal, query.owner);
  const list = pagedTable(signal, {
    label: "Things",
    load: (page, signal) => call("GET /things", { params: { ...page, search: query.search }, signal }),
    columns: [
      ["Thing", (thing) => link(nameOf(thing), addressOf(thing))],
      ["Owner", ownerOf],
      ["Description", (thing) => description(thing), "wide"],
      ["Position", ({ position }) => position && coordinates(position), "wide"],
    ],
    empty: () =>
      query.search
        ? empty("search", "No thing matches", "Try a shorter part of its address, its owner or a tag.")
        : empty("place", "No things are registered", [
            "A thing is a device that was put into the registry, by itself or by an operator. All others are among the ",
            link("devices", href("devices")),
            ".",
          ]),
  });

  const picture = map(signal);
  const positions = view(
    signal,
    30_000,
    (signal) => call("GET /things", { params: { search: query.search, positioned: true, limit: PLACES_MAX }, signal }),
    ({ items, next }) => {
      mapCard.hidden = items.length === 0;
      picture.show(items.flatMap(placeOf));
      return h(
        "p",
        { class: "muted small" },
        `${count(items.length)} with a position.`,
        next && " There may be more: a search narrows them down.",
      );
    },
  );
  const mapCard = card({}, picture.element, positions.element);
  mapCard.hidden = true;

  const search = searchBox("Part of an address, owner or tag", query.search, (search) => {
    list.filter(query, { search });
    positions.refresh();
  });
  const actions = may("operator") && [
    button("Import", () => act.importFile(list.refresh), { icon: "upload" }),
    button("Add a thing", () => act.add(list.refresh), { icon: "plus" }),
    button("Claim a thing", () => act.claim(undefined), { kind: "primary", icon: "key" }),
  ];
  return [
    head("Things", "Devices in the registry, with their owners and positions.", actions),
    search,
    mapCard,
    card({}, list.element),
  ];
}

/**
 * @param {AbortSignal} lifetime
 * @param {string} owner
 */
function owned(lifetime, owner) {
  const list = pagedTable(lifetime, {
    label: "Things",
    load: (page, signal) => call("GET /owners/{owner}/things", { params: { ...page, owner }, signal }),
    orderBy: (thing) => nameOf(thing),
    columns: [
      ["Thing", (thing) => link(nameOf(thing), addressOf(thing))],
      ["Description", (thing) => description(thing), "wide"],
    ],
    empty: () => empty("place", "It owns no things", "The code on a thing’s label claims it."),
  });
  /** @type {View} */
  const questions = pagedTable(lifetime, {
    label: "Open questions",
    every: 5000,
    load: (page, signal) => call("GET /owners/{owner}/questions", { params: { ...page, owner }, signal }),
    columns: [
      ["Thing", (question) => link(nameOf(question), addressOf(question))],
      ...questionColumns(() => questions.refresh()),
    ],
    empty: () => muted("There are none."),
  });
  const actions = may("operator") && button("Claim a thing", () => act.claim(owner), { kind: "primary", icon: "key" });
  return [
    head(owner, "What this account owns in its domain.", actions, { label: "Things", href: href("things") }),
    card({ title: "Open questions", about: QUESTIONS }, questions.element),
    card({ title: "Things" }, list.element),
  ];
}

/**
 * The cards of a thing, and its map.
 * @param {AbortSignal} lifetime
 * @param {string} address
 * @param {Query} behind What names a node behind a concentrator.
 */
export function thingCards(lifetime, address, { node, source, partition }) {
  const picture = map(lifetime);
  const mapCard = card({ title: "Position" }, picture.element);
  mapCard.hidden = true;
  const params = { address, node, source, partition };
  async function load(/** @type {AbortSignal} */ signal) {
    const thing = await call("GET /things/{address}", { params, signal }).catch(unlessRefused);
    if (!thing) return {};
    // Nobody acts here for an owner of another server, and a user of one domain for none of another.
    const ownerDomain = thing.owner?.split("@").pop();
    const isOurs = !thing.owner || !caller.domain || caller.domain === ownerDomain;
    const [state, access] = await Promise.all([
      call("GET /things/{address}/state", { params, signal }).catch(unlessRefused),
      isOurs ? call("GET /things/{address}/rules", { params, signal }).catch(unlessRefused) : undefined,
    ]);
    return { thing, state, access };
  }
  /** @type {View} */
  const details = view(lifetime, 5000, load, ({ thing, state, access }) => {
    const acts = Boolean(access) && may("operator");
    mapCard.hidden = !thing?.position;
    if (!thing) {
      const actions = may("operator") && !node && button("Register it", () => act.add(details.refresh, address));
      return card(
        { title: "Twin", actions },
        muted("It is not in the registry of things, so it has no twin, tags or owner."),
      );
    }
    picture.show(placeOf(thing));
    const tags = Object.entries(thing.tags).map(([name, value]) => [name, String(value)]);
    return [
      h(
        "div",
        { class: "columns" },
        card(
          {
            title: "Thing",
            actions: [
              acts && thing.owner && thing.public && button("Hide", () => act.hide(params, details.refresh)),
              acts && thing.owner && button("Disown", () => act.disown(params, details.refresh), { kind: "danger" }),
              may("operator") && button("Remove", () => act.remove(params), { kind: "danger" }),
            ],
          },
          facts({
            Owner: ownerOf(thing),
            "Found by searches": thing.public ? "Yes" : "No",
            Position: thing.position && [coordinates(thing.position), " · ", streetMap(thing.position)],
          }),
        ),
        card(
          { title: "Tags" },
          thing.tags_are_secret
            ? muted("They are not shown, because they would be enough to claim it.")
            : facts(Object.fromEntries(tags)),
        ),
      ),
      h(
        "div",
        { class: "columns" },
        card(
          {
            title: "Twin",
            about: "The last value of each field",
            actions: acts && [
              button("Read", () => act.read(params, details.refresh)),
              button("Control", () => act.control(params, details.refresh), { kind: "primary" }),
            ],
          },
          thing.twin.length === 0
            ? muted("It has reported no value.")
            : table("Twin", thing.twin, [
                ["Field", ({ name, writable }) => [name, " ", writable && badge("writable")]],
                [
                  "Value",
                  ({ value, unit, unknown }) => [unknown ? badge("unknown") : value, " ", muted(unknown ?? unit)],
                ],
                ["Reported", ({ at }) => ago(at)],
              ]),
        ),
        state && desiredCard(state, acts && (() => act.desire(params, state.desired, details.refresh))),
      ),
      access && thing.owner && accessCards(params, access, details.refresh),
      access && standingCard(access),
    ];
  });
  return [details.element, mapCard];
}

/** @param {Schema<"ThingRules">} access */
const standingCard = ({ standing = [] }) =>
  standing.length > 0 &&
  card(
    { title: "Rights from the policy", about: "They hold whoever owns it" },
    table("Rights from the policy", standing, [
      [
        "Who",
        ({ who, except_who: except }) => [
          [who].flat().join(", "),
          except.length > 0 && muted(` except ${except.join(", ")}`),
        ],
      ],
      ["Decision", ({ allow }) => (allow ? badge("allow", "good") : badge("deny", "bad"))],
      [
        "Action",
        ({ action, despite_owner: isDespite }) => [action, isDespite && muted(" · even if its owner denies it")],
      ],
      ["Line", ({ line }) => line, "number wide"],
    ]),
  );

/**
 * @param {Schema<"TwinState">} state
 * @param {(() => void) | false} edit
 */
function desiredCard({ reported, desired, delta, version }, edit) {
  const names = Object.keys(desired).sort();
  const shown = (/** @type {typeof desired} */ part, /** @type {string} */ name) =>
    Object.hasOwn(part, name) && code(JSON.stringify(part[name]));
  return card(
    {
      title: "Desired state",
      about: `What the thing should have. Its twin has the version ${version}`,
      actions: edit && button("Edit", edit, { of: "the desired state" }),
    },
    names.length === 0
      ? muted("Nothing is desired.")
      : table("Desired state", names, [
          ["Field", (name) => name],
          ["Reported", (name) => shown(reported, name)],
          ["Desired", (name) => shown(desired, name)],
          ["Difference", (name) => shown(delta, name) || badge("none", "good")],
        ]),
  );
}

/**
 * @param {Name} thing
 * @param {Schema<"ThingRules">} access
 * @param {() => void} changed
 */
function accessCards(thing, { rules, questions, standing = [] }, changed) {
  const actions = may("operator") && [
    rules.length + questions.length > 0 && button("Delete all", () => act.clearRules(thing, changed)),
    button("Add a rule", () => act.setRule(thing, {}, changed), { icon: "plus" }),
  ];
  return [
    card(
      { title: "Rules", about: "Who else may read and control it", actions },
      rules.length === 0
        ? muted(standing.length > 0 ? "Its owner has made none." : "There are none, so only its owner may.")
        : table("Rules", rules, [
            ["Who", ({ who }) => (who === "*" ? "Everybody" : who)],
            ["Decision", ({ allow }) => (allow ? badge("allow", "good") : badge("deny", "bad"))],
            ["Action", ({ action, node }) => [action, node && muted(` · ${node}`)]],
            ["Fields", (rule) => [fieldsOf(rule), rule.limits_types && muted(" of some types")], "wide"],
            may("operator") && [
              "Actions",
              (rule) =>
                button("Delete", () => act.deleteRule(thing, rule, changed), {
                  of: `the rule for ${rule.who} to ${rule.action}`,
                }),
              "actions",
            ],
          ]),
    ),
    questions.length > 0 &&
      card({ title: "Open questions", about: QUESTIONS }, table("Open questions", questions, questionColumns(changed))),
  ];
}

/**
 * @param {() => void} changed
 * @returns {Column<Schema<"ThingQuestion">>[]}
 */
function questionColumns(changed) {
  /** @type {(label: string, allow: boolean, question: Schema<"ThingQuestion">) => HTMLElement} */
  const answer = (label, allow, { address, node, source, partition, action, who }) => {
    const thing = { address, node: node ?? "", source: source ?? "", partition: partition ?? "" };
    return button(label, () => act.setRule(thing, { allow, action, who }, changed), { of: `${who} to ${action}` });
  };
  return [
    ["Who", ({ who }) => who],
    ["Wants to", ({ action }) => action],
    ["Fields", fieldsOf, "wide"],
    may("operator") && ["Answer", (it) => [answer("Allow", true, it), answer("Deny", false, it)], "actions"],
  ];
}

/**
 * `undefined` in place of what the cluster does not give, for `catch`.
 * @param {unknown} error
 */
function unlessRefused(error) {
  if (error instanceof Problem && [404, 409].includes(error.status)) return undefined;
  throw error;
}

/** @param {{ fields: string[] }} selection */
const fieldsOf = ({ fields }) => fields.join(", ") || "all";

/** @param {Thing} thing */
const ownerOf = ({ owner }) => (owner ? link(owner, href("things", { owner })) : muted("Not claimed"));

/** @param {{ tags: Thing["tags"] }} thing */
const description = ({ tags }) => [tags.NAME, tags.CLASS, tags.MAN, tags.MODEL].filter(Boolean).join(", ");

/** @param {{ address: string, node?: string | null }} thing */
const nameOf = ({ address, node }) => (node ? `${address} · ${node}` : address);

/** @param {Schema<"ThingName">} thing */
const addressOf = ({ address, node, source, partition }) =>
  node ? href("things", { address, node, source, partition }) : href("device", { device: address });

/** @param {Thing} thing */
const placeOf = (thing) =>
  thing.position ? [{ ...thing.position, name: String(thing.tags.NAME ?? nameOf(thing)), href: addressOf(thing) }] : [];

/** @param {Schema<"Position">} position */
const coordinates = ({ latitude, longitude }) => `${latitude.toFixed(5)}, ${longitude.toFixed(5)}`;

/** @param {Schema<"Position">} position */
const streetMap = ({ latitude, longitude }) =>
  h(
    "a",
    { href: `https://www.openstreetmap.org/?mlat=${latitude}&mlon=${longitude}`, target: "_blank" },
    "OpenStreetMap",
  );
