//! The time of day by which gateways judge deadlines.

use std::{
    sync::{Mutex, OnceLock},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use heronry_client::{Client, Request, jid::BareJid, xml::Element};
use heronry_xmpp::xep::date_time::parse_date_time;

use crate::lock;

/// The namespace of XEP-0202.
const NS: &str = "urn:xmpp:time";

/// A machine's clock that is further from the broker's time is wrong.
const SKEW_MAX: Duration = Duration::from_secs(5);

/// A later answer says too little about the time.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// How often a separate process asks the broker for the time.
const ASK_EVERY: Duration = Duration::from_secs(30);

/// The broker's time, and when it came.
static TOLD: Mutex<Option<(SystemTime, Instant)>> = Mutex::new(None);

static SOURCE: OnceLock<fn() -> SystemTime> = OnceLock::new();

/// Makes the gateways of this process go by a node's time of day, which a wrong clock does not move. The first call counts.
pub fn follow(source: fn() -> SystemTime) {
    let _ = SOURCE.set(source);
}

/// The time of day. Without [`follow`] it is the machine's, unless that has left the broker's.
pub fn now() -> SystemTime {
    if let Some(source) = SOURCE.get() {
        return source();
    }
    let told = *lock(&TOLD);
    corrected(SystemTime::now(), told.map(|(time, at)| time + at.elapsed()))
}

/// Asks the broker for its time (XEP-0202), unless this process is a node.
pub(crate) async fn ask(client: &Client, account: &BareJid) {
    let (None, Ok(host)) = (SOURCE.get(), BareJid::new(None, account.domain())) else {
        return;
    };
    let request = Request::get(Element::new("time", NS)).to(&host).within(ANSWER_TIMEOUT);
    let answer = client.request(request).await.ok().flatten();
    if let Some(micros) = answer.and_then(|time| parse_date_time(&time.child("utc", NS)?.text())) {
        *lock(&TOLD) = Some((UNIX_EPOCH + Duration::from_micros(micros), Instant::now()));
    }
}

/// Asks again from time to time, for ever.
pub(crate) async fn keep_asking(client: &Client, account: &BareJid) {
    loop {
        tokio::time::sleep(ASK_EVERY).await;
        ask(client, account).await;
    }
}

fn corrected(shown: SystemTime, broker: Option<SystemTime>) -> SystemTime {
    let is_apart = |broker: &SystemTime| shown + SKEW_MAX < *broker || *broker + SKEW_MAX < shown;
    broker.filter(is_apart).unwrap_or(shown)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_machine_is_believed_only_near_the_time_of_the_broker() {
        let at = |seconds| UNIX_EPOCH + Duration::from_secs(seconds);
        let believed = [2800, 9997, 10_003, 17_200].map(|shown| corrected(at(shown), Some(at(10_000))));
        assert_eq!(believed, [10_000, 9997, 10_003, 10_000].map(at));
        assert_eq!(corrected(at(2800), None), at(2800));
    }
}
