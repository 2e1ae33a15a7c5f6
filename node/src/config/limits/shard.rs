//! `[limits.shard]`: accounts and sessions.

use std::time::Duration;

use heronry_broker::shard;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::super::units;
use super::{Limits, count, number};

/// `[limits.shard]`: what a shard keeps for accounts and their sessions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Shard {
    /// Sessions of one account. Beyond it the one ends that has waited longest to be resumed, and what its device did not get is kept; where all
    /// have a device, a bind gets `resource-constraint` (RFC 6120 §7.6.2.1).
    pub sessions_per_account_max: u32,
    /// Clients of one account that have tokens to log in with (XEP-0484); beyond it the one whose token would end first needs its
    /// password again.
    pub tokens_per_account_max: u32,
    /// Bytes under way to one device; beyond it its session queues in rows until the device has read, or acknowledged (XEP-0198), some.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub session_credit_bytes: usize,
    /// Bytes that one session may have queued in rows; beyond it the session ends, and what is queued is stored for its account.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub session_queue_bytes_max: usize,
    /// Further bytes of that queue, which only stanzas above 128 KiB may use.
    /// Follows `limits.payload_bytes_max`: three to four of the largest stanzas.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub session_queue_large_bytes_max: usize,
    /// Messages stored for one account that is away; beyond it the sender gets `service-unavailable` (XEP-0160 §3).
    pub stored_messages_max: u32,
    /// Bytes of the messages stored for one account that is away; beyond it the sender gets `service-unavailable`.
    /// Follows `limits.payload_bytes_max`: four of the largest stanzas.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub stored_bytes_max: usize,
    /// Elements that an account may keep under XEP-0049; beyond it the device gets `resource-constraint`.
    pub private_elements_max: u32,
    /// Most bytes of a vCard (XEP-0054); a larger one is `not-acceptable`.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub vcard_bytes_max: usize,
    /// Bytes of the blacklist, of the whitelist, and of the list of administrators (XEP-0133); beyond it the command fails.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub access_list_bytes_max: usize,
    /// Bytes of all copies of one multicast stanza; beyond it the sender gets `not-acceptable`.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub multicast_bytes_max: usize,
    /// Addresses in one multicast stanza (XEP-0033), at most 255; beyond it the sender gets `not-acceptable`.
    pub multicast_addresses_max: u32,
    /// Unexpired invitations of one account, used ones included (XEP-0401); beyond it the sender gets `resource-constraint`.
    pub invitations_max: u32,
    /// Items of one roster; beyond it the device gets `resource-constraint`.
    pub roster_items_max: u32,
    /// Bytes of one roster as it is sent; beyond it the device gets `resource-constraint`.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub roster_bytes_max: usize,
    /// Longest name of a contact or of a group; beyond it the device gets `not-acceptable` (RFC 6121 §2.3.3).
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub roster_name_bytes_max: usize,
    /// Groups of a contact; beyond it the device gets `not-acceptable`.
    pub roster_groups_max: u32,
    /// Subscription requests that wait for one account's answer; further ones are dropped (RFC 6121 §3.1.3).
    pub subscription_requests_max: u32,
    /// Addresses that one resource may have sent presence to of its own accord (RFC 6121 §4.6); beyond it the device gets
    /// `resource-constraint`.
    pub directed_presence_max: u32,
    /// Addresses that one account may block (XEP-0191); beyond it the device gets `resource-constraint`.
    pub blocked_max: u32,
    /// Versions of clients whose interests a shard knows from their capabilities (XEP-0115); the one not needed longest is forgotten, and
    /// asked for again.
    pub capabilities_max: u32,
    /// Bytes of the ids of pubsub nodes that one session wants to be notified of; beyond it there are no notifications of the others.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub interests_bytes_max: usize,
    /// How long a session may outlive its socket, in whole seconds: what a device gets that asks for no time, or for more.
    #[serde(with = "units::duration")]
    #[schemars(with = "units::Time")]
    pub resume_timeout_max: Duration,
    /// Stanzas that wait for other shards; beyond it the sender gets `resource-constraint`.
    pub forwards_max: u32,
    /// Effects that one shard has under way to one other, such as notifications; the others wait on the disk until that shard has done some.
    pub durables_under_way_max: u32,
    /// How long a stanza may wait for another shard. Then its sender gets `recipient-unavailable` of type `wait`.
    #[serde(with = "units::duration")]
    #[schemars(with = "units::Time")]
    pub forward_timeout: Duration,
    /// How long a commit may take under lasting load; where disks or links are slow, twice the time of a commit without a queue. When a
    /// shard's queue of writes has been slower for `commit_delay_grace`, it admits only so many publishes and messages that they wait about
    /// this long in all queues together. The others get `resource-constraint` of type `wait`. `0s`: they all wait.
    #[serde(with = "units::duration")]
    #[schemars(with = "units::Time")]
    pub commit_delay_target: Duration,
    /// How long commits may be slower than `commit_delay_target` before anything is refused. A shorter burst only waits. Lower it if
    /// devices retry after `wait` and latency matters more: the backlog of this time delays the first seconds of an overload.
    #[serde(with = "units::duration")]
    #[schemars(with = "units::Time")]
    pub commit_delay_grace: Duration,
    /// How long a new leader waits for an edge that its sessions are at and that no core hears; then the edge counts as
    /// dead. An edge that is heard is waited for up to `forward_timeout`.
    #[serde(with = "units::duration")]
    #[schemars(with = "units::Time")]
    pub attach_timeout: Duration,
    /// How long a session whose connection has not heard of it yet waits for that connection to ask again.
    #[serde(with = "units::duration")]
    #[schemars(with = "units::Time")]
    pub asking_timeout: Duration,
    /// How long the answer to a stanza that wrote something is kept, for an edge that sends it again.
    #[serde(with = "units::duration")]
    #[schemars(with = "units::Time")]
    pub executed_keep: Duration,
    /// Rows read at once when a queue is drained, before other work has its turn.
    pub drain_rows: u32,
    /// Most messages that wait for one shard; beyond it connections whose stanzas go there are not read.
    pub inbox_messages_max: u32,
    /// Most bytes of stanzas that wait for one shard; beyond it connections whose stanzas go there are not read.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub inbox_bytes_max: usize,
    /// Most bytes that one shard has evaluated and not given to its group; beyond it the shard evaluates nothing.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub unproposed_bytes_max: usize,
    /// Most entries of one shard that are proposed and not committed; what comes meanwhile becomes one entry. While one is in flight,
    /// the next is proposed when it has 32 KiB or has waited 20 ms.
    pub entries_in_flight_max: u8,
    /// Most sessions of one shard that are drained at a time; the others wait.
    pub entities_active_max: u32,
    /// How long such a session keeps what it needs for that when there is nothing to drain any more.
    #[serde(with = "units::duration")]
    #[schemars(with = "units::Time")]
    pub entity_linger: Duration,
}

