//! Connections to PostgreSQL: the URL as libpq reads it, dialing, and errors as sentences.

use std::{error::Error as _, time::Duration};

use heronry_certificates::Check;
use percent_encoding::percent_decode_str;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::UnixStream,
    task::JoinHandle,
    time::timeout,
};
use tokio_postgres::{
    Client, Config, Error, Row,
    config::{Host, SslMode},
    tls::MakeTlsConnect,
    types::{ToSql, Type},
};
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::{Access, Context, Problem, Secret, Settings};

const PORT: u16 = 5432;

/// The parameters of a statement.
pub(super) type Parameters<'a> = [(&'a (dyn ToSql + Sync), Type)];

/// What the URL of a sink says.
pub(super) struct Address {
    config: Config,
    check: Check,
    /// Those of the sink, with the files that the URL names.
    settings: Settings,
}

/// An open connection. Its statements have no names, so a pool may stand between.
pub(super) struct Connection {
    client: Client,
    task: JoinHandle<Result<(), Error>>,
    context: Context,
}

impl Address {
    pub(super) fn parse(settings: &Settings, access: &Access) -> Result<Self, String> {
        let (place, query) = settings.to.split_once('?').unwrap_or((&settings.to, ""));
        if place.matches('@').count() > 1 || query.contains('@') {
            return Err(
                "write an @ in a name or password as %40, and a ? as %3F, or use the setting `password`".into(),
            );
        }
        let (mut settings, mut mode, mut others) = (settings.clone(), None, Vec::new());
        let mut trusts_system = false;
        for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
            let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
            let file = Secret::File(percent_decode_str(value).decode_utf8_lossy().into_owned().into());
            let setting = match name {
                "sslmode" => {
                    mode = Some(value);
                    continue;
                }
                "sslrootcert" if value == "system" => {
                    (mode, trusts_system) = (mode.or(Some("verify-full")), true);
                    continue;
                }
                // A sink takes only a server that writes, speaks UTF-8, and has no GSSAPI.
                "target_session_attrs" if value == "primary" => continue,
                "gssencmode" if value != "require" => continue,
                "client_encoding" | "keepalives_count" | "fallback_application_name" => continue,
                "sslrootcert" => &mut settings.ca,
                "sslcert" => &mut settings.certificate,
                "sslkey" => &mut settings.certificate_key,
                _ => {
                    others.push(parameter);
                    continue;
                }
            };
            access.permit(&file)?;
            *setting = Some(file);
        }
        if trusts_system && mode != Some("verify-full") {
            return Err(
                "sslrootcert=system needs sslmode=verify-full: anybody gets a certificate of a public authority".into(),
            );
        }
        let config = format!("{place}?{}", others.join("&")).parse();
        let mut config: Config = config.map_err(|error| sentence(&error))?;
        let (mode, check) = match mode {
            Some("disable") => (SslMode::Disable, Check::Nothing),
            None if settings.ca.is_some() => (SslMode::Require, Check::Name),
            None | Some("allow" | "prefer") => (SslMode::Prefer, Check::Nothing),
            Some("require") if settings.ca.is_none() => (SslMode::Require, Check::Nothing),
            Some("require" | "verify-ca") if settings.ca.is_some() => (SslMode::Require, Check::Authority),
            Some("verify-full") => (SslMode::Require, Check::Name),
            Some("verify-ca") => return Err("sslmode=verify-ca needs the setting `ca`".to_owned()),
            Some(_) => return Err("sslmode is disable, allow, prefer, require, verify-ca or verify-full".to_owned()),
        };
        config.ssl_mode(mode);
        if config.get_user().is_none_or(str::is_empty) || config.get_hosts().is_empty() {
            return Err("the URL names a user and a host: postgres://USER@HOST/DATABASE".to_owned());
        }
        if !config.get_hostaddrs().is_empty() {
            return Err("hostaddr is not supported: name the address as the host".to_owned());
        }
        let address = Self {
            config,
            check,
            settings,
        };
        if !access.is_trusted && address.hosts().len() < address.config.get_hosts().len() {
            return Err("only an administrator of the cluster may name a Unix socket".to_owned());
        }
        Ok(address)
    }

    /// The hosts that are no Unix sockets.
    pub(super) fn hosts(&self) -> Vec<String> {
        let name = |host: &Host| match host {
            Host::Tcp(name) => Some(name.clone()),
            Host::Unix(_) => None,
        };
        self.config.get_hosts().iter().filter_map(name).collect()
    }
}

