//! Rights of MQTT clients: the facts with which a client's own shard asks `engine::rights`. It does so with the identity that
//! the client has in that moment: when it publishes or subscribes, and again for each message that it is sent.

use super::commands::send_receipt;
use super::messages::sender_in;
use super::payloads::Batch;
use super::profiles::{former_commander, stored_publisher, unwanted_command};
use super::sequencer::{Target, target_of};
use super::{Client, Sessions, qualified};
use crate::MqttService;
use crate::rows::{Position, slot_of_client};
use heronry_broker_engine::engine::rights;
use heronry_broker_engine::engine::rights::{
    Accounts, Age, Asking, Audience, Content, Denial, Facts, Party, Passage, ReadCheck, ReadPermit, WritePermit,
};
use heronry_broker_engine::engine::{Config, Engine, Io, Transaction};
use heronry_broker_engine::identity::{Identity, SessionIdentity};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::mqtt::fleet::FleetRow;
use heronry_broker_engine::link::mqtt::peer::{
    Deliver, HandOn, PeerBody, Publication, Reply, Share, Version, account_of,
};
use heronry_broker_engine::link::mqtt::things::{Attempt, Commanded, Outcome};
use heronry_broker_engine::link::mqtt::{Connect, LABEL_DENIED, Message};
use heronry_broker_engine::policy::{Action, Label, Level, Owners, Policy, Subject};
use heronry_broker_engine::tables::mqtt::QueueRow;
use heronry_broker_engine::topic_index::{is_bridge_state, is_private};
use heronry_broker_pubsub::topic::rows::fleet_key;
use heronry_broker_pubsub::topic::screening::thing_named_by;
use heronry_broker_pubsub::topic::things::ShadowTopic;
use heronry_broker_things::why_withheld;
use heronry_mqtt::Reason;
use heronry_xmpp::jid::{self, BareJid, Jid};

/// The answer to a publish that is acknowledged and dropped. MQTT 3.1.1 has no reason codes, so no client sees it.
pub(super) const IGNORED: Reason = Reason::NO_MATCHING_SUBSCRIBERS;

/// Whether a client keeps its connection when rules refuse this message: its domain's policy has
/// `denied_publish = "ignore"`, or it is the state that a bridge sends unasked, and that `#` does not match.
pub(super) fn ignores_denied(config: &Config, name: &str, message: &Message) -> bool {
    let policy = config.policies.of(Subject::at(name, None).domain());
    is_bridge_state(&message.topic) || policy.is_some_and(Policy::ignores_denied_publish)
}

/// Whether a denial is one of the policy, and [ignored](ignores_denied).
fn is_ignored(config: &Config, name: &str, message: &Message, denial: &Denial) -> bool {
    matches!(denial, Denial::Rule(_) | Denial::Label(_)) && ignores_denied(config, name, message)
}

/// The reason code for a denial.
pub(super) const fn reason_for(denial: &Denial) -> Reason {
    match denial {
        Denial::Label(_) => LABEL_DENIED,
        _ => Reason::NOT_AUTHORIZED,
    }
}

/// A message on its way to a client.
#[derive(Clone, Copy)]
struct Offer<'a> {
    /// Qualified; `None` if it is private to the client's account, or no mechanism asks for it.
    topic: Option<&'a str>,
    /// The messages of a publication have one label.
    message: Option<&'a Message>,
    /// Empty for the things service; `None` for a retained value, or one that an older program has handed on.
    publisher: Option<&'a str>,
    audience: Audience<'a>,
    /// As in [`Content::mqtt_message`].
    standing: &'a [u32],
    age: Age<'a>,
    /// The address that has sent it as a 1:1 message.
    sender: Option<&'a Jid>,
    /// What the things service sets with it, if it has waited.
    commands: &'a [Commanded],
}

