//! Discovery by multicast DNS (XEP-0174 §3, §4): the device announces itself, and notes who else does.

use std::{
    net::{SocketAddr, SocketAddrV6},
    time::Duration,
};

use mdns_sd::{Error, IfKind, ResolvedService, ScopedIp, ServiceDaemon, ServiceEvent, ServiceInfo};
use tokio::time::interval;

use super::{Neighbour, State};

const SERVICE: &str = "_presence._tcp.local.";

/// The parameter of the TXT record that has the fingerprint. A name may have to change (§3); this does not.
const FINGERPRINT: &str = "x509";

/// Neighbours that are noted. Full: one that names the key of a peer replaces one that does not; others are left out.
const NEIGHBOURS_MAX: usize = 256;

/// Addresses of one neighbour. Further ones are left out.
const ADDRESSES_MAX: usize = 8;

/// Records in the responder's cache, which has no bound of its own. More: it is started anew.
const RECORDS_MAX: i64 = 16_384;
const COUNT_RECORDS_EVERY: Duration = Duration::from_secs(1);

/// The responder's thread. When it ends it says goodbye (§9).
struct Responder(ServiceDaemon);

impl Drop for Responder {
    fn drop(&mut self) {
        // An error means that it has ended.
        let _ = self.0.shutdown();
    }
}

/// Announces the port and notes neighbours until it is dropped, or fails.
pub(super) async fn run(state: &State, port: u16) -> Result<(), Error> {
    let responder = Responder(ServiceDaemon::new()?);
    if let Some(name) = &state.settings.interface {
        responder.0.disable_interface(IfKind::All)?;
        responder.0.enable_interface(name)?;
    }
    responder.0.register(announcement(state, port)?)?;
    let (events, mut counts) = (responder.0.browse(SERVICE)?, interval(COUNT_RECORDS_EVERY));
    let flooded = || Error::Msg("the link has too many announcements".to_owned());
    loop {
        // Both are cancel safe.
        tokio::select! {
            event = events.recv_async() => match event.map_err(|_| flooded())? {
                ServiceEvent::ServiceResolved(service) => note(state, &service),
                ServiceEvent::ServiceRemoved(_, name) => drop(state.neighbours().remove(&name)),
                _ => {}
            },
            _ = counts.tick() => {
                let metrics = responder.0.get_metrics()?.recv_async().await.unwrap_or_default();
                let cached = metrics.iter().filter(|(name, _)| name.starts_with("cached-"));
                if cached.map(|(_, records)| records).sum::<i64>() > RECORDS_MAX {
                    return Err(flooded());
                }
            }
        }
    }
}

fn announcement(state: &State, port: u16) -> Result<ServiceInfo, Error> {
    let own = &state.key.certificate;
    let text = [
        ("txtvers", "1"),
        ("port.p2pj", &port.to_string()),
        ("status", "avail"),
        (FINGERPRINT, &own.fingerprint),
    ];
    let host = format!("{}.local.", own.machine());
    Ok(ServiceInfo::new(SERVICE, own.name().as_str(), &host, (), port, &text[..])?.enable_addr_auto())
}

fn note(state: &State, service: &ResolvedService) {
    let fingerprint = service.get_property_val_str(FINGERPRINT).map(str::to_owned);
    if fingerprint.as_ref() == Some(&state.key.certificate.fingerprint) {
        return;
    }
    let addresses = service.addresses.iter().map(|address| match address {
        ScopedIp::V6(ip) => SocketAddrV6::new(*ip.addr(), service.port, 0, ip.scope_id().index).into(),
        ip => SocketAddr::new(ip.to_ip_addr(), service.port),
    });
    let mut addresses: Vec<_> = addresses.collect();
    addresses.sort();
    addresses.truncate(ADDRESSES_MAX);
    let neighbour = Neighbour {
        name: mdns_sd::instance_name_unescaped(&service.fullname),
        addresses,
        fingerprint,
    };
    let (keyring, mut neighbours) = (state.keyring(), state.neighbours());
    let is_peer = |neighbour: &Neighbour| {
        neighbour
            .fingerprint
            .as_ref()
            .is_some_and(|it| keyring.device(it).is_some())
    };
    if neighbours.len() >= NEIGHBOURS_MAX && is_peer(&neighbour) {
        let stranger = neighbours.iter().find(|(_, other)| !is_peer(other));
        if let Some(stranger) = stranger.map(|(name, _)| name.clone()) {
            neighbours.remove(&stranger);
        }
    }
    if neighbours.len() < NEIGHBOURS_MAX || neighbours.contains_key(&service.fullname) {
        neighbours.insert(service.fullname.clone(), neighbour);
    }
}
