//! Archives of accounts: policy, expiry, removal, and results that do not fit.

use std::time::Duration;

use super::*;
use heronry_broker::archive::{Accounts, Policy};
use heronry_broker::shard::{Account, Administer, Config, Event};
use heronry_broker::tables::Table;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::sasl::{Password, ScramHash, ScramKeys};

pub(super) const QUERY: &str = "<iq type='set' id='q'><query xmlns='urn:xmpp:mam:2'/></iq>";
pub(super) const CHAT: &str = "<message to='juliet@example.org' type='chat'><body>Good night</body></message>";
pub(super) const READING: &str = "<message to='juliet@example.org'><reading xmlns='urn:example:sensor'/></message>";

/// A broker with Romeo and Juliet, who is available.
pub(super) fn lovers(configure: impl FnOnce(&mut Config)) -> (Lone, Conn, Conn) {
    let mut broker = Lone::new(|_, config, _| configure(config));
    let keys = ScramKeys::derive(ScramHash::Sha1, &Password::new("secret").unwrap(), b"salt", 4096).unwrap();
    let [romeo, juliet] = ["romeo", "juliet"].map(|name| {
        let jid = BareJid::new(Some(name), "example.org").unwrap();
        broker.add(Account {
            jid,
            keys: vec![keys.clone()],
        });
        session(&mut broker, &plain(name, "secret")).0
    });
    broker.say(juliet, "<presence/>");
    (broker, romeo, juliet)
}

fn results(broker: &mut Lone, conn: Conn) -> usize {
    let heard = broker.say(conn, QUERY);
    assert!(heard.contains("complete='true'"), "{heard}");
    heard.matches("<result ").count()
}

fn archive_rows(broker: &Lone) -> usize {
    let tables = [
        Table::Archive,
        Table::ArchiveMessage,
        Table::ArchiveWith,
        Table::ArchiveExpiry,
    ]
    .map(Some);
    let rows = [broker.rows_of("juliet@example.org"), broker.rows_of_shard()].concat();
    rows.iter().filter(|key| tables.contains(&Table::of_key(key))).count()
}

#[test]
fn messages_write_nothing_before_the_archive_is_used_and_sensor_data_never() {
    let (mut broker, romeo, juliet) = lovers(|_| {});
    let bytes = broker.row_bytes();
    broker.say(romeo, CHAT);
    assert_eq!(broker.row_bytes(), bytes);

    assert_eq!(results(&mut broker, juliet), 0);
    let bytes = broker.row_bytes();
    broker.say(romeo, READING);
    assert_eq!(broker.row_bytes(), bytes);
}

#[test]
fn each_class_expires_by_the_policy_of_its_domain_without_a_scan() {
    let (mut broker, romeo, juliet) = lovers(|config| {
        let (chat, data) = (Duration::from_secs(120), Duration::from_secs(30));
        let policy = Policy {
            accounts: Accounts::Always,
            chat,
            data,
            ..Policy::default()
        };
        config.archive.domains.insert("example.org".into(), policy);
    });
    broker.say(romeo, CHAT);
    (0..300).for_each(|_| drop(broker.say(romeo, READING)));
    assert!(broker.say(juliet, QUERY).contains("<count>301</count>"));

    broker.rows_read_max = 0;
    broker.pass(Duration::from_secs(60));
    assert!(broker.counted.contains(&Event::Archive("expired", 300)));
    assert!(broker.rows_read_max < 30, "{} rows were read", broker.rows_read_max);
    assert_eq!(results(&mut broker, juliet), 1);

    broker.fail_over(true);
    broker.pass(Duration::from_secs(90));
    assert_eq!(archive_rows(&broker), 0);
}

#[test]
fn there_is_no_archive_where_the_policy_or_the_feature_level_has_none() {
    for (accounts, level) in [(Accounts::Never, 8), (Accounts::Always, 7)] {
        let (mut broker, romeo, juliet) =
            lovers(|config| (config.archive.default.accounts, config.feature_level) = (accounts, level));
        assert!(broker.say(juliet, QUERY).contains("<service-unavailable "));
        let info = broker.say(
            juliet,
            "<iq type='get' id='i'><query xmlns='http://jabber.org/protocol/disco#info'/></iq>",
        );
        assert!(info.contains("<feature ") && !info.contains("urn:xmpp:mam"), "{info}");
        broker.say(romeo, CHAT);
        assert_eq!(archive_rows(&broker), 0);
    }
}

#[test]
fn an_archive_goes_with_its_account() {
    let (mut broker, romeo, juliet) = lovers(|_| {});
    broker.say(juliet, QUERY);
    broker.say(romeo, CHAT);
    assert_eq!(archive_rows(&broker), 4);
    broker.administer(Administer::Delete(BareJid::parse("juliet@example.org").unwrap()));
    assert_eq!(archive_rows(&broker), 0);
}

#[test]
fn a_message_that_the_full_store_refuses_is_not_archived() {
    let (mut broker, romeo, juliet) = lovers(|config| config.limits.stored_messages_max = 1);
    broker.say(juliet, &format!("{QUERY}<presence type='unavailable'/>"));
    assert!(broker.say(romeo, &CHAT.repeat(2)).contains("<service-unavailable "));
    assert_eq!(results(&mut broker, juliet), 1);
}

#[test]
fn results_neither_end_a_slow_session_nor_become_stored_messages() {
    let (mut broker, romeo, juliet) = lovers(|config| {
        (
            config.limits.session_credit_bytes,
            config.limits.session_queue_bytes_max,
        ) = (20 << 10, 40 << 10);
    });
    broker.say(juliet, QUERY);
    broker.say(romeo, &CHAT.repeat(20));
    broker.stall(juliet, true);
    broker.say(juliet, &QUERY.repeat(12));
    assert!(broker.counted.contains(&Event::Refused("results-full")));
    assert!(broker.is_open(juliet));
    broker.cut(juliet);
    assert!(!broker.counted.contains(&Event::Stored));
}
