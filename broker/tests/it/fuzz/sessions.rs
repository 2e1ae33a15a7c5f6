//! Whole sessions: what a device says comes to every extension that answers, through the list of them.

use super::broker::{are_frames, broker, is_served, session};
use super::changes::Changed;

/// Whatever one device says, others are served, what is said to anybody is a stream, and whoever leads next can read
/// what was written.
fn says(name: &str, said: &str) {
    let mut broker = broker();
    let romeo = session(&mut broker, "romeo", "orchard");
    let device = session(&mut broker, name, "balcony");
    broker.forget_heard();
    broker.say(device, said);
    are_frames(&broker.heard(device));
    are_frames(&broker.heard(romeo));
    if name == "admin" && (!broker.is_open(romeo) || said.contains("#edit-blacklist")) {
        // He has ended that session, disabled or deleted the account, or may have put it on the blacklist.
        return;
    }
    is_served(&mut broker, romeo);
    broker.fail_over(true);
    is_served(&mut broker, romeo);
}

/// Lesson 6: a stanza ends at most the session of who has sent it.
#[test]
fn fuzz_requests() {
    let stanzas = bolero::check!().with_type::<(bool, [Changed; 3])>();
    stanzas.with_iterations(300).for_each(|(administers, stanzas)| {
        let name = if *administers { "admin" } else { "juliet" };
        let said: Vec<_> = stanzas.iter().map(|changed| changed.stanza().to_bytes()).collect();
        says(name, &String::from_utf8(said.concat()).unwrap());
    });
}

#[test]
fn fuzz_session() {
    bolero::check!().with_iterations(200).for_each(|input: &[u8]| {
        says("juliet", &String::from_utf8_lossy(input));
    });
}
