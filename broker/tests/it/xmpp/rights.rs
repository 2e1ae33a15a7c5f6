//! Rights that are taken away: nothing that is published after somebody was told so reaches who has lost them, however
//! many publish at the same time, on whatever shards, and whoever leads them.

use std::collections::BTreeSet;

use crate::world::World;
use heronry_broker::testkit::conversation::{self, Conversation, Stage};
use heronry_broker::testkit::{Fault, Seed, Stall, Topology};
use heronry_xmpp::jid::FullJid;
use heronry_xmpp::xml::{Element, Limits};

const OWNER: &str = "owner@example.org/desk";
/// Publishes to the owner's nodes, from another account.
const PAL: &str = "pal@example.org/desk";
/// Loses her rights, and gets them back.
const ZOE: &str = "zoe@example.org/desk";

const PUBSUB: &str = "http://jabber.org/protocol/pubsub";

/// Nodes of each kind: they are spread over the shards.
const NODES: usize = 4;

/// How a right is taken away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    /// Another access model.
    Whitelist,
    /// She becomes an outcast.
    Outcast,
    /// An owner ends her subscription.
    Unsubscribed,
    /// She does.
    Unsubscribes,
    /// The node is deleted, and made anew.
    Deleted,
    /// Who sees the owner's presence may subscribe: she does no more.
    Removed,
    /// Who is in a group of the owner's roster may: she is in none.
    Regrouped,
    /// The owner blocks her; the node is the account's own.
    Blocked,
}

const WAYS: [Way; 8] = [
    Way::Whitelist,
    Way::Outcast,
    Way::Unsubscribed,
    Way::Unsubscribes,
    Way::Deleted,
    Way::Removed,
    Way::Regrouped,
    Way::Blocked,
];

impl Way {
    fn access_model(self) -> &'static str {
        match self {
            Self::Removed => "presence",
            Self::Regrouped => "roster",
            _ => "open",
        }
    }

    fn node(self, number: usize) -> String {
        format!("{self:?}-{}", number % NODES)
    }

    /// The attribute `to` of who speaks to the node's service.
    fn service(self) -> &'static str {
        match self {
            Self::Blocked => "owner@example.org",
            _ => "pubsub.example.org",
        }
    }
}

fn full(jid: &str) -> FullJid {
    FullJid::parse(jid).expect("a proper address")
}

fn element(xml: &str) -> Element {
    Element::parse(xml, &Limits::trusted()).expect("an element")
}

fn published(node: &str, item: &str) -> String {
    format!(
        "<pubsub xmlns='{PUBSUB}'><publish node='{node}'><item id='{item}'><reading xmlns='urn:x'/></item></publish></pubsub>"
    )
}

struct Stand {
    world: World,
    asked: usize,
    /// What Zoe has heard of, by the ids of items.
    heard: BTreeSet<String>,
}

impl Stand {
    fn new(topology: Topology, seed: u64) -> Self {
        let text = "owner and zoe see each other\n\
                    owner/desk connects managed\n\
                    pal/desk connects managed\n\
                    zoe/desk connects managed\n\
                    owner/desk > <presence/>\n\
                    pal/desk > <presence/>\n\
                    zoe/desk > <presence/>\n";
        let conversation = Conversation::read(text).expect("a conversation");
        let mut world = World::stage(topology, seed, &conversation);
        // What they hear meanwhile is of no interest.
        let _ = conversation::play(&conversation, &mut world);
        world.quiet();
        let mut stand = Self {
            world,
            asked: 0,
            heard: BTreeSet::new(),
        };
        stand.group("<group>friends</group>");
        for way in WAYS {
            for number in 0..NODES {
                stand.create(way, &way.node(number));
                stand.subscribe(way, &way.node(number));
            }
        }
        stand
    }

    /// Somebody asks for something; says whether it was done.
    fn ask(&mut self, who: &str, type_: &str, to: &str, payload: &str) -> bool {
        self.asked += 1;
        let id = format!("ask-{}", self.asked);
        let to = if to.is_empty() {
            String::new()
        } else {
            format!("to='{to}'")
        };
        let iq = format!("<iq xmlns='jabber:client' type='{type_}' id='{id}' {to}>{payload}</iq>");
        self.world.say(&full(who), &element(&iq));
        loop {
            let heard = self
                .world
                .hear(&full(who))
                .unwrap_or_else(|| panic!("no answer to {iq}"));
            if heard.name() == "iq" && heard.attr("id") == Some(&id) {
                return heard.attr("type") == Some("result");
            }
            if who == ZOE {
                self.note(&heard);
            }
        }
    }

