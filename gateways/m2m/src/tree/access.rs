//! Access control: oneM2M's policies and ETSI's access rights.
//!
//! The policies of a container become the access model and the affiliations of its topic, so they hold over every
//! protocol.

use std::collections::{BTreeMap, BTreeSet};

use heronry_client::pubsub::{AccessModel, Affiliation, Node, NodeConfig, PublishModel};
use heronry_gateway::{Error, ErrorKind};
use heronry_xmpp::jid::BareJid;
use serde::{Deserialize, Serialize};

use super::{Kind, Resource, Tree};
use crate::{Result, invalid};

/// The holder that stands for all accounts of the domain.
pub(crate) const EVERYONE: &str = "all";

/// Operations, with oneM2M's bits.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Right {
    Create = 1,
    Retrieve = 2,
    Update = 4,
    Delete = 8,
    Discover = 32,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Rule {
    /// As the client named them.
    pub(crate) holders: Vec<String>,
    /// Bits of [`Right`].
    pub(crate) rights: u8,
    /// The holders' bare JIDs, or [`EVERYONE`]. Fixed when the rule is written, so a reused AE-ID inherits nothing.
    accounts: Option<Vec<String>>,
}

impl Rule {
    pub(crate) fn new(holders: Vec<String>, rights: u8) -> Self {
        Self {
            holders,
            rights,
            accounts: None,
        }
    }

    fn grants(&self, account: &str, right: Right) -> bool {
        self.rights & right as u8 != 0
            && self
                .accounts
                .iter()
                .flatten()
                .any(|holder| holder == account || holder == EVERYONE)
    }
}

pub(super) fn forbidden(text: &str) -> Error {
    Error::new(ErrorKind::Forbidden, text)
}

impl Tree {
    pub(crate) async fn authorize(&self, resource: &Resource, right: Right) -> Result<()> {
        match self.allows(self.account(), resource, right).await? {
            true => Ok(()),
            false => Err(forbidden("the account has no privilege for this operation")),
        }
    }

    pub(super) async fn allows(&self, account: &str, resource: &Resource, right: Right) -> Result<bool> {
        let changes = matches!(right, Right::Update | Right::Delete);
        Ok(match resource.kind {
            _ if resource.owner == account => true,
            // The broker decides.
            Kind::Instance => true,
            // Its URLs may hold secrets.
            Kind::Subscription => false,
            // Only the owner's session can carry a change over to the topics.
            Kind::Policy => !changes && grant(&resource.attributes.self_rules, account, right),
            _ if resource.attributes.policies.is_empty() => !changes,
            _ => grant(&self.rules(resource).await?, account, right),
        })
    }

    /// The policy at `path`, if it belongs to `owner`. One that someone else has created in its place does not count.
    pub(super) async fn policy(&self, path: &str, owner: &str) -> Result<Option<Resource>> {
        Ok(self
            .catalog
            .at(path)
            .await?
            .filter(|policy| policy.kind == Kind::Policy && policy.owner == owner))
    }

    pub(super) async fn resolve_holders(&self, rule: &mut Rule) -> Result<()> {
        if rule.accounts.is_none() {
            let mut accounts = Vec::new();
            for holder in &rule.holders {
                accounts.push(self.holder_account(holder).await?);
            }
            rule.accounts = Some(accounts);
        }
        Ok(())
    }

    async fn holder_account(&self, holder: &str) -> Result<String> {
        let jid = match holder {
            EVERYONE | "*" => return Ok(EVERYONE.to_owned()),
            _ if holder.contains('@') => holder.to_owned(),
            _ if holder.starts_with(['C', 'S']) => {
                let unknown = || {
                    invalid(format!(
                        "the AE-ID `{holder}` is not registered; name its account instead"
                    ))
                };
                self.registered(holder).await?.ok_or_else(unknown)?.owner
            }
            _ => format!("{holder}@{}", self.session.account().domain()),
        };
        Ok(self.service.gateway.account(&jid)?.to_string())
    }

    /// Carries a policy that was created, changed or deleted over to the containers that name it.
    pub(super) async fn apply_policy(&self, policy: &Resource) -> Result<()> {
        for resource in self.catalog.owned_by(&policy.owner).await? {
            if resource.kind == Kind::Container
                && resource.attributes.policies.contains(&policy.path)
                && let Some(container) = self.find(&resource.path).await?
                && container.attributes.policies.contains(&policy.path)
            {
                self.apply_rights(&container).await?;
            }
        }
        Ok(())
    }

    /// Makes the topic's rights those of the container's policies, or a new topic's if it has none.
    pub(super) async fn apply_rights(&self, container: &Resource) -> Result<()> {
        let (topic, rules) = (self.session.topic(&container.path)?, self.rules(container).await?);
        let current = affiliations(topic.node()).await?;
        let mut accounts: BTreeSet<&String> = current.keys().collect();
        accounts.extend(
            rules
                .iter()
                .flat_map(|rule| rule.accounts.iter().flatten())
                .filter(|holder| *holder != EVERYONE),
        );
        for account in accounts {
            let (before, after) = (current.get(account), affiliation(&rules, account));
            if !matches!(before, Some(Affiliation::Owner | Affiliation::Outcast)) && before != Some(&after) {
                let jid = BareJid::parse(account).map_err(|error| invalid(error.to_string()))?;
                topic.node().affiliate(&jid, after).await?;
            }
        }
        let open = |right| container.attributes.policies.is_empty() || grant(&rules, EVERYONE, right);
        Ok(topic
            .node()
            .configure(&with_models(
                NodeConfig::new(),
                open(Right::Retrieve),
                open(Right::Create),
            ))
            .await?)
    }

    async fn rules(&self, resource: &Resource) -> Result<Vec<Rule>> {
        let mut rules = Vec::new();
        for path in &resource.attributes.policies {
            if let Some(policy) = self.policy(path, &resource.owner).await? {
                rules.extend(policy.attributes.rules);
            }
        }
        Ok(rules)
    }
}

pub(super) fn with_models(config: NodeConfig, all_read: bool, all_publish: bool) -> NodeConfig {
    config
        .access(if all_read {
            AccessModel::Open
        } else {
            AccessModel::Whitelist
        })
        .publish_model(if all_publish {
            PublishModel::Open
        } else {
            PublishModel::Publishers
        })
}

fn grant(rules: &[Rule], account: &str, right: Right) -> bool {
    rules.iter().any(|rule| rule.grants(account, right))
}

fn affiliation(rules: &[Rule], account: &str) -> Affiliation {
    let named = rules
        .iter()
        .any(|rule| rule.accounts.iter().flatten().any(|holder| holder == account));
    match [Right::Retrieve, Right::Create].map(|right| named && grant(rules, account, right)) {
        [true, true] => Affiliation::Publisher,
        [true, false] => Affiliation::Member,
        [false, true] => Affiliation::PublishOnly,
        [false, false] => Affiliation::None,
    }
}

async fn affiliations(node: &Node) -> Result<BTreeMap<String, Affiliation>> {
    let (mut all, mut after) = (BTreeMap::new(), None::<String>);
    loop {
        let page = node.affiliations(after.as_deref()).await?;
        all.extend(
            page.entries
                .into_iter()
                .map(|(jid, affiliation)| (jid.to_string(), affiliation)),
        );
        after = page.next;
        if after.is_none() {
            return Ok(all);
        }
    }
}
