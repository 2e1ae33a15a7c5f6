// The identities at a trust provider, and one identity with what an operator decides about it.

import { call } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { date, readable, words } from "../lib/format.js";
import { go, href } from "../lib/router.js";
import { may } from "../lib/session.js";
import { digest } from "../lib/signing.js";
import { ask } from "../ui/dialog.js";
import { field, names, pairs, picker, searchBox, textArea } from "../ui/form.js";
import { ago, badges, button, card, code, empty, facts, head, link, muted, state } from "../ui/parts.js";
import { askToSign } from "../ui/signer.js";
import { pagedTable } from "../ui/table.js";
import { view } from "../ui/view.js";

/** @import { Query } from "../lib/router.js" */
/** @import { Tone } from "../ui/parts.js" */
/** @import { View } from "../ui/view.js" */
/** @import { Schema } from "../types.js" */
/** @typedef {Schema<"TrustIdentity">} Identity */

/** @type {Record<Identity["status"], Tone | "plain">} */
const TONES = {
  applied: "warn",
  approved: "good",
  rejected: "plain",
  expired: "plain",
  obsolete: "plain",
  compromised: "bad",
  removed: "plain",
};
const STATUSES = /** @type {Identity["status"][]} */ (Object.keys(TONES));

/** The domain of an id or an account. @param {string} address */
export const domainOf = (address) => address.slice(address.indexOf("@") + 1);

/**
 * @param {AbortSignal} lifetime
 * @param {Query} query
 */
export function identities(lifetime, query) {
  const list = pagedTable(lifetime, {
    label: "Identities",
    every: 5000,
    load(page, signal) {
      const [{ domain, account }, status] = [query, STATUSES.find((name) => name === query.status)];
      return call("GET /trust/identities", { params: { ...page, domain, account, status }, signal });
    },
    columns: [
      ["Account", ({ id, account }) => link(readable(account), href("trust", { identity: id }))],
      ["Name", ({ properties }) => properties?.name, "wide"],
      ["Organisation", ({ properties }) => properties?.organisation, "wide"],
      ["Status", badgeOf],
      ["Since", ({ changed }) => ago(changed), "wide"],
    ],
    empty: () => empty("account", "There are no such identities", "An account applies for one with its key."),
  });
  /** @type {[string, string][]} */
  const choices = STATUSES.map((name) => [name, words(name)]);
  const actions = [
    searchBox("An account's name", query.account, (account) => list.filter(query, { account })),
    picker("Status", [["", "Any status"], ...choices], query.status, (status) => list.filter(query, { status })),
    may("operator") && button("Apply for an identity", () => apply(query.domain), { icon: "plus" }),
  ];
  return card({}, h("div", { class: "toolbar" }, actions), list.element);
}

/**
 * @param {AbortSignal} lifetime
 * @param {string} id
 */
export function identity(lifetime, id) {
  /** @type {View} */
  const details = view(
    lifetime,
    5000,
    async (signal) => {
      const it = await call("GET /trust/identities/{id}", { params: { id }, signal });
      return { ...it, thumbprint: await digest(it.key) };
    },
    (it) => [
      card(
        { title: readable(it.account), actions: may("operator") && decisions(it, details.refresh) },
        facts({
          Status: [badgeOf(it), " ", ago(it.changed)],
          Reason: it.reason,
          Applied: date(it.applied),
          "Attested until": it.until && date(it.until),
          Key: [it.key.crv, " ", code([it.key.x, it.key.y].filter(Boolean).join(" "))],
          Thumbprint: it.thumbprint && code(it.thumbprint),
          Contracts: link("Those of the account", href("trust", { domain: domainOf(id), party: it.account })),
        }),
      ),
      card(
        { title: "Properties", about: "What the applicant says of itself. An approval attests it." },
        Object.keys(it.properties ?? {}).length > 0 ? facts(it.properties ?? {}) : muted("There are none."),
        it.visibleTo && muted(["Also visible to ", badges(it.visibleTo)]),
      ),
    ],
  );
  const back = { label: "Identities", href: href("trust", { view: "identities", domain: domainOf(id) }) };
  return [head("Identity", code(id), undefined, back), details.element];
}

/**
 * @param {Identity} identity
 * @param {() => void} done
 */
function decisions({ id, account, status }, done) {
  const [params, name] = [{ id }, readable(account)];
  const said = (/** @type {Identity} */ it) => `The identity of ${name} is ${it.status}.`;
  const approve = () =>
    ask({
      title: `Approve the identity of ${name}?`,
      about: "The provider attests that the key and the properties are this account's, so check them first.",
      fields: field("Until (optional)", "until", { type: "date", hint: "Without it: for trust.identity_lifetime." }),
      verb: "Approve",
      run: ({ until }) =>
        call("POST /trust/identities/{id}/approve", {
          params,
          body: { until: until ? `${until}T00:00:00Z` : null },
        }).then(said),
      done,
    });
  /** @type {(act: "reject" | "obsolete" | "compromised", verb: string, about: string) => HTMLElement} */
  const ending = (act, verb, about) => {
    const question = () =>
      ask({
        title: `${verb}: the identity of ${name}`,
        about,
        fields: field("Reason (optional)", "reason"),
        verb,
        destructive: true,
        run: ({ reason }) =>
          call(`POST /trust/identities/{id}/${act}`, { params, body: { reason: reason.trim() || null } }).then(said),
        done,
      });
    return button(verb, question, { kind: act === "obsolete" ? undefined : "danger" });
  };
  return [
    status === "applied" && button("Approve", approve, { kind: "primary" }),
    status === "applied" && ending("reject", "Reject", "The applicant gets the reason, and may apply again."),
    status === "approved" && ending("obsolete", "Make obsolete", "It signs nothing more. What it has signed holds."),
    ["approved", "expired", "obsolete"].includes(status) &&
      ending("compromised", "Declare compromised", "The contracts that it has signed end. This cannot be undone."),
  ];
}

/** @param {string | undefined} domain */
function apply(domain) {
  const question = {
    title: "Apply for an identity",
    about: "The key signs the application in the account's name.",
    fields: [
      field("Account", "account", { required: true }),
      textArea("Properties", "properties", {
        placeholder: "name=Ann Miller\norganisation=Miller's Bikes\ncountry=NL",
        hint: "One name=value in each line.",
      }),
      field("Visible to (optional)", "visible", { hint: "The accounts and domains that see the properties, or *." }),
    ],
    verb: "Apply",
  };
  askToSign(question, async ({ key, sign }, values) => {
    const name = values.account.trim();
    const params = { account: domain && !name.includes("@") ? `${name}@${domain}` : name };
    const { jid: account } = await call("GET /accounts/{account}", { params });
    const application = await sign({ type: "application", account, key, properties: pairs(values.properties) });
    const body = { application, visibleTo: names(values.visible) };
    const { id } = await call("POST /trust/identities", { params: { as: account }, body });
    go("trust", { identity: id });
  });
}

/** @param {Identity} identity */
const badgeOf = ({ status }) => state(words(status), TONES[status]);
