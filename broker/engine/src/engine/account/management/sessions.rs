//! Sessions and stored messages of accounts, as operators see and end them.

use prost::Message;

use super::Administered;
use crate::engine::account::stored::{StoredCountRow, stored_count_key, stored_prefix};
use crate::engine::hooks::{ClientIndex, Clients};
use crate::engine::session::Session;
use crate::engine::{Awake, Effect, Hooks, Io, Loss, Output, Router, Transaction};
use crate::link::NodeId;
use heronry_rows::{Rows, RowsError};
use heronry_xmpp::jid::{BareJid, FullJid};
use heronry_xmpp::stream::StreamError;

/// Sessions that one page of a list looks at.
const PAGE: u32 = 2048;

/// The same for MQTT sessions, which may have to be read from their rows.
const CLIENTS_PAGE: u32 = 512;

/// The numbers of MQTT sessions in a list begin here.
const FIRST_CLIENT: u32 = 1 << 31;

/// Stored messages that are dropped at a time.
const DROPPED: usize = 4096;

/// Why these sessions and connections end, in metrics.
const BY_OPERATOR: &str = "ended-by-operator";

/// A session as it is shown to operators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionInfo {
    /// Its address.
    pub full: FullJid,
    /// The cluster node that has its connection, or had it last.
    pub edge: NodeId,
    /// When it was bound, in seconds since the Unix epoch; 0: not known.
    pub bound_at: u32,
    /// When it lost its connection, in the shard's microseconds; `None` while it is connected.
    pub detached_since: Option<u64>,
    /// Whether its device can resume it after losing the connection (XEP-0198).
    pub resumable: bool,
    /// RFC 6121 §4.7.2.3; `None`: it is not available.
    pub priority: Option<i8>,
    /// Stanzas that are on their way to its device and not confirmed, without those queued in rows.
    pub unconfirmed: u32,
    /// Bytes of stanzas that this leader has queued in rows for it.
    pub queued_bytes: u64,
    /// Whether it is the session of an MQTT client.
    pub is_mqtt: bool,
}

impl From<&Session> for SessionInfo {
    fn from(session: &Session) -> Self {
        Self {
            full: session.full.clone(),
            is_mqtt: false,
            edge: session.edge.node,
            bound_at: session.bound_at,
            queued_bytes: session.drain.as_ref().map_or(0, |drain| drain.queued_bytes as u64),
            detached_since: session.detached_since(),
            resumable: session.is_resumable(),
            priority: session.priority,
            unconfirmed: u32::try_from(session.outbound.unreleased().count()).unwrap_or(u32::MAX),
        }
    }
}

