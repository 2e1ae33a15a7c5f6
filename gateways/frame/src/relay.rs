//! Relayed logins: tokens of an identity provider, passwords for the hook and certificates, which SCRAM cannot carry.
//!
//! The gateway seals such a login into the preamble of a connection, and then proves by SCRAM with channel binding that
//! it has the gateways' secret, as the edge does in turn. So the client's secret is safe without `gateway.broker_ca`.

use std::{io, net::IpAddr};

use heronry_client::{Client, ConnectError, Events, Mechanism, Options, jid::BareJid};
use heronry_xmpp::sasl::{Condition, Presented, is_jwt};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt as _};

use crate::{Error, Gateway, Origin, Protocol, Secret};

const PURPOSE: &str = "relayed login";

/// A login as a gateway's client has sent it.
#[derive(Clone, Serialize, Deserialize)]
pub struct RelayedLogin {
    protocol: String,
    user: String,
    /// The account that the user name means.
    named: Option<String>,
    secret: String,
    /// The secret is a client's chain of certificates, and the user the address of its listener.
    #[serde(default)]
    is_certificate: bool,
}

impl RelayedLogin {
    pub(crate) fn of_certificate(protocol: Protocol, listener: &str, chain: &str) -> Self {
        Self {
            protocol: Protocol::NAMES[protocol as usize].to_owned(),
            user: listener.to_owned(),
            named: None,
            secret: chain.to_owned(),
            is_certificate: true,
        }
    }

    /// Reads what follows the preamble of [`Origin::Relay`].
    ///
    /// # Errors
    /// The stream fails, or its sender does not have the secret.
    pub async fn read(stream: &mut (impl AsyncRead + Unpin), secret: &Secret) -> io::Result<Self> {
        let mut sealed = vec![0; stream.read_u16().await?.into()];
        stream.read_exact(&mut sealed).await?;
        let json = std::str::from_utf8(&sealed)
            .ok()
            .and_then(|it| secret.unseal(PURPOSE, it));
        Ok(serde_json::from_slice(&json.ok_or(io::ErrorKind::InvalidData)?)?)
    }

    /// One of [`Protocol::NAMES`].
    pub fn protocol(&self) -> &'static str {
        let known = Protocol::NAMES.iter().copied().find(|name| *name == self.protocol);
        known.unwrap_or("other")
    }

    /// The user name and the secret.
    pub fn presented(&self) -> Presented {
        let mut presented = Presented::new(&self.user, self.named(), self.secret.as_bytes());
        presented.is_certificate = self.is_certificate;
        presented
    }

    pub(crate) fn named(&self) -> Option<BareJid> {
        BareJid::parse(self.named.as_deref()?).ok()
    }

    /// The same for equal logins, and for no others.
    pub(crate) fn digest(&self, secret: &Secret) -> u128 {
        secret.number(PURPOSE, &[&self.json()])
    }

    fn json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("texts are JSON")
    }

    /// `None` if the login is too long for anybody to accept it.
    fn preamble(&self, address: IpAddr, secret: &Secret) -> Option<Vec<u8>> {
        let sealed = secret.seal(PURPOSE, self.json());
        let length = u16::try_from(sealed.len()).ok()?.to_be_bytes();
        Some([&secret.preamble(Origin::Relay(address))[..], &length, sealed.as_bytes()].concat())
    }
}

impl Gateway {
    /// The login to relay, if the broker may have it verified outside.
    pub(crate) fn relayed(&self, protocol: Protocol, user: &str, secret: &str) -> Option<RelayedLogin> {
        let outside = self.0.config.outside;
        (outside.passwords || outside.tokens && is_jwt(secret.as_bytes()))
            .then(|| self.login_to_relay(protocol, user, secret))
    }

    /// A user name and a secret as a login to relay.
    pub(crate) fn login_to_relay(&self, protocol: Protocol, user: &str, secret: &str) -> RelayedLogin {
        RelayedLogin {
            protocol: Protocol::NAMES[protocol as usize].to_owned(),
            user: user.to_owned(),
            named: self.account_of_login(user).ok().map(|account| account.to_string()),
            secret: secret.to_owned(),
            is_certificate: false,
        }
    }

    /// Opens a connection for a login. Without `account`, it is the edge that says whose login it is. `None`: the
    /// secret is the account's own password.
    pub(crate) async fn relay(
        &self,
        login: &RelayedLogin,
        account: Option<&BareJid>,
        address: IpAddr,
    ) -> Result<Option<(Client, Events)>, Error> {
        let expected = account.cloned().or_else(|| login.named());
        let expected = expected.unwrap_or_else(|| self.0.service_account.clone());
        let options = self.relay_options(login, expected, address).await?;
        let mut connected = Client::connect(options).await;
        if let Err(ConnectError::NotAuthenticated(failure)) = &connected
            && failure.condition == Condition::InvalidAuthzid
            && account.is_none()
        {
            let Some(account) = &failure.text else {
                return Ok(None);
            };
            let account = BareJid::parse(account).map_err(|_| Error::unauthorized())?;
            let options = self.relay_options(login, account, address).await?;
            connected = Client::connect(options).await;
        }
        connected.map(Some).map_err(|error| self.login_error(&error))
    }

    /// The options of a connection that relays a login, which is expected to be of this account.
    pub(crate) async fn relay_options(
        &self,
        login: &RelayedLogin,
        account: BareJid,
        address: IpAddr,
    ) -> Result<Options, Error> {
        let preamble = login.preamble(address, self.secret()).ok_or_else(Error::unauthorized)?;
        // One mechanism, so that a refused login is tried once.
        let own = self.own_client().await?;
        let hash = own.keys().ok_or_else(Error::disconnected)?.server_side().hash();
        let secret = heronry_client::Secret::new(self.secret().password());
        let options = self.options(account, secret, Origin::Relay(address));
        let options = options.resource(crate::gateway::resource(Some(login.protocol())));
        let options = options.mechanism(Mechanism::Scram { hash, plus: true });
        Ok(options.preamble(preamble))
    }
}
