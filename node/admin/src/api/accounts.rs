//! Routes for accounts, with their tokens.

use std::collections::BTreeMap;

use heronry_node_control::Cursor;
use heronry_proto::admin::{
    HeldToken, IdentityChange, ListedUser, UserAddRequest, UserDeleteRequest, UserDisableRequest, UserListRequest,
    UserPasswdRequest, UserRevokeRequest, UserSetRequest, UserTokensRequest, user_add_request, user_passwd_request,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Created, Json, Operation, Page, Paging, Path, Problem, Query, Time, non_empty};
use crate::{
    Role::{Operator, Reader},
    account_file::mechanism,
    accounts::listed,
    service::AdminService,
    stored_messages::AccountName,
};

#[rustfmt::skip]
pub(super) fn operations() -> Vec<Operation> {
    [
        Operation::new("GET /accounts", "list_accounts", Reader, list, "List accounts")
            .grpc(&["UserList"])
            .details("They are in no particular order."),
        Operation::new("POST /accounts", "add_account", Operator, add, "Create an account").grpc(&["UserAdd"]),
        Operation::new("GET /account-count", "count_accounts", Reader, count, "Count accounts")
            .grpc(&["UserCount"])
            .details("This reads every account."),
        Operation::new("GET /accounts/{account}", "show_account", Reader, show, "Show an account").grpc(&["UserShow"]),
        Operation::new("PATCH /accounts/{account}", "change_account", Operator, change, "Change roles and attributes")
            .grpc(&["UserSet"])
            .details("What the body does not name stays. Sessions go on, and have the change with the answer."),
        Operation::new("DELETE /accounts/{account}", "delete_account", Operator, delete, "Delete an account")
            .grpc(&["UserDelete"])
            .details("Its sessions end. What it has published to open topics and to streams stays: see `POST /erasures`."),
        Operation::new("PUT /accounts/{account}/password", "set_password", Operator, set_password, "Set a password")
            .grpc(&["UserPasswd"])
            .details("The sessions of the account end."),
        Operation::new("POST /accounts/{account}/disable", "disable_account", Operator, disable, "Disable an account")
            .grpc(&["UserDisable"])
            .details("Its sessions end, and it cannot log in. What it has stays."),
        Operation::new("POST /accounts/{account}/enable", "enable_account", Operator, enable, "Enable an account"),
        Operation::new("GET /accounts/{account}/tokens", "list_tokens", Reader, tokens, "List login tokens")
            .grpc(&["UserTokens"])
            .details("Clients log in with them in place of the password (XEP-0484). Their secrets are not shown."),
        Operation::new("DELETE /accounts/{account}/tokens", "revoke_tokens", Operator, revoke, "Revoke login tokens")
            .grpc(&["UserRevoke"])
            .details("Their clients need the password again. Sessions go on."),
    ]
    .map(Operation::checks_domain)
    .into_iter()
    .chain(super::stored_messages::operations())
    .collect()
}

/// Which accounts are meant.
#[derive(Deserialize, JsonSchema)]
pub(super) struct Filter {
    /// Only accounts of this domain.
    domain: Option<String>,
    /// Only accounts whose address begins so.
    prefix: Option<String>,
    /// Only accounts with this role.
    role: Option<String>,
    /// Only accounts that still have a hash of mosquitto, because they have not logged in yet.
    #[serde(default)]
    old_hash: bool,
}

/// An account.
#[derive(Serialize, JsonSchema)]
struct Account {
    /// Its address.
    jid: String,
    /// The user name, as it was registered.
    name: String,
    created: Time,
    /// The SCRAM mechanisms that it has keys for; none without a password.
    mechanisms: Vec<&'static str>,
    /// Whether it has a hash of mosquitto in place of keys.
    old_hash: bool,
    /// Whether logins to it are refused.
    disabled: bool,
    /// The roles that access rules can name.
    roles: Vec<String>,
    /// The values that access rules can use.
    attributes: BTreeMap<String, String>,
    /// Only after a change: sentences about clearances that are not among the domain's security labels, and about roles
    /// and attributes that were not there to be removed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewAccount {
    /// Its address. A name is enough where only one domain can be meant.
    #[schemars(example = &"meter-7")]
    jid: String,
    /// Without one, the account logs in with a certificate or a token.
    password: Option<String>,
    #[serde(default)]
    roles: Vec<String>,
    #[serde(default)]
    attributes: BTreeMap<String, String>,
}

