//! Shard configuration. What a shard must be told: domains, the table of shards, limits.

use std::sync::Arc;
use std::time::Duration;

use crate::archive;
use crate::component::{self, Component};
use crate::engine::account::commands::administration::access_lists::AccessLists;
use crate::engine::account::external_services;
use crate::engine::account::push;
use crate::engine::account::registration::keys;
use crate::feature::Feature;
use crate::federation::QueueLimits;
use crate::link::{NodeId, ShardId};
use crate::muc;
use crate::upload::UploadConfig;
use crate::{extensions, pubsub};
use heronry_rows::Timestamp;
use heronry_xmpp::jid;
use heronry_xmpp::xep::contact_addresses::ContactAddresses;
use heronry_xmpp::xep::data_policy::DataPolicy;

/// What is done for a client that asks for a resource which another connection of its account has (RFC 6120 §7.7.2.2).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Conflict {
    /// It gets the resource, and the other connection ends: that is often dead and does not know it.
    #[default]
    Replace,
    /// It gets `conflict`, as long as the other connection is there.
    Refuse,
    /// It gets another resource.
    Rename,
}

/// What becomes of a request to a device from somebody whom it shows no presence (RFC 6121 §8.5.3.1).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IqFromStrangers {
    /// It is refused as if there were no such device.
    #[default]
    Refuse,
    /// An available device gets it. One that has not said that it is available is not there for strangers.
    Deliver,
}

/// Settings of a shard. The same for all shards of a cluster node.
#[derive(Clone, Debug)]
pub struct Config {
    /// The domains served, prepared (RFC 7622 §3.2).
    pub domains: Vec<Box<str>>,
    /// The room services.
    pub muc: muc::Settings,
    /// The pubsub services: domains, prepared, that are none of `domains`.
    pub pubsub_services: Vec<Box<str>>,
    /// Who may make pubsub nodes.
    pub pubsub_creators: pubsub::Creators,
    /// Whether a new topic is open to the accounts of its domain, or only to whoever created it.
    pub topics_are_open: bool,
    /// How long the will of an MQTT client waits for its return when the broker has ended its connection. Rounded up to seconds.
    pub will_grace: Duration,
    /// Pubsub services of other domains that a search reaches on to.
    pub pubsub_partners: Vec<jid::Jid>,
    /// Whether owners may chain their nodes (XEP-0253), or only administrators.
    pub owners_chain: bool,
    /// Accounts that administer the broker, as bare JIDs.
    pub admins: Vec<Box<str>>,
    /// The components that may connect (XEP-0114).
    pub components: Vec<Component>,
    /// Which shard each slot belongs to.
    pub map: ShardMap,
    /// The cluster node the shard is evaluated on.
    pub node: NodeId,
    /// Whether this is the only cluster node as the shard starts: then a stanza in its recipient's queue is as safe as it can be.
    pub alone: bool,
    /// The cluster's feature level as the shard starts.
    pub feature_level: u32,
    /// Bounds.
    pub limits: Limits,
    /// What is done about two clients that want one resource.
    pub conflict: Conflict,
    /// What becomes of requests to devices from strangers.
    pub iq_from_strangers: IqFromStrangers,
    /// Accounts that get the presence of all accounts.
    pub presence_observers: Vec<jid::BareJid>,
    /// What is archived, and for how long.
    pub archive: archive::Policies,
    /// Push notifications (XEP-0357).
    pub push: push::Settings,
    /// What is stated about users' data (XEP-0504).
    pub data_policy: Option<DataPolicy>,
    /// How long a token is good that a client logs in with (XEP-0484). Zero: none is made or taken.
    pub token_lifetime: Duration,
    /// Whether accounts are made, changed and removed by XEP-0077.
    pub registration: bool,
    /// Whether stanzas for other servers are sent.
    pub federation: bool,
    /// Invitations and signed registration.
    pub registration_keys: keys::Settings,
    /// STUN and TURN servers (XEP-0215).
    pub external_services: external_services::Settings,
    /// The lists that administrators edit (XEP-0133). Empty at the start: each shard fills its own copy from its rows.
    pub access_lists: AccessLists,
    /// Whom to turn to (XEP-0157).
    pub contact_addresses: ContactAddresses,
    /// The things service.
    pub things: crate::things::Settings,
    /// The upload service (XEP-0363); `None` when it is off.
    pub upload: Option<UploadConfig>,
    /// When the cluster node was started (XEP-0012).
    pub started: Timestamp,
    /// The software's version (XEP-0092).
    pub version: &'static str,
    /// What answers requests, in order.
    pub features: &'static [&'static dyn Feature],
}

