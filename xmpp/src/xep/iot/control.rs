//! Control (XEP-0325): setting parameters, and what was really set.

use super::selection::Named;
use super::{Generation, Interface, NodeRef, Selection, TokenKind, Value, own_children, renamed, rewritten, text};
use crate::stanza::StanzaError;
use crate::xep::data_forms;
use crate::xml::Element;

/// A request to set parameters, in an iq set or a message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SetRequest {
    /// The nodes; none for the device itself.
    pub nodes: Vec<NodeRef>,
    /// Names and values, in the order in which they are to be set.
    pub parameters: Vec<(String, Value)>,
    /// A submitted control form (§3.3.3), whose fields are parameters, too.
    pub form: Option<Element>,
    /// The tokens of the caller.
    pub tokens: Vec<(TokenKind, String)>,
}

impl SetRequest {
    /// Reads `<set/>`.
    pub fn parse(element: &Element) -> Result<Self, StanzaError> {
        let generation = Generation::used_by(element);
        let Selection { nodes, tokens, .. } = Selection::of(element)?;
        let parameters = own_children(element).filter(|child| child.name() != generation.word("node", "nd"));
        let parameters = parameters.map(|child| Value::parse(child, generation, Interface::Control));
        Ok(Self {
            nodes,
            parameters: parameters.collect::<Result<_, _>>()?,
            form: element.child("x", data_forms::NS).cloned(),
            tokens,
        })
    }

    /// Writes `<set/>`.
    pub fn to_element(&self, generation: Generation) -> Element {
        let head = Selection {
            names: Vec::new(),
            ..self.selection()
        };
        let parameters = self
            .parameters
            .iter()
            .map(|(name, value)| value.to_element(name, generation, Interface::Control));
        head.onto(generation.element(Interface::Control, "set"), Named::Parameter)
            .with_children(parameters)
            .with_children(self.form.clone())
    }

    /// Its nodes, its tokens and the names of all its parameters.
    pub fn selection(&self) -> Selection {
        let in_form = self
            .form
            .iter()
            .flat_map(Element::children)
            .filter_map(|field| field.attr("var"));
        let names = self.parameters.iter().map(|(name, _)| name.as_str()).chain(in_form);
        Selection {
            nodes: self.nodes.clone(),
            names: names.map(str::to_owned).collect(),
            tokens: self.tokens.clone(),
            ..Selection::default()
        }
    }

    /// Leaves only the nodes and parameters that are allowed.
    pub fn restrict(&mut self, allowed: &Selection) {
        self.nodes.retain(|node| allowed.has_node(node));
        self.parameters.retain(|(name, _)| allowed.has_name(name));
        self.form = self.form.as_ref().map(|form| restricted_form(form, allowed));
    }
}

/// The result of a `<set/>`: the nodes and parameters that were set, or none when all were. [`Selection::of`] reads it.
pub fn response(generation: Generation, set: &Selection) -> Element {
    let mut element = generation.element(Interface::Control, generation.word("setResponse", "resp"));
    if generation == Generation::Xep {
        // As in XEP-0324 §3.4.2. Libraries that follow earlier versions of XEP-0325 depend on it.
        element.set_attr("responseCode", "OK");
    }
    set.onto(element, Named::Parameter)
}

/// Writes `<getForm/>`. [`Selection::of`] reads it.
pub fn form_request(generation: Generation, nodes: &[NodeRef]) -> Element {
    let selection = Selection {
        nodes: nodes.to_vec(),
        ..Selection::default()
    };
    selection.onto(generation.element(Interface::Control, "getForm"), Named::Parameter)
}

/// A control form without the fields that are not allowed.
pub fn restricted_form(form: &Element, allowed: &Selection) -> Element {
    let is_allowed = |child: &&Element| child.attr("var").is_none_or(|name| allowed.has_name(name));
    renamed(form, form.name(), form.ns()).with_children(form.children().filter(is_allowed).cloned())
}

/// Why a parameter was not set: an application condition of the stanza error (§3.1.3).
pub fn parameter_error(generation: Generation, name: &str, reason: &str) -> Element {
    generation
        .element(Interface::Control, "paramError")
        .with_attr(generation.word("var", "n"), name)
        .with_text(reason)
}

/// A control form or an error, with its parameter groups and parameter errors in another generation.
pub fn translated(element: &Element, to: Generation) -> Element {
    rewritten(
        element,
        &|element| match (Generation::of(element.ns())?, element.name()) {
            ((from, Interface::Control), "paramError") => {
                Some(parameter_error(to, &text(element, from.word("var", "n")), ""))
            }
            ((_, Interface::Control), "parameterGroup" | "pGroup") => Some(renamed(
                element,
                to.word("parameterGroup", "pGroup"),
                to.ns(Interface::Control),
            )),
            _ => None,
        },
    )
}
