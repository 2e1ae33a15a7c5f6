//! Event subscriptions: a device sends [sensor data](super::sensor_data) when a value has changed enough, or after a
//! time.

use super::selection::Named;
use super::sensor_data::id_of;
use super::{Generation, Interface, Selection, flag, number, own_children, set_flag, set_text, text};
use crate::stanza::StanzaError;
use crate::xml::Element;

/// The change of a field that causes an event.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Threshold {
    /// The field.
    pub name: String,
    /// The value that the subscriber takes for the current one.
    pub current: Option<f64>,
    /// A change in either direction.
    pub by: Option<f64>,
    /// A rise.
    pub up: Option<f64>,
    /// A fall.
    pub down: Option<f64>,
}

const THRESHOLDS: [(&str, &str); 4] = [
    ("currentValue", "v"),
    ("changedBy", "by"),
    ("changedUp", "up"),
    ("changedDown", "dn"),
];

/// A request to subscribe, in an iq get or set.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Subscription {
    /// Names it among those of its sender; events carry it.
    pub id: String,
    /// What events contain.
    pub selection: Selection,
    /// What causes them. Only those of fields that the selection names are written.
    pub thresholds: Vec<Threshold>,
    /// The least time between events, as an `xs:duration`; may be empty.
    pub min_interval: String,
    /// The longest time between events; may be empty.
    pub max_interval: String,
    /// How much history an event has; may be empty.
    pub max_age: String,
    /// Whether the first event is sent at once.
    pub immediately: bool,
}

impl Subscription {
    /// Reads `<subscribe/>`.
    pub fn parse(element: &Element) -> Result<Self, StanzaError> {
        let generation = Generation::used_by(element);
        let threshold = |field: &Element| {
            let [current, by, up, down] = THRESHOLDS.map(|(long, short)| number(field, generation.word(long, short)));
            let name = text(field, generation.word("name", "n"));
            Ok(Threshold {
                name,
                current: current?,
                by: by?,
                up: up?,
                down: down?,
            })
        };
        let fields = own_children(element).filter(|child| child.name() == generation.word("field", "f"));
        Ok(Self {
            id: id_of(element)?.to_owned(),
            selection: Selection::of(element)?,
            thresholds: fields.map(threshold).collect::<Result<_, StanzaError>>()?,
            min_interval: text(element, generation.word("minInterval", "minInt")),
            max_interval: text(element, generation.word("maxInterval", "maxInt")),
            max_age: text(element, "maxAge"),
            immediately: flag(element, "req")? == Some(true),
        })
    }

    /// Writes `<subscribe/>`.
    pub fn to_element(&self, generation: Generation) -> Element {
        let mut element = generation
            .element(Interface::Events, "subscribe")
            .with_attr(generation.word("seqnr", "id"), &self.id);
        set_text(
            &mut element,
            generation.word("minInterval", "minInt"),
            &self.min_interval,
        );
        set_text(
            &mut element,
            generation.word("maxInterval", "maxInt"),
            &self.max_interval,
        );
        set_text(&mut element, "maxAge", &self.max_age);
        set_flag(&mut element, "req", self.immediately);
        let mut selection = self.selection.clone();
        let names = std::mem::take(&mut selection.names);
        selection
            .onto(element, Named::Field)
            .with_children(names.iter().map(|name| self.field(name, generation)))
    }

    fn field(&self, name: &str, generation: Generation) -> Element {
        let mut field = generation
            .element(Interface::Events, generation.word("field", "f"))
            .with_attr(generation.word("name", "n"), name);
        let threshold = self.thresholds.iter().find(|threshold| threshold.name == name);
        let values = threshold.map_or([None; 4], |threshold| {
            [threshold.current, threshold.by, threshold.up, threshold.down]
        });
        for ((long, short), value) in THRESHOLDS.into_iter().zip(values) {
            if let Some(value) = value {
                field.set_attr(generation.word(long, short), value.to_string());
            }
        }
        field
    }
}

/// Writes `<unsubscribe/>`.
pub fn unsubscribe(generation: Generation, id: &str) -> Element {
    generation
        .element(Interface::Events, "unsubscribe")
        .with_attr(generation.word("seqnr", "id"), id)
}
