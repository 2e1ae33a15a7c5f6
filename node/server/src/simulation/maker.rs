//! A maker that runs a fleet through the admin API of any node, and repeats what is not confirmed. A search counts each
//! device once, a rollout succeeds where its job has come, a lost standing ends a waiting command, and an erased value is gone.

use std::{
    collections::BTreeSet,
    io,
    sync::{Arc, Mutex, MutexGuard, PoisonError, atomic::Ordering},
    time::Duration,
};

use heronry_mqtt::{Ack, Connect, Packet, Property, Publish, QoS, Subscribe, SubscriptionOptions};
use heronry_node_admin::{AdminOptions, Token, operate};
use heronry_node_telemetry::metrics::Recorded;
use heronry_proto::admin::OperateRequest;
use heronry_xmpp::jid::BareJid;
use metrics_exporter_prometheus::PrometheusBuilder;
use serde_json::{Value, json};
use tokio::{
    sync::oneshot,
    time::{sleep, timeout},
};
use tonic::{Code, Status};

use super::{
    device::PASSWORD,
    mqtt::Link,
    net::{HostId, Plug},
    world::World,
};

const DOMAIN: &str = "maker.example";

const FILE: &str = r#"
[[domain]]
name = "maker.example"
policy = "rule = [{ who = ['role:backend'], allow = ['read', 'control'], things = ['*'] }]"
"#;

/// These report and take commands. `late` does so only once the back end has lost its standing.
const PUMPS: [&str; 3] = ["hp1", "hp2", "hp3"];

/// These never connect.
const SPARES: [&str; 4] = ["spare1", "spare2", "spare3", "spare4"];

/// How long a pump stays connected.
const AWAKE: Duration = Duration::from_secs(8);

/// The pause between two steps of the maker, and before it repeats one.
const PAUSE: Duration = Duration::from_millis(700);

type Answer = Result<Value, Status>;

/// The maker and its pumps, as the world looks at them. Clones are handles.
#[derive(Clone, Default)]
pub(super) struct Maker(Arc<Mutex<Seen>>);

#[derive(Default)]
struct Seen {
    /// The call that waits for a node.
    call: Option<(OperateRequest, oneshot::Sender<Answer>)>,
    calls: usize,
    /// The pumps that have got a command, and those whose report was acknowledged.
    commanded: BTreeSet<&'static str>,
    reported: BTreeSet<&'static str>,
    /// Whether `late` may connect.
    is_standing_lost: bool,
    is_over: bool,
    faults: Vec<String>,
}

impl Maker {
    /// Makes the domain and its accounts, and waits until the pumps have reported. The maker begins with the next step.
    pub(super) fn start(world: &mut World) -> Self {
        let maker = Self::default();
        maker.finish(world, "the maker has a domain", |maker| async move {
            maker.call("apply_file", json!({}), FILE.into()).await.map(drop)
        });
        let names = PUMPS.into_iter().chain(SPARES).chain(["late", "service", "customer"]);
        world.add_accounts(
            names
                .map(|name| BareJid::new(Some(name), DOMAIN).expect("an address"))
                .collect(),
        );
        for name in PUMPS.into_iter().chain(["late", "customer"]) {
            world.spawn(|plug| maker.clone().run_pump(name, plug, world.edges()));
        }
        world.until("the pumps have reported", |_| maker.seen().reported.len() > PUMPS.len());
        maker.spawn(world, Self::work);
        maker
    }

    /// Gives the maker's call to the next machine that runs.
    pub(super) fn step(&self, world: &World) {
        let Some((call, answer)) = self.seen().call.take() else {
            return;
        };
        let host = world.hosts.values().nth(self.seen().calls % world.hosts.len());
        let host = host.filter(|host| host.stopped.is_none() && host.is_open());
        let Some((node, runtime)) = host.and_then(|host| host.node().zip(host.runtime())) else {
            return;
        };
        runtime.spawn(async move { answer.send(ask(node, call).await).is_ok() });
    }

