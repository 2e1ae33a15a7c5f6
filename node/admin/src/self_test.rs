//! The self-test: a temporary account logs in as a device does, and sends itself a message.

use std::{
    error::Error,
    net::SocketAddr,
    time::{Duration, Instant},
};

use heronry_client::{Client, Event, Options, Password, Server, Tls, Trust, jid::BareJid, message};
use heronry_proto::admin::{UserAddRequest, UserDeleteRequest, user_add_request::Credentials};
use tonic::Status;

use super::stanzas::random;

/// How long login and message may take together.
const TIMEOUT: Duration = Duration::from_secs(30);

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

    /// Logs in with STARTTLS and sends the message. An error is a sentence.
    pub async fn run(&self, server: SocketAddr) -> Result<Times, String> {
        let outcome = tokio::time::timeout(TIMEOUT, talk(&self.jid, &self.password, server)).await;
        let outcome = outcome.unwrap_or_else(|_| Err("no answer in time".into()));
        outcome.map_err(|error| format!("a device cannot use {server}: {error}"))
    }
}

async fn talk(jid: &str, password: &str, server: SocketAddr) -> Result<Times, Box<dyn Error + Send + Sync>> {
    // The password is of use once, and SCRAM shows that the server knows it: the certificate may be one that only the
    // fleet trusts.
    let options = Options::new(BareJid::parse(jid)?, Password::new(password)?)
        .server(Server::Address(server))
        .tls(Tls::StartTls(Trust::dangerous_accept_any()));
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
