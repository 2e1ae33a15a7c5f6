//! RFC 6121 §2: the roster of an account, with versioning.

pub(crate) mod change;
pub(crate) mod long;
pub mod payload;
pub(crate) mod reading;
pub mod relation;
pub mod row;

use crate::feature::{Audience, Context, Feature, Payload, Said, Target};
use crate::rows::unreadable;
use change::{change, contact};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xml::Element;
use payload::{Item, ItemLimits, NS, Request};
use reading::{AT_ONCE_MAX, RosterAnswer, RosterReading};
use row::{ContactRow, RosterRow, contacts};

/// More changes than this since a client's version, and it gets the whole roster (§2.6.3).
const PUSHES_MAX: usize = 64;

/// Whether a request is about the roster.
pub(crate) fn is_request(stanza: &Stanza) -> bool {
    stanza.is_payload("query", NS)
}

/// Answers roster gets and sets.
#[derive(Debug)]
pub struct Roster;

impl Feature for Roster {
    fn spec(&self) -> &'static Spec {
        &Spec {
            document: "RFC 6121",
            title: "Rosters, presence and subscriptions",
            version: "",
            host_features: &[NS],
            account_features: &[],
        }
    }

    fn payloads(&self) -> &'static [Payload] {
        const { &[Payload::new("query", NS)] }
    }

    fn iq(&self, context: &mut Context<'_>, target: Target, request: &Stanza) -> Result<Option<Element>, StanzaError> {
        target.own_only()?;
        let query = request.payload_element().map_err(|_| StanzaError::bad_request())?;
        let type_ = match request.kind {
            Kind::Iq(type_) => type_,
            _ => IqType::Get,
        };
        let limits = &context.config.limits;
        let limits = ItemLimits {
            name_bytes_max: limits.roster_name_bytes_max,
            group_bytes_max: limits.roster_name_bytes_max,
            groups_max: limits.roster_groups_max,
        };
        match Request::parse(type_, &query, &limits)? {
            Request::Get { version } => get(context, version.as_deref()),
            Request::Put { jid, name, groups } => put(context, &jid, name, groups).map(|()| None),
            Request::Remove { jid } => remove(context, &jid).map(|()| None),
        }
    }
}

/// §2.2: answers a roster get. The resource gets roster pushes from then on.
fn get(context: &mut Context<'_>, version: Option<&str>) -> Result<Option<Element>, StanzaError> {
    context.remember(Said::Roster);
    // A privileged component (XEP-0356) has no session here that could get changes or a late answer.
    let is_device = !context.origin.is_bare();
    let version = version.filter(|_| is_device);
    let roster = change::roster(context)?;
    if version.is_some_and(|version| roster.version > 0 && version.parse() == Ok(roster.version)) {
        // §2.6.3: nothing has changed, and nothing need be read.
        return Ok(None);
    }
    let limits = &context.config.limits;
    let max = limits.roster_items_max + limits.subscription_requests_max;
    if is_device && (roster.items + roster.requests) as usize > AT_ONCE_MAX {
        let reading = RosterReading::new(context.account.clone(), version.map(str::to_owned), max);
        context.read_roster(reading);
        return Ok(None);
    }
    let contacts = contacts(&context.rows.view(), context.account, max).map_err(unreadable)?;
    let answer = RosterAnswer::of(&roster, &contacts, version);
    for change in answer.changes {
        context.push(Audience::Origin, change);
    }
    Ok(answer.content)
}

/// The changes since a client's version, unless they are no longer known or the whole roster is shorter.
fn changes_since(version: &str, roster: &RosterRow, contacts: &[(Jid, ContactRow)]) -> Option<Vec<(u64, Item)>> {
    let version: u64 = version.parse().ok()?;
    if version > roster.version || version < roster.forgotten || (version == 0 && roster.version > 0) {
        return None;
    }
    let changed = contacts.iter().filter(|(_, row)| row.listed && row.version > version);
    let changed = changed.map(|(jid, row)| (row.version, item(jid, row)));
    let removed = roster.removed.iter().filter(|removed| removed.version > version);
    let removed = removed.filter_map(|removed| {
        let jid = Jid::parse(&removed.jid).ok()?;
        Some((removed.version, Item::Removed { jid }))
    });
    let mut changes: Vec<(u64, Item)> = changed.chain(removed).collect();
    changes.sort_unstable_by_key(|(version, _)| *version);
    let items = contacts.iter().filter(|(_, row)| row.listed).count();
    (changes.len() <= PUSHES_MAX.min(items.max(1))).then_some(changes)
}

/// §2.3, §2.4: adds or replaces an item. Its subscription does not change.
fn put(context: &mut Context<'_>, jid: &Jid, name: Option<String>, groups: Vec<String>) -> Result<(), StanzaError> {
    let before = contact(context, jid)?;
    let after = ContactRow {
        name,
        groups,
        listed: true,
        ..before.clone().unwrap_or_default()
    };
    if before.as_ref() == Some(&after) {
        // §2.4.2: an unchanged item is pushed, too. Some clients wait for the push.
        let pushed = payload::query([&item(jid, &after)], change::roster(context)?.version);
        context.push(Audience::Interested, pushed);
        return Ok(());
    }
    change(context, jid, before.as_ref(), after)
}

/// §2.5: removes the item and cancels both subscriptions.
fn remove(context: &mut Context<'_>, jid: &Jid) -> Result<(), StanzaError> {
    let Some(before) = contact(context, jid)?.filter(|row| row.listed) else {
        return Err(StanzaError::item_not_found());
    };
    let state = before.state();
    if state.discloses() {
        context.hide(jid.clone());
    }
    let account: &BareJid = context.account;
    for verb in state.removal() {
        let stanza = Stanza::presence(verb.presence_type(), [])
            .with_from(account)
            .with_to(jid.clone());
        context.send(stanza);
    }
    change(context, jid, Some(&before), ContactRow::default())
}

/// The contact as its owner's clients see it.
fn item(jid: &Jid, row: &ContactRow) -> Item {
    if row.listed {
        Item::listed(jid.clone(), row.name.clone(), row.groups.clone(), row.state())
    } else {
        Item::Removed { jid: jid.clone() }
    }
}
