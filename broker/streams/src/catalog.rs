//! The catalog in every shard: how a change spreads from the first one, and what removals and a restore do to it.

use prost::Message as _;

use super::service::answer;
use super::{StreamsService, Task};
use heronry_broker_engine::engine::streams::{digests, rows};
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::streams::{
    Answer, Change, Changing, Consumer, ConsumerName, EffectBody, Refusal, RefusalKind, Stream, Update,
};
use heronry_broker_engine::policy::FIRST_SHARD;
use heronry_broker_engine::tables::{OnRestore, Table};
use heronry_rows::{Key, Value};
use heronry_xmpp::jid::BareJid;

impl StreamsService<'_> {
    /// Changes a catalog in the first shard, and has the transaction tell all others. A repeat writes nothing.
    ///
    /// # Errors
    /// The sentence for the requester; nothing is changed then.
    pub(super) fn change(
        &mut self,
        transaction: &mut Transaction,
        domain: &str,
        changing: Changing,
        io: &mut Io<'_>,
    ) -> Result<(), Refusal> {
        let stamp = self.engine.stamp(io).0;
        let changes = super::changes::decide(self.engine, domain, changing, stamp)?;
        self.spread(transaction, domain, changes, io);
        Ok(())
    }

    /// Answers when all shards have the change. That goes for a repeat as well, whose first try may be under way.
    pub(super) fn operator_changes(&mut self, ticket: u64, domain: &str, changing: Changing, io: &mut Io<'_>) {
        let mut transaction = Transaction::of_shard();
        let result = match self.change(&mut transaction, domain, changing, io) {
            Ok(()) => self.catalogs(domain),
            Err(refusal) if refusal.kind() == RefusalKind::NotFound => refusal.into(),
            Err(refusal) => return self.engine.defer(answer(ticket, Some(refusal.into()))),
        };
        let (done, late) = (answer(ticket, Some(result)), answer(ticket, None));
        self.engine.answer_after_all_effects(&mut transaction, done, late, io);
        self.engine.finish(transaction, io);
    }

    /// The catalog of a domain, or those of all if that is empty.
    pub(super) fn catalogs(&self, domain: &str) -> Answer {
        let catalogs = self.engine.catalogs();
        let domains = catalogs.domains().filter(|other| domain.is_empty() || *other == domain);
        Answer {
            catalogs: domains.filter_map(|domain| catalogs.catalog(domain)).collect(),
            ..Answer::default()
        }
    }

    fn spread(&mut self, transaction: &mut Transaction, domain: &str, changes: Vec<Change>, io: &mut Io<'_>) {
        if changes.is_empty() {
            return;
        }
        let update = Update {
            domain: domain.to_owned(),
            changes: changes.into_iter().map(Changing::from).collect(),
        };
        for shard in (0..self.engine.config().map.shards()).map(ShardId) {
            if shard != FIRST_SHARD {
                let effect = EffectBody::Update(update.clone()).into();
                self.engine.enqueue_effect(transaction, shard, effect, io);
            }
        }
        self.update(transaction, update, io);
    }

    /// Takes what the first shard has decided.
    pub(super) fn update(&mut self, transaction: &mut Transaction, update: Update, io: &mut Io<'_>) {
        for change in update.changes.into_iter().filter_map(|changing| changing.change) {
            let stream = match &change {
                Change::PutStream(Stream { name: stream, .. })
                | Change::RemoveStream(stream)
                | Change::PutConsumer(Consumer { stream, .. })
                | Change::RemoveConsumer(ConsumerName { stream, .. }) => Some(stream.clone()),
                _ => None,
            };
            self.apply(transaction, &update.domain, change, io);
            if let Some(stream) = stream {
                transaction.cause(Task::Changed(Box::new((update.domain.clone(), stream))));
            }
        }
    }

    fn apply(&mut self, transaction: &mut Transaction, domain: &str, change: Change, io: &mut Io<'_>) {
        let (stream, name, new) = match &change {
            Change::PutConsumer(consumer) => (&consumer.stream, &consumer.name, Some(consumer)),
            Change::RemoveConsumer(consumer) => (&consumer.stream, &consumer.name, None),
            Change::RemoveStream(name) => return self.remove_stream(transaction, domain, name, io),
            Change::RemoveSink(name) => {
                self.forget_sink(transaction, domain, name);
                return self.engine.change_catalog(transaction, domain, change);
            }
            Change::PutStream(stream) => {
                let id = stream.id;
                self.engine.change_catalog(transaction, domain, change);
                self.streams.retention.forget(id);
                return self.set_room(id);
            }
            _ => return self.engine.change_catalog(transaction, domain, change),
        };
        let Some(definition) = self.engine.catalogs().definition(domain, stream) else {
            return;
        };
        let (stream, former) = (definition.stream.clone(), definition.consumers.get(name).cloned());
        self.engine.change_catalog(transaction, domain, change.clone());
        self.consumer_changed(transaction, &stream, (former.as_ref(), new));
    }

    /// Removes a stream with its sinks, its consumers and its records.
    fn remove_stream(&mut self, transaction: &mut Transaction, domain: &str, name: &str, io: &mut Io<'_>) {
        let Some(definition) = self.engine.catalogs().definition(domain, name) else {
            return;
        };
        let sinks = definition.sinks.keys().cloned().map(Change::RemoveSink);
        let consumers = definition.consumers.values().map(ConsumerName::from);
        let changes = Vec::from_iter(sinks.chain(consumers.map(Change::RemoveConsumer)));
        let id = definition.stream.id;
        for change in changes {
            self.apply(transaction, domain, change, io);
        }
        self.engine
            .change_catalog(transaction, domain, Change::RemoveStream(name.to_owned()));
        self.end_readers_of(transaction, id, name);
        self.forget_sizes(id);
        self.streams.index.retain(|part, _| part.stream != id);
        self.streams.retention.forget(id);
    }

    /// Removes the consumers that belong to a removed account. Its records stay until retention deletes them.
    pub(super) fn remove_consumers_of(&mut self, account: &BareJid, budget: &mut usize, io: &mut Io<'_>) -> bool {
        if self.engine.id() != FIRST_SHARD {
            return true;
        }
        loop {
            let catalogs = self.engine.catalogs();
            let found = catalogs.domains().find_map(|domain| {
                let mut consumers = catalogs.of(domain).flat_map(|stream| stream.consumers.values());
                let consumer = consumers.find(|consumer| consumer.account == account.as_str())?;
                Some((domain.to_owned(), Change::RemoveConsumer(consumer.into())))
            });
            match found {
                None => return true,
                Some(_) if *budget == 0 => return false,
                Some((domain, change)) => self.remove_everywhere(&domain, change, budget, io),
            }
        }
    }

    /// Removes the next stream of a removed domain, and returns whether none was left. Other shards hear of it from the
    /// first, behind all earlier changes.
    pub(super) fn remove_streams_of(&mut self, domain: &str, budget: &mut usize, io: &mut Io<'_>) -> bool {
        let first = self.engine.catalogs().of(domain).next();
        let Some(name) = first.map(|first| first.stream.name.clone()) else {
            return true;
        };
        if self.engine.id() == FIRST_SHARD {
            self.remove_everywhere(domain, Change::RemoveStream(name), budget, io);
        }
        false
    }

    fn remove_everywhere(&mut self, domain: &str, removal: Change, budget: &mut usize, io: &mut Io<'_>) {
        *budget = budget.saturating_sub(self.engine.config().map.shards().into());
        let mut transaction = Transaction::of_shard();
        self.spread(&mut transaction, domain, vec![removal], io);
        self.engine.finish(transaction, io);
    }

    /// Restores the first shard's catalogs, and then the parts and digests of those streams. `None`: a row is damaged.
    pub(super) fn restore_streams(
        &mut self,
        transaction: &mut Transaction,
        backup: &mut Vec<&(Key, Value)>,
        io: &mut Io<'_>,
    ) -> Option<()> {
        let treatment = |key: &Key| Table::of_key(key).map(Table::on_restore);
        for (key, row) in backup.extract_if(.., |(key, _)| treatment(key) == Some(OnRestore::Catalog)) {
            let mut change = Changing::decode(row.clone()).ok()?.change?;
            if let Change::PutStream(stream) = &mut change {
                stream.begin_era(&self.engine.config().map);
            }
            match self.engine.restores_domain() {
                true => transaction.put(self.engine.own_slot().rebase(key), &Changing::from(change)),
                false => self.restore_entry(transaction, rows::domain_in(key)?, change, io),
            }
        }
        for (key, row) in backup.extract_if(.., |(key, _)| treatment(key) == Some(OnRestore::WithPart)) {
            let (table, id) = (Table::of_key(key)?, rows::part_in(key)?);
            // The shards of a backup are read at different moments, so one may have rows of a stream that the first
            // has not.
            if self.engine.parts().get(id).is_some() || self.engine.restores_domain() {
                let prefix = rows::part_key(table, self.engine.id(), id, &[]);
                transaction.put_bytes([&prefix[..], &key[prefix.len()..]].concat().into(), row.clone());
            }
        }
        for (key, row) in backup.extract_if(.., |(key, _)| Table::of_key(key) == Some(Table::StreamDigest)) {
            let (stream, _) = digests::place_in(&key[3..])?;
            if self.stream_by_id(stream).is_some_and(|it| it.unique.is_some()) {
                transaction.put_bytes(self.engine.own_slot().rebase(key), row.clone());
            }
        }
        Some(())
    }

    /// A stream of the backup replaces one of its name that has been made here before.
    fn restore_entry(&mut self, transaction: &mut Transaction, domain: &str, change: Change, io: &mut Io<'_>) {
        if !self.engine.config().serves(domain) {
            return;
        }
        let catalogs = self.engine.catalogs();
        match &change {
            Change::PutStream(stream)
                if catalogs
                    .stream(domain, &stream.name)
                    .is_some_and(|own| own.id != stream.id) =>
            {
                self.remove_stream(transaction, domain, &stream.name, io);
            }
            Change::PutSink(sink) => {
                if let Some(own) = catalogs
                    .sink(domain, &sink.name)
                    .filter(|own| own.stream != sink.stream)
                {
                    for removal in super::changes::removal_of(own) {
                        self.apply(transaction, domain, removal, io);
                    }
                }
            }
            _ => {}
        }
        self.engine.change_catalog(transaction, domain, change);
    }
}
