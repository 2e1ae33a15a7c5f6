//! Home Assistant's MQTT discovery: a device describes each of its entities in `PREFIX/COMPONENT/[NODE/]OBJECT/config`.
//! By its `options`, `components` makes `parts` of an entity, which become a [`Mapping`].

mod components;
mod options;
mod parts;

use std::collections::BTreeMap;

use prost::Message as _;
use serde_json::Value as Json;

use super::availability::Availability;
use super::descriptions::Entity;
use heronry_broker_engine::profiles::mapping::Mapping;
use heronry_broker_engine::profiles::{Heard, Sent, Validity};
use options::Options;
use parts::Part;

/// Entities in the description of a whole device.
const ENTITIES_MAX: usize = 512;

/// Topics of availability of one entity.
const AVAILABILITIES_MAX: usize = 8;

/// Tells whether another description has a node's field or control.
type IsTaken<'a> = &'a dyn Fn((&str, &str)) -> bool;

/// The topic of a description.
pub(super) struct Subject<'a> {
    component: &'a str,
    /// Empty for the thing itself.
    node: &'a str,
    object: &'a str,
}

impl<'a> Subject<'a> {
    /// Reads a topic of the thing with this name.
    pub(super) fn of(prefix: &str, thing: &str, topic: &'a str) -> Option<Self> {
        let levels = topic.strip_prefix(prefix)?.strip_prefix('/')?.strip_suffix("/config")?;
        let (component, node, object) = match levels.split('/').collect::<Vec<_>>()[..] {
            ["device", device] => ("device", device, ""),
            [component, object] => (component, "", object),
            [component, node, object] => (component, node, object),
            _ => return None,
        };
        Some(Self {
            component,
            node: if node == thing { "" } else { node },
            object,
        })
    }

    /// Reads a description into at most `bytes_max`, and adds the availabilities that it names to `topics`. A part that cannot
    /// be mapped is left out alone, and is heard as a problem.
    pub(super) fn entities(
        &self,
        sent: &Sent<'_>,
        (is_taken, bytes_max): (IsTaken<'_>, usize),
        topics: &mut BTreeMap<u64, Mapping>,
        heard: &mut Heard,
    ) -> Result<Vec<Entity>, String> {
        if sent.text()?.is_empty() {
            return Ok(Vec::new());
        }
        let shared = Some(sent.json()?)
            .filter(|json| json.is_object())
            .ok_or("the payload is no JSON object")?;
        let all = match (
            self.component,
            Options([shared; 2]).get("components").and_then(Json::as_object),
        ) {
            ("device", Some(components)) => Vec::from_iter(components.iter().map(|(name, own)| (name.as_str(), own))),
            _ => vec![(self.object, shared)],
        };
        let (mut entities, mut bytes) = (Vec::new(), 0);
        for (before, (object, own)) in all.into_iter().enumerate() {
            if before == ENTITIES_MAX || bytes > bytes_max {
                return Err(format!(
                    "it has more than {ENTITIES_MAX} entities, or they take more than {bytes_max} bytes"
                ));
            }
            let options = Options([own, shared]);
            let platform = options.text("platform").filter(|_| self.component == "device");
            // Nothing but its platform removes an entity from a device.
            if platform.is_some() && own.as_object().is_some_and(|own| own.len() == 1) {
                continue;
            }
            let component = platform.as_deref().unwrap_or(self.component);
            let parts = components::parts(component, options);
            // Entities of different components may have one name.
            let name = match parts
                .iter()
                .any(|part| part.is_used() && is_taken((self.node, &part.name(object))))
            {
                true => format!("{object}_{component}"),
                false => object.to_owned(),
            };
            let mut entity = Entity::default();
            self.node.clone_into(&mut entity.mapping.node);
            parts
                .into_iter()
                .for_each(|part| part.add_to(&mut entity, &name, heard));
            if !entity.mapping.reports.is_empty() {
                entity.validity = validity(options, topics, heard);
            }
            bytes += entity.encoded_len();
            entities.push(entity);
        }
        Ok(entities)
    }
}

fn validity(options: Options<'_>, topics: &mut BTreeMap<u64, Mapping>, heard: &mut Heard) -> Validity {
    let seconds = |name| options.number(name).map_or(0, |seconds| seconds.ceil() as u32);
    let mut validity = Validity {
        mode: options
            .text("availability_mode")
            .filter(|mode| mode == "all" || mode == "any")
            .unwrap_or_default(),
        expires_after: seconds("expire_after"),
        resets_after: seconds("off_delay"),
        ..Validity::default()
    };
    let listed = options
        .list("availability")
        .iter()
        .map(|own| (Options([own; 2]), ["topic", "value_template"]));
    for (own, [topic, template]) in listed
        .take(AVAILABILITIES_MAX)
        .chain([(options, ["availability_topic", "availability_template"])])
    {
        let mut part = Part::new(own, "", "boolean", ["", template, "", ""]);
        part.state_topic = own.text(topic).map(|topic| options.expanded(topic));
        (part.reading.on, part.reading.off) = (
            own.word("payload_available", "online"),
            own.word("payload_not_available", "offline"),
        );
        let (mut entity, mut aside) = (Entity::default(), Heard::default());
        part.add_to(&mut entity, "availability", &mut aside);
        heard.problems.append(&mut aside.problems);
        if !entity.mapping.reports.is_empty() {
            let id = Availability::id_of(&entity.mapping);
            validity.availabilities.push(id);
            topics.insert(id, entity.mapping);
        }
    }
    validity
}
