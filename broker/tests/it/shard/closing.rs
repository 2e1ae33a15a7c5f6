//! Streams that the edge ends while their devices still talk (RFC 6120 §4.4).

use super::management::{managed, resume};
use super::*;

fn broker() -> Lone {
    let mut broker = Lone::new(|_, _, _| ());
    super::strangers::add(&mut broker, &["juliet", "romeo"]);
    broker
}

fn chat(to: &str, body: &str) -> String {
    format!("<message to='{to}@example.org' type='chat'><body>{body}</body></message>")
}

/// Rule 2: what was on its way when the edge ended the stream is processed, and nothing is said after the end.
#[test]
fn what_a_device_says_before_it_knows_that_the_stream_ends_arrives() {
    let mut broker = broker();
    let (juliet, _) = session(&mut broker, &plain("juliet", "juliet"));
    let (romeo, _) = session(&mut broker, &plain("romeo", "romeo"));
    broker.say(romeo, "<presence/>");
    broker.say(juliet, "<presence/>");
    broker.shut_down(juliet);
    let heard = broker.heard(juliet);
    assert!(
        heard.contains("<system-shutdown ") && heard.ends_with("</stream:stream>"),
        "{heard}"
    );
    let ping = "<iq id='1' type='get'><ping xmlns='urn:xmpp:ping'/></iq>";
    let said = format!("{}<r xmlns='urn:xmpp:sm:3'/>{ping}", chat("romeo", "farewell"));
    assert_eq!(broker.say(juliet, &said), "");
    assert!(broker.heard(romeo).contains("<body>farewell</body>"));
    // What comes for her now is kept for her next session.
    broker.say(romeo, &chat("juliet", "wait"));
    assert_eq!(broker.say(juliet, "</stream:stream>"), "");
    let (again, _) = session(&mut broker, &plain("juliet", "juliet"));
    let heard = broker.say(again, "<presence/>");
    assert_eq!(heard.matches("<body>wait</body>").count(), 1, "{heard}");
}

/// Whoever answers that the stream is over has not given its session up, and what it said last is counted.
#[test]
fn a_session_is_resumed_after_its_device_has_ended_the_stream_too() {
    let mut broker = broker();
    let (juliet, id) = managed(&mut broker, "juliet");
    broker.say(juliet, &chat("romeo", "one"));
    broker.shut_down(juliet);
    broker.forget_heard();
    assert_eq!(broker.say(juliet, &chat("romeo", "two")), "");
    assert_eq!(broker.say(juliet, "</stream:stream>"), "");
    let (_, heard) = resume(&mut broker, "juliet", &id, 0);
    assert!(heard.contains("<resumed ") && heard.contains(" h='2'"), "{heard}");
    let (romeo, _) = session(&mut broker, &plain("romeo", "romeo"));
    let heard = broker.say(romeo, "<presence/>");
    assert!(
        heard.contains("<body>one</body>") && heard.contains("<body>two</body>"),
        "{heard}"
    );
}

/// The same device may be quicker than its former stream's end.
#[test]
fn a_session_is_resumed_while_its_former_stream_ends() {
    let mut broker = broker();
    let (juliet, id) = managed(&mut broker, "juliet");
    broker.shut_down(juliet);
    broker.forget_heard();
    let (_, heard) = resume(&mut broker, "juliet", &id, 0);
    assert!(heard.contains("<resumed "), "{heard}");
    assert_eq!(broker.heard(juliet), "", "its end has been said");
    // It is nobody's stream any more.
    assert_eq!(broker.say(juliet, &chat("romeo", "late")), "");
    let (romeo, _) = session(&mut broker, &plain("romeo", "romeo"));
    assert!(!broker.say(romeo, "<presence/>").contains("late"));
}

/// Who breaks a rule is not listened to any more.
#[test]
fn after_an_error_of_the_device_nothing_is_processed() {
    let mut broker = broker();
    let (juliet, _) = session(&mut broker, &plain("juliet", "juliet"));
    let said = format!("<unheard xmlns='urn:of'/>{}", chat("romeo", "late"));
    assert!(broker.say(juliet, &said).ends_with("</stream:stream>"));
    let (romeo, _) = session(&mut broker, &plain("romeo", "romeo"));
    assert!(!broker.say(romeo, "<presence/>").contains("late"));
}
