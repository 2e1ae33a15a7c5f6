//! Connection inputs. What a connection is told: by its shard, by others in this process, by the clock.

use std::{net::IpAddr, time::Duration};

use heronry_broker::{
    devices::Cause,
    edge::{Connection, Patience},
    link::{Origin, ToEdge},
};
use heronry_node_config::Begins;
use heronry_xmpp::stream::StreamError;

use super::{Established, Negotiation, Scratch, Task};
use crate::edge::{
    mailbox::{Taken, ToConnection},
    metrics,
    socket::Socket,
    tick::{TICK, Tick},
};

/// How long a device may go on talking at most when the process ends.
const LAST_WORDS: Duration = Duration::from_secs(2);

impl Task {
    pub(super) fn messages(&mut self, taken: Taken, scratch: &mut Scratch) {
        if taken.accepted > 0 {
            self.step(scratch, |connection, io| connection.accepted(taken.accepted, io));
        }
        for message in taken.messages {
            self.message(message, scratch);
        }
    }

    fn message(&mut self, message: ToConnection, scratch: &mut Scratch) {
        match message {
            ToConnection::Shard(message) => {
                if let ToEdge::Deliver { delivery, .. } = &message {
                    self.edge.stanzas.written(delivery.stanza.kind);
                    scratch.counts.stanza_sent(delivery.stanza.kind);
                    if let (Some(began), Origin::Frame { session, frame }) = (scratch.began, delivery.origin)
                        && let Some(trace) = self.edge.registry.traces().of(session, frame)
                    {
                        scratch.delivering.push((trace, began));
                    }
                }
                if let (ToEdge::Registered { result: Err(_), .. }, Some(negotiation)) = (&message, &self.negotiation) {
                    negotiation.stranger.has_not_registered();
                }
                self.watch(&message);
                self.step(scratch, |connection, io| connection.from_shard(message, io));
                self.is_established(scratch.elapsed);
            }
            ToConnection::Lead(call) => self.lead(&call),
            ToConnection::Leading(call) => {
                self.leading(call.known().epoch, scratch);
                // The answer to the shard follows the repeats.
                self.submit(scratch);
            }
            ToConnection::Called(call) => self.called(&call, scratch),
            ToConnection::Standing(shard, known) => self.catch_up(shard, known, scratch),
            ToConnection::Resigned(shard, term) => {
                if let Some(told) = self.leadership.get_mut()
                    && (told.shard, told.known.term) == (shard, term)
                {
                    told.known.leads = false;
                }
            }
            ToConnection::Orphaned(time) => self.step(scratch, |connection, io| connection.orphaned(time, io)),
            ToConnection::HasRoom => self.held = false,
            ToConnection::HasTurn => self.is_paced = false,
            ToConnection::HasCredit => self.has_credit(scratch),
            ToConnection::PasswordDropped if self.awaits_password() => self.gone(scratch),
            ToConnection::PasswordDropped => {}
            ToConnection::Password(done) => {
                self.negotiation.iter_mut().for_each(|it| it.awaits_password = false);
                self.step(scratch, |connection, io| connection.password_done(done, io));
            }
            ToConnection::Verified(verdict) => self.step(scratch, |connection, io| connection.verified(verdict, io)),
            ToConnection::NotVerified(why) => self.explain_login(Cause::NotVerified, &why),
            ToConnection::End(error) => {
                self.step(scratch, |connection, io| connection.shut_down(error, io));
                // The process ends soon, and the session has to be committed before.
                let deadline = Tick::not_before(scratch.elapsed + LAST_WORDS);
                self.closing = self.closing.map(|closing| closing.min(deadline));
            }
            ToConnection::Banned => {
                let banned = |peer| self.edge.admission.bans.have(peer);
                if self.closing.is_none() && self.client_address().is_some_and(banned) {
                    metrics::banned();
                    let error = StreamError::policy_violation().with_text("this address is banned");
                    self.step(scratch, |connection, io| connection.fail(error, io));
                }
            }
            ToConnection::Revoked if self.is_revoked() => self.end_for_certificate(scratch),
            ToConnection::Revoked => {}
            ToConnection::Describe(answer) => {
                if let Some(address) = self.client_address() {
                    let (version, keep_alive) = self.connection.mqtt_terms().unzip();
                    // The operator may have gone.
                    let _ = answer.send(heronry_proto::administer::Connection {
                        address: address.to_canonical().to_string(),
                        protocol: self.begins.protocol().to_owned(),
                        transport: self.socket.transport().to_owned(),
                        version: version.map(str::to_owned),
                        keep_alive: keep_alive.map(u32::from),
                        received: Some(self.received),
                        sent: Some(self.sent),
                        certificate: self
                            .client_certificate()
                            .map(|it| prost::Message::encode_to_vec(&it).into()),
                        tls: match self.begins {
                            Begins::Gateway => None,
                            Begins::Http { tls, .. } => Some(tls),
                            _ => Some(self.socket.tls_version().is_some()),
                        },
                    });
                }
            }
            ToConnection::GoTo(directions) => {
                if self.closing.is_none() && !self.socket.is_gone() {
                    let error = directions.error(self.begins);
                    metrics::handed_over(error.condition.name());
                    self.step(scratch, |connection, io| connection.shut_down(error, io));
                }
            }
        }
    }

