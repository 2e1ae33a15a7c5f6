//! Rows of members and readers, and how a new leader goes on with them.

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;

use super::{Asking, XmppService};
use heronry_broker_engine::engine::{Engine, Io, Transaction};
use heronry_broker_engine::link::SessionId;
use heronry_broker_engine::link::streams::{Position, RecordId};
use heronry_broker_engine::rows::for_each_row;
use heronry_broker_engine::tables::{Table, shard_key};
use heronry_rows::Key;
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xml::Element;

/// The first byte of the key of a [`MemberRow`], and of a [`ReaderRow`].
pub(super) const MEMBER: u8 = 0;
pub(super) const READER: u8 = 1;

/// The ended sessions whose rows one tick deletes.
const FORGOTTEN_MAX: usize = 64;

/// A member of a consumer.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct MemberRow {
    /// `STREAM/CONSUMER`.
    #[prost(string, tag = "1")]
    pub(super) node: String,
    /// The name that its fetches have; `None` for the session's subscription.
    #[prost(string, optional, tag = "2")]
    pub(super) name: Option<String>,
    /// How many records a subscription holds at a time; 0 once it is ended and only waits for their outcomes.
    #[prost(uint32, tag = "3")]
    pub(super) window: u32,
    /// The frame of its last request.
    #[prost(uint64, tag = "4")]
    pub(super) frame: u64,
    /// That request, until it is answered.
    #[prost(message, optional, tag = "5")]
    pub(super) waiting: Option<Waiting>,
    /// The records that the session has been given and has not settled, in that order.
    #[prost(message, repeated, tag = "6")]
    pub(super) held: Vec<Held>,
    /// The bare JID of its session, by which a new leader wakes that at once. Earlier versions do not write it.
    #[prost(string, tag = "7")]
    pub(super) account: String,
}

/// The row of a member or a reader, until the new leader has its session.
#[derive(Debug)]
pub(super) enum Inherited {
    Member(MemberRow),
    Reader(ReaderRow),
    Damaged,
}

/// A [`RecordId`] in a row.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(super) struct Held {
    #[prost(uint64, tag = "1")]
    at: u64,
    #[prost(uint32, tag = "2")]
    part: u32,
}

/// A read without a consumer.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct ReaderRow {
    #[prost(string, tag = "1")]
    pub(super) stream: String,
    /// How far it has come. The time `u64::MAX` stands for the end of a part that has not answered yet.
    #[prost(message, required, tag = "2")]
    pub(super) position: Position,
    #[prost(string, repeated, tag = "3")]
    pub(super) filters: Vec<String>,
    #[prost(bool, tag = "4")]
    pub(super) has_positions: bool,
    #[prost(uint64, tag = "5")]
    pub(super) frame: u64,
    #[prost(message, required, tag = "6")]
    pub(super) waiting: Waiting,
}

/// A request that is not answered.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Waiting {
    /// The result that it gets if there is no record, by [`Stanza::encode`].
    #[prost(bytes = "bytes", tag = "1")]
    result: Bytes,
    /// Records at most.
    #[prost(uint32, tag = "2")]
    pub(super) max: u32,
    /// When it stops waiting for one, in the shard's microseconds.
    #[prost(uint64, tag = "3")]
    pub(super) until: u64,
}

impl From<RecordId> for Held {
    fn from(RecordId { at, part }: RecordId) -> Self {
        Self { at, part }
    }
}

impl Held {
    pub(super) fn id(self) -> RecordId {
        let Self { at, part } = self;
        RecordId { at, part }
    }
}

impl Waiting {
    pub(super) fn new(asking: &Asking<'_>, empty: &Element, max: usize, wait: Duration, io: &Io<'_>) -> Self {
        Self {
            result: asking.stanza.result(Some(empty)).encode(),
            max: max as u32,
            until: io.now.0 + if max == 0 { 0 } else { wait.as_micros() as u64 },
        }
    }

