//! Scans: requests that read many rows. They read committed rows a slice at a time and off the shard's thread, so that
//! no other work waits for them. Slices are scheduled round-robin.

use std::collections::VecDeque;

use super::browsing::{self, Reading};
use crate::devices::{Found, Search, Searcher};
use crate::engine::session::Receipt;
use crate::engine::{Administered, Effect, Engine, Findings, Io, Output, RefusalReason, Transaction};
use crate::link::Forward;
use crate::quotas::Survey;
use heronry_rows::{Rows, RowsError};
use heronry_xmpp::stanza::StanzaError;

/// Scans that may wait in one shard. Full: `resource-constraint`.
const WAITING_MAX: usize = 4096;

/// A request's search through many rows of a shard, with its progress.
#[derive(Debug)]
pub struct Scan {
    job: Job,
    /// Set when the last slice is read, or when rows cannot be read.
    ended: Option<Result<(), StanzaError>>,
}

#[derive(Debug)]
enum Job {
    Request(Box<dyn Subject>),
    Survey(Box<Survey>),
    Browse(Box<Reading>),
    /// One slice of a search for devices, its result, and its reader.
    Search(Box<(Search, Found, Searcher)>),
    Errand(Box<dyn Errand>),
}

/// What waits for a scan.
#[derive(Debug)]
enum Asker {
    Request(Receipt, Forward),
    Meter,
    /// An operator, with this ticket.
    Operator(u64),
    /// A service, which is told of a failure by this effect.
    Service(Box<Effect>),
}

/// A scan with what waits for it.
#[derive(Debug)]
pub struct Asked {
    asker: Asker,
    scan: Box<Scan>,
}

impl Asked {
    /// The effect that starts a survey of the shard's meter.
    pub(crate) fn survey(survey: Survey) -> Effect {
        Self::effect(Asker::Meter, Job::Survey(Box::new(survey)))
    }

    fn effect(asker: Asker, job: Job) -> Effect {
        let scan = Box::new(Scan { job, ended: None });
        Effect::Scan(Box::new(Self { asker, scan }))
    }
}

/// The scans of a shard.
#[derive(Debug, Default)]
pub(crate) struct Scans {
    waiting: VecDeque<Asked>,
    /// What waits for the scan that is reading.
    reading: Option<Asker>,
}

/// The subject of a scan: it reads the rows and builds the answer.
pub trait Subject: std::fmt::Debug + Send + Sync {
    /// Reads the next slice of committed rows, beside the shard's thread. Returns whether it was the last.
    ///
    /// # Errors
    /// The error with which the request is answered.
    fn read_slice(&mut self, rows: &dyn Rows) -> Result<bool, StanzaError>;

    /// Answers the request, in the shard.
    fn end(self: Box<Self>, engine: &mut Engine, receipt: Receipt, request: Forward, io: &mut Io<'_>);
}

/// A service's scan of one slice.
pub trait Errand: std::fmt::Debug + Send + Sync {
    /// Reads a bounded number of committed rows, beside the shard's thread.
    ///
    /// # Errors
    /// When they cannot be read.
    fn read(&mut self, rows: &dyn Rows) -> Result<(), RowsError>;

    /// The task that takes the result.
    fn end(self: Box<Self>) -> Effect;
}

impl Scan {
    /// Reads the next slice of the rows, as they are applied now. It may have to wait for the disk.
    pub fn read(&mut self, rows: &dyn Rows) {
        let is_last = match &mut self.job {
            Job::Request(subject) => subject.read_slice(rows),
            Job::Survey(survey) => survey.read(rows).map(|()| true).map_err(crate::rows::unreadable),
            Job::Errand(errand) => errand.read(rows).map(|()| true).map_err(crate::rows::unreadable),
            Job::Browse(reading) => reading.read(rows),
            Job::Search(search) => (search.2)(&search.0, rows).map(|found| {
                search.1 = found;
                true
            }),
        };
        self.ended = match is_last {
            Ok(false) => None,
            Ok(true) => Some(Ok(())),
            Err(error) => Some(Err(error)),
        };
    }
}

impl Engine {
    /// Starts a scan for an operator, once all earlier batches are committed.
    pub(crate) fn scan_for_operator(&mut self, ticket: u64, reading: Reading, io: &mut Io<'_>) {
        let mut transaction = Transaction::of_shard();
        if self.scans.waiting.len() >= WAITING_MAX {
            return self.answer_browse(transaction, ticket, Err(StanzaError::resource_constraint()), io);
        }
        transaction.cause(Asked::effect(Asker::Operator(ticket), Job::Browse(Box::new(reading))));
        self.finish(transaction, io);
    }

