//! The usage figures and the quotas of a domain, and the counters below `$SYS/broker`.

use std::sync::Arc;

use super::*;
use crate::operations::restored;
use heronry_broker::domains::{DomainChange, DomainStep, Quotas};
use heronry_broker::quotas::{Figure, Ledger, Totals};
use heronry_broker::shard::{Administer, Administered};
use heronry_broker::testkit::Fault;

const PUBLISH: &str = "<publish node='x'><item><a xmlns='b'/></item></publish>";

/// The ledger of a process that has all shards.
#[derive(Debug, Default)]
pub(crate) struct OneDomain(Arc<Totals>);

impl Ledger for OneDomain {
    fn totals(&self, domain: &str) -> Arc<Totals> {
        assert_eq!(domain, "example.org");
        Arc::clone(&self.0)
    }
}

/// A world in which six XMPP resources are connected.
fn metered(quotas: Quotas) -> World {
    let mut world = world();
    world.begin_metering();
    world.set_quotas(quotas);
    world
}

fn storing(bytes: u64) -> Quotas {
    Quotas {
        stored_bytes: Some(bytes),
        ..Quotas::default()
    }
}

/// The code and the reason string of an answer.
pub(super) fn explained(answer: Option<Packet>) -> (Reason, String) {
    let (reason, properties) = match answer {
        Some(Packet::ConnAck(ack)) => (ack.reason, ack.properties),
        Some(Packet::PubAck(ack) | Packet::PubRec(ack)) => (ack.reason, ack.properties),
        other => panic!("{other:?}"),
    };
    let text = properties.iter().find_map(|property| match property {
        Property::ReasonString(text) => Some(text.as_str().to_owned()),
        _ => None,
    });
    (reason, text.unwrap_or_default())
}

impl World {
    pub(crate) fn begin_metering(&mut self) {
        let ledger: Arc<dyn Ledger> = Arc::new(OneDomain::default());
        self.configure(|config| config.ledger = Some(Arc::clone(&ledger)));
        self.fail_over();
    }

    fn fail_over(&mut self) {
        for shard in 0..self.disks().count() {
            self.fault(Fault::Leader {
                shard,
                keep_messages: true,
                keep_batches: true,
            });
        }
        self.calm();
        self.sleep(1);
    }

    fn set_quotas(&mut self, quotas: Quotas) {
        let mut step = DomainStep::Change(DomainChange {
            name: "example.org".to_owned(),
            quotas,
            ..DomainChange::default()
        });
        for shard in 0..self.disks().count() {
            self.administer(shard, Administer::Domain(step.clone().into()));
            self.drain();
            if let (0, Some(Administered::Domains(mut answer))) = (shard, self.administered.pop()) {
                step = DomainStep::Put(answer.rows.remove(0));
            }
        }
    }

    fn figure(&self, figure: Figure) -> u64 {
        let ledger = self.shard_config().ledger.as_ref().unwrap();
        ledger.totals("example.org").get(figure)
    }

    /// The bytes of the rows that count, as the disks have them.
    fn bytes_on_disks(&self) -> u64 {
        let tables = [Table::PubsubItem, Table::MqttRetained, Table::MqttQueue, Table::Stored];
        let rows = restored::rows(self);
        let rows = tables.iter().filter_map(|table| rows.get(&(*table as u8))).flatten();
        rows.map(|(key, row)| (key.len() + row.len()) as u64).sum()
    }

    #[track_caller]
    fn assert_refused(&mut self, client: usize, quota: &str) {
        self.drain();
        let text = format!("the domain has reached its quota of {quota}");
        assert_eq!(
            explained(self.clients[client].answers.pop()),
            (Reason::QUOTA_EXCEEDED, text)
        );
    }

    fn play_lines(&mut self, lines: &str) {
        conversation::play(&Conversation::read(lines).unwrap(), self).unwrap();
    }
}

