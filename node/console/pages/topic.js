// One topic: its values, a plot of its numbers, its messages and its subscribers, and what can be done to it.

import { call, follow, unlessMissing } from "../lib/api.js";
import { h, show, update } from "../lib/dom.js";
import { bytes, clock, count, date, digits, protocol, rate, readable } from "../lib/format.js";
import { batched } from "../lib/live.js";
import { href } from "../lib/router.js";
import { may } from "../lib/session.js";
import { ask } from "../ui/dialog.js";
import { choice, field, picker, textArea } from "../ui/form.js";
import { ago, button, card, code, empty, facts, link, muted } from "../ui/parts.js";
import { numbers, payload, preview } from "../ui/payload.js";
import { plot, withGaps } from "../ui/plot.js";
import { streamState } from "../ui/stream.js";
import { pagedTable, table } from "../ui/table.js";
import { view } from "../ui/view.js";
import { presence } from "./devices.js";

/** @import { Schema } from "../types.js" */
/** @import { Message } from "../ui/payload.js" */
/** @import { Point } from "../ui/plot.js" */

/** The messages that are kept for the plot, and those of them that are listed. */
const [KEPT, LISTED] = [600, 50];

/**
 * @param {AbortSignal} lifetime
 * @param {string | undefined} domain
 * @param {string} name
 * @param {(isGone: boolean) => void} changed Called when the topic has been cleared or deleted.
 */
export function topic(lifetime, domain, name, changed) {
  const params = { domain, topic: name };
  const summary = view(
    lifetime,
    2000,
    (signal) => call("GET /topics/details", { params, signal }).catch(unlessMissing),
    (found) =>
      found?.exists ? values(found) : muted("Nothing is stored under this name. Its next publish appears here."),
  );
  const subscribers = pagedTable(lifetime, {
    label: "Subscribers",
    every: 10_000,
    load: (page, signal) => call("GET /topics/subscribers", { params: { ...params, ...page }, signal }),
    columns: [
      ["Device", ({ address }) => link(readable(address), href("why-not", { device: address, topic: name }))],
      ["Filter", ({ filter }) => filter && code(filter)],
      ["Protocol", (each) => [protocol(each.protocol), each.qos !== null && muted(` QoS ${each.qos}`)], "wide"],
      ["State", ({ connected }) => connected !== null && presence(connected)],
    ],
    empty: () => muted("No subscription matches this topic."),
  });

  const clear = () =>
    ask({
      title: `Clear ${name}?`,
      about: "Its history and its retained value are deleted. Subscriptions stay.",
      verb: "Clear",
      destructive: true,
      run: () => call("DELETE /topics/messages", { params }).then(() => `Cleared ${name}.`),
      done: () => changed(false),
    });
  const remove = () =>
    ask({
      title: `Delete ${name}?`,
      about: "Its values, rights and XMPP subscriptions are deleted. Topics below it and MQTT subscriptions stay.",
      verb: "Delete",
      destructive: true,
      run: () => call("DELETE /topics", { params }).then(() => `Deleted ${name}.`),
      done: () => changed(true),
    });
  return [
    card(
      {
        title: name,
        actions: may("operator") && [button("Clear", clear), button("Delete", remove, { kind: "danger" })],
      },
      summary.element,
    ),
    messages(lifetime, params),
    card({ title: "Subscribers" }, subscribers.element),
  ];
}

/**
 * The dialog for a publish.
 * @param {string | undefined} domain
 * @param {string | undefined} name
 * @param {() => void} done
 */
export function publish(domain, name, done) {
  ask({
    title: "Publish",
    about: "Subscribers of all protocols get it. Access rules do not hold for it.",
    fields: [
      field("Topic", "topic", { required: true, value: name }),
      textArea("Payload", "payload"),
      h(
        "div",
        { class: "fields" },
        choice("Written as", "encoding", [
          ["text", "Text"],
          ["base64", "Base64"],
        ]),
        choice(
          "QoS",
          "qos",
          [
            ["0", "0"],
            ["1", "1"],
            ["2", "2"],
          ],
          { value: "1" },
        ),
      ),
      field("Retain", "retain", {
        type: "checkbox",
        hint: "New subscribers get it too. An empty payload deletes the retained value.",
      }),
    ],
    verb: "Publish",
    async run({ topic, payload, encoding, qos, retain }) {
      const written = encoding === "base64" ? "base64" : "text";
      await call("POST /topics/messages", {
        body: { domain, topic, payload, encoding: written, qos: Number(qos), retain: Boolean(retain) },
      });
      return `Published to ${topic}.`;
    },
    done,
  });
}

