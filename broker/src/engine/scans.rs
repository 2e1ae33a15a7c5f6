//! Scans: requests that look at many rows. They read what is committed, a slice at a time and beside the shard's thread, so that nothing else waits
//! for them; each has its turn before any has another.

use std::collections::VecDeque;
use std::sync::Arc;

use super::{Effect, Io, Output, RefusalReason, Shard, Transaction};
use crate::account::management::AccountListing;
use crate::account::roster::long::RosterListing;
use crate::account::roster::reading::RosterReading;
use crate::engine::session::Receipt;
use crate::link::Forward;
use crate::muc::directory;
use crate::pubsub::order_by::OrderReading;
use crate::pubsub::{Listing, NodeAddress};
use heronry_rows::Rows;
use heronry_xmpp::stanza::StanzaError;

/// Scans that wait for their turn in one shard. Beyond: `resource-constraint`.
const WAITING_MAX: usize = 4096;

/// What a request looks for in many rows of a shard, and how far it is.
#[derive(Debug)]
pub struct Scan {
    subject: Subject,
    /// It is over, or rows cannot be read.
    ended: Option<Result<(), StanzaError>>,
}

/// What is looked for.
#[derive(Debug)]
pub(crate) enum Subject {
    /// Pubsub nodes.
    Nodes(Box<Listing>),
    /// Accounts, for an administrator.
    Accounts(AccountListing),
    /// Public rooms.
    Rooms(Box<directory::Listing>),
    /// Rosters, for an administrator.
    Rosters(RosterListing),
    /// Things, questions of owners, or positions.
    Things(Box<crate::things::Listing>),
    /// The roster of who asks.
    Roster(RosterReading),
    /// The items of a node, which evaluates the request when their order is known.
    Order(NodeAddress, OrderReading),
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

impl Scan {
    /// Reads the next slice of the rows, as they are applied now. It may have to wait for the disk.
    pub fn read(&mut self, rows: &dyn Rows) {
        let read = match &mut self.subject {
            Subject::Nodes(listing) => listing.read(rows),
            Subject::Accounts(listing) => listing.read(rows),
            Subject::Rooms(listing) => listing.read(rows),
            Subject::Rosters(listing) => Ok(listing.read(rows)),
            Subject::Things(listing) => listing.read(rows),
            Subject::Roster(reading) => reading.read(rows),
            Subject::Order(_, order) => order.read(rows),
        };
        self.ended = match read {
            Ok(false) => None,
            Ok(true) => Some(Ok(())),
            Err(error) => Some(Err(error)),
        };
    }
}

impl Shard {
    /// Has a request look at rows, once everything that was evaluated before is among them.
    pub(crate) fn scan(&mut self, receipt: Receipt, request: Forward, subject: Subject, io: &mut Io<'_>) {
        let mut transaction = Transaction::of_shard();
        if self.scans.waiting.len() >= WAITING_MAX {
            io.count_refusal(RefusalReason::ScansFull);
            let error = request.stanza.error(&StanzaError::resource_constraint());
            transaction.answer(receipt, error.map(Arc::new).into_iter().collect());
        } else {
            let scan = Box::new(Scan { subject, ended: None });
            let asked = Asked { receipt, request, scan };
            transaction.effects.push(Effect::Scan(Box::new(asked)));
        }
        self.finish(transaction, io);
    }

    /// A scan may begin.
    pub(super) fn scan_begins(&mut self, asked: Asked, io: &mut Io<'_>) {
        self.scans.waiting.push_back(asked);
        self.next_scan(io);
    }

    /// Answers [`Output::Scan`]; `None`: it has broken off.
    pub fn scanned(&mut self, scan: Option<Box<Scan>>, io: &mut Io<'_>) {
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
        let stanza = &request.stanza;
        let reply = match ended {
            Err(error) => self.refused(stanza, &error, io),
            Ok(Subject::Nodes(listing)) => self.nodes_listed(*listing, stanza, io),
            Ok(Subject::Accounts(listing)) => Some(stanza.result(Some(&listing.outcome().to_element()))),
            Ok(Subject::Rooms(listing)) => Some(stanza.result(Some(&listing.part()))),
            Ok(Subject::Rosters(listing)) => Some(stanza.result(Some(&listing.outcome().to_element()))),
            Ok(Subject::Things(listing)) => Some(Self::things_listed(*listing, stanza, io)),
            Ok(Subject::Roster(reading)) => {
                self.roster_read(receipt, request, reading, io);
                return self.next_scan(io);
            }
            Ok(Subject::Order(address, order)) => {
                self.order_read(receipt, request, address, order.order(), io);
                return self.next_scan(io);
            }
        };
        let mut transaction = Transaction::of_shard();
        transaction.answer(receipt, reply.map(Arc::new).into_iter().collect());
        self.finish(transaction, io);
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
