//! `[muc]`: rooms.

use heronry_broker::muc;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Config, Creators};

/// `[muc]`: rooms (XEP-0045).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Muc {
    /// The label of each domain's room service: `conference.example.org` is that of `example.org`. When empty there are no rooms. A
    /// domain has none either if that name is one of `domains` or its pubsub service.
    pub service: String,
    /// Who may create rooms: `everybody`, accounts of the service's own `domain`, or `admins` alone. Accounts in `auth.admins` always
    /// may, anonymous ones never.
    pub create: Creators,
    /// Whether a new room admits only its creator until that has configured it, as XEP-0045 requires. Switch it off for clients that
    /// enter a room and never configure it.
    pub lock_new_rooms: bool,
}

impl Default for Muc {
    fn default() -> Self {
        Self {
            service: "conference".to_owned(),
            create: Creators::Domain,
            lock_new_rooms: true,
        }
    }
}

impl Config {
    /// The room services, as shards know them.
    pub(crate) fn muc_settings(&self) -> muc::Settings {
        let (label, pubsub) = (&self.muc.service, self.pubsub_services());
        let domains = self.domains.iter().filter(|_| !label.is_empty());
        let services = domains
            .map(|domain| format!("{label}.{domain}"))
            .filter(|service| !self.domains.contains(service));
        muc::Settings {
            services: services
                .map(Box::from)
                .filter(|service| !pubsub.contains(service))
                .collect(),
            creators: self.muc.create.into(),
            lock_new_rooms: self.muc.lock_new_rooms,
        }
    }
}
