//! The configuration of a pubsub node (XEP-0060 §8.2, §16.4.4), and the forms it is shown and changed in.
//!
//! `fields` is the table of its fields: rows, forms, submissions, preconditions and defaults are computed from it.

mod fields;
mod values;

pub(crate) use fields::Config;
use fields::FIELDS;
pub(crate) use values::{
    AccessModel, AggregateFormat, AssociationPolicy, ItemReply, NodeType, NotificationType, PublishModel, SendLast,
    SlowSubscribers, WhenFull,
};

use std::time::Duration;

use crate::collection_nodes::Kinship;
use crate::{compare_and_publish, labels};
use heronry_broker_engine::config::pubsub::Limits;
use heronry_broker_engine::levels;
use heronry_broker_engine::link::pubsub::Terms;
use heronry_broker_engine::sizes::Bound;
use heronry_rows::Timestamp;
use heronry_xmpp::xep::data_forms::{Field, Form, Kind};
use heronry_xmpp::xep::payload::TOPIC_FIELD;

/// The type of the form with a node's configuration.
pub(crate) const FORM_TYPE: &str = "http://jabber.org/protocol/pubsub#node_config";

/// The type of the form with preconditions (§7.1.5).
pub(crate) const OPTIONS_FORM_TYPE: &str = "http://jabber.org/protocol/pubsub#publish-options";

const ACCESS_MODEL: &str = "pubsub#access_model";

/// Preconditions that are no fields of a configuration.
const IS_ELSEWHERE: [fn(&str) -> bool; 2] = [|var| var == compare_and_publish::FIELD, Kinship::is_field];

/// Fields about children: a leaf has none (XEP-0248 §7.2.1).
const OF_COLLECTIONS: &str = "pubsub#children_";

impl Config {
    /// Whether the node is visible to all entities.
    pub(crate) fn is_listed(&self) -> bool {
        self.access_model() != AccessModel::Whitelist
    }

    /// Whether an entity without an affiliation may stay subscribed, regardless of any roster.
    pub(crate) fn lets_anybody_in(&self) -> bool {
        matches!(self.access_model(), AccessModel::Open | AccessModel::Authorize)
    }

    /// Whether this configuration may admit other entities than `other` does.
    pub(crate) fn admits_others_than(&self, other: &Self) -> bool {
        self.access_model != other.access_model || self.roster_groups_allowed != other.roster_groups_allowed
    }

    /// Whether the node persists items (§4.3): a collection has none.
    pub(crate) fn persists_items(&self) -> bool {
        self.persist_items && self.node_type() == NodeType::Leaf
    }

    /// The configuration without the fields that programs at this feature level do not know and would lose.
    pub(crate) fn known_at(&self, feature_level: u32) -> Self {
        let mut config = self.clone();
        config.topic &= feature_level >= levels::MQTT;
        if feature_level < levels::TRANSFORMATIONS {
            config.body_xslt.clear();
            config.dataform_xslt.clear();
        }
        if feature_level < levels::LABELS {
            config.clearance.clear();
            config.default_label.clear();
        }
        config
    }

    /// The maximum number of stored items. A transient node keeps the last one if it has to send it to subscribers
    /// (§12.10).
    pub(crate) fn items_max(&self, limits: &Limits) -> u64 {
        let most = u64::from(limits.items_per_node_max);
        if self.node_type() == NodeType::Collection {
            return 0;
        }
        if !self.persist_items {
            return u64::from(self.send_last_published_item() != SendLast::Never);
        }
        match self.max_items {
            0 => most,
            max => max.min(most),
        }
    }

    /// The maximum number of children of a collection.
    pub(crate) fn children_max(&self, limits: &Limits) -> u64 {
        match self.children_max {
            0 => limits.children_per_node_max,
            max => max.min(limits.children_per_node_max),
        }
    }

