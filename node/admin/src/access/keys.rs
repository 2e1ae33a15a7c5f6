//! Named keys in the Admin service: the calls behind `heronry api-key`.

use heronry_broker::admin_access::{AccessStep, Credential, KeyQuery, domain_id, owner_id};
use heronry_node_clock::unix_micros;
use heronry_node_control::patience::PATIENCE;
use heronry_proto::admin::{ApiKey, ApiKeyAddReply, ApiKeyAddRequest};
use heronry_xmpp::jid::BareJid;
use tonic::Status;

use super::{
    rights,
    secret::{Kind, Secret},
};
use crate::{Role, service::AdminService};

const NAME_BYTES_MAX: usize = 64;

impl AdminService {
    /// Makes a key, and tells its secret.
    pub(crate) async fn add_api_key(&self, request: ApiKeyAddRequest) -> Result<ApiKeyAddReply, Status> {
        let (name, domain, now) = (request.name, self.named_scope(&request.domain)?, unix_micros());
        check_name(&name)?;
        let role: Role = request.role.parse().map_err(Status::invalid_argument)?;
        if !domain.is_empty() {
            self.served_domain(&domain)?;
        }
        if request.expires.is_some_and(|expires| expires <= now) {
            return Err(Status::invalid_argument("the key would have expired already"));
        }
        let Secret { text, proof } = Secret::new(Kind::Key, owner_id(&domain, &name))?;
        let key = Credential {
            proof,
            created: now,
            created_by: self.caller().name.clone(),
            expires: request.expires,
            ..rights(Vec::new(), &name, role, &domain)
        };
        let stored = self.ask_about_access(AccessStep::AddKey(key.clone()), PATIENCE).await?;
        if stored.credentials.first() != Some(&key) {
            return Err(Status::already_exists(format!("there is a key {name} already")));
        }
        let subject = format!("{} {}", caller_name(&name, &domain), role.name());
        self.audit_in(&domain, "add-api-key", &subject);
        Ok(ApiKeyAddReply {
            key: Some(described(key)),
            secret: text,
        })
    }

    /// The keys of a domain, or all that the caller may see, by domain and name.
    pub(crate) async fn list_api_keys(&self, domain: &str) -> Result<Vec<ApiKey>, Status> {
        let domain = self.named_scope(domain)?;
        let domain = if domain.is_empty() {
            Vec::new()
        } else {
            domain_id(&domain)
        };
        let (mut keys, mut next) = (Vec::new(), Some(Vec::new()));
        while let Some(from) = next {
            let domain = domain.clone();
            let step = AccessStep::ListKeys(KeyQuery { domain, from });
            let page = self.ask_about_access(step, PATIENCE).await?;
            keys.extend(page.credentials.into_iter().map(described));
            next = page.next;
        }
        keys.sort_by(|a, b| (&a.domain, &a.name).cmp(&(&b.domain, &b.name)));
        Ok(keys)
    }

    /// Ends a key and its sessions at all nodes.
    pub(crate) async fn remove_api_key(&self, name: &str, domain: &str) -> Result<(), Status> {
        let domain = self.named_scope(domain)?;
        let step = AccessStep::RemoveKey(owner_id(&domain, name));
        if self.ask_about_access(step, PATIENCE).await?.credentials.is_empty() {
            return Err(Status::not_found(match domain.as_str() {
                "" => format!("the cluster has no key {name:?}; for a key of a domain, name that domain"),
                domain => format!("{domain} has no key {name:?}"),
            }));
        }
        self.audit_in(&domain, "remove-api-key", &caller_name(name, &domain));
        Ok(())
    }

    /// The prepared domain that a request names, served or not. Without one it is the caller's: empty for the cluster.
    pub(crate) fn named_scope(&self, named: &str) -> Result<String, Status> {
        if named.is_empty() {
            return Ok(self.caller().domain.clone().unwrap_or_default());
        }
        let no_domain = |error| Status::invalid_argument(format!("{named:?} is not a domain: {error}"));
        let domain = BareJid::new(None, named).map_err(no_domain)?;
        self.caller().require_domain(domain.as_str())?;
        Ok(domain.as_str().to_owned())
    }
}

/// The name of a key's holder in the audit log. No account and no other caller can have it.
pub(super) fn caller_name(name: &str, domain: &str) -> String {
    match domain {
        "" => format!("key:{name}"),
        domain => format!("key:{name}@{domain}"),
    }
}

fn check_name(name: &str) -> Result<(), Status> {
    let is_plain = name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    if is_plain && name.len() <= NAME_BYTES_MAX && name.starts_with(|c: char| c.is_ascii_alphanumeric()) {
        return Ok(());
    }
    Err(Status::invalid_argument(format!(
        "the name of a key has 1 to {NAME_BYTES_MAX} letters of ASCII, digits, hyphens, underscores and dots, and \
         begins with a letter or digit"
    )))
}

fn described(key: Credential) -> ApiKey {
    ApiKey {
        name: key.name,
        role: key.role,
        domain: key.domain,
        created: key.created,
        created_by: key.created_by,
        expires: key.expires,
    }
}
