//! Nodes: a thing itself, and the devices behind it when it is a concentrator (XEP-0326).

use std::collections::BTreeMap;

use heronry_xmpp::{
    stanza::StanzaError,
    xep::iot::{
        self, Generation, Interface, NodeRef, Selection, TagValue, Tags, Value, concentrator,
        control::{self, SetRequest},
        sensor_data::{Readout, Response},
    },
    xml::Element,
};

use super::device::{Control, Device, Parameter, Sensor};

/// The operations of XEP-0326 that a concentrator answers.
const OPERATIONS: [&str; 10] = [
    "getCapabilities",
    "getAllDataSources",
    "getRootDataSources",
    "containsNode",
    "containsNodes",
    "getNode",
    "getNodes",
    "getAllNodes",
    "getRootNodes",
    "getChildNodes",
];

/// A device behind a [concentrator](super::Thing::node), such as a sensor on its bus.
///
/// One with tags is registered as a thing of its own, which another owner can claim. One without belongs to the
/// concentrator's owner.
#[derive(Default)]
#[must_use]
pub struct Node {
    pub(super) tags: Tags,
    invalid_tag: Option<StanzaError>,
    pub(super) device: Device,
}

/// A thing's own node, and those behind it.
#[derive(Default)]
pub(super) struct Nodes {
    pub(super) own: Node,
    behind: BTreeMap<NodeRef, Node>,
}

impl Node {
    /// A node with this id, which must not be empty.
    pub fn new(id: &str) -> Self {
        let mut node = Self::default();
        node.device.node = NodeRef::new(id);
        node.invalid_tag = id.is_empty().then(|| iot::malformed("a node needs an id"));
        node
    }

    /// As [`Thing::tag`](super::Thing::tag). A node that has tags needs a `KEY`.
    pub fn tag(mut self, name: &str, value: impl Into<TagValue>) -> Self {
        if let Err(error) = self.tags.insert(name, value) {
            self.invalid_tag.get_or_insert(error);
        }
        self
    }

    /// As [`Thing::sensor`](super::Thing::sensor).
    pub fn sensor<V: Into<Value>>(self, name: &str, unit: &str, mut read: impl FnMut() -> V + Send + 'static) -> Self {
        self.try_sensor(name, unit, move || Ok(read()))
    }

    /// As [`Thing::try_sensor`](super::Thing::try_sensor).
    pub fn try_sensor<V: Into<Value>>(
        mut self,
        name: &str,
        unit: &str,
        mut read: impl FnMut() -> Result<V, String> + Send + 'static,
    ) -> Self {
        self.device.sensors.push(Sensor {
            name: name.to_owned(),
            unit: unit.to_owned(),
            read: Box::new(move |()| read().map(Into::into)),
        });
        self
    }

    /// As [`Thing::control`](super::Thing::control).
    pub fn control<P: Parameter>(self, name: &str, mut set: impl FnMut(P) + Send + 'static) -> Self {
        self.try_control(name, move |value| {
            set(value);
            Ok(())
        })
    }

    /// As [`Thing::try_control`](super::Thing::try_control).
    pub fn try_control<P: Parameter>(
        mut self,
        name: &str,
        mut set: impl FnMut(P) -> Result<(), String> + Send + 'static,
    ) -> Self {
        self.device.controls.push(Control {
            name: name.to_owned(),
            field_type: P::FIELD_TYPE,
            accepts: |value| P::from_value(value).is_some(),
            set: Box::new(move |value| set(P::from_value(value).ok_or("the value has another type")?)),
        });
        self
    }

    /// Whether it has a record of its own in the registry.
    pub(super) fn is_registered(&self) -> bool {
        self.device.node.is_device() || self.tags.iter().len() > 0
    }

    /// XEP-0326 §3.3.3.
    fn describe(&self, element: Element) -> Element {
        let element = self.device.node.onto(element);
        element
            .with_attr("displayName", &self.device.node.id)
            .with_attr("state", "None")
            .with_attr("hasChildren", "false")
            .with_attr("isReadable", (!self.device.sensors.is_empty()).to_string())
            .with_attr("isControllable", (!self.device.controls.is_empty()).to_string())
            .with_attr("hasCommands", "false")
    }
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Node").field(&self.device.node.id).finish()
    }
}

impl Nodes {
    pub(super) fn add(&mut self, node: Node) {
        self.behind.insert(node.device.node.clone(), node);
    }

    pub(super) fn is_concentrator(&self) -> bool {
        !self.behind.is_empty()
    }

