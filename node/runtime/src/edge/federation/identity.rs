//! Identity of another server: the one place where a certificate is taken as proof of a domain (RFC 7712).

use futures::future::join_all;
use heronry_broker::federation::{Failure, Proof, Step, Trust, stream::Identity};
use heronry_node_tls::ascii;
use heronry_xmpp::jid::BareJid;
use rustls_pki_types::CertificateDer;
use tokio::time::timeout;

use super::Federation;
use super::certificate::{Chain, Tlsa};
use super::dns::{Endpoint, Target};

impl Federation {
    /// Checks whether the certificates give the trust that the domain needs. `dialed` is the endpoint of an outgoing
    /// connection.
    ///
    /// # Errors
    /// Why they do not; permanent when TLSA records of the endpoint forbid the connection.
    pub(super) async fn identify(
        &self,
        certificates: &[CertificateDer<'_>],
        domain: &BareJid,
        dialed: Option<&Endpoint>,
    ) -> Result<Identity, Failure> {
        let required = self.policy.borrow().required(domain)?;
        let chain = Chain::new(certificates, domain);
        let valid_for = chain.as_ref().and_then(Chain::valid_for);
        let proof = match (dialed.filter(|endpoint| !endpoint.tlsa.is_empty()), &chain) {
            (Some(endpoint), Some(chain)) if self.matches_tlsa(chain, &endpoint.target, &endpoint.tlsa) => Proof::Dane,
            (Some(_), _) => {
                return Err(Failure::permanent(
                    Step::Certificate,
                    "no TLSA record matches the certificate",
                ));
            }
            (None, None) => return Err(Failure::temporary(Step::Certificate, "the server shows no certificate")),
            (None, Some(chain)) => {
                let proof = self.find_proof(chain, &ascii(domain.as_str()), required, dialed).await;
                proof.map_err(|reason| Failure::temporary(Step::Certificate, reason))?
            }
        };
        // Only DANE-EE accepts a certificate that is out of date (RFC 7673 §4.2).
        let valid_for = valid_for.or_else(|| (proof != Proof::Dane).then(Default::default));
        let expires = valid_for.map(|time| self.edge.clock.elapsed() + time);
        Ok(Identity { proof, expires })
    }

    /// The cheapest proof that is enough.
    async fn find_proof(
        &self,
        chain: &Chain<'_>,
        domain: &str,
        required: Trust,
        dialed: Option<&Endpoint>,
    ) -> Result<Proof, String> {
        let delegate = dialed.map(|endpoint| &endpoint.target).filter(|target| target.secure);
        let reason = match chain.verify(&self.roots.roots, delegate.map(|target| target.host.as_str())) {
            _ if required == Trust::Dane => "DANE is required, and no signed TLSA record matches".to_owned(),
            Ok(()) => return Ok(Proof::Certificate),
            Err(reason) => reason,
        };
        if dialed.is_none() && self.resolver.validates() && self.matches_any_server(chain, domain).await {
            return Ok(Proof::Dane);
        }
        if required != Trust::Certificate || chain.valid_for().is_none() {
            return Err(reason);
        }
        match timeout(self.limits.connect_timeout, self.check_posh(chain.der, domain)).await {
            Ok(Ok(())) => Ok(Proof::Posh),
            Ok(Err(posh)) => Err(format!("{reason}; POSH: {posh}")),
            Err(_) => Err(format!("{reason}; POSH: the web site does not answer in time")),
        }
    }

    /// Whether an initiating server has a certificate that TLSA records name for one of the domain's servers.
    async fn matches_any_server(&self, chain: &Chain<'_>, domain: &str) -> bool {
        let mut targets = self.resolver.targets(domain).await.unwrap_or_default();
        targets.retain(|target| target.secure);
        let records = join_all(targets.iter().map(|target| self.resolver.tlsa(target))).await;
        let mut servers = targets.iter().zip(records);
        servers.any(|(target, records)| self.matches_tlsa(chain, target, &records.unwrap_or_default()))
    }

    fn matches_tlsa(&self, chain: &Chain<'_>, target: &Target, records: &[Tlsa]) -> bool {
        records
            .iter()
            .any(|record| chain.satisfies(record, &target.host, &self.roots.roots))
    }
}
