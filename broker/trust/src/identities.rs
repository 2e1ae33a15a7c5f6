//! Identities: applications, attestations, and who sees the properties.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::evaluation::{Asker, Evaluation, Kind, Record, checked_reason, quoted, term};
use super::{Limits, Result, keys, relying, waiting};
use heronry_broker_engine::engine::Event;
use heronry_broker_engine::link::trust::{CheckRoles, Step};
use heronry_broker_engine::rows::{Quota, at_most};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::sasl::is_reserved;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::trust::requests::{
    Apply, Approve, Compromised, GetIdentities, GetIdentity, Identities, Obsolete, Reject, Show, Verified, Verify,
};
use heronry_xmpp::xep::trust::{
    Application, AttestedIdentity, AttestedProperties, Changed, Identity, IdentityStatus, LABEL, Time, jose,
};

/// Bytes of the properties of an identity, as JSON.
const PROPERTIES_BYTES_MAX: usize = 4096;

/// An identity of the provider's domain, or the copy of a partner's that has signed a contract here.
#[derive(Serialize, Deserialize)]
pub(super) struct IdentityRow {
    /// As its holder sees it.
    pub(super) identity: Identity,
    pub(super) is_of_partner: bool,
    /// The bare JIDs that are told of each change.
    pub(super) watchers: BTreeSet<String>,
    /// While the contracts that it has signed learn of its status: the last one that has.
    pub(super) spreading: Option<String>,
    /// When it expires or is deleted; for a copy, when its provider is asked again.
    pub(super) next: Time,
}

impl Record for IdentityRow {
    const KIND: Kind = Kind::Identity;

    fn name(&self) -> String {
        self.identity.id.clone()
    }

    fn terms(&self) -> Vec<String> {
        let Identity { account, status, .. } = &self.identity;
        match (self.is_of_partner, status) {
            (true, _) => Vec::new(),
            // A new account with this address has no part in it.
            (false, IdentityStatus::Removed) => vec![with_status(None), with_status(Some(*status))],
            (false, _) => vec![with_status(None), with_status(Some(*status)), of_account(account)],
        }
    }

    fn quotas(&self, limits: &Limits) -> Vec<Quota> {
        let (what, group, max) = (
            "identities of one account",
            of_account(&self.identity.account),
            limits.identities_max,
        );
        let counts = !self.is_of_partner && self.identity.status != IdentityStatus::Removed;
        Vec::from_iter(counts.then_some(Quota::new(what, group, max)))
    }

    fn due(&self) -> Option<Time> {
        Some(if self.spreading.is_some() { Time(0) } else { self.next })
    }
}

impl IdentityRow {
    /// The identity as this asker may know it.
    fn shown_to(self, asker: &Asker) -> Identity {
        let mut identity = self.identity;
        if !asker.acts_for(&identity.account) {
            let names = ["*", asker.account.as_str(), asker.account.domain()];
            if !std::mem::take(&mut identity.visible_to)
                .iter()
                .any(|name| names.contains(&name.as_str()))
            {
                (identity.properties, identity.attested_properties) = (None, None);
            }
        }
        identity
    }

    /// Gives it another status, tells those who rely on it, and stores it.
    pub(super) fn change(
        &mut self,
        cx: &mut Evaluation<'_>,
        status: IdentityStatus,
        reason: Option<String>,
    ) -> Result<()> {
        let identity = &mut self.identity;
        (identity.status, identity.changed, identity.reason) = (status, cx.now, reason);
        self.next = match identity.until {
            _ if self.is_of_partner => self.next,
            Some(until) if status == IdentityStatus::Approved => until,
            Some(_) => cx.now.plus(cx.settings.keep.as_secs()),
            None => cx.now.plus(cx.limits.proposal_lifetime.as_secs()),
        };
        if !self.is_of_partner {
            let holder = (status != IdentityStatus::Removed).then_some(&identity.account);
            let id = identity.id.clone();
            cx.tell(self.watchers.iter().chain(holder), &Changed::Identity { id, status });
            cx.caused.events.push(Event::Identity(status.name()));
        }
        self.spreading = Some(String::new());
        relying::spread(cx, self)
    }

