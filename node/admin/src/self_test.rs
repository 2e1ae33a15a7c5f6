//! The self-test: a temporary account logs in as a device does, and sends itself a message.

use std::{
    error::Error,
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use heronry_certificates::{Check, ServerVerifier};
use heronry_client::{Client, Event, Options, Password, Server, Tls, Trust, jid::BareJid, message};
use heronry_mqtt::Connect;
use heronry_node_config::Config;
use heronry_node_tls::crypto_provider;
use heronry_proto::admin::{UserAddRequest, UserDeleteRequest, user_add_request::Credentials};
use rustls::{ClientConfig, RootCertStore};
use tonic::Status;

use super::{mqtt_client::Connection, stanzas::random};

/// How long login and message may take together.
const TIMEOUT: Duration = Duration::from_secs(30);

type Outcome = Result<Times, Box<dyn Error + Send + Sync>>;

/// How a device connects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Protocol {
    /// XMPP with STARTTLS
    Xmpp,
    /// XMPP with direct TLS
    XmppTls,
    /// MQTT
    Mqtt,
    /// MQTT with TLS
    MqttTls,
}

/// The sentence for a configuration without [`listeners`].
pub const NO_LISTENER: &str = "the configuration names no TCP port of XMPP or MQTT to test";

/// The listeners of a configuration that a test can use, the preferred one first.
pub fn listeners(config: &Config) -> impl Iterator<Item = (Protocol, SocketAddr)> {
    let (edge, mqtt) = (&config.edge, &config.gateway.mqtt);
    let all = [
        (Protocol::Xmpp, &edge.c2s),
        (Protocol::XmppTls, &edge.c2s_tls),
        (Protocol::Mqtt, &mqtt.listen),
        (Protocol::MqttTls, &mqtt.listen_tls),
    ];
    all.into_iter()
        .filter_map(|(protocol, at)| Some((protocol, *at.iter().find(|it| it.port() != 0)?)))
}

/// The account of one test.
pub struct SelfTest {
    jid: String,
    password: String,
}

/// How long the steps of a test have taken.
pub struct Times {
    /// Of the login.
    pub login: Duration,
    /// Of a message, until it has arrived.
    pub message: Duration,
}

impl SelfTest {
    /// A test with a random account of this domain.
    pub fn new(domain: &str) -> Result<Self, Status> {
        Ok(Self {
            jid: format!("self-test-{:016x}@{domain}", random()?),
            password: format!("{:016x}{:016x}", random()?, random()?),
        })
    }

    /// The request that makes the account.
    pub fn adding(&self) -> UserAddRequest {
        UserAddRequest {
            identity: None,
            jid: self.jid.clone(),
            credentials: Some(Credentials::Password(self.password.clone())),
        }
    }

    /// The request that removes it.
    pub fn deleting(&self) -> UserDeleteRequest {
        UserDeleteRequest { jid: self.jid.clone() }
    }

    /// Logs in and sends the message. An error is a sentence.
    pub async fn run(&self, protocol: Protocol, server: SocketAddr) -> Result<Times, String> {
        // The password is of use once, so the certificate may be one that only the fleet trusts.
        let (jid, password, trust) = (self.jid.clone(), self.password.clone(), Trust::dangerous_accept_any());
        let talk = async {
            match protocol {
                Protocol::Xmpp => talk_xmpp(&jid, &password, server, Tls::StartTls(trust)).await,
                Protocol::XmppTls => talk_xmpp(&jid, &password, server, Tls::Direct(trust)).await,
                Protocol::Mqtt | Protocol::MqttTls => {
                    tokio::task::spawn_blocking(move || talk_mqtt(&jid, &password, server, protocol)).await?
                }
            }
        };
        let outcome = tokio::time::timeout(TIMEOUT, talk).await;
        let outcome = outcome.unwrap_or_else(|_| Err("no answer in time".into()));
        outcome.map_err(|error| format!("a device cannot use {server}: {error}"))
    }
}

fn talk_mqtt(jid: &str, password: &str, server: SocketAddr, protocol: Protocol) -> Outcome {
    let verifier = Arc::new(ServerVerifier::new(Check::Nothing, &[], RootCertStore::empty()));
    let tls = ClientConfig::builder_with_provider(crypto_provider()).with_safe_default_protocol_versions()?;
    let tls = tls
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    let open = |name: &str| {
        let connect = Connect {
            username: Some(name.into()),
            password: Some(password.to_owned().into()),
            ..Connect::default()
        };
        Connection::open(
            &server.to_string(),
            (protocol == Protocol::MqttTls).then(|| tls.clone()),
            connect,
        )
    };
    let began = Instant::now();
    let mut connection = match (open(jid), jid.split_once('@')) {
        // With `gateway.mqtt.local_names` a user name has no domain.
        (Err(error), Some((name, _))) if error.kind() == std::io::ErrorKind::PermissionDenied => open(name)?,
        (opened, _) => opened?,
    };
    let (login, began) = (began.elapsed(), Instant::now());
    // A 1:1 message needs no rule for a topic, and leaves none behind.
    connection.echo("$xmpp/from/#", &format!("$xmpp/to/{jid}"))?;
    let message = began.elapsed();
    connection.close();
    Ok(Times { login, message })
}

async fn talk_xmpp(jid: &str, password: &str, server: SocketAddr, tls: Tls) -> Outcome {
    let options = Options::new(BareJid::parse(jid)?, Password::new(password)?)
        .server(Server::Address(server))
        .tls(tls);
    let began = Instant::now();
    let (client, mut events) = Client::connect(options).await?;
    let login = began.elapsed();
    let began = Instant::now();
    client.send(message(client.jid(), "self-test").with_id(jid)).await?;
    let echo = loop {
        match events.next().await.ok_or("the connection has ended")? {
            Event::Message(echo) if echo.id.as_deref() == Some(jid) => break echo,
            Event::Disconnected(reason) => return Err(reason.into()),
            _ => {}
        }
    };
    if let Some(error) = echo.stanza_error() {
        return Err(format!("a message is refused: {error}").into());
    }
    let message = began.elapsed();
    client.close().await;
    Ok(Times { login, message })
}
