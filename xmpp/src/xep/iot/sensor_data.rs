//! Sensor data (XEP-0323): a request, and the responses that follow it in an iq result and in messages.

use super::selection::Named;
use super::{
    Field, Generation, Interface, NodeRef, Selection, flag, malformed, own_children, required, set_flag, set_text,
    text, unknown,
};
use crate::stanza::StanzaError;
use crate::xml::Element;

/// Each field gets a copy of its node and timestamp, so together they may have no more bytes than this.
const CONTEXT_BYTES_MAX: usize = 512;

/// A request to read, in an iq get.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReadRequest {
    /// Names the read among those of its sender. A 32-bit number in the XEPs.
    pub id: String,
    /// What is to be read.
    pub selection: Selection,
    /// History from this `xs:dateTime` on; may be empty.
    pub from: String,
    /// History up to this time; may be empty.
    pub to: String,
    /// When to read; empty for at once.
    pub when: String,
}

impl ReadRequest {
    /// Reads `<req/>`.
    pub fn parse(element: &Element) -> Result<Self, StanzaError> {
        let [from, to, when] = ["from", "to", "when"].map(|name| text(element, name));
        Ok(Self {
            id: id_of(element)?.to_owned(),
            selection: Selection::of(element)?,
            from,
            to,
            when,
        })
    }

    /// Writes `<req/>`.
    pub fn to_element(&self, generation: Generation) -> Element {
        let mut element = with_id(generation, "req", &self.id);
        for (name, value) in [("from", &self.from), ("to", &self.to), ("when", &self.when)] {
            set_text(&mut element, name, value);
        }
        self.selection.onto(element, Named::Field)
    }
}

/// The id of the read or subscription that an element is about.
pub fn id_of(element: &Element) -> Result<&str, StanzaError> {
    required(element, Generation::used_by(element).word("seqnr", "id"))
}

/// An element that has nothing but the id of a read, such as `cancel` or `cancelled`.
pub fn with_id(generation: Generation, name: &'static str, id: &str) -> Element {
    generation
        .element(Interface::SensorData, name)
        .with_attr(generation.word("seqnr", "id"), id)
}

/// A node that could not be read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Failure {
    /// The node.
    pub node: NodeRef,
    /// When, as an `xs:dateTime`.
    pub timestamp: String,
    /// Why.
    pub text: String,
}

/// A part of what was read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Readout {
    /// The values.
    pub fields: Vec<Field>,
    /// What could not be read.
    pub failures: Vec<Failure>,
    /// Whether this is the last part.
    pub done: bool,
}

/// What a device says about a read. In the XEPs the iq result is always `Accepted`; in the newer generations it may be
/// any of these.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// Messages follow.
    Accepted {
        /// The read waits for its time or for others.
        queued: bool,
    },
    /// The read has begun.
    Started,
    /// Values and failures; `<done/>` is a last part without either.
    Readout(Readout),
}

impl Response {
    /// Reads a response; [`id_of`] says which read it belongs to.
    pub fn parse(element: &Element) -> Result<Self, StanzaError> {
        let is = |name| flag(element, name).map(|value| value == Some(true));
        let done = match element.name() {
            "accepted" => return Ok(Self::Accepted { queued: is("queued")? }),
            "started" => return Ok(Self::Started),
            "done" => true,
            "fields" | "failure" => is("done")?,
            "resp" => !is("more")?,
            _ => return Err(unknown(element)),
        };
        let mut readout = Readout {
            done,
            ..Readout::default()
        };
        readout.collect(element, &NodeRef::default(), "")?;
        Ok(Self::Readout(readout))
    }

    /// The elements, each for a stanza of its own: one, or two where the XEPs keep fields and failures apart.
    pub fn to_elements(&self, generation: Generation, id: &str) -> Vec<Element> {
        match self {
            Self::Accepted { queued } => {
                let mut accepted = with_id(generation, "accepted", id);
                set_flag(&mut accepted, "queued", *queued);
                vec![accepted]
            }
            Self::Started => vec![with_id(generation, "started", id)],
            Self::Readout(readout) if generation == Generation::Xep => readout.to_xep(id),
            Self::Readout(readout) => vec![readout.to_resp(generation, id)],
        }
    }
}

