//! XEP-0198 to the letter, and what becomes of messages that nobody has acknowledged.

use std::time::Duration;

use super::strangers::broker_of;
use super::*;
use heronry_broker::shard::{Config, Event};

fn broker(configure: impl FnOnce(&mut Config)) -> Lone {
    let mut broker = Lone::new(|_, shard, _| configure(shard));
    super::strangers::add(&mut broker, &["juliet", "romeo"]);
    broker
}

/// A session that can be resumed for ten seconds, and its SM-ID.
pub(super) fn managed(broker: &mut Lone, name: &str) -> (Conn, String) {
    let (conn, _) = session(broker, &plain(name, name));
    (conn, enable(broker, conn))
}

fn enable(broker: &mut Lone, conn: Conn) -> String {
    let enabled = broker.say(conn, "<enable xmlns='urn:xmpp:sm:3' resume='true' max='10'/>");
    let id = enabled
        .split_once(" id='")
        .and_then(|(_, rest)| rest.split_once('\''))
        .unwrap_or_else(|| panic!("{enabled}"));
    id.0.to_owned()
}

pub(super) fn resume(broker: &mut Lone, name: &str, id: &str, h: u32) -> (Conn, String) {
    let (conn, _) = broker.connect(OPEN);
    let resume = format!("<resume xmlns='urn:xmpp:sm:3' previd='{id}' h='{h}'/>");
    let heard = broker.say(conn, &format!("{}{OPEN}{resume}", plain(name, name)));
    (conn, heard)
}

fn chat(body: &str) -> String {
    format!("<message to='juliet@example.org' type='chat'><body>{body}</body></message>")
}

/// What was said in messages, in its order.
fn bodies(heard: &str) -> Vec<&str> {
    let after = heard.split("<body>").skip(1);
    after.filter_map(|rest| rest.split("</body>").next()).collect()
}

/// §6, example 17.
#[test]
fn who_acknowledges_more_than_was_sent_is_told_so_and_closed() {
    let mut broker = broker(|_| ());
    let (juliet, _) = managed(&mut broker, "juliet");
    broker.say(juliet, "<presence/>");
    let heard = broker.say(juliet, "<a xmlns='urn:xmpp:sm:3' h='10'/>");
    let said = "<handled-count-too-high xmlns='urn:xmpp:sm:3' h='10' send-count='1'/>";
    assert!(
        heard.contains("<undefined-condition ") && heard.contains(said),
        "{heard}"
    );
    assert!(
        heard.ends_with("</stream:stream>") && !broker.is_open(juliet),
        "{heard}"
    );
}

/// §4: counting begins with `<enabled/>`. Each resumption comes while the broker still has the former socket.
#[test]
fn what_came_before_counting_began_is_neither_repeated_nor_counted() {
    let resumed = [true, false].map(|alone| {
        let mut broker = broker(|shard| shard.alone = alone);
        let (romeo, _) = managed(&mut broker, "romeo");
        let (juliet, address) = session(&mut broker, &plain("juliet", "juliet"));
        let to_device = |body| chat(body).replace("juliet@example.org", &address);
        broker.say(romeo, &to_device("early"));
        assert_eq!(bodies(&broker.heard(juliet)), ["early"]);
        let id = enable(&mut broker, juliet);
        broker.say(romeo, &["one", "two", "three"].map(to_device).concat());
        [1, 2].map(|h| bodies(&resume(&mut broker, "juliet", &id, h).1).join(" "))
    });
    assert_eq!(resumed, [["two three", "three"]; 2]);
}

/// RFC 6120 §4.9.1.1: it hears the end of our stream and no complaint about its own; §5: its session is not over.
#[test]
fn a_device_that_gives_its_stream_up_can_go_on_with_its_session() {
    let mut broker = broker(|_| ());
    let (juliet, id) = managed(&mut broker, "juliet");
    let error = "<stream:error><undefined-condition xmlns='urn:ietf:params:xml:ns:xmpp-streams'/></stream:error>";
    assert_eq!(broker.say(juliet, error), "</stream:stream>");
    assert!(!broker.is_open(juliet));
    let (_, heard) = resume(&mut broker, "juliet", &id, 0);
    assert!(heard.contains("<resumed "), "{heard}");
}

