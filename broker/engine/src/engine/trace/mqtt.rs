//! Steps of MQTT clients in a trace. They name packets, topics and sizes, never payloads.

use super::{Counter, Trace, words};
use crate::engine::Engine;
use crate::link::mqtt::{Action, Delivery, Filters, Message, Notice, Request};
use crate::link::streams::Handed;
use crate::link::{Conn, Durable, EdgeId, ToPeer};
use crate::quotas::Quota;
use heronry_mqtt::Reason;
use heronry_rows::Timestamp;

/// Connections of one trace. Full: packets to further clients of the account are not traced.
pub(super) const CLIENTS_MAX: usize = 16_384;

/// Filters of one packet that a step names.
const FILTERS_MAX: usize = 8;

impl Engine {
    /// A step of a client's message that is neither an input nor an output of the shard.
    pub fn trace_client(&mut self, step: &str, client: &str, message: Option<&Message>, now: Timestamp) {
        for trace in self.traces.iter_mut().filter(|trace| trace.is_about(client)) {
            if let Some(message) = message {
                trace.record(step.to_owned(), publish(message, ("client", client)), now);
            }
        }
    }
}

impl Trace {
    pub(super) fn client_requests(&mut self, (edge, conn): (EdgeId, Conn), request: &Request, now: Timestamp) {
        let client = request.client.as_str();
        let Some(action) = request.action.as_ref().filter(|_| self.is_about(client)) else {
            return;
        };
        let is_known = self.clients.contains_key(&(edge, conn));
        if self.clients.len() < CLIENTS_MAX {
            self.clients.entry((edge, conn)).or_insert_with(|| client.into());
        }
        let from = ("from", client);
        let header = match action {
            // An edge sends it again to confirm a take-over.
            Action::Connect(connect) if !is_known => {
                let clean_start = ("clean_start", &*connect.clean_start.to_string());
                let will = connect.will.as_ref().map(|will| ("will", will.topic.as_str()));
                words(
                    "connect",
                    &[from, clean_start].into_iter().chain(will).collect::<Vec<_>>(),
                )
            }
            Action::Publish(packet) => publish(&packet.message, from),
            Action::Release(id) => words("pubrel", &[("id", &id.to_string()), from]),
            Action::Renew(_) => words("auth", &[from]),
            Action::Subscribe(filters) => with_filters("subscribe", filters, from),
            Action::Unsubscribe(filters) => with_filters("unsubscribe", filters, from),
            Action::Disconnect(disconnect) => {
                words("disconnect", &[("normal", &disconnect.discard_will.to_string()), from])
            }
            Action::Acknowledged(complete) => {
                for seq in &complete.seqs {
                    self.answered(Counter::Released(edge, conn), *seq, "confirmed".to_owned(), now);
                }
                return;
            }
            Action::Settled(settled) => {
                for receipt in &settled.receipts {
                    let step = format!("record {} answered", receipt.id());
                    let reason = code(receipt.reason.unwrap_or_default() as u8);
                    self.record(step, words("puback", &[("reason", &reason), from]), now);
                }
                return;
            }
            _ => return,
        };
        if request.frame != 0 {
            self.awaits(Counter::Accepted(edge, conn), request.frame, header.clone());
        }
        self.evaluates(format!("received from edge {}", edge.node), header, now);
    }

    pub(super) fn client_receives(&mut self, at: (EdgeId, Conn), notice: &Notice, now: Timestamp) {
        let Some(client) = self.clients.get(&at) else { return };
        let to = ("to", &**client);
        match notice {
            Notice::Connected(connected) => {
                let header = words(
                    "connack",
                    &[("session_present", &connected.session_present.to_string()), to],
                );
                self.record("connected".to_owned(), header, now);
            }
            Notice::Closed(reason) => {
                let header = words("disconnect", &[to]);
                self.record(format!("closed ({})", code(*reason as u8)), header, now);
                self.clients.remove(&at);
            }
            Notice::Done(done) => {
                let step = match done.reasons.iter().find(|code| Reason(**code).is_error()) {
                    Some(reason) => format!("refused ({})", code(*reason)),
                    None => "accepted".to_owned(),
                };
                self.answered(Counter::Accepted(at.0, at.1), done.frame, step, now);
            }
            Notice::Deliver(delivery) => self.client_gets(at, delivery, now),
            Notice::Records(batch) => {
                let client = client.clone();
                for Handed { record, .. } in &batch.records {
                    let step = format!("record {} delivered to edge {}", record.id(), at.0.node);
                    self.record(step, publish(&record.message, ("to", &*client)), now);
                }
            }
            _ => {}
        }
    }

    pub(super) fn client_gets(&mut self, (edge, conn): (EdgeId, Conn), delivery: &Delivery, now: Timestamp) {
        let Some((client, message)) = self.clients.get(&(edge, conn)).zip(delivery.message.as_ref()) else {
            return;
        };
        let header = publish(message, ("to", client));
        if delivery.seq != 0 {
            self.awaits(Counter::Released(edge, conn), delivery.seq, header.clone());
        }
        self.record(format!("delivered to edge {}", edge.node), header, now);
    }

    /// The header of a message between shards, if its publisher or its topic is traced.
    pub(super) fn publish_in(&self, message: &ToPeer) -> Option<String> {
        let (publisher, topic, message) = match message {
            ToPeer::Mqtt(message) => message.carried()?,
            ToPeer::Durable {
                effect: Durable::Mqtt(effect),
                ..
            } => effect.carried()?,
            _ => return None,
        };
        (self.is_about(publisher) || self.is_about(topic)).then(|| publish(message, ("from", publisher)))
    }

    /// Records the step of the packet with exactly this number: MQTT acknowledgements are not cumulative.
    fn answered(&mut self, counter: Counter, number: u64, step: String, now: Timestamp) {
        let found = self
            .awaited
            .iter()
            .position(|(of, awaited, _)| (*of, *awaited) == (counter, number));
        if let Some((.., header)) = found.and_then(|at| self.awaited.remove(at)) {
            self.record(step, header, now);
        }
    }
}

/// A reason code as its client gets it, with the quota behind it.
fn code(reason: u8) -> String {
    match Quota::of_reason(Reason(reason)) {
        Some(quota) => format!("{:#04x}, {}", Reason::QUOTA_EXCEEDED.0, quota.refusal().name()),
        None if Reason(reason) == crate::link::mqtt::LABEL_DENIED => {
            format!("{:#04x}, label", Reason::NOT_AUTHORIZED.0)
        }
        None => format!("{reason:#04x}"),
    }
}

/// `publish topic=plant/7 qos=1 retain=false bytes=3 from=…`.
fn publish(message: &Message, party: (&str, &str)) -> String {
    let attributes = [
        ("topic", message.topic.as_str()),
        ("qos", &message.qos.to_string()),
        ("retain", &message.retain.to_string()),
        ("bytes", &message.payload.len().to_string()),
        party,
    ];
    words("publish", &attributes)
}

fn with_filters(kind: &str, filters: &Filters, party: (&str, &str)) -> String {
    let filters = filters.filters.iter().take(FILTERS_MAX);
    let attributes: Vec<_> = filters
        .map(|one| ("filter", one.filter.as_str()))
        .chain([party])
        .collect();
    words(kind, &attributes)
}
