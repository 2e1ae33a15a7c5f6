//! Certificates of devices, and their revocation.

use std::time::Duration;

use futures::future::try_join_all;
use heronry_broker::{admin_access::AccessStep, devices::Certificate, shard::Administer};
use heronry_node_control::{Target, patience::PATIENCE, patiently};
use heronry_node_runtime::edge::certificates::of_pem;
use heronry_node_tls::CertificateId;
use heronry_proto::admin::{self as proto, ClientCertificate};
use heronry_xmpp::{
    hex,
    jid::{self, FullJid},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tonic::Status;

use super::{DeviceSearch, scan::Scan, time};
use crate::{
    api::{Page, Paging, Time, non_empty},
    service::AdminService,
    sessions::ENDED_AT_ONCE,
};

/// How long the view of a device waits for the list of revoked certificates.
const VIEW_PATIENCE: Duration = Duration::from_secs(1);

/// The certificate of a client.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct DeviceCertificate {
    /// 32 hexadecimal digits: the beginning of the SHA-256 of its signed part.
    pub id: String,
    /// Its serial number in hexadecimal digits; null if it was revoked by its id.
    pub serial: Option<String>,
    /// Its end; null likewise.
    pub expires: Option<Time>,
    /// Whether it is revoked here; null if that cannot be told now. `tls.client_crl` does not count.
    pub revoked: Option<bool>,
}

/// The certificate to revoke, by one of these. An `id` beside a `device` chooses among its certificates.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CertificateRevocation {
    /// The device that has last logged in with it.
    pub device: Option<String>,
    /// Its id.
    pub id: Option<String>,
    /// The certificate itself.
    pub pem: Option<String>,
}

/// The certificate that is meant.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct CertificateName {
    /// Its id.
    pub id: String,
}

impl AdminService {
    /// Revokes a certificate. With the answer no node that is alive takes it. May be repeated.
    pub(crate) async fn revoke_certificate(&self, which: CertificateRevocation) -> Result<DeviceCertificate, Status> {
        let certificate = match (&which.device, &which.id, &which.pem) {
            (Some(device), id, None) => patiently(|| self.only_certificate_of(device, id.as_deref())).await?,
            (None, Some(id), None) => Certificate {
                id: checked_id(id)?.into(),
                ..Certificate::default()
            },
            (None, None, Some(pem)) => of_pem(pem).ok_or_else(|| {
                Status::invalid_argument(
                    "that is no certificate of a client; an authority is revoked by tls.client_crl",
                )
            })?,
            _ => return Err(Status::invalid_argument("name a device, an id, or a pem alone")),
        };
        let stored = self
            .ask_about_access(AccessStep::Revoke(certificate.clone()), PATIENCE)
            .await?;
        let shown = revoked(stored.certificates.first().unwrap_or(&certificate));
        let subject = format!("{} {}", shown.id, which.device.unwrap_or_default());
        self.audit_in("", "revoke-certificate", subject.trim_end());
        if self.broker().announce_revocations().await? {
            self.disconnect_holders(&shown.id).await?;
        }
        Ok(shown)
    }

    /// Has the shards end the connections that have logged in with a certificate. An edge that nobody hears may return, and
    /// would pass on their messages before it has read the list.
    async fn disconnect_holders(&self, id: &str) -> Result<(), Status> {
        let search = DeviceSearch {
            conditions: vec![format!("certificate.id={id}")],
            ..DeviceSearch::default()
        };
        let mut scan = Scan::new(self, &search)?;
        while !scan.is_over {
            let found = scan.read(ENDED_AT_ONCE).await?;
            let sessions = found.iter().filter_map(|it| FullJid::parse(&it.address).ok());
            try_join_all(sessions.map(|session| self.disconnect(session))).await?;
        }
        Ok(())
    }

    /// Ends a connection in the shard of its account and, for a fleet, in that of its full JID.
    async fn disconnect(&self, session: FullJid) -> Result<(), Status> {
        let (account, resource) = (session.bare(), session.resource().to_owned());
        let request = Administer::Disconnect { account, resource };
        for slot in [session.bare_str(), session.as_str()].map(jid::slot) {
            patiently(|| self.broker().ask_shard(Target::Slot(slot), request.clone())).await?;
        }
        Ok(())
    }

