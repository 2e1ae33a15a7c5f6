//! Blocking Command (XEP-0191): an account neither receives stanzas from a blocked address nor sends stanzas to it.

pub(crate) mod check;
mod list;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use crate::engine::account::blocking_reports;
use crate::engine::account::roster::row::contacts;
use crate::feature::{Audience, Context, Feature, Payload, Said, Target};
use crate::rows::unreadable;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
pub(crate) use heronry_xmpp::xep::blocking::blocked;
pub(crate) use heronry_xmpp::xep::blocking::{BLOCK, BLOCKLIST, Command, NS, UNBLOCK};
use heronry_xmpp::xml::Element;
use list::{blocked_key, blocked_prefix};
pub use list::{covers, matches};

/// Answers the three commands.
#[derive(Debug)]
pub struct Blocking;

impl Feature for Blocking {
    fn spec(&self) -> &'static Spec {
        &Spec {
            document: "XEP-0191",
            title: "Blocking Command",
            version: "1.3",
            host_features: &[NS],
            account_features: &[],
        }
    }

    fn payloads(&self) -> &'static [Payload] {
        const {
            &[
                Payload::new(BLOCKLIST, NS),
                Payload::new(BLOCK, NS),
                Payload::new(UNBLOCK, NS),
            ]
        }
    }

    fn iq(&self, context: &mut Context<'_>, target: Target, request: &Stanza) -> Result<Option<Element>, StanzaError> {
        target.own_only()?;
        let Kind::Iq(type_ @ (IqType::Get | IqType::Set)) = request.kind else {
            return Err(StanzaError::bad_request());
        };
        let element = request.payload_element().map_err(|_| StanzaError::bad_request())?;
        let command = Command::parse(type_, &element)?;
        let blocked = blocked_by(context)?;
        let after: BTreeSet<Jid> = match &command {
            Command::List => {
                // §3.3: a resource that has requested the list gets pushes of its changes.
                context.remember(Said::Blocklist);
                return Ok(Some(heronry_xmpp::xep::blocking::list(&blocked)));
            }
            Command::Block(jids) => blocked.union(jids).cloned().collect(),
            Command::Unblock(jids) => blocked.difference(jids).cloned().collect(),
            Command::UnblockAll => BTreeSet::new(),
        };
        if after.len() > context.config.limits.blocked_max.max(blocked.len()) {
            return Err(StanzaError::resource_constraint()
                .with_text("this account blocks too many addresses (limits.shard.blocked_max)"));
        }
        change(context, &blocked, &after)?;
        if let Some(push) = command.push() {
            context.push(Audience::Blocklist, push);
        }
        if matches!(command, Command::Block(_)) {
            blocking_reports::forward(context, &element);
            for (about, act) in blocking_reports::reports(&element) {
                context.audit(act, about.as_str());
            }
        }
        Ok(None)
    }
}

fn blocked_by(context: &Context<'_>) -> Result<BTreeSet<Jid>, StanzaError> {
    let prefix = blocked_prefix(context.account);
    let rows = context.scan(&prefix, &prefix, context.config.limits.blocked_max)?;
    let jid = |key: &[u8]| Jid::parse(std::str::from_utf8(key.get(prefix.len()..)?).ok()?).ok();
    Ok(rows.into_iter().filter_map(|(key, _)| jid(&key)).collect())
}

/// Stores the new list (§3.3, §3.4). Blocked subscribers and recipients of directed presence get unavailable presence.
/// Unblocked contacts get the account's presence again, and the account gets their presence and last items.
fn change(context: &mut Context<'_>, before: &BTreeSet<Jid>, after: &BTreeSet<Jid>) -> Result<(), StanzaError> {
    let limits = &context.config.limits;
    let max = limits.roster_items_max + limits.subscription_requests_max;
    let contacts = contacts(&context.rows.view(), context.account, max).map_err(unreadable)?;
    for jid in after.difference(before) {
        context.put(blocked_key(context.account, jid.as_str()), Bytes::new());
    }
    for jid in before.difference(after) {
        context.delete(blocked_key(context.account, jid.as_str()));
    }
    let hidden = |list: &BTreeSet<Jid>, contact: &Jid| list.iter().any(|blocked| covers(blocked, contact));
    for (contact, row) in contacts {
        let (sees, is_seen) = (row.state().discloses(), row.state().receives());
        let changes = (hidden(before, &contact), hidden(after, &contact));
        if changes == (true, false) && is_seen {
            context.probe(contact.to_bare());
            context.sees(contact.to_bare());
        }
        match changes {
            _ if !sees => {}
            (false, true) => context.hide(contact),
            (true, false) => context.show(contact),
            _ => one_resource(context, &contact, before, after),
        }
    }
    for jid in after.difference(before) {
        context.withdraw(jid.clone());
        context.blocked(jid.clone(), true);
    }
    for jid in before.difference(after) {
        context.blocked(jid.clone(), false);
    }
    context.blocks(!after.is_empty());
    Ok(())
}

/// §6: a single resource of a contact may be blocked, too. Stanzas to the contact's bare JID may still reach it, since
/// the contact's own account decides which resources get them.
fn one_resource(context: &mut Context<'_>, contact: &Jid, before: &BTreeSet<Jid>, after: &BTreeSet<Jid>) {
    let of_contact = |jid: &&Jid| !jid.is_bare() && jid.bare_str() == contact.as_str();
    for jid in after.difference(before).filter(of_contact) {
        context.hide(jid.clone());
    }
    for jid in before.difference(after).filter(of_contact) {
        context.show(jid.clone());
    }
}

/// The reply to a blocked sender (§3.3): the error that an unknown account would give, and none for presence.
pub(crate) fn answer(stanza: &Stanza) -> Vec<Arc<Stanza>> {
    let gets_error = stanza.kind.is_message() || stanza.kind.is_request();
    let error = gets_error
        .then(|| stanza.error(&StanzaError::service_unavailable()))
        .flatten();
    error.map(Arc::new).into_iter().collect()
}
