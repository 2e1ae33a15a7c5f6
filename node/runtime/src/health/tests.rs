//! Facts and verdicts.

use std::time::Duration;

use expect_test::{Expect, expect};

use super::{verdict::Shards, *};

/// Two shards and the metadata group.
const SHARDS: [ShardId; 3] = [ShardId(0), ShardId(1), METADATA];

/// A node of a cluster of so many cores that are edges too; all is well.
fn cluster(nodes: u64) -> Facts {
    let members = (1..=nodes).map(|node| {
        let member = MemberFacts {
            address: format!("10.0.0.{node}:5269"),
            zone: String::new(),
            machine: format!("m{node}"),
            core: true,
            edge: true,
            life: Life::Alive,
        };
        (NodeId(node), member)
    });
    let shard = ShardFacts {
        voters: (1..=nodes).map(NodeId).collect(),
        behind: BTreeSet::new(),
        voters_due: nodes as usize,
        leadership: Led::By(NodeId(1)),
    };
    Facts {
        stopping: false,
        open: true,
        restoring: false,
        backups: Vec::new(),
        shedding: BTreeSet::new(),
        edge: Some(EdgeFacts {
            has_listeners: true,
            connections: 10,
            connections_max: 1000,
            is_busy: false,
        }),
        membership: Membership::Member(ClusterFacts {
            wrong_clocks: Default::default(),
            clock_refusal: None,
            me: NodeId(1),
            members: members.collect(),
            shards: SHARDS.map(|number| (number, shard.clone())).into(),
            to_join: 0,
            is_new: false,
            foreign_seeds: BTreeMap::new(),
            cuts: Vec::new(),
        }),
        store: StoreFacts {
            data: "/d".into(),
            free_bytes: 50 << 30,
            size_bytes: 100 << 30,
            ..StoreFacts::default()
        },
        certificates: vec![CertificateFacts {
            name: "the certificate",
            seen_by: "devices",
            left_seconds: 30.0 * 86_400.0,
            faults: Vec::new(),
        }],
    }
}

impl Facts {
    fn cluster(&mut self) -> &mut ClusterFacts {
        match &mut self.membership {
            Membership::Member(cluster) => cluster,
            other => panic!("{other:?}"),
        }
    }

    fn turn(&mut self, node: u64, life: Life) {
        self.cluster().members.get_mut(&NodeId(node)).unwrap().life = life;
    }

    fn member(&mut self, node: u64) -> &mut MemberFacts {
        self.cluster().members.get_mut(&NodeId(node)).unwrap()
    }

    fn shard(&mut self, number: ShardId) -> &mut ShardFacts {
        self.cluster().shards.get_mut(&number).unwrap()
    }
}

/// Whether it is degraded, and ready; and the sentences.
#[track_caller]
fn check(nodes: u64, change: impl FnOnce(&mut Facts), expected: Expect) {
    let mut facts = cluster(nodes);
    change(&mut facts);
    let verdict = judge(&facts);
    let word = |is: bool, yes: &'static str, no: &'static str| if is { yes } else { no };
    let mut said = format!(
        "{}, {}\n",
        word(verdict.is_degraded(), "degraded", "healthy"),
        word(verdict.is_ready(), "ready", "not ready"),
    );
    for sentence in verdict.sentences() {
        said.push_str(&sentence);
        said.push('\n');
    }
    expected.assert_eq(&said);
}