impl<H: Hooks> Router<'_, H> {
    /// [`SessionInfo::bound_at`] of a session that is bound in this step.
    pub(crate) fn bound_at(&self, io: &Io<'_>) -> u32 {
        let seconds = u32::try_from(io.now.0 / 1_000_000).ok();
        seconds
            .filter(|_| self.engine.feature_level >= crate::levels::BOUND_AT)
            .unwrap_or_default()
    }

    /// A page of the sessions of one account, or of all, from that number on. A leader that is still on its way there answers with an
    /// empty page and the same number.
    pub(super) fn list_sessions(&self, account: Option<&BareJid>, from: u32, io: &Io<'_>) -> Administered {
        let page_of_clients = |address: &str, skipped: u32| {
            let sessions =
                self.hooks
                    .client_index()
                    .listed(self.engine, address, (skipped as usize, CLIENTS_PAGE as usize), io);
            let Some(sessions) = sessions else {
                return (Vec::new(), Some(from));
            };
            let next = from
                .checked_add(CLIENTS_PAGE)
                .filter(|_| sessions.len() == CLIENTS_PAGE as usize);
            (sessions, next)
        };
        let Some(account) = account else {
            if let Some(skipped) = from.checked_sub(FIRST_CLIENT) {
                let (sessions, next) = page_of_clients("", skipped);
                return Administered::Sessions { sessions, next };
            }
            // The request has waited for the pass.
            let Some(all) = self.engine.all_awake() else {
                return Administered::Unavailable;
            };
            let clients = (self.engine.mqtt_sessions() != (0, 0)).then_some(FIRST_CLIENT);
            let end = from.saturating_add(PAGE);
            let numbered = self.engine.sessions.numbered(all, from..end);
            let sessions = numbered.map(SessionInfo::from).collect();
            let next = self.engine.sessions.is_beyond(end).then_some(from + PAGE).or(clients);
            return Administered::Sessions { sessions, next };
        };
        let Some(awake) = self.engine.if_awake(account, io) else {
            return Administered::Unavailable;
        };
        // The first page has all XMPP sessions, of which an account has few.
        let of_xmpp = self.engine.sessions_of_account(&awake).filter(|_| from == 0);
        let (mut sessions, next) = page_of_clients(account.as_str(), from);
        sessions.splice(..0, of_xmpp.map(SessionInfo::from));
        Administered::Sessions { sessions, next }
    }

    /// Ends a session, so that its device has to log in again; unconfirmed messages are kept for the account. An MQTT
    /// session ends with its subscriptions and its queue.
    pub(super) fn end_session(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        resource: &str,
        io: &mut Io<'_>,
    ) -> Administered {
        let Some(awake) = self.engine.if_awake(account, io) else {
            return Administered::Unavailable;
        };
        let client = account.with_resource(resource);
        let is_client = client.is_ok_and(|client| self.clients().end(&client.into(), BY_OPERATOR, io));
        match self.end_xmpp_session(transaction, &awake, resource, io) || is_client {
            true => Administered::Done,
            false => Administered::Unknown,
        }
    }

    /// See [`Administer::Disconnect`](super::Administer::Disconnect). The answer follows the commit.
    pub(super) fn disconnect(&mut self, ticket: u64, account: &BareJid, resource: &str, io: &mut Io<'_>) {
        let Some((awake, Ok(client))) = self
            .engine
            .if_awake(account, io)
            .map(|it| (it, account.with_resource(resource)))
        else {
            let result = Administered::Unavailable;
            return io.out.push(Output::Administered { ticket, result });
        };
        self.clients().disconnect(&client.into(), BY_OPERATOR, io);
        let mut transaction = Transaction::of(account);
        self.end_xmpp_session(&mut transaction, &awake, resource, io);
        transaction.cause(Effect::Administered(ticket, Administered::Done));
        self.finish(transaction, io);
    }

    /// Returns whether there was such a session.
    fn end_xmpp_session(
        &mut self,
        transaction: &mut Transaction,
        account: &Awake<&BareJid>,
        resource: &str,
        io: &mut Io<'_>,
    ) -> bool {
        let index = self.engine.sessions.of_resource(account, resource);
        if let Some(index) = index {
            self.engine
                .expel(transaction, index, StreamError::reset(), BY_OPERATOR, io);
        }
        index.is_some()
    }

    /// Counts an account's stored messages and their bytes. With `drop` it deletes the oldest ones and counts those.
    pub(super) fn stored_messages(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        drop: bool,
        io: &mut Io<'_>,
    ) -> Result<Administered, RowsError> {
        let view = self.engine.overlay.over(io.rows);
        let count = view.row(&stored_count_key(account))?.unwrap_or_default();
        let count = StoredCountRow::decode(count).unwrap_or_default();
        if !drop {
            return Ok(Administered::Messages {
                messages: count.messages,
                bytes: count.bytes,
            });
        }
        let prefix = stored_prefix(account);
        let rows = view.scan(&prefix, &prefix, DROPPED)?;
        let messages = rows.len() as u32;
        let bytes = rows.iter().map(|(_, value)| value.len() as u64).sum::<u64>();
        rows.into_iter().for_each(|(key, _)| transaction.delete(key));
        self.engine
            .count_loss(Loss::Dropped, account.as_str(), messages.into(), io);
        if (messages as usize) < DROPPED {
            transaction.delete(stored_count_key(account));
        } else {
            let left = StoredCountRow {
                messages: count.messages.saturating_sub(messages),
                bytes: count.bytes.saturating_sub(bytes),
            };
            transaction.put(stored_count_key(account), &left);
        }
        Ok(Administered::Messages { messages, bytes })
    }
}
