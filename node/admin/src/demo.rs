//! The demo account of `heronry run --try`.

use std::sync::Arc;

use heronry_broker::shard::{Administer, Administered, Listed};
use heronry_node_config::Config;
use heronry_node_control::{DynBroker, Target};
use heronry_proto::admin::{UserAddRequest, user_add_request::Credentials};
use heronry_xmpp::{
    jid::{self, BareJid},
    sasl::Password,
};
use tonic::{Code, Status};

use super::{credentials, service::AdminService};

/// The names that it may have, in the order in which they are tried.
const NAMES: [&str; 5] = ["demo", "demo2", "demo3", "demo4", "demo5"];

/// An account of the first domain that logs in with this password; it is made if there is none. An account that has
/// another password or is disabled is left alone, and the next name is taken.
pub async fn account(config: &Config, broker: Arc<dyn DynBroker>, password: &str) -> Result<BareJid, Status> {
    let service = AdminService::new(config, broker);
    let prepared = credentials::password(password).map_err(Status::invalid_argument)?;
    let domain = service.served_domain("")?;
    for name in NAMES {
        let jid = format!("{name}@{domain}");
        match service.listed_account(&jid).await {
            Ok(held) if service.logs_in(&held, &prepared).await? => return Ok(held.jid),
            Ok(_) => {}
            Err(status) if status.code() == Code::NotFound => {
                let account = service.account(&jid)?;
                let request = UserAddRequest {
                    jid,
                    credentials: Some(Credentials::Password(password.to_owned())),
                    ..UserAddRequest::default()
                };
                return service.add_account(request).await.map(|_| account);
            }
            Err(status) => return Err(status),
        }
    }
    let taken = NAMES.join(", ");
    Err(Status::already_exists(format!(
        "{taken} have other passwords, or are disabled"
    )))
}

impl AdminService {
    async fn logs_in(&self, account: &Listed, password: &Password) -> Result<bool, Status> {
        let is_active = Administer::IsActive {
            account: account.jid.clone(),
            since: account.created,
        };
        let shard = Target::Slot(jid::slot(account.jid.as_str()));
        let has_password = account.keys.first().is_some_and(|keys| keys.verify(password));
        Ok(has_password && self.insist(shard, is_active).await? == Administered::Done)
    }
}
