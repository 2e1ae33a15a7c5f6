// The things of the registry, on a map and in a list, and one thing with its twin.

import { call } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { count } from "../lib/format.js";
import { href } from "../lib/router.js";
import { may } from "../lib/session.js";
import { searchBox } from "../ui/form.js";
import { map } from "../ui/map.js";
import { ago, badge, button, card, empty, facts, head, link, muted } from "../ui/parts.js";
import { pagedTable, table } from "../ui/table.js";
import { view } from "../ui/view.js";
import { disconnect, send } from "./device-actions.js";
import { presence } from "./devices.js";

/** @import { Query, Visit } from "../lib/router.js" */
/** @import { Schema } from "../types.js" */
/** @typedef {Schema<"Thing">} Thing */

/** The most things on the map. */
const PLACES_MAX = 1000;

/** @param {Visit} visit */
export function things({ query, signal }) {
  if (query.address) return thing(signal, query.address, query);
  const list = pagedTable(signal, {
    label: "Things",
    load: (page, signal) => call("GET /things", { params: { ...page, search: query.search }, signal }),
    columns: [
      ["Thing", (thing) => link(nameOf(thing), addressOf(thing))],
      ["Owner", ({ owner }) => owner ?? muted("Not claimed")],
      ["Description", ({ tags }) => [tags.NAME, tags.CLASS, tags.MAN, tags.MODEL].filter(Boolean).join(", "), "wide"],
      ["Position", ({ position }) => position && coordinates(position), "wide"],
    ],
    empty: () =>
      query.search
        ? empty("search", "No thing matches", "Try a shorter part of its address, its owner or a tag.")
        : empty("place", "No things are registered", [
            "A thing is an XMPP device that has put itself into the registry. All others are among the ",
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
  return [
    head("Things", "Devices in the registry, with their owners and positions."),
    search,
    mapCard,
    card({}, list.element),
  ];
}

/**
 * @param {AbortSignal} lifetime
 * @param {string} address
 * @param {Query} behind What names a node behind a concentrator.
 */
function thing(lifetime, address, { node, source, partition }) {
  const picture = map(lifetime);
  const mapCard = card({ title: "Position" }, picture.element);
  mapCard.hidden = true;
  const load = (/** @type {AbortSignal} */ signal) =>
    call("GET /things/{address}", { params: { address, node, source, partition }, signal });
  const details = view(lifetime, 5000, load, (thing) => {
    mapCard.hidden = !thing.position;
    picture.show(placeOf(thing));
    const tags = Object.entries(thing.tags).map(([name, value]) => [name, String(value)]);
    return [
      h(
        "div",
        { class: "columns" },
        card(
          { title: "Thing" },
          facts({
            State: presence(thing.connected),
            Device: link(address, href("device", { device: address })),
            Owner: thing.owner ?? muted("Not claimed"),
            "Found by searches": thing.public ? "Yes" : "No",
            Position: thing.position && coordinates(thing.position),
          }),
        ),
        card(
          { title: "Tags" },
          thing.tags_are_secret
            ? muted("They are not shown, because they would be enough to claim it.")
            : facts(Object.fromEntries(tags)),
        ),
      ),
      card(
        { title: "Twin", about: "The last value of each field" },
        thing.twin.length === 0
          ? muted("It has reported no value.")
          : table("Twin", thing.twin, [
              ["Field", ({ name, writable }) => [name, " ", writable && badge("writable")]],
              ["Value", ({ value, unit }) => [value, " ", muted(unit)]],
              ["Reported", ({ at }) => ago(at)],
            ]),
      ),
    ];
  });
  const actions = may("operator") && [
    button("Send a message", () => send(address), { icon: "send" }),
    button("Disconnect", () => disconnect(address, details.refresh)),
  ];
  return [
    head(nameOf({ address, node }), "", actions, { label: "Things", href: href("things") }),
    details.element,
    mapCard,
  ];
}

/** @param {{ address: string, node?: string | null }} thing */
const nameOf = ({ address, node }) => (node ? `${address} · ${node}` : address);

/** @param {Thing} thing */
const addressOf = ({ address, node, source, partition }) => href("things", { address, node, source, partition });

/** @param {Thing} thing */
const placeOf = (thing) =>
  thing.position ? [{ ...thing.position, name: String(thing.tags.NAME ?? nameOf(thing)), href: addressOf(thing) }] : [];

/** @param {Schema<"Position">} position */
const coordinates = ({ latitude, longitude }) => `${latitude.toFixed(5)}, ${longitude.toFixed(5)}`;
