//! Removed accounts, limits, and work that is spread over time.

use std::time::Duration;

use super::*;
use heronry_broker::tables::Table;

fn remove(broker: &mut Lone, conn: Conn) {
    broker.say(
        conn,
        "<iq type='set' id='r'><query xmlns='jabber:iq:register'><remove/></query></iq>",
    );
    broker.pass(Duration::from_secs(3));
}

fn register_node(number: usize) -> String {
    iq(
        "set",
        SERVICE,
        &format!("<register xmlns='urn:nf:iot:disco:1.0' id='{number}'><str name='KEY' value='{number}'/></register>"),
    )
}

fn index_entries(broker: &Lone) -> usize {
    broker
        .rows_of_shard()
        .iter()
        .filter(|key| Table::of_key(key) == Some(Table::ThingIndex))
        .count()
}

#[test]
fn a_new_account_inherits_nothing_from_a_removed_one() {
    let mut broker = lone(|config| config.registration = true);
    let [lamp, owner, guest] = household(&mut broker);
    broker.say(owner, &rule("canRead", true, ""));
    has(&broker.say(lamp, &iq("get", SERVICE, CAN_READ)), "result='true'");
    remove(&mut broker, guest);
    has(&broker.heard(lamp), "<clearCache ");
    has(&broker.say(lamp, &iq("get", SERVICE, CAN_READ)), "result='false'");

    remove(&mut broker, owner);
    has(&broker.heard(lamp), "<disowned ");
    let owner = join(&mut broker, "owner");
    has(&broker.say(owner, &rule("canRead", true, "")), "<item-not-found ");

    (0..150).for_each(|number| drop(broker.say(lamp, &register_node(number))));
    assert!(index_entries(&broker) >= 150);
    remove(&mut broker, lamp);
    assert_eq!(index_entries(&broker), 0);
    assert!(
        !broker
            .rows_of("lamp@example.org")
            .iter()
            .any(|key| heronry_broker::testkit::rows::is_of_things(key))
    );
}

#[test]
fn the_rules_of_all_things_are_deleted_with_the_answer() {
    let mut broker = lone(|_| {});
    let [lamp, owner, _] = household(&mut broker);
    for number in 0..70 {
        broker.say(lamp, &register_node(number));
        broker.say(
            owner,
            &iq("set", SERVICE, &CLAIM.replace("secret", &number.to_string())),
        );
        broker.say(owner, &rule("canRead", true, &format!("<node nodeId='{number}'/>")));
    }
    let rules = |broker: &Lone| {
        broker
            .rows_of("lamp@example.org")
            .iter()
            .filter(|key| Table::of_key(key) == Some(Table::ThingRules))
            .count()
    };
    assert_eq!(rules(&broker), 70);
    has(
        &broker.say(
            owner,
            &iq("set", SERVICE, "<deleteRules xmlns='urn:nf:iot:prov:o:1.0'/>"),
        ),
        "type='result'",
    );
    assert_eq!(rules(&broker), 0);
}

#[test]
fn what_is_beyond_a_limit_is_refused() {
    let mut broker = lone(|config| {
        let limits = &mut config.limits.things;
        (
            limits.nodes_max,
            limits.tags_max,
            limits.rules_max,
            limits.questions_max,
        ) = (1, 1, 1, 1);
    });
    let [lamp, owner, _] = household(&mut broker);
    has(&broker.say(lamp, &register_node(1)), "no more than 1 nodes");
    let update = |tags: &str| {
        iq(
            "set",
            SERVICE,
            &format!("<update xmlns='urn:xmpp:iot:discovery'>{tags}</update>"),
        )
    };
    has(
        &broker.say(lamp, &update("<num name='A' value='1'/><num name='B' value='1'/>")),
        "no more than 1 tags",
    );
    has(
        &broker.say(lamp, &update(&" ".repeat(40_000))),
        "no more than 32768 bytes",
    );
    for caller in ["guest", "other"] {
        has(
            &broker.say(lamp, &iq("get", SERVICE, &CAN_READ.replace("guest", caller))),
            "result='false'",
        );
    }
    has(&text(&only(&broker.heard(owner))), "remoteJid='guest@");
    broker.say(owner, &rule("canRead", true, ""));
    has(
        &broker.say(owner, &rule("canControl", true, "")),
        "<resource-constraint ",
    );
    has(&broker.say(owner, &rule("canRead", false, "")), "type='result'");
}

#[test]
fn a_rollout_keeps_its_rate_over_a_failover() {
    let mut broker = lone(|config| {
        config.admins = vec!["admin@example.org".into()];
        config.limits.things.package_notifications_per_second = 2;
    });
    let devices = ["a", "b", "c", "d", "e"].map(|name| join(&mut broker, name));
    for device in devices {
        broker.say(
            device,
            &iq("set", SERVICE, "<subscribe xmlns='urn:nf:iot:swu:1.0' fileName='*'/>"),
        );
    }
    let admin = join(&mut broker, "admin");
    broker.say(
        admin,
        &iq(
            "set",
            SERVICE,
            "<publishPackage xmlns='urn:heronry:things:0' fileName='f' url='u' signature='s' bytes='1'/>",
        ),
    );
    for expected in [[1, 1, 0, 0, 0], [0, 0, 1, 1, 0], [0, 0, 0, 0, 1], [0; 5]] {
        assert_eq!(
            devices.map(|device| broker.heard(device).matches("<packageInfo ").count()),
            expected
        );
        broker.fail_over(true);
        broker.pass(Duration::from_millis(1500));
    }
}

#[test]
fn positions_and_subscriptions_end_with_their_time_or_their_resource() {
    let mut broker = lone(|_| {});
    let [ship, port, gone] = ["ship", "port", "gone"].map(|name| join(&mut broker, name));
    let subscribe = |ttl: u32| {
        iq(
            "set",
            SERVICE,
            &format!("<subscribe xmlns='urn:nf:iot:geo:1.0' minLat='0' maxLat='2' minLon='0' maxLon='2' ttl='{ttl}'/>"),
        )
    };
    (0..70).for_each(|_| drop(broker.say(port, &subscribe(8))));
    has(&broker.say(gone, &subscribe(3600)), "<subscribed ");
    broker.cut(gone);
    broker.say(
        ship,
        &iq(
            "set",
            SERVICE,
            "<publish xmlns='urn:nf:iot:geo:1.0' lat='1' long='1' ttl='3'/>",
        ),
    );
    for change in ["<added ", "<removed ", "<unsubscribed "] {
        assert_eq!(broker.heard(port).matches(change).count(), 70, "{change}");
        broker.pass(Duration::from_secs(5));
    }
    assert_eq!(index_entries(&broker), 0);
}
