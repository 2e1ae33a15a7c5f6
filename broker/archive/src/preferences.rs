//! Archiving preferences of an account (XEP-0441).

use prost::Message;

use super::{Archive, Class};
use heronry_broker_engine::engine::account::roster::row::{ContactRow, contact_key};
use heronry_broker_engine::feature::Context;
use heronry_broker_engine::rows::read_row;
use heronry_broker_engine::tables::{Table, account_key};
use heronry_rows::{Key, Rows};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xep::mam::preferences::{Preferences, Rule};
use heronry_xmpp::xml::Element;

/// The document.
pub static SPEC: Spec = Spec {
    document: "XEP-0441",
    title: "Message Archive Management Preferences",
    version: "0.2.0",
    host_features: &[],
    account_features: &[],
};

/// The row of [`Table::ArchivePreferences`].
#[derive(Clone, PartialEq, Message)]
struct PreferencesRow {
    /// [`Rule::name`].
    #[prost(string, tag = "1")]
    rule: String,
    #[prost(string, repeated, tag = "2")]
    always: Vec<String>,
    #[prost(string, repeated, tag = "3")]
    never: Vec<String>,
}

/// §2.1: gets or sets the preferences, and answers with those in force.
pub(super) fn answer(context: &mut Context<'_>, request: &Stanza) -> Result<Element, StanzaError> {
    if request.kind == Kind::Iq(IqType::Get) {
        let row = read(&context.rows.view(), context.account)?;
        let addresses = |list: &[String]| list.iter().filter_map(|jid| Jid::parse(jid).ok()).collect();
        let default = Rule::of_name(&row.rule).unwrap_or_default();
        let preferences = Preferences {
            default,
            always: addresses(&row.always),
            never: addresses(&row.never),
        };
        return Ok(preferences.to_element());
    }
    let preferences = Preferences::parse(&request.payload_element().map_err(|_| StanzaError::bad_request())?)?;
    let max = context.config.limits.archive.preferences_max;
    if preferences.always.len() + preferences.never.len() > max {
        return Err(StanzaError::resource_constraint().with_text(format!(
            "preferences may list {max} addresses (limits.archive.preferences_max)"
        )));
    }
    let texts = |list: &[Jid]| list.iter().map(|jid| jid.as_str().to_owned()).collect();
    let row = PreferencesRow {
        rule: preferences.default.name().to_owned(),
        always: texts(&preferences.always),
        never: texts(&preferences.never),
    };
    context.put(key(context.account), row.encode_to_vec());
    Ok(preferences.to_element())
}

impl Archive<'_> {
    /// The class as which the account archives a message to or from `with`, if it does (§2.3). An entry for the
    /// resource goes before one for its bare address, and `never` before `always`.
    pub(super) fn preferred_class(&self, class: Class, with: &Jid) -> Result<Option<Class>, StanzaError> {
        let row = read(self.rows, self.owner)?;
        for address in [with.as_str(), with.bare_str()] {
            if row.never.iter().any(|listed| listed == address) {
                return Ok(None);
            }
            if row.always.iter().any(|listed| listed == address) {
                // This is how an account asks for the data of one sensor.
                return Ok(Some(if self.keeps(class) { class } else { Class::Chat }));
            }
        }
        let is_wanted = match Rule::of_name(&row.rule).unwrap_or_default() {
            Rule::Always => true,
            Rule::Never => false,
            Rule::Roster => {
                let contact = read_row::<ContactRow>(self.rows, &contact_key(self.owner, with.bare_str()))?;
                contact.is_some_and(|contact| contact.listed)
            }
        };
        Ok(is_wanted.then_some(class))
    }
}

fn read(rows: &dyn Rows, account: &BareJid) -> Result<PreferencesRow, StanzaError> {
    Ok(read_row(rows, &key(account))?.unwrap_or_default())
}

fn key(account: &BareJid) -> Key {
    account_key(Table::ArchivePreferences, account.as_str(), &[])
}
