//! XEP-0504: Data Policy: how a service handles its users' data, as a form in its disco#info (XEP-0128).

use std::time::Duration;

use crate::spec::Spec;
use crate::xep::data_forms::{Field, FieldType, Form, Kind};
use crate::xml::Element;

const FORM_TYPE: &str = "urn:xmpp:data-policy:0";

/// The document. There is no feature to advertise: the form is there, or is not.
pub static SPEC: Spec = Spec {
    document: "XEP-0504",
    title: "Data Policy",
    version: "0.1.0",
    host_features: &[],
    account_features: &[],
};

/// The data policy of a service. What is `None` or empty is not stated; [`Duration::MAX`] is `infinite`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DataPolicy {
    /// §3.1: whether passwords may reach the service as they are.
    pub sees_passwords: bool,
    /// §3.3: how long messages are kept at most.
    pub retention: Duration,
    /// §3.5.
    pub encryption_at_rest: bool,
    /// §3.6: the URI of the terms of service.
    pub terms: Option<String>,
    /// §3.9: who can read users' data.
    pub access: Vec<String>,
    /// §3.10: whether users can remove their account.
    pub full_erasure: bool,
    /// §3.11: the longest time between two backups.
    pub backup_interval: Option<Duration>,
    /// §3.12.
    pub backup_retention: Option<Duration>,
    /// §3.13: lines for people.
    pub extra_info: Vec<String>,
}

impl DataPolicy {
    /// The form for disco#info.
    pub fn form(&self) -> Element {
        let auth = if self.sees_passwords { "plain" } else { "hidden" };
        let fields = [
            (FieldType::ListSingle, "auth_data", vec![auth.to_owned()]),
            (FieldType::TextSingle, "data_retention", vec![hours(self.retention)]),
            (
                FieldType::Boolean,
                "encryption_at_rest",
                vec![self.encryption_at_rest.to_string()],
            ),
            (FieldType::TextSingle, "tos", Vec::from_iter(self.terms.clone())),
            (FieldType::ListMulti, "access_policy", self.access.clone()),
            (FieldType::Boolean, "full_erasure", vec![self.full_erasure.to_string()]),
            (
                FieldType::TextSingle,
                "backup_frequency",
                Vec::from_iter(self.backup_interval.map(hours)),
            ),
            (
                FieldType::TextSingle,
                "backup_retention",
                Vec::from_iter(self.backup_retention.map(hours)),
            ),
            (FieldType::TextMulti, "extra_info", self.extra_info.clone()),
        ];
        let stated = fields.into_iter().filter(|(_, _, values)| !values.is_empty());
        let mut form = Form::new(Kind::Result, FORM_TYPE);
        form.fields
            .extend(stated.map(|(type_, var, values)| Field::of(type_, var, values)));
        form.to_element()
    }
}

fn hours(duration: Duration) -> String {
    match duration {
        Duration::MAX => "infinite".to_owned(),
        _ => duration.as_secs().div_ceil(3600).to_string(),
    }
}
