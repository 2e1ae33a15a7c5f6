//! Screening: the topics of a thing's shadow take only the requests of MQTT clients, which never reach a node.
//!
//! Only a thing's shard knows that a name is a thing's. So any other publish to such a topic waits for that shard's word
//! before its node evaluates it: a stanza and an operator's request by a relation query, a will as a durable effect. A request or
//! a will that publishes to a command topic of a profile asks in the same way whether the thing would get it.

use std::collections::BTreeMap;

use prost::Message as _;

use super::browsing::Change;
use super::things::{ShadowTopic, is_for_service};
use crate::collection_nodes::relation::{Question, Role};
use crate::{Evaluation, PubsubService, Refusal};
use heronry_broker_engine::browse;
use heronry_broker_engine::browse::{BRIDGED_MAX, Bridged};
use heronry_broker_engine::engine::rights::{Denial, Explained, Facts, Party, Target, may_write};
use heronry_broker_engine::engine::{Administered, Effect, Engine, Io, RefusalReason, Transaction};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::address::NodeAddress;
use heronry_broker_engine::link::mqtt::ImportedValue;
use heronry_broker_engine::link::mqtt::peer::{EffectBody, Publish, Returned, Routing, account_of};
use heronry_broker_engine::link::mqtt::things::Screened;
use heronry_broker_engine::link::mqtt::things::ScreenedWill;
use heronry_broker_engine::link::{RelationQuery, ShardId};
use heronry_broker_engine::policy::Action;
use heronry_broker_engine::tables::{Table, account_key};
use heronry_broker_engine::topic_index::unqualified;
use heronry_rows::Rows as _;
use heronry_xmpp::jid::{self, BareJid};

/// An operator's request to publish.
#[derive(Debug)]
pub(crate) enum Publishing {
    Import(ImportedValue),
    Message(browse::Publish),
    Bridged(Bridged),
}

/// Whether each of the accounts that have been asked about objects, as a thing.
pub(crate) type Things = BTreeMap<BareJid, bool>;

/// An operator's request that waits for the shard of `asked`.
#[derive(Debug)]
pub(crate) struct Screening {
    ticket: u64,
    request: Publishing,
    things: Things,
    asked: BareJid,
}

impl Publishing {
    fn topics(&self) -> Vec<&str> {
        match self {
            Self::Import(value) => vec![&value.node],
            Self::Message(publish) => vec![&publish.topic],
            Self::Bridged(bridged) => Vec::from_iter(bridged.publishes.iter().take(BRIDGED_MAX).map(|it| &*it.topic)),
        }
    }
}

/// The account whose shadow has a qualified topic, if that account is a thing.
#[inline]
pub fn thing_named_by(engine: &Engine, topic: &str) -> Option<BareJid> {
    let shadow = ShadowTopic::of(engine, unqualified(topic))?;
    let domain = account_of(topic).strip_prefix(&*engine.config().pubsub_label)?;
    shadow.account(domain.strip_prefix('.').filter(|domain| !domain.contains('@'))?)
}

/// The account whose shard has to be asked about a publish to a qualified topic.
#[inline]
fn thing_to_ask(engine: &Engine, topic: &str) -> Option<BareJid> {
    thing_named_by(engine, topic).filter(|_| engine.feature_level() >= levels::SHADOW_TOPICS)
}

/// The other account that a will may be a command for.
fn thing_commanded_by(engine: &Engine, will: &Publish) -> Option<BareJid> {
    let (config, publisher) = (engine.config(), account_of(&will.publisher));
    let name = config.things.commanded_name(unqualified(&will.topic))?;
    let thing = jid::local_account(name, publisher.split_once('@')?.1).ok()?;
    (thing.as_str() != publisher && engine.feature_level() >= levels::COMMAND_WILLS).then_some(thing)
}

