//! The counters below `$SYS/broker`, under the names of mosquitto(8). Each has a figure of the subscriber's domain.
//!
//! They are no topics: the subscriber's shard makes the messages from the domain's totals, and sends them with QoS 0.

use std::collections::{BTreeMap, VecDeque};
use std::sync::LazyLock;
use std::time::Duration;

use super::delivering::{Recipient, merged};
use super::{Client, Sessions, TICK_MAX};
use crate::MqttService;
use heronry_broker_engine::engine::Io;
use heronry_broker_engine::engine::rights::{Content, Facts, ReadPermit, may_read};
use heronry_broker_engine::link::mqtt::{Message, Notice, Options, SECOND};
use heronry_broker_engine::policy::{Label, Subject};
use heronry_broker_engine::quotas::{Figure, LOAD_MINUTES, Totals, domain_of_client};
use heronry_broker_engine::topic_index::unqualified;
use heronry_mqtt::topic;

/// What a counter shows.
#[derive(Clone, Copy)]
enum Source {
    Version,
    Uptime,
    Figure(Figure),
    Sessions,
    ConnectionsMax,
    /// The growth of a figure in a minute, averaged over this one of [`LOAD_MINUTES`].
    Load(Figure, usize),
}

/// All counters by their topics.
static COUNTERS: LazyLock<Vec<(String, Source)>> = LazyLock::new(|| {
    let plain = [
        ("version", Source::Version),
        ("uptime", Source::Uptime),
        ("clients/connected", Source::Figure(Figure::Connections)),
        ("clients/active", Source::Figure(Figure::Connections)),
        ("clients/disconnected", Source::Figure(Figure::AbsentSessions)),
        ("clients/inactive", Source::Figure(Figure::AbsentSessions)),
        ("clients/total", Source::Sessions),
        ("clients/maximum", Source::ConnectionsMax),
        ("messages/received", Source::Figure(Figure::PacketsReceived)),
        ("messages/sent", Source::Figure(Figure::PacketsSent)),
        ("messages/stored", Source::Figure(Figure::StoredMessages)),
        ("store/messages/count", Source::Figure(Figure::StoredMessages)),
        ("store/messages/bytes", Source::Figure(Figure::StoredBytes)),
        ("publish/messages/received", Source::Figure(Figure::MessagesReceived)),
        ("publish/messages/sent", Source::Figure(Figure::MessagesSent)),
        ("publish/messages/dropped", Source::Figure(Figure::MessagesDropped)),
        ("bytes/received", Source::Figure(Figure::BytesReceived)),
        ("bytes/sent", Source::Figure(Figure::BytesSent)),
        ("subscriptions/count", Source::Figure(Figure::Subscriptions)),
        ("retained messages/count", Source::Figure(Figure::RetainedValues)),
    ];
    let loads = [
        ("messages/received", Figure::PacketsReceived),
        ("messages/sent", Figure::PacketsSent),
        ("publish/received", Figure::MessagesReceived),
        ("publish/sent", Figure::MessagesSent),
        ("publish/dropped", Figure::MessagesDropped),
        ("bytes/received", Figure::BytesReceived),
        ("bytes/sent", Figure::BytesSent),
    ];
    let mut counters = Vec::from(plain.map(|(name, source)| (format!("$SYS/broker/{name}"), source)));
    for (name, figure) in loads {
        for (period, minutes) in LOAD_MINUTES.iter().enumerate() {
            counters.push((
                format!("$SYS/broker/load/{name}/{minutes}min"),
                Source::Load(figure, period),
            ));
        }
    }
    counters
});

/// The connected clients that have subscribed below `$SYS`.
#[derive(Debug, Default)]
pub(super) struct Watchers {
    /// The values that each has been sent, in the order of [`COUNTERS`].
    sent: BTreeMap<Box<str>, Vec<Option<u64>>>,
    /// Each of them once, with the time of its last turn; `None` until a tick has seen it.
    turns: VecDeque<(Option<Duration>, Box<str>)>,
}

impl Sessions {
    /// Has a client get the changes of counters, for as long as it has a connection and a subscription below `$SYS`.
    pub(super) fn watch_counters(&mut self, name: &str) {
        if !self.watchers.sent.contains_key(name) {
            self.watchers.sent.insert(name.into(), Vec::new());
            self.watchers.turns.push_front((None, name.into()));
        }
    }
}

