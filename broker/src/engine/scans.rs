//! Scans: requests that read many rows. They read committed rows a slice at a time and off the shard's thread, so that
//! no other work waits for them. Slices are scheduled round-robin.

use std::collections::VecDeque;

use super::{Effect, Engine, Io, Output, RefusalReason, Transaction};
use crate::engine::session::Receipt;
use crate::link::Forward;
use heronry_rows::Rows;
use heronry_xmpp::stanza::StanzaError;

/// Scans that may wait in one shard. Full: `resource-constraint`.
const WAITING_MAX: usize = 4096;

/// A request's search through many rows of a shard, with its progress.
#[derive(Debug)]
pub struct Scan {
    subject: Box<dyn Subject>,
    /// Set when the last slice is read, or when rows cannot be read.
    ended: Option<Result<(), StanzaError>>,
}

/// A scan with the request that waits for it.
#[derive(Debug)]
pub(crate) struct Asked {
    receipt: Receipt,
    request: Forward,
    scan: Box<Scan>,
}

/// The scans of a shard.
#[derive(Debug, Default)]
pub(super) struct Scans {
    waiting: VecDeque<Asked>,
    /// The request whose scan is reading.
    reading: Option<(Receipt, Forward)>,
}

/// The subject of a scan: it reads the rows and builds the answer.
pub(crate) trait Subject: std::fmt::Debug + Send + Sync {
    /// Reads the next slice of committed rows, beside the shard's thread. Returns whether it was the last.
    ///
    /// # Errors
    /// The error with which the request is answered.
    fn read_slice(&mut self, rows: &dyn Rows) -> Result<bool, StanzaError>;

    /// Answers the request, in the shard.
    fn end(self: Box<Self>, engine: &mut Engine, receipt: Receipt, request: Forward, io: &mut Io<'_>);
}

impl Scan {
    /// Reads the next slice of the rows, as they are applied now. It may have to wait for the disk.
    pub fn read(&mut self, rows: &dyn Rows) {
        self.ended = match self.subject.read_slice(rows) {
            Ok(false) => None,
            Ok(true) => Some(Ok(())),
            Err(error) => Some(Err(error)),
        };
    }
}

impl Engine {
    /// Starts a scan for a request, once all earlier batches are committed.
    pub(crate) fn scan(&mut self, receipt: Receipt, request: Forward, subject: Box<dyn Subject>, io: &mut Io<'_>) {
        let mut transaction = Transaction::of_shard();
        if self.scans.waiting.len() >= WAITING_MAX {
            io.count_refusal(RefusalReason::ScansFull);
            let error = request.stanza.error(&StanzaError::resource_constraint());
            transaction.reply(receipt, error);
        } else {
            let scan = Box::new(Scan { subject, ended: None });
            let asked = Asked { receipt, request, scan };
            transaction.cause(Effect::Scan(Box::new(asked)));
        }
        self.finish(transaction, io);
    }

    /// Queues a scan whose earlier batches are committed.
    pub(super) fn scan_begins(&mut self, asked: Asked, io: &mut Io<'_>) {
        self.scans.waiting.push_back(asked);
        self.next_scan(io);
    }

    /// See [`Shard::scanned`](crate::shard::Shard::scanned).
    pub(crate) fn scanned(&mut self, scan: Option<Box<Scan>>, io: &mut Io<'_>) {
        let Some((receipt, request)) = self.scans.reading.take() else {
            return;
        };
        let ended = match scan {
            None => Err(StanzaError::internal_server_error()),
            Some(mut scan) => match scan.ended.take() {
                None => {
                    self.scans.waiting.push_back(Asked { receipt, request, scan });
                    return self.next_scan(io);
                }
                Some(ended) => ended.map(|()| scan.subject),
            },
        };
        match ended {
            Ok(subject) => subject.end(self, receipt, request, io),
            Err(error) => self.reply(receipt, self.refused(&request.stanza, &error, io), io),
        }
        self.next_scan(io);
    }

    fn next_scan(&mut self, io: &mut Io<'_>) {
        if self.scans.reading.is_none()
            && let Some(Asked { receipt, request, scan }) = self.scans.waiting.pop_front()
        {
            self.scans.reading = Some((receipt, request));
            io.out.push(Output::Scan(scan));
        }
    }
}
