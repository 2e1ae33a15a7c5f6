//! Pages of lists: by cursor and by offset, and what they cost.

use std::collections::BTreeSet;
use std::time::Duration;

use super::*;
use heronry_broker::shard::Event;
use heronry_broker::things::Activity;

const LISTS: [(&str, &str, &str); 4] = [
    ("getDevices", "urn:heronry:things:rules:0", ""),
    ("search", "urn:xmpp:iot:discovery", ""),
    ("search", "urn:xmpp:iot:discovery", "<numNEq name='V' value='7.5'/>"),
    (
        "search",
        "urn:xmpp:iot:discovery",
        "<numGt name='V' value='-1'/><numLt name='V' value='999'/>",
    ),
];

fn request((name, ns, conditions): (&str, &str, &str), attributes: &str) -> String {
    format!("<{name} xmlns='{ns}' {attributes}>{conditions}</{name}>")
}

fn change(verb: &str, number: usize, attributes: &str) -> String {
    format!(
        "<{verb} xmlns='urn:xmpp:iot:discovery' nodeId='{number}' {attributes}><num name='V' value='{number}'/></{verb}>"
    )
}

fn nodes(page: &Element) -> impl Iterator<Item = usize> {
    page.children()
        .map(|thing| thing.attr("nodeId").unwrap().parse().unwrap())
}

#[test]
fn a_cursor_gives_each_thing_once_while_those_that_were_read_leave() {
    let racks = ["a", "b", "c", "d", "e", "f"];
    for (seed, list) in (0..).zip(LISTS) {
        let mut world = cluster(seed, racks.into_iter().chain(["owner"]));
        assert_eq!(BTreeSet::from(racks.map(|rack| world.shard_of(&bare(rack)))).len(), 3);
        for number in 0..30 {
            ask(&mut world, racks[number % 6], "set", &change("register", number, ""));
            ask(&mut world, "owner", "set", &change("mine", number, ""));
            world.quiet();
        }
        let (mut read, mut cursor) = (Vec::new(), Some(String::new()));
        while let Some(at) = cursor {
            let answer = ask(
                &mut world,
                "owner",
                "get",
                &request(list, &format!("maxCount='4' cursor='{at}'")),
            );
            read.extend(nodes(payload(&answer)));
            cursor = payload(&answer).attr("cursor").map(str::to_owned);
            let last = read[read.len() - 1];
            ask(&mut world, racks[last % 6], "set", &change("unregister", last, ""));
        }
        read.sort_unstable();
        assert_eq!(read, Vec::from_iter(0..30), "{list:?}");
    }
}

#[test]
fn a_cursor_gives_each_thing_once_across_splits() {
    let racks = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j"];
    for (seed, list) in (0..).zip(LISTS) {
        let mut world = cluster(seed, racks.into_iter().chain(["owner"]));
        for number in 0..40 {
            ask(&mut world, racks[number % 10], "set", &change("register", number, ""));
            ask(&mut world, "owner", "set", &change("mine", number, ""));
            world.quiet();
        }
        let (mut read, mut cursor, mut splits) = (Vec::new(), Some(String::new()), [6, 24].into_iter());
        while let Some(at) = cursor {
            let next = request(list, &format!("maxCount='2' cursor='{at}'"));
            let answer = ask(&mut world, "owner", "get", &next);
            read.extend(nodes(payload(&answer)));
            cursor = payload(&answer).attr("cursor").map(str::to_owned);
            if let Some(shards) = splits.next() {
                world.split(shards);
            }
        }
        read.sort_unstable();
        assert_eq!(read, Vec::from_iter(0..40), "{list:?}");
    }
}

/// The nodes on a page, and how many rows were examined for it.
fn page(broker: &mut Lone, conn: Conn, list: (&str, &str, &str), offset: usize) -> (Vec<usize>, usize) {
    broker.counted.clear();
    let heard = broker.say(
        conn,
        &iq(
            "get",
            SERVICE,
            &request(list, &format!("offset='{offset}' maxCount='20'")),
        ),
    );
    let [Event::Things(Activity::Searched(examined))] = broker.counted[..] else {
        panic!("{heard}");
    };
    (nodes(payload(&only(&heard))).collect(), examined)
}

#[test]
fn a_page_by_offset_examines_its_own_rows() {
    let mut broker = lone(|_| {});
    let rack = join(&mut broker, "rack");
    for number in 0..200 {
        broker.say(
            rack,
            &iq("set", SERVICE, &change("register", number, "selfOwned='true'")),
        );
    }
    for list in LISTS {
        let pages = Vec::from_iter((0..10).map(|number| page(&mut broker, rack, list, 20 * number)));
        assert!(pages.iter().all(|(_, examined)| *examined <= 21), "{list:?}: {pages:?}");
        assert_eq!(
            BTreeSet::from_iter(pages.iter().flat_map(|(nodes, _)| nodes)).len(),
            200
        );

        // Without a bookmark the page is the same. The list of an owner skips entries, a search rows.
        page(&mut broker, rack, list, 0);
        broker.pass(Duration::from_secs(60));
        let examined = if list.0 == "search" { 41 } else { 21 };
        assert_eq!(page(&mut broker, rack, list, 20), (pages[1].0.clone(), examined));
        broker.pass(Duration::from_secs(60));
    }
}

#[test]
fn a_cursor_that_cannot_be_followed_is_refused() {
    let answer = |level, cursor: &str| {
        let mut broker = lone(|config| config.feature_level = level);
        let owner = join(&mut broker, "owner");
        broker.say(
            owner,
            &iq("get", SERVICE, &request(LISTS[0], &format!("cursor='{cursor}'"))),
        )
    };
    for cursor in ["x", "1.AAAA", "0.AAAA", "0.!"] {
        has(&answer(10, cursor), "the cursor is not one of this list");
    }
    has(&answer(9, ""), "feature level 10");
}
