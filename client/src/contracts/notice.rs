//! Notices: the messages in which providers tell of changes.

use heronry_xmpp::{
    stanza::Stanza,
    xep::trust::{self, Changed, LABEL, NS, domain_of_id},
};

/// A provider's word that an identity or a contract has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// The provider's domain. For a contract it is that of the id. An identity's change is also passed on by the providers
    /// of the contracts that it has signed; where the domains differ, only a request tells whether it is true.
    pub domain: String,
    /// What it says.
    pub changed: Changed,
}

impl Notice {
    /// The notice in a [message](crate::Event::Message); `None` if it has none, or its sender cannot know.
    pub fn of(message: &Stanza) -> Option<Self> {
        let from = message.from.as_ref().filter(|from| from.as_str() == from.domain())?;
        let domain = from.domain().strip_prefix(LABEL)?.to_owned();
        let root = message.root_element().ok().filter(|_| !message.kind.is_error())?;
        match trust::content(root.child(Changed::NAME, NS)?).ok()? {
            Changed::Contract { id, .. } if domain_of_id(&id) != Some(&domain) => None,
            changed => Some(Self { domain, changed }),
        }
    }
}