    fn approve(&mut self, cx: &mut Evaluation<'_>, until: Option<Time>) -> Result<()> {
        let until = until.unwrap_or_else(|| cx.now.plus(cx.settings.identity_lifetime.as_secs()));
        if until <= cx.now {
            return Err(StanzaError::not_acceptable().with_text(format!("{until} is in the past")));
        }
        let Identity {
            id,
            account,
            key,
            properties,
            ..
        } = self.identity.clone();
        let properties = AttestedProperties {
            identity: id.clone(),
            properties: properties.unwrap_or_default(),
        };
        let from = cx.now;
        self.identity.attestation = Some(keys::attest(
            cx,
            &AttestedIdentity {
                id,
                account,
                key,
                from,
                until,
            },
        )?);
        self.identity.attested_properties = Some(keys::attest(cx, &properties)?);
        self.identity.until = Some(until);
        self.change(cx, IdentityStatus::Approved, None)
    }

    /// `conflict` unless it has one of these states.
    fn must_be(&self, states: &[IdentityStatus]) -> Result<()> {
        let text = || format!("the identity is {} already", self.identity.status.name());
        let holds = states.contains(&self.identity.status);
        holds
            .then_some(())
            .ok_or_else(|| StanzaError::conflict().with_text(text()))
    }
}

pub(super) fn apply(cx: &mut Evaluation<'_>, asker: &Asker, request: Apply) -> Result<Option<Identity>> {
    let account = &asker.account;
    if account.domain() != cx.domain || account.local().is_none_or(is_reserved) {
        let text = format!(
            "only accounts of {} apply here; others apply at the provider of their own domain",
            cx.domain
        );
        return Err(StanzaError::forbidden().with_text(text));
    }
    let key = request.application.unverified::<Application>()?.key;
    let application: Application = request.application.verify(&key)?;
    if cx.account_named(&application.account)? != *account {
        return Err(StanzaError::not_acceptable().with_text(format!("the application does not name {account}")));
    }
    at_most(
        PROPERTIES_BYTES_MAX,
        "bytes of properties",
        jose::canonical(&application.properties)?.len(),
    )?;
    let visible_to = checked_readers(cx, &request.visible_to)?;
    for id in cx.find(&of_account(account.as_str()), "", cx.limits.identities_max)? {
        let former = own(cx, &id)?.identity;
        match former.status {
            _ if former.key != key => {}
            IdentityStatus::Compromised => {
                return Err(
                    StanzaError::not_acceptable().with_text("this key was declared compromised; make a new one")
                );
            }
            // The answer to the first may have been lost.
            IdentityStatus::Applied if former.properties.as_ref() == Some(&application.properties) => {
                return Ok(Some(former));
            }
            _ => {}
        }
    }
    let Some(is_approved) = is_approved_by_rule(cx, asker)? else {
        return Ok(None);
    };
    let mut row = IdentityRow {
        identity: Identity {
            id: cx.new_id(),
            account: account.to_string(),
            key,
            status: IdentityStatus::Applied,
            applied: cx.now,
            changed: cx.now,
            reason: None,
            until: None,
            attestation: None,
            properties: Some(application.properties),
            attested_properties: None,
            visible_to,
        },
        is_of_partner: false,
        watchers: BTreeSet::new(),
        spreading: None,
        next: cx.now.plus(cx.limits.proposal_lifetime.as_secs()),
    };
    cx.caused.events.push(Event::Identity(IdentityStatus::Applied.name()));
    if is_approved {
        row.approve(cx, None)
    } else {
        cx.put(&row)
    }?;
    Ok(Some(row.identity))
}

pub(super) fn get(cx: &mut Evaluation<'_>, asker: &Asker, request: GetIdentity) -> Result<Identity> {
    let mut row = known_to(cx, asker, &request.id)?;
    if request.watch && !asker.is_operator {
        let provider_of = asker.account.as_str().strip_prefix(LABEL);
        let is_partner = provider_of.is_some_and(|domain| cx.trusts(domain));
        let (is_new, max) = (row.watchers.insert(asker.account.to_string()), cx.limits.watchers_max);
        if is_new && row.watchers.len() > max && !is_partner {
            return Err(StanzaError::resource_constraint().with_text(format!("an identity has {max} watchers at most")));
        }
        // A partner asks for as long as a contract relies on it.
        let is_kept_longer =
            is_partner && matches!(row.identity.status, IdentityStatus::Expired | IdentityStatus::Obsolete);
        if is_kept_longer {
            row.next = row.next.max(cx.now.plus(cx.limits.proposal_lifetime.as_secs()));
        }
        if is_new || is_kept_longer {
            cx.put(&row)?;
        }
    }
    Ok(row.shown_to(asker))
}

