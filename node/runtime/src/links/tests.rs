use std::sync::{Arc, Mutex};

use bytes::Bytes;
use heronry_broker::{
    devices::{Certificate, Remote},
    edge::Attach,
    link::{
        Addressee, Attachment, Call, Conn, Delivery, EdgeId, Lazy, NodeId, Origin, SessionId, ShardId, Term, ToEdge,
        ToPeer, ToShard, mqtt,
    },
    shard::ShardMap,
};
use heronry_node_telemetry::Traces;
use heronry_node_tls::RevokedIds;
use heronry_rows::Timestamp;
use heronry_xmpp::{
    stanza::{Kind, MessageType, Stanza},
    xml::Element,
};

use super::*;
use crate::{
    edge::ConnectionRegistry,
    shard::{Inboxes, Run, ShardLimits, Take},
    wire::{self, Item},
};

const LEAD: ToEdge = ToEdge::Lead {
    shards: 0,
    lazy: Lazy::NONE,
};
const HERE: EdgeId = EdgeId {
    node: NodeId(1),
    start: 10,
};
const THERE: EdgeId = EdgeId {
    node: NodeId(2),
    start: 20,
};
const SHARD: ShardId = ShardId(1);

const fn term(term: u64, round: u32) -> Term {
    Term { term, round }
}

/// Links that note what is sent.
#[derive(Default)]
struct Noted {
    sent: Mutex<Vec<Bytes>>,
    broken: Mutex<Vec<NodeId>>,
}

impl Noted {
    /// What has been sent since this was asked last.
    fn items(&self) -> Vec<Item> {
        flush_now();
        let frames = std::mem::take(&mut *self.sent.lock().unwrap());
        let read = frames.into_iter().map(|frame| wire::read(frame).unwrap());
        read.flat_map(|(to, items)| {
            assert_eq!(to, THERE.start);
            items
        })
        .collect()
    }

    /// The same, in short.
    fn said(&self) -> Vec<String> {
        let short = |item| match item {
            Item::ToShard { term, .. } => format!("to shard in {}.{}", term.term, term.round),
            Item::ToEdge {
                term,
                message: ToEdge::Lead { .. },
                ..
            } => format!("lead {}.{}", term.term, term.round),
            Item::ToEdge {
                term,
                message: ToEdge::Leading,
                ..
            } => format!("leading {}.{}", term.term, term.round),
            Item::Leads { term, .. } => format!("peers: leading {}.{}", term.term, term.round),
            Item::Resigned { term, .. } => format!("resigned {}.{}", term.term, term.round),
            other => format!("{other:?}"),
        };
        self.items().into_iter().map(short).collect()
    }
}

impl Links for Noted {
    fn send(&self, to: NodeId, frame: Bytes) -> bool {
        assert_eq!(to, THERE.node);
        self.sent.lock().unwrap().push(frame);
        true
    }

    fn break_link(&self, to: NodeId) {
        self.broken.lock().unwrap().push(to);
    }

    fn has_edge(&self, node: NodeId) -> bool {
        node == THERE.node
    }

    fn is_member(&self, node: NodeId) -> bool {
        node == THERE.node || node == NodeId(3)
    }
}

struct Stand {
    links: Arc<Noted>,
    registry: Arc<ConnectionRegistry>,
    router: Arc<Router>,
}

fn stand() -> Stand {
    let limits = ShardLimits {
        inbox_messages_max: 8,
        ..ShardLimits::default()
    };
    let inboxes = Arc::new(Inboxes::new(&limits));
    let outboxes = Arc::new(Outboxes::default());
    let registry = ConnectionRegistry::new(
        HERE,
        ShardMap::even(2),
        Arc::clone(&inboxes),
        Arc::clone(&outboxes),
        Traces::off(),
    );
    let registry = Arc::new(registry);
    let router = Router::new(Arc::clone(&registry), inboxes, outboxes);
    let links = Arc::new(Noted::default());
    router.go_over(Arc::clone(&links) as _);
    Stand {
        links,
        registry,
        router,
    }
}

fn frame(to: EdgeId, items: &[Item]) -> Bytes {
    let mut writer = wire::Writer::default();
    for item in items {
        assert_eq!(writer.add(to.start, item, usize::MAX), None);
    }
    writer.take().unwrap()
}

fn from_there(term: Term, message: ToEdge) -> Item {
    Item::ToEdge {
        from: SHARD,
        term,
        message,
    }
}

