//! Subscriptions (§3.8, §3.10). Each is a row of its session, and needs a [route](super::routing).
//!
//! Each filter of a request is a batch of its own, since one with a wildcard may have an effect for every shard.

use prost::Message;

use super::index::index_key;
use super::retained::Retrieval;
use super::routing::Withdrawal;
use super::sequencer::{Call, Running};
use super::{FrameRef, State, qualified, things, transaction_of};
use crate::rows::{SubscriptionRow, split_key, subscription_key};
use crate::{MqttService, Task};
use heronry_broker_engine::devices::Incident;
use heronry_broker_engine::engine::{Config, Io, RefusalReason, Transaction};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::address::ID_BYTES_MAX;
use heronry_broker_engine::link::mqtt::peer::{PeerBody, Read, account_of};
use heronry_broker_engine::link::mqtt::{Filter, Options};
use heronry_broker_engine::topic_index::{is_private, is_system, is_wild, unqualified};
use heronry_mqtt::{Reason, topic};
use heronry_rows::{Key, Value};

/// With more frames than these behind it, a SUBACK does not wait for retained values: each would cost a round trip.
const POSTPONED_MAX: usize = 16;

/// A session that ends with more subscriptions than these leaves the routes of its wildcards to the sweep.
const FEW_FILTERS: usize = 8;

/// Subscriptions that a session which ends leaves in one step. With its index and its route, each takes several writes.
pub(super) const ENDED_MAX: u32 = 256;

/// Writes of subscriptions in one batch, one filter more or less. With the longest filters they have about 128 KiB.
pub(super) const BATCH_WRITES: usize = 64;

/// Why `$share/GROUP/$queue/…` is refused.
const SHARED_QUEUE: &str =
    "write $queue/STREAM/CONSUMER/# without $share/GROUP/: a consumer's members share its records";

/// A subscription whose SUBACK is not sent yet.
#[derive(Debug)]
pub(super) struct Granted {
    /// Its position in the packet.
    part: usize,
    filter: String,
    /// Its key in the index of subscriptions.
    pub(super) key: String,
    row: SubscriptionRow,
    /// A former leader was sent the request. Its SUBACK does not wait for retained values, since those may wait for
    /// repeated publishes behind it.
    is_repeat: bool,
}

impl Granted {
    fn qualified(&self) -> &str {
        self.key.split('\0').next().unwrap_or_default()
    }

    /// Whether it is to get the current counters below `$SYS`.
    pub(super) fn awaits_counters(&self) -> bool {
        self.row.awaits_retained && is_system(&self.filter)
    }
}

/// A client's filter, resolved to its scope and shards.
pub(super) struct Scope<'f> {
    /// Qualified, without `$share/group/`.
    pub(super) filter: String,
    pub(super) group: Option<&'f str>,
    /// The shards with topics that may match.
    shards: std::ops::Range<u16>,
}

impl<'f> Scope<'f> {
    pub(super) fn of(config: &Config, client: &str, written: &'f str) -> Result<Self, Reason> {
        let (group, levels) = topic::shared(written).map_or((None, written), |(group, levels)| (Some(group), levels));
        if written.len() > ID_BYTES_MAX || (group.is_some() && is_private(levels)) {
            return Err(Reason::TOPIC_FILTER_INVALID);
        }
        let filter = qualified(config, client, levels).ok_or(Reason::NOT_AUTHORIZED)?;
        Ok(Self::of_qualified(config, filter, group))
    }

    /// The scope of a filter that is qualified already.
    pub(super) fn of_qualified(config: &Config, filter: String, group: Option<&'f str>) -> Self {
        let shards = match config.shard_of(&filter) {
            _ if is_private(unqualified(&filter)) => 0..0,
            _ if is_wild(&filter) => 0..config.map.shards(),
            ShardId(shard) => shard..shard + 1,
        };
        Self { filter, group, shards }
    }

    pub(super) fn shards(&self) -> impl Iterator<Item = ShardId> + use<> {
        self.shards.clone().map(ShardId)
    }

    pub(super) fn read_by(&self, client: &str) -> Read {
        Read {
            account: account_of(client).to_owned(),
            filter: self.filter.clone(),
            from: String::new(),
        }
    }
}