impl Connection {
    /// Connects to the first host of the URL that takes writes.
    pub(super) async fn open(context: &Context) -> Result<Self, Problem> {
        let mut address = Address::parse(&context.settings, &context.access).map_err(Problem)?;
        if let Some(password) = &context.settings.password {
            address.config.password(context.access.secret(password)?);
        }
        if address.config.get_application_name().is_none() {
            address
                .config
                .application_name(format!("heronry sink {}", context.sink));
        }
        let mut tls = context.access.tls_with(&address.settings, Some(address.check))?;
        tls.alpn_protocols = vec![b"postgresql".to_vec()];
        let tls = MakeRustlsConnect::new(tls);
        let (ports, mut problems) = (address.config.get_ports(), Vec::new());
        for (index, host) in address.config.get_hosts().iter().enumerate() {
            let port = ports.get(index).or_else(|| ports.first()).copied().unwrap_or(PORT);
            let dialed = context.within(Self::dial(context, &address.config, host, port, tls.clone()));
            let patience = address.config.get_connect_timeout().copied().unwrap_or(Duration::MAX);
            let late = |_| {
                Err(Problem(format!(
                    "a host has not answered within connect_timeout, {patience:?}"
                )))
            };
            match timeout(patience, dialed).await.unwrap_or_else(late).flatten() {
                Ok(connection) => return Ok(connection),
                Err(problem) => problems.push(problem.0),
            }
        }
        Err(Problem(problems.join("; ")))
    }

    async fn dial(
        context: &Context,
        config: &Config,
        host: &Host,
        port: u16,
        tls: MakeRustlsConnect,
    ) -> Result<Self, Problem> {
        match host {
            Host::Tcp(name) => Self::log_in(context, config, context.access.dial(name, port).await?, name, tls).await,
            Host::Unix(directory) => {
                let path = directory.join(format!(".s.PGSQL.{port}"));
                let socket = UnixStream::connect(&path).await;
                let socket =
                    socket.map_err(|error| Problem(format!("{} cannot be reached: {error}", path.display())))?;
                let mut config = config.clone();
                config.ssl_mode(SslMode::Disable);
                Self::log_in(context, &config, socket, "localhost", tls).await
            }
        }
    }

    async fn log_in<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
        context: &Context,
        config: &Config,
        socket: S,
        name: &str,
        mut tls: MakeRustlsConnect,
    ) -> Result<Self, Problem> {
        let tls = MakeTlsConnect::<S>::make_tls_connect(&mut tls, name);
        let tls = tls.map_err(|error| Problem(error.to_string()))?;
        let (client, running) = config.connect_raw(socket, tls).await?;
        let connection = Self {
            client,
            task: tokio::spawn(running),
            context: context.clone(),
        };
        let mode = connection
            .one("select current_setting('transaction_read_only')", &[])
            .await?;
        if mode.try_get::<_, &str>(0)? == "on" {
            return Err(Problem(format!("the database at {name} is read-only")));
        }
        Ok(connection)
    }

    /// Runs statements that have no parameters.
    pub(super) async fn run(&self, statements: &str) -> Result<(), Problem> {
        Ok(self.context.within(self.client.batch_execute(statements)).await??)
    }

    /// The rows of a statement, or the error that the database or the connection has for it.
    pub(super) async fn attempt(
        &self,
        statement: &str,
        parameters: &Parameters<'_>,
    ) -> Result<Result<Vec<Row>, Error>, Problem> {
        self.context
            .within(self.client.query_typed(statement, parameters))
            .await
    }

    /// The rows of a statement.
    pub(super) async fn all(&self, statement: &str, parameters: &Parameters<'_>) -> Result<Vec<Row>, Problem> {
        Ok(self.attempt(statement, parameters).await??)
    }

    /// The only row of a statement.
    pub(super) async fn one(&self, statement: &str, parameters: &Parameters<'_>) -> Result<Row, Problem> {
        let row = self.all(statement, parameters).await?.pop();
        row.ok_or_else(|| Problem("PostgreSQL has answered without a row".to_owned()))
    }

    /// Begins a transaction that the server ends by itself if the runner stalls, or has given up waiting for a lock.
    pub(super) async fn begin(&self) -> Result<(), Problem> {
        let limit = self.context.settings.timeout().as_millis().max(2);
        self.run(&format!(
            "begin isolation level read committed; set local statement_timeout = {limit}; set local lock_timeout = {}; \
             set local idle_in_transaction_session_timeout = '10s'; set constraints all immediate",
            limit * 2 / 3
        ))
        .await
    }

    /// Waits until the connection ends. Cancel safe.
    pub(super) async fn closed(&mut self) -> Problem {
        match (&mut self.task).await {
            Ok(Err(error)) => error.into(),
            _ => Problem("PostgreSQL has closed the connection".to_owned()),
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        Self(sentence(&error))
    }
}

/// An error without its details, which quote whole rows.
pub(super) fn sentence(error: &Error) -> String {
    match (error.as_db_error(), error.source()) {
        (Some(said), _) => format!("PostgreSQL says: {}", said.message()),
        (None, Some(cause)) => format!("PostgreSQL: {error}: {cause}"),
        (None, None) => format!("PostgreSQL: {error}"),
    }
}
