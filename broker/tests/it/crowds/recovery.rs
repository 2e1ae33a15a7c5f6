//! What happens between the slices of recovery.

use heronry_broker::link::mqtt::peer::PeerBody;
use heronry_broker::link::{Attachment, Delivery, Forward, Origin, Term, UnderWay};
use heronry_broker::split;

use super::*;

pub(super) const OTHER: ShardId = ShardId(1);
pub(super) const TERM: Term = Term { term: 1, round: 0 };

pub(super) fn message_for(name: &str, id: u64) -> String {
    format!("<message to='{name}@example.org/a' from='sender@example.org/a' type='chat' id='{id}'><body/></message>")
}

#[test]
fn a_client_of_a_dead_edge_that_returns_before_the_sweep_takes_over_nothing_and_stays() {
    let mut crowd = Crowd::new(false).with_clients();
    let version = crowd.account("fleet");
    crowd.step(|shard, io| shard.edge_died(EDGE, io));
    // Its name is the last one.
    crowd.connect(999, CROWD, version);
    crowd.run();
    assert_eq!(crowd.counts(), (1, CROWD - 1));
    assert!(!crowd.notices.contains(&Notice::Closed(0x8E)));
}

#[test]
fn a_dead_core_costs_no_pass_through_the_clients_and_many_dead_edges_cost_two() {
    let mut crowd = Crowd::new(false).with_clients();
    let (version, process) = (crowd.account("fleet"), |start| EdgeId { start, ..EDGE });
    for start in 2..=8 {
        crowd.edge = process(start);
        crowd.connect(CROWD + start, 0, version);
        crowd.run();
    }
    let mut rows_read_for = |dead: &[u64]| {
        crowd.rows_read = 0;
        for start in dead {
            crowd.step(|shard, io| shard.edge_died(process(*start), io));
        }
        crowd.run();
        crowd.rows_read
    };
    let [core, one, six] = [&[9][..], &[2], &[3, 4, 5, 6, 7, 8]].map(&mut rows_read_for);
    assert!(core < 10 && one > CROWD as usize, "{core} and {one}");
    assert!(six < 3 * one, "{six} against {one}");
    assert_eq!(crowd.counts(), (CROWD, 7));
}

#[test]
fn the_connections_of_a_dead_edge_end_in_smaller_slices_while_commits_are_late() {
    let mut crowd = Crowd::new(false).with_clients();
    crowd.step(|shard, io| shard.edge_died(EDGE, io));
    let mut slice_after = |commit_millis| {
        for _ in 0..6 {
            crowd.elapsed += Duration::from_millis(commit_millis);
            crowd.round();
        }
        let batches = crowd.pending.iter().filter(|it| matches!(it, Output::Propose { .. }));
        batches.count()
    };
    let [in_time, late, in_time_again] = [5, 200, 5].map(&mut slice_after);
    assert!(late > 0 && late <= in_time / 4, "{late} against {in_time}");
    assert!(in_time_again >= 4 * late, "{in_time_again} against {late}");
    crowd.run();
    assert_eq!(crowd.counts(), (0, CROWD));
}

#[test]
fn the_copies_for_a_split_are_made_in_smaller_slices_while_commits_are_late() {
    let mut crowd = Crowd::new(false).with_clients();
    crowd.administer(Administer::Split(split::Step {
        action: split::Action::Prepare,
        shards: 2,
        attempt: 1,
    }));
    let writes_of = |output: &Output| match output {
        Output::Propose { batch, .. } => batch.writes.len(),
        _ => 0,
    };
    let [late, in_time] = [200, 5].map(|commit_millis| {
        for _ in 0..4 {
            crowd.elapsed += Duration::from_millis(commit_millis);
            crowd.round();
        }
        crowd.pending.iter().map(writes_of).sum::<usize>()
    });
    assert!(late > 1 && late <= in_time / 4, "{late} against {in_time}");
}

#[test]
fn a_slice_of_a_takeover_is_smaller_if_it_has_waited_long_for_its_turn() {
    let [in_time, late] = [0, 200].map(|waited_millis| {
        let mut crowd = Crowd::new(false).with_devices();
        crowd.shard = Shard::new(ShardId(0), Arc::clone(probe::config(&crowd.shard)));
        crowd.step(|shard, io| shard.lead(2, io).unwrap());
        crowd.run();
        crowd.step(|shard, io| shard.edge_died(EDGE, io));
        crowd.run();
        // The first tick begins the pass, and each doubles its slices.
        (0..6).for_each(|_| crowd.step(Shard::tick));
        (crowd.rows_read, crowd.elapsed) = (0, crowd.elapsed + Duration::from_millis(waited_millis));
        crowd.step(|shard, io| shard.recover(io).unwrap());
        crowd.rows_read
    });
    assert!(late > 0 && late <= in_time / 4, "{late} against {in_time}");
}

