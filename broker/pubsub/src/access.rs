//! Access to a node: the facts about affiliations (XEP-0060 §4.1), access models (§4.5, §6.5.1) and publish models by which
//! `engine::rights` decides, and the errors of its denials.

use super::config::{AccessModel, Config, PublishModel};
use super::errors;
use super::evaluation::{Evaluation, Node, Refusal};
use super::rows::{Affiliation, SubscriptionRow, subscription_key, subscriptions_prefix};
use heronry_broker_engine::actors::subscriber::subscriber_of;
use heronry_broker_engine::engine::Creators;
use heronry_broker_engine::engine::account::roster::relation::RosterRelation;
use heronry_broker_engine::engine::rights::{
    Content, Denial, Facts, NodeDenial, ReadPermit, Standing, Target, may_read, may_write,
};
use heronry_broker_engine::rows::decode;
use heronry_rows::Key;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::StanzaError;

/// Lets the requester read a node's items.
pub(crate) type NodePermit<'a> = ReadPermit<'a, &'a Node>;

/// The outcome of the access check for a subscription request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Entry {
    /// The subscription is in force.
    Subscribed,
    /// The subscription is in force as long as this owner's roster has this relation to the subscriber.
    Granted(BareJid, RosterRelation),
    /// An owner has to approve it.
    Pending,
}

/// A subscription with its address and SubID.
#[derive(Clone, Debug)]
pub(crate) struct Found {
    pub(crate) jid: Jid,
    pub(crate) subid: String,
    pub(crate) row: SubscriptionRow,
}