/// §6: errors about `<enable/>` and `<resume/>` can be recovered from.
#[test]
fn what_is_wrong_with_a_request_does_not_end_the_stream() {
    let mut broker = broker(|_| ());
    let (juliet, _) = session(&mut broker, &plain("juliet", "juliet"));
    let table = [
        ("<enable xmlns='urn:xmpp:sm:3' resume='yes'/>", "bad-request"),
        ("<enable xmlns='urn:xmpp:sm:3' max='0'/>", "bad-request"),
        ("<resume xmlns='urn:xmpp:sm:3' previd='x'/>", "bad-request"),
        ("<resume xmlns='urn:xmpp:sm:3' previd='x' h='0'/>", "unexpected-request"),
        // Nothing is counted yet.
        ("<r xmlns='urn:xmpp:sm:3'/>", "unexpected-request"),
    ];
    for (request, condition) in table {
        let condition = format!("<{condition} xmlns='urn:ietf:params:xml:ns:xmpp-stanzas'/>");
        assert_eq!(
            broker.say(juliet, request),
            format!("<failed xmlns='urn:xmpp:sm:3'>{condition}</failed>")
        );
    }
    let enabled = broker.say(juliet, "<enable xmlns='urn:xmpp:sm:3'/>");
    assert_eq!(enabled, "<enabled xmlns='urn:xmpp:sm:3'/>");
    let again = broker.say(juliet, "<enable xmlns='urn:xmpp:sm:3'/><r xmlns='urn:xmpp:sm:3'/>");
    assert!(again.contains("<unexpected-request ") && again.ends_with("<a xmlns='urn:xmpp:sm:3' h='0'/>"));
}

/// §4: an unrequested ack.
#[test]
fn who_asks_once_hears_of_a_slow_commit_in_the_end() {
    let mut broker = broker(|_| ());
    let (juliet, _) = managed(&mut broker, "juliet");
    broker.hold_commits();
    let stored = "<message to='romeo@example.org' type='chat'><body>later</body></message>";
    assert_eq!(broker.say(juliet, &format!("{stored}<r xmlns='urn:xmpp:sm:3'/>")), "");
    broker.pass(Duration::from_secs(3));
    assert_eq!(broker.heard(juliet), "<a xmlns='urn:xmpp:sm:3' h='0'/>");
    broker.commit(usize::MAX);
    assert_eq!(broker.heard(juliet), "<a xmlns='urn:xmpp:sm:3' h='1'/>");
    broker.pass(Duration::from_secs(3));
    assert_eq!(broker.heard(juliet), "");
}

#[test]
fn a_later_request_does_not_delay_the_answer_to_an_earlier_one() {
    let mut broker = broker(|_| ());
    let (juliet, _) = managed(&mut broker, "juliet");
    broker.hold_commits();
    let asking = "<message to='romeo@example.org' type='chat'><body>later</body></message><r xmlns='urn:xmpp:sm:3'/>";
    assert_eq!(broker.say(juliet, &asking.repeat(2)), "");
    for count in 1..=3 {
        assert_eq!(broker.say(juliet, asking), "");
        broker.commit(1);
        assert_eq!(broker.heard(juliet), format!("<a xmlns='urn:xmpp:sm:3' h='{count}'/>"));
    }
    broker.commit(usize::MAX);
    assert!(broker.heard(juliet).ends_with("<a xmlns='urn:xmpp:sm:3' h='5'/>"));
    broker.pass(Duration::from_secs(3));
    assert_eq!(broker.heard(juliet), "");
}

/// §5, example 14: a device that comes too late knows at least what need not be sent again.
#[test]
fn who_comes_too_late_hears_how_far_it_had_come() {
    let mut broker = broker(|_| ());
    let (first, id) = managed(&mut broker, "juliet");
    broker.say(first, &["one", "two"].map(chat).concat());
    broker.cut(first);
    broker.pass(Duration::from_secs(11));
    let gone = "<item-not-found xmlns='urn:ietf:params:xml:ns:xmpp-stanzas'/></failed>";
    let (_, heard) = resume(&mut broker, "juliet", &id, 0);
    assert!(
        heard.ends_with(&format!("<failed xmlns='urn:xmpp:sm:3' h='2'>{gone}")),
        "{heard}"
    );
    // It is nobody else's business.
    let (_, heard) = resume(&mut broker, "romeo", &id, 0);
    assert!(
        heard.ends_with(&format!("<failed xmlns='urn:xmpp:sm:3'>{gone}")),
        "{heard}"
    );
}

