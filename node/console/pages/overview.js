// Health in words, and live plots. Nodes keep no history, so the plots have what this browser has seen.

import { call } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bytes, count, counted, duration, protocol, rate, sentence, short, words } from "../lib/format.js";
import { go, href } from "../lib/router.js";
import { caller, mayInCluster } from "../lib/session.js";
import { domainPicker } from "../ui/domains.js";
import { card, figures, head, link, notice } from "../ui/parts.js";
import { plot } from "../ui/plot.js";
import { view } from "../ui/view.js";
import { stuckSinks } from "./streams.js";

/** @import { Visit } from "../lib/router.js" */
/** @import { Schema } from "../types.js" */
/** @import { Point, Series } from "../ui/plot.js" */
/** @typedef {Schema<"Overview">} Sample */

const EVERY_MILLISECONDS = 1000;

/** The plots begin with half a minute and grow to five. */
const [SPAN_MIN, SPAN_MAX] = [30_000, 300_000];

/** A longer time between two samples is a gap. */
const GAP_MILLISECONDS = 8000;

/** The most reasons of refusals that get a curve. */
const REASONS_MAX = 5;

const TONES = /** @type {const} */ ({ healthy: "good", degraded: "warn", unavailable: "bad" });

/** The samples of the latest scope. They outlive a visit to another page. */
let seen = { scope: "", samples: /** @type {Sample[]} */ ([]) };

/** Where a further tab finds them. They are written when the page is hidden or left. */
export const SAMPLES_KEY = "heronry-overview";

/** @param {string} scope */
function storedSamples(scope) {
  try {
    const stored = JSON.parse(localStorage.getItem(SAMPLES_KEY) ?? "{}");
    return stored.scope === scope ? stored.samples : [];
  } catch {
    return [];
  }
}

function storeSamples() {
  try {
    localStorage.setItem(SAMPLES_KEY, JSON.stringify(seen));
  } catch {
    // The next tab begins with empty plots.
  }
}

/** @param {Visit} visit */
export function overview({ query, signal }) {
  const scope = `${caller.name} ${query.domain}`;
  if (seen.scope !== scope) seen = { scope, samples: storedSamples(scope) };
  document.addEventListener("visibilitychange", () => document.hidden && storeSamples(), { signal });
  signal.addEventListener("abort", storeSamples);
  /** They are counted once, when no device is connected. @type {number | undefined} */
  let accounts;
  const seesRefusals = mayInCluster("reader") && !query.domain;
  const stuck = stuckSinks(signal, query.domain);
  const connections = plot(signal, "connections", short, { leastRange: 4 });
  const messages = plot(signal, "messages a second", rate, { leastRange: 4 });
  const latency = plot(signal, "latency", duration, {
    leastRange: 0.001,
    nothing: "Nothing has been written or delivered yet",
  });
  const refusals = plot(signal, "refusals a second", rate, { leastRange: 4, nothing: "Nothing has been refused" });

  /** @param {AbortSignal} signal */
  async function load(signal) {
    const sample = await call("GET /overview", { params: { domain: query.domain }, signal });
    const now = Date.parse(sample.at);
    const samples = (seen.samples = [
      ...seen.samples.filter(({ at }) => now - SPAN_MAX <= Date.parse(at) && Date.parse(at) < now),
      sample,
    ]);
    const from = Math.min(Date.parse(samples[0].at), now - SPAN_MIN);
    connections.show(
      Object.keys(sample.connections)
        .sort(byProtocol)
        .map((name) => series(protocolOf(name), samples, (each) => each.connections[name])),
      from,
      now,
    );
    messages.show(
      [
        series("Received", samples, (each) => each.messages_per_second.received),
        series("Sent", samples, (each) => each.messages_per_second.sent),
      ],
      from,
      now,
    );
    latency.show(latencies(samples), from, now);
    refusals.show(refused(samples), from, now);
    if (isIdle(sample) && sample.health === "healthy") accounts ??= await countAccounts(query.domain, signal);
    return sample;
  }

  return [
    head(
      "Overview",
      `${query.domain ?? caller.domain ?? "The whole cluster"}, live.`,
      domainPicker(signal, query.domain, (domain) => go("overview", { domain }), { withAll: true }),
    ),
    stuck,
    view(signal, EVERY_MILLISECONDS, load, (sample) => [health(sample, !stuck.hidden, accounts), totals(sample)])
      .element,
    h(
      "div",
      { class: "columns" },
      card({ title: "Connections", about: "Clients that have logged in, by protocol" }, connections.element),
      card({ title: "Messages", about: "From and to clients, in all protocols" }, messages.element),
      card({ title: "Latency", about: "The 99th percentile" }, latency.element),
      card(
        {
          title: "Refusals",
          about: seesRefusals
            ? "Connections, logins and messages, by reason"
            : "Messages that found no room at their client",
        },
        refusals.element,
      ),
    ),
  ];
}

