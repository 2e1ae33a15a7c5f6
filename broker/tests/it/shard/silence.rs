//! Devices that say nothing: are they there?

use std::time::Duration;

use super::*;

/// A broker that asks after a hundred seconds, and waits ten for an answer.
fn broker() -> Lone {
    let mut broker = Lone::new(|_, _, limits| {
        limits.ping_after = Duration::from_secs(100);
        limits.ping_timeout = Duration::from_secs(10);
    });
    super::strangers::add(&mut broker, &["juliet", "romeo"]);
    broker
}

/// XEP-0199 §4.1.
#[test]
fn a_silent_device_is_pinged_and_stays_when_it_answers() {
    let mut broker = broker();
    let (juliet, address) = session(&mut broker, &plain("juliet", "juliet"));
    broker.pass(Duration::from_secs(99));
    assert_eq!(broker.heard(juliet), "");
    broker.pass(Duration::from_secs(2));
    let ping = broker.heard(juliet);
    let rest = ping.strip_prefix(&format!("<iq from='example.org' to='{address}' id='"));
    let (id, rest) = rest
        .and_then(|rest| rest.split_once('\''))
        .unwrap_or_else(|| panic!("{ping}"));
    assert_eq!(rest, " type='get'><ping xmlns='urn:xmpp:ping'/></iq>");
    // Also when it does not know what a ping is.
    let error = "<service-unavailable xmlns='urn:ietf:params:xml:ns:xmpp-stanzas'/>";
    let answer = format!("<iq id='{id}' to='example.org' type='error'><error type='cancel'>{error}</error></iq>");
    assert_eq!(broker.say(juliet, &answer), "");
    broker.pass(Duration::from_secs(50));
    assert!(broker.is_open(juliet));
}

#[test]
fn one_that_does_not_answer_loses_its_connection_and_can_go_on_with_its_session() {
    let mut broker = broker();
    let (juliet, _) = session(&mut broker, &plain("juliet", "juliet"));
    let enabled = broker.say(juliet, "<enable xmlns='urn:xmpp:sm:3' resume='true'/>");
    let (_, id) = enabled.split_once(" id='").expect("an id");
    let id = id.split('\'').next().unwrap_or_default();
    broker.pass(Duration::from_secs(101));
    assert_eq!(broker.heard(juliet), "<r xmlns='urn:xmpp:sm:3'/>");
    broker.pass(Duration::from_secs(11));
    let heard = broker.heard(juliet);
    assert!(
        heard.contains("<connection-timeout ") && !broker.is_open(juliet),
        "{heard}"
    );
    let (again, _) = broker.connect(OPEN);
    let resume = format!("<resume xmlns='urn:xmpp:sm:3' previd='{id}' h='0'/>");
    let heard = broker.say(again, &format!("{}{OPEN}{resume}", plain("juliet", "juliet")));
    assert!(heard.contains("<resumed "), "{heard}");
}

/// RFC 6120 §4.6.1.
#[test]
fn a_stream_on_which_nothing_is_said_carries_a_space_now_and_then() {
    let mut broker = Lone::new(|_, _, limits| limits.probe_after = Duration::from_secs(40));
    super::strangers::add(&mut broker, &["juliet", "romeo"]);
    let (juliet, address) = session(&mut broker, &plain("juliet", "juliet"));
    let (romeo, _) = session(&mut broker, &plain("romeo", "romeo"));
    broker.pass(Duration::from_secs(39));
    assert_eq!(broker.heard(juliet), "");
    broker.pass(Duration::from_secs(2));
    assert_eq!(broker.heard(juliet), " ");
    // What is said to a device does as well.
    broker.pass(Duration::from_secs(30));
    broker.say(romeo, &format!("<message to='{address}'><body>hi</body></message>"));
    broker.pass(Duration::from_secs(30));
    assert!(broker.heard(juliet).ends_with("</message>"));
    broker.pass(Duration::from_secs(12));
    assert_eq!(broker.heard(juliet), " ");
    assert!(broker.is_open(juliet));
}
