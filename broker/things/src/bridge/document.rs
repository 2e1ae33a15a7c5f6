//! State documents: the reported and desired values of a twin as JSON, in the form of AWS IoT's device shadows.
//!
//! A twin keeps the *leaves* of a document: the members that are no objects. Rules know one by its name, `light.red`.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value as Json, json};

use crate::Result;
use heronry_broker_engine::link::mqtt::SECOND;
use heronry_xmpp::xep::iot::json::{self as forms, DEPTH_MAX, NAME_BYTES_MAX};
use heronry_xmpp::xep::iot::{Field, FieldTypes, Selection, Value, ValueType, malformed};
use heronry_xmpp::xml::are_chars;

/// Bytes of a `clientToken`.
const TOKEN_BYTES_MAX: usize = 64;

/// A value with its place in a document.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Leaf {
    /// Those of the objects around it, and its own. Only a deletion of everything has none.
    #[prost(string, repeated, tag = "1")]
    pub(super) keys: Vec<String>,
    /// The value as JSON. In an update, `null` deletes what is there.
    #[prost(string, tag = "2")]
    pub(super) json: String,
    /// When it was set, in the shard's microseconds.
    #[prost(uint64, tag = "3")]
    pub(super) at: u64,
    /// The account that desires it; empty for a caller whose right is that of a token.
    #[prost(string, tag = "4")]
    pub(super) by: String,
    /// The [`FieldTypes`] of a reported one.
    #[prost(uint32, tag = "5")]
    pub(super) types: u32,
}

impl Leaf {
    /// The leaf for a field or parameter.
    pub(super) fn named(name: &str, json: &Json, at: u64) -> Self {
        Self {
            keys: keys_of(name),
            json: json.to_string(),
            at,
            ..Self::default()
        }
    }

    pub(super) fn name(&self) -> String {
        self.keys.join(".")
    }

    pub(super) fn is_deletion(&self) -> bool {
        self.json == "null"
    }

    pub(super) fn to_json(&self) -> Json {
        serde_json::from_str(&self.json).unwrap_or_default()
    }

    /// As a field or parameter has it. An array is a string with its JSON.
    pub(super) fn to_value(&self) -> Value {
        forms::value(&self.to_json()).unwrap_or_else(|| Value::new(ValueType::String, &self.json))
    }

    fn is_met_by(&self, reported: &Self) -> bool {
        match (self.to_json(), reported.to_json()) {
            (desired @ Json::Array(_), Json::String(text)) => {
                serde_json::from_str(&text).is_ok_and(|reported| are_equal(&desired, &reported))
            }
            (desired, reported) => are_equal(&desired, &reported),
        }
    }

    fn is_in(&self, rights: &Selection) -> bool {
        rights.has_field(&Field {
            name: self.name(),
            types: FieldTypes(self.types),
            ..Field::default()
        })
    }
}

/// The values of a twin at one version, or those that an update changes.
#[derive(Clone, Default)]
pub(super) struct State {
    pub(super) desired: Vec<Leaf>,
    pub(super) reported: Vec<Leaf>,
    pub(super) version: u64,
}

impl State {
    pub(super) fn is_empty(&self) -> bool {
        self.desired.is_empty() && self.reported.is_empty()
    }

    /// What a reader with these rights knows of it.
    pub(super) fn within(&self, rights: &Selection) -> Self {
        let known = |leaves: &[Leaf]| leaves.iter().filter(|leaf| leaf.is_in(rights)).cloned().collect();
        Self {
            desired: known(&self.desired),
            reported: known(&self.reported),
            version: self.version,
        }
    }

    /// The desired values that are not reported.
    pub(super) fn delta(&self) -> Vec<Leaf> {
        if self.desired.is_empty() {
            return Vec::new();
        }
        let reported = BTreeMap::from_iter(self.reported.iter().map(|leaf| (leaf.name(), leaf)));
        let is_open = |desired: &&Leaf| {
            !reported
                .get(&desired.name())
                .is_some_and(|reported| desired.is_met_by(reported))
        };
        self.desired.iter().filter(is_open).cloned().collect()
    }

