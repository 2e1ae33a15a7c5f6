//! Encoding of the steps of a split, and of their answers.

use heronry_broker::split::{Action, Phase, Progress, Step};
use heronry_proto::administer::{SplitProgress, SplitStep};

use super::{Read, WireError, no};

/// By their numbers on the wire.
const ACTIONS: [Action; 7] = [
    Action::Look,
    Action::Prepare,
    Action::Drain,
    Action::Seal,
    Action::Resume,
    Action::Cut,
    Action::Cancel,
];

/// By their numbers on the wire.
const PHASES: [Phase; 5] = [
    Phase::Whole,
    Phase::Copying,
    Phase::Ready,
    Phase::Draining,
    Phase::Sealed,
];

pub(super) fn step_of(step: Step) -> SplitStep {
    SplitStep {
        action: number(&ACTIONS, &step.action),
        shards: step.shards.into(),
        attempt: step.attempt,
    }
}

pub(super) fn step(step: SplitStep) -> Read<Step> {
    let action = ACTIONS.get(step.action as usize);
    Ok(Step {
        action: *action.ok_or(WireError::Content("a step of a split that is not known"))?,
        shards: shards(step.shards)?,
        attempt: step.attempt,
    })
}

pub(super) fn progress_of(progress: Progress) -> SplitProgress {
    SplitProgress {
        shards: progress.shards.into(),
        phase: number(&PHASES, &progress.phase),
        attempt: progress.attempt,
        backlog: progress.backlog,
        effects: progress.effects,
    }
}

pub(super) fn progress(progress: SplitProgress) -> Read<Progress> {
    let phase = PHASES.get(progress.phase as usize);
    Ok(Progress {
        shards: shards(progress.shards)?,
        phase: *phase.ok_or(WireError::Content("a phase of a split that is not known"))?,
        attempt: progress.attempt,
        backlog: progress.backlog,
        effects: progress.effects,
    })
}

/// A number of shards.
pub(super) fn shards(number: u32) -> Read<u16> {
    number.try_into().or_else(|_| no("too many shards"))
}

fn number<T: PartialEq>(all: &[T], one: &T) -> u32 {
    all.iter().take_while(|other| *other != one).count() as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_step_and_phase_is_read_back() {
        let (shards, attempt) = (64, 7);
        for action in ACTIONS {
            let sent = Step {
                action,
                shards,
                attempt,
            };
            assert_eq!(step(step_of(sent)).unwrap(), sent);
        }
        for phase in PHASES {
            let sent = Progress {
                shards,
                phase,
                attempt,
                backlog: 2,
                effects: 3,
            };
            assert_eq!(progress(progress_of(sent)).unwrap(), sent);
        }
    }
}
