//! Searches: against brute force, their cost, and between registries.

use std::cmp::Ordering::{Equal, Greater, Less};

use super::*;
use heronry_broker::shard::Event;
use heronry_broker::testkit::Seed;
use heronry_broker::things::Activity;
use heronry_xmpp::xep::iot::registry::Request;
use heronry_xmpp::xep::iot::search::{Comparison, Condition, End, Found, Page, Search, Test};
use heronry_xmpp::xep::iot::{NodeRef, TagValue, Tags};

const NAMES: [&str; 3] = ["A", "AB", "B"];
const TEXTS: [&str; 6] = ["a", "a.", "ab", "b", "ba", "ä"];

fn value(random: &mut Seed, numeric: bool) -> TagValue {
    match numeric {
        true => [f64::MIN, -1.5, -0.0, 0.0, 2.0, 10.0, f64::MAX][random.below(7)].into(),
        false => TEXTS[random.below(TEXTS.len())].into(),
    }
}

fn condition(random: &mut Seed) -> Condition {
    let numeric = random.below(2) == 0;
    let [min, max] = [(); 2].map(|()| End {
        value: value(random, numeric),
        included: random.below(2) == 0,
    });
    let test = match random.below(10) {
        6 => Test::Within(min, max),
        7 => Test::Outside(min, max),
        8 => Test::Mask {
            mask: format!("{}%", value(random, false)),
            wildcard: "%".into(),
        },
        9 => Test::Regex(".*a".into()),
        comparison => Test::Compare(Comparison::ALL[comparison], min.value),
    };
    Condition {
        name: NAMES[random.below(3)].into(),
        test,
    }
}

/// `None` for a tag of the other type.
fn passes(tag: &TagValue, test: &Test) -> Option<bool> {
    let order = |other: &TagValue| {
        tag.partial_cmp(other)
            .filter(|_| std::mem::discriminant(tag) == std::mem::discriminant(other))
    };
    let is_inside = |end: &End, side| order(&end.value).map(|order| order == side || (order == Equal && end.included));
    Some(match (test, tag) {
        (Test::Compare(comparison, value), _) => {
            let order = order(value)?;
            [
                order.is_eq(),
                order.is_ne(),
                order.is_gt(),
                order.is_ge(),
                order.is_lt(),
                order.is_le(),
            ][*comparison as usize]
        }
        (Test::Within(min, max), _) => is_inside(min, Greater)? && is_inside(max, Less)?,
        (Test::Outside(min, max), _) => !(is_inside(min, Greater)? && is_inside(max, Less)?),
        (Test::Mask { mask, .. }, TagValue::Text(text)) => text.starts_with(mask.trim_end_matches('%')),
        (Test::Regex(_), TagValue::Text(text)) => text.ends_with('a'),
        _ => return None,
    })
}

fn tags(random: &mut Seed) -> Tags {
    let tag = |name: &str| {
        let kind = random.below(5);
        (kind > 0).then(|| (name.to_owned(), value(random, kind > 2)))
    };
    NAMES
        .into_iter()
        .filter_map(tag)
        .chain([("KEY".to_owned(), "k".into())])
        .collect()
}

#[test]
fn the_pages_of_a_search_are_what_brute_force_finds() {
    let racks = ["rack0", "rack1", "rack2", "romeo", "nurse", "lamp"];
    let (mut world, random) = (cluster(1, racks), &mut Seed::new(1));
    let mut public = Vec::new();
    for number in 0..400 {
        let node = NodeRef::new(format!("{number:03}"));
        let mut change = |request: Request| {
            ask(
                &mut world,
                racks[number % 6],
                "set",
                &text(&request.to_element(Generation::Xep)),
            )
        };
        let (first, second, self_owned) = (tags(random), tags(random), random.below(10) > 0);
        change(Request::Register {
            node: node.clone(),
            tags: first.clone(),
            self_owned,
        });
        change(Request::Update {
            thing: None,
            node: node.clone(),
            tags: second.clone(),
        });
        if random.below(10) == 0 {
            change(Request::Unregister(node));
        } else if self_owned {
            let merged: Tags = first
                .iter()
                .chain(second.iter())
                .map(|(name, value)| (name.to_owned(), value.clone()))
                .collect();
            public.push((node, merged));
        }
    }
    let mut results = 0;
    for _ in 0..300 {
        let conditions: Vec<Condition> = (0..random.below(4)).map(|_| condition(random)).collect();
        let meets = |tags: &Tags| {
            conditions
                .iter()
                .all(|condition| tags.get(&condition.name).and_then(|tag| passes(tag, &condition.test)) == Some(true))
        };
        let expected: Vec<NodeRef> = public
            .iter()
            .filter(|(_, tags)| meets(tags))
            .map(|(node, _)| node.clone())
            .collect();
        let (mut nodes, mut more) = (Vec::new(), true);
        while more {
            let count = 1 + random.below(80);
            let search = Search {
                conditions: conditions.clone(),
                page: Page {
                    offset: nodes.len(),
                    max_count: Some(count),
                },
            };
            let found = Found::parse(payload(&ask(
                &mut world,
                "lamp",
                "get",
                &text(&search.to_element(Generation::Nfi)),
            )))
            .unwrap();
            let left = expected.len() - nodes.len();
            assert_eq!(
                (found.things.len(), found.more),
                (left.min(count), left > count),
                "{search:?}"
            );
            nodes.extend(found.things.into_iter().map(|thing| thing.node));
            more = found.more;
        }
        nodes.sort();
        assert_eq!(nodes, expected, "{conditions:?}");
        results += nodes.len();
    }
    assert!(results > 10_000, "{results}");
}

