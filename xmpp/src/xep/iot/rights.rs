//! Heronry's additions to the rules of owners: roles, and the rights that a domain's policy gives.

use super::provisioning::{Action, Rule};
use super::{Generation, NS_HERONRY, flag, malformed, required};
use crate::stanza::StanzaError;
use crate::xml::Element;

/// By [`Action`].
const ACTIONS: [&str; 3] = ["befriend", "read", "control"];

const FROM_ROLE: &str = "fromRole";

/// An owner's rule, which may be for a role: then `<fromRole name='fitter'/>` stands where `<all/>` would.
#[derive(Clone, Debug)]
pub struct AnyRule {
    /// With a role, its scope is all callers.
    pub rule: Rule,
    /// The role that these callers need.
    pub role: Option<String>,
}

/// A right to a thing that its domain's policy gives, or takes away from those that it gives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Standing {
    /// Reading or control.
    pub action: Action,
    /// An account, `role:NAME` or a domain.
    pub who: String,
    /// Those of them for which it does not hold.
    pub except_who: Vec<String>,
    /// Whether they may.
    pub allow: bool,
    /// Whether it holds against the owner's rules.
    pub despite_owner: bool,
    /// The line of its rule in the policy.
    pub line: u32,
}

/// The answer to `<getRules all='true'/>`.
#[derive(Clone, Debug, Default)]
pub struct Rights {
    /// What the owner has decided.
    pub rules: Vec<AnyRule>,
    /// What the policy says.
    pub standing: Vec<Standing>,
}

impl Rights {
    /// Reads `<rules/>`.
    pub fn parse(element: &Element) -> Result<Self, StanzaError> {
        let mut rights = Self::default();
        for child in element.children() {
            match child.is("standing", NS_HERONRY) {
                true => rights.standing.push(Standing::parse(child)?),
                false => rights.rules.push(AnyRule::parse(child)?),
            }
        }
        Ok(rights)
    }
}

impl Standing {
    /// Writes `<standing/>`.
    pub fn to_element(&self) -> Element {
        let named = |name: &'static str, who: &str| Element::new(name, NS_HERONRY).with_attr("who", who);
        named("standing", &self.who)
            .with_attr("action", ACTIONS[self.action as usize])
            .with_attr("result", self.allow.to_string())
            .with_attr("despiteOwner", self.despite_owner.to_string())
            .with_attr("line", self.line.to_string())
            .with_children(self.except_who.iter().map(|who| named("except", who)))
    }

    fn parse(element: &Element) -> Result<Self, StanzaError> {
        let who = |element: &Element| required(element, "who").map(str::to_owned);
        let action = Action::ALL
            .into_iter()
            .find(|it| element.attr("action") == Some(ACTIONS[*it as usize]));
        Ok(Self {
            action: action.ok_or_else(|| malformed("action is read or control"))?,
            who: who(element)?,
            except_who: element.children().map(who).collect::<Result<_, _>>()?,
            allow: flag(element, "result")? == Some(true),
            despite_owner: flag(element, "despiteOwner")? == Some(true),
            line: required(element, "line")?
                .parse()
                .map_err(|_| malformed("line is a number"))?,
        })
    }
}

impl AnyRule {
    /// As [`Rule::parse`].
    pub fn parse(element: &Element) -> Result<Self, StanzaError> {
        let Some(from) = element.child(FROM_ROLE, element.ns()) else {
            return Rule::parse(element).map(|rule| Self { rule, role: None });
        };
        let role = required(from, "name")?;
        let all = |child: &Element| match child.is(FROM_ROLE, element.ns()) {
            true => Element::new("all", element.ns().to_owned()),
            false => child.clone(),
        };
        Ok(Self {
            rule: Rule::parse(&emptied(element).with_children(element.children().map(all)))?,
            role: Some(role.to_owned()),
        })
    }

    /// As [`Rule::to_element`]. A service that knows no roles refuses it.
    pub fn to_element(&self, generation: Generation) -> Element {
        let mut element = self.rule.to_element(generation);
        let Some(role) = &self.role else { return element };
        element.remove_attr("range");
        let from = Element::new(FROM_ROLE, element.ns().to_owned()).with_attr("name", role);
        let others = element.children().filter(|child| child.name() != "all");
        emptied(&element).with_children(others.cloned()).with_child(from)
    }
}

fn emptied(element: &Element) -> Element {
    let empty = Element::new(element.name().to_owned(), element.ns().to_owned());
    let attributes = element.attrs().filter(|it| it.ns().is_empty());
    attributes.fold(empty, |empty, it| empty.with_attr(it.name().to_owned(), it.value()))
}
