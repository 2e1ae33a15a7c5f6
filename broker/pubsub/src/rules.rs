//! Access rules at the nodes of a service (`docs/access/policy.md`): the right that each request needs, and the topics that a
//! notification reveals.
//!
//! Rules only narrow what a node allows. [`super::unowned`] has the nodes that leave it all to them.

use super::collection_nodes::Kinship;
use super::evaluation::NodeEffect;
use super::rows::{ItemRow, ReaderRow};
use super::{Action, Answer, Evaluation, Node, Refusal};
use crate::topic::rows::retained_key;
use heronry_broker_engine::engine::rights::notifications::{is_governed, topic_of};
use heronry_broker_engine::engine::rights::{
    Age, Asking, Content, Delegation, Denial, Facts, Party, ReadCheck, ReadPermit, Target, check_read, may_read,
    may_write,
};
use heronry_broker_engine::engine::{Config, Engine, Io};
use heronry_broker_engine::identity::{Identity, SessionIdentity};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::address::{NodeAddress, NodeId};
use heronry_broker_engine::link::mqtt::peer::account_of;
use heronry_broker_engine::policy::{Action as Right, Attempt, Dating, Owners};
use heronry_rows::Write;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::data_forms::Form;

/// A requester to whom rules apply.
#[derive(Debug)]
pub(crate) struct Governed {
    identity: SessionIdentity,
    /// The rights that its request has needed, with their qualified topics, for the counts of refusals and dry runs.
    needed: Vec<(Right, String)>,
}

impl Governed {
    /// `None` at a service without rules, at the nodes of an account, and for an operator.
    pub(crate) fn at(config: &Config, service: &BareJid, origin: &Jid, identity: &SessionIdentity) -> Option<Self> {
        (is_governed(config, service.as_str()) && !config.is_operator(origin)).then(|| Self {
            identity: identity.clone(),
            needed: Vec::new(),
        })
    }

    /// Whether the requester may read a node. Nothing is counted: a list is not refused, only shorter.
    pub(crate) fn reads(&self, facts: &Facts<'_>, origin: &Jid, node: &NodeAddress) -> bool {
        ask(
            facts,
            &Party::at(origin, self.identity.as_deref()),
            Right::Subscribe,
            &topic_of(node),
        )
        .is_ok()
    }

    /// Asks again for the rights that the request has needed, so that refusals are recorded and dry runs count them.
    pub(crate) fn record(&self, engine: &Engine, origin: &Jid, io: &mut Io<'_>) {
        let party = Party::at(origin, self.identity.as_deref());
        for (right, topic) in &self.needed {
            let _ = match right {
                Right::Subscribe => engine.check_read(&party, (topic, ReadCheck::Topic(topic)), Asking::First, io),
                _ => engine
                    .may_write(&party, (), (topic, &Target::Action(*right, topic)), io)
                    .map(drop),
            };
        }
    }
}

