//! A thing that reports a counter to its shadow, and reads it back: no accepted update is lost, and none counts twice.

use std::{
    io,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use heronry_mqtt::{Connect, Packet, Publish, QoS, Subscribe, SubscriptionOptions};
use heronry_xmpp::jid::BareJid;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::{
    device::{PASSWORD, PATIENCE},
    mqtt::Link,
    net::{HostId, Plug},
    world::World,
};

const SHADOW: &str = "$aws/things/pump/shadow";

/// The thing, as the world looks at it. Clones are handles.
#[derive(Clone, Default)]
pub(super) struct Shadow(Arc<Mutex<Seen>>);

#[derive(Default)]
pub(super) struct Seen {
    /// The updates that it has sent, each with its number as the counter.
    sent: u64,
    /// The version and the counter in the last answer.
    pub(super) known: (u64, u64),
    pub(super) faults: Vec<String>,
}

impl Shadow {
    /// Makes the account, and waits until the first update is accepted.
    pub(super) fn start(world: &mut World) -> Self {
        world.add_accounts(vec![BareJid::new(Some("pump"), "localhost").expect("an address")]);
        let shadow = Self::default();
        world.spawn(|plug| shadow.clone().run(plug, world.edges()));
        world.until("the shadow has a value", |_| shadow.seen().known.0 > 0);
        shadow
    }

    pub(super) fn seen(&self) -> MutexGuard<'_, Seen> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn run(self, plug: Plug, edges: Vec<HostId>) {
        for edge in edges.into_iter().cycle() {
            let _ = timeout(PATIENCE, self.live(&plug, edge)).await;
            sleep(Duration::from_millis(200)).await;
        }
    }

    async fn live(&self, plug: &Plug, edge: HostId) -> io::Result<()> {
        let mut link = Link::dial(plug, edge).await?;
        let connect = Connect {
            client_id: "pump".into(),
            username: Some("pump".into()),
            password: Some(PASSWORD.into()),
            ..Connect::default()
        };
        let filters = vec![(format!("{SHADOW}/+/accepted").into(), SubscriptionOptions::default())];
        let mut steps = vec![
            Packet::Connect(Box::new(connect)),
            Packet::Subscribe(Subscribe {
                id: 1,
                filters,
                ..Subscribe::default()
            }),
        ];
        steps.extend(
            (self.seen().sent == 0)
                .then(|| request("$things/register", &json!({"tags": {"SN": "1"}, "selfOwned": true}))),
        );
        for step in steps {
            link.write(&mut vec![step]).await?;
            link.read().await?;
        }
        loop {
            if self.seen().known.0 > 0 {
                self.ask(&mut link, "get", json!({})).await?;
            }
            self.seen().sent += 1;
            let update = json!({"state": {"reported": {"n": self.seen().sent}}});
            self.ask(&mut link, "update", update).await?;
            sleep(Duration::from_millis(300)).await;
        }
    }

    /// Sends a request, and judges its answer.
    async fn ask(&self, link: &mut Link, action: &str, mut document: Value) -> io::Result<()> {
        document["clientToken"] = format!("{action} {}", self.seen().sent).into();
        link.write(&mut vec![request(&format!("{SHADOW}/{action}"), &document)])
            .await?;
        let (mut answer, mut is_acknowledged) = (None::<Value>, false);
        while answer.is_none() || !is_acknowledged {
            for packet in link.read().await? {
                match packet {
                    Packet::Publish(publish) => {
                        let got: Value = serde_json::from_slice(&publish.payload).expect("JSON");
                        answer = answer.or_else(|| (got["clientToken"] == document["clientToken"]).then_some(got));
                    }
                    _ => is_acknowledged = true,
                }
            }
        }
        let (answer, mut seen) = (answer.unwrap_or_default(), self.seen());
        let [version, n] =
            ["/version", "/state/reported/n"].map(|at| answer.pointer(at).and_then(Value::as_u64).unwrap_or(0));
        let known = std::mem::replace(&mut seen.known, (version, n));
        if version < known.0 || (version == known.0) != (n == known.1) || version > seen.sent {
            seen.faults.push(format!("{answer} follows {known:?}"));
        }
        Ok(())
    }
}

fn request(topic: &str, document: &Value) -> Packet {
    let (topic, payload) = (topic.into(), document.to_string().into());
    Packet::Publish(Publish {
        id: 2,
        qos: QoS::AtLeastOnce,
        topic,
        payload,
        ..Publish::default()
    })
}
