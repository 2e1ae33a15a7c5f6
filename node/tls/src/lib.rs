//! TLS: which versions and how (RFC 9325); certificates and keys: read from files, or signed by ourselves and kept in
//! the data directory.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use heronry_cluster::TimeOfDay;
use heronry_gateway::ListenerTls;
use heronry_node_config::{
    self as config, Config, ExpiredList, StartError, TlsVersion,
    client_identity::{Identities, Mode},
};
use rustls::{
    ConfigBuilder, ServerConfig, SupportedProtocolVersion, WantsVerifier,
    crypto::CryptoProvider,
    server::{
        ClientHello, NoServerSessionStorage, ResolvesServerCert, WebPkiClientVerifier, danger::ClientCertVerifier,
    },
    sign::{CertifiedKey, SingleCertAndKey},
    time_provider::TimeProvider,
    version,
};
use rustls_pki_types::{CertificateDer, UnixTime};

use self::{
    certificate::Certificate,
    clients::{Clients, Verifier},
    self_signed::self_signed,
};

mod accept;
mod admin_port;
#[cfg(any(test, feature = "testkit"))]
mod both_sides;
mod certificate;
mod clients;
#[cfg(test)]
mod fuzz;
mod key_exchange;
mod record;
mod revocation;
mod revoked_ids;
mod self_signed;
mod sessions;
mod stream;
#[cfg(test)]
mod tests;
mod unique;
mod watch;

pub use accept::{Accept, Accepted};
pub use admin_port::{AdminPortTrust, first_certificate};
#[cfg(any(test, feature = "testkit"))]
pub use both_sides::both_sides;
pub use certificate::{ascii, covers};
pub use clients::{read_certificates, roots};
pub use revoked_ids::{CertificateId, RevokedIds, certificate_id};
pub use stream::Stream;
pub use watch::METRICS;
pub use watch::{Looked, Tls};

/// The one place that says which implementation of cryptography TLS uses.
pub fn crypto_provider() -> Arc<CryptoProvider> {
    Arc::new(CryptoProvider {
        kx_groups: key_exchange::groups(),
        ..unique::provider()
    })
}

/// Reads the files that [`TlsMaterial::load`] would read, and makes none. Says what an operator should know, a sentence
/// each.
///
/// # Errors
/// As [`TlsMaterial::load`].
pub fn check(config: &Config) -> Result<Vec<String>, StartError> {
    if config.tls.certificate.is_none() {
        let clients = clients::clients(&config.tls)?;
        return Ok(expired_list_warning(clients.lists_good_until, &config.tls)
            .into_iter()
            .collect());
    }
    let TlsMaterial {
        mut warnings,
        revocation_lists_good_until,
        ..
    } = TlsMaterial::load(config, config.data())?;
    warnings.extend(expired_list_warning(revocation_lists_good_until, &config.tls));
    Ok(warnings)
}

/// What becomes of clients, when a list of revoked certificates has run out.
fn expired_list_warning(good_until: Option<i64>, config: &config::Tls) -> Option<String> {
    let until = good_until.filter(|until| seconds_until(*until) < 0.0)?;
    let until = UNIX_EPOCH + Duration::from_secs(until.try_into().unwrap_or_default());
    let file = config
        .client_crl
        .as_deref()
        .unwrap_or_else(|| Path::new("tls.client_crl"));
    let effect = match config.client_crl_expired {
        ExpiredList::Accept => "clients whose certificates were revoked since can log in",
        ExpiredList::Refuse => "clients with certificates of that authority cannot connect",
    };
    Some(format!(
        "a list of revoked certificates in {} was good until {}: {effect}; fetch a new one",
        file.display(),
        humantime::format_rfc3339_seconds(until)
    ))
}

/// How long it is until then; less than nothing once it is over.
fn seconds_until(unix_seconds: i64) -> f64 {
    let now = TimeOfDay::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    unix_seconds as f64 - now.as_secs_f64()
}