#[test]
fn the_last_connection_is_admitted_and_the_next_is_not() {
    let mut world = metered(Quotas {
        connections: Some(26),
        ..Quotas::default()
    });
    // So many of one account are spread over all shards.
    let clients = Vec::from_iter((0..20).map(|number| world.client_with(&format!("ann/c{number}"), lasting(100))));
    assert!(clients.iter().all(|client| world.reason(*client) == Reason::SUCCESS));
    for late in ["ann/late", "bob/late"] {
        let late = world.client(late);
        world.assert_refused(late, "connections");
    }
    for name in ["ann/c0", "ann/c19"] {
        let successor = world.client_with(name, lasting(100));
        assert_eq!(world.reason(successor), Reason::SUCCESS, "{name}");
    }
    world.fail_over();
    assert_eq!(world.figure(Figure::Connections), 26);

    world.leave_silently(clients[1]);
    assert_eq!(
        (world.figure(Figure::Connections), world.figure(Figure::AbsentSessions)),
        (25, 1)
    );
    let late = world.client("bob/late");
    assert_eq!(world.reason(late), Reason::SUCCESS);
    world.reconnect(clients[1]);
    world.assert_refused(clients[1], "connections");
    world.play_lines("ann/desk disconnects");
    assert!(world.reconnect(clients[1]), "the refusal has kept its session");
    assert_eq!(
        (world.figure(Figure::Connections), world.figure(Figure::AbsentSessions)),
        (26, 0)
    );
}

#[test]
fn an_xmpp_session_counts_while_it_has_a_socket() {
    let mut world = metered(Quotas {
        connections: Some(6),
        ..Quotas::default()
    });
    world.play_lines("ann/desk disconnects\nann/desk connects managed\nann/desk is cut");
    world.drain();
    assert_eq!(
        (world.figure(Figure::Connections), world.figure(Figure::AbsentSessions)),
        (5, 1)
    );
    world.play_lines("ann/desk resumes");
    assert_eq!(
        (world.figure(Figure::Connections), world.figure(Figure::AbsentSessions)),
        (6, 0)
    );
    let late = world.client("bob/late");
    world.assert_refused(late, "connections");
}

#[test]
fn a_burst_makes_exactly_as_many_topics_as_the_quota_allows() {
    for qos in [1, 2] {
        let mut world = metered(Quotas {
            topics: Some(10),
            ..Quotas::default()
        });
        let client = world.client("ann/c");
        for number in 0..40 {
            world.send_publish(client, message(&format!("t/{number}"), "x", qos));
        }
        world.drain();
        assert_eq!(
            (world.rows_in(Table::PubsubNode), world.figure(Figure::Topics)),
            (10, 10)
        );
        world.fail_over();
        world.publish(client, message("more", "x", qos));
        world.assert_refused(client, "topics");
        let refusal = world.pubsub("bob", "set", "<create node='more'/>");
        assert!(refusal.contains("resource-constraint") && refusal.contains("quota of topics"));

        for number in 0..40 {
            world.pubsub("ann", "owner", &format!("<delete node='t/{number}'/>"));
        }
        assert_eq!(world.figure(Figure::Topics), 0);
        world.publish(client, message("more", "x", qos));
        assert_eq!(world.reason(client), Reason::SUCCESS);
    }
}

#[test]
fn stored_bytes_are_those_on_the_disks_whatever_happens() {
    for quotas in [Quotas::default(), storing(1 << 30)] {
        let mut world = metered(quotas);
        let (client, absent) = (world.client("ann/c"), world.subscriber("bob/c", "#", 1));
        world.leave_silently(absent);
        world.stanza(
            "ann",
            "<message to='bob@example.org' type='chat'><body>later</body></message>",
        );
        for number in 0..150 {
            world.publish(client, retained(&format!("t/{}", number % 3), &"x".repeat(number)));
        }
        if quotas.stored_bytes.is_none() {
            world.sleep(2);
        }
        let bytes = world.bytes_on_disks();
        assert!(bytes > 30_000 && world.rows_in(Table::Stored) == 1);
        assert_eq!(world.figure(Figure::StoredBytes), bytes);
        assert_eq!(world.figure(Figure::RetainedValues), 3);
        world.fail_over();
        assert_eq!(world.figure(Figure::StoredBytes), bytes);

        let mut copy = restored::restore(&restored::rows(&world));
        copy.begin_metering();
        assert_eq!(
            (copy.figure(Figure::StoredBytes), copy.figure(Figure::Topics)),
            (copy.bytes_on_disks(), 3)
        );

        // The queue is deleted as a range.
        world.client_with(
            "bob/c",
            Connect {
                clean_start: true,
                ..Connect::default()
            },
        );
        world.sleep(2);
        assert_eq!(world.rows_in(Table::MqttQueue), 0);
        assert_eq!(world.figure(Figure::StoredBytes), world.bytes_on_disks());
    }
}

#[test]
fn a_section_with_more_rows_than_one_survey_reads_is_counted_once() {
    let mut world = world();
    let (client, absent) = (world.client("ann/c"), world.subscriber("bob/c", "t", 1));
    world.leave_silently(absent);
    let payload = "x".repeat(50_000);
    (0..100).for_each(|_| world.publish(client, message("t", &payload, 1)));
    world.begin_metering();
    (0..6).for_each(|_| world.sleep(1));
    assert_eq!(world.figure(Figure::StoredBytes), world.bytes_on_disks());
}

