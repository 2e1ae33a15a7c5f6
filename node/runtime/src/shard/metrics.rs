//! Shard metrics. What operators see of shards: one function for each event.

use std::time::Duration;

use heronry_broker::{
    link::Origin,
    shard::{Event, Loss, Migration, RefusalReason, Stats},
};
use heronry_node_telemetry::metrics::{KINDS, kind_index};
use heronry_storage::{Metric, often};
use heronry_xmpp::stanza::Stanza;
use metrics::{Counter, Histogram, counter, gauge, histogram};

/// Why sessions end.
const ENDS: &[&str] = &[
    "closed",
    "lost",
    "edge-lost",
    "not-resumed",
    "replaced",
    "displaced",
    "too-slow",
    "ended-by-admin",
    "ended-by-operator",
    "password-changed",
    "account-disabled",
    "account-removed",
    "frames-out-of-order",
];

/// Why acknowledged messages are lost.
const LOSSES: &[&str] = &{
    let (mut names, mut index) = ([""; Loss::ALL.len()], 0);
    while index < names.len() {
        names[index] = Loss::ALL[index].name();
        index += 1;
    }
    names
};

/// The metrics of shards.
pub const METRICS: &[Metric] = &[
    Metric::gauge("heronry_shard_replicas", "Shards that this node has a replica of").with(&[(
        "role",
        "`leader`, `catching-up` (leads, and waits for its edges), `follower`, `failed`",
    )]),
    Metric::counter("heronry_shard_runs_total", "Runs of messages that shards have evaluated"),
    Metric::counter("heronry_shard_messages_total", "Messages in them, of edges, other shards, the store and operators"),
    Metric::histogram("heronry_shard_run_seconds", "Time to evaluate a run, except routine ones on the threads of the edge"),
    Metric::counter("heronry_shard_proposals_total", "Entries that shards have proposed"),
    Metric::counter("heronry_shard_batches_proposed_total", "Batches in them"),
    Metric::counter("heronry_shard_proposals_held_total", "Entries that had to wait because the group had no room"),
    Metric::counter("heronry_shard_traffic_held_total", "Times traffic had to wait because proposals did not keep up"),
    Metric::counter("heronry_shard_stanzas_total", "Stanzas by what became of them").with(&[
        ("kind", "`message`, `presence`, `iq`"),
        (
            "outcome",
            "`delivered` (given to a device's edge), `from-store` (the same, later), `answered` (a reply to its sender), \
             `bounced` (an error to its sender), `forwarded` (given to another shard)",
        ),
    ])
    .each(&[&KINDS, &["delivered", "from-store", "answered", "bounced", "forwarded"]]),
    Metric::counter("heronry_shard_messages_stored_total", "Messages stored for accounts that were away"),
    Metric::counter("heronry_archive_messages_total", "Messages of archives")
        .with(&[("what", "`archived`, `retrieved` (given to a client as a result), `expired` (deleted for their age)")])
        .each(&[&["archived", "retrieved", "expired"]]),
    Metric::counter("heronry_stream_records_total", "Records of streams")
        .with(&[(
            "what",
            "`appended`, `left-out` (QoS 0, a will or an event for which a full stream had no room), `repeated` (sent \
             again by a device, and not appended again), `read` (by operators and sinks); \
             deleted as `expired` (`max_age`), `dropped` (`max_bytes`) or `consumed` (`max_bytes`, \
             after all consumers had them); `erased`",
        )])
        .each(&[&["appended", "left-out", "repeated", "read", "expired", "dropped", "consumed", "erased"]]),
    Metric::counter("heronry_consumed_records_total", "Records of consumers")
        .with(&[(
            "what",
            "`delivered` (to a member), `acknowledged`, `released`, `timed-out`, `withheld` (its member may not read it), `skipped` (and no other gets it), \
             `dead-letter` (given up, also by a sink)",
        )])
        .each(&[&["delivered", "acknowledged", "released", "timed-out", "withheld", "skipped", "dead-letter"]]),
    Metric::counter("heronry_push_notifications_total", "Push notifications for app servers")
        .with(&[(
            "what",
            "`sent`, `repeated`, `accepted` (by the app server), `failed` (after the last attempt), \
             `disabled` (refused or failed too often: the registration is removed)",
        )])
        .each(&[&["sent", "repeated", "accepted", "failed", "disabled"]]),
    Metric::counter("heronry_shard_stanzas_refused_total", "Stanzas and requests refused at a limit or by a rule")
        .with(&[("reason", "one for each limit, such as `session-queue-full`, `store-full`, `forwards-full`")])
    .each(&[RefusalReason::NAMES]),
    Metric::counter("heronry_messages_lost_total", "Acknowledged messages that did not reach a recipient")
        .with(&[("cause", "one for each row of the [table of losses](../promises/acknowledged.md#losses)")])
        .each(&[LOSSES]),
    Metric::counter("heronry_shard_sessions_ended_total", "Sessions that ended")
        .with(&[("reason", "a fixed list, such as `closed`, `not-resumed`, `replaced`, `too-slow`, `account-removed`")])
    .each(&[ENDS]),
    Metric::counter(
        "heronry_shard_accounts_by_owner_total",
        "What devices have done with their accounts (XEP-0077)",
    )
    .with(&[("what", "`registered`, `password-changed`, `removed`, `keys-added` (XEP-0480), `hash-replaced` (one of mosquitto), `token-made` (XEP-0484)")])
    .each(&[&["registered", "password-changed", "removed", "keys-added", "hash-replaced", "token-made"]]),
    Metric::counter("heronry_services_used_total", "Uses of the services of the domain")
        .with(&[("what", "`invitation` (made), `key-redeemed` (an account made with a key or an invitation), `multicast`, `external-services`")])
        .each(&[&["invitation", "key-redeemed", "multicast", "external-services"]]),
    Metric::histogram(
        "heronry_shard_takeover_seconds",
        "Time from the beginning of a shard's term until all its XMPP sessions are attached; the shard serves meanwhile",
    ),
    Metric::counter(
        "heronry_shard_slow_reports_total",
        "Times a shard told the others that it was slow and made progress; requests then wait beyond their time-outs",
    ),
    Metric::counter("heronry_shard_started_over_total", "Times a shard started over because a commit had failed, or messages were lost with a link"),
    Metric::counter(
        "heronry_shard_messages_fenced_total",
        "Messages of edges and other shards that were refused because they were of a former term",
    ),
    Metric::counter(
        "heronry_shard_lease_waits_total",
        "Times a leader looked at its inbox and let it wait because it had no lease",
    ),
    Metric::gauge("heronry_shard_sessions", "Sessions of the shards that this node leads").with(&[(
        "state",
        "`attached` (has a socket), `detached` (waits to be resumed)",
    )]),
    Metric::gauge("heronry_shard_session_copies", "Copies of XMPP sessions that this node holds for the leaders of shards"),
    Metric::gauge(
        "heronry_shard_sessions_uncopied",
        "Resumable XMPP sessions whose edge fails together with this node, their leader, and that have no copy at a third",
    ),
    Metric::gauge(
        "heronry_shard_migrations_unfinished",
        "Shards that this node leads and that have not finished converting the rows of an earlier version",
    )
    .with(&[("migration", "a fixed list, such as `subscriptions`")]),
    Metric::gauge("heronry_component_connections", "Connections of the components whose shards this node leads"),
    Metric::gauge("heronry_component_disconnected", "Those components that have no connection"),
    Metric::counter("heronry_component_stanzas_total", "Stanzas routed to and from components")
        .with(&[("direction", "`to`, `from`")])
        .each(&[&["to", "from"]]),
    Metric::gauge("heronry_shard_forwards", "Stanzas that wait for other shards"),
    Metric::histogram(
        "heronry_fanout_lag_seconds",
        "Time from the publish of a notification until all its subscribers in one shard have been given it",
    ),
    Metric::counter("heronry_pubsub_topics_removed_total", "Topics that have lost their values without a request")
        .with(&[("cause", "`evicted` (to make room for another node), `expired` (by a policy's `expire_after`)")])
        .each(&[&["evicted", "expired"]]),
    Metric::counter("heronry_mqtt_topic_leases_total", "Leases under which the shard of a publisher routes a topic's messages without asking")
        .with(&[("event", "`granted`, `recalled` (before a change), `waited-out` (a shard has not answered a recall, and commits or SUBACKs have waited for up to 3.5 s), `asked-for-filter` (the shard with the route of a device's wildcard was asked), `missed-for-filter` (a message went to all shards instead)")])
        .each(&[&["granted", "recalled", "waited-out", "asked-for-filter", "missed-for-filter"]]),
    Metric::counter("heronry_pubsub_payloads_invalid_total", "Published payloads that do not have the format of their topic, or do not fit its schema")
        .with(&[("outcome", "`refused`, `accepted` (the topic only counts them)")])
        .each(&[&["refused", "accepted"]]),
    Metric::counter("heronry_mqtt_sparkplug_births_total", "NBIRTH and DBIRTH messages that were copied below `$sparkplug/certificates/`"),
    Metric::gauge(
        "heronry_pubsub_nodes_needed_ratio",
        "Nodes that would not make room, as a part of `limits.pubsub.nodes_per_shard_max`, in the fullest shard that this node leads",
    ),
    Metric::counter("heronry_muc_events_total", "What has happened in rooms")
        .with(&[(
            "event",
            "`created`, `destroyed`, `entered`, `exited`, `expelled`, `message`, `private-message`, `invited`, `moderated`, `refused`",
        )])
        .each(&[&[
            "created", "destroyed", "entered", "exited", "expelled", "message", "private-message", "invited", "moderated", "refused",
        ]]),
    Metric::histogram(
        "heronry_muc_delivery_seconds",
        "Time from the arrival of a room's message or presence in a shard until all occupants there have been given it",
    ),
    Metric::gauge("heronry_fanout_notifications", "Notifications that not all their subscribers have been given"),
    Metric::gauge("heronry_fanout_behind_seconds", "How long the oldest of them has waited"),
    Metric::counter(
        "heronry_fanout_slow_subscribers_total",
        "Notifications that came when their subscriber's device had not taken the former ones",
    )
    .with(&[(
        "policy",
        "`heronry#slow_subscribers` of the pubsub node: `keep`, `newest`, `disconnect`",
    )])
    .each(&[&["keep", "newest", "disconnect"]]),
    Metric::gauge("heronry_mqtt_sessions_awake", "MQTT sessions in memory; `limits.mqtt.awake_sessions_max` bounds the idle ones"),
    Metric::counter("heronry_mqtt_session_cache_total", "MQTT sessions that have entered or left memory")
        .with(&[("event", "`woken` from disk, or `slept`")])
        .each(&[&["woken", "slept"]]),
    Metric::counter("heronry_shard_entities_activated_total", "Actors that were started for sessions, pubsub nodes, rooms and topics"),
    Metric::gauge("heronry_shard_entities_active", "Actors of such entities that are running"),
    Metric::gauge("heronry_shard_entities_bytes", "Memory of their audiences and backlogs, as an estimate"),
    Metric::gauge("heronry_shard_entities_mailbox_depth", "Requests to these actors that have no reply yet"),
    Metric::counter(
        "heronry_shard_entities_deferred_total",
        "Requests that had to wait because `limits.shard.entities_active_max` actors were busy",
    ),
    Metric::counter("heronry_shard_entities_passivated_total", "Actors of entities that were passivated")
        .with(&[("reason", "`idle`, or the bound on their `count` or their `bytes`")])
        .each(&[&["idle", "count", "bytes"]]),
    Metric::counter("heronry_shard_entities_restarted_total", "Actors of entities that failed and were started anew")
        .with(&[("kind", "`node` or `session`")])
        .each(&[&["node", "session"]]),
    Metric::counter("heronry_shard_slices_total", "Slices of large jobs, such as fan-outs, backlogs and scans")
        .with(&[("turn", "`taken`, or `missed` by one that has waited for 25 ms")])
        .each(&[&["taken", "missed"]]),
    Metric::counter("heronry_shard_loads_ahead_total", "Times that a follower has read the sessions of a shard whose leader was silent")
        .with(&[("outcome", "`used` after its election, or `dropped`")])
        .each(&[&["used", "dropped"]]),
    Metric::counter("heronry_shard_actors_failed_total", "Actors of shards that failed and were started anew"),
];

