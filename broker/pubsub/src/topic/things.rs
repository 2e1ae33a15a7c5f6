//! Topics of things: a few below `$things/`, which are private to an account, and those of device shadows
//! (`docs/decisions/0045-things-in-json.md`).
//!
//! The topics of a thing's shadow have no node. The things service publishes to them along their routes, and names the
//! readers of each message. Only the thing's shard knows whether a name is a thing's, so all else passes that shard first.

use super::access::Access;
use super::screening::thing_named_by;
use crate::PubsubService;
use heronry_broker_engine::commands::ANSWERS;
use heronry_broker_engine::devices::Incident;
use heronry_broker_engine::engine::rights::Denial;
use heronry_broker_engine::engine::{Config, Engine, Io, RefusalReason, Transaction};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt::peer::{Audience, Deliver, EffectBody, Member, Publication};
use heronry_broker_engine::link::mqtt::things::Screened;
use heronry_broker_engine::topic_index::unqualified;
use heronry_rows::Rows;
use heronry_xmpp::jid::{BareJid, local_account};

/// What the topics begin with by which a thing speaks JSON.
pub const THINGS: &str = "$things/";

/// The topic by which an owner claims a thing.
pub const CLAIM: &str = "$things/claim";

/// Whether a publish to this topic is for the things service. Other topics below [`THINGS`] are ordinary.
#[inline]
pub fn is_for_service(topic: &str) -> bool {
    topic.strip_prefix(THINGS).is_some_and(|action| {
        matches!(
            action,
            "register" | "update" | "report" | "answer" | "unregister" | "claim" | "events"
        ) || topic.strip_prefix(ANSWERS).is_some_and(|id| id.parse::<u32>().is_ok())
    })
}

/// The element of a message in which a publish goes to the things service: it has `topic`, `qos`, and the payload in
/// base64.
pub const PUBLISHED: &str = "published";

/// An attribute of [`PUBLISHED`]: the topic is one of a profile's commands, and the question is only whether the thing
/// would get the publish.
pub const COMMAND: &str = "command";

/// The application condition of a refusal that the client has been told on `$things/events`.
pub const TOLD: &str = "told";

/// A view of the MQTT clients of a shard's accounts, wherever their sessions are.
pub trait Listeners {
    /// Whether a connected client of the account has subscribed to `$things/events`, to a delta of the account's shadows, or to
    /// a command of its profile.
    fn listens(&self, engine: &Engine, rows: &dyn Rows, account: &BareJid, topic: &str) -> bool;

    /// Whether a client in the account's own shard is connected.
    fn is_connected(&self, engine: &Engine, rows: &dyn Rows, account: &BareJid) -> bool;

    /// Has the clients of an account read again whether it has a profile.
    fn profile_changes(&self, account: &BareJid);

    /// The connected clients in an account's own shard that have subscribed to a qualified topic, and may read it.
    ///
    /// # Errors
    /// Some have subscribed, and none may.
    fn receivers(&self, engine: &Engine, rows: &dyn Rows, account: &BareJid, topic: &str) -> Result<Receivers, Denial>;

    /// The shard has commands, and those of this account have changed.
    fn commands_change(&self, account: Option<&BareJid>);
}

/// The clients that would get a command.
#[derive(Debug, Default)]
pub struct Receivers {
    /// Each once.
    pub members: Vec<Member>,
    /// The names of those with a persistent session and QoS 1 or 2, whose queue outlives a connection.
    pub persistent: Vec<String>,
    /// When the newest of their connections began, which identifies it.
    pub newest: u64,
}

/// A topic of a device shadow: `PREFIX/THING/shadow/ACTION` or `PREFIX/THING/shadow/name/NAME/ACTION`.
#[derive(Clone, Copy, Debug)]
pub struct ShadowTopic<'t> {
    /// The user name of the thing, as it is written.
    pub thing: &'t str,
    /// Empty for the unnamed shadow.
    pub name: &'t str,
    /// Such as `get` or `update/delta`.
    pub action: &'t str,
}

