//! An authenticated connection, from its request for a session until the shard has confirmed its end.

mod ending;

use std::num::NonZeroU64;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::aliases::{self, Aliases};
use super::deliveries::{Awaits, Deliveries, Verdict};
use super::records::{self, Records};
use super::renewal::{EXPIRED, Tenure};
use super::requests::{Reply, Requests};
use super::translate::{self, Incoming, Terms};
use super::{Context, Event, UNREACHABLE};
use crate::{EdgeLimits, outside};
use heronry_broker_engine::devices::{Cause, Incident, IncidentKind};
use heronry_broker_engine::link::mqtt::queue;
use heronry_broker_engine::link::mqtt::queue::Receipt;
use heronry_broker_engine::link::mqtt::{
    Acknowledged, Action, Connected, Delivery, Disconnect, Done, Filters, Notice, Request,
};
use heronry_broker_engine::link::{ToShard, mqtt as link};
use heronry_mqtt::{Ack, Error, Packet, Publish, QoS, Reason, Version};
use heronry_xmpp::jid::{self, BareJid, FullJid};

/// Bytes above the backlog limit and the room for retained messages, for packets that cannot be dropped. More: the
/// connection ends.
const UNDROPPABLE_BYTES: usize = 24 << 20;

/// Filters in one SUBSCRIBE or UNSUBSCRIBE. More: the connection ends.
const FILTERS_MAX: usize = 65_536;

/// Filters that a shard gets at once, each of which is work for it.
const PART_FILTERS: usize = 256;

const ABANDONED: Error = Error::new(
    Reason::SERVER_BUSY,
    "the client has closed its socket before CONNACK, and its identifier is in use",
);

/// The unit of [`Session::heard`].
const TENTH: Duration = Duration::from_millis(100);

/// A session at its edge.
pub(super) struct Session {
    /// The account, with the client identifier as its resource.
    client: FullJid,
    /// The account's slot, or that of the full JID for a client that was referred to a fleet's host.
    slot: u16,
    /// Seconds; 0 for none.
    keep_alive: u16,
    /// When the client last sent something.
    heard: u32,
    /// Half seconds for which it has been held back without a PINGRESP.
    held: u16,
    /// CONNECT has asked for a session that outlives the connection.
    is_persistent: bool,
    has_will: bool,
    is_gateway: bool,
    /// The shard waits for [`Action::Checked`].
    is_checked: bool,
    /// How many aliases the client may be sent.
    aliases_max: u16,
    aliases: Option<Box<Aliases>>,
    requests: Requests,
    deliveries: Deliveries,
    /// The shard waits until the socket has taken this many bytes.
    flush_at: Option<NonZeroU64>,
    transition: Option<Box<Transition>>,
    tenure: Option<Box<Tenure>>,
}

/// The beginning of a connection, its end, or both, while the shard has not confirmed them.
#[derive(Default)]
struct Transition {
    connect: Option<Terms>,
    /// The shard has answered [`Notice::InUse`].
    is_in_use: bool,
    /// The client has closed its socket before CONNACK.
    has_hung_up: bool,
    /// A new leader has been told again.
    is_repeated: bool,
    disconnect: Option<Disconnect>,
    since: Duration,
}

impl Session {
    /// Asks the account's shard for a session.
    pub(super) fn open(account: &BareJid, mut terms: Terms, cx: &mut Context<'_, '_>) -> Result<Self, Error> {
        let level = cx.config.edge.responder.feature_level.load(Ordering::Relaxed);
        let client = translate::client(account, &terms.client_id, level)?;
        let connect = terms.action(true, cx.io.elapsed);
        let session = Self {
            client,
            slot: jid::slot(account.as_str()),
            keep_alive: terms.keep_alive,
            heard: 0,
            held: 0,
            is_persistent: terms.request.session_expiry > 0,
            has_will: terms.request.will.is_some(),
            is_gateway: terms.is_gateway,
            is_checked: false,
            aliases_max: terms.aliases_max,
            aliases: None,
            requests: Requests::default(),
            deliveries: Deliveries::default(),
            flush_at: None,
            tenure: terms.tenure.take(),
            transition: Some(Box::new(Transition {
                connect: Some(terms),
                since: cx.io.elapsed,
                ..Transition::default()
            })),
        };
        session.tell(connect, cx);
        Ok(session)
    }

