//! `[tls]`: certificates and protocol versions.

use std::{path::PathBuf, time::Duration};

use heronry_gateway::units;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `[tls]`: encryption of client connections.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Tls {
    /// Whether clients must use TLS before they authenticate.
    pub required: bool,
    /// File with the server's certificate and those between it and the authority (PEM or DER). Without it the broker signs one itself
    /// and keeps it in the data directory, which is good for trying out and nothing else.
    #[schemars(with = "Option<units::Path>")]
    pub certificate: Option<PathBuf>,
    /// File with the private key of `certificate` (PEM or DER, not encrypted); it may be the same file.
    #[schemars(with = "Option<units::Path>")]
    pub key: Option<PathBuf>,
    /// File with authorities (PEM), such as certbot's `chain.pem`. Clients are also shown those of them that are between a
    /// certificate of the server and its root.
    #[schemars(with = "Option<units::Path>")]
    pub intermediates: Option<PathBuf>,
    /// Files with further certificates, for `domains` that `certificate` is not for. Each holds a chain and its private key (PEM). A
    /// client sees the first one for the domain that it wants, and `certificate` when there is none. At the listeners
    /// of MQTT, HTTPS and the gateways, a client that cannot verify that one's kind of key sees the first that it can,
    /// such as one with RSA.
    #[schemars(with = "Vec<units::Path>")]
    pub further_certificates: Vec<PathBuf>,
    /// The oldest version of TLS that is spoken: `1.2` or `1.3`. Of 1.2 only what RFC 9325 recommends: forward secrecy,
    /// authenticated encryption.
    pub min_version: TlsVersion,
    /// Whether clients of TLS 1.2 need the extended master secret (RFC 7627) at the listeners of MQTT, HTTPS and the
    /// gateways, as they do for XMPP. BearSSL, the library of the ESP8266, lacks it. A client without it resumes no
    /// session.
    pub extended_master_secret_required: bool,
    /// Most plaintext in a record to any client, from `512` to `16 KiB`: for devices with a small buffer that cannot
    /// ask for less. One that asks (RFC 6066 §4, RFC 8449) gets the lower of both.
    #[serde(with = "units::Bytes")]
    pub record_bytes_max: usize,
    /// File with certificates (PEM) of authorities that vouch for clients. With it clients are asked for a certificate, and who shows one
    /// logs in without a password (SASL EXTERNAL), as the account that `client_identity` finds in it. A certificate of
    /// anybody else ends the connection.
    #[schemars(with = "Option<units::Path>")]
    pub client_ca: Option<PathBuf>,
    /// What in a client's certificate names its account. `address`: its `xmppAddr`, or, without any, `lamp@example.org`
    /// for the host name `lamp.example.org`. `common-name` or `subject` (as RFC 4514 writes it): that text is the user
    /// name. Or a template such as `${ou}-${cn}`; the manual's page on logins lists the fields.
    pub client_identity: String,
    /// What single listeners do about certificates, each as `ADDRESS=MODE`. `never`: none is asked for, as by default
    /// over HTTP and at the gateways. `optional`: one replaces the password, as by default for MQTT and XMPP.
    /// `required`: TLS needs one, and the client logs in as without. `identity`: TLS needs one, it names the account, and
    /// MQTT's user name and password are ignored. A value of `client_identity` is as `identity`, with that for the name.
    pub client_listeners: Vec<String>,
    /// Whether certificates of X.509 version 1 are accepted, which `openssl x509 -req` made before OpenSSL 3.2. An
    /// authority in `client_ca` must have signed them itself.
    pub client_v1: bool,
    /// Whether the account that a certificate names is made at its first login, without a password.
    pub client_create_accounts: bool,
    /// Whether a certificate may log in to an administrator's account when `client_identity` is not `address`.
    pub client_admins: bool,
    /// Roles of a session that a certificate has let in, as templates: `${ou}` gives one for each organizational unit.
    pub client_roles: Vec<String>,
    /// Attributes of such a session, each as `NAME=TEMPLATE`, such as `site=${l}`.
    pub client_attributes: Vec<String>,
    /// File with those authorities' lists of revoked certificates (PEM). With it a certificate whose authority has no list there is refused,
    /// too.
    #[schemars(with = "Option<units::Path>")]
    pub client_crl: Option<PathBuf>,
    /// What becomes of clients with a certificate when their authority's list in `client_crl` has run out: `accept` lets those log in who are not
    /// in it, and those who were revoked since; `refuse` ends their connections and takes no new ones until there is another list. Both are logged.
    pub client_crl_expired: ExpiredList,
    /// How often the files above are looked at. When they have changed, new connections see the new certificate and
    /// nobody is disconnected; what cannot be used is logged, and the former certificate stays. SIGHUP has them looked at at
    /// once.
    #[serde(with = "units::Time")]
    pub check_interval: Duration,
}

impl Default for Tls {
    fn default() -> Self {
        Self {
            required: true,
            certificate: None,
            key: None,
            intermediates: None,
            further_certificates: Vec::new(),
            min_version: TlsVersion::Tls12,
            extended_master_secret_required: false,
            record_bytes_max: heronry_gateway::tls::PLAINTEXT_BYTES_MAX,
            client_ca: None,
            client_identity: "address".to_owned(),
            client_listeners: Vec::new(),
            client_v1: false,
            client_create_accounts: false,
            client_admins: false,
            client_roles: Vec::new(),
            client_attributes: Vec::new(),
            client_crl: None,
            client_crl_expired: ExpiredList::Accept,
            check_interval: Duration::from_secs(60),
        }
    }
}

/// What a list of revoked certificates is worth that has run out (RFC 5280 §5.1.2.5).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
#[serde(rename_all = "lowercase")]
pub enum ExpiredList {
    /// It says who was revoked until then.
    Accept,
    /// Nothing: nobody is known not to be revoked.
    Refuse,
}

/// A version of TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub enum TlsVersion {
    /// RFC 5246.
    #[serde(rename = "1.2")]
    Tls12,
    /// RFC 8446.
    #[serde(rename = "1.3")]
    Tls13,
}
