//! A device's side of XMPP: pubsub (XEP-0060) or chat messages, with stream management (XEP-0198) where it needs that.

use std::{fmt::Write as _, io, time::Duration};

use heronry_client::{
    ClientKeys, Options, Password, Secret, Server,
    connection::{OpenSession, Transport},
    jid::{BareJid, FullJid},
    xml::{Element, Frame, Framer, Limits, StreamPrefixes, escape_attr, escape_text},
};
use heronry_mqtt::QoS;
use memchr::memmem;

use super::{
    device::{Device, Message},
    life::Session,
    payload::PAYLOAD_BYTES_MAX,
    plan::Target,
    route::{Cause, Setback},
};
use crate::{
    pubsub::{Service, is_error},
    traffic::attribute_number,
};

const CLIENT: &str = "jabber:client";
const CONDITIONS: &str = "urn:ietf:params:xml:ns:xmpp-stanzas";
/// The element whose text Heronry gives to MQTT subscribers. To other servers it is a payload like any other.
const PAYLOAD: &str = "urn:heronry:payload:0";

#[derive(Debug, Default)]
pub(super) struct Xmpp {
    framer: Framer,
    /// The session's address and its name for resumption.
    resumable: Option<(FullJid, Box<str>)>,
    /// Stanzas sent and received in the session.
    sent: u32,
    handled: u32,
    /// The keys of its password, if it is going to log in again.
    keys: Option<Box<ClientKeys>>,
}

impl Session for Xmpp {
    async fn connect(&mut self, device: &mut Device) -> Result<Transport, Setback> {
        let plan = device.plan();
        let password = plan.fill(plan.password.as_ref(), device.index).unwrap_or_default();
        let options = self.options(device, &password)?;
        let needs_counting = is_chat(device) && device.qos() == QoS::AtLeastOnce;
        let options = options.stream_management(plan.is_persistent || needs_counting);
        let earlier = self.resumable.clone().filter(|_| plan.is_persistent);
        let opened = OpenSession::resume_or_open(&options, earlier, self.handled).await?;
        let (mut session, handled) = (opened.session, opened.handled);
        if session.resumable.is_none() && (plan.is_persistent || needs_counting) {
            return Err(Setback::new(
                Cause::Refused,
                "the server offers no stream management with resumption (XEP-0198)",
            ));
        }
        if plan.churn_us > 0 || plan.storm_us.is_some() {
            self.keys = session.keys.clone().map(Box::new);
        }
        device
            .route()
            .keys
            .replace(session.keys.take().map(|keys| (password, keys)));
        self.resumable = session.resumable.take().map(|id| (session.jid.clone(), id));
        self.framer = session.framer;
        match handled {
            Some(handled) => self.go_on(device, handled),
            None => self.begin(device),
        }
        match device.log_in(handled.is_some()) {
            // XEP-0060 has no subscription to a node that does not exist, and publishers start later.
            Some(node) => self.request(device, "create", &Service::creation_with(&node, Vec::new())),
            None => device.become_ready(),
        }
        for stanza in &opened.early {
            self.follow_stanza(device, stanza)?;
        }
        self.receive(device, &session.unread)?;
        Ok(session.transport)
    }

    fn receive(&mut self, device: &mut Device, mut bytes: &[u8]) -> Result<(), Setback> {
        loop {
            match self.framer.next(&mut bytes, &limits()) {
                Ok(Some(Frame::Element(element))) => self.follow(device, &element)?,
                Ok(Some(Frame::Open(_))) => {}
                Ok(Some(Frame::Close)) => return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
                Ok(None) => return Ok(()),
                Err(error) => {
                    return Err(Setback::new(
                        Cause::Broken,
                        format!("the server's answer is not XMPP: {error}"),
                    ));
                }
            }
        }
    }

    fn publish(&mut self, device: &mut Device, message: &mut Message) -> usize {
        let Some(publish) = &device.plan().publish else {
            return 0;
        };
        let payload = publish.payload.text(&device.values(message));
        let id = u64::from(message.thing) << 32 | u64::from(message.sequence);
        let (target, mut stanza) = (device.target(message.thing), String::new());
        // Writing to a string does not fail.
        if is_chat(device) {
            let _ = write!(stanza, "<message type='chat' id='p{id}' to='");
            escape_attr(&target, &mut stanza);
            stanza.push_str("'><body>");
            escape_text(&payload, &mut stanza);
            stanza.push_str("</body></message>");
            if publish.qos == QoS::AtLeastOnce {
                stanza.push_str("<r xmlns='urn:xmpp:sm:3'/>");
            }
        } else {
            let _ = write!(stanza, "<iq type='set' id='p{id}' to='");
            escape_attr(&device.route().service.address, &mut stanza);
            stanza.push_str("'><pubsub xmlns='http://jabber.org/protocol/pubsub'><publish node='");
            escape_attr(&target, &mut stanza);
            let _ = write!(stanza, "'><item><payload xmlns='{PAYLOAD}'>");
            escape_text(&payload, &mut stanza);
            stanza.push_str("</payload></item></publish></pubsub></iq>");
        }
        device.out.extend_from_slice(stanza.as_bytes());
        self.sent += 1;
        message.id = self.sent;
        payload.len()
    }