/// Stanzas by what became of them: counted too often for counters to be looked up by name.
pub(super) struct Outcomes {
    delivered: [Counter; 3],
    from_store: [Counter; 3],
    answered: [Counter; 3],
    bounced: [Counter; 3],
    forwarded: [Counter; 3],
}

impl Outcomes {
    pub(super) fn new() -> Self {
        let of =
            |outcome| KINDS.map(|kind| counter!("heronry_shard_stanzas_total", "kind" => kind, "outcome" => outcome));
        Self {
            delivered: of("delivered"),
            from_store: of("from-store"),
            answered: of("answered"),
            bounced: of("bounced"),
            forwarded: of("forwarded"),
        }
    }

    /// A stanza is on its way to a device.
    pub(super) fn delivered(&self, origin: Origin, stanza: &Stanza) {
        let counters = match origin {
            Origin::Answer { .. } if stanza.kind.is_error() => &self.bounced,
            Origin::Answer { .. } => &self.answered,
            Origin::Stored { .. } | Origin::Notification(_) => &self.from_store,
            _ => &self.delivered,
        };
        counters[kind_index(stanza.kind)].increment(1);
    }

    /// A notification is on its way to so many devices.
    pub(super) fn notified(&self, devices: usize) {
        self.delivered[0].increment(devices as u64);
    }

