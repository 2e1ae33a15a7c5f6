//! Shard configuration: domains, the table of shards, limits. Each service has its settings in a file here.

pub mod archive;
pub mod mqtt;
pub mod muc;
pub mod pubsub;
pub mod streams;
mod subdomains;
pub mod things;
pub mod trust;
pub mod upload;

pub use subdomains::Subdomain;

use std::sync::Arc;
use std::time::Duration;

use heronry_units as units;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::upload::UploadConfig;
use crate::component::{self, Component};
use crate::domains::Tenants;
use crate::engine::account::commands::administration::access_lists::AccessLists;
use crate::engine::account::registration::keys;
use crate::engine::account::{external_services, push};
use crate::feature::FEATURES;
use crate::feature::Feature;
use crate::federation::QueueLimits;
use crate::link::{NodeId, ShardId};
use crate::policy::Policies;
use crate::shard_map::ShardMap;
use heronry_rows::Timestamp;
use heronry_xmpp::jid;
use heronry_xmpp::xep::contact_addresses::ContactAddresses;
use heronry_xmpp::xep::data_policy::DataPolicy;

/// The default of `commit_delay_target`. Background work follows it also where that key is zero.
pub(crate) const COMMIT_DELAY_TARGET: Duration = Duration::from_millis(25);

/// What is done about two clients that want one resource (RFC 6120 §7.7.2.2).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
#[serde(rename_all = "lowercase")]
pub enum Conflict {
    /// The newer connection has it.
    #[default]
    Replace,
    /// The former connection keeps it.
    Refuse,
    /// The newer connection gets another one.
    Rename,
}

/// What becomes of a request to a device from an account that may not see its presence.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
#[serde(rename_all = "lowercase")]
pub enum IqFromStrangers {
    /// It is refused.
    #[default]
    Refuse,
    /// The device gets it.
    Deliver,
}

/// Who may make pubsub nodes, or rooms. Administrators may in any case.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
#[serde(rename_all = "kebab-case")]
pub enum Creators {
    /// Accounts and components of this broker.
    #[default]
    Everybody,
    /// Accounts of the domain that the service is of.
    Domain,
    /// Accounts in `auth.admins`.
    Admins,
}

/// Settings of a shard. The same for all shards of a cluster node.
#[derive(Clone, Debug)]
pub struct Config {
    /// The configured domains, prepared (RFC 7622 §3.2). [`Self::serves`] also knows the added ones.
    pub domains: Vec<Box<str>>,
    /// The added domains, and the settings of all. Empty at the start: each shard fills its own copy from its rows.
    pub tenants: Tenants,
    /// The room services.
    pub muc: muc::Settings,
    /// The label of each domain's pubsub service; empty if there are none.
    pub pubsub_label: Box<str>,
    /// The accounts that may create pubsub nodes.
    pub pubsub_creators: Creators,
    /// Whether a new topic is open to the accounts of its domain, or only to its creator.
    pub topics_are_open: bool,
    /// How long the will of an MQTT client waits for its return when the broker has ended its connection. Rounded up to
    /// seconds.
    pub will_grace: Duration,
    /// Whether a will is published when another connection continues its session.
    pub will_on_takeover: bool,
    /// The time between changes of the counters below `$SYS/broker`. Zero: there are no counters.
    pub sys_interval: Duration,
    /// The usage figures of domains in this process. `None`: nothing is counted, and no quota holds.
    pub ledger: Option<Arc<dyn crate::quotas::Ledger>>,
    /// Whether Sparkplug births are retained below `$sparkplug/certificates/`.
    pub retains_births: bool,
    /// Pubsub services of other domains to which a search is forwarded.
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
    /// Whether this is the only cluster node as the shard starts: then a stanza in its recipient's queue is as safe as
    /// it can be.
    pub alone: bool,
    /// The sessions or messages of one slice of recovery, at least 1: [`Self::RECOVERY_SLICE`] except in tests.
    pub recovery_slice: usize,
    /// For how long sweeps and the pass of a takeover pause after a failover: [`Self::LULL`] except in tests.
    pub lull: std::time::Duration,
    /// Whether logins are refused until a backup has been restored.
    pub awaits_restore: bool,
    /// The cluster's feature level as the shard starts.
    pub feature_level: u32,
    /// Bounds.
    pub limits: Limits,
    /// The policy for two clients that bind the same resource.
    pub conflict: Conflict,
    /// The policy for requests to devices from strangers.
    pub iq_from_strangers: IqFromStrangers,
    /// Accounts that get the presence of all accounts.
    pub presence_observers: Vec<jid::BareJid>,
    /// The messages that are archived, and for how long.
    pub archive: archive::Policies,
    /// Push notifications (XEP-0357).
    pub push: push::Settings,
    /// The published policy on users' data (XEP-0504).
    pub data_policy: Option<DataPolicy>,
    /// The lifetime of a login token (XEP-0484). Zero: tokens are neither issued nor accepted.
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
    /// The policies of the domains. Empty at the start, as the access lists are.
    pub policies: Policies,
    /// The domains that have streams. Empty at the start, as the access lists are.
    pub stream_domains: std::collections::BTreeSet<Box<str>>,
    /// The contact addresses of the service (XEP-0157).
    pub contact_addresses: ContactAddresses,
    /// The things service.
    pub things: things::Settings,
    /// The trust provider.
    pub trust: trust::Settings,
    /// The upload service (XEP-0363); `None` when it is off.
    pub upload: Option<UploadConfig>,
    /// When the cluster node was started (XEP-0012).
    pub started: Timestamp,
    /// The software's version (XEP-0092).
    pub version: &'static str,
    /// The features that answer requests, in order.
    pub features: &'static [&'static dyn Feature],
}

