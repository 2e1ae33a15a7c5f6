//! An edge node of Sparkplug, each of whose births gives one alias another name. All its acknowledged data is recorded and
//! has the name of its own birth, and no payload is taken that fails the format or the schema.

use std::{
    cell::RefCell,
    collections::BTreeSet,
    convert::Infallible,
    io,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use futures::FutureExt as _;
use heronry_broker::{
    link::streams::{Answer, Change, Read, Record, Request, Stream, What},
    shard::{Administer, Administered},
    streams::Births,
};
use heronry_mqtt::{Connect, Packet, Publish, QoS, Reason};
use heronry_payload::{Context, Definitions, Readers, SchemaSource, TopicFormat};
use heronry_xmpp::jid::BareJid;
use tokio::time::{sleep, timeout};

use super::{
    device::{PASSWORD, PATIENCE},
    mqtt::Link,
    net::{HostId, Plug},
    world::{SHARDS, World},
};

/// Its account, its client and its stream.
const NAME: &str = "plc";
const BIRTH: &str = "spBv1.0/g/NBIRTH/plc";
const DATA: &str = "spBv1.0/g/NDATA/plc";

/// The edge node, as the world looks at it. Clones are handles.
#[derive(Clone, Default)]
pub(super) struct EdgeNode(Arc<Mutex<Seen>>);

#[derive(Default)]
struct Seen {
    sent: u16,
    /// The name in its last birth, if that is acknowledged.
    name: Option<String>,
    /// The values of its acknowledged data: the name of the metric, and a number.
    values: BTreeSet<String>,
    /// Its invalid payloads that were refused as such, and those that were taken.
    refused: usize,
    taken: usize,
    is_over: bool,
}

/// The formats of its topics, and of the roamers'.
pub(super) fn formats() -> Definitions {
    let all = [
        ("plant/#", "json", r#"{"type": "integer"}"#),
        (
            "spBv1.0/#",
            "sparkplug",
            r#"{"properties": {"metrics": {"maxItems": 1}}}"#,
        ),
    ];
    let topics = all.map(|(filter, format, _)| TopicFormat {
        filter: filter.to_owned(),
        format: format.to_owned(),
        schema: format.to_owned(),
        refuses: true,
    });
    let schemas = all.map(|(_, name, text)| SchemaSource::new(name, text, "").expect("a schema"));
    Definitions {
        topics: topics.into(),
        schemas: schemas.into(),
    }
}

impl EdgeNode {
    /// Makes the stream and the account, and waits for the first data.
    pub(super) fn start(world: &mut World) -> Self {
        let stream = Stream {
            name: NAME.to_owned(),
            topics: vec![DATA.to_owned()],
            ..Stream::default()
        };
        ask(world, 0, What::Change(Box::new(Change::PutStream(stream).into())));
        world.add_accounts(vec![BareJid::new(Some(NAME), "localhost").expect("an address")]);
        let (node, random) = (Self::default(), world.random.fork());
        world.spawn(|plug| node.clone().run(plug, world.edges(), random));
        world.until("the edge node has sent data", |_| !node.seen().values.is_empty());
        node
    }

    /// Ends it, and reads its stream as a sink does.
    pub(super) fn judge(self, world: &mut World) {
        let (refused, values) = {
            let seen = self.seen();
            (seen.refused, seen.values.len())
        };
        world.until("an invalid payload is refused", |_| self.seen().refused > refused);
        world.until("the edge node has sent more", |_| self.seen().values.len() > values);
        self.seen().is_over = true;
        assert_eq!(self.seen().taken, 0, "invalid payloads were taken");
        let mut missing = self.seen().values.clone();

        let streams = ask(world, 0, What::Catalog(())).catalogs.remove(0).streams;
        let stream = streams.iter().find(|it| it.name == NAME).expect("the stream");
        let world = RefCell::new(world);
        let of_part = |part, what| ask(&mut world.borrow_mut(), stream.shard_of(part, SHARDS).0, what);
        let (records, readers) = (records(stream, of_part), Readers::new(&formats()));
        let at_once = |part, what| std::future::ready(Ok::<_, Infallible>(of_part(part, what)));
        let Ok(births) = Births::default()
            .of(stream, &readers, &records, at_once)
            .now_or_never()
            .expect("all answers");
        for (record, birth) in records.iter().zip(births) {
            let context = Context {
                birth: birth.as_deref(),
                at: None,
            };
            let read = readers
                .of(DATA)
                .read_with(&record.message.payload, context)
                .expect("Sparkplug")
                .to_value();
            let [name, value] = ["name", "value"].map(|key| read["metrics"][0][key].as_str().unwrap_or_default());
            assert!(value.starts_with(&format!("{name} ")), "{} is {read}", record.id());
            missing.remove(value);
        }
        assert!(missing.is_empty(), "not recorded: {missing:?}");
    }

    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn run(self, plug: Plug, edges: Vec<HostId>, mut random: fastrand::Rng) {
        while !self.seen().is_over {
            let edge = edges[random.usize(..edges.len())];
            let _ = timeout(PATIENCE, self.live(&plug, edge, &mut random)).await;
            sleep(Duration::from_millis(200)).await;
        }
    }

    async fn live(&self, plug: &Plug, edge: HostId, random: &mut fastrand::Rng) -> io::Result<()> {
        let mut link = Link::dial(plug, edge).await?;
        let connect = Connect {
            client_id: NAME.into(),
            username: Some(NAME.into()),
            password: Some(PASSWORD.into()),
            ..Connect::default()
        };
        link.write(&mut vec![Packet::Connect(Box::new(connect))]).await?;
        link.read().await?;
        while !self.seen().is_over {
            self.seen().sent += 1;
            let id = self.seen().sent;
            let name = self.seen().name.clone();
            match (name, random.u8(..8)) {
                (None, _) | (_, 0) => {
                    self.seen().name = None;
                    let name = format!("m{id}");
                    let reason = publish(&mut link, id, BIRTH, metric(Some(&name), "")).await?;
                    self.seen().name = (!reason.is_error()).then_some(name);
                }
                (_, draw @ (1 | 2)) => {
                    // Two metrics, of which the second may be cut off.
                    let mut payload = metric(None, "invalid").repeat(2);
                    payload.pop_if(|_| draw == 1);
                    let reason = publish(&mut link, id, if random.bool() { BIRTH } else { DATA }, payload).await?;
                    self.seen().refused += usize::from(reason == Reason::PAYLOAD_FORMAT_INVALID);
                    self.seen().taken += usize::from(!reason.is_error());
                }
                (Some(name), _) => {
                    let value = format!("{name} {id}");
                    let reason = publish(&mut link, id, DATA, metric(None, &value)).await?;
                    self.seen().values.extend((!reason.is_error()).then_some(value));
                }
            }
            sleep(Duration::from_millis(300)).await;
        }
        Ok(())
    }
}

/// A payload with a string under the alias 1 (Sparkplug 3.0 §6.4.1).
fn metric(name: Option<&str>, value: &str) -> Vec<u8> {
    let field = |number: u8, bytes: &[u8]| [&[number << 3 | 2, bytes.len() as u8], bytes].concat();
    let name = name.map(|name| field(1, name.as_bytes())).unwrap_or_default();
    field(
        2,
        &[name, vec![2 << 3, 1, 4 << 3, 12], field(15, value.as_bytes())].concat(),
    )
}

async fn publish(link: &mut Link, id: u16, topic: &str, payload: Vec<u8>) -> io::Result<Reason> {
    let publish = Publish {
        id,
        qos: QoS::AtLeastOnce,
        topic: topic.into(),
        payload: payload.into(),
        ..Publish::default()
    };
    link.write(&mut vec![Packet::Publish(publish)]).await?;
    match &link.read().await?[0] {
        Packet::PubAck(ack) if ack.id == id => Ok(ack.reason),
        _ => Err(io::ErrorKind::ConnectionAborted.into()),
    }
}

/// All records. The index by publisher has to find the same.
fn records(stream: &Stream, of_part: impl Fn(u32, What) -> Answer) -> Vec<Record> {
    let all = records_of(stream, "", &of_part);
    for publisher in std::collections::BTreeSet::from_iter(all.iter().map(|it| &it.publisher)) {
        let own = Vec::from_iter(all.iter().filter(|it| it.publisher == *publisher).cloned());
        let mut found = records_of(stream, publisher, &of_part);
        // One may have been under way.
        found.retain(|it| all.iter().any(|known| known.part == it.part && known.at >= it.at));
        assert_eq!(found, own, "{publisher}");
    }
    all
}

fn records_of(stream: &Stream, publisher: &str, of_part: &impl Fn(u32, What) -> Answer) -> Vec<Record> {
    let mut records = Vec::new();
    for part in 0..stream.parts {
        let mut next = Some(0);
        while let Some(after) = next {
            let read = Read {
                stream: stream.name.clone(),
                part,
                after,
                publisher: publisher.to_owned(),
                ..Read::default()
            };
            let page = of_part(part, What::Read(read)).page.expect("a page");
            next = page.has_more.then_some(page.through);
            records.extend(page.records);
        }
    }
    records
}

fn ask(world: &mut World, shard: u16, what: What) -> Answer {
    let (domain, what) = ("localhost".to_owned(), Some(what));
    match world.administer(shard, Administer::Streams(Box::new(Request { domain, what }))) {
        Administered::Streams(answer) if answer.refusal.is_none() => *answer,
        other => panic!("{other:?}"),
    }
}