    pub(super) fn account(&self) -> &str {
        self.client.bare_str()
    }

    pub(super) fn address(&self) -> &str {
        self.client.as_str()
    }

    pub(super) fn slot(&self) -> u16 {
        self.slot
    }

    pub(super) fn has_room(&self) -> bool {
        self.requests.has_room()
    }

    pub(super) fn has_keep_alive(&self) -> bool {
        self.keep_alive > 0
    }

    /// In seconds; 0 for none.
    pub(super) fn keep_alive(&self) -> u16 {
        self.keep_alive
    }

    /// The client has closed its socket while it waits for CONNACK.
    pub(super) fn hung_up(&mut self) {
        if let Some(transition) = &mut self.transition {
            transition.has_hung_up = true;
        }
    }

    /// Takes a packet of the client.
    pub(super) fn packet(&mut self, packet: Packet, cx: &mut Context<'_, '_>) -> Result<(), Error> {
        match packet {
            Packet::Publish(publish) => self.publish(publish, cx)?,
            Packet::PubRel(Ack { id, .. }) => self.request(Action::Release(id.into()), Reply::PubComp(id), cx),
            Packet::PubAck(ack) => {
                let records = self.deliveries.records();
                if !records.is_some_and(|records| records.answered(ack.id, ack.reason, cx.io.elapsed)) {
                    self.deliveries.complete(ack.id, Awaits::PubAck);
                }
            }
            Packet::PubComp(ack) => self.deliveries.complete(ack.id, Awaits::PubComp),
            Packet::PubRec(ack) if ack.reason.is_error() => self.deliveries.complete(ack.id, Awaits::PubRec),
            Packet::PubRec(ack) => {
                if let Some(seq) = self.deliveries.received(ack.id) {
                    self.tell(Action::Received(seq), cx);
                }
            }
            Packet::Subscribe(packet) if packet.filters.len() <= FILTERS_MAX => {
                let filters = translate::subscribe(&packet, cx.writer.dialect);
                self.request_in_parts(Action::Subscribe, &filters, Reply::SubAck(packet.id), cx);
            }
            Packet::Unsubscribe(packet) if packet.filters.len() <= FILTERS_MAX => {
                let filters = translate::unsubscribe(&packet);
                self.request_in_parts(Action::Unsubscribe, &filters, Reply::UnsubAck(packet.id), cx);
            }
            Packet::Subscribe(_) | Packet::Unsubscribe(_) => {
                let error = Error::new(Reason::QUOTA_EXCEEDED, "too many filters in one packet");
                return Err(self.beyond_limit(error, &format!("a packet has at most {FILTERS_MAX} filters"), cx));
            }
            Packet::PingReq => cx.write(&Packet::PingResp),
            Packet::Disconnect(packet) => self.disconnect(&packet, cx)?,
            Packet::Auth(auth) => {
                let unasked = Error::protocol("AUTH needs the authentication method of CONNECT");
                let tenure = self.tenure.as_mut().ok_or(unasked)?;
                tenure.renew(&auth, self.client.resource(), cx)?;
            }
            _ => return Err(Error::protocol("a connected client does not send this packet")),
        }
        Ok(())
    }

    /// Takes the verdict on the token of an AUTH.
    pub(super) fn verified(&mut self, verdict: outside::Verdict, cx: &mut Context<'_, '_>) -> Result<(), Error> {
        if let Some(tenure) = self.tenure.as_mut().filter(|_| cx.writer.is_connected()) {
            let grant = tenure.verified(verdict, self.client.bare_str(), cx)?;
            self.request(Action::Renew(Box::new(grant)), Reply::Auth, cx);
        }
        Ok(())
    }