impl Evaluation<'_> {
    /// Checks a request against the rules before its node is looked at, so a refusal does not reveal whether that
    /// exists.
    ///
    /// # Errors
    /// `forbidden`.
    pub(super) fn obeys_rules(&mut self, action: &Action) -> Result<(), StanzaError> {
        if self.governed.is_none() || self.address.node.is_root() {
            return Ok(());
        }
        match action {
            // Nobody is kept from leaving.
            Action::Unsubscribe { .. } => Ok(()),
            Action::Subscribe { .. }
            | Action::Options { .. }
            | Action::SetOptions { .. }
            | Action::DefaultOptions
            | Action::Items(_)
            | Action::Archive(_)
            | Action::DiscoItems { .. } => self.needs(Right::Subscribe),
            Action::Info | Action::Labels(_) | Action::OwnSubscriptions | Action::OwnAffiliation => {
                self.needs_any_right()
            }
            // Gateways create the topics that they subscribe to.
            Action::Create { configuration, .. } if self.leaves_unowned(configuration.as_ref()) => {
                self.needs_any_right()
            }
            Action::Create {
                configuration: form, ..
            }
            | Action::Configure { form } => {
                self.needs(Right::Publish)?;
                form.as_ref().map_or(Ok(()), |form| self.may_relate(form))
            }
            Action::Publish { preconditions, .. } => {
                self.needs(Right::Publish)?;
                preconditions.as_ref().map_or(Ok(()), |form| self.may_relate(form))
            }
            Action::Associate(children) => {
                self.needs(Right::Publish)?;
                let mut added = children.iter().filter(|(_, is_added)| *is_added);
                added.try_for_each(|(child, _)| self.needs_at(Right::Subscribe, child))
            }
            Action::Retract { .. }
            | Action::Purge
            | Action::Delete { .. }
            | Action::Configuration
            | Action::Subscriptions { .. }
            | Action::ModifySubscriptions(_)
            | Action::Affiliations { .. }
            | Action::ModifyAffiliations(_) => self.needs(Right::Publish),
        }
    }

    /// Checks a right at this node.
    ///
    /// # Errors
    /// `forbidden`.
    pub(super) fn needs(&mut self, right: Right) -> Result<(), StanzaError> {
        let address = self.address;
        self.needs_at(right, &address.node)
    }

    /// The answer of a request, unless that has set or removed the retained value without the right. The writes decide,
    /// so no kind of request gets past it.
    pub(super) fn unless_retained(&mut self, answer: Answer) -> Answer {
        if self.governed.is_some() && answer.is_ok() {
            let key = retained_key(self.own_slot(), self.address.entity());
            let changes =
                |write: &Write| matches!(write, Write::Put(..)) || !matches!(self.rows.before.row(&key), Ok(None));
            if self
                .rows
                .writes()
                .iter()
                .any(|write| *write.key() == key && changes(write))
            {
                self.needs(Right::Retain)?;
            }
        }
        answer
    }

    /// Whether the rules let the requester read another node of the service.
    pub(super) fn rules_show(&self, node: &NodeId) -> bool {
        self.governed.as_ref().is_none_or(|governed| {
            let node = NodeAddress::new(self.address.service.clone(), node.clone());
            governed.reads(&self.facts(), self.origin, &node)
        })
    }

    /// Has an aggregator read its sources with the rights of this requester from now on.
    pub(super) fn note_reader(&mut self, node: &mut Node) {
        if let Some(governed) = &self.governed
            && node.config.is_aggregator()
            && self.feature_level >= levels::RULES
        {
            let is_delegated = self.feature_level >= levels::DELEGATION && self.config.is_account(self.origin);
            let given = governed.identity.grant().map(|grant| grant.identity.clone());
            node.row.reader = Some(Box::new(ReaderRow {
                address: self.origin.as_str().to_owned(),
                identity: governed.identity.as_deref().cloned(),
                given: is_delegated.then_some(given.unwrap_or_default()),
            }));
            if is_delegated {
                self.effects.push(NodeEffect::ReadAs(self.origin.bare_str().to_owned()));
            }
        }
    }

    /// Whether the rules let an aggregator read a node below it. One from before the rules reads as its creator.
    pub(super) fn may_aggregate_from(&mut self, node: &Node, source: &NodeId) -> Result<bool, StanzaError> {
        if !is_enforced(self.config, &self.address.service) {
            return Ok(true);
        }
        let (address, identity) = match &node.row.reader {
            Some(reader) => (&reader.address, self.present_identity(node, reader)?),
            None => (&node.row.creator, None),
        };
        let reader = Party::named(address, identity.as_ref());
        let source = NodeAddress::new(self.address.service.clone(), source.clone());
        Ok(ask(&self.facts(), &reader, Right::Subscribe, &topic_of(&source)).is_ok())
    }

    /// The identity that an aggregator's reader would have now. A shard that lacks the account's asks for it.
    fn present_identity(&mut self, node: &Node, reader: &ReaderRow) -> Result<Option<Identity>, StanzaError> {
        let account = account_of(&reader.address);
        let is_account = || Jid::parse(account).is_ok_and(|jid| self.config.is_account(&jid));
        if reader.given.is_none() && !(self.feature_level >= levels::DELEGATION && is_account()) {
            return Ok(reader.identity.clone());
        }
        let key = Delegation::key(self.own_slot(), account);
        let copy = self.rows.read::<Delegation>(&key)?;
        if copy.is_none() {
            self.rows.put(key, &Delegation::default());
            self.effects.push(NodeEffect::ReadAs(account.to_owned()));
        }
        match (copy.and_then(|copy| copy.identity), &reader.given) {
            (Some(own), Some(given)) => return Ok(Some(own.with(given))),
            (Some(own), None) => self.note_given(node.clone(), &own),
            (None, _) => {}
        }
        Ok(reader.identity.clone())
    }

    /// Completes the reader of an older aggregator: what its account does not have counts as given by its login.
    fn note_given(&mut self, mut node: Node, own: &Identity) {
        if let Some(reader) = &mut node.row.reader {
            let given = reader.given.insert(reader.identity.clone().unwrap_or_default());
            given.roles.retain(|role| !own.roles.contains(role));
            given
                .attributes
                .retain(|name, value| own.attributes.get(name) != Some(value));
            self.put_node(&node);
        }
    }

    fn needs_at(&mut self, right: Right, node: &NodeId) -> Result<(), StanzaError> {
        let facts = self.facts();
        let Some(governed) = &mut self.governed else {
            return Ok(());
        };
        let topic = topic_of(&NodeAddress::new(self.address.service.clone(), node.clone())).into_owned();
        let decision = ask(
            &facts,
            &Party::at(self.origin, governed.identity.as_deref()),
            right,
            &topic,
        );
        governed.needed.push((right, topic));
        decision.map_err(|denial| denial.error())
    }

    fn needs_any_right(&mut self) -> Result<(), StanzaError> {
        let identity = self.governed.as_ref().and_then(|governed| governed.identity.as_deref());
        let (party, config, topic) = (Party::at(self.origin, identity), self.config, topic_of(self.address));
        let may_publish = ask(&self.facts(), &party, Right::Publish, &topic).is_ok();
        // A dry run counts the request only if it would refuse both.
        let domain = config.domain_of(self.address.service.as_str()).unwrap_or_default();
        let (owners, publishing) = (
            Owners::new(self.rows.before, self.own_slot(), config).noting(self.needs),
            Attempt::of(Right::Publish, &topic),
        );
        let would_publish = party.as_subject(|it| {
            config
                .verdict_on_trial(domain, &it.among(&owners), publishing)
                .permits()
        });
        match may_publish && would_publish {
            true => Ok(()),
            false => self
                .needs(Right::Subscribe)
                .or_else(|error| may_publish.then_some(()).ok_or(error)),
        }
    }

    /// A relation carries the child's values to the parent, which may be an aggregator with other readers. So it needs
    /// the rights to read the one and to write the other.
    fn may_relate(&mut self, form: &Form) -> Result<(), StanzaError> {
        let Kinship { collections, children } = Kinship::of(form)?;
        for collection in collections.iter().flatten() {
            self.needs(Right::Subscribe)?;
            self.needs_at(Right::Publish, collection)?;
        }
        let mut children = children.iter().flatten();
        children.try_for_each(|child| self.needs_at(Right::Subscribe, child))
    }
}

