// What a device has published, from the streams that record it: a chart of any field, and its topics.

import { call } from "../lib/api.js";
import { h, show } from "../lib/dom.js";
import { counted, date, digits, duration, readable } from "../lib/format.js";
import { href, remember } from "../lib/router.js";
import { picker, searchBox } from "../ui/form.js";
import { ago, card, empty, link, muted, notice } from "../ui/parts.js";
import { preview } from "../ui/payload.js";
import { plot } from "../ui/plot.js";
import { table } from "../ui/table.js";
import { failure, view } from "../ui/view.js";

/** @import { Query } from "../lib/router.js" */
/** @import { Schema } from "../types.js" */
/** @import { Point } from "../ui/plot.js" */
/** @typedef {{ publisher: string, domain?: string }} Source */
/** @typedef {Schema<"StreamRecord"> & { stream: string }} Recorded */

/** @type {[string, string][]} */
const RANGES = [
  ["5m", "Last 5 minutes"],
  ["1h", "Last hour"],
  ["1d", "Last day"],
  ["30d", "Last month"],
];

/** The records of each stream in which topics are looked for. */
const LATEST = 50;

/**
 * The cards with the chart and with the topics.
 * @param {AbortSignal} lifetime
 * @param {Source} source
 * @param {Query} query
 */
export function readings(lifetime, source, query) {
  const [chartPlace, { domain }] = [h("div", { hidden: true }), source];
  const topics = view(lifetime, 30_000, latest(source), ({ records, problem }) => {
    if (records.length === 0 && problem) return failure(problem);
    if (records.length === 0)
      return empty("stream", "No stream has records of it", [
        "Its chart and its topics come from ",
        link("a stream", href("streams", { domain })),
        " that records what it publishes.",
      ]);
    if (chartPlace.hidden)
      show(chartPlace, chart(lifetime, source, [...new Set(records.map((it) => it.stream))], query));
    chartPlace.hidden = false;
    return [
      problem && failure(problem),
      table(
        "Topics",
        [...new Map(records.map((it) => [it.topic, it])).values()],
        [
          [
            "Topic",
            ({ topic, stream }) =>
              link(
                topic,
                topic.startsWith("$") ? href("streams", { ...source, stream }) : href("topics", { topic, domain }),
              ),
          ],
          ["Last payload", preview],
          ["Time", ({ time }) => ago(time), "wide"],
          ["Stream", ({ stream }) => link(stream, href("streams", { ...source, stream })), "wide"],
        ],
        { tall: true },
      ),
    ];
  });
  return [chartPlace, card({ title: "Topics", about: "To which it has published lately" }, topics.element)];
}

/**
 * What reads the last record of each topic, in all streams. After the first time it asks only for what is new.
 * @param {Source} source
 */
function latest(source) {
  /** @type {Map<string, { from?: string, records: Recorded[] }>} */
  const known = new Map();

  /** @type {(stream: string, signal: AbortSignal) => Promise<void>} */
  async function read(stream, signal) {
    const { from, records = [] } = known.get(stream) ?? {};
    const params = { ...source, stream, ...(from ? { from, limit: 10 * LATEST } : { last: LATEST }) };
    const page = await call("GET /streams/{stream}/records", { params, signal });
    const last = new Map([...records, ...page.records].map((it) => [it.topic, { ...it, stream }]));
    known.set(stream, {
      from: from && page.has_more ? undefined : page.position,
      records: [...last.values()].slice(-LATEST),
    });
  }

  return async (/** @type {AbortSignal} */ signal) => {
    const { items } = await call("GET /streams", { params: { domain: source.domain, limit: 1000 }, signal });
    const outcomes = await Promise.allSettled(items.map(({ name }) => read(name, signal)));
    const problem = /** @type {Error | undefined} */ (outcomes.find((it) => it.status === "rejected")?.reason);
    return { records: items.flatMap(({ name }) => known.get(name)?.records ?? []).sort(byTopic), problem };
  };
}

