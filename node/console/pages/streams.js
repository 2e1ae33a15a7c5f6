// Streams, consumers and sinks: their lists, and each with its settings, lag and latest records.

import { call } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { age, bytes, count, counted, date, duration, readable, sentence, words } from "../lib/format.js";
import { go, href, remember } from "../lib/router.js";
import { may } from "../lib/session.js";
import { tell } from "../ui/dialog.js";
import { domainPicker } from "../ui/domains.js";
import { field, form, submitButton } from "../ui/form.js";
import {
  ago,
  badges,
  button,
  card,
  code,
  empty,
  facts,
  figures,
  head,
  link,
  muted,
  notice,
  state,
} from "../ui/parts.js";
import { payload, preview } from "../ui/payload.js";
import { table } from "../ui/table.js";
import { view } from "../ui/view.js";
import * as actions from "./stream-actions.js";

/** @import { Query, Visit } from "../lib/router.js" */
/** @import { Schema } from "../types.js" */
/** @import { Column } from "../ui/table.js" */
/** @typedef {Schema<"Stream">} Stream */
/** @typedef {Schema<"Consumer">} Consumer */
/** @typedef {Schema<"Sink">} Sink */

const EVERY_MILLISECONDS = 3000;

/** The most rows of a list, and the records that are shown. */
const [LIMIT, LATEST] = [1000, 20];

/** The members of a sink that are no settings of its target. */
const SINK_STATE =
  "domain name stream topics dead_letter_topic trusted paused lag lag_seconds dead_letters missed skipped position complete runner problem problem_since";

const ALL = { label: "Streams", href: href("streams") };

/** @param {{ domain: string, stream: string }} of */
const streamLink = ({ domain, stream }) => link(stream, href("streams", { domain, stream }));

/** @param {Sink} sink */
const sinkLink = ({ domain, name }) => link(name, href("streams", { domain, sink: name }));

/** @param {Visit} visit */
export function streams({ query, signal }) {
  if (query.sink) return sinkPage(signal, query.domain, query.sink);
  if (query.stream && query.consumer) return consumerPage(signal, query.domain, query.stream, query.consumer);
  if (query.stream) return streamPage(signal, query.domain, query.stream, query);
  const params = { domain: query.domain, limit: LIMIT };
  const lists = view(
    signal,
    EVERY_MILLISECONDS,
    (signal) =>
      Promise.all([
        call("GET /streams", { params, signal }),
        call("GET /consumers", { params, signal }),
        call("GET /sinks", { params, signal }),
      ]),
    ([{ items }, consumers, sinks]) => {
      if (items.length === 0) {
        const advice = "A stream records all publishes to some topics, for queues, replays and databases.";
        return card({}, empty("stream", "No streams", advice));
      }
      const hasDomains = items.some(({ domain }) => domain !== items[0].domain);
      return [
        items.some(({ complete }) => !complete) && incomplete(),
        card({}, streamTable(items, hasDomains)),
        card({ title: "Sinks" }, sinkTable(sinks.items, true)),
        card(
          { title: "Consumers", about: consumers.next && `The first ${count(LIMIT)}` },
          consumerTable(consumers.items, true),
        ),
      ];
    },
  );
  return [
    head("Streams", "What is recorded, and how far consumers and sinks have come.", [
      domainPicker(signal, query.domain, (domain) => go("streams", { domain }), { withAll: true }),
      may("administrator") &&
        button("Add a stream", () => actions.addStream(query.domain, lists.refresh), { kind: "primary", icon: "plus" }),
    ]),
    lists.element,
  ];
}

/**
 * A notice for each sink that cannot write, for the overview. It is hidden while there is none.
 * @param {AbortSignal} lifetime
 * @param {string | undefined} domain
 */
export function stuckSinks(lifetime, domain) {
  const { element } = view(
    lifetime,
    10_000,
    async (signal) => {
      // The rest of the page says so when the cluster fails, and one that is not upgraded has no sinks.
      const sinks = await call("GET /sinks", { params: { domain, limit: LIMIT }, signal }).catch(() => undefined);
      const stuck = sinks?.items.filter(({ problem }) => problem) ?? [];
      element.hidden = stuck.length === 0;
      return stuck.slice(0, 3);
    },
    (stuck) => stuck.map(waiting),
  );
  element.hidden = true;
  return element;
}

