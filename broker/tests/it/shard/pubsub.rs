//! What happens to pubsub nodes by themselves, and what is left of them.

use std::time::Duration;

use super::*;
use heronry_broker::shard::{Account, Config};
use heronry_broker::tables::Table;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::sasl::{Password, ScramHash, ScramKeys};

pub(super) const CONFIG: &str = "http://jabber.org/protocol/pubsub#node_config";
const OPTIONS: &str = "http://jabber.org/protocol/pubsub#subscribe_options";

pub(super) fn account(name: &str) -> Account {
    let keys = ScramKeys::derive(ScramHash::Sha1, &Password::new(name).unwrap(), b"salt", 4096).unwrap();
    let jid = BareJid::parse(&format!("{name}@example.org")).unwrap();
    Account { jid, keys: vec![keys] }
}

/// A broker with juliet and romeo, who are available.
pub(super) fn broker_with(configure: impl FnOnce(&mut Config)) -> (Lone, Conn, Conn) {
    let mut broker = Lone::new(|_, shard, _| configure(shard));
    let [juliet, romeo] = ["juliet", "romeo"].map(|name| {
        broker.add(account(name));
        let (conn, _) = session(&mut broker, &plain(name, name));
        broker.say(conn, "<presence/>");
        conn
    });
    (broker, juliet, romeo)
}

pub(super) fn broker() -> (Lone, Conn, Conn) {
    broker_with(|_| ())
}

pub(super) fn ask(broker: &mut Lone, conn: Conn, type_: &str, ns: &str, request: &str) -> String {
    let pubsub = format!("<pubsub xmlns='http://jabber.org/protocol/pubsub{ns}'>{request}</pubsub>");
    broker.say(
        conn,
        &format!("<iq id='q' type='{type_}' to='pubsub.example.org'>{pubsub}</iq>"),
    )
}

pub(super) fn done(broker: &mut Lone, conn: Conn, ns: &str, request: &str) -> String {
    let heard = ask(broker, conn, "set", ns, request);
    assert!(heard.contains("type='result'"), "{request}: {heard}");
    heard
}

pub(super) fn form(form_type: &str, fields: &[(&str, &str)]) -> String {
    let fields = fields
        .iter()
        .map(|(var, value)| format!("<field var='pubsub#{var}'><value>{value}</value></field>"));
    let fields: String = fields.collect();
    format!(
        "<x xmlns='jabber:x:data' type='submit'><field var='FORM_TYPE'><value>{form_type}</value></field>{fields}</x>"
    )
}

pub(super) fn create(broker: &mut Lone, conn: Conn, fields: &[(&str, &str)]) {
    let configure = format!("<create node='n'/><configure>{}</configure>", form(CONFIG, fields));
    done(broker, conn, "", &configure);
}

pub(super) fn publish(broker: &mut Lone, conn: Conn, id: &str) {
    let publish = format!("<publish node='n'><item id='{id}'><e xmlns='urn:e'/></item></publish>");
    done(broker, conn, "", &publish);
}

/// The ids of the node's items, as they are retrieved.
pub(super) fn items(broker: &mut Lone, conn: Conn) -> Vec<String> {
    let heard = ask(broker, conn, "get", "", "<items node='n'/>");
    assert!(heard.contains("type='result'"), "{heard}");
    let ids = heard.split("<item id='").skip(1);
    ids.filter_map(|rest| Some(rest.split_once('\'')?.0.to_owned()))
        .collect()
}

pub(super) fn is_subscribed(broker: &mut Lone, conn: Conn) -> bool {
    let heard = ask(broker, conn, "get", "", "<subscriptions node='n'/>");
    assert!(heard.contains("type='result'"), "{heard}");
    heard.contains("subscription='subscribed'")
}

#[test]
fn items_end_by_themselves_also_under_another_leader() {
    let (mut broker, juliet, romeo) = broker();
    create(&mut broker, juliet, &[("item_expire", "60"), ("notify_retract", "1")]);
    done(&mut broker, romeo, "", "<subscribe node='n' jid='romeo@example.org'/>");
    publish(&mut broker, juliet, "first");
    broker.pass(Duration::from_secs(40));
    publish(&mut broker, juliet, "second");
    broker.heard(romeo);
    broker.pass(Duration::from_secs(15));
    assert_eq!(items(&mut broker, juliet), ["first", "second"]);
    broker.fail_over(true);
    broker.pass(Duration::from_secs(10));
    assert_eq!(items(&mut broker, juliet), ["second"]);
    assert!(broker.heard(romeo).contains("<retract id='first'/>"));
    broker.pass(Duration::from_secs(40));
    assert_eq!(items(&mut broker, juliet), [] as [&str; 0]);
}