    /// `state`, `metadata` and `version`.
    pub(super) fn to_json(&self) -> Json {
        let mut document = json!({"state": {}, "metadata": {}, "version": self.version});
        for (part, leaves) in [("desired", &self.desired), ("reported", &self.reported)] {
            if !leaves.is_empty() {
                document["state"][part] = nested(leaves, Leaf::to_json);
                document["metadata"][part] = nested(leaves, metadata);
            }
        }
        document
    }

    /// The same with the delta, as a read gets it.
    pub(super) fn to_whole_json(&self) -> Json {
        let (mut document, delta) = (self.to_json(), self.delta());
        if !delta.is_empty() {
            document["state"]["delta"] = nested(&delta, Leaf::to_json);
        }
        document
    }

    /// The delta as a document of its own, if there is one.
    pub(super) fn to_delta_json(&self) -> Option<Json> {
        let delta = Some(self.delta()).filter(|delta| !delta.is_empty())?;
        Some(json!({
            "state": nested(&delta, Leaf::to_json),
            "metadata": nested(&delta, metadata),
            "version": self.version,
        }))
    }

    /// Reads the `state` of an update at this time. `null` deletes everything.
    pub(super) fn of_update(document: &Map<String, Json>, at: u64) -> Result<Self> {
        let nothing = json!({"desired": null, "reported": null});
        let state = document
            .get("state")
            .and_then(|state| if state.is_null() { &nothing } else { state }.as_object());
        let mut changes = Self::default();
        for (part, json) in state.ok_or_else(|| malformed("an update needs the object `state`"))? {
            let leaves = match part.as_str() {
                "desired" => &mut changes.desired,
                "reported" => &mut changes.reported,
                _ => return Err(malformed("`state` has only `desired` and `reported`")),
            };
            if !json.is_object() && !json.is_null() {
                return Err(malformed(format!("`{part}` is no object")));
            }
            if depth(json) > DEPTH_MAX {
                return Err(malformed(format!("`{part}` has {DEPTH_MAX} levels at most")));
            }
            add_leaves(leaves, &mut Vec::new(), json, at)?;
        }
        Ok(changes)
    }
}

/// Tells whether one of the changes takes the place of the leaf with some keys: as the same, or as a member or the object of
/// that. `{"a.b": 1}` and `{"a": {"b": 1}}` are one field.
pub(super) fn replacing(changes: &[Leaf]) -> impl Fn(&[String]) -> bool {
    fn paths(keys: &[String]) -> impl Iterator<Item = &[String]> {
        (0..=keys.len()).map(move |depth| &keys[..depth])
    }
    let places = BTreeSet::from_iter(changes.iter().map(|change| &change.keys[..]));
    let objects = BTreeSet::from_iter(
        changes
            .iter()
            .filter(|change| !change.is_deletion())
            .flat_map(|change| paths(&change.keys)),
    );
    let names = BTreeSet::from_iter(changes.iter().map(Leaf::name));
    move |keys| {
        paths(keys).any(|path| places.contains(path)) || objects.contains(keys) || names.contains(&keys.join("."))
    }
}

/// The values that changes set: the last of each name.
pub(super) fn set_by(changes: &[Leaf]) -> impl Iterator<Item = &Leaf> {
    let mut names = BTreeSet::new();
    let last = Vec::from_iter(
        changes
            .iter()
            .rev()
            .filter(|change| names.insert(change.name()) && !change.is_deletion()),
    );
    last.into_iter().rev()
}

/// The `version` that a request expects.
pub(super) fn version(document: &Map<String, Json>) -> Result<Option<u64>> {
    let version = document.get("version").filter(|version| !version.is_null());
    let number = |version: &Json| {
        version
            .as_u64()
            .ok_or_else(|| malformed("`version` is no whole number"))
    };
    version.map(number).transpose()
}

