//! `/v1/tokens`.

use std::{num::NonZeroU64, time::Duration};

use axum::{extract::Path, http::StatusCode};
use bytes::Bytes;
use heronry_gateway::{SecretText, units};
use heronry_xmpp::hex;
use serde::Deserialize;
use serde_json::json;

use crate::{
    event::time,
    problem::{Answer, Json, Problem},
    request::{Caller, json_body},
};

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Wanted {
    label: String,
    /// Seconds.
    expires_in: Option<NonZeroU64>,
    /// What the device has already, with its key as text or in hexadecimal.
    psk_identity: Option<String>,
    #[serde(deserialize_with = "units::secret")]
    psk_key: Option<SecretText>,
    #[serde(deserialize_with = "units::secret")]
    psk_key_hex: Option<SecretText>,
}

impl Wanted {
    fn psk(&self) -> Answer<Option<(&str, Vec<u8>)>> {
        match (self.psk_identity.as_deref(), &self.psk_key, &self.psk_key_hex) {
            (None, None, None) => Ok(None),
            (Some(identity), Some(key), None) => Ok(Some((identity, key.expose().into()))),
            (Some(identity), None, Some(digits)) => match hex::decode(digits.expose()) {
                Some(key) => Ok(Some((identity, key))),
                None => Err(Problem::bad_request(
                    "`psk_key_hex` has two hexadecimal digits for each byte",
                )),
            },
            _ => Err(Problem::bad_request(
                "`psk_identity` goes with either `psk_key` or `psk_key_hex`",
            )),
        }
    }
}

pub(crate) async fn create(Caller(session): Caller, body: Bytes) -> Answer<(StatusCode, Json)> {
    let wanted: Wanted = json_body(&body)?;
    let lifetime = wanted.expires_in.map(|seconds| Duration::from_secs(seconds.get()));
    let psk = wanted.psk()?;
    let psk = psk.as_ref().map(|(identity, key)| (*identity, &key[..]));
    let label = psk
        .filter(|_| wanted.label.is_empty())
        .map_or(&*wanted.label, |(identity, _)| identity);
    let new = session.create_token_with(label, lifetime, psk).await?;
    let token = json!({
        "id": new.id,
        "token": new.token,
        "psk_identity": new.psk_identity,
        "psk_key": psk.is_none().then_some(new.psk_key),
        "expires": new.expires.map(time),
    });
    Ok((StatusCode::CREATED, Json(token)))
}

pub(crate) async fn list(Caller(session): Caller) -> Answer {
    let tokens = session.tokens().await?.into_iter().map(|token| {
        json!({"id": token.id, "label": token.label, "created": time(token.created), "expires": token.expires.map(time)})
    });
    Ok(Json(json!({"tokens": tokens.collect::<Vec<_>>()})))
}

pub(crate) async fn revoke(Caller(session): Caller, Path(id): Path<String>) -> Answer<StatusCode> {
    session.revoke_token(&id).await?;
    Ok(StatusCode::NO_CONTENT)
}
