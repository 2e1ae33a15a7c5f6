// The one page of a device: its chart, connections, account, twin, topics, commands, jobs and incidents.

import { call, unlessMissing } from "../lib/api.js";
import { h, show, update } from "../lib/dom.js";
import { age, bytes, count, counted, duration, protocol, readable, words } from "../lib/format.js";
import { go, href } from "../lib/router.js";
import { may, mayInCluster } from "../lib/session.js";
import { ago, badge, badges, button, card, code, empty, facts, head, link, muted, notice } from "../ui/parts.js";
import { table } from "../ui/table.js";
import { view } from "../ui/view.js";
import {
  deleteAccount,
  disable,
  disconnect,
  editIdentity,
  enable,
  erase,
  newPassword,
  revoke,
  send,
} from "./device-actions.js";
import { commands, jobs } from "./device-commands.js";
import { readings } from "./device-readings.js";
import { presence } from "./devices.js";
import { thingCards } from "./things.js";
import { incidentCard } from "./why-not.js";

/** @import { Content } from "../lib/dom.js" */
/** @import { Query, Visit } from "../lib/router.js" */
/** @import { Schema } from "../types.js" */
/** @import { Done } from "./device-actions.js" */

/** @param {Visit} visit */
export function device({ query, signal: lifetime }) {
  const device = query.device ?? query.address ?? "";
  const [summary, above, below] = [h("span"), h("div", { class: "inline" }), h("div", { class: "inline" })];
  /** The sections that are open, and the account that they are about. */
  let open = { of: /** @type {string | undefined} */ (undefined), end: new AbortController() };

  /** @param {AbortSignal} signal */
  async function load(signal) {
    const found = await call("GET /devices/details", { params: { device }, signal }).catch(unlessMissing);
    const of = found?.account?.account ?? "";
    if (of !== open.of) {
      const publisher = found && (await publisherOf(found, signal));
      open.end.abort();
      open = { of, end: new AbortController() };
      const [chart, ...rest] = sections(
        AbortSignal.any([lifetime, open.end.signal]),
        { device, account: of, publisher },
        query,
      );
      show(above, chart);
      show(below, rest);
    }
    update(summary, found && stateOf(found));
    return found;
  }

  /** @type {import("../ui/view.js").View} */
  const details = view(lifetime, 3000, load, (found) =>
    found
      ? parts(found, details.refresh)
      : card(
          {},
          empty(
            "device",
            "It has neither an account nor a session",
            "If it has tried to connect, the reason is below.",
          ),
        ),
  );
  const actions = h("a", { class: "button", href: href("why-not", { device }) }, "Why not?");
  return [
    head(readable(device), summary, actions, { label: "Devices", href: href("devices") }),
    above,
    details.element,
    below,
  ];
}

/**
 * The chart, and the cards below the account. Each asks by itself, so that one that fails leaves the others.
 * @param {AbortSignal} lifetime
 * @param {{ device: string, account: string, publisher?: string }} names
 * @param {Query} query
 * @returns {Content[]}
 */
function sections(lifetime, { device, account, publisher }, query) {
  const domain = domainOf(publisher ?? device);
  const [chart, topics] = publisher ? readings(lifetime, { publisher, domain }, query) : [];
  const [thing, place] = account ? thingCards(lifetime, account, {}) : [];
  const incidents = view(
    lifetime,
    10_000,
    (signal) => call("GET /devices/why-not", { params: { device }, signal }),
    (found) => incidentCard(found.incidents, found.silent_nodes),
  );
  return [
    chart,
    topics,
    account && [commands(lifetime, account), jobs(lifetime, account, domain)],
    incidents.element,
    thing,
    place,
  ];
}

/**
 * Whose records are shown: the account's, since a device may change its identifier, unless several clients share that.
 * @param {Schema<"Device">} found
 * @param {AbortSignal} signal
 */
async function publisherOf({ device, account }, signal) {
  if (!account || account.account === device) return device;
  const { sessions } = await call("GET /devices/details", { params: { device: account.account }, signal });
  return sessions.some((session) => session.online && session.device !== device) ? device : account.account;
}

/** @param {Schema<"Device">} found */
function stateOf({ device, online, account, sessions }) {
  const isAccount = device === account?.account;
  const contact = isAccount ? account?.last_contact : sessions[0]?.since;
  return [
    presence(online, account?.disabled),
    !online && account && (contact ? [" Last contact ", ago(contact)] : isAccount && " It has never connected"),
  ];
}

/**
 * @param {Schema<"DeviceSession">["certificate"]} it
 * @param {string} device
 * @param {Done} done
 */
const certificate = (it, device, done) =>
  it &&
  h(
    "div",
    { class: "row" },
    h("span", {}, "Serial ", code(it.serial), it.expires && [", end ", ago(it.expires)]),
    it.revoked
      ? badge("revoked", "bad")
      : mayInCluster("operator") && button("Revoke", () => revoke({ device, id: it.id }, done), { kind: "danger" }),
  );

/**
 * @param {Schema<"Device">} found
 * @param {Done} done
 * @returns {Content}
 */
