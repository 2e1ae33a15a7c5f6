//! XEP-0314: Security Labels in PubSub: the label that an item gets, the labels that a node takes, and the items that a
//! requester may see (`docs/access/labels.md`).
//!
//! A publisher's own shard has compared its clearance, and a subscriber's shard compares that of the subscriber.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::config::Config;
use super::payload::NewItem;
use super::{Answer, Evaluation, ItemRow, Node, Waiver, attachments};
use heronry_broker_engine::engine::rights::{Denial, Facts, Passage, ReadCheck, Target, check_read, may_write};
use heronry_broker_engine::identity::SessionIdentity;
use heronry_broker_engine::policy::{Bounds, Catalogue, Label, Level, Subject};
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{Stanza, StanzaError};
use heronry_xmpp::xep::data_forms::{Field, FieldType, Form, Kind};
use heronry_xmpp::xep::payload;
use heronry_xmpp::xep::security_labels::{NS_PUBSUB, PROPERTY, SecurityLabel};
use heronry_xmpp::xml::{Element, Limits};

/// The document.
pub static SPEC: Spec = Spec {
    document: "XEP-0314",
    title: "Security Labels in PubSub",
    version: "0.1",
    host_features: &[],
    account_features: &[],
};

/// The beginning of the names of a configuration's fields about labels (§7.1).
pub(super) const FIELDS: &str = "sec-label#";

/// The part of an evaluation that is about labels.
#[derive(Default)]
pub(crate) struct AsLabelled {
    /// That of the requester.
    pub(crate) identity: SessionIdentity,
    /// The highest label in the request.
    given: Option<Level>,
    /// All its labels, if there is a dry run.
    on_trial: Option<Vec<SecurityLabel>>,
    /// Why a publish was refused, for the records.
    pub(crate) denial: Option<Denial>,
    /// The labels of the removed items that had one, by id.
    removed: BTreeMap<String, String>,
}