    fn publish(&mut self, publish: Publish, cx: &mut Context<'_, '_>) -> Result<(), Error> {
        let (qos, id) = (publish.qos, publish.id);
        let is_duplicate = qos != QoS::AtMostOnce && publish.dup;
        let is_first = qos == QoS::ExactlyOnce && !publish.dup;
        let is_resent = qos == QoS::AtLeastOnce && publish.dup;
        let Incoming { mut message, alias, .. } = Incoming::of(publish)?;
        if let Some(alias) = alias {
            let (aliases, limits) = (self.aliases.get_or_insert_default(), &cx.config.limits);
            if is_duplicate && message.topic.is_empty() && !aliases.is_certain(alias) {
                refuse_stale_alias(qos, id, alias, cx);
                return Ok(());
            }
            let may_resend = self.is_persistent && aliases::are_for_resumable(self.aliases_max, limits);
            let (is_doubtful, max) = (is_duplicate && !may_resend, limits.topic_aliases_max);
            let resolved = aliases.resolve(alias, &mut message.topic, is_doubtful, max);
            resolved.inspect_err(|error| cx.fail_at(*error, &format!("alias {alias} of at most {max}")))?;
        }
        if qos == QoS::AtMostOnce
            && let Some(bound) = cx.config.bound_exceeded_by(&message)
        {
            cx.io
                .report(Incident::of_size(message.payload.len(), &bound).about(&message.topic));
            // No acknowledgement could carry the refusal.
            let error = Error::new(Reason::PACKET_TOO_LARGE, "the payload is too large");
            return Err(self.beyond_limit(error, &bound.to_string(), cx));
        }
        let reply = match qos {
            QoS::AtMostOnce => Reply::Nothing,
            QoS::AtLeastOnce => Reply::PubAck(id),
            QoS::ExactlyOnce => Reply::PubRec(id),
        };
        cx.count(Event::Received(qos));
        let (id, is_strict) = (id.into(), qos != QoS::AtMostOnce && cx.writer.version != Version::V5);
        self.request(
            Action::Publish(link::Publish {
                id,
                message,
                is_first,
                is_strict,
                is_resent,
            }),
            reply,
            cx,
        );
        Ok(())
    }

    /// Takes a notice of the shard.
    pub(super) fn notice(&mut self, notice: Notice, cx: &mut Context<'_, '_>) -> Result<(), Error> {
        match notice {
            Notice::Connected(granted) => self.connected(granted, cx),
            Notice::Done(done) => self.done(done, cx)?,
            Notice::Probe(probe) => self.tell(Action::Echo(probe), cx),
            // Both are answered when the socket has been read.
            Notice::Check(()) => self.is_checked = true,
            Notice::InUse(()) => self
                .transition
                .iter_mut()
                .for_each(|transition| transition.is_in_use = true),
            Notice::NotBefore(stamp) => {
                let terms = self.transition.as_mut().and_then(|it| it.connect.as_mut());
                terms.into_iter().for_each(|terms| terms.request.not_before = stamp);
            }
            Notice::Crossed(crossed) => {
                if let Some(terms) = self.transition.as_mut().and_then(|it| it.connect.as_mut()) {
                    terms.names_crossed(crossed);
                }
            }
            Notice::Elsewhere(_) => self.move_to_host(cx),
            _ if !cx.writer.is_connected() => {}
            Notice::Deliver(delivery) => self.deliver(delivery, cx),
            Notice::Records(batch) => self.deliver_records(batch, cx),
            Notice::Flush(()) if cx.io.bytes.is_empty() => self.tell(Action::Flushed(()), cx),
            Notice::Flush(()) => self.flush_at = NonZeroU64::new(cx.io.put_out()),
            // The caller drops the session.
            Notice::Closed(_) => {}
        }
        Ok(())
    }

    /// Asks the shard of the full JID for the session. A connection that has ended stays with the shard that is to
    /// confirm that.
    fn move_to_host(&mut self, cx: &mut Context<'_, '_>) {
        if let (Some(terms), None) = (self.unconfirmed_terms(), self.pending_disconnect()) {
            let connect = terms.action(true, cx.io.elapsed);
            self.slot = jid::slot(self.client.as_str());
            self.tell(connect, cx);
        }
    }

    fn connected(&mut self, granted: Connected, cx: &mut Context<'_, '_>) {
        if let Some(transition) = &mut self.transition
            && let Some(terms) = transition.connect.take()
        {
            let mut limits = cx.config.limits;
            limits.packet_bytes_max = cx.config.packet_bound().bytes;
            cx.writer.accept(terms.connack(granted, &limits), cx.io);
            self.transition.take_if(|transition| transition.disconnect.is_none());
            self.record_activity(cx.io.elapsed);
        }
    }