    /// Takes a revocation back.
    pub(crate) async fn restore_certificate(&self, which: CertificateName) -> Result<(), Status> {
        let former = self
            .ask_about_access(AccessStep::Reinstate(checked_id(&which.id)?), PATIENCE)
            .await?;
        if !former.certificates.is_empty() {
            self.audit_in("", "restore-certificate", &which.id);
        }
        // An earlier attempt may have ended before this.
        self.broker().announce_revocations().await?;
        match former.certificates.is_empty() {
            true => Err(Status::not_found(format!("no certificate {} is revoked", which.id))),
            false => Ok(()),
        }
    }

    /// A page of the revoked certificates, by id.
    pub(crate) async fn list_revoked_certificates(&self, paging: Paging) -> Result<Page<DeviceCertificate>, Status> {
        let all = self
            .ask_about_access(AccessStep::ListRevoked(()), PATIENCE)
            .await?
            .certificates;
        Ok(paging.cut(all, |it| hex::encode(&it.id))?.map(|it| revoked(&it)))
    }

    /// Notes which certificates of a device are revoked, if the first shard answers.
    pub(super) async fn mark_revoked(&self, device: &mut proto::Device) {
        let of_sessions = device
            .sessions
            .iter_mut()
            .filter_map(|it| it.details.as_mut()?.certificate.as_mut());
        let shown = Vec::from_iter(of_sessions.chain(device.account.as_mut().and_then(|it| it.certificate.as_mut())));
        if !shown.is_empty()
            && let Ok(list) = self.ask_about_access(AccessStep::ListRevoked(()), VIEW_PATIENCE).await
        {
            for certificate in shown {
                let id = hex::decode(&certificate.id).unwrap_or_default();
                certificate.revoked = Some(list.certificates.iter().any(|it| it.id == id));
            }
        }
    }

    /// That of a session, or the one that all sessions of an account and its last login have shown, or that with this id.
    async fn only_certificate_of(&self, name: &str, id: Option<&str>) -> Result<Certificate, Status> {
        let device = self.known_device(name).await?;
        let mut shown = Vec::from_iter(device.sessions.into_iter().filter_map(|it| it.details?.certificate));
        if id.is_some() || !device.address.contains('/') {
            shown.extend(device.account.and_then(|it| it.certificate));
        }
        shown.retain(|it| id.is_none_or(|id| id.eq_ignore_ascii_case(&it.id)));
        shown.dedup_by(|one, other| one.id == other.id);
        match &shown[..] {
            [] => Err(Status::not_found(format!(
                "no such certificate of {} is known: give its file",
                device.address
            ))),
            [only] if id.is_some() || !device.has_more_sessions => Ok(Certificate {
                id: checked_id(&only.id)?.into(),
                serial: hex::decode(&only.serial).unwrap_or_default().into(),
                expires: only.expires,
            }),
            _ => Err(Status::invalid_argument(format!(
                "{} has several clients: name one of them, or the id of a certificate",
                device.address
            ))),
        }
    }
}

impl From<ClientCertificate> for DeviceCertificate {
    fn from(certificate: ClientCertificate) -> Self {
        Self {
            id: certificate.id,
            serial: non_empty(certificate.serial),
            expires: time(certificate.expires),
            revoked: certificate.revoked,
        }
    }
}

/// A certificate as the Admin service tells of it.
pub(crate) fn client_certificate(certificate: &Certificate) -> ClientCertificate {
    ClientCertificate {
        id: hex::encode(&certificate.id),
        serial: hex::encode(&certificate.serial),
        expires: certificate.expires,
        revoked: None,
    }
}

fn revoked(certificate: &Certificate) -> DeviceCertificate {
    DeviceCertificate {
        revoked: Some(true),
        ..client_certificate(certificate).into()
    }
}

fn checked_id(text: &str) -> Result<Vec<u8>, Status> {
    let id = hex::decode(&text.to_lowercase()).filter(|id| id.len() == size_of::<CertificateId>());
    id.ok_or_else(|| {
        Status::invalid_argument("the id of a certificate has 32 hexadecimal digits: see `heronry device show`")
    })
}
