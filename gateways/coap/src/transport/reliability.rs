//! The message layer over datagrams (RFC 7252 §4): acknowledgement, retransmission and deduplication, without I/O.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use coap_lite::{
    MessageClass,
    MessageType::{self, Acknowledgement, Confirmable, NonConfirmable, Reset},
    Packet,
};
use tokio::sync::oneshot;

use crate::{
    link::{Intake, Outbound},
    message::{PacketExt, packet},
    random,
};

// The transmission parameters of §4.8.
const ACK_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_RETRANSMIT: u32 = 4;
pub(crate) const MAX_TRANSMIT_WAIT: Duration = Duration::from_secs(93);
pub(crate) const EXCHANGE_LIFETIME: Duration = Duration::from_secs(247);

/// A response that takes longer is sent separately, after an empty acknowledgement (§5.2.2).
const PIGGYBACK_TIMEOUT: Duration = Duration::from_secs(1);
/// Messages that are remembered to detect duplicates. One more evicts the oldest that is answered.
const RECEIVED_MAX: usize = 256;
/// With this many confirmable messages waiting, the client's requests are not admitted.
const BACKLOG_MAX: usize = 1024;

pub(super) struct Reliability {
    next_id: u16,
    received: VecDeque<Received>,
    /// Only the first is in flight (NSTART = 1, §4.7).
    unconfirmed: VecDeque<Unconfirmed>,
    /// Datagrams for the caller to send.
    pub(super) output: Vec<Vec<u8>>,
}

struct Received {
    id: u16,
    /// Tells a duplicate from a message of a restarted client that reuses the ID.
    token: Vec<u8>,
    at: Instant,
    confirmable: bool,
    awaits_response: bool,
    acknowledgement: Option<Vec<u8>>,
}

struct Unconfirmed {
    packet: Packet,
    confirmed: Option<oneshot::Sender<()>>,
    transmissions: u32,
    timeout: Duration,
    due: Instant,
}

impl Reliability {
    pub(super) fn new() -> Self {
        Self {
            next_id: u16::from_be_bytes(random()),
            received: VecDeque::new(),
            unconfirmed: VecDeque::new(),
            output: Vec::new(),
        }
    }

    /// Reads a datagram. A new request or response in it goes to `deliver`.
    pub(super) fn receive(&mut self, datagram: &[u8], now: Instant, deliver: impl FnOnce(Packet) -> Intake) {
        // §3: other versions are ignored.
        let &[first @ 0x40..0x80, _, high, low, ..] = datagram else {
            return;
        };
        let id = u16::from_be_bytes([high, low]);
        match Packet::from_bytes(datagram) {
            Ok(packet) if matches!(packet.header.get_type(), Acknowledgement | Reset) => self.settle(packet, deliver),
            Ok(packet) if is_request_or_response(&packet, datagram.len()) => self.admit(packet, now, deliver),
            // §4.2, §4.3: a confirmable message that is malformed or empty (a ping) is rejected.
            _ if first < 0x50 => self.output.push(empty(Reset, id)),
            _ => {}
        }
    }

    pub(super) fn send(&mut self, outbound: Outbound, now: Instant) {
        match outbound {
            Outbound::Confirmable(packet, confirmed) => self.enqueue(packet, Some(confirmed), now),
            Outbound::Response(id, response) => self.respond(id, response, now),
        }
    }

    /// Does what is due, and returns when to call again. To be called after every other method.
    pub(super) fn poll(&mut self, now: Instant) -> Option<Instant> {
        self.received.retain(|received| now < received.at + EXCHANGE_LIFETIME);
        if self.received.is_empty() {
            self.received.shrink_to_fit();
        }
        for received in &mut self.received {
            if received.deadline() <= now {
                self.output.push(received.acknowledge(None));
            }
        }
        self.transmit(now);
        let retransmission = self.unconfirmed.front().map(|first| first.due);
        self.received.iter().map(Received::deadline).chain(retransmission).min()
    }

