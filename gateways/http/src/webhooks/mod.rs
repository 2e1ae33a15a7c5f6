//! `/v1/webhooks`. A webhook is a job of its account.

mod delivery;

use std::collections::BTreeSet;

use axum::{
    extract::{Path, State},
    http::StatusCode,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use heronry_gateway::{Session, random_id};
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

/// As it is put, and as it is stored.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Webhook {
    url: String,
    #[serde(default)]
    topics: BTreeSet<String>,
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

    fn check(&self) -> Answer<()> {
        if self.topics.len() > TOPICS_MAX || (self.topics.is_empty() && !self.connections) {
            return Err(Problem::bad_request(format!(
                "a webhook has 1 to {TOPICS_MAX} `topics`, or `connections`"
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
        webhook.secret = former.map_or_else(fresh, |former| former.secret);
    }
    webhook.check()?;
    api.gateway.http().check(&webhook.url).await?;
    let topics: Vec<_> = webhook.topics.iter().collect();
    for name in &topics {
        session.topic(name)?.ensure().await?;
    }
    api.webhooks.put_following(&session, &id, &webhook, &topics).await?;
    let mut described = describe(&api, &session, &id, &webhook).await?;
    described["secret"] = webhook.secret.into();
    Ok((status, Json(described)))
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
    let existed = api.webhooks.remove(session.account(), &id).await?;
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
        "connections": webhook.connections,
        "active": active,
        "last_error": last_error,
    }))
}
