//! `/things` and `/questions`: the requests of things and of their owners, in JSON.

use std::time::Duration;

use coap_lite::{
    CoapOption, Packet,
    RequestType::{Delete, Get, IPatch, Patch, Post, Put},
    ResponseType,
};
use heronry_gateway::{
    ErrorKind, Session,
    things::{
        device::{self, Events, Verb},
        owner::{self, Thing},
    },
};
use serde_json::Value as Json;

use crate::{
    formats,
    message::{Failure, PacketExt, response},
    observe::{Reply, Source},
    request::Request,
};

/// Things on one page of a list.
const PAGE_MAX: usize = 20;

pub(crate) async fn serve(session: &Session, request: &Request) -> Result<Reply, Failure> {
    let path: Vec<&str> = request.path.split('/').collect();
    if (request.method, &path[..]) == (Get, &["things", "events"][..]) && request.observes() {
        return Ok(Reply {
            source: Some(Source::Events(Events::open(session).await?)),
            response: response(ResponseType::Content),
        });
    }
    let code = match request.method {
        Get => ResponseType::Content,
        Delete => ResponseType::Deleted,
        _ => ResponseType::Changed,
    };
    Ok(match answer(session, request, &path).await? {
        Some(json) => with_json(response(code), &json),
        None => response(code),
    }
    .into())
}

pub(crate) fn with_json(packet: Packet, json: &Json) -> Packet {
    packet
        .with_uint(CoapOption::ContentFormat, formats::JSON)
        .with_uint(CoapOption::MaxAge, 0)
        .with_body(json.to_string())
}

async fn answer(session: &Session, request: &Request, path: &[&str]) -> Result<Option<Json>, Failure> {
    let (body, cursor) = (&request.packet.payload, request.parameter("cursor").unwrap_or_default());
    let thing = |jid: &str| Thing::new(session, jid, request.parameter("node"));
    if let (Post, ["things", name]) = (request.method, path)
        && let Some(verb) = Verb::of_path(name)
    {
        return Ok(device::say(session, verb, body).await?);
    }
    Ok(match (request.method, path) {
        (Post, ["things"]) => device::say(session, Verb::Register, body).await?,
        // A client's requests are answered in order, so this one does not wait.
        (Get, ["things", "events"]) => Some(device::poll(session, Duration::ZERO).await?),
        (Post, ["things", "claim"]) => Some(owner::claim(session, body).await?),
        (Get, ["things"]) => Some(owner::list(session, request.parameter("search"), cursor, PAGE_MAX).await?),
        (Get, ["questions"]) => Some(owner::questions(session, cursor).await?),
        (Get, ["things", jid]) => {
            let names: Vec<_> = request.parameters("field").collect();
            Some(thing(jid)?.read(&names).await?)
        }
        (Put | Patch | IPatch, ["things", jid]) => thing(jid)?.set(body).await.map(|()| None)?,
        (Delete, ["things", jid]) => thing(jid)?.disown().await.map(|()| None)?,
        (Get, ["things", jid, "state"]) => Some(thing(jid)?.state().await?),
        (Put | Patch | IPatch, ["things", jid, "state"]) => Some(thing(jid)?.update_state(body).await?),
        (Get, ["things", jid, "rules"]) => Some(thing(jid)?.rules().await?),
        (Post, ["things", jid, "rules"]) => thing(jid)?.set_rule(body).await.map(|()| None)?,
        (Delete, ["things", jid, "rules"]) => thing(jid)?.delete_rules().await.map(|()| None)?,
        (Delete, ["things", jid, "rules", action, who]) => thing(jid)?.delete_rule(action, who).await.map(|()| None)?,
        (_, ["questions"]) => return Err(Failure::method("GET")),
        (_, ["things"]) => return Err(Failure::method("GET or POST")),
        (_, ["things", _]) => return Err(Failure::method("GET, PUT or DELETE")),
        (_, ["things", _, "state"]) => return Err(Failure::method("GET or PUT")),
        (_, ["things", _, "rules"]) => return Err(Failure::method("GET, POST or DELETE")),
        _ => return Err(Failure::of(ErrorKind::NotFound, "no such resource")),
    })
}