impl Limits {
    /// The bounds of a shard.
    pub fn shard_limits(&self) -> shard::Limits {
        let shard = &self.shard;
        shard::Limits {
            sessions_per_account_max: count(shard.sessions_per_account_max),
            tokens_per_account_max: count(shard.tokens_per_account_max),
            session_credit_bytes: shard.session_credit_bytes,
            session_queue_bytes_max: shard.session_queue_bytes_max,
            session_queue_large_bytes_max: shard.session_queue_large_bytes_max,
            component: self.component.limits(),
            stored_messages_max: shard.stored_messages_max,
            stored_bytes_max: shard.stored_bytes_max,
            archive: self.archive.limits(self.stanza_bytes_max),
            mqtt: self.mqtt.limits(self.payload_bytes_max),
            push: self.push.limits(),
            private_elements_max: count(shard.private_elements_max),
            vcard_bytes_max: shard.vcard_bytes_max,
            access_list_bytes_max: shard.access_list_bytes_max,
            multicast_bytes_max: shard.multicast_bytes_max,
            multicast_addresses_max: count(shard.multicast_addresses_max),
            invitations_max: count(shard.invitations_max),
            roster_items_max: count(shard.roster_items_max),
            roster_bytes_max: shard.roster_bytes_max,
            roster_name_bytes_max: shard.roster_name_bytes_max,
            roster_groups_max: count(shard.roster_groups_max),
            subscription_requests_max: count(shard.subscription_requests_max),
            directed_presence_max: count(shard.directed_presence_max),
            blocked_max: count(shard.blocked_max),
            capabilities_max: count(shard.capabilities_max),
            interests_bytes_max: shard.interests_bytes_max,
            resume_timeout_max: u32::try_from(shard.resume_timeout_max.as_secs()).unwrap_or(u32::MAX),
            federation: self.federation.queue_limits(),
            forwards_max: count(shard.forwards_max),
            durables_under_way_max: shard.durables_under_way_max.into(),
            forward_timeout: shard.forward_timeout,
            commit_delay_target: shard.commit_delay_target,
            commit_delay_grace: shard.commit_delay_grace,
            attach_timeout: shard.attach_timeout,
            asking_timeout: shard.asking_timeout,
            executed_keep: shard.executed_keep,
            things: self.things.limits(),
            drain_rows: count(shard.drain_rows),
            muc: self.muc.limits(),
            pubsub: self.pubsub.limits(self.former.item),
        }
    }

