//! The shard's side of a [standby](crate::standby): its row, and the steps that change it.
//!
//! A round is dormant or not from its beginning to its end. A step that changes that ends the round as a crash would.

use bytes::Bytes;
use prost::Message as _;

use super::scans::Scans;
use crate::admin_access::AccessStep;
use crate::domains::DomainStep;
use crate::engine::lifecycle::endings::Endings;
use crate::engine::{
    Administer, Administered, BatchNo, Effect, Engine, Hooks, Io, Output, Role, Router, Transaction, split,
};
use crate::levels;
use crate::link::ShardId;
use crate::rows::damaged_row;
use crate::standby::{Answer, Dormant, Reading, Request, State, Step, is_staged};
use crate::tables::{OwnSlot, Table, shard_key};
use heronry_rows::{Key, Rows, RowsError, Write};

/// Scans and bytes after which a page ends.
const PAGE: (usize, usize) = (1024, 256 << 10);

/// The row of [`Table::Standby`]. A shard that has never had a step has none.
#[derive(Clone, PartialEq, prost::Message)]
struct StandbyRow {
    #[prost(enumeration = "State", tag = "1")]
    state: i32,
    /// Of the last step that has written.
    #[prost(uint64, tag = "2")]
    turn: u64,
    #[prost(bytes = "bytes", tag = "3")]
    note: Bytes,
    /// What the original has added to its terms in the ids of sessions.
    #[prost(uint64, tag = "4")]
    terms_before: u64,
    #[prost(bool, tag = "5")]
    is_promoted: bool,
}

/// A shard's state as a standby, for one round.
#[derive(Debug, Default)]
pub(crate) struct Standby {
    /// With the changes that are not committed yet.
    row: StandbyRow,
    pub(crate) is_dormant: bool,
    /// The round ends when this batch is committed, and the request with this ticket is answered then.
    pub(crate) ends_after: Option<(BatchNo, u64)>,
}

impl Standby {
    /// The write that gives a shard the row of this one, if it has any.
    pub(crate) fn write(&self, shard: ShardId) -> Option<Write> {
        (self.row != StandbyRow::default()).then(|| Write::Put(key(shard), self.row.encode_to_vec().into()))
    }

    /// Whether a dormant shard's own write is committed. A fenced one makes no copies, so its split must not advance.
    pub(crate) fn lets_write(&self, key: &[u8]) -> bool {
        Dormant::writes(key) && (self.is_following() || Table::of_key(key) != Some(Table::Split))
    }

    pub(crate) fn is_following(&self) -> bool {
        self.row.state() == State::Following
    }
}

impl Engine {
    /// Reads the row before a round begins. It decides which rows the round is given.
    ///
    /// # Errors
    /// When the row cannot be read.
    pub fn load_standby(&mut self, rows: &dyn Rows) -> Result<(), RowsError> {
        let key = key(self.id);
        let row = StandbyRow::decode(rows.row(&key)?.unwrap_or_default()).map_err(|_| damaged_row(&key))?;
        if row.state() == State::Following || row.is_promoted != self.standby.row.is_promoted {
            self.peers.forget_numbers();
        }
        self.standby = Standby {
            is_dormant: row.state().is_dormant(),
            ends_after: None,
            row,
        };
        Ok(())
    }

    /// Whether its steps are to see the rows through [`Dormant`].
    #[inline]
    pub fn is_dormant(&self) -> bool {
        self.standby.is_dormant
    }

    /// Whether the clients of a domain are told to come back later, because of a restore.
    pub fn is_closed(&self, domain: &str) -> bool {
        self.restores(domain) || self.awaits_restore()
    }

    /// The same for the domain of a client's address.
    pub fn is_closed_to(&self, client: &str) -> bool {
        self.is_closed(crate::policy::Subject::at(client, None).domain())
    }

    pub(crate) fn restores(&self, domain: &str) -> bool {
        self.restoring || self.config.tenants.restored.as_deref() == Some(domain)
    }

    fn awaits_restore(&self) -> bool {
        let row = &self.standby.row;
        (self.config.awaits_restore || row.state() == State::Awaiting) && !(self.is_restored || row.is_promoted)
    }

    /// The refusal of a request that would need the rows of a dormant shard.
    pub(crate) fn refusal_as_dormant(&self, request: &Administer) -> Option<Administered> {
        let is_taken = match request {
            _ if !self.is_dormant() => true,
            Administer::Domain(request) => matches!(request.step, Some(DomainStep::List(_))),
            Administer::Access(it) => !matches!(it.step, Some(AccessStep::Revoke(_) | AccessStep::Reinstate(_))),
            _ => false,
        };
        (!is_taken).then(|| self.answer_as_standby(None))
    }

    /// `None`: the step is refused.
    fn answer_as_standby(&self, found: Option<Answer>) -> Administered {
        Administered::Standby(Box::new(Answer {
            state: self.standby.row.state,
            is_refused: found.is_none(),
            awaits_restore: self.awaits_restore(),
            note: self.standby.row.note.clone(),
            ..found.unwrap_or_default()
        }))
    }

    /// Asks for the next round once the last batch of this one is committed. No held effect is performed.
    pub(crate) fn end_round_for_standby(&self, committed: BatchNo, io: &mut Io<'_>) {
        if let Some((_, ticket)) = self.standby.ends_after.filter(|(last, _)| committed >= *last) {
            let result = self.answer_as_standby(Some(Answer::default()));
            io.out
                .extend([Output::Administered { ticket, result }, Output::StartOver]);
        }
    }