function parts({ account, anonymous, sessions, has_more_sessions: hasMore, subscriptions, device }, done) {
  return [
    h(
      "div",
      { class: "columns" },
      h(
        "div",
        { class: "stack" },
        sessions.map((session) => sessionCard(session, done)),
        sessions.length === 0 &&
          card(
            {},
            empty("device", "No session", [
              "It is not connected, and no session waits for it. ",
              link("Why not?", href("why-not", { device })),
            ]),
          ),
        hasMore &&
          notice(
            "info",
            "",
            h(
              "p",
              {},
              "The account has more sessions. ",
              link("List all", href("devices", { search: `${account?.account ?? device}/` })),
            ),
          ),
        subscriptions.length > 0 &&
          card(
            { title: "Subscriptions by XMPP and gateways" },
            table(
              "Subscriptions",
              subscriptions,
              [
                ["Topic", ({ filter }) => link(filter, href("topics", { topic: filter, domain: domainOf(device) }))],
                ["Sent to", ({ device }) => device],
              ],
              { tall: true },
            ),
          ),
      ),
      account
        ? accountCard(account, sessions, done)
        : card({ title: "Account" }, muted(anonymous ? "It has logged in anonymously." : "It has none.")),
    ),
  ];
}

/**
 * @param {Schema<"DeviceSession">} session
 * @param {Done} done
 */
function sessionCard(session, done) {
  const {
    will,
    transport,
    queued_messages: queued,
    expiry_seconds: expiry,
    keep_alive_seconds: keepAlive,
    counters,
  } = session;
  const actions =
    may("operator") &&
    button(session.online ? "Disconnect" : "End the session", () => disconnect(session.device, done), {
      of: session.client,
    });
  const way = [
    protocol(session.protocol),
    session.version && ` ${session.version}`,
    transport && ` over ${protocol(transport)}`,
    session.tls && transport !== "tls" && " with TLS",
    session.tls === false && ", not encrypted",
  ];
  return card(
    { title: `Session ${session.client}`, actions },
    facts({
      State: [presence(session.online), " ", session.since && muted(`for ${duration(age(session.since))}`)],
      Connection: way,
      "Keep-alive": keepAlive === 0 ? "None" : keepAlive && `${count(keepAlive)} s`,
      Messages: counters && `${count(counters.received)} from it, ${count(counters.sent)} to it`,
      Certificate: certificate(session.certificate, session.device, done),
      Address: session.remote_address && code(session.remote_address),
      Node: code(session.edge),
      Roles: badges(session.roles),
      "After a disconnect": !session.persistent
        ? "It ends"
        : expiry
          ? `It is kept for ${duration(expiry)}`
          : "It can be resumed",
      Queue: `${queued === null ? "" : `${counted(queued, "message")}, `}${bytes(session.queued_bytes)} on disk, ${count(session.unconfirmed)} not confirmed`,
      Will: will && [
        code(will.topic),
        muted(
          ` ${bytes(will.bytes)}, QoS ${will.qos}${will.retain ? ", retained" : ""}${will.delay_seconds ? `, after ${duration(will.delay_seconds)}` : ""}`,
        ),
      ],
      "Lost messages": losses(session.lost),
    }),
    session.filters.length > 0 &&
      table(
        `Filters of ${session.client}`,
        session.filters,
        [
          ["Subscribed to", ({ filter }) => code(filter)],
          ["QoS", ({ qos }) => qos, "number"],
        ],
        { tall: true },
      ),
  );
}

/**
 * @param {Schema<"DeviceAccount">} details
 * @param {Schema<"DeviceSession">[]} sessions
 * @param {Done} done
 */
function accountCard(details, sessions, done) {
  const speaksXmpp = details.last_protocol === "xmpp" || sessions.some((session) => session.protocol === "xmpp");
  const { account, disabled } = details;
  const attributes = Object.entries(details.attributes).map((pair) => pair.join("="));
  return card(
    { title: "Account" },
    facts({
      "User name": code(details.name),
      Address: link(readable(account), href("device", { device: account })),
      Roles: badges(details.roles),
      Attributes: badges(attributes),
      Password: details.has_password ? "Set" : "None",
      "Last login": ago(details.last_login) ?? "Never",
      ...(!sessions.some((session) => session.online) && {
        "Last contact": ago(details.last_contact),
        "Last connection": [details.last_protocol && protocol(details.last_protocol), details.last_address]
          .filter(Boolean)
          .join(" from "),
        "Last certificate": certificate(details.certificate, account, done),
      }),
      Created: ago(details.created),
      "Stored messages": count(details.stored_messages),
      "Lost messages": losses(details.lost),
    }),
    may("operator") &&
      h(
        "div",
        { class: "row" },
        speaksXmpp && button("Send a message", () => send(account)),
        button("Edit roles", () => editIdentity(account, details, done)),
        button("New password", () => newPassword(account, done)),
        disabled ? button("Enable", () => enable(account, done)) : button("Disable", () => disable(account, done)),
        button("Delete", () => deleteAccount(account, () => go("devices")), { kind: "danger" }),
        may("administrator") && button("Erase", () => erase(account, done), { kind: "danger" }),
      ),
  );
}

/** @param {Record<string, number>} lost By cause. */
function losses(lost) {
  return (
    Object.entries(lost)
      .map(([cause, messages]) => `${words(cause)}: ${count(messages)}`)
      .join(", ") || "None"
  );
}

/** The domain of a device's address. @param {string} address */
export const domainOf = (address) => address.split("/")[0].split("@").at(-1);