/**
 * @param {Sample} sample
 * @param {boolean} hasStuckSinks
 * @param {number | undefined} accounts
 */
function health(sample, hasStuckSinks, accounts) {
  const { health, summary, problems, nodes, silent_nodes: silent } = sample;
  const isEmpty = health === "healthy" && isIdle(sample);
  return h(
    "div",
    { role: "status", class: "stack" },
    isEmpty &&
      !!accounts &&
      notice(
        "warn",
        "No device is connected",
        h(
          "p",
          {},
          `The broker has ${counted(accounts, "account")}. `,
          link("See when they were last heard", href("devices", { sort: "-last_contact" })),
        ),
      ),
    notice(
      TONES[health],
      health === "healthy" && (hasStuckSinks || (isEmpty && accounts)) ? "The broker itself works." : summary,
      problems.map((problem) => h("p", {}, sentence(problem))),
      h(
        "p",
        { class: "muted" },
        silent.length > 0
          ? `The figures lack ${silent.length} of ${counted(nodes, "node")}. `
          : `${nodes === 1 ? "The broker is a single node" : `All ${nodes} nodes answer`}. `,
        health !== "healthy" && mayInCluster("reader") && link("See the cluster", href("cluster")),
        accounts === 0 &&
          isEmpty && ["No device is connected yet. Each needs ", link("an account", href("accounts")), "."],
      ),
    ),
  );
}

/** @param {Sample} sample */
const isIdle = ({ connections }) => Object.values(connections).every((value) => value === 0);

/** @type {(domain: string | undefined, signal: AbortSignal) => Promise<number | undefined>} */
const countAccounts = (domain, signal) =>
  call("GET /account-count", { params: { domain }, signal }).then(
    ({ accounts }) => accounts,
    () => undefined,
  );

/** @param {Sample} sample */
function totals(sample) {
  const { messages_per_second: messages, bytes_per_second: traffic } = sample;
  return figures([
    [
      "Connections",
      count(Object.values(sample.connections).reduce((sum, value) => sum + value, 0)),
      `${counted(sample.absent_sessions, "session")} waiting`,
    ],
    ["Messages in", rate(messages.received), `${bytes(traffic.received)}/s`],
    ["Messages out", rate(messages.sent), `${bytes(traffic.sent)}/s`],
    ["Topics", count(sample.topics), counted(sample.subscriptions, "MQTT subscription")],
    ["Stored", bytes(sample.stored_bytes), counted(sample.retained_values, "retained value")],
  ]);
}

/** @param {Sample[]} samples */
function latencies(samples) {
  const kinds = /** @type {const} */ (["commit", "notification", "login"]);
  const all = kinds.map((kind) =>
    series(kind === "commit" ? "Durable write" : words(kind), samples, (each) => each.latency[kind]?.p99_seconds),
  );
  return all.filter(({ points }) => points.some(([, value]) => value !== null));
}

/** A curve for each of the most frequent reasons. @param {Sample[]} samples */
function refused(samples) {
  const rates = new Map(
    samples.map((sample) => {
      const named = sample.refusals?.map(
        ({ what, reason, per_second }) =>
          /** @type {const} */ ([`${words(what).replace("Mqtt", "MQTT")}: ${reason}`, per_second]),
      );
      return [sample, new Map(named ?? [["Dropped", sample.dropped_per_second]])];
    }),
  );
  /** @type {Map<string, number>} */
  const sums = new Map();
  for (const [name, value] of [...rates.values()].flatMap((each) => [...each]))
    if (value > 0) sums.set(name, (sums.get(name) ?? 0) + value);
  const frequent = [...sums]
    .sort(([, one], [, other]) => other - one)
    .slice(0, REASONS_MAX)
    .map(([name]) => name);
  return frequent.sort().map((name) => series(name, samples, (sample) => rates.get(sample)?.get(name) ?? 0));
}

/**
 * @param {string} name
 * @param {Sample[]} samples
 * @param {(sample: Sample) => number | undefined} value
 * @returns {Series}
 */
function series(name, samples, value) {
  const points = samples.flatMap((sample, index) => {
    const at = Date.parse(sample.at);
    const followsGap = index > 0 && at - Date.parse(samples[index - 1].at) > GAP_MILLISECONDS;
    return /** @type {Point[]} */ ([...(followsGap ? [[at - 1, null]] : []), [at, value(sample) ?? null]]);
  });
  return { name, points };
}

/** @param {string} name */
const protocolOf = (name) => (name === "gateway" ? "Gateways" : protocol(name));

/** @type {(one: string, other: string) => number} */
const byProtocol = (one, other) => Number(one === "gateway") - Number(other === "gateway") || one.localeCompare(other);