/// With a count, the device would take a refused message for delivered.
#[test]
fn a_late_device_gets_no_count_if_an_error_was_lost_with_its_session() {
    let mut broker = broker(|_| ());
    let (first, id) = managed(&mut broker, "juliet");
    broker.say(
        first,
        "<message to='nobody@example.org/gone' type='groupchat' id='1'><body>one</body></message>",
    );
    broker.cut(first);
    broker.pass(Duration::from_secs(11));
    let (_, heard) = resume(&mut broker, "juliet", &id, 0);
    assert!(
        heard.contains("<failed xmlns='urn:xmpp:sm:3'><item-not-found"),
        "{heard}"
    );
}

/// §4, RFC 6121 §8.5: its sender hears what he would hear if it came now.
#[test]
fn what_a_device_never_had_is_treated_as_if_it_had_not_been_there() {
    let mut broker = broker_of(&["juliet", "romeo", "tybalt"]);
    let (romeo, _) = session(&mut broker, &plain("romeo", "romeo"));
    let (tybalt, _) = session(&mut broker, &plain("tybalt", "tybalt"));
    let (juliet, _) = managed(&mut broker, "juliet");
    let heard = broker.say(juliet, "<presence/>");
    let full = heard.split('\'').nth(1).unwrap_or_else(|| panic!("{heard}")).to_owned();
    broker.say(romeo, "<presence type='subscribe' to='juliet@example.org'/>");
    broker.say(juliet, "<presence type='subscribed' to='romeo@example.org'/>");
    broker.heard(romeo);
    let typing = "<composing xmlns='http://jabber.org/protocol/chatstates'/>";
    let secret = "<body>burn this</body><no-store xmlns='urn:xmpp:hints'/>";
    for sender in [romeo, tybalt] {
        for stanza in [
            "<message id='news' type='headline' to='juliet@example.org'><body>news</body></message>".to_owned(),
            format!("<message id='typing' type='chat' to='{full}'>{typing}</message>"),
            format!("<message id='secret' type='chat' to='{full}'>{secret}</message>"),
            format!("<message id='room' type='groupchat' to='{full}'><body>hi</body></message>"),
        ] {
            assert_eq!(broker.say(sender, &stanza), "");
        }
    }
    broker.cut(juliet);
    broker.pass(Duration::from_secs(11));
    // Who may not see whether she is there does not learn from errors that she was.
    for (sender, missed) in [(romeo, &["secret", "room"][..]), (tybalt, &["room"])] {
        let heard = broker.heard(sender);
        let errors = heard
            .split("<message ")
            .skip(1)
            .filter(|error| error.contains("<service-unavailable "));
        let ids = errors.filter_map(|error| error.split_once(" id='")?.1.split('\'').next());
        assert_eq!(ids.collect::<Vec<_>>(), missed, "{heard}");
    }
}

/// §5: the sequence numbers of both sides are carried over.
#[test]
fn counting_goes_on_over_a_resumption() {
    let mut broker = broker(|_| ());
    let (first, id) = managed(&mut broker, "juliet");
    broker.say(first, "<presence/>");
    broker.say(first, "<a xmlns='urn:xmpp:sm:3' h='1'/>");
    let (romeo, _) = session(&mut broker, &plain("romeo", "romeo"));
    broker.say(romeo, &["one", "two", "three"].map(chat).concat());
    assert_eq!(bodies(&broker.heard(first)), ["one", "two", "three"]);
    broker.cut(first);
    broker.say(romeo, &chat("four"));
    // She has had two of them.
    let (second, heard) = resume(&mut broker, "juliet", &id, 3);
    assert!(
        heard.contains(&format!("<resumed xmlns='urn:xmpp:sm:3' previd='{id}' h='1'/>")),
        "{heard}"
    );
    assert_eq!(bodies(&heard), ["three", "four"]);
    let heard = broker.say(second, "<presence/><r xmlns='urn:xmpp:sm:3'/>");
    assert!(heard.contains("<a xmlns='urn:xmpp:sm:3' h='2'/>"), "{heard}");
    broker.say(second, "<a xmlns='urn:xmpp:sm:3' h='6'/>");
    assert!(broker.is_open(second), "her presence, four messages, her presence");
    let heard = broker.say(second, "<a xmlns='urn:xmpp:sm:3' h='7'/>");
    assert!(heard.contains("h='7' send-count='6'"), "{heard}");
}