    fn must(&mut self, who: &str, type_: &str, to: &str, payload: &str) {
        assert!(self.ask(who, type_, to, payload), "{who} may not: {payload}");
    }

    fn note(&mut self, heard: &Element) {
        let event = heard.child("event", "http://jabber.org/protocol/pubsub#event");
        let items = event
            .into_iter()
            .flat_map(Element::children)
            .flat_map(Element::children);
        let ids = items.filter_map(|item| item.attr("id"));
        self.heard.extend(ids.map(str::to_owned));
    }

    fn create(&mut self, way: Way, node: &str) {
        let field = |name: &str, value: &str| format!("<field var='pubsub#{name}'><value>{value}</value></field>");
        let fields = [
            field("access_model", way.access_model()),
            field("publish_model", "open"),
            field("send_last_published_item", "never"),
            field("roster_groups_allowed", "friends"),
        ];
        let form = format!(
            "<x xmlns='jabber:x:data' type='submit'><field var='FORM_TYPE'><value>{PUBSUB}#node_config</value></field>{}</x>",
            fields.concat()
        );
        let create = format!("<pubsub xmlns='{PUBSUB}'><create node='{node}'/><configure>{form}</configure></pubsub>");
        self.must(OWNER, "set", way.service(), &create);
    }

    fn subscribe(&mut self, way: Way, node: &str) {
        let subscribe = format!("<pubsub xmlns='{PUBSUB}'><subscribe node='{node}' jid='zoe@example.org'/></pubsub>");
        self.must(ZOE, "set", way.service(), &subscribe);
    }

    /// Somebody publishes, and does not wait for the answer.
    fn publish(&mut self, who: &str, way: Way, node: &str, item: &str) {
        self.asked += 1;
        let publish = format!(
            "<iq xmlns='jabber:client' type='set' id='publish-{}' to='{}'>{}</iq>",
            self.asked,
            way.service(),
            published(node, item)
        );
        self.world.say(&full(who), &element(&publish));
    }

    /// Zoe's item in the owner's roster.
    fn group(&mut self, groups: &str) {
        let item = format!("<query xmlns='jabber:iq:roster'><item jid='zoe@example.org'>{groups}</item></query>");
        self.must(OWNER, "set", "", &item);
    }

    fn owns(&mut self, what: &str) {
        let request = format!("<pubsub xmlns='{PUBSUB}#owner'>{what}</pubsub>");
        self.must(OWNER, "set", "pubsub.example.org", &request);
    }

    fn configure(&mut self, node: &str, access_model: &str) {
        self.owns(&format!(
            "<configure node='{node}'><x xmlns='jabber:x:data' type='submit'><field var='FORM_TYPE'><value>{PUBSUB}#node_config</value></field>\
             <field var='pubsub#access_model'><value>{access_model}</value></field></x></configure>"
        ));
    }

    fn affiliate(&mut self, node: &str, affiliation: &str) {
        self.owns(&format!(
            "<affiliations node='{node}'><affiliation jid='zoe@example.org' affiliation='{affiliation}'/></affiliations>"
        ));
    }

    fn block(&mut self, command: &str) {
        let request = format!("<{command} xmlns='urn:xmpp:blocking'><item jid='zoe@example.org'/></{command}>");
        self.must(OWNER, "set", "", &request);
    }

    /// Returns when somebody has been told that it is done.
    fn take(&mut self, way: Way, node: &str) {
        match way {
            Way::Whitelist => self.configure(node, "whitelist"),
            Way::Outcast => self.affiliate(node, "outcast"),
            Way::Unsubscribed => self.owns(&format!(
                "<subscriptions node='{node}'><subscription jid='zoe@example.org' subscription='none'/></subscriptions>"
            )),
            Way::Unsubscribes => {
                let unsubscribe =
                    format!("<pubsub xmlns='{PUBSUB}'><unsubscribe node='{node}' jid='zoe@example.org'/></pubsub>");
                self.must(ZOE, "set", way.service(), &unsubscribe);
            }
            Way::Deleted => {
                self.owns(&format!("<delete node='{node}'/>"));
                self.create(way, node);
            }
            Way::Removed => self.must(
                OWNER,
                "set",
                "",
                "<query xmlns='jabber:iq:roster'><item jid='zoe@example.org' subscription='remove'/></query>",
            ),
            Way::Regrouped => self.group(""),
            Way::Blocked => self.block("block"),
        }
    }