#[test]
fn deliveries_under_way_to_a_dead_edge_are_stored_once_in_slices() {
    for starts_over in [false, true] {
        let mut crowd = Crowd::new(false).with_devices();
        crowd.shard = Shard::new(ShardId(0), Arc::clone(probe::config(&crowd.shard)));
        crowd.step(|shard, io| shard.lead(2, io).unwrap());
        crowd.run();
        let sender = SessionId {
            term: 7,
            ..crowd.sessions[&0].0
        };
        let stanza = |conn| Arc::new(testing::stanza(&message_for(&format!("d{conn}"), conn)));
        let sessions = Vec::from_iter(crowd.sessions.iter().map(|(conn, (session, _))| UnderWay {
            session: *session,
            deliveries: vec![Delivery {
                seq: 1,
                to: Default::default(),
                at: Timestamp(1_700_000_000_000_000),
                origin: Origin::Frame {
                    session: sender,
                    frame: conn + 1,
                },
                stanza: stanza(*conn),
            }],
        }));
        let report = ToReplica::UnderWay { sessions, last: false };
        crowd.step(|shard, io| shard.from_replica(EDGE, shard.term(), report, io));
        for round in 0..=u8::from(starts_over) {
            if round > 0 {
                crowd.round();
                crowd.pending.clear();
                crowd.step(|shard, io| shard.failed(io).unwrap());
                crowd.run();
            }
            crowd.elapsed += Duration::from_secs(5);
            crowd.step(Shard::tick);
            crowd.take_over();
            crowd.assert_little_is_ahead();
        }
        for conn in (0..CROWD).step_by(100) {
            let repeat = ToPeer::Forward(Forward {
                session: sender,
                frame: conn + 1,
                settled: 0,
                repeat: true,
                stanza: stanza(conn),
                query: None,
                identity: Default::default(),
            });
            crowd.step(|shard, io| shard.from_peer(OTHER, TERM, shard.term(), repeat, io));
        }
        crowd.administer(Administer::Disable(jid(&format!("d{}", CROWD - 1))));
        crowd.run();
        assert_eq!((crowd.counts(), crowd.rows(Table::Stored)), ((0, 0), CROWD));
    }
}

/// A shard with a device and a client, and a name and a topic of the other shard.
pub(super) fn beside_another_shard() -> (Crowd, String, String) {
    beside_another_shard_at(heronry_broker::levels::HIGHEST)
}

/// The same at a feature level.
pub(super) fn beside_another_shard_at(feature_level: u32) -> (Crowd, String, String) {
    let config = Config {
        feature_level,
        recovery_slice: 2,
        ..Config::alone("example.org", 2)
    };
    let name_in = |shard, address: fn(&str) -> String| {
        let mut names = (0..).map(|number| format!("n{number}"));
        names.find(|name| config.shard_of(&address(name)) == shard).unwrap()
    };
    let [here, there] = [ShardId(0), OTHER].map(|shard| name_in(shard, |name| jid(name).to_string()));
    let topic = name_in(OTHER, |name| format!("pubsub.example.org/{name}"));
    let mut crowd = Crowd::of(config);
    crowd.fleet.clone_from(&here);
    let version = crowd.account(&here);
    crowd.bind(0, &here, false);
    crowd.connect(0, 0, version);
    crowd.run();
    (crowd, there, topic)
}

#[test]
fn repeats_for_a_new_leader_are_sliced_and_no_later_message_overtakes_them() {
    let (mut crowd, there, topic) = beside_another_shard();
    let send = |crowd: &mut Crowd, frame| {
        crowd.submit(0, &message_for(&there, frame), None);
        crowd.publish(0, frame, &topic, (frame != 6).into());
    };
    let frames = |crowd: &Crowd| {
        let (mut stanzas, mut publishes) = (Vec::new(), Vec::new());
        for message in &crowd.to_peers {
            match message {
                ToPeer::Forward(forward) => stanzas.push(forward.frame),
                ToPeer::Mqtt(message) => {
                    if let Some(PeerBody::Publish(publish)) = &message.body {
                        publishes.push(publish.frame);
                    }
                }
                _ => {}
            }
        }
        [stanzas, publishes]
    };
    (1..=5).for_each(|frame| send(&mut crowd, frame));
    crowd.run();
    crowd.step(|shard, io| shard.peer_leads(OTHER, TERM, io));
    send(&mut crowd, 6);
    assert_eq!(frames(&crowd), [[1, 2]; 2]);
    crowd.run();
    send(&mut crowd, 7);
    assert_eq!(frames(&crowd), [[1, 2, 3, 4, 5, 6, 7]; 2]);
}

#[test]
fn an_edge_that_dies_while_the_shard_takes_over_loses_what_it_has_attached() {
    let mut crowd = Crowd::of(Config {
        recovery_slice: 1,
        ..Config::alone("example.org", 1)
    });
    let version = crowd.account("fleet");
    crowd.bind(0, "d0", false);
    crowd.connect(0, 0, version);
    crowd.run();
    crowd.step(|shard, io| shard.failed(io).unwrap());
    crowd.send(ToShard::Attach {
        sessions: Vec::new(),
        asking: vec![Conn(CROWD)],
        last: true,
    });
    crowd.step(|shard, io| shard.edge_died(EDGE, io));
    crowd.pass(1, Duration::from_millis(250));
    assert_eq!(crowd.counts(), (0, 1));
}

