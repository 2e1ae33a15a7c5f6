// Why a device does not get a message: the verdict, its incidents, the deciding rules, the subscribers, and a live trace.

import { call, follow } from "../lib/api.js";
import { h, show, update } from "../lib/dom.js";
import { clock, counted, readable, sentence, words } from "../lib/format.js";
import { batched } from "../lib/live.js";
import { go, href } from "../lib/router.js";
import { may, mayInCluster } from "../lib/session.js";
import { field, form, submitButton } from "../ui/form.js";
import { ago, badge, button, card, code, empty, head, link, muted, notice } from "../ui/parts.js";
import { streamState } from "../ui/stream.js";
import { table } from "../ui/table.js";
import { view } from "../ui/view.js";
import { domainOf } from "./device.js";
import { presence } from "./devices.js";

/** @import { Visit } from "../lib/router.js" */
/** @import { Schema } from "../types.js" */
/** @import { Tone } from "../ui/parts.js" */

/** @type {Record<Schema<"WhyNotOutcome">, [Tone, string]>} */
const OUTCOMES = {
  fine: ["good", "Nothing is in the way"],
  no_account: ["bad", "There is no such account"],
  disabled: ["bad", "The account is disabled"],
  offline: ["warn", "The device is offline"],
  denied: ["bad", "The access rules refuse it"],
  not_subscribed: ["warn", "The device is not subscribed"],
  troubled: ["warn", "The device has had trouble"],
  shared: ["info", "The subscription is shared"],
};

/** @type {Record<Schema<"IncidentKind">, Tone | "plain">} */
const KINDS = { login: "bad", refusal: "bad", loss: "bad", delay: "warn", warning: "warn", disconnect: "plain" };

/** The most steps of a trace that are shown; older ones are dropped. */
const STEPS_MAX = 200;

/** @param {Visit} visit */
export function whyNot({ query: { device, topic, from }, signal }) {
  const question = form(
    (values) => go("why-not", { device: values.device.trim(), topic: values.topic, from: values.from?.trim() }),
    h(
      "div",
      { class: "fields" },
      field("Device", "device", { required: true, value: device, placeholder: "Account or client identifier" }),
      field("Topic (optional)", "topic", { value: topic, placeholder: "plant/7/config" }),
      mayInCluster("reader") &&
        field("IP address (optional)", "from", { value: from, placeholder: "For refused connections" }),
      submitButton("Find out"),
    ),
  );
  const top = [head("Why not?", "Why a device does not connect, or does not get its message."), card({}, question)];
  if (!device) {
    const advice =
      "Its latest refusals and disconnects are recorded all the time, so the answer is there also for what has already happened.";
    return [top, card({}, empty("question", "Name a device", advice, link("Search for it", href("devices"))))];
  }
  const load = (/** @type {AbortSignal} */ signal) =>
    call("GET /devices/why-not", { params: { device, topic, remote_address: from }, signal });
  return [top, view(signal, 5000, load, answer).element, may("operator") && trace(signal, device)];
}

/** @param {Schema<"WhyNot">} answer */
function answer({ outcome, verdict, device, incidents, silent_nodes: silent, topic }) {
  const isKnown = device.account || device.sessions.length > 0;
  const domain = domainOf(device.device);
  return [
    h(
      "div",
      { role: "status" },
      notice(
        ...OUTCOMES[outcome],
        h(
          "p",
          {},
          sentence(verdict),
          " ",
          isKnown && link("See the device", href("device", { device: device.device })),
        ),
      ),
    ),
    incidentCard(incidents, silent),
    topic &&
      h(
        "div",
        { class: "columns" },
        card(
          { title: "The rule that decides", actions: link("Open the policy", href("access", { domain })) },
          decision("subscribe to", topic.topic, topic.subscribe),
          topic.publish && decision("publish to", topic.topic, topic.publish),
        ),
        card(
          { title: "Who is subscribed", about: topic.has_more_subscribers && "Only the first are listed" },
          topic.subscribers.length === 0
            ? muted("No subscription matches this topic.")
            : table(
                "Subscribers",
                topic.subscribers,
                [
                  ["Device", ({ device }) => link(readable(device), href("device", { device }))],
                  ["Filter", ({ filter }) => code(filter)],
                  ["State", ({ online }) => online !== null && presence(online)],
                ],
                { tall: true },
              ),
        ),
      ),
  ];
}