    /// How long it still waits for a record.
    pub(super) fn left(&self, io: &Io<'_>) -> Duration {
        Duration::from_micros(self.until.saturating_sub(io.now.0))
    }

    /// Its result with this payload, or that without records.
    pub(super) fn result(&self, payload: Option<&Element>) -> Stanza {
        // A damaged row gives a result that nobody waits for.
        let empty = Stanza::decode(self.result.clone()).unwrap_or_else(|_| Stanza::iq(IqType::Result, "", None));
        match payload {
            Some(payload) => empty.with_payload(payload),
            None => empty,
        }
    }

    pub(super) fn error(&self, error: &StanzaError) -> Stanza {
        let mut answer = self.result(Some(&error.to_element()));
        answer.kind = Kind::Iq(IqType::Error);
        answer
    }
}

/// The key of the member or reader that a session's frame has begun.
pub(super) fn key(engine: &Engine, kind: u8, session: SessionId, frame: u64) -> Key {
    let rest = [&[kind][..], &session.to_bytes(), &frame.to_be_bytes()].concat();
    shard_key(Table::StreamRequest, engine.own_slot(), &rest)
}

impl XmppService<'_> {
    /// Reads the members and readers of the former leader, and wakes their accounts. `xmpp_members_max` bounds their number.
    pub(crate) fn begin_term(&mut self, io: &mut Io<'_>) {
        let prefix = shard_key(Table::StreamRequest, self.engine.own_slot(), &[]);
        let (inherited, mut accounts) = (&mut self.streams.xmpp.inherited, Vec::new());
        let read = for_each_row(io.rows, &prefix, |key, value| {
            let (kind, rest) = key.get(prefix.len()..)?.split_first()?;
            let session = SessionId::from_bytes(rest.split_last_chunk::<8>()?.0)?;
            let row = match *kind {
                MEMBER => MemberRow::decode(value.clone()).map(Inherited::Member),
                _ => ReaderRow::decode(value.clone()).map(Inherited::Reader),
            };
            let row = row.unwrap_or(Inherited::Damaged);
            accounts.extend(match &row {
                Inherited::Member(row) => Some(row.account.clone()),
                Inherited::Reader(row) => row.waiting.result(None).to.map(|to| to.bare_str().to_owned()),
                Inherited::Damaged => None,
            });
            inherited.entry(session).or_default().push((key.clone(), row));
            Some(())
        });
        if let Err(error) = read {
            tracing::error!(%error, "the members and readers of sessions cannot be read");
        }
        let sessions = Vec::from_iter(inherited.keys().copied());
        self.engine.wake_accounts(accounts.iter().map(String::as_str), io);
        for session in sessions {
            if self.sender(session).is_some() {
                self.continue_inherited(session, io);
            }
        }
    }

    /// Goes on with the members and readers of a session, or deletes their rows if that is gone.
    pub(crate) fn continue_inherited(&mut self, session: SessionId, io: &mut Io<'_>) {
        let Some(rows) = self.streams.xmpp.inherited.remove(&session) else {
            return;
        };
        let sender = self.sender(session);
        let mut transaction = sender
            .as_ref()
            .map_or_else(Transaction::of_shard, |it| it.transaction());
        for (key, row) in rows {
            let goes_on = sender.as_ref().and_then(|sender| match row {
                Inherited::Member(row) => self.rejoin(&mut transaction, sender, key.clone(), row, io),
                Inherited::Reader(row) => self.read_again(sender, row, io),
                Inherited::Damaged => None,
            });
            if goes_on.is_none() {
                transaction.delete(key);
            }
        }
        self.engine.finish(transaction, io);
    }

    /// Deletes some of the rows whose sessions no account has had.
    pub(super) fn forget_inherited(&mut self, io: &mut Io<'_>) {
        if self.engine.are_all_awake() {
            let sessions = self.streams.xmpp.inherited.keys().copied();
            for session in Vec::from_iter(sessions.take(FORGOTTEN_MAX)) {
                self.continue_inherited(session, io);
            }
        }
    }
}