/**
 * @param {AbortSignal} lifetime
 * @param {string | undefined} domain
 * @param {string} stream
 * @param {Query} query
 */
function streamPage(lifetime, domain, stream, query) {
  const details = view(
    lifetime,
    EVERY_MILLISECONDS,
    (signal) =>
      Promise.all([
        call("GET /streams/{stream}", { params: { stream, domain }, signal }),
        call("GET /streams/{stream}/consumers", { params: { stream, domain, limit: LIMIT }, signal }),
        call("GET /sinks", { params: { domain, limit: LIMIT }, signal }),
      ]),
    ([found, consumers, sinks]) => {
      /** @type {import("../lib/dom.js").Content[]} */
      const [change, addSink, addConsumer] = [
        may("administrator") && [
          button("Edit", () => actions.editStream(found, details.refresh)),
          button("Remove", () => actions.removeStream(found), { kind: "danger" }),
        ],
        may("administrator") && button("Add a sink", () => actions.addSink(found, details.refresh), { icon: "plus" }),
        may("operator") &&
          button("Add a consumer", () => actions.addConsumer(found, details.refresh), { icon: "plus" }),
      ];
      const own = sinks.items.filter((sink) => sink.domain === found.domain && sink.stream === stream);
      return [
        !found.complete && incomplete(),
        found.refusing &&
          notice("bad", "It is full and refuses publishes", "Give it more room, or get its slowest consumer going."),
        figures([
          ["Records", count(found.records), `${count(found.appended)} since it was made`],
          ["Size", bytes(found.bytes), found.max_bytes === "unlimited" ? "No bound" : `of ${found.max_bytes}`],
          [
            "Oldest",
            found.oldest ? duration(age(found.oldest)) : "–",
            found.max_age === "forever" ? "Kept forever" : `Kept for ${found.max_age}`,
          ],
        ]),
        card(
          { title: "Settings", actions: change },
          facts({
            Domain: found.domain,
            Topics: badges(found.topics ?? []),
            "When full": found.when_full === "refuse" ? "It refuses publishes" : "It deletes its oldest records",
            ...(found.unique_by && {
              "Unique by": `${found.unique_by}, within ${found.unique_within}`,
              Repeats: `${count(found.repeats ?? 0)} left out, ${count(found.keyless_repeats ?? 0)} recorded without a key`,
            }),
          }),
        ),
        card({ title: "Sinks", actions: addSink }, sinkTable(own, false)),
        card({ title: "Consumers", actions: addConsumer }, consumerTable(consumers.items, false)),
      ];
    },
  );
  return [
    head(stream, "A stream.", undefined, ALL),
    details.element,
    records(lifetime, { stream, domain }, query),
    records(lifetime, { stream, domain, dead_letters: true }),
  ];
}

/**
 * @param {AbortSignal} lifetime
 * @param {string | undefined} domain
 * @param {string} stream
 * @param {string} consumer
 */
function consumerPage(lifetime, domain, stream, consumer) {
  const params = { domain, stream, consumer };
  const details = view(
    lifetime,
    EVERY_MILLISECONDS,
    (signal) => call("GET /streams/{stream}/consumers/{consumer}", { params, signal }),
    (found) => {
      /** @type {import("../lib/dom.js").Content} */
      const buttons = may("operator") && [
        button("Move", () => actions.seekConsumer(found, details.refresh)),
        button("Remove", () => actions.removeConsumer(found), { kind: "danger" }),
      ];
      return [
        progress(found),
        card(
          { title: "Settings", actions: buttons },
          facts({
            ...source(found),
            Members: `${count(found.members)}, with ${counted(found.unacknowledged, "record")} not yet acknowledged`,
            Account: found.account === "*" ? "Each that may subscribe to it" : found.account,
            Order: found.ordered ? "One publisher’s records are at one member at a time" : "Any",
            "Given out again after": found.ack_timeout,
            Tries: found.tries_max,
            "MQTT subscription": code(`$queue/${stream}/${consumer}`),
          }),
        ),
      ];
    },
  );
  const back = { label: stream, href: href("streams", { domain, stream }) };
  return [head(consumer, "A consumer.", undefined, back), details.element, records(lifetime, params)];
}