impl Config {
    /// The usual [`recovery_slice`](Self::recovery_slice).
    pub const RECOVERY_SLICE: usize = 1024;

    /// For how long the messages that have waited for a failover go before logins and background work.
    pub const LULL: std::time::Duration = std::time::Duration::from_millis(500);

    /// The default settings of a lone node that serves `domain` from `shards` shards.
    pub fn alone(domain: &str, shards: u16) -> Self {
        Self {
            domains: vec![domain.into()],
            tenants: Tenants::default(),
            muc: muc::Section::default().settings(),
            pubsub_label: "pubsub".into(),
            pubsub_creators: Creators::default(),
            topics_are_open: true,
            will_grace: Duration::ZERO,
            will_on_takeover: true,
            sys_interval: Duration::from_secs(10),
            ledger: None,
            retains_births: false,
            pubsub_partners: Vec::new(),
            owners_chain: true,
            admins: Vec::new(),
            components: Vec::new(),
            map: ShardMap::even(shards),
            node: NodeId::default(),
            alone: true,
            recovery_slice: Self::RECOVERY_SLICE,
            lull: std::time::Duration::ZERO,
            awaits_restore: false,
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
            stream_domains: std::collections::BTreeSet::new(),
            policies: Policies::default(),
            contact_addresses: ContactAddresses::default(),
            things: things::Settings::default(),
            trust: trust::Settings::default(),
            upload: None,
            started: Timestamp::default(),
            version: env!("CARGO_PKG_VERSION"),
            features: FEATURES,
        }
    }

    /// Whether the address is one of an administrator of the whole cluster, or of a resource of it. See also
    /// [`Self::administers`].
    pub fn is_admin(&self, jid: &jid::Jid) -> bool {
        self.admins.iter().any(|admin| **admin == *jid.bare_str()) || self.access_lists.is_admin(jid)
    }

    /// Whether the address is one of an account here, or of a resource of it.
    pub fn is_account(&self, jid: &jid::Jid) -> bool {
        jid.local().is_some() && self.serves(jid.domain())
    }

    /// The shard an address belongs to.
    #[inline]
    pub fn shard_of(&self, bare: &str) -> ShardId {
        self.map.shard_of(jid::slot(bare))
    }

    /// The own slot of the shard that an address belongs to.
    pub fn own_slot_of(&self, bare: &str) -> crate::tables::OwnSlot {
        self.map.own_slot(self.shard_of(bare))
    }
}

