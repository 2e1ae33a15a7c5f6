//! Parties: the account that reads or writes, in the form in which its caller has it.

use std::borrow::Cow;

use crate::config::Config;
use crate::engine::session::Session;
use crate::identity::{Identity, SessionIdentity};
use crate::link::mqtt::client_id;
use crate::policy::Subject;
use heronry_xmpp::jid::{FullJid, Jid};

/// A reader, a writer or a recipient. A permit borrows only its address, for `'a`.
#[derive(Clone, Copy)]
pub struct Party<'a, 'k> {
    /// A full or bare JID.
    pub(super) address: &'a str,
    pub(super) identity: Option<&'k Identity>,
    pub(super) form: Form<'k>,
    /// Whether its account is of this shard and blocks any address. Only then is its list read.
    pub(super) has_block_list: bool,
}

/// What else is known of a party's address.
#[derive(Clone, Copy)]
pub(super) enum Form<'k> {
    Text,
    Jid(&'k Jid),
    Session(&'k FullJid),
    /// Its resource stands for the identifier of an MQTT client.
    Client(&'k SessionIdentity),
}

impl<'a, 'k> Party<'a, 'k> {
    /// The party at an address that is prepared.
    #[inline]
    pub const fn named(address: &'a str, identity: Option<&'k Identity>) -> Self {
        Self {
            address,
            identity,
            form: Form::Text,
            has_block_list: false,
        }
    }

    /// An MQTT client, by its full JID.
    #[inline]
    pub fn of_client(name: &'a str, identity: &'k SessionIdentity) -> Self {
        Self {
            form: Form::Client(identity),
            ..Self::named(name, identity.as_deref())
        }
    }

    /// The same party, whose account may have a block list in this shard.
    #[inline]
    pub const fn blocking(self, has_block_list: bool) -> Self {
        Self { has_block_list, ..self }
    }

    /// Looks at it as access rules see it.
    #[inline]
    pub fn as_subject<T>(&self, look: impl FnOnce(&Subject<'_>) -> T) -> T {
        let subject = Subject::at(self.address, self.identity);
        match self.form {
            Form::Client(_) => {
                let id = subject.client.map(client_id);
                let client = id.as_deref();
                look(&Subject { client, ..subject })
            }
            _ => look(&subject),
        }
    }

    /// Its bare JID.
    pub fn account(&self) -> &'a str {
        Subject::at(self.address, None).account
    }

    /// The domain of its address.
    pub fn domain(&self) -> &'a str {
        Subject::at(self.address, None).domain()
    }

    /// Its address, which may have to be parsed; `None` if it is none.
    pub(super) fn jid(&self) -> Option<Cow<'k, Jid>> {
        match self.form {
            Form::Jid(jid) => Some(Cow::Borrowed(jid)),
            Form::Session(full) => Some(Cow::Owned(full.into())),
            Form::Text | Form::Client(_) => Jid::parse(self.address).ok().map(Cow::Owned),
        }
    }

    /// Whether it is the admin port, or a sink.
    pub(super) fn is_operator(&self, config: &Config) -> bool {
        matches!(self.form, Form::Jid(jid) if config.is_operator(jid))
    }

    /// Whether it administers at least its own domain.
    pub(super) fn administers(&self, config: &Config) -> bool {
        self.jid().is_some_and(|jid| config.administers_own(&jid))
    }
}

impl<'a: 'k, 'k> Party<'a, 'k> {
    /// The party at an address of any domain.
    #[inline]
    pub fn at(jid: &'a Jid, identity: Option<&'k Identity>) -> Self {
        Self {
            form: Form::Jid(jid),
            ..Self::named(jid.as_str(), identity)
        }
    }

    /// The device of an XMPP session.
    #[inline]
    pub(crate) fn of_session(session: &'a Session) -> Self {
        Self {
            form: Form::Session(&session.full),
            ..Self::named(session.full.as_str(), session.identity.as_deref()).blocking(session.blocks)
        }
    }
}