/**
 * @param {AbortSignal} lifetime
 * @param {string | undefined} domain
 * @param {string} sink
 */
function sinkPage(lifetime, domain, sink) {
  const deadLetters = h("div");
  const details = view(
    lifetime,
    EVERY_MILLISECONDS,
    async (signal) => {
      const found = await call("GET /sinks/{sink}", { params: { domain, sink }, signal });
      if (!deadLetters.firstChild)
        deadLetters.append(records(lifetime, { domain, stream: found.stream, consumer: sink }));
      return found;
    },
    (found) => {
      /** @type {import("../lib/dom.js").Content} */
      const buttons = may("administrator") && [
        button("Edit", () => actions.editSink(found, details.refresh)),
        button("Test", () => actions.testSink(found)),
        button(found.paused ? "Resume" : "Pause", () => actions.pauseSink(found, details.refresh)),
        found.dead_letters > 0 && button("Retry", () => actions.retrySink(found, details.refresh)),
        button("Move", () => actions.seekSink(found, details.refresh)),
        button("Remove", () => actions.removeSink(found), { kind: "danger" }),
      ];
      const target = Object.entries(found)
        .filter(([key]) => !SINK_STATE.split(" ").includes(key))
        .map(([key, value]) => [words(key), [value].flat().map((item) => h("div", {}, code(actions.setting(item))))]);
      return [
        found.problem &&
          notice(
            "warn",
            found.problem_since ? `It has waited since ${date(found.problem_since)}` : "It waits",
            sentence(found.problem),
          ),
        progress(found),
        card(
          { title: "Settings", actions: buttons },
          facts({ ...source(found), ...Object.fromEntries(target), "Runs at": found.runner }),
        ),
      ];
    },
  );
  return [head(sink, "A sink.", undefined, ALL), details.element, deadLetters];
}

/**
 * The latest records of a stream, or its dead letters. They are read again only on demand, so that they hold still.
 * @param {AbortSignal} lifetime
 * @param {{ stream: string, domain?: string, dead_letters?: boolean, consumer?: string }} params
 * @param {Query} [query] With that, they can be filtered.
 */
function records(lifetime, params, query) {
  const isDead = Boolean(params.dead_letters || params.consumer);
  const title = isDead ? "Latest dead letters" : "Records";
  /** Where the page begins, if it is not the first. @type {string | undefined} */
  let next;
  /** @param {string} [position] */
  function turn(position) {
    next = position;
    list.refresh();
  }
  const list = view(
    lifetime,
    Infinity,
    (signal) => {
      const { topic = "", publisher, from } = query ?? {};
      const place = from ? { from: next ?? from, limit: LATEST } : { last: LATEST };
      return call("GET /streams/{stream}/records", {
        params: { ...params, ...place, publisher, topics: [topic] },
        signal,
      });
    },
    ({ records, position, has_more: hasMore }) => [
      records.length === 0
        ? muted(isDead ? "No record has been given up." : hasMore ? "None was found so far." : "There are none.")
        : table(title, query?.from ? records : records.toReversed(), [
            ["Topic", ({ topic }) => code(topic)],
            ["Time", ({ time }) => (query?.from ? date(time) : ago(time)), "wide"],
            isDead && ["Reason", ({ dead_letter: why }) => why && `${why.consumer}: ${why.reason}`],
            !isDead && [
              "Publisher",
              ({ publisher }) =>
                publisher.includes("@") ? link(readable(publisher), href("device", { device: publisher })) : publisher,
              "wide",
            ],
            ["Payload", preview, isDead ? "wide" : undefined],
            ["Details", (record) => button("Show", () => showRecord(record), { of: record.id }), "actions"],
          ]),
      query?.from &&
        hasMore &&
        h(
          "div",
          { class: "row" },
          button("Later records", () => turn(position)),
        ),
    ],
  );
  const filters =
    query &&
    form(
      ({ topic, publisher, from }) => {
        remember(Object.assign(query, { topic, publisher: publisher.trim(), from: from.trim() }));
        turn();
      },
      h(
        "div",
        { class: "fields" },
        field("Topic filter", "topic", { value: query.topic, placeholder: "plant/+/state" }),
        field("Device", "publisher", { value: query.publisher }),
        field("From", "from", { value: query.from, placeholder: "2h, or 2030-01-31T12:00:00Z" }),
        submitButton("Filter", ""),
      ),
    );
  return card({ title, actions: button("Refresh", list.refresh) }, filters, list.element);
}