/**
 * @param {Schema<"Incident">[]} incidents
 * @param {string[]} silent The nodes that have not answered.
 */
export function incidentCard(incidents, silent) {
  return card(
    { title: "Refusals and disconnects", about: "The latest few, the newest first" },
    incidents.length === 0
      ? muted("None is recorded for this device.")
      : table("Incidents", incidents, [
          ["When", ({ last }) => ago(last)],
          ["Kind", ({ kind }) => badge(words(kind), KINDS[kind]), "wide"],
          ["What happened", ({ text }) => text],
          ["From", (incident) => incident.remote_address, "wide"],
        ]),
    silent.length > 0 &&
      notice("warn", "", `The records of ${counted(silent.length, "node")} are missing, for lack of an answer.`),
  );
}

/**
 * @param {string} action
 * @param {string} topic
 * @param {Schema<"WhyNotRule">} rule
 */
function decision(action, topic, { allowed, line, rule, owner_rule, denial }) {
  return notice(
    allowed ? "good" : "bad",
    `It may ${allowed ? "" : "not "}${action} ${topic}`,
    reason(allowed, line, rule, denial),
    ownerRule(owner_rule),
  );
}

/**
 * Why something is allowed or refused.
 * @param {boolean} isAllowed
 * @param {number | null} line
 * @param {string | null} rule
 * @param {string | null} [denial] What else than rules refuses it, as a clause.
 */
export function reason(isAllowed, line, rule, denial) {
  if (denial) return `It is refused: ${denial}.`;
  if (!line) return isAllowed ? "No rule restricts it." : "No rule allows it.";
  return [h("p", {}, `The rule in line ${line} ${isAllowed ? "allows" : "denies"} it.`), h("pre", {}, rule)];
}

/**
 * What the owner of a thing has to do with a decision.
 * @param {string | null} clause
 */
export function ownerRule(clause) {
  return clause !== null && h("p", {}, `${clause.startsWith("line ") ? "The rule in" : "Note that"} ${clause}.`);
}

/**
 * A trace runs only on demand, because a cluster has few of them.
 * @param {AbortSignal} lifetime
 * @param {string} device
 */
function trace(lifetime, device) {
  /** @type {AbortController | undefined} */
  let running;
  const [status, alert] = [h("span"), h("div", { hidden: true })];
  const list = h(
    "div",
    { class: "stack" },
    muted("Start it, and have the message sent again. No step shows its content."),
  );

  function start() {
    /** @type {Schema<"DeviceTraceStep">[]} */
    let steps = [];
    let [dropped, silent] = [0, 0];
    const stream = streamState();
    const draw = batched(() =>
      update(
        list,
        steps.length === 0
          ? muted("Waiting for a message from or to the device.")
          : table(
              "Steps",
              steps,
              [
                [
                  "Time",
                  ({ at }) =>
                    h(
                      "time",
                      { datetime: at },
                      clock(at),
                      muted(`.${String(new Date(at).getMilliseconds()).padStart(3, "0")}`),
                    ),
                ],
                ["Step", ({ step }) => step],
                ["Message", ({ message }) => code(message)],
                ["Shard", ({ shard }) => shard, "number wide"],
              ],
              { tall: true },
            ),
        dropped > 0 && notice("info", "", `${counted(dropped, "step")} came too fast to be shown.`),
        silent > 0 &&
          notice("warn", "", `The steps of ${counted(silent, "shard")} are missing, for lack of an answer.`),
      ),
    );
    running = new AbortController();
    follow(
      AbortSignal.any([lifetime, running.signal]),
      "GET /devices/trace",
      { params: { device } },
      (news) => {
        steps = [...news.steps.reverse(), ...steps].slice(0, STEPS_MAX);
        [dropped, silent] = [dropped + news.dropped, news.silent_shards.length];
        draw();
      },
      (problem) => {
        stream.report(problem);
        alert.hidden = !problem;
      },
    );
    show(status, stream.badge);
    show(alert, stream.alert);
  }

  function stop() {
    running?.abort();
    running = undefined;
    alert.hidden = true;
    show(status);
  }

  const toggle = button("Start the trace", () => {
    (running ? stop : start)();
    toggle.textContent = running ? "Stop the trace" : "Start the trace";
  });
  return card(
    {
      title: "Live trace",
      about: "Each step of its messages through the cluster, the newest first",
      actions: [status, toggle],
    },
    alert,
    list,
  );
}
