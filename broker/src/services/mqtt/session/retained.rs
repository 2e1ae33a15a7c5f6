//! Retained values for new subscriptions (§3.3.1.3). They are fetched in rounds of pages; the next round begins when
//! the last is written to the socket and the session's queue has room.

use std::collections::{BTreeMap, VecDeque};

use super::delivering::Recipient;
use super::subscribing::Scope;
use super::{FrameRef, transaction_of};
use crate::engine::Io;
use crate::link::ShardId;
use crate::link::mqtt::{Notice, Options, RETAINED_PAGES as PAGES};
use crate::mqtt::MqttService;
use crate::mqtt::calls::Call;
use crate::mqtt::rows::{SubscriptionRow, subscription_key};
use crate::pubsub::topic::index::unqualified;
use crate::pubsub::topic::peer::{PeerBody, Read, Reply};

/// A page with a large value counts once more for so many bytes.
const LARGE_PAGE_BYTES: usize = 160 << 10;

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
}

impl Retrieval {
    pub(super) fn cancel(&mut self, filter: &str) {
        if self.filters.remove(filter).is_some() {
            self.pages.retain(|(_, read)| read.filter != filter);
        }
    }
}

impl MqttService<'_> {
    pub(super) fn request_retained(&mut self, name: &str, filter: &str, options: Options) {
        if let Some(client) = self.mqtt.sessions.clients.get_mut(name)
            && let Ok(scope) = Scope::of(self.engine.config(), name, filter)
        {
            let retrieval = client.retrieval.get_or_insert_default();
            retrieval.cancel(&scope.filter);
            let pages = scope.shards().map(|shard| (shard, scope.read_by(name)));
            retrieval.pages.extend(pages);
            retrieval.filters.insert(scope.filter, options);
        }
    }

    /// Another connection or another leader begins the unfinished filters anew.
    pub(super) fn restart_retrieval(&mut self, name: &str, io: &mut Io<'_>) {
        let client = self.mqtt.sessions.clients.get_mut(name);
        if let Some(former) = client.and_then(|client| client.retrieval.take()) {
            for (filter, options) in former.filters {
                self.request_retained(name, unqualified(&filter), options);
            }
            self.retrieve(name, io);
        }
    }

    pub(super) fn retained_flushed(&mut self, name: &str, io: &mut Io<'_>) {
        let Some(client) = self.mqtt.sessions.clients.get_mut(name) else {
            return;
        };
        let Some(retrieval) = &mut client.retrieval else { return };
        // With QoS 1 and 2 the values wait in the queue, which drops what does not fit.
        let backlog = client.queue.as_ref().map_or(0, |queue| queue.backlog().1);
        retrieval.awaits_queue = backlog > self.engine.config().limits.mqtt.queue_bytes_max as u64 / 8;
        if !retrieval.awaits_queue {
            retrieval.asked = retrieval.open;
            self.retrieve(name, io);
        }
    }

    /// Asks for the pages that this round has room for, or notes that there are no more.
    pub(super) fn retrieve(&mut self, name: &str, io: &mut Io<'_>) {
        let Some(client) = self.mqtt.sessions.connected(name) else {
            return;
        };
        let is_done = |retrieval: &mut Box<Retrieval>| retrieval.open == 0 && retrieval.pages.is_empty();
        if let Some(done) = client.retrieval.take_if(is_done) {
            let filters = done.filters.keys();
            return filters.for_each(|filter| self.note_retrieved(name, unqualified(filter), io));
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

    fn note_retrieved(&mut self, name: &str, filter: &str, io: &mut Io<'_>) {
        let key = subscription_key(self.engine, name, filter);
        if let Some(mut row) = self.engine.row_or_log::<SubscriptionRow>(&key, io) {
            row.awaits_retained = false;
            let mut transaction = transaction_of(name);
            transaction.put(key, &row);
            self.engine.finish(transaction, io);
        }
    }

    pub(in crate::services::mqtt) fn retained_page_arrives(
        &mut self,
        frame_ref: &FrameRef,
        from: ShardId,
        read: Read,
        reply: Reply,
        io: &mut Io<'_>,
    ) {
        let name = &frame_ref.client;
        let client = self.mqtt.sessions.holder(frame_ref);
        let Some(retrieval) = client.and_then(|client| client.retrieval.as_mut()) else {
            return;
        };
        retrieval.open = retrieval.open.saturating_sub(1);
        let bytes: usize = reply.retained.iter().map(|message| message.payload.len()).sum();
        retrieval.asked = PAGES.min(retrieval.asked + bytes / LARGE_PAGE_BYTES);
        if let Some(&options) = retrieval.filters.get(&read.filter) {
            if reply.reason().is_error() {
                // That shard has no leader: it is asked again after the others.
                retrieval.pages.push_back((from, read));
            } else if let Some(next) = reply.next {
                retrieval.pages.push_back((from, Read { from: next, ..read }));
            }
            if !reply.retained.is_empty() {
                let recipient = Recipient::of(Options {
                    retain_as_published: true,
                    ..options
                });
                let mut transaction = transaction_of(name);
                for message in &reply.retained {
                    self.deliver_to_client(&mut transaction, name, recipient.gets(message), io);
                }
                self.engine.finish(transaction, io);
            }
        }
        self.retrieve(name, io);
    }
}
