//! Members of a rollout: a row for each thing, and a queue in the index for each phase.

use std::time::Duration;

use prost::Message as _;

use super::RolloutRow;
use super::preconditions::are_enabled;
use crate::Result;
use crate::evaluation::Evaluation;
use crate::index::{By, IndexTerm};
use crate::row::Row;
use heronry_broker_engine::engine::Activity;
use heronry_broker_engine::link::rollouts::{Phase, Report, Step};
use heronry_broker_engine::rollouts::{Device, DeviceState, State};
use heronry_broker_engine::tables::Table;
use heronry_rows::Key;
use heronry_xmpp::jid::BareJid;

/// Bytes that the members of one turn may cause, and how often each writes its key, about.
const SLICE_BYTES: usize = 384 << 10;
const KEY_COPIES: usize = 10;

/// A thing in a rollout, by the rollout's name and its address.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct MemberRow {
    #[prost(string, tag = "1")]
    rollout: String,
    #[prost(string, tag = "2")]
    pub(super) thing: String,
    #[prost(enumeration = "Phase", tag = "3")]
    phase: i32,
    /// When it has last changed, which is its place in the queue of its phase.
    #[prost(uint64, tag = "4")]
    pub(super) since: u64,
    /// When its job times out or, after a failure, when it is queued again.
    #[prost(uint64, optional, tag = "5")]
    deadline: Option<u64>,
    #[prost(string, tag = "6")]
    detail: String,
    /// As in its last [`Report`], while it is in the phase `Sent`.
    #[prost(bool, tag = "29")]
    is_unacknowledged: bool,
    /// How often it was queued again. Not below feature level 23.
    #[prost(uint32, tag = "7")]
    pub(super) retries: u32,
}

/// The members of one phase.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Queue {
    #[prost(uint64, tag = "1")]
    length: u64,
    /// None is earlier. Scans begin here, after the tombstones of those that were taken.
    #[prost(uint64, tag = "2")]
    head: u64,
}

impl Row for MemberRow {
    const TABLE: Table = Table::RolloutMember;

    fn terms(&self, home: &BareJid) -> Vec<IndexTerm> {
        let place = phase_term(home, &self.rollout, self.phase()).bytes(&self.since.to_be_bytes());
        let terms = [place, IndexTerm::mention(&self.thing)].into_iter();
        let terms = terms.chain(self.is_unacknowledged.then(|| unacknowledged_term(home, &self.rollout)));
        terms.chain(self.deadline.map(IndexTerm::deadline)).collect()
    }

    fn expire(self, cx: &mut Evaluation<'_>, key: &Key) -> Result<()> {
        let Some(mut rollout) = RolloutRow::named(cx, &self.rollout)? else {
            return cx.delete::<Self>(key);
        };
        if self.awaits_retry() && rollout.state() == State::Cancelled {
            rollout.retrying = rollout.retrying.saturating_sub(1);
            cx.put(key, &Self { deadline: None, ..self })?;
        } else if self.awaits_retry() || self.phase() < Phase::Sent {
            // The second was restored.
            rollout.shift(cx, self, Phase::Found, "")?;
        } else if self.is_unacknowledged {
            let detail = self.detail.clone();
            rollout.shift(cx, self, Phase::Asleep, &detail)?;
        } else {
            let step = if are_enabled(cx) {
                Step::TimeOut(())
            } else {
                Step::Withdraw(())
            };
            rollout.send(cx, &self.thing, step);
            let detail = self.detail.clone();
            rollout.shift(cx, self, Phase::TimedOut, &detail)?;
        }
        rollout.save(cx)
    }

    fn forget(self, cx: &mut Evaluation<'_>, key: &Key, _: &BareJid) -> Result<()> {
        let Some(mut rollout) = RolloutRow::named(cx, &self.rollout)? else {
            return cx.delete::<Self>(key);
        };
        rollout.dismiss(cx, &self)?;
        rollout.save(cx)
    }
}