pub(super) fn list(cx: &mut Evaluation<'_>, asker: &Asker, request: GetIdentities) -> Result<Identities> {
    let account = request.account.map(|name| cx.account_named(&name)).transpose()?;
    let term = match account.or_else(|| (!asker.is_operator).then(|| asker.account.clone())) {
        Some(account) if asker.acts_for(account.as_str()) => of_account(account.as_str()),
        Some(_) => return Err(StanzaError::forbidden().with_text("only an operator lists the identities of others")),
        None => with_status(request.status),
    };
    let show =
        |row: IdentityRow| Some(row.identity).filter(|it| request.status.is_none_or(|status| status == it.status));
    let (identities, next) = cx.page(&term, (request.after, request.limit), show)?;
    Ok(Identities { identities, next })
}

pub(super) fn approve(cx: &mut Evaluation<'_>, asker: &Asker, request: Approve) -> Result<Identity> {
    asker.must_be_operator()?;
    let mut row = own(cx, &request.id)?;
    row.must_be(&[IdentityStatus::Applied])?;
    row.approve(cx, request.until)?;
    Ok(row.identity)
}

pub(super) fn reject(cx: &mut Evaluation<'_>, asker: &Asker, request: Reject) -> Result<Identity> {
    asker.must_be_operator()?;
    let mut row = own(cx, &request.id)?;
    row.must_be(&[IdentityStatus::Applied])?;
    row.change(cx, IdentityStatus::Rejected, checked_reason(request.reason)?)?;
    Ok(row.identity)
}

pub(super) fn obsolete(cx: &mut Evaluation<'_>, asker: &Asker, request: Obsolete) -> Result<Identity> {
    let mut row = held_by(cx, asker, &request.id)?;
    if row.identity.status != IdentityStatus::Obsolete {
        row.must_be(&[
            IdentityStatus::Applied,
            IdentityStatus::Approved,
            IdentityStatus::Expired,
        ])?;
        row.change(cx, IdentityStatus::Obsolete, checked_reason(request.reason)?)?;
    }
    Ok(row.identity)
}

/// The holder's other identities with this key are compromised, too. The answer waits until all contracts of this provider
/// that they have signed have ended.
pub(super) fn compromised(cx: &mut Evaluation<'_>, asker: &Asker, request: Compromised) -> Result<Option<Identity>> {
    let (Identity { account, key, .. }, reason) = (
        held_by(cx, asker, &request.id)?.identity,
        checked_reason(request.reason)?,
    );
    let mut is_done = true;
    for id in cx.find(&of_account(&account), "", cx.limits.identities_max)? {
        let mut row = own(cx, &id)?;
        if row.identity.key == key && !row.identity.status.ends_contracts() {
            row.change(cx, IdentityStatus::Compromised, reason.clone())?;
        }
        is_done &= row.identity.key != key || row.spreading.is_none();
    }
    match is_done {
        true => Ok(Some(own(cx, &request.id)?.identity)),
        false => waiting::for_a_moment(cx, asker).map(|()| None),
    }
}

pub(super) fn show(cx: &mut Evaluation<'_>, asker: &Asker, request: Show) -> Result<Identity> {
    let mut row = held_by(cx, asker, &request.id)?;
    row.identity.visible_to = checked_readers(cx, &request.visible_to)?;
    cx.put(&row)?;
    Ok(row.identity)
}

pub(super) fn verify(cx: &mut Evaluation<'_>, asker: &Asker, request: Verify) -> Result<Verified> {
    let identity = known_to(cx, asker, &request.identity)?.shown_to(asker);
    request.signature.verified_payload(&identity.key)?;
    let valid = may_sign(&identity, cx.now);
    Ok(Verified { valid, identity })
}

/// Whether an identity is approved at this time.
pub(super) fn may_sign(identity: &Identity, now: Time) -> bool {
    identity.status == IdentityStatus::Approved && identity.until.is_some_and(|until| now < until)
}