    /// RFC 6120 §4.6.1.
    fn ping(&mut self, device: &mut Device) -> bool {
        device.out.push(b' ');
        false
    }

    fn leave(&mut self, device: &mut Device) {
        // Without it the server would treat the last stanzas as undelivered.
        if self.resumable.is_some() {
            self.acknowledge(device);
        }
        device.out.extend_from_slice(b"</stream:stream>");
    }
}

impl Xmpp {
    fn options(&self, device: &Device, password: &str) -> Result<Options, Setback> {
        let (plan, route) = (device.plan(), device.route());
        let unusable = |problem: String| Setback::new(Cause::Refused, problem);
        let address = plan.address(device.index);
        let account = address.split('/').next().unwrap_or_default();
        let account = BareJid::parse(account).map_err(|error| unusable(format!("{account}: {error}")))?;
        let mut secret = Secret::new(Password::new(password).map_err(|error| unusable(error.to_string()))?);
        let shared = route.keys.borrow().clone().filter(|(of, _)| of == password);
        if let Some(keys) = self.keys.as_deref().cloned().or_else(|| shared.map(|(_, keys)| keys)) {
            secret = secret.with_keys(keys);
        }
        let (remote, source) = route.ends(device.turn);
        let mut options = Options::with_secret(account, secret)
            .server(Server::Address(remote))
            .tls(route.tls.clone())
            .connect_timeout(Duration::from_micros(device.world.patience_us))
            .channel_binding(false)
            .sasl2(true)
            .tokens(false);
        if plan.needs_resource() {
            options = options.resource(plan.client_id(device.index));
        }
        if let Some(mechanism) = route.mechanism {
            options = options.mechanism(mechanism);
        }
        if let Some(source) = source {
            options = options.source(source);
        }
        Ok(options)
    }

    /// A new session knows none of the messages in flight.
    fn begin(&mut self, device: &mut Device) {
        (self.sent, self.handled) = (0, 0);
        device.in_flight.iter_mut().for_each(|message| message.id = 0);
        if device.plan().is_addressed {
            self.send(device, &Element::new("presence", CLIENT));
        }
    }

    /// A resumed session has `handled` stanzas. Their answers will come, and the others are sent again (XEP-0198 §5).
    fn go_on(&mut self, device: &mut Device, handled: u32) {
        self.sent = handled;
        device.written = device
            .in_flight
            .iter()
            .take_while(|it| (1..=handled).contains(&it.id))
            .count();
        confirm(device, handled);
        // Before anything is read: an answer may overtake the count, and its request is owed all the same.
        while self.resend(device) {}
    }

    fn follow(&mut self, device: &mut Device, element: &[u8]) -> Result<(), Setback> {
        if element.starts_with(b"<r ") {
            self.acknowledge(device);
        } else if element.starts_with(b"<a ") {
            confirm(device, attribute_number(element, b" h=", b"").unwrap_or(0) as u32);
        } else if element.starts_with(b"<stream:error") {
            let (condition, words) = explain(&parse(element)?);
            let cause = if condition == "policy-violation" {
                Cause::Broken
            } else {
                Cause::Busy(None)
            };
            return Err(Setback::new(cause, format!("the server ends the stream: {words}")));
        } else {
            self.handled = self.handled.wrapping_add(1);
            return self.follow_stanza(device, element);
        }
        Ok(())
    }

    /// Only stanzas that are not results of publishes or deliveries are parsed.
    fn follow_stanza(&mut self, device: &mut Device, stanza: &[u8]) -> Result<(), Setback> {
        let published = attribute_number(stanza, b" id=", b"p").map(|id| ((id >> 32) as u32, id as u32));
        let is_iq = stanza.starts_with(b"<iq");
        match published {
            Some((thing, sequence)) if is_error(stanza) => {
                let what = format!("a message to {}", device.target(thing));
                device.refused(thing, sequence, &refusal(&what, &parse(stanza)?));
            }
            Some((thing, sequence)) if is_iq && memmem::find(stanza, b"result").is_some() => {
                if let Some(position) = device.position(thing, sequence) {
                    device.acknowledged(position);
                }
            }
            _ if is_iq => return self.follow_iq(device, &parse(stanza)?),
            _ => device.delivered(stanza),
        }
        Ok(())
    }