#[test]
fn items_end_before_a_lease_that_is_longer() {
    let (mut broker, juliet, romeo) = broker();
    create(&mut broker, juliet, &[("item_expire", "60")]);
    let lease = form(OPTIONS, &[("expire", "2023-11-15T22:13:20Z")]);
    let subscribe = format!("<subscribe node='n' jid='romeo@example.org'/><options>{lease}</options>");
    done(&mut broker, romeo, "", &subscribe);
    publish(&mut broker, juliet, "first");
    broker.pass(Duration::from_secs(61));
    assert_eq!(items(&mut broker, juliet), [] as [&str; 0]);
    assert!(is_subscribed(&mut broker, romeo));
}

/// XEP-0060 §12.19. The broker's wall clock begins at 2023-11-14T22:13:20Z.
#[test]
fn a_lease_ends_by_itself_and_may_be_renewed() {
    let (mut broker, juliet, romeo) = broker();
    create(&mut broker, juliet, &[]);
    let lease = |until: &str| form(OPTIONS, &[("expire", until)]);
    let subscribe = "<subscribe node='n' jid='romeo@example.org'/>";
    let heard = ask(
        &mut broker,
        romeo,
        "set",
        "",
        &format!("{subscribe}<options>{}</options>", lease("2023-11-14T22:00:00Z")),
    );
    assert!(heard.contains("<invalid-options "), "it is over already: {heard}");
    let until = lease("2023-11-14T22:14:20Z");
    done(
        &mut broker,
        romeo,
        "",
        &format!("{subscribe}<options>{until}</options>"),
    );
    let until = lease("2023-11-14T22:15:20Z");
    let renewed = format!("<options node='n' jid='romeo@example.org'>{until}</options>");
    done(&mut broker, romeo, "", &renewed);
    broker.pass(Duration::from_secs(90));
    assert!(is_subscribed(&mut broker, romeo));
    broker.fail_over(true);
    broker.pass(Duration::from_secs(31));
    assert!(broker.heard(romeo).contains("subscription='none'"));
    assert!(!is_subscribed(&mut broker, romeo));
}

#[test]
fn of_a_deleted_node_nothing_is_left() {
    let (mut broker, juliet, romeo) = broker();
    create(&mut broker, juliet, &[("item_expire", "3600")]);
    done(&mut broker, romeo, "", "<subscribe node='n' jid='romeo@example.org'/>");
    for n in 0..100 {
        publish(&mut broker, juliet, &n.to_string());
    }
    done(&mut broker, juliet, "#owner", "<purge node='n'/>");
    publish(&mut broker, juliet, "last");
    done(&mut broker, juliet, "#owner", "<delete node='n'/>");
    broker.pass(Duration::from_secs(700));
    let left = broker.rows_of("pubsub.example.org/n");
    assert!(left.is_empty(), "{left:?}");
    let of_shard = broker.rows_of_shard();
    let kept = [
        Table::PubsubNodeCount,
        Table::OutboxLast,
        Table::InboxLast,
        Table::Migration,
    ];
    let odd: Vec<_> = of_shard
        .iter()
        .filter(|key| !kept.iter().any(|table| key.get(2) == Some(&(*table as u8))))
        .collect();
    assert!(odd.is_empty(), "{odd:?}");
}

/// XEP-0060 §12.4.
#[test]
fn who_is_gone_is_subscribed_no_more() {
    let (mut broker, juliet, romeo) = broker();
    create(&mut broker, juliet, &[]);
    let (_, address) = session(&mut broker, &plain("romeo", "romeo"));
    done(
        &mut broker,
        romeo,
        "",
        &format!("<subscribe node='n' jid='{address}'/>"),
    );
    done(&mut broker, romeo, "", "<subscribe node='n' jid='romeo@example.org'/>");
    broker.pass(Duration::from_secs(1));
    let other = Conn(3);
    broker.cut(other);
    broker.pass(Duration::from_secs(1));
    publish(&mut broker, juliet, "a");
    broker.pass(Duration::from_secs(1));
    let heard = ask(&mut broker, juliet, "get", "#owner", "<subscriptions node='n'/>");
    assert!(
        !heard.contains(&address) && heard.contains("jid='romeo@example.org'"),
        "{heard}"
    );
}

