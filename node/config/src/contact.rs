//! `[contact]`: whom to turn to.

use heronry_xmpp::xep::contact_addresses::ContactAddresses;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `[contact]`: whom people and other servers may turn to, as URIs such as `mailto:abuse@example.org` or `xmpp:admin@example.org`. Shown to
/// everybody who asks what the server is (XEP-0157).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Contact {
    /// About abuse that comes from here.
    pub abuse: Vec<String>,
    /// Who administers the server.
    pub admin: Vec<String>,
    /// Who wants to hear what users think of the service.
    pub feedback: Vec<String>,
    /// About buying something.
    pub sales: Vec<String>,
    /// Whom to tell of a weakness in its security.
    pub security: Vec<String>,
    /// Where is said how the service is.
    pub status: Vec<String>,
    /// Who helps users of the service.
    pub support: Vec<String>,
}

impl Contact {
    /// As the broker shows them.
    pub fn addresses(&self) -> ContactAddresses {
        ContactAddresses {
            abuse: self.abuse.clone(),
            admin: self.admin.clone(),
            feedback: self.feedback.clone(),
            sales: self.sales.clone(),
            security: self.security.clone(),
            status: self.status.clone(),
            support: self.support.clone(),
        }
    }

    /// An address that is no URI, and its key.
    pub(super) fn problem(&self) -> Option<(&'static str, &str)> {
        let lists = [
            ("contact.abuse", &self.abuse),
            ("contact.admin", &self.admin),
            ("contact.feedback", &self.feedback),
            ("contact.sales", &self.sales),
            ("contact.security", &self.security),
            ("contact.status", &self.status),
            ("contact.support", &self.support),
        ];
        let is_uri = |address: &str| {
            let scheme = address.split_once(':').map(|(scheme, _)| scheme);
            scheme.is_some_and(|scheme| {
                scheme.starts_with(|first: char| first.is_ascii_alphabetic())
                    && scheme.chars().all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c))
            })
        };
        lists
            .into_iter()
            .find_map(|(key, list)| Some((key, list.iter().find(|address| !is_uri(address))?.as_str())))
    }
}
