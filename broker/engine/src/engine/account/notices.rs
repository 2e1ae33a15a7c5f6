//! Message of the day and welcome message, which each account gets once (XEP-0133 §4.24 to §4.28). Accounts that are
//! online get a message of the day as an announcement, the others when they next become available.

use std::sync::Arc;

use prost::Message;

use super::commands::Administration;
use crate::engine::account::commands::administration::{Notice, NoticeRow, ShownRow, heard_key};
use crate::engine::{Hooks, Io, SessionIndex, Transaction};
use crate::link::Origin;
use heronry_rows::{Key, Rows, RowsError, Value};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::sasl::is_anonymous;
use heronry_xmpp::stanza::{MessageType, Stanza};
use heronry_xmpp::xml::{CLIENT, Element};

/// The current notices. Usually there are none, and then no row is read for them.
#[derive(Debug, Default)]
pub(crate) struct Notices {
    of_the_day: Option<NoticeRow>,
    welcome: Option<NoticeRow>,
}

impl Notices {
    fn of(&mut self, notice: Notice) -> &mut Option<NoticeRow> {
        match notice {
            Notice::OfTheDay => &mut self.of_the_day,
            Notice::Welcome => &mut self.welcome,
        }
    }
}

/// A headline message with this text.
pub(super) fn headline(text: &str) -> Stanza {
    let body = Element::new("body", CLIENT).with_text(text);
    Stanza::message(MessageType::Headline, [&body])
}

impl<H: Hooks> Administration<'_, H> {
    /// Reads the notices at the start of a term.
    pub(crate) fn read_notices(&mut self, io: &Io<'_>) {
        for notice in [Notice::OfTheDay, Notice::Welcome] {
            let row = self
                .engine
                .overlay
                .over(io.rows)
                .row(&notice.key(self.engine.own_slot()));
            let row = row.inspect_err(|error| tracing::error!(%error, "a notice cannot be read"));
            let row = row.ok().flatten().and_then(|row| NoticeRow::decode(row).ok());
            *self.engine.notices.of(notice) = row;
        }
    }

    /// Sets a notice. One that is only `corrected` is not sent again to accounts that have received it. Returns the
    /// stamp since which it exists, and whether it is new.
    pub(super) fn set_notice(&mut self, notice: Notice, text: &str, corrected: bool, io: &mut Io<'_>) -> (u64, bool) {
        let now = self.engine.stamp(io).0;
        let known = self.engine.notices.of(notice).as_ref().map(|row| row.since);
        let since = known.filter(|_| corrected).unwrap_or(now);
        let row = NoticeRow {
            text: text.to_owned(),
            since,
        };
        let mut transaction = Transaction::of_shard();
        transaction.put(notice.key(self.engine.own_slot()), &row);
        *self.engine.notices.of(notice) = Some(row);
        self.router().finish(transaction, io);
        (since, since == now)
    }

    /// Restores a notice from a backup; `None` if the row is no notice. Each shard had its own stamp for it. The
    /// earliest stamp for the same text wins, so that no account gets the notice again.
    pub(crate) fn restore_notice(&mut self, transaction: &mut Transaction, key: &Key, value: &Value) -> Option<()> {
        let notices = [Notice::OfTheDay, Notice::Welcome];
        let notice = notices
            .into_iter()
            .find(|notice| key.get(3..) == Some(&[*notice as u8]))?;
        let row = NoticeRow::decode(value.clone()).ok()?;
        let known = self.engine.notices.of(notice);
        let is_better = |known: &NoticeRow| match known.text == row.text {
            true => row.since < known.since,
            false => row.since > known.since,
        };
        if known.as_ref().is_none_or(is_better) {
            *known = Some(row.clone());
            transaction.put(notice.key(self.engine.own_slot()), &row);
        }
        Some(())
    }

    /// Whether the notice is already set to this text.
    pub(super) fn is_notice(&mut self, notice: Notice, text: &str) -> bool {
        let known = self.engine.notices.of(notice).as_ref();
        known.is_some_and(|row| row.text == text)
    }

    /// Deletes a notice.
    pub(super) fn delete_notice(&mut self, notice: Notice, io: &mut Io<'_>) {
        if self.engine.notices.of(notice).take().is_some() {
            let mut transaction = Transaction::of_shard();
            transaction.delete(notice.key(self.engine.own_slot()));
            self.router().finish(transaction, io);
        }
    }

    /// A resource has become available: sends it the notices that its account has not received.
    pub(super) fn greet(&mut self, transaction: &mut Transaction, index: SessionIndex, io: &mut Io<'_>) {
        if self.engine.notices.of_the_day.is_none() && self.engine.notices.welcome.is_none() {
            return;
        }
        let Some((id, full)) = self.engine.sessions.get(index).map(|it| (it.id, it.full.clone())) else {
            return;
        };
        self.engine.commands.note_greeted(id);
        let account = full.bare();
        let (Ok(before), false) = (self.heard(&account, io), is_anonymous(&account)) else {
            return;
        };
        let mut heard = before.clone();
        let mut texts = Vec::new();
        if let Some(welcome) = self.engine.notices.welcome.as_ref().filter(|_| !before.welcome)
            && let Ok(Some(row)) = self.engine.account(&account, io)
            && row.created() >= welcome.since
        {
            heard.welcome = true;
            texts.push(welcome.text.clone());
        }
        if let Some(of_the_day) = &self.engine.notices.of_the_day
            && before.of_the_day < of_the_day.since
        {
            heard.of_the_day = of_the_day.since;
            texts.push(of_the_day.text.clone());
        }
        if heard == before {
            return;
        }
        transaction.put(heard_key(&account), &heard);
        for text in texts {
            let message = headline(&text).with_from(account.to_domain()).with_to(full.clone());
            self.engine
                .enqueue(transaction, index, Origin::None, Arc::new(message), None, io);
        }
    }

    /// Records that an account has received the message of the day as an announcement.
    pub(super) fn note_shown(&self, transaction: &mut Transaction, account: &BareJid, since: u64, io: &Io<'_>) {
        let Ok(heard) = self.heard(account, io) else { return };
        if heard.of_the_day < since && !is_anonymous(account) {
            let of_the_day = since;
            transaction.put(heard_key(account), &ShownRow { of_the_day, ..heard });
        }
    }

    fn heard(&self, account: &BareJid, io: &Io<'_>) -> Result<ShownRow, RowsError> {
        let row = self.engine.overlay.over(io.rows).row(&heard_key(account));
        let row = row.inspect_err(|error| tracing::error!(%error, "what an account has heard cannot be read"))?;
        Ok(row.and_then(|row| ShownRow::decode(row).ok()).unwrap_or_default())
    }
}
