//! The command line's end of the admin port: its connection, and calls of the released gRPC methods.

mod operations;

use std::{
    error::Error,
    io,
    pin::{Pin, pin},
    sync::Arc,
    time::Duration,
};

use heronry_node_admin::{Token, backup::file::CHUNK_BYTES_MAX};
use heronry_node_config::Config;
use heronry_node_tls::AdminPortTrust;
use heronry_proto::admin::admin_client::AdminClient;
use tokio::runtime::Runtime;
use tonic::{
    Code, Request, Response, Status,
    metadata::{Ascii, MetadataValue},
    service::{Interceptor, interceptor::InterceptedService},
    transport::{Channel, ClientTlsConfig, Endpoint},
};

pub(super) use self::operations::{each, list, operate, operate_by_id, operate_for_long};
use super::{Failure, failure};

/// How long the broker may take to answer one request.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a connection may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The largest message of an answer, bytes: a chunk of a backup has at least one row, however large.
const REPLY_BYTES_MAX: usize = CHUNK_BYTES_MAX;

pub(super) type Client = AdminClient<InterceptedService<Channel, ShowToken>>;

/// A connection to the admin port, for gRPC and for the API.
pub(super) struct Connection<'c> {
    config: &'c Config,
    channel: Channel,
    token: ShowToken,
    runtime: Runtime,
}

/// Shows the token with every request.
#[derive(Clone)]
pub(super) struct ShowToken(MetadataValue<Ascii>);

impl Interceptor for ShowToken {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        request.metadata_mut().insert("authorization", self.0.clone());
        Ok(request)
    }
}

/// The reason why work that needs both the broker and this machine has ended early.
pub(super) enum Interruption {
    /// The broker has refused, or is gone.
    Broker(Status),
    /// A file cannot be used.
    Local(Failure),
}

impl From<Status> for Interruption {
    fn from(status: Status) -> Self {
        Self::Broker(status)
    }
}

impl From<Failure> for Interruption {
    fn from(failure: Failure) -> Self {
        Self::Local(failure)
    }
}

/// The reply to one request, as by [`ask`]: `call(config, Client::user_add, request)`.
pub(super) fn call<R, T>(
    config: &Config,
    method: impl AsyncFnOnce(&mut Client, R) -> Result<Response<T>, Status>,
    request: R,
) -> Result<T, Failure> {
    ask(config, async |admin| method(admin, request).await).map(Response::into_inner)
}

/// Asks the broker that the configuration describes. Failures say what to do.
pub(super) fn ask<T>(
    config: &Config,
    question: impl AsyncFnOnce(&mut Client) -> Result<T, Status>,
) -> Result<T, Failure> {
    ask_within(config, Some(ANSWER_TIMEOUT), question)
}

/// As [`ask`], when the answer may take as long as it takes.
pub(super) fn ask_for_long<T>(
    config: &Config,
    question: impl AsyncFnOnce(&mut Client) -> Result<T, Status>,
) -> Result<T, Failure> {
    ask_within(config, None, question)
}

/// The result of a question that has `timeout` for each answer, and may fail on this machine too.
pub(super) fn ask_within<T, E: Into<Interruption>>(
    config: &Config,
    timeout: Option<Duration>,
    question: impl AsyncFnOnce(&mut Client) -> Result<T, E>,
) -> Result<T, Failure> {
    let connection = Connection::open(config, timeout)?;
    let (mut client, mut answer) = (grpc(connection.channel.clone(), connection.token.clone()), None);
    connection.finish(pin!(async {
        answer = Some(question(&mut client).await.map_err(E::into)?);
        Ok(())
    }))?;
    Ok(answer.expect("work that has finished has left its answer"))
}

impl<'c> Connection<'c> {
    /// Connects to the broker that the configuration describes, which has `timeout` for each answer.
    pub(super) fn open(config: &'c Config, timeout: Option<Duration>) -> Result<Self, Failure> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(|error| Failure::new(1, format!("no runtime: {error}")))?;
        let endpoint = endpoint(config, &config.admin_address().to_string(), timeout)?;
        let channel = runtime.block_on(endpoint.connect());
        Ok(Self {
            config,
            channel: channel.map_err(|error| not_connected(config, &error))?,
            // The token is read only now: without a broker it is not missed.
            token: token(config)?,
            runtime,
        })
    }

