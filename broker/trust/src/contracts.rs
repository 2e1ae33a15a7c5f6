//! Contracts: their rows, and their life from the last signature to their end.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::evaluation::{Asker, Evaluation, Kind, Record, checked_reason, quoted, term};
use super::{Limits, Result, relying, rights, uses};
use heronry_broker_engine::engine::Event;
use heronry_broker_engine::link::trust::Change;
use heronry_broker_engine::rows::Quota;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::trust::requests::{Contracts, End, GetContract, GetContracts};
use heronry_xmpp::xep::trust::{Changed, Contract, ContractStatus, ContractSummary, Jws, Rate, Terms, Time};

/// What follows the name in the reason of a contract that somebody has ended.
pub(super) const HAS_ENDED: &str = " has ended it";

/// What changes about a contract. Each use writes it, so it has nothing large.
#[derive(Serialize, Deserialize)]
pub(super) struct ContractRow {
    pub(super) summary: ContractSummary,
    pub(super) digest: String,
    proposer: String,
    changed: Time,
    pub(super) reason: Option<String>,
    /// The identities that have signed.
    pub(super) signers: Vec<String>,
    /// The parties whose accounts are removed, or did not exist at the proposal. A new account with that address is none.
    removed: Vec<String>,
    /// Its [stems](rights::stems), from the last signature on.
    pub(super) stems: Vec<String>,
    pub(super) rate: Option<Rate>,
    /// The number of the rate's period with the last use, and the uses in it.
    pub(super) window: (u64, u64),
    /// When its rights were given, in the shard's microseconds; 0 before.
    pub(super) since: u64,
    /// Whether things have its rights.
    is_given: bool,
    /// When it begins, expires or is deleted.
    next: Time,
}

/// What is signed.
#[derive(Serialize, Deserialize)]
pub(super) struct DocumentRow {
    pub(super) terms: Terms,
    pub(super) signatures: BTreeMap<String, Jws>,
    pub(super) identities: BTreeMap<String, Jws>,
    pub(super) attestation: Option<Jws>,
}

impl Record for ContractRow {
    const KIND: Kind = Kind::Contract;

    fn name(&self) -> String {
        self.summary.id.clone()
    }

    fn terms(&self) -> Vec<String> {
        let signers = self
            .signers
            .iter()
            .filter(|_| self.is_given || !self.summary.status.is_over());
        let by_status = [with_status(None), with_status(Some(self.summary.status))];
        let by_party = self.parties().map(|party| of_party(party));
        by_party
            .chain(signers.map(|id| relying::signed_by(id)))
            .chain(by_status)
            .collect()
    }

    fn quotas(&self, limits: &Limits) -> Vec<Quota> {
        let mut quotas = vec![Quota::new(
            "contracts of one proposer",
            term("proposed", &self.proposer),
            limits.contracts_max,
        )];
        if !self.summary.unsigned.is_empty() {
            quotas.push(Quota::new(
                "unsigned proposals of one proposer",
                term("unsigned", &self.proposer),
                limits.proposals_max,
            ));
        }
        let what = "contracts that grant one account filters with the same beginning";
        quotas.extend(
            self.stems
                .iter()
                .map(|stem| Quota::new(what, stem.clone(), limits.filters_max)),
        );
        quotas
    }

    fn due(&self) -> Option<Time> {
        Some(self.next)
    }
}

impl Record for DocumentRow {
    const KIND: Kind = Kind::Document;

    fn name(&self) -> String {
        self.terms.id.clone()
    }
}

impl DocumentRow {
    pub(super) fn new(terms: Terms) -> Self {
        Self {
            terms,
            signatures: BTreeMap::new(),
            identities: BTreeMap::new(),
            attestation: None,
        }
    }
}

impl ContractRow {
    /// The row of a new contract, not stored yet.
    pub(super) fn proposed(cx: &Evaluation<'_>, terms: &Terms, proposer: &Asker) -> Result<Self> {
        Ok(Self {
            summary: ContractSummary {
                id: terms.id.clone(),
                title: terms.title.clone(),
                status: ContractStatus::Proposed,
                parties: terms.parties.clone(),
                unsigned: terms.parties.keys().cloned().collect(),
                from: terms.from,
                until: terms.until,
                used: 0,
                uses: terms.uses,
            },
            digest: terms.digest()?,
            proposer: proposer.account.to_string(),
            changed: cx.now,
            reason: None,
            signers: Vec::new(),
            removed: proposer.findings.missing.clone(),
            stems: Vec::new(),
            rate: terms.rate.clone(),
            window: (0, 0),
            since: 0,
            is_given: false,
            next: terms.until.min(cx.now.plus(cx.limits.proposal_lifetime.as_secs())),
        })
    }

