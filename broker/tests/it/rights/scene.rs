//! The scene of a cell: its cluster, what its accounts can do, and the record of a round.

use std::fmt::Write as _;

use super::losses::Loss;
use crate::mqtt::rules::ask;
use crate::mqtt::{message, options};
use crate::world::World;
use heronry_broker::policy::{Action, Explanation, Question, RulesQuery};
use heronry_broker::testkit::conversation::{How, Stage as _};
use heronry_broker::testkit::{Device, Topology};
use heronry_mqtt::{Connect, Packet, Property, Publish, Reason};
use heronry_xmpp::jid::{BareJid, FullJid};
use heronry_xmpp::xep::security_labels::{PROPERTY, SecurityLabel};
use heronry_xmpp::xml::{CLIENT, Element, Limits, StreamPrefixes};

/// The topic that the lamp writes and Dan reads.
pub(super) const STATE: &str = "d/bob/state";

/// The topic that Dan writes and the lamp reads.
pub(super) const SET: &str = "d/bob/set";

pub(super) const SHADOW: &str = "$aws/things/bob/shadow";
pub(super) const PUBSUB: &str = "pubsub.example.org";
pub(super) const TWIN: &str = "bob@things.example.org";
pub(super) const DONE: &str = "type='result'";

/// Dan as an account of the second domain.
pub(super) const DAN_ABROAD: &str = "dan.beta";

/// The control, and the round with the loss.
pub(super) type Rounds = [Round; 2];

/// What has happened in a round.
#[derive(Debug, Default)]
pub(super) struct Round {
    /// Whether the value from before the moment of the loss has arrived, if there is one.
    pub(super) earlier_arrived: Option<bool>,
    /// The same for the value from after that moment.
    pub(super) later_arrived: Option<bool>,
    /// Whether the write was answered with success, if it has an answer.
    pub(super) is_accepted: Option<bool>,
    pub(super) is_explained_as_allowed: Option<bool>,
    /// All that Dan has got since that moment.
    pub(super) told: String,
    /// Dan is the writer, and knows the label of the message.
    pub(super) names_label: bool,
}

/// What `policy explain` is asked about a way.
#[derive(Clone, Copy)]
pub(super) enum Attempt {
    /// Dan's action at a topic.
    Topic(Action, &'static str),
    MessageToDan,
    MessageToBob,
    /// The way has neither a topic nor a recipient.
    None,
}

/// A pubsub node.
pub(super) struct Node {
    pub(super) owner: &'static str,
    pub(super) service: &'static str,
    pub(super) name: &'static str,
}

/// Three shards, in which Dan has the right that it is going to lose.
pub(super) struct Scene {
    pub(super) world: World,
    pub(super) loss: Loss,
    /// The user name of Dan, which has its domain if that is the second.
    pub(super) dan: &'static str,
    /// Bob's MQTT client.
    pub(super) lamp: usize,
    /// The node at which Dan has its right.
    pub(super) node: Option<Node>,
    /// The id of Dan's contract.
    pub(super) contract: String,
    round: Round,
    is_control: bool,
    is_past_the_moment: bool,
    /// The values of this round from before and after the moment.
    values: [Option<String>; 2],
}

impl Round {
    pub(super) fn has_all(&self) -> bool {
        self.has_any() && self.earlier_arrived != Some(false) && self.later_arrived != Some(false)
    }

    pub(super) fn has_any(&self) -> bool {
        self.earlier_arrived == Some(true) || self.later_arrived == Some(true)
    }
}

impl Scene {
    /// For a way that stays within a domain.
    pub(super) fn at_home(loss: Loss) -> Self {
        Self::with("dan", loss)
    }

    /// For a way that can cross a border, and does so if isolation closes that.
    pub(super) fn across_domains(loss: Loss) -> Self {
        Self::with(if loss == Loss::Isolation { DAN_ABROAD } else { "dan" }, loss)
    }

    fn with(dan: &'static str, loss: Loss) -> Self {
        let resources = ["admin", "ann", "bob", "cy", "fay", dan].map(aside);
        let devices = resources.into_iter().chain(["bob", dan].map(desk));
        let mut world = World::of(Topology::Apart, 1, devices.map(|it| Device::told(&it)).collect());
        let shards = [account(dan), account("bob")].map(|it| world.shard_of(&it));
        assert_ne!(shards[0], shards[1]);
        let lamp = world.client("bob/lamp");
        let mut scene = Self {
            world,
            loss,
            dan,
            lamp,
            node: None,
            contract: String::new(),
            round: Round::default(),
            is_control: true,
            is_past_the_moment: false,
            values: [None, None],
        };
        scene.give_right();
        scene
    }

    /// Runs the control and the round with the loss. `way` calls [`Self::lose`] once, and returns what has arrived.
    pub(super) fn twice(mut self, attempt: Attempt, mut way: impl FnMut(&mut Self) -> String) -> Rounds {
        if self.node.is_none() {
            self.create_topic(STATE, &[]);
        }
        [true, false].map(|is_control| {
            (self.is_control, self.is_past_the_moment) = (is_control, false);
            let arrived = way(&mut self);
            assert!(self.is_past_the_moment);
            let [earlier_arrived, later_arrived] =
                std::mem::take(&mut self.values).map(|value| Some(arrived.contains(&value?)));
            Round {
                earlier_arrived,
                later_arrived,
                is_explained_as_allowed: self.explain(attempt),
                ..std::mem::take(&mut self.round)
            }
        })
    }

