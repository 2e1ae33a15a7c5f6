//! Retained values for new subscriptions (§3.3.1.3). They are fetched in rounds of pages; the next round begins when
//! the last is written to the socket and the session's queue has room.
//!
//! A value comes in the order of its topic's messages: it waits until older ones have arrived, and it is left out if it
//! or a newer one has (`docs/decisions/0034-path-of-a-publish.md`).

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::delivering::Recipient;
use super::lines::Work;
use super::sequencer::Call;
use super::subscribing::{BATCH_WRITES, Scope};
use super::{Client, FrameRef, Sessions, transaction_of};
use crate::rows::{SubscriptionRow, subscription_key};
use crate::{MqttService, Task};
use heronry_broker_engine::engine::{Config, Io, Transaction};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt::peer::Sequencer;
use heronry_broker_engine::link::mqtt::peer::{
    PeerBody, Publication, Read, Reply, Version, account_of, transaction_of_service,
};
use heronry_broker_engine::link::mqtt::{Message, Notice, Options, RETAINED_PAGES as PAGES};
use heronry_broker_engine::tables::mqtt::QueueRow;
use heronry_broker_engine::topic_index::{is_wild, unqualified};

/// A page with a large value counts once more for so many bytes.
const LARGE_PAGE_BYTES: usize = 160 << 10;

/// Topics whose newest message is remembered from one round to the next. Beyond: a value may follow a message without
/// RETAIN that came before its round.
const NEWEST_MAX: usize = 16_384;

/// Rounds without a value that the SUBACK of an unchanged subscription waits for, to save a commit.
const EMPTY_ROUNDS_MAX: u8 = 8;

/// The retained values that a session has not been sent yet.
#[derive(Debug, Default)]
pub(super) struct Retrieval {
    /// By qualified filter.
    filters: BTreeMap<String, Options>,
    pages: VecDeque<(ShardId, Read)>,
    /// Pages of this round, and those of them that have not come.
    asked: usize,
    open: usize,
    /// The round is written as far as the window allows, and the next one waits for room in the queue.
    pub(super) awaits_queue: bool,
    /// Pages that wait for the sequencers of their values, by a number, each with how many it waits for.
    flushing: BTreeMap<u32, (Page, usize)>,
    /// The pages of the first round, while a SUBACK waits for all of them.
    before_suback: Option<Vec<Page>>,
    /// How many further rounds it may wait for, if that has no value.
    rounds_left: u8,
    /// The stamp of the newest message that the client has been given meanwhile, by topic.
    newest: BTreeMap<Box<str>, u64>,
}

/// The retained values of one shard for a subscription.
#[derive(Debug)]
pub struct Page {
    frame_ref: FrameRef,
    /// Qualified.
    filter: String,
    values: Vec<(Message, Version)>,
}

impl Page {
    /// How many values it has.
    pub(super) fn count(&self) -> usize {
        self.values.len()
    }

    /// The qualified topics of its values.
    pub(super) fn topics(&self) -> impl Iterator<Item = String> {
        let service = account_of(&self.filter);
        self.values
            .iter()
            .map(move |(value, _)| [service, "/", &value.topic].concat())
    }
}

impl Retrieval {
    /// Whether it has begun. Before that it only notes live messages.
    pub(super) fn has_begun(&self) -> bool {
        !self.filters.is_empty() || self.asked > 0
    }

    /// Whether there is a page to ask for.
    pub(super) fn has_pages(&self) -> bool {
        !self.pages.is_empty()
    }

    /// The first frame of the connection is a SUBSCRIBE, which is answered right before the values of the next round.
    pub(super) fn delay_suback(&mut self) {
        (self.before_suback, self.rounds_left) = (Some(Vec::new()), EMPTY_ROUNDS_MAX);
    }

    /// Has the SUBACK wait for the next round, if the one that ends with this page has no value. Returns whether it does.
    fn skip_round(&mut self, last: &Page) -> bool {
        let pages = self.before_suback.iter().flatten().chain([last]);
        let is_skipped = pages.map(Page::count).sum::<usize>() == 0 && self.rounds_left > 0;
        if is_skipped {
            (self.before_suback, self.rounds_left) = (Some(Vec::new()), self.rounds_left - 1);
            (self.asked, self.open) = (0, 0);
        }
        is_skipped
    }

    /// Notes that the client is given a publication.
    pub(super) fn note_live(&mut self, publication: &Publication) {
        if self.open > 0 || self.newest.len() < NEWEST_MAX {
            let newest = self.newest.entry(unqualified(&publication.topic).into()).or_default();
            *newest = publication.at.max(*newest);
        }
    }

