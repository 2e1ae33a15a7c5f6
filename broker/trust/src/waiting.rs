//! Requests that wait for other shards or for a partner. Each is a row with a deadline, so a failover loses none, and is
//! evaluated again with what they have said.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::{Deserialize, Serialize};

use super::evaluation::{Asker, Evaluation, Kind, Record, quoted, term};
use super::signing::SIGNATURE_BYTES_MAX;
use super::{Limits, Result, relying, route};
use heronry_broker_engine::link::trust::Checked;
use heronry_broker_engine::rows::Quota;
use heronry_broker_engine::rows::unreadable;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{Condition, Stanza, StanzaError};
use heronry_xmpp::xep::trust::{Identity, Time};

/// What others have said about a request.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Findings {
    /// Whether all shards that were asked have answered.
    pub(super) is_checked: bool,
    /// The first objection of one.
    pub(super) objection: Option<String>,
    /// The parties of a proposal that have no account.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) missing: Vec<String>,
    /// What a partner has just said about the identity that signs.
    #[serde(skip)]
    pub(super) identity: Option<Identity>,
}

/// A request, by the stamp of the evaluation that has made it wait.
#[derive(Serialize, Deserialize)]
pub(super) struct WaitingRow {
    number: u64,
    account: String,
    /// The encoded stanza, in base64.
    request: String,
    findings: Findings,
    awaits: Awaited,
    deadline: Time,
}

#[derive(Serialize, Deserialize)]
enum Awaited {
    /// So many answers of shards.
    Shards(usize),
    /// The provider of this identity.
    Partner(String),
    /// The deadline.
    Moment,
}

impl Record for WaitingRow {
    const KIND: Kind = Kind::Waiting;

    fn name(&self) -> String {
        self.number.to_string()
    }

    fn quotas(&self, limits: &Limits) -> Vec<Quota> {
        let (what, group, max) = (
            "waiting requests of one account",
            term("waiting", &self.account),
            limits.waiting_max,
        );
        vec![Quota::new(what, group, max)]
    }

    fn due(&self) -> Option<Time> {
        Some(self.deadline)
    }
}

/// Has a request wait for so many [`Checked`], and returns the number that they name.
pub(super) fn for_shards(cx: &mut Evaluation<'_>, asker: &Asker, answers: usize) -> Result<u64> {
    store(cx, asker, Awaited::Shards(answers)).map(|()| cx.stamp)
}

/// Asks the provider of an identity about it, and has a request wait for that.
pub(super) fn for_partner(cx: &mut Evaluation<'_>, asker: &Asker, identity: &str) -> Result<()> {
    relying::ask(cx, identity, &cx.stamp.to_string());
    store(cx, asker, Awaited::Partner(identity.to_owned()))
}

/// Has a request evaluated again in a second.
pub(super) fn for_a_moment(cx: &mut Evaluation<'_>, asker: &Asker) -> Result<()> {
    store(cx, asker, Awaited::Moment)
}

/// A shard has answered.
pub(super) fn checked(cx: &mut Evaluation<'_>, checked: Checked) -> Result<()> {
    let Some(mut row) = cx.get::<WaitingRow>(&checked.waiting.to_string())? else {
        return Ok(());
    };
    let objection = checked.objection;
    row.findings.missing.extend(checked.missing);
    if let (Awaited::Shards(left @ 2..), None) = (&mut row.awaits, &objection) {
        *left -= 1;
        return cx.put(&row);
    }
    (row.findings.is_checked, row.findings.objection) = (true, objection);
    conclude(cx, row, None)
}

/// An iq is answered. That counts only from the partner that was asked.
pub(super) fn answered(cx: &mut Evaluation<'_>, from: &BareJid, iq: &str, answer: Result<Identity>) -> Result<()> {
    let is_asked = |row: &WaitingRow| matches!(&row.awaits, Awaited::Partner(id) if relying::provider_for(id).as_ref() == Some(from));
    let Some(mut row) = cx.get::<WaitingRow>(iq)?.filter(is_asked) else {
        return Ok(());
    };
    let is_small = |identity: &Identity| {
        identity
            .attestation
            .as_ref()
            .is_none_or(|it| it.0.len() <= SIGNATURE_BYTES_MAX)
    };
    let error = match answer {
        Ok(identity) if is_small(&identity) => {
            row.findings.identity = Some(identity);
            return conclude(cx, row, None);
        }
        Ok(_) => StanzaError::policy_violation().with_text("the attestation is too long"),
        Err(error) => error,
    };
    let why = error
        .text
        .as_deref()
        .map_or_else(|| error.condition.name().to_owned(), quoted);
    let refusal = match error.condition {
        Condition::RemoteServerNotFound | Condition::RemoteServerTimeout => error,
        _ => StanzaError::not_acceptable(),
    };
    conclude(
        cx,
        row,
        Some(refusal.with_text(format!("{from} has not vouched for the identity: {why}"))),
    )
}

/// The deadline has come.
pub(super) fn due(cx: &mut Evaluation<'_>, row: WaitingRow) -> Result<()> {
    let refusal = match &row.awaits {
        Awaited::Moment => None,
        Awaited::Shards(_) => {
            Some(StanzaError::recipient_unavailable().with_text("a shard has not answered; try again"))
        }
        Awaited::Partner(id) => {
            let partner = relying::provider_for(id)
                .map(|partner| partner.to_string())
                .unwrap_or_default();
            Some(
                StanzaError::remote_server_timeout()
                    .with_text(format!("{partner} has not answered, so nothing is signed")),
            )
        }
    };
    conclude(cx, row, refusal)
}

fn store(cx: &mut Evaluation<'_>, asker: &Asker, awaits: Awaited) -> Result<()> {
    let seconds = if matches!(awaits, Awaited::Moment) {
        0
    } else {
        cx.limits.answer_timeout.as_secs()
    };
    cx.put(&WaitingRow {
        number: cx.stamp,
        account: asker.account.to_string(),
        request: BASE64.encode(asker.request.encode()),
        findings: asker.findings.clone(),
        awaits,
        deadline: cx.now.plus(seconds + 1),
    })
}

/// Refuses the request, or evaluates it again.
fn conclude(cx: &mut Evaluation<'_>, row: WaitingRow, refusal: Option<StanzaError>) -> Result<()> {
    let (name, request) = (row.name(), BASE64.decode(row.request).map_err(unreadable)?);
    let request = Arc::new(Stanza::decode(request.into()).map_err(unreadable)?);
    cx.delete::<WaitingRow>(&name)?;
    match refusal.map_or_else(|| route::evaluate(cx, &request, row.findings), Err) {
        Ok(route::Reply::Later) => {}
        Ok(route::Reply::Now(result)) => cx.caused.stanzas.push(result),
        Ok(route::Reply::WhenKnown(result)) => cx.caused.held.push(result),
        Err(error) => {
            cx.start_over();
            cx.caused.stanzas.extend(request.error(&error));
            cx.delete::<WaitingRow>(&name)?;
        }
    }
    Ok(())
}
