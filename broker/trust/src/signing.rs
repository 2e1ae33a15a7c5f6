//! Signing: a party's consent is checked against its identity, and the last one makes the contract.

use super::evaluation::{Asker, Evaluation, quoted};
use super::{Result, contracts, identities, keys, relying, rights, waiting};
use heronry_broker_engine::rows::at_most;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::trust::requests::Sign;
use heronry_xmpp::xep::trust::{
    self, AttestedContract, AttestedIdentity, Consent, Contract, ContractStatus, Identity, Jws,
};

/// Bytes of a party's signature, which the contract keeps twice.
pub(super) const SIGNATURE_BYTES_MAX: usize = 2048;

/// A signature that the contract has already changes nothing.
pub(super) fn sign(cx: &mut Evaluation<'_>, asker: &Asker, Sign { signature }: Sign) -> Result<Option<Contract>> {
    at_most(SIGNATURE_BYTES_MAX, "bytes in a signature", signature.0.len())?;
    let (claimed, account): (Consent, _) = (signature.unverified()?, &asker.account);
    let mut row = contracts::known_to(cx, asker, &claimed.contract)?;
    let mut document = row.document(cx)?;
    if row.summary.status.is_over() || row.summary.until <= cx.now {
        let why = row.reason.unwrap_or_else(|| "its time is over".to_owned());
        return Err(StanzaError::not_acceptable()
            .with_text(format!("the contract cannot be signed any more: {}", quoted(&why))));
    }
    if document
        .terms
        .roles_of(account.as_str())
        .all(|role| role != claimed.role)
    {
        return Err(StanzaError::forbidden().with_text(format!("{account} is not the party {}", quoted(&claimed.role))));
    }
    if let Some(attestation) = document.identities.get(&claimed.role) {
        Consent::verify(&signature, &document.terms, &attestation.unverified()?)?;
        return Ok(Some(row.with(document)));
    }
    if trust::domain_of_id(&claimed.identity) != Some(account.domain()) || !cx.trusts(account.domain()) {
        let text = format!(
            "{} is no identity of the provider of {account}, or that is no partner",
            quoted(&claimed.identity)
        );
        return Err(StanzaError::not_acceptable().with_text(text));
    }
    let is_of_partner = account.domain() != cx.domain;
    let identity = match is_of_partner {
        true => asker.findings.identity.clone(),
        false => Some(identities::own(cx, &claimed.identity)?.identity),
    };
    let attestation = identity
        .as_ref()
        .map(|identity| attestation_of(cx, identity, &claimed))
        .transpose()?;
    if let Some(attestation) = &attestation {
        let attested: AttestedIdentity = attestation.unverified()?;
        Consent::verify(&signature, &document.terms, &attested)?;
    }
    // A partner is asked last, so that no notice of a compromise passes while the request waits for shards.
    let occasion = match row.summary.unsigned.len() {
        1 => rights::Occasion::LastSignature,
        _ => rights::Occasion::Signature,
    };
    if !rights::are_checked(cx, asker, &document.terms, occasion)? {
        return Ok(None);
    }
    let Some((identity, attestation)) = identity.zip(attestation) else {
        return waiting::for_partner(cx, asker, &claimed.identity).map(|()| None);
    };
    if is_of_partner {
        relying::keep(cx, &identity)?;
    }
    row.signers.push(identity.id);
    row.summary.unsigned.retain(|role| *role != claimed.role);
    document
        .signatures
        .insert(claimed.role.clone(), Jws(signature.0.trim().to_owned()));
    document.identities.insert(claimed.role, attestation);
    if row.summary.status == ContractStatus::Proposed && row.summary.unsigned.is_empty() {
        let attested = AttestedContract {
            terms: document.terms.clone(),
            signatures: document.signatures.clone(),
            identities: document.identities.clone(),
            signed: cx.now,
        };
        document.attestation = Some(keys::attest(cx, &attested)?);
        row.stems = rights::stems(&document.terms);
        row.begin(cx, &document.terms)?;
    } else {
        row.tell_parties(cx)?;
    }
    cx.put(&document)?;
    Ok(Some(row.with(document)))
}

/// The attestation of an identity, if that is the one that the consent names, and may sign now.
fn attestation_of(cx: &Evaluation<'_>, identity: &Identity, consent: &Consent) -> Result<Jws> {
    let may_sign = identity.id == consent.identity && identities::may_sign(identity, cx.now);
    let attestation = identity.attestation.clone().filter(|_| may_sign);
    let text = || {
        format!(
            "the identity {} is {}, and does not sign",
            consent.identity,
            identity.status.name()
        )
    };
    attestation.ok_or_else(|| StanzaError::not_acceptable().with_text(text()))
}
