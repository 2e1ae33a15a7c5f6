//! Services: which kind of entity answers for which address. A new kind of entity is a folder of its own, a line in [`SERVICES`], and its tables in
//! [`tables`](crate::tables).
//!
//! The domains themselves and their accounts are no services: RFC 6120 §10 and RFC 6121 §8 say what becomes of stanzas for them
//! ([`shard`](crate::engine)).

pub mod archive;
pub mod mqtt;
pub mod muc;
pub mod pubsub;
pub mod things;
pub mod upload;

use std::sync::Arc;

use crate::engine::session::Receipt;
use crate::engine::{Config, Io, SessionIndex, Shard};
use crate::link::Forward;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::Stanza;

/// Every kind of entity that has addresses beside those of accounts, in the order in which they are asked.
static SERVICES: &[&dyn Service] = &[
    &pubsub::PubsubService,
    &muc::shard::RoomService,
    &things::ThingsService,
    &upload::UploadService,
];

/// Entities of one kind, at addresses of their own such as `pubsub.example.org`. Each is in the shard of its address and is evaluated there.
pub(crate) trait Service: Sync {
    /// The domains at which they are, as this configuration has them: what disco#items lists.
    fn domains(&self, config: &Config) -> Vec<Box<str>>;

    /// Whether one of them may be at this address.
    fn has(&self, config: &Config, to: &Jid) -> bool;

    /// A device of this shard has sent one of them the stanza in its frame `frame`; `repeat`: perhaps not for the first time. Every frame is settled or
    /// forwarded: to the shard of its address, unless a kind of entity does something else.
    fn sent(
        &self,
        shard: &mut Shard,
        sender: SessionIndex,
        frame: u64,
        repeat: bool,
        stanza: Arc<Stanza>,
        io: &mut Io<'_>,
    ) {
        shard.forward_to_address(sender, frame, repeat, stanza, io);
    }

    /// A stanza has come for one of them that is in this shard. Whoever holds the receipt is answered once, after a failover again.
    fn forwarded(&self, shard: &mut Shard, receipt: Receipt, forward: Forward, io: &mut Io<'_>);
}

/// The domains of all services.
pub(crate) fn domains(config: &Config) -> impl Iterator<Item = Box<str>> {
    SERVICES.iter().flat_map(|service| service.domains(config))
}

/// The service that has an address.
pub(crate) fn at(config: &Config, to: &Jid) -> Option<&'static dyn Service> {
    SERVICES.iter().copied().find(|service| service.has(config, to))
}

/// The domains of services that belong to `domain` (XEP-0030 §4): `pubsub.example.org` to `example.org`.
pub(crate) fn of_domain(config: &Config, domain: &str) -> impl Iterator<Item = Box<str>> {
    let all = SERVICES.iter().flat_map(|service| service.domains(config));
    all.filter(move |service| service.split_once('.').is_some_and(|(_, of)| of == domain))
}
