//! The secrets that rows depend on and no backup has. A head has their digests, by which a standby checks its own.

use heronry_node_config::{Config, gateway, text_file};
use ring::hmac;

use crate::{Backups, Error, Result, questions::Question};

/// Bytes of a digest: enough to notice a mistake, and too few to confirm a guess.
const DIGEST_BYTES: usize = 4;

/// Each is absent if nothing uses the secret, and empty if that is the cluster's own.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Secrets {
    #[prost(bytes = "vec", optional, tag = "1")]
    gateways: Option<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "2")]
    provider: Option<Vec<u8>>,
}

impl Secrets {
    /// Those of one node.
    pub(crate) fn of(config: &Config, salt: &str) -> Self {
        let key = hmac::Key::new(hmac::HMAC_SHA256, salt.as_bytes());
        let digest = |text: &str| hmac::sign(&key, text.trim().as_bytes()).as_ref()[..DIGEST_BYTES].to_vec();
        let gateways = config.gateway.secret.as_ref().map(|text| digest(text.expose()));
        let provider = config
            .trust
            .secret_file
            .as_ref()
            .and_then(|path| text_file::read(path, 1 << 16).ok());
        Self {
            gateways: gateways.or_else(|| gateway::list::enabled(&config.gateway).next().map(|_| Vec::new())),
            provider: config
                .trust
                .enabled
                .then(|| provider.as_deref().map(digest).unwrap_or_default()),
        }
    }

    /// Refuses a standby that lacks one of the original's.
    pub(crate) fn check(&self, own: &Self) -> Result<()> {
        for ((key, loss, original), (.., own)) in self.all().into_iter().zip(own.all()) {
            if original.is_some_and(|digest| !digest.is_empty()) && own != original {
                return Err(Error::Unusable(format!(
                    "this cluster lacks the original's `{key}`, so {loss}: set the same at its nodes"
                )));
            }
        }
        Ok(())
    }

    /// What no standby can have, a sentence each.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let unset = self
            .all()
            .into_iter()
            .filter(|(.., digest)| digest.is_some_and(<[u8]>::is_empty));
        unset
            .map(|(key, loss, _)| format!("the original has no `{key}`, so {loss}"))
            .collect()
    }

    fn all(&self) -> [(&'static str, &'static str, Option<&[u8]>); 2] {
        [
            (
                "gateway.secret",
                "the tokens and webhooks of gateways would be void",
                self.gateways.as_deref(),
            ),
            (
                "trust.secret_file",
                "the trust provider would get a new key",
                self.provider.as_deref(),
            ),
        ]
    }
}

impl Backups {
    /// Those of the cluster. A core need not have that of gateways, so an edge is asked, if there is one.
    pub(crate) async fn secrets(&self, salt: &str) -> Result<Secrets> {
        let (mut secrets, member, map) = (Secrets::of(&self.config, salt), self.member()?, self.map()?);
        let edge = map
            .members()
            .find(|(node, it)| it.roles.edge && member.connected(*node).is_some());
        if let Some((edge, _)) = edge.filter(|_| self.config.gateway.secret.is_none()) {
            let of_edge = self.ask(edge, Question::Secrets(salt.to_owned())).await?.secrets;
            secrets.gateways = of_edge.gateways.or(secrets.gateways);
        }
        Ok(secrets)
    }
}
