//! The source of retained values: where the running mosquitto is reached, as whom, and what that user may read.

use std::{
    collections::BTreeSet,
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    path::PathBuf,
};

use clap::Args;
use heronry_mqtt::{Connect, Text};
use heronry_node_admin::mqtt_client::Connection;
use heronry_node_config::text_file;
use rustls::ClientConfig;

use super::{
    acl::Acl,
    conf::{Conf, Listener},
    report::Omissions,
    retained::Retained,
    tls,
    users::Users,
};
use crate::Failure;

const PASSWORD_FILE_BYTES_MAX: u64 = 64 << 10;

#[derive(Debug, Args)]
#[command(next_help_heading = "Reading retained values")]
pub(super) struct SourceArgs {
    /// Where mosquitto runs [default: one of its listeners, on this machine]
    #[arg(long, value_name = "HOST:PORT")]
    address: Option<String>,
    /// Log in as this user, which has to be allowed to read all topics [default: anonymously]
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// A file whose first line is that user's password
    #[arg(long, value_name = "FILE", requires = "user")]
    password_file: Option<PathBuf>,
    /// Use TLS and trust the authorities in this file [default: at a listener with TLS, only its `certfile`]
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Show this client certificate (PEM)
    #[arg(long, value_name = "FILE")]
    certificate: Option<PathBuf>,
    /// Its private key (PEM) [default: in the same file]
    #[arg(long, value_name = "FILE", requires = "certificate")]
    key: Option<PathBuf>,
    /// Read no retained values, and do not connect to mosquitto
    #[arg(long, conflicts_with_all = ["address", "user", "ca", "certificate"])]
    no_retained: bool,
}

impl SourceArgs {
    /// The retained values, and the reason if some or all are missing although another run could bring them.
    ///
    /// # Errors
    /// The file of a flag cannot be used.
    pub(super) fn read(
        &self,
        conf: &Conf,
        users: &Users,
        omissions: &mut Omissions,
    ) -> Result<(Retained, Option<String>), Failure> {
        if self.no_retained {
            return Ok(Default::default());
        }
        let listener = self.listener(conf);
        let Some(address) = self.address.clone().or_else(|| listener.and_then(local_address)) else {
            let why = "mosquitto has no listener to read them at: add one without WebSocket, or use --address";
            return Ok((
                Retained::default(),
                Some(format!("no retained values were read: {why}")),
            ));
        };
        let acl = listener.and_then(|listener| users.realms[users.realm_of(listener)?].acl.as_ref());
        let (tls, connect) = (self.tls(listener)?, self.connect(conf)?);
        let read = Connection::open(&address, tls, connect).and_then(|mut connection| {
            let retained = Retained::read(&mut connection, &filters(acl))?;
            connection.close();
            Ok(retained)
        });
        let retained = match read {
            Ok(retained) => retained,
            Err(error) => {
                let why = self.explain(&error, listener);
                return Ok((
                    Retained::default(),
                    Some(format!("no retained values were read from {address}: {why}")),
                ));
            }
        };
        self.report_hidden(listener, acl, omissions);
        let overflow = retained.has_overflowed.then(|| {
            let advice = "restart it with `persistence true`, `max_queued_messages 0` and `max_queued_bytes 0`, and run this again";
            format!("retained values are missing, because mosquitto has dropped some at the limit of its queue: {advice}")
        });
        Ok((retained, overflow))
    }

