//! Requests of the admin port in the name of an account.

use super::*;
use heronry_broker::browse::{Browse, Browsing, Errand};
use heronry_broker::shard::{Administer, Administered, Inspect};
use heronry_broker::testkit::Fault;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{IqType, Stanza};

const BRIDGE: &str = "<bridge xmlns='urn:heronry:things:0' generation='xep'/>";
const SET: &str = "<set xmlns='urn:xmpp:iot:control'><boolean name='On' value='true'/></set>";
const READ: &str = "<req xmlns='urn:xmpp:iot:sensordata' seqnr='1' momentary='true'/>";

/// An errand as the admin port runs it.
struct Running {
    shard: usize,
    errand: Errand,
}

impl Running {
    fn begin(world: &mut World, id: u64, name: &str, (type_, to): (IqType, &str), payload: &str) -> Self {
        let request = Stanza::iq(type_, "q", Some(&only(payload)))
            .with_from(bare(name))
            .with_to(Jid::parse(to).unwrap());
        let errand = Errand {
            id: id << 8,
            request: request.encode(),
            repeat: false,
        };
        let shard = world.shard_of(&bare(name));
        let mut running = Self { shard, errand };
        running.ask(world);
        running
    }

    fn ask(&mut self, world: &mut World) {
        let what = Some(Browse::Errand(self.errand.clone()));
        world.administered.clear();
        world.administer(self.shard, Administer::Inspect(Inspect::Browse(Browsing { what })));
        self.errand.repeat = true;
    }

    /// The replies as text.
    fn end(mut self, world: &mut World) -> String {
        for _ in 0..10 {
            world.calm();
            let replies = match world.administered.pop() {
                Some(Administered::Findings(found)) => found.browsed.unwrap().replies,
                Some(Administered::Unknown) => return "no account".to_owned(),
                _ => Vec::new(),
            };
            if !replies.is_empty() {
                let replies = replies.into_iter().map(|reply| Stanza::decode(reply).unwrap());
                return replies.map(|reply| text(&reply.root_element().unwrap())).collect();
            }
            self.ask(world);
        }
        panic!("the errand does not end");
    }
}

/// A lamp that is registered and claimed by errands, and is awake.
fn claimed_lamp(seed: u64) -> World {
    let mut world = cluster(seed, ["lamp", "owner", "guest"]);
    let steps = [("lamp", REGISTER), ("lamp", BRIDGE), ("owner", CLAIM)];
    for (id, (name, payload)) in (1..).zip(steps) {
        let errand = Running::begin(&mut world, id, name, (IqType::Set, SERVICE), payload);
        has(&errand.end(&mut world), "type='result'");
    }
    world.say(&full("lamp"), &only("<presence/>"));
    world.quiet();
    world
}

#[test]
fn an_errand_has_the_rights_of_its_account() {
    let mut world = claimed_lamp(1);
    let mut set = |id, name| Running::begin(&mut world, id, name, (IqType::Set, TWIN), SET).end(&mut world);
    has(&set(10, "guest"), "<forbidden ");
    assert_eq!(set(11, "nobody"), "no account");
    let questions = "<getQuestions xmlns='urn:heronry:things:rules:0' jid='lamp@example.org'/>";
    let mut ask = |id, name| Running::begin(&mut world, id, name, (IqType::Get, SERVICE), questions).end(&mut world);
    has(&ask(12, "owner"), "remoteJid='guest@example.org'");
    has(&ask(13, "guest"), "<item-not-found ");
}

#[test]
fn a_read_ends_with_the_last_part_of_its_sensor_data() {
    let mut world = claimed_lamp(2);
    let errand = Running::begin(&mut world, 10, "owner", (IqType::Get, TWIN), READ);
    let asked = world.hear(&full("lamp")).unwrap();
    let head = format!(
        "xmlns='urn:xmpp:iot:sensordata' seqnr='{}'",
        payload(&asked).attr("seqnr").unwrap()
    );
    world.say(&full("lamp"), &only(&result(&asked, &format!("<accepted {head}/>"))));
    for (name, done) in [("First", false), ("Last", true)] {
        world.quiet();
        let field = format!("<timestamp value='2026-01-02T15:22:33Z'><int name='{name}' value='1'/></timestamp>");
        let fields = format!("<fields {head} done='{done}'><node nodeId=''>{field}</node></fields>");
        let message = format!("<message to='{SERVICE}'>{fields}</message>");
        world.say(&full("lamp"), &only(&message));
    }
    let replies = errand.end(&mut world);
    has(&replies, "'First'");
    has(&replies, "'Last'");
    assert_eq!(world.quiet().len(), 0, "the owner's session gets none of it");
}

#[test]
fn a_thing_is_set_once_when_a_leader_dies() {
    for seed in 0..24 {
        let mut world = claimed_lamp(seed);
        let mut errand = Running::begin(&mut world, 10, "owner", (IqType::Set, TWIN), SET);
        world.run(seed as usize / 2);
        world.fault(Fault::Leader {
            shard: world.shard_of(&bare(["owner", "lamp"][seed as usize % 2])),
            keep_messages: seed & 2 == 0,
            keep_batches: seed & 4 == 0,
        });
        let mut heard = world.quiet();
        errand.ask(&mut world);
        heard.extend(world.quiet());
        assert_eq!(heard.len(), 1, "seed {seed}: {heard:?}");
        world.say(&full("lamp"), &only(&result(&heard[0].1, "")));
        has(&errand.end(&mut world), "<setResponse ");
    }
}
