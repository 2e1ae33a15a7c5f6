//! Registration keys in the Admin service: commands are checked and audited here.

use std::time::Duration;

use heronry_broker::{
    account::registration::keys::{self, KEYS_AT_ONCE_MAX, KeyCommand, RegistrationKey, operator},
    shard::{Administer, Administered},
};
use heronry_node_config::{Inviters, Registration};
use heronry_node_control::Target;
use heronry_node_runtime::wire;
use heronry_proto::keys as proto;
use heronry_rows::Timestamp;
use heronry_xmpp::{
    jid::{self, BareJid},
    xep::signed_forms::escape,
};
use tonic::Status;

use super::{Role, service::AdminService};

impl AdminService {
    /// The keys with which the operator's shard answers a command that has been checked and audited.
    pub(super) async fn execute_key_command(&self, command: proto::KeyCommand) -> Result<proto::KeyList, Status> {
        let settings = &self.config().registration;
        let command =
            wire::keys::decode_command(command).map_err(|error| Status::invalid_argument(error.to_string()))?;
        self.require_right_to(&command)?;
        match &command {
            KeyCommand::Add(keys) if keys.len() > KEYS_AT_ONCE_MAX => {
                return Err(Status::invalid_argument(format!(
                    "at most {KEYS_AT_ONCE_MAX} keys are added at once"
                )));
            }
            KeyCommand::Add(keys) => {
                keys.iter().try_for_each(|key| check(key, settings))?;
                keys.iter().for_each(|key| self.audit("add-key", &key.id));
            }
            KeyCommand::Revoke(id) => self.audit("revoke-key", id),
            KeyCommand::SetQuota(id, _) => self.audit("change-key", id),
            KeyCommand::List(_) => {}
        }
        let shard = Target::Slot(jid::slot(operator().as_str()));
        match self.ask_shard(shard, Administer::Keys(command)).await? {
            Administered::Keys(keys) => Ok(wire::keys::encode_list(&keys)),
            _ => Err(Status::internal("the shard has not answered with keys")),
        }
    }

    /// A caller of one domain can only invite to it: the ids of other keys are the whole cluster's.
    fn require_right_to(&self, command: &KeyCommand) -> Result<(), Status> {
        let caller = self.caller();
        match command {
            KeyCommand::List(_) => caller.require(Role::Reader, None),
            KeyCommand::Add(keys) if !keys.is_empty() => keys.iter().try_for_each(|key| {
                let domain = key.accounts.strip_prefix("*@").filter(|_| key.is_invitation());
                caller.require(Role::Administrator, domain)
            }),
            _ => caller.require(Role::Administrator, None),
        }
    }
}

/// An invitation for accounts of a domain, and the URI that has its token.
pub fn invitation(domain: &BareJid, quota: u64, expires: u64) -> (RegistrationKey, String) {
    let token = new_secret();
    let key = RegistrationKey {
        id: keys::invitation_id(&token),
        accounts: format!("*@{domain}"),
        quota,
        expires: Some(expires),
        ..RegistrationKey::default()
    };
    (
        key,
        format!("xmpp:{}?register;preauth={token}", escape(domain.as_str())),
    )
}

/// The word for whether a key can register an account now.
pub fn state(key: &RegistrationKey) -> &'static str {
    match (
        key.revoked,
        key.is_valid(Timestamp(from_now(Duration::ZERO))),
        key.is_used_up(),
    ) {
        (true, ..) => "revoked",
        (_, false, _) => "expired",
        (.., true) => "used-up",
        _ => "valid",
    }
}

/// The sentence about a key whose id is taken, after so many others have been added.
pub fn taken(key: &RegistrationKey, added: usize) -> String {
    format!("there is a key {} with another secret; {added} keys were added", key.id)
}

/// A random secret for a registration key.
pub fn new_secret() -> String {
    keys::new_token(None, &mut |bytes: &mut [u8]| {
        getrandom::fill(bytes).expect("the operating system has randomness");
    })
}

/// In microseconds since the Unix epoch.
pub fn from_now(time: Duration) -> u64 {
    let now = heronry_node_clock::unix_time();
    u64::try_from(now.saturating_add(time).as_micros()).unwrap_or(u64::MAX)
}

fn check(key: &RegistrationKey, settings: &Registration) -> Result<(), Status> {
    key.validate().map_err(Status::invalid_argument)?;
    match key.secret.is_empty() {
        true if settings.invitations == Inviters::Nobody => Err(Status::failed_precondition(
            "invitations are off: start the broker with --set registration.invitations=admins",
        )),
        false if !settings.signed => Err(Status::failed_precondition(
            "signed registration is off: start the broker with --set registration.signed=true",
        )),
        _ => Ok(()),
    }
}
