// The policy of a domain: its text, which is checked, tried and applied here, and what it says about one attempt.

import { call, events } from "../lib/api.js";
import { h, show, update } from "../lib/dom.js";
import { count, counted, date, sentence } from "../lib/format.js";
import { go } from "../lib/router.js";
import { caller, may } from "../lib/session.js";
import { ask } from "../ui/dialog.js";
import { domainNames, domainPicker } from "../ui/domains.js";
import { choice, field, form, names, submitButton } from "../ui/form.js";
import { button, card, code, head, muted, notice } from "../ui/parts.js";
import { table } from "../ui/table.js";
import { failure, view } from "../ui/view.js";
import { ownerRule, reason } from "./why-not.js";

/** @import { Visit } from "../lib/router.js" */
/** @import { Schema } from "../types.js" */

const EXAMPLE = `# There is no policy: every account may use every topic.
# This rule would keep each device below its own name:

[[rule]]
who = ["*"]
allow = ["publish", "subscribe"]
topics = ["devices/\${account}/#"]`;

const DRY_RUN_SECONDS = 60;

/** The most kinds of refusals that a dry run lists. */
const REFUSALS_MAX = 200;

/**
 * Texts that are not applied, with the text that each began as, by user and domain. They outlive a visit to another
 * page, and a new login.
 * @type {Map<string, { text: string, base: string }>}
 */
const drafts = new Map();
addEventListener("beforeunload", (event) => drafts.size > 0 && event.preventDefault());

/** @param {Visit} visit */
export function access({ query, signal }) {
  const body = h("div", { class: "split reverse" });
  const load = async (/** @type {AbortSignal} */ signal) => {
    const domain = query.domain ?? (await domainNames(signal))[0];
    return call("GET /domains/{domain}/policy", { params: { domain }, signal });
  };
  const loaded = view(signal, Infinity, load, (policy) => {
    if (!body.hasChildNodes()) show(body, editor(signal, policy), explainer(policy.domain));
    return undefined;
  });
  return [
    head(
      "Access",
      "Who may use which topics, and what topics keep.",
      domainPicker(signal, query.domain, (domain) => go("access", { domain })),
    ),
    body,
    loaded.element,
  ];
}

/**
 * @param {AbortSignal} lifetime
 * @param {Schema<"Policy">} policy
 */
function editor(lifetime, { domain, text: stored, applied, shards_behind: behind }) {
  const [params, key] = [{ domain }, `${caller.name} ${domain}`];
  const { text, base } = drafts.get(key) ?? { text: stored.replaceAll("\r\n", "\n"), base: stored };
  const area = h("textarea", {
    "aria-label": "Policy",
    spellcheck: "false",
    wrap: "off",
    readonly: !may("operator"),
    placeholder: EXAMPLE,
  });
  const [numbers, outcome] = [
    h("pre", { "aria-hidden": "true" }),
    h("div", { class: "stack", role: "status", hidden: true }),
  ];
  const discard = button("Discard changes", reopen, { kind: "quiet" });
  let running = new AbortController();

  function edited() {
    area.rows = area.value.split("\n").length;
    numbers.textContent = Array.from({ length: area.rows }, (_, index) => index + 1).join("\n");
    discard.hidden = area.value === base.replaceAll("\r\n", "\n");
    if (discard.hidden) drafts.delete(key);
    else drafts.set(key, { text: area.value, base });
  }

  function reopen() {
    drafts.delete(key);
    go("access", { domain });
  }

  /** Runs a step in place of the one before, and shows its error. @param {(signal: AbortSignal) => Promise<void>} step */
  async function attempt(step) {
    running.abort();
    running = new AbortController();
    const signal = AbortSignal.any([lifetime, running.signal]);
    outcome.hidden = false;
    show(outcome, muted("Checking…"));
    await step(signal).catch((error) => signal.aborted || show(outcome, failure(error)));
  }

  /** @param {AbortSignal} signal */
  async function check(signal) {
    const checked = await call("POST /domains/{domain}/policy/check", { params, body: area.value, signal });
    const { rules, topics, warnings, effects } = checked;
    const content = `It has ${counted(rules, "rule")} and ${counted(topics, "topic setting")}.`;
    show(
      outcome,
      notice("good", "The policy is valid", content),
      [...effects, ...warnings].map((warning) => notice("warn", "", sentence(warning))),
    );
    return { ...checked, content };
  }

  /** @param {AbortSignal} signal */
  async function apply(signal) {
    const body = area.value;
    const { access_rules: rules, content, warnings, effects } = await check(signal);
    const isOvertaken = (await call("GET /domains/{domain}/policy", { params, signal })).text !== base;
    ask({
      title: `Apply this policy to ${domain}?`,
      about: `${content} ${rules ? "What no access rule allows is refused at once, also for open subscriptions." : "Without access rules, every account may use every topic."}`,
      fields: [
        effects.map((effect) => notice("bad", "", sentence(effect))),
        warnings.length > 0 && notice("warn", "", `The check has ${counted(warnings.length, "warning")}.`),
        isOvertaken &&
          notice(
            "bad",
            "",
            "The policy has been changed since you began to edit it. Applying yours undoes that change.",
          ),
      ],
      verb: "Apply",
      destructive: effects.length > 0,
      run: () =>
        call("PUT /domains/{domain}/policy", { params, body }).then(() => `The policy of ${domain} is in force.`),
      done: reopen,
    });
  }

  area.value = text;
  area.oninput = edited;
  edited();
  const buttons =
    may("operator") &&
    h(
      "div",
      { class: "row" },
      button("Check", () => attempt(async (signal) => void (await check(signal)))),
      may("administrator") && [
        button("Dry run", () => attempt((signal) => dryRun(signal, outcome, domain, area.value))),
        button("Apply", () => attempt(apply), { kind: "primary" }),
      ],
      discard,
    );
  return card(
    { title: `Policy of ${domain}`, about: applied ? `Applied ${date(applied)}` : "None has been applied" },
    behind > 0 &&
      notice("warn", "", `An earlier policy is in force in ${counted(behind, "shard")}. Apply this one again.`),
    h("div", { class: "editor" }, numbers, area),
    buttons,
    outcome,
  );
}