/// `[limits.shard]`: what a shard keeps for accounts and their sessions.
///
/// The comments of its keys are the text of `docs/reference/configuration.md`. The node enforces those from `inbox_messages_max`
/// on, and fills the limits of services from their own sections.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename = "Shard")]
pub struct Limits {
    /// Sessions of one account. Beyond it the one ends that has waited longest to be resumed, and what its device did not get is kept; where all
    /// have a device, a bind gets `resource-constraint` (RFC 6120 §7.6.2.1).
    #[serde(with = "units::U32")]
    pub sessions_per_account_max: usize,
    /// Clients of one account that have tokens to log in with (XEP-0484); beyond it the one whose token would end first needs its
    /// password again.
    #[serde(with = "units::U32")]
    pub tokens_per_account_max: usize,
    /// Bytes under way to one device; beyond it its session queues in rows until the device has read, or acknowledged (XEP-0198), some.
    #[serde(with = "units::Bytes")]
    pub session_credit_bytes: usize,
    /// Bytes that one session may have queued in rows; beyond it the session ends, and what is queued is stored for its account.
    #[serde(with = "units::Bytes")]
    pub session_queue_bytes_max: usize,
    /// Further bytes of that queue, which only stanzas above 128 KiB may use.
    /// Follows `limits.payload_bytes_max`: three to four of the largest stanzas.
    #[serde(with = "units::Bytes")]
    pub session_queue_large_bytes_max: usize,
    /// Messages stored for one account that is away; beyond it the sender gets `service-unavailable` (XEP-0160 §3).
    pub stored_messages_max: u32,
    /// Bytes of the messages stored for one account that is away; beyond it the sender gets `service-unavailable`.
    /// Follows `limits.payload_bytes_max`: four of the largest stanzas.
    #[serde(with = "units::Bytes")]
    pub stored_bytes_max: usize,
    /// Elements that an account may keep under XEP-0049; beyond it the device gets `resource-constraint`.
    #[serde(with = "units::U32")]
    pub private_elements_max: usize,
    /// Most bytes of a vCard (XEP-0054); a larger one is `not-acceptable`.
    #[serde(with = "units::Bytes")]
    pub vcard_bytes_max: usize,
    /// Bytes of the blacklist, of the whitelist, and of the list of administrators (XEP-0133); beyond it the command fails.
    #[serde(with = "units::Bytes")]
    pub access_list_bytes_max: usize,
    /// Bytes of all copies of one multicast stanza; beyond it the sender gets `not-acceptable`.
    #[serde(with = "units::Bytes")]
    pub multicast_bytes_max: usize,
    /// Addresses in one multicast stanza (XEP-0033), at most 255; beyond it the sender gets `not-acceptable`.
    #[serde(with = "units::U32")]
    pub multicast_addresses_max: usize,
    /// Unexpired invitations of one account, used ones included (XEP-0401); beyond it the sender gets `resource-constraint`.
    #[serde(with = "units::U32")]
    pub invitations_max: usize,
    /// Items of one roster; beyond it the device gets `resource-constraint`.
    #[serde(with = "units::U32")]
    pub roster_items_max: usize,
    /// Bytes of one roster as it is sent; beyond it the device gets `resource-constraint`.
    #[serde(with = "units::Bytes")]
    pub roster_bytes_max: usize,
    /// Longest name of a contact or of a group; beyond it the device gets `not-acceptable` (RFC 6121 §2.3.3).
    #[serde(with = "units::Bytes")]
    pub roster_name_bytes_max: usize,
    /// Groups of a contact; beyond it the device gets `not-acceptable`.
    #[serde(with = "units::U32")]
    pub roster_groups_max: usize,
    /// Subscription requests that wait for one account's answer; further ones are dropped (RFC 6121 §3.1.3).
    #[serde(with = "units::U32")]
    pub subscription_requests_max: usize,
    /// Addresses that one resource may have sent presence to of its own accord (RFC 6121 §4.6); beyond it the device gets
    /// `resource-constraint`.
    #[serde(with = "units::U32")]
    pub directed_presence_max: usize,
    /// Addresses that one account may block (XEP-0191); beyond it the device gets `resource-constraint`.
    #[serde(with = "units::U32")]
    pub blocked_max: usize,
    /// Versions of clients whose interests a shard knows from their capabilities (XEP-0115); the one not needed longest is forgotten, and
    /// asked for again.
    #[serde(with = "units::U32")]
    pub capabilities_max: usize,
    /// Bytes of the ids of pubsub nodes that one session wants to be notified of; beyond it there are no notifications of the others.
    #[serde(with = "units::Bytes")]
    pub interests_bytes_max: usize,
    /// How long a session may outlive its socket, in whole seconds: what a device gets that asks for no time, or for more.
    #[serde(with = "units::Seconds")]
    pub resume_timeout_max: u32,
    /// Stanzas that wait for other shards; beyond it the sender gets `resource-constraint`.
    #[serde(with = "units::U32")]
    pub forwards_max: usize,
    /// Effects that one shard has under way to one other, such as notifications; the others wait on the disk until that shard has done some.
    #[serde(with = "units::U32")]
    pub durables_under_way_max: u64,
    /// How long a stanza may wait for another shard that reports no progress. Then its sender gets `recipient-unavailable` of type `wait`.
    /// The stanza may still take effect. Later messages of that session to the same account get the error with it.
    /// A shard that is only slow reports its progress three times in this time, and is waited for. While a new leader is slow
    /// to take over, and shortly after, the time is two and a half times as long, up to 25 seconds.
    #[serde(with = "units::Time")]
    pub forward_timeout: Duration,
    /// How long a commit may take under lasting load; where disks or links are slow, twice the time of a commit without a queue. When a
    /// shard's queue of writes has been slower for `commit_delay_grace`, it admits only so many publishes and messages that they wait about
    /// this long in all queues together. The others get `resource-constraint` of type `wait`, unless their sender has no other
    /// stanza open, or some shard is slower than a third of `forward_timeout`. `0s`: they all wait. While commits
    /// take longer than this (25 ms with `0s`), the shard also slows its background work, such as ending the connections of a dead edge.
    #[serde(with = "units::Time")]
    pub commit_delay_target: Duration,
    /// How long commits may be slower than `commit_delay_target` before anything is refused. A shorter burst only waits. Lower it if
    /// devices retry after `wait` and latency matters more: the backlog of this time delays the first seconds of an overload.
    #[serde(with = "units::Time")]
    pub commit_delay_grace: Duration,
    /// Writes that may wait for their commit in an overloaded shard, even if they then take longer than `commit_delay_target`. Fewer
    /// make small log entries, which cost nearly as much as large ones. `2` gives the shortest wait, and less than half of the throughput.
    #[serde(with = "units::U32")]
    pub commit_queue_min: u64,
    /// How long a new leader waits for an edge that its sessions are at and that no core hears; then the edge counts as
    /// dead. An edge that is heard is waited for until it has attached nothing for `forward_timeout`.
    #[serde(with = "units::Time")]
    pub attach_timeout: Duration,
    /// How long a session whose connection has not heard of it yet waits for that connection to ask again. Below feature
    /// level 31, a new leader also ends the MQTT connections that have not resumed when none has for so long.
    #[serde(with = "units::Time")]
    pub asking_timeout: Duration,
    /// How long the answer to a stanza that wrote something is kept, for an edge that sends it again.
    #[serde(with = "units::Time")]
    pub executed_keep: Duration,
    /// Rows read at once when a queue is drained, before other work has its turn.
    #[serde(with = "units::U32")]
    pub drain_rows: usize,
    /// Most messages that wait for one shard; beyond it connections whose stanzas go there are not read.
    #[serde(with = "units::U32")]
    pub inbox_messages_max: usize,
    /// Most bytes of stanzas that wait for one shard; beyond it connections whose stanzas go there are not read.
    #[serde(with = "units::Bytes")]
    pub inbox_bytes_max: usize,
    /// Most bytes that one shard has evaluated and not given to its group; beyond it the shard evaluates nothing.
    #[serde(with = "units::Bytes")]
    pub unproposed_bytes_max: usize,
    /// Most entries of one shard that are proposed and not committed; what comes meanwhile becomes one entry. While one is in flight,
    /// the next is proposed when it has 32 KiB or has waited 20 ms.
    #[serde(with = "units::U8")]
    pub entries_in_flight_max: usize,
    /// Most sessions, pubsub nodes and rooms of one shard that have an actor at a time. Beyond it the actor that has been
    /// idle for longest is passivated; if none is idle, the entity waits for its turn.
    #[serde(with = "units::U32")]
    pub entities_active_max: usize,
    /// Most memory of the actors of one shard; beyond it those that have been idle for longest are passivated. One
    /// audience may take half of it, and the subscribers that do not fit are read for each notification.
    #[serde(with = "units::Bytes")]
    pub entities_bytes_max: usize,
    /// How long an idle actor keeps its audience or its backlog before it is passivated.
    #[serde(with = "units::Time")]
    pub entity_linger: Duration,
    /// Of components, in place of the bounds of a session.
    #[serde(skip)]
    pub component: component::Limits,
    /// Of archives.
    #[serde(skip)]
    pub archive: archive::Limits,
    /// Of push notifications.
    #[serde(skip)]
    pub push: push::Limits,
    /// Of stanzas that wait for other servers.
    #[serde(skip)]
    pub federation: QueueLimits,
    /// Of MQTT sessions and topics.
    #[serde(skip)]
    pub mqtt: mqtt::Limits,
    /// Of rooms.
    #[serde(skip)]
    pub muc: muc::Limits,
    /// Of the things service.
    #[serde(skip)]
    pub things: things::Limits,
    /// Of the trust provider.
    #[serde(skip)]
    pub trust: trust::Limits,
    /// Of pubsub nodes.
    #[serde(skip)]
    pub pubsub: pubsub::Limits,
    /// Of streams.
    #[serde(skip)]
    pub streams: streams::Limits,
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
            commit_delay_target: COMMIT_DELAY_TARGET,
            commit_delay_grace: Duration::from_secs(1),
            commit_queue_min: 256,
            attach_timeout: Duration::from_secs(2),
            asking_timeout: Duration::from_secs(30),
            executed_keep: Duration::from_secs(600),
            mqtt: mqtt::Limits::default(),
            muc: muc::Limits::default(),
            things: things::Limits::default(),
            trust: trust::Limits::default(),
            drain_rows: 32,
            pubsub: pubsub::Limits::default(),
            streams: streams::Limits::default(),
            inbox_messages_max: 4096,
            inbox_bytes_max: 4 << 20,
            unproposed_bytes_max: 1 << 20,
            entries_in_flight_max: 4,
            entities_active_max: 256,
            entities_bytes_max: 64 << 20,
            entity_linger: Duration::from_secs(2),
        }
    }
}