/// The node's time of day, by which the certificates of clients are judged. A wrong clock does not move it.
pub fn now() -> UnixTime {
    UnixTime::since_unix_epoch(TimeOfDay::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}

/// [`now`], for handshakes.
#[derive(Debug)]
struct NodeTime;

impl TimeProvider for NodeTime {
    fn current_time(&self) -> Option<UnixTime> {
        Some(now())
    }
}

/// What the listeners need to speak TLS.
#[derive(Clone, Debug)]
pub struct TlsMaterial {
    /// For connections with TLS from the first byte: the client says the domain as the server's name, and `xmpp-client`
    /// is expected when it names protocols (XEP-0368 §2).
    pub direct: Arc<ServerConfig>,
    /// As `direct`, with `mqtt` as the protocol.
    pub mqtt: Arc<ServerConfig>,
    /// For HTTP. It asks for no client certificate: a browser would ask its user for one.
    pub https: Arc<ServerConfig>,
    /// For listeners with a mode of their own, which ask for no certificate, ask for one, or need one. Each has its own
    /// sessions, so none that began without a certificate is resumed where one is needed.
    by_mode: [ServerConfig; 3],
    /// What the certificates of clients say.
    pub identities: Identities,
    /// The certificates; the first is for whoever wants a domain that none is for.
    shown: Vec<Arc<Shown>>,
    /// Verifies what clients show.
    clients: Arc<dyn ClientCertVerifier>,
    /// Until when the lists of revoked certificates are good, in seconds since the Unix epoch; `None` when there is
    /// none that says so.
    pub revocation_lists_good_until: Option<i64>,
    /// Until when all certificates are valid, in seconds since the Unix epoch.
    pub not_after: i64,
    /// The files with certificates and keys.
    pub files: Vec<PathBuf>,
    /// What an operator should know, a sentence each.
    pub warnings: Vec<String>,
    /// Those of them that keep clients away: domains that no certificate is for.
    pub uncovered: Vec<String>,
}

/// A certificate, and TLS with it.
#[derive(Debug)]
pub struct Shown {
    /// For streams that upgrade with STARTTLS (RFC 6120 §5).
    pub starttls: Arc<ServerConfig>,
    certificate: Certificate,
}

impl Shown {
    /// Whether the certificate is for this domain.
    pub fn is_for(&self, domain: &str) -> bool {
        self.certificate.is_for(domain)
    }

    /// The certificate's hash for the channel binding `tls-server-end-point` (RFC 5929 §4.1).
    pub fn server_end_point(&self) -> &[u8] {
        &self.certificate.server_end_point
    }
}

impl TlsMaterial {
    /// Reads the certificates that the configuration names, or makes one in `data`.
    ///
    /// # Errors
    /// When a file cannot be read, is not what it should be, or key and certificate do not belong together.
    pub fn load(config: &Config, data: &Path) -> Result<Self, StartError> {
        Self::load_with(config, data, RevokedIds::default())
    }

    /// As [`Self::load`], with handshakes that refuse the certificates with these ids.
    fn load_with(config: &Config, data: &Path, revoked_ids: RevokedIds) -> Result<Self, StartError> {
        let mut warnings = Vec::new();
        let first = match (&config.tls.certificate, &config.tls.key) {
            (Some(certificate), Some(key)) => (certificate.clone(), key.clone()),
            _ => self_signed(&config.domains, data, &mut warnings)?,
        };
        let further = config.tls.further_certificates.iter();
        let files: Vec<_> = std::iter::once(first)
            .chain(further.map(|file| (file.clone(), file.clone())))
            .collect();
        let mut certificates = Vec::with_capacity(files.len());
        for (certificate, key) in &files {
            certificates.push(Certificate::read(certificate, key, &config.domains, &mut warnings)?);
        }
        if let Some(file) = &config.tls.intermediates {
            let authorities = read_certificates(file)?;
            for certificate in &mut certificates {
                let chain = &mut Arc::make_mut(&mut certificate.key).cert;
                *chain = heronry_certificates::completed(std::mem::take(chain), &authorities);
            }
        }
        let uncovered = match config.needs_certificates_for_domains() {
            true => uncovered(&files, &certificates, &config.domains),
            false => Vec::new(),
        };
        warnings.extend(uncovered.iter().cloned());
        warnings.extend(unseen(&files, &certificates));

        let Clients {
            mut verifier,
            lists_good_until,
        } = clients::clients(&config.tls)?;
        verifier.revoked_ids = revoked_ids;
        let identities = Identities::new(&config.tls);
        let identities = identities.map_err(|(key, problem)| StartError::Tls(format!("{key} {problem}")))?;
        let by_mode = by_mode(config, &verifier, &identities, &certificates)?;
        let clients: Arc<dyn ClientCertVerifier> = Arc::new(verifier);
        // Each remembers sessions of its own: who goes on with one is bound to the certificate it saw then.
        let sessions = config.limits.tls_sessions().div_ceil(certificates.len());
        let max_fragment_size = Some(config.tls.record_bytes_max + record::HEADER_BYTES);
        let mut shown = Vec::with_capacity(certificates.len());
        for certificate in &certificates {
            let key = SingleCertAndKey::from(Arc::clone(&certificate.key));
            let mut starttls = builder(config)?
                .with_client_cert_verifier(Arc::clone(&clients))
                .with_cert_resolver(Arc::new(key));
            // Of TLS 1.2 only with extended master secret (RFC 9325 §3.5): without it a channel has no exporter to bind
            // to (RFC 9266 §4.2). There is no renegotiation, no compression and no early data.
            starttls.require_ems = true;
            starttls.max_fragment_size = max_fragment_size;
            // A session is remembered here and its ticket good for once (RFC 8446 §C.4). The memory goes with the
            // certificate.
            starttls.session_storage = sessions::Sessions::new(sessions);
            starttls.send_tls13_tickets = 1;
            shown.push(Arc::new(Shown {
                starttls: Arc::new(starttls),
                certificate: certificate.clone(),
            }));
        }
        let mut direct = ServerConfig::clone(&shown[0].starttls);
        direct.alpn_protocols = vec![b"xmpp-client".to_vec()];
        let not_after = certificates.iter().map(|certificate| certificate.not_after).min();
        // A session is gone on with under the server's name that it began with, so its certificate is the same.
        direct.cert_resolver = Arc::new(ByName(certificates.clone()));
        // MQTT and HTTP bind nothing to the channel, nor to its certificate.
        let mut mqtt = direct.clone();
        mqtt.cert_resolver = Arc::new(ByNameAndKey(ByName(certificates)));
        mqtt.require_ems = config.tls.extended_master_secret_required;
        mqtt.alpn_protocols = vec![b"mqtt".to_vec()];
        let mut https = builder(config)?
            .with_no_client_auth()
            .with_cert_resolver(Arc::clone(&mqtt.cert_resolver));
        https.alpn_protocols = vec![b"http/1.1".to_vec(), b"http/1.0".to_vec()];
        (https.require_ems, https.max_fragment_size) = (mqtt.require_ems, max_fragment_size);
        https.session_storage = sessions::Sessions::new(sessions);
        let mut files: Vec<_> = files
            .into_iter()
            .flat_map(|(certificate, key)| [certificate, key])
            .collect();
        files.dedup();
        Ok(Self {
            direct: Arc::new(direct),
            mqtt: Arc::new(mqtt),
            https: Arc::new(https),
            by_mode,
            identities,
            shown,
            clients,
            revocation_lists_good_until: lists_good_until,
            not_after: not_after.unwrap_or_default(),
            files,
            warnings,
            uncovered,
        })
    }

    /// The settings of a listener: the `usual` ones of its protocol, with what its mode says about client certificates.
    pub fn with_mode(&self, usual: &Arc<ServerConfig>, mode: Option<&Mode>) -> Arc<ServerConfig> {
        let Some(mode) = mode else { return Arc::clone(usual) };
        let mut config = self.by_mode[mode.strictness()].clone();
        config.cert_resolver = Arc::clone(&usual.cert_resolver);
        config.alpn_protocols.clone_from(&usual.alpn_protocols);
        (config.require_ems, config.max_fragment_size) = (usual.require_ems, usual.max_fragment_size);
        config.send_tls13_tickets = usual.send_tls13_tickets;
        Arc::new(config)
    }

    /// TLS at the listener of a gateway that a connection to `local` has come through.
    pub fn of_gateway(&self, local: Option<SocketAddr>) -> ListenerTls {
        let mode = self.identities.mode_at(|| local);
        let mut config = self.with_mode(&self.https, mode);
        if mode.is_some_and(Mode::is_required) {
            // No edge sees the certificate of a client that logs in with a password, so a resumed session could outlast one.
            Arc::make_mut(&mut config).session_storage = Arc::new(NoServerSessionStorage {});
        }
        ListenerTls {
            config,
            certificates_log_in: matches!(mode, Some(Mode::Optional | Mode::Identity(_))),
        }
    }

    /// The certificate for who wants this domain: the stream header says it, or the server's name in TLS.
    pub fn shown(&self, domain: Option<&str>) -> &Arc<Shown> {
        let certificates = self.shown.iter().map(|shown| &shown.certificate);
        &self.shown[chosen(certificates, domain)]
    }

    /// All certificates with their keys, `tls.certificate` first.
    pub fn keys(&self) -> impl Iterator<Item = &Arc<CertifiedKey>> {
        self.shown.iter().map(|shown| &shown.certificate.key)
    }

    /// Whether the certificate of a client, which comes first in its chain, would still be accepted.
    pub fn accepts(&self, chain: &[CertificateDer<'_>]) -> bool {
        let verified = |(client, others): (&CertificateDer<'_>, &[CertificateDer<'_>])| {
            self.clients.verify_client_cert(client, others, now()).is_ok()
        };
        self.clients.offer_client_auth() && chain.split_first().is_some_and(verified)
    }
}

/// Certificates of which each client sees the one for the server's name that it says (RFC 6066 §3).
#[derive(Debug)]
struct ByName(Vec<Certificate>);

impl ResolvesServerCert for ByName {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let certificate = self.0.get(chosen(self.0.iter(), hello.server_name()))?;
        Some(Arc::clone(&certificate.key))
    }
}