    /// The bounds of what waits around a shard.
    pub(crate) fn inbox_limits(&self) -> crate::shard::ShardLimits {
        crate::shard::ShardLimits {
            inbox_messages_max: count(self.shard.inbox_messages_max),
            inbox_bytes_max: self.shard.inbox_bytes_max,
            unproposed_bytes_max: self.shard.unproposed_bytes_max,
            entries_in_flight_max: usize::from(self.shard.entries_in_flight_max),
            entities_active_max: count(self.shard.entities_active_max),
            entity_linger: self.shard.entity_linger,
            ..crate::shard::ShardLimits::default()
        }
    }
}

impl Default for Shard {
    fn default() -> Self {
        let limits = shard::Limits::default();
        let inbox = crate::shard::ShardLimits::default();
        Self {
            sessions_per_account_max: number(limits.sessions_per_account_max),
            tokens_per_account_max: number(limits.tokens_per_account_max),
            session_credit_bytes: limits.session_credit_bytes,
            session_queue_bytes_max: limits.session_queue_bytes_max,
            session_queue_large_bytes_max: limits.session_queue_large_bytes_max,
            stored_messages_max: limits.stored_messages_max,
            stored_bytes_max: limits.stored_bytes_max,
            private_elements_max: number(limits.private_elements_max),
            vcard_bytes_max: limits.vcard_bytes_max,
            access_list_bytes_max: limits.access_list_bytes_max,
            multicast_bytes_max: limits.multicast_bytes_max,
            multicast_addresses_max: number(limits.multicast_addresses_max),
            invitations_max: number(limits.invitations_max),
            roster_items_max: number(limits.roster_items_max),
            roster_bytes_max: limits.roster_bytes_max,
            roster_name_bytes_max: limits.roster_name_bytes_max,
            roster_groups_max: number(limits.roster_groups_max),
            subscription_requests_max: number(limits.subscription_requests_max),
            directed_presence_max: number(limits.directed_presence_max),
            blocked_max: number(limits.blocked_max),
            capabilities_max: number(limits.capabilities_max),
            interests_bytes_max: limits.interests_bytes_max,
            resume_timeout_max: Duration::from_secs(limits.resume_timeout_max.into()),
            forwards_max: number(limits.forwards_max),
            durables_under_way_max: u32::try_from(limits.durables_under_way_max).unwrap_or(u32::MAX),
            forward_timeout: limits.forward_timeout,
            commit_delay_target: limits.commit_delay_target,
            commit_delay_grace: limits.commit_delay_grace,
            attach_timeout: limits.attach_timeout,
            asking_timeout: limits.asking_timeout,
            executed_keep: limits.executed_keep,
            drain_rows: number(limits.drain_rows),
            inbox_messages_max: number(inbox.inbox_messages_max),
            inbox_bytes_max: inbox.inbox_bytes_max,
            unproposed_bytes_max: inbox.unproposed_bytes_max,
            entries_in_flight_max: u8::try_from(inbox.entries_in_flight_max).unwrap_or(u8::MAX),
            entities_active_max: number(inbox.entities_active_max),
            entity_linger: inbox.entity_linger,
        }
    }
}