fn progress(of: Term) -> (Term, ToShard) {
    let message = ToShard::Progress {
        conn: Conn(1),
        session: SessionId::default(),
        received: 1,
        released: 1,
        voided: Vec::new(),
        inactive: false,
        awaits_answer: false,
    };
    (of, message)
}

#[test]
fn a_node_hears_first_who_leads_and_nothing_of_before_when_it_comes_back() {
    let Stand { links, router, .. } = stand();
    router.announce(SHARD, term(5, 0), 0, &LEAD);
    router.announce(SHARD, term(5, 0), 0, &ToEdge::Leading);
    router.leads(SHARD, term(5, 0));
    assert!(links.said().is_empty(), "there is no link");

    router.up(THERE, false);
    assert_eq!(links.said(), ["lead 5.0", "leading 5.0", "peers: leading 5.0"]);

    // The link breaks and comes back: until another round begins, nothing more is said.
    router.down(THERE);
    router.up(THERE, true);
    router.announce(SHARD, term(5, 0), 0, &ToEdge::Leading);
    let conn = Conn(1);
    router.to_edge(THERE, SHARD, term(5, 0), ToEdge::Detached { conn }, &mut Vec::new());
    assert!(links.said().is_empty(), "what was interrupted goes on");
    router.announce(SHARD, term(5, 1), 0, &LEAD);
    router.announce(SHARD, term(5, 1), 0, &ToEdge::Leading);
    assert_eq!(links.said(), ["lead 5.1", "leading 5.1"]);
    router.resigns(SHARD);
    assert_eq!(links.said(), ["resigned 5.1"]);
    router.down(THERE);
    router.up(THERE, false);
    assert!(links.said().is_empty(), "it leads nothing");
}

/// An edge would take the deliveries that were lost with the link for repeats, once it has had a later one.
#[test]
fn a_shard_that_had_no_lease_when_a_link_came_back_says_nothing_more_in_that_round() {
    let Stand { links, router, .. } = stand();
    router.announce(SHARD, term(5, 0), 0, &ToEdge::Leading);
    router.up(THERE, false);
    links.items();
    router.down(THERE);
    router.resigns(SHARD);
    router.up(THERE, true);
    let conn = Conn(1);
    router.to_edge(THERE, SHARD, term(5, 0), ToEdge::Detached { conn }, &mut Vec::new());
    router.announce(SHARD, term(5, 1), 0, &LEAD);
    assert_eq!(links.said(), ["lead 5.1"]);
}

#[test]
fn a_shard_that_pauses_is_announced_to_shards_and_not_to_edges() {
    let Stand { links, router, .. } = stand();
    router.announce(SHARD, term(5, 0), 0, &LEAD);
    router.announce(SHARD, term(5, 0), 0, &ToEdge::Leading);
    router.leads(SHARD, term(5, 0));
    router.pause(SHARD, term(5, 0));
    router.up(THERE, false);
    assert_eq!(links.said(), ["peers: leading 5.0"]);
    assert_eq!(router.leader(SHARD), Some(HERE.node));
    assert_eq!(router.registry().leader(SHARD), None);
}

#[test]
fn nothing_is_sent_to_a_shard_whose_leader_is_not_known_and_only_the_highest_term_counts() {
    let Stand { links, router, .. } = stand();
    router.up(THERE, false);
    let done = || ToPeer::Done {
        number: 1,
        behind: std::time::Duration::ZERO,
    };
    router.to_peer(ShardId(0), term(1, 0), SHARD, term(3, 0), done());
    assert!(links.items().is_empty());
    let leading = |of| Item::Leads { shard: SHARD, term: of };
    router.message(THERE, frame(HERE, &[leading(term(3, 0))]));
    router.to_peer(ShardId(0), term(1, 0), SHARD, term(3, 0), done());
    assert_eq!(links.items().len(), 1);
    // It has moved here since; what its former leader says late is not believed.
    router.leads(SHARD, term(4, 0));
    links.items();
    router.message(THERE, frame(HERE, &[leading(term(3, 1))]));
    router.to_peer(ShardId(0), term(1, 0), SHARD, term(3, 0), done());
    assert!(links.items().is_empty());
}

