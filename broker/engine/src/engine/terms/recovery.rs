//! Recovery: the work that a failure leaves to a shard grows with its devices, so it is done in slices. That is
//! [loading](super::loading), [taking over](super::taking_over), [sweeps](crate::engine::lifecycle::sweeps), the start of backlogs, and repeats
//! for another shard's new leader.

use crate::engine::hooks::Clients;
use crate::engine::{Engine, Hooks, Io, Output, Router};
use heronry_rows::RowsError;

impl Engine {
    /// Asks the driver for another slice.
    pub fn recover_later(&mut self, io: &mut Io<'_>) {
        if !std::mem::replace(&mut self.is_recovering, true) {
            io.out.push(Output::Recover);
        }
    }
}

impl<H: Hooks> Router<'_, H> {
    /// See `Shard::recover`.
    pub fn continue_recovery(&mut self, io: &mut Io<'_>) -> Result<(), RowsError> {
        self.engine.is_recovering = false;
        if !self.engine.is_leading() {
            self.take_up_slice(io);
            self.try_to_lead(io);
            return self.load(io);
        }
        self.repeat_slice(io);
        self.clients().repeat_slice(io);
        self.sweep_slice(io);
        self.start_backlogs(io);
        self.engine.continue_copies(io);
        Ok(())
    }
}