    /// How big a payload may be.
    pub(crate) fn payload_bound(&self, limits: &Limits, feature_level: u32) -> Bound {
        let of_service = limits.payload_bound(feature_level);
        match usize::try_from(self.max_payload_size) {
            Ok(own) if own < of_service.bytes => Bound::new("a payload of this node", "pubsub#max_payload_size", own),
            _ => of_service,
        }
    }

    /// The time within which all subscribers shall have a notification.
    pub(crate) fn delivery_deadline(&self) -> Option<Duration> {
        let deadline = Duration::from_millis(self.delivery_deadline.into());
        (!deadline.is_zero()).then_some(deadline)
    }

    /// The delivery terms of a notification that is made at `now`.
    pub(crate) fn terms(&self, now: Timestamp) -> Terms {
        Terms {
            at: now.0,
            within: self.delivery_deadline,
            slow: self.slow_subscribers,
            serial: 0,
        }
    }

    /// The form with all fields; `Form` has labels and choices (§8.2.2), `Result` has values alone (§8.2.5.3).
    pub(crate) fn form(&self, kind: Kind) -> Form {
        let is_leaf = !self.takes_children();
        let fields = FIELDS
            .iter()
            .filter(|field| !(is_leaf && field.var.starts_with(OF_COLLECTIONS)))
            .filter(|field| !field.var.starts_with(labels::FIELDS))
            .filter(|field| self.topic || field.var != TOPIC_FIELD);
        let fields = fields.map(|field| field.shown(self, kind));
        fields.fold(Form::new(kind, FORM_TYPE), Form::with)
    }

    /// The fields about security labels, which [`Self::form`] leaves out.
    pub(crate) fn label_fields(&self, kind: Kind) -> impl Iterator<Item = Field> {
        let fields = FIELDS.iter().filter(|field| field.var.starts_with(labels::FIELDS));
        fields.map(move |field| field.shown(self, kind))
    }

    /// The fields of the public metadata (§5.4).
    pub(crate) fn metadata(&self) -> impl Iterator<Item = Field> {
        let public = FIELDS.iter().filter(|field| field.is_metadata);
        public
            .map(|field| field.shown(self, Kind::Form))
            .map(|field| Field {
                options: Vec::new(),
                is_open: false,
                ..field
            })
            .filter(|field| field.values.iter().any(|value| !value.is_empty()))
    }

    /// This configuration with a submitted form applied. Omitted fields keep their values (XEP-0004 §3.5), and unknown
    /// fields are ignored (§3.1).
    ///
    /// # Errors
    /// The first field whose value is invalid.
    pub(crate) fn with_submitted(&self, form: &Form, limits: &Limits) -> Result<Self, Improper> {
        let mut config = self.clone();
        for submitted in form.own_fields() {
            if let Some(field) = FIELDS.iter().find(|field| field.var == submitted.var) {
                let improper = match field.var {
                    ACCESS_MODEL => Improper::AccessModel,
                    var => Improper::Value(var),
                };
                (field.set)(&mut config, &submitted.values, limits).ok_or(improper)?;
            }
        }
        Ok(config)
    }

    /// Whether the configuration has the value of every field of `preconditions` (§7.1.5).
    ///
    /// # Errors
    /// An unknown field, or an invalid value.
    pub(crate) fn meets(&self, preconditions: &Form, limits: &Limits) -> Result<bool, Improper> {
        if let Some(unknown) = preconditions.own_fields().find(|precondition| {
            !IS_ELSEWHERE.iter().any(|is| is(&precondition.var))
                && !FIELDS.iter().any(|field| field.var == precondition.var)
        }) {
            return Err(Improper::Unknown(unknown.var.clone()));
        }
        Ok(self.with_submitted(preconditions, limits)? == *self)
    }
}

/// The reason why a configuration is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Improper {
    /// The access model is unknown.
    AccessModel,
    /// The value of this field is invalid.
    Value(&'static str),
    /// There is no such field.
    Unknown(String),
}

