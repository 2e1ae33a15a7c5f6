//! Accounts in the Admin service: requests about one account, and lists of them.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use heronry_broker::shard::{HeldToken, ImportedAccount, Listed};
use heronry_node_control::{BrokerError, Cursor, UserFilter, UserPage};
use heronry_proto::admin::{
    ExportedUser, HeldToken as WireToken, ListedUser, ScramHash as WireHash, ScramKeySet, ScramKeys as WireKeys,
    UserAddReply, UserAddRequest, UserCountReply, UserDeleteReply, UserDeleteRequest, UserDisableReply,
    UserDisableRequest, UserExportReply, UserListRequest, UserPasswdReply, UserPasswdRequest, UserRevokeRequest,
    UserTokensReply, UserTokensRequest, user_add_request, user_passwd_request,
};
use heronry_xmpp::sasl::{OldHash, ScramHash};
use tonic::Status;

use super::{
    credentials,
    domains::prepared,
    identities,
    service::{AdminService, Credentials, Replies},
};

/// Accounts asked of the broker at a time.
const PAGE: usize = 256;

impl AdminService {
    /// Creates an account.
    pub(super) async fn add_account(&self, request: UserAddRequest) -> Result<UserAddReply, Status> {
        let account = self.account(&request.jid)?;
        self.require_right_to_enter(&account)?;
        let name = credentials::spelling(&request.jid, &account).map_err(Status::invalid_argument)?;
        let change = request
            .identity
            .map(credentials::change)
            .transpose()
            .map_err(Status::invalid_argument)?;
        let credentials = request.credentials.map(|credentials| match credentials {
            user_add_request::Credentials::Password(password) => Credentials::Password(password),
            user_add_request::Credentials::Keys(keys) => Credentials::Keys(keys),
        });
        let keys = match credentials {
            None if change.is_some() => Vec::new(),
            credentials => self.keys(credentials).await?,
        };
        self.audit("add-account", account.as_str());
        let jid = account.as_str().to_owned();
        let warnings = match &change {
            Some(change) => self.warn_of_clearance(&account, &change.attributes).await,
            None => Vec::new(),
        };
        if name.is_empty() && change.is_none() {
            self.broker().user_add(account, keys).await?;
        } else {
            let (jid, old_hash, change) = (account, None, change.unwrap_or_default());
            self.add_with_identity(ImportedAccount {
                jid,
                keys,
                old_hash,
                name,
                change,
                is_disabled: false,
            })
            .await?;
        }
        Ok(UserAddReply { jid, warnings })
    }

    /// Counts the accounts that a list would have.
    pub(super) async fn count_accounts(&self, request: UserListRequest) -> Result<UserCountReply, Status> {
        let (mut pages, mut sums) = (self.user_pages(request), UserCountReply::default());
        while let Some(page) = pages.try_next().await? {
            page.iter().for_each(|account| identities::count(&mut sums, account));
        }
        Ok(sums)
    }

    /// Removes an account. What it has published stays.
    pub(super) async fn delete_account(&self, request: UserDeleteRequest) -> Result<UserDeleteReply, Status> {
        let account = self.known_account(&request.jid).await?;
        self.require_right_to_enter(&account)?;
        self.audit("delete-account", account.as_str());
        self.broker().user_delete(account).await?;
        Ok(UserDeleteReply {})
    }

    /// Replaces the credentials of an account.
    pub(super) async fn set_password(&self, request: UserPasswdRequest) -> Result<UserPasswdReply, Status> {
        let account = self.known_account(&request.jid).await?;
        self.require_right_to_enter(&account)?;
        let credentials = request.credentials.map(|credentials| match credentials {
            user_passwd_request::Credentials::Password(password) => Credentials::Password(password),
            user_passwd_request::Credentials::Keys(keys) => Credentials::Keys(keys),
        });
        let keys = self.keys(credentials).await?;
        self.audit("set-password", account.as_str());
        self.broker()
            .user_passwd(account, keys)
            .await
            .map_err(unless_placeholder)?;
        Ok(UserPasswdReply {})
    }

    /// Disables an account, or enables it.
    pub(super) async fn disable_account(&self, request: UserDisableRequest) -> Result<UserDisableReply, Status> {
        let UserDisableRequest { jid, disabled } = request;
        let account = self.known_account(&jid).await?;
        self.require_right_to_enter(&account)?;
        let act = if disabled { "disable-account" } else { "enable-account" };
        self.audit(act, account.as_str());
        self.broker()
            .user_disable(account, disabled)
            .await
            .map_err(unless_placeholder)?;
        Ok(UserDisableReply {})
    }

    /// The tokens with which clients of an account can log in.
    pub(super) async fn account_tokens(&self, request: UserTokensRequest) -> Result<UserTokensReply, Status> {
        let account = self.known_account(&request.jid).await?;
        let tokens = self.broker().user_tokens(account).await?;
        Ok(told(&tokens))
    }

