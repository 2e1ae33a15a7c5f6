// What surrounds the pages: the navigation, the user, and the notice that the node is lost. It opens the page of each address.

import { call, connection } from "./lib/api.js";
import { h, show, update } from "./lib/dom.js";
import { clock, words } from "./lib/format.js";
import { repeat } from "./lib/live.js";
import { current, href } from "./lib/router.js";
import { caller, may, mayInCluster } from "./lib/session.js";
import { access } from "./pages/access.js";
import { accounts } from "./pages/accounts.js";
import { audit } from "./pages/audit.js";
import { bans } from "./pages/bans.js";
import { cluster } from "./pages/cluster.js";
import { device } from "./pages/device.js";
import { devices } from "./pages/devices.js";
import { domains } from "./pages/domains.js";
import { federation } from "./pages/federation.js";
import { keys } from "./pages/keys.js";
import { node } from "./pages/node.js";
import { overview } from "./pages/overview.js";
import { rollouts } from "./pages/rollouts.js";
import { rooms } from "./pages/rooms.js";
import { schemas } from "./pages/schemas.js";
import { streams } from "./pages/streams.js";
import { things } from "./pages/things.js";
import { topics } from "./pages/topics.js";
import { trust } from "./pages/trust.js";
import { whyNot } from "./pages/why-not.js";
import { ask, closeDialogs } from "./ui/dialog.js";
import { icon } from "./ui/icons.js";
import { brand, card, empty, head, iconButton, link, notice } from "./ui/parts.js";
import { switchTheme } from "./ui/theme.js";

/** @import { Content } from "./lib/dom.js" */
/** @import { Visit } from "./lib/router.js" */
/** @import { IconName } from "./ui/icons.js" */

/**
 * @typedef {object} Page
 * @property {(visit: Visit) => Content} open
 * @property {[group: string, label: string, icon: IconName]} [entry] Its place in the navigation.
 * @property {string} [below] The page whose entry stands for it.
 * @property {() => boolean} [isAllowed]
 * @property {(signal: AbortSignal) => Promise<boolean>} [isUsed] Without that, it has an entry only while it is open.
 */

const seesCluster = () => mayInCluster("reader");

/** @param {AbortSignal} signal */
const hasRooms = (signal) =>
  call("GET /rooms", { params: { limit: 1 }, signal }).then(({ items, next }) => items.length > 0 || Boolean(next));

/** @param {AbortSignal} signal */
const federates = async (signal) =>
  (seesCluster() && "federation.enabled" in (await call("GET /configuration", { signal })).keys) ||
  (await call("GET /federation", { params: { limit: 1 }, signal })).items.length > 0;

/** @type {Record<string, Page>} */
const PAGES = {
  overview: { open: overview, entry: ["", "Overview", "overview"] },
  devices: { open: devices, entry: ["Fleet", "Devices", "device"] },
  device: { open: device, below: "devices" },
  "why-not": { open: whyNot, entry: ["Fleet", "Why not?", "question"] },
  topics: { open: topics, entry: ["Fleet", "Topics", "topic"] },
  streams: { open: streams, entry: ["Fleet", "Streams", "stream"] },
  schemas: { open: schemas, entry: ["Fleet", "Schemas", "list"] },
  things: { open: things, entry: ["Fleet", "Things", "place"] },
  rollouts: { open: rollouts, entry: ["Fleet", "Rollouts", "upload"] },
  rooms: { open: rooms, entry: ["Fleet", "Rooms", "room"], isUsed: hasRooms },
  accounts: { open: accounts, entry: ["Security", "Accounts", "account"] },
  access: { open: access, entry: ["Security", "Access", "shield"] },
  trust: { open: trust, entry: ["Security", "Trust", "contract"] },
  keys: { open: keys, entry: ["Security", "Keys", "key"], isAllowed: () => may("administrator") || seesCluster() },
  bans: { open: bans, entry: ["Security", "Bans", "ban"], isAllowed: seesCluster },
  audit: { open: audit, entry: ["Security", "Audit", "list"] },
  cluster: { open: cluster, entry: ["System", "Cluster", "cluster"], isAllowed: seesCluster },
  node: { open: node, entry: ["System", "This node", "server"], isAllowed: seesCluster },
  domains: { open: domains, entry: ["System", "Domains", "domain"] },
  federation: { open: federation, entry: ["System", "Federation", "globe"], isUsed: federates },
};

/** How often a node that is lost is asked whether it is back. */
const PROBE_MILLISECONDS = 2000;

/**
 * @param {HTMLElement} root
 * @param {AbortSignal} lifetime
 * @param {() => Promise<void>} logOut
 */