/// XEP-0060 §14.3.
#[test]
fn a_node_that_is_closed_lets_its_strangers_go() {
    let (mut broker, juliet, romeo) = broker();
    create(&mut broker, juliet, &[]);
    done(&mut broker, romeo, "", "<subscribe node='n' jid='romeo@example.org'/>");
    done(
        &mut broker,
        juliet,
        "",
        "<subscribe node='n' jid='juliet@example.org'/>",
    );
    let closed = format!(
        "<configure node='n'>{}</configure>",
        form(CONFIG, &[("access_model", "whitelist")])
    );
    done(&mut broker, juliet, "#owner", &closed);
    // He is told before the owner hears that it is done.
    assert!(broker.heard(romeo).contains("subscription='none'"));
    assert!(is_subscribed(&mut broker, juliet));
    publish(&mut broker, juliet, "a");
    assert_eq!(broker.heard(romeo), "");
}

#[test]
fn a_node_that_keeps_fewer_items_loses_the_oldest() {
    let (mut broker, juliet, _) = broker();
    create(&mut broker, juliet, &[("max_items", "200")]);
    for n in 0..150 {
        publish(&mut broker, juliet, &n.to_string());
    }
    let fewer = format!(
        "<configure node='n'>{}</configure>",
        form(CONFIG, &[("max_items", "3")])
    );
    done(&mut broker, juliet, "#owner", &fewer);
    broker.pass(Duration::from_secs(5));
    assert_eq!(items(&mut broker, juliet), ["147", "148", "149"]);
}

/// A program that does not know of pubsub may lead next.
#[test]
fn below_the_feature_level_there_is_no_service() {
    let (mut broker, juliet, _) = broker_with(|shard| shard.feature_level = 1);
    let heard = ask(&mut broker, juliet, "set", "", "<create node='n'/>");
    assert!(heard.contains("<service-unavailable "), "{heard}");
    assert!(broker.rows_of("pubsub.example.org/n").is_empty());
}

/// Devices sign what they publish: prefixes, quotes, references and white space are theirs (docs/reference/design.md §3).
#[test]
fn payloads_arrive_as_they_were_written() {
    let (mut broker, juliet, romeo) = broker();
    create(&mut broker, juliet, &[]);
    done(&mut broker, romeo, "", "<subscribe node='n' jid='romeo@example.org'/>");
    let payload = "<s:signed xmlns:s='urn:s'  s:by=\"juliet\" at='&#x31;'><m:v\n xmlns:m='urn:m'>2 &gt; 1</m:v ><s:a/>\t</s:signed>";
    let publish = format!("<publish node='n'><item id='a'>{payload}</item></publish>");
    done(&mut broker, juliet, "", &publish);
    assert!(broker.heard(romeo).contains(payload));
    broker.fail_over(true);
    let retrieved = ask(&mut broker, romeo, "get", "", "<items node='n'/>");
    assert!(
        retrieved.contains(&format!("<item id='a'>{payload}</item>")),
        "{retrieved}"
    );
    // What it uses of what is declared around it is declared on it.
    let publish = "<publish node='n' xmlns:o='urn:o'><item id='b'><o:e><o:f xmlns:o='urn:p'/></o:e></item></publish>";
    done(&mut broker, juliet, "", publish);
    let heard = broker.heard(romeo);
    assert!(
        heard.contains("<o:e xmlns:o='urn:o'><o:f xmlns:o='urn:p'/></o:e>"),
        "{heard}"
    );
}

