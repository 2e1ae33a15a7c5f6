//! Outside logins of one connection: what the node adds to the edge's question, and the login that a gateway relays.

use std::net::{IpAddr, Ipv6Addr};

use heronry_broker::edge::{Judged, Verify};
use heronry_node_login::{Attempt, report};
use heronry_xmpp::sasl::Relayed;

use super::Task;

impl Task {
    /// With the login of a gateway's client, which speaks `protocol`.
    pub(in crate::edge) fn with_relayed(mut self, relayed: Option<Box<(Relayed, &'static str)>>) -> Self {
        if let (Some(relayed), Some(negotiation)) = (relayed, &mut self.negotiation) {
            let (login, protocol) = *relayed;
            self.connection.relay(login);
            negotiation.relayed_protocol = Some(protocol);
        }
        self
    }

    pub(super) fn verify(&self, login: Verify) {
        let (address, protocol) = self.client();
        let attempt = Attempt {
            login,
            address,
            protocol,
        };
        self.edge.verify(attempt, &self.mailbox);
    }

    pub(super) fn report(&self, judged: &Judged) {
        let (address, protocol) = self.client();
        report::judged(judged, address, protocol);
    }

    /// The client's address and protocol.
    fn client(&self) -> (IpAddr, &'static str) {
        let negotiation = self.negotiation.as_ref();
        let admitted = negotiation.map(|negotiation| negotiation.stranger.address());
        let address = admitted.or_else(|| self.client_address());
        let relayed = negotiation.and_then(|negotiation| negotiation.relayed_protocol);
        (
            address.unwrap_or(IpAddr::V6(Ipv6Addr::UNSPECIFIED)),
            relayed.unwrap_or_else(|| self.begins.protocol()),
        )
    }
}
