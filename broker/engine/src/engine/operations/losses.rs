//! Losses: acknowledged messages that do not reach a recipient (`docs/promises/acknowledged.md`).
//!
//! Every loss goes through [`Engine::count_loss`], which counts it in a metric and for its session, and logs the first
//! of a series.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use prost::Message;

use crate::engine::account::chat_state;
use crate::engine::account::stored::{is_result, is_storable};
use crate::engine::{Engine, Event, Io, Output, Transaction};
use crate::tables::{Table, account_key};
use heronry_rows::{Key, Rows};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::sasl::is_anonymous;
use heronry_xmpp::stanza::Stanza;

/// Counts that wait for their rows. Full: further losses are in the metric only.
const UNWRITTEN_MAX: usize = 65_536;

/// Counts that are written in one tick.
const WRITTEN: usize = 128;

/// A session's losses of one cause are logged once in this time.
const LOG_PERIOD: Duration = Duration::from_secs(3600);

/// Lines of one shard in a period. Full: further sessions are logged in a later one.
const LOGGED_MAX: usize = 1024;

/// Why an acknowledged message is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Loss {
    /// The queue of an MQTT session is full.
    MqttQueueFull,
    /// A message has expired in that queue (MQTT 5 §3.3.2.3.3).
    MqttMessageExpired,
    /// A message is larger than its receiver takes (MQTT 5 §3.1.2.11.4).
    MqttTooLarge,
    /// A persistent MQTT session has expired with its queue.
    MqttSessionExpired,
    /// An MQTT session was ended with its queue, by its client or by an operator.
    MqttSessionEnded,
    /// The session of a member of a shared subscription is over, and no other member gets its queue.
    MqttSharedMember,
    /// A message matches more shared subscriptions than one effect can name.
    MqttSharedGroups,
    /// A topic has become a collection or a redirection while a message with QoS 2 was on its way there.
    MqttTopicReplaced,
    /// An account stores no more messages.
    StoreFull,
    /// An XMPP session has ended with a message that is not stored.
    SessionEnded,
    /// A newer notification has replaced one that waited for a slow subscriber.
    Superseded,
    /// An operator has dropped stored messages.
    Dropped,
    /// Another server has not taken a message.
    Federation,
    /// A component has not taken a message.
    Component,
    /// A gateway has given up a webhook or another callback.
    Callback,
    /// A topic had evicted values before a gateway's subscriber read them.
    ItemsEvicted,
    /// A topic has been removed with its history to make room for another node.
    TopicEvicted,
}

/// The leader's in-memory state of losses.
#[derive(Debug, Default)]
pub(crate) struct Losses {
    /// By the address of a session or an account.
    unwritten: BTreeMap<(Box<str>, Loss), u64>,
    /// The addresses and causes logged since `logged_since`.
    logged: BTreeSet<(Box<str>, Loss)>,
    logged_since: Duration,
}

/// [`Table::Losses`].
#[derive(Clone, PartialEq, Message)]
struct LossesRow {
    /// By [`Loss::name`].
    #[prost(btree_map = "string, uint64", tag = "1")]
    messages: BTreeMap<String, u64>,
}

impl Loss {
    /// All causes.
    pub const ALL: [Self; 17] = [
        Self::MqttQueueFull,
        Self::MqttMessageExpired,
        Self::MqttTooLarge,
        Self::MqttSessionExpired,
        Self::MqttSessionEnded,
        Self::MqttSharedMember,
        Self::MqttSharedGroups,
        Self::MqttTopicReplaced,
        Self::StoreFull,
        Self::SessionEnded,
        Self::Superseded,
        Self::Dropped,
        Self::Federation,
        Self::Component,
        Self::Callback,
        Self::ItemsEvicted,
        Self::TopicEvicted,
    ];

