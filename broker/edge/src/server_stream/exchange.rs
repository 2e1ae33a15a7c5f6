//! Exchange of stanzas on an authenticated stream: address checks, acknowledgements (XEP-0198), and the shard's
//! messages.

use super::{Io, Output, Phase, ServerStream};
use crate::Attach;
use crate::forged::without_forged_by;
use heronry_broker_engine::federation::{Report, StreamEvent, StreamInfo};
use heronry_broker_engine::link::{ToEdge, ToShard};
use heronry_xmpp::stanza::{Condition, Stanza, StanzaError};
use heronry_xmpp::stream::StreamError;
use heronry_xmpp::xep::sm::{Enabled, Nonza};
use heronry_xmpp::xml::Element;

impl ServerStream {
    /// The shard says something, in its newest term.
    pub fn from_shard(&mut self, message: ToEdge, io: &mut Io<'_>) {
        match message {
            ToEdge::Deliver { delivery, .. } if !self.is_ending() => {
                self.active = io.elapsed;
                self.outbound.send(&delivery, io);
            }
            ToEdge::Declined { .. } => {
                self.outbound.carries = Some(false);
                if !self.receives() {
                    self.shut_down(None, io);
                }
            }
            ToEdge::Bound {
                result: Ok(binding), ..
            } => self.inbound.bound(*binding, io),
            ToEdge::Bound { result: Err(_), .. } => self.session_ended(StreamError::resource_constraint(), io),
            ToEdge::Close { error, .. } => self.session_ended(error, io),
            ToEdge::Detached { .. } => self.inbound.ended(),
            _ => {}
        }
    }

    /// The shard has accepted the frames up to this one.
    pub fn accepted(&mut self, up_to: u64) {
        self.inbound.accepted(up_to);
    }

    /// The shard has a new leader: what this stream holds of it.
    pub fn attach(&mut self) -> Attach {
        self.outbound.forget_numbers();
        self.inbound.attach()
    }

    /// The new leader has caught up.
    pub fn leading(&mut self, io: &mut Io<'_>) {
        self.report_open(io);
        self.inbound.resubmit(io);
    }

    /// The operating system has all bytes that the socket has taken.
    pub fn written(&mut self, io: &mut Io<'_>) {
        self.outbound.written(io.taken);
        self.report_acknowledged(io);
    }

    /// To be called after a run of inputs: does what they have made due.
    pub fn flush(&mut self, io: &mut Io<'_>) {
        self.report_acknowledged(io);
        if self.phase == Phase::Open {
            self.inbound.answer_request(io);
            self.outbound.request_acknowledgement(io);
        }
        self.continue_closing(io);
    }

    /// The negotiation is over.
    pub(super) fn establish(&mut self, io: &mut Io<'_>) {
        (self.phase, self.established, self.active) = (Phase::Open, true, io.elapsed);
        self.outbound.carries = self.purpose.as_ref().map(|_| true);
        self.report_open(io);
    }

    /// Whether the peer may send stanzas on this stream.
    pub(super) fn receives(&self) -> bool {
        self.purpose.is_none() || self.bidirectional
    }

    /// RFC 6120 §8.1.1.2, §8.1.2.2: both addresses are there, and their domains are an authenticated pair.
    pub(super) fn receive(
        &mut self,
        mut stanza: Stanza,
        refusal: Option<StanzaError>,
        io: &mut Io<'_>,
    ) -> Result<(), StreamError> {
        // RFC 6120 §4.4 wants late stanzas processed. On a managed stream they cannot be acknowledged, and would come
        // twice.
        if self.is_ending() && (self.failure.is_some() || self.inbound.is_managed()) {
            return Ok(());
        }
        let first = self.pairs.first().filter(|_| self.receives());
        let (first, _) = first.ok_or_else(StreamError::not_authorized)?;
        let from = stanza.from.as_ref().ok_or_else(StreamError::improper_addressing)?;
        let pairs = self.pairs.iter().map(|(pair, _)| pair);
        let mut of_sender = pairs.filter(|pair| pair.remote.as_str() == from.domain()).peekable();
        let pair = *of_sender.peek().ok_or_else(StreamError::invalid_from)?;
        match &stanza.to {
            Some(to) if of_sender.any(|pair| pair.local.as_str() == to.domain()) => {}
            Some(_) => return Err(StreamError::host_unknown()),
            // Servers differ in what they take for an address; one user's mistake must not end the stream of all.
            None if refusal.is_some() => stanza.to = Some((&pair.local).into()),
            None => return Err(StreamError::improper_addressing()),
        }
        if stanza.lang.is_none() {
            stanza.lang.clone_from(&self.lang);
        }
        let stanza = without_forged_by(
            pair.remote.as_str(),
            stanza,
            &self.settings.domains,
            &self.settings.added_domains,
        );
        self.inbound.push(&first.remote, stanza, refusal, io);
        self.active = io.elapsed;
        if self.outbound.carries.is_none() {
            self.offer_to_carry(io);
        }
        Ok(())
    }

