//! Uploads in progress, counted for the edge and for each account.

use std::sync::{Mutex, MutexGuard, PoisonError};

use heronry_broker::upload::Ticket;
use hyper::StatusCode;

use crate::edge::http::response::HttpError;

/// The uploads in progress.
pub(super) struct Transfers {
    running: Mutex<Vec<Ticket>>,
    all_max: u16,
    per_account_max: u16,
}

/// One of them, until it is dropped.
pub(super) struct Transfer<'a>(&'a Transfers, &'a Ticket);

impl Transfers {
    pub(super) fn new(all_max: u16, per_account_max: u16) -> Self {
        Self {
            running: Mutex::default(),
            all_max,
            per_account_max,
        }
    }

    /// Counts an upload.
    ///
    /// # Errors
    /// Status 429 at the account's limit, 503 at the edge's.
    pub(super) fn begin<'a>(&'a self, ticket: &'a Ticket) -> Result<Transfer<'a>, HttpError> {
        let mut running = self.running();
        if running.iter().filter(|other| other.owner == ticket.owner).count() >= self.per_account_max.into() {
            return Err(HttpError(
                StatusCode::TOO_MANY_REQUESTS,
                "this account has too many uploads in progress",
            ));
        }
        if running.len() >= self.all_max.into() {
            return Err(HttpError(
                StatusCode::SERVICE_UNAVAILABLE,
                "too many uploads are in progress",
            ));
        }
        running.push(ticket.clone());
        Ok(Transfer(self, ticket))
    }

    /// The size of all files in progress.
    pub(super) fn bytes(&self) -> u64 {
        self.running()
            .iter()
            .map(|ticket| ticket.size)
            .fold(0, u64::saturating_add)
    }

    fn running(&self) -> MutexGuard<'_, Vec<Ticket>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Transfer<'_> {
    fn drop(&mut self) {
        let mut running = self.0.running();
        if let Some(at) = running.iter().position(|ticket| ticket == self.1) {
            running.swap_remove(at);
        }
    }
}
