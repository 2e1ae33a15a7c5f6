//! The trust provider in the Admin service (`docs/access/managing-trust.md`).
//!
//! Each act is an [errand](super::errands) with one of the provider's requests, from the domain as its operator or in the
//! name of an account. Commands and routes both pass [`OFFERS`], which has the role and the audit entry of each request.

use heronry_proto::admin::{TrustReply, TrustRequest};
use heronry_xmpp::{
    jid::BareJid,
    stanza::IqType,
    xep::trust::{self, Consent, Jws, Proposal, Request, Template, requests::*},
};
use serde_json::{Value, json};
use tonic::Status;

use super::{
    Role::{self, Administrator, Operator, Reader},
    errands::{refused, unreadable},
    service::AdminService,
};

/// The requests that the admin port passes on.
const OFFERS: &[Offer] = &[
    Offer::look::<GetKeys>(),
    Offer::act::<RotateKey>(Administrator, "rotate-trust-key"),
    Offer::look::<GetIdentities>(),
    Offer::look::<GetIdentity>(),
    Offer::act::<Apply>(Operator, "apply-for-identity"),
    Offer::act::<Approve>(Operator, "approve-identity"),
    Offer::act::<Reject>(Operator, "reject-identity"),
    Offer::act::<Obsolete>(Operator, "obsolete-identity"),
    Offer::act::<Compromised>(Operator, "declare-compromised"),
    Offer::look::<GetTemplates>(),
    Offer::act::<Template>(Operator, "put-template"),
    Offer::act::<DeleteTemplate>(Operator, "delete-template"),
    Offer::look::<GetContracts>(),
    Offer::look::<GetContract>(),
    Offer::look::<GetStatement>(),
    Offer::act::<Proposal>(Operator, "propose-contract"),
    Offer::act::<Sign>(Operator, "sign-contract"),
    Offer::act::<End>(Operator, "end-contract"),
];

/// The provider that is asked, and in whose name.
#[derive(Clone, Debug, Default)]
pub(super) struct Asking {
    /// Empty: the domain of the request's id, or else of the account, or else the caller's own or the first.
    pub(super) domain: String,
    /// `None`: the domain, as the provider's operator.
    pub(super) account: Option<String>,
}

struct Offer {
    name: &'static str,
    type_: IqType,
    role: Role,
    /// Its word in the audit log; `None` if it changes nothing.
    act: Option<&'static str>,
}

impl Offer {
    const fn look<R: Request>() -> Self {
        Self {
            act: None,
            ..Self::act::<R>(Reader, "")
        }
    }

    const fn act<R: Request>(role: Role, act: &'static str) -> Self {
        Self {
            name: R::NAME,
            type_: R::TYPE,
            role,
            act: Some(act),
        }
    }
}

impl AdminService {
    /// The provider's answer to a request of a route.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` for the caller's own rights, and what the provider refuses as [`refused`] has it.
    pub(super) async fn ask_provider<R: Request>(&self, asking: Asking, request: R) -> Result<R::Answer, Status> {
        let answer = self.pass_to_provider(asking, R::NAME, json!(request)).await?;
        serde_json::from_value(answer).map_err(|_| unreadable())
    }

    /// As [`Self::ask_provider`], for a command.
    pub(super) async fn answer_trust_call(&self, call: TrustRequest) -> Result<TrustReply, Status> {
        let request = serde_json::from_str(&call.json);
        let request =
            request.map_err(|error| Status::invalid_argument(format!("the request is no object: {error}")))?;
        let (domain, account) = (call.domain, call.account);
        let answer = self.pass_to_provider(Asking { domain, account }, &call.name, Value::Object(request));
        let json = answer.await?.to_string();
        Ok(TrustReply { json })
    }

    async fn pass_to_provider(&self, asking: Asking, name: &str, request: Value) -> Result<Value, Status> {
        let unknown = || Status::invalid_argument(format!("this broker's version lacks the request {name:?}"));
        let offer = OFFERS.iter().find(|offer| offer.name == name).ok_or_else(unknown)?;
        self.caller().require_role(offer.role)?;
        let account = match &asking.account {
            Some(named) => Some(self.account_to_act_for(named).await?),
            None => None,
        };
        let id = id_in(&request);
        let of_id = id.as_deref().map(domain_of).transpose()?;
        let named = Some(asking.domain.as_str()).filter(|named| !named.is_empty());
        let named = named.or(of_id).or_else(|| account.as_ref().map(BareJid::domain));
        let domain = self.domain_for(named.unwrap_or_default(), offer.role)?;
        let (operator, provider) = (BareJid::new(None, &domain).ok().zip(trust::provider_of(&domain)))
            .ok_or_else(|| Status::failed_precondition(format!("{domain} can have no trust provider")))?;
        if let Some(act) = offer.act {
            let called = ["name", "template", "title"].map(|member| request[member].as_str());
            let subject = id.as_deref().or_else(|| called.into_iter().flatten().next());
            let acting = account.as_ref().map(|account| format!(" as {account}"));
            let subject = format!("{}{}", subject.unwrap_or(&domain), acting.unwrap_or_default());
            self.audit_in(&domain, act, &subject);
        }
        let (from, payload) = (account.unwrap_or(operator), trust::element(name, &request));
        let outcome = self.run_errand(&from, &provider, offer.type_, &payload).await?;
        let answer = outcome.result.map_err(refused)?.ok_or_else(unreadable)?;
        trust::content(&answer).map_err(|_| unreadable())
    }

    /// Acting for an account takes the rights with which its password could be set.
    async fn account_to_act_for(&self, named: &str) -> Result<BareJid, Status> {
        self.caller().require_role(Operator)?;
        let account = self.known_account(named).await?;
        self.require_right_to_enter(&account)?;
        Ok(account)
    }
}

/// The identity or the contract that a request is about. A signature has that within.
fn id_in(request: &Value) -> Option<String> {
    let signed = || Jws(request["signature"].as_str()?.to_owned()).unverified().ok();
    signed()
        .map(|consent: Consent| consent.contract)
        .or_else(|| request["id"].as_str().map(str::to_owned))
}

fn domain_of(id: &str) -> Result<&str, Status> {
    let wrong = || {
        Status::invalid_argument(format!(
            "{id:?} is no id: one has 32 hexadecimal digits, @ and a domain"
        ))
    };
    trust::domain_of_id(id).ok_or_else(wrong)
}