#[test]
fn a_node_alone_and_a_whole_cluster_are_healthy() {
    for nodes in [1, 3, 5] {
        check(
            nodes,
            |_| (),
            expect![[r#"
            healthy, ready
        "#]],
        );
    }
}

#[test]
fn the_loss_of_one_core_of_three_is_said_and_so_is_what_the_next_would_do() {
    check(
        3,
        |facts| facts.turn(2, Life::Dead),
        expect![[r#"
        degraded, ready
        core node 0000000000000002 at 10.0.0.2:5269 does not answer: start it again, or evict it if it never comes back
        all 2 shards and the metadata group work, and would stop if one more node were lost
    "#]],
    );
}

#[test]
fn a_cut_link_is_named_and_the_core_behind_it_is_not_called_dead() {
    let cut = |ends: [u64; 2], relay: Option<u64>| heronry_cluster::member::Cut {
        ends: ends.map(NodeId),
        relay: relay.map(NodeId),
    };
    check(
        5,
        |facts| {
            facts.turn(2, Life::Dead);
            facts.cluster().cuts = vec![cut([1, 2], None), cut([3, 4], Some(5))];
        },
        expect![[r#"
        degraded, ready
        the link between node 0000000000000001 at 10.0.0.1:5269 and node 0000000000000002 at 10.0.0.2:5269 is cut: no node relays its traffic yet
        the link between node 0000000000000003 at 10.0.0.3:5269 and node 0000000000000004 at 10.0.0.4:5269 is cut: node 0000000000000005 relays its traffic
    "#]],
    );
}

#[test]
fn of_five_replicas_two_can_be_lost() {
    check(
        5,
        |facts| facts.turn(2, Life::Unwell),
        expect![[r#"
        degraded, ready
        core node 0000000000000002 at 10.0.0.2:5269 takes no part although it is connected: it is paused, or `heronry status` there says why
    "#]],
    );
}

#[test]
fn without_a_majority_nobody_can_log_in() {
    let two_dead = |facts: &mut Facts| {
        facts.turn(2, Life::Dead);
        facts.turn(3, Life::Dead);
    };
    check(
        3,
        two_dead,
        expect![[r#"
        degraded, not ready
        all 2 shards and the metadata group have no majority of their replicas: nothing is accepted there until enough nodes are back
        core node 0000000000000002 at 10.0.0.2:5269 does not answer: start it again, or evict it if it never comes back
        core node 0000000000000003 at 10.0.0.3:5269 does not answer: start it again, or evict it if it never comes back
    "#]],
    );
}

#[test]
fn one_shard_without_a_leader_keeps_only_its_own_clients_out() {
    check(
        3,
        |facts| facts.shard(ShardId(1)).leadership = Led::ByNobody,
        expect![[r#"
        degraded, ready
        shard 1 has no leader
    "#]],
    );
    let all = |facts: &mut Facts| {
        for number in SHARDS {
            facts.shard(number).leadership = Led::ByNobody;
        }
    };
    check(
        3,
        all,
        expect![[r#"
        degraded, not ready
        all 2 shards and the metadata group have no leader
    "#]],
    );
    check(
        1,
        |facts| facts.shard(METADATA).leadership = Led::ByNobody,
        expect![[r#"
        degraded, ready
        the metadata group has no leader
    "#]],
    );
}

#[test]
fn a_leader_that_is_dead_leads_nothing() {
    let facts = |facts: &mut Facts| {
        facts.turn(2, Life::Dead);
        facts.shard(ShardId(0)).leadership = Led::By(NodeId(2));
    };
    check(
        3,
        facts,
        expect![[r#"
        degraded, ready
        core node 0000000000000002 at 10.0.0.2:5269 does not answer: start it again, or evict it if it never comes back
        shard 0 has no leader
        shard 1 and the metadata group work, and would stop if one more node were lost
    "#]],
    );
}

#[test]
fn replicas_that_catch_up_or_have_stopped_are_named() {
    let facts = |facts: &mut Facts| {
        facts.shard(ShardId(0)).leadership = Led::CatchingUp;
        facts.shard(ShardId(1)).leadership = Led::Failed;
    };
    check(
        1,
        facts,
        expect![[r#"
        degraded, not ready
        shard 0 waits for its edges before serving
        shard 1 has stopped: its storage has failed
    "#]],
    );
}

#[test]
fn a_new_cluster_whose_shards_are_on_one_disk_is_not_finished() {
    let one_disk = |facts: &mut Facts| {
        for number in SHARDS {
            facts.shard(number).voters = [NodeId(1)].into();
        }
    };
    check(
        3,
        one_disk,
        expect![[r#"
        degraded, ready
        all 2 shards and the metadata group are not on as many nodes yet as there should be: `heronry cluster status` says what is to do
    "#]],
    );
    check(
        1,
        |facts| facts.cluster().to_join = 2,
        expect![[r#"
        degraded, ready
        2 nodes that are to found the cluster have not joined it yet
    "#]],
    );
    check(
        1,
        |facts| facts.cluster().is_new = true,
        expect![[r#"
        degraded, not ready
        the cluster is new, and its shards are not replicated yet
    "#]],
    );
}

#[test]
fn only_the_last_edge_is_missed() {
    let edges = |facts: &mut Facts, lives: [Life; 2]| {
        facts.edge = None;
        facts.cluster().members.get_mut(&NodeId(1)).unwrap().edge = false;
        for (node, life) in [10, 11].into_iter().zip(lives) {
            let edge = MemberFacts {
                address: "nowhere".to_owned(),
                zone: String::new(),
                machine: String::new(),
                core: false,
                edge: true,
                life,
            };
            facts.cluster().members.insert(NodeId(node), edge);
        }
    };
    check(
        1,
        |facts| edges(facts, [Life::Dead, Life::Alive]),
        expect![[r#"
        healthy, ready
    "#]],
    );
    check(
        1,
        |facts| edges(facts, [Life::Dead, Life::Dead]),
        expect![[r#"
        degraded, ready
        no node with the role edge answers: no client can connect
    "#]],
    );
}

#[test]
fn a_node_that_comes_or_goes_takes_no_clients() {
    check(
        3,
        |facts| facts.open = false,
        expect![[r#"
        degraded, not ready
        the node is starting: it takes no connections yet
    "#]],
    );
    check(
        3,
        |facts| facts.membership = Membership::Leaves,
        expect![[r#"
        degraded, not ready
        the node is being drained
    "#]],
    );
    check(
        3,
        |facts| facts.membership = Membership::Waits("waiting for a friend".to_owned()),
        expect![[r#"
        degraded, not ready
        waiting for a friend
    "#]],
    );
    check(
        3,
        |facts| facts.stopping = true,
        expect![[r#"
        degraded, not ready
        the broker is stopping
    "#]],
    );
    check(
        3,
        |facts| {
            facts.shedding = [ShardId(1), ShardId(2)].into();
            facts.edge.as_mut().unwrap().is_busy = true;
        },
        expect![[r#"
        degraded, ready
        load is being shed in shards 1, 2: commits take longer than limits.shard.commit_delay_target, so some messages are refused or held back
        load is being shed at the edge: it is further behind than limits.before_auth.scheduling_delay_max, so new connections are refused
    "#]],
    );
    check(
        3,
        |facts| facts.restoring = true,
        expect![[r#"
        degraded, not ready
        a backup is being restored: nobody can log in until `heronry restore` has finished; if it broke off, say it again
    "#]],
    );
}

#[test]
fn a_full_disk_matters_to_clients_only_where_nobody_else_serves_them() {
    let full = |facts: &mut Facts| {
        facts.store.full = true;
        facts.turn(1, Life::Unwell);
    };
    check(
        1,
        full,
        expect![[r#"
        degraded, not ready
        all 2 shards and the metadata group have no majority of their replicas: nothing is accepted there until enough nodes are back
        the disk of /d has less room than limits.storage.disk_reserve_bytes: this node accepts nothing that writes until it has more
    "#]],
    );
    let other_leads = |facts: &mut Facts| {
        full(facts);
        for number in SHARDS {
            facts.shard(number).leadership = Led::By(NodeId(2));
        }
    };
    check(
        3,
        other_leads,
        expect![[r#"
        degraded, ready
        all 2 shards and the metadata group work, and would stop if one more node were lost
        the disk of /d has less room than limits.storage.disk_reserve_bytes: this node accepts nothing that writes until it has more
    "#]],
    );
    // The clients of a mere core are edges, and they have others.
    check(
        3,
        |facts| {
            other_leads(facts);
            facts.edge = None;
        },
        expect![[r#"
        degraded, not ready
        the disk of /d has less room than limits.storage.disk_reserve_bytes: this node accepts nothing that writes until it has more
        all 2 shards and the metadata group work, and would stop if one more node were lost
    "#]],
    );
}

#[test]
fn what_will_be_a_fault_soon_is_said_in_time() {
    let facts = |facts: &mut Facts| {
        facts.store.stalled = Some(Duration::from_secs(7));
        facts.store.free_bytes = 100 << 20;
        facts.certificates[0].left_seconds = 7200.0;
        facts.certificates[0].faults = vec!["no certificate is for the domain example.org".to_owned()];
        facts.edge.as_mut().unwrap().connections = 951;
        let seeds = &mut facts.cluster().foreign_seeds;
        seeds.insert("10.9.9.9:5269".to_owned(), "there are two clusters".to_owned());
    };
    check(
        3,
        facts,
        expect![[r#"
        degraded, ready
        10.9.9.9:5269 in peer.seeds is of another cluster: there are two clusters
        the disk has not finished a write for 7 s
        the disk of /d is almost full: 100 MiB are left
        the certificate expires in 2 hours
        no certificate is for the domain example.org
        951 of 1000 possible connections are taken
    "#]],
    );
    check(
        3,
        |facts| facts.certificates[0].left_seconds = -1.0,
        expect![[r#"
        degraded, ready
        the certificate has expired: devices refuse it
    "#]],
    );
    check(
        3,
        |facts| facts.edge.as_mut().unwrap().has_listeners = false,
        expect![[r#"
        degraded, not ready
        there is no listener for clients: edge.c2s and edge.c2s_tls are empty
    "#]],
    );
}

#[test]
fn every_shard_is_counted_once() {
    let mut facts = cluster(3);
    facts.turn(3, Life::Dead);
    facts.shard(ShardId(0)).leadership = Led::ByNobody;
    facts.shard(METADATA).voters.remove(&NodeId(3));
    facts.shard(METADATA).voters_due = 2;
    let verdict = judge(&facts);
    assert_eq!(
        verdict.shards,
        Shards {
            safe: 1,
            reduced: 1,
            stopped: 1
        }
    );
    assert_eq!((verdict.members.cores_alive, verdict.members.cores_dead), (2, 1));
}

#[test]
fn a_voter_that_needs_a_snapshot_does_not_count_for_the_next_loss() {
    check(
        3,
        |facts| facts.shard(ShardId(1)).behind = [NodeId(3)].into(),
        expect![[r#"
            degraded, ready
            node 0000000000000003 at 10.0.0.3:5269 is far behind in shard 1: it counts once it has a snapshot
            shard 1 works, and would stop if one more node were lost
        "#]],
    );
}

#[test]
fn a_wrong_clock_is_named_with_its_offset() {
    check(
        3,
        |facts| facts.cluster().wrong_clocks = [(NodeId(2), -7200.0)].into(),
        expect![[r#"
            degraded, ready
            the clock of node 0000000000000002 at 10.0.0.2:5269 is 7200 s behind the cluster's: it makes no new link until it is set
        "#]],
    );
    check(
        1,
        |facts| facts.cluster().wrong_clocks = [(NodeId(1), 7200.0)].into(),
        expect![[r#"
            degraded, ready
            the clock of node 0000000000000001 has stepped, and is 7200 s ahead of its former time, which counts for up to 15 minutes: set the clock back, or restart the node if it is right now
        "#]],
    );
}

#[test]
fn a_machine_with_a_majority_is_warned_of_although_the_cluster_is_healthy() {
    let mut facts = cluster(5);
    facts.member(2).machine = "m1".to_owned();
    assert_eq!(judge(&facts).warnings, []);
    facts.shard(ShardId(1)).voters = [1, 2, 3].map(NodeId).into();
    facts.shard(ShardId(1)).voters_due = 3;
    let verdict = judge(&facts);
    assert!(!verdict.is_degraded() && verdict.is_ready());
    expect!["the death of machine m1 would cost the majority of shard 1, and acknowledged messages if its disks are lost too: run cores on more machines, or correct peer.machine"]
        .assert_eq(&verdict.warning_sentences().join("\n"));
    facts.member(5).machine = "m1".to_owned();
    assert!(judge(&facts).warning_sentences()[0].contains("all 2 shards and the metadata group"));
}

#[test]
fn a_lone_node_and_nodes_that_name_no_machine_get_no_warning() {
    assert_eq!(judge(&cluster(1)).warnings, []);
    let mut facts = cluster(3);
    (1..=3).for_each(|node| facts.member(node).machine.clear());
    assert_eq!(judge(&facts).warnings, []);
}

#[test]
fn an_edge_that_names_another_zone_than_the_core_on_its_machine_is_warned_of() {
    let mut facts = cluster(3);
    let edge = MemberFacts {
        core: false,
        ..facts.member(1).clone()
    };
    facts.cluster().members.insert(NodeId(4), edge);
    assert_eq!(judge(&facts).warnings, []);
    facts.member(4).zone = "b".to_owned();
    let risks = Vec::from_iter(judge(&facts).warnings.iter().map(|warning| warning.risk));
    assert_eq!(risks, [Risk::SecondCopy]);
}
