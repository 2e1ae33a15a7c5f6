//! Registration: a device makes its own account (XEP-0077), with a manufacturer's key (XEP-0348) or an invitation
//! (XEP-0445).

use std::{fmt, io, time::UNIX_EPOCH};

use heronry_xmpp::{
    sasl::Condition,
    stanza::{ErrorType, StanzaError},
    stream::{Features, Initiator, InitiatorConfig, InitiatorError},
    xep::{
        invitations,
        registration::{self, NS},
        signed_forms,
    },
    xml::{CLIENT, Element, Limits},
};
use tokio::time::timeout;

use crate::{
    Client, ConnectError, Events, Options,
    connecting::{Candidate, Encryption, Plan},
    connection::{Transport, random},
    opening::Opening,
};

/// What entitles a device to an account.
#[derive(Clone)]
#[non_exhaustive]
pub enum Registration {
    /// Nothing: the server is open to all.
    Open,
    /// The token of an invitation: what follows `preauth=` in its URI.
    Invitation(String),
    /// A registration key.
    Signed {
        /// Its id.
        key: String,
        /// Its secret, which is never sent.
        secret: String,
    },
}

/// Why no account was made.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RegisterError {
    /// No connection, or it ended early. The account may have been made nevertheless.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// The server does not offer this kind of registration.
    #[error("the server does not offer this kind of registration")]
    NotOffered,
    /// `conflict`: the name is taken; `bad-request`: the key is not accepted; `item-not-found`: the invitation is not;
    /// `not-allowed`: the quota is used up; `not-acceptable`: the key is for other names.
    #[error("the server refuses the registration: {0}")]
    Refused(Box<StanzaError>),
}

impl RegisterError {
    /// Whether another attempt may succeed without any change.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Connect(error) => error.is_transient(),
            Self::Refused(error) => error.type_ == ErrorType::Wait,
            Self::NotOffered => false,
        }
    }
}

impl Client {
    /// Makes the account of the options, with their password, at the first server that can be reached.
    ///
    /// # Errors
    /// See [`RegisterError`].
    pub async fn register(options: &Options, registration: &Registration) -> Result<(), RegisterError> {
        let mut stream = Stream::to_first_server(options).await?;
        let registered = timeout(options.request_timeout, stream.register(options, registration)).await;
        let _ = stream.opening.say(b"</stream:stream>").await;
        registered.map_err(|_| ConnectError::Timeout)?
    }

    /// As [`connect`](Self::connect); registers first when the server does not know the account. A device can call it
    /// at every start.
    ///
    /// # Errors
    /// See [`RegisterError`]. A wrong password for an existing account is `conflict`.
    pub async fn connect_or_register(
        options: Options,
        registration: &Registration,
    ) -> Result<(Self, Events), RegisterError> {
        match Self::connect(options.clone()).await {
            Err(ConnectError::NotAuthenticated(failure)) if failure.condition == Condition::NotAuthorized => {
                Self::register(&options, registration).await?;
                Ok(Self::connect(options).await?)
            }
            connected => Ok(connected?),
        }
    }
}

/// A stream that has not authenticated.
struct Stream {
    opening: Opening<Transport>,
    features: Features,
}

impl Stream {
    async fn to_first_server(options: &Options) -> Result<Self, ConnectError> {
        let mut plan = Plan::new(options, None);
        let mut failure = ConnectError::Unreachable(io::ErrorKind::NotFound.into());
        while let Some(candidate) = timeout(options.connect_timeout, plan.next())
            .await
            .map_err(|_| ConnectError::Timeout)?
        {
            match timeout(options.connect_timeout, async {
                Self::secured(options, candidate?).await
            })
            .await
            {
                Ok(Ok(stream)) => return Ok(stream),
                Ok(Err(error)) => failure = error,
                Err(_) => failure = ConnectError::Timeout,
            }
        }
        Err(failure)
    }

    /// A stream that is encrypted as the options demand.
    async fn secured(options: &Options, server: Candidate) -> Result<Self, ConnectError> {
        let mut transport = Transport::connect(server.address, options.source, options.connect_timeout / 3).await?;
        if server.encryption == Encryption::StartTls {
            let mut plain = Self::open(transport, options).await?;
            plain.features.starttls.ok_or(InitiatorError::TlsNotOffered)?;
            if plain
                .opening
                .exchange(b"<starttls xmlns='urn:ietf:params:xml:ns:xmpp-tls'/>")
                .await?
                .name()
                != "proceed"
            {
                return Err(InitiatorError::TlsRefused.into());
            }
            transport = plain.opening.transport;
        }
        if let Some(trust) = options.tls.trust() {
            transport = transport
                .encrypt(trust, options.account.domain(), server.encryption == Encryption::Direct)
                .await?;
        }
        Self::open(transport, options).await
    }

    async fn open(transport: Transport, options: &Options) -> Result<Self, ConnectError> {
        let mut opening = Opening::new(transport, Limits::after_auth());
        let header = Initiator::new(
            InitiatorConfig::new(options.account.clone(), options.secret.clone()),
            None,
        )
        .start();
        let features =
            Features::parse(&opening.exchange(&header).await?).ok_or(ConnectError::Protocol("no stream features"))?;
        Ok(Self { opening, features })
    }

    async fn register(&mut self, options: &Options, registration: &Registration) -> Result<(), RegisterError> {
        let domain = options.account.domain();
        self.require(registration::NS_FEATURE)?;
        if let Registration::Invitation(token) = registration {
            self.require(invitations::NS_FEATURE)?;
            self.request("set", domain, invitations::preauth(token)).await?;
        }
        let query = Element::new("query", NS);
        let fields = [
            ("username", options.account.local().unwrap_or_default()),
            ("password", options.secret.password().expose()),
        ];
        let submitted = match registration {
            Registration::Signed { key, secret } => {
                let result = self.request("get", domain, query.clone()).await?;
                let form = result.child("query", NS).and_then(registration::form);
                let mut form = form
                    .filter(|form| form.form_type() == Some(signed_forms::NS))
                    .ok_or(RegisterError::NotOffered)?;
                fields.into_iter().for_each(|(var, value)| form.set(var, value));
                let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
                query.with_child(signed_forms::sign(form, domain, (key, secret), now, &mut random).to_element())
            }
            Registration::Open | Registration::Invitation(_) => {
                query.with_children(fields.map(|(name, value)| Element::new(name, NS).with_text(value)))
            }
        };
        self.request("set", domain, submitted).await.map(drop)
    }

    fn require(&self, feature: &str) -> Result<(), RegisterError> {
        let offered = self
            .features
            .element
            .as_ref()
            .and_then(|features| features.child("register", feature));
        offered.map(drop).ok_or(RegisterError::NotOffered)
    }

    async fn request(&mut self, type_: &str, to: &str, payload: Element) -> Result<Element, RegisterError> {
        let iq = Element::new("iq", CLIENT)
            .with_attr("type", type_)
            .with_attr("id", format!("{type_}-{}", payload.name()))
            .with_attr("to", to)
            .with_child(payload);
        let answer = self.opening.exchange(&iq.to_bytes()).await?;
        match (answer.attr("type"), answer.child("error", CLIENT)) {
            (Some("result"), _) => Ok(answer),
            (_, Some(error)) => Err(RegisterError::Refused(Box::new(StanzaError::from_element(error)))),
            _ => Err(ConnectError::Protocol("a request is not answered").into()),
        }
    }
}

impl fmt::Debug for Registration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Open => f.write_str("Open"),
            Self::Invitation(_) => f.write_str("Invitation"),
            Self::Signed { key, .. } => write!(f, "Signed({key})"),
        }
    }
}
