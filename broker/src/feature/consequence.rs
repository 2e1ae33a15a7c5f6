//! Consequences: what an evaluation causes besides its rows and its reply, in the words of accounts and their
//! resources.

use std::sync::Arc;

use crate::engine::account::avatar::Image;
use crate::engine::account::commands::Gather;
use crate::engine::account::registration::keys::RegistrationEffect;
use crate::engine::account::roster::reading::RosterReading;
use crate::engine::account::roster::relation::RosterRelation;
use crate::engine::{Audit, Loss};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::Stanza;
use heronry_xmpp::xml::Element;

/// Which resources of an account hear of something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    /// The one that asks.
    Origin,
    /// Those that have sent presence (RFC 6121 §4.2).
    Available,
    /// Those that asked for the roster (RFC 6121 §2.2).
    Interested,
    /// Those that asked for the block list (XEP-0191 §3.2).
    Blocklist,
    /// Those that enabled message carbons (XEP-0280 §4).
    Carbons,
}

/// What a device lets its session know, until the session ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Said {
    /// It asked for the roster.
    Roster,
    /// It asked for the block list.
    Blocklist,
    /// It enables or disables message carbons.
    Carbons(bool),
    /// It retrieves stored messages itself (XEP-0013).
    RetrievesStored,
    /// Its messages are stored until it removes them.
    HasInbox,
}

/// What an evaluation causes, after its writes are committed and in the order in which it was said.
#[derive(Clone, Debug)]
pub enum Consequence {
    /// An iq set with this content, from the account to its own resources. Committed with the writes.
    Push(Audience, Element),
    /// A stanza for the account's own resources. Committed with the writes.
    Deliver(Audience, Stanza),
    /// The session of the device that asks keeps this in mind.
    Remember(Said),
    /// A stanza that is routed to its `to` exactly once, whatever dies.
    Send(Stanza),
    /// The last presence of each available resource of the account goes to this address.
    Show(Jid),
    /// Each available resource of the account is `unavailable` to this address.
    Hide(Jid),
    /// So is each resource that has shown itself of its own accord to this address, or to one that is blocked with it.
    Withdraw(Jid),
    /// The account's available resources are told the presence of this contact.
    Probe(BareJid),
    /// The answer to the request is what shards say to an order. Comes alone, with no writes.
    Gather(Box<Gather>),
    /// The answer to the request is a roster that takes a while to read. Comes last, with no writes.
    ReadRoster(Box<RosterReading>),
    /// The audit log says this.
    Audit(Audit),
    /// So many acknowledged messages for the account are lost.
    Lost(Loss, u64),
    /// One use of a service of the domain is counted.
    CountService(&'static str),
    /// The shard of an invited account does its part, exactly once.
    Registration(Box<RegistrationEffect>),
    /// The account publishes this avatar, or that it has none (XEP-0398 §3.2). Comes last.
    PublishAvatar(Option<Image>),
    /// Whether the account blocks anybody.
    Blocks(bool),
    /// The account's archive begins, unless it has.
    UsesArchive,
    /// Whether the account has registrations for push notifications.
    UsesPush(bool),
    /// Copies of archived or stored messages that precede the answer to the request. Comes last, with no writes.
    Results(Vec<Arc<Stanza>>),
    /// The roster says this about a contact from now on: pubsub nodes that let it in because of that hear of it.
    RelationChanged(BareJid, RosterRelation),
    /// The account blocks this address from now on, or (`false`) no more: its pubsub nodes hear of it.
    Blocked(Jid, bool),
    /// The account sees the presence of this one from now on, and what it publishes (XEP-0163 §4.3.4).
    Sees(BareJid),
}