/// The `clientToken` that the answers to a request repeat.
pub(super) fn token(document: &Map<String, Json>) -> Result<Option<&str>> {
    match document.get("clientToken") {
        None | Some(Json::Null) => Ok(None),
        Some(Json::String(token)) if token.len() <= TOKEN_BYTES_MAX && are_chars(token) => Ok(Some(token)),
        Some(_) => Err(malformed(format!(
            "`clientToken` is no text of up to {TOKEN_BYTES_MAX} bytes"
        ))),
    }
}

/// A document as it is sent at this time.
pub(super) fn stamped(mut document: Json, at: u64, token: Option<&str>) -> Json {
    document["timestamp"] = json!(at / SECOND);
    if let Some(token) = token {
        document["clientToken"] = json!(token);
    }
    document
}

/// The keys of a name with dots.
pub(super) fn keys_of(name: &str) -> Vec<String> {
    name.splitn(DEPTH_MAX, '.').map(str::to_owned).collect()
}

fn metadata(leaf: &Leaf) -> Json {
    json!({"timestamp": leaf.at / SECOND})
}

/// Whether two values are the same, however their numbers are written.
fn are_equal(one: &Json, other: &Json) -> bool {
    match (one, other) {
        (Json::Number(one), Json::Number(other)) if one.is_f64() || other.is_f64() => one.as_f64() == other.as_f64(),
        (Json::Array(one), Json::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| are_equal(one, other))
        }
        (Json::Object(one), Json::Object(other)) => {
            one.len() == other.len()
                && one
                    .iter()
                    .all(|(key, one)| other.get(key).is_some_and(|other| are_equal(one, other)))
        }
        _ => one == other,
    }
}

/// Beside a field `a`, the field `a.b` is a member of that name.
fn nested(leaves: &[Leaf], value: fn(&Leaf) -> Json) -> Json {
    let places = BTreeSet::from_iter(leaves.iter().map(|leaf| &leaf.keys[..]));
    let mut root = Json::Null;
    for leaf in leaves {
        let taken = (1..leaf.keys.len()).position(|depth| places.contains(&leaf.keys[..depth]));
        let (objects, rest) = leaf.keys.split_at(taken.unwrap_or(leaf.keys.len()));
        let place = objects
            .iter()
            .chain(&taken.map(|_| rest.join(".")))
            .fold(&mut root, |place, key| {
                if !place.is_object() {
                    *place = Json::Object(Map::new());
                }
                &mut place[key.as_str()]
            });
        *place = value(leaf);
    }
    root
}

/// The parser bounds the recursion.
fn depth(json: &Json) -> usize {
    match json {
        Json::Object(members) => 1 + members.values().map(depth).max().unwrap_or_default(),
        Json::Array(items) => 1 + items.iter().map(depth).max().unwrap_or_default(),
        _ => 0,
    }
}

fn add_leaves(leaves: &mut Vec<Leaf>, keys: &mut Vec<String>, json: &Json, at: u64) -> Result<()> {
    let Json::Object(members) = json else {
        let (keys, text) = (keys.clone(), json.to_string());
        if !are_chars(json.as_str().unwrap_or(&text)) {
            return Err(malformed("a text has a control character"));
        }
        leaves.push(Leaf {
            keys,
            json: text,
            at,
            ..Leaf::default()
        });
        return Ok(());
    };
    let around: usize = keys.iter().map(|key| key.len() + 1).sum();
    for (key, member) in members {
        if key.is_empty() || around + key.len() > NAME_BYTES_MAX || !are_chars(key) {
            return Err(malformed(format!(
                "the name of a field has 1 to {NAME_BYTES_MAX} bytes, and no control character"
            )));
        }
        keys.push(key.clone());
        add_leaves(leaves, keys, member, at)?;
        keys.pop();
    }
    Ok(())
}