    pub(super) fn document(&self, cx: &Evaluation<'_>) -> Result<DocumentRow> {
        cx.get(&self.summary.id)?.ok_or_else(StanzaError::internal_server_error)
    }

    /// The contract as its parties see it.
    pub(super) fn with(self, document: DocumentRow) -> Contract {
        let DocumentRow {
            terms,
            signatures,
            identities,
            attestation,
        } = document;
        let Self {
            digest,
            changed,
            reason,
            proposer,
            ..
        } = self;
        let ContractSummary { status, used, .. } = self.summary;
        Contract {
            terms,
            digest,
            status,
            changed,
            reason,
            proposer,
            signatures,
            identities,
            attestation,
            used,
        }
    }

    /// Stores it with a new status, and tells its parties.
    pub(super) fn announce(&mut self, cx: &mut Evaluation<'_>) -> Result<()> {
        self.changed = cx.now;
        cx.caused.events.push(Event::Contract(self.summary.status.name()));
        self.tell_parties(cx)
    }

    /// Stores it, and tells its parties.
    pub(super) fn tell_parties(&self, cx: &mut Evaluation<'_>) -> Result<()> {
        let (id, status) = (self.summary.id.clone(), self.summary.status);
        cx.tell(self.parties(), &Changed::Contract { id, status });
        cx.put(self)
    }

    /// All have signed: it gives its rights, or waits for its time.
    pub(super) fn begin(&mut self, cx: &mut Evaluation<'_>, terms: &Terms) -> Result<()> {
        (self.summary.status, self.next) = (ContractStatus::Signed, terms.from);
        if terms.from <= cx.now {
            (self.summary.status, self.next) = (ContractStatus::Active, terms.until);
            (self.since, self.is_given) = (cx.stamp, true);
            rights::change_things(cx, terms, Change::Give, self.since);
            rights::change_topics(cx, terms, Change::Give);
        }
        self.announce(cx)
    }

    /// Ends it unless it is over, and takes its rights.
    ///
    /// Things keep those of an exhausted contract for as long as a readout may take. Only requests that were counted can
    /// use them, and the last of those are still under way.
    pub(super) fn close(&mut self, cx: &mut Evaluation<'_>, status: ContractStatus, reason: String) -> Result<()> {
        let was = self.summary.status;
        if was.is_over() && !self.is_given {
            return Ok(());
        }
        let kept = if self.summary.unsigned.is_empty() {
            cx.settings.keep
        } else {
            cx.limits.proposal_lifetime
        };
        self.next = cx.now.plus(kept.as_secs());
        self.stems.clear();
        if self.is_given {
            let terms = self.document(cx)?.terms;
            if was == ContractStatus::Active {
                rights::change_topics(cx, &terms, Change::Take);
            }
            if status == ContractStatus::Exhausted {
                self.next = cx.now.plus(cx.engine.config().limits.things.readout_timeout.as_secs());
            } else {
                rights::change_things(cx, &terms, Change::Take, self.since);
                self.is_given = false;
            }
        }
        if was.is_over() {
            return cx.put(self);
        }
        (self.summary.status, self.reason) = (status, Some(reason));
        self.announce(cx)
    }

    fn parties(&self) -> impl Iterator<Item = &String> {
        self.summary
            .parties
            .values()
            .filter(|party| !self.removed.contains(party))
    }
}

pub(super) fn get(cx: &mut Evaluation<'_>, asker: &Asker, GetContract { id }: GetContract) -> Result<Contract> {
    let row = known_to(cx, asker, &id)?;
    let document = row.document(cx)?;
    Ok(row.with(document))
}

