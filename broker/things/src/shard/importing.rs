//! Import of things in a shard: many are one batch, and one announcement to each shard.

use super::ThingsService;
use crate::evaluation::Evaluation;
use crate::registry::import;
use heronry_broker_engine::browse::{Browsed, Registered, Registration, Registrations};
use heronry_broker_engine::engine::owners::ANNOUNCED_BYTES_MAX;
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::policy::OwnersEffect;
use heronry_rows::Write;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::StanzaError;

/// Things that one step registers.
const THINGS_MAX: usize = 256;

/// Bytes of an announcement besides its two addresses.
const ACCESS_BYTES: usize = 20;

impl ThingsService<'_> {
    /// Registers things until the batch is full, or one is of another shard or has to wait.
    pub(super) fn import(&mut self, ticket: u64, request: &Registrations, io: &mut Io<'_>) {
        let (mut transaction, mut found, mut bytes) = (Transaction::of_shard(), Browsed::default(), 0);
        if !self.engine.config().things.enabled {
            let error = StanzaError::service_unavailable().with_text("the domain has no things service");
            return self.engine.answer_browse(transaction, ticket, Err(error), io);
        }
        self.things.imported = Some(Vec::new());
        for thing in request.things.iter().take(THINGS_MAX) {
            let waits = thing
                .owner
                .iter()
                .chain([&thing.address])
                .any(|it| self.engine.is_departing(it));
            if waits || bytes > ANNOUNCED_BYTES_MAX || self.engine.config().shard_of(&thing.address) != self.engine.id()
            {
                break;
            }
            let written = transaction.writes.len();
            let result = self.import_one(&mut transaction, request, thing, io);
            if transaction.writes.len() > written {
                self.engine.will_write(&thing.address);
            }
            let announced = thing
                .owner
                .as_ref()
                .map_or(0, |it| ACCESS_BYTES + it.len() + thing.address.len());
            bytes += announced * usize::from(self.engine.config().map.shards());
            bytes += transaction.writes[written..].iter().map(Write::size).sum::<usize>();
            found.registered.push(result.unwrap_or_else(|error| Registered {
                refusal: Some(error.text.as_deref().map_or_else(|| error.to_string(), str::to_owned)),
                ..Registered::default()
            }));
        }
        if let Some(things) = self.things.imported.take().filter(|things| !things.is_empty()) {
            let effect = OwnersEffect {
                things,
                ..OwnersEffect::default()
            };
            self.engine.announce_owners(&mut transaction, effect, io);
        }
        if found.registered.is_empty() {
            self.engine
                .answer_browse(transaction, ticket, Err(StanzaError::resource_constraint()), io);
        } else if self.engine.shares_owners() && !request.is_check && !request.is_dry_run {
            self.engine.answer_browse_when_known(transaction, ticket, found, io);
        } else {
            self.engine.answer_browse(transaction, ticket, Ok(found), io);
        }
    }

    fn import_one(
        &mut self,
        transaction: &mut Transaction,
        request: &Registrations,
        thing: &Registration,
        io: &mut Io<'_>,
    ) -> crate::Result<Registered> {
        let is_made_first = request.is_dry_run && !request.merges;
        let home = BareJid::parse(&thing.address)
            .ok()
            .filter(|home| is_made_first || self.engine.account_exists(home, io));
        let home = home
            .ok_or_else(|| StanzaError::item_not_found().with_text(format!("there is no account {}", thing.address)))?;
        if request.is_check {
            return Ok(Registered::default());
        }
        if request.is_dry_run {
            // What an evaluation writes and causes is dropped with it.
            let now = self.engine.stamp(io).0;
            let rows = self.engine.rows(io);
            let mut cx = Evaluation::new(self.engine, &rows, home, now, &mut *io.random);
            return import::evaluate(&mut cx, request, thing);
        }
        self.at_home(transaction, &home, io, |cx| import::evaluate(cx, request, thing))
    }
}