    /// A stanza is on its way to another shard.
    pub(super) fn forwarded(&self, stanza: &Stanza) {
        self.forwarded[kind_index(stanza.kind)].increment(1);
    }
}

/// So many shards of this node are in each role.
pub fn replicas(roles: [(&'static str, usize); 4]) {
    for (role, shards) in roles {
        gauge!("heronry_shard_replicas", "role" => role).set(shards as f64);
    }
}

/// Runs of messages: counted too often for counters to be looked up by name.
pub(super) struct Runs {
    runs: Counter,
    messages: Counter,
    seconds: Histogram,
}

impl Runs {
    pub(super) fn new() -> Self {
        Self {
            runs: counter!("heronry_shard_runs_total"),
            messages: counter!("heronry_shard_messages_total"),
            seconds: histogram!("heronry_shard_run_seconds"),
        }
    }

    /// A run has been evaluated inline. To time it would cost as much as the run.
    pub(super) fn evaluated_inline(&self, messages: usize) {
        self.runs.increment(1);
        self.messages.increment(messages as u64);
    }

    /// A run of messages has been evaluated.
    pub(super) fn evaluated(&self, messages: usize, took: Duration) {
        self.runs.increment(1);
        self.messages.increment(messages as u64);
        self.seconds.record(took.as_secs_f64());
    }
}

/// An entry of this many batches has been proposed.
pub(super) fn proposed(batches: usize) {
    often!(counter "heronry_shard_proposals_total", 1);
    often!(counter "heronry_shard_batches_proposed_total", batches);
}

/// The group had no room for an entry; it waits.
pub(super) fn proposals_held() {
    counter!("heronry_shard_proposals_held_total").increment(1);
}

/// Traffic waits because proposals do not keep up.
pub(super) fn traffic_held() {
    counter!("heronry_shard_traffic_held_total").increment(1);
}

/// A leader has no lease.
pub(super) fn unleased() {
    counter!("heronry_shard_lease_waits_total").increment(1);
}

/// Something that `xmpp` counts.
pub(super) fn event(event: Event) {
    match event {
        Event::Refused(reason) => counter!("heronry_shard_stanzas_refused_total", "reason" => reason).increment(1),
        Event::Lost(loss, messages) => {
            counter!("heronry_messages_lost_total", "cause" => loss.name()).increment(messages);
        }
        Event::FederationBounce(condition) => crate::edge::federation::metrics::bounced(condition),
        Event::Component(direction) => {
            counter!("heronry_component_stanzas_total", "direction" => direction).increment(1);
        }
        Event::SessionEnded(reason) => counter!("heronry_shard_sessions_ended_total", "reason" => reason).increment(1),
        Event::Account(what) => counter!("heronry_shard_accounts_by_owner_total", "what" => what).increment(1),
        Event::Service(what) => counter!("heronry_services_used_total", "what" => what).increment(1),
        Event::Stored => counter!("heronry_shard_messages_stored_total").increment(1),
        Event::Archive(what, messages) => {
            counter!("heronry_archive_messages_total", "what" => what).increment(messages);
        }
        Event::Stream(what, records) => counter!("heronry_stream_records_total", "what" => what).increment(records),
        Event::Consumer(what, records) => counter!("heronry_consumed_records_total", "what" => what).increment(records),
        Event::Push(what) => counter!("heronry_push_notifications_total", "what" => what).increment(1),
        Event::Things(activity) => super::things_metrics::count(activity),
        Event::Identity(status) => super::trust_metrics::count_identity(status),
        Event::Contract(status) => super::trust_metrics::count_contract(status),
        Event::ContractUse(result) => super::trust_metrics::count_use(result),
        Event::Fenced => counter!("heronry_shard_messages_fenced_total").increment(1),
        Event::Notified(lag) => histogram!("heronry_fanout_lag_seconds").record(lag.as_secs_f64()),
        Event::TopicRemoved(cause) => counter!("heronry_pubsub_topics_removed_total", "cause" => cause).increment(1),
        Event::Lease(event) => counter!("heronry_mqtt_topic_leases_total", "event" => event).increment(1),
        Event::InvalidPayload(outcome) => {
            counter!("heronry_pubsub_payloads_invalid_total", "outcome" => outcome).increment(1);
        }
        Event::SparkplugBirth => counter!("heronry_mqtt_sparkplug_births_total").increment(1),
        Event::Room(event) => counter!("heronry_muc_events_total", "event" => event).increment(1),
        Event::RoomDelivered(lag) => histogram!("heronry_muc_delivery_seconds").record(lag.as_secs_f64()),
        Event::SlowSubscriber(policy) => {
            counter!("heronry_fanout_slow_subscribers_total", "policy" => policy).increment(1);
        }
        Event::Sleep(event, sessions) => {
            counter!("heronry_mqtt_session_cache_total", "event" => event).increment(sessions);
        }
        Event::Deferred => counter!("heronry_shard_entities_deferred_total").increment(1),
        Event::Passivated(reason) => {
            counter!("heronry_shard_entities_passivated_total", "reason" => reason).increment(1);
        }
        Event::TakenOver(time) => histogram!("heronry_shard_takeover_seconds").record(time.as_secs_f64()),
        Event::Slow => counter!("heronry_shard_slow_reports_total").increment(1),
        Event::StartedOver => counter!("heronry_shard_started_over_total").increment(1),
    }
}

/// How many sessions all shards of this node have, and what waits.
pub(super) fn sums(sums: &Stats) {
    gauge!("heronry_shard_sessions", "state" => "attached").set(sums.attached as f64);
    gauge!("heronry_shard_sessions", "state" => "detached").set(sums.detached as f64);
    gauge!("heronry_mqtt_sessions_awake").set(sums.awake_clients as f64);
    gauge!("heronry_shard_session_copies").set(sums.copies as f64);
    gauge!("heronry_shard_sessions_uncopied").set(sums.uncopied as f64);
    for (migration, shards) in Migration::ALL.iter().zip(sums.unmigrated) {
        gauge!("heronry_shard_migrations_unfinished", "migration" => migration.name()).set(shards as f64);
    }
    gauge!("heronry_component_connections").set(sums.component_connections as f64);
    gauge!("heronry_component_disconnected").set(sums.components_disconnected as f64);
    gauge!("heronry_shard_forwards").set(sums.forwards as f64);
    gauge!("heronry_shard_entities_bytes").set(sums.actor_bytes as f64);
    gauge!("heronry_shard_entities_mailbox_depth").set(sums.actor_requests as f64);
    gauge!("heronry_fanout_notifications").set(sums.notifications as f64);
    gauge!("heronry_fanout_behind_seconds").set(sums.behind.as_secs_f64());
    gauge!("heronry_pubsub_nodes_needed_ratio").set(sums.needed_nodes_permille as f64 / 1000.0);
}

/// An actor of an entity has been started.
pub(super) fn entity_activated() {
    counter!("heronry_shard_entities_activated_total").increment(1);
    gauge!("heronry_shard_entities_active").increment(1.0);
}

/// One of them has ended.
pub(super) fn entity_stopped() {
    gauge!("heronry_shard_entities_active").decrement(1.0);
}

/// One of them has panicked.
pub(super) fn entity_failed(kind: &'static str) {
    counter!("heronry_shard_entities_restarted_total", "kind" => kind).increment(1);
}

/// A shard's actor failed and was started anew.
pub(super) fn shard_failed() {
    counter!("heronry_shard_actors_failed_total").increment(1);
}

/// What a follower has loaded ahead is `used` or `dropped`.
pub(super) fn loaded_ahead(outcome: &'static str) {
    counter!("heronry_shard_loads_ahead_total", "outcome" => outcome).increment(1);
}