/// Against §5, a client may not send a request again whose answer it has.
#[test]
fn a_resumption_counts_what_was_under_way_so_that_nothing_new_is_taken_for_its_repeat() {
    let add = |name| {
        format!(
            "<iq type='set' id='{name}'><query xmlns='jabber:iq:roster'><item jid='{name}@example.org'/></query></iq>"
        )
    };
    let mut broker = broker(|_| ());
    let (first, id) = managed(&mut broker, "juliet");
    let (second, _) = broker.connect(OPEN);
    broker.say(second, &format!("{}{OPEN}", plain("juliet", "juliet")));
    broker.hold_commits();
    broker.say(first, &add("romeo"));
    broker.cut(first);
    let mut exchange = |xml: &str| {
        let heard = broker.say(second, xml);
        while broker.commit(1) > 0 {}
        heard + &broker.heard(second)
    };
    let resumed = exchange(&format!("<resume xmlns='urn:xmpp:sm:3' previd='{id}' h='0'/>"));
    let next = exchange(&add("nurse"));
    assert!(
        resumed.contains("id='romeo'") && next.contains("id='nurse'"),
        "{resumed}\n{next}"
    );
    assert!(resumed.contains(" h='1'/>"), "{resumed}");
}

/// The sender has repeated it to the device's next session.
#[test]
fn what_a_late_edge_still_holds_comes_only_if_no_session_has_had_it() {
    let mut broker = broker(|_| ());
    let (juliet, _) = managed(&mut broker, "juliet");
    broker.say(juliet, "<presence/>");
    let (romeo, _) = session(&mut broker, &plain("romeo", "romeo"));
    broker.say(romeo, &["repeated", "left"].map(chat).concat());
    broker.forget_heard();
    broker.attach_late_like(juliet, |held| {
        if let heronry_broker::link::Origin::Frame { frame, .. } = &mut held.last_mut().unwrap().origin {
            *frame += 1;
        }
    });
    assert_eq!(bodies(&broker.heard(juliet)), ["left"]);
}

/// §6: an error in a resumption can be recovered from.
#[test]
fn who_resumes_with_more_than_was_sent_may_bind() {
    let mut broker = broker(|_| ());
    let (first, id) = managed(&mut broker, "juliet");
    broker.cut(first);
    let (second, heard) = resume(&mut broker, "juliet", &id, 5);
    assert!(heard.contains("<failed xmlns='urn:xmpp:sm:3'><"), "{heard}");
    assert!(broker.say(second, BIND).contains("<jid>juliet@example.org/"));
}

/// §4, lesson 34: what does not fit ends the session, and nothing is left out.
#[test]
fn a_queue_that_is_full_ends_the_session_and_all_of_it_is_stored() {
    let mut broker = broker(|shard| shard.limits.session_queue_bytes_max = 1000);
    let (first, id) = managed(&mut broker, "juliet");
    broker.say(first, "<presence/>");
    broker.cut(first);
    let (romeo, _) = session(&mut broker, &plain("romeo", "romeo"));
    let said: Vec<String> = (0..20).map(|number| format!("{number:060}")).collect();
    for body in &said {
        assert_eq!(broker.say(romeo, &chat(body)), "", "nothing is refused");
    }
    assert!(broker.counted.contains(&Event::SessionEnded("too-slow")));
    let (second, heard) = resume(&mut broker, "juliet", &id, 0);
    assert!(heard.contains("<item-not-found "), "{heard}");
    let heard = broker.say(second, &format!("{BIND}<presence/>"));
    assert_eq!(bodies(&heard), said);
}

/// §4: as what is sent to a resource that is not available.
#[test]
fn what_a_session_leaves_goes_to_another_resource() {
    let mut broker = broker(|_| ());
    let (phone, _) = session(&mut broker, &plain("juliet", "juliet"));
    broker.say(phone, "<presence/>");
    let (first, _) = managed(&mut broker, "juliet");
    broker.say(first, "<presence><priority>5</priority></presence>");
    let (romeo, _) = session(&mut broker, &plain("romeo", "romeo"));
    broker.say(romeo, &chat("one"));
    broker.cut(first);
    broker.say(romeo, &chat("two"));
    assert_eq!(bodies(&broker.heard(phone)), [""; 0]);
    broker.pass(Duration::from_secs(9));
    assert_eq!(bodies(&broker.heard(phone)), [""; 0]);
    broker.pass(Duration::from_secs(2));
    let heard = broker.heard(phone);
    assert_eq!(bodies(&heard), ["one", "two"]);
    assert_eq!(heard.matches("<delay ").count(), 2, "{heard}");
    assert_eq!(broker.heard(romeo), "");
}

