use std::net::{IpAddr, Ipv4Addr};

use heronry_broker::{edge::Activity, link::ToEdge};

use super::*;
use crate::shard::ShardLimits;

const HERE: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

fn registry() -> Arc<ConnectionRegistry> {
    let id = EdgeId {
        node: NodeId(1),
        start: 2,
    };
    let inboxes = Arc::new(Inboxes::new(&ShardLimits::default()));
    let outboxes = Arc::new(Outboxes::default());
    Arc::new(ConnectionRegistry::new(
        id,
        ShardMap::even(2),
        inboxes,
        outboxes,
        Traces::off(),
    ))
}

#[test]
fn a_lower_term_is_not_heard_any_more() {
    let registry = registry();
    let (shard, one, two) = (ShardId(1), Term { term: 1, round: 0 }, Term { term: 2, round: 0 });
    registry.lead(shard, NodeId(1), one, 0, Lazy::NONE);
    registry.leading(shard, one);
    registry.lead(shard, NodeId(1), two, 0, Lazy::NONE);
    registry.leading(shard, one);
    assert_eq!(
        registry.leadership(shard),
        ShardLeadership {
            term: two,
            epoch: 2,
            lazy: Lazy::NONE,
            leads: false,
            elsewhere: false,
        }
    );
    let mailbox = registry.connections.open(HERE);
    registry.enter_slot(&mailbox, 4095);
    let (conn, waker) = (mailbox.conn(), std::task::Waker::noop());
    registry.take_from(shard, one, ToEdge::Detached { conn }, &mut Vec::new());
    assert!(mailbox.take(waker).messages.is_empty());
    registry.take_from(shard, two, ToEdge::Detached { conn }, &mut Vec::new());
    assert_eq!(mailbox.take(waker).messages.len(), 1);
}

#[test]
fn logins_pause_after_a_lost_leader_and_not_after_a_start_or_a_hand_over() {
    let (registry, shard, term) = (registry(), ShardId(0), |term| Term { term, round: 0 });
    let lead = |node, term| {
        registry.lead(shard, NodeId(node), term, 0, Lazy::NONE);
        registry.leading(shard, term);
        registry.credit.has_had_lull()
    };
    assert!(!lead(2, term(1)));
    assert!(!lead(2, term(2)));
    registry.resigned(shard, term(2));
    assert!(!lead(3, term(3)));
    registry.unreachable(NodeId(3));
    assert!(lead(2, term(4)));
}

#[test]
fn a_lead_with_more_shards_silences_the_former_map_and_reaches_only_its_slots() {
    let registry = registry();
    let term = |term| Term { term, round: 0 };
    for shard in [0, 1].map(ShardId) {
        registry.lead(shard, NodeId(1), term(1), 0, Lazy::NONE);
        registry.leading(shard, term(1));
    }
    let [stays, moves] = [2048, 4095].map(|slot| {
        let mailbox = registry.connections.open(HERE);
        registry.enter_slot(&mailbox, slot);
        mailbox
    });
    registry.lead(ShardId(3), NodeId(1), term(2), 4, Lazy::NONE);
    registry.leading(ShardId(3), term(2));
    assert_eq!(registry.leadership_of(4095).shard, ShardId(3));
    assert!(!registry.leadership_of(0).known.leads);

    let (conn, waker) = (stays.conn(), std::task::Waker::noop());
    registry.take_from(ShardId(1), term(1), ToEdge::Detached { conn }, &mut Vec::new());
    registry.lead(ShardId(1), NodeId(1), term(2), 0, Lazy::NONE);
    registry.leading(ShardId(1), term(2));
    assert!(stays.take(waker).messages.is_empty());
    let told = moves.take(waker).messages;
    assert!(matches!(told[..], [ToConnection::Lead(_), ToConnection::Leading(..)]));

    registry.lead(ShardId(1), NodeId(1), term(3), 4, Lazy::NONE);
    assert_eq!(stays.take(waker).messages.len(), 1);
    assert!(moves.take(waker).messages.is_empty());
}

/// An edge with three connections of the second shard, of which only the first is listed.
fn mostly_idle() -> (Arc<ConnectionRegistry>, [Arc<ConnectionMailbox>; 3]) {
    let (registry, term) = (registry(), Term { term: 1, round: 0 });
    for shard in [0, 1].map(ShardId) {
        registry.lead(shard, NodeId(1), term, 0, Lazy::ALL);
        registry.leading(shard, term);
    }
    let mailboxes = [Activity::Busy, Activity::IdleXmpp, Activity::IdleMqtt].map(|activity| {
        let mailbox = registry.connections.open(HERE);
        registry.enter_slot(&mailbox, 4095);
        mailbox.rest(activity);
        mailbox
    });
    registry.unlist_idle();
    registry.unlist_idle();
    (registry, mailboxes)
}

fn taken(mailbox: &ConnectionMailbox) -> Vec<ToConnection> {
    mailbox.take(std::task::Waker::noop()).messages
}

#[test]
fn a_lazy_lead_leaves_out_the_idle_connections_of_its_protocols() {
    let only_mqtt = Lazy {
        xmpp: false,
        mqtt: true,
    };
    for (lazy, told) in [(Lazy::ALL, [2, 0, 0]), (only_mqtt, [2, 2, 0]), (Lazy::NONE, [2, 2, 2])] {
        let ((registry, mailboxes), term) = (mostly_idle(), Term { term: 2, round: 0 });
        registry.lead(ShardId(1), NodeId(1), term, 0, lazy);
        registry.leading(ShardId(1), term);
        assert_eq!(mailboxes.each_ref().map(|mailbox| taken(mailbox).len()), told);
    }
}

#[test]
fn a_silent_connection_hears_of_the_new_term_before_anything_in_it() {
    let ((registry, [_, speaks, is_sent]), term) = (mostly_idle(), Term { term: 2, round: 0 });
    let told = registry.leadership_of(4095);
    registry.lead(ShardId(1), NodeId(1), term, 0, Lazy::ALL);
    registry.leading(ShardId(1), term);
    registry.list(&speaks, 4095, Some(told));
    for mailbox in [speaks, is_sent] {
        let conn = mailbox.conn();
        registry.take_from(ShardId(1), term, ToEdge::Detached { conn }, &mut Vec::new());
        let told = taken(&mailbox);
        assert!(matches!(told[..], [ToConnection::Standing(_, known), ToConnection::Shard(_)] if known.term == term));
    }
}

#[test]
fn the_roll_call_reaches_each_connection_once_within_its_credit() {
    let ((registry, mailboxes), term) = (mostly_idle(), Term { term: 2, round: 0 });
    registry.lead(ShardId(1), NodeId(1), term, 0, Lazy::ALL);
    for called in [[1, 1, 0], [0, 0, 1], [0, 0, 0]] {
        registry.take_from(ShardId(1), term, ToEdge::RollCall { credit: 2 }, &mut Vec::new());
        let is_call = |message: &&ToConnection| matches!(message, ToConnection::Called(_));
        assert_eq!(
            mailboxes.each_ref().map(|it| taken(it).iter().filter(is_call).count()),
            called
        );
    }
}