    /// The address that bans are about: behind a load balancer it is not the socket's.
    pub(super) fn client_address(&self) -> Option<IpAddr> {
        let admitted = self
            .negotiation
            .as_ref()
            .map(|negotiation| negotiation.stranger.address());
        let proxied = self
            .established
            .as_ref()
            .and_then(|established| established.proxied.as_deref().copied());
        self.socket.peer().map(|peer| admitted.or(proxied).unwrap_or(peer))
    }

    /// Ends the stream when the certificate that has let the device in would not do so now.
    fn look_at_certificate(&mut self, scratch: &mut Scratch) {
        let next = self.next_look_at_certificate(scratch.elapsed);
        let Some(established) = &mut self.established else {
            return;
        };
        if established.certificate_due > Tick::at(scratch.elapsed) {
            return;
        }
        established.certificate_due = next;
        if !self.edge.tls.current().accepts(self.client_chain()) {
            self.end_for_certificate(scratch);
        }
    }

    /// RFC 6120 §13.7.2.3.
    fn end_for_certificate(&mut self, scratch: &mut Scratch) {
        if !self.socket.is_gone() {
            let error = StreamError::reset().with_text("your certificate has expired or is revoked");
            self.step(scratch, |connection, io| connection.shut_down(error, io));
        }
    }

    /// At least twice in the time that a device may be silent; earlier where few are connected: one of them at each
    /// tick costs nothing.
    fn next_look_at_certificate(&self, now: Duration) -> Tick {
        let ping_after = self.edge.config.limits.ping_after;
        if ping_after.is_zero() {
            return Tick::NEVER;
        }
        let connections = u32::try_from(self.edge.registry.connections()).unwrap_or(u32::MAX);
        let one_at_a_tick = TICK.saturating_mul(connections);
        Tick::not_before(now + one_at_a_tick.min(ping_after / 2))
    }

    /// Whether a session that came too soon after others of its account still has to wait.
    fn still_comes_too_soon(&mut self, elapsed: Duration) -> bool {
        let Some(established) = self
            .established
            .as_mut()
            .filter(|established| established.comes_too_soon)
        else {
            return false;
        };
        established.comes_too_soon = self.edge.traffic.comes_back_too_soon(&established.allowance, elapsed);
        established.comes_too_soon
    }