/** The broker's own topics come last. @type {(one: Recorded, other: Recorded) => number} */
function byTopic(one, other) {
  const rank = (/** @type {string} */ topic) => ["$SYS", "$events"].indexOf(topic.split("/")[0]);
  return rank(one.topic) - rank(other.topic) || one.topic.localeCompare(other.topic) || one.id.localeCompare(other.id);
}

/**
 * @param {AbortSignal} lifetime
 * @param {Source} source
 * @param {string[]} streams
 * @param {Query} query
 */
function chart(lifetime, source, streams, query) {
  const curve = plot(lifetime, `the readings of ${readable(source.publisher)}`, digits, {
    fromZero: false,
    nothing: "No numbers in this time",
  });
  const [fields, status] = [h("div"), h("div")];
  const named = searchBox("Name of a field", query.only, (only) => reopen({ only }));
  let [reading, offered] = [new AbortController(), ""];
  /** @type {Schema<"Chart">} */
  let shown;

  /** @param {Query} changes */
  function draw(changes) {
    remember(Object.assign(query, changes));
    const names = shown.series.map(nameOf);
    const chosen = shown.series[Math.max(0, names.indexOf(query.field ?? ""))];
    if (offered !== names.join("\n"))
      show(
        fields,
        chosen &&
          picker(
            "Field",
            names.map((name) => [name, name]),
            nameOf(chosen),
            (field) => draw({ field }),
          ),
      );
    offered = names.join("\n");
    curve.show(
      chosen ? [{ name: nameOf(chosen), points: chosen.points.flatMap(pointsOf) }] : [],
      Date.parse(shown.from),
      Date.parse(shown.until),
    );
  }

  /** @param {Query} changes */
  function reopen(changes) {
    remember(Object.assign(query, changes));
    reading.abort();
    reading = new AbortController();
    const params = { ...source, stream: query.stream ?? streams[0], from: query.range ?? "1h", field: query.only };
    const every = params.from.endsWith("d") ? 300_000 : 10_000;
    const load = (/** @type {AbortSignal} */ signal) => call("GET /streams/{stream}/series", { params, signal });
    const { element } = view(AbortSignal.any([lifetime, reading.signal]), every, load, (found) => {
      shown = found;
      named.hidden &&= !found.has_more_series;
      draw({});
      return remarks(found);
    });
    show(status, element);
  }

  named.hidden = !query.only;
  reopen({});
  const choices = h(
    "div",
    { class: "toolbar" },
    named,
    fields,
    streams.length > 1 &&
      picker(
        "Stream",
        streams.map((name) => [name, name]),
        query.stream,
        (stream) => reopen({ stream }),
      ),
    picker("Time", RANGES, query.range ?? "1h", (range) => reopen({ range })),
  );
  const [account, client] = source.publisher.split("/");
  const about = client && ["Only of this client. ", link("See the whole account", href("device", { device: account }))];
  return card({ title: "Readings", about, actions: choices }, curve.element, status);
}

/** @param {Schema<"Chart">} found */
const remarks = ({ records, step_seconds: step, read_until: until, has_more_series: hasMore }) => [
  until &&
    notice("warn", "", `There are too many records: those after ${date(until)} are missing. Choose a shorter time.`),
  h(
    "p",
    { class: "small" },
    muted([
      `From ${counted(records, "record")}. The line has the mean of each ${duration(step)}, and the band the extremes.`,
      hasMore && " It has further fields: enter the name of one.",
    ]),
  ),
];

/** @param {Schema<"FieldSeries">} series */
const nameOf = ({ field, topic }) => (field === "value" ? topic : `${field} · ${topic}`);

/**
 * @param {Schema<"SeriesPoint">} point
 * @returns {Point[]}
 */
function pointsOf({ first, last, mean, min, max, follows_gap: followsGap }) {
  /** @type {Point} */
  const point = [(Date.parse(first) + Date.parse(last)) / 2, mean, min, max];
  return followsGap ? [[Date.parse(first) - 1, null], point] : [point];
}
