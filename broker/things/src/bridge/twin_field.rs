//! A field of a twin: its last value, or why that is unknown.

use bytes::Bytes;

use super::document::{Leaf, keys_of};
use crate::Result;
use crate::profiles::availability::{Judge, OFFLINE};
use crate::profiles::clipped;
use crate::row::stored_element;
use heronry_broker_engine::link::mqtt::SECOND;
use heronry_broker_engine::profiles::{Said, Update, Validity};
use heronry_xmpp::xep::date_time::date_time;
use heronry_xmpp::xep::iot::{Field, FieldTypes, Generation, NodeRef, json};

/// A field as a read finds it.
pub(crate) struct Entry {
    /// Without a value it has no time.
    pub(crate) field: Field,
    /// When the service got it.
    pub(crate) received: u64,
    /// Why its value is unknown, as a clause.
    pub(crate) unknown: Option<String>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct StoredField {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    /// Empty for a transducer that is described and has no value yet, and for a value that is unknown.
    #[prost(string, tag = "2")]
    timestamp: String,
    /// The element, in the XEPs' generation.
    #[prost(bytes = "bytes", tag = "3")]
    element: Bytes,
    /// When the service got it. Ages do not depend on the thing's clock.
    #[prost(uint64, tag = "4")]
    pub(super) received: u64,
    /// The value as an update of the state had it; empty for a field of another source.
    #[prost(string, tag = "96")]
    json: String,
    /// Its keys there, unless they are the parts of its name.
    #[prost(string, repeated, tag = "97")]
    keys: Vec<String>,
    /// Why its value is unknown. Older programs take it for a field without a value.
    #[prost(string, optional, tag = "5")]
    unknown: Option<String>,
    /// Only a profile gives it one.
    #[prost(message, optional, tag = "6")]
    pub(super) validity: Option<Validity>,
}

impl StoredField {
    fn new(field: &Field, received: u64) -> Self {
        Self {
            name: field.name.clone(),
            timestamp: field.timestamp.clone(),
            element: field.to_element(Generation::Xep).to_bytes(),
            received,
            ..Self::default()
        }
    }

    /// What an update makes of a field, which the twin may have.
    pub(super) fn updated(old: Option<&Self>, update: &Update, now: u64) -> Option<Self> {
        let channel = |validity: &Option<Validity>| validity.as_ref().map_or(0, |validity| validity.channel);
        if old.is_some_and(|old| (1..channel(&update.validity)).contains(&channel(&old.validity))) {
            return old.cloned();
        }
        let mut new = Self {
            validity: update.validity.clone(),
            ..Self::new(&update.field, now)
        };
        match &update.said {
            Said::Value => {}
            Said::Nothing if old.is_some() => new.forget("the device has no value for it"),
            Said::Unknown(reason) => new.forget(reason),
            Said::Nothing | Said::Gone => return None,
        }
        // It stays at its place in a state document.
        if let (Some(old), Some(_)) = (old, &new.unknown) {
            new.keys.clone_from(&old.keys);
        }
        Some(new)
    }

    /// Makes its value unknown.
    pub(super) fn forget(&mut self, reason: &str) {
        (self.timestamp, self.json, self.unknown) = (String::new(), String::new(), Some(clipped(reason)));
    }

    /// What tells whether a report has changed it.
    pub(super) fn content(&self) -> Option<&Bytes> {
        self.unknown.is_none().then_some(&self.element)
    }

    /// What holds of it at this moment.
    pub(super) fn entry(&self, node: &NodeRef, judge: &mut Judge<'_>) -> Result<Entry> {
        let mut field = Field::parse(&stored_element(&self.element)?, node, &self.timestamp)?;
        let mut unknown = self.unknown.clone();
        if let (Some(validity), None) = (&self.validity, &unknown) {
            let now = judge.now();
            let passed = |seconds: u32| {
                Some(self.received + u64::from(seconds) * SECOND).filter(|end| seconds > 0 && *end <= now)
            };
            let mut false_since = passed(validity.resets_after);
            match judge.doubt(validity, self.received)? {
                Some((_, since)) if validity.is_presence => false_since = Some(since),
                Some((reason, _)) => unknown = Some(reason.to_owned()),
                None => unknown = passed(validity.expires_after).map(|_| "its last value has expired".to_owned()),
            }
            if let Some(since) = false_since.filter(|_| field.value.text == "true") {
                (field.value, field.timestamp) = (false.into(), date_time(since));
            }
        }
        if unknown.is_some() {
            (field.value.text, field.timestamp) = Default::default();
        }
        Ok(Entry {
            field,
            received: self.received,
            unknown,
        })
    }

    /// Its value, or the last one if that is unknown only because its device is offline.
    pub(super) fn last_value(&self, judge: &mut Judge<'_>) -> Result<Option<serde_json::Value>> {
        if !self.json.is_empty() {
            return Ok(serde_json::from_str(&self.json).ok());
        }
        let node = NodeRef::default();
        let Entry { field, unknown, .. } = self.entry(&node, judge)?;
        let field = match unknown.as_deref() {
            None => Some(field).filter(|it| !it.timestamp.is_empty()),
            Some(OFFLINE) => Some(Field::parse(&stored_element(&self.element)?, &node, "")?),
            Some(_) => None,
        };
        Ok(field.map(|it| json::of_value(&it.value)))
    }

    /// As a state document has it, where `null` is unknown.
    pub(super) fn leaf(&self, node: &NodeRef, judge: &mut Judge<'_>) -> Result<Option<Leaf>> {
        let (mut json, mut types) = (self.json.clone(), FieldTypes::MOMENTARY);
        if json.is_empty() {
            let Entry { field, unknown, .. } = self.entry(node, judge)?;
            (json, types) = match unknown {
                Some(_) => ("null".to_owned(), field.types),
                None if field.timestamp.is_empty() => return Ok(None),
                None => (json::of_value(&field.value).to_string(), field.types),
            };
        }
        Ok(Some(Leaf {
            keys: self.keys(),
            json,
            at: self.received,
            by: String::new(),
            types: types.0,
        }))
    }

    /// A field that gives back the leaf that it was made of.
    pub(super) fn of_leaf(field: &Field, leaf: &Leaf) -> Self {
        let keys = Some(&leaf.keys).filter(|keys| **keys != keys_of(&field.name));
        Self {
            json: leaf.json.clone(),
            keys: keys.cloned().unwrap_or_default(),
            ..Self::new(field, leaf.at)
        }
    }

    pub(super) fn keys(&self) -> Vec<String> {
        match self.keys.is_empty() {
            true => keys_of(&self.name),
            false => self.keys.clone(),
        }
    }
}
