//! Subscriptions to areas, and the changes of items that are being announced to them, a slice at a time and in order.

use bytes::Bytes;

use super::area::{Area, LEVELS, Position};
use super::{ItemRow, id_for, key_of};
use crate::evaluation::{Evaluation, Reply};
use crate::index::{By, IndexTerm, after};
use crate::route::{Request, domain_of};
use crate::row::{Row, stored_generation};
use crate::{Limits, Result};
use heronry_broker_engine::rows::Quota;
use heronry_broker_engine::rows::unreadable;
use heronry_broker_engine::tables::Table;
use heronry_rows::Key;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{MessageType, Stanza};
use heronry_xmpp::xep::iot::{self, Interface};
use heronry_xmpp::xml::Element;

/// Subscriptions that one turn looks at.
const SLICE: usize = 32;

/// Seconds that a subscription without `ttl` lasts.
const DEFAULT_TTL: u64 = 3600;

/// A subscription, by its subscriber and id.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct SubscriptionRow {
    #[prost(string, tag = "1")]
    id: String,
    /// A full JID.
    #[prost(string, tag = "2")]
    subscriber: String,
    #[prost(message, required, tag = "3")]
    area: Area,
    #[prost(uint32, tag = "4")]
    generation: u32,
    #[prost(uint64, tag = "5")]
    deadline: u64,
}

impl Row for SubscriptionRow {
    const TABLE: Table = Table::GeoSubscription;

    fn terms(&self, home: &BareJid) -> Vec<IndexTerm> {
        self.area
            .cells(domain_of(home))
            .into_iter()
            .chain([IndexTerm::deadline(self.deadline), IndexTerm::mention(self.account())])
            .collect()
    }

    fn quota(&self, limits: &Limits) -> Option<Quota> {
        Some(Quota::new(
            "subscriptions of one account",
            self.account(),
            limits.geo_items_max,
        ))
    }

    fn expire(self, cx: &mut Evaluation<'_>, key: &Key) -> Result<()> {
        self.notify(cx, "unsubscribed", None)?;
        cx.delete::<Self>(key)
    }
}

impl SubscriptionRow {
    fn account(&self) -> &str {
        self.subscriber.split('/').next().unwrap_or_default()
    }

    /// The message has the id of the subscription: an error for it ends the subscription.
    fn notify(&self, cx: &mut Evaluation<'_>, what: &'static str, item: Option<&ItemRow>) -> Result<()> {
        let generation = stored_generation(self.generation);
        let item: Option<Element> = item.map(|item| item.to_element(generation)).transpose()?;
        let payload = generation
            .element(Interface::Geo, what)
            .with_attr("id", &self.id)
            .with_children(item);
        let to = Jid::parse(&self.subscriber).map_err(unreadable)?;
        cx.send(to, Stanza::message(MessageType::Normal, [&payload]).with_id(&*self.id));
        Ok(())
    }
}

/// A change of an item that not all subscribers have heard of, by its time.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ChangeRow {
    #[prost(message, required, tag = "1")]
    item: ItemRow,
    /// None for a new item.
    #[prost(message, optional, tag = "2")]
    before: Option<Position>,
    /// None for one that is deleted.
    #[prost(message, optional, tag = "3")]
    after: Option<Position>,
    /// Also its deadline, which stays: a later change waits for this one.
    #[prost(uint64, tag = "4")]
    at: u64,
    /// How many cells are done: first those of `after`, then those of `before`.
    #[prost(uint32, tag = "5")]
    cells_done: u32,
    /// The index entry with which the next cell goes on.
    #[prost(bytes = "bytes", tag = "6")]
    cursor: Bytes,
}

impl Row for ChangeRow {
    const TABLE: Table = Table::GeoChange;

    fn terms(&self, _: &BareJid) -> Vec<IndexTerm> {
        vec![IndexTerm::deadline(self.at)]
    }

