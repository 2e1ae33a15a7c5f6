//! Long rosters, which are read outside the shard's thread, for clients and for administrators.

use crate::engine::account::commands::administration::Outcome;
use crate::engine::account::roster::payload::{self, Item};
use crate::engine::account::roster::reading::RosterReading;
use crate::engine::account::roster::row::contacts;
use crate::engine::operations::scans::Subject;
use crate::engine::session::Receipt;
use crate::engine::{Effect, Engine, Io, SessionIndex, Transaction};
use crate::feature::Audience;
use crate::link::Forward;
use crate::tables::{Table, account_key};
use heronry_rows::Rows;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{Stanza, StanzaError};
use heronry_xmpp::xml::Element;

/// Rosters of accounts for an administrator (XEP-0133 §4.8), one after the other.
#[derive(Debug)]
pub(crate) struct RosterListing {
    /// The accounts that are left, in reverse order.
    accounts: Vec<BareJid>,
    /// The maximum number of contacts to read per account.
    max: usize,
    outcome: Outcome,
}

impl RosterListing {
    pub(crate) fn new(accounts: Vec<BareJid>, max: usize) -> Self {
        Self {
            accounts: accounts.into_iter().rev().collect(),
            max,
            outcome: Outcome::default(),
        }
    }

    /// Reads the next roster, and returns whether it was the last.
    pub(crate) fn read(&mut self, rows: &dyn Rows) -> bool {
        let Some(account) = self.accounts.pop() else {
            return true;
        };
        let exists = rows.row(&account_key(Table::Account, account.as_str(), &[]));
        let read = exists.and_then(|row| Ok((row.is_some(), contacts(rows, &account, self.max)?)));
        match read {
            Ok((false, _)) => self.outcome.fails(format!("{account} does not exist")),
            Ok((true, contacts)) => {
                let listed = contacts.into_iter().filter(|(_, row)| row.listed);
                let items = listed.map(|(jid, row)| {
                    let state = row.state();
                    Item::listed(jid, row.name, row.groups, state).to_element()
                });
                self.outcome.add_field("accountjids", account.as_str());
                let query = Element::new("query", payload::NS).with_children(items);
                self.outcome.elements.push(query);
            }
            Err(error) => {
                tracing::error!(%error, "a roster cannot be read");
                self.outcome.fails(format!("the roster of {account} cannot be read"));
            }
        }
        self.accounts.is_empty()
    }

    /// The rosters that were read.
    pub(crate) fn outcome(self) -> Outcome {
        self.outcome
    }
}

impl Engine {
    /// Starts reading a long roster for a client.
    pub(crate) fn read_roster(
        &mut self,
        index: SessionIndex,
        frame: u64,
        reading: RosterReading,
        request: &Stanza,
        io: &mut Io<'_>,
    ) {
        let Some(session) = self.sessions.get(index) else {
            return;
        };
        let forward = session.frame_id(frame).forward(false, request.clone().into());
        self.scan(Self::receipt(self.id, &forward), forward, Box::new(reading), io);
    }

    /// Answers with a roster that has been read. If it has changed meanwhile it is read again, because the client got
    /// no push of that change.
    pub(crate) fn roster_read(&mut self, receipt: Receipt, request: Forward, reading: RosterReading, io: &mut Io<'_>) {
        let (session, frame) = (request.session, request.frame);
        let Some(index) = self.sessions.find(session) else {
            return;
        };
        let Some(account) = self.sessions.get(index).map(|session| session.account()) else {
            return;
        };
        let answer = match reading.answer(&self.overlay.over(io.rows)) {
            Ok(Some(answer)) => answer,
            Ok(None) => return self.scan(receipt, request, Box::new(reading), io),
            Err(error) => return self.bounce(index, frame, &request.stanza, error, io),
        };
        let mut transaction = Transaction::of(&account);
        let reply = request.stanza.result(answer.content.as_ref());
        self.answer_to(&mut transaction, index, frame, reply.into(), io);
        self.remember(&mut transaction, index, |flags| flags.roster = true);
        for change in &answer.changes {
            self.push_change(&mut transaction, &account, Some(index), Audience::Origin, change, io);
        }
        transaction.cause(Effect::Done(session, frame));
        self.finish(transaction, io);
    }
}

impl Subject for RosterListing {
    fn read_slice(&mut self, rows: &dyn Rows) -> Result<bool, StanzaError> {
        Ok(self.read(rows))
    }

    fn end(self: Box<Self>, engine: &mut Engine, receipt: Receipt, request: Forward, io: &mut Io<'_>) {
        let result = request.stanza.result(Some(&self.outcome().to_element()));
        engine.reply(receipt, Some(result), io);
    }
}

impl Subject for RosterReading {
    fn read_slice(&mut self, rows: &dyn Rows) -> Result<bool, StanzaError> {
        self.read(rows)
    }

    fn end(self: Box<Self>, engine: &mut Engine, receipt: Receipt, request: Forward, io: &mut Io<'_>) {
        engine.roster_read(receipt, request, *self, io);
    }
}