/// XEP-0359 §2.1, XEP-0203 §2: from the store into a session's queue, and back, and out again.
#[test]
fn a_message_that_is_stored_again_is_the_same_message() {
    let mut broker = broker(|_| ());
    let (romeo, _) = session(&mut broker, &plain("romeo", "romeo"));
    broker.say(romeo, &chat("hi"));
    let marks = |heard: &str| {
        let begin = heard.find("<stanza-id ").unwrap_or_else(|| panic!("{heard}"));
        let end = heard.find("</message>").expect("a message");
        heard[begin..end].to_owned()
    };
    let (first, _) = managed(&mut broker, "juliet");
    let once = marks(&broker.say(first, "<presence/>"));
    assert_eq!(
        (once.matches("<stanza-id ").count(), once.matches("<delay ").count()),
        (1, 1),
        "{once}"
    );
    broker.cut(first);
    broker.pass(Duration::from_secs(11));
    let (second, _) = session(&mut broker, &plain("juliet", "juliet"));
    assert_eq!(marks(&broker.say(second, "<presence/>")), once);
}

/// XEP-0160 §2, and how much that is.
#[test]
fn who_has_no_room_for_a_message_has_it_refused() {
    let mut broker = broker(|shard| shard.limits.stored_bytes_max = 1000);
    let (romeo, _) = session(&mut broker, &plain("romeo", "romeo"));
    let long = "x".repeat(300);
    assert_eq!(broker.say(romeo, &[&*long, &*long].map(chat).concat()), "");
    let refused = broker.say(romeo, &chat(&long));
    assert!(refused.contains("<service-unavailable "), "{refused}");
    assert!(broker.counted.contains(&Event::Refused("store-full")));
    // There is room again when they have been delivered.
    let (juliet, _) = session(&mut broker, &plain("juliet", "juliet"));
    assert_eq!(bodies(&broker.say(juliet, "<presence/>")).len(), 2);
    broker.pass(Duration::from_secs(1));
    broker.say(juliet, "</stream:stream>");
    assert_eq!(broker.say(romeo, &chat(&long)), "");
}

/// XEP-0079 §3.3.2, §7: a rule that is met while its message waits. The clock stands at 2023-11-14T22:13:20Z in the
/// beginning.
#[test]
fn what_has_expired_in_the_store_is_not_delivered() {
    let mut broker = broker_of(&["juliet", "romeo"]);
    let (romeo, _) = session(&mut broker, &plain("romeo", "romeo"));
    for (body, at) in [("late", "2023-11-14T22:13:25Z"), ("early", "2023-11-14T23:00:00Z")] {
        let rule = format!("<rule action='drop' condition='expire-at' value='{at}'/>");
        let amp = format!("<amp xmlns='http://jabber.org/protocol/amp'>{rule}</amp></message>");
        assert_eq!(broker.say(romeo, &chat(body).replace("</message>", &amp)), "");
    }
    broker.pass(Duration::from_secs(10));
    let (juliet, _) = session(&mut broker, &plain("juliet", "juliet"));
    assert_eq!(bodies(&broker.say(juliet, "<presence/>")), ["early"]);
    broker.pass(Duration::from_secs(1));
    let stored = |key: &&heronry_rows::Key| key.get(2) == Some(&(heronry_broker::tables::Table::Stored as u8));
    assert_eq!(broker.rows_of("juliet@example.org").iter().filter(stored).count(), 0);
}

/// A row that is being committed when the socket is lost is counted until it is: a session that comes back does not end
/// its queue before it has read the last one.
#[test]
fn what_is_committed_while_a_device_is_cut_off_is_not_left_behind() {
    let mut broker = broker(|shard| shard.limits.session_credit_bytes = 300);
    let (first, id) = managed(&mut broker, "juliet");
    broker.say(first, "<presence/>");
    let (romeo, _) = session(&mut broker, &plain("romeo", "romeo"));
    broker.say(romeo, &chat(&"0".repeat(400)));
    assert_eq!(bodies(&broker.heard(first)).len(), 1, "it has all its credit");
    // She is about to come back before anybody knows that she is gone.
    let (second, _) = broker.connect(OPEN);
    broker.say(second, &format!("{}{OPEN}", plain("juliet", "juliet")));
    broker.hold_commits();
    broker.say(romeo, &chat("one"));
    broker.cut(first);
    broker.say(romeo, &["two", "three"].map(chat).concat());
    let mut all = broker.say(second, &format!("<resume xmlns='urn:xmpp:sm:3' previd='{id}' h='2'/>"));
    while broker.commit(1) > 0 {
        all += &broker.heard(second);
    }
    all += &broker.heard(second);
    assert_eq!(bodies(&all), ["one", "two", "three"]);
}
