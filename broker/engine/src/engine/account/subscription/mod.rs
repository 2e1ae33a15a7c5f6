//! RFC 6121 §3: evaluation of subscription stanzas in the sender's and the recipient's account. The states and their
//! changes are in [`states`]; each side commits its half, and the stanza between them is a durable effect.

pub(crate) mod delivery;
pub mod states;

use self::states::{Disclosure, Side, State, Verb};
use super::registration::invitations;
use super::roster::change::{change, contact};
use super::roster::row::ContactRow;
use crate::feature::{Audience, Context};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{Kind, PresenceType, Stanza, StanzaError};

impl Verb {
    /// The verb of a presence, if it is about subscriptions.
    pub fn of(kind: Kind) -> Option<Self> {
        match kind {
            Kind::Presence(PresenceType::Subscribe) => Some(Self::Subscribe),
            Kind::Presence(PresenceType::Unsubscribe) => Some(Self::Unsubscribe),
            Kind::Presence(PresenceType::Subscribed) => Some(Self::Subscribed),
            Kind::Presence(PresenceType::Unsubscribed) => Some(Self::Unsubscribed),
            _ => None,
        }
    }

    /// The presence type of the verb.
    pub(crate) fn presence_type(self) -> PresenceType {
        match self {
            Self::Subscribe => PresenceType::Subscribe,
            Self::Unsubscribe => PresenceType::Unsubscribe,
            Self::Subscribed => PresenceType::Subscribed,
            Self::Unsubscribed => PresenceType::Unsubscribed,
        }
    }
}

/// The account sends `verb` to `other` (§3.1.2, §3.1.5, §3.2.2, §3.3.2, §3.4.2).
///
/// # Errors
/// When the roster has no room, or cannot be read; nothing is written then.
pub(crate) fn sent(context: &mut Context<'_>, verb: Verb, other: &BareJid, stanza: &Stanza) -> Result<(), StanzaError> {
    let jid = Jid::from(other);
    let row = contact(context, &jid)?;
    let state = state(row.as_ref());
    let outcome = states::outbound(state, verb);
    store(context, &jid, row, state, outcome.next, None)?;
    let disclosure = state.disclosure(outcome.next);
    if disclosure == Some(Disclosure::Ends) {
        context.hide(jid.clone());
    }
    if outcome.route {
        context.send(stamped(stanza, context.account, &jid));
    }
    if disclosure == Some(Disclosure::Begins) {
        context.show(jid);
    }
    Ok(())
}

/// The account receives `verb` from `other` (§3.1.3, §3.1.6, §3.2.3, §3.3.3).
///
/// # Errors
/// When the roster has no room, or cannot be read; nothing is written then.
pub(crate) fn received(
    context: &mut Context<'_>,
    verb: Verb,
    other: &BareJid,
    stanza: &Stanza,
) -> Result<(), StanzaError> {
    let jid = Jid::from(other);
    let row = contact(context, &jid)?;
    let state = state(row.as_ref());
    // XEP-0379 §3.5: an invitation is a pre-approval, and is answered with a request of the account's own.
    let invited = verb == Verb::Subscribe && invitations::redeem_for_subscription(context, stanza)?;
    let mut before = state;
    if invited {
        (before.from, before.approved) = (Side::None, true);
    }
    let mut outcome = states::inbound(before, verb);
    let asks_back = invited && !state.receives();
    if invited {
        outcome.next.approved = state.approved;
    }
    if asks_back {
        outcome.next.to = Side::Pending;
    }
    let delivered = stanza.clone().with_to(context.account);
    if outcome.deliver {
        // §3.1.6: before the push.
        let audience = if verb == Verb::Subscribe {
            Audience::Available
        } else {
            Audience::Interested
        };
        context.deliver(audience, delivered.clone());
    }
    store(context, &jid, row, state, outcome.next, Some(&delivered))?;
    if let Some(reply) = outcome.reply {
        let mut reply = Stanza::presence(reply.presence_type(), []);
        // As in the example of §3.1.3.
        reply.id.clone_from(&stanza.id);
        context.send(stamped(&reply, context.account, &jid));
    }
    if asks_back {
        let request = Stanza::presence(PresenceType::Subscribe, []);
        context.send(stamped(&request, context.account, &jid));
    }
    if !state.receives() && outcome.next.receives() {
        context.sees(other.clone());
    }
    // A request that was granted before is answered with presence, too: a contact that asks again has lost it.
    let asks_again = verb == Verb::Subscribe && outcome.next.discloses();
    match state.disclosure(outcome.next) {
        Some(Disclosure::Ends) => context.hide(jid),
        Some(Disclosure::Begins) => context.show(jid),
        None if asks_again => context.show(jid),
        None => {}
    }
    Ok(())
}

/// XEP-0401 §5.5: the account and `other` see each other, because one has invited the other.
///
/// # Errors
/// When the roster has no room, or cannot be read.
pub(crate) fn make_mutual(context: &mut Context<'_>, other: &BareJid) -> Result<(), StanzaError> {
    let jid = Jid::from(other);
    let row = contact(context, &jid)?;
    let state = state(row.as_ref());
    let both = State {
        to: Side::Subscribed,
        from: Side::Subscribed,
        ..state
    };
    store(context, &jid, row, state, both, None)
}

fn state(row: Option<&ContactRow>) -> State {
    row.map(ContactRow::state).unwrap_or_default()
}

/// Stores the contact with another state; a request that waits is kept whole (§3.1.3, rule 4).
fn store(
    context: &mut Context<'_>,
    jid: &Jid,
    row: Option<ContactRow>,
    state: State,
    next: State,
    request: Option<&Stanza>,
) -> Result<(), StanzaError> {
    let mut after = row.clone().unwrap_or_default();
    after.set_state(next);
    // §3.1.3: a pending request alone creates no item; any other change does.
    after.listed |= state.shows_otherwise(next);
    if !next.is_requested() {
        after.request = None;
    } else if !state.is_requested() {
        after.request = request.map(Stanza::encode);
    }
    change(context, jid, row.as_ref(), after)
}

/// §3.1.2: from bare JID to bare JID.
fn stamped(stanza: &Stanza, account: &BareJid, to: &Jid) -> Stanza {
    stanza.clone().with_from(account).with_to(to.clone())
}