    /// The deliveries of a page, without the values that have come live, or that newer messages have passed.
    fn rows_for(&self, page: &Page) -> Vec<QueueRow> {
        let Some(&options) = self.filters.get(&page.filter) else {
            return Vec::new();
        };
        let recipient = Recipient::of(Options {
            retain_as_published: true,
            ..options
        });
        let is_newest = |(value, version): &&(Message, Version)| {
            self.newest.get(&*value.topic).is_none_or(|newest| *newest < version.at)
        };
        page.values
            .iter()
            .filter(is_newest)
            .map(|(value, version)| QueueRow {
                is_by_office: version.is_by_office,
                is_by_rules: version.is_by_rules,
                ..recipient.gets(value)
            })
            .collect()
    }

    pub(super) fn cancel(&mut self, filter: &str) {
        if self.filters.remove(filter).is_some() {
            self.pages.retain(|(_, read)| read.filter != filter);
        }
    }
}

impl Client {
    /// Adds the pages of a filter to its retrieval.
    pub(super) fn request_retained(&mut self, config: &Config, name: &str, filter: &str, options: Options) {
        if let Ok(scope) = Scope::of(config, name, filter) {
            let retrieval = self.retrieval.get_or_insert_default();
            retrieval.cancel(&scope.filter);
            let pages = scope.shards().map(|shard| (shard, scope.read_by(name)));
            retrieval.pages.extend(pages);
            retrieval.filters.insert(scope.filter, options);
        }
    }
}

