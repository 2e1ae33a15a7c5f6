//! Serialization of O-DF, in the order of the schemas.

use heronry_xmpp::xml::Element;

use super::{Attributes, Entry, Label, Path, Tree, Value};
use crate::{dialect::Dialect, syntax::with_optional, time::Time};

impl Tree {
    pub(crate) fn to_element(&self, dialect: Dialect) -> Element {
        self.element_at(&Path::default(), dialect)
    }

    /// The Object or InfoItem at `path`; `Objects` for the root.
    pub(crate) fn element_at(&self, path: &Path, dialect: Dialect) -> Element {
        let parent = match self.get(path) {
            Some(entry) if path.is_item() => return info_item(path.name(), entry, dialect),
            Some(entry) => object(path.name(), entry, dialect),
            None => Element::new("Objects", dialect.odf_ns).with_attr("version", dialect.version),
        };
        let children = self.below(path).map(|(child, _)| child);
        let (items, objects): (Vec<_>, Vec<_>) = children
            .filter(|child| child.depth() == path.depth() + 1)
            .partition(|child| child.is_item());
        parent.with_children(
            items
                .into_iter()
                .chain(objects)
                .map(|child| self.element_at(child, dialect)),
        )
    }
}

impl Value {
    /// In 1.0 `unixTime` is an integer, and a value has no attributes of its own.
    pub(crate) fn to_element(&self, dialect: Dialect) -> Element {
        let (value, unix_time) = match dialect.is_v2() {
            true => (
                element("value", &self.attributes, dialect),
                self.time.map(|time| time.seconds().to_string()),
            ),
            false => (
                Element::new("value", dialect.odf_ns),
                self.time.map(|time| time.whole_seconds().to_string()),
            ),
        };
        let date_time = self.time.map(Time::date_time);
        with_optional(
            value,
            [
                ("type", self.type_.clone()),
                ("dateTime", date_time),
                ("unixTime", unix_time),
            ],
        )
        .with_text(&self.text)
        .with_children(self.objects.iter().map(|tree| tree.to_element(dialect)))
    }
}

fn object(id: String, Entry { details, .. }: &Entry, dialect: Dialect) -> Element {
    let plain_id = details
        .names
        .is_empty()
        .then(|| Element::new("id", dialect.odf_ns).with_text(id));
    element("Object", &details.attributes, dialect)
        .with_children(plain_id)
        .with_children(labels("id", &details.names, dialect))
        .with_children(labels("description", &details.descriptions, dialect))
}

fn info_item(name: String, Entry { details, values }: &Entry, dialect: Dialect) -> Element {
    let metadata = details.metadata.iter().map(|items| {
        let items = items.iter().map(|(name, item)| info_item(name.clone(), item, dialect));
        Element::new("MetaData", dialect.odf_ns).with_children(items)
    });
    let other_name = if dialect.is_v2() { "altname" } else { "name" };
    element("InfoItem", &details.attributes, dialect)
        .with_attr("name", name)
        .with_children(labels(other_name, &details.names, dialect))
        .with_children(labels("description", &details.descriptions, dialect))
        .with_children(metadata)
        .with_children(values.iter().map(|value| value.to_element(dialect)))
}

fn labels(name: &'static str, labels: &[Label], dialect: Dialect) -> impl Iterator<Item = Element> {
    labels
        .iter()
        .map(move |label| element(name, &label.attributes, dialect).with_text(&label.text))
}

fn element(name: &'static str, attributes: &Attributes, dialect: Dialect) -> Element {
    let mut element = Element::new(name, dialect.odf_ns);
    for ((ns, name), value) in attributes {
        element.set_attr_ns(name.clone(), ns.clone(), value);
    }
    element
}