/// An account that has been made.
#[derive(Serialize, JsonSchema)]
struct AddedAccount {
    /// Its address.
    jid: String,
    /// Sentences about clearances that are not among the domain's security labels.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct AccountChange {
    /// All roles that it has from now on.
    roles: Option<Vec<String>>,
    #[serde(default)]
    add_roles: Vec<String>,
    #[serde(default)]
    remove_roles: Vec<String>,
    /// New values; null removes an attribute.
    #[serde(default)]
    attributes: BTreeMap<String, Option<String>>,
    /// Whether the attributes that get no new value are removed.
    #[serde(default)]
    clear_attributes: bool,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewPassword {
    password: String,
}

/// How many accounts there are.
#[derive(Serialize, JsonSchema)]
struct AccountCount {
    accounts: u64,
    /// Those that still have a hash of mosquitto.
    with_old_hash: u64,
    /// Those that have roles.
    with_roles: u64,
    /// The names of their attributes; 400 at most.
    attributes: Vec<String>,
}

/// A token with which a client of an account logs in.
#[derive(Serialize, JsonSchema)]
struct LoginToken {
    /// The client: 32 hexadecimal digits.
    client: String,
    /// The channel binding that it is good for; null for connections without one.
    binding: Option<String>,
    expires: Time,
    /// Whether the client has logged in with it.
    used: bool,
}

#[derive(Deserialize, JsonSchema)]
struct OfClient {
    /// Only the tokens of this client.
    client: Option<String>,
}

/// Tokens that are void now.
#[derive(Serialize, JsonSchema)]
struct RevokedTokens {
    revoked: usize,
}

impl Filter {
    /// Refuses a domain that is not served, which would look like one without accounts.
    fn check(&self, admin: &AdminService) -> Result<(), Problem> {
        if let Some(domain) = &self.domain {
            admin.served_domain(domain)?;
        }
        Ok(())
    }
}

impl From<Filter> for UserListRequest {
    fn from(filter: Filter) -> Self {
        Self {
            domain: filter.domain.unwrap_or_default(),
            prefix: filter.prefix.unwrap_or_default(),
            role: filter.role.unwrap_or_default(),
            old_hash: filter.old_hash,
        }
    }
}

impl From<ListedUser> for Account {
    fn from(user: ListedUser) -> Self {
        Self {
            mechanisms: user.hashes().map(mechanism).collect(),
            jid: user.jid,
            name: user.name,
            created: Time(user.created),
            old_hash: user.has_old_hash,
            disabled: user.disabled,
            roles: user.roles,
            attributes: user.attributes,
            warnings: Vec::new(),
        }
    }
}

async fn list(admin: AdminService, Query(filter): Query<Filter>, paging: Paging) -> Result<Page<Account>, Problem> {
    filter.check(&admin)?;
    let (admin, request) = (&admin, &UserListRequest::from(filter));
    let fetch = |after: Option<Vec<u8>>, count: usize| async move {
        let after = after.map(|bytes| Cursor(bytes.into()));
        let page = admin.user_page(request, after, count).await?;
        Ok((page.accounts, page.next.map(|next| next.0.to_vec())))
    };
    Ok(paging.gather(fetch).await?.map(|account| listed(account).into()))
}

async fn count(admin: AdminService, Query(filter): Query<Filter>) -> Result<Json<AccountCount>, Problem> {
    filter.check(&admin)?;
    let count = admin.count_accounts(filter.into()).await?;
    Ok(Json(AccountCount {
        accounts: count.users,
        with_old_hash: count.with_old_hash,
        with_roles: count.with_roles,
        attributes: count.attributes,
    }))
}

async fn add(admin: AdminService, Json(new): Json<NewAccount>) -> Result<Created<AddedAccount>, Problem> {
    let identity = IdentityChange {
        add_roles: new.roles,
        attributes: new.attributes,
        ..IdentityChange::default()
    };
    let request = UserAddRequest {
        jid: new.jid,
        identity: (new.password.is_none() || identity != IdentityChange::default()).then_some(identity),
        credentials: new.password.map(user_add_request::Credentials::Password),
    };
    let added = admin.add_account(request).await?;
    let (jid, warnings) = (added.jid, added.warnings);
    Ok(Created(AddedAccount { jid, warnings }))
}

async fn show(admin: AdminService, Path(named): Path<AccountName>) -> Result<Json<Account>, Problem> {
    Ok(Json(listed(admin.listed_account(&named.account).await?).into()))
}

async fn change(
    admin: AdminService,
    Path(named): Path<AccountName>,
    Json(change): Json<AccountChange>,
) -> Result<Json<Account>, Problem> {
    let attributes = change.attributes.into_iter();
    let change = IdentityChange {
        clear_roles: change.roles.is_some(),
        add_roles: [change.roles.unwrap_or_default(), change.add_roles].concat(),
        remove_roles: change.remove_roles,
        attributes: attributes
            .map(|(name, value)| (name, value.unwrap_or_default()))
            .collect(),
        clear_attributes: change.clear_attributes,
    };
    let (jid, change) = (named.account.clone(), Some(change));
    let warnings = admin.set_identity(UserSetRequest { jid, change }).await?.warnings;
    let Json(account) = show(admin, Path(named)).await?;
    Ok(Json(Account { warnings, ..account }))
}

async fn delete(admin: AdminService, Path(named): Path<AccountName>) -> Result<(), Problem> {
    if admin.is_of_gateways(&admin.known_account(&named.account).await?) {
        return Err(Problem::invalid("the gateways need this account: it cannot be deleted"));
    }
    admin.delete_account(UserDeleteRequest { jid: named.account }).await?;
    Ok(())
}

async fn set_password(
    admin: AdminService,
    Path(named): Path<AccountName>,
    Json(new): Json<NewPassword>,
) -> Result<(), Problem> {
    let request = UserPasswdRequest {
        jid: named.account,
        credentials: Some(user_passwd_request::Credentials::Password(new.password)),
    };
    admin.set_password(request).await?;
    Ok(())
}

async fn disable(admin: AdminService, Path(named): Path<AccountName>) -> Result<(), Problem> {
    let (jid, disabled) = (named.account, true);
    admin.disable_account(UserDisableRequest { jid, disabled }).await?;
    Ok(())
}

async fn enable(admin: AdminService, Path(named): Path<AccountName>) -> Result<(), Problem> {
    let (jid, disabled) = (named.account, false);
    admin.disable_account(UserDisableRequest { jid, disabled }).await?;
    Ok(())
}

async fn tokens(
    admin: AdminService,
    Path(named): Path<AccountName>,
    paging: Paging,
) -> Result<Page<LoginToken>, Problem> {
    let held = admin.account_tokens(UserTokensRequest { jid: named.account }).await?;
    let page = paging.cut(held.tokens, |token: &HeldToken| {
        (token.client.clone(), token.expires, token.used)
    })?;
    Ok(page.map(|token| LoginToken {
        client: token.client,
        binding: non_empty(token.binding),
        expires: Time(token.expires),
        used: token.used,
    }))
}

async fn revoke(
    admin: AdminService,
    Path(named): Path<AccountName>,
    Query(of): Query<OfClient>,
) -> Result<Json<RevokedTokens>, Problem> {
    let (jid, client) = (named.account, of.client.unwrap_or_default());
    let revoked = admin
        .revoke_tokens(UserRevokeRequest { jid, client })
        .await?
        .tokens
        .len();
    Ok(Json(RevokedTokens { revoked }))
}