export function shell(root, lifetime, logOut) {
  const content = h("div", { class: "stack" });
  const nav = h("nav", { "aria-label": "Pages" });
  const toggle = iconButton("menu", "Menu", () => (toggle.ariaExpanded = String(toggle.ariaExpanded === "false")));
  const focusTitle = () => content.querySelector("h1")?.focus();
  let visit = new AbortController();
  /** @type {Set<string>} */
  const used = new Set();

  /** A page that has been used keeps its entry. @param {AbortSignal} signal */
  async function findUsed(signal) {
    for (const [name, { isUsed }] of Object.entries(PAGES))
      if (!used.has(name) && (await isUsed?.(signal).catch(() => false))) used.add(name);
    update(nav, entries(used));
  }

  function open() {
    const { page, query } = current();
    if (page === "login") return;
    const found = Object.hasOwn(PAGES, page) ? PAGES[page] : undefined;
    visit.abort();
    visit = new AbortController();
    closeDialogs();
    toggle.ariaExpanded = "false";
    show(nav, entries(used));
    if (!found) show(content, nowhere("No such page", "The console has no page at this address."));
    else if (found.isAllowed?.() === false)
      show(content, nowhere("Not for your role", `${caller.name} has no right to see this page.`));
    else show(content, found.open({ query, signal: visit.signal }));
    document.title = `${content.querySelector("h1")?.textContent} · Heronry`;
    scrollTo(0, 0);
    focusTitle();
  }

  const askToLogOut = () =>
    ask({ title: "Log out?", about: "The session ends in all tabs of this browser.", verb: "Log out", run: logOut });
  show(
    root,
    h(
      "div",
      { class: "shell" },
      h(
        "header",
        { class: "side" },
        h(
          "div",
          { class: "side-inner" },
          h("button", { class: "button skip", onclick: focusTitle }, "Skip to the content"),
          h("div", { class: "side-top" }, h("a", { class: "brand", href: href("overview") }, brand(28)), toggle),
          h(
            "div",
            { class: "menu" },
            nav,
            h(
              "div",
              { class: "caller" },
              h(
                "div",
                {},
                h("p", { title: caller.name }, h("strong", {}, caller.name)),
                h("p", { class: "muted small" }, words(caller.role), caller.domain && ` of ${caller.domain}`),
              ),
              iconButton("theme", "Switch between light and dark", switchTheme),
              iconButton("leave", "Log out", askToLogOut),
            ),
          ),
        ),
      ),
      h("main", {}, outage(lifetime), content),
    ),
  );

  addEventListener("hashchange", open, { signal: lifetime });
  addEventListener("keydown", focusSearch, { signal: lifetime });
  lifetime.addEventListener("abort", () => visit.abort());
  open();
  repeat(lifetime, 30_000, findUsed);
}

/** The navigation, with the pages that the user may see. @param {Set<string>} used */
function entries(used) {
  const openPage = PAGES[current().page]?.below ?? current().page;
  const shown = Object.entries(PAGES).flatMap(([page, { entry, isAllowed, isUsed }]) =>
    entry && isAllowed?.() !== false && (!isUsed || used.has(page) || page === openPage) ? [{ page, entry }] : [],
  );
  return shown.map(({ page, entry: [group, label, name] }, index) => [
    group && group !== shown[index - 1].entry[0] && h("p", {}, group),
    h("a", { href: href(page), "aria-current": page === openPage && "page" }, icon(name), label),
  ]);
}

/** The notice that the node does not answer. It goes when the node is back. @param {AbortSignal} lifetime */
function outage(lifetime) {
  const element = h("div", { class: "outage", role: "alert" });
  /** @type {AbortController | undefined} */
  let lost;
  connection.onoutcome = (hasAnswered) => {
    if (hasAnswered) {
      lost?.abort();
      lost = undefined;
      show(element);
    } else if (!lost) {
      lost = new AbortController();
      const advice =
        "What you see may be out of date. The console keeps trying; any other node of the cluster serves it too.";
      show(element, notice("warn", `This node has not answered since ${clock(Date.now())}`, advice));
      repeat(AbortSignal.any([lifetime, lost.signal]), PROBE_MILLISECONDS, (signal) =>
        call("GET /session", { signal }).then(
          () => {},
          () => {},
        ),
      );
    }
  };
  return element;
}

/**
 * @param {string} title
 * @param {string} reason
 */
function nowhere(title, reason) {
  return [head(title, ""), card({}, empty("question", reason, link("Go to the overview", href("overview"))))];
}

/** The key `/` leads to the search of the page. @param {KeyboardEvent} event */
function focusSearch(event) {
  const search = document.querySelector("main input[type=search]");
  if (
    event.key !== "/" ||
    !(search instanceof HTMLElement) ||
    document.activeElement?.matches("input, textarea, select, dialog *")
  )
    return;
  event.preventDefault();
  search.focus();
}
