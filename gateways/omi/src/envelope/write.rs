//! Serialization of envelopes, in the order of the schemas.

use heronry_gateway::xml;
use heronry_xmpp::xml::{Element, Node};

use super::{Envelope, Interval, Msg, Outcome, Part, Request, Ttl};
use crate::{dialect::Dialect, syntax::with_optional, time::Time};

impl Envelope {
    pub(crate) fn to_element(&self) -> Element {
        self.in_dialect(self.dialect)
    }

    pub(crate) fn to_document(&self) -> String {
        xml::write_document(&self.to_element())
    }

    fn in_dialect(&self, dialect: Dialect) -> Element {
        let ttl = match self.ttl {
            Ttl::Connection => 0.0,
            Ttl::For(duration) => duration.as_millis() as f64 / 1e3,
            Ttl::Forever => -1.0,
        };
        let parts = self.parts.iter().map(|part| match part {
            Part::Request(request) => request.to_element(dialect),
            Part::Response(outcomes) => Element::new("response", dialect.ns)
                .with_children(outcomes.iter().map(|outcome| outcome.to_element(dialect))),
        });
        Element::new(dialect.envelope, dialect.ns)
            .with_attr("version", dialect.version)
            .with_attr("ttl", ttl.to_string())
            .with_children(parts)
    }
}

impl From<Envelope> for String {
    fn from(envelope: Envelope) -> Self {
        envelope.to_document()
    }
}

impl Request {
    fn to_element(&self, dialect: Dialect) -> Element {
        let count = |count: Option<usize>| count.map(|count| count.to_string());
        let interval = self.interval.map(|interval| match interval {
            Interval::Every(period) => period.as_secs_f64(),
            Interval::Event => -1.0,
            Interval::NewItems => -2.0,
        });
        let attributes = [
            ("msgformat", self.msg.as_ref().map(|msg| msg.format(dialect))),
            ("targetType", self.to_device.then(|| "device".to_owned())),
            ("callback", self.callback.clone()),
            ("interval", interval.map(|seconds| seconds.to_string())),
            ("newest", count(self.query.newest)),
            ("oldest", count(self.query.oldest)),
            ("begin", self.query.begin.map(Time::date_time)),
            ("end", self.query.end.map(Time::date_time)),
            ("all", self.query.all.then(|| "true".to_owned())),
            ("maxlevels", count(self.query.max_levels)),
        ];
        with_optional(Element::new(self.verb.name(), dialect.ns), attributes)
            .with_children(node_list(&self.nodes, dialect))
            .with_children(texts(dialect.request_id, &self.ids, dialect))
            .with_children(self.msg.iter().map(|msg| msg.to_element(dialect)))
    }
}

impl Outcome {
    fn to_element(&self, dialect: Dialect) -> Element {
        let status = Element::new("return", dialect.ns).with_attr("returnCode", self.code.to_string());
        let attributes = [
            ("msgformat", self.msg.as_ref().map(|msg| msg.format(dialect))),
            ("targetType", self.from_device.then(|| "device".to_owned())),
        ];
        with_optional(Element::new("result", dialect.ns), attributes)
            .with_child(with_optional(status, [("description", self.description.clone())]))
            .with_children(texts(dialect.request_id, self.id.as_slice(), dialect))
            .with_children(self.msg.iter().map(|msg| msg.to_element(dialect)))
            .with_children(node_list(self.node.as_slice(), dialect))
            .with_children(self.piggyback.iter().map(|envelope| envelope.in_dialect(dialect)))
    }
}

impl Msg {
    fn format(&self, dialect: Dialect) -> String {
        match self {
            Self::Odf(_) => dialect.format.to_owned(),
            Self::Other { format, .. } => format.clone(),
        }
    }

    fn to_element(&self, dialect: Dialect) -> Element {
        let mut msg = Element::new("msg", dialect.ns);
        match self {
            Self::Odf(tree) => msg.push_child(tree.to_element(dialect)),
            Self::Other { content, .. } => content.nodes().iter().for_each(|node| match node {
                Node::Element(child) => msg.push_child(child.clone()),
                Node::Text(text) => msg.push_text(&**text),
                Node::Verbatim(child) => msg.push_verbatim(child.clone()),
            }),
        }
        msg
    }
}

fn node_list(nodes: &[String], dialect: Dialect) -> Option<Element> {
    (!nodes.is_empty()).then(|| Element::new("nodeList", dialect.ns).with_children(texts("node", nodes, dialect)))
}

fn texts(name: &'static str, texts: &[String], dialect: Dialect) -> impl Iterator<Item = Element> {
    texts
        .iter()
        .map(move |text| Element::new(name, dialect.ns).with_text(text))
}
