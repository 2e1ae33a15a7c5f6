//! Claims: which process runs which job.
//!
//! A claim is a record `KIND/NAME` that names a session of the service account. It is valid while that session exists,
//! so it needs no renewal. Another process takes it by compare-and-swap once the broker says that the session is gone.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::future::BoxFuture;
use heronry_client::{Request, jid::Jid, stanza::Condition, xml::Element};
use heronry_xmpp::xep::gateway_store::{ABSENT, NS};
use tokio::{sync::Notify, time::Instant};
use tokio_util::task::AbortOnDropHandle;

use crate::{Error, ErrorKind, Gateway, Record, Store, link::ping, lock, metrics, peers::PEER_TIMEOUT, retry::Backoff};

/// Between scans that nothing has asked for; they repair what a lost notice has left.
const SCAN_INTERVAL: Duration = Duration::from_secs(60);
const SCAN_RETRY_MAX: Duration = Duration::from_secs(5);
const RESTART_MAX: Duration = Duration::from_secs(60);

/// Runs the job of a name. `Ok` ends it for good; after an error it is started again.
pub(crate) type Runner = Arc<dyn Fn(String) -> BoxFuture<'static, Result<(), Error>> + Send + Sync>;

#[derive(Default)]
pub(crate) struct Claims {
    pub(crate) rescan: Notify,
    runners: Mutex<HashMap<String, Runner>>,
    /// By key, with the claim's version.
    running: Mutex<HashMap<String, (u64, AbortOnDropHandle<()>)>>,
    /// Held from reading a claim to acting on it.
    turn: tokio::sync::Mutex<()>,
}

impl Claims {
    pub(crate) fn register(&self, kind: &str, runner: Runner) {
        lock(&self.runners).insert(kind.to_owned(), runner);
        self.rescan.notify_one();
    }

    pub(crate) fn stop_all(&self) {
        lock(&self.running).clear();
    }

    fn runner<'k>(&self, key: &'k str) -> Option<(Runner, &'k str)> {
        let (kind, name) = key.split_once('/')?;
        Some((Arc::clone(lock(&self.runners).get(kind)?), name))
    }

    fn is_running(&self, claim: &Record<String>) -> bool {
        lock(&self.running)
            .get(&claim.key)
            .is_some_and(|(version, _)| *version == claim.version)
    }
}

impl Gateway {
    /// Runs a task in one of the processes that call this with the same name. After an error it is started again.
    pub fn singleton<F, T>(&self, name: &str, task: F)
    where
        F: Fn() -> T + Send + Sync + 'static,
        T: Future<Output = Result<(), Error>> + Send + 'static,
    {
        let kind = format!(
            "task:{}",
            form_urlencoded::byte_serialize(name.as_bytes()).collect::<String>()
        );
        self.0.claims.register(&kind, Arc::new(move |_| Box::pin(task())));
        let gateway = self.clone();
        self.spawn(async move {
            let (key, mut backoff) = (format!("{kind}/"), Backoff::up_to(SCAN_RETRY_MAX));
            while gateway
                .claims()
                .create(&key, &"")
                .await
                .is_err_and(|error| error.kind != ErrorKind::Conflict)
            {
                backoff.wait(Duration::ZERO).await;
            }
            gateway.claim_changed(&key).await;
        });
    }

    /// Starts a job here, or restarts it where it runs.
    pub(crate) async fn restart_claim(&self, key: &str) -> Result<(), Error> {
        let (holder, version) = match self.claims().get::<String>(key).await? {
            Some(claim) => (claim.value, claim.version),
            None => (self.own_client().await?.jid().to_string(), ABSENT),
        };
        // After a conflict another process has just started it.
        ignore_conflict(self.claims().replace(key, version, &holder).await)?;
        self.tell_holder(&holder, key).await
    }

    /// Stops a job where it runs.
    pub(crate) async fn remove_claim(&self, key: &str) -> Result<(), Error> {
        while let Some(claim) = self.claims().get::<String>(key).await? {
            if ignore_conflict(self.claims().delete_if(key, Some(claim.version)).await)?.is_some() {
                return self.tell_holder(&claim.value, key).await;
            }
        }
        Ok(())
    }

    pub(crate) async fn claim_changed(&self, key: &str) {
        if self.reconcile(key, None).await.is_err() {
            self.0.claims.rescan.notify_one();
        }
    }

    /// Takes abandoned jobs over: at the start, and whenever a process has gone.
    pub(crate) async fn scan_claims(&self) {
        loop {
            let mut backoff = Backoff::up_to(SCAN_RETRY_MAX);
            while let Err(error) = self.scan().await {
                tracing::debug!(%error, "the gateways' jobs cannot be scanned");
                backoff.wait(Duration::ZERO).await;
            }
            let _ = tokio::time::timeout(SCAN_INTERVAL, self.0.claims.rescan.notified()).await;
        }
    }

