//! `/v1/events`: server-sent events. An event's id lists the position of each topic, so a client resumes at any gateway process.

use std::convert::Infallible;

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
    problem::{Answer, Problem},
    request::{Caller, Query},
};

/// An event; for a value also the number of its topic and the position there.
type Update = (Event, Option<(usize, Position)>);

pub(crate) async fn open(Caller(session): Caller, uri: Uri, headers: HeaderMap) -> Answer<impl IntoResponse> {
    let query = Query::of(&uri, &["topic", "messages", "connections"])?;
    let (topics, messages, connections) = (query.all("topic"), query.get("messages")?, query.get("connections")?);
    if topics.len() > TOPICS_MAX || (topics.is_empty() && messages != Some(true) && connections != Some(true)) {
        let text = format!("name 1 to {TOPICS_MAX} topics with topic=NAME, or messages=true, or connections=true");
        return Err(Problem::bad_request(text));
    }
    let (mut sources, mut positions) = (Vec::new(), Vec::new());
    for (name, after) in topics.iter().zip(last_positions(&headers, topics.len())?) {
        let subscription = subscribe(&session, name, after).await?;
        positions.push(subscription.position().map(ToString::to_string).unwrap_or_default());
        sources.push(values(sources.len(), subscription));
    }
    if connections == Some(true) {
        let events = stream::unfold(session.connections(), |mut events| async move {
            Some(((event::connection(&events.next().await?), None), events))
        });
        sources.push(events.boxed());
    }
    if messages == Some(true) {
        let events = stream::unfold(session.messages().await?, |mut inbox| async move {
            Some(((event::message(&inbox.next().await?), None), inbox))
        });
        sources.push(events.boxed());
    }
    let first = (json!({"type": "ready", "jid": session.jid().as_str()}), None);
    let events = stream::iter([first])
        .chain(merge(sources))
        .map(move |update| Ok::<_, Infallible>(encode(update, &mut positions)));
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
            (event::value(&value), value.position.map(|position| (number, position))),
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

fn encode((event, moved): Update, positions: &mut [String]) -> sse::Event {
    if let Some((number, position)) = moved {
        positions[number] = position.to_string();
    }
    let name = event["type"].as_str().unwrap_or_default();
    sse::Event::default()
        .event(name)
        .id(positions.join(","))
        .data(event.to_string())
}

fn last_positions(headers: &HeaderMap, topics: usize) -> Answer<Vec<Option<Position>>> {
    let Some(id) = headers.get("last-event-id").filter(|id| !id.is_empty()) else {
        return Ok(vec![None; topics]);
    };
    let position = |text: &str| (!text.is_empty()).then(|| text.parse()).transpose().ok();
    id.to_str()
        .ok()
        .and_then(|id| id.split(',').map(position).collect::<Option<Vec<_>>>())
        .filter(|positions| positions.len() == topics)
        .ok_or_else(|| Problem::bad_request("Last-Event-ID is not from a stream of these topics"))
}