impl MemberRow {
    pub(super) fn of(cx: &Evaluation<'_>, rollout: &str, thing: &str) -> Result<Option<Self>> {
        cx.get(&Self::key(cx, rollout, thing))
    }

    /// Its bytes after a restore, if they differ: one that waits for its shard is due to be queued again.
    pub(super) fn restored(mut self) -> Option<Vec<u8>> {
        self.deadline = Some(0);
        matches!(self.phase(), Phase::Offered | Phase::Asleep).then(|| self.encode_to_vec())
    }

    pub(super) fn into_device(self) -> Device {
        Device {
            state: self.phase().state().into(),
            address: self.thing,
            since: self.since,
            detail: self.detail,
            rollout: self.rollout,
            retries: self.retries,
        }
    }

    /// Takes from a report whether its job is acknowledged. Its time-out then begins anew.
    pub(super) fn following(mut self, report: &Report) -> Self {
        let is_acknowledged_now = self.is_unacknowledged && !report.is_unacknowledged;
        self.deadline.take_if(|_| is_acknowledged_now);
        self.is_unacknowledged = report.is_unacknowledged;
        self
    }

    fn awaits_retry(&self) -> bool {
        !self.phase().is_open() && self.deadline.is_some()
    }

    fn key(cx: &Evaluation<'_>, rollout: &str, thing: &str) -> Key {
        cx.key::<Self>(format!("{rollout}\0{thing}"))
    }
}

impl RolloutRow {
    /// How many members are in these phases.
    pub(super) fn count(&self, phases: &[Phase]) -> u64 {
        let queues = phases.iter().filter_map(|phase| self.queues.get(*phase as usize));
        queues.map(|queue| queue.length).sum()
    }

    /// Adds a thing that the search has found or skipped. A member stays as it is, unless it was left out.
    pub(super) fn admit(&mut self, cx: &mut Evaluation<'_>, thing: &str, phase: Phase, detail: &str) -> Result<()> {
        if let Some(member) = MemberRow::of(cx, &self.name, thing)? {
            return match matches!(member.phase(), Phase::Unmatched | Phase::Skipped) && member.phase() != phase {
                true => self.revise(cx, member, phase, detail),
                false => Ok(()),
            };
        }
        let member = MemberRow {
            rollout: self.name.clone(),
            thing: thing.to_owned(),
            phase: phase.into(),
            detail: detail.to_owned(),
            ..MemberRow::default()
        };
        cx.count(Activity::Job(phase.state().name()));
        self.enqueue(cx, member)
    }

    /// Moves a member that has a result to another phase. That counts neither as a result nor as a retry.
    pub(super) fn revise(&mut self, cx: &mut Evaluation<'_>, old: MemberRow, phase: Phase, detail: &str) -> Result<()> {
        let state = phase.state();
        self.leave(&old);
        cx.count(Activity::Job(state.name()));
        let member = MemberRow {
            phase: phase.into(),
            deadline: self.next_retry(cx, &old).filter(|_| state == DeviceState::Failed),
            detail: detail.to_owned(),
            ..old
        };
        self.enqueue(cx, member)
    }

    /// Moves a member to a phase.
    pub(super) fn shift(&mut self, cx: &mut Evaluation<'_>, old: MemberRow, phase: Phase, detail: &str) -> Result<()> {
        self.leave(&old);
        if old.phase().state() != phase.state() {
            cx.count(Activity::Job(phase.state().name()));
        }
        if matches!(phase, Phase::Succeeded | Phase::Failed | Phase::TimedOut) {
            self.judge(cx, phase != Phase::Succeeded);
        }
        let running = old.deadline.filter(|_| old.phase() >= Phase::Sent);
        let deadline = match phase {
            Phase::Sent | Phase::Running => Some(running.unwrap_or_else(|| cx.after(self.timeout()))),
            Phase::Failed | Phase::TimedOut => self.next_retry(cx, &old),
            _ => None,
        };
        let member = MemberRow {
            phase: phase.into(),
            deadline,
            is_unacknowledged: old.is_unacknowledged && phase == Phase::Sent,
            retries: old.retries.saturating_add((!old.phase().is_open()).into()),
            detail: detail.to_owned(),
            ..old
        };
        self.enqueue(cx, member)
    }