/** @param {Schema<"Topic">} found */
function values({ last, retained, history, ...figures }) {
  /** @type {(title: string, message: Message) => HTMLElement} */
  const value = (title, message) =>
    h(
      "div",
      { class: "field" },
      h("h3", {}, title),
      payload(message),
      h(
        "p",
        { class: "muted small" },
        ago(message.at),
        ` · ${bytes(message.bytes)} · from ${readable(message.publisher)}`,
        message.media_type && ` · ${message.media_type}`,
      ),
    );
  const isRetained = last && retained?.payload === last.payload;
  return [
    last && value(isRetained ? "Last and retained value" : "Last value", last),
    retained && !isRetained && value("Retained value", retained),
    facts({
      Rate: figures.messages_per_second === null ? muted("Being measured") : rate(figures.messages_per_second),
      Subscribers: `${count(figures.subscribers)}${figures.has_more_subscribers ? " and more" : ""}`,
      History: history && `${count(history.messages)} of at most ${count(history.messages_max)}`,
    }),
  ];
}

/**
 * The stored messages and those that come, in a table; and their numbers, if they have any, in a plot.
 * @param {AbortSignal} lifetime
 * @param {{ domain?: string, topic: string }} params
 */
function messages(lifetime, params) {
  /** The newest first. @type {{ message: Message, at: number, numbers: Map<string, number> }[]} */
  let kept = [];
  let [offered, plotted] = [/** @type {string[]} */ ([]), ""];
  const curve = plot(lifetime, `the numbers of ${params.topic}`, digits, { fromZero: false });
  const [choices, list, stream] = [h("div", { class: "toolbar" }), h("div"), streamState()];
  const numeric = card({ title: "Numbers", actions: choices }, curve.element);
  numeric.hidden = true;

  function draw() {
    const fields = kept.find((each) => each.numbers.size > 0)?.numbers.keys() ?? [];
    const names = [...new Set([...offered, ...fields])].slice(0, LISTED);
    if (names.length !== offered.length) {
      [offered, plotted] = [names, offered.length ? plotted : names[0]];
      show(
        choices,
        names.length > 1 &&
          picker(
            "Field",
            names.map((name) => [name, name || "Value"]),
            plotted,
            choose,
          ),
      );
    }
    numeric.hidden = offered.length === 0;
    const points = kept
      .flatMap(({ at, numbers }) => (numbers.has(plotted) ? [/** @type {Point} */ ([at, numbers.get(plotted)])] : []))
      .reverse();
    const end = kept[0]?.at ?? Date.now();
    curve.show(
      [{ name: plotted || "Value", points: withGaps(points) }],
      Math.min(points[0]?.[0] ?? end, end - 10_000),
      end,
    );
    update(
      list,
      kept.length === 0
        ? empty("topic", "No messages", "Those that are published from now on appear here.")
        : table(
            "Messages",
            kept.slice(0, LISTED),
            [
              ["Time", ({ at }) => h("time", { title: date(at) }, clock(at))],
              ["Payload", ({ message }) => preview(message)],
              ["Publisher", ({ message }) => readable(message.publisher), "wide"],
            ],
            { tall: true },
          ),
    );
  }

  /** @param {string} name */
  function choose(name) {
    plotted = name;
    draw();
  }

  const drawSoon = batched(draw);
  /** @param {Message[]} more */
  function add(more) {
    const added = more.map((message) => ({ message, at: Date.parse(message.at), numbers: numbers(message) }));
    kept = [...added, ...kept].sort((one, other) => other.at - one.at).slice(0, KEPT);
    drawSoon();
  }

  /** Adds what is stored from before the oldest message that is known. */
  async function addHistory() {
    const page = await call("GET /topics/messages", { params: { ...params, limit: 100 }, signal: lifetime }).catch(
      () => undefined,
    );
    const oldest = kept.at(-1)?.at ?? Infinity;
    add(page?.items.filter(({ at }) => Date.parse(at) < oldest) ?? []);
  }

  follow(
    lifetime,
    "GET /topics/live",
    { params: { domain: params.domain, filter: params.topic } },
    (news) => add(news.messages.reverse()),
    stream.report,
  );
  addHistory();
  return [numeric, card({ title: "Messages", actions: stream.badge }, stream.alert, list)];
}