    fn give_back(&mut self, way: Way, node: &str) {
        match way {
            Way::Whitelist => self.configure(node, "open"),
            Way::Outcast => self.affiliate(node, "none"),
            Way::Unsubscribed | Way::Unsubscribes | Way::Deleted => {}
            Way::Removed => {
                let presence = |type_: &str, to: &str| {
                    element(&format!("<presence xmlns='jabber:client' type='{type_}' to='{to}'/>"))
                };
                self.world.say(&full(OWNER), &presence("subscribed", "zoe@example.org"));
                self.world.say(&full(ZOE), &presence("subscribe", "owner@example.org"));
                self.world.calm();
                self.group("<group>friends</group>");
            }
            Way::Regrouped => self.group("<group>friends</group>"),
            Way::Blocked => self.block("unblock"),
        }
        if way != Way::Blocked {
            self.subscribe(way, node);
        }
        if way == Way::Removed {
            // With it she has lost what the group had let her in for.
            for number in 0..NODES {
                self.subscribe(Way::Regrouped, &Way::Regrouped.node(number));
                self.subscribe(way, &way.node(number));
            }
        }
    }
}

/// Takes rights away and gives them back, so many times; says what should not have been heard, and what should have.
fn race(topology: Topology, seed: u64, changes: usize, faults: bool) -> Vec<String> {
    let mut stand = Stand::new(topology, seed);
    let mut draw = Seed::new(seed ^ 0x7194);
    let mut wrong = Vec::new();
    for change in 0..changes {
        let way = WAYS[draw.below(WAYS.len())];
        let node = way.node(draw.below(NODES));
        // Nobody else publishes to the account's node, and whoever publishes to one that is gone makes it.
        let publisher = match way {
            Way::Blocked | Way::Deleted => OWNER,
            _ => PAL,
        };
        stand.publish(publisher, way, &node, &format!("{change}-open"));
        if faults && draw.below(4) == 0 {
            let fault = Fault::Leader {
                shard: draw.below(3),
                keep_messages: draw.below(2) == 0,
                keep_batches: draw.below(2) == 0,
            };
            let steps = stand.world.steps() + draw.below(60);
            stand.world.expect_fault(steps, fault);
        }
        stand.take(way, &node);
        // Whoever is not let in any more may not publish either. It is evaluated before anything is given back.
        let closed = format!("{change}-closed");
        stand.ask(publisher, "set", way.service(), &published(&node, &closed));
        stand.must(OWNER, "set", way.service(), &published(&node, &closed));
        stand.give_back(way, &node);
        let again = format!("{change}-again");
        if faults {
            stand.publish(publisher, way, &node, &again);
        } else {
            // The next change may take the same right away: this item is heard of before.
            stand.ask(publisher, "set", way.service(), &published(&node, &again));
            stand.world.calm();
        }
        if change % 50 == 49 || change + 1 == changes {
            for (who, heard) in stand.world.quiet() {
                if who.as_str() == ZOE {
                    stand.note(&heard);
                }
            }
        }
        wrong.extend(
            stand
                .heard
                .extract_if(.., |item| item.ends_with("closed"))
                .map(|item| format!("{way:?}: {item}")),
        );
    }
    let missed = (0..changes).map(|change| format!("{change}-again"));
    wrong.extend(
        missed
            .filter(|item| !faults && !stand.heard.contains(item))
            .map(|item| format!("missed {item}")),
    );
    wrong
}

#[test]
fn nobody_hears_what_is_published_after_the_right_to_it_was_taken_away() {
    let mut wrong = Vec::new();
    for (topology, seed) in [(Topology::Apart, 1), (Topology::Together, 2), (Topology::Alone, 3)] {
        wrong.extend(race(topology, seed, 2500, false));
    }
    assert!(wrong.is_empty(), "{} times: {:?}", wrong.len(), wrong.first());
}

#[test]
fn nor_when_leaders_change() {
    let mut wrong = Vec::new();
    for seed in 10..20 {
        wrong.extend(race(Topology::Apart, seed, 250, true));
    }
    assert!(wrong.is_empty(), "{} times: {:?}", wrong.len(), wrong.first());
}

#[test]
fn an_unsubscribed_that_a_silent_shard_has_not_confirmed_gets_an_error() {
    let mut world = Stand::new(Topology::Apart, 1).world;
    let home = world.shard_of(&full(OWNER).bare());
    world.stanzas_of("owner");
    for shard in (0..3).filter(|shard| *shard != home) {
        world.stall(Stall::Shard(shard));
    }
    world.stanza("owner", "<presence type='unsubscribed' to='zoe@example.org'/>");
    (0..28).for_each(|_| world.sleep(1));
    let heard = world.stanzas_of("owner");
    assert!(heard.contains("<recipient-unavailable"), "{heard}");
}