#[test]
fn a_connection_is_held_when_a_shard_elsewhere_does_not_keep_up_and_goes_on_when_it_does() {
    let Stand {
        links,
        registry,
        router,
    } = stand();
    router.up(THERE, false);
    let leads = [LEAD, ToEdge::Leading].map(|message| from_there(term(2, 0), message));
    router.message(THERE, frame(HERE, &leads));
    let attached = links.said();
    assert_eq!(attached, ["to shard in 2.0"], "it says what it holds");

    let some = |count: usize| {
        let mut messages: Vec<_> = (0..count).map(|_| progress(term(2, 0))).collect();
        registry.submit(SHARD, Conn(1), &mut messages)
    };
    assert!(some(7));
    assert!(!some(1), "eight wait there");
    assert!(!some(1), "a turn that has begun is not lost");
    assert_eq!(links.items().len(), 9);
    registry.taken(SHARD, term(1, 0), 9, 0);
    assert!(!some(0), "that was of a former term");
    registry.taken(SHARD, term(2, 0), 5, 0);
    assert!(some(1));
}

#[test]
fn after_a_link_has_broken_nothing_is_said_in_the_term_it_broke_in() {
    let Stand {
        links,
        registry,
        router,
    } = stand();
    router.up(THERE, false);
    let leads = [LEAD, ToEdge::Leading].map(|message| from_there(term(2, 0), message));
    router.message(THERE, frame(HERE, &leads));
    links.items();
    router.down(THERE);
    router.up(THERE, true);
    assert!(registry.submit(SHARD, Conn(1), &mut vec![progress(term(2, 0))]));
    assert!(links.items().is_empty());
    let leads = [LEAD, ToEdge::Leading].map(|message| from_there(term(2, 1), message));
    router.message(THERE, frame(HERE, &leads));
    links.items();
    assert!(registry.submit(SHARD, Conn(1), &mut vec![progress(term(2, 0)), progress(term(2, 1))]));
    assert_eq!(links.said(), ["to shard in 2.1"]);
}

#[test]
fn what_makes_no_sense_breaks_the_link_and_what_is_for_a_former_process_is_refused() {
    let Stand {
        links,
        registry,
        router,
    } = stand();
    router.up(THERE, false);
    router.message(THERE, Bytes::from_static(b"\xff\xff\xff"));
    assert_eq!(*links.broken.lock().unwrap(), [THERE.node]);
    let former = EdgeId { start: 9, ..HERE };
    router.message(THERE, frame(former, &[from_there(term(2, 0), LEAD)]));
    let other = EdgeId { start: 19, ..THERE };
    router.message(other, frame(HERE, &[from_there(term(2, 0), LEAD)]));
    assert!(links.items().is_empty(), "it has attached");
    assert!(registry.submit(SHARD, Conn(1), &mut vec![progress(term(2, 0))]));
    assert!(links.items().is_empty());
}

#[test]
fn a_login_with_a_revoked_certificate_reaches_no_shard_and_takes_no_room_of_its_edge() {
    let (router, revoked) = (stand().router, RevokedIds::default());
    router.refuse(revoked.clone());
    router.up(THERE, false);
    let inbox = router.inboxes().of(SHARD).unwrap();
    inbox.open();
    revoked.replace([[6; 16]].into());
    for (id, passed) in [(6, 0), (1, 1)] {
        let certificate = Certificate {
            id: vec![id; 16].into(),
            ..Certificate::default()
        };
        let connect = mqtt::Connect {
            remote: Some(Box::new(Remote::new([127, 0, 0, 1].into(), Some(certificate)))),
            ..mqtt::Connect::default()
        };
        let request = Box::new(mqtt::Request {
            client: "pump@localhost/pump".to_owned(),
            action: Some(mqtt::Action::Connect(Box::new(connect))),
            ..mqtt::Request::default()
        });
        let item = Item::ToShard {
            to: SHARD,
            term: term(2, 0),
            message: ToShard::Mqtt { conn: Conn(1), request },
        };
        router.message(THERE, frame(HERE, &[item]));
        let mut run = Run::default();
        inbox.take(Take::All, &mut run);
        assert_eq!((run.traffic.len(), run.far[0].messages), (passed, 1), "{id}");
    }
}

