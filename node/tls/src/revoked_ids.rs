//! Ids of the certificates of clients, and those that a command has revoked.

use std::collections::BTreeSet;
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use heronry_gateway::{Doubt, DoubtSource};
use metrics::gauge;
use rustls::CertificateError;
use sha2::{Digest as _, Sha256};
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};
use x509_parser::asn1_rs::{Any, FromDer as _};

/// The beginning of the SHA-256 of a certificate's signed part (RFC 5280 §4.1.1.1). A usual fingerprint would not do:
/// it covers the signature, of which anybody can make a second valid one if it is ECDSA.
pub type CertificateId = [u8; 16];

/// The revoked ids of a process. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct RevokedIds {
    ids: watch::Sender<BTreeSet<CertificateId>>,
    /// There are some, and they are not known yet.
    are_awaited: Arc<AtomicBool>,
    /// Until when no revocation is answered without this process. `None`: no revocation waits for it anyway.
    complete_until: watch::Sender<Option<Instant>>,
    /// A connection has found that time over.
    doubted: Arc<Notify>,
}

/// The id of a certificate; `None` if that is not DER.
pub fn certificate_id(der: &[u8]) -> Option<CertificateId> {
    let (_, whole) = Any::from_der(der).ok()?;
    let (rest, _) = Any::from_der(whole.data).ok()?;
    Sha256::digest(&whole.data[..whole.data.len() - rest.len()])
        .first_chunk()
        .copied()
}

impl RevokedIds {
    /// Replaces them, and returns whether one is new.
    pub fn replace(&self, ids: BTreeSet<CertificateId>) -> bool {
        gauge!("heronry_tls_revoked_certificates").set(ids.len() as f64);
        let mut is_any_new = false;
        self.ids.send_if_modified(|known| {
            let former = std::mem::replace(known, ids);
            is_any_new = !known.is_subset(&former);
            self.are_awaited.swap(false, Ordering::AcqRel) || *known != former
        });
        is_any_new
    }

    /// Waits until they are known, and then follows their changes. Cancel safe.
    pub async fn follow(&self) -> watch::Receiver<BTreeSet<CertificateId>> {
        let mut changes = self.ids.subscribe();
        while self.are_awaited.load(Ordering::Acquire) && changes.changed().await.is_ok() {}
        changes
    }

    /// No certificate is taken until they are [replaced](Self::replace).
    pub fn await_list(&self) {
        self.are_awaited.store(true, Ordering::Release);
    }

    /// Notes until when no revocation is answered without this process. After that time there are [doubts](Self::doubts).
    pub fn vouch_until(&self, end: Instant) {
        self.complete_until.send_replace(Some(end));
    }

    /// Waits until a connection needs somebody to [vouch](Self::vouch_until).
    pub async fn until_doubted(&self) {
        self.doubted.notified().await;
    }

    /// What connections wait for whose certificates no shard sees.
    pub fn doubts(&self) -> DoubtSource {
        let (complete_until, doubted) = (self.complete_until.clone(), Arc::clone(&self.doubted));
        Arc::new(move || -> Option<Doubt> {
            let end = (*complete_until.borrow()).filter(|end| *end <= Instant::now())?;
            let mut changes = complete_until.subscribe();
            doubted.notify_one();
            Some(Box::pin(async move {
                while *changes.borrow() == Some(end) && changes.changed().await.is_ok() {}
            }))
        })
    }

    /// Refuses a certificate that is revoked, or may be.
    pub(super) fn check(&self, der: &[u8]) -> Result<(), CertificateError> {
        match self.are_awaited.load(Ordering::Acquire) {
            true => Err(CertificateError::UnknownRevocationStatus),
            false if self.contains(der) => Err(CertificateError::Revoked),
            false => Ok(()),
        }
    }

    /// Whether this certificate is revoked.
    pub fn contains(&self, der: &[u8]) -> bool {
        let ids = self.ids.borrow();
        !ids.is_empty() && certificate_id(der).is_some_and(|id| ids.contains(&id))
    }

    /// Whether the certificate with this id is revoked.
    pub fn contains_id(&self, id: &CertificateId) -> bool {
        self.ids.borrow().contains(id)
    }

    /// Waits until this certificate is revoked. Cancel safe.
    pub(super) async fn until_revoked(&self, der: &[u8]) {
        let mut changes = self.ids.subscribe();
        while !self.contains(der) && changes.changed().await.is_ok() {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_signature_does_not_undo_a_revocation() {
        let [mut stolen, other] = [(); 2].map(|()| {
            rcgen::generate_simple_self_signed(["pump".to_owned()])
                .unwrap()
                .cert
                .der()
                .to_vec()
        });
        let (revoked, ids) = (RevokedIds::default(), BTreeSet::from_iter(certificate_id(&stolen)));
        revoked.await_list();
        assert!(revoked.check(&other).is_err());
        assert!(revoked.replace(ids.clone()) && !revoked.replace(ids));
        *stolen.last_mut().unwrap() ^= 1;
        assert!(revoked.contains(&stolen) && revoked.check(&other).is_ok());
        assert!(!revoked.replace(BTreeSet::new()) && !revoked.contains(&stolen));
    }
}
