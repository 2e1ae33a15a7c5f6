//! Access rules for MQTT clients (`docs/decisions/0035-access-rules.md`). A client's own shard asks them, with the
//! identity that it has in that moment: when it publishes or subscribes, and again for each message that it is sent.

use super::labels;
use super::payloads::Batch;
use super::publishing::{Target, target_of};
use super::queue::Open;
use super::{Client, Sessions, qualified};
use crate::engine::rights::Asked;
use crate::engine::{Config, Engine, Io, Transaction, owners, rules};
use crate::identity::{Identity, SessionIdentity};
use crate::link::mqtt::{Connect, Message, client_id};
use crate::mqtt::MqttService;
use crate::mqtt::rows::{Position, QueueRow};
use crate::policy::{Action, Attempt, Policy, Subject};
use crate::pubsub::topic::index::is_bridge_state;
use crate::pubsub::topic::peer::{Deliver, HandOn, PeerBody, Publication, Reply, Share, account_of};
use heronry_mqtt::Reason;

/// The answer to a publish that is acknowledged and dropped. MQTT 3.1.1 has no reason codes, so no client sees it.
pub(super) const IGNORED: Reason = Reason::NO_MATCHING_SUBSCRIBERS;

/// Asks about the client at a full JID.
pub(super) fn as_subject<T>(name: &str, identity: Option<&Identity>, ask: impl FnOnce(&Subject<'_>) -> T) -> T {
    let subject = Subject::at(name, identity);
    let id = subject.client.map(client_id);
    ask(&Subject {
        client: id.as_deref(),
        ..subject
    })
}

fn action_of(message: &Message) -> Action {
    if message.retain {
        Action::Retain
    } else {
        Action::Publish
    }
}

/// Whether a client keeps its connection when rules refuse this message: its domain's policy has
/// `denied_publish = "ignore"`, or it is the state that a bridge sends unasked, and that `#` does not match.
pub(super) fn ignores_denied(config: &Config, name: &str, message: &Message) -> bool {
    let policy = config.policies.of(Subject::at(name, None).domain());
    is_bridge_state(&message.topic) || policy.is_some_and(Policy::ignores_denied_publish)
}

impl Client {
    /// Whether rules or its label keep a message from it that was allowed when it was queued. Nothing is counted.
    pub(super) fn has_lost_right(&self, engine: &Engine, name: &str, row: &QueueRow, io: &Io<'_>) -> bool {
        let config = engine.config();
        let message = row.message.as_ref().filter(|_| config.policies.have_rules());
        let topic = message.and_then(|message| qualified(config, name, &message.topic));
        topic.is_some_and(|topic| self.is_denied(engine, name, &topic, io))
            || row
                .message
                .iter()
                .any(|message| self.lacks_clearance(engine, name, message))
    }

    /// The opposite of [`MqttService::may_read`], and nothing is counted.
    pub(super) fn is_denied(&self, engine: &Engine, name: &str, topic: &str, io: &Io<'_>) -> bool {
        let reading = Attempt::Topic(Action::Subscribe, topic);
        let is_denied = |subject: &Subject<'_>| !rules::verdict(engine, subject, reading, io).permits();
        engine.config().policies.have_rules() && as_subject(name, self.identity.as_deref(), is_denied)
    }

    /// Whether a rule without `thing:` lets it read a qualified topic. Nothing is counted.
    pub(super) fn reads_whoever_owns(&self, config: &Config, name: &str, topic: &str) -> bool {
        let permits = |subject: &Subject<'_>| config.verdict(subject, Action::Subscribe, topic).permits();
        as_subject(name, self.identity.as_deref(), permits)
    }
}

impl Sessions {
    /// Takes the retained values from before a thing's owner out of a page, unless the client may read them anyway.
    pub(super) fn hide_former_values(&self, config: &Config, name: &str, filter: &str, page: &mut Reply) {
        if !page.versions.iter().any(|version| version.is_former) {
            return;
        }
        let reads = |value: &Message| {
            let topic = [account_of(filter), "/", &value.topic].concat();
            let reads = |client: &Client| client.reads_whoever_owns(config, name, &topic);
            self.is(name, reads)
        };
        let values = std::mem::take(&mut page.retained).into_iter();
        let values = values.zip(std::mem::take(&mut page.versions));
        let shown = values.filter(|(value, version)| !version.is_former || reads(value));
        (page.retained, page.versions) = shown.unzip();
    }
}

impl MqttService<'_> {
    /// Whether rules let a client publish a message to its qualified topic.
    #[inline]
    pub(super) fn may_publish(&self, name: &str, topic: &str, message: &Message, io: &mut Io<'_>) -> bool {
        !self.engine.config().policies.have_rules()
            || self.permits(name, self.mqtt.sessions.client(name), action_of(message), topic, io)
    }

    /// Whether rules let a subscription to a qualified filter get anything.
    pub(super) fn may_subscribe(&self, name: &str, filter: &str, io: &mut Io<'_>) -> bool {
        let client = self.mqtt.sessions.clients.get(name);
        let permits = |subject: &Subject<'_>| rules::permits_filter(self.engine, subject, filter, io);
        as_subject(name, client.and_then(|client| client.identity.as_deref()), permits)
    }

    /// Whether a client may be given a message of a qualified topic. A refusal is counted. A session that has ended has
    /// no rights to check.
    #[inline]
    pub(super) fn may_read(&self, name: &str, topic: &str, io: &mut Io<'_>) -> bool {
        if !self.engine.config().policies.have_rules() {
            return true;
        }
        let client = self.mqtt.sessions.client(name);
        client.is_none() || self.permits(name, client, Action::Subscribe, topic, io)
    }

    /// As [`Self::may_read`]; the client needs the clearance, and the owner of a thing with a profile has to allow its
    /// publisher, too.
    #[inline]
    pub(super) fn may_get(&self, name: &str, deliver: &Deliver, io: &mut Io<'_>) -> bool {
        let (Publication { publisher, topic, .. }, sessions) = (&deliver.publication, &self.mqtt.sessions);
        // A message that is handed on names the former member, not its publisher.
        let publisher = (!deliver.is_for_members).then_some(publisher.as_str());
        let mut shares = deliver.members.iter().filter_map(|member| member.share.as_ref());
        let is_former = deliver.is_for_members && shares.any(|share| share.is_former);
        let needs_owner = |client: &Client| !client.reads_whoever_owns(self.engine.config(), name, topic);
        self.may_read(name, topic, io)
            // The messages of a publication have one label.
            && deliver.publication.messages.first().is_none_or(|message| labels::is_cleared(self, name, message, io))
            && !(is_former && sessions.is(name, needs_owner))
            && sessions.hears(self.engine, name, (publisher, topic), io)
    }

    fn permits(&self, name: &str, client: Option<&Client>, action: Action, topic: &str, io: &mut Io<'_>) -> bool {
        let (policies, plain) = (&self.engine.config().policies, SessionIdentity::default());
        let identity = client.map_or(&plain, |client| &client.identity);
        let mut ask = || {
            as_subject(name, identity.as_deref(), |subject| {
                self.engine.permits(subject, action, topic, io)
            })
        };
        // A dry run counts every attempt.
        if policies.have_trials() {
            return ask();
        }
        let asked = Asked {
            name,
            identity,
            action,
            topic,
            policies: policies.changes() + owners::changes(self.engine),
        };
        self.mqtt.sessions.verdicts.allow(&asked, ask)
    }

    /// The answer to a publish that rules or labels refuse for this reason. `is_strict`: an error would end the connection.
    pub(super) fn denied_publish(&self, name: &str, message: &Message, reason: Reason, is_strict: bool) -> Reason {
        match is_strict && ignores_denied(self.engine.config(), name, message) {
            true => IGNORED,
            false => reason,
        }
    }

    /// Refuses a connection whose will rules or labels would refuse now (§3.2.2.2), unless such a publish is ignored.
    /// `stored` is the identity of the account, if this is its shard.
    pub(super) fn admit_will(
        &self,
        name: &str,
        connect: &Connect,
        stored: Option<&Identity>,
        io: &mut Io<'_>,
    ) -> Result<(), Reason> {
        let (Some(will), config) = (&connect.will, self.engine.config()) else {
            return Ok(());
        };
        let Target::Topic(topic) = target_of(self.engine, name, will)? else {
            return Ok(());
        };
        let has_labels = config.policies.have_labels();
        if !(config.policies.have_rules() || has_labels) || ignores_denied(config, name, will) {
            return Ok(());
        }
        let account = match self.home_of(name) {
            Some(_) => self.mqtt.sessions.fleets.identity(account_of(name)),
            None => SessionIdentity::of(stored.cloned()),
        };
        let permits = |subject: &Subject<'_>| self.engine.permits(subject, action_of(will), &topic, io);
        let identity = account.with(connect.grant.as_deref());
        let is_allowed = as_subject(name, identity.as_deref(), permits)
            && (!has_labels || labels::may_publish(self.engine, (name, identity.as_deref()), &topic, will, io));
        is_allowed.then_some(()).ok_or(Reason::NOT_AUTHORIZED)
    }

    /// Has the topic choose another member of a group than this one, which may not read a publication with QoS 0.
    pub(super) fn decline_at_most_once(&mut self, name: &str, publication: &Publication, share: Share) {
        let to = self.engine.config().shard_of(&publication.topic);
        let publication = Publication {
            publisher: name.to_owned(),
            ..publication.clone()
        };
        let share = share.declined_by(name);
        self.engine
            .defer(PeerBody::HandOn(HandOn { publication, share }).to(to, 0));
    }

    /// As [`Self::decline_at_most_once`], durably. A message that is not of a group is dropped.
    pub(super) fn decline(&mut self, transaction: &mut Transaction, name: &str, row: QueueRow, io: &mut Io<'_>) {
        self.hand_on(transaction, name, declined(row, name), io);
    }

    /// Gives the deliveries in a client's memory rows if it has lost the right to one of the next. Only rows can be
    /// [withheld](Self::withhold).
    pub(super) fn check_rowless(&mut self, name: &str, io: &mut Io<'_>) {
        let config = self.engine.config();
        let has_lost_any = |client: &Client| {
            let next = |open: &Open| {
                let rowless = open.rowless.as_ref();
                rowless.is_some_and(|rowless| client.has_lost_right(self.engine, name, &rowless.row, io))
            };
            let queue = client.queue.as_deref();
            queue.is_some_and(|queue| queue.rowless.iter().take(queue.room(client.window)).any(next))
        };
        if (config.policies.have_rules() || config.policies.have_labels()) && self.mqtt.sessions.is(name, has_lost_any)
        {
            self.keep_in_rows([name], io);
        }
    }

    /// Takes rows out of a queue that its client may no longer read, and goes on sending when that is committed. Other
    /// members get those of a group. A row that is left without a message stands for a PUBREL.
    pub(super) fn withhold(&mut self, name: &str, rows: Vec<Withheld>, io: &mut Io<'_>) {
        let mut batch = Batch::new();
        for Withheld { position, row, is_open } in rows {
            let topic = row.message.as_ref().map_or("", |message| &message.topic);
            if let Some(topic) = qualified(self.engine.config(), name, topic) {
                // Only to count and trace it.
                let _ = self.may_read(name, &topic, io)
                    && row.message.iter().all(|it| labels::is_cleared(self, name, it, io));
            }
            let key = position.key(self.engine, name);
            match row.share {
                _ if is_open => batch.transaction.put(key, &QueueRow::default()),
                Some(_) => self.hand_on_row(&mut batch, name, position, declined(row, name), io),
                None => batch.transaction.delete(key),
            }
        }
        self.finish_batch(&mut batch, io);
        self.mqtt.sessions.hold_queue(name, self.engine, io);
    }
}

/// A row of a queue that its client may no longer read.
pub(super) struct Withheld {
    pub(super) position: Position,
    pub(super) row: QueueRow,
    /// It has QoS 2 and may have been sent, so its packet identifier has to be released (§4.3.3).
    pub(super) is_open: bool,
}

fn declined(mut row: QueueRow, name: &str) -> QueueRow {
    row.share = row.share.map(|share| share.declined_by(name));
    row
}