impl MqttService<'_> {
    /// Sends the current values, as retained ones, for the new subscription with this key in the index.
    pub(crate) fn send_retained_counters(&mut self, key: &str, io: &Io<'_>) {
        if let Some(options) = self.options_at(key, io)
            && let Some((filter, name)) = key.split_once('\0')
        {
            let options = Options {
                retain_as_published: true,
                ..options
            };
            self.send_counters(name, &[(unqualified(filter).to_owned(), options)], true, io);
        }
    }

    /// Has a client that returns to its session get the counters again. Its rows are read only if its domain has a watcher.
    pub(super) fn watch_counters_again(&mut self, name: &str, io: &Io<'_>) {
        if self.client_is(name, io, |client| client.subscriptions > 0)
            && let Some(start) = super::qualified(self.engine.config(), name, "$SYS")
            && self
                .first_filter_from(&start, io)
                .is_some_and(|first| first.starts_with(&start))
            && !self.subscriptions_of_client(name, "$SYS", io).is_empty()
        {
            self.mqtt.sessions.watch_counters(name);
        }
    }

    /// Sends what has changed to the clients whose interval is over.
    pub(crate) fn tick_counters(&mut self, io: &Io<'_>) {
        let (interval, now) = (self.engine.config().sys_interval, io.elapsed);
        let is_due = |(last, _): &mut (Option<Duration>, Box<str>)| {
            last.is_none_or(|last| now.saturating_sub(last) >= interval.max(Duration::from_secs(1)))
        };
        for _ in 0..TICK_MAX / 4 {
            let Some((last, name)) = self.mqtt.sessions.watchers.turns.pop_front_if(is_due) else {
                return;
            };
            let subscriptions = self.subscriptions_of_client(&name, "$SYS", io).into_iter();
            let subscriptions: Vec<_> = subscriptions.map(|(filter, row)| (filter, row.options)).collect();
            if subscriptions.is_empty() || !self.client_is(&name, io, Client::has_connection) {
                self.mqtt.sessions.watchers.sent.remove(&name);
                continue;
            }
            if last.is_some() {
                self.send_counters(&name, &subscriptions, false, io);
            }
            self.mqtt.sessions.watchers.turns.push_back((Some(now), name));
        }
    }

    fn send_counters(&mut self, name: &str, filters: &[(String, Options)], also_unchanged: bool, io: &Io<'_>) {
        let config = self.engine.config();
        let is_on =
            !config.sys_interval.is_zero() && self.engine.feature_level() >= heronry_broker_engine::levels::TENANTS;
        let totals = domain_of_client(name).and_then(|domain| self.engine.meter().totals(domain));
        let Some((totals, sent)) = totals
            .zip(self.mqtt.sessions.watchers.sent.get_mut(name))
            .filter(|_| is_on)
        else {
            return;
        };
        let mut sent = std::mem::take(sent);
        self.mqtt.sessions.wake(self.engine, name, io);
        if self.mqtt.sessions.connected_if_awake(name).is_none() {
            // Its next connection gets all values.
            return;
        }
        sent.resize(COUNTERS.len(), None);
        let (version, uptime) = (config.version, io.now.0.saturating_sub(config.started.0) / SECOND);
        for ((topic, source), sent) in COUNTERS.iter().zip(&mut sent) {
            let value = source.value(&totals, uptime);
            let matching = filters.iter().filter(|(filter, _)| topic::matches(filter, topic));
            let recipient = merged(matching.map(|(_, options)| (name, *options))).pop();
            if let Some((_, recipient)) = recipient
                && (also_unchanged || *sent != Some(value))
                && let message = self.counter_message(name, topic, source.text(value, version))
                && let Some(permit) = self.may_read_counter(name, &message)
            {
                *sent = Some(value);
                self.send_counter(&permit, &recipient);
            }
        }
        self.mqtt.sessions.watchers.sent.insert(name.into(), sent);
    }

    fn counter_message(&self, name: &str, topic: &str, text: String) -> Message {
        let message = Message {
            topic: topic.to_owned(),
            payload: text.into(),
            retain: true,
            ..Message::default()
        };
        self.engine
            .config()
            .with_default_label(Subject::at(name, None).domain(), message)
    }

    fn send_counter(&mut self, permit: &ReadPermit<'_, &Message>, recipient: &Recipient) {
        let (name, message) = (permit.account(), *permit.object());
        if let Some(client) = self.mqtt.sessions.connected_if_awake(name) {
            self.engine
                .defer(client.notice(Notice::Deliver(recipient.gets(message).into_delivery(permit))));
        }
    }

    /// Where a domain has rules, they decide. Elsewhere only administrators read counters.
    fn may_read_counter<'n>(&self, name: &'n str, message: &'n Message) -> Option<ReadPermit<'n, &'n Message>> {
        let config = self.engine.config();
        let qualified = super::qualified(config, name, &message.topic).unwrap_or_default();
        let label = Label::of_message(message, name, config);
        let content = Content::counter(&qualified, label.as_ref());
        may_read(
            &Facts::without_rows(config),
            &self.mqtt.sessions.clients.if_awake(name)?.party(name),
            message,
            &content,
        )
        .ok()
    }
}

impl Source {
    fn value(self, totals: &Totals, uptime_seconds: u64) -> u64 {
        match self {
            Self::Version => 0,
            Self::Uptime => uptime_seconds,
            Self::Figure(figure) => totals.get(figure),
            Self::Sessions => totals.get(Figure::Connections) + totals.get(Figure::AbsentSessions),
            Self::ConnectionsMax => totals.connections_max(),
            Self::Load(figure, period) => totals.load(figure, period),
        }
    }

    fn text(self, value: u64, version: &str) -> String {
        match self {
            Self::Version => format!("heronry version {version}"),
            Self::Uptime => format!("{value} seconds"),
            Self::Load(..) => format!("{}.{:02}", value / 100, value % 100),
            Self::Figure(_) | Self::Sessions | Self::ConnectionsMax => value.to_string(),
        }
    }
}