impl Client {
    /// The client as a party.
    #[inline]
    pub(super) fn party<'n>(&self, name: &'n str) -> Party<'n, '_> {
        Party::of_client(name, &self.identity)
    }

    /// Asks whether it may be given a publication.
    #[inline]
    pub(super) fn may_get<'n, 'd>(
        &self,
        engine: &Engine,
        (name, deliver): (&'n str, &'d Deliver),
        asking: Asking,
        io: &mut Io<'_>,
    ) -> Result<ReadPermit<'n, &'d Publication>, Denial> {
        let publication = &deliver.publication;
        let shares = deliver.members.iter().filter_map(|member| member.share.as_ref());
        let former = shares.filter(|share| deliver.is_for_members && share.is_former);
        let age = |share: &Share| age_of_former(&publication.topic, share.at, share.is_undated);
        let offer = Offer {
            topic: Some(&publication.topic),
            message: publication.messages.first(),
            publisher: deliver.publisher(),
            audience: Audience::Accounts(&deliver.readers),
            standing: &deliver.readers.standing,
            age: former
                .min_by_key(|share| (share.is_undated, share.at))
                .map_or(Age::Live, age),
            sender: None,
            commands: &[],
        };
        self.may_read(engine, (name, publication), &offer, asking, io)
    }

    /// Asks whether it may be given a delivery that has no publication: one that leaves a position in its queue, a retained
    /// value, a 1:1 message or an event.
    #[inline]
    pub(super) fn may_get_row<'n, O>(
        &self,
        engine: &Engine,
        (name, object): (&'n str, O),
        (row, position): (&QueueRow, Option<Position>),
        asking: Asking,
        io: &mut Io<'_>,
    ) -> Result<ReadPermit<'n, O>, Denial> {
        let (config, written) = (
            engine.config(),
            row.message.as_ref().map_or("", |message| &message.topic),
        );
        // A message of the things service has passed no node.
        let overtaken =
            position.filter(|it| engine.has_exclusion_since(it.seq) && row.publisher.as_deref() != Some(""));
        let is_named = overtaken.is_some()
            || row.is_by_office
            || row.is_by_rules
            || config.policies.have_rules()
            || config.policies.have_labels()
            || self.has_profile(engine, name, io);
        let topic = (is_named && !is_private(written))
            .then(|| qualified(config, name, written))
            .flatten();
        let sender = sender_in(written);
        let remaining = (overtaken.zip(topic.as_deref()))
            .and_then(|(position, topic)| remaining_readers(engine, name, (topic, position), io))
            .or_else(|| row.is_by_office.then(Accounts::administrators))
            .or_else(|| {
                let topic = topic
                    .as_deref()
                    .filter(|_| row.is_by_rules && !config.topics_are_open)?;
                Some(Accounts::by_rules().at_present(topic, config))
            });
        let offer = Offer {
            topic: topic.as_deref(),
            message: row.message.as_ref(),
            publisher: row.publisher.as_deref(),
            sender: sender.as_ref(),
            commands: &row.commands,
            standing: &row.standing,
            audience: match (&row.shadow_of, &remaining, &sender) {
                (Some(thing), ..) => Audience::Owner(owner_lets_read(engine, name, thing, io)),
                (_, Some(readers), _) => Audience::Remaining(readers),
                (.., Some(sender)) if position.is_some() => Audience::of_waiting_message(sender, config),
                _ => Audience::All,
            },
            // Its age was checked before it became a row.
            age: Age::Live,
        };
        self.may_read(engine, (name, object), &offer, asking, io)
    }

    #[inline]
    fn may_read<'n, O>(
        &self,
        engine: &Engine,
        (name, object): (&'n str, O),
        offer: &Offer<'_>,
        asking: Asking,
        io: &mut Io<'_>,
    ) -> Result<ReadPermit<'n, O>, Denial> {
        let label = offer
            .message
            .and_then(|message| Label::of_message(message, name, engine.config()));
        let command = offer.topic.filter(|_| self.has_profile(engine, name, io));
        let content = Content::mqtt_message(
            name,
            (offer.topic, offer.sender),
            (offer.audience, offer.standing),
            offer.age,
            label.as_ref(),
            command
                .and_then(|topic| unwanted_command(engine, name, (offer.publisher, topic), io))
                .or_else(|| former_commander(engine, name, offer.commands, io).map(Some)),
        );
        let may_block = offer.sender.is_some() && has_block_list(engine, name, io);
        let reader = self.party(name).blocking(may_block);
        let permit = engine.may_read(&reader, object, &content, asking, io)?;
        // A 1:1 message was counted when it arrived.
        if engine.has_dry_runs()
            && asking == Asking::First
            && let Some(message) = offer.message.filter(|it| !is_private(&it.topic))
        {
            count_label(engine, &reader, Passage::Reading(&message.topic), message);
        }
        Ok(permit)
    }
}

