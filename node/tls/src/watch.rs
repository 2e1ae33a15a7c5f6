//! Certificates that change while devices are connected: the files are looked at now and then, and at SIGHUP.

use std::fs;
use std::net::SocketAddr;
use std::sync::{
    Arc, Mutex, PoisonError, RwLock,
    atomic::{AtomicBool, Ordering},
};
use std::time::Duration;

use heronry_gateway::Lapse;
use heronry_node_config::{Config, StartError, client_identity::Mode};
use heronry_storage::Metric;
use metrics::{counter, gauge};
use rustls_pki_types::CertificateDer;
use sha2::{Digest as _, Sha256};
use tokio::sync::Notify;

use super::{RevokedIds, TlsMaterial, expired_list_warning, seconds_until};

/// How often it is said how long the certificate is still good, at least.
const REPORT: Duration = Duration::from_secs(60);

/// While few chains of clients are watched, one of them is verified in this time.
const VERIFICATION_PAUSE: Duration = Duration::from_millis(500);

/// The metrics of certificates.
pub const METRICS: &[Metric] = &[
    Metric::counter(
        "heronry_tls_certificate_reloads_total",
        "Times a changed certificate was read again",
    )
    .with(&[("result", "`done`, `failed` (the former one is used)")])
    .each(&[&["done", "failed"]]),
    Metric::gauge(
        "heronry_tls_certificate_expires_in_seconds",
        "How long the certificate is still good, of several the one that ends first; less than 0 once it is not",
    ),
    Metric::gauge(
        "heronry_tls_revocation_list_expires_in_seconds",
        "How long the lists in tls.client_crl are still good, of several the one that ends first; less than 0 once it is not",
    ),
    Metric::gauge(
        "heronry_tls_revoked_certificates",
        "Certificates of clients that this process refuses because `heronry certificate revoke` has named them",
    ),
];

/// TLS as connections begin it now. Those that have begun keep what they began with.
#[derive(Debug)]
pub struct Tls {
    config: Config,
    current: RwLock<Arc<TlsMaterial>>,
    /// What the files held when they were looked at last.
    seen: Mutex<Seen>,
    /// Why what the files hold now is not used.
    broken: Mutex<Option<String>>,
    hurry: Notify,
    /// Whether it has been said that a revocation list has run out.
    expired_list_said: AtomicBool,
    /// Each [`Lapse`] holds a clone, which counts them.
    lapses: Arc<()>,
    /// The certificates that the cluster has revoked.
    pub revoked: RevokedIds,
}

/// What files hold, or that they cannot be read.
type Seen = Vec<Option<[u8; 32]>>;

/// What a look at the files came to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Looked {
    /// They hold what they held.
    Unchanged,
    /// New connections see another certificate.
    Renewed,
    /// They hold what cannot be used; connections go on seeing the former certificate.
    Broken,
}

impl Tls {
    /// Reads the certificates that the configuration names, or makes one.
    ///
    /// # Errors
    /// As [`TlsMaterial::load`].
    pub fn load(config: &Config) -> Result<Self, StartError> {
        let revoked = RevokedIds::default();
        let material = TlsMaterial::load_with(config, config.data(), revoked.clone())?;
        say(&material);
        let seen = look_at(&material, config);
        let tls = Self {
            config: config.clone(),
            current: RwLock::new(Arc::new(material)),
            seen: Mutex::new(seen),
            broken: Mutex::new(None),
            hurry: Notify::new(),
            expired_list_said: AtomicBool::default(),
            lapses: Arc::default(),
            revoked,
        };
        tls.report();
        Ok(tls)
    }