    /// XEP-0198 without resumption: the queue keeps what is unacknowledged.
    pub(super) fn stream_management(&mut self, element: &Element, io: &mut Io<'_>) -> Result<(), StreamError> {
        let nonza = Nonza::parse(element).and_then(Result::ok);
        match nonza.ok_or_else(StreamError::invalid_xml)? {
            Nonza::Ack(ack) => self.outbound.acknowledged(ack.h)?,
            Nonza::Request => self.inbound.acknowledgement_requested(),
            _ if self.is_ending() => {}
            Nonza::Enable(_) if self.established && !self.inbound.is_managed() => {
                let enabled = Enabled {
                    id: None,
                    resume: false,
                    max_seconds: None,
                    location: None,
                };
                Nonza::Enabled(enabled).write(io.bytes);
                self.start_counting();
                self.offer_to_carry(io);
            }
            Nonza::Enable(_) => Nonza::Failed(Condition::UnexpectedRequest.into()).write(io.bytes),
            Nonza::Resume(_) => Nonza::Failed(Condition::FeatureNotImplemented.into()).write(io.bytes),
            Nonza::Enabled(_) if self.phase == Phase::Enabling => {
                self.start_counting();
                self.establish(io);
            }
            Nonza::Failed(_) if self.phase == Phase::Enabling => self.establish(io),
            Nonza::Enabled(_) | Nonza::Failed(_) | Nonza::Resumed(_) => {
                return Err(StreamError::unsupported_stanza_type());
            }
        }
        Ok(())
    }

    fn start_counting(&mut self) {
        self.inbound.start_counting();
        self.outbound.start_counting();
    }

    /// A responder sends on a bidirectional stream once it knows whether the peer acknowledges: at `<enable/>` or the
    /// first stanza.
    fn offer_to_carry(&mut self, io: &mut Io<'_>) {
        self.outbound.carries.get_or_insert(self.bidirectional);
        self.report_open(io);
    }

    fn session_ended(&mut self, error: StreamError, io: &mut Io<'_>) {
        self.inbound.ended();
        self.fail(error, io);
    }

    fn report_open(&self, io: &mut Io<'_>) {
        let Some((_, identity)) = self.pairs.first().filter(|_| !self.is_ending()) else {
            return;
        };
        let info = StreamInfo {
            address: self.address,
            proof: identity.proof,
            sends: self.outbound.carries == Some(true),
            receives: self.receives(),
            tls: self.tls,
            managed: self.inbound.is_managed(),
        };
        self.report(StreamEvent::Open(info), io);
    }

    pub(super) fn report_acknowledged(&mut self, io: &mut Io<'_>) {
        if let Some(seq) = self.outbound.release() {
            self.report(StreamEvent::Acknowledged(seq), io);
        }
    }

    pub(super) fn report(&self, event: StreamEvent, io: &mut Io<'_>) {
        if let Some((pair, _)) = self.pairs.first().filter(|_| self.established) {
            let report = Box::new(Report {
                pair: pair.clone(),
                event,
            });
            io.out.push(Output::Shard(ToShard::Federation {
                conn: self.conn,
                report,
            }));
        }
    }
}