#[cfg(test)]
mod tests {
    use super::*;

    fn submission(fields: &[(&str, &[&str])]) -> Form {
        let form = Form::new(Kind::Submit, FORM_TYPE);
        fields.iter().fold(form, |form, (var, values)| {
            let values = values.iter().map(|value| (*value).to_owned()).collect();
            form.with(Field {
                values,
                ..Field::new(var, "")
            })
        })
    }

    #[test]
    fn a_node_follows_the_limit_of_its_service_unless_an_owner_chose_a_size() {
        let limits = |payload_bytes_max| Limits {
            payload_bytes_max,
            ..Limits::default()
        };
        for (then, chosen, level, now) in [
            (128 << 10, None, 9, 4 << 20),
            (64 << 10, None, 9, 4 << 20),
            (2 << 20, None, 10, 4 << 20),
            (128 << 10, Some(1000), 9, 1000),
            (2 << 20, Some(128 << 10), 10, 128 << 10),
        ] {
            let mut config = Config::of_service(&limits(then));
            config.max_payload_size = chosen.unwrap_or(config.max_payload_size);
            let row = crate::NodeRow::default().with_config(&config, &limits(then), level);
            assert_eq!(row.config_within(&limits(4 << 20)).max_payload_size, now);
        }
    }

    #[test]
    fn what_a_form_shows_can_be_submitted() {
        let limits = Limits::default();
        let config = Config::of_service(&limits);
        let shown = Form {
            kind: Kind::Submit,
            ..config.form(Kind::Form)
        };
        assert_eq!(config.with_submitted(&shown, &limits), Ok(config.clone()));
        assert_eq!(config.meets(&shown, &limits), Ok(true));
    }

    #[test]
    fn what_is_not_submitted_stays() {
        let limits = Limits::default();
        let config = Config::of_service(&limits);
        let form = submission(&[("pubsub#title", &["Musings"]), ("pubsub#unheard_of", &["1"])]);
        let changed = config.with_submitted(&form, &limits).expect("proper");
        assert_eq!(
            changed,
            Config {
                title: "Musings".to_owned(),
                ..config
            }
        );
    }

    #[test]
    fn values_that_make_no_sense_are_refused() {
        let limits = Limits::default();
        let config = Config::of_service(&limits);
        let too_many = (u64::from(limits.items_per_node_max) + 1).to_string();
        for (var, values, problem) in [
            ("pubsub#access_model", &["ajar"][..], Improper::AccessModel),
            ("pubsub#node_type", &["heap"], Improper::Value("pubsub#node_type")),
            ("pubsub#max_items", &[&too_many], Improper::Value("pubsub#max_items")),
            ("pubsub#max_items", &["0"], Improper::Value("pubsub#max_items")),
            (
                "pubsub#persist_items",
                &["maybe"],
                Improper::Value("pubsub#persist_items"),
            ),
            ("pubsub#title", &["a", "b"], Improper::Value("pubsub#title")),
            ("pubsub#contact", &["@"], Improper::Value("pubsub#contact")),
        ] {
            assert_eq!(
                config.with_submitted(&submission(&[(var, values)]), &limits),
                Err(problem),
                "{var}"
            );
        }
    }

    #[test]
    fn preconditions_are_met_or_not_and_never_unknown() {
        let limits = Limits::default();
        let config = Config::of_service(&limits);
        for (var, value, met) in [
            ("pubsub#persist_items", "true", true),
            ("pubsub#persist_items", "1", true),
            ("pubsub#access_model", "whitelist", false),
        ] {
            assert_eq!(
                config.meets(&submission(&[(var, &[value])]), &limits),
                Ok(met),
                "{var} {value}"
            );
        }
        let unknown = submission(&[("pubsub#unheard_of", &["1"])]);
        assert_eq!(
            config.meets(&unknown, &limits),
            Err(Improper::Unknown("pubsub#unheard_of".to_owned()))
        );
    }
}
