//! Relying on identities: how contracts learn of a changed status, and how this provider learns of that of a partner's.
//!
//! A partner tells its watchers of each change. A message may be lost, so the partner is also asked from time to time.

use std::collections::BTreeSet;

use super::Result;
use super::contracts::{self, ContractRow};
use super::evaluation::{Evaluation, term};
use super::identities::IdentityRow;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{Condition, IqType, Stanza, StanzaError};
use heronry_xmpp::xep::trust::requests::GetIdentity;
use heronry_xmpp::xep::trust::{self, Changed, ContractStatus, Identity, IdentityStatus, Request as _};

/// Contracts that learn of a change in one evaluation, and the steps after which no further one does.
const SLICE: usize = 16;
const STEPS: usize = 64;

/// Seconds after which a partner is asked again.
const AGAIN: u64 = 3600;

/// What finds the contracts that an identity has signed, and that may still give a right.
pub(super) fn signed_by(identity: &str) -> String {
    term("signer", identity)
}

pub(super) fn is_relied_on(cx: &Evaluation<'_>, identity: &str) -> Result<bool> {
    Ok(!cx.find(&signed_by(identity), "", 1)?.is_empty())
}

/// Has the next contracts that an identity has signed learn of its status, and stores it. They end, or their other
/// parties are told.
pub(super) fn spread(cx: &mut Evaluation<'_>, row: &mut IdentityRow) -> Result<()> {
    let Identity {
        id, account, status, ..
    } = &row.identity;
    let after = row.spreading.take().unwrap_or_default();
    let contracts = cx.find(&signed_by(id), &after, SLICE + 1)?;
    for (at, contract) in contracts.iter().enumerate() {
        if at == SLICE || cx.caused.steps.len() >= STEPS {
            row.spreading = Some(at.checked_sub(1).map_or(after, |last| contracts[last].clone()));
            break;
        }
        let mut contract: ContractRow = contracts::existing(cx, contract)?;
        let others = contract.summary.parties.values().filter(|party| *party != account);
        cx.tell(
            others,
            &Changed::Identity {
                id: id.clone(),
                status: *status,
            },
        );
        if status.ends_contracts() {
            contract.close(
                cx,
                ContractStatus::Ended,
                format!("the identity of {account} is {}", status.name()),
            )?;
        }
    }
    cx.put(row)
}

/// Asks the provider of an identity for it, and to be told of its changes. `iq` is the id of the request.
pub(super) fn ask(cx: &mut Evaluation<'_>, identity: &str, iq: &str) {
    let request = GetIdentity {
        id: identity.to_owned(),
        watch: true,
    };
    if let Some(partner) = provider_for(identity) {
        cx.send(partner, Stanza::iq(IqType::Get, iq, Some(&request.to_element())));
    }
}

/// The provider that keeps an identity.
pub(super) fn provider_for(identity: &str) -> Option<BareJid> {
    trust::provider_of(trust::domain_of_id(identity)?)
}

/// Keeps a copy of a partner's identity that signs a contract.
pub(super) fn keep(cx: &mut Evaluation<'_>, identity: &Identity) -> Result<()> {
    let identity = Identity {
        reason: None,
        properties: None,
        attested_properties: None,
        visible_to: Vec::new(),
        ..identity.clone()
    };
    cx.put(&IdentityRow {
        identity,
        is_of_partner: true,
        watchers: BTreeSet::new(),
        spreading: None,
        next: cx.now.plus(AGAIN),
    })
}

/// The time of a copy has come. The id of the request is that of the identity.
pub(super) fn ask_again(cx: &mut Evaluation<'_>, mut row: IdentityRow) -> Result<()> {
    let id = row.identity.id.clone();
    if !is_relied_on(cx, &id)? {
        return cx.delete::<IdentityRow>(&id);
    }
    if !trust::domain_of_id(&id).is_some_and(|domain| cx.trusts(domain)) {
        // Nobody vouches for it any more.
        return row.change(cx, IdentityStatus::Removed, None);
    }
    ask(cx, &id, &id);
    row.next = cx.now.plus(AGAIN);
    cx.put(&row)
}

/// A partner has answered [`ask_again`]. One that cannot be reached changes nothing.
pub(super) fn answered(cx: &mut Evaluation<'_>, from: &BareJid, id: &str, answer: Result<Identity>) -> Result<()> {
    match answer {
        Ok(identity) => learn(cx, from, id, identity.status),
        Err(StanzaError {
            condition: Condition::ItemNotFound,
            ..
        }) => learn(cx, from, id, IdentityStatus::Removed),
        Err(_) => Ok(()),
    }
}

/// A provider says what status its identity has. An answer that a message has overtaken brings no former one back.
pub(super) fn learn(cx: &mut Evaluation<'_>, from: &BareJid, id: &str, status: IdentityStatus) -> Result<()> {
    let is_news = |row: &IdentityRow| row.is_of_partner && status as u8 > row.identity.status as u8;
    match cx.get::<IdentityRow>(id)?.filter(is_news) {
        Some(mut row) if provider_for(id).as_ref() == Some(from) => row.change(cx, status, None),
        _ => Ok(()),
    }
}
