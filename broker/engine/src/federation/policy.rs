//! Federation policy: which remote domains are allowed, and which proof of identity each must give.

use std::str::FromStr;

use heronry_xmpp::jid::{BareJid, JidError};

use super::{Failure, Step};

/// A level of trust in the identity of a remote domain, weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trust {
    /// The server is the one that unsigned DNS records name.
    Dialback,
    /// A certificate authority vouches for it.
    Certificate,
    /// Signed DNS records vouch for its certificate.
    Dane,
}

/// How a server has proved that it serves a domain (RFC 7712 §5).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Proof {
    /// It answers at the address that DNS gives for the domain (XEP-0220).
    Dialback,
    /// Its certificate names the domain and is of a trusted authority (RFC 6125).
    Certificate,
    /// The domain's web site has the fingerprint of its certificate (RFC 7711).
    Posh,
    /// A signed TLSA record matches its certificate (RFC 7673).
    Dane,
}

/// A set of domains, as the configuration names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DomainPattern {
    /// `*`: every domain.
    All,
    /// `example.org`: that domain and its subdomains, such as its pubsub service.
    Within(BareJid),
    /// `*.example.org`: its subdomains only.
    Below(BareJid),
}

/// The rules for remote domains. The default allows none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// Domains that are allowed unless they are denied.
    pub allow: Vec<DomainPattern>,
    /// Domains that are refused.
    pub deny: Vec<DomainPattern>,
    /// Domains that need [`Trust::Certificate`] at least.
    pub require_certificate: Vec<DomainPattern>,
    /// Domains that need [`Trust::Dane`].
    pub require_dane: Vec<DomainPattern>,
}

impl Policy {
    /// The trust that a domain needs.
    ///
    /// # Errors
    /// When the domain is not allowed.
    pub fn required(&self, domain: &BareJid) -> Result<Trust, Failure> {
        let is_in = |patterns: &[DomainPattern]| patterns.iter().any(|pattern| pattern.matches(domain));
        if is_in(&self.deny) {
            Err(Failure::permanent(Step::Policy, "the domain is in federation.deny"))
        } else if !is_in(&self.allow) {
            Err(Failure::permanent(
                Step::Policy,
                "the domain is not in federation.allow",
            ))
        } else if is_in(&self.require_dane) {
            Ok(Trust::Dane)
        } else if is_in(&self.require_certificate) {
            Ok(Trust::Certificate)
        } else {
            Ok(Trust::Dialback)
        }
    }

    /// Whether the domain is allowed and this proof is enough for it.
    pub fn accepts(&self, domain: &BareJid, proof: Proof) -> bool {
        self.required(domain).is_ok_and(|required| proof.trust() >= required)
    }
}

impl Proof {
    /// All of them.
    pub const ALL: [Self; 4] = [Self::Dialback, Self::Certificate, Self::Posh, Self::Dane];

    /// Its name in metrics, on the command line and between cluster nodes.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Dialback => "dialback",
            Self::Certificate => "certificate",
            Self::Posh => "posh",
            Self::Dane => "dane",
        }
    }

    const fn trust(self) -> Trust {
        match self {
            Self::Dialback => Trust::Dialback,
            Self::Certificate | Self::Posh => Trust::Certificate,
            Self::Dane => Trust::Dane,
        }
    }
}

impl DomainPattern {
    fn matches(&self, domain: &BareJid) -> bool {
        let is_below = |parent: &BareJid| {
            let labels = domain.as_str().strip_suffix(parent.as_str());
            labels.is_some_and(|labels| labels.ends_with('.'))
        };
        match self {
            Self::All => true,
            Self::Within(parent) => domain == parent || is_below(parent),
            Self::Below(parent) => is_below(parent),
        }
    }
}

impl FromStr for DomainPattern {
    type Err = JidError;

    fn from_str(text: &str) -> Result<Self, JidError> {
        match text.strip_prefix("*.") {
            Some(parent) => BareJid::new(None, parent).map(Self::Below),
            None if text == "*" => Ok(Self::All),
            None => BareJid::new(None, text).map(Self::Within),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_strictest_matching_rule_applies() {
        let patterns = |list: &str| list.split(' ').map(|pattern| pattern.parse().unwrap()).collect();
        let policy = Policy {
            allow: patterns("Maker.example *.owner.example xn--bcher-kva.example"),
            deny: patterns("lab.maker.example"),
            require_certificate: patterns("maker.example"),
            require_dane: patterns("keys.maker.example"),
        };
        for (domain, expected) in [
            ("maker.example", Some(Trust::Certificate)),
            ("pubsub.maker.example", Some(Trust::Certificate)),
            ("keys.maker.example", Some(Trust::Dane)),
            ("pubsub.lab.maker.example", None),
            ("troublemaker.example", None),
            ("owner.example", None),
            ("site.owner.example", Some(Trust::Dialback)),
            ("BÜCHER.example.", Some(Trust::Dialback)),
        ] {
            assert_eq!(policy.required(&domain.parse().unwrap()).ok(), expected, "{domain}");
        }
    }
}