    async fn scan(&self) -> Result<(), Error> {
        let (claims, own) = (&self.0.claims, self.own_client().await?.jid());
        let mut unconfirmed: std::collections::HashSet<_> = lock(&claims.running).keys().cloned().collect();
        let mut gone = HashMap::new();
        for claim in self.claims().list::<String>("", usize::MAX).await? {
            if claims.is_running(&claim) {
                unconfirmed.remove(&claim.key);
            } else if claim.value == own.as_str() {
                unconfirmed.insert(claim.key);
            } else if claims.runner(&claim.key).is_some() {
                if !gone.contains_key(&claim.value) {
                    gone.insert(claim.value.clone(), self.is_gone(&claim.value).await);
                }
                if gone[&claim.value] == Ok(true) {
                    self.reconcile(&claim.key, Some(&claim.value)).await?;
                }
            }
        }
        for key in unconfirmed {
            self.reconcile(&key, None).await?;
        }
        gone.into_values().try_for_each(|known| known.map(drop))
    }

    /// Makes this process run a job exactly if its claim says so. Takes the claim if it has no holder, or the one that
    /// is `gone`.
    async fn reconcile(&self, key: &str, gone: Option<&str>) -> Result<(), Error> {
        let claims = &self.0.claims;
        let Some((runner, name)) = claims.runner(key) else {
            return Ok(());
        };
        let _turn = claims.turn.lock().await;
        let own = self.own_client().await?.jid().to_string();
        let version = match self.claims().get::<String>(key).await? {
            Some(claim) if claim.value == own && claims.is_running(&claim) => return Ok(()),
            Some(claim) if claim.value == own => Some(claim.version),
            Some(claim) if claim.value.is_empty() || Some(&*claim.value) == gone => {
                ignore_conflict(self.claims().replace(key, claim.version, &own).await)?
            }
            _ => None,
        };
        let mut running = lock(&claims.running);
        running.remove(key);
        if let Some(version) = version.filter(|_| self.is_connected()) {
            let job = self.clone().supervise(key.to_owned(), version, name.to_owned(), runner);
            running.insert(key.to_owned(), (version, AbortOnDropHandle::new(tokio::spawn(job))));
        }
        Ok(())
    }

    async fn supervise(self, key: String, version: u64, name: String, runner: Runner) {
        let _counted = metrics::Counted::new(metrics::JOBS);
        let (mut backoff, mut began) = (Backoff::up_to(RESTART_MAX), Instant::now());
        let mut reported = None;
        while let Err(error) = runner(name.clone()).await {
            if reported.replace(error.kind) != Some(error.kind) {
                tracing::info!(job = key, %error, "a gateway's job has failed: retrying");
            }
            backoff.wait(began.elapsed()).await;
            began = Instant::now();
        }
        // If this fails, the next scan runs the job again, which then finds nothing to do.
        let _ = self.claims().delete_if(&key, Some(version)).await;
        let mut running = lock(&self.0.claims.running);
        if running.get(&key).is_some_and(|(current, _)| *current == version) {
            running.remove(&key);
        }
    }

    async fn tell_holder(&self, holder: &str, key: &str) -> Result<(), Error> {
        let client = self.own_client().await?;
        let Some(peer) = Jid::parse(holder).ok().filter(|_| holder != client.jid().as_str()) else {
            self.claim_changed(key).await;
            return Ok(());
        };
        let notice = Request::set(Element::new("changed", NS).with_attr("id", key));
        if client.request(notice.to(peer).within(PEER_TIMEOUT)).await.is_err() {
            self.0.claims.rescan.notify_one();
        }
        Ok(())
    }

    async fn is_gone(&self, holder: &str) -> Result<bool, Error> {
        let Ok(holder) = Jid::parse(holder) else {
            return Ok(true);
        };
        match self
            .own_client()
            .await?
            .request(ping().to(holder).within(PEER_TIMEOUT))
            .await
        {
            Ok(_) => Ok(false),
            Err(error) if error.condition() == Some(Condition::ServiceUnavailable) => Ok(true),
            Err(error) => Err(error.into()),
        }
    }

    fn claims(&self) -> Store {
        self.store("claims")
    }
}

pub(crate) fn ignore_conflict<T>(written: Result<T, Error>) -> Result<Option<T>, Error> {
    match written {
        Err(error) if error.kind == ErrorKind::Conflict => Ok(None),
        other => other.map(Some),
    }
}