/// The age of a value that the shard of its qualified topic has not found to be of the thing's present owner.
const fn age_of_former(topic: &str, at: u64, is_undated: bool) -> Age<'_> {
    if is_undated {
        Age::Undated(topic, at)
    } else {
        Age::Former(topic)
    }
}

/// Those who may still get the message of a qualified topic at this position in a client's queue, if its node has said so.
fn remaining_readers(
    engine: &Engine,
    name: &str,
    (topic, position): (&str, Position),
    io: &Io<'_>,
) -> Option<Accounts> {
    let in_slot = |slot| engine.facts(io).remaining_readers((topic, ""), slot, position.seq);
    let fleet = || engine.row_or_log::<FleetRow>(&fleet_key(engine.own_slot(), account_of(name)), io);
    // A restore may have brought a hosted session into the slot of its account.
    in_slot(slot_of_client(engine, name)).or_else(|| in_slot(jid::slot(name)).filter(|_| fleet().is_some()))
}

/// What a client's right to a delivery depends on, as in [`QueueRow`]. It is asked about again when that leaves the queue.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Grounds {
    shadow_of: Option<String>,
    is_by_office: bool,
    is_by_rules: bool,
    standing: Vec<u32>,
}

impl Grounds {
    /// Those of the client with this name.
    #[inline]
    pub(super) fn of(engine: &Engine, name: &str, deliver: &Deliver, io: &Io<'_>) -> Self {
        Self {
            shadow_of: shadow_of(engine, name, deliver, io),
            standing: deliver.readers.standing.clone(),
            is_by_office: deliver.readers.needs_office(name),
            // A topic without a node is private to its publisher.
            is_by_rules: deliver.readers.needs_rules(name)
                && engine.feature_level() >= levels::EXCLUSIONS
                && (deliver.is_for_members || account_of(name) != account_of(&deliver.publication.publisher)),
        }
    }

    /// A row with these grounds.
    #[inline]
    pub(super) fn mark(&self, row: QueueRow) -> QueueRow {
        QueueRow {
            shadow_of: self.shadow_of.clone(),
            is_by_office: self.is_by_office,
            is_by_rules: self.is_by_rules,
            standing: self.standing.clone(),
            ..row
        }
    }
}

#[inline]
fn shadow_of(engine: &Engine, name: &str, deliver: &Deliver, io: &Io<'_>) -> Option<String> {
    let topic = deliver.readers.are_of_shadow.then_some(&deliver.publication.topic)?;
    let thing = thing_named_by(engine, topic).filter(|thing| thing.as_str() != account_of(name))?;
    (engine.shares_owners() && owner_lets_read(engine, name, thing.as_str(), io)).then(|| thing.to_string())
}

/// Whether this shard's copy of the owners lets the account of a client read a thing.
fn owner_lets_read(engine: &Engine, name: &str, thing: &str, io: &Io<'_>) -> bool {
    Owners::new(&engine.rows(io), engine.own_slot(), engine.config()).lets_read(account_of(name), thing)
}

/// Whether the account of a client is of this shard, and blocks any address.
fn has_block_list(engine: &Engine, name: &str, io: &Io<'_>) -> bool {
    BareJid::parse(account_of(name)).is_ok_and(|account| engine.has_block_list(&account, io))
}

