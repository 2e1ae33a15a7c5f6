//! `/.well-known/jwks.json`: the public keys of a domain's trust provider, without a login.
//!
//! The gateways' own account asks for them, and only for domains of this broker: a stranger has it dial nobody.

use std::{
    collections::HashMap,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use axum::{
    extract::State,
    http::{HeaderMap, Uri, header, uri::Authority},
    response::IntoResponse,
};
use futures::future::{BoxFuture, FutureExt as _, Shared};
use heronry_client::contracts::requests::GetKeys;
use heronry_gateway::{Error, Gateway};
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::{
    Api,
    problem::{Answer, Json, Problem},
    request::Query,
    trust::refusal,
};

/// For so long all requests share one answer of a provider, or its refusal. A new key is late by no more than this.
const FRESH_FOR: Duration = Duration::from_secs(1);

type Keys = Shared<BoxFuture<'static, Result<Value, Error>>>;

/// The latest request to the provider of each served domain, and when it was made.
#[derive(Default)]
pub(crate) struct Cache(Mutex<HashMap<String, (Instant, Keys)>>);

pub(crate) async fn read(State(api): State<Api>, uri: Uri, headers: HeaderMap) -> Answer<impl IntoResponse> {
    let gateway = &api.gateway;
    let domain = match Query::of(&uri, &["domain"])?.all("domain").pop() {
        Some(name) => gateway.served_domain(name),
        None => of_host(gateway, &headers).or_else(|| Some(gateway.domain().to_owned())),
    };
    let domain = domain.ok_or_else(|| Problem::not_found("the broker does not serve this domain"))?;
    let keys = api.keys.get(&domain, || fetch(gateway.clone(), domain.clone()).boxed());
    Ok(([(header::ACCESS_CONTROL_ALLOW_ORIGIN, "*")], Json(keys.await?)))
}

impl Cache {
    fn get(&self, domain: &str, fetch: impl FnOnce() -> BoxFuture<'static, Result<Value, Error>>) -> Keys {
        let mut latest = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if latest.get(domain).is_none_or(|(made, _)| made.elapsed() >= FRESH_FOR) {
            latest.retain(|_, (made, _)| made.elapsed() < FRESH_FOR);
            latest.insert(domain.to_owned(), (Instant::now(), fetch().shared()));
        }
        latest[domain].1.clone()
    }
}

/// The served domain that `Host` is, or is below.
fn of_host(gateway: &Gateway, headers: &HeaderMap) -> Option<String> {
    let host: Authority = headers.get(header::HOST)?.to_str().ok()?.parse().ok()?;
    // RFC 1035 §2.3.4.
    let host = Some(host.host()).filter(|host| host.len() <= 255);
    std::iter::successors(host, |name| Some(name.split_once('.')?.1)).find_map(|name| gateway.served_domain(name))
}

async fn fetch(gateway: Gateway, domain: String) -> Result<Value, Error> {
    let party = gateway.own_client().await?.party();
    Ok(json!(
        party.ask_at(&domain, &GetKeys::default()).await.map_err(refusal)?
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_provider_is_asked_again_only_when_its_answer_is_old() {
        let cache = Cache::default();
        let get = |domain, answer: u8| {
            let keys = cache.get(domain, || async move { Ok(json!(answer)) }.boxed());
            keys.now_or_never().unwrap().unwrap()
        };
        let made = |time| cache.0.lock().unwrap().get_mut("a").unwrap().0 = time;
        assert_eq!(get("a", 1), 1);
        made(Instant::now() + 3600 * FRESH_FOR);
        assert_eq!([get("a", 2), get("b", 3)], [1, 3]);
        made(Instant::now() - FRESH_FOR);
        assert_eq!(get("a", 4), 4);
    }
}