    /// What a connection that begins now is shown.
    pub fn current(&self) -> Arc<TlsMaterial> {
        Arc::clone(&self.current.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// What is wrong with the certificates, a sentence each: clients that check them will not connect, or not for long.
    pub fn faults(&self) -> Vec<String> {
        let broken = self.broken.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let current = self.current();
        let expired_list = expired_list_warning(current.revocation_lists_good_until, &self.config.tls);
        broken
            .into_iter()
            .chain(current.uncovered.iter().cloned())
            .chain(expired_list)
            .collect()
    }

    /// The end of a chain that a client has shown at `local`, if the listener there needs a certificate. It is noticed
    /// within half of `limits.edge.ping_after`, as on an edge's streams.
    pub fn lapse(self: &Arc<Self>, local: Option<SocketAddr>, chain: &[CertificateDer<'static>]) -> Option<Lapse> {
        let (material, pause_max) = (self.current(), self.config.limits.edge.ping_after / 2);
        if !material.identities.mode_at(|| local).is_some_and(Mode::is_required) {
            return None;
        }
        let (tls, chain, counted) = (Arc::clone(self), chain.to_vec(), Arc::clone(&self.lapses));
        Some(Box::pin(async move {
            loop {
                let watched = u32::try_from(Arc::strong_count(&counted) - 1).unwrap_or(u32::MAX);
                let revoked = tls.revoked.until_revoked(chain.first().map_or(&[][..], |own| &own[..]));
                if pause_max.is_zero() {
                    return revoked.await;
                }
                let _ = tokio::time::timeout(VERIFICATION_PAUSE.saturating_mul(watched).min(pause_max), revoked).await;
                if !tls.current().accepts(&chain) {
                    return;
                }
            }
        }))
    }

    /// Has the files looked at now.
    pub fn hurry(&self) {
        self.hurry.notify_one();
    }

    /// Looks at the files at every interval, for ever.
    pub async fn watch(self: Arc<Self>) {
        let interval = self.config.tls.check_interval.clamp(Duration::from_millis(100), REPORT);
        let mut waited = Duration::ZERO;
        loop {
            tokio::select! {
                () = tokio::time::sleep(interval) => waited += interval,
                () = self.hurry.notified() => waited = self.config.tls.check_interval,
            }
            if waited >= self.config.tls.check_interval {
                waited = Duration::ZERO;
                let tls = Arc::clone(&self);
                // It reads files.
                let _ = tokio::task::spawn_blocking(move || tls.look()).await;
            }
            self.report();
        }
    }

    /// Looks at the files once. What cannot be used is said once, until the files change again.
    pub fn look(&self) -> Looked {
        let now = look_at(&self.current(), &self.config);
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        if *seen == now {
            return Looked::Unchanged;
        }
        *seen = now;
        let loaded = TlsMaterial::load_with(&self.config, self.config.data(), self.revoked.clone());
        let broken = loaded.as_ref().err();
        let broken = broken.map(|error| format!("the changed certificate is not used, the former one is: {error}"));
        self.broken
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone_from(&broken);
        match loaded {
            Ok(material) => {
                say(&material);
                tracing::info!("changed certificates have been read");
                *self.current.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(material);
                counter!("heronry_tls_certificate_reloads_total", "result" => "done").increment(1);
                self.report();
                Looked::Renewed
            }
            Err(_) => {
                tracing::error!("{}", broken.unwrap_or_default());
                counter!("heronry_tls_certificate_reloads_total", "result" => "failed").increment(1);
                Looked::Broken
            }
        }
    }

    /// How long the certificate and the revocation lists are still good: less than nothing once they are not.
    fn report(&self) {
        let current = self.current();
        gauge!("heronry_tls_certificate_expires_in_seconds").set(seconds_until(current.not_after));
        let good_until = current.revocation_lists_good_until;
        if let Some(good_until) = good_until {
            gauge!("heronry_tls_revocation_list_expires_in_seconds").set(seconds_until(good_until));
        }
        let expired = expired_list_warning(good_until, &self.config.tls);
        let said = self.expired_list_said.swap(expired.is_some(), Ordering::Relaxed);
        if let Some(warning) = expired.filter(|_| !said) {
            tracing::warn!("{warning}");
        }
    }
}

fn say(material: &TlsMaterial) {
    for warning in &material.warnings {
        tracing::warn!("{warning}");
    }
}

fn look_at(material: &TlsMaterial, config: &Config) -> Seen {
    let files = material
        .files
        .iter()
        .chain(&config.tls.client_ca)
        .chain(&config.tls.client_crl)
        .chain(&config.tls.intermediates);
    let digest = |file| fs::read(file).ok().map(|bytes| Sha256::digest(bytes).into());
    files.map(digest).collect()
}