#[test]
fn a_repeated_revocation_is_no_success_while_a_silent_shard_lacks_the_first() {
    let set = |item: &str| format!("<iq type='set' id='1'><query xmlns='jabber:iq:roster'>{item}</query></iq>");
    let requests = [
        set("<item jid='zoe@example.org'/>"),
        set("<item jid='zoe@example.org' subscription='remove'/>"),
        "<presence type='unsubscribed' to='zoe@example.org'/>".to_owned(),
    ];
    for (request, changes_leader) in requests.iter().flat_map(|it| [(it, false), (it, true)]) {
        let mut world = Stand::new(Topology::Apart, 1).world;
        let is_refused = |world: &mut World| {
            let mut heard = world.stanza("owner", request);
            (0..28).for_each(|_| world.sleep(1));
            heard += &world.stanzas_of("owner");
            heard.contains("<recipient-unavailable")
        };
        let home = world.shard_of(&full(OWNER).bare());
        for shard in (0..3).filter(|shard| *shard != home) {
            world.stall(Stall::Shard(shard));
        }
        assert!(is_refused(&mut world), "{request}");
        if changes_leader {
            world.fault(Fault::Leader {
                shard: home,
                keep_messages: true,
                keep_batches: true,
            });
        }
        assert!(is_refused(&mut world), "{request}, {changes_leader}");
        world.go_on();
        assert!(!is_refused(&mut world), "{request}, {changes_leader}");
    }
}

/// More are subscribed than are looked at at once, and the owner does not wait for an answer before it publishes.
#[test]
fn a_node_with_many_subscribers_is_closed_before_anything_else_happens_to_it() {
    let (way, node) = (Way::Whitelist, "many");
    let begin = |topology| {
        let mut stand = Stand::new(topology, 5);
        stand.create(way, node);
        // Of all these the one that is there is looked at last.
        for resource in (0..200).map(|number| format!("a-{number}")).chain(["desk".to_owned()]) {
            let subscribe = format!(
                "<pubsub xmlns='{PUBSUB}'><subscribe node='{node}' jid='zoe@example.org/{resource}'/></pubsub>"
            );
            stand.must(ZOE, "set", way.service(), &subscribe);
        }
        stand.world.quiet();
        stand
    };
    let close = |stand: &mut Stand| {
        let form = format!(
            "<iq xmlns='jabber:client' type='set' id='close' to='pubsub.example.org'><pubsub xmlns='{PUBSUB}#owner'>\
             <configure node='{node}'><x xmlns='jabber:x:data' type='submit'><field var='FORM_TYPE'><value>{PUBSUB}#node_config</value>\
             </field><field var='pubsub#access_model'><value>whitelist</value></field></x></configure></pubsub></iq>"
        );
        stand.world.say(&full(OWNER), &element(&form));
        stand.publish(OWNER, way, node, "closed");
        let heard = stand.world.quiet();
        let answers = heard
            .iter()
            .filter(|(who, heard)| who.as_str() == OWNER && heard.attr("type") == Some("result"));
        let answers = answers.count();
        for (_, heard) in heard.iter().filter(|(who, _)| who.as_str() == ZOE) {
            stand.note(heard);
        }
        assert_eq!((answers, stand.heard.contains("closed")), (2, false));
    };
    for topology in [Topology::Apart, Topology::Alone] {
        close(&mut begin(topology));
    }
    for steps in (0..60).step_by(4) {
        let mut stand = begin(Topology::Apart);
        let (shard, now) = (steps / 4 % 3, stand.world.steps());
        let fault = Fault::Leader {
            shard,
            keep_messages: steps % 8 == 0,
            keep_batches: steps % 12 == 0,
        };
        stand.world.expect_fault(now + steps, fault);
        close(&mut stand);
    }
}

/// A device that subscribes with another resource each time it starts is found all the same.
#[test]
fn who_has_subscribed_with_a_thousand_resources_is_shut_out_with_all_of_them() {
    let (way, node) = (Way::Outcast, "restarts");
    let mut stand = Stand::new(Topology::Apart, 6);
    stand.create(way, node);
    for resource in (0..1000).map(|number| format!("a-{number}")).chain(["desk".to_owned()]) {
        let subscribe =
            format!("<pubsub xmlns='{PUBSUB}'><subscribe node='{node}' jid='zoe@example.org/{resource}'/></pubsub>");
        stand.must(ZOE, "set", way.service(), &subscribe);
    }
    stand.affiliate(node, "outcast");
    stand.publish(PAL, way, node, "closed");
    for (who, heard) in stand.world.quiet() {
        if who.as_str() == ZOE {
            stand.note(&heard);
        }
    }
    assert!(!stand.heard.contains("closed"));
}
