//! The addresses of services: each has a subdomain of every served domain, such as `pubsub.example.org`.

use super::Config;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::xep::{streams, trust};

/// A service that has addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subdomain {
    /// Pubsub nodes.
    Pubsub,
    /// Multi-user chat.
    Rooms,
    /// The registry and the twins of things.
    Things,
    /// The trust provider.
    Trust,
    /// HTTP file upload.
    Upload,
    /// Streams. Their name is left to other servers while the domain has no stream.
    Streams,
}

impl Subdomain {
    /// What the domain of the things service begins with.
    pub const THINGS_PREFIX: &str = "things.";

    const UPLOAD_PREFIX: &str = "upload.";

    /// Whether an address is the service's. A served domain or a pubsub service that has the name may keep it.
    #[inline]
    pub(crate) fn has(self, config: &Config, to: &Jid) -> bool {
        self.has_at(config, to, to.domain())
    }

    /// The same for a caller that has the address's domain at hand.
    #[inline]
    fn has_at(self, config: &Config, to: &Jid, domain: &str) -> bool {
        let is_below = |prefix| domain.strip_prefix(prefix).is_some_and(|of| config.serves(of));
        match self {
            Self::Pubsub => to.local().is_none() && config.is_pubsub_service(domain),
            Self::Rooms => {
                config.domain_below(&config.muc.label, domain).is_some() && config.muc.label != config.pubsub_label
            }
            Self::Things => {
                config.things.enabled
                    && is_below(Self::THINGS_PREFIX)
                    && !config.serves(domain)
                    && !config.is_pubsub_service(domain)
            }
            Self::Trust => {
                config.trust.enabled
                    && config
                        .domain_below(trust::LABEL.trim_end_matches('.'), domain)
                        .is_some()
                    && !config.is_pubsub_service(domain)
            }
            Self::Upload => config.upload.is_some() && is_below(Self::UPLOAD_PREFIX),
            Self::Streams => domain.strip_prefix(streams::PREFIX).is_some_and(|of| {
                (config.stream_domains.contains(of) || (config.serves(of) && !config.federation))
                    && !config.serves(domain)
                    && config.component(domain).is_none()
            }),
        }
    }

    /// The service's domain for a served domain, if disco#items lists one.
    fn of(self, config: &Config, served: &str) -> Option<String> {
        let below = |is_on: bool, prefix: &str| is_on.then(|| format!("{prefix}{served}"));
        let is_free = |domain: &String| !config.is_pubsub_service(domain);
        match self {
            Self::Pubsub => config.pubsub_service_of(served),
            Self::Rooms => {
                let label = &config.muc.label;
                (!label.is_empty() && *label != config.pubsub_label).then(|| format!("{label}.{served}"))
            }
            Self::Things => below(config.things.enabled, Self::THINGS_PREFIX).filter(is_free),
            Self::Trust => below(config.trust.enabled, trust::LABEL).filter(is_free),
            Self::Upload => below(config.upload.is_some(), Self::UPLOAD_PREFIX),
            Self::Streams => below(config.stream_domains.contains(served), streams::PREFIX)
                .filter(|domain| config.component(domain).is_none()),
        }
    }
}

impl Config {
    /// Whether an address is a service's.
    #[inline]
    pub fn is_service(&self, to: &Jid) -> bool {
        let domain = to.domain();
        Subdomain::Pubsub.has_at(self, to, domain)
            || Subdomain::Rooms.has_at(self, to, domain)
            || Subdomain::Things.has_at(self, to, domain)
            || Subdomain::Trust.has_at(self, to, domain)
            || Subdomain::Upload.has_at(self, to, domain)
            || Subdomain::Streams.has_at(self, to, domain)
    }

    /// The domains that the services of `domain` have (XEP-0030 §4). A configured domain may have taken such a name.
    pub(crate) fn services_of(&self, domain: &str) -> impl Iterator<Item = Box<str>> + use<> {
        use Subdomain::{Pubsub, Rooms, Streams, Things, Trust, Upload};
        let domains = [Pubsub, Rooms, Things, Trust, Upload, Streams].map(|service| service.of(self, domain));
        domains.into_iter().flatten().map(Box::from)
    }
}