impl<'t> ShadowTopic<'t> {
    /// Reads a topic as clients write it. There are no shadows below feature level 16.
    #[inline]
    pub fn of(engine: &Engine, topic: &'t str) -> Option<Self> {
        let (thing, rest) = below_prefix(engine, topic)?.split_once('/')?;
        let rest = rest.strip_prefix("shadow/")?;
        let named = rest.strip_prefix("name/").and_then(|named| named.split_once('/'));
        let (name, action) = named.filter(|(name, _)| !name.is_empty()).unwrap_or(("", rest));
        Some(Self { thing, name, action })
    }

    /// The account of a domain that it is about.
    pub fn account(self, domain: &str) -> Option<BareJid> {
        local_account(self.thing, domain).ok()
    }

    /// Another topic of the same shadow.
    pub fn at(self, action: &'t str) -> Self {
        Self { action, ..self }
    }

    /// Whether clients make requests at it.
    pub(crate) fn is_request(self) -> bool {
        matches!(self.action, "get" | "update" | "delete")
    }

    /// Whether only the things service publishes to it, if it is a thing's.
    pub(crate) fn is_response(self) -> bool {
        self.action.contains('/')
    }

    /// As clients write it.
    pub fn written(self, config: &Config) -> String {
        let (prefix, Self { thing, name, action }) = (&config.things.shadow_prefix, self);
        match name {
            "" => format!("{prefix}/{thing}/shadow/{action}"),
            _ => format!("{prefix}/{thing}/shadow/name/{name}/{action}"),
        }
    }
}

/// The levels of a topic or filter that follow the prefix of shadows.
#[inline]
pub fn below_prefix<'t>(engine: &Engine, topic: &'t str) -> Option<&'t str> {
    let things = &engine.config().things;
    let rest = topic.strip_prefix(&*things.shadow_prefix)?.strip_prefix('/')?;
    (things.enabled && !things.shadow_prefix.is_empty() && engine.feature_level() >= levels::EVERY_THING)
        .then_some(rest)
}

impl PubsubService<'_> {
    /// As [`Self::send_publication`], for an item or a will, whose topic may be a thing's by now.
    pub(super) fn send_screened(
        &mut self,
        transaction: &mut Transaction,
        publication: Publication,
        audiences: Vec<Audience>,
        io: &mut Io<'_>,
    ) {
        let account = thing_named_by(self.engine, &publication.topic).filter(|_| !audiences.is_empty());
        let Some(account) = account else {
            return self.send_publication(transaction, publication, audiences, io);
        };
        let home = self.engine.config().shard_of(account.as_str());
        let screened = EffectBody::Screened(Screened {
            account: account.to_string(),
            publication,
            audiences,
            will: None,
        });
        self.engine.enqueue_effect(transaction, home, screened.into(), io);
    }

    /// Sends a publication on, unless its topic is a thing's.
    pub fn screen(&mut self, transaction: &mut Transaction, screened: Screened, io: &mut Io<'_>) {
        if let Some(will) = screened.will {
            self.screen_will(transaction, screened.account, *will, io);
        } else if self.is_thing(&screened.account, io) {
            let topic = unqualified(&screened.publication.topic);
            let incident = Incident::of_answer(topic, "the topic belongs to a thing");
            io.report(incident.of(&screened.publication.publisher));
            io.count_refusal(RefusalReason::MqttPublish);
        } else {
            self.send_publication(transaction, screened.publication, screened.audiences, io);
        }
    }

    /// Sends a message of the things service to those subscribers of its topic that are its readers.
    pub fn tell_readers(&mut self, transaction: &mut Transaction, from: ShardId, told: Deliver, io: &mut Io<'_>) {
        let (topic, mut access) = (&told.publication.topic, Access::of_readers(told.readers));
        // The message may answer a subscription in the thing's shard, whose route is still on its way to a keeper.
        access
            .shards
            .extend(self.pubsub.topics.routes.is_shaped(topic).then_some(from));
        let mut audiences = self.audiences(topic, &access, 1, io);
        for member in audiences.iter_mut().flat_map(|audience| &mut audience.members) {
            // The member that it would be handed on to may be no reader.
            member.share = None;
        }
        self.send_publication(transaction, told.publication, audiences, io);
    }
}