impl Readout {
    fn collect(&mut self, parent: &Element, node: &NodeRef, timestamp: &str) -> Result<(), StanzaError> {
        if node.id.len() + node.source.len() + node.partition.len() + timestamp.len() > CONTEXT_BYTES_MAX {
            return Err(malformed("a node or a timestamp is too long"));
        }
        for child in own_children(parent) {
            let failure = |node, timestamp| Failure {
                node,
                timestamp,
                text: child.text(),
            };
            match child.name() {
                "node" | "nd" => self.collect(child, &NodeRef::of(child), timestamp)?,
                "timestamp" => self.collect(child, node, required(child, "value")?)?,
                "ts" => self.collect(child, node, required(child, "v")?)?,
                "error" => self
                    .failures
                    .push(failure(NodeRef::of(child), text(child, "timestamp"))),
                "err" => self.failures.push(failure(node.clone(), timestamp.to_owned())),
                // A reference to content elsewhere has no value.
                "x" => {}
                _ => self.fields.push(Field::parse(child, node, timestamp)?),
            }
        }
        Ok(())
    }

    fn to_xep(&self, id: &str) -> Vec<Element> {
        let generation = Generation::Xep;
        let mut parts = Vec::new();
        if !self.fields.is_empty() || self.failures.is_empty() {
            parts.push(with_id(generation, "fields", id).with_children(self.nested_fields(generation)));
        }
        if !self.failures.is_empty() {
            let errors = self.failures.iter().map(|failure| {
                let error = generation
                    .element(Interface::SensorData, "error")
                    .with_attr("nodeId", "");
                failure
                    .node
                    .onto(error)
                    .with_attr("timestamp", &failure.timestamp)
                    .with_text(&failure.text)
            });
            parts.push(with_id(generation, "failure", id).with_children(errors));
        }
        if let Some(last) = parts.last_mut() {
            set_flag(last, "done", self.done);
        }
        parts
    }

    fn to_resp(&self, generation: Generation, id: &str) -> Element {
        let failures = self.failures.iter().flat_map(|failure| {
            let error = generation
                .element(Interface::SensorData, "err")
                .with_text(&failure.text);
            in_node(
                generation,
                &failure.node,
                vec![timestamp(generation, &failure.timestamp).with_child(error)],
            )
        });
        let mut resp = with_id(generation, "resp", id);
        set_flag(&mut resp, "more", !self.done);
        resp.with_children(self.nested_fields(generation))
            .with_children(failures)
    }

    fn nested_fields(&self, generation: Generation) -> impl Iterator<Item = Element> {
        self.fields.chunk_by(|a, b| a.node == b.node).flat_map(move |of_node| {
            let times = of_node.chunk_by(|a, b| a.timestamp == b.timestamp).map(|of_time| {
                let fields = of_time.iter().map(|field| field.to_element(generation));
                timestamp(generation, &of_time[0].timestamp).with_children(fields)
            });
            in_node(generation, &of_node[0].node, times.collect())
        })
    }
}

fn timestamp(generation: Generation, at: &str) -> Element {
    let element = generation.element(Interface::SensorData, generation.word("timestamp", "ts"));
    element.with_attr(generation.word("value", "v"), at)
}

/// XEP-0323 wants a node also for the device itself.
fn in_node(generation: Generation, node: &NodeRef, children: Vec<Element>) -> Vec<Element> {
    if node.is_device() && generation != Generation::Xep {
        return children;
    }
    let element = generation.element(Interface::SensorData, generation.word("node", "nd"));
    vec![
        node.onto(element.with_attr(generation.word("nodeId", "id"), ""))
            .with_children(children),
    ]
}