impl Evaluation<'_> {
    /// Checks that the node is no topic of the things service, and that the publish is no command which its thing refuses.
    ///
    /// # Errors
    /// `forbidden`; [`Refusal::AskThing`] when the shard of a thing has to be asked first.
    pub(crate) fn screen(&mut self) -> Result<(), Refusal> {
        let Some(engine) = self.topic.engine.filter(|_| !self.address.is_of_account()) else {
            return Ok(());
        };
        let is_of_things = match thing_to_ask(engine, self.address.entity()) {
            Some(thing) => self.objects(thing, Role::Shadow)?,
            None => {
                self.screen_command()?;
                is_for_service(self.address.node.as_str()) && has_things_service(engine)
            }
        };
        let target = Target::TopicOfThings(is_of_things);
        match may_write(&Facts::without_rows(self.config), &self.requester(), (), &target).map(drop) {
            Ok(()) => Ok(()),
            Err(denial) => Err(self.labels.denial.insert(denial).error().into()),
        }
    }

    /// Checks that the requester may configure or delete the node, or choose its readers. At a thing's command topic, whoever
    /// does could keep the owner's commands from it.
    ///
    /// # Errors
    /// As [`Self::screen`].
    pub(crate) fn screen_management(&mut self) -> Result<(), Refusal> {
        match self.address.is_of_account() || self.is_admin() {
            true => Ok(()),
            false => self.screen_command(),
        }
    }

    fn screen_command(&mut self) -> Result<(), Refusal> {
        if let Some(thing) = self.commanded_thing()
            && self.objects(thing, Role::Command)?
        {
            let denial = Denial::Command(Some(self.origin.bare_str().into()));
            return Err(self.labels.denial.insert(denial).error().into());
        }
        Ok(())
    }

    fn objects(&self, thing: BareJid, role: Role) -> Result<bool, Refusal> {
        let known = self.topic.things.get(&thing).copied();
        known.ok_or(Refusal::AskThing(thing, role))
    }

    /// The account that the node names, if a profile sends commands there and the publisher can be told of a refusal.
    fn commanded_thing(&self) -> Option<BareJid> {
        let name = self.config.things.commanded_name(self.address.node.as_str())?;
        let thing = jid::local_account(name, self.config.domain_of(self.address.service.domain())?).ok()?;
        let may_be_refused = self.topic.is_answered && !self.config.is_operator(self.origin);
        (may_be_refused && self.feature_level >= levels::COMMAND_STANZAS).then_some(thing)
    }
}

fn has_things_service(engine: &Engine) -> bool {
    engine.config().things.enabled && engine.feature_level() >= levels::EVERY_THING
}

