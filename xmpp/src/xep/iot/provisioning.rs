//! Provisioning (XEP-0324): a device's query and its decision, the question to the owner, and the owner's rule.
//!
//! Requests without a type here are made with [`Generation::element`]: `clearCache` of [`Interface::Decisions`];
//! `clearCache`, `deleteRules` (both with the thing's `jid`), `getDevices` and `getQuestions` of [`Interface::Rules`].

use super::selection::Named;
use super::{
    Generation, Interface, NodeRef, Selection, TokenKind, child_of, flag, malformed, missing, own_children, required,
    required_address, set_text, text, unknown,
};
use crate::jid::BareJid;
use crate::stanza::StanzaError;
use crate::xml::Element;

/// What a caller wants of a thing. The numbers are on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// A presence subscription (§3.2).
    Befriend = 0,
    /// Sensor data (§3.3).
    Read = 1,
    /// Control (§3.4).
    Control = 2,
}

impl Action {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Befriend, Self::Read, Self::Control];

    const fn stem(self) -> &'static str {
        ["isFriend", "canRead", "canControl"][self as usize]
    }

    fn of(element: &Element, suffix: &str) -> Result<Self, StanzaError> {
        let stem = element.name().strip_suffix(suffix);
        Self::ALL
            .into_iter()
            .find(|action| stem == Some(action.stem()))
            .ok_or_else(|| unknown(element))
    }

    fn element(self, suffix: &str, ns: &'static str, jid: &BareJid) -> Element {
        Element::new([self.stem(), suffix].concat(), ns).with_attr("jid", jid.as_str())
    }

    const fn named(self, interface: Interface) -> Named {
        match (self, interface) {
            (Self::Control, Interface::Decisions) => Named::LongParameter,
            (Self::Control, _) => Named::Parameter,
            _ => Named::Field,
        }
    }
}

/// A device asks whether a caller may do something, in an iq get.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Query {
    /// What the caller wants.
    pub action: Action,
    /// The caller.
    pub caller: BareJid,
    /// What its request is about.
    pub selection: Selection,
}

impl Query {
    /// Reads `<isFriend/>`, `<canRead/>` or `<canControl/>`.
    pub fn parse(element: &Element) -> Result<Self, StanzaError> {
        Ok(Self {
            action: Action::of(element, "")?,
            caller: required_address(element, "jid")?,
            selection: Selection::of(element)?,
        })
    }

    /// Writes the query.
    pub fn to_element(&self, generation: Generation) -> Element {
        let element = self
            .action
            .element("", generation.ns(Interface::Decisions), &self.caller);
        self.selection.onto(element, self.action.named(Interface::Decisions))
    }

    /// Writes the decision: the part of the request that is allowed, or `None` for a denial.
    pub fn decision(&self, generation: Generation, allowed: Option<&Selection>) -> Element {
        let element = self
            .action
            .element("Response", generation.ns(Interface::Decisions), &self.caller);
        let element = element.with_attr("result", allowed.is_some().to_string());
        match allowed {
            Some(allowed) => allowed.onto(element, self.action.named(Interface::Decisions)),
            None => element,
        }
    }

    /// Reads what [`Self::decision`] writes.
    pub fn parse_decision(element: &Element) -> Result<Option<Selection>, StanzaError> {
        Action::of(element, "Response")?;
        result(element)?.then(|| Selection::of(element)).transpose()
    }
}

/// A query that no rule decides, in a message to the owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    /// The thing that was asked.
    pub thing: BareJid,
    /// Names the question.
    pub key: String,
    /// The query; it has one node at most.
    pub query: Query,
}

impl Question {
    /// Reads a question.
    pub fn parse(element: &Element) -> Result<Self, StanzaError> {
        let mut query = Query::parse(element)?;
        let thing = std::mem::replace(&mut query.caller, required_address(element, "remoteJid")?);
        Ok(Self {
            thing,
            key: text(element, "key"),
            query,
        })
    }

    /// Writes the question.
    pub fn to_element(&self, generation: Generation) -> Element {
        let Query {
            action,
            caller,
            selection,
        } = &self.query;
        let element = action.element("", generation.ns(Interface::Rules), &self.thing);
        selection.onto(
            element
                .with_attr("remoteJid", caller.as_str())
                .with_attr("key", &self.key),
            action.named(Interface::Rules),
        )
    }

    /// The rule that answers it for this caller alone.
    pub fn answer(&self, allow: bool) -> Rule {
        Rule {
            node: self.query.selection.nodes.first().cloned().unwrap_or_default(),
            key: self.key.clone(),
            ..Rule::new(
                self.thing.clone(),
                self.query.action,
                Scope::Caller(self.query.caller.clone()),
                allow,
            )
        }
    }
}

