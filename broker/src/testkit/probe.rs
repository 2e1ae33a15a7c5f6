//! Probes into a shard: the private state and the parts of its engine that tests ask about.

use std::sync::Arc;

use crate::shard::{Config, Io, Shard};
use heronry_broker_engine::engine::Transaction;
use heronry_broker_engine::engine::account::commands::administration::Task;
use heronry_broker_engine::federation::PairStatus;
use heronry_broker_engine::identity::SessionIdentity;
use heronry_broker_engine::link::{FrameId, SessionId, UnderWay};
use heronry_rows::Timestamp;
use heronry_xmpp::jid::{BareJid, Jid};

/// The configuration by which the shard evaluates.
pub fn config(shard: &Shard) -> &Arc<Config> {
    shard.engine.config()
}

/// The same, to change it within a term.
pub fn config_mut(shard: &mut Shard) -> &mut Config {
    shard.engine.config_mut()
}

/// Whether the shard looks for topics that contracts grant.
pub fn has_granted_levels(shard: &Shard) -> bool {
    config(shard).policies.granted_levels != 0
}

/// How many subscriptions of MQTT clients the shard's index has in memory.
pub fn cached_subscriptions(shard: &Shard) -> usize {
    shard.services().mqtt.sessions.cached_subscriptions()
}

/// Whether the shard's leader has yet to read some of its exclusions.
pub fn has_unread_exclusions(shard: &Shard) -> bool {
    shard.engine.has_unread_exclusions()
}

/// Takes the next time from the shard's clock.
pub fn stamp(shard: &mut Shard, io: &Io<'_>) -> Timestamp {
    shard.engine.stamp(io)
}

/// The priority of each session of XMPP; none unless it is available.
pub fn priorities(shard: &Shard) -> Vec<Option<i8>> {
    let sessions = shard.engine.sessions().numbered_if_awake(0..u32::MAX);
    sessions.map(|session| session.priority).collect()
}

/// The identities of an account's sessions, those of XMPP first.
pub fn identities_of(shard: &Shard, disk: &dyn heronry_rows::Rows, account: &str) -> Vec<SessionIdentity> {
    shard.identities_of(account, disk)
}

/// The version of the credentials of an account, if it exists and can be read.
pub fn credentials_version(shard: &Shard, account: &BareJid, io: &Io<'_>) -> Option<u64> {
    Some(shard.engine.account(account, io).ok()??.version)
}

/// Whether an account blocks an address.
pub fn blocks(shard: &Shard, account: &BareJid, other: &Jid, io: &Io<'_>) -> bool {
    shard.engine.blocks(account, other, io)
}

/// Notes in one transaction that an account has executed these frames, without replies.
pub fn note_executed(shard: &mut Shard, account: &BareJid, session: SessionId, frames: &[u64], io: &mut Io<'_>) {
    let mut transaction = Transaction::of(account);
    for &frame in frames {
        let id = FrameId {
            session,
            frame,
            settled: 0,
        };
        shard.engine.note_executed(&mut transaction, account, id, &[], io);
    }
    shard.engine.finish(transaction, io);
}

/// Whether an account would know this frame as a repeat.
pub fn is_executed(shard: &Shard, account: &BareJid, session: SessionId, frame: u64, io: &Io<'_>) -> bool {
    shard.engine.executed(account, session, frame, io).is_some()
}

/// Keeps deliveries as if they had been under way when the shard's last term ended.
pub fn add_under_way(shard: &mut Shard, under_way: UnderWay) {
    shard.engine.add_under_way(under_way);
}

/// The queues for other servers.
pub fn federation_status(shard: &Shard) -> Vec<PairStatus> {
    shard.engine.federation_status()
}

/// The number of records in each of the shard's parts of a stream, committed or not.
pub fn appended_records(shard: &Shard, domain: &str, stream: &str) -> Option<Vec<u64>> {
    let stream = shard.engine.catalogs().stream(domain, stream)?;
    let parts = shard.engine.parts().of(stream.id);
    Some(parts.map(|part| part.head.records).collect())
}

/// The node of each command for administrators (XEP-0133).
pub fn administration_nodes() -> Vec<String> {
    Task::all().map(Task::node).collect()
}

/// All that the services keep in memory, as text to search.
pub fn services_text(shard: &Shard) -> String {
    format!("{:?}", shard.services())
}