impl<'a> Evaluation<'a> {
    /// The facts that the node's shard has.
    pub(super) fn facts(&self) -> Facts<'a> {
        Facts::new(self.config, self.rows.before, self.own_slot()).noting(self.needs)
    }

    /// Has the request note the copies of owners that its decisions miss.
    pub(super) fn note_needs(&mut self) {
        let engine = self
            .topic
            .engine
            .filter(|it| self.governed.is_some() && it.may_lack_copies());
        self.needs = engine.map(Engine::needs);
    }

    /// The answer of a request, unless a decision has missed a copy, or the shard does not follow an aggregator's reader yet.
    pub(super) fn unless_lacking(&mut self, answer: Answer) -> Answer {
        let Some(engine) = self.topic.engine.filter(|_| self.needs.is_some()) else {
            return answer;
        };
        for effect in &self.effects {
            if let NodeEffect::ReadAs(account) = effect {
                engine.lacks(engine.need_to_follow(account), self.rows.before);
            }
        }
        if let Some(governed) = self.governed.as_ref().filter(|_| engine.has_dry_runs()) {
            // A dry run decides again about these rights when they are recorded.
            let owners = Owners::new(self.rows.before, self.own_slot(), self.config).noting(self.needs);
            let domain = self.config.domain_of(self.address.service.as_str()).unwrap_or_default();
            Party::at(self.origin, governed.identity.as_deref()).as_subject(|it| {
                for (right, topic) in &governed.needed {
                    let _ = self
                        .config
                        .verdict_on_trial(domain, &it.among(&owners), Attempt::of(*right, topic));
                }
            });
        }
        if !engine.lacks_copies(self.rows.before) {
            return answer;
        }
        (self.labels.denial, self.strained) = (None, None);
        self.topic.invalid.clear();
        Err(Refusal::AskOwners)
    }

    /// The requester, with the identity that its request has brought.
    pub(super) fn requester(&self) -> Party<'a, '_> {
        Party::at(self.origin, self.labels.identity.as_deref())
    }

    /// Whether an item is kept from a reader because it is from before the owner of the thing that its node names.
    /// Only the requester's roles are known here; the reader's shard asks about the rest.
    pub(super) fn hides(&self, item: &ItemRow, reader: &Jid) -> bool {
        let identity = self
            .labels
            .identity
            .as_deref()
            .filter(|_| reader.bare_str() == self.origin.bare_str());
        let topic = topic_of(self.address);
        let check = ReadCheck::Age(Age::At(&topic, item.at));
        check_read(&self.facts(), &Party::at(reader, identity), check).is_err()
    }

    /// Whether the node's name has that of a thing whose owner this shard does not know.
    pub(super) fn is_undated(&self, item: &ItemRow) -> bool {
        let (owners, topic) = (
            Owners::new(self.rows.before, self.own_slot(), self.config),
            topic_of(self.address),
        );
        self.config.date_value(&owners, &topic, item.at) == Dating::Unknown && self.config.names_thing(&topic)
    }

    /// The items of a page of the history that the requester gets.
    pub(super) fn shown<'i>(&self, page: &'i [(String, ItemRow)]) -> Vec<ReadPermit<'a, &'i (String, ItemRow)>> {
        let (facts, topic) = (self.facts(), topic_of(self.address));
        let permit = |entry: &'i (String, ItemRow)| {
            let label = self.label_of(&entry.1);
            let content = Content::item(&topic, entry.1.at, label.as_ref());
            may_read(&facts, &self.requester(), entry, &content).ok()
        };
        page.iter()
            .filter(|(_, item)| !self.is_void(item))
            .filter_map(permit)
            .collect()
    }
}

/// Asks for a right at a qualified topic, as far as it does not depend on the node.
fn ask(facts: &Facts<'_>, party: &Party<'_, '_>, right: Right, topic: &str) -> Result<(), Denial> {
    match right {
        Right::Subscribe => check_read(facts, party, ReadCheck::Topic(topic)),
        _ => may_write(facts, party, topic, &Target::Action(right, topic)).map(drop),
    }
}

/// Whether rules are in force at the nodes of this service or account. Those of a dry run are not.
pub(super) fn is_enforced(config: &Config, service: &BareJid) -> bool {
    config.policies.have_rules()
        && service.local().is_none()
        && config
            .domain_of(service.as_str())
            .is_some_and(|domain| config.policies.rules_of(domain).is_some())
}

/// Whether the unowned nodes of this service are open: rules are in force, and all shards are known to have some.
pub(super) fn opens_nodes(config: &Config, service: &BareJid) -> bool {
    let is_final = |domain: &str| !config.policies.is_provisional(domain);
    is_enforced(config, service) && config.domain_of(service.as_str()).is_some_and(is_final)
}