impl<'a> Evaluation<'a> {
    /// The catalogue of the node's domain.
    #[inline]
    pub(crate) fn catalogue(&self) -> Option<&'a Arc<Catalogue>> {
        let config = self.config;
        config
            .policies
            .have_labels()
            .then(|| config.catalogue_at(self.address.service.domain()))?
    }

    /// The labels that a node takes. Its own settings and the policy's both hold, so no owner opens what the policy
    /// closes.
    pub(crate) fn label_bounds(&self, node: &Node) -> Option<Bounds> {
        let catalogue = self.catalogue()?;
        let mut bounds = catalogue.bounds((!self.address.is_of_account()).then(|| self.address.node.as_str()));
        let [default, clearance] = own_levels(catalogue, &node.config);
        bounds.default = bounds.default.max(default);
        bounds.clearance = match clearance {
            // A summary of attachments has the default label.
            _ if attachments::is_reserved(&self.address.node) => bounds.default.clone().unwrap_or(Level::LOWEST),
            Some(Level::Unknown(_)) => Level::LOWEST,
            Some(own) => own.min(bounds.clearance),
            None => bounds.clearance,
        };
        Some(bounds)
    }

    /// Notes the label of the stanza that is evaluated.
    #[inline]
    pub(super) fn note_label(&mut self, stanza: &Stanza) {
        if let Some(catalogue) = self.catalogue() {
            self.labels.given = catalogue.highest(&SecurityLabel::all_in(stanza));
        }
        if self.topic.engine.is_some_and(|engine| engine.has_dry_runs()) {
            self.labels.on_trial = Some(SecurityLabel::all_in(stanza));
        }
    }

    /// Has a dry run decide whether a topic takes the label of the stanza that is published.
    pub(crate) fn count_label_in_dry_runs(&self) {
        if let Some((engine, labels)) = self.topic.engine.zip(self.labels.on_trial.as_ref())
            && !self.address.is_of_account()
        {
            let (domains, passage) = (
                [self.address.service.domain()],
                Passage::Keeping(self.address.node.as_str()),
            );
            engine.count_label_in_dry_runs(&self.requester(), (&domains, passage), &|it| it.highest(labels));
        }
    }

    /// §6.1: the name of the label of items that are published together; empty for none.
    ///
    /// # Errors
    /// `insufficient-clearance`.
    pub(crate) fn label_for(&mut self, node: &Node, items: &[NewItem]) -> Result<String, StanzaError> {
        let Some(bounds) = self.label_bounds(node) else {
            return Ok(String::new());
        };
        let payloads = items.iter().filter_map(|item| item.payload.as_ref());
        let labels = Vec::from_iter(payloads.flat_map(|payload| SecurityLabel::all_in_xml(payload.xml())));
        let label = bounds.label_for(bounds.catalogue.highest(&labels).max(self.labels.given.clone()));
        match self.may_keep_label(label.as_ref(), &bounds.clearance) {
            Err(denial) if self.waiver != Waiver::All => Err(self.labels.denial.insert(denial).error()),
            _ => Ok(label
                .map(|label| bounds.catalogue.name(&label.level).to_owned())
                .unwrap_or_default()),
        }
    }

    /// Asks whether something with a label may be kept where labels up to a level are.
    fn may_keep_label(&self, label: Option<&Label>, highest: &Level) -> Result<(), Denial> {
        let target = Target::Copy(label, highest);
        may_write(
            &Facts::without_rows(self.config),
            &self.requester(),
            self.address,
            &target,
        )
        .map(drop)
    }

    /// The name of the label of what the service itself publishes; empty for none.
    pub(super) fn default_label(&self, node: &Node) -> String {
        let bounds = self.label_bounds(node);
        bounds
            .as_ref()
            .and_then(Bounds::default_name)
            .unwrap_or_default()
            .to_owned()
    }

    /// Whether a notification from below may pass a collection (§9.2.1), or count in an aggregator, whose results have
    /// its default label.
    pub(crate) fn takes_from_below(&self, node: &Node, notification: &Stanza) -> bool {
        self.label_bounds(node).is_none_or(|bounds| {
            let highest = match node.config.is_aggregator() {
                true => bounds.default.unwrap_or(Level::LOWEST),
                false => bounds.clearance,
            };
            let level = bounds.catalogue.highest(&SecurityLabel::all_in(notification));
            self.may_keep_label(level.map(|level| bounds.catalogue.label(level)).as_ref(), &highest)
                .is_ok()
        })
    }

    /// Whether the requester is cleared for an item. Operators are.
    pub(crate) fn is_cleared_for(&self, item: &ItemRow) -> bool {
        self.label_of(item).is_none_or(|label| {
            let facts = Facts::without_rows(self.config);
            check_read(&facts, &self.requester(), ReadCheck::Label(Some(&label))).is_ok()
        })
    }

    /// Whether an item is above the lowest label, and so has no form without its label.
    pub(crate) fn is_restricted(&self, item: &ItemRow) -> bool {
        self.may_keep_label(self.label_of(item).as_ref(), &Level::LOWEST)
            .is_err()
    }

    /// `<securitylabel/>` for the name of a label, unless that is empty.
    #[inline]
    pub(crate) fn label_element(&self, name: &str) -> Option<Element> {
        let catalogue = self.catalogue().filter(|_| !name.is_empty())?;
        Some(catalogue.element(&catalogue.level(name)))
    }

    /// §6.1: a notification with the label of its items.
    #[inline]
    pub(crate) fn labelled(&self, message: Stanza, name: &str) -> Stanza {
        match self.label_element(name) {
            Some(label) => message.with_appended(&label),
            None => message,
        }
    }

    /// §4.3, §5.2: the elements of items, each with a reference to its label, and then those labels.
    pub(super) fn with_labels<'i>(&self, items: impl Iterator<Item = (Element, &'i ItemRow)>) -> Vec<Element> {
        let (mut elements, mut labels) = (Vec::new(), BTreeMap::new());
        for (mut element, item) in items {
            if let Some(mut label) = self.label_element(&item.label) {
                element.set_attr_ns("label", NS_PUBSUB, &*item.label);
                label.set_attr_ns("id", NS_PUBSUB, &*item.label);
                labels.insert(&item.label, label);
            }
            elements.push(element);
        }
        elements.extend(labels.into_values());
        elements
    }

    /// Notes the label of an item that is removed, for the notification of that (§6.2).
    pub(crate) fn note_removed_label(&mut self, id: &str, item: &ItemRow) {
        if !item.label.is_empty() {
            self.labels.removed.insert(id.to_owned(), item.label.clone());
        }
    }

    /// The name of the label that a removed item had; empty for none.
    pub(super) fn label_of_removed(&self, id: &str) -> String {
        self.labels.removed.get(id).cloned().unwrap_or_default()
    }

    /// §4.1: the labels that the requester may use at this node.
    pub(super) fn offer_labels(&self, request: &Element) -> Answer {
        let node = self.node()?;
        if !self.shows(&node)? {
            return Err(StanzaError::item_not_found().into());
        }
        let bounds = self.label_bounds(&node).ok_or_else(StanzaError::service_unavailable)?;
        let clearance = bounds.clearance.min(self.clearance_of(&bounds.catalogue));
        let default = bounds.default.unwrap_or(Level::LOWEST);
        Ok(Some(bounds.catalogue.offer(request, &clearance, &default)))
    }

    /// §7.1: adds the fields about labels to the form of a configuration, where there is a catalogue.
    pub(crate) fn show_labels(&self, config: &Config, form: &mut Form) {
        let Some(catalogue) = self.catalogue() else { return };
        let is_form = form.kind == Kind::Form;
        form.fields.extend(config.label_fields(form.kind).map(|field| {
            Field {
                type_: field.type_.and(Some(FieldType::ListSingle)),
                options: [""]
                    .into_iter()
                    .chain(catalogue.names())
                    .filter(|_| is_form)
                    .map(str::to_owned)
                    .collect(),
                ..field
            }
        }));
    }

    /// §7.1: checks the labels in a configuration, if they are new.
    ///
    /// # Errors
    /// `not-acceptable`.
    pub(super) fn may_have_labels(&self, before: &Config, config: &Config) -> Result<(), StanzaError> {
        if (&before.default_label, &before.clearance) == (&config.default_label, &config.clearance) {
            return Ok(());
        }
        let problem = match self.catalogue().map(|catalogue| own_levels(catalogue, config)) {
            None => "the domain has no security labels",
            Some([Some(Level::Unknown(_)), _] | [_, Some(Level::Unknown(_))]) => {
                "the domain has no such security label"
            }
            Some([default, clearance @ Some(_)]) if default > clearance => "the default label is above the clearance",
            Some(_) => return Ok(()),
        };
        Err(StanzaError::not_acceptable().with_text(problem))
    }

    /// §7.1.1: checks that a node's clearance is lowered only while it is empty.
    ///
    /// # Errors
    /// `conflict`.
    pub(super) fn may_lower_clearance(&self, node: &Node, before: &Config) -> Result<(), StanzaError> {
        let Some(catalogue) = self.catalogue() else {
            return Ok(());
        };
        let ([_, former], [_, new]) = (own_levels(catalogue, before), own_levels(catalogue, &node.config));
        let is_lower = new.is_some() && (former.is_none() || new < former);
        if is_lower && (node.state.items > 0 || self.retained_item(node)?.is_some()) {
            return Err(StanzaError::conflict().with_text("purge the node before you lower its clearance"));
        }
        Ok(())
    }

    fn clearance_of(&self, catalogue: &Catalogue) -> Level {
        catalogue.clearance(&Subject::at(self.origin.as_str(), self.labels.identity.as_deref()))
    }
}

