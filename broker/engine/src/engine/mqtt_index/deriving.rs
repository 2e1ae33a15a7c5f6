//! Deriving: the entries and counts that a row of a session, a subscription or a member has in the index.

use prost::Message;

use super::layout::{ConnectedRow, Counts, Kind, Summary, WHOLE_SHARD, pair};
use crate::link::mqtt::fleet::Report;
use crate::link::mqtt::peer::account_of;
use crate::link::mqtt::queue;
use crate::quotas::domain_of_client;
use crate::rows::{EvaluationRows, Indexing, Quota, decode};
use crate::tables::mqtt::{SessionRow, will_digest};
use crate::tables::{OwnSlot, Table};
use heronry_rows::{Key, Value};
use heronry_xmpp::jid;
use heronry_xmpp::stanza::StanzaError;

type Result<T = ()> = std::result::Result<T, StanzaError>;

/// What the index needs of a subscription's row.
#[derive(Clone, Copy, PartialEq, Message)]
struct Subscription {
    #[prost(bool, tag = "2")]
    awaits_retained: bool,
}

/// The changes of the index in one transaction.
pub(super) struct Deriving<'a> {
    own: OwnSlot,
    pub(super) rows: EvaluationRows<'a>,
    /// The changes of the counts, each with its domain. That is empty for the clients that count for none.
    pub(super) counts: Vec<(Box<str>, Counts)>,
    /// The first deadline that it writes.
    pub(super) earliest: u64,
}

/// The client that a row is about.
#[derive(Clone, Copy)]
struct Source<'k> {
    own: OwnSlot,
    name: &'k str,
    slot: u16,
}

impl Source<'_> {
    fn key(self, kind: Kind, head: &[u8]) -> Key {
        kind.key(self.own, head, self.name, self.slot)
    }

    /// The indexing of a session or a member that has no entry yet.
    fn counted(self) -> Indexing {
        let (account, mut indexing) = (account_of(self.name), Indexing::default());
        if self.slot == jid::slot(account) {
            indexing
                .quotas
                .insert(count(Kind::OfAccount.key(self.own, &[], account, self.slot)));
        }
        indexing
    }

    fn of_session(self, row: &SessionRow, summary: Summary) -> Indexing {
        let mut indexing = self.counted();
        let mut add = |kind, head: &[u8], value: Value| drop(indexing.entries.insert(self.key(kind, head), value));
        let digest = row.will.as_ref().map(|will| will_digest(self.name, will));
        if row.left_at != 0 {
            add(Kind::Deadline, &row.deadline().to_be_bytes(), Value::new());
            if let Some(digest) = digest.filter(|_| row.will_grace > 0) {
                add(Kind::Grace, &digest.to_be_bytes(), Value::new());
            }
            return indexing;
        }
        let connected = ConnectedRow {
            edge_node: row.edge_node,
            edge_start: row.edge_start,
            conn: row.conn,
            connection: row.connection,
        };
        add(Kind::Connected, &[], connected.encode_to_vec().into());
        if summary.is_busy() {
            add(Kind::Busy, &[], Value::new());
        }
        if let Some(digest) = digest {
            add(Kind::Arrival, &pair(digest, row.connection), Value::new());
        }
        let edge = pair(row.edge_node, row.edge_start);
        indexing
            .quotas
            .insert(count(Kind::OfEdge.key(self.own, &edge, "", self.slot)));
        indexing
    }

    fn of_member(self, report: &Report) -> Indexing {
        let (mut indexing, is_connected) = (self.counted(), report.is_connected == Some(true));
        let mut add = |kind, head: &[u8]| drop(indexing.entries.insert(self.key(kind, head), Value::new()));
        if is_connected {
            add(Kind::ConnectedMember, &[]);
        }
        if let Some(will) = report.will {
            add(Kind::Arrival, &pair(will.digest, will.at));
            if !is_connected {
                add(Kind::MemberInGrace, &pair(will.digest, jid::slot(self.name).into()));
            }
        }
        indexing
    }
}

/// A count without a bound, whose group is its key.
fn count(key: Key) -> Quota {
    Quota::new("sessions", key, usize::MAX)
}

fn decoded<M: Message + Default>([before, after]: [Option<Value>; 2]) -> Result<[Option<M>; 2]> {
    Ok([before.map(decode).transpose()?, after.map(decode).transpose()?])
}

/// 1 if a test begins to hold, and -1 if it ends.
fn difference<T>([before, after]: &[Option<T>; 2], test: impl Fn(&T) -> bool) -> i32 {
    i32::from(after.as_ref().is_some_and(&test)) - i32::from(before.as_ref().is_some_and(&test))
}

impl<'a> Deriving<'a> {
    pub(super) fn new(own: OwnSlot, rows: EvaluationRows<'a>) -> Self {
        let (counts, earliest) = (Vec::new(), u64::MAX);
        Self {
            own,
            rows,
            counts,
            earliest,
        }
    }

