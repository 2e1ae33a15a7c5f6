//! XEP-0441: Message Archive Management Preferences.

use super::NS;
use crate::jid::Jid;
use crate::stanza::StanzaError;
use crate::xml::Element;

/// Which conversations an account archives (§2.1).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Preferences {
    /// For addresses in neither list.
    pub default: Rule,
    /// Addresses whose messages are archived.
    pub always: Vec<Jid>,
    /// Addresses whose messages are not.
    pub never: Vec<Jid>,
}

/// Whether the messages of an address that is not listed are archived (§2.1.1).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Rule {
    /// They are.
    #[default]
    Always,
    /// They are not.
    Never,
    /// They are if the roster has the address.
    Roster,
}

impl Rule {
    /// Its name in the attribute `default`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Always => "always",
            Self::Never => "never",
            Self::Roster => "roster",
        }
    }

    /// The rule of that name.
    pub fn of_name(name: &str) -> Option<Self> {
        [Self::Always, Self::Never, Self::Roster]
            .into_iter()
            .find(|rule| rule.name() == name)
    }
}

impl Preferences {
    /// Reads `<prefs/>`.
    ///
    /// # Errors
    /// `bad-request` without a known default, `jid-malformed` for a listed address that is none.
    pub fn parse(prefs: &Element) -> Result<Self, StanzaError> {
        let list = |name| {
            let children = prefs.child(name, NS).into_iter().flat_map(Element::children);
            children
                .filter(|child| child.is("jid", NS))
                .map(|jid| Jid::parse(jid.text().trim()).map_err(|_| StanzaError::jid_malformed()))
                .collect::<Result<_, _>>()
        };
        let unknown = || StanzaError::bad_request().with_text("default must be always, never or roster");
        Ok(Self {
            default: prefs.attr("default").and_then(Rule::of_name).ok_or_else(unknown)?,
            always: list("always")?,
            never: list("never")?,
        })
    }

    /// Writes `<prefs/>`.
    pub fn to_element(&self) -> Element {
        let jid = |jid: &Jid| Element::new("jid", NS).with_text(jid.as_str());
        Element::new("prefs", NS)
            .with_attr("default", self.default.name())
            .with_child(Element::new("always", NS).with_children(self.always.iter().map(jid)))
            .with_child(Element::new("never", NS).with_children(self.never.iter().map(jid)))
    }
}