/// As [`ByName`], but a client that cannot verify that certificate's kind of key sees the first one that it can. Small
/// devices are often built with RSA alone.
#[derive(Debug)]
struct ByNameAndKey(ByName);

impl ResolvesServerCert for ByNameAndKey {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let certificates = &self.0.0;
        let first = certificates.get(chosen(certificates.iter(), hello.server_name()))?;
        let is_usable = |certificate: &&Certificate| {
            let key = &certificate.key.key;
            let mut suites = rustls::crypto::ring::ALL_CIPHER_SUITES.iter();
            key.choose_scheme(hello.signature_schemes()).is_some()
                && suites.any(|suite| {
                    hello.cipher_suites().contains(&suite.suite())
                        && suite.usable_for_signature_algorithm(key.algorithm())
                })
        };
        let others = certificates.iter();
        let others = others.filter(|other| hello.server_name().is_none_or(|name| other.is_for(name)));
        let usable = std::iter::once(first).chain(others).find(is_usable);
        Some(Arc::clone(&usable.unwrap_or(first).key))
    }
}

/// Which of the certificates is for that domain; the first when none is.
fn chosen<'c>(certificates: impl Iterator<Item = &'c Certificate>, domain: Option<&str>) -> usize {
    let mut certificates = certificates;
    let place = domain.and_then(|domain| certificates.position(|certificate| certificate.is_for(domain)));
    place.unwrap_or_default()
}