#[test]
fn a_search_examines_the_rows_of_its_narrowest_condition() {
    let mut broker = lone(|config| config.limits.things.search_rows_max = 1200);
    let rack = join(&mut broker, "rack");
    for number in 0..1500 {
        let tags = format!(
            "<str name='MAN' value='{}'/><num name='V' value='{number}'/>",
            "a".repeat(40)
        );
        broker.say(
            rack,
            &iq(
                "set",
                SERVICE,
                &format!("<register xmlns='urn:nf:iot:disco:1.0' id='{number}' selfOwned='true'>{tags}</register>"),
            ),
        );
    }
    let search = |second: &str| {
        iq(
            "get",
            SERVICE,
            &format!(
                "<search xmlns='urn:nf:iot:disco:1.0' maxCount='50'><strGt name='MAN' value='a'/>{second}</search>"
            ),
        )
    };
    for (above, things, examined) in [(1496, 3, 3), (1000, 50, 51), (-1, 50, 51)] {
        broker.counted.clear();
        let heard = broker.say(rack, &search(&format!("<numGt name='V' value='{above}'/>")));
        assert_eq!(heard.matches("<thing ").count(), things);
        assert_eq!(broker.counted, [Event::Things(Activity::Searched(examined))]);
    }
    // It would never end in an engine that backtracks; here it reaches the limit of rows.
    has(
        &broker.say(rack, &search("<strRegEx name='MAN' value='(a+)+b'/>")),
        "examines too many",
    );
}

#[test]
fn a_distributed_search_reaches_each_peer_once() {
    let mut broker = lone(|config| config.things.peers = vec![bare("east"), bare("west")]);
    let [_, _, guest] = household(&mut broker);
    let [east, west] = ["east", "west"].map(|name| join(&mut broker, name));
    let subscribe = iq(
        "set",
        SERVICE,
        "<pubsub xmlns='http://jabber.org/protocol/pubsub'><subscribe node='nf:debby'/></pubsub>",
    );
    for (conn, answer) in [(east, "subscribed"), (west, "subscribed"), (guest, "<forbidden ")] {
        has(&broker.say(conn, &subscribe), answer);
    }
    has(
        &broker.say(
            guest,
            &iq(
                "get",
                SERVICE,
                "<search xmlns='urn:nfi:iot:disco:1.0' distributed='true'/>",
            ),
        ),
        "<thing jid='lamp@",
    );
    let [event, _] = [east, west].map(|peer| payload(&only(&broker.heard(peer))).clone());
    let query = payload(payload(payload(&event))).clone();
    let found = |id| {
        iq(
            "set",
            SERVICE,
            &format!(
                "<result xmlns='urn:nfi:iot:disco:1.0' qid='{id}'><found><thing jid='far@example.net'/></found></result>"
            ),
        )
    };
    broker.say(east, &found(query.attr("qid").unwrap()));
    has(&broker.heard(guest), "far@example.net");

    // It comes back in a loop.
    assert_eq!(
        broker.say(west, &format!("<message to='{SERVICE}'>{}</message>", text(&event))),
        ""
    );
    assert_eq!(broker.heard(east), "");

    // A peer's search is answered and passed on, and so are its results.
    let other = iq("get", SERVICE, &text(&query.clone().with_attr("qid", "other")));
    has(&broker.say(guest, &other), "<forbidden ");
    has(&broker.say(west, &other), "<thing jid='lamp@");
    has(&broker.heard(east), "qid='other'");
    broker.say(east, &found("other"));
    has(&broker.heard(west), "far@example.net");
}