    fn done(&mut self, done: Done, cx: &mut Context<'_, '_>) -> Result<(), Error> {
        self.excuse_silence(cx.io.elapsed);
        if done.reasons.iter().any(|code| Reason(*code).is_error()) {
            self.report_refusal(&done, cx);
        }
        let limit = |request: &Action, reasons: &[u8]| cx.config.limit_behind(request, reasons);
        let Some((reply, reasons, limit)) = self.requests.answered(done, cx.io.elapsed, limit) else {
            return Ok(());
        };
        let packet = reply.packet(&reasons, cx.writer.version);
        if packet.is_err() {
            self.requests.give_up();
        }
        match (packet, limit) {
            (Ok(None), None) if matches!(reply, Reply::Auth) => self.tenure.iter_mut().for_each(|it| it.renewed(cx)),
            (packet, None) => packet?.iter().for_each(|packet| cx.write(packet)),
            (Err(error), Some(limit)) => return Err(self.beyond_limit(error, &limit, cx)),
            (Ok(packet), Some(limit)) => {
                self.log_limit(&limit, cx);
                if let Some(packet) = packet {
                    cx.writer.write_explained(&packet, &limit, cx.io);
                }
            }
        }
        Ok(())
    }

    /// Reports the first refused topic or filter of a request, whatever has refused it.
    #[cold]
    fn report_refusal(&self, done: &Done, cx: &mut Context<'_, '_>) {
        let mut reasons = done.reasons.iter().map(|code| Reason(*code)).enumerate();
        let refused = reasons.find(|(_, reason)| reason.is_error());
        let Some((request, (at, reason))) = self.requests.action(done.frame).zip(refused) else {
            return;
        };
        let topic = match request {
            Action::Publish(publish) => &*publish.message.topic,
            Action::Subscribe(all) | Action::Unsubscribe(all) => all.filters.get(at).map_or("", |it| &*it.filter),
            _ => "",
        };
        let limit = done.explanation.clone();
        let limit = limit.or_else(|| cx.config.limit_behind(request, &done.reasons));
        cx.io.report(Incident::of_reason_code(topic, reason, limit.as_deref()));
    }

    /// Tells the client and the log which limit ends the connection. Returns `error`, for the caller to end it.
    pub(super) fn beyond_limit(&self, error: Error, limit: &str, cx: &mut Context<'_, '_>) -> Error {
        self.log_limit(limit, cx);
        cx.writer.fail(error.reason, Some(limit), cx.io);
        error
    }

    /// MQTT 3.1.1 has no reason strings, and many clients of MQTT 5 show none. One line for each connection.
    fn log_limit(&self, limit: &str, cx: &mut Context<'_, '_>) {
        if !std::mem::replace(&mut cx.writer.has_met_limit, true) {
            tracing::warn!(client = self.client.as_str(), limit, "an MQTT client has met a limit");
        }
    }

    fn deliver(&mut self, delivery: Delivery, cx: &mut Context<'_, '_>) {
        let (seq, id, awaits) = (delivery.seq, delivery.id as u16, Awaits::after(&delivery));
        let publish = match self.deliveries.offer(delivery) {
            Verdict::Write(delivery) if self.is_gateway => super::gateway::outgoing(delivery),
            Verdict::Write(delivery) => translate::outgoing(delivery, cx.writer.version),
            Verdict::RepeatReceived => return self.tell(Action::Received(seq), cx),
            Verdict::Nothing => return,
        };
        match (publish, awaits) {
            (None, _) => cx.write(&Packet::PubRel(Ack::new(id))),
            (Some(publish), None) => self.deliver_or_drop(publish, cx),
            (Some(publish), Some(awaits)) => {
                if !self.write_publish(publish, cx) {
                    self.deliveries.complete(id, awaits);
                    let (seqs, too_large) = (self.deliveries.take_completed().unwrap_or_default(), 1);
                    self.tell(Action::Acknowledged(Acknowledged { seqs, too_large }), cx);
                }
            }
        }
    }

