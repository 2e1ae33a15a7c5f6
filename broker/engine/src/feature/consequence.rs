//! Consequences: the results of an evaluation besides its rows and its reply, in terms of accounts and their resources.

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

/// The resources of an account that get a stanza.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    /// The requesting resource.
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

/// A flag that a device sets for the rest of its session.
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

/// An action that an evaluation causes. Consequences are carried out after its writes are committed, in their order.
#[derive(Clone, Debug)]
pub enum Consequence {
    /// An iq set with this content, from the account to its own resources. Committed with the writes.
    Push(Audience, Element),
    /// A stanza for the account's own resources. Committed with the writes.
    Deliver(Audience, Stanza),
    /// Sets a flag in the requesting device's session.
    Remember(Said),
    /// A stanza that is routed to its `to` exactly once, despite failures.
    Send(Stanza),
    /// The last presence of each available resource of the account goes to this address.
    Show(Jid),
    /// Each available resource of the account is `unavailable` to this address.
    Hide(Jid),
    /// As `Hide`, for each resource that has sent directed presence to this address, or to one that is blocked with it.
    Withdraw(Jid),
    /// The account's available resources get the presence of this contact.
    Probe(BareJid),
    /// The request is answered with the shards' results of an order. Comes alone, with no writes.
    Gather(Box<Gather>),
    /// The answer to the request is a roster that takes a while to read. Comes last, with no writes.
    ReadRoster(Box<RosterReading>),
    /// An entry for the audit log.
    Audit(Audit),
    /// So many acknowledged messages for the account are lost.
    Lost(Loss, u64),
    /// An incident of the account is reported.
    Incident(Box<crate::devices::Incident>),
    /// One use of a service of the domain is counted.
    CountService(&'static str),
    /// The shard of an invited account does its part, exactly once.
    Registration(Box<RegistrationEffect>),
    /// The account publishes this avatar, or that it has none (XEP-0398 §3.2). Comes last.
    PublishAvatar(Option<Image>),
    /// Whether the account blocks any address.
    Blocks(bool),
    /// Starts the account's archive, unless it exists.
    UsesArchive,
    /// Whether the account has registrations for push notifications.
    UsesPush(bool),
    /// Copies of archived or stored messages that precede the answer to the request. Comes last, with no writes.
    Results(Vec<Arc<Stanza>>),
    /// A contact's roster relation has changed. Pubsub nodes that granted access because of it are notified.
    RelationChanged(BareJid, RosterRelation),
    /// The account blocks this address from now on, or (`false`) no longer. Its pubsub nodes are notified.
    Blocked(Jid, bool),
    /// The account gets this contact's presence and published items from now on (XEP-0163 §4.3.4).
    Sees(BareJid),
}