    /// The listener that suits the flags best.
    fn listener<'c>(&self, conf: &'c Conf) -> Option<&'c Listener> {
        let port = self
            .address
            .as_ref()
            .and_then(|address| address.rsplit_once(':')?.1.parse::<u16>().ok());
        let wants_tls = self.ca.is_some() || self.certificate.is_some();
        let usable = conf.listeners.iter().filter(|listener| !listener.is_websocket());
        usable.min_by_key(|listener| {
            let is_admitted = match self.user {
                Some(_) => listener.identity().is_none(),
                None => listener.admits_anonymous() || listener.identity().is_some(),
            };
            [
                self.address.is_none() && listener.addresses.is_empty(),
                port.is_some_and(|port| listener.addresses.iter().all(|address| address.port() != port)),
                listener.needs_certificate() != self.certificate.is_some(),
                wants_tls && !listener.has_tls(),
                !is_admitted,
                // There the login would take the session of a device with this user name.
                listener.settings.is_on("use_username_as_clientid"),
                listener.settings.get("acl_file").is_some(),
                listener.has_tls(),
            ]
        })
    }

    fn tls(&self, listener: Option<&Listener>) -> Result<Option<ClientConfig>, Failure> {
        let own = listener
            .filter(|listener| listener.has_tls())
            .and_then(|listener| listener.settings.text("certfile"));
        let trust = match (&self.ca, own) {
            (Some(authorities), _) => tls::Trust::Authorities(authorities),
            (None, Some(certificate)) => tls::Trust::Exactly(certificate.as_ref()),
            (None, None) if self.certificate.is_some() => {
                return Err(Failure::usage("mosquitto has no listener with TLS: add --ca"));
            }
            (None, None) => return Ok(None),
        };
        let shown = self
            .certificate
            .as_deref()
            .map(|certificate| (certificate, self.key.as_deref().unwrap_or(certificate)));
        tls::client(&trust, shown).map(Some)
    }

    fn connect(&self, conf: &Conf) -> Result<Connect, Failure> {
        let password = self.password_file.as_ref().map(|file| {
            let text = text_file::read(file, PASSWORD_FILE_BYTES_MAX);
            text.map_err(|error| {
                Failure::usage(format!("the password cannot be read from {}: {error}", file.display()))
            })
        });
        let prefix = conf.global.text("clientid_prefixes").unwrap_or_default();
        Ok(Connect {
            // No device has this identifier, so none loses its session.
            client_id: format!("{prefix}heronry-migrate-{:016x}", rand::random::<u64>()).into(),
            username: self.user.as_deref().map(Text::from),
            password: password
                .transpose()?
                .map(|text| text.lines().next().unwrap_or_default().to_owned().into()),
            ..Connect::default()
        })
    }

    fn explain(&self, error: &io::Error, listener: Option<&Listener>) -> String {
        match error.kind() {
            io::ErrorKind::PermissionDenied if self.user.is_some() => {
                "mosquitto refuses this user name or password".to_owned()
            }
            io::ErrorKind::PermissionDenied => {
                "mosquitto wants a login: run this again with --user and --password-file".to_owned()
            }
            io::ErrorKind::ConnectionRefused => {
                "mosquitto does not run there: start it or use --address, and run this again".to_owned()
            }
            _ if self.certificate.is_none() && listener.is_some_and(Listener::needs_certificate) => {
                "mosquitto wants a certificate: run this again with --certificate and --key".to_owned()
            }
            _ => error.to_string(),
        }
    }

    fn report_hidden(&self, listener: Option<&Listener>, acl: Option<&Acl>, omissions: &mut Omissions) {
        let certified = listener.and_then(Listener::identity).and(self.certificate.as_deref());
        let user = certified.map_or_else(|| self.user.clone(), tls::common_name);
        let reader = user
            .as_ref()
            .map_or_else(|| "an anonymous client".to_owned(), |user| format!("the user {user:?}"));
        let advice = "run this again with a --user that has `topic read #` and no `deny`";
        if let Some(entry) = acl.and_then(|acl| acl.hides_from(user.as_deref())) {
            let what = format!(
                "retained values were read as {reader}, from whom the ACL hides topics such as {}",
                entry.filter
            );
            omissions.at(&entry.place, format!("{what}: {advice}"));
        } else if let Some(listener) = listener.filter(|listener| listener.has_plugin()) {
            omissions.at(
                &listener.place,
                format!("a plugin may have hidden retained values from {reader}"),
            );
        }
    }
}

/// Where a listener is reached from mosquitto's own machine.
fn local_address(listener: &Listener) -> Option<String> {
    let address = *listener.addresses.first()?;
    let ip = match listener.settings.word("socket_domain") {
        _ if !address.ip().is_unspecified() => address.ip(),
        Some("ipv6") => Ipv6Addr::LOCALHOST.into(),
        _ => Ipv4Addr::LOCALHOST.into(),
    };
    Some(SocketAddr::new(ip, address.port()).to_string())
}

/// `#`, and a filter for each first level with `$` that the ACL names, since no wildcard matches those.
fn filters(acl: Option<&Acl>) -> Vec<Text> {
    let levels = acl
        .into_iter()
        .flat_map(Acl::entries)
        .filter_map(|entry| entry.filter.split('/').next());
    let is_of_clients = |level: &&str| {
        level.starts_with('$') && !["$SYS", "$share", "$CONTROL"].iter().any(|own| level.starts_with(own))
    };
    let filters = BTreeSet::from_iter(levels.filter(is_of_clients))
        .into_iter()
        .map(|level| format!("{level}/#"));
    std::iter::once("#".to_owned()).chain(filters).map(Text::from).collect()
}
