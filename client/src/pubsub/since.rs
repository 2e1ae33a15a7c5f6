//! Items by the numbers of notifications: what Heronry gives to whoever has missed some.

use heronry_xmpp::xml::Element;

use super::{Item, NS, Node, Position, SEQUENCE};
use crate::RequestError;

/// What was published to a node behind a position, the oldest first, in pages. Made by [`Node::items_since`].
#[derive(Debug)]
pub struct Since {
    node: Node,
    position: Position,
    /// The next request; `None` when everything has come.
    ask: Option<Element>,
}

/// What a node gives to who has missed something.
pub(super) struct Recovered {
    pub(super) items: Vec<Item>,
    /// Where the node is now.
    pub(super) now: Position,
    /// What to ask for next.
    pub(super) rest: Option<Element>,
}

impl Since {
    /// The next items, as far as they still exist; `None` when there are no more.
    ///
    /// # Errors
    /// See [`RequestError`]; `Malformed` by a server that does not number notifications. It can be called again after
    /// one.
    pub async fn next(&mut self) -> Result<Option<Vec<Item>>, RequestError> {
        let Some(ask) = &self.ask else { return Ok(None) };
        let mut found = self.node.missed(ask.clone()).await?.ok_or(RequestError::Malformed)?;
        if found.now.epoch != self.position.epoch {
            // Another node has the name now, and all that is in it is new.
            self.position = Position {
                number: 0,
                ..found.now.clone()
            };
            self.ask = Some(since(0, None));
            found = self.node.missed(since(0, None)).await?.ok_or(RequestError::Malformed)?;
        }
        if found.rest.is_none() {
            self.position = found.now;
        }
        self.ask = found.rest;
        Ok(Some(found.items))
    }

    /// Where to go on another time: where the node was when the last items came, or, as long as there are more, where
    /// this began.
    pub fn position(&self) -> &Position {
        &self.position
    }
}

impl Node {
    /// What was published behind a position, for who does not [`follow`](Self::follow) the node but looks now and then.
    pub fn items_since(&self, position: &Position) -> Since {
        Since {
            node: self.clone(),
            position: position.clone(),
            ask: Some(since(position.number, None)),
        }
    }

    /// How far the node is; `None` on servers that do not number notifications.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn position(&self) -> Result<Option<Position>, RequestError> {
        let found = self.missed(since(u64::MAX, None)).await?;
        Ok(found.map(|found| found.now))
    }

    /// One request for what was missed; `None` when the server does not number notifications.
    pub(super) async fn missed(&self, since: Element) -> Result<Option<Recovered>, RequestError> {
        // Who does not know `since` gives one item and not all.
        let items = self.named("items", NS).with_attr("max_items", "1");
        let answer = self.service.get(NS, [items, since]).await?;
        let Some(now) = Position::read(&answer) else {
            return Ok(None);
        };
        let items = answer.child("items", NS).ok_or(RequestError::Malformed)?;
        Ok(Some(Recovered {
            items: Item::read_all(items),
            now,
            rest: answer.child("since", SEQUENCE).cloned(),
        }))
    }
}

/// Asks for the items that notifications after `number` told of, up to that with the number `until`.
pub(super) fn since(number: u64, until: Option<u64>) -> Element {
    let since = Element::new("since", SEQUENCE).with_attr("number", number.to_string());
    match until {
        Some(until) => since.with_attr("until", until.to_string()),
        None => since,
    }
}