    /// Ends the negotiation when there is a session.
    pub(super) fn is_established(&mut self, elapsed: Duration) {
        if !self.connection.is_bound() {
            return;
        }
        // A revocation during its handshake has found no certificate.
        if self.negotiation.is_some() && self.is_revoked() {
            self.mailbox.send(ToConnection::Revoked);
        }
        if let Some(mut negotiation) = self.negotiation.take() {
            metrics::established(elapsed.saturating_sub(negotiation.since));
            self.join_domain(elapsed);
            if let Some(tcp) = self.socket.tcp().filter(|_| self.connection.needs_tcp_keepalive()) {
                tcp.keep_alive();
            }
            if let Socket::Bosh(bosh) = &self.socket {
                bosh.logged_in();
            }
            let address = negotiation.stranger.address();
            let is_gateway = self.edge.gateways.get().is_some() && self.socket.peer() != Some(address);
            let proxied = (is_gateway || !self.edge.proxies().is_empty()).then(|| Box::new(address));
            let is_anonymous = self.connection.is_anonymous();
            let certified = negotiation.certified;
            let certificate_due = if certified {
                self.next_look_at_certificate(elapsed)
            } else {
                Tick::NEVER
            };
            if is_anonymous || certified || proxied.is_some() || self.edge.traffic.is_bounded() {
                let account = self.connection.account().unwrap_or_default();
                let allowance = self.edge.traffic.allowance(account, negotiation.stranger.block());
                let comes_too_soon = self.edge.traffic.comes_back_too_soon(&allowance, elapsed);
                if comes_too_soon {
                    metrics::delayed("account");
                    self.waits = true;
                }
                self.established = Some(Box::new(Established {
                    allowance,
                    comes_too_soon,
                    relayed: negotiation.certificate.take_if(|it| !it.relayed.is_empty()),
                    _anonymous: is_anonymous.then(|| Box::new(negotiation.stranger)),
                    certificate_due,
                    proxied,
                }));
            }
        }
    }

    /// When [`Self::tick`] has something to do next.
    pub(super) fn deadline(&self) -> Tick {
        if self.waits
            || self.is_paced
            || self.share.waits()
            || self.choked > 0
            || (self.connection.is_mqtt() && self.is_held_back())
        {
            return Tick::PAST;
        }
        if let Some(since) = self.awaits_credit_since() {
            return self.dropped_at(since);
        }
        let certificate = self
            .established
            .as_ref()
            .map_or(Tick::NEVER, |established| established.certificate_due);
        let negotiation = self.negotiation.as_ref().filter(|_| self.closing.is_none());
        let late = negotiation.map(|negotiation| negotiation.since + self.negotiation_timeout());
        let closing = self.closing.filter(|_| !self.socket.is_gone());
        let deadlines = [self.connection.deadline(), late];
        let first = deadlines.into_iter().flatten().min();
        first
            .map(Tick::not_before)
            .into_iter()
            .chain(closing)
            .fold(certificate, Tick::min)
    }

    /// Whether it is not read for a cause that is not its device's.
    fn is_held_back(&self) -> bool {
        self.is_paced || self.share.waits() || self.held || self.connection.waits_for_shard()
    }

    fn negotiation_timeout(&self) -> Duration {
        Patience::staggered(self.edge.limits.negotiation_timeout, self.mailbox.conn())
    }

    pub(super) fn tick(&mut self, scratch: &mut Scratch) {
        self.due = Tick::NEVER;
        if let Some(since) = self.awaits_credit_since() {
            if self.dropped_at(since) <= Tick::at(scratch.elapsed) {
                self.gone(scratch);
            }
            return;
        }
        if self.connection.is_mqtt() && self.waits {
            // Its pings are not read now.
            self.connection.record_activity(scratch.elapsed);
        }
        let is_held = self.is_held_back();
        self.step(scratch, |connection, io| connection.held_back(is_held, io));
        self.waits = self.still_comes_too_soon(scratch.elapsed);
        self.choked = self.choked.saturating_sub(1);
        self.step(scratch, Connection::tick);
        self.look_at_certificate(scratch);
        let timeout = self.negotiation_timeout();
        let late = |negotiation: &mut Box<Negotiation>| scratch.elapsed.saturating_sub(negotiation.since) >= timeout;
        if self.closing.is_none() && self.negotiation.take_if(late).is_some() {
            metrics::timed_out("all");
            self.step(scratch, |connection, io| {
                connection.fail(StreamError::connection_timeout(), io);
            });
        }
        if self
            .closing
            .is_some_and(|deadline| Tick::at(scratch.elapsed) >= deadline)
        {
            self.gone(scratch);
        }
    }
}