    /// Waits until the maker is through and the rollout has ended, unless a wrong clock may hold its time-outs.
    pub(super) fn judge(&self, world: &mut World) {
        self.wait(world, "the maker is through");
        let is_timely = world.devices.timely.load(Ordering::Acquire);
        self.finish(world, "the rollout has ended", |maker| async move {
            loop {
                let rollout = maker
                    .show("show_rollout", json!({"name": "v2", "domain": DOMAIN}))
                    .await?;
                let (succeeded, commanded) = (&rollout["jobs"]["succeeded"], maker.seen().commanded.clone());
                let is_true = succeeded.as_u64().unwrap_or(0) <= commanded.len() as u64 && !commanded.contains("late");
                maker.expect(is_true, (&rollout, &commanded));
                if rollout["state"] != "running" || !is_timely {
                    maker.expect(*succeeded == PUMPS.len() || !is_timely, &rollout);
                    return Ok(());
                }
                sleep(PAUSE).await;
            }
        });
    }

    async fn work(self) -> Result<(), Status> {
        let (service, late) = (json!({"account": address("service")}), address("late"));
        self.call("change_account", service.clone(), json!({"roles": ["backend"]}))
            .await?;
        let command =
            |key: &str| json!({"device": late, "topic": "do", "payload": "", "as": address("service"), "key": key});
        self.call("send_command", json!({}), command("early")).await?;
        let rollout = json!({
            "name": "v2",
            "target": ["name=hp*"],
            "command": {"topic": "do", "payload": "update"},
            "pace": {"rate": 30, "timeout": 10, "stop_after": 1000},
            "retries": 10,
            "retry_after": 1,
        });
        match self.call("add_rollout", json!({"domain": DOMAIN}), rollout).await {
            // It may have been done although that could not be said.
            Err(error) if !error.message().contains("a rollout v2 already") => return Err(error),
            _ => self.count_spares().await?,
        }

        self.call("change_account", service, json!({"roles": []})).await?;
        self.seen().is_standing_lost = true;
        let refused = self.call("send_command", json!({}), command("late")).await;
        self.expect(
            refused
                .as_ref()
                .is_err_and(|it| it.message().contains("may not control")),
            &refused,
        );
        self.count_spares().await?;

        self.call("erase_account", json!({}), json!({"account": address("customer")}))
            .await?;
        for (name, is_kept) in [("customer", false), (PUMPS[0], true)] {
            let topic = json!({"topic": format!("state/{name}"), "domain": DOMAIN});
            let topic = match self.show("show_topic", topic).await {
                Err(error) if error.code() == Code::NotFound => Value::Null,
                topic => topic?,
            };
            self.expect(topic["retained"].is_object() == is_kept, &topic);
        }
        self.count_spares().await
    }

    async fn count_spares(&self) -> Result<(), Status> {
        let search = json!({"domain": DOMAIN, "where": ["name=spare*", "last_contact=never"]});
        let count = self.show("count_devices", search).await?;
        self.expect(count["total"] == SPARES.len(), &count);
        Ok(())
    }

    async fn show(&self, operation: &str, parameters: Value) -> Answer {
        self.call(operation, parameters, Value::Null).await
    }

    /// The first answer that is no call to try again. A body that is a string is a TOML file.
    async fn call(&self, operation: &str, parameters: Value, body: Value) -> Answer {
        let (body, media_type) = match body {
            Value::Null => (String::new(), ""),
            Value::String(file) => (file, "application/toml"),
            json => (json.to_string(), "application/json"),
        };
        let call = OperateRequest {
            operation: operation.to_owned(),
            parameters: parameters.to_string(),
            body: body.into(),
            media_type: media_type.to_owned(),
        };
        loop {
            sleep(PAUSE).await;
            let (answer, answered) = oneshot::channel();
            self.seen().calls += 1;
            self.seen().call = Some((call.clone(), answer));
            match answered.await {
                Ok(Err(error)) if error.code() == Code::Unavailable => {}
                Ok(answer) => return answer,
                Err(_) => {}
            }
        }
    }

