//! `/v1/events`: server-sent events. An event's id lists the position of each topic and then, after `;`, the messages
//! that wait to be accepted. So a client resumes at any gateway process.

use std::{convert::Infallible, ops::RangeInclusive};

use axum::{
    http::{HeaderMap, Uri},
    response::{
        IntoResponse, Sse,
        sse::{self, KeepAlive},
    },
};
use futures::{
    StreamExt as _,
    future::ready,
    stream::{self, BoxStream},
};
use heronry_gateway::{Position, Session, Subscription};
use serde_json::json;

use crate::{
    event::{self, Event, TOPICS_MAX},
    inbox::Reader,
    problem::{Answer, Problem},
    request::{Caller, Query},
};

/// An event, and how it changes the stream's id.
type Update = (Event, Option<Progress>);

enum Progress {
    /// The number of a topic, and the position there.
    Topic(usize, Position),
    Messages(RangeInclusive<u64>),
}

/// The id of an event.
#[derive(Default)]
struct Id {
    positions: Vec<Option<Position>>,
    stamps: Option<RangeInclusive<u64>>,
}

pub(crate) async fn open(Caller(session): Caller, uri: Uri, headers: HeaderMap) -> Answer<impl IntoResponse> {
    let query = Query::of(&uri, &["topic", "messages", "connections", "accept"])?;
    let (topics, messages, connections) = (query.all("topic"), query.get("messages")?, query.get("connections")?);
    if topics.len() > TOPICS_MAX || (topics.is_empty() && messages != Some(true) && connections != Some(true)) {
        let text = format!("name 1 to {TOPICS_MAX} topics with topic=NAME, or messages=true, or connections=true");
        return Err(Problem::bad_request(text));
    }
    let is_explicit = match query.all("accept")[..] {
        [] => false,
        ["explicit"] => true,
        _ => return Err(Problem::bad_request("parameter `accept` can only be `explicit`")),
    };
    let (mut sources, mut id, last) = (Vec::new(), Id::default(), Id::last(&headers, topics.len())?);
    for (name, after) in topics.iter().zip(last.positions) {
        let subscription = subscribe(&session, name, after).await?;
        id.positions.push(subscription.position().cloned());
        sources.push(values(sources.len(), subscription));
    }
    if let Some(stamps) = last.stamps {
        session.accept(stamps).await?;
    }
    if connections == Some(true) {
        let events = stream::unfold(session.connections(), |mut events| async move {
            Some(((event::connection(&events.next().await?), None), events))
        });
        sources.push(events.boxed());
    }
    if messages == Some(true) {
        let reader = Reader::new(session.messages().await?, is_explicit);
        let events = stream::unfold(reader, |mut reader| async move {
            let (event, stamps) = reader.next().await?;
            Some(((event, stamps.map(Progress::Messages)), reader))
        });
        sources.push(events.boxed());
    }
    let first = (json!({"type": "ready", "jid": session.jid().as_str()}), None);
    let events = stream::iter([first])
        .chain(merge(sources))
        .map(move |update| Ok::<_, Infallible>(encode(update, &mut id)));
    Ok((
        [("x-accel-buffering", "no")],
        Sse::new(events).keep_alive(KeepAlive::default()),
    ))
}

/// A stream that is resumed does not bring a deleted topic back.
async fn subscribe(session: &Session, name: &str, after: Option<Position>) -> Answer<Subscription> {
    let topic = session.topic(name)?;
    if after.is_none() {
        topic.ensure().await?;
    }
    Ok(topic.subscribe_after(after).await?)
}

fn values(number: usize, subscription: Subscription) -> BoxStream<'static, Update> {
    stream::unfold(subscription, move |mut subscription| async move {
        let value = subscription.next().await?;
        Some((
            (
                event::value(&value),
                value.position.map(|position| Progress::Topic(number, position)),
            ),
            subscription,
        ))
    })
    .boxed()
}

/// Ends with the first source that ends: the client reconnects, and learns why.
fn merge(sources: Vec<BoxStream<'static, Update>>) -> BoxStream<'static, Update> {
    let marked = sources
        .into_iter()
        .map(|source| source.map(Some).chain(stream::iter([None])).boxed());
    stream::select_all(marked).scan((), |(), update| ready(update)).boxed()
}

fn encode((event, progress): Update, id: &mut Id) -> sse::Event {
    match progress {
        Some(Progress::Topic(number, position)) => id.positions[number] = Some(position),
        Some(Progress::Messages(stamps)) => id.stamps = Some(stamps),
        None => {}
    }
    let name = event["type"].as_str().unwrap_or_default();
    sse::Event::default().event(name).id(id.text()).data(event.to_string())
}

impl Id {
    fn last(headers: &HeaderMap, topics: usize) -> Answer<Self> {
        let Some(text) = headers.get("last-event-id").filter(|id| !id.is_empty()) else {
            return Ok(Self {
                positions: vec![None; topics],
                stamps: None,
            });
        };
        let id = text.to_str().ok().and_then(|text| Self::parse(text, topics));
        id.ok_or_else(|| Problem::bad_request("Last-Event-ID is not from a stream of these topics"))
    }

    fn parse(text: &str, topics: usize) -> Option<Self> {
        let (positions, stamps) = match text.split_once(';') {
            Some((positions, stamps)) => {
                let (first, last) = stamps.split_once('-')?;
                (positions, Some(first.parse().ok()?..=last.parse().ok()?))
            }
            None => (text, None),
        };
        let position = |text: &str| (!text.is_empty()).then(|| text.parse()).transpose().ok();
        let positions = positions.split(',').filter(|_| topics > 0 || !positions.is_empty());
        let positions = positions.map(position).collect::<Option<Vec<_>>>()?;
        (positions.len() == topics).then_some(Self { positions, stamps })
    }

    fn text(&self) -> String {
        let text = |position: &Option<Position>| position.as_ref().map(ToString::to_string).unwrap_or_default();
        let positions = self.positions.iter().map(text).collect::<Vec<_>>().join(",");
        match &self.stamps {
            Some(stamps) => format!("{positions};{}-{}", stamps.start(), stamps.end()),
            None => positions,
        }
    }
}
