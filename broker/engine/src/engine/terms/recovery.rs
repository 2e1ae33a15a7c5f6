//! Recovery: the work that a failure leaves to a shard grows with its devices, so it is done in slices. That is
//! [loading](super::loading), [taking over](super::taking_over), [sweeps](crate::engine::lifecycle::sweeps), the start of backlogs, and repeats
//! for another shard's new leader.

use crate::engine::hooks::Clients;
use crate::engine::{Effect, Engine, Hooks, Io, Output, Router, Transaction};
use heronry_rows::RowsError;

impl Engine {
    /// Asks the driver for another slice.
    pub fn recover_later(&mut self, io: &mut Io<'_>) {
        if self.recovery_asked_at.is_none() {
            self.recovery_asked_at = Some(io.elapsed);
            io.out.push(Output::Recover);
        }
    }
}

impl<H: Hooks> Router<'_, H> {
    /// See `Shard::recover`.
    pub fn continue_recovery(&mut self, io: &mut Io<'_>) -> Result<(), RowsError> {
        // A shard may commit nothing for seconds, while the slices of all shards fill their threads.
        if let Some(asked_at) = self.engine.recovery_asked_at.take() {
            let (waited, limits) = (io.elapsed.saturating_sub(asked_at), &self.engine.config.limits);
            self.engine.overload.pace.slow_down(waited, limits.commit_delay_target);
        }
        self.takeover_slice(io);
        if !self.engine.is_leading() {
            return self.load(io);
        }
        self.repeat_slice(io);
        self.clients().repeat_slice(io);
        self.sweep_slice(io);
        self.start_backlogs(io);
        self.engine.continue_copies(io);
        Ok(())
    }

    /// Starts the next slice of the backlogs that a replay has paused.
    pub(crate) fn start_backlogs(&mut self, io: &mut Io<'_>) {
        let slice = self.engine.backlogs.len().min(self.engine.config.recovery_slice);
        for id in Vec::from_iter(self.engine.backlogs.drain(..slice)) {
            let sessions = &self.engine.sessions;
            if let Some(session) = sessions.find(id).and_then(|index| sessions.get(index)) {
                let mut transaction = Transaction::of(&session.full.bare());
                transaction.cause(Effect::Read(id));
                self.finish(transaction, io);
            }
        }
        match self.engine.backlogs.is_empty() {
            true => self.engine.backlogs.shrink_to_fit(),
            false => self.engine.recover_later(io),
        }
    }
}
