//! Routes of an owner: each message of a thing or of the service goes to the calls that wait for it.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use heronry_xmpp::{
    jid::BareJid,
    stanza::Stanza,
    xep::iot::{Generation, Interface, NS_HERONRY, sensor_data},
    xml::Element,
};
use tokio::sync::mpsc;

use super::REPORT;
use crate::{Event, Events, RequestError, Resumption};

/// What a call waits for. An address is that of the sender, which the server vouches for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Topic {
    /// Sensor data of the read or subscription with this id.
    Data(BareJid, String),
    /// Outcomes of control that has waited at a twin.
    Outcomes(BareJid),
    /// Reports on the published order with this id.
    Reports(String),
    /// Questions of the service.
    Questions(BareJid),
}

type Senders = HashMap<Topic, Vec<mpsc::Sender<(BareJid, Element)>>>;

#[derive(Clone, Debug, Default)]
pub(super) struct Routes(Arc<Mutex<Senders>>);

/// The payloads of one topic, with their senders.
#[derive(Debug)]
pub(super) struct Route {
    routes: Routes,
    topic: Topic,
    payloads: mpsc::Receiver<(BareJid, Element)>,
}

impl Routes {
    /// A route on which `capacity` payloads may wait. Full: it ends, so that no gap goes unnoticed; but questions,
    /// which the service keeps, are dropped.
    pub(super) fn open(&self, topic: Topic, capacity: usize) -> Route {
        let (sender, payloads) = mpsc::channel(capacity.max(1));
        self.senders().entry(topic.clone()).or_default().push(sender);
        Route {
            routes: self.clone(),
            topic,
            payloads,
        }
    }

    /// Distributes the messages of a session until it is over.
    pub(super) async fn distribute(self, mut events: Events) {
        while let Some(event) = events.next().await {
            match event {
                Event::Message(message) => self.receive(&message),
                // Sensor data is sent to the former session.
                Event::Reconnected(Resumption::NewSession { .. }) => {
                    self.senders().retain(|topic, _| !matches!(topic, Topic::Data(..)));
                }
                Event::ReconnectFailed(_) => break,
                _ => {}
            }
        }
        self.senders().clear();
    }

    pub(super) fn receive(&self, message: &Stanza) {
        if let (false, Some(from), Ok(root)) = (message.kind.is_error(), &message.from, message.root_element()) {
            root.children()
                .for_each(|payload| self.deliver(&from.to_bare(), payload));
        }
    }

    fn deliver(&self, from: &BareJid, payload: &Element) {
        let topic = match Generation::of(payload.ns()) {
            Some((_, Interface::SensorData)) => {
                Topic::Data(from.clone(), sensor_data::id_of(payload).unwrap_or_default().to_owned())
            }
            Some((_, Interface::Rules)) => Topic::Questions(from.clone()),
            _ if payload.is("outcome", NS_HERONRY) => Topic::Outcomes(from.clone()),
            _ if payload.is(REPORT, NS_HERONRY) => Topic::Reports(payload.attr("id").unwrap_or_default().to_owned()),
            _ => return,
        };
        if let Some(senders) = self.senders().get_mut(&topic) {
            senders.retain(|sender| {
                sender.try_send((from.clone(), payload.clone())).is_ok() || matches!(topic, Topic::Questions(_))
            });
        }
    }

    fn senders(&self) -> MutexGuard<'_, Senders> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Route {
    /// Cancel safe.
    pub(super) async fn next(&mut self) -> Result<(BareJid, Element), RequestError> {
        self.payloads.recv().await.ok_or(RequestError::Disconnected)
    }
}

impl Drop for Route {
    fn drop(&mut self) {
        self.payloads.close();
        let mut senders = self.routes.senders();
        let mut others = senders.remove(&self.topic).unwrap_or_default();
        others.retain(|sender| !sender.is_closed());
        if !others.is_empty() {
            senders.insert(self.topic.clone(), others);
        }
    }
}