#[test]
fn a_full_domain_stores_nothing_new_loses_nothing_and_can_make_room() {
    let mut world = metered(storing(10_000));
    let (client, absent) = (world.client("ann/c"), world.subscriber("bob/c", "t/#", 1));
    let (live, payload) = (world.subscriber("cy/c", "live", 0), "x".repeat(1000));
    world.leave_silently(absent);
    let mut acknowledged = 0;
    while world.figure(Figure::StoredBytes) < 10_000 {
        world.publish(client, retained(&format!("t/{acknowledged}"), &payload));
        assert_eq!(world.reason(client), Reason::SUCCESS);
        acknowledged += 1;
    }
    let full = world.figure(Figure::StoredBytes);
    for publish in [
        retained("t/0", "new"),
        message("t/0", "new", 1),
        message("t/new", "new", 2),
    ] {
        world.publish(client, publish);
        world.assert_refused(client, "stored bytes");
    }
    let offline = "<message to='bob@example.org' type='chat'><body>later</body></message>";
    for refusal in [world.pubsub("ann", "set", PUBLISH), world.stanza("ann", offline)] {
        assert!(
            refusal.contains("resource-constraint") && refusal.contains("quota of stored bytes"),
            "{refusal}"
        );
    }
    world.publish(client, message("live", "now", 0));
    assert_eq!(world.got(live), ["live now"]);
    assert!(world.pubsub("ann", "get", "<items node='t/0'/>").contains(&payload));
    assert_eq!(world.figure(Figure::StoredBytes), full);

    world.publish(client, retained("t/0", ""));
    assert_eq!(world.reason(client), Reason::SUCCESS);
    world.reconnect(absent);
    assert_eq!(world.got(absent).len(), acknowledged + 1);
    world.publish(client, message("t/0", "new", 1));
    assert_eq!(world.reason(client), Reason::SUCCESS);
}

#[test]
fn an_administrator_gets_the_counters_at_once_and_then_their_changes() {
    let mut world = metered(Quotas::default());
    world.configure(|config| config.admins = vec!["ann@example.org".into()]);
    let [other, all] = [("bob/c", "$SYS/#"), ("ann/all", "#")].map(|(name, filter)| world.subscriber(name, filter, 1));
    let admin = world.subscriber("ann/c", "$SYS/broker/clients/+", 1);
    assert!(world.clients[admin].messages.iter().all(|value| value.retain));
    assert!(world.got(admin).contains(&"$SYS/broker/clients/connected 9".to_owned()));
    let one = world.subscriber("ann/one", "$SYS/broker/subscriptions/count", 0);
    assert_eq!(world.got(one), ["$SYS/broker/subscriptions/count 4"]);

    world.sleep(1);
    world.sleep(5);
    assert_eq!(world.got(admin), NOTHING);
    let rows = restored::rows(&world);
    world.sleep(5);
    assert!(world.clients[admin].messages.iter().all(|value| !value.retain));
    let changes = ["connected", "active", "total", "maximum"].map(|name| format!("$SYS/broker/clients/{name} 10"));
    assert_eq!(world.got(admin), changes);
    assert_eq!(restored::rows(&world), rows);

    world.publish(admin, retained("$SYS/broker/clients/connected", "0"));
    assert_eq!(world.reason(admin), Reason::NOT_AUTHORIZED);
    world.fail_over();
    world.sleep(10);
    assert_eq!(world.got(one), ["$SYS/broker/subscriptions/count 4"]);
    assert!(world.got(other).is_empty() && world.got(all).is_empty());
}

#[test]
fn the_records_of_streams_count_as_stored_bytes_until_they_are_gone() {
    let mut world = metered(storing(10_000));
    world.put_stream(crate::streams::stream("s", "#"));
    let client = world.client("ann/c");
    (0..20).for_each(|_| world.publish(client, message("t", &"x".repeat(1000), 0)));
    let recorded: u64 = world.part_figures("s").iter().map(|part| part.bytes).sum();
    assert!((7_000..12_000).contains(&recorded), "{recorded}");
    world.fail_over();
    assert_eq!(world.figure(Figure::StoredBytes), recorded + world.bytes_on_disks());
    world.publish(client, message("t", "more", 1));
    world.assert_refused(client, "stored bytes");
    let removal = heronry_broker::link::streams::Change::RemoveStream("s".to_owned());
    world.try_change(removal).unwrap();
    assert_eq!(world.figure(Figure::StoredBytes), world.bytes_on_disks());
}
