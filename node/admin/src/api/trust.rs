//! Routes for the trust provider. Its documents are passed on as they are signed, so their members are in camel case.

use futures::{StreamExt as _, stream};
use heronry_xmpp::xep::trust::{
    self, Consent, Contract, ContractStatus, ContractSummary, Identity, IdentityStatus, KeySet, Proposal, Template,
    requests::*,
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{Created, Download, Json, Operation, Page, Paging, Path, Problem, Query, Time, page_of};
use crate::{
    Role::{Administrator, Operator, Reader},
    service::AdminService,
    trust::Asking,
};

#[rustfmt::skip]
pub(super) fn operations() -> Vec<Operation> {
    let operations = [
        Operation::new("GET /trust/keys", "list_trust_keys", Reader, keys, "Show the provider's public keys")
            .grpc(&["TrustCall"])
            .details("A JWK Set, the newest key first. Every route below `/trust` answers 409 while the provider is off."),
        Operation::new("POST /trust/keys", "rotate_trust_key", Administrator, rotate, "Have the provider sign with a new key")
            .details("The former keys stay known, and what they have signed holds."),
        Operation::new("GET /trust/identities", "list_identities", Reader, identities, "List identities"),
        Operation::new("POST /trust/identities", "apply_for_identity", Operator, apply, "Apply for an identity in an account's name")
            .details("The applicant's key has signed the application, outside of the broker."),
        Operation::new("GET /trust/identities/{id}", "show_identity", Reader, identity, "Show an identity"),
        Operation::new("POST /trust/identities/{id}/approve", "approve_identity", Operator, approve, "Approve an application")
            .details("The provider signs an attestation of the key and the properties."),
        Operation::new("POST /trust/identities/{id}/reject", "reject_identity", Operator, reject, "Reject an application"),
        Operation::new("POST /trust/identities/{id}/obsolete", "obsolete_identity", Operator, obsolete, "Make an identity obsolete")
            .details("It signs nothing more. What it has signed holds."),
        Operation::new("POST /trust/identities/{id}/compromised", "declare_compromised", Operator, compromised, "Declare an identity compromised")
            .details("The contracts that it has signed end."),
        Operation::new("GET /trust/templates", "list_templates", Reader, templates, "List the templates of contracts"),
        Operation::new("POST /trust/templates", "put_template", Operator, put_template, "Store a template")
            .details("It replaces the one of the same name. Contracts that were made from that stay as they are."),
        Operation::new("DELETE /trust/templates/{name}", "delete_template", Operator, delete_template, "Delete a template"),
        Operation::new("GET /trust/contracts", "list_contracts", Reader, contracts, "List contracts"),
        Operation::new("POST /trust/contracts", "propose_contract", Operator, propose, "Propose a contract")
            .details("It gives no right until every party has signed."),
        Operation::new("GET /trust/contracts/{id}", "show_contract", Reader, contract, "Show a contract"),
        Operation::new("POST /trust/contracts/{id}/sign", "sign_contract", Operator, sign, "Hand in a party's signature")
            .details("The party's key has made it, outside of the broker. 409 for another key, or other terms."),
        Operation::new("POST /trust/contracts/{id}/end", "end_contract", Operator, end, "End a contract, or decline a proposal")
            .details("Its rights are gone with the answer."),
        Operation::new("GET /trust/contracts/{id}/statement", "show_statement", Reader, statement, "Show a signed statement of uses"),
        Operation::new("GET /trust/contracts/{id}/statement.csv", "export_statement", Reader, statement_file, "Download a statement as CSV")
            .details("The signed statement has the SHA-256 of this file."),
    ];
    operations.map(Operation::checks_domain).into()
}

#[derive(Deserialize, JsonSchema)]
struct IdPath {
    /// 32 hexadecimal digits, `@` and the domain.
    #[schemars(example = &"5f0c9a1e7b3d4c68a2e1f09b8d7c6a54@localhost")]
    id: String,
}

#[derive(Deserialize, JsonSchema)]
struct TemplatePath {
    /// The template.
    #[schemars(example = &"positions")]
    name: String,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct OfDomain {
    /// The provider's domain. Without it: the caller's own, or the first.
    domain: String,
}

#[derive(Deserialize, JsonSchema)]
struct AsAccount {
    /// The account for which the caller acts.
    r#as: String,
}

#[derive(Deserialize, JsonSchema)]
struct AsParty {
    /// The party for which the caller acts. Without it, the caller acts as the provider's operator.
    r#as: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
struct KeyQuery {
    /// Only the key that was in use then.
    at: Option<Time>,
}

#[derive(Deserialize, JsonSchema)]
struct IdentityQuery {
    /// Only those of this account.
    account: Option<String>,
    /// Only those in this state.
    status: Option<IdentityStatus>,
}

#[derive(Deserialize, JsonSchema)]
struct ContractQuery {
    /// Only those of this party.
    party: Option<String>,
    /// Only those in this state.
    status: Option<ContractStatus>,
}

#[derive(Deserialize, JsonSchema)]
struct PeriodQuery {
    /// A year, a month or a day in UTC, such as `2027-01`. Without it: the whole contract.
    period: Option<String>,
}

/// The approval of an application.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Approval {
    /// When the attestation ends. Without it: after `trust.identity_lifetime`.
    until: Option<Time>,
}

/// Why something ends.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Reason {
    /// A sentence for those whom it concerns.
    reason: Option<String>,
}

async fn keys(
    admin: AdminService,
    Query(of): Query<OfDomain>,
    Query(query): Query<KeyQuery>,
) -> Result<Json<KeySet>, Problem> {
    let at = query.at.map(in_seconds);
    Ok(Json(admin.ask_provider(of.operator(), GetKeys { at }).await?))
}

async fn rotate(admin: AdminService, Query(of): Query<OfDomain>) -> Result<Created<KeySet>, Problem> {
    Ok(Created(admin.ask_provider(of.operator(), RotateKey {}).await?))
}

async fn identities(
    admin: AdminService,
    Query(of): Query<OfDomain>,
    Query(query): Query<IdentityQuery>,
    paging: Paging,
) -> Result<Page<Identity>, Problem> {
    let fetch = |after, count: usize| {
        let request = GetIdentities {
            account: query.account.clone(),
            status: query.status,
            after,
            limit: count.try_into().ok(),
        };
        let page = admin.ask_provider(of.operator(), request);
        async { Ok(page.await.map(|page| (page.identities, page.next))?) }
    };
    paging.gather(fetch).await
}

async fn apply(
    admin: AdminService,
    Query(acting): Query<AsAccount>,
    Json(application): Json<Apply>,
) -> Result<Created<Identity>, Problem> {
    Ok(Created(admin.ask_provider(by(Some(acting.r#as)), application).await?))
}

async fn identity(admin: AdminService, Path(IdPath { id }): Path<IdPath>) -> Result<Json<Identity>, Problem> {
    let request = GetIdentity { id, watch: false };
    Ok(Json(admin.ask_provider(by(None), request).await?))
}

async fn approve(
    admin: AdminService,
    Path(IdPath { id }): Path<IdPath>,
    Json(approval): Json<Approval>,
) -> Result<Json<Identity>, Problem> {
    let until = approval.until.map(in_seconds);
    Ok(Json(admin.ask_provider(by(None), Approve { id, until }).await?))
}

async fn reject(
    admin: AdminService,
    Path(IdPath { id }): Path<IdPath>,
    Json(Reason { reason }): Json<Reason>,
) -> Result<Json<Identity>, Problem> {
    Ok(Json(admin.ask_provider(by(None), Reject { id, reason }).await?))
}

async fn obsolete(
    admin: AdminService,
    Path(IdPath { id }): Path<IdPath>,
    Json(Reason { reason }): Json<Reason>,
) -> Result<Json<Identity>, Problem> {
    Ok(Json(admin.ask_provider(by(None), Obsolete { id, reason }).await?))
}

async fn compromised(
    admin: AdminService,
    Path(IdPath { id }): Path<IdPath>,
    Json(Reason { reason }): Json<Reason>,
) -> Result<Json<Identity>, Problem> {
    Ok(Json(admin.ask_provider(by(None), Compromised { id, reason }).await?))
}

async fn templates(admin: AdminService, Query(of): Query<OfDomain>, paging: Paging) -> Result<Page<Template>, Problem> {
    let fetch = |at: Option<(Option<String>, String)>, count| {
        let at = at.unwrap_or_default();
        let page = admin.ask_provider(of.operator(), GetTemplates { after: at.0.clone() });
        async move {
            let Templates { templates, next } = page.await?;
            Ok(page_of(templates, |it| it.name.clone(), at, next.map(Some), count))
        }
    };
    paging.gather(fetch).await
}

async fn put_template(
    admin: AdminService,
    Query(of): Query<OfDomain>,
    Json(template): Json<Template>,
) -> Result<Json<Template>, Problem> {
    Ok(Json(admin.ask_provider(of.operator(), template).await?))
}

async fn delete_template(
    admin: AdminService,
    Path(TemplatePath { name }): Path<TemplatePath>,
    Query(of): Query<OfDomain>,
) -> Result<(), Problem> {
    admin.ask_provider(of.operator(), DeleteTemplate { name }).await?;
    Ok(())
}

async fn contracts(
    admin: AdminService,
    Query(of): Query<OfDomain>,
    Query(query): Query<ContractQuery>,
    paging: Paging,
) -> Result<Page<ContractSummary>, Problem> {
    let fetch = |after, count: usize| {
        let request = GetContracts {
            party: query.party.clone(),
            status: query.status,
            after,
            limit: count.try_into().ok(),
        };
        let page = admin.ask_provider(of.operator(), request);
        async { Ok(page.await.map(|page| (page.contracts, page.next))?) }
    };
    paging.gather(fetch).await
}

async fn propose(
    admin: AdminService,
    Query(OfDomain { domain }): Query<OfDomain>,
    Query(AsParty { r#as: account }): Query<AsParty>,
    Json(proposal): Json<Proposal>,
) -> Result<Created<Contract>, Problem> {
    Ok(Created(admin.ask_provider(Asking { domain, account }, proposal).await?))
}

async fn contract(admin: AdminService, Path(IdPath { id }): Path<IdPath>) -> Result<Json<Contract>, Problem> {
    Ok(Json(admin.ask_provider(by(None), GetContract { id }).await?))
}

async fn sign(
    admin: AdminService,
    Path(IdPath { id }): Path<IdPath>,
    Query(acting): Query<AsAccount>,
    Json(request): Json<Sign>,
) -> Result<Json<Contract>, Problem> {
    let consent = request.signature.unverified::<Consent>();
    if consent.map_err(|error| Problem::invalid(error.to_string()))?.contract != id {
        return Err(Problem::invalid("the signature is for another contract"));
    }
    Ok(Json(admin.ask_provider(by(Some(acting.r#as)), request).await?))
}

async fn end(
    admin: AdminService,
    Path(IdPath { id }): Path<IdPath>,
    Query(acting): Query<AsParty>,
    Json(Reason { reason }): Json<Reason>,
) -> Result<Json<Contract>, Problem> {
    Ok(Json(admin.ask_provider(by(acting.r#as), End { id, reason }).await?))
}

async fn statement(
    admin: AdminService,
    Path(IdPath { id }): Path<IdPath>,
    Query(PeriodQuery { period }): Query<PeriodQuery>,
) -> Result<Json<SignedStatement>, Problem> {
    Ok(Json(admin.ask_provider(by(None), GetStatement { id, period }).await?))
}

async fn statement_file(
    admin: AdminService,
    path: Path<IdPath>,
    query: Query<PeriodQuery>,
) -> Result<Download, Problem> {
    let Json(SignedStatement { statement, csv, .. }) = statement(admin, path, query).await?;
    let digits = statement.contract.split('@').next().unwrap_or_default();
    Ok(Download {
        media_type: "text/csv; charset=utf-8",
        file_name: format!("statement-{digits}-{}.csv", statement.period),
        chunks: stream::iter([Ok(csv.into())]).boxed(),
    })
}

impl OfDomain {
    fn operator(&self) -> Asking {
        Asking {
            domain: self.domain.clone(),
            account: None,
        }
    }
}

/// For a request whose id or account tells the domain.
fn by(account: Option<String>) -> Asking {
    Asking {
        domain: String::new(),
        account,
    }
}

fn in_seconds(time: Time) -> trust::Time {
    trust::Time::default().plus(time.seconds())
}