impl MqttService<'_> {
    /// The filter whose leases cover a client's qualified one, if that has a wildcard: its pattern, its shape, or itself.
    pub(super) fn leased_filter(&self, name: &str, filter: &str) -> Option<String> {
        let pattern = self.pattern_of(filter, name);
        let general = || {
            pattern
                .as_deref()
                .or_else(|| self.pubsub.topics.routes.shape_of(filter))
        };
        is_wild(filter).then(|| {
            general()
                .and_then(|it| it.split('\0').next())
                .unwrap_or(filter)
                .to_owned()
        })
    }

    /// The shards whose leases say that they have no value for a client's qualified filter.
    fn shards_without_values(&mut self, name: &str, filter: &str, io: &Io<'_>) -> BTreeSet<ShardId> {
        let leased = self.leased_filter(name, filter);
        leased.map(|it| self.topics().vacant_in(&it, io)).unwrap_or_default()
    }

    /// Whether all shards do.
    pub(super) fn has_no_values(&mut self, name: &str, filter: &str, io: &Io<'_>) -> bool {
        self.shards_without_values(name, filter, io).len() == usize::from(self.engine.config().map.shards())
    }

    /// Leaves out the pages of a filter that would be empty. Its routes are in place.
    pub(super) fn skip_empty_pages(&mut self, name: &str, filter: &str, io: &Io<'_>) {
        let vacant = self.shards_without_values(name, filter, io);
        let client = self
            .mqtt
            .sessions
            .clients
            .if_awake_mut(name)
            .filter(|_| !vacant.is_empty());
        if let Some(retrieval) = client.and_then(|client| client.retrieval.as_mut()) {
            retrieval
                .pages
                .retain(|(shard, read)| !(read.filter == filter && vacant.contains(shard)));
        }
    }

    pub(super) fn request_retained(&mut self, name: &str, filter: &str, options: Options) {
        if let Some(client) = self.mqtt.sessions.clients.if_awake_mut(name) {
            client.request_retained(self.engine.config(), name, filter, options);
        }
    }

    /// Another connection or another leader begins the unfinished filters anew.
    pub(super) fn restart_retrieval(&mut self, name: &str, io: &mut Io<'_>) {
        let client = self.mqtt.sessions.clients.if_awake_mut(name);
        if let Some(former) = client.and_then(|client| client.retrieval.take()) {
            for (filter, options) in former.filters {
                self.request_retained(name, unqualified(&filter), options);
            }
            self.retrieve(name, io);
        }
    }

    pub(super) fn retained_flushed(&mut self, name: &str, io: &mut Io<'_>) {
        let Some(client) = self.mqtt.sessions.clients.if_awake_mut(name) else {
            return;
        };
        let Some(retrieval) = &mut client.retrieval else { return };
        // With QoS 1 and 2 the values wait in the queue, which drops what does not fit.
        let backlog = client.queue.as_ref().map_or(0, |queue| queue.backlog().1);
        retrieval.awaits_queue = backlog > self.engine.config().limits.mqtt.queue_bytes_max as u64 / 8;
        if !retrieval.awaits_queue {
            retrieval.asked = retrieval.open;
            if retrieval.open == 0 && retrieval.newest.len() >= NEWEST_MAX {
                retrieval.newest.clear();
            }
            self.retrieve(name, io);
        }
    }

    /// Asks for the pages that this round has room for, or notes that there are no more.
    pub(super) fn retrieve(&mut self, name: &str, io: &mut Io<'_>) {
        let Some(client) = self.mqtt.sessions.connected_if_awake(name) else {
            return;
        };
        let is_done = |retrieval: &mut Box<Retrieval>| retrieval.open == 0 && retrieval.pages.is_empty();
        if let Some(done) = client.retrieval.take_if(is_done) {
            let batches = self.note_awaiting(name, done.filters.keys().map(|filter| unqualified(filter)), false, io);
            return self.finish_batches(batches, None, io);
        }
        let frame_ref = client.frame_ref(name, 0);
        let Some(retrieval) = &mut client.retrieval else { return };
        let count = retrieval.pages.len().min(PAGES - retrieval.asked);
        retrieval.asked += count;
        retrieval.open += count;
        if retrieval.open == 0 {
            return self.engine.defer(client.notice(Notice::Flush(())));
        }
        for (to, read) in retrieval.pages.drain(..count).collect::<Vec<_>>() {
            let query = Some(PeerBody::Retained(read));
            self.call_topic(Call::new(to, query, frame_ref.clone(), 0), io);
        }
    }

    /// The batches that tell a next leader whether subscriptions await retained values; none if their rows say so already.
    pub(super) fn note_awaiting<'f>(
        &self,
        name: &str,
        filters: impl Iterator<Item = &'f str>,
        awaits_retained: bool,
        io: &Io<'_>,
    ) -> Vec<Transaction> {
        let rows = filters.filter_map(|filter| Some((filter, self.subscription(name, filter, io)?)));
        let changed = Vec::from_iter(rows.filter(|(_, row)| row.awaits_retained != awaits_retained));
        let batch = |rows: &[(&str, SubscriptionRow)]| {
            let mut transaction = transaction_of(name);
            for &(filter, row) in rows {
                let key = subscription_key(self.engine, name, filter);
                transaction.put(key, &SubscriptionRow { awaits_retained, ..row });
            }
            transaction
        };
        changed.chunks(BATCH_WRITES).map(batch).collect()
    }

    /// Commits the batches of one client, and then performs a task.
    pub(super) fn finish_batches(&mut self, mut batches: Vec<Transaction>, task: Option<Task>, io: &mut Io<'_>) {
        if let Some((last, task)) = batches.last_mut().zip(task) {
            last.cause(task);
        }
        batches.into_iter().for_each(|batch| self.engine.finish(batch, io));
    }

    pub(crate) fn retained_page_arrives(
        &mut self,
        frame_ref: FrameRef,
        from: ShardId,
        read: Read,
        mut reply: Reply,
        io: &mut Io<'_>,
    ) {
        self.mqtt
            .sessions
            .hide_former_values(&self.engine.facts(io), frame_ref.client(), &read.filter, &mut reply);
        let Some(retrieval) = self.mqtt.sessions.retrieval_of(&frame_ref) else {
            return;
        };
        let bytes: usize = reply.retained.iter().map(|message| message.payload.len()).sum();
        retrieval.asked = PAGES.min(retrieval.asked + bytes / LARGE_PAGE_BYTES);
        let filter = read.filter.clone();
        if retrieval.filters.contains_key(&filter) {
            if reply.reason().is_error() {
                // That shard has no leader: it is asked again after the others.
                retrieval.pages.push_back((from, read));
                retrieval.rounds_left = 0;
            } else if let Some(next) = reply.next {
                retrieval.pages.push_back((from, Read { from: next, ..read }));
            }
        }
        let unknown = Version {
            at: u64::MAX,
            ..Version::default()
        };
        let versions = reply.versions.iter().cloned().chain(std::iter::repeat(unknown));
        let values = reply.retained.into_iter().zip(versions).collect();
        let page = Page {
            frame_ref: frame_ref.clone(),
            filter,
            values,
        };
        let sequencers: BTreeSet<_> = reply
            .versions
            .into_iter()
            .filter_map(|version| version.sequencer)
            .collect();
        if sequencers.is_empty() {
            return self.page_is_flushed(page, io);
        }
        let number = retrieval.flushing.last_key_value().map_or(0, |(last, _)| last + 1);
        retrieval.flushing.insert(number, (page, sequencers.len()));
        for Sequencer { shard, client, .. } in sequencers {
            self.call_topic(
                Call::new(
                    ShardId(shard as u16),
                    Some(PeerBody::Flush(client)),
                    frame_ref.clone(),
                    number,
                ),
                io,
            );
        }
    }

    /// This shard has all older messages of one more publisher of the values in a page.
    pub(crate) fn sequencer_flushed(&mut self, frame_ref: &FrameRef, number: u32, io: &mut Io<'_>) {
        if let Some(retrieval) = self.mqtt.sessions.retrieval_of(frame_ref)
            && let Entry::Occupied(mut waiting) = retrieval.flushing.entry(number)
        {
            waiting.get_mut().1 -= 1;
            if waiting.get().1 == 0 {
                let (page, _) = waiting.remove();
                self.page_is_flushed(page, io);
            }
        }
    }

    /// Has a page follow the fan-outs of its topics.
    fn page_is_flushed(&mut self, page: Page, io: &mut Io<'_>) {
        match self.mqtt.sessions.lines.hold_up_page(&page) {
            true => self.line_up(Work::Page(Box::new(page)), io),
            false => self.deliver_page_in_turn(page, io),
        }
    }

    /// Has a page follow the messages with QoS 0 that wait for a commit.
    pub(super) fn deliver_page_in_turn(&mut self, page: Page, io: &mut Io<'_>) {
        let mut transaction = transaction_of_service(&page.filter);
        transaction.cause(Task::Page(Box::new(page)));
        self.mqtt.sessions.delayed += 1;
        self.engine.finish(transaction, io);
    }

    /// The batches that have to precede a SUBACK which waits for this page alone, if values are found or may follow.
    fn note_before_suback(&self, page: &Page, io: &Io<'_>) -> Option<Vec<Transaction>> {
        let name = page.frame_ref.client();
        let retrieval = self.mqtt.sessions.clients.if_awake(name)?.retrieval.as_deref()?;
        let earlier = retrieval
            .before_suback
            .as_ref()
            .filter(|it| it.len() + 1 >= retrieval.open)?;
        let has_values = retrieval.has_pages() || earlier.iter().chain([page]).any(|page| page.count() > 0);
        let filters = retrieval.filters.keys().map(|filter| unqualified(filter));
        has_values
            .then(|| self.note_awaiting(name, filters, true, io))
            .filter(|batches| !batches.is_empty())
    }

    pub(crate) fn deliver_page(&mut self, page: Page, io: &mut Io<'_>) {
        self.mqtt.sessions.delayed -= 1;
        let frame_ref = page.frame_ref.clone();
        if let Some(batches) = self.note_before_suback(&page, io) {
            if self
                .mqtt
                .sessions
                .retrieval_of(&frame_ref)
                .is_some_and(|it| it.skip_round(&page))
            {
                return self.retrieve(frame_ref.client(), io);
            }
            self.mqtt.sessions.delayed += 1;
            return self.finish_batches(batches, Some(Task::Page(Box::new(page))), io);
        }
        let Some(retrieval) = self.mqtt.sessions.retrieval_of(&frame_ref) else {
            return;
        };
        let answers = retrieval.before_suback.is_some();
        let mut pages = retrieval.before_suback.take().unwrap_or_default();
        pages.push(page);
        if answers && pages.len() < retrieval.open {
            retrieval.before_suback = Some(pages);
            return;
        }
        retrieval.open = retrieval.open.saturating_sub(pages.len());
        let rows = Vec::from_iter(pages.iter().map(|page| retrieval.rows_for(page)));
        let name = frame_ref.client();
        if answers {
            self.answer_first_frame(name, io);
        }
        for (page, rows) in pages.iter().zip(rows).filter(|(_, rows)| !rows.is_empty()) {
            // Later messages with QoS 0 wait for these rows.
            let mut transaction = transaction_of_service(&page.filter);
            self.deliver_to_clients(&mut transaction, rows.into_iter().map(|row| (name, row)).collect(), io);
            self.engine.finish(transaction, io);
        }
        self.retrieve(name, io);
        if answers {
            self.advance_frames(name, io);
        }
    }

    /// Forgets the new subscriptions of connections that have ended before their SUBACK.
    pub(crate) fn tick_retrievals(&mut self, io: &Io<'_>) {
        let oldest = io.elapsed.saturating_sub(self.engine.forward_timeout());
        if !self.engine.has_long_waits() {
            self.mqtt.sessions.opening.retain(|_, since| *since >= oldest);
        }
    }
}

impl Sessions {
    fn retrieval_of(&mut self, frame_ref: &FrameRef) -> Option<&mut Retrieval> {
        self.holder_if_awake(frame_ref)?.retrieval.as_deref_mut()
    }
}