    /// Its name in metrics, logs and rows.
    pub const fn name(self) -> &'static str {
        match self {
            Self::MqttQueueFull => "mqtt-queue-full",
            Self::MqttMessageExpired => "mqtt-message-expired",
            Self::MqttTooLarge => "mqtt-too-large",
            Self::MqttSessionExpired => "mqtt-session-expired",
            Self::MqttSessionEnded => "mqtt-session-ended",
            Self::MqttSharedMember => "mqtt-shared-member",
            Self::MqttSharedGroups => "mqtt-shared-groups",
            Self::MqttTopicReplaced => "mqtt-topic-replaced",
            Self::StoreFull => "store-full",
            Self::SessionEnded => "session-ended",
            Self::Superseded => "superseded",
            Self::Dropped => "dropped",
            Self::Federation => "federation",
            Self::Component => "component",
            Self::Callback => "callback",
            Self::ItemsEvicted => "items-evicted",
            Self::TopicEvicted => "topic-evicted",
        }
    }

    /// The key or setting that bounds what is kept.
    pub const fn bound(self) -> &'static str {
        match self {
            Self::MqttQueueFull => "limits.mqtt.queue_bytes_max",
            Self::MqttMessageExpired => "Message Expiry Interval",
            Self::MqttTooLarge => "Maximum Packet Size",
            Self::MqttSessionExpired => "limits.mqtt.session_expiry_max",
            Self::MqttSharedMember => "limits.mqtt.session_expiry_max, Session Expiry Interval",
            Self::MqttSessionEnded => {
                "a clean start, an operator, or the disconnect of a session that is not persistent"
            }
            Self::MqttSharedGroups => "96 KiB of members",
            Self::MqttTopicReplaced => "the owner of the topic",
            Self::StoreFull => "limits.shard.stored_messages_max, limits.shard.stored_bytes_max",
            Self::SessionEnded => "limits.shard.resume_timeout_max, limits.shard.session_queue_bytes_max",
            Self::Superseded => "heronry#slow_subscribers",
            Self::Dropped => "heronry messages --drop",
            Self::Federation => "limits.federation.queue_timeout, limits.federation.queue_bytes_max",
            Self::Component => "limits.component.queue_bytes_max",
            Self::Callback => "gateway.callbacks.retry_for",
            Self::ItemsEvicted => "pubsub#max_items, limits.gateway.queue_bytes_max",
            Self::TopicEvicted => "limits.pubsub.nodes_per_shard_max",
        }
    }

    /// Whether a session goes on after it. Other losses are counted for the account.
    const fn is_of_session(self) -> bool {
        matches!(
            self,
            Self::MqttQueueFull | Self::MqttMessageExpired | Self::MqttTooLarge
        )
    }
}

impl Engine {
    /// Counts the loss of acknowledged messages for or from this address.
    pub fn count_loss(&mut self, loss: Loss, address: &str, messages: u64, io: &mut Io<'_>) {
        self.count_loss_at((loss, loss.bound()), address, messages, io);
    }

    /// The same where the caller knows the bound better than [`Loss::bound`] does.
    pub fn count_loss_at(&mut self, (loss, bound): (Loss, &str), address: &str, messages: u64, io: &mut Io<'_>) {
        if messages == 0 {
            return;
        }
        io.out.push(Output::Count(Event::Lost(loss, messages)));
        // The store reports all that it refuses, also what was not acknowledged. An edge knows the topic and the size.
        if !matches!(loss, Loss::StoreFull | Loss::MqttTooLarge) {
            self.report_loss((loss, bound), address, messages, io);
        }
        self.trace_loss(loss, address, messages, io.now);
        let losses = &mut self.losses;
        if io.elapsed >= losses.logged_since + LOG_PERIOD {
            (losses.logged, losses.logged_since) = (BTreeSet::new(), io.elapsed);
        }
        if losses.logged.len() < LOGGED_MAX && losses.logged.insert((address.into(), loss)) {
            let (cause, jid) = (loss.name(), address);
            tracing::warn!(target: "loss", parent: None, cause, jid, messages, bound, "acknowledged messages are lost");
        }
        self.note_loss(loss, address, messages);
    }