    /// A deletion is never refused; each follows a publication that was counted.
    fn quota(&self, limits: &Limits) -> Option<Quota> {
        self.after.map(|_| {
            Quota::new(
                "undelivered positions of one account",
                &*self.item.creator,
                limits.geo_items_max,
            )
        })
    }

    fn expire(mut self, cx: &mut Evaluation<'_>, key: &Key) -> Result<()> {
        let positions = [(self.after, true), (self.before, false)]
            .into_iter()
            .filter_map(|(position, is_new)| Some((position?, is_new)));
        let cells = positions.flat_map(|position| (0..LEVELS).map(move |level| (position, level)));
        let mut left = SLICE;
        for ((position, is_new), level) in cells.skip(self.cells_done as usize) {
            for (entry, row) in cx.find(&position.cell(domain_of(&cx.home), level), &self.cursor, left)? {
                if let Some(subscription) = cx.get::<SubscriptionRow>(&row)?
                    && let Some(what) = self.seen_from(&subscription.area, is_new)
                {
                    subscription.notify(cx, what, Some(&self.item))?;
                }
                (self.cursor, left) = (after(&entry), left - 1);
            }
            if left == 0 {
                return cx.put(key, &self);
            }
            (self.cells_done, self.cursor) = (self.cells_done + 1, Bytes::new());
        }
        cx.delete::<Self>(key)
    }
}

impl ChangeRow {
    /// What the change is for an area. One that is found by both positions hears of it once.
    fn seen_from(&self, area: &Area, by_new_position: bool) -> Option<&'static str> {
        let [was_in, is_in] =
            [self.before, self.after].map(|position| position.is_some_and(|position| area.contains(position)));
        match (was_in, is_in, by_new_position) {
            (false, true, true) => Some("added"),
            (true, true, true) => Some("updated"),
            (true, false, false) => Some("removed"),
            _ => None,
        }
    }
}

/// Has subscribers hear that an item has come, moved or gone.
pub(super) fn announce(
    cx: &mut Evaluation<'_>,
    before: Option<Position>,
    after: Option<Position>,
    item: ItemRow,
) -> Result<()> {
    let cells = IndexTerm::new(By::Cell).text(domain_of(&cx.home));
    if cx.find(&cells, &[], 1)?.is_empty() {
        return Ok(());
    }
    let change = ChangeRow {
        item,
        before,
        after,
        at: cx.now,
        ..ChangeRow::default()
    };
    cx.store(cx.now.to_be_bytes(), &change)
}

/// `<subscribe/>`; with the id of a subscription it moves or renews that.
pub(crate) fn subscribe(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    let ttl = cx.lifetime(iot::integer(&request.payload, "ttl")?.unwrap_or(DEFAULT_TTL));
    let row = SubscriptionRow {
        id: id_for(cx, request)?,
        subscriber: request.from.as_str().to_owned(),
        area: Area::parse(&request.payload)?,
        generation: request.generation as u32,
        deadline: cx.after(ttl),
    };
    cx.put(&key_of::<SubscriptionRow>(cx, &row.subscriber, &row.id), &row)?;
    let subscribed = request.element("subscribed").with_attr("id", row.id);
    Ok(Reply::With(subscribed.with_attr("ttl", ttl.as_secs().to_string())))
}

/// `<unsubscribe/>`.
pub(crate) fn unsubscribe(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    end(cx, request, iot::required(&request.payload, "id")?)
}

/// A notification has come back: its resource is gone.
pub(crate) fn undeliverable(cx: &mut Evaluation<'_>, error: &Request) -> Result<Reply> {
    end(cx, error, error.stanza.id.as_deref().unwrap_or_default())
}

fn end(cx: &mut Evaluation<'_>, request: &Request, id: &str) -> Result<Reply> {
    let key = key_of::<SubscriptionRow>(cx, request.from.as_str(), id);
    cx.existing::<SubscriptionRow>(&key)?;
    cx.delete::<SubscriptionRow>(&key).map(|()| Reply::Done)
}
