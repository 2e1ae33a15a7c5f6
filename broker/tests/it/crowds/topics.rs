//! A topic to which a whole crowd has subscribed.

use std::collections::BTreeSet;

use super::*;
use heronry_broker::link::mqtt::{Options, Publish};

impl Crowd {
    pub(super) fn publish(&mut self, client: u64, frame: u64, topic: &str, qos: u32) {
        let message = Message {
            topic: topic.into(),
            payload: "x".into(),
            qos,
            ..Message::default()
        };
        let publish = Publish {
            id: qos,
            message,
            ..Publish::default()
        };
        self.request(client, client, frame, Action::Publish(publish));
    }

    /// Where the message of a topic for a client is among all deliveries.
    fn place_of(&self, client: u64, topic: &str) -> usize {
        let is_it = |(conn, of): &(u64, String)| *conn == CROWD + client && of == topic;
        self.delivered.iter().position(is_it).expect(topic)
    }
}

#[test]
fn a_message_reaches_many_clients_in_slices_and_holds_up_only_its_publisher() {
    let mut crowd = Crowd::new(true).with_clients();
    for client in 0..CROWD {
        let filter = Filter {
            filter: ["firmware", "+", "firmware/#"][client as usize % 3].into(),
            options: Options {
                qos: 2,
                retain_handling: 2,
                ..Options::default()
            },
        };
        crowd.request(client, client, 2, Action::Subscribe(Filters { filters: vec![filter] }));
        crowd.run();
    }
    for (qos, frame) in [(0, 0), (1, 3), (2, 4)] {
        crowd.delivered.clear();
        crowd.publish(0, frame, "firmware", qos);
        while crowd.delivered.is_empty() {
            assert!(crowd.round(), "QoS {qos}");
        }
        // The name of this client is the last.
        crowd.publish(0, 0, "orders/999", 0);
        crowd.publish(1, 0, "orders/2", 0);
        crowd.run();
        let reached = crowd.delivered.iter().filter(|(_, topic)| topic == "firmware");
        let reached = Vec::from_iter(reached.map(|(conn, _)| *conn));
        assert_eq!([reached.len(), BTreeSet::from_iter(reached).len()], [CROWD as usize; 2]);
        assert!(crowd.place_of(2, "orders/2") < CROWD as usize / 2, "QoS {qos}");
        assert!(crowd.place_of(999, "firmware") < crowd.place_of(999, "orders/999"));
    }
    assert_eq!(
        [Table::MqttQueue, Table::MqttProgress].map(|table| crowd.rows(table)),
        [2 * CROWD, 0]
    );

    // What has waited is a crowd too.
    crowd.delivered.clear();
    crowd.publish(0, 0, "firmware", 0);
    (0..CROWD).for_each(|_| crowd.publish(0, 0, "orders/999", 0));
    crowd.run();
    assert_eq!(crowd.delivered.len() as u64, 2 * CROWD);
    assert_eq!(crowd.place_of(999, "orders/999") as u64, CROWD);
}