/// Whoever gets the address next is somebody else.
#[test]
fn nodes_forget_an_account_that_is_removed() {
    for leader_dies in [false, true] {
        let (mut broker, juliet, romeo) = broker_with(|shard| shard.registration = true);
        create(&mut broker, juliet, &[("access_model", "whitelist")]);
        let own = "<affiliations node='n'><affiliation jid='romeo@example.org' affiliation='owner'/></affiliations>";
        done(&mut broker, juliet, "#owner", own);
        done(&mut broker, romeo, "", "<subscribe node='n' jid='romeo@example.org'/>");
        for n in 0..100 {
            done(&mut broker, romeo, "", &format!("<create node='of-romeo-{n}'/>"));
        }
        done(
            &mut broker,
            juliet,
            "",
            "<subscribe node='of-romeo-7' jid='juliet@example.org'/>",
        );
        broker.heard(juliet);
        if leader_dies {
            broker.hold_commits();
        }
        broker.say(
            romeo,
            "<iq type='set' id='r'><query xmlns='jabber:iq:register'><remove/></query></iq>",
        );
        if leader_dies {
            broker.fail_over(true);
        }
        broker.pass(Duration::from_secs(1));
        assert!(
            broker.heard(juliet).contains("<delete node='of-romeo-7'"),
            "its owner is gone"
        );
        let heard = ask(&mut broker, juliet, "get", "#owner", "<affiliations node='n'/>");
        assert!(
            heard.contains("juliet@example.org") && !heard.contains("romeo"),
            "{heard}"
        );
        broker.add(account("romeo"));
        let (romeo, _) = session(&mut broker, &plain("romeo", "romeo"));
        let heard = ask(&mut broker, romeo, "get", "", "<items node='n'/>");
        assert!(heard.contains("<closed-node "), "{heard}");
        for list in ["<subscriptions/>", "<affiliations/>"] {
            let heard = ask(&mut broker, romeo, "get", "", list);
            assert!(heard.contains("type='result'") && !heard.contains("node="), "{heard}");
        }
    }
}

/// XEP-0060 §12.10.
#[test]
fn a_transient_node_has_its_last_item_for_who_subscribes() {
    let (mut broker, juliet, romeo) = broker();
    create(
        &mut broker,
        juliet,
        &[("persist_items", "0"), ("send_last_published_item", "on_sub")],
    );
    for id in ["first", "second", "third"] {
        publish(&mut broker, juliet, id);
    }
    broker.fail_over(true);
    let heard = done(&mut broker, romeo, "", "<subscribe node='n' jid='romeo@example.org'/>") + &broker.heard(romeo);
    assert!(
        heard.contains("<item id='third'>") && !heard.contains("<item id='second'>"),
        "{heard}"
    );
    assert_eq!(items(&mut broker, juliet), ["third"]);
    let rows = broker.rows_of("pubsub.example.org/n");
    let kept = rows.iter().filter(|key| key.get(2) == Some(&(Table::PubsubItem as u8)));
    assert_eq!(kept.count(), 1);
}

#[test]
fn administrators_are_owners_of_every_node() {
    let (mut broker, juliet, romeo) = broker_with(|config| config.admins = vec!["romeo@example.org".into()]);
    create(&mut broker, juliet, &[("access_model", "whitelist")]);
    publish(&mut broker, juliet, "a");
    assert_eq!(items(&mut broker, romeo), ["a"]);
    let others = "<affiliations node='n'><affiliation jid='nurse@example.org' affiliation='owner'/>\
                  <affiliation jid='juliet@example.org' affiliation='none'/></affiliations>";
    done(&mut broker, romeo, "#owner", others);
    let heard = ask(&mut broker, juliet, "set", "#owner", "<delete node='n'/>");
    assert!(heard.contains("<forbidden "), "{heard}");
    done(&mut broker, romeo, "#owner", "<delete node='n'/>");
}

#[test]
fn nodes_are_made_by_those_who_may() {
    let (mut broker, juliet, romeo) = broker_with(|config| {
        config.admins = vec!["romeo@example.org".into()];
        config.pubsub_creators = heronry_broker::pubsub::Creators::Admins;
    });
    let heard = ask(&mut broker, juliet, "set", "", "<create node='n'/>");
    assert!(heard.contains("<forbidden "), "{heard}");
    let publish = "<publish node='n'><item><e xmlns='urn:e'/></item></publish>";
    let heard = ask(&mut broker, juliet, "set", "", publish);
    assert!(heard.contains("<item-not-found "), "{heard}");
    create(&mut broker, romeo, &[]);
}

/// `pubsub#purge_offline`.
#[test]
fn a_node_is_purged_when_its_publisher_goes_offline() {
    let (mut broker, juliet, romeo) = broker();
    create(
        &mut broker,
        juliet,
        &[("purge_offline", "1"), ("publish_model", "open")],
    );
    done(
        &mut broker,
        juliet,
        "",
        "<subscribe node='n' jid='juliet@example.org'/>",
    );
    publish(&mut broker, romeo, "a");
    publish(&mut broker, romeo, "b");
    broker.fail_over(true);
    broker.heard(juliet);
    assert_eq!(items(&mut broker, juliet), ["a", "b"]);
    broker.say(romeo, "<presence type='unavailable'/>");
    broker.pass(Duration::from_secs(1));
    assert!(broker.heard(juliet).contains("<purge node='n'/>"));
    assert_eq!(items(&mut broker, juliet), [] as [&str; 0]);
}