    /// The moment at which Dan loses its right, unless this is the control.
    pub(super) fn lose(&mut self) {
        self.world.drain();
        if !self.is_control {
            self.take_right();
            self.world.drain();
        }
        self.is_past_the_moment = true;
        self.round.told.clear();
    }

    /// A number that has to arrive as long as Dan has its right. Each round has one before the moment, one after, or both.
    pub(super) fn value(&mut self) -> String {
        let value = format!(
            "7373{}{}7",
            u8::from(self.is_control),
            u8::from(self.is_past_the_moment)
        );
        self.values[usize::from(self.is_past_the_moment)] = Some(value.clone());
        value
    }

    /// Notes the answer to Dan's write.
    pub(super) fn note_answer(&mut self, is_success: bool) {
        (self.round.is_accepted, self.round.names_label) = (Some(is_success), true);
    }

    /// Asks as the Admin service does: the account's shard, and then those that it names.
    fn explain(&mut self, attempt: Attempt) -> Option<bool> {
        let (user, action, target) = match attempt {
            Attempt::Topic(action, topic) => (self.dan, action, topic.to_owned()),
            Attempt::MessageToDan => ("bob", Action::Message, account(self.dan).to_string()),
            Attempt::MessageToBob => (self.dan, Action::Message, account("bob").to_string()),
            Attempt::None => return None,
        };
        let is_labelled = self.loss == Loss::Clearance && !target.starts_with(SHADOW);
        let mut question = Question {
            subject: account(user).to_string(),
            action: action.into(),
            label: if is_labelled { "secret" } else { "" }.to_owned(),
            target,
            ..Question::default()
        };
        if action == Action::Message {
            let about_recipient = Question {
                subject: question.target.clone(),
                ..Question::default()
            };
            question.recipient = Some(self.explain_at_account(&about_recipient).identity);
        }
        let first = self.explain_at_account(&question);
        question.given = first.identity.clone();
        let allows = |found: &Explanation| found.permits && found.label_denial.is_empty();
        let further = first.further_slots.iter().all(|slot| {
            let shard = self.world.map().shard_of(u16::try_from(*slot).unwrap());
            allows(&self.explain_in(shard.0.into(), &question))
        });
        Some(allows(&first) && further)
    }

    fn explain_at_account(&mut self, question: &Question) -> Explanation {
        let shard = self.world.shard_of(&BareJid::parse(&question.subject).unwrap());
        self.explain_in(shard, question)
    }

    fn explain_in(&mut self, shard: usize, question: &Question) -> Explanation {
        let answer = ask(&mut self.world, shard, RulesQuery::Explain(question.clone()));
        answer.unwrap().explanation.unwrap()
    }
}

/// XMPP.
impl Scene {
    /// A resource sends a stanza, and connects first if it has to. Returns what it has heard.
    pub(super) fn send(&mut self, resource: &FullJid, xml: &str) -> String {
        self.connect(resource);
        self.world.say(resource, &element(xml));
        self.heard_by(resource)
    }

    pub(super) fn connect(&mut self, resource: &FullJid) {
        if !self.world.devices[self.world.told(resource)].is_online() {
            self.world.connect(resource, How::Managed);
        }
    }

    pub(super) fn heard_by(&mut self, resource: &FullJid) -> String {
        self.world.drain();
        let device = self.world.told(resource);
        let heard = String::from_iter(self.world.devices[device].heard().drain(..).map(|it| xml_of(&it)));
        if *resource == desk(self.dan) {
            self.round.told += &heard;
        }
        heard
    }

    pub(super) fn dan_sends(&mut self, xml: &str) -> String {
        self.send(&desk(self.dan), xml)
    }

    pub(super) fn dan_hears(&mut self) -> String {
        self.heard_by(&desk(self.dan))
    }

    /// A request that has to succeed, from a resource that takes no part in the way. Returns the result.
    #[track_caller]
    pub(super) fn order(&mut self, user: &str, request: &str) -> Element {
        let resource = aside(user);
        self.connect(&resource);
        self.world.say(&resource, &element(request));
        let mut heard = std::iter::from_fn(|| self.world.hear(&resource));
        let answer = heard.find(|it| it.attr("id") == Some("q")).expect(request);
        assert_eq!(answer.attr("type"), Some("result"), "{request}: {}", xml_of(&answer));
        if user == self.dan {
            self.world.disconnect(&resource);
        }
        answer
    }

    /// Fay creates the node of one of the lamp's topics, with further fields.
    pub(super) fn create_topic(&mut self, name: &'static str, fields: &[(&str, &str)]) {
        let (owner, service) = ("fay", PUBSUB);
        self.create(
            Node { owner, service, name },
            &[&[("heronry#topic", "1")][..], fields].concat(),
        );
    }