impl Config {
    /// The default settings of a lone node that serves `domain` from `shards` shards.
    pub fn alone(domain: &str, shards: u16) -> Self {
        Self {
            domains: vec![domain.into()],
            muc: muc::Settings::of_domain(domain),
            pubsub_services: vec![format!("pubsub.{domain}").into()],
            pubsub_creators: pubsub::Creators::default(),
            topics_are_open: true,
            will_grace: Duration::ZERO,
            pubsub_partners: Vec::new(),
            owners_chain: true,
            admins: Vec::new(),
            components: Vec::new(),
            map: ShardMap::even(shards),
            node: NodeId::default(),
            alone: true,
            feature_level: crate::levels::HIGHEST,
            limits: Limits::default(),
            conflict: Conflict::default(),
            iq_from_strangers: IqFromStrangers::default(),
            presence_observers: Vec::new(),
            archive: archive::Policies::default(),
            push: push::Settings::default(),
            data_policy: None,
            token_lifetime: Duration::from_secs(21 * 24 * 3600),
            registration: false,
            federation: false,
            registration_keys: keys::Settings::default(),
            external_services: external_services::Settings::default(),
            access_lists: AccessLists::default(),
            contact_addresses: ContactAddresses::default(),
            things: crate::things::Settings::default(),
            upload: None,
            started: Timestamp::default(),
            version: env!("CARGO_PKG_VERSION"),
            features: extensions::FEATURES,
        }
    }

    /// Whether `domain` is served here.
    pub fn serves(&self, domain: &str) -> bool {
        self.domains.iter().any(|served| &**served == domain)
    }

    /// Whether the address is one of an administrator, or of a resource of it.
    pub fn is_admin(&self, jid: &jid::Jid) -> bool {
        self.admins.iter().any(|admin| **admin == *jid.bare_str()) || self.access_lists.is_admin(jid)
    }

    /// The domain served that a service's domain is within: the nearest one.
    pub fn domain_of(&self, service: &str) -> Option<&str> {
        let is_within = |domain: &&str| service.strip_suffix(domain).is_some_and(|rest| rest.ends_with('.'));
        let domains = self.domains.iter().map(|domain| &**domain).filter(is_within);
        domains.max_by_key(|domain| domain.len())
    }

    /// Whether the address is one of an account here, or of a resource of it.
    pub fn is_account(&self, jid: &jid::Jid) -> bool {
        jid.local().is_some() && self.serves(jid.domain())
    }

    /// The shard an address belongs to.
    pub fn shard_of(&self, bare: &str) -> ShardId {
        self.map.shard_of(jid::slot(bare))
    }
}

/// Slot to shard: a table, so that slots can move.
#[derive(Clone, Debug)]
pub struct ShardMap(Arc<[ShardId]>);

impl ShardMap {
    /// Equal runs of slots for each of `shards` shards; at least one shard, at most one per slot.
    pub fn even(shards: u16) -> Self {
        let slots = crate::tables::SHARD_SLOTS;
        let shards = u32::from(shards.clamp(1, slots));
        // At most the number of shards, which is a u16.
        let shard = |slot: u16| ShardId((u32::from(slot) * shards / u32::from(slots)) as u16);
        Self((0..slots).map(shard).collect())
    }

    /// The shard of a slot.
    pub fn shard_of(&self, slot: u16) -> ShardId {
        self.0.get(usize::from(slot)).copied().unwrap_or(ShardId(0))
    }

    /// One more than the highest number of a shard.
    pub fn shards(&self) -> u16 {
        self.0
            .iter()
            .map(|shard| shard.0)
            .max()
            .map_or(0, |last| last.saturating_add(1))
    }

    /// The slots of a shard.
    pub fn slots_of(&self, shard: ShardId) -> impl Iterator<Item = u16> + '_ {
        self.0
            .iter()
            .zip(0..)
            .filter(move |(owner, _)| **owner == shard)
            .map(|(_, slot)| slot)
    }
}