    /// Up to `count` members whose job is taken out of their session again, since the rollout is cancelled.
    pub(super) fn recalled(&self, cx: &Evaluation<'_>, count: usize) -> Result<Vec<MemberRow>> {
        if self.state() != State::Cancelled {
            return Ok(Vec::new());
        }
        let entries = cx.find(&unacknowledged_term(&cx.home, &self.name), &[], count)?;
        entries.iter().map(|(_, key)| cx.existing(key)).collect()
    }

    /// Deletes a member.
    pub(super) fn dismiss(&mut self, cx: &mut Evaluation<'_>, member: &MemberRow) -> Result<()> {
        self.leave(member);
        cx.delete::<MemberRow>(&MemberRow::key(cx, &self.name, &member.thing))
    }

    /// The first members of these phases: up to `count`, and no more than fit into a turn when each causes so many
    /// further bytes. The caller shifts or dismisses them all.
    pub(super) fn take(
        &mut self,
        cx: &Evaluation<'_>,
        phases: &[Phase],
        count: usize,
        bytes_each: usize,
    ) -> Result<Vec<MemberRow>> {
        let (mut taken, mut bytes) = (Vec::new(), 0);
        for phase in phases {
            let term = phase_term(&cx.home, &self.name, *phase);
            let queue = self.queue(*phase);
            if queue.length == 0 || taken.len() == count {
                continue;
            }
            let from = term.clone().bytes(&queue.head.to_be_bytes());
            for (_, key) in cx.find(&term, &from.prefix(cx.engine.own_slot()), count - taken.len())? {
                let member: MemberRow = cx.existing(&key)?;
                queue.head = member.since;
                taken.push(member);
                bytes += KEY_COPIES * key.len() + bytes_each;
                if bytes >= SLICE_BYTES {
                    return Ok(taken);
                }
            }
        }
        Ok(taken)
    }

    /// When a member that fails now is queued again, if it has a retry left.
    fn next_retry(&self, cx: &Evaluation<'_>, member: &MemberRow) -> Option<u64> {
        let persistence = self.persistence.filter(|it| member.retries < it.retries)?;
        Some(cx.after(Duration::from_secs(persistence.retry_after_seconds.into())))
    }

    fn enqueue(&mut self, cx: &mut Evaluation<'_>, mut member: MemberRow) -> Result<()> {
        self.retrying += u64::from(member.awaits_retry());
        let queue = self.queue(member.phase());
        queue.length += 1;
        // The clock of a restored cluster may be behind.
        member.since = cx.now.max(queue.head);
        cx.put(&MemberRow::key(cx, &self.name, &member.thing), &member)
    }

    fn leave(&mut self, member: &MemberRow) {
        self.retrying = self.retrying.saturating_sub(member.awaits_retry().into());
        let queue = self.queue(member.phase());
        queue.length = queue.length.saturating_sub(1);
    }

    fn queue(&mut self, phase: Phase) -> &mut Queue {
        self.queues.resize(Phase::ALL.len(), Queue::default());
        &mut self.queues[phase as usize]
    }
}

/// The term of all members of a rollout.
pub(super) fn members_term(service: &BareJid, rollout: &str) -> IndexTerm {
    IndexTerm::new(By::Member).text(service.as_str()).text(rollout)
}

/// No rollout has a slash in its name.
fn unacknowledged_term(service: &BareJid, rollout: &str) -> IndexTerm {
    members_term(service, &format!("{rollout}/unacknowledged"))
}

fn phase_term(service: &BareJid, rollout: &str, phase: Phase) -> IndexTerm {
    members_term(service, rollout).bytes(&[phase as u8])
}
