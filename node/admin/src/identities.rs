//! Names, roles and attributes of accounts, as the Admin service changes and shows them.

use futures::TryStreamExt as _;
use heronry_broker::{
    identity::{Identity, IdentityChange},
    shard::{Administer, Administered, Existing, Imported, ImportedAccount, Listed},
};
use heronry_node_control::{BrokerError, Target};
use heronry_proto::admin::{UserCountReply, UserListRequest, UserSetReply, UserSetRequest};
use heronry_xmpp::jid::{self, BareJid};
use tonic::Status;

use super::{credentials, import, service::AdminService};

/// Names of attributes that a count reports, and so columns of an export.
const ATTRIBUTE_NAMES_MAX: usize = 400;

impl AdminService {
    /// Creates an account that is more than an address and keys.
    pub(super) async fn add_with_identity(&self, account: ImportedAccount) -> Result<(), Status> {
        let jid = account.jid.clone();
        if account.change != IdentityChange::default() {
            self.audit("set-identity", &audited(&jid, &account.change));
        }
        let results = self.broker().user_import([account].into(), Existing::Refuse).await?;
        let refusal = results
            .first()
            .and_then(|result| import::refusal(*result, jid.as_str()));
        match (refusal, results.first()) {
            (None, _) => Ok(()),
            (Some(sentence), Some(Imported::TooMany)) => Err(Status::invalid_argument(sentence)),
            (Some(sentence), _) => Err(Status::already_exists(sentence)),
        }
    }

    /// Changes roles and attributes.
    pub(super) async fn set_identity(&self, request: UserSetRequest) -> Result<UserSetReply, Status> {
        let account = self.known_account(&request.jid).await?;
        let change = credentials::change(request.change.unwrap_or_default());
        let change = change.map_err(Status::invalid_argument)?;
        self.audit("set-identity", &audited(&account, &change));
        let shard = Target::Slot(jid::slot(account.as_str()));
        let mut warnings = self.warn_of_clearance(&account, &change.attributes).await;
        warnings.extend(self.warn_of_absent(&account, &change).await?);
        let request = Administer::Identify(account.clone(), change);
        match self.broker().ask_shard(shard, request).await? {
            Administered::Done => Ok(UserSetReply {
                jid: account.to_string(),
                warnings,
            }),
            Administered::Unknown => Err(BrokerError::NotFound(account).into()),
            Administered::Exists => Err(super::accounts::unless_placeholder(BrokerError::AlreadyExists(account))),
            Administered::Full => Err(Status::failed_precondition(
                import::refusal(Imported::TooMany, "").unwrap_or_default(),
            )),
            _ => Err(Status::unavailable("the account cannot be changed now; try again")),
        }
    }

    /// A sentence for each role or attribute that a change removes and the account lacks. After a typing error, the
    /// right that was meant would stay unnoticed.
    async fn warn_of_absent(&self, account: &BareJid, change: &IdentityChange) -> Result<Vec<String>, Status> {
        if change.remove_roles.is_empty() && !change.attributes.values().any(String::is_empty) {
            return Ok(Vec::new());
        }
        let Identity { roles, attributes, .. } = self.listed_account(account.as_str()).await?.identity;
        let absent = change.remove_roles.iter().filter(|role| !roles.contains(role));
        let mut all = Vec::from_iter(absent.map(|role| format!("{account} had no role {role} to remove")));
        for (name, value) in &change.attributes {
            if value.is_empty() && !attributes.contains_key(name) {
                all.push(format!("{account} had no attribute {name} to remove"));
            }
        }
        Ok(all)
    }

    /// One account, as a listing has it.
    pub(super) async fn listed_account(&self, text: &str) -> Result<Listed, Status> {
        let account = self.known_account(text).await?;
        // Without this, all shards would be searched for an account that does not exist.
        if let Err(error @ BrokerError::NotFound(_)) = self.broker().user_tokens(account.clone()).await
            && self.broker().user_cursor(&account).is_some()
        {
            return Err(error.into());
        }
        let request = UserListRequest {
            prefix: account.to_string(),
            ..UserListRequest::default()
        };
        let mut pages = self.user_pages_from(request, self.broker().user_cursor(&account));
        while let Some(page) = pages.try_next().await? {
            if let Some(listed) = page.into_iter().find(|listed| listed.jid == account) {
                return Ok(listed);
            }
        }
        Err(BrokerError::NotFound(account).into())
    }
}

/// Adds an account to a count.
pub(super) fn count(sums: &mut UserCountReply, account: &Listed) {
    let Identity { roles, attributes, .. } = &account.identity;
    sums.users += 1;
    sums.with_old_hash += u64::from(account.old_hash.is_some());
    sums.with_roles += u64::from(!roles.is_empty());
    sums.disabled += u64::from(account.is_disabled);
    for name in attributes.keys() {
        if let Err(place) = sums.attributes.binary_search(name)
            && sums.attributes.len() < ATTRIBUTE_NAMES_MAX
        {
            sums.attributes.insert(place, name.clone());
        }
    }
}

/// The beginning of the addresses whose names begin as this text does.
pub(super) fn escaped_prefix(prefix: &str) -> String {
    // A further letter keeps a blank at the end, and makes a name of `#`.
    let escaped = |name: &str| {
        Some(
            jid::local_account(&format!("{name}x"), "x")
                .ok()?
                .local()?
                .strip_suffix('x')?
                .to_owned(),
        )
    };
    let (name, domain) = prefix.split_at(prefix.rfind('@').unwrap_or(prefix.len()));
    escaped(name).map_or_else(|| prefix.to_lowercase(), |name| name + &domain.to_lowercase())
}

/// The subject of a change in the audit log, such as `juliet@example.org +operator -guest site=berlin`.
fn audited(account: &BareJid, change: &IdentityChange) -> String {
    let mut words = vec![account.to_string()];
    words.extend(change.clear_roles.then(|| "clear-roles".to_owned()));
    words.extend(change.clear_attributes.then(|| "clear-attributes".to_owned()));
    words.extend(change.add_roles.iter().map(|role| format!("+{role}")));
    words.extend(change.remove_roles.iter().map(|role| format!("-{role}")));
    words.extend(change.attributes.iter().map(|(name, value)| format!("{name}={value}")));
    words.join(" ")
}
