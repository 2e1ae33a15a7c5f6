//! Items, and pages of them.

use heronry_xmpp::{hex, xep::rsm, xml::Element};

use super::NS;

const ORDER: &str = "urn:xmpp:order-by:1";
const COMPARE_AND_PUBLISH: &str = "urn:xmpp:pubsub:cap:0";

/// An item of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Item {
    /// Its id: unique in its node. An item that is published with the id of another replaces it.
    pub id: String,
    /// What it holds. There may be none, where the node delivers no payloads.
    pub payload: Option<Element>,
    /// Who published it, where the node tells (`pubsub#itemreply`).
    pub publisher: Option<String>,
    /// What tells it from what has had its id before, in [`Node::items`](super::Node::items) of nodes that are
    /// configured to say so (XEP-0395; `heronry#item_values`). For [`Node::publish_after`](super::Node::publish_after).
    pub version: Option<String>,
}

impl Item {
    /// An item with an id of its own, made at random: publishing it again after an answer was lost does not make a
    /// second one.
    pub fn new(payload: Element) -> Self {
        let mut random = [0; 16];
        getrandom::fill(&mut random).expect("the operating system has randomness");
        Self::named(hex::encode(&random), payload)
    }

    /// An item with this id, such as `current` where a node has but one.
    pub fn named(id: impl Into<String>, payload: Element) -> Self {
        Self {
            id: id.into(),
            payload: Some(payload),
            publisher: None,
            version: None,
        }
    }

    pub(super) fn to_element(&self) -> Element {
        Element::new("item", NS)
            .with_attr("id", &*self.id)
            .with_children(self.payload.clone())
    }

    /// Reads `<item/>` of an answer or a notification.
    pub(super) fn read(item: &Element) -> Self {
        Self {
            id: item.attr("id").unwrap_or_default().to_owned(),
            payload: item.children().next().cloned(),
            publisher: item.attr("publisher").map(str::to_owned),
            version: None,
        }
    }

    /// Reads `<items/>` of an answer.
    pub(super) fn read_all(items: &Element) -> Vec<Self> {
        let versions = items.child("cap-v-map", COMPARE_AND_PUBLISH);
        let version = |id: &str| {
            let mut entries = versions?.children().filter(|entry| entry.attr("item-id") == Some(id));
            entries.next()?.attr("cap-value").map(str::to_owned)
        };
        let items = items.children().filter(|item| item.is("item", NS)).map(Self::read);
        items
            .map(|item| Self {
                version: version(&item.id),
                ..item
            })
            .collect()
    }
}

/// Which items of a node are wanted (§6.5).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ItemsQuery {
    ids: Vec<String>,
    newest: Option<u32>,
    after: Option<String>,
    page: Option<u32>,
    newest_first: bool,
    by_creation: bool,
}

impl ItemsQuery {
    /// All, from the oldest on, as many at once as the service likes to give.
    pub fn all() -> Self {
        Self::default()
    }

    /// Those that were published last.
    pub fn newest(count: u32) -> Self {
        Self {
            newest: Some(count),
            ..Self::default()
        }
    }

    /// Those with these ids, as far as they exist.
    pub fn ids<T: Into<String>>(ids: impl IntoIterator<Item = T>) -> Self {
        Self {
            ids: ids.into_iter().map(Into::into).collect(),
            ..Self::default()
        }
    }

    /// Of all, those behind this one: [`Page::next`] of the page before.
    #[must_use]
    pub fn after(mut self, id: impl Into<String>) -> Self {
        self.after = Some(id.into());
        self
    }

    /// From the newest on (XEP-0413).
    #[must_use]
    pub fn newest_first(mut self) -> Self {
        self.newest_first = true;
        self
    }

    /// In the order in which their ids were first published, and not in that in which they have changed (XEP-0413).
    #[must_use]
    pub fn by_creation(mut self) -> Self {
        self.by_creation = true;
        self
    }

    /// At most so many at once.
    #[must_use]
    pub fn page(mut self, entries: u32) -> Self {
        self.page = Some(entries);
        self
    }

    /// The children of `<pubsub/>` that ask for them.
    pub(super) fn to_elements(&self, node: &str) -> impl Iterator<Item = Element> + use<> {
        let mut items = Element::new("items", NS).with_attr("node", node);
        if let Some(newest) = self.newest {
            items.set_attr("max_items", newest.to_string());
        }
        let items = items.with_children(
            self.ids
                .iter()
                .map(|id| Element::new("item", NS).with_attr("id", &**id)),
        );
        let paged = self.after.is_some() || self.page.is_some();
        let set = paged.then(|| {
            let text = |name, text: String| Element::new(name, rsm::NS).with_text(text);
            Element::new("set", rsm::NS)
                .with_children(self.page.map(|max| text("max", max.to_string())))
                .with_children(self.after.clone().map(|after| text("after", after)))
        });
        let ordered = self.newest_first || self.by_creation;
        let order = ordered.then(|| {
            let by = if self.by_creation { "creation" } else { "modification" };
            let order = Element::new("order", ORDER).with_attr("by", by);
            match self.newest_first {
                true => order.with_attr("desc", "true"),
                false => order,
            }
        });
        [items].into_iter().chain(order).chain(set)
    }
}

/// A page of a list that may be longer (XEP-0059).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page<T> {
    /// What is on it.
    pub entries: Vec<T>,
    /// What the next page is behind, if there may be one.
    pub next: Option<String>,
    /// How many entries there are on all pages, where the service says so.
    pub count: Option<u64>,
}

/// Says that a page behind this entry is wanted.
pub(super) fn behind(after: &str) -> Element {
    Element::new("set", rsm::NS).with_child(Element::new("after", rsm::NS).with_text(after))
}

/// A page of an answer that may say where it is.
pub(super) fn read_page<T>(entries: Vec<T>, answer: &Element) -> Page<T> {
    let set = answer.child("set", rsm::NS);
    let child = |name: &str| set.and_then(|set| set.child(name, rsm::NS));
    let count = child("count").and_then(|count| count.text().parse().ok());
    let index = child("first").and_then(|first| first.attr("index")?.parse::<u64>().ok());
    // Where the service says how many there are and where we are among them, the end is known.
    let is_last = matches!((count, index), (Some(count), Some(index)) if index + entries.len() as u64 >= count);
    let last = child("last").map(Element::text);
    Page {
        next: last.filter(|_| !is_last && !entries.is_empty()),
        entries,
        count,
    }
}