/// An item's XML as it is stored. A `<payload/>` names its label itself, which is how gateways and their clients get it.
pub(crate) fn stored_payload(xml: &str, label: &str) -> String {
    let lacks_label = !label.is_empty()
        && xml.contains(payload::NS)
        && !SecurityLabel::all_in_xml(xml).contains(&SecurityLabel::named(label));
    let root = lacks_label.then(|| Element::parse(xml, &Limits::trusted()).ok());
    let Some(root) = root.flatten().filter(|root| root.is("payload", payload::NS)) else {
        return xml.to_owned();
    };
    let (property, mut xml) = (Element::new("property", payload::NS), String::new());
    root.with_child(property.with_attr("name", PROPERTY).with_attr("value", label))
        .write_str(&mut xml, "");
    xml
}

impl Evaluation<'_> {
    /// The label of an item. One from before the catalogue has it only in its payload.
    pub(super) fn label_of(&self, item: &ItemRow) -> Option<Label> {
        let catalogue = self.catalogue()?;
        Some(catalogue.label(match &*item.label {
            "" => catalogue.highest(&SecurityLabel::all_in_xml(&item.payload))?,
            name => catalogue.level(name),
        }))
    }
}

/// The default label and the clearance in a configuration.
fn own_levels(catalogue: &Catalogue, config: &Config) -> [Option<Level>; 2] {
    [&config.default_label, &config.clearance].map(|name| (!name.is_empty()).then(|| catalogue.level(name)))
}