    /// Writes records of a consumer. None is dropped, also with QoS 0.
    fn deliver_records(&mut self, batch: queue::Records, cx: &mut Context<'_, '_>) {
        if self.deliveries.holds_back_records(&batch) || !self.deliveries.begin_records().held.is_empty() {
            return self.deliveries.begin_records().held.push(batch);
        }
        self.deliveries.begin_records().shard_lives(cx.io.elapsed);
        let mut id = if batch.has_qos { batch.last_id as u16 } else { 0 };
        let mut packet_ids = batch.packet_ids.into_iter();
        for handed in batch.records {
            let receipt = Receipt {
                consumer: batch.consumer,
                at: handed.record.at,
                part: handed.record.part,
                reason: None,
                packet_id: packet_ids.next().unwrap_or_default(),
            };
            if batch.has_qos {
                // Only a record from before feature level 31 can be in the way.
                id = self
                    .deliveries
                    .free_id_after((receipt.packet_id as u16).checked_sub(1).unwrap_or(id));
            }
            let is_written = self.write_publish(records::publish(handed, id, batch.identifier, cx.writer.version), cx);
            let records = self.deliveries.begin_records();
            match (is_written, batch.has_qos) {
                (false, _) => records.end(receipt, Reason::PACKET_TOO_LARGE, cx.io.elapsed),
                (true, true) => records.awaits_client(id, receipt),
                (true, false) => records.awaits_socket(cx.io.put_out(), receipt),
            }
        }
    }

    fn deliver_or_drop(&mut self, publish: Publish, cx: &mut Context<'_, '_>) {
        let allowance = if publish.retain { cx.config.retained_bytes() } else { 0 };
        if cx.io.bytes.len().saturating_sub(allowance) > cx.config.limits.backlog_bytes_max {
            let bound = format!(
                "gateway.mqtt.backlog_bytes_max: {} bytes",
                cx.config.limits.backlog_bytes_max
            );
            report_drop(&publish, Cause::TooSlow, &bound, cx);
            return cx.count(Event::TooSlow);
        }
        self.write_publish(publish, cx);
    }

    /// Says whether it was written: what is too large for the client is skipped (§3.1.2.11.4).
    fn write_publish(&mut self, mut publish: Publish, cx: &mut Context<'_, '_>) -> bool {
        let Some(room) = (cx.writer.bytes_max as usize).checked_sub(publish.size(cx.writer.version)) else {
            let (bytes, max) = (publish.size(cx.writer.version), cx.writer.bytes_max);
            let bound = format!("{bytes} bytes, but the client's Maximum Packet Size is {max}");
            report_drop(&publish, Cause::TooLarge, &bound, cx);
            cx.count(Event::TooLarge);
            return false;
        };
        if self.aliases_max > 0 && room >= aliases::OVERHEAD_BYTES {
            self.aliases
                .get_or_insert_default()
                .shorten(&mut publish, self.aliases_max);
        }
        cx.count(Event::Sent(publish.qos));
        cx.write(&Packet::Publish(publish));
        true
    }

    pub(super) fn written(&mut self, bytes: u64, cx: &mut Context<'_, '_>) {
        if let Some(records) = self.deliveries.records() {
            records.sent(bytes, cx.io.elapsed);
            self.tell_completed(cx);
        }
        if self.flush_at.take_if(|at| at.get() <= bytes).is_some() {
            self.tell(Action::Flushed(()), cx);
        }
    }

    pub(super) fn flush(&mut self, cx: &mut Context<'_, '_>) -> Result<(), Error> {
        if cx.writer.is_connected() {
            for delivery in self.deliveries.take_held() {
                self.deliver(delivery, cx);
            }
            let held = self.deliveries.records().map(|it| std::mem::take(&mut it.held));
            for batch in held.into_iter().flatten() {
                self.deliver_records(batch, cx);
            }
        }
        self.tell_completed(cx);
        if !cx.writer.is_closed() {
            self.answer_for_takeover(cx)?;
        }
        let beyond = cx.io.bytes.len().saturating_sub(UNDROPPABLE_BYTES);
        if beyond > 0 && beyond.saturating_sub(cx.config.retained_bytes()) > cx.config.limits.backlog_bytes_max {
            let text = "the client does not read (gateway.mqtt.backlog_bytes_max)";
            return Err(self.beyond_limit(Error::new(Reason::QUOTA_EXCEEDED, text), text, cx));
        }
        Ok(())
    }