    /// A row changes from the first value to the second.
    pub(super) fn change(&mut self, key: &Key, values: [Option<Value>; 2]) -> Result {
        let mut parts = key.get(3..).unwrap_or_default().splitn(2, |byte| *byte == 0);
        let [name, filter] =
            [parts.next(), parts.next()].map(|part| std::str::from_utf8(part.unwrap_or_default()).unwrap_or_default());
        let slot = key.first_chunk().copied().map_or(0, u16::from_be_bytes);
        let source = Source {
            own: self.own,
            name,
            slot,
        };
        match Table::of_key(key) {
            Some(Table::MqttSession) => self.session_changes(source, &decoded(values)?),
            Some(Table::MqttSubscription) => self.subscription_changes(source, filter, &decoded(values)?),
            Some(Table::MqttMember) if filter.is_empty() => {
                let reports = decoded::<Report>(values)?;
                self.reindex(reports.map(|it| it.map(|it| source.of_member(&it)).unwrap_or_default()))
            }
            Some(Table::MqttMember) => {
                let name = [account_of(name), "/", filter, "\0", name].concat();
                let key = Kind::Listener.key(self.own, &[], &name, slot);
                match values {
                    [_, Some(options)] => self.rows.put_bytes(key, options),
                    [_, None] => self.rows.delete(key),
                }
                Ok(())
            }
            Some(Table::MqttQueue) => {
                let summary = self.rows.read::<Summary>(&source.key(Kind::Session, &[]))?;
                if summary.is_some_and(|it| it.shared > 0) || self.is_connected(source)? {
                    self.rows.put(source.key(Kind::Queued, &[]), &());
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn is_connected(&self, source: Source<'_>) -> Result<bool> {
        Ok(self.rows.read_bytes(&source.key(Kind::Connected, &[]))?.is_some())
    }

    /// Entries that stay are written again. Their values may have changed, and the copy of a drill has rows without their wills.
    fn reindex(&mut self, [mut before, after]: [Indexing; 2]) -> Result {
        before.entries.retain(|key, _| !after.entries.contains_key(key));
        self.rows.reindex([before, after], Key::copy_from_slice)
    }

    fn session_changes(&mut self, source: Source<'_>, rows: &[Option<SessionRow>; 2]) -> Result {
        let key = source.key(Kind::Session, &[]);
        let (mut summary, mut subscriptions) = (Summary::default(), 0);
        if rows[0].is_some() {
            summary = self.rows.read(&key)?.unwrap_or_default();
        }
        match rows {
            [None, Some(_)] => self.rows.put(key, &summary),
            [Some(_), None] => {
                subscriptions = -i64::from(summary.subscriptions);
                self.rows.delete(key);
            }
            _ => {}
        }
        if let Some(row) = rows[1].as_ref().filter(|row| row.left_at != 0) {
            self.earliest = self.earliest.min(row.deadline());
        }
        let indexing = |row: &Option<SessionRow>| {
            row.as_ref()
                .map(|row| source.of_session(row, summary))
                .unwrap_or_default()
        };
        self.reindex(rows.each_ref().map(indexing))?;
        let change = Counts {
            connected: difference(rows, |row| row.left_at == 0).into(),
            absent: difference(rows, |row| row.left_at != 0).into(),
            subscriptions,
        };
        self.count(source, change)
    }

    fn subscription_changes(&mut self, source: Source<'_>, filter: &str, rows: &[Option<Subscription>; 2]) -> Result {
        let key = source.key(Kind::Session, &[]);
        let Some(former) = self.rows.read::<Summary>(&key)? else {
            return Ok(());
        };
        let change = difference(rows, |_| true);
        let below =
            |count: u32, start: &str| count.saturating_add_signed(change * i32::from(filter.starts_with(start)));
        let summary = Summary {
            subscriptions: below(former.subscriptions, ""),
            shared: below(former.shared, "$share/"),
            to_consumers: below(former.to_consumers, queue::PREFIX),
            awaiting: former
                .awaiting
                .saturating_add_signed(difference(rows, |row| row.awaits_retained)),
        };
        if summary.awaiting != former.awaiting {
            let key = Kind::Awaiting.key(self.own, &[], &[source.name, "\0", filter].concat(), source.slot);
            match summary.awaiting > former.awaiting {
                true => self.rows.put(key, &()),
                false => self.rows.delete(key),
            }
        }
        if summary != former {
            self.rows.put(key, &summary);
        }
        if summary.is_busy() != former.is_busy() && self.is_connected(source)? {
            match summary.is_busy() {
                true => self.rows.put(source.key(Kind::Busy, &[]), &()),
                false => self.rows.delete(source.key(Kind::Busy, &[])),
            }
        }
        let subscriptions = change.into();
        self.count(
            source,
            Counts {
                subscriptions,
                ..Counts::default()
            },
        )
    }

    fn count(&mut self, source: Source<'_>, change: Counts) -> Result {
        if change == Counts::default() {
            return Ok(());
        }
        let domain = domain_of_client(source.name).unwrap_or_default();
        for (kind, slot) in [(Kind::OfSlot, source.slot), (Kind::Total, WHOLE_SHARD)] {
            let key = kind.key(self.own, &[], domain, slot);
            let mut counts: Counts = self.rows.read(&key)?.unwrap_or_default();
            counts.add(change);
            match counts == Counts::default() {
                true => self.rows.delete(key),
                false => self.rows.put(key, &counts),
            }
        }
        self.counts.push((domain.into(), change));
        Ok(())
    }
}