    /// Adds lost messages to the count of their session or account alone.
    pub fn note_loss(&mut self, loss: Loss, address: &str, messages: u64) {
        let losses = &mut self.losses;
        let owner = if loss.is_of_session() {
            address
        } else {
            split(address).0
        };
        let key = (owner.into(), loss);
        if losses.unwritten.len() < UNWRITTEN_MAX || losses.unwritten.contains_key(&key) {
            *losses.unwritten.entry(key).or_default() += messages;
        }
    }

    /// Counts an accepted stanza that has found neither a session nor room in its account's store.
    pub fn count_lost_stanza(&mut self, account: &BareJid, stanza: &Stanza, io: &mut Io<'_>) {
        if !stanza.kind.is_message() || stanza.kind.is_error() || is_result(stanza) || chat_state::is_all(stanza) {
            return;
        }
        let loss = match is_storable(stanza) && !is_anonymous(account) {
            true => Loss::StoreFull,
            false => Loss::SessionEnded,
        };
        self.count_loss(loss, account.as_str(), 1, io);
    }

    /// Counts a stanza of a durable effect as a loss if it returns a message that waited for another domain.
    pub(crate) fn count_returned(&mut self, stanza: &Stanza, io: &mut Io<'_>) {
        if let (Some(from), Some(to)) = (&stanza.from, &stanza.to)
            && stanza.kind.is_message()
            && stanza.kind.is_error()
            && self.config.is_foreign(from)
        {
            let loss = match self.config.component(from.domain()) {
                Some(_) => Loss::Component,
                None => Loss::Federation,
            };
            self.count_loss(loss, to.as_str(), 1, io);
        }
    }

    /// The messages that an account or an MQTT session has lost, by the name of the cause.
    pub fn losses_of(&self, address: &str, io: &Io<'_>) -> BTreeMap<String, u64> {
        let mut messages = self.losses_row(address, io).unwrap_or_default().messages;
        for loss in Loss::ALL {
            if let Some(more) = self.losses.unwritten.get(&(address.into(), loss)) {
                *messages.entry(loss.name().to_owned()).or_default() += more;
            }
        }
        messages
    }

    /// Removes the counts of an MQTT session that has ended.
    pub fn forget_losses(&mut self, transaction: &mut Transaction, client: &str, io: &Io<'_>) {
        for loss in Loss::ALL.into_iter().filter(|loss| loss.is_of_session()) {
            self.losses.unwritten.remove(&(client.into(), loss));
        }
        if self.losses_row(client, io).is_some() {
            transaction.delete(key(client));
        }
    }

    /// Adds some counts to their rows. Returns those of addresses in other shards.
    pub(crate) fn write_losses(&mut self, io: &mut Io<'_>) -> Vec<(Box<str>, Loss, u64)> {
        let mut elsewhere = Vec::new();
        if self.losses.unwritten.is_empty() || self.feature_level < crate::levels::LOSSES {
            return elsewhere;
        }
        let mut rows: BTreeMap<Box<str>, LossesRow> = BTreeMap::new();
        for _ in 0..WRITTEN {
            let Some(((address, loss), messages)) = self.losses.unwritten.pop_first() else {
                break;
            };
            if self.config.shard_of(split(&address).0) != self.id {
                elsewhere.push((address, loss, messages));
            } else if BareJid::parse(split(&address).0).is_ok_and(|account| self.account_exists(&account, io)) {
                let row = rows
                    .entry(address)
                    .or_insert_with_key(|address| self.losses_row(address, io).unwrap_or_default());
                *row.messages.entry(loss.name().to_owned()).or_default() += messages;
            }
        }
        let mut transaction = Transaction::of_shard();
        for (address, row) in rows {
            transaction.put(key(&address), &row);
        }
        self.finish(transaction, io);
        elsewhere
    }

    fn losses_row(&self, address: &str, io: &Io<'_>) -> Option<LossesRow> {
        LossesRow::decode(self.overlay.over(io.rows).row(&key(address)).ok()??).ok()
    }
}

/// The account and the resource, which may be empty.
fn split(address: &str) -> (&str, &str) {
    address.split_once('/').unwrap_or((address, ""))
}

fn key(address: &str) -> Key {
    let (account, resource) = split(address);
    account_key(Table::Losses, account, resource.as_bytes())
}
