// The cluster: its nodes and shards as a picture and as tables, and the actions that move them.

import { call } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { count, counted, sentence } from "../lib/format.js";
import { may } from "../lib/session.js";
import { ask } from "../ui/dialog.js";
import { field } from "../ui/form.js";
import { badge, button, card, code, head, muted, notice, state } from "../ui/parts.js";
import { table } from "../ui/table.js";
import { condition, nameOf, topology } from "../ui/topology.js";
import { view } from "../ui/view.js";

/** @import { Content } from "../lib/dom.js" */
/** @import { Visit } from "../lib/router.js" */
/** @import { Schema } from "../types.js" */
/** @import { Member } from "../ui/topology.js" */

/** @param {Visit} visit */
export function cluster({ signal }) {
  const shown = view(signal, 1000, (signal) => call("GET /cluster", { signal }), parts);
  return [
    head(
      "Cluster",
      "Nodes, shards and leaders, as this node sees them.",
      may("administrator") && [button("Split shards", split), button("Rebalance", rebalance)],
    ),
    shown.element,
  ];
}

/** @param {Schema<"Cluster">} status */
function parts(status) {
  const { shards, nodes: all = [] } = status;
  if (!status.member) return notice("warn", "This node belongs to no cluster yet", sentence(status.waits_for ?? ""));
  const nodes = all.toSorted((one, other) => one.address.localeCompare(other.address, "en", { numeric: true }));
  const members = nodes.filter(({ state }) => state === "active" || state === "draining");
  const names = new Map(nodes.map((member) => [member.node, nameOf(member)]));
  const named = (/** @type {string} */ id) => names.get(id) ?? id;
  return [
    h("div", { role: "status" }, health(status, members), status.sharding && splitting(status.sharding)),
    status.warnings.map((warning) => notice("info", "Too much depends on one machine", sentence(warning))),
    card(
      {
        title: status.name || "Nodes and shards",
        about: `${counted(shards.length - 1, "shard")} and the metadata group (M) · feature level ${status.feature_level}`,
      },
      topology(members, shards),
    ),
    card(
      { title: "Nodes" },
      table("Nodes", nodes, [
        [
          "Node",
          (member) => [
            h("p", {}, nameOf(member), " ", member.node === status.node && badge("this node", "info")),
            muted(code(member.node)),
          ],
        ],
        ["State", (member) => state(...condition(member))],
        ["Roles", ({ roles, zone }) => [roles.join(", "), zone && muted(` in ${zone}`)], "wide"],
        ["Machine", ({ machine }) => machine, "wide"],
        ["Version", ({ version }) => version, "wide"],
        ["Leads", ({ leaderships, replicas }) => replicas > 0 && `${leaderships} of ${replicas}`, "number wide"],
        ["Connections", ({ streams }) => count(streams), "number wide"],
        may("administrator") &&
          members.length > 1 && ["Actions", (member) => members.includes(member) && actions(member), "actions"],
      ]),
    ),
    card(
      { title: "Shards" },
      table(
        "Shards",
        shards,
        [
          ["Shard", ({ shard }) => shard],
          ["Leader", ({ leader }) => (leader ? named(leader) : state("None", "bad"))],
          ["Voters", ({ voters }) => voters.map(named).sort().join(", "), "wide"],
          ["Catching up", ({ learners }) => learners.map(named).join(", "), "wide"],
          ["Term", ({ term }) => term, "number"],
        ],
        { tall: true },
      ),
    ),
  ];
}

/**
 * @param {Schema<"Cluster">} status
 * @param {Member[]} members
 */