    /// Runs work to its end. The runtime is compiled for each type of future, so it gets only this one.
    fn finish(&self, work: Pin<&mut (dyn Future<Output = Result<(), Interruption>> + '_)>) -> Result<(), Failure> {
        self.runtime.block_on(work).map_err(|error| match error {
            Interruption::Broker(status) => failed(self.config, &status),
            Interruption::Local(failure) => failure,
        })
    }
}

/// A client of the admin port at `HOST:PORT`, which connects when it is used, and again after a failure.
pub(super) fn lasting(config: &Config, address: &str) -> Result<Client, Failure> {
    if address
        .rsplit_once(':')
        .is_none_or(|(host, port)| host.contains('/') || port.parse::<u16>().is_err())
    {
        return Err(Failure::usage(format!("`{address}` is no address: write HOST:PORT")));
    }
    Ok(grpc(endpoint(config, address, None)?.connect_lazy(), token(config)?))
}

fn endpoint(config: &Config, address: &str, timeout: Option<Duration>) -> Result<Endpoint, Failure> {
    let endpoint = Endpoint::from_shared(format!("{}://{address}", config.admin.scheme()))
        .map_err(|error| Failure::usage(format!("{address} cannot be an address: {error}")))?
        .connect_timeout(CONNECT_TIMEOUT)
        // A broker that is gone is noticed, however long its answer may take.
        .http2_keep_alive_interval(CONNECT_TIMEOUT)
        .keep_alive_timeout(CONNECT_TIMEOUT);
    let endpoint = match timeout {
        Some(timeout) => endpoint.timeout(timeout),
        None => endpoint,
    };
    if config.admin.tls {
        with_tls(endpoint, config)
    } else {
        Ok(endpoint)
    }
}

fn token(config: &Config) -> Result<ShowToken, Failure> {
    let token = Token::of_client(config.data()).map_err(|error| {
        let file = config.data().join(heronry_node_admin::token::FILE);
        let sentence = format!(
            "the token {} cannot be read ({error}): name the broker's data directory with --data DIR, or set HERONRY_ADMIN_TOKEN",
            file.display()
        );
        Failure::new(failure::TOKEN, sentence)
    })?;
    let shown = token
        .authorization()
        .parse()
        .map_err(|_| Failure::new(failure::TOKEN, "the token is not printable ASCII"))?;
    Ok(ShowToken(shown))
}

fn grpc(channel: Channel, token: ShowToken) -> Client {
    AdminClient::with_interceptor(channel, token).max_decoding_message_size(REPLY_BYTES_MAX)
}

fn with_tls(endpoint: Endpoint, config: &Config) -> Result<Endpoint, Failure> {
    let trust = AdminPortTrust::new(config)?;
    let settings = ClientTlsConfig::new().domain_name(trust.server_name());
    let endpoint = endpoint.tls_config_with_verifier(settings.timeout(CONNECT_TIMEOUT), Arc::new(trust));
    endpoint.map_err(|error| Failure::usage(format!("TLS cannot be set up: {error}")))
}

fn not_connected(config: &Config, error: &(dyn Error + 'static)) -> Failure {
    let causes = std::iter::successors(Some(error), |&error| error.source());
    let mut causes = causes.filter_map(|cause| cause.downcast_ref::<io::Error>());
    let Some(cause) = causes.find(|cause| cause.kind() == io::ErrorKind::InvalidData) else {
        return unreachable_at(config);
    };
    let sentence = format!(
        "TLS with the broker at {} fails ({cause}): it needs admin.tls too; name its certificate or authority with \
         --set admin.ca=FILE, and a name in that certificate with --set admin.hosts=NAME",
        config.admin_address()
    );
    Failure::new(failure::CERTIFICATE, sentence)
}

fn unreachable_at(config: &Config) -> Failure {
    let address = config.admin_address();
    Failure::new(
        failure::UNREACHABLE,
        format!(
            "no broker answers at {address}: start one with `heronry run`, or name its address with --set admin.listen=IP:PORT"
        ),
    )
}

fn failed(config: &Config, status: &Status) -> Failure {
    let address = config.admin_address();
    match status.code() {
        Code::Unauthenticated => Failure::new(
            failure::TOKEN,
            format!(
                "the broker at {address} does not accept the token: name its data directory with --data DIR, or set HERONRY_ADMIN_TOKEN"
            ),
        ),
        Code::PermissionDenied | Code::ResourceExhausted => Failure::new(failure::TOKEN, status.message()),
        Code::AlreadyExists | Code::NotFound | Code::InvalidArgument | Code::FailedPrecondition => {
            Failure::refused(status.message())
        }
        Code::DeadlineExceeded | Code::Cancelled => Failure::new(
            failure::UNREACHABLE,
            format!("the broker at {address} does not answer in time: try again"),
        ),
        // The connection broke, or the broker says that it cannot do it now.
        Code::Unavailable => Failure::new(failure::UNREACHABLE, status.message()),
        // Only a status that was made here, and not by the broker, has a source.
        _ if status.source().is_some() => Failure::new(
            1,
            format!(
                "the connection to the broker at {address} broke ({}): the command may be partly done, so check and repeat it",
                status.message()
            ),
        ),
        _ => Failure::new(1, status.message()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broken_connection_is_told_from_a_failure_of_the_broker() {
        let sentence = |status| failed(&Config::default(), &status).sentence;
        let broken = sentence(Status::from_error(io::Error::other("reset").into()));
        assert!(
            broken.contains("broke (reset): the command may be partly done"),
            "{broken}"
        );
        assert_eq!(sentence(Status::internal("a disk has failed")), "a disk has failed");
    }
}
