//! More subscriptions than the cache of their index holds.

use super::*;
use heronry_broker::link::mqtt::{Options, Publish};

const CACHE_BYTES: usize = 64 << 10;

fn with_small_cache() -> Crowd {
    let mut config = Config::alone("example.org", 1);
    config.limits.mqtt.topic_cache_bytes = CACHE_BYTES;
    let mut crowd = Crowd::of(config).with_clients();
    crowd.pass(1, Duration::from_millis(250));
    crowd
}

impl Crowd {
    /// Subscribes without asking for retained values.
    fn subscribe_to(&mut self, client: u64, frame: u64, filters: impl Iterator<Item = String>) {
        let options = Options {
            retain_handling: 2,
            ..Options::default()
        };
        let filters = filters.map(|filter| Filter { filter, options }).collect();
        self.request(client, client, frame, Action::Subscribe(Filters { filters }));
        self.run();
    }

    /// Whether a message of the first client with QoS 0 would be routine.
    fn is_routine(&self, topic: &str) -> bool {
        let message = Message {
            topic: topic.into(),
            ..Message::default()
        };
        let request = Box::new(Request {
            client: "fleet@example.org/0".into(),
            action: Some(Action::Publish(Publish {
                message,
                ..Publish::default()
            })),
            ..Request::default()
        });
        let conn = Conn(CROWD);
        self.shard.is_routine_from_edge(&ToShard::Mqtt { conn, request })
    }
}

#[test]
fn the_cache_stays_within_its_bound_and_a_fan_out_pages_through_the_rows() {
    let mut crowd = with_small_cache();
    for client in 0..CROWD {
        let filter = ["firmware", "+", "firmware/#"][client as usize % 3];
        crowd.subscribe_to(client, 2, [filter.to_owned()].into_iter());
    }
    crowd.pass(1, Duration::from_millis(250));
    crowd.publish(0, 0, "firmware", 0);
    while crowd.round() {
        // Each of the three filters adds a slice to what the bound allows.
        assert!(probe::cached_subscriptions(&crowd.shard) <= CACHE_BYTES / 100 + 3 * 260);
    }
    let mut reached = Vec::from_iter(crowd.delivered.iter().map(|(conn, _)| conn - CROWD));
    reached.sort_unstable();
    assert_eq!(reached, Vec::from_iter(0..CROWD));
}

#[test]
fn a_message_is_routine_only_while_its_subscribers_are_in_memory() {
    let mut crowd = with_small_cache();
    // No message is routine for a client that sleeps.
    probe::config_mut(&mut crowd.shard).limits.mqtt.awake_sessions_max = 100;
    for _ in 0..2 {
        crowd.publish(0, 0, "orders/7", 0);
        crowd.publish(0, 0, "unheard", 0);
        crowd.run();
    }
    assert!(crowd.is_routine("orders/7"));
    crowd.subscribe_to(1, 2, (0..500).map(|number| format!("other/{number}")));
    crowd.pass(1, Duration::from_millis(250));
    for _ in 0..2 {
        crowd.publish(0, 0, "unheard", 0);
        crowd.run();
    }
    assert!(!crowd.is_routine("orders/7") && crowd.is_routine("unheard"));
    crowd.publish(0, 0, "orders/7", 0);
    crowd.run();
    assert!(crowd.is_routine("orders/7"));
    assert_eq!(crowd.delivered.len(), 3);
}

#[test]
fn no_pattern_is_withdrawn_while_there_are_too_many_to_count() {
    let mut crowd = Crowd::new(true);
    let version = crowd.account("fleet");
    for client in 0..4 {
        crowd.connect(client, client, version);
        crowd.run();
    }
    let named = |client: u64| [format!("+/{client}/set/#")].into_iter();
    for client in 0..2 {
        crowd.subscribe_to(client, 1, named(client));
    }
    // The pattern has one subscriber left, and so is among the rare ones.
    let filters = Vec::from_iter(named(1).map(|filter| Filter {
        filter,
        ..Filter::default()
    }));
    crowd.pass(8, Duration::from_millis(250));
    crowd.request(
        1,
        1,
        2,
        Action::Unsubscribe(Filters {
            filters: filters.clone(),
        }),
    );
    for frame in 1..=68 {
        crowd.subscribe_to(2, frame, (0..250).map(|number| format!("r/{frame}/{number}/2/#")));
    }
    crowd.subscribe_to(1, 3, named(1));
    crowd.request(1, 1, 4, Action::Unsubscribe(Filters { filters }));
    crowd.pass(80, Duration::from_millis(250));
    crowd.publish(3, 0, "any/0/set", 0);
    crowd.run();
    assert_eq!(crowd.delivered, [(CROWD, "any/0/set".to_owned())]);
}