function health({ problems, without_leader: stopped = [], to_do: toDo }, members) {
  const moves =
    toDo &&
    [
      toDo.replicas_to_come > 0 && `${counted(toDo.replicas_to_come, "replica")} to add`,
      toDo.replicas_to_go > 0 && `${counted(toDo.replicas_to_go, "replica")} to remove`,
      toDo.leaders_to_change > 0 && `${counted(toDo.leaders_to_change, "leader")} to change`,
      toDo.nodes_to_join > 0 && `${counted(toDo.nodes_to_join, "node")} to join`,
    ]
      .filter(Boolean)
      .join(", ");
  const details = [
    problems.map((problem) => h("p", {}, sentence(problem))),
    moves && h("p", { class: "muted" }, `Still to do: ${moves}.`),
  ];
  if (stopped.length > 0) return notice("bad", `No leader in ${counted(stopped.length, "shard")}`, details);
  if (problems.length > 0 || members.some(({ alive }) => !alive))
    return notice("warn", "Every shard has a leader, and something needs attention", details);
  return notice("good", "Every node answers, and every shard has a leader", details);
}

/** A split that is under way, or advised. @param {Schema<"ShardCount">} sharding */
function splitting({ split, advice }) {
  if (!split) return advice && notice("info", "More shards would spread the load", sentence(advice));
  return notice(
    "info",
    `Split of ${counted(split.from, "shard")} into ${split.to}: ${split.stage}`,
    split.waits_for && h("p", {}, `It waits for ${split.waits_for}.`),
    split.attempts_given_up > 0 &&
      h("p", { class: "muted" }, `${counted(split.attempts_given_up, "attempt")} given up.`),
    may("administrator") && ["preparing", "attempting"].includes(split.stage) && button("Give up", cancelSplit),
  );
}

/**
 * @param {Member} member
 * @returns {Content}
 */
function actions(member) {
  const { node, state, alive } = member;
  const [params, name] = [{ node }, nameOf(member)];
  const drain = () =>
    ask({
      title: `Drain ${name}?`,
      about: "It gives its shards and devices to the other nodes, and leaves the cluster. It may come back later.",
      verb: "Drain",
      destructive: true,
      run: () =>
        call("PUT /cluster/nodes/{node}/drain", { params }).then(
          ({ notice }) => `${name} is being drained. ${notice ? sentence(notice) : ""}`,
        ),
    });
  const keep = () =>
    ask({
      title: `Keep ${name}?`,
      about: "Its drain ends, and it stays a member.",
      verb: "Keep",
      run: () => call("DELETE /cluster/nodes/{node}/drain", { params }).then(() => `${name} stays.`),
    });
  const evict = () =>
    ask({
      title: `Evict ${name}?`,
      about:
        "This is for a node that is gone for good. It may never come back with its data, and other nodes get its replicas.",
      fields: field("Even if shards stop for it, or lose data", "force", { type: "checkbox" }),
      verb: "Evict",
      destructive: true,
      run: ({ force }) =>
        call("POST /cluster/nodes/{node}/evict", { params, body: { force: Boolean(force) } }).then(
          () => `${name} is evicted.`,
        ),
    });
  return [
    state === "draining" ? button("Keep", keep, { of: name }) : alive && button("Drain", drain, { of: name }),
    button("Evict", evict, { kind: "danger", of: name }),
  ];
}

function split() {
  ask({
    title: "Split the shards?",
    about: "More shards let more cores lead. Devices stay connected, and wait for a moment. There is no way back.",
    fields: field("Shards", "shards", {
      type: "number",
      required: true,
      hint: "The present number, doubled once or several times.",
    }),
    verb: "Split",
    run: ({ shards }) =>
      call("PUT /cluster/split", { body: { shards: Number(shards) } }).then((sharding) =>
        sharding.split ? "The split has begun." : `The cluster has ${counted(sharding.shards, "shard")} already.`,
      ),
  });
}

function cancelSplit() {
  ask({
    title: "Give the split up?",
    about: "The shards stay as they are.",
    verb: "Give up",
    run: () => call("DELETE /cluster/split").then(() => "The split is being cancelled."),
  });
}

function rebalance() {
  ask({
    title: "Rebalance the cluster?",
    about: "Replicas and leaders move until every core has its share. Devices stay connected.",
    verb: "Rebalance",
    run: () => call("POST /cluster/rebalance").then(() => "Rebalancing has begun."),
  });
}