    fn expect(&self, holds: bool, seen: impl std::fmt::Debug) {
        self.seen().faults.extend((!holds).then(|| format!("{seen:?}")));
    }

    /// Runs a story of the maker to its end.
    fn finish<F>(&self, world: &mut World, what: &str, story: impl FnOnce(Self) -> F)
    where
        F: Future<Output = Result<(), Status>> + Send + 'static,
    {
        self.spawn(world, story);
        self.wait(world, what);
    }

    fn spawn<F>(&self, world: &World, story: impl FnOnce(Self) -> F)
    where
        F: Future<Output = Result<(), Status>> + Send + 'static,
    {
        let (maker, story) = (self.clone(), story(self.clone()));
        self.seen().is_over = false;
        world.spawn(|_| async move {
            let ended = story.await;
            maker.expect(ended.is_ok(), ended);
            maker.seen().is_over = true;
        });
    }

    fn wait(&self, world: &mut World, what: &str) {
        world.until(what, |world| {
            self.step(world);
            self.seen().is_over
        });
        assert_eq!(self.seen().faults, [""; 0]);
    }

    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn run_pump(self, name: &'static str, plug: Plug, edges: Vec<HostId>) {
        for edge in edges.into_iter().cycle() {
            if name != "late" || self.seen().is_standing_lost {
                let _ = timeout(AWAKE, self.live(name, &plug, edge)).await;
            }
            sleep(PAUSE).await;
        }
    }

    /// It retains its state once, and answers each command at its Response Topic.
    async fn live(&self, name: &'static str, plug: &Plug, edge: HostId) -> io::Result<()> {
        let (mut link, qos) = (Link::dial(plug, edge).await?, QoS::AtLeastOnce);
        let publish = |topic: String, id, retain| {
            let (topic, payload) = (topic.into(), "fine".into());
            Packet::Publish(Publish {
                id,
                qos,
                retain,
                topic,
                payload,
                ..Publish::default()
            })
        };
        let mut packets = vec![Packet::Connect(Box::new(Connect {
            client_id: name.into(),
            username: Some(address(name).into()),
            password: Some(PASSWORD.into()),
            ..Connect::default()
        }))];
        loop {
            link.write(&mut packets).await?;
            for packet in link.read().await? {
                match packet {
                    Packet::ConnAck(_) => {
                        let options = SubscriptionOptions {
                            qos,
                            ..SubscriptionOptions::default()
                        };
                        let filters = vec![("do".into(), options)];
                        packets.push(Packet::Subscribe(Subscribe {
                            id: u16::MAX,
                            filters,
                            ..Subscribe::default()
                        }));
                        let is_new = !self.seen().reported.contains(name);
                        packets.extend(is_new.then(|| publish(format!("state/{name}"), u16::MAX - 1, true)));
                    }
                    Packet::PubAck(ack) if ack.reason.0 < 0x80 => _ = self.seen().reported.insert(name),
                    Packet::Publish(command) => {
                        self.seen().commanded.insert(name);
                        let answers = command.properties.iter().find_map(|property| match property {
                            Property::ResponseTopic(topic) => Some(topic.as_str().to_owned()),
                            _ => None,
                        });
                        packets.push(publish(answers.expect("a Response Topic"), command.id, false));
                        packets.push(Packet::PubAck(Ack::new(command.id)));
                    }
                    _ => {}
                }
            }
        }
    }
}

/// The answer of a node's admin API.
pub(super) async fn ask(node: Arc<crate::Node>, call: OperateRequest) -> Answer {
    let options = AdminOptions {
        token: Token::of_broker(node.config.data()).expect("a token"),
        metrics: Recorded::new(PrometheusBuilder::new().build_recorder().handle()),
    };
    let answers = operate(&node.config, node.dyn_broker(), options, call).await?;
    Ok(serde_json::from_str(&answers.concat()).expect("JSON"))
}

fn address(name: &str) -> String {
    format!("{name}@{DOMAIN}")
}
