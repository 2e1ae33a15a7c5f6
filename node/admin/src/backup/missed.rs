//! Missed revocations: what the original has revoked or erased since a restore that broke off made its copy.
//!
//! That restore has to go on with its copy, and a shard changes no account while it restores. So they are repeated at the
//! restored cluster, straight after the last step.

use heronry_node_backup::Later;
use heronry_proto::admin::{
    ApiKeyListRequest, ApiKeyRemoveRequest, OperateRequest, UserDisableRequest, UserPasswdRequest,
    admin_client::AdminClient, user_passwd_request::Credentials,
};
use heronry_xmpp::{hex, jid::BareJid};
use serde_json::{Value, json};
use tonic::Status;

use super::{Transport, manifest::Manifest, scratch::if_found};
use crate::accounts::wire_keys;

/// What is left to repeat after a restore.
pub struct Missed(Later);

impl Missed {
    /// Takes all that followed the mark of a copy, and the words for what the copy has repeated already.
    ///
    /// # Errors
    /// The words for the others that only a scratch node can repeat.
    pub fn of(mut later: Later, repeated: &[String]) -> Result<Self, Vec<String>> {
        let new_in = |later: &Later| Vec::from_iter(later.in_words().into_iter().filter(|it| !repeated.contains(it)));
        // An operator's erasure cannot spare the account that has the name now.
        let mut erasures = Vec::from_iter(later.erasures.extract_if(.., |it| it.before.is_none()));
        erasures.retain(|erasure| {
            let alone = Later {
                erasures: vec![erasure.clone()],
                ..Later::default()
            };
            !new_in(&alone).is_empty()
        });
        // The others change nothing the second time.
        let missed = Later {
            erasures,
            certificates: std::mem::take(&mut later.certificates),
            keys: std::mem::take(&mut later.keys),
            disabled: std::mem::take(&mut later.disabled),
            passwords: std::mem::take(&mut later.passwords),
            ..Later::default()
        };
        match new_in(&later) {
            rest if rest.is_empty() => Ok(Self(missed)),
            rest => Err(rest),
        }
    }

    /// Repeats them at the cluster that has restored this backup. What does not exist there is passed over.
    ///
    /// # Errors
    /// When one of them fails. The call may be repeated.
    pub async fn repeat(&self, admin: &mut AdminClient<impl Transport>, manifest: &Manifest) -> Result<(), Status> {
        let (later, domains) = (&self.0, manifest.domains.iter().chain(&manifest.added_domains));
        let is_served = |account: &str| domains.clone().any(|domain| account.split('@').nth(1) == Some(domain));
        // An erasure takes a while, so all those accounts are shut out first.
        let erased = later.erasures.iter().map(|it| it.account.as_str());
        for account in erased
            .chain(later.disabled.iter().map(BareJid::as_str))
            .filter(|it| is_served(it))
        {
            let jid = account.to_owned();
            if_found(admin.user_disable(UserDisableRequest { jid, disabled: true }).await)?;
        }
        for (account, keys) in later.passwords.iter().filter(|(it, _)| is_served(it.as_str())) {
            let (jid, credentials) = (account.to_string(), Some(Credentials::Keys(wire_keys(keys))));
            if_found(admin.user_passwd(UserPasswdRequest { jid, credentials }).await)?;
        }
        for certificate in &later.certificates {
            operate(admin, "revoke_certificate", json!({"id": hex::encode(&certificate.id)})).await?;
        }
        if !later.keys.is_empty() {
            for key in admin
                .api_key_list(ApiKeyListRequest::default())
                .await?
                .into_inner()
                .keys
            {
                // The cluster may have had its own key of that name.
                let (name, domain) = (key.name, key.domain);
                if later
                    .keys
                    .iter()
                    .any(|it| it.name == name && it.domain == domain && it.created == key.created)
                {
                    if_found(admin.api_key_remove(ApiKeyRemoveRequest { name, domain }).await)?;
                }
            }
        }
        for erasure in later.erasures.iter().filter(|it| is_served(&it.account)) {
            let body = json!({"account": erasure.account, "topics": erasure.topics, "allow_broad": true});
            operate(admin, "erase_account", body).await?;
        }
        Ok(())
    }
}

async fn operate(admin: &mut AdminClient<impl Transport>, operation: &str, body: Value) -> Result<(), Status> {
    let request = OperateRequest {
        operation: operation.to_owned(),
        body: body.to_string().into(),
        ..OperateRequest::default()
    };
    admin.operate(request).await?.into_inner().message().await.map(drop)
}

#[cfg(test)]
mod tests {
    use heronry_broker::{erasure::Erasure, trust::Withdrawal};

    use super::*;

    #[test]
    fn what_a_running_cluster_cannot_repeat_is_refused_unless_the_copy_has_it() {
        let erasure = |account: &str, before| Erasure {
            account: account.to_owned(),
            before,
            ..Erasure::default()
        };
        let later = || Later {
            erasures: vec![
                erasure("old@x", None),
                erasure("new@x", None),
                erasure("former@x", Some(1)),
            ],
            withdrawals: vec![Withdrawal::Ended("c@x".to_owned())],
            ..Later::default()
        };
        let mut words = later().in_words();
        assert_eq!(Missed::of(later(), &[]).err().unwrap(), words[2..]);
        words.remove(1);
        assert_eq!(
            Missed::of(later(), &words).unwrap().0.erasures,
            [erasure("new@x", None)]
        );
    }
}