    fn admit(&mut self, packet: Packet, now: Instant, deliver: impl FnOnce(Packet) -> Intake) {
        let (id, token) = (packet.header.message_id, packet.get_token().to_vec());
        if let Some(original) = self
            .received
            .iter()
            .find(|known| known.id == id && known.token == token)
        {
            return self.output.extend(original.acknowledgement.clone());
        }
        if self.unconfirmed.len() >= BACKLOG_MAX {
            return;
        }
        let mut received = Received {
            id,
            token,
            at: now,
            confirmable: packet.header.get_type() == Confirmable,
            awaits_response: packet.class() == 0,
            acknowledgement: None,
        };
        match deliver(packet) {
            Intake::Accepted => {}
            Intake::Busy => return,
            Intake::Unexpected => return self.output.push(empty(Reset, id)),
        }
        if received.confirmable && !received.awaits_response {
            self.output.push(received.acknowledge(None));
        }
        if self.received.len() >= RECEIVED_MAX {
            let answered = self.received.iter().position(|known| !known.awaits_response);
            self.received.remove(answered.unwrap_or(0));
        }
        self.received.push_back(received);
    }

    fn settle(&mut self, answer: Packet, deliver: impl FnOnce(Packet) -> Intake) {
        let id = answer.header.message_id;
        let Some(sent) = self
            .unconfirmed
            .pop_front_if(|sent| sent.packet.header.message_id == id)
        else {
            return;
        };
        if answer.header.get_type() == Reset && sent.packet.header.code != MessageClass::Empty {
            return;
        }
        if answer.class() != 0 {
            deliver(answer);
        }
        if let Some(confirmed) = sent.confirmed {
            let _ = confirmed.send(());
        }
    }

    fn respond(&mut self, id: u16, response: Option<Packet>, now: Instant) {
        let Some(request) = self
            .received
            .iter_mut()
            .find(|known| known.id == id && known.awaits_response)
        else {
            return;
        };
        request.awaits_response = false;
        match response {
            _ if request.awaits_acknowledgement() => self.output.push(request.acknowledge(response)),
            Some(response) if request.confirmable => self.enqueue(response, None, now),
            Some(response) => {
                let id = self.new_id();
                self.output.push(stamp(response, NonConfirmable, id).encode());
            }
            None => {}
        }
    }

    fn enqueue(&mut self, packet: Packet, confirmed: Option<oneshot::Sender<()>>, now: Instant) {
        let packet = stamp(packet, Confirmable, self.new_id());
        let [jitter] = random();
        let timeout = ACK_TIMEOUT + ACK_TIMEOUT / 2 * u32::from(jitter) / 255;
        self.unconfirmed.push_back(Unconfirmed {
            packet,
            confirmed,
            transmissions: 0,
            timeout,
            due: now,
        });
    }

    fn transmit(&mut self, now: Instant) {
        self.unconfirmed
            .retain(|message| !message.confirmed.as_ref().is_some_and(oneshot::Sender::is_closed));
        let Some(first) = self.unconfirmed.front_mut().filter(|first| first.due <= now) else {
            return;
        };
        if first.transmissions > MAX_RETRANSMIT {
            // The client is gone, so the messages behind this one fail with it.
            return self.unconfirmed.clear();
        }
        self.output.push(first.packet.encode());
        first.due = now + first.timeout * (1 << first.transmissions);
        first.transmissions += 1;
    }

    fn new_id(&mut self) -> u16 {
        self.next_id = self.next_id.wrapping_add(1);
        self.next_id
    }
}

impl Received {
    fn awaits_acknowledgement(&self) -> bool {
        self.confirmable && self.acknowledgement.is_none()
    }

    fn deadline(&self) -> Instant {
        self.at
            + if self.awaits_acknowledgement() {
                PIGGYBACK_TIMEOUT
            } else {
                EXCHANGE_LIFETIME
            }
    }

    fn acknowledge(&mut self, response: Option<Packet>) -> Vec<u8> {
        let packet = response.unwrap_or_else(|| packet(MessageClass::Empty));
        self.acknowledgement
            .insert(stamp(packet, Acknowledgement, self.id).encode())
            .clone()
    }
}