/// The time of an identity has come.
pub(super) fn due(cx: &mut Evaluation<'_>, mut row: IdentityRow) -> Result<()> {
    match row.identity.status {
        _ if row.spreading.is_some() => relying::spread(cx, &mut row),
        _ if row.is_of_partner => relying::ask_again(cx, row),
        IdentityStatus::Applied => row.change(
            cx,
            IdentityStatus::Rejected,
            Some("no operator has approved it in time".to_owned()),
        ),
        IdentityStatus::Approved => row.change(cx, IdentityStatus::Expired, None),
        _ if relying::is_relied_on(cx, &row.identity.id)? => {
            row.next = cx.now.plus(Time::DAY);
            cx.put(&row)
        }
        _ => cx.delete::<IdentityRow>(&row.identity.id),
    }
}

/// Takes the properties from one identity of a removed account, and returns whether there was one.
pub(super) fn forget_one(cx: &mut Evaluation<'_>, account: &BareJid) -> Result<bool> {
    let Some(id) = cx.find(&of_account(account.as_str()), "", 1)?.pop() else {
        return Ok(false);
    };
    let mut row = own(cx, &id)?;
    (row.identity.properties, row.identity.attested_properties) = (None, None);
    row.identity.visible_to.clear();
    row.change(cx, IdentityStatus::Removed, None)?;
    Ok(true)
}

/// An identity of this provider.
pub(super) fn own(cx: &Evaluation<'_>, id: &str) -> Result<IdentityRow> {
    let row = cx.get::<IdentityRow>(id)?.filter(|row| !row.is_of_partner);
    row.ok_or_else(|| unknown(cx, id))
}

/// Others learn nothing of an application.
fn known_to(cx: &Evaluation<'_>, asker: &Asker, id: &str) -> Result<IdentityRow> {
    let is_known = |row: &IdentityRow| row.identity.attestation.is_some() || asker.acts_for(&row.identity.account);
    Some(own(cx, id)?).filter(is_known).ok_or_else(|| unknown(cx, id))
}

fn held_by(cx: &Evaluation<'_>, asker: &Asker, id: &str) -> Result<IdentityRow> {
    let row = known_to(cx, asker, id)?;
    match asker.acts_for(&row.identity.account) && row.identity.status != IdentityStatus::Removed {
        true => Ok(row),
        false => Err(StanzaError::forbidden().with_text("only the holder of an identity may change it")),
    }
}

fn unknown(cx: &Evaluation<'_>, id: &str) -> StanzaError {
    StanzaError::item_not_found().with_text(format!("{} has no identity {}", cx.provider, quoted(id)))
}

/// Whether `[trust] approve` names the applicant; `None` while its shard is asked about its roles.
fn is_approved_by_rule(cx: &mut Evaluation<'_>, asker: &Asker) -> Result<Option<bool>> {
    let (account, rules) = (&asker.account, &cx.settings.approve);
    let names = |rule: &str| {
        let name = if rule.contains('@') {
            account.as_str()
        } else {
            account.local().unwrap_or_default()
        };
        rule.strip_suffix('*')
            .map_or(rule == name, |start| name.starts_with(start))
    };
    let roles = Vec::from_iter(
        rules
            .iter()
            .filter_map(|rule| rule.strip_prefix("role:"))
            .map(str::to_owned),
    );
    let is_named = rules.iter().any(|rule| names(rule));
    if is_named || roles.is_empty() {
        return Ok(Some(is_named));
    }
    if asker.findings.is_checked {
        return Ok(Some(asker.findings.objection.is_none()));
    }
    let waiting = waiting::for_shards(cx, asker, 1)?;
    cx.step_to(
        account.as_str(),
        Step::CheckRoles(CheckRoles {
            waiting,
            account: account.to_string(),
            roles,
        }),
    );
    Ok(None)
}

fn checked_readers(cx: &Evaluation<'_>, names: &[String]) -> Result<Vec<String>> {
    at_most(cx.limits.watchers_max, "readers of properties", names.len())?;
    let read = |name: &String| match BareJid::parse(name) {
        _ if name == "*" => Ok(name.clone()),
        Ok(address) => Ok(address.to_string()),
        Err(_) => {
            Err(StanzaError::bad_request().with_text(format!("{} is no bare JID, no domain and not *", quoted(name))))
        }
    };
    Ok(Vec::from_iter(names.iter().map(read).collect::<Result<BTreeSet<_>>>()?))
}

fn of_account(account: &str) -> String {
    term("holder", account)
}

fn with_status(status: Option<IdentityStatus>) -> String {
    term("identity", status.map_or("", IdentityStatus::name))
}