    /// Makes tokens void, and tells which were good.
    pub(super) async fn revoke_tokens(&self, request: UserRevokeRequest) -> Result<UserTokensReply, Status> {
        let UserRevokeRequest { jid, client } = request;
        let account = self.known_account(&jid).await?;
        let named = |_| Status::invalid_argument(format!("no client is named `{client}`"));
        let client = (!client.is_empty())
            .then(|| client.parse().map_err(named))
            .transpose()?;
        self.audit("revoke-tokens", account.as_str());
        let tokens = self.broker().user_revoke(account, client).await?;
        Ok(told(&tokens))
    }

    /// Accounts with their keys, as an import takes them.
    pub(super) fn export_accounts(&self, request: UserListRequest) -> Replies<UserExportReply> {
        self.audit("export-accounts", self.caller().domain.as_deref().unwrap_or("*"));
        let reply = |accounts: Vec<Listed>| UserExportReply {
            users: accounts.iter().map(exported).collect(),
        };
        let pages = self.user_pages(request);
        pages.map_ok(reply).boxed()
    }

    /// Accounts, a page at a time; a page is asked for when the one before has been sent.
    pub(super) fn user_pages(&self, request: UserListRequest) -> Replies<Vec<Listed>> {
        self.user_pages_from(request, None)
    }

    /// As [`Self::user_pages`], from a cursor on.
    pub(super) fn user_pages_from(&self, request: UserListRequest, first: Option<Cursor>) -> Replies<Vec<Listed>> {
        let admin = self.clone();
        Box::pin(stream::try_unfold(Some(first), move |after| {
            let (admin, request) = (admin.clone(), request.clone());
            async move {
                let Some(after) = after else { return Ok(None) };
                let page = admin.user_page(&request, after, PAGE).await?;
                Ok(Some((page.accounts, page.next.map(Some))))
            }
        }))
    }

    /// At most `count` of the accounts that a request means and the caller sees.
    pub(super) async fn user_page(
        &self,
        request: &UserListRequest,
        after: Option<Cursor>,
        count: usize,
    ) -> Result<UserPage, Status> {
        // Addresses are stored in lower case (RFC 7622 §3.2.2, §3.3.2).
        let domain = match request.domain.as_str() {
            "" => self.caller().domain.clone().unwrap_or_default(),
            named => prepared(named).unwrap_or_else(|_| named.to_lowercase()),
        };
        self.caller().require_domain(&domain)?;
        let prefix = identities::escaped_prefix(&request.prefix);
        let mut page = self
            .broker()
            .user_list(UserFilter { domain, prefix }, after, count)
            .await?;
        page.accounts.retain(|account| {
            (request.role.is_empty() || account.identity.roles.contains(&request.role))
                && (!request.old_hash || account.old_hash.is_some())
        });
        Ok(page)
    }
}

/// The error of a change to an account. Only a placeholder answers one by saying that it exists.
pub(super) fn unless_placeholder(error: BrokerError) -> Status {
    match error {
        BrokerError::AlreadyExists(account) => Status::failed_precondition(format!(
            "{account} is a placeholder: restore its domain, or delete it with its rights and add a new account"
        )),
        other => other.into(),
    }
}

pub(super) fn listed(account: Listed) -> ListedUser {
    ListedUser {
        jid: account.jid.as_str().to_owned(),
        created: account.created.0,
        hashes: account.keys.iter().map(|keys| wire_hash(keys.hash()).into()).collect(),
        name: account.identity.name_of(&account.jid).to_owned(),
        roles: account.identity.roles,
        attributes: account.identity.attributes,
        has_old_hash: account.old_hash.is_some(),
        disabled: account.is_disabled,
    }
}

fn exported(account: &Listed) -> ExportedUser {
    let keys = account.keys.iter().map(|keys| WireKeys {
        hash: wire_hash(keys.hash()).into(),
        iterations: keys.iterations(),
        salt: keys.salt().to_vec().into(),
        stored_key: keys.stored_key().to_vec().into(),
        server_key: keys.server_key().to_vec().into(),
    });
    ExportedUser {
        jid: credentials::spelled(&account.jid, &account.identity.name),
        keys: Some(ScramKeySet { keys: keys.collect() }),
        old_hash: account.old_hash.as_ref().map_or("", OldHash::expose).to_owned(),
        roles: account.identity.roles.clone(),
        attributes: account.identity.attributes.clone(),
        disabled: account.is_disabled,
    }
}

fn wire_hash(hash: ScramHash) -> WireHash {
    match hash {
        ScramHash::Sha1 => WireHash::Sha1,
        ScramHash::Sha256 => WireHash::Sha256,
        ScramHash::Sha512 => WireHash::Sha512,
    }
}

fn told(tokens: &[HeldToken]) -> UserTokensReply {
    let told = |token: &HeldToken| WireToken {
        client: token.client.to_string(),
        binding: token.binding.clone(),
        expires: token.expires.0,
        used: token.used,
    };
    UserTokensReply {
        tokens: tokens.iter().map(told).collect(),
    }
}