    /// Whether a write of the original is committed here. Of its splits and its own time as a standby, only the terms count.
    fn takes_write(&mut self, write: &Write) -> bool {
        match (Table::of_key(write.key()), write) {
            (Some(Table::Split), Write::Put(_, row)) => {
                let known = &mut self.standby.row.terms_before;
                *known = split::terms_before_in(row).max(*known);
                return false;
            }
            _ if is_staged(write.key()) => return true,
            (Some(Table::Standby), Write::Put(..)) => return false,
            _ => {}
        }
        if Dormant::sees(write.key()) || matches!(write, Write::DeleteRange(..)) {
            self.overlay.write(self.pipeline.upcoming().0, write);
        }
        true
    }

    fn read_page(&self, reading: &Reading, rows: &dyn Rows) -> Result<Answer, RowsError> {
        let (mut answer, mut scans, mut bytes) = (Answer::default(), 0, 0);
        let first = reading.from.first_chunk().copied().map_or(0, u16::from_be_bytes);
        let wanted = first..=if is_staged(&reading.from) { first } else { u16::MAX };
        for slot in self
            .config
            .map
            .all_slots_of(self.id)
            .filter(|slot| wanted.contains(slot))
        {
            let table = reading.table.map(|table| table as u8);
            let prefix = Key::from_iter(slot.to_be_bytes().into_iter().chain(table));
            let mut next = Some(prefix.clone().max(reading.from.clone()));
            while let Some(from) = next.take() {
                if scans >= PAGE.0 || bytes >= PAGE.1 {
                    answer.next = Some(from);
                    return Ok(answer);
                }
                scans += 1;
                if let Some((key, value)) = rows.scan(&prefix, &from, 1)?.pop() {
                    next = table.map(|_| crate::actors::successor(&key));
                    bytes += key.len() + value.len();
                    answer.rows.push(Write::Put(key, value).into());
                }
            }
        }
        Ok(answer)
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Takes a step, and answers once that is committed. `rows` are all applied ones, also of a dormant shard.
    pub fn administer_standby(&mut self, ticket: u64, request: Request, rows: &dyn Rows, io: &mut Io<'_>) {
        let engine = &*self.engine;
        let is_able = engine.is_leading() && !engine.split.is_draining() && engine.feature_level >= levels::STANDBYS;
        // The caller asks again. What is in flight to a session that sleeps would not be kept.
        let is_early = matches!(request.step, Some(Step::Enter(next)) if next == i32::from(State::Fenced))
            && !engine.is_dormant()
            && !engine.are_all_awake();
        let found = (is_able && !is_early).then(|| match request.step {
            None => self.is_empty(io).map(|is_empty| {
                Some(Answer {
                    is_empty,
                    ..Answer::default()
                })
            }),
            Some(Step::Read(reading)) => self.engine.read_page(&reading, rows).map(Some),
            Some(_) if request.turn < self.engine.standby.row.turn => Ok(None),
            Some(step) => self.take_standby_step((ticket, request.turn), step, io),
        });
        let Some(Ok(found)) = found else {
            let result = Administered::Unavailable;
            return io.out.push(Output::Administered { ticket, result });
        };
        if self.engine.standby.ends_after.is_none() {
            let mut transaction = Transaction::of_shard();
            transaction.cause(Effect::Administered(ticket, self.engine.answer_as_standby(found)));
            self.finish(transaction, io);
        }
    }

    /// `None`: it does not fit the state.
    fn take_standby_step(
        &mut self,
        (ticket, turn): (u64, u64),
        step: Step,
        io: &mut Io<'_>,
    ) -> Result<Option<Answer>, RowsError> {
        let (is_following, mut writes) = (self.engine.standby.is_following(), Vec::new());
        match step {
            Step::Note(note) => self.engine.standby.row.note = note,
            Step::Enter(next) if next == i32::from(State::Following) => match is_following || self.is_empty(io)? {
                true => self.engine.standby.row.state = next,
                false => return Ok(None),
            },
            Step::Enter(next) if !is_following => {
                if next == i32::from(State::Fenced) && !self.engine.is_dormant() {
                    let Some(all) = self.engine.all_awake() else {
                        return Ok(None);
                    };
                    self.drain_effects(io);
                    // Nothing else is evaluated in this round, so the sessions need no slices.
                    let mut session = Some(0);
                    while let Some(from) = session {
                        session = self.keep_unconfirmed(all, from, io);
                    }
                }
                self.engine.standby.row.state = next;
            }
            Step::Write(given) if is_following => {
                let given = given.all.into_iter().map(Write::from);
                writes.extend(given.filter(|write| self.engine.takes_write(write)));
            }
            Step::Promote(promotion) if is_following => {
                let row = &mut self.engine.standby.row;
                (row.state, row.is_promoted) = (State::Serving.into(), true);
                let terms = std::mem::take(&mut row.terms_before).saturating_add(promotion.term);
                writes.push(self.engine.skip_terms(terms));
                self.engine.advance_clock(promotion.at);
            }
            Step::Promote(_) if self.engine.standby.row.is_promoted => {}
            _ => return Ok(None),
        }
        let engine = &mut *self.engine;
        engine.standby.row.turn = turn;
        writes.extend(engine.standby.write(engine.id));
        let batch = engine.propose_all(None, writes, io);
        if engine.standby.row.state().is_dormant() != engine.is_dormant() {
            (engine.role, engine.standby.ends_after) = (Role::Sealed, Some((batch, ticket)));
            (engine.scans, engine.endings) = (Scans::default(), Endings::default());
            engine.actors.forget();
        }
        Ok(Some(Answer::default()))
    }

    fn is_empty(&self, io: &Io<'_>) -> Result<bool, RowsError> {
        Ok(!self.engine.restores_any() && !self.has_accounts(io)?)
    }
}

fn key(shard: ShardId) -> Key {
    shard_key(Table::Standby, OwnSlot::lasting(shard), &[])
}