impl Evaluation<'_> {
    /// The requester's affiliation with the node. Administrators of the broker are owners of every node.
    pub(crate) fn asks_as(&self, node: &Node) -> Result<Affiliation, StanzaError> {
        if self.is_admin() {
            return Ok(Affiliation::Owner);
        }
        let stored = self.affiliation(node, &self.origin.to_bare())?;
        Ok(node.in_effect(self.origin.bare_str(), stored))
    }

    /// Whether the requester administers the service. The nodes of an account have no administrator.
    pub(crate) fn is_admin(&self) -> bool {
        let administers = || self.config.administers(self.origin, self.address.service.domain());
        !self.address.is_of_account() && (administers() || self.config.is_operator(self.origin))
    }

    /// Whether the requester may create nodes (§8.1).
    pub(crate) fn may_create(&self) -> bool {
        let domain = || self.config.domain_of(self.address.service.domain());
        match self.config.pubsub_creators {
            // XEP-0163 §2.2: an account creates its own nodes; `new_node` refuses other requesters.
            _ if self.address.is_of_account() => true,
            _ if self.is_admin() => true,
            Creators::Everybody => !self.config.is_remote(self.origin),
            Creators::Domain => self.origin.local().is_some() && domain() == Some(self.origin.domain()),
            Creators::Admins => false,
        }
    }

    /// Whether the requester may make a node by publishing (§7.1.4). Under access rules that gives no right, so they
    /// alone decide for local requesters.
    pub(crate) fn may_create_by_use(&self) -> bool {
        self.may_create()
            || (self.is_under_rules() && self.config.is_account(self.origin) && self.may_make_topic().is_ok())
    }

    /// Whether the requester may subscribe (§6.1.3).
    pub(crate) fn may_subscribe(&self, node: &Node) -> Result<Entry, Refusal> {
        let mut standing = self.standing(node)?;
        if !node.config.subscribe && !standing.is_excluded() {
            return Err(errors::unsupported("subscribe").into());
        }
        let grant = self.let_in_by(node, &standing)?;
        standing.is_in_roster = grant.is_some();
        match (self.may_read_node(node, standing), grant) {
            (Ok(_), Some((owner, roster_relation))) => Ok(Entry::Granted(owner, roster_relation)),
            (Ok(_), None) => Ok(Entry::Subscribed),
            (Err(Denial::Node(NodeDenial::Model(AccessModel::Authorize))), _) => Ok(Entry::Pending),
            (Err(denial), _) => Err(error_of(&denial).into()),
        }
    }

    /// Whether the requester may retrieve items (§6.5.1, §6.5.9); `subid` is the SubID in the request.
    pub(crate) fn may_retrieve<'n>(&'n self, node: &'n Node, subid: Option<&str>) -> Result<NodePermit<'n>, Refusal> {
        let (entity, mut standing) = (self.origin.to_bare(), self.standing(node)?);
        let found = self.subscriptions_of(node, &entity)?;
        let own: Vec<&Found> = found
            .iter()
            .filter(|found| found.jid == *self.origin || found.jid.is_bare())
            .filter(|found| self.is_in_force(found))
            .collect();
        match subid {
            _ if standing.is_excluded() => {}
            Some(subid) if !own.is_empty() && !own.iter().any(|found| found.subid == subid) => {
                return Err(errors::invalid_subid().into());
            }
            None if own
                .iter()
                .any(|one| own.iter().any(|other| one.jid == other.jid && one.subid != other.subid)) =>
            {
                return Err(errors::subid_required().into());
            }
            _ => {}
        }
        (standing.is_subscribed, standing.is_in_roster) = (!own.is_empty(), self.let_in_by(node, &standing)?.is_some());
        Ok(self.may_read_node(node, standing).map_err(|denial| error_of(&denial))?)
    }

    /// Checks that the requester may publish, and returns its affiliation.
    pub(crate) fn may_publish(&self, node: &Node) -> Result<Affiliation, StanzaError> {
        let standing = self.publishers_standing(node)?;
        let permit = may_write(
            &Facts::without_rows(self.config),
            &self.requester(),
            node,
            &Target::Node(standing),
        );
        let node = permit.map_err(|denial| denial.error())?.into_object();
        Ok(match standing.affiliation {
            // The first to use the id of an item would otherwise keep it.
            Affiliation::Member | Affiliation::None if node.row.is_unowned => Affiliation::Publisher,
            affiliation => affiliation,
        })
    }

    /// The requester's standing at a node, as long as neither its subscriptions nor a roster have been looked at.
    pub(super) fn standing(&self, node: &Node) -> Result<Standing, StanzaError> {
        let affiliation = self.asks_as(node)?;
        Ok(Standing {
            is_of_open_domain: affiliation == Affiliation::Owner || self.is_open_to(node, self.origin),
            ..node.standing_of(affiliation)
        })
    }

    /// The same, with its subscriptions if the publish model asks for them.
    pub(super) fn publishers_standing(&self, node: &Node) -> Result<Standing, StanzaError> {
        let mut standing = self.standing(node)?;
        if standing.publish_model == PublishModel::Subscribers && standing.check_publishing().is_err() {
            let found = self.subscriptions_of(node, &self.origin.to_bare())?;
            standing.is_subscribed = found.iter().any(|found| self.is_in_force(found));
        }
        Ok(standing)
    }

    pub(super) fn may_read_node<'n>(&'n self, node: &'n Node, standing: Standing) -> Result<NodePermit<'n>, Denial> {
        let content = Content::node(standing);
        may_read(&Facts::without_rows(self.config), &self.requester(), node, &content)
    }

    /// The owner whose roster admits a requester that needs this, and the relation in that roster.
    fn let_in_by(&self, node: &Node, standing: &Standing) -> Result<Option<(BareJid, RosterRelation)>, Refusal> {
        let asks_roster = matches!(standing.access_model, AccessModel::Presence | AccessModel::Roster);
        if !asks_roster || standing.affiliation != Affiliation::None {
            return Ok(None);
        }
        let owners = node.row.owners.iter().filter_map(|owner| BareJid::parse(owner).ok());
        for owner in owners.filter(|owner| self.config.is_account(&Jid::from(owner))) {
            let roster_relation = self.roster_relation(&owner)?;
            if node.config.lets_in(&roster_relation) {
                return Ok(Some((owner, roster_relation)));
            }
        }
        Ok(None)
    }

    /// The requester's relation in an owner's roster.
    ///
    /// # Errors
    /// [`Refusal::Ask`] when the owner's account has to be queried first. That is not needed at the account's own
    /// nodes.
    pub(crate) fn roster_relation(&self, owner: &BareJid) -> Result<RosterRelation, Refusal> {
        if self.address.is_of_account() && *owner == self.address.service {
            return Ok(self.relation_here(&self.origin.to_bare())?);
        }
        let roster_relation = self.relations.get(owner).cloned();
        roster_relation.ok_or_else(|| Refusal::Ask(owner.clone()))
    }

    /// The subscriptions of an account and of its resources, pending ones too.
    pub(crate) fn subscriptions_of(&self, node: &Node, entity: &BareJid) -> Result<Vec<Found>, StanzaError> {
        let prefix = subscriptions_prefix(self.address, node.incarnation());
        let mut found = Vec::new();
        // Of the account itself, and of its resources.
        let max = self.resource_subscriptions_max();
        let bare = subscription_key(self.address, node.incarnation(), entity.as_str(), "");
        let resources = [&prefix[..], entity.as_str().as_bytes(), b"/"].concat();
        for of in [&bare[..], &resources] {
            for (key, value) in self.rows.scan(of, of, max)? {
                let subscriber = key.get(prefix.len()..).and_then(subscriber_of);
                let (jid, subid) = subscriber.ok_or_else(StanzaError::internal_server_error)?;
                let row = decode(value)?;
                found.push(Found { jid, subid, row });
            }
        }
        Ok(found)
    }

    /// Whether the account of an address, or any of its resources, has a subscription.
    pub(super) fn has_subscriptions(&self, node: &Node, jid: &Jid) -> Result<bool, StanzaError> {
        let key = |jid: &str| subscription_key(self.address, node.incarnation(), jid, "");
        let prefix = subscriptions_prefix(self.address, node.incarnation());
        let resources = Key::from([&prefix[..], jid.bare_str().as_bytes(), b"/"].concat());
        let (bare, own) = (key(jid.bare_str()), key(jid.as_str()));
        // The scan begins at this address: when a slice ends subscriptions in order, the next one is found without
        // skipping the rows just deleted.
        for (of, from) in [
            (&resources, (&own).max(&resources)),
            (&bare, &bare),
            (&resources, &resources),
        ] {
            if !self.rows.scan(of, from, 1)?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The number of subscriptions that the resources of one account may have together.
    pub(super) fn resource_subscriptions_max(&self) -> usize {
        self.limits().subscriptions_per_jid_max * RESOURCES_MAX
    }

    /// The subscriptions of exactly this address.
    pub(crate) fn subscriptions_at(&self, node: &Node, jid: &Jid) -> Result<Vec<Found>, StanzaError> {
        let prefix = subscription_key(self.address, node.incarnation(), jid.as_str(), "");
        let rows = self
            .rows
            .scan(&prefix, &prefix, self.limits().subscriptions_per_jid_max)?;
        let found = rows.into_iter().map(|(key, value)| {
            let subid = key
                .get(prefix.len()..)
                .and_then(|subid| std::str::from_utf8(subid).ok());
            Ok(Found {
                jid: jid.clone(),
                subid: subid.unwrap_or_default().to_owned(),
                row: decode(value)?,
            })
        });
        found.collect()
    }

    /// The subscription of `jid` with this SubID, or its only one.
    ///
    /// # Errors
    /// `missing` when there is none; `subid-required` or `invalid-subid` when `subid` does not select one.
    pub(crate) fn subscription(
        &self,
        node: &Node,
        jid: &Jid,
        subid: Option<&str>,
        missing: fn() -> StanzaError,
    ) -> Result<Found, StanzaError> {
        let mut found = self.subscriptions_at(node, jid)?;
        match subid {
            _ if found.is_empty() => Err(missing()),
            Some(subid) => found
                .into_iter()
                .find(|found| found.subid == subid)
                .ok_or_else(errors::invalid_subid),
            None if found.len() > 1 => Err(errors::subid_required()),
            None => found.pop().ok_or_else(missing),
        }
    }
}

impl Node {
    /// The standing of an account of an open domain that has this affiliation, no subscription, and is in no roster.
    pub(crate) fn standing_of(&self, affiliation: Affiliation) -> Standing {
        Standing {
            affiliation,
            access_model: self.config.access_model(),
            publish_model: self.config.publish_model(),
            is_of_open_domain: true,
            is_subscribed: false,
            is_in_roster: false,
        }
    }
}

/// The error for a reader that a node does not admit (§6.1.3, §6.5.9).
fn error_of(denial: &Denial) -> StanzaError {
    match denial {
        Denial::Node(NodeDenial::Model(AccessModel::Open | AccessModel::Whitelist)) => errors::closed_node(),
        Denial::Node(NodeDenial::Model(AccessModel::Authorize)) => errors::only_for_subscribers(),
        Denial::Node(NodeDenial::Model(AccessModel::Presence)) => errors::presence_subscription_required(),
        Denial::Node(NodeDenial::Model(AccessModel::Roster)) => errors::not_in_roster_group(),
        other => other.error(),
    }
}

impl Config {
    /// Whether the `presence` or `roster` access model admits a contact. Both require a subscription to an owner's
    /// presence; `roster` also requires one of the allowed groups.
    pub(crate) fn lets_in(&self, roster_relation: &RosterRelation) -> bool {
        let groups = &self.roster_groups_allowed;
        let in_group = || roster_relation.groups.iter().any(|group| groups.contains(group));
        roster_relation.subscribed && (self.access_model() != AccessModel::Roster || in_group())
    }
}

/// Resources of one account that may each have the maximum number of subscriptions to a node. Beyond: the oldest
/// subscription ends.
const RESOURCES_MAX: usize = 64;