pub(super) fn list(cx: &mut Evaluation<'_>, asker: &Asker, request: GetContracts) -> Result<Contracts> {
    let party = request.party.map(|name| cx.account_named(&name)).transpose()?;
    let term = match party.or_else(|| (!asker.is_operator).then(|| asker.account.clone())) {
        Some(party) if asker.acts_for(party.as_str()) => of_party(party.as_str()),
        Some(_) => return Err(StanzaError::forbidden().with_text("only an operator lists the contracts of others")),
        None => with_status(request.status),
    };
    let show =
        |row: ContractRow| Some(row.summary).filter(|it| request.status.is_none_or(|status| status == it.status));
    let (contracts, next) = cx.page(&term, (request.after, request.limit), show)?;
    Ok(Contracts { contracts, next })
}

/// Ending a contract that is over changes nothing.
pub(super) fn end(cx: &mut Evaluation<'_>, asker: &Asker, End { id, reason }: End) -> Result<Contract> {
    let mut row = known_to(cx, asker, &id)?;
    let who = if asker.is_operator {
        "an operator"
    } else {
        asker.account.as_str()
    };
    let why = checked_reason(reason)?
        .map(|reason| format!(": {reason}"))
        .unwrap_or_default();
    row.close(cx, ContractStatus::Ended, format!("{who}{HAS_ENDED}{why}"))?;
    let document = row.document(cx)?;
    Ok(row.with(document))
}

/// The time of a contract has come.
pub(super) fn due(cx: &mut Evaluation<'_>, mut row: ContractRow) -> Result<()> {
    match row.summary.status {
        ContractStatus::Proposed => row.close(
            cx,
            ContractStatus::Expired,
            "not all parties have signed in time".to_owned(),
        ),
        ContractStatus::Signed if cx.now < row.summary.until => {
            let terms = row.document(cx)?.terms;
            row.begin(cx, &terms)
        }
        status if !status.is_over() || row.is_given => {
            row.close(cx, ContractStatus::Expired, "its time is over".to_owned())
        }
        _ => {
            uses::delete_all(cx, &row.summary.id)?;
            cx.delete::<DocumentRow>(&row.summary.id)?;
            cx.delete::<ContractRow>(&row.summary.id)
        }
    }
}

/// A backup has brought a contract, and none of the copies of its rights.
pub(super) fn restored(cx: &mut Evaluation<'_>, row: &ContractRow) -> Result<()> {
    if row.summary.status == ContractStatus::Active && cx.now < row.summary.until {
        let terms = row.document(cx)?.terms;
        rights::change_things(cx, &terms, Change::Restore, row.since);
        rights::change_topics(cx, &terms, Change::Restore);
    }
    Ok(())
}

/// Ends one contract of a removed account, and returns whether there was one. The other parties keep it.
pub(super) fn forget_one(cx: &mut Evaluation<'_>, account: &BareJid) -> Result<bool> {
    let Some(id) = cx.find(&of_party(account.as_str()), "", 1)?.pop() else {
        return Ok(false);
    };
    let mut row = existing(cx, &id)?;
    row.removed.push(account.to_string());
    row.close(cx, ContractStatus::Ended, format!("the account {account} was removed"))?;
    cx.put(&row)?;
    Ok(true)
}

/// Ends one active contract, and returns whether there was one.
pub(super) fn end_any(cx: &mut Evaluation<'_>) -> Result<bool> {
    let Some(id) = cx.find(&with_status(Some(ContractStatus::Active)), "", 1)?.pop() else {
        return Ok(false);
    };
    existing(cx, &id)?.close(cx, ContractStatus::Ended, "its domain was removed".to_owned())?;
    Ok(true)
}

pub(super) fn existing(cx: &Evaluation<'_>, id: &str) -> Result<ContractRow> {
    cx.get(id)?.ok_or_else(|| unknown(cx, id))
}

/// The contract of a party, or any for an operator. Others do not learn that it exists.
pub(super) fn known_to(cx: &Evaluation<'_>, asker: &Asker, id: &str) -> Result<ContractRow> {
    let is_known = |row: &ContractRow| asker.is_operator || row.parties().any(|party| asker.acts_for(party));
    Some(existing(cx, id)?).filter(is_known).ok_or_else(|| unknown(cx, id))
}

fn unknown(cx: &Evaluation<'_>, id: &str) -> StanzaError {
    StanzaError::item_not_found().with_text(format!("{} has no contract {} for you", cx.provider, quoted(id)))
}

fn of_party(account: &str) -> String {
    term("party", account)
}

fn with_status(status: Option<ContractStatus>) -> String {
    term("contract", status.map_or("", ContractStatus::name))
}
