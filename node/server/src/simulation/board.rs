//! A pubsub node that devices follow and publish to, as one of them sees it.

use std::collections::BTreeMap;

use heronry_loadtest::history::What;
use heronry_xmpp::{
    jid::BareJid,
    stanza::{ErrorType, IqType, Stanza},
    xep::data_forms,
    xml::Element,
};

pub(super) const NS: &str = "http://jabber.org/protocol/pubsub";
const NS_EVENT: &str = "http://jabber.org/protocol/pubsub#event";
const NS_SEQUENCE: &str = "urn:heronry:pubsub:0";

pub(super) const SERVICE: &str = "pubsub.localhost";
const NODE: &str = "board";

/// Items of one device. All of them together fit the node, and one page.
const ITEMS_MAX: u32 = 20;

/// Requests without an answer.
const ASKED_MAX: usize = 3;

/// What a device has to do with the node.
pub(super) struct Board {
    account: BareJid,
    /// Without an answer, by the id of their stanza.
    asked: BTreeMap<String, Request>,
    exists: bool,
    follows: bool,
    published: u32,
    /// It has seen what the node has in the end.
    pub(super) has_read: bool,
}

#[derive(PartialEq, Eq)]
enum Request {
    Create,
    Subscribe,
    Publish,
    Read,
}

impl Board {
    /// The device of this account has not heard of the node yet.
    pub(super) fn new(account: BareJid) -> Self {
        Self {
            account,
            asked: BTreeMap::new(),
            exists: false,
            follows: false,
            published: 0,
            has_read: false,
        }
    }

    /// Nothing that it asked for is without an answer.
    pub(super) fn is_settled(&self) -> bool {
        self.asked.is_empty()
    }

    /// Its session is over: answers will not come any more.
    pub(super) fn ends(&mut self) {
        self.asked.clear();
    }

    /// The next request, which has this id, and what begins with it. The node is made, then followed, then items are
    /// published, some of them under a condition that does not hold; in the end it is read.
    pub(super) fn ask(
        &mut self,
        id: &str,
        is_over: bool,
        random: &mut fastrand::Rng,
    ) -> Option<(Stanza, Option<What>)> {
        let request = if is_over { Request::Read } else { self.next() };
        let enough = match request {
            Request::Publish => self.asked.len() >= ASKED_MAX || self.published >= ITEMS_MAX,
            Request::Read if self.has_read => true,
            _ => self.asked.values().any(|asked| *asked == request),
        };
        if enough {
            return None;
        }
        let named = |name| Element::new(name, NS).with_attr("node", NODE);
        let (kind, verbs, begins) = match request {
            Request::Create => {
                let everybody = form("node_config", &[("pubsub#publish_model", "open")]);
                (
                    IqType::Set,
                    vec![named("create"), Element::new("configure", NS).with_child(everybody)],
                    None,
                )
            }
            Request::Subscribe => (
                IqType::Set,
                vec![named("subscribe").with_attr("jid", self.account.as_str())],
                None,
            ),
            Request::Publish => {
                self.published += 1;
                let item = Element::new("item", NS).with_attr("id", id);
                let item = item.with_child(Element::new("news", "urn:heronry:simulation").with_text(id));
                let mut verbs = vec![named("publish").with_child(item)];
                if random.u8(..8) == 0 {
                    let condition = form("publish-options", &[("pubsub#max_items", "7")]);
                    verbs.push(Element::new("publish-options", NS).with_child(condition));
                }
                let (node, item) = (NODE.to_owned(), id.to_owned());
                (IqType::Set, verbs, Some(What::Publishing { node, item }))
            }
            Request::Read => (IqType::Get, vec![named("items")], None),
        };
        self.asked.insert(id.to_owned(), request);
        let pubsub = Element::new("pubsub", NS).with_children(verbs);
        let service = BareJid::parse(SERVICE).expect("an address");
        Some((Stanza::iq(kind, id, Some(&pubsub)).with_to(service), begins))
    }

    fn next(&self) -> Request {
        match (self.exists, self.follows) {
            (false, _) => Request::Create,
            (true, false) => Request::Subscribe,
            (true, true) => Request::Publish,
        }
    }

    /// The service has answered: what that says about items.
    pub(super) fn answered(&mut self, answer: &Stanza) -> Option<What> {
        let id = answer.id.as_deref()?;
        let request = self.asked.remove(id)?;
        if let Some(error) = answer.stanza_error() {
            return match request {
                // Somebody else was first.
                Request::Create => {
                    self.exists |= error.type_ != ErrorType::Wait;
                    None
                }
                // What has to wait may have been done all the same.
                Request::Publish if error.type_ != ErrorType::Wait => Some(What::Denied {
                    item: id.to_owned(),
                    condition: error.condition.name().to_owned(),
                }),
                _ => None,
            };
        }
        match request {
            Request::Create => self.exists = true,
            Request::Subscribe => self.follows = true,
            Request::Publish => return Some(What::Confirmed { item: id.to_owned() }),
            Request::Read => {
                self.has_read = true;
                let pubsub = answer.payload_element().expect("items");
                let items = pubsub.child("items", NS).expect("items");
                return Some(What::Contents {
                    node: NODE.to_owned(),
                    items: ids(items),
                });
            }
        }
        None
    }
}

/// What a notification of a node tells of; `None` when the message is something else, or the node's last item.
pub(super) fn notification(message: &Element, session: &str) -> Option<What> {
    let items = message.child("event", NS_EVENT)?.child("items", NS_EVENT)?;
    // Of others, nobody is told everything.
    let node = items.attr("node").filter(|node| *node == NODE)?;
    let number = message.child("sequence", NS_SEQUENCE)?.attr("number")?;
    Some(What::Notified {
        session: session.to_owned(),
        node: node.to_owned(),
        number: number.parse().expect("a number"),
        items: ids(items),
    })
}

fn ids(items: &Element) -> Vec<String> {
    let ids = items.children().filter_map(|item| item.attr("id"));
    ids.map(str::to_owned).collect()
}

/// A submitted form.
pub(super) fn form(type_: &str, fields: &[(&str, &str)]) -> Element {
    let field = |var: &str, value: &str| {
        let value = Element::new("value", data_forms::NS).with_text(value);
        Element::new("field", data_forms::NS)
            .with_attr("var", var)
            .with_child(value)
    };
    let type_ = format!("http://jabber.org/protocol/pubsub#{type_}");
    Element::new("x", data_forms::NS)
        .with_attr("type", "submit")
        .with_child(field("FORM_TYPE", &type_))
        .with_children(fields.iter().map(|(var, value)| field(var, value)))
}