    /// The label that messages have if Dan is going to lose its clearance.
    pub(super) fn label(&self) -> String {
        match self.loss {
            Loss::Clearance => xml_of(&SecurityLabel::named("secret").to_element(None)),
            _ => String::new(),
        }
    }

    /// A request that publishes the next value.
    pub(super) fn publish_request(&mut self, service: &str, node: &str) -> String {
        let item = format!(
            "<item><payload xmlns='urn:heronry:payload:0'>{}</payload></item>",
            self.value()
        );
        pubsub(
            "set",
            service,
            &format!("<publish node='{node}'>{item}{}</publish>", self.label()),
        )
    }

    /// A message with the next value.
    pub(super) fn chat(&mut self, to: &str) -> String {
        let (value, label) = (self.value(), self.label());
        format!("<message type='chat' id='m' to='{to}'><body>{value}</body>{label}</message>")
    }
}

/// MQTT.
impl Scene {
    /// Connects Dan's client.
    pub(super) fn client(&mut self, connect: Connect) -> usize {
        self.world.client_with(&format!("{}/c", self.dan), connect)
    }

    /// Subscribes, which has to be granted.
    #[track_caller]
    pub(super) fn subscribe(&mut self, client: usize, filter: &str, qos: u8) {
        assert_eq!(self.world.subscribe(client, filter, options(qos)), Reason(qos));
    }

    /// A publish with the next value, and the label if there is one.
    pub(super) fn next_publish(&mut self, topic: &str, qos: u8) -> Publish {
        let label = (self.loss == Loss::Clearance).then(|| Property::User(PROPERTY.into(), "secret".into()));
        Publish {
            properties: label.into_iter().collect(),
            ..message(topic, &self.value(), qos)
        }
    }

    /// The lamp publishes the next value.
    pub(super) fn report(&mut self, qos: u8) {
        let publish = self.next_publish(STATE, qos);
        self.world.publish(self.lamp, publish);
    }

    /// The payloads that a client has got.
    pub(super) fn got(&mut self, client: usize) -> String {
        self.world.drain();
        let got = &self.world.clients[client];
        if got.user == self.dan {
            write!(self.round.told, "{:?}{:?}", got.answers, got.messages).unwrap();
        }
        self.world.got(client).concat()
    }

    /// Runs `publish` while the client's window of one message is full, and then lets the client go on.
    pub(super) fn behind_window(&mut self, client: usize, filler: (usize, Publish), publish: impl FnOnce(&mut Self)) {
        self.world.clients[client].is_stalled = true;
        self.world.publish(filler.0, filler.1);
        let sent = self.world.clients[client].messages.pop().expect("the filler");
        publish(self);
        self.world.drain();
        assert_eq!(self.world.clients[client].messages, []);
        self.world.clients[client].is_stalled = false;
        let acknowledgement = Packet::PubAck(heronry_mqtt::Ack::new(sent.id));
        self.world.mqtt_send(client, acknowledgement);
    }
}

/// With a window of one message, and a session that lasts so long.
pub(super) fn narrow(seconds: u32) -> Connect {
    let properties = [Property::ReceiveMaximum(1), Property::SessionExpiry(seconds)];
    Connect {
        properties: properties.into_iter().collect(),
        ..Connect::default()
    }
}

pub(super) fn account(user: &str) -> BareJid {
    let address = match user {
        DAN_ABROAD => "dan@beta.example.org".to_owned(),
        _ => format!("{user}@example.org"),
    };
    BareJid::parse(&address).unwrap()
}

/// The resource that takes part in a way.
pub(super) fn desk(user: &str) -> FullJid {
    account(user).with_resource("desk").unwrap()
}

/// The resource that gives and takes rights. It sends no presence.
pub(super) fn aside(user: &str) -> FullJid {
    account(user).with_resource("aside").unwrap()
}

pub(super) fn iq(type_: &str, to: &str, payload: &str) -> String {
    format!("<iq type='{type_}' id='q' to='{to}'>{payload}</iq>")
}

/// A request of the kind `get`, `set`, or `owner` for a set in that namespace.
pub(super) fn pubsub(kind: &str, service: &str, request: &str) -> String {
    let (type_, fragment) = if kind == "owner" { ("set", "#owner") } else { (kind, "") };
    let query = format!("<pubsub xmlns='http://jabber.org/protocol/pubsub{fragment}'>{request}</pubsub>");
    iq(type_, service, &query)
}

pub(super) fn form(fields: &[(&str, &str)]) -> String {
    let field = |(var, value): &(&str, &str)| format!("<field var='{var}'><value>{value}</value></field>");
    let fields = String::from_iter(fields.iter().map(field));
    format!("<x xmlns='jabber:x:data' type='submit'>{fields}</x>")
}

pub(super) fn xml_of(element: &Element) -> String {
    let mut xml = String::new();
    element.write_str(&mut xml, CLIENT);
    xml
}

fn element(xml: &str) -> Element {
    Element::parse_in(xml, &Limits::trusted(), &StreamPrefixes::client()).unwrap()
}