    /// The thing's own first.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Node> {
        std::iter::once(&self.own).chain(self.behind.values())
    }

    /// Refuses tags that break the rules, and a registration without a key.
    pub(super) fn check_tags(&self) -> Result<(), StanzaError> {
        self.iter().try_for_each(|node| {
            let has_key = node.tags.get(Tags::KEY).is_some_and(|key| !key.to_string().is_empty());
            match &node.invalid_tag {
                Some(error) => Err(error.clone()),
                None if node.is_registered() && !has_key => Err(iot::malformed("a thing needs the tag KEY")),
                None => Ok(()),
            }
        })
    }

    pub(super) fn get(&mut self, node: &NodeRef) -> Result<&mut Node, StanzaError> {
        match node.is_device() {
            true => Ok(&mut self.own),
            false => self.behind.get_mut(node).ok_or_else(no_such_node),
        }
    }

    /// Reads the selected nodes, or all when none is named.
    pub(super) fn read(&mut self, selection: &Selection) -> Result<Readout, StanzaError> {
        selection.nodes.iter().try_for_each(|node| self.get(node).map(drop))?;
        let mut readout = Readout {
            done: true,
            ..Readout::default()
        };
        let nodes = std::iter::once(&mut self.own).chain(self.behind.values_mut());
        for node in nodes.filter(|node| selection.has_node(&node.device.node)) {
            let part = node.device.read(selection);
            readout.fields.extend(part.fields);
            readout.failures.extend(part.failures);
        }
        Ok(readout)
    }

    /// XEP-0325 §3.1, §3.2: sets parameters in their order, after the names and types have been checked at all nodes.
    /// The result names them.
    pub(super) fn set(&mut self, request: &SetRequest, generation: Generation) -> Result<Element, StanzaError> {
        let own = [NodeRef::default()];
        let nodes = if request.nodes.is_empty() {
            &own[..]
        } else {
            &request.nodes[..]
        };
        let mut checked = Vec::new();
        for node in nodes {
            checked.push((node, self.get(node)?.device.check(request, generation)?));
        }
        let mut set = Selection {
            nodes: request.nodes.clone(),
            ..Selection::default()
        };
        for (node, values) in checked {
            set.names = self.get(node)?.device.set(values, generation)?;
        }
        Ok(control::response(generation, &set))
    }

    /// XEP-0326 §3.1 to §3.3. The nodes are a flat list in one data source, whose id is empty.
    pub(super) fn browse(&self, request: &Element, generation: Generation) -> Result<Element, StanzaError> {
        let operation = OPERATIONS.into_iter().find(|name| *name == request.name());
        let operation = operation.ok_or_else(StanzaError::feature_not_implemented)?;
        let element = |name| Generation::Xep.element(Interface::Concentrator, name);
        let find = |named: &Element| self.behind.get(&NodeRef::of(named)).ok_or_else(no_such_node);
        let contains = |named: &Element| find(named).is_ok().to_string();
        let result = Element::new(
            format!("{operation}Response"),
            Generation::Xep.ns(Interface::Concentrator),
        );
        let result = result.with_attr("result", "OK");
        let result = match operation {
            "getCapabilities" => result.with_children(OPERATIONS.map(|name| element("value").with_text(name))),
            "getAllDataSources" | "getRootDataSources" => {
                let source = element("dataSource").with_attr("sourceId", "");
                result.with_child(source.with_attr("name", "Nodes").with_attr("hasChildren", "false"))
            }
            "containsNode" => result.with_text(contains(request)),
            "containsNodes" => {
                let values = request.children().map(contains);
                result.with_children(values.map(|value| element("value").with_text(value)))
            }
            "getNode" => find(request)?.describe(result),
            "getNodes" => {
                let nodes = request.children().map(find).collect::<Result<Vec<_>, _>>()?;
                result.with_children(nodes.into_iter().map(|node| node.describe(element("node"))))
            }
            "getChildNodes" => find(request).map(|_| result)?,
            _ => result.with_children(self.behind.values().map(|node| node.describe(element("node")))),
        };
        Ok(concentrator::result(operation, &result, generation))
    }
}

/// The payloads of the messages for a readout: one for each node, so that none grows with their number.
pub(super) fn payloads(mut readout: Readout, generation: Generation, id: &str) -> Vec<Element> {
    let fields = std::mem::take(&mut readout.fields);
    let mut parts: Vec<_> = fields
        .chunk_by(|left, right| left.node == right.node)
        .map(|of_node| Readout {
            fields: of_node.to_vec(),
            ..Readout::default()
        })
        .collect();
    readout.fields = parts.pop().unwrap_or_default().fields;
    let parts = parts.into_iter().chain([readout]);
    parts
        .flat_map(|part| Response::Readout(part).to_elements(generation, id))
        .collect()
}

fn no_such_node() -> StanzaError {
    StanzaError::item_not_found().with_text("this thing has no such node")
}