/** @param {Schema<"StreamRecord">} record */
function showRecord(record) {
  const { id, time, topic, publisher, dead_letter: why } = record;
  const cause = why && { "Given up by": why.consumer, Reason: why.reason, Original: why.original };
  const about = { Id: id, Time: date(time), Topic: topic, Publisher: readable(publisher), ...cause };
  tell(why ? "Dead letter" : "Record", facts(about), payload(record));
}

/**
 * @param {Stream[]} streams
 * @param {boolean} hasDomains
 */
function streamTable(streams, hasDomains) {
  return table("Streams", streams, [
    [
      "Stream",
      ({ domain, name, refusing }) => [streamLink({ domain, stream: name }), " ", refusing && state("full", "bad")],
    ],
    hasDomains && ["Domain", ({ domain }) => domain],
    ["Topics", ({ topics }) => badges(topics ?? []), "wide"],
    ["Newest", ({ newest }) => ago(newest), "wide"],
    ["Records", ({ records }) => count(records), "number"],
    ["Size", (stream) => bytes(stream.bytes), "number"],
  ]);
}

/** @type {Column<Consumer | Sink>[]} */
const LAG = [
  ["Lag", ({ lag }) => (lag == null ? "?" : count(lag)), "number"],
  ["Behind", ({ lag_seconds: seconds }) => (seconds == null ? "?" : duration(seconds)), "number wide"],
  ["Dead letters", ({ dead_letters: dead }) => count(dead), "number wide"],
  ["Skipped", ({ skipped }) => count(skipped ?? 0), "number wide"],
];

/**
 * @param {Consumer[]} consumers
 * @param {boolean} hasStreams
 */
function consumerTable(consumers, hasStreams) {
  if (consumers.length === 0) return muted("None. A client makes one by subscribing to $queue/STREAM/NAME.");
  return table("Consumers", consumers, [
    ["Consumer", ({ domain, stream, name }) => link(name, href("streams", { domain, stream, consumer: name }))],
    hasStreams && ["Stream", streamLink, "wide"],
    ["Members", ({ members }) => count(members), "number"],
    ...LAG,
  ]);
}

/**
 * @param {Sink[]} sinks
 * @param {boolean} hasStreams
 */
function sinkTable(sinks, hasStreams) {
  if (sinks.length === 0)
    return muted("None. A sink writes a stream to PostgreSQL, HTTP, Kafka, S3 or another broker.");
  return [
    table("Sinks", sinks, [
      ["Sink", sinkLink],
      hasStreams && ["Stream", streamLink, "wide"],
      [
        "State",
        ({ problem, runner }) =>
          problem ? state("waits", "warn") : state(runner ? "running" : "starting", runner ? "good" : "info"),
      ],
      ...LAG,
    ]),
    sinks.filter(({ problem }) => problem).map(waiting),
  ];
}

/** @param {Sink} sink */
const waiting = (sink) => notice("warn", "", h("p", {}, "The sink ", sinkLink(sink), ` waits: ${sink.problem}.`));

/** @param {Consumer | Sink} reader */
function progress({ lag, lag_seconds: seconds, dead_letters: dead, missed, skipped, complete }) {
  return [
    !complete && incomplete(),
    figures([
      ["Lag", lag == null ? "?" : count(lag), "Records to do"],
      ["Behind", seconds == null ? "?" : duration(seconds), "The oldest of them"],
      ["Dead letters", count(dead), "Given up"],
      ["Missed", count(missed), "Deleted before their turn"],
      ["Skipped", count(skipped ?? 0), "By conditions or rights"],
    ]),
  ];
}

/** The settings that consumers and sinks share. @param {Consumer | Sink} reader */
function source({ domain, stream, name, topics, dead_letter_topic: dead }) {
  return {
    Stream: streamLink({ domain, stream }),
    Topics: badges(topics ?? []) || "All of the stream",
    "Dead letters go to": code(dead ?? `dead-letters/${stream}/${name}`),
  };
}

const incomplete = () => notice("warn", "", "Some shards do not answer, so the figures lack their parts.");
