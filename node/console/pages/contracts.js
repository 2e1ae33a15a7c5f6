// The contracts at a trust provider, and one contract to read, sign and end, with its statements.

import { address, call } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { count, counted, date, readable, words } from "../lib/format.js";
import { go, href } from "../lib/router.js";
import { caller, may } from "../lib/session.js";
import { digest } from "../lib/signing.js";
import { ask, tell } from "../ui/dialog.js";
import { field, picker, searchBox, textArea } from "../ui/form.js";
import { ago, badges, button, card, code, empty, facts, head, link, muted, state } from "../ui/parts.js";
import { askToSign } from "../ui/signer.js";
import { pagedTable, table } from "../ui/table.js";
import { view } from "../ui/view.js";
import { domainOf } from "./identities.js";

/** @import { Query } from "../lib/router.js" */
/** @import { Tone } from "../ui/parts.js" */
/** @import { View } from "../ui/view.js" */
/** @import { Schema } from "../types.js" */
/** @typedef {Schema<"Contract">} Contract */
/** @typedef {Schema<"Terms">} Terms */

/** @type {Record<Contract["status"], Tone | "plain">} */
const TONES = {
  proposed: "warn",
  signed: "info",
  active: "good",
  expired: "plain",
  exhausted: "plain",
  ended: "plain",
};
const STATUSES = /** @type {Contract["status"][]} */ (Object.keys(TONES));

/** What the dialog for a proposal begins with. */
const EXAMPLE = {
  title: "",
  text: "",
  parties: { owner: "", user: "" },
  grants: [{ by: "owner", to: "user", action: "read", things: [""], fields: [""] }],
  days: 30,
};

/**
 * @param {AbortSignal} lifetime
 * @param {Query} query
 */
export function contracts(lifetime, query) {
  const list = pagedTable(lifetime, {
    label: "Contracts",
    every: 5000,
    load(page, signal) {
      const [{ domain, party }, status] = [query, STATUSES.find((name) => name === query.status)];
      return call("GET /trust/contracts", { params: { ...page, domain, party, status }, signal });
    },
    columns: [
      ["Contract", ({ id, title }) => link(title.trim() || id, href("trust", { contract: id }))],
      ["Parties", ({ parties }) => badges(Object.values(parties).map(readable)), "wide"],
      ["Status", badgeOf],
      ["Uses", ({ used, uses }) => usage(used, uses), "number wide"],
      ["Until", ({ until }) => date(until), "wide"],
    ],
    empty: () => empty("contract", "There are no such contracts", "A party or an operator proposes one."),
  });
  /** @type {[string, string][]} */
  const choices = STATUSES.map((name) => [name, words(name)]);
  const actions = [
    searchBox("A party's account", query.party, (party) => list.filter(query, { party })),
    picker("Status", [["", "Any status"], ...choices], query.status, (status) => list.filter(query, { status })),
    may("operator") && button("Propose a contract", () => propose(query.domain, EXAMPLE), { icon: "plus" }),
  ];
  return card({}, h("div", { class: "toolbar" }, actions), list.element);
}

/**
 * @param {string | undefined} domain
 * @param {object} draft
 */
export function propose(domain, draft) {
  ask({
    title: "Propose a contract",
    about: "It gives no right until every party has signed.",
    fields: textArea("Proposal in JSON", "proposal", {
      rows: 14,
      required: true,
      value: JSON.stringify(draft, null, 2),
    }),
    verb: "Propose",
    async run({ proposal }) {
      const { terms } = await call("POST /trust/contracts", { params: { domain }, body: JSON.parse(proposal) });
      go("trust", { contract: terms.id });
    },
  });
}

/**
 * @param {AbortSignal} lifetime
 * @param {string} id
 */
export function contract(lifetime, id) {
  /** @type {View} */
  const details = view(
    lifetime,
    5000,
    async (signal) => {
      const it = await call("GET /trust/contracts/{id}", { params: { id }, signal });
      const signed = it.attestation
        ? await call("GET /trust/contracts/{id}/statement", { params: { id }, signal })
        : undefined;
      return { ...it, digest: (await digest(it.terms)) ?? it.digest, statement: signed?.statement };
    },
    (it) => [
      card(
        { title: it.terms.title, actions: may("operator") && endButton(it, details.refresh) },
        facts({
          Status: [badgeOf(it), " ", ago(it.changed)],
          Reason: it.reason,
          "Proposed by": readable(it.proposer),
          Uses: usage(it.used, it.terms.uses),
        }),
      ),
      termsCard(it),
      partiesCard(it, details.refresh),
      it.statement && statementCard(it.statement),
    ],
  );
  const back = { label: "Contracts", href: href("trust", { domain: domainOf(id) }) };
  return [head("Contract", code(id), undefined, back), details.element];
}

/** All that a signature covers, but for the id, the title and the parties. @param {Contract} contract */
function termsCard({ terms, digest }) {
  const { rate, price } = terms;
  const amounts = [price?.perUse && `${price.perUse} for each use`, price?.once && `${price.once} once`];
  const parameters = Object.entries(terms.parameters ?? {});
  const asJson = () => tell("The terms as JSON", h("pre", {}, JSON.stringify(terms, null, 2)));
  return card(
    { title: "Terms", about: "They never change.", actions: button("Show as JSON", asJson) },
    h("p", { class: "prose" }, terms.text),
    table("Grants", terms.grants, [
      ["By", ({ by }) => by],
      ["To", ({ to }) => to],
      ["Right", right],
    ]),
    facts({
      From: date(terms.from),
      Until: date(terms.until),
      "Limit of uses": terms.uses == null ? "None" : count(terms.uses),
      Rate: rate ? `${counted(rate.uses, "use")} in ${counted(rate.seconds, "second")}` : "Any",
      Price: price ? `${price.currency} ${amounts.filter(Boolean).join(", and ")}` : "None",
      Template: terms.template,
      Parameters:
        parameters.length > 0 && parameters.map(([name, it]) => h("p", {}, code(`${name}=${JSON.stringify(it)}`))),
      Digest: code(digest),
    }),
  );
}