    /// Starts a slice of an operator's search. It reads what is committed, and so waits for no batch.
    pub(crate) fn search_for_operator(&mut self, ticket: u64, search: Search, io: &mut Io<'_>) {
        if self.scans.waiting.len() >= WAITING_MAX {
            let result = Administered::Unavailable;
            return io.out.push(Output::Administered { ticket, result });
        }
        let (asker, job) = (
            Asker::Operator(ticket),
            Job::Search(Box::new((search, Found::default(), self.services.search_devices))),
        );
        let scan = Box::new(Scan { job, ended: None });
        self.scan_begins(Asked { asker, scan }, io);
    }

    /// Starts a service's scan, which waits for no batch. `failed` is performed in place of its end if the rows cannot be
    /// read or too many scans wait.
    pub fn scan_for_service(&mut self, errand: Box<dyn Errand>, failed: Effect, io: &mut Io<'_>) {
        if self.scans.waiting.len() >= WAITING_MAX {
            io.count_refusal(RefusalReason::ScansFull);
            return self.defer(failed);
        }
        let (asker, job) = (Asker::Service(Box::new(failed)), Job::Errand(errand));
        let scan = Box::new(Scan { job, ended: None });
        self.scan_begins(Asked { asker, scan }, io);
    }

    /// Starts a scan for a request, once all earlier batches are committed.
    pub fn scan(&mut self, receipt: Receipt, request: Forward, subject: Box<dyn Subject>, io: &mut Io<'_>) {
        let mut transaction = Transaction::of_shard();
        if self.scans.waiting.len() >= WAITING_MAX {
            io.count_refusal(RefusalReason::ScansFull);
            let error = request.stanza.error(&StanzaError::resource_constraint());
            transaction.reply(receipt, error);
        } else {
            transaction.cause(Asked::effect(Asker::Request(receipt, request), Job::Request(subject)));
        }
        self.finish(transaction, io);
    }

    /// Queues a scan whose earlier batches are committed.
    pub(crate) fn scan_begins(&mut self, asked: Asked, io: &mut Io<'_>) {
        self.scans.waiting.push_back(asked);
        self.next_scan(io);
    }

    /// See `Shard::scanned`.
    pub fn scanned(&mut self, scan: Option<Box<Scan>>, io: &mut Io<'_>) {
        let Some(asker) = self.scans.reading.take() else {
            return;
        };
        let ended = match scan {
            None => Err(StanzaError::internal_server_error()),
            Some(mut scan) => match scan.ended.take() {
                None => {
                    self.scans.waiting.push_back(Asked { asker, scan });
                    return self.next_scan(io);
                }
                Some(ended) => ended.map(|()| scan.job),
            },
        };
        match (asker, ended) {
            (Asker::Request(receipt, request), Ok(Job::Request(subject))) => subject.end(self, receipt, request, io),
            (Asker::Request(receipt, request), Err(error)) => {
                self.reply(receipt, self.refused(&request.stanza, &error, io), io);
            }
            (Asker::Operator(ticket), Ok(Job::Search(search))) => {
                let result = Administered::Findings(Box::new(Findings {
                    found: Some(search.1),
                    ..Findings::default()
                }));
                io.out.push(Output::Administered { ticket, result });
            }
            (Asker::Operator(ticket), ended) => {
                let result = browsing::administered(ended.and_then(|job| match job {
                    Job::Browse(reading) => Ok(reading.found),
                    _ => Err(StanzaError::internal_server_error()),
                }));
                io.out.push(Output::Administered { ticket, result });
            }
            (_, Ok(Job::Errand(errand))) => self.defer(errand.end()),
            (Asker::Service(failed), _) => self.defer(*failed),
            (_, Ok(Job::Survey(survey))) => self.meter.surveyed(Some(*survey), io),
            _ => self.meter.surveyed(None, io),
        }
        self.next_scan(io);
    }

    fn next_scan(&mut self, io: &mut Io<'_>) {
        if self.scans.reading.is_none()
            && let Some(Asked { asker, scan }) = self.scans.waiting.pop_front()
        {
            self.scans.reading = Some(asker);
            io.out.push(Output::Scan(scan));
        }
    }
}