/// The settings that differ by [`Mode::strictness`]. Those that no listener has keep no sessions to speak of.
fn by_mode(
    config: &Config,
    verifier: &Verifier,
    identities: &Identities,
    certificates: &[Certificate],
) -> Result<[ServerConfig; 3], StartError> {
    let settings = |strictness, verifier: Arc<dyn ClientCertVerifier>| {
        let mut settings = builder(config)?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(Arc::new(ByName(certificates.to_vec())));
        let is_used = identities
            .listeners()
            .iter()
            .any(|(_, mode)| mode.strictness() == strictness);
        settings.session_storage = sessions::Sessions::new(if is_used { config.limits.tls_sessions() } else { 1 });
        Ok::<_, StartError>(settings)
    };
    let mut mandatory = verifier.clone();
    mandatory.is_mandatory = true;
    Ok([
        settings(0, WebPkiClientVerifier::no_client_auth())?,
        settings(1, Arc::new(verifier.clone()))?,
        settings(2, Arc::new(mandatory))?,
    ])
}

/// The beginning of a listener's TLS settings.
fn builder(config: &Config) -> Result<ConfigBuilder<ServerConfig, WantsVerifier>, StartError> {
    ServerConfig::builder_with_details(crypto_provider(), Arc::new(NodeTime))
        .with_protocol_versions(&versions(config.tls.min_version))
        .map_err(|error| StartError::Tls(format!("TLS cannot be set up: {error}")))
}

/// The versions from the lowest that is wanted on. Older ones than 1.2 do not exist here (RFC 9325 §3.1.1).
pub fn versions(min: TlsVersion) -> Vec<&'static SupportedProtocolVersion> {
    match min {
        TlsVersion::Tls12 => vec![&version::TLS13, &version::TLS12],
        TlsVersion::Tls13 => vec![&version::TLS13],
    }
}

/// Domains that no certificate is for.
fn uncovered(files: &[(PathBuf, PathBuf)], certificates: &[Certificate], domains: &[String]) -> Vec<String> {
    let uncovered = domains
        .iter()
        .filter(|domain| !certificates.iter().any(|certificate| certificate.is_for(domain)));
    let uncovered = uncovered.map(|domain| match files {
        [(file, _)] => format!(
            "the certificate {} is not for the domain {domain}: clients that check it will not connect",
            file.display()
        ),
        _ => format!("no certificate is for the domain {domain}: clients that check it will not connect"),
    });
    uncovered.collect()
}

/// Certificates that are for no domain.
fn unseen(files: &[(PathBuf, PathBuf)], certificates: &[Certificate]) -> Vec<String> {
    let unseen = files.iter().zip(certificates).skip(1);
    let unseen = unseen.filter(|(_, certificate)| certificate.domains.is_empty());
    let unseen = unseen.map(|((file, _), _)| {
        format!(
            "the certificate {} is for none of `domains`: only clients that ask for its name will see it",
            file.display()
        )
    });
    unseen.collect()
}