impl PubsubService<'_> {
    /// Whether an account of this shard is a thing. One whose rows cannot be read counts as one.
    pub(crate) fn is_thing(&self, account: &str, io: &Io<'_>) -> bool {
        let records = account_key(Table::ThingRecord, account, &[]);
        !self
            .engine
            .rows(io)
            .scan(&records, &records, 1)
            .is_ok_and(|rows| rows.is_empty())
    }

    /// Carries out an operator's request as soon as it is known which of the names in its topics are those of things.
    pub(crate) fn publish_screened(&mut self, ticket: u64, request: Publishing, things: Things, io: &mut Io<'_>) {
        let unknown = request.topics().into_iter().find_map(|topic| {
            let thing = thing_to_ask(self.engine, topic).filter(|thing| !things.contains_key(thing))?;
            Some((thing, NodeAddress::of_entity(topic)?))
        });
        let Some((asked, address)) = unknown else {
            return match &request {
                Publishing::Import(value) => self.import_value(ticket, value, things, io),
                Publishing::Message(publish) => {
                    self.change_topic(ticket, &publish.topic, Change::Publish(&publish.message, &things), io);
                }
                Publishing::Bridged(bridged) => self.publish_bridged(ticket, bridged, &things, io),
            };
        };
        let mut transaction = Transaction::of_shard();
        if self.pubsub.topics.screenings.len() >= self.engine.config().limits.forwards_max {
            io.count_refusal(RefusalReason::ForwardsFull);
            transaction.cause(Effect::Administered(ticket, Administered::Unavailable));
            return self.engine.finish(transaction, io);
        }
        let query = RelationQuery {
            number: self.engine.stamp(io).0,
            account: asked.clone(),
            about: address.service.clone(),
            relation: Question::new(&address, Role::Shadow).encode_to_vec().into(),
        };
        let shard = self.engine.config().shard_of(asked.as_str());
        let screening = Screening {
            ticket,
            request,
            things,
            asked,
        };
        self.pubsub.topics.screenings.insert(query.number, screening);
        transaction.cause(Effect::RelationQuery(shard, query));
        self.engine.finish(transaction, io);
    }

    /// Goes on with an operator's request after the reply to its query.
    pub(crate) fn screening_answered(&mut self, mut screening: Screening, is_thing: bool, io: &mut Io<'_>) {
        screening.things.insert(screening.asked, is_thing);
        self.publish_screened(screening.ticket, screening.request, screening.things, io);
    }

    /// Refuses the operator's request whose query with this number has had no reply, if there is one.
    pub(crate) fn screening_expired(&mut self, number: u64, io: &mut Io<'_>) {
        if let Some(screening) = self.pubsub.topics.screenings.remove(&number) {
            let mut transaction = Transaction::of_shard();
            transaction.cause(Effect::Administered(screening.ticket, Administered::Unavailable));
            self.engine.finish(transaction, io);
        }
    }

    /// Takes a will, or a message with QoS 2, from a session of `from`. A will for a shadow or a command topic visits
    /// the thing's shard first.
    pub fn topic_takes_durably(
        &mut self,
        transaction: &mut Transaction,
        from: ShardId,
        publish: Publish,
        io: &mut Io<'_>,
    ) {
        let engine = &*self.engine;
        let named = || thing_to_ask(engine, &publish.topic).or_else(|| thing_commanded_by(engine, &publish));
        let Some(thing) = publish.is_will().then(named).flatten() else {
            return self.take_durably(transaction, from, publish, io);
        };
        let will = ScreenedWill {
            will: publish,
            from: from.0.into(),
            has_passed: false,
        };
        let home = self.engine.config().shard_of(thing.as_str());
        let effect = EffectBody::Screened(Screened::of_will(thing.to_string(), will));
        self.engine.enqueue_effect(transaction, home, effect.into(), io);
    }

    /// Takes a will in the shard of the account that its topic names, or in that of its topic when it has passed.
    pub(super) fn screen_will(
        &mut self,
        transaction: &mut Transaction,
        account: String,
        mut screened: ScreenedWill,
        io: &mut Io<'_>,
    ) {
        let from = ShardId(screened.from as u16);
        if screened.has_passed {
            return self.take_durably(transaction, from, screened.will, io);
        }
        screened.has_passed = self.admits_will(&account, &screened.will, io);
        let (to, effect) = if screened.has_passed {
            let to = self.engine.config().shard_of(&screened.will.topic);
            (to, EffectBody::Screened(Screened::of_will(account, screened)))
        } else {
            let (will, routing) = (screened.will, Routing::default());
            (from, EffectBody::Returned(Returned::new(will, routing)))
        };
        self.engine.enqueue_effect(transaction, to, effect.into(), io);
    }

    /// Whether an account of this shard lets a will go to a topic that names it. A refusal is recorded.
    fn admits_will(&self, account: &str, will: &Publish, io: &mut Io<'_>) -> bool {
        if thing_named_by(self.engine, &will.topic).is_none() {
            let (Ok(thing), Ok(publisher)) = (BareJid::parse(account), BareJid::parse(account_of(&will.publisher)))
            else {
                return false;
            };
            return !self.engine.refuses_command(&thing, &publisher, &will.topic, io);
        }
        let target = Target::TopicOfThings(self.is_thing(account, io));
        let publisher = Party::named(&will.publisher, None);
        self.engine
            .may_write(&publisher, (), (&will.topic, &target), io)
            .is_ok()
    }

    /// What a thing's shard adds to an operator's explanation of a publish to a topic of a shadow.
    pub(super) fn explain_at_shadow(&self, attempt: &mut Explained<'_>, io: &Io<'_>) -> Result<(), Denial> {
        let shadow = ShadowTopic::of(self.engine, unqualified(attempt.topic));
        let thing = thing_named_by(self.engine, attempt.topic).filter(|_| attempt.action != Action::Subscribe);
        let Some((shadow, thing)) = shadow.zip(thing) else {
            return Ok(());
        };
        if shadow.is_request() {
            attempt.condition = Some("the shadow of a thing takes this request only from MQTT clients");
        } else if self.engine.config().shard_of(thing.as_str()) == self.engine.id() {
            let target = Target::TopicOfThings(self.is_thing(thing.as_str(), io));
            drop(may_write(&self.engine.facts(io), &attempt.party, (), &target)?);
        } else {
            attempt.further_slots.push(jid::slot(thing.as_str()));
        }
        Ok(())
    }
}
