// The trust provider of a domain: the frame of its lists, its templates and its keys.

import { call, Problem } from "../lib/api.js";
import { h, show } from "../lib/dom.js";
import { date, sentence, words } from "../lib/format.js";
import { go, href } from "../lib/router.js";
import { may } from "../lib/session.js";
import { ask, tell } from "../ui/dialog.js";
import { domainPicker } from "../ui/domains.js";
import { badges, button, card, code, empty, head, state, tabs } from "../ui/parts.js";
import { pagedTable, table } from "../ui/table.js";
import { view } from "../ui/view.js";
import { contract, contracts, propose } from "./contracts.js";
import { identities, identity } from "./identities.js";

/** @import { Content } from "../lib/dom.js" */
/** @import { Query, Visit } from "../lib/router.js" */
/** @import { Schema } from "../types.js" */

/** @type {Record<string, (lifetime: AbortSignal, query: Query) => Content>} */
const PARTS = { contracts, identities, templates, keys };

/** @param {Visit} visit */
export function trust({ query, signal }) {
  if (query.contract) return contract(signal, query.contract);
  if (query.identity) return identity(signal, query.identity);
  const { domain } = query;
  const open = Object.keys(PARTS).find((name) => name === query.view) ?? "contracts";
  const chooser = domainPicker(signal, domain, (domain) => go("trust", { view: open, domain }));
  return [
    head("Trust", "Who is behind an account, and what parties have agreed.", chooser),
    tabs(
      "Parts of the trust provider",
      Object.keys(PARTS).map((name) => [words(name), href("trust", { view: name, domain }), name === open]),
    ),
    unlessOff(signal, domain, () => PARTS[open](signal, query)),
  ];
}

/**
 * The content, or the reason why the provider is off. The content itself tells of any other failure.
 * @param {AbortSignal} lifetime
 * @param {string | undefined} domain
 * @param {() => Content} content
 */
function unlessOff(lifetime, domain, content) {
  const element = h("div", { class: "stack", "aria-busy": "true" }, h("p", { class: "loading" }, "Loading…"));
  const off = (/** @type {unknown} */ error) =>
    error instanceof Problem &&
    error.status === 409 &&
    card({}, empty("contract", "The trust provider is off", sentence(error.message)));
  call("GET /trust/keys", { params: { domain }, signal: lifetime })
    .then(() => false, off)
    .then((notice) => {
      if (!lifetime.aborted) show(element, notice instanceof Node ? notice : content());
      element.ariaBusy = null;
    });
  return element;
}

/**
 * @param {AbortSignal} lifetime
 * @param {Query} query
 */
function templates(lifetime, { domain }) {
  /** @param {Schema<"ContractTemplate">} template */
  const actions = (template) => {
    const { name: of, parameters, terms } = template;
    // The roles that the grants name, which a proposal gives accounts.
    const roles = Array.isArray(terms.grants) ? terms.grants.flatMap((grant) => [grant?.by, grant?.to]) : [];
    const parties = Object.fromEntries(roles.filter(Boolean).map((role) => [role, ""]));
    const draft = { template: of, ...(!terms.parties && { parties }), parameters };
    return [
      button("Show", () => tell(of, h("pre", {}, JSON.stringify(template, null, 2))), { of }),
      may("operator") && button("Propose", () => propose(domain, draft), { of }),
    ];
  };
  const list = pagedTable(lifetime, {
    label: "Templates",
    load: (page, signal) => call("GET /trust/templates", { params: { ...page, domain }, signal }),
    columns: [
      ["Template", ({ name }) => code(name)],
      ["Title", ({ terms }) => String(terms.title ?? ""), "wide"],
      ["Parameters", ({ parameters }) => badges(Object.keys(parameters)), "wide"],
      ["Actions", actions, "actions"],
    ],
    empty: () => empty("contract", "There are no templates", [code("heronry trust template add"), " stores one."]),
  });
  return card({}, list.element);
}

/**
 * @param {AbortSignal} lifetime
 * @param {Query} query
 */
function keys(lifetime, { domain }) {
  const list = view(
    lifetime,
    Infinity,
    (signal) => call("GET /trust/keys", { params: { domain }, signal }),
    ({ keys }) =>
      table("Keys", keys, [
        ["Key", ({ kid }) => code(kid)],
        ["From", ({ from }) => date(from), "wide"],
        ["Until", ({ until }) => (until ? date(until) : state("In use", "good"))],
      ]),
  );
  const rotate = () =>
    ask({
      title: "Rotate the key?",
      about: "The provider signs with a new key. The former keys stay known, and what they have signed holds.",
      verb: "Rotate",
      run: () => call("POST /trust/keys", { params: { domain } }).then(() => "The provider has a new key."),
      done: list.refresh,
    });
  const actions = may("administrator") && button("Rotate", rotate);
  return card({ title: "Keys", about: "They sign attestations and statements.", actions }, list.element);
}