/**
 * Shows what the rules, labels and formats of a text would refuse of the present traffic, while that is counted.
 * @param {AbortSignal} lifetime
 * @param {HTMLElement} place
 * @param {string} domain
 * @param {string} body
 */
async function dryRun(lifetime, place, domain, body) {
  const stop = new AbortController();
  /** @type {Map<string, Schema<"DryRunRefusal">>} */
  const refusals = new Map();
  /** @type {string[]} */
  const warnings = [];
  let [attempts, refused, payloads, invalid, isComplete] = [0, 0, 0, 0, true];

  /** @param {boolean} isOver */
  function draw(isOver) {
    const title = isOver ? "The dry run is over" : `Counting for ${DRY_RUN_SECONDS} seconds`;
    const byFormats = payloads > 0 ? `${count(invalid)} of ${counted(payloads, "payload")} and ` : "";
    const sums = `${byFormats}${count(refused - invalid)} of ${counted(attempts, "attempt")} would be refused that are allowed now. Nothing is changed.`;
    update(
      place,
      notice(
        refused || warnings.length > 0 ? "warn" : isOver ? "good" : "info",
        title,
        sums,
        !isComplete && " Some shards have not counted all the time.",
      ),
      warnings.map((warning) => notice("warn", "", sentence(warning))),
      h(
        "div",
        { hidden: isOver },
        button("Stop the dry run", () => stop.abort()),
      ),
      refused > 0 &&
        table(
          "Would be refused",
          [...refusals.values()].sort((one, other) => other.count - one.count),
          [
            ["Client", ({ client }) => client ?? "Others"],
            ["Attempt", ({ action, first }) => [action, " ", code(first)]],
            ["Because", because],
            ["Times", (refusal) => count(refusal.count), "number"],
          ],
          { tall: true },
        ),
    );
  }

  try {
    const signal = AbortSignal.any([lifetime, stop.signal]);
    for await (const counts of events("POST /domains/{domain}/policy/dry-run", {
      params: { domain, seconds: DRY_RUN_SECONDS },
      body,
      signal,
    })) {
      attempts += counts.attempts + counts.checks;
      payloads += counts.payloads;
      warnings.push(...counts.warnings);
      isComplete &&= counts.complete;
      for (const refusal of counts.refusals) {
        const key = JSON.stringify([
          refusal.client,
          refusal.action,
          refusal.line,
          !refusal.invalid,
          !refusal.label_denial,
        ]);
        const known = refusals.get(key);
        refused += refusal.count;
        if (refusal.invalid) invalid += refusal.count;
        if (known) known.count += refusal.count;
        else if (refusals.size < REFUSALS_MAX) refusals.set(key, refusal);
      }
      draw(false);
    }
  } catch (error) {
    if (!stop.signal.aborted) throw error;
  }
  draw(true);
}

/** @param {Schema<"DryRunRefusal">} refusal */
function because({ line, invalid, label_denial: label }) {
  if (label) return sentence(label);
  if (invalid) return `Invalid payload: ${invalid}`;
  return line ? `Line ${line} denies it` : "No rule allows it";
}

/** @param {string} domain */
function explainer(domain) {
  const answer = h("div", { role: "status", hidden: true });
  const verbs = { publish: "publish to", subscribe: "subscribe to", retain: "retain on", message: "send messages to" };

  /** @param {import("../ui/form.js").Values} values */
  async function explain({ account, target, client, roles, ...values }) {
    const action = /** @type {keyof typeof verbs} */ (values.action);
    answer.hidden = true;
    const body = { account: account.trim(), action, target, client: client || null, roles: names(roles) };
    const found = await call("POST /domains/{domain}/policy/explain", { params: { domain }, body });
    answer.hidden = false;
    show(
      answer,
      notice(
        found.allowed ? "good" : "bad",
        `${found.account} may ${found.allowed ? "" : "not "}${verbs[action]} ${target}`,
        reason(found.allowed, found.line, found.rule, found.denial ?? found.label_denial),
        ownerRule(found.owner_rule),
        found.roles.length > 0 && h("p", { class: "muted" }, `Its roles: ${found.roles.join(", ")}.`),
        found.account_missing && h("p", { class: "muted" }, "This account does not exist."),
      ),
    );
  }

  return card(
    { title: "Explain", about: "What the policy in force says about one attempt" },
    form(
      explain,
      field("Account", "account", { required: true, placeholder: "pump-7" }),
      choice("Action", "action", [
        ["publish", "Publish"],
        ["subscribe", "Subscribe"],
        ["retain", "Retain"],
        ["message", "Send a message"],
        ["request", "Send a request"],
      ]),
      field("Topic or recipient", "target", { required: true, placeholder: "devices/pump-7/config" }),
      h(
        "div",
        { class: "fields" },
        field("Client identifier (optional)", "client"),
        field("More roles (optional)", "roles"),
      ),
      h("div", {}, submitButton("Explain", "")),
    ),
    answer,
  );
}