    /// Says that the connection lasts, whether it is to be replaced or to replace another.
    fn answer_for_takeover(&mut self, cx: &mut Context<'_, '_>) -> Result<(), Error> {
        if std::mem::take(&mut self.is_checked) {
            self.tell(Action::Checked(()), cx);
        }
        if let Some(transition) = &mut self.transition
            && std::mem::take(&mut transition.is_in_use)
            && let Some(terms) = &transition.connect
        {
            if transition.has_hung_up {
                return Err(ABANDONED);
            }
            let connect = terms.action(false, cx.io.elapsed);
            self.tell(connect, cx);
        }
        Ok(())
    }

    /// The shard has a new leader.
    pub(super) fn repeat(&mut self, cx: &mut Context<'_, '_>) {
        if let Some(transition) = &mut self.transition {
            (transition.is_in_use, transition.is_repeated) = (false, true);
            if let Some(end) = &mut transition.disconnect {
                transition
                    .connect
                    .iter_mut()
                    .for_each(|terms| terms.request.has_ended = true);
                // A client that has closed its socket during a failover may have given up on the broker.
                end.is_outage |= end.cause == Cause::SocketClosed.number();
            }
        }
        self.deliveries.leader_changed();
        if let Some(receipts) = self.deliveries.records().map(Records::for_new_leader) {
            self.tell(Action::Holding(receipts), cx);
        }
        match self.unconfirmed_terms() {
            Some(terms) => self.send(0, true, terms.action(true, cx.io.elapsed), cx),
            None => self.resume(cx),
        }
        self.excuse_silence(cx.io.elapsed);
        let mut requests = std::mem::take(&mut self.requests);
        requests.repeat(cx.io.elapsed, |frame, repeat, action| {
            self.send(frame, repeat, action, cx);
        });
        self.requests = requests;
        if let Some(disconnect) = self.pending_disconnect() {
            self.tell(Action::Disconnect(disconnect), cx);
        }
    }

    /// Says that the connection lasts, unless its CONNECT is unanswered.
    pub(super) fn resume(&self, cx: &mut Context<'_, '_>) {
        if self.unconfirmed_terms().is_none() {
            self.tell(Action::Resume(self.deliveries.last_seq), cx);
        }
    }

    /// Whether neither side waits for the other.
    pub(super) fn is_idle(&self) -> bool {
        self.transition.is_none()
            && self.requests.waiting_since().is_none()
            && self.deliveries.is_idle()
            && self.flush_at.is_none()
    }

    fn unconfirmed_terms(&self) -> Option<&Terms> {
        self.transition.as_ref()?.connect.as_ref()
    }

    /// The end of the connection, while the shard has not confirmed it.
    pub(super) fn pending_disconnect(&self) -> Option<Disconnect> {
        self.transition.as_ref()?.disconnect
    }

    pub(super) fn record_activity(&mut self, now: Duration) {
        let tenths = now.as_secs() * 10 + u64::from(now.subsec_millis().div_ceil(100));
        self.heard = tenths.try_into().unwrap_or(u32::MAX);
    }

    /// A PINGREQ may be behind messages that are not read yet, and the client gives up without its answer (§3.1.2.10).
    /// So a client that is held back gets PINGRESP after each half of its keep-alive.
    pub(super) fn held_back(&mut self, is_held: bool, cx: &mut Context<'_, '_>) {
        self.held = if is_held { self.held.saturating_add(1) } else { 0 };
        if self.has_keep_alive() && self.held >= self.keep_alive {
            self.held = 0;
            cx.write(&Packet::PingResp);
        }
    }

    /// A wait for the shard counts from then, unless it has begun later.
    pub(super) fn shard_progressed(&mut self, at: Duration) {
        if let Some(transition) = &mut self.transition {
            transition.since = transition.since.max(at);
        }
        self.requests.shard_progressed(at);
    }

    /// Time in which the socket was not read does not count against the keep-alive.
    fn excuse_silence(&mut self, now: Duration) {
        if !self.has_room() {
            self.record_activity(now);
        }
    }

