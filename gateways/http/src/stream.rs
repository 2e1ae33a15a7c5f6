//! `/v1/events`: server-sent events. An event's id lists the position of each topic and then, after `;`, the messages
//! that wait to be accepted, and after `~` how far its wildcards are. So a client resumes at any gateway process.

use std::{convert::Infallible, ops::RangeInclusive};

use axum::{
    http::{HeaderMap, Uri},
    response::{
        IntoResponse, Response, Sse,
        sse::{self, KeepAlive},
    },
};
use futures::{
    Stream, StreamExt as _,
    future::ready,
    stream::{self, BoxStream},
};
use heronry_gateway::{Position, Session, Subscription, is_wildcard, things::device::Events};
use serde_json::json;

use crate::{
    event::{self, Event, TOPICS_MAX},
    inbox::Reader,
    matches::{self, Bookmark},
    problem::{Answer, Problem},
    request::{Caller, Query},
};

/// An event, and how it changes the stream's id.
type Update = (Event, Option<Progress>);

enum Progress {
    /// The number of a topic, and the position there.
    Topic(usize, Position),
    Messages(RangeInclusive<u64>),
    /// The stamp of a wildcard's value.
    Wildcards(u64),
}

/// The id of an event.
#[derive(Default)]
struct Id {
    positions: Vec<Option<Position>>,
    stamps: Option<RangeInclusive<u64>>,
    bookmark: Option<Bookmark>,
}

pub(crate) async fn open(Caller(session): Caller, uri: Uri, headers: HeaderMap) -> Answer<impl IntoResponse> {
    let query = Query::of(&uri, &["topic", "messages", "connections", "thing", "accept"])?;
    let (topics, messages, connections) = (query.all("topic"), query.get("messages")?, query.get("connections")?);
    let thing = query.get("thing")?;
    if topics.len() > TOPICS_MAX || (topics.is_empty() && ![messages, connections, thing].contains(&Some(true))) {
        let text =
            format!("name 1 to {TOPICS_MAX} topics with topic=NAME, or messages=true, connections=true or thing=true");
        return Err(Problem::bad_request(text));
    }
    let is_explicit = match query.all("accept")[..] {
        [] => false,
        ["explicit"] => true,
        _ => return Err(Problem::bad_request("parameter `accept` can only be `explicit`")),
    };
    let names: Vec<_> = topics.iter().copied().filter(|topic| !is_wildcard(topic)).collect();
    let (mut sources, mut id, last) = (Vec::new(), Id::default(), Id::last(&headers, names.len())?);
    for (name, after) in names.iter().zip(last.positions) {
        let subscription = subscribe(&session, name, after).await?;
        id.positions.push(subscription.position().cloned());
        sources.push(values(sources.len(), subscription));
    }
    let mut first = json!({"type": "ready", "jid": session.jid().as_str()});
    if let Some((reader, bookmark)) = matches::Reader::open(&session, &topics, last.bookmark).await? {
        (first["resumed"], id.bookmark) = (reader.is_resumed().into(), Some(bookmark));
        let events = stream::unfold(reader, |mut reader| async move {
            let (event, stamp) = reader.next().await?;
            Some(((event, stamp.map(Progress::Wildcards)), reader))
        });
        sources.push(events.boxed());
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
    if thing == Some(true) {
        let events = stream::unfold(Events::open(&session).await?, |mut events| async move {
            let mut event = events.next().await?;
            event["type"] = "thing".into();
            Some(((event, None), events))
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
    let events = stream::iter([(first, None)])
        .chain(merge(sources))
        .map(move |update| Ok::<_, Infallible>(encode(update, &mut id)));
    Ok(respond(events))
}

/// The response that sends events as they come.
pub(crate) fn respond(events: impl Stream<Item = Result<sse::Event, Infallible>> + Send + 'static) -> Response {
    let events = Sse::new(events).keep_alive(KeepAlive::default());
    ([("x-accel-buffering", "no")], events).into_response()
}

/// An event, named by its type.
pub(crate) fn sent_as(event: &Event, id: &str) -> sse::Event {
    let name = event["type"].as_str().unwrap_or_default();
    sse::Event::default().event(name).id(id).data(event.to_string())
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
        Some(Progress::Wildcards(stamp)) => id.bookmark.iter_mut().for_each(|bookmark| bookmark.stamp = stamp),
        None => {}
    }
    sent_as(&event, &id.text())
}

impl Id {
    fn last(headers: &HeaderMap, topics: usize) -> Answer<Self> {
        let Some(text) = headers.get("last-event-id").filter(|id| !id.is_empty()) else {
            return Ok(Self {
                positions: vec![None; topics],
                ..Self::default()
            });
        };
        let id = text.to_str().ok().and_then(|text| Self::parse(text, topics));
        id.ok_or_else(|| Problem::bad_request("Last-Event-ID is not from a stream of these topics"))
    }

    fn parse(text: &str, topics: usize) -> Option<Self> {
        let (text, bookmark) = match text.split_once('~') {
            Some((text, bookmark)) => (text, Some(bookmark.parse().ok()?)),
            None => (text, None),
        };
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
        (positions.len() == topics).then_some(Self {
            positions,
            stamps,
            bookmark,
        })
    }

    fn text(&self) -> String {
        let text = |position: &Option<Position>| position.as_ref().map(ToString::to_string).unwrap_or_default();
        let positions = self.positions.iter().map(text).collect::<Vec<_>>().join(",");
        let stamps = self.stamps.as_ref().map(|it| format!(";{}-{}", it.start(), it.end()));
        let bookmark = self.bookmark.as_ref().map(|it| format!("~{it}"));
        [positions, stamps.unwrap_or_default(), bookmark.unwrap_or_default()].concat()
    }
}
