//! The calls of a migration to the running broker.

use heronry_node_admin::retained::VALUES_MAX;
use heronry_node_config::Config;
use heronry_proto::admin::{
    ExistingUsers, IdentityChange, ImportedUser, PolicyApplyRequest, PolicyShowRequest, PubsubListRequest,
    RetainedImportRequest, UserImportRequest, imported_user::Credentials,
};
use tonic::Status;

use super::{
    policy::Present,
    report::{Counts, Omissions},
    retained::Retained,
    users::{Password, Users},
};
use crate::{client::Client, progress};

/// Accounts in one request.
const ACCOUNTS_AT_ONCE: usize = 512;

/// Bytes of payloads in one request, and one payload more.
const REQUEST_BYTES: usize = 1 << 20;

/// No broker takes a payload of more bytes.
const PAYLOAD_BYTES_MAX: usize = 8 << 20;

/// The chosen domain as the broker spells it, and what it has. An empty name chooses the broker's first.
pub(super) async fn survey(admin: &mut Client, domain: String, config: &Config) -> Result<(String, Present), Status> {
    let shown = admin.policy_show(PolicyShowRequest { domain }).await?.into_inner();
    let service = format!("{}.{}", config.pubsub.service, shown.domain);
    let is_empty = async {
        let mut pages = admin.pubsub_list(PubsubListRequest { service }).await?.into_inner();
        while let Some(page) = pages.message().await? {
            if !page.nodes.is_empty() {
                return Ok(false);
            }
        }
        Ok::<_, Status>(true)
    };
    let present = Present {
        policy: shown.text,
        has_nodes: !matches!(is_empty.await, Ok(true)),
    };
    Ok((shown.domain, present))
}

pub(super) async fn policy(admin: &mut Client, domain: &str, text: &str) -> Result<(), Status> {
    let request = PolicyApplyRequest {
        domain: domain.to_owned(),
        text: text.to_owned(),
    };
    admin.policy_apply(request).await.map(drop)
}

/// Makes the accounts that do not exist. The others keep their passwords.
pub(super) async fn accounts(
    admin: &mut Client,
    users: &Users,
    counts: &mut Counts,
    omissions: &mut Omissions,
) -> Result<(), Status> {
    let users = Vec::from_iter(users.importable());
    let imported = (0..).zip(&users).map(|(number, (account, user))| {
        let credentials = match &user.password {
            Password::Hash(hash) => Some(Credentials::Hash(hash.clone())),
            Password::None | Password::Unusable => None,
        };
        ImportedUser {
            number,
            jid: format!("{}@{}", user.name, account.domain()),
            identity: credentials.is_none().then(IdentityChange::default),
            credentials,
            disabled: false,
        }
    });
    let request = |users: &[ImportedUser]| UserImportRequest {
        dry_run_users: Vec::new(),
        users: users.to_vec(),
        existing: ExistingUsers::Keep.into(),
    };
    let requests = Vec::from_iter(Vec::from_iter(imported).chunks(ACCOUNTS_AT_ONCE).map(request));
    let mut replies = admin.user_import(tokio_stream::iter(requests)).await?.into_inner();
    while let Some(reply) = replies.message().await? {
        counts.stored += reply.created;
        counts.kept += reply.kept + reply.replaced;
        counts.refused += reply.refusals.len() as u64;
        for refusal in reply.refusals {
            let Some((_, user)) = users.get(refusal.number as usize) else {
                continue;
            };
            omissions.at(
                &user.place,
                format!("the user {:?} is left out: {}", user.name, refusal.reason),
            );
        }
    }
    if counts.kept > 0 {
        omissions
            .note("accounts that were there keep their passwords, and stay if mosquitto has removed or disabled them");
    }
    Ok(())
}

/// Offers the retained values to their topics.
pub(super) async fn values(
    admin: &mut Client,
    domain: &str,
    retained: Retained,
    counts: &mut Counts,
    omissions: &mut Omissions,
) -> Result<(), Status> {
    let bar = progress::bar(Some(counts.read)).with_message("retained values");
    let mut rest = retained.into_values().peekable();
    while rest.peek().is_some() {
        let (mut values, mut bytes) = (Vec::new(), 0);
        while let Some(mut value) = rest.next_if(|_| values.len() < VALUES_MAX && bytes < REQUEST_BYTES) {
            // The broker refuses it all the same, and says why.
            value.payload.truncate(PAYLOAD_BYTES_MAX + 1);
            bytes += value.payload.len() + value.properties.len();
            values.push(value);
        }
        bar.inc(values.len() as u64);
        let domain = domain.to_owned();
        let reply = admin
            .retained_import(RetainedImportRequest { domain, values })
            .await?
            .into_inner();
        counts.stored += reply.stored;
        counts.kept += reply.kept;
        counts.refused += reply.refusals.len() as u64;
        for refusal in reply.refusals {
            omissions.note(format!("the retained value of {:?}: {}", refusal.topic, refusal.reason));
        }
    }
    bar.finish_and_clear();
    Ok(())
}