    /// When the client will have been silent for one and a half keep-alives (§3.1.2.10).
    fn silent_at(&self) -> Option<Duration> {
        let applies = self.keep_alive > 0 && self.transition.is_none() && self.has_room();
        applies.then(|| TENTH * self.heard.saturating_add(u32::from(self.keep_alive) * 15))
    }

    /// Only a connection that lasts has one. An end is kept however long there is no leader, since the next one takes a
    /// silent connection for an idle one.
    pub(super) fn deadline(&self, limits: &EdgeLimits) -> Option<Duration> {
        let transition = self.transition.as_ref().map(|transition| transition.since);
        let waiting = transition.max(self.requests.waiting_since());
        let orphaned_at = waiting.map(|since| since + limits.orphan_timeout);
        let expires_at = self.tenure.as_ref().and_then(|tenure| tenure.expiry.deadline());
        [orphaned_at, self.silent_at(), expires_at].into_iter().flatten().min()
    }

    /// Why the connection ends at [`Self::deadline`].
    pub(super) fn timed_out(&self, now: Duration) -> Error {
        match self.silent_at() {
            _ if self.tenure.as_ref().is_some_and(|it| it.expiry.has_passed(now)) => EXPIRED,
            Some(at) if at <= now => Error::new(Reason::KEEP_ALIVE_TIMEOUT, "nothing came within the keep-alive"),
            _ => UNREACHABLE,
        }
    }

    fn request(&mut self, action: Action, reply: Reply, cx: &mut Context<'_, '_>) {
        let has_leader = cx.io.shards.leading(self.slot).is_some();
        let frame = self.requests.add(&action, reply, has_leader, cx.io.elapsed);
        self.send(frame, false, action, cx);
    }

    fn request_in_parts(
        &mut self,
        action: fn(Filters) -> Action,
        all: &Filters,
        reply: Reply,
        cx: &mut Context<'_, '_>,
    ) {
        let mut parts = all.filters.chunks(PART_FILTERS).peekable();
        while let Some(part) = parts.next() {
            let reply = if parts.peek().is_some() { Reply::Part } else { reply };
            self.request(action(Filters { filters: part.to_vec() }), reply, cx);
        }
    }

    fn tell_completed(&mut self, cx: &mut Context<'_, '_>) {
        if let Some(receipts) = self.deliveries.records().and_then(Records::take_untold) {
            self.tell(Action::Settled(receipts), cx);
        }
        if let Some(seqs) = self.deliveries.take_completed() {
            self.tell(Action::Acknowledged(Acknowledged { seqs, too_large: 0 }), cx);
        }
    }

    /// Sends what has no number.
    fn tell(&self, action: Action, cx: &mut Context<'_, '_>) {
        self.send(0, false, action, cx);
    }

    fn send(&self, frame: u64, repeat: bool, action: Action, cx: &mut Context<'_, '_>) {
        let request = Box::new(Request {
            client: self.client.as_str().to_owned(),
            frame,
            repeat,
            action: Some(action),
        });
        cx.send(self.slot, ToShard::Mqtt { conn: cx.conn, request });
    }
}

/// Reports a message that is not written because it is beyond a bound.
fn report_drop(publish: &Publish, cause: Cause, bound: &str, cx: &mut Context<'_, '_>) {
    let incident = Incident::new(IncidentKind::Loss, cause).about(publish.topic.as_str());
    cx.io.report(incident.with_detail(bound));
}

/// Refuses a resent publish that has only an alias of an earlier connection. After the DISCONNECT of §3.3.4 it would come
/// again for ever. The code leaves open whether the first attempt was published, and is the only error after which Paho for
/// Java gives up a publish with QoS 2.
fn refuse_stale_alias(qos: QoS, id: u16, alias: u16, cx: &mut Context<'_, '_>) {
    let detail = format!("a resent publish has no topic, and the alias {alias} of an earlier connection");
    let ack = Ack {
        reason: Reason::UNSPECIFIED_ERROR,
        ..Ack::new(id)
    };
    let packet = match qos {
        QoS::ExactlyOnce => Packet::PubRec(ack),
        _ => Packet::PubAck(ack),
    };
    cx.writer.write_explained(&packet, &detail, cx.io);
    cx.io
        .report(Incident::new(IncidentKind::Refusal, Cause::InvalidTopic).with_detail(&detail));
}
