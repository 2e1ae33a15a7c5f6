//! The current keys of the issuer. They are loaded when a login needs them, so nothing runs while none comes, and the
//! start does not depend on the provider.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use heronry_node_config::{Jwt, StartError, text_file};
use reqwest::Client;
use serde_json::Value;
use tokio::{
    sync::{Mutex, watch},
    time::Instant,
};

use super::keys::{self, Key};
use crate::{http, report};

/// How long keys are used before they are loaded again: so long a withdrawn key may still sign.
const LIFETIME: Duration = Duration::from_secs(300);

/// Tokens of unknown keys cause one load in this time, after a burst of [`BURST`].
const LOAD_INTERVAL: Duration = Duration::from_secs(10);
const BURST: u32 = 3;

/// The pause after a load that has failed.
const RETRY_DELAY: Duration = Duration::from_secs(2);

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const BYTES_MAX: usize = 1 << 20;

/// The keys, and where they come from.
pub(super) struct KeyRing {
    source: Source,
    /// The last keys that were loaded, and when. They stay while loads fail.
    held: watch::Sender<Option<(Arc<[Key]>, Instant)>>,
    /// Locked during a load.
    loads: Mutex<Loads>,
}

enum Source {
    File(PathBuf),
    Set(Client, String),
    /// OpenID Connect Discovery 1.0 §4, from this issuer.
    Discovery(Client, String),
}

struct Loads {
    /// When the last one has ended, and why it has failed.
    last: Option<(Instant, Option<String>)>,
    /// When the burst is whole again.
    rested_at: Instant,
}

impl KeyRing {
    /// Reads the files that the configuration names, and asks no provider.
    pub(super) fn new(config: &Jwt, issuer: &str) -> Result<Self, StartError> {
        let client = || http::client(config.ca.as_deref(), "auth.jwt.ca", REQUEST_TIMEOUT);
        let (source, keys) = match (&config.public_key, &config.jwks_url) {
            (Some(file), _) => (Source::File(file.clone()), Some(read(file).map_err(StartError::Tls)?)),
            (None, Some(url)) => (Source::Set(client()?, url.clone()), None),
            (None, None) => (Source::Discovery(client()?, issuer.to_owned()), None),
        };
        let now = Instant::now();
        Ok(Self {
            source,
            held: watch::Sender::new(keys.map(|keys| (keys.into(), now))),
            loads: Mutex::new(Loads {
                last: None,
                rested_at: now,
            }),
        })
    }

    /// The keys for a first try. Of the logins that find them old, one waits for newer ones.
    pub(super) async fn current(&self) -> Arc<[Key]> {
        let is_old = self
            .held
            .borrow()
            .as_ref()
            .is_some_and(|(_, at)| at.elapsed() >= LIFETIME);
        if is_old && let Ok(mut loads) = self.loads.try_lock() {
            self.load(&mut loads).await;
        }
        self.keys()
    }

    /// The newest keys that the rate allows, for a token that has come at `since` and fits none. Logins that wait
    /// together share one load.
    ///
    /// # Errors
    /// A sentence, if the last load has failed.
    pub(super) async fn renewed(&self, since: Instant) -> Result<Arc<[Key]>, String> {
        let mut loads = self.loads.lock().await;
        let now = Instant::now();
        match &loads.last {
            Some((ended, _)) if *ended > since => {}
            Some((_, None)) if loads.rested_at > now + LOAD_INTERVAL * (BURST - 1) => {}
            _ => self.load(&mut loads).await,
        }
        match &loads.last {
            Some((_, Some(failure))) => Err(failure.clone()),
            _ => Ok(self.keys()),
        }
    }

    fn keys(&self) -> Arc<[Key]> {
        let held = self.held.borrow();
        held.as_ref().map(|(keys, _)| Arc::clone(keys)).unwrap_or_default()
    }

    async fn load(&self, loads: &mut Loads) {
        if matches!(&loads.last, Some((ended, Some(_))) if ended.elapsed() < RETRY_DELAY) {
            return;
        }
        let (loaded, now) = (self.source.load().await, Instant::now());
        let had_failed = matches!(loads.last, Some((_, Some(_))));
        report::keys_loaded(loaded.as_ref().err().map(String::as_str), had_failed);
        let failure = loaded.map(|keys| {
            self.held.send_replace(Some((keys.into(), now)));
            loads.rested_at = loads.rested_at.max(now) + LOAD_INTERVAL;
        });
        loads.last = Some((now, failure.err()));
    }
}

impl Source {
    async fn load(&self) -> Result<Vec<Key>, String> {
        match self {
            Self::File(file) => {
                let file = file.clone();
                let reading = tokio::task::spawn_blocking(move || read(&file));
                reading.await.map_err(|error| error.to_string())?
            }
            Self::Set(client, url) => keys::from_set(&document(client, url).await?),
            Self::Discovery(client, issuer) => {
                let url = discover(client, issuer).await;
                let url = url.map_err(|problem| format!("discovery at auth.jwt.issuer: {problem}"))?;
                keys::from_set(&document(client, &url).await?)
            }
        }
    }
}

/// The URL of the issuer's keys.
async fn discover(client: &Client, issuer: &str) -> Result<String, String> {
    endpoint_of(&provider_metadata(client, issuer).await?, "jwks_uri").map(str::to_owned)
}

/// What a provider says of itself.
pub(crate) async fn provider_metadata(client: &Client, issuer: &str) -> Result<Value, String> {
    let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
    let provider = document(client, &url).await?;
    // §4.3
    if provider["issuer"] != issuer {
        return Err(format!("the provider says that the issuer is {}", provider["issuer"]));
    }
    Ok(provider)
}

/// A URL in a provider's metadata, which has TLS if the issuer has.
pub(crate) fn endpoint_of<'a>(metadata: &'a Value, name: &str) -> Result<&'a str, String> {
    let has_tls = |url: &Value| url.as_str().is_some_and(|url| url.starts_with("https:"));
    let url = Some(&metadata[name]).filter(|url| has_tls(url) || !has_tls(&metadata["issuer"]));
    let url = url.and_then(Value::as_str);
    url.ok_or_else(|| format!("the provider names no {name}, or one without TLS"))
}

async fn document(client: &Client, url: &str) -> Result<Value, String> {
    let (status, body) = http::send(client.get(url), BYTES_MAX).await?;
    if !status.is_success() {
        return Err(format!("the answer is {status}"));
    }
    serde_json::from_slice(&body).map_err(|_| "the answer is not JSON".to_owned())
}

fn read(file: &Path) -> Result<Vec<Key>, String> {
    let text = text_file::read(file, BYTES_MAX as u64).map_err(|error| error.to_string());
    text.and_then(|text| keys::from_pem(&text))
        .map_err(|problem| format!("auth.jwt.public_key {} cannot be used: {problem}", file.display()))
}
