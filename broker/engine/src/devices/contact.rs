//! Contact with a device as rows keep it: when, from where, and with which certificate. None of it stays in memory.

use std::net::IpAddr;

use bytes::Bytes;
use prost::Message;

use crate::engine::session::SessionRow;
use crate::identity::{Identity, LoginGrant};
use crate::link::mqtt::SECOND;
use crate::tables::mqtt;

/// The other end of a connection. Edges send it with every login; it is not stored below feature level 23.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Remote {
    /// The 4 or 16 bytes of the client's IP address, also behind a load balancer or a gateway.
    #[prost(bytes = "bytes", tag = "1")]
    address: Bytes,
    /// The certificate that it has shown.
    #[prost(message, optional, tag = "2")]
    pub certificate: Option<Certificate>,
}

/// The certificate of a client.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Certificate {
    /// The first 16 bytes of the SHA-256 of its signed part.
    #[prost(bytes = "bytes", tag = "1")]
    pub id: Bytes,
    /// Its serial number; empty if only the id is known.
    #[prost(bytes = "bytes", tag = "2")]
    pub serial: Bytes,
    /// Its end, in microseconds since the Unix epoch; 0 likewise.
    #[prost(uint64, tag = "3")]
    pub expires: u64,
}

/// The last connection of a session.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Contact {
    /// Whether it lasts.
    #[prost(bool, tag = "1")]
    pub is_online: bool,
    /// When it began or, if it is over, ended, in the shard's microseconds; 0 if that is not known.
    #[prost(uint64, tag = "2")]
    pub since: u64,
    /// Its other end.
    #[prost(message, optional, boxed, tag = "3")]
    pub remote: Option<Box<Remote>>,
    /// The roles and attributes that its login has given.
    #[prost(message, optional, tag = "4")]
    pub given: Option<Identity>,
}

/// What a device speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum Protocol {
    /// It has not logged in since the cluster is at feature level 23.
    Unknown = 0,
    /// MQTT.
    Mqtt = 1,
    /// XMPP.
    Xmpp = 2,
    /// Another one, through a gateway.
    Gateway = 3,
}

impl Remote {
    /// That of a client at this address.
    pub fn new(address: IpAddr, certificate: Option<Certificate>) -> Self {
        let address = match address.to_canonical() {
            IpAddr::V4(address) => Bytes::copy_from_slice(&address.octets()),
            IpAddr::V6(address) => Bytes::copy_from_slice(&address.octets()),
        };
        Self { address, certificate }
    }

    /// The client's address.
    pub fn address(&self) -> Option<IpAddr> {
        let short = <[u8; 4]>::try_from(&self.address[..]).map(IpAddr::from);
        short
            .or_else(|_| <[u8; 16]>::try_from(&self.address[..]).map(IpAddr::from))
            .ok()
    }
}

impl Contact {
    /// That of a connection which begins at this time.
    pub(crate) fn new(since: u64, remote: Option<&Remote>, grant: Option<&LoginGrant>) -> Self {
        Self {
            is_online: true,
            since,
            remote: remote.cloned().map(Box::new),
            given: grant.map(given),
        }
    }

    /// That of an MQTT session.
    pub fn of_mqtt(row: &mqtt::SessionRow) -> Self {
        Self {
            is_online: row.left_at == 0,
            since: row.last_contact(),
            remote: row.remote.clone(),
            given: row.grant.as_deref().map(given),
        }
    }

    /// That of an XMPP session. Its other end is in the row of the account's last login.
    pub fn of_xmpp(row: &SessionRow) -> Self {
        let resumable_for = row.managed.as_ref().map_or(0, |managed| u64::from(managed.max));
        Self {
            is_online: row.detached_until == 0,
            since: match row.detached_until {
                0 => u64::from(row.bound_at) * SECOND,
                until => until.saturating_sub(resumable_for * SECOND),
            },
            remote: None,
            given: row.grant.as_deref().map(given),
        }
    }
}

impl Protocol {
    /// That of the XMPP session with this resource.
    pub fn of_resource(resource: &str) -> Self {
        if resource.starts_with("gateway-") {
            Self::Gateway
        } else {
            Self::Xmpp
        }
    }

    /// As operators read and write it.
    pub const fn name(self) -> Option<&'static str> {
        match self {
            Self::Unknown => None,
            Self::Mqtt => Some("mqtt"),
            Self::Xmpp => Some("xmpp"),
            Self::Gateway => Some("gateway"),
        }
    }
}

/// Without the claims of a token, which no condition reads.
fn given(grant: &LoginGrant) -> Identity {
    Identity {
        roles: grant.identity.roles.clone(),
        attributes: grant.identity.attributes.clone(),
        ..Identity::default()
    }
}
