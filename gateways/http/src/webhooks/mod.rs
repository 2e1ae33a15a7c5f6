//! `/v1/webhooks`. A webhook is a job of its account.

mod delivery;
mod matches;

use std::{collections::BTreeSet, time::Duration};

use axum::{
    extract::{Path, State},
    http::StatusCode,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use heronry_gateway::{Error, ErrorKind, Queue, Session, Wildcards, is_wildcard, random_id};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub(crate) use self::delivery::deliver;
use crate::{
    Api,
    event::TOPICS_MAX,
    problem::{Answer, Json, Problem},
    request::{Caller, json_body},
};

const SECRET_PREFIX: &str = "whsec_";
const MISSING: &str = "there is no such webhook";

/// How long the values of wildcards wait while no process runs their webhook.
const WILDCARDS_LIFETIME: Duration = Duration::from_secs(7 * 24 * 3600);

/// As it is put, and as it is stored.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Webhook {
    url: String,
    #[serde(default)]
    topics: BTreeSet<String>,
    /// `STREAM/CONSUMER`. Without it, older versions read the webhook.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    queue: Option<String>,
    #[serde(default)]
    connections: bool,
    #[serde(default)]
    secret: String,
}

impl Webhook {
    /// The key that the secret stands for.
    fn key(&self) -> Option<Vec<u8>> {
        let key = STANDARD.decode(self.secret.strip_prefix(SECRET_PREFIX)?).ok()?;
        (24..=64).contains(&key.len()).then_some(key)
    }

    /// Its topics without the filters.
    fn names(&self) -> Vec<&str> {
        let topics = self.topics.iter().map(String::as_str);
        topics.filter(|topic| !is_wildcard(topic)).collect()
    }

    fn wildcards(&self, session: &Session, id: &str) -> Result<Option<Wildcards>, Error> {
        session.wildcards(&format!("webhook/{id}"), &self.topics, WILDCARDS_LIFETIME)
    }

    fn queue(&self, session: &Session) -> Result<Option<Queue>, Error> {
        let malformed = || Error::new(ErrorKind::BadRequest, "a `queue` is STREAM/CONSUMER");
        let queue = self.queue.as_ref().map(|name| {
            let (stream, consumer) = name.split_once('/').ok_or_else(malformed)?;
            session.queue(stream, consumer)
        });
        queue.transpose()
    }

    fn check(&self) -> Answer<()> {
        let has_source = !self.topics.is_empty() || self.queue.is_some() || self.connections;
        if self.topics.len() > TOPICS_MAX || !has_source {
            return Err(Problem::bad_request(format!(
                "a webhook has 1 to {TOPICS_MAX} `topics`, or a `queue`, or `connections`"
            )));
        }
        self.key()
            .map(drop)
            .ok_or_else(|| Problem::bad_request("a `secret` is `whsec_` and 24 to 64 bytes in base64"))
    }
}

pub(crate) async fn put(
    State(api): State<Api>,
    Caller(session): Caller,
    Path(id): Path<String>,
    body: Bytes,
) -> Answer<(StatusCode, Json)> {
    let mut webhook: Webhook = json_body(&body)?;
    let former = api.webhooks.get(session.account(), &id).await?;
    let status = if former.is_some() {
        StatusCode::OK
    } else {
        StatusCode::CREATED
    };
    if webhook.secret.is_empty() {
        let fresh = || format!("{SECRET_PREFIX}{}", STANDARD.encode(random_id()));
        webhook.secret = former.as_ref().map_or_else(fresh, |former| former.secret.clone());
    }
    webhook.check()?;
    api.gateway.http().check(&webhook.url).await?;
    store(&api, &session, &id, &webhook, former.as_ref()).await?;
    let mut described = describe(&api, &session, &id, &webhook).await?;
    described["secret"] = webhook.secret.into();
    Ok((status, Json(described)))
}

/// Has the broker keep all that is published for a webhook from now on, and starts it.
async fn store(api: &Api, session: &Session, id: &str, webhook: &Webhook, former: Option<&Webhook>) -> Answer<()> {
    let (names, wildcards) = (webhook.names(), webhook.wildcards(session, id)?);
    let former = former.map_or(Ok(None), |former| former.wildcards(session, id))?;
    if let Some(queue) = webhook.queue(session)? {
        queue.fetch(0, Duration::ZERO).await?;
    }
    for name in &names {
        session.topic(name)?.ensure().await?;
    }
    if let Some(wildcards) = &wildcards {
        wildcards.replace(former.as_ref()).await?;
    }
    let stored = api.webhooks.put_following(session, id, webhook, &names).await;
    match (&stored, former, wildcards) {
        (Ok(()), Some(unused), None) | (Err(_), None, Some(unused)) => unused.discard().await?,
        _ => {}
    }
    Ok(stored?)
}

pub(crate) async fn read(State(api): State<Api>, Caller(session): Caller, Path(id): Path<String>) -> Answer {
    let webhook = api
        .webhooks
        .get(session.account(), &id)
        .await?
        .ok_or_else(|| Problem::not_found(MISSING))?;
    describe(&api, &session, &id, &webhook).await.map(Json)
}

pub(crate) async fn list(State(api): State<Api>, Caller(session): Caller) -> Answer {
    let mut described = Vec::new();
    for (id, webhook) in api.webhooks.list(session.account()).await? {
        described.push(describe(&api, &session, &id, &webhook).await?);
    }
    Ok(Json(json!({"webhooks": described})))
}

pub(crate) async fn delete(
    State(api): State<Api>,
    Caller(session): Caller,
    Path(id): Path<String>,
) -> Answer<StatusCode> {
    let webhook = api.webhooks.get(session.account(), &id).await?;
    let existed = api.webhooks.remove(session.account(), &id).await?;
    if let Some(Ok(Some(wildcards))) = webhook.map(|webhook| webhook.wildcards(&session, &id)) {
        wildcards.discard().await?;
    }
    existed
        .then_some(StatusCode::NO_CONTENT)
        .ok_or_else(|| Problem::not_found(MISSING))
}

async fn describe(api: &Api, session: &Session, id: &str, webhook: &Webhook) -> Answer<Value> {
    let active = api.webhooks.is_authorized(session, id).await?;
    let last_error = api.webhooks.progress::<Value>(session.account(), id).await?;
    Ok(json!({
        "id": id,
        "url": webhook.url,
        "topics": webhook.topics,
        "queue": webhook.queue,
        "connections": webhook.connections,
        "active": active,
        "last_error": last_error,
    }))
}
