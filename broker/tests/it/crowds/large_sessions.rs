//! The end of one MQTT session with a crowd of subscriptions and queued messages.

use super::*;
use heronry_broker::link::mqtt::Options;

fn subscribe(crowd: &mut Crowd, client: u64, frame: u64, filter: &str) {
    let options = Options {
        qos: 1,
        ..Options::default()
    };
    let filters = vec![Filter {
        filter: filter.into(),
        options,
    }];
    crowd.request(client, client, frame, Action::Subscribe(Filters { filters }));
    crowd.run();
}

/// Client 0 has that session. Client 1 has joined its group after all messages.
fn with_large_session() -> (Crowd, u64) {
    let mut crowd = Crowd::new(true);
    let version = crowd.account("fleet");
    (0..3).for_each(|client| crowd.connect(client, client, version));
    crowd.run();
    subscribe(&mut crowd, 0, 1, "$share/g/jobs");
    for number in 1..=CROWD {
        crowd.publish(2, number, "jobs", 1);
        subscribe(&mut crowd, 0, 1 + number, &format!("t/{number}/#"));
    }
    subscribe(&mut crowd, 1, 1, "$share/g/jobs");
    (crowd, version)
}

#[track_caller]
fn assert_handed_on(crowd: &mut Crowd) {
    crowd.pass(80, Duration::from_millis(250));
    let start = account_key(Table::MqttQueue, "fleet@example.org/1", &[]);
    let of_other = crowd
        .disk
        .keys()
        .filter(|key| key[2..].starts_with(&start[2..]))
        .count();
    assert_eq!(of_other as u64, CROWD);
    assert_eq!(
        [Table::MqttSubscription, Table::MqttQueue].map(|table| crowd.rows(table)),
        [1, CROWD]
    );
}

#[test]
fn it_ends_in_slices_also_under_the_next_leader() {
    let (mut crowd, _) = with_large_session();
    let disconnect = Disconnect {
        session_expiry: Some(0),
        is_outage: true,
        ..Disconnect::default()
    };
    crowd.request(0, 0, 0, Action::Disconnect(disconnect));
    crowd.run();
    assert_eq!(crowd.counts(), (2, 1));
    crowd.step(|shard, io| shard.lead(2, io).unwrap());
    crowd.run();
    crowd.step(|shard, io| shard.edge_died(EDGE, io));
    assert_handed_on(&mut crowd);
    assert_eq!(crowd.counts(), (0, 3), "its will is in its grace period");
}

#[test]
fn a_clean_start_waits_for_its_last_slice() {
    let (mut crowd, version) = with_large_session();
    let is_connected = |_: &usize| {
        let connect = Connect {
            version,
            clean_start: true,
            ..Connect::default()
        };
        crowd.request(0, 3, 0, Action::Connect(Box::new(connect)));
        crowd.run();
        !crowd.notices.drain(..).any(|notice| notice == Notice::InUse(()))
    };
    assert!((0..100).find(is_connected) > Some(1));
    assert_eq!(crowd.counts(), (3, 0));
    assert_handed_on(&mut crowd);
}

#[test]
fn the_removal_of_its_account_waits_for_its_last_slice() {
    let (mut crowd, _) = with_large_session();
    crowd.administered.clear();
    crowd.administer(Administer::Delete(jid("fleet")));
    while crowd.administered.is_empty() && crowd.round() {}
    assert_eq!(
        (crowd.counts(), &crowd.administered[..]),
        ((0, 0), &[Administered::Done][..])
    );
    assert_eq!(
        [Table::MqttSubscription, Table::MqttQueue].map(|table| crowd.rows(table)),
        [0, 0]
    );
}

#[test]
fn waking_it_reads_only_the_subscriptions_that_await_retained_values() {
    let mut crowd = Crowd::new(true);
    let version = crowd.account("fleet");
    crowd.connect(0, 0, version);
    crowd.run();
    let filter = |filter, retain_handling| Filter {
        filter,
        options: Options {
            retain_handling,
            ..Options::default()
        },
    };
    let frames = (heronry_broker::testkit::STEP_READ_MAX / 100 + 1) as u64;
    for frame in 1..=frames {
        let filters = (0..100)
            .map(|number| filter(format!("t/{frame}/{number}"), 2))
            .collect();
        crowd.request(0, 0, frame, Action::Subscribe(Filters { filters }));
        crowd.run();
    }
    crowd.pass(8, Duration::from_millis(250));
    assert_eq!(crowd.shard.stats().awake_clients, 0);
    let filters = vec![filter("z".to_owned(), 1)];
    crowd.request(0, 0, frames + 1, Action::Subscribe(Filters { filters }));
    // The leader dies when the subscription is committed.
    for output in std::mem::take(&mut crowd.pending) {
        if let Output::Propose { batch, .. } = output {
            crowd.disk.apply(&batch);
        }
    }
    crowd.step(|shard, io| shard.lead(2, io).unwrap());
    crowd.run();
    let (sessions, asking) = (Vec::new(), vec![Conn(CROWD)]);
    crowd.send(ToShard::Attach {
        sessions,
        asking,
        last: true,
    });
    crowd.run();
    assert_eq!(crowd.shard.stats().awake_clients, 1, "its retrieval keeps it awake");
}
