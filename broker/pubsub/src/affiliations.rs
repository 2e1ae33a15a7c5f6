//! Affiliations: retrieval and modification (XEP-0060 §5.7, §8.9).

use super::evaluation::{Answer, Evaluation, Node, Refusal};
use super::index::entity_key;
use super::rows::{Affiliation, AffiliationRow, affiliation_key, affiliations_prefix};
use crate::topic::access::reads;
use heronry_broker_engine::rows::decode;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::pubsub::{NS, NS_OWNER};
use heronry_xmpp::xep::rsm::{Given, Page, Position};
use heronry_xmpp::xml::Element;

impl Evaluation<'_> {
    /// §5.7, of this node.
    pub(crate) fn own_affiliation(&self) -> Answer {
        let node = self.node()?;
        let stored = self.affiliation(&node, &self.origin.to_bare())?;
        let affiliation = node.in_effect(self.origin.bare_str(), stored);
        let name = self.address.node.as_str();
        let mut list = Element::new("affiliations", NS).with_attr("node", name);
        if affiliation != Affiliation::None {
            list.push_child(
                Element::new("affiliation", NS)
                    .with_attr("node", name)
                    .with_attr("affiliation", affiliation.word()),
            );
        }
        Ok(Some(Element::new("pubsub", NS).with_child(list)))
    }

    /// §8.9.1, in the order of addresses.
    pub(crate) fn affiliations(&self, page: Option<Page>) -> Answer {
        let node = self.owned_node()?;
        let prefix = affiliations_prefix(self.address, node.incarnation());
        let page = page.unwrap_or_default();
        let most = self.limits().page_entries_max;
        let max = page.max.unwrap_or(most).min(most);
        let key = |name: &str| [&prefix[..], name.as_bytes()].concat();
        let (rows, backwards) = match &page.position {
            Position::First => (self.rows.scan(&prefix, &prefix, max)?, false),
            Position::After(name) => (self.rows.scan(&prefix, &[&key(name)[..], &[0]].concat(), max)?, false),
            Position::Before(name) => (self.rows.scan_back(&prefix, &key(name), max)?, true),
            Position::Last => (
                self.rows.scan_back(&prefix, &[&prefix[..], &[0xff]].concat(), max)?,
                true,
            ),
        };
        let mut entries = Vec::with_capacity(rows.len());
        for (key, value) in rows {
            let jid = key.get(prefix.len()..).and_then(|jid| std::str::from_utf8(jid).ok());
            let jid = jid.ok_or_else(StanzaError::internal_server_error)?.to_owned();
            let row: AffiliationRow = decode(value)?;
            entries.push((jid, row.affiliation()));
        }
        if backwards {
            entries.reverse();
        }
        let given = Given {
            first: entries
                .first()
                .map(|(jid, _)| (jid.clone(), (page.position == Position::First).then_some(0))),
            last: entries.last().map(|(jid, _)| jid.clone()),
            count: usize::try_from(node.state.affiliations).ok(),
        };
        let all = page == Page::default() && entries.len() as u64 == node.state.affiliations;
        let list = Element::new("affiliations", NS_OWNER)
            .with_attr("node", self.address.node.as_str())
            .with_children(entries.iter().map(|(jid, affiliation)| element(jid, *affiliation)));
        let pubsub = Element::new("pubsub", NS_OWNER).with_child(list);
        Ok(Some(if all {
            pubsub
        } else {
            pubsub.with_child(given.to_element())
        }))
    }

    /// §8.9.2: applies the permitted changes and reports the others (§8.9.2.4).
    pub(crate) fn modify_affiliations(&mut self, changes: Vec<(BareJid, Option<Affiliation>)>) -> Answer {
        let mut node = self.node_to_change()?;
        self.screen_management()?;
        let owners = node.row.owners.clone();
        let (mut done, mut undone, mut is_loss) = (Vec::new(), Vec::new(), false);
        for (jid, to) in changes {
            let Some(to) = to else { continue };
            let from = self.affiliation(&node, &jid)?;
            if from == to {
                continue;
            }
            if self.may_become(&node, &jid, from, to) {
                let was_told = self.is_told(&node, &jid)?;
                self.affiliate(&mut node, &jid, from, to)?;
                match reads(&node, to) {
                    true => self.readmit(&mut node, &jid, to),
                    false => is_loss |= reads(&node, from),
                }
                if !was_told && self.is_told(&node, &jid)? {
                    self.bring_last_item(&node, vec![Jid::from(&jid)])?;
                }
                done.push(jid);
            } else {
                undone.push(element(jid.as_str(), from));
            }
        }
        self.announce_readers(&mut node, Some(&done), is_loss)?;
        // An unowned node stays so, though it is now configured.
        if node.row.owners != owners || node.row.is_unowned {
            self.put_node(&node);
        }
        self.put_state(&node);
        if undone.is_empty() {
            return Ok(None);
        }
        let list = Element::new("affiliations", NS_OWNER)
            .with_attr("node", self.address.node.as_str())
            .with_children(undone);
        let content = Element::new("pubsub", NS_OWNER).with_child(list);
        Err(Refusal::Partly(StanzaError::not_acceptable(), Box::new(content)))
    }

    /// Whether the state chart of §4.1 allows the change, and the node keeps an owner.
    fn may_become(&self, node: &Node, jid: &BareJid, from: Affiliation, to: Affiliation) -> bool {
        use Affiliation::{Member, None, Outcast, Owner, PublishOnly, Publisher};
        let limits = self.limits();
        let room = from != None || node.state.affiliations < limits.affiliations_per_node_max;
        match (from, to) {
            // An owner is one until it resigns, or an administrator decides.
            (Owner, _) if node.row.owners.len() < 2 => false,
            (Owner, to) => self.is_admin() || (to == None && *jid == self.origin.to_bare()),
            (_, Owner) => room && node.row.owners.len() < limits.owners_per_node_max,
            (Publisher | PublishOnly, Member) => false,
            (Outcast | None | Member | Publisher | PublishOnly, _) => room,
        }
    }

    /// Changes the affiliation of `jid`. The caller stores the node's row, which lists the owners.
    pub(crate) fn affiliate(
        &mut self,
        node: &mut Node,
        jid: &BareJid,
        from: Affiliation,
        to: Affiliation,
    ) -> Result<(), StanzaError> {
        let key = affiliation_key(self.address, node.incarnation(), jid);
        node.row.owners.retain(|owner| owner != jid.as_str());
        match to {
            Affiliation::None => {
                self.rows.delete(key);
                node.state.affiliations = node.state.affiliations.saturating_sub(1);
            }
            to => {
                self.rows.put(key, &AffiliationRow { affiliation: to as i32 });
                if from == Affiliation::None {
                    node.state.affiliations += 1;
                }
                let entity = entity_key(self.own_slot(), self.address, node.incarnation(), jid);
                self.rows.put_bytes(entity, bytes::Bytes::new());
            }
        }
        if to == Affiliation::Owner {
            node.row.owners.push(jid.to_string());
            node.row.owners.sort();
        }
        for mut found in self.subscriptions_of(node, jid)? {
            match to {
                // §8.7.4, and §4.1: these are not notified.
                Affiliation::Outcast | Affiliation::PublishOnly => self.expel(node, &found)?,
                Affiliation::Owner | Affiliation::Publisher | Affiliation::Member if found.row.pending => {
                    self.approve(node, found)?;
                }
                Affiliation::None if !node.config.lets_anybody_in() || !self.is_open_to(node, &found.jid) => {
                    self.expel(node, &found)?;
                }
                Affiliation::None if !found.row.pending && self.admits_by_rules(node, &found.jid)? => {
                    (found.row.is_by_rules, node.state.has_had_office) = (true, true);
                    self.put_subscription(node, &found);
                    self.follow(node, &found)?;
                }
                _ => self.review_office(node, &mut found)?,
            }
        }
        self.forget_entity(node, &Jid::from(jid))
    }
}

/// `<affiliation/>` as owners see it.
fn element(jid: &str, affiliation: Affiliation) -> Element {
    Element::new("affiliation", NS_OWNER)
        .with_attr("jid", jid)
        .with_attr("affiliation", affiliation.word())
}