/// Bounds on what a shard keeps for others, each with what happens when it is reached.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Sessions of one account. Beyond: the one ends that has waited longest to be resumed; where all have a device, bind gets
    /// `resource-constraint` (RFC 6120 §7.6.2.1).
    pub sessions_per_account_max: usize,
    /// Clients of one account that have tokens (XEP-0484). Beyond: that of them whose token would end first needs its password again.
    pub tokens_per_account_max: usize,
    /// Bytes under way to one device, one stanza more or less. Beyond: the session queues in rows.
    pub session_credit_bytes: usize,
    /// Bytes one session may have queued in rows. Beyond: it ends, and what is queued is stored for its account.
    pub session_queue_bytes_max: usize,
    /// Further bytes of that queue for stanzas above [`crate::sizes::FORMER_ITEM_BYTES`].
    pub session_queue_large_bytes_max: usize,
    /// Of components, in place of the bounds of a session.
    pub component: component::Limits,
    /// Messages stored for one account. Beyond: the sender gets `service-unavailable` (XEP-0160 §3).
    pub stored_messages_max: u32,
    /// Bytes of the messages stored for one account. Beyond: the same.
    pub stored_bytes_max: usize,
    /// Of archives.
    pub archive: archive::Limits,
    /// Of push notifications.
    pub push: push::Limits,
    /// Elements an account may keep under XEP-0049. Beyond: `resource-constraint`.
    pub private_elements_max: usize,
    /// Bytes of a vCard (XEP-0054). Beyond: `not-acceptable`.
    pub vcard_bytes_max: usize,
    /// Bytes of the blacklist, of the whitelist, and of the list of administrators (XEP-0133). Beyond: the command fails.
    pub access_list_bytes_max: usize,
    /// Bytes of all copies of one multicast stanza. Beyond: the sender gets `not-acceptable`.
    pub multicast_bytes_max: usize,
    /// Addresses in one multicast stanza (XEP-0033), at most 255. Beyond: the sender gets `not-acceptable`.
    pub multicast_addresses_max: usize,
    /// Unexpired invitations of one account, used ones included (XEP-0401). Beyond: the sender gets `resource-constraint`.
    pub invitations_max: usize,
    /// Items of one roster. Beyond: `resource-constraint`.
    pub roster_items_max: usize,
    /// Bytes of one roster as it is sent. Beyond: `resource-constraint`.
    pub roster_bytes_max: usize,
    /// Bytes of the name of a contact or of a group. Beyond: `not-acceptable` (RFC 6121 §2.3.3).
    pub roster_name_bytes_max: usize,
    /// Groups of a contact. Beyond: `not-acceptable`.
    pub roster_groups_max: usize,
    /// Subscription requests of strangers that wait for one account's answer. Beyond: they are dropped.
    pub subscription_requests_max: usize,
    /// Addresses one resource may have sent presence to of its own accord. Beyond: `resource-constraint`.
    pub directed_presence_max: usize,
    /// Addresses one account may block. Beyond: `resource-constraint`.
    pub blocked_max: usize,
    /// Versions of clients whose interests are known ([XEP-0115](heronry_xmpp::xep::caps)). Beyond: the one not needed longest is asked for again.
    pub capabilities_max: usize,
    /// Bytes of the ids of pubsub nodes that one session wants to be notified of. Beyond: of the last ones it is not.
    pub interests_bytes_max: usize,
    /// How long a session may outlive its socket at most, in seconds; what a device gets that asks for nothing.
    pub resume_timeout_max: u32,
    /// Stanzas that wait for other shards. Beyond: the sender gets `resource-constraint`.
    pub forwards_max: usize,
    /// Of stanzas that wait for other servers.
    pub federation: QueueLimits,
    /// Durable effects under way to one other shard. Beyond: they wait as rows until that shard has done some.
    pub durables_under_way_max: u64,
    /// How long a stanza may wait for another shard. Then its sender gets `recipient-unavailable` (type wait).
    pub forward_timeout: Duration,
    /// How long a commit may take under lasting load. Stanzas that would make it longer get `resource-constraint` (type wait). Zero: none does.
    pub commit_delay_target: Duration,
    /// How long commits may be later than that before anything is refused.
    pub commit_delay_grace: Duration,
    /// How long a new leader waits for the edges its session rows name; then they count as dead.
    pub attach_timeout: Duration,
    /// How long a session whose connection has not heard of it yet waits for that connection to ask again.
    pub asking_timeout: Duration,
    /// How long the answer to a frame that wrote something is kept for a repeat.
    pub executed_keep: Duration,
    /// Of MQTT sessions and topics.
    pub mqtt: crate::mqtt::Limits,
    /// Of rooms.
    pub muc: muc::Limits,
    /// Of the things service.
    pub things: crate::things::Limits,
    /// Rows read at once when a queue or store is drained.
    pub drain_rows: usize,
    /// Of pubsub nodes.
    pub pubsub: pubsub::Limits,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            sessions_per_account_max: 16,
            tokens_per_account_max: 16,
            session_credit_bytes: 64 << 10,
            session_queue_bytes_max: 512 << 10,
            session_queue_large_bytes_max: 0,
            component: component::Limits::default(),
            stored_messages_max: 1000,
            stored_bytes_max: 4 << 20,
            archive: archive::Limits::default(),
            push: push::Limits::default(),
            private_elements_max: 64,
            vcard_bytes_max: 64 << 10,
            access_list_bytes_max: 32 << 10,
            multicast_bytes_max: 1 << 20,
            multicast_addresses_max: 50,
            invitations_max: 25,
            roster_items_max: 1000,
            roster_bytes_max: 192 << 10,
            roster_name_bytes_max: 1023,
            roster_groups_max: 32,
            subscription_requests_max: 100,
            directed_presence_max: 100,
            blocked_max: 1000,
            capabilities_max: 1000,
            interests_bytes_max: 4 << 10,
            resume_timeout_max: 600,
            forwards_max: 65_536,
            federation: QueueLimits::default(),
            durables_under_way_max: 256,
            forward_timeout: Duration::from_secs(10),
            commit_delay_target: Duration::from_millis(25),
            commit_delay_grace: Duration::from_secs(1),
            attach_timeout: Duration::from_secs(2),
            asking_timeout: Duration::from_secs(30),
            executed_keep: Duration::from_secs(600),
            mqtt: crate::mqtt::Limits::default(),
            muc: muc::Limits::default(),
            things: crate::things::Limits::default(),
            drain_rows: 32,
            pubsub: pubsub::Limits::default(),
        }
    }
}
