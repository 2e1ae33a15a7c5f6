//! Stanzas of the conversations, changed a little: nearly right is what readers of payloads seldom see.

use std::path::Path;
use std::sync::LazyLock;

use bolero::TypeGenerator;
use heronry_broker::testkit::conversation::read_all;
use heronry_xmpp::xml::{Element, Node};

/// Everything that devices say in the conversations.
static SAID: LazyLock<Vec<Element>> = LazyLock::new(|| {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/conversations");
    let conversations = read_all(&directory);
    conversations
        .iter()
        .flat_map(|(_, conversation)| conversation.said().cloned())
        .collect()
});

/// All elements in it.
static ELEMENTS: LazyLock<Vec<&'static Element>> = LazyLock::new(|| {
    let mut elements: Vec<&Element> = SAID.iter().collect();
    let mut at = 0;
    while let Some(element) = elements.get(at).copied() {
        elements.extend(element.children());
        at += 1;
    }
    elements
});

/// What numbers, dates, addresses and names should not be.
const TEXTS: [&str; 24] = [
    "",
    " ",
    "0",
    "-1",
    "1",
    "4294967296",
    "99999999999999999999999999",
    "1e9",
    "NaN",
    "true",
    "none",
    "0000-00-00T00:00:00Z",
    "9999-12-31T23:59:59.999999999Z",
    "2024-02-30T25:61:61+99:99",
    "@",
    "a@b@c/d",
    "example.org",
    "pubsub.example.org",
    "juliet@example.org",
    "romeo@example.org/orchard",
    "http://jabber.org/protocol/pubsub#meta-data",
    "\u{202e}\u{feff}\u{10ffff}",
    "====",
    "<>&'\"]]>",
];

/// A stanza of a conversation, and what is done to it.
#[derive(Clone, Debug, TypeGenerator)]
pub(crate) struct Changed {
    which: u16,
    changes: [Change; 3],
}

/// Something happens to one element of it, which is counted from the stanza on.
#[derive(Clone, Debug, TypeGenerator)]
struct Change {
    place: u8,
    what: What,
    with: u16,
}

#[derive(Clone, Copy, Debug, TypeGenerator)]
enum What {
    Nothing,
    Goes,
    ComesTwice,
    BecomesAnother,
    GetsAnother,
    LosesAttribute,
    GetsAttribute,
    ChangesAttribute,
    ChangesText,
    ChangesNamespace,
}

impl Changed {
    pub(crate) fn stanza(&self) -> Element {
        let mut stanza = SAID[usize::from(self.which) % SAID.len()].clone();
        for change in &self.changes {
            let mut left = usize::from(change.place) % count(&stanza);
            stanza = change.done(&stanza, &mut left).pop().unwrap_or(stanza);
        }
        stanza
    }
}

fn count(element: &Element) -> usize {
    1 + element.children().map(count).sum::<usize>()
}

impl Change {
    /// What becomes of an element: this change is done to the one that comes after so many others.
    fn done(&self, element: &Element, left: &mut usize) -> Vec<Element> {
        let is_meant = *left == 0;
        *left = left.wrapping_sub(1);
        if is_meant {
            return self.done_to(element);
        }
        let mut changed = without_nodes(element, element.ns());
        for node in element.nodes() {
            match node {
                Node::Element(child) => {
                    let children = self.done(child, left);
                    children.into_iter().for_each(|child| changed.push_child(child));
                }
                Node::Text(text) => changed.push_text(&**text),
                Node::Verbatim(child) => changed.push_verbatim(child.clone()),
            }
        }
        vec![changed]
    }

    fn done_to(&self, element: &Element) -> Vec<Element> {
        let with = usize::from(self.with);
        let other = ELEMENTS[with % ELEMENTS.len()];
        let text = TEXTS[with % TEXTS.len()];
        let mut changed = element.clone();
        let names: Vec<_> = element.attrs().map(|attribute| attribute.name().to_owned()).collect();
        let name = names.get(with % names.len().max(1));
        match self.what {
            What::Nothing => {}
            What::Goes => return Vec::new(),
            What::ComesTwice => return vec![changed.clone(), changed],
            What::BecomesAnother => changed = other.clone(),
            What::GetsAnother => changed.push_child(other.clone()),
            What::LosesAttribute => {
                changed = Element::new(element.name().to_owned(), element.ns().to_owned());
                for attribute in element
                    .attrs()
                    .filter(|attribute| Some(attribute.name()) != name.map(|name| &**name))
                {
                    changed.set_attr_ns(
                        attribute.name().to_owned(),
                        attribute.ns().to_owned(),
                        attribute.value(),
                    );
                }
                changed = changed
                    .with_children(element.children().cloned())
                    .with_text(element.text());
            }
            What::GetsAttribute => {
                if let Some(attribute) = other.attrs().next() {
                    changed.set_attr_ns(
                        attribute.name().to_owned(),
                        attribute.ns().to_owned(),
                        attribute.value(),
                    );
                }
            }
            What::ChangesAttribute => {
                if let Some(name) = name {
                    changed.set_attr(name.clone(), text);
                }
            }
            What::ChangesText => changed = without_nodes(element, element.ns()).with_text(text),
            What::ChangesNamespace => {
                let children: Vec<_> = element.children().cloned().collect();
                changed = without_nodes(element, other.ns()).with_children(children);
            }
        }
        vec![changed]
    }
}

fn without_nodes(element: &Element, ns: &str) -> Element {
    let mut bare = Element::new(element.name().to_owned(), ns.to_owned());
    for attribute in element.attrs() {
        bare.set_attr_ns(
            attribute.name().to_owned(),
            attribute.ns().to_owned(),
            attribute.value(),
        );
    }
    bare
}
