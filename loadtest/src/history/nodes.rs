//! A pubsub node has one order for everybody, keeps what it has confirmed, tells each session of everything once, and
//! has and tells nothing that it has refused.
//!
//! The order is that of the numbers that notifications carry. It is the real one: what was confirmed before another
//! item was published comes before it. A session is told of everything from the first number that it hears, to its end;
//! before that it may not have been there.

use std::collections::BTreeMap;

use super::{History, Violation, What};

/// What became of an item.
struct Item<'a> {
    node: &'a str,
    /// When it was published and when it was confirmed: places in the history.
    began: usize,
    confirmed: Option<usize>,
    /// The condition with which it was refused.
    denied: Option<&'a str>,
}

/// What a session has heard of a node: the first number missing is one more than the last.
struct Heard<'a> {
    session: &'a str,
    last: u64,
}

pub(super) fn check(history: &History, found: &mut Vec<Violation>) {
    let items = items(history, found);
    // What a number tells of, by node and number.
    let mut told: BTreeMap<(&str, u64), &[String]> = BTreeMap::new();
    // What devices have heard in their last sessions, by node and device.
    let mut heard: BTreeMap<(&str, &str), Heard<'_>> = BTreeMap::new();
    for (place, event) in history.events().iter().enumerate() {
        let by = event.by.as_str();
        match &event.what {
            What::Notified {
                session,
                node,
                number,
                items: of,
            } => {
                of.iter().for_each(|item| wanted(&items, node, item, by, found));
                let one = *told.entry((node, *number)).or_insert(of);
                if one != of {
                    found.push(Violation::TwoOrders {
                        node: node.clone(),
                        number: *number,
                        one: one.to_vec(),
                        other: of.clone(),
                    });
                }
                hear(&mut heard, (node, by), session, *number, found);
            }
            What::Began { .. } => heard.retain(|(_, device), _| *device != by),
            What::Contents { node, items: kept } => {
                kept.iter().for_each(|item| wanted(&items, node, item, by, found));
                in_order(&items, node, kept.iter().map(String::as_str), found);
                let before = |item: &Item<'_>| item.confirmed.is_some_and(|confirmed| confirmed < place);
                let confirmed = items.iter().filter(|(_, item)| item.node == node && before(item));
                let forgotten = confirmed.filter(|(id, _)| !kept.iter().any(|item| item == *id));
                found.extend(forgotten.map(|(item, _)| Violation::Forgotten {
                    node: node.clone(),
                    item: (*item).to_owned(),
                }));
            }
            _ => {}
        }
    }
    for ((node, by), Heard { session, last }) in &heard {
        let newest = told.range((*node, 0)..=(*node, u64::MAX)).next_back();
        let newest = newest.map_or(0, |((_, number), _)| *number);
        if newest > *last {
            found.push(not_notified(node, by, session, *last + 1, newest));
        }
    }
    let nodes: std::collections::BTreeSet<&str> = told.keys().map(|(node, _)| *node).collect();
    for node in nodes {
        let of_node = told.range((node, 0)..=(node, u64::MAX));
        in_order(
            &items,
            node,
            of_node.flat_map(|(_, items)| items.iter().map(String::as_str)),
            found,
        );
    }
}

/// What was published, by id.
fn items<'a>(history: &'a History, found: &mut Vec<Violation>) -> BTreeMap<&'a str, Item<'a>> {
    let mut items: BTreeMap<&str, Item<'_>> = BTreeMap::new();
    for (place, event) in history.events().iter().enumerate() {
        match &event.what {
            What::Publishing { node, item } => {
                let new = Item {
                    node,
                    began: place,
                    confirmed: None,
                    denied: None,
                };
                if items.insert(item, new).is_some() {
                    found.push(Violation::Nonsense(format!("item {item} is published twice")));
                }
            }
            What::Confirmed { item } | What::Denied { item, .. } => match (items.get_mut(item.as_str()), &event.what) {
                (Some(known), What::Denied { condition, .. }) => known.denied = Some(condition),
                (Some(known), _) => known.confirmed = Some(place),
                (None, _) => found.push(Violation::Nonsense(format!(
                    "item {item} is answered and was not published"
                ))),
            },
            _ => {}
        }
    }
    items
}

/// An item that somebody finds was published there, and not refused.
fn wanted(items: &BTreeMap<&str, Item<'_>>, node: &str, id: &str, by: &str, found: &mut Vec<Violation>) {
    let why = match items.get(id) {
        None => "nobody has published it",
        Some(item) if item.node != node => "it was published to another node",
        Some(item) => {
            return found.extend(item.denied.map(|condition| Violation::DeniedItem {
                node: node.to_owned(),
                item: id.to_owned(),
                by: by.to_owned(),
                condition: condition.to_owned(),
            }));
        }
    };
    found.push(Violation::Unwanted {
        node: node.to_owned(),
        item: id.to_owned(),
        by: by.to_owned(),
        why,
    });
}

fn hear<'a>(
    heard: &mut BTreeMap<(&'a str, &'a str), Heard<'a>>,
    (node, by): (&'a str, &'a str),
    session: &'a str,
    number: u64,
    found: &mut Vec<Violation>,
) {
    let now = Heard { session, last: number };
    let Some(before) = heard.get_mut(&(node, by)).filter(|before| before.session == session) else {
        heard.insert((node, by), now);
        return;
    };
    let last = before.last;
    if number <= last {
        found.push(Violation::NotifiedAgain {
            node: node.to_owned(),
            by: by.to_owned(),
            session: session.to_owned(),
            number,
            last,
        });
        return;
    }
    *before = now;
    if number > last + 1 {
        found.push(not_notified(node, by, session, last + 1, number - 1));
    }
}

fn not_notified(node: &str, by: &str, session: &str, first: u64, last: u64) -> Violation {
    Violation::NotNotified {
        node: node.to_owned(),
        by: by.to_owned(),
        session: session.to_owned(),
        first,
        last,
    }
}

/// What was confirmed before something else was published comes before it.
fn in_order<'a>(
    items: &BTreeMap<&str, Item<'_>>,
    node: &str,
    ids: impl Iterator<Item = &'a str>,
    found: &mut Vec<Violation>,
) {
    // Of those seen so far, the one that was published last.
    let mut latest: Option<(&str, usize)> = None;
    for id in ids {
        let Some(item) = items.get(id) else { continue };
        if let Some((later, began)) = latest
            && item.confirmed.is_some_and(|confirmed| confirmed < began)
        {
            found.push(Violation::NodeOrder {
                node: node.to_owned(),
                earlier: id.to_owned(),
                later: later.to_owned(),
            });
        }
        if latest.is_none_or(|(_, began)| item.began > began) {
            latest = Some((id, item.began));
        }
    }
}