    fn follow_iq(&mut self, device: &mut Device, iq: &Element) -> Result<(), Setback> {
        let node = device.plan().filter(device.index).unwrap_or_default();
        match (iq.attr("type"), iq.attr("id").unwrap_or_default()) {
            (Some("get" | "set"), _) => self.send(device, &answer(iq)),
            (Some("error"), "create") if refusal("", iq).cause != Cause::Refused => {
                return Err(refusal(&format!("the node {node}"), iq));
            }
            // The node may exist already. If it does not, the answer to the subscription says so.
            (_, "create") => {
                let subscription = Service::subscription(&node, &device.plan().address(device.index));
                self.request(device, "subscribe", &subscription);
            }
            (Some("error"), "subscribe") => return Err(refusal(&format!("the subscription to {node}"), iq)),
            (_, "subscribe") => device.become_ready(),
            _ => {}
        }
        Ok(())
    }

    fn request(&mut self, device: &mut Device, id: &str, pubsub: &Element) {
        let iq = Element::new("iq", CLIENT).with_attr("type", "set").with_attr("id", id);
        let iq = iq.with_attr("to", device.route().service.address.as_str());
        self.send(device, &iq.with_child(pubsub.clone()));
    }

    fn send(&mut self, device: &mut Device, stanza: &Element) {
        stanza.write(&mut device.out, CLIENT);
        self.sent += 1;
    }

    fn acknowledge(&self, device: &mut Device) {
        let answer = format!("<a xmlns='urn:xmpp:sm:3' h='{}'/>", self.handled);
        device.out.extend_from_slice(answer.as_bytes());
    }
}

/// The server has handled so many stanzas. That is all the acknowledgement that a chat message gets.
fn confirm(device: &mut Device, handled: u32) {
    while is_chat(device)
        && device
            .in_flight
            .front()
            .is_some_and(|it| (1..=handled).contains(&it.id))
    {
        device.acknowledged(0);
    }
}

/// Every request gets an answer (RFC 6120 §8.2.3), and a ping a friendly one (XEP-0199).
fn answer(request: &Element) -> Element {
    let mut answer = Element::new("iq", CLIENT).with_attr("id", request.attr("id").unwrap_or_default());
    if let Some(from) = request.attr("from") {
        answer.set_attr("to", from);
    }
    if request.child("ping", "urn:xmpp:ping").is_some() {
        return answer.with_attr("type", "result");
    }
    let error = Element::new("error", CLIENT).with_attr("type", "cancel");
    let error = error.with_child(Element::new("service-unavailable", CONDITIONS));
    answer.with_attr("type", "error").with_child(error)
}

/// What a stanza error says, and whether that can pass (RFC 6120 §8.3).
fn refusal(what: &str, stanza: &Element) -> Setback {
    let error = stanza.child("error", CLIENT).unwrap_or(stanza);
    let (condition, words) = explain(error);
    // The recipient of a message may just be away.
    let is_away = stanza.name() == "message" && condition.ends_with("-unavailable");
    let passes = error.attr("type") == Some("wait") || condition == "resource-constraint" || is_away;
    let cause = if passes { Cause::Busy(None) } else { Cause::Refused };
    Setback::new(cause, format!("the server refuses {what}: {words}"))
}

/// The condition of a stanza error or a stream error; and the same with the error's text.
fn explain(error: &Element) -> (String, String) {
    let condition = error.children().find(|child| child.name() != "text");
    let condition = condition.map_or("no reason", Element::name).to_owned();
    let text = error.children().find(|child| child.name() == "text");
    let words = text.map_or_else(|| condition.clone(), |text| format!("{condition} ({})", text.text()));
    (condition, words)
}

fn parse(element: &[u8]) -> Result<Element, Setback> {
    let parsed = Element::parse_in(element, &limits(), &StreamPrefixes::client());
    parsed.map_err(|error| Setback::new(Cause::Broken, format!("the server's answer is not XMPP: {error}")))
}

fn limits() -> Limits {
    Limits {
        stanza_bytes_max: 2 * PAYLOAD_BYTES_MAX,
        ..Limits::after_auth()
    }
}

fn is_chat(device: &Device) -> bool {
    matches!(
        device.plan().publish.as_ref().map(|publish| &publish.target),
        Some(Target::Group(_))
    )
}
