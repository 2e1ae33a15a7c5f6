//! Lookups of readers: the births that a part keeps, and the attributes of accounts.

use std::sync::Arc;

use super::StreamsService;
use super::checks::no_stream;
use super::service::answer;
use heronry_broker_engine::engine::scans::Errand;
use heronry_broker_engine::engine::streams::PartId;
use heronry_broker_engine::engine::streams::births::BirthRows;
use heronry_broker_engine::engine::{Config, Effect, Io, Transaction};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::streams::{AccountAttributes, Answer, Found, LOOKUPS_MAX, Lookup};
use heronry_rows::{Rows, RowsError};
use heronry_xmpp::jid::BareJid;

/// A question about births, which is answered beside the shard's thread.
#[derive(Debug)]
struct BirthScan {
    ticket: u64,
    config: Arc<Config>,
    births: BirthRows,
    /// A publisher may have later births in other parts than one up to this time.
    rerouted_at: u64,
    lookup: Lookup,
    found: Found,
}

impl StreamsService<'_> {
    pub(super) fn look_up(&mut self, ticket: u64, domain: &str, lookup: Lookup, io: &mut Io<'_>) {
        if lookup.stream.is_empty() {
            let mut transaction = Transaction::of_shard();
            transaction.cause(answer(ticket, self.attributes(domain, lookup.accounts, io).map(with)));
            return self.engine.finish(transaction, io);
        }
        let stream = self.engine.catalogs().stream(domain, &lookup.stream);
        let (shard, part) = (self.engine.id(), lookup.part);
        let id = stream.map(|it| PartId { stream: it.id, part });
        let Some(id) = id.filter(|id| self.engine.parts().get(*id).is_some()) else {
            return self
                .engine
                .defer(answer(ticket, Some(no_stream(&lookup.stream).into())));
        };
        let scan = BirthScan {
            ticket,
            config: Arc::clone(self.engine.config()),
            births: BirthRows { shard, id },
            rerouted_at: stream.map_or(0, |it| it.rerouted_at),
            lookup,
            found: Found::default(),
        };
        self.engine.scan_for_service(Box::new(scan), answer(ticket, None), io);
    }

    /// See [`Answer::policy_version`].
    pub(super) fn policy_version(&self, domain: &str) -> u64 {
        match self.engine.config().policies.of(domain) {
            Some(policy) if self.engine.feature_level() >= levels::SINK_ROWS => policy.version(),
            _ => 0,
        }
    }

    /// `None` if a row cannot be read, or a split has moved one of the accounts.
    fn attributes(&self, domain: &str, accounts: Vec<String>, io: &Io<'_>) -> Option<Found> {
        let mut found = Found::default();
        for account in accounts.into_iter().take(LOOKUPS_MAX) {
            if self.engine.config().shard_of(&account) != self.engine.id() {
                return None;
            }
            if account.split_once('@').is_some_and(|(_, its)| its == domain)
                && let Ok(jid) = BareJid::parse(&account)
                && let Some(row) = self.engine.account(&jid, io).ok()?
            {
                found.accounts.push(AccountAttributes {
                    account,
                    created: row.created(),
                    attributes: row.identity.unwrap_or_default().attributes,
                });
            }
        }
        Some(found)
    }
}

impl Errand for BirthScan {
    fn read(&mut self, rows: &dyn Rows) -> Result<(), RowsError> {
        let messages = self.lookup.messages.iter().take(LOOKUPS_MAX);
        let births = messages.map(|message| self.births.last(rows, &self.config, message));
        self.found.births = births.collect::<Result<_, _>>()?;
        for birth in &mut self.found.births {
            birth.is_final &= birth.at > self.rerouted_at;
        }
        if let Some(at) = self.lookup.payload_at {
            self.found.payload = self.births.payload(rows, at)?;
        }
        Ok(())
    }

    fn end(self: Box<Self>) -> Effect {
        answer(self.ticket, Some(with(self.found)))
    }
}

fn with(found: Found) -> Answer {
    Answer {
        found: Some(found),
        ..Answer::default()
    }
}