impl MqttService<'_> {
    /// SUBSCRIBE. It is answered when the routes are in place, however long that takes: messages published after the
    /// SUBACK are delivered.
    pub(super) fn client_subscribes(
        &mut self,
        frame_ref: FrameRef,
        is_repeat: bool,
        filters: Vec<Filter>,
        io: &mut Io<'_>,
    ) -> Running {
        let (mut steps, mut reasons, mut granted) = (1, Vec::new(), Vec::new());
        for (part, Filter { filter, options }) in filters.into_iter().enumerate() {
            match self.grant_subscription(&frame_ref.client, &filter, options, part, io) {
                Ok((scope, row)) => {
                    let consumer = self.queue_in(&frame_ref.client, &filter);
                    let is_topic = consumer.is_none() && !is_wild(&scope.filter);
                    let query = is_topic.then(|| PeerBody::MayRead(scope.read_by(&frame_ref.client)));
                    steps += self.await_routes(&frame_ref, part, &scope, query.as_ref(), io);
                    let (joining, reason) = consumer.map_or((0, Reason(options.qos as u8)), |consumer| {
                        self.subscribe_to_queue((&frame_ref, part), consumer, options, io)
                    });
                    steps += joining;
                    reasons.push(reason.0);
                    let key = index_key(&scope.filter, &frame_ref.client);
                    granted.push(Granted {
                        part,
                        filter,
                        key,
                        row,
                        is_repeat,
                    });
                }
                Err(reason) => {
                    io.count_refusal(RefusalReason::MqttSubscribe);
                    // Access rules report their own refusals, with the rule.
                    if reason != Reason::NOT_AUTHORIZED {
                        self.report_refused_filter(&frame_ref.client, &filter, reason, io);
                    }
                    reasons.push(reason.0);
                }
            }
        }
        self.finish_step(transaction_of(&frame_ref.client), frame_ref, Reason::SUCCESS, io);
        Running {
            steps,
            reasons,
            granted,
            explanation: None,
        }
    }

    fn grant_subscription<'f>(
        &mut self,
        name: &str,
        filter: &'f str,
        options: Options,
        part: usize,
        io: &mut Io<'_>,
    ) -> Result<(Scope<'f>, SubscriptionRow), Reason> {
        let max = self.engine.config().limits.mqtt.subscriptions_max;
        if part >= max as usize {
            return Err(Reason::QUOTA_EXCEEDED);
        }
        let scope = Scope::of(self.engine.config(), name, filter)?;
        let consumer = self.queue_in(name, unqualified(&scope.filter));
        let asked = match consumer {
            Some(_) => super::consuming::without_wildcard(&scope.filter),
            None => &scope.filter,
        };
        if !self.may_subscribe(name, asked, io) {
            return Err(Reason::NOT_AUTHORIZED);
        }
        if consumer.is_some() && scope.group.is_some() {
            return Err(Reason::TOPIC_FILTER_INVALID);
        }
        let former = self.subscription(name, filter, io);
        let is_new = former.is_none();
        if is_new && !self.client_is(name, io, |client| client.subscriptions < max) {
            return Err(Reason::QUOTA_EXCEEDED);
        }
        if is_new && self.client_is(name, io, |client| client.subscriptions > 0) {
            self.engine.settle_unconfirmed();
        }
        let wants_retained = options.retain_handling == 0 || (options.retain_handling == 1 && is_new);
        let has_values = scope.group.is_none() && !scope.shards.is_empty() && self.queue_in(name, filter).is_none();
        let awaits_retained = wants_retained && has_values;
        let row = SubscriptionRow {
            options,
            awaits_retained,
        };
        if is_new
            && awaits_retained
            && let Some(client) = self.mqtt.sessions.clients.if_awake_mut(name)
        {
            client.retrieval.get_or_insert_default();
            self.mqtt
                .sessions
                .opening
                .insert(index_key(&scope.filter, name).into(), io.elapsed);
        }
        if awaits_retained && let Some(leased) = self.leased_filter(name, &scope.filter) {
            self.topics().want_vacancies(&leased, io);
        }
        // A client that returns has often no retained value to get, so its row says so only when one is found.
        let unchanged = former.filter(|former| former.options == options && awaits_retained);
        // So does a row for which no shard has one, if a repeat of the request would fetch them too.
        let is_vacant = unchanged.is_none()
            && awaits_retained
            && options.retain_handling == 0
            && self.has_no_values(name, &scope.filter, io);
        let changed = SubscriptionRow {
            awaits_retained: awaits_retained && !is_vacant,
            ..row
        };
        self.set_subscription(name, filter, unchanged.or(Some(changed)), io);
        Ok((scope, row))
    }

    /// Tells operators that a filter is refused. For a shared subscription to a consumer they and the client get advice.
    fn report_refused_filter(&mut self, name: &str, filter: &str, reason: Reason, io: &mut Io<'_>) {
        let mut incident = Incident::of_mqtt_refusal(name, filter, reason);
        let consumer = topic::shared(filter).and_then(|(_, levels)| self.queue_in(name, levels));
        if consumer.is_some() && reason == Reason::TOPIC_FILTER_INVALID {
            incident = incident.with_detail(SHARED_QUEUE);
            let refusals = &mut self.mqtt.sessions.consuming.refusals;
            refusals.insert(name.into(), SHARED_QUEUE.to_owned());
        }
        io.report(incident);
    }

    /// Has a frame wait for the shards of a filter. Returns the number of steps.
    fn await_routes(
        &mut self,
        frame_ref: &FrameRef,
        part: usize,
        scope: &Scope<'_>,
        query: Option<&PeerBody>,
        io: &mut Io<'_>,
    ) -> usize {
        let relay = self.relay_for(&frame_ref.client, unqualified(&scope.filter));
        let mut steps = 0;
        let keeper = scope
            .group
            .is_none()
            .then(|| self.keeper_of(&scope.filter, io))
            .flatten();
        let recalls = PeerBody::AwaitRecalls(());
        let query_for = |to| query.or_else(|| (keeper == Some(to)).then_some(&recalls));
        for (to, query) in scope
            .shards()
            .map(|to| (to, query_for(to)))
            .chain(relay.map(|to| (to, None)))
        {
            if query.is_some() || !self.engine.has_done(to, self.engine.last_durable(to, io)) {
                let call = Call::new(to, query.cloned(), frame_ref.clone(), part as u32);
                self.call_topic_after_routes(call.lasting(), io);
                steps += 1;
            }
        }
        steps
    }

    /// The routes of a SUBSCRIBE are in place. Subscriptions that topics have refused are removed, and the others get
    /// their SUBACK and their retained values.
    pub(super) fn subscriptions_routed(&mut self, name: &str, frame: u64, done: Running, io: &mut Io<'_>) {
        let Some(client) = self.mqtt.sessions.clients.if_awake(name) else {
            return;
        };
        let may_wait = client.state == State::Connected
            && !done.granted.iter().any(|it| it.is_repeat)
            && !client.retrieval.as_deref().is_some_and(Retrieval::has_begun)
            && self.mqtt.sequencer.running(name) < POSTPONED_MAX;
        let frame_ref = client.frame_ref(name, frame);
        let awaiting = done.granted.iter().filter(|it| it.row.awaits_retained && !may_wait);
        let awaiting = Vec::from_iter(awaiting.filter(|it| !self.has_no_values(name, it.qualified(), io)));
        let batches = self.note_awaiting(name, awaiting.iter().map(|it| &*it.filter), true, io);
        if !batches.is_empty() {
            self.mqtt.sequencer.postpone(name, frame, done);
            return self.finish_batches(batches, Some(Task::Step(frame_ref, Reason::SUCCESS)), io);
        }
        for granted @ Granted { part, filter, row, .. } in &done.granted {
            if let Some(reason) = done.reasons.get(*part).filter(|reason| Reason(**reason).is_error()) {
                io.count_refusal(RefusalReason::MqttSubscribe);
                if self.queue_in(name, filter).is_none() {
                    io.report(Incident::of_mqtt_refusal(name, filter, Reason(*reason)));
                }
                self.set_subscription(name, filter, None, io);
            } else if row.awaits_retained {
                self.request_retained(name, filter, row.options);
                self.skip_empty_pages(name, granted.qualified(), io);
            }
        }
        let Some(client) = self.mqtt.sessions.clients.if_awake_mut(name) else {
            return;
        };
        self.mqtt.sequencer.postpone(name, frame, done);
        match client
            .retrieval
            .as_mut()
            .filter(|retrieval| may_wait && retrieval.has_pages())
        {
            Some(retrieval) => retrieval.delay_suback(),
            None => self.answer_first_frame(name, io),
        }
        self.retrieve(name, io);
    }

    /// UNSUBSCRIBE.
    pub(super) fn client_unsubscribes(
        &mut self,
        frame_ref: FrameRef,
        repeat: bool,
        filters: &[Filter],
        io: &mut Io<'_>,
    ) -> Running {
        // §3.10.4: begun deliveries are completed, but a next leader would find no subscription for those without rows.
        self.keep_in_rows([&*frame_ref.client], io);
        let (mut steps, mut reasons) = (1, Vec::new());
        for Filter { filter, .. } in filters {
            let existed = self.set_subscription(&frame_ref.client, filter, None, io);
            reasons.push(if existed || repeat {
                Reason::SUCCESS.0
            } else {
                Reason::NO_SUBSCRIPTION_EXISTED.0
            });
            // Members of a shared subscription are chosen by the topic's shard.
            if existed
                && let Ok(scope @ Scope { group: Some(_), .. }) =
                    Scope::of(self.engine.config(), &frame_ref.client, filter)
            {
                steps += self.await_routes(&frame_ref, 0, &scope, None, io);
            }
        }
        self.finish_step(transaction_of(&frame_ref.client), frame_ref, Reason::SUCCESS, io);
        Running {
            steps,
            reasons,
            granted: Vec::new(),
            explanation: None,
        }
    }

    pub(super) fn is_subscribed(&self, name: &str, filter: &str, io: &Io<'_>) -> bool {
        self.subscription(name, filter, io).is_some()
    }

    pub(super) fn subscription(&self, name: &str, filter: &str, io: &Io<'_>) -> Option<SubscriptionRow> {
        let has_any = self.client_is(name, io, |client| client.subscriptions > 0);
        has_any.then(|| self.engine.row_or_log(&subscription_key(self.engine, name, filter), io))?
    }

    /// Adds, changes or removes a subscription with its routes. Returns whether there was one.
    pub(crate) fn set_subscription(
        &mut self,
        name: &str,
        filter: &str,
        row: Option<SubscriptionRow>,
        io: &mut Io<'_>,
    ) -> bool {
        let (former, mut transaction) = (self.subscription(name, filter, io), transaction_of(name));
        self.change_subscription(&mut transaction, (name, filter), (former, row), Withdrawal::Now, io);
        self.engine.finish(transaction, io);
        self.want_records(name);
        former.is_some()
    }

    /// Replaces the `former` row of a subscription. One that stays as it is causes no write.
    fn change_subscription(
        &mut self,
        transaction: &mut Transaction,
        (name, filter): (&str, &str),
        (former, row): (Option<SubscriptionRow>, Option<SubscriptionRow>),
        withdrawal: Withdrawal,
        io: &mut Io<'_>,
    ) {
        self.mqtt.sessions.wake(self.engine, name, io);
        let client = self.mqtt.sessions.clients.if_awake_mut(name);
        let Some(client) = client.filter(|_| former.is_some() || row.is_some()) else {
            return;
        };
        client.subscriptions = client.subscriptions + u32::from(row.is_some()) - u32::from(former.is_some());

        let (connected, is_changed) = (client.has_connection(), former != row);
        if is_changed {
            match row {
                Some(row) => transaction.put(subscription_key(self.engine, name, filter), &row),
                None => transaction.delete(subscription_key(self.engine, name, filter)),
            }
            self.engine.note_confirmed(transaction);
        }
        client.shares |= topic::shared(filter).is_some();
        let (scope, options) = (
            Scope::of(self.engine.config(), name, filter),
            row.map(|row| row.options),
        );
        if let (Some(retrieval), Ok(scope @ Scope { group: None, .. }), None) = (&mut client.retrieval, &scope, row) {
            retrieval.cancel(&scope.filter);
        }
        self.index_subscription(transaction, (name, filter), (former.map(|row| row.options), options));
        let Ok(scope) = scope else { return };
        if connected && row.is_some() && is_system(filter) {
            self.mqtt.sessions.watch_counters(name);
        }
        match (former.is_some() != row.is_some(), options) {
            _ if scope.group.is_some() && !is_changed => {}
            _ if scope.group.is_some() => self.send_routes(transaction, name, &scope, options, connected, io),
            // Subscriptions below `$SYS` that were stored at feature level 9 have no routes.
            (_, Some(_)) if is_system(filter) => self.send_routes(transaction, name, &scope, options, connected, io),
            (true, Some(_)) => self.add_route(transaction, name, &scope, io),
            (true, None) => self.remove_route(transaction, name, &scope, withdrawal, io),
            (false, _) => {}
        }
        if is_changed {
            self.report_subscription(transaction, name, filter, options, io);
        }
        if row.is_some() {
            things::subscribes(self.engine, transaction, name, filter, io);
            self.mqtt
                .sessions
                .await_commands(self.engine, transaction, (name, filter), io);
        }
        self.mqtt.sessions.consuming.note(name, filter, options);
    }

    /// Records in the routes of a client's shared subscriptions whether it is connected.
    pub(super) fn update_shared_routes(&mut self, name: &str, connected: bool, io: &mut Io<'_>) {
        if !self.client_is(name, io, |client| client.shares) {
            return;
        }
        for (filter, row) in self.subscriptions_of_client(name, "$share/", io) {
            if let Ok(scope @ Scope { group: Some(_), .. }) = Scope::of(self.engine.config(), name, &filter) {
                let mut transaction = transaction_of(name);
                self.send_routes(&mut transaction, name, &scope, Some(row.options), connected, io);
                self.engine.finish(transaction, io);
            }
        }
    }

    /// A session ends: it leaves its subscriptions, and other members get its messages of the shared ones. Takes one slice,
    /// and returns whether that was the last.
    pub(super) fn empty_session(&mut self, name: &str, io: &mut Io<'_>) -> bool {
        let all = self.first_subscriptions(name, "", ENDED_MAX, io);
        let withdrawal = if all.len() > FEW_FILTERS {
            Withdrawal::Later
        } else {
            Withdrawal::Now
        };
        let mut transaction = transaction_of(name);
        for (filter, row) in &all {
            self.change_subscription(&mut transaction, (name, filter), (Some(*row), None), withdrawal, io);
            if transaction.writes.len() >= BATCH_WRITES {
                self.engine
                    .finish(std::mem::replace(&mut transaction, transaction_of(name)), io);
            }
        }
        if !all.is_empty() {
            self.engine.finish(transaction, io);
            self.want_records(name);
        }
        let has_more = all.len() == ENDED_MAX as usize && self.client_is(name, io, |it| it.subscriptions > 0);
        !has_more && self.hand_on_remains(name, io)
    }

    /// The subscriptions whose filters begin with `start`.
    pub(super) fn subscriptions_of_client(
        &self,
        name: &str,
        start: &str,
        io: &Io<'_>,
    ) -> Vec<(String, SubscriptionRow)> {
        self.first_subscriptions(name, start, u32::MAX, io)
    }

    fn first_subscriptions(&self, name: &str, start: &str, max: u32, io: &Io<'_>) -> Vec<(String, SubscriptionRow)> {
        let Some(count @ 1..) = self
            .mqtt
            .sessions
            .read(self.engine, name, io)
            .map(|client| client.subscriptions.min(max))
        else {
            return Vec::new();
        };
        let prefix = subscription_key(self.engine, name, start);
        let rows = self.engine.scan_or_log(&prefix, &prefix, count as usize, io);
        let decoded = |(key, row): (Key, Value)| {
            let filter = std::str::from_utf8(split_key(&key)?.1).ok()?;
            Some((filter.to_owned(), SubscriptionRow::decode(row).ok()?))
        };
        rows.into_iter().filter_map(decoded).collect()
    }
}
