//! What a stranger says who may be anybody.

use bolero::check;

use super::broker::{are_frames, broker, connect, is_served, session};

/// Whatever a stranger says, it is answered with a stream, and others are served.
#[test]
fn fuzz_negotiation() {
    check!().with_iterations(200).for_each(|input: &[u8]| {
        let mut broker = broker();
        let romeo = session(&mut broker, "romeo", "orchard");
        let stranger = connect(&mut broker, "juliet");
        are_frames(&broker.say(stranger, &String::from_utf8_lossy(input)));
        is_served(&mut broker, romeo);
    });
}