/// Asks whether a client may publish a message to its qualified topic. A denial is recorded.
#[inline]
fn may_publish<'n, 'm>(
    engine: &Engine,
    (name, identity): (&'n str, &SessionIdentity),
    topic: &str,
    message: &'m Message,
    io: &mut Io<'_>,
) -> Result<WritePermit<'n, &'m Message>, Denial> {
    let (writer, config) = (Party::of_client(name, identity), engine.config());
    let action = if message.retain {
        Action::Retain
    } else {
        Action::Publish
    };
    let label = Label::of_message(message, name, config);
    let mut permit = engine.may_write(
        &writer,
        message,
        (topic, &rights::Target::Topic(action, topic, label.as_ref())),
        io,
    )?;
    if config.policies.have_labels() && ShadowTopic::of(engine, &message.topic).is_some() {
        // A shadow keeps no labels.
        let label = label_by_policy(config, name, message);
        permit = engine.may_write(
            &writer,
            message,
            (topic, &rights::Target::Copy(label.as_ref(), &Level::LOWEST)),
            io,
        )?;
    }
    if engine.has_dry_runs() {
        let is_shadow = ShadowTopic::of(engine, &message.topic).is_some();
        count_label(engine, &writer, Passage::Publishing(&message.topic, is_shadow), message);
    }
    Ok(permit)
}

/// Has a dry run in a client's domain decide about the label of a message.
#[cold]
pub(super) fn count_label(engine: &Engine, client: &Party<'_, '_>, passage: Passage<'_>, message: &Message) {
    engine.count_label_in_dry_runs(client, (&[client.domain()], passage), &|it| it.level_of(message));
}

/// The label of a client's message: its own, or the policy's default for its topic.
pub(super) fn label_by_policy(config: &Config, name: &str, message: &Message) -> Option<Label> {
    let catalogue = config.catalogue_at(Subject::at(name, None).domain())?;
    catalogue
        .bounds(Some(&message.topic))
        .label_for(catalogue.level_of(message))
}

impl Sessions {
    /// Takes the retained values from before a thing's owner out of a page, unless the client may read them anyway.
    pub(super) fn hide_former_values(&self, facts: &Facts<'_>, name: &str, filter: &str, page: &mut Reply) {
        if !page.versions.iter().any(|version| version.is_former) {
            return;
        }
        let reads = |value: &Message, version: &Version| {
            let topic = [account_of(filter), "/", &value.topic].concat();
            let check = ReadCheck::Age(age_of_former(&topic, version.at, version.is_undated));
            self.clients.is_awake_and(name, |client| {
                rights::check_read(facts, &client.party(name), check).is_ok()
            })
        };
        let values = std::mem::take(&mut page.retained).into_iter();
        let values = values.zip(std::mem::take(&mut page.versions));
        let shown = values.filter(|(value, version)| !version.is_former || reads(value, version));
        (page.retained, page.versions) = shown.unzip();
    }
}

impl MqttService<'_> {
    /// Asks whether a client may publish a message to its qualified topic. A denial is recorded.
    #[inline]
    pub(super) fn may_publish<'n, 'm>(
        &self,
        name: &'n str,
        topic: &str,
        message: &'m Message,
        io: &mut Io<'_>,
    ) -> Result<WritePermit<'n, &'m Message>, Denial> {
        let plain = SessionIdentity::default();
        let client = self.mqtt.sessions.read(self.engine, name, io);
        let identity = client.as_ref().map_or(&plain, |client| &client.identity);
        may_publish(self.engine, (name, identity), topic, message, io)
    }

    /// Whether a subscription to a qualified filter could get anything. A denial is recorded.
    pub(super) fn may_subscribe(&self, name: &str, filter: &str, io: &mut Io<'_>) -> bool {
        let plain = SessionIdentity::default();
        let client = self.mqtt.sessions.read(self.engine, name, io);
        let identity = client.as_ref().map_or(&plain, |client| &client.identity);
        let (reader, check) = (Party::of_client(name, identity), ReadCheck::Filter(filter));
        self.engine
            .check_read(&reader, (filter, check), Asking::First, io)
            .is_ok()
    }

    /// The answer to a publish that is denied. `is_strict`: an error would end the connection.
    #[cold]
    pub(super) fn denied_publish(&self, name: &str, message: &Message, denial: &Denial, is_strict: bool) -> Reason {
        match denial {
            _ if is_strict && is_ignored(self.engine.config(), name, message, denial) => IGNORED,
            _ => reason_for(denial),
        }
    }

    /// As [`Self::denied_publish`], for a payload that its topic refuses.
    #[cold]
    pub(super) fn refused_payload(&self, name: &str, message: &Message, is_strict: bool) -> Reason {
        match is_strict && ignores_denied(self.engine.config(), name, message) {
            true => IGNORED,
            false => Reason::PAYLOAD_FORMAT_INVALID,
        }
    }

    /// Refuses a connection whose will would be refused now (§3.2.2.2), unless such a publish is ignored.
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
        let account = match self.home_of(name) {
            Some(_) => self.mqtt.sessions.fleets.identity(account_of(name)),
            None => SessionIdentity::of(stored.cloned()),
        };
        let identity = account.with(connect.grant.as_deref());
        match may_publish(self.engine, (name, &identity), &topic, will, io) {
            Err(denial) if !is_ignored(config, name, will, &denial) => Err(Reason::NOT_AUTHORIZED),
            Ok(_)
                if let Some(invalid) = config.invalid_payload(&topic, &will.payload, will.retain)
                    && invalid.is_refused
                    && !ignores_denied(config, name, will) =>
            {
                self.engine.record_invalid(name, &topic, &invalid, io);
                Err(Reason::PAYLOAD_FORMAT_INVALID)
            }
            Ok(_) => {
                self.engine
                    .count_payload_in_dry_runs(name, &topic, &will.payload, will.retain);
                Ok(())
            }
            Err(_) => Ok(()),
        }
    }

    /// Has the topic choose another member of a group than this one, which may not read a publication with QoS 0.
    pub(super) fn decline_at_most_once(&mut self, name: &str, deliver: &Deliver, mut share: Share) {
        let to = self.engine.config().shard_of(&deliver.publication.topic);
        share.publisher = deliver
            .publisher()
            .filter(|it| !it.is_empty())
            .map(|it| stored_publisher(it, name).to_owned());
        let publication = Publication {
            publisher: name.to_owned(),
            ..deliver.publication.clone()
        };
        let share = share.declined_by(name);
        self.engine
            .defer(PeerBody::HandOn(HandOn { publication, share }).to(to, 0));
    }

    /// As [`Self::decline_at_most_once`], durably. A message that is not of a group is dropped.
    pub(super) fn decline(&mut self, transaction: &mut Transaction, name: &str, row: QueueRow, io: &mut Io<'_>) {
        self.hand_on(transaction, name, declined(row, name), io);
    }

    /// Takes rows out of a queue that its client may no longer read, and goes on sending when that is committed. Other
    /// members get those of a group. A row that is left without a message stands for a PUBREL.
    pub(super) fn withhold(&mut self, name: &str, rows: Vec<Withheld>, io: &mut Io<'_>) {
        let mut batch = Batch::new();
        for Withheld {
            position,
            row,
            is_old,
            is_open,
        } in rows
        {
            if let Some(attempt) = Attempt::of(&row.commands) {
                let outcome =
                    why_withheld(self.engine, name, attempt, is_old && !is_open, io).unwrap_or(Outcome::Denied);
                send_receipt(self.engine, &mut batch.transaction, (name, &row.commands), outcome, io);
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
    /// It was queued before the client's connection began.
    pub(super) is_old: bool,
    /// It has QoS 2 and may have been sent, so its packet identifier has to be released (§4.3.3).
    pub(super) is_open: bool,
}

fn declined(mut row: QueueRow, name: &str) -> QueueRow {
    row.share = row.share.map(|share| share.declined_by(name));
    row
}
