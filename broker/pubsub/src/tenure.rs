//! Tenure: a right that only a rule with `thing:` gives makes no lasting owner of a node.
//!
//! A plain creation by such a right gives an [unowned](super::unowned) node. Only the thing's owner may configure one,
//! which is then its own for as long as the thing is. Afterwards the node is *read* as unowned, with the default
//! configuration and without affiliations, so a sale writes nothing at the thing's nodes.

use super::config::{AccessModel, Config};
use super::evaluation::{Evaluation, Node};
use super::rows::{Affiliation, NodeRow, TenureRow, node_key};
use heronry_broker_engine::engine::rights::notifications::topic_of;
use heronry_broker_engine::engine::rights::{Facts, Target, may_write};
use heronry_broker_engine::link::address::{NodeAddress, NodeId};
use heronry_broker_engine::policy::{Action, NodeReliance, Owners, pin_copy};
use heronry_broker_engine::rows::read_row;
use heronry_rows::Rows;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::StanzaError;

impl Node {
    /// Whether it was the node of a thing's owner who has the thing no more.
    pub(super) fn has_lapsed(&self) -> bool {
        self.row.is_unowned && self.row.tenure.as_ref().is_some_and(|tenure| tenure.has_ended)
    }
}

impl Evaluation<'_> {
    /// The claimed things that the node's name names, if the requester may publish here only because of one.
    pub(super) fn things_behind_right(&self) -> Vec<BareJid> {
        if self.governed.is_none() || !self.config.policies.name_things() || self.is_admin() {
            return Vec::new();
        }
        let (topic, owners) = (topic_of(self.address), self.owners());
        let publishing = Target::Action(Action::Publish, &topic);
        if may_write(&Facts::without_rows(self.config), &self.requester(), (), &publishing).is_ok() {
            return Vec::new();
        }
        let things = self.config.things_named_by(&topic).into_iter();
        things
            .filter(|thing| owners.owner_of(thing.as_str()).is_some())
            .collect()
    }

    /// The tenure of a node that the requester configures by its right at one of these things.
    ///
    /// # Errors
    /// `forbidden` unless the requester owns that thing: a guest could keep the owner and the thing out.
    pub(super) fn tenure_by(&mut self, things: &[BareJid]) -> Result<Option<Box<TenureRow>>, StanzaError> {
        let owners = self.owners();
        let is_own = |thing: &&BareJid| {
            owners
                .owner_of(thing.as_str())
                .is_some_and(|it| it == self.origin.bare_str())
        };
        let Some(thing) = things.iter().find(is_own).or_else(|| things.first()) else {
            return Ok(None);
        };
        let address = Jid::from(thing);
        let target = Target::Thing(&address, is_own(&thing));
        let text = "only the owner of a thing configures the nodes of its topics";
        let _permit = may_write(&self.facts(), &self.requester(), (), &target)
            .map_err(|denial| denial.error().with_text(text))?;
        let slot = self.own_slot();
        pin_copy(&mut self.rows, slot, self.config, thing.as_str())?;
        Ok(Some(Box::new(TenureRow {
            thing: thing.to_string(),
            has_ended: false,
        })))
    }

    /// Opens a node whose tenure has ended. Its values stay, and so does the length of its history.
    pub(super) fn apply_tenure(&self, node: &mut Node) {
        let incarnation = node.incarnation();
        let Some(tenure) = &mut node.row.tenure else { return };
        tenure.has_ended |= self
            .owners()
            .owned_since(&tenure.thing)
            .is_none_or(|since| since > incarnation);
        if tenure.has_ended {
            let was_closed = node.row.is_open_by_rules || node.config.access_model() != AccessModel::Open;
            let default = Config {
                max_items: node.config.max_items,
                ..Config::of_service(self.limits())
            };
            node.config = match node.config.topic {
                true => self.topic_config(default),
                false => default,
            };
            node.disown();
            node.row.is_open_by_rules = was_closed;
        }
    }

    /// The node for a request that changes its configuration or its affiliations. A requester whose right does not depend
    /// on the thing ends the tenure, so that no sale undoes its change.
    ///
    /// # Errors
    /// As [`Self::owned_node`]; `conflict` if too many void affiliations would have to be removed.
    pub(super) fn node_to_change(&mut self) -> Result<Node, StanzaError> {
        let mut node = self.owned_node()?;
        if node.row.tenure.is_none() || !self.things_behind_right().is_empty() {
            return Ok(node);
        }
        if node.has_lapsed() {
            if node.state.affiliations > self.limits().page_entries_max as u64 {
                let text = "the node has too many affiliations of a thing's former owner: delete it";
                return Err(StanzaError::conflict().with_text(text));
            }
            for (account, affiliation) in self.all_affiliated(&node)? {
                let is_creator = affiliation == Affiliation::Owner && account == node.row.creator;
                if let Some(account) = BareJid::parse(&account).ok().filter(|_| !is_creator) {
                    self.affiliate(&mut node, &account, affiliation, Affiliation::None)?;
                }
            }
            self.put_state(&node);
        }
        node.row.tenure = None;
        self.put_node(&node);
        Ok(node)
    }

    fn owners(&self) -> Owners<'_> {
        Owners::new(self.rows.before, self.own_slot(), self.config).noting(self.needs)
    }
}

/// What a node needs of the copies of owners, by its key in the shard's list of nodes after the table.
///
/// # Errors
/// Its row cannot be read.
pub fn node_reliance(rows: &dyn Rows, listed: &[u8]) -> Result<Option<NodeReliance>, StanzaError> {
    let names = std::str::from_utf8(listed).ok().and_then(|it| it.split_once('\0'));
    let address =
        names.and_then(|(service, node)| Some(NodeAddress::new(BareJid::parse(service).ok()?, NodeId::new(node)?)));
    let Some(address) = address.filter(|address| !address.is_of_account()) else {
        return Ok(None);
    };
    Ok(read_row::<NodeRow>(rows, &node_key(&address))?.map(|row| {
        let is_aggregator = row.config.as_ref().is_some_and(Config::is_aggregator);
        NodeReliance {
            topic: topic_of(&address).into_owned(),
            created: row.incarnation,
            tenure: row.tenure.filter(|it| !it.has_ended).map(|it| it.thing),
            reader: is_aggregator.then(|| row.reader.map_or(row.creator, |reader| reader.address)),
        }
    }))
}
