//! Last login of an account (§4.9), and its last contact. A device that has had none for a long time may be lost.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;

use crate::devices::{Contact, Protocol, Remote};
use crate::engine::hooks::ClientIndex;
use crate::engine::{Engine, Io, OtherSessions, Transaction};
use crate::identity::Identity;
use crate::levels;
use crate::tables::{Table, account_key};
use heronry_rows::Key;
use heronry_xmpp::jid::{BareJid, FullJid};

/// Earlier XMPP sessions without a certificate whose other ends are kept. Full: further ones have no address in a search.
/// Every end with a certificate is kept, so that a revocation finds it; `sessions_per_account_max` bounds those.
const EARLIER_MAX: usize = 8;

/// An account's last login. Times are the shard's microseconds. Below feature level 23 it has only the first field.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct LastLoginRow {
    /// Its time. Resuming a session is not a login.
    #[prost(uint64, tag = "1")]
    pub at: u64,
    /// When a connection has last ended since then, or 0.
    #[prost(uint64, tag = "2")]
    pub left_at: u64,
    /// That of the last login or resumption.
    #[prost(enumeration = "Protocol", tag = "3")]
    pub protocol: i32,
    /// The other end of that connection.
    #[prost(message, optional, boxed, tag = "4")]
    pub remote: Option<Box<Remote>>,
    /// Its XMPP resource. The row of such a session is written from memory, which has no other end.
    #[prost(string, tag = "5")]
    resource: String,
    /// The other ends of the XMPP sessions that were there before it, by resource.
    #[prost(btree_map = "string, message", tag = "6")]
    earlier: BTreeMap<String, Remote>,
    /// The roles and attributes that it has given.
    #[prost(message, optional, tag = "7")]
    pub given: Option<Identity>,
}

/// The key of an account's [`LastLoginRow`].
pub fn key(account: &BareJid) -> Key {
    account_key(Table::LastLogin, account.as_str(), &[])
}

impl LastLoginRow {
    /// The other end of the XMPP session with this resource.
    pub fn remote_of(mut self, resource: &str) -> Option<Box<Remote>> {
        match self.resource == resource {
            true => self.remote,
            false => self.earlier.remove(resource).map(Box::new),
        }
    }
}

impl Engine {
    /// Notes a login: of the XMPP session with this resource, or else of an MQTT client.
    pub fn note_login(
        &mut self,
        transaction: &mut Transaction,
        (account, resource): (&BareJid, Option<&str>),
        contact: Contact,
        others: &OtherSessions<'_, impl ClientIndex>,
        io: &mut Io<'_>,
    ) {
        // The login of an MQTT client does not wait for the XMPP sessions of its account.
        let awake = self.woken(account, io);
        self.follow_login(transaction, (account, contact.given.as_ref()), others, io);
        let key = key(account);
        let mut row = LastLoginRow {
            at: contact.since,
            ..LastLoginRow::default()
        };
        if self.feature_level() >= levels::CONDITIONS {
            row.set_protocol(resource.map_or(Protocol::Mqtt, Protocol::of_resource));
            row.resource = resource.unwrap_or_default().to_owned();
            (row.remote, row.given) = (contact.remote, contact.given);
            if awake.is_none_or(|it| !self.sessions.of_account(&it).is_empty())
                && let Some(former) = self.last_login(transaction, &key, io)
            {
                let ends = former
                    .earlier
                    .into_iter()
                    .chain(former.remote.map(|it| (former.resource, *it)));
                let sessions = awake.map(|it| self.sessions_of_account(&it).map(|session| session.full.resource()));
                let resources = sessions.map(BTreeSet::from_iter);
                let lasts =
                    |other: &str| resource != Some(other) && resources.as_ref().is_none_or(|all| all.contains(other));
                let (certified, plain): (Vec<_>, Vec<_>) = ends
                    .filter(|(other, _)| lasts(other))
                    .partition(|(_, end)| end.certificate.is_some());
                row.earlier = plain.into_iter().take(EARLIER_MAX).chain(certified).collect();
            }
        }
        transaction.put(key, &row);
    }

    /// Notes the connection on which an XMPP session is resumed. The time of the last login stays.
    pub(crate) fn note_resumption(
        &mut self,
        transaction: &mut Transaction,
        session: &FullJid,
        mut contact: Contact,
        clients: &impl ClientIndex,
        io: &mut Io<'_>,
    ) {
        let account = session.bare();
        if let Some(former) = self.last_login(transaction, &key(&account), io) {
            contact.since = former.at;
            let besides = session.as_str();
            let others = OtherSessions { clients, besides };
            self.note_login(transaction, (&account, Some(session.resource())), contact, &others, io);
        }
    }

    /// Notes that a connection of an account of this shard ends now.
    pub fn note_last_contact(&self, transaction: &mut Transaction, account: &str, io: &Io<'_>) {
        let key = account_key(Table::LastLogin, account, &[]);
        if let Some(row) = self.last_login(transaction, &key, io) {
            transaction.put(
                key,
                &LastLoginRow {
                    left_at: io.now.0,
                    ..row
                },
            );
        }
    }

    /// The row to which a contact is added. There is none below feature level 23, nor of an anonymous or removed account.
    fn last_login(&self, transaction: &mut Transaction, key: &Key, io: &Io<'_>) -> Option<LastLoginRow> {
        if self.feature_level() < levels::CONDITIONS {
            return None;
        }
        LastLoginRow::decode(self.row_after(transaction, key, io)?).ok()
    }
}
