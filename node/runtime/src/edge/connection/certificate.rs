//! The certificate of a connection's client: what it says at that listener, and the login that it stands for.

use heronry_broker::{
    devices::{self, Remote},
    edge::{Verdict, Verified},
    identity::LoginGrant,
    link::admission::Admission,
};
use heronry_gateway::{RefusedLogin, relayed_chain};
use heronry_node_config::{
    Begins,
    client_identity::{Certified, Mode},
};
use heronry_xmpp::{
    jid::BareJid,
    sasl::{ChannelBindings, Condition, Presented},
};
use rustls_pki_types::CertificateDer;

use super::{Negotiation, Task};
use crate::edge::{Edge, certificates, mailbox::ToConnection, socket::Socket};

/// A certificate that TLS has verified.
pub(super) struct Certificate {
    certified: Certified,
    /// The listener takes no other login of an MQTT client.
    pub(super) is_identity: bool,
    /// It is to name an account and does not, so its client is not anonymous either.
    pub(super) is_unnamed: bool,
    /// The chain, if a gateway has relayed it. Otherwise the socket has it.
    pub(super) relayed: Vec<CertificateDer<'static>>,
}

impl Negotiation {
    /// Notes the certificate of a handshake, if there is one, and adds its names to the facts of the channel.
    pub(super) fn read_certificate(
        &mut self,
        edge: &Edge,
        socket: &Socket,
        begins: Begins,
        channel: ChannelBindings,
    ) -> ChannelBindings {
        let Some(der) = socket.client_chain().first() else {
            return channel;
        };
        let tls = edge.tls.current();
        let mode = tls.identities.mode_at(|| socket.local());
        let mqtt = edge
            .mqtt_at(begins)
            .map(|mqtt| mqtt.settings.names_at(|| socket.local()));
        let names = mqtt.unwrap_or_default();
        let domain = names.domain.as_deref().unwrap_or_else(|| first_domain(edge));
        let certified = tls.identities.certified(der, mode, (domain, names.has_local_names));
        let certified = certified.inspect_err(|unnamed| self.logins.lacks_name(unnamed.reason()));
        let certificate = self.certificate.insert(Box::new(Certificate {
            is_unnamed: certified.is_err(),
            certified: certified.unwrap_or_default(),
            is_identity: matches!(mode, Some(Mode::Identity(_))),
            relayed: Vec::new(),
        }));
        self.certified = mode.is_some_and(Mode::is_required);
        channel.with_client(certificate.certified.names.clone())
    }

    /// Notes the certificate that a gateway relays, and returns its account, if it is valid here and has exactly one.
    fn read_relayed(&mut self, edge: &Edge, presented: &Presented) -> Option<BareJid> {
        let tls = edge.tls.current();
        let relayed = relayed_chain(presented.expose()).filter(|chain| tls.accepts(chain))?;
        let mode = tls.identities.mode_at(|| presented.username.parse().ok());
        let names = (first_domain(edge), edge.gateways.get()?.has_local_names);
        let (certified, address) = (
            tls.identities.certified(relayed.first()?, mode, names),
            self.stranger.address(),
        );
        let certified = certified.inspect_err(|unnamed| RefusedLogin::of(address, "gateway", unnamed.reason()).log());
        let certified = certified.ok()?;
        let mut accounts = ChannelBindings::none()
            .with_client(certified.names.clone())
            .all_accounts();
        accounts.retain(|account| edge.config.responder.served(account.domain()).is_some());
        self.certified = true;
        self.certificate = Some(Box::new(Certificate {
            certified,
            is_identity: false,
            is_unnamed: false,
            relayed,
        }));
        accounts.pop().filter(|_| accounts.is_empty())
    }
}

impl Task {
    /// The client's certificates, its own first: those that a gateway has relayed, or those of the socket.
    pub(super) fn client_chain(&self) -> &[CertificateDer<'static>] {
        let negotiated = self.negotiation.as_ref().and_then(|it| it.certificate.as_deref());
        let known = negotiated.or_else(|| self.established.as_ref()?.relayed.as_deref());
        known
            .filter(|it| !it.relayed.is_empty())
            .map_or_else(|| self.socket.client_chain(), |it| &it.relayed[..])
    }

    pub(super) fn client_certificate(&self) -> Option<devices::Certificate> {
        certificates::of_der(self.client_chain().first()?)
    }

    /// Whether a command has revoked the client's certificate.
    pub(super) fn is_revoked(&self) -> bool {
        self.client_chain()
            .first()
            .is_some_and(|own| self.edge.tls.revoked.contains(own))
    }

    /// The other end, for the shard that is asked for a session.
    #[cold]
    pub(super) fn remote(&self) -> Option<Box<Remote>> {
        let admitted = self.negotiation.as_ref().map(|it| it.stranger.address());
        let address = admitted.or_else(|| self.client_address())?;
        Some(Box::new(Remote::new(address, self.client_certificate())))
    }

    /// Answers a login by certificate. Unless it is relayed, the exchange has chosen the account among its names.
    pub(super) fn verify_certificate(&mut self, presented: &Presented) {
        let Some(negotiation) = &mut self.negotiation else {
            return;
        };
        let account = match presented.is_certificate {
            true => negotiation.read_relayed(&self.edge, presented),
            false => presented.named.clone(),
        };
        let verdict = match (&negotiation.certificate, &account) {
            (Some(certificate), Some(account)) => verdict(&certificate.certified, account),
            _ => Err(Condition::NotAuthorized),
        };
        self.mailbox.send(ToConnection::Verified(verdict));
    }
}

fn first_domain(edge: &Edge) -> &str {
    edge.config
        .responder
        .domains
        .first()
        .map_or("", |domain| domain.domain())
}

/// The terms on which a certificate enters an account. The session has no end of its own: the edge looks at the
/// certificate again and again.
fn verdict(certified: &Certified, account: &BareJid) -> Verdict {
    let mut identity = certified.identity.clone();
    Ok(Box::new(Verified {
        admission: Admission {
            account: account.to_string(),
            name: std::mem::take(&mut identity.name),
            creates: certified.creates_account,
            enters_admins: certified.enters_admins,
            enters_passwords: true,
            given: None,
        },
        grant: LoginGrant {
            identity,
            expires_at: None,
        },
        lifetime: None,
    }))
}