/// XEP-0060 §8.8.1: those that wait for approval are on no page and make none shorter.
#[test]
fn a_page_of_subscribers_is_full_whoever_waits() {
    let (mut broker, juliet, _) = broker();
    create(&mut broker, juliet, &[("access_model", "authorize")]);
    for name in ["ann", "ben", "cat", "dan", "eve"] {
        broker.add(account(name));
        let (conn, _) = session(&mut broker, &plain(name, name));
        let subscribe = format!("<subscribe node='n' jid='{name}@example.org'/>");
        done(&mut broker, conn, "", &subscribe);
    }
    for name in ["ben", "dan", "eve"] {
        let approved = format!("<subscription jid='{name}@example.org' subscription='subscribed'/>");
        let approved = format!("<subscriptions node='n'>{approved}</subscriptions>");
        done(&mut broker, juliet, "#owner", &approved);
    }
    let mut page = |position: &str| {
        let set = format!("<set xmlns='http://jabber.org/protocol/rsm'><max>2</max>{position}</set>");
        let heard = ask(
            &mut broker,
            juliet,
            "get",
            "#owner",
            &format!("<subscriptions node='n'/>{set}"),
        );
        let of = |part: &str| Some(part.split_once('@')?.0.to_owned());
        let names: Vec<_> = heard.split("<subscription jid='").skip(1).filter_map(of).collect();
        let last = heard.split("<last>").nth(1).and_then(|rest| rest.split_once('<'));
        (names, last.map_or_else(String::new, |(last, _)| last.to_owned()))
    };
    let (first, last) = page("");
    assert_eq!(first, ["ben", "dan"]);
    assert_eq!(page(&format!("<after>{last}</after>")).0, ["eve"]);
    assert_eq!(page("<before/>").0, ["dan", "eve"]);
}

/// XEP-0442: a request may have many answers, each once.
#[test]
fn an_archive_answers_with_each_item() {
    let (mut broker, juliet, romeo) = broker();
    create(&mut broker, juliet, &[]);
    for id in ["a", "b", "c"] {
        publish(&mut broker, juliet, id);
    }
    let query = "<iq id='m' type='set' to='pubsub.example.org'><query xmlns='urn:xmpp:mam:2' node='n'/></iq>";
    let heard = broker.say(romeo, query);
    assert_eq!(heard.matches("<result xmlns='urn:xmpp:mam:2'").count(), 3, "{heard}");
    assert!(
        heard.contains("<fin xmlns='urn:xmpp:mam:2' complete='true'>"),
        "{heard}"
    );
}

/// Who publishes to its own node hears of the item, too. The notification of an earlier one is committed with the next
/// item, and must not leave before that one's answer, whose number is lower: its edge would take the answer for a
/// repeat.
#[test]
fn a_notification_does_not_overtake_an_answer_that_is_committed_with_it() {
    let (mut broker, juliet, _) = broker();
    let caps = "<c xmlns='http://jabber.org/protocol/caps' hash='sha-1' node='urn:example:client' ver='cyVkXeWbZ7DHj5pUhILzqnQsf/s='/>";
    let heard = broker.say(juliet, &format!("<presence>{caps}</presence>"));
    let id = heard.split_once("<iq ").and_then(|(_, iq)| iq.split_once("id='"));
    let id = id.and_then(|(_, rest)| rest.split_once('\'')).expect("a question").0;
    let features = "<identity category='client' type='pc' name='Juliets chamber'/>\
                    <feature var='http://jabber.org/protocol/disco#info'/><feature var='http://jabber.org/protocol/tune+notify'/>";
    let info = format!("<query xmlns='http://jabber.org/protocol/disco#info'>{features}</query>");
    broker.say(
        juliet,
        &format!("<iq type='result' id='{id}' to='juliet@example.org'>{info}</iq>"),
    );
    let publish = |item: u32| {
        let item = format!("<item id='{item}'><tune xmlns='http://jabber.org/protocol/tune'/></item>");
        let publish = format!("<publish node='http://jabber.org/protocol/tune'>{item}</publish>");
        format!("<iq type='set' id='publish'><pubsub xmlns='http://jabber.org/protocol/pubsub'>{publish}</pubsub></iq>")
    };
    assert!(broker.say(juliet, &publish(1)).contains("<event"));
    broker.hold_commits();
    broker.say(juliet, &publish(2));
    broker.say(juliet, &publish(3));
    broker.commit(1);
    // The third item, and the notification of the second.
    while broker.commit(usize::MAX) > 0 {}
    let heard = broker.heard(juliet);
    assert_eq!(heard.matches("type='result'").count(), 2, "{heard}");
}