/// The callers that a rule is for. The first that has a rule decides, in this order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    /// One account.
    Caller(BareJid),
    /// The holders of a token.
    Token(TokenKind, String),
    /// All accounts of the domain of this address.
    Domain(BareJid),
    /// All callers.
    All,
}

/// An owner's rule, in an iq set. It replaces the one for the same thing, action and scope.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    /// The thing.
    pub thing: BareJid,
    /// Its node.
    pub node: NodeRef,
    /// The question that it answers; may be empty.
    pub key: String,
    /// What it is about.
    pub action: Action,
    /// The callers.
    pub scope: Scope,
    /// Whether they may.
    pub allow: bool,
    /// The names and types that are allowed, when not all are.
    pub partial: Option<Selection>,
}

impl Rule {
    /// A rule for all fields or parameters of a device.
    pub fn new(thing: BareJid, action: Action, scope: Scope, allow: bool) -> Self {
        Self {
            thing,
            node: NodeRef::default(),
            key: String::new(),
            action,
            scope,
            allow,
            partial: None,
        }
    }

    /// Reads `<isFriendRule/>`, `<canReadRule/>` or `<canControlRule/>`. An element that it does not know is an error:
    /// a misspelt restriction must not allow more than was meant.
    pub fn parse(element: &Element) -> Result<Self, StanzaError> {
        let caller = || required_address(element, "remoteJid");
        let (mut scopes, mut nodes, mut partials) = (Vec::new(), Vec::new(), Vec::new());
        match element.attr("range") {
            None | Some("Caller") => {}
            Some("Domain") => scopes.push(Scope::Domain(caller()?.to_domain())),
            Some("All") => scopes.push(Scope::All),
            Some(_) => return Err(malformed("range is Caller, Domain or All")),
        }
        nodes.extend(Some(NodeRef::of(element)).filter(|node| !node.is_device()));
        for child in own_children(element) {
            let token = |kind| required(child, "token").map(|token| Scope::Token(kind, token.to_owned()));
            match child.name() {
                "node" | "nd" => nodes.push(NodeRef::of(child)),
                "partial" => partials.push(Selection::of(child)?),
                "fromJid" => scopes.push(Scope::Caller(caller()?)),
                "fromDomain" => scopes.push(Scope::Domain(caller()?.to_domain())),
                "fromUser" => scopes.push(token(TokenKind::User)?),
                "fromDevice" => scopes.push(token(TokenKind::Device)?),
                "fromService" => scopes.push(token(TokenKind::Service)?),
                "all" => scopes.push(Scope::All),
                _ => return Err(unknown(child)),
            }
        }
        if scopes.len().max(nodes.len()).max(partials.len()) > 1 {
            return Err(malformed(
                "a rule has one kind of caller, one node and one <partial/> at most",
            ));
        }
        let action = Action::of(element, "Rule")?;
        if partials
            .iter()
            .any(|partial| partial.names.is_empty() && (action != Action::Read || partial.types.is_empty()))
        {
            return Err(malformed("<partial/> names nothing"));
        }
        Ok(Self {
            thing: required_address(element, "jid")?,
            node: nodes.pop().unwrap_or_default(),
            key: text(element, "key"),
            action,
            scope: scopes.pop().map_or_else(|| caller().map(Scope::Caller), Ok)?,
            allow: result(element)?,
            partial: partials.pop(),
        })
    }

    /// Writes the rule.
    pub fn to_element(&self, generation: Generation) -> Element {
        let mut rule = self
            .action
            .element("Rule", generation.ns(Interface::Rules), &self.thing)
            .with_attr("result", self.allow.to_string());
        set_text(&mut rule, "key", &self.key);
        if let Scope::Caller(caller) | Scope::Domain(caller) = &self.scope {
            rule.set_attr("remoteJid", caller.as_str());
        }
        if !self.node.is_device() {
            rule.push_child(self.node.onto(child_of(&rule, generation.word("node", "nd"))));
        }
        if let Some(partial) = &self.partial {
            rule.push_child(partial.onto(child_of(&rule, "partial"), self.action.named(Interface::Rules)));
        }
        let (range, child) = match &self.scope {
            Scope::Caller(_) => ("Caller", "fromJid"),
            Scope::Domain(_) => ("Domain", "fromDomain"),
            Scope::All => ("All", "all"),
            Scope::Token(kind, token) => {
                let scope = child_of(&rule, ["fromUser", "fromDevice", "fromService"][*kind as usize]);
                return rule.with_child(scope.with_attr("token", token));
            }
        };
        match self.action {
            Action::Befriend => rule.set_attr("range", range),
            _ => rule.push_child(child_of(&rule, child)),
        }
        rule
    }
}

fn result(element: &Element) -> Result<bool, StanzaError> {
    flag(element, "result")?.ok_or_else(|| missing(element, "result"))
}
