//! The HTTP hook: a service of the operator judges passwords.
//!
//! It gets one request for equal logins, whether they come together or within the cache's time, and never more than
//! `requests_max` at once. Whatever is no answer means "try again".

mod answer;
mod breaker;
#[cfg(test)]
mod tests;

use std::{
    path::Path,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use heronry_broker::{edge::Verified, link::admission::Admission};
use heronry_node_config::{HttpHook, StartError, TOKEN_BYTES_MAX, text_file};
use heronry_xmpp::{
    jid::{BareJid, local_account},
    sasl::CertifiedName,
};
use quick_cache::unsync::Cache;
use reqwest::{Client, StatusCode, header::HeaderValue};
use ring::{hmac, rand::SystemRandom};
use serde_json::{Value, json};
use tokio::{
    sync::{OnceCell, Semaphore},
    time::{Instant, timeout},
};

use self::{answer::Answer, breaker::Breaker};
use super::{Attempt, Refusal, http, named, report, unix_time, verified};

const ANSWER_BYTES_MAX: usize = 64 << 10;

/// The client of the hook.
pub(super) struct Hook {
    config: HttpHook,
    url: String,
    /// Not empty.
    domains: Vec<String>,
    client: Client,
    authorization: Option<HeaderValue>,
    /// Random, so the cache holds nothing that a password could be guessed from elsewhere.
    digest_key: hmac::Key,
    /// By the digest of the login.
    cache: Mutex<Cache<Box<[u8]>, Cell>>,
    breaker: Mutex<Breaker>,
    requests: Semaphore,
    waiting: Semaphore,
}

/// What equal logins share. It is empty while their request is under way.
type Cell = Arc<OnceCell<Outcome>>;

/// How one request has ended.
struct Outcome {
    answer: Result<Answer, String>,
    /// Until when it stands for later logins.
    until: Instant,
}

impl Hook {
    /// `None` if no URL is configured.
    pub(super) fn new(config: &HttpHook, first_domain: &str) -> Result<Option<Self>, StartError> {
        let Some(url) = &config.url else { return Ok(None) };
        let digest_key = hmac::Key::generate(hmac::HMAC_SHA256, &SystemRandom::new());
        Ok(Some(Self {
            config: config.clone(),
            url: url.clone(),
            domains: match config.domains.is_empty() {
                true => vec![first_domain.to_owned()],
                false => config.domains.clone(),
            },
            client: http::client(config.ca.as_deref(), "auth.http.ca", config.timeout)?,
            authorization: config.token_file.as_deref().map(authorization).transpose()?,
            digest_key: digest_key.map_err(|_| StartError::Failed("the system has no randomness".to_owned()))?,
            cache: Mutex::new(Cache::new(config.cache_entries_max as usize)),
            breaker: Mutex::default(),
            requests: Semaphore::new(config.requests_max.into()),
            waiting: Semaphore::new(config.waiting_max as usize),
        }))
    }

    /// Whether the hook is asked about this login at all. It is not about a user name that means no account here, such
    /// as one of a domain that is not served.
    pub(super) fn judges(&self, attempt: &Attempt) -> bool {
        let request = &attempt.login.request;
        let name = &request.presented.username;
        // XMPP takes every user name for a local one, and has no `local_names` that would ask for it.
        let is_address = attempt.protocol == "xmpp" && name.contains('@');
        if is_address || (request.presented.named.is_none() && !name.is_empty()) {
            return false;
        }
        let domain = self.domain(attempt);
        self.domains.iter().any(|own| own == domain) && (!request.has_password || self.config.allow_password_accounts)
    }

    pub(super) async fn verify(&self, attempt: &Attempt) -> Result<Verified, Refusal> {
        let request = self.request(attempt)?;
        let cell = self.cell(&request);
        let busy = |_| Refusal::unavailable("too many logins wait for the hook (auth.http.waiting_max)");
        let waiting = (!cell.initialized()).then(|| self.waiting.try_acquire());
        let _waiting = waiting.transpose().map_err(busy)?;
        let allowed = match &cell.get_or_init(|| self.outcome(&request)).await.answer {
            Ok(Answer::Allow(allowed)) => allowed,
            Ok(Answer::Deny) => return Err(Refusal::new("denied", "the hook denies it")),
            Ok(Answer::Pass) => return Err(Refusal::new("passed", "the hook passes, and no password here fits")),
            Err(why) => return Err(Refusal::unavailable(format!("the hook has failed: {why}"))),
        };
        let now = unix_time();
        if allowed.expiry.is_some_and(|expiry| expiry <= now) {
            return Err(Refusal::new("expired", "the end that the hook gives has passed"));
        }
        let name = allowed.account.clone().unwrap_or_else(|| user_name(attempt));
        let admission = named(&name, self.domain(attempt))
            .map_err(|problem| Refusal::new("malformed", format!("the hook allows it for no account: {problem}")))?;
        let admission = Admission {
            creates: self.config.create_accounts,
            enters_admins: self.config.allow_admins,
            enters_passwords: self.config.allow_password_accounts,
            ..admission
        };
        Ok(verified(admission, allowed.identity.clone(), allowed.expiry, now))
    }

    /// The domain that the login is for.
    fn domain<'a>(&'a self, attempt: &'a Attempt) -> &'a str {
        match &attempt.login.request.presented.named {
            Some(account) => account.domain(),
            None => &self.domains[0],
        }
    }

    fn request(&self, attempt: &Attempt) -> Result<Value, Refusal> {
        let (login, presented) = (&attempt.login, &attempt.login.request.presented);
        let password = std::str::from_utf8(presented.expose());
        let password = password.map_err(|_| Refusal::new("malformed", "the password is not UTF-8"))?;
        if presented.username.len() + password.len() + login.client.len() > TOKEN_BYTES_MAX {
            let why = format!("the user name and password have more than {TOKEN_BYTES_MAX} bytes");
            return Err(Refusal::new("malformed", why));
        }
        let names: Vec<_> = login.certified.iter().map(certified_name).collect();
        Ok(json!({
            "username": presented.username,
            "password": password,
            "domain": self.domain(attempt),
            "client": login.client,
            "protocol": attempt.protocol,
            "address": attempt.address.to_canonical().to_string(),
            "certificate_names": names,
        }))
    }

    /// The cell that equal logins share.
    fn cell(&self, request: &Value) -> Cell {
        let login = match self.config.cache_per_client {
            true => request.to_string(),
            false => json!(["username", "password", "domain", "certificate_names"].map(|it| &request[it])).to_string(),
        };
        let digest: Box<[u8]> = hmac::sign(&self.digest_key, login.as_bytes()).as_ref().into();
        let mut cache = lock(&self.cache);
        let stands = |cell: &&Cell| cell.get().is_none_or(|it| Instant::now() < it.until);
        if let Some(cell) = cache.get(&digest).filter(stands) {
            return Arc::clone(cell);
        }
        let cell = Arc::default();
        cache.insert(digest, Arc::clone(&cell));
        cell
    }

    async fn outcome(&self, request: &Value) -> Outcome {
        let answer = self.ask(request).await;
        let lifetime = match &answer {
            Ok(Answer::Allow(allowed)) => {
                let left = allowed.expiry.map(|expiry| expiry.saturating_sub(unix_time()));
                self.config.cache_time.min(left.unwrap_or(Duration::MAX))
            }
            Ok(Answer::Deny | Answer::Pass) => self.config.denial_cache_time,
            Err(_) => Duration::ZERO,
        };
        let now = Instant::now();
        Outcome {
            answer,
            until: now.checked_add(lifetime).unwrap_or(now),
        }
    }

    async fn ask(&self, request: &Value) -> Result<Answer, String> {
        const PAUSED: &str = "it is given a pause after its last failures";
        if lock(&self.breaker).refuses(Instant::now()) {
            return Err(PAUSED.to_owned());
        }
        let turn = timeout(self.config.timeout, self.requests.acquire()).await;
        let _turn = turn.map_err(|_| "other logins have kept it busy (auth.http.requests_max)")?;
        if !lock(&self.breaker).lets_pass(Instant::now()) {
            return Err(PAUSED.to_owned());
        }
        let mut post = self.client.post(&self.url).header("content-type", "application/json");
        if let Some(authorization) = &self.authorization {
            post = post.header("authorization", authorization);
        }
        let began = Instant::now();
        let response = http::send(post.body(request.to_string()), ANSWER_BYTES_MAX).await;
        let answer = response.and_then(|(status, body)| {
            // With a secret of the broker in the request, 401 may be about that and not about the password.
            match status == StatusCode::UNAUTHORIZED && self.authorization.is_none() {
                true => Ok(Answer::Deny),
                false => Answer::read(status, &body, unix_time()),
            }
        });
        let has_turned = lock(&self.breaker).note(answer.is_ok(), Instant::now());
        report::hook_asked(answer.as_ref().err().map(String::as_str), has_turned, began.elapsed());
        answer
    }
}

/// The user name, with its domain added where the listener has taken all of it for a local name.
fn user_name(attempt: &Attempt) -> String {
    let presented = &attempt.login.request.presented;
    let is_local = |named: &&BareJid| local_account(&presented.username, named.domain()).as_ref() == Ok(*named);
    match presented.named.as_ref().filter(is_local) {
        Some(named) if presented.username.contains('@') => format!("{}@{}", presented.username, named.domain()),
        _ => presented.username.to_string(),
    }
}

fn certified_name(name: &CertifiedName) -> &str {
    match name {
        CertifiedName::Address(address) => address.as_str(),
        CertifiedName::Host(host) => host,
    }
}

/// The header with the secret in a file.
fn authorization(file: &Path) -> Result<HeaderValue, StartError> {
    let unusable = |why: &str| StartError::Tls(format!("auth.http.token_file {} {why}", file.display()));
    let secret = text_file::read(file, TOKEN_BYTES_MAX as u64);
    let secret = secret.map_err(|error| unusable(&format!("cannot be read: {error}")))?;
    let header = HeaderValue::from_str(&format!("Bearer {}", secret.trim())).ok();
    let header = header.filter(|_| !secret.trim().is_empty());
    let mut header = header.ok_or_else(|| unusable("must have one line"))?;
    header.set_sensitive(true);
    Ok(header)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
