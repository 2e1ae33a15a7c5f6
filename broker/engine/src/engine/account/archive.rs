//! XEP-0313: the archive of an account as a feature. The archive service has the rows, and answers.

use crate::config::archive::Accounts;
use crate::feature::{Consequence, Context, Feature, Payload, Target};
use crate::levels;
use heronry_xmpp::sasl::is_anonymous;
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{Stanza, StanzaError};
use heronry_xmpp::xep::mam::{self, NS};
use heronry_xmpp::xml::Element;

/// The common prefix of the namespaces of all its versions.
pub const NS_ANY: &str = "urn:xmpp:mam:";

/// What the owner of an archive lists in disco#info (§7).
pub const FEATURES: &[&str] = &[mam::NS, mam::NS_EXTENDED];

/// Answers the requests of an account's clients to its archive.
#[derive(Debug)]
pub struct AccountArchive;

impl Feature for AccountArchive {
    fn spec(&self) -> &'static Spec {
        &Spec {
            document: "XEP-0313",
            title: "Message Archive Management",
            version: "1.1.3",
            host_features: &[],
            account_features: FEATURES,
        }
    }

    fn is_offered(&self, context: &Context<'_>) -> bool {
        let policy = context.config.archive_policy(context.account.domain());
        context.feature_level >= levels::ARCHIVES
            && policy.accounts != Accounts::Never
            && !is_anonymous(context.account)
    }

    fn payloads(&self) -> &'static [Payload] {
        &[
            Payload {
                name: "query",
                namespace: NS,
            },
            Payload {
                name: "metadata",
                namespace: NS,
            },
            Payload {
                name: "prefs",
                namespace: NS,
            },
        ]
    }

    fn iq(&self, context: &mut Context<'_>, target: Target, request: &Stanza) -> Result<Option<Element>, StanzaError> {
        target.own_only()?;
        if !self.is_offered(context) {
            return Err(StanzaError::service_unavailable());
        }
        context.consequences.push(Consequence::UsesArchive);
        (context.services.ask_archive)(context, request)
    }
}
