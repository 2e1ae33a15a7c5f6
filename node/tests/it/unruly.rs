//! Devices that have a password and behave badly once they are in.

use std::time::Duration;

use crate::{
    admission::Stranger,
    broker::PATIENCE,
    load,
    process::{Broker, Place},
};

const PING: &str = "<iq id='ping' type='get'><ping xmlns='urn:xmpp:ping'/></iq>";

/// A broker with one account.
fn start(more: &[&str]) -> (Place, Broker) {
    let place = Place::new().with(more);
    let broker = place.start();
    place
        .run(&["user", "add", "juliet@localhost", "--password", "juliet"])
        .ok();
    (place, broker)
}

#[tokio::test(flavor = "multi_thread")]
async fn whoever_is_thrown_out_again_and_again_is_not_heard_at_once() {
    const FAULTS: usize = 30;
    let (place, _broker) = start(&[&format!("--set=limits.rate.faults_per_account_per_minute={FAULTS}")]);
    // The bucket refills meanwhile, so a slow machine needs more of them.
    let mut faults = 0;
    let not_delayed = "heronry_edge_reads_delayed_total{whose=\"account\"} 0\n";
    while faults < FAULTS || load::page(&place, "/metrics").await.contains(not_delayed) {
        assert!(faults < 4 * FAULTS, "it is never delayed");
        faults += 1;
        let mut device = Stranger::enter((place.ip, 5222).into(), "juliet").await;
        device.say("<unheard xmlns='urn:of'/>").await;
        let heard = device.until("</stream:stream>").await;
        assert!(heard.contains("<unsupported-stanza-type "), "{heard}");
    }
    let mut device = Stranger::enter((place.ip, 5222).into(), "juliet").await;
    device.say(PING).await;
    let heard = device.until("id='ping'").await;
    assert!(heard.contains("<iq "), "{heard}");
    let metrics = load::page(&place, "/metrics").await;
    let faults = format!("heronry_edge_streams_at_fault_total{{condition=\"unsupported-stanza-type\"}} {faults}\n");
    assert!(metrics.contains(&faults), "{metrics}");
    let delayed = "heronry_edge_reads_delayed_total{whose=\"account\"} ";
    let mut counted = metrics.lines().filter_map(|line| line.strip_prefix(delayed));
    assert!(counted.any(|times| times != "0"), "{metrics}");
}

/// It may be a program that says everything before it reads.
#[tokio::test(flavor = "multi_thread")]
async fn a_device_that_reads_nothing_is_read_slowly_and_has_everything_when_it_reads() {
    const MESSAGES: usize = 60;
    let (place, _broker) = start(&[]);
    let mut device = Stranger::enter((place.ip, 5222).into(), "juliet").await;
    device.takes_little();
    device.say("<presence/>").await;
    let [mut reading, mut writing] = device.split();
    let body = "x".repeat(8 << 10);
    let told = tokio::spawn(async move {
        for number in 0..MESSAGES {
            writing
                .say(&format!(
                    "<message id='{number}' to='juliet@localhost' type='chat'><body>{body}</body></message>"
                ))
                .await;
        }
        writing
    });
    let slowed = async {
        loop {
            let metrics = load::page(&place, "/metrics").await;
            let mut counted = metrics
                .lines()
                .filter_map(|line| line.strip_prefix("heronry_edge_reads_slowed_total "));
            if counted.any(|times| times != "0") {
                break;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(PATIENCE, slowed).await.unwrap();
    for number in 0..MESSAGES {
        reading.until(&format!(" id='{number}'")).await;
    }
    told.await.unwrap();
}
