//! A crowd gets a new leader.

use super::*;

#[test]
fn a_follower_loads_ahead_with_the_writes_that_are_not_applied() {
    // The election comes after so many slices, or after all.
    for slices in [3, 1000] {
        // Only a shard without the migrations has much to load.
        let config = Config {
            feature_level: heronry_broker::levels::MIGRATIONS - 1,
            ..Config::clone(probe::config(&Crowd::new(false).shard))
        };
        let mut crowd = Crowd::of(config).with_clients();
        let version = crowd.account("fleet");
        crowd.pass(8, Duration::from_millis(250));
        crowd.connect(CROWD, CROWD, version);
        crowd.request(0, 0, 0, Action::Disconnect(Disconnect::default()));
        let unapplied = Vec::from_iter(crowd.pending.drain(..).filter_map(|output| match output {
            Output::Propose { batch, .. } => Some(batch),
            _ => None,
        }));
        crowd.shard = Shard::new(ShardId(0), Arc::clone(probe::config(&crowd.shard)));
        crowd.step(|shard, io| shard.load_ahead(&unapplied, io).unwrap());
        let is_loaded = (0..slices).any(|_| !crowd.round());
        assert_eq!(
            (is_loaded, crowd.shard.is_following(), crowd.counts()),
            (slices > 3, true, (0, 0))
        );

        unapplied.iter().for_each(|batch| crowd.disk.apply(batch));
        crowd.step(|shard, io| shard.lead(2, io).unwrap());
        assert_eq!(crowd.counts() != (0, 0), is_loaded);
        crowd.run();
        crowd.send(ToShard::Attach {
            sessions: Vec::new(),
            asking: (1..=CROWD).map(|client| Conn(CROWD + client)).collect(),
            last: true,
        });
        for client in [999, CROWD] {
            crowd.request(client, client, 0, Action::Resume(0));
        }
        crowd.publish(CROWD, 1, "orders/999", 1);
        crowd.run();
        assert_eq!(crowd.counts(), (CROWD, 1));
        assert_eq!(crowd.delivered, [(CROWD + 999, "orders/999".to_owned())]);
    }
}

#[test]
fn a_follower_forgets_what_it_has_loaded_in_vain() {
    let mut crowd = Crowd::new(false);
    let version = crowd.account("fleet");
    crowd.run();
    crowd.connect(0, 0, version);
    let Some(Output::Propose { batch, .. }) = crowd.pending.pop_front() else {
        panic!("no batch");
    };
    crowd.step(Shard::follow);
    crowd.step(|shard, io| shard.load_ahead(&[batch], io).unwrap());
    crowd.step(Shard::follow);
    crowd.step(|shard, io| shard.lead(2, io).unwrap());
    assert_eq!((crowd.shard.is_leading(), crowd.counts()), (true, (0, 0)));
}

#[test]
fn sessions_that_only_the_former_round_knows_are_detached_in_slices() {
    let mut crowd = Crowd::new(false).with_devices();
    crowd.step(|shard, io| shard.failed(io).unwrap());
    crowd.run();
    crowd.step(|shard, io| shard.edge_died(EDGE, io));
    crowd.take_over();
    crowd.assert_little_is_ahead();
    crowd.run();
    assert_eq!(crowd.counts(), (0, CROWD / 2));
}