/** @param {Schema<"ContractGrant">} grant */
function right({ action, things = [], node, fields, parameters, topics = [], streams = [] }) {
  if (action === "subscribe")
    return ["Subscribe to ", badges([...topics, ...streams.map((name) => `the stream ${name}`)])];
  const [names, all] = action === "read" ? [fields, "all fields"] : [parameters, "all parameters"];
  return [
    `${words(action)} `,
    names ? badges(names) || "nothing" : all,
    node && [" of the node ", code([node.id, node.source, node.partition].filter(Boolean).join(" "))],
    " of ",
    badges(things.map(readable)),
  ];
}

/**
 * @param {Contract} contract
 * @param {() => void} done
 */
function partiesCard({ terms, status, signatures }, done) {
  const hasSigned = (/** @type {string} */ role) => Object.hasOwn(signatures, role);
  /** @param {[role: string, account: string]} party */
  const action = ([role, account]) =>
    !hasSigned(role) &&
    (!caller.domain || caller.domain === domainOf(account)) &&
    button("Sign", () => sign(terms, role, done), { kind: "primary", of: `as ${role}` });
  return card(
    { title: "Parties" },
    table("Parties", Object.entries(terms.parties), [
      ["Role", ([role]) => role],
      ["Account", ([, account]) => code(readable(account))],
      ["Signature", ([role]) => (hasSigned(role) ? state("Signed", "good") : muted("Not signed"))],
      status === "proposed" && may("operator") && ["Actions", action, "actions"],
    ]),
  );
}

/** @param {Schema<"Statement">} statement */
function statementCard({ contract: id, lines, uses, amount, currency, final }) {
  /** @type {(label: string, file: string, period: string) => HTMLElement} */
  const download = (label, file, period) => {
    const target = address(`GET /trust/contracts/{id}/${file}`, { id, period });
    const name = `statement-${id.split("@")[0]}-${period || "all"}.${label.toLowerCase()}`;
    return h("a", { href: target, download: name, "aria-label": `${label} of ${period || "all"}` }, label);
  };
  const rows = [...lines, { period: "", uses, amount }];
  return card(
    { title: "Statements", about: "The JSON has the provider's signature, which covers the CSV." },
    table("Statements", rows, [
      ["Period", ({ period }) => period || (final ? "Total" : "So far")],
      ["Uses", ({ uses }) => count(uses), "number"],
      ["Amount", ({ amount }) => amount && `${amount} ${currency}`, "number"],
      [
        "Files",
        ({ period }) => [download("JSON", "statement", period), download("CSV", "statement.csv", period)],
        "actions",
      ],
    ]),
  );
}

/**
 * @param {Terms} terms Those that the page shows. Their digest is computed here, not taken from the broker.
 * @param {string} role
 * @param {() => void} done
 */
function sign(terms, role, done) {
  const account = terms.parties[role];
  const question = {
    title: `Sign as ${role}`,
    about: `${readable(account)} agrees to the terms on this page, with the key of its approved identity.`,
    verb: "Sign",
    done,
  };
  askToSign(question, async (signer) => {
    const identity = await identityOf(account, signer.key);
    const signature = await signer.sign({
      type: "consent",
      contract: terms.id,
      terms: await digest(terms),
      role,
      identity,
    });
    const params = { id: terms.id, as: account };
    const { status } = await call("POST /trust/contracts/{id}/sign", { params, body: { signature } });
    return `${readable(account)} has signed. The contract is ${status}.`;
  });
}

/**
 * The id of the account's approved identity that has this key.
 * @param {string} account
 * @param {Schema<"Jwk">} key
 */
async function identityOf(account, { x, y }) {
  /** @type {string | undefined} */
  let cursor;
  do {
    const params = { domain: domainOf(account), account, status: /** @type {const} */ ("approved"), cursor };
    const { items, next } = await call("GET /trust/identities", { params }).catch((error) => {
      if (error.status !== 404) throw error;
      throw new Error(`${readable(account)} is an account of another broker, and signs with heronry party`);
    });
    const found = items.find(({ key }) => key.x === x && key.y === y);
    if (found) return found.id;
    cursor = next ?? undefined;
  } while (cursor);
  throw new Error(`no approved identity of ${readable(account)} has this key`);
}

/**
 * @param {Contract} contract
 * @param {() => void} done
 */
function endButton({ terms: { id }, status }, done) {
  const verb = status === "proposed" ? "Decline" : "End the contract";
  const question = () =>
    ask({
      title: status === "proposed" ? "Decline the proposal?" : "End the contract?",
      about: "It gives no right from then on, and the parties are told. This cannot be undone.",
      fields: [
        field("Reason (optional)", "reason"),
        field("As (optional)", "as", { hint: "The account of a party. Without it: as the operator." }),
      ],
      verb,
      destructive: true,
      async run({ reason, as }) {
        const body = { reason: reason.trim() || null };
        await call("POST /trust/contracts/{id}/end", { params: { id, as: as.trim() }, body });
        return "The contract has ended.";
      },
      done,
    });
  return ["proposed", "signed", "active"].includes(status) && button(verb, question, { kind: "danger" });
}

/** @type {(used: number, limit?: number | null) => string} */
const usage = (used, limit) => (limit == null ? count(used) : `${count(used)} of ${count(limit)}`);

/** @param {{ status: Contract["status"] }} contract */
const badgeOf = ({ status }) => state(words(status), TONES[status]);