#[test]
fn a_sender_whose_message_went_to_a_dead_edge_does_not_wait_for_the_sweep() {
    let mut crowd = Crowd::new(false).with_devices();
    let forward = ToPeer::Forward(Forward {
        session: SessionId::default(),
        frame: 1,
        settled: 0,
        repeat: false,
        stanza: Arc::new(testing::stanza(&message_for(&format!("d{}", CROWD - 2), 1))),
        query: None,
        identity: Default::default(),
    });
    crowd.step(|shard, io| shard.from_peer(OTHER, TERM, shard.term(), forward, io));
    crowd.run();
    let is_answered = |crowd: &Crowd| crowd.to_peers.iter().any(|it| matches!(it, ToPeer::Answer { .. }));
    assert!(!is_answered(&crowd));
    crowd.step(|shard, io| shard.edge_died(EDGE, io));
    while !is_answered(&crowd) {
        assert!(crowd.round());
    }
    assert!(crowd.counts().0 > CROWD / 2, "{:?}", crowd.counts());
}

#[test]
fn the_sweep_of_a_dead_edge_pauses_in_the_lull_after_a_failover() {
    let mut crowd = Crowd::of(Config {
        lull: Config::LULL,
        ..Config::alone("example.org", 1)
    });
    let version = crowd.account("fleet");
    crowd.connect(0, 0, version);
    crowd.pass(12, Duration::from_millis(250));
    let connected = crowd.counts();
    crowd.step(|shard, io| shard.peer_leads(OTHER, TERM, io));
    crowd.step(|shard, io| shard.edge_died(EDGE, io));
    crowd.pass(1, Duration::from_millis(250));
    assert_eq!(crowd.counts(), connected);
    crowd.pass(1, Duration::from_millis(250));
    assert_ne!(crowd.counts(), connected);
}

#[test]
fn a_new_leader_surveys_stored_bytes_after_the_lull() {
    let mut crowd = Crowd::of(Config {
        lull: Config::LULL,
        ledger: Some(Arc::new(crate::mqtt::quotas::OneDomain::default())),
        ..Config::alone("example.org", 1)
    });
    crowd.run();
    crowd.pass(1, Duration::from_millis(250));
    assert_eq!(crowd.scans, 0);
    crowd.pass(2, Duration::from_millis(250));
    assert_eq!(crowd.scans, 1);
}

#[test]
fn a_new_leader_starts_the_backlogs_of_its_sessions_in_slices() {
    let mut crowd = Crowd::new(true);
    for conn in 0..CROWD {
        crowd.bind(conn, &format!("d{conn}"), false);
        crowd.run();
        crowd.say(
            conn,
            &format!("<message to='d{conn}@example.org' type='chat'><body>stored</body></message>"),
        );
    }
    crowd.step(|shard, io| shard.failed(io).unwrap());
    crowd.run();
    let attachments = Vec::from_iter(crowd.sessions.iter().map(|(conn, (session, frame))| Attachment {
        session: *session,
        conn: Conn(*conn),
        full: jid(&format!("d{conn}")).with_resource("a").unwrap(),
        accepted: *frame,
        received: 0,
        released: 0,
        acknowledged: 0,
        seen: Vec::new(),
        unreleased: Vec::new(),
        presence: Some(Arc::new(testing::stanza("<presence/>"))),
        flags: None,
    }));
    for part in attachments.chunks(256).chain([&[][..]]) {
        let (sessions, asking, last) = (part.to_vec(), Vec::new(), part.is_empty());
        crowd.send(ToShard::Attach { sessions, asking, last });
    }
    crowd.run();
    assert_eq!(crowd.times_heard("stored"), CROWD);
}

#[test]
fn the_sessions_that_a_former_leader_is_asked_about_are_listed_in_slices() {
    let mut crowd = Crowd::new(false).with_devices();
    crowd.shard = Shard::new(ShardId(0), Arc::clone(probe::config(&crowd.shard)));
    crowd.step(|shard, io| shard.lead(2, io).unwrap());
    crowd.run();
    let former = EdgeId { start: 2, ..EDGE };
    let (sessions, last) = (Vec::new(), true);
    crowd.step(|shard, io| shard.from_replica(former, shard.term(), ToReplica::UnderWay { sessions, last }, io));
    crowd.step(|shard, io| shard.edge_died(EDGE, io));
    crowd.pass(1, Duration::from_millis(250));
    let mut asked = 0;
    while let Some(ToReplica::Missing { sessions, .. }) = crowd.to_replicas.pop() {
        assert!(sessions.len() <= Config::RECOVERY_SLICE && crowd.shard.is_leading());
        asked += sessions.len() as u64;
        let (sessions, knowledge) = (Vec::new(), Default::default());
        let answer = ToReplica::Attach {
            sessions,
            asleep: Vec::new(),
            last,
            knowledge,
        };
        crowd.to_replicas.clear();
        crowd.step(|shard, io| shard.from_replica(former, shard.term(), answer, io));
        crowd.run();
    }
    assert_eq!((asked, crowd.rows(Table::Session)), (CROWD / 2, 0));
}