fn is_request_or_response(packet: &Packet, length: usize) -> bool {
    // coap-lite accepts a payload marker without a payload, which §3 calls a format error.
    let stray_marker = packet.payload.is_empty() && packet.encode().len() != length;
    matches!(packet.class(), 0 | 2..=5) && packet.header.code != MessageClass::Empty && !stray_marker
}

fn stamp(mut packet: Packet, kind: MessageType, id: u16) -> Packet {
    packet.header.set_type(kind);
    packet.header.message_id = id;
    packet
}

fn empty(kind: MessageType, id: u16) -> Vec<u8> {
    stamp(packet(MessageClass::Empty), kind, id).encode()
}

#[cfg(test)]
mod tests {
    use coap_lite::ResponseType;
    use proptest::{collection::vec, prelude::*};
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;
    use crate::{message::response, request::Request};

    const GET: [u8; 4] = [0x40, 0x01, 0, 7];

    fn content() -> Outbound {
        Outbound::Response(7, Some(response(ResponseType::Content)))
    }

    fn notify(layer: &mut Reliability, now: Instant) -> oneshot::Receiver<()> {
        let (sender, confirmed) = oneshot::channel();
        layer.send(Outbound::Confirmable(response(ResponseType::Content), sender), now);
        layer.poll(now);
        confirmed
    }

    #[test]
    fn a_duplicate_gets_the_same_response_and_is_not_delivered() {
        let (mut layer, now) = (Reliability::new(), Instant::now());
        layer.receive(&GET, now, |_| Intake::Accepted);
        layer.receive(&GET, now, |_| unreachable!());
        layer.send(content(), now);
        layer.receive(&GET, now, |_| unreachable!());
        assert_eq!(layer.output, [[0x60, 0x45, 0, 7]; 2]);
        assert_eq!(layer.poll(now + EXCHANGE_LIFETIME), None);
    }

    #[test]
    fn a_slow_response_is_separate_and_confirmable() {
        let (mut layer, now) = (Reliability::new(), Instant::now());
        layer.receive(&GET, now, |_| Intake::Accepted);
        let later = layer.poll(now).unwrap();
        layer.poll(later);
        layer.send(content(), later);
        layer.poll(later);
        assert_eq!(layer.output[0], [0x60, 0, 0, 7]);
        assert_eq!(layer.output[1][..2], [0x40, 0x45]);
    }

    #[test]
    fn a_silent_client_gets_five_transmissions_with_backoff() {
        let (mut layer, start) = (Reliability::new(), Instant::now());
        let mut confirmed = notify(&mut layer, start);
        let end = std::iter::successors(Some(start), |now| layer.poll(*now))
            .last()
            .unwrap();
        assert_eq!(layer.output.len(), 5);
        assert!((ACK_TIMEOUT * 31..=MAX_TRANSMIT_WAIT).contains(&(end - start)));
        assert_eq!(confirmed.try_recv(), Err(TryRecvError::Closed));
    }

    #[test]
    fn one_message_is_in_flight_until_it_is_acknowledged_or_reset() {
        let (mut layer, now) = (Reliability::new(), Instant::now());
        let (mut first, mut second) = (notify(&mut layer, now), notify(&mut layer, now));
        for kind in [0x60, 0x70] {
            assert_eq!(layer.output.len(), 1);
            let sent = layer.output.remove(0);
            layer.receive(&[kind, 0, sent[2], sent[3]], now, |_| unreachable!());
            layer.poll(now);
        }
        assert_eq!(
            (first.try_recv(), second.try_recv()),
            (Ok(()), Err(TryRecvError::Closed))
        );
    }

    proptest! {
        #[test]
        fn no_datagram_causes_a_panic(first in 0x40..0x80u8, code in 0..8u8, rest in vec(any::<u8>(), 0..24)) {
            Reliability::new().receive(&[&[first, code], &*rest].concat(), Instant::now(), |packet| {
                Request::parse(packet).map_or(Intake::Unexpected, |_| Intake::Accepted)
            });
        }
    }
}