#[test]
fn an_edge_is_dead_when_its_process_is_known_to_have_ended() {
    let Stand { router, .. } = stand();
    let edge = |node, start| EdgeId {
        node: NodeId(node),
        start,
    };
    assert!(!router.is_dead(HERE));
    assert!(router.is_dead(edge(1, 9)), "this node has started since");
    assert!(!router.is_dead(THERE), "it may come");
    assert!(router.is_dead(edge(4, 1)), "it belongs to the cluster no more");
    router.up(THERE, false);
    assert!(!router.is_dead(THERE));
    assert!(router.is_dead(edge(2, 19)), "it has started since");
    router.down(THERE);
    assert!(!router.is_dead(THERE), "its link is broken, it may live");
    router.lost(THERE);
    assert!(router.is_dead(THERE));
    router.up(edge(2, 21), false);
    assert!(router.is_dead(THERE));
    assert!(!router.is_dead(edge(2, 21)));
}

#[test]
fn a_frame_that_is_long_leaves_at_once() {
    let Stand { links, router, .. } = stand();
    router.up(THERE, false);
    links.items();
    let accepted = ToEdge::Accepted((0..40_000).map(|conn| (Conn(conn), conn)).collect());
    router.to_edge(THERE, SHARD, term(1, 0), accepted, &mut Vec::new());
    assert_eq!(links.sent.lock().unwrap().len(), 1);
}

#[test]
fn what_an_edge_holds_leaves_in_parts_that_are_frames() {
    let Stand {
        links,
        registry,
        router,
    } = stand();
    router.up(THERE, false);
    let lead = from_there(term(2, 0), LEAD);
    router.message(THERE, frame(HERE, std::slice::from_ref(&lead)));
    links.items();
    let attaching = crate::edge::Attaching::of_all(&registry, SHARD);
    for conn in 0..8 {
        attaching.add(Attach::Session(Box::new(large(conn))));
    }
    attaching.add(Attach::Asking(Conn(99)));
    drop(attaching);
    flush_now();
    let frames = links.sent.lock().unwrap().clone();
    assert!(
        frames.iter().all(|frame| frame.len() < 512 << 10),
        "a frame is too long"
    );
    let (mut sessions, mut askings, mut lasts) = (0, 0, Vec::new());
    for item in links.items() {
        let Item::ToShard {
            message:
                ToShard::Attach {
                    sessions: some,
                    asking,
                    last,
                },
            ..
        } = item
        else {
            panic!("{item:?}");
        };
        assert!(
            some.iter()
                .all(|session| session.seen.last() == Some(&Origin::Answer { frame: 19_999 }))
        );
        sessions += some.len();
        askings += asking.len();
        lasts.push(last);
    }
    assert_eq!((sessions, askings), (8, 1));
    assert!(lasts.len() > 2 && lasts.iter().position(|last| *last) == Some(lasts.len() - 1));
}

#[test]
fn an_edge_answers_each_call_of_a_lazy_leader_and_names_what_it_does_not_have() {
    let Stand { links, router, .. } = stand();
    router.up(THERE, false);
    links.items();
    let lead = ToEdge::Lead {
        shards: 0,
        lazy: Lazy::ALL,
    };
    let calls = [
        lead,
        ToEdge::Leading,
        ToEdge::Pull(vec![Conn(7)]),
        ToEdge::RollCall { credit: 1 },
    ];
    router.message(THERE, frame(HERE, &calls.map(|call| from_there(term(2, 0), call))));
    let said = Vec::from_iter(links.items().into_iter().filter_map(|item| match item {
        Item::ToShard { message, .. } => Some(message),
        _ => None,
    }));
    assert!(
        matches!(&said[..], [
            ToShard::Answered(Call::Lead),
            ToShard::Answered(Call::Leading),
            ToShard::Gone(gone),
            ToShard::Attach { last: true, .. },
        ] if gone[..] == [Conn(7)]),
        "{said:?}"
    );
}

/// A session that holds as much as one can.
fn large(conn: u64) -> Attachment {
    let body = Element::new("body", "jabber:client").with_text("x".repeat(300 << 10));
    let stanza = Arc::new(Stanza::new(Kind::Message(MessageType::Chat), [&body]));
    let delivery = Delivery {
        seq: 1,
        origin: Origin::None,
        at: Timestamp(1),
        stanza,
        to: Addressee::Named,
    };
    Attachment {
        session: SessionId::default(),
        conn: Conn(conn),
        full: "juliet@example.org/balcony".parse().unwrap(),
        accepted: 0,
        received: 1,
        released: 0,
        acknowledged: 0,
        seen: (0..20_000).map(|frame| Origin::Answer { frame }).collect(),
        unreleased: vec![delivery],
        presence: None,
        flags: None,
    }
}