/// How often an item is in what somebody has heard.
fn told(heard: &str, id: &str) -> usize {
    heard.matches(&format!("<item id='{id}'")).count()
}

fn subscribe_to_digests(broker: &mut Lone, conn: Conn) {
    let options = form(OPTIONS, &[("digest", "1"), ("digest_frequency", "60000")]);
    let subscribe = format!("<subscribe node='n' jid='romeo@example.org'/><options>{options}</options>");
    done(broker, conn, "", &subscribe);
}

/// XEP-0060 §16.4.2.
#[test]
fn a_digest_has_everything_once_whoever_leads() {
    let (mut broker, juliet, romeo) = broker();
    create(&mut broker, juliet, &[]);
    subscribe_to_digests(&mut broker, romeo);
    for id in ["a", "b"] {
        publish(&mut broker, juliet, id);
    }
    broker.pass(Duration::from_secs(5));
    broker.fail_over(true);
    broker.pass(Duration::from_secs(30));
    publish(&mut broker, juliet, "c");
    assert!(!broker.heard(romeo).contains("<event "), "it is not time yet");
    broker.pass(Duration::from_secs(26));
    let heard = broker.heard(romeo);
    assert_eq!(heard.matches("<message ").count(), 1, "{heard}");
    assert_eq!(["a", "b", "c"].map(|id| told(&heard, id)), [1, 1, 1], "{heard}");
    // Its notifications are delivered again by the next leader, and were in a digest.
    publish(&mut broker, juliet, "d");
    broker.fail_over(true);
    broker.pass(Duration::from_secs(70));
    let heard = broker.heard(romeo);
    assert_eq!(["a", "b", "c", "d"].map(|id| told(&heard, id)), [0, 0, 0, 1], "{heard}");
}

#[test]
fn what_waits_for_a_digest_goes_when_nobody_wants_digests_any_more() {
    let (mut broker, juliet, romeo) = broker();
    create(&mut broker, juliet, &[]);
    subscribe_to_digests(&mut broker, romeo);
    publish(&mut broker, juliet, "a");
    let options = form(OPTIONS, &[("digest", "0")]);
    let options = format!("<options node='n' jid='romeo@example.org'>{options}</options>");
    let mut heard = done(&mut broker, romeo, "", &options);
    publish(&mut broker, juliet, "b");
    broker.pass(Duration::from_secs(1));
    heard += &broker.heard(romeo);
    let (a, b) = (heard.find("<item id='a'"), heard.find("<item id='b'"));
    assert!(a.is_some() && a < b, "{heard}");
    // Who unsubscribes hears nothing more, not even of what was before.
    let unsubscribe = "<unsubscribe node='n' jid='romeo@example.org'/>";
    done(&mut broker, romeo, "", unsubscribe);
    subscribe_to_digests(&mut broker, romeo);
    publish(&mut broker, juliet, "c");
    let mut heard = done(&mut broker, romeo, "", unsubscribe);
    broker.pass(Duration::from_secs(70));
    heard += &broker.heard(romeo);
    assert_eq!(told(&heard, "c"), 0, "{heard}");
}

#[test]
fn a_digest_that_is_full_goes_at_once() {
    let (mut broker, juliet, romeo) = broker();
    create(&mut broker, juliet, &[]);
    subscribe_to_digests(&mut broker, romeo);
    for id in 0..100 {
        publish(&mut broker, juliet, &format!("x{id}"));
    }
    broker.pass(Duration::from_secs(1));
    let heard = broker.heard(romeo);
    assert_eq!((told(&heard, "x0"), told(&heard, "x99")), (1, 1));
    assert_eq!(heard.matches("<message ").count(), 1);
}
