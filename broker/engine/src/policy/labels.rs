//! Security labels: a domain's catalogue of ordered levels, and what it decides (`docs/access/labels.md`).
//!
//! The functions here only compare. `engine::rights` combines them with the other mechanisms.

use std::sync::Arc;

use super::rows::breadth;
use super::{CatalogueRow, LabelRow, Subject};
use crate::config::Config;
use crate::link::mqtt::Message;
use crate::topic_index::Index;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{Stanza, StanzaError};
use heronry_xmpp::xep::security_labels::{self, Format, NS_CATALOG, NS_ERRORS, SecurityLabel};
use heronry_xmpp::xml::Element;

/// The attribute of an account, or of its login, that names its clearance.
pub const CLEARANCE: &str = "clearance";

/// The longest name of a label, in bytes.
pub const LABEL_BYTES_MAX: usize = 64;

/// Stands for an unknown label that has no valid name.
const NAMELESS: &str = "?";

/// The application condition of every refusal for a label (XEP-0314 §6.1.1).
const CONDITION: &str = "insufficient-clearance";

/// The labels of one domain.
#[derive(Debug)]
pub struct Catalogue {
    domain: Box<str>,
    /// From the lowest on; never empty.
    labels: Vec<LabelRow>,
    /// By filter with an empty qualifier.
    topics: Index<Entry>,
}

#[derive(Debug)]
struct Entry {
    breadth: Vec<u8>,
    default: Option<Level>,
    clearance: Option<Level>,
}

/// A label or a clearance, as a catalogue sees it. An unknown label is above every clearance.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// Its position in the catalogue.
    Known(usize),
    /// Its name.
    Unknown(Box<str>),
}

/// A level with its catalogue.
#[derive(Clone, Debug)]
pub struct Label {
    /// The labels of its domain.
    pub catalogue: Arc<Catalogue>,
    /// Its place among them.
    pub level: Level,
}

/// The labels that a pubsub node or a topic takes.
#[derive(Clone, Debug)]
pub struct Bounds {
    /// The labels of its domain.
    pub catalogue: Arc<Catalogue>,
    /// That of what is published without one.
    pub default: Option<Level>,
    /// The highest one.
    pub clearance: Level,
}

/// Whose clearance is compared with a label.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Holder {
    Sender,
    Recipient,
    Node,
}

/// A label that is above a clearance, or unknown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LabelDenial {
    /// The name of the label.
    pub(crate) label: Box<str>,
    /// `None` for an unknown label.
    pub(crate) holder: Option<Holder>,
    /// The holder's clearance is not in the catalogue.
    is_clearance_unknown: bool,
}

/// Whether a label may have this name: it is the same in every protocol, and needs no quotes.
pub fn is_label_name(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    (1..=LABEL_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_plain)
}

impl Level {
    /// The level of all that has no label, and the clearance of all who have none.
    pub const LOWEST: Self = Self::Known(0);
}

impl Catalogue {
    /// `None` if the row has no label.
    pub(crate) fn new(domain: &str, row: &CatalogueRow) -> Option<Arc<Self>> {
        let mut catalogue = Self {
            domain: domain.into(),
            labels: row.labels.clone(),
            topics: Index::default(),
        };
        for topics in &row.topics {
            let entry = Entry {
                breadth: breadth(&topics.filter),
                default: topics.default_label.as_deref().map(|name| catalogue.level(name)),
                clearance: topics.clearance.as_deref().map(|name| catalogue.level(name)),
            };
            catalogue.topics.set(&format!("/{}\0", topics.filter), Some(entry));
        }
        (!catalogue.labels.is_empty()).then(|| Arc::new(catalogue))
    }

    pub(crate) fn domain(&self) -> &str {
        &self.domain
    }

    /// The names of all labels, from the lowest on.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.labels.iter().map(|label| label.name.as_str())
    }

    /// The level with this name.
    pub fn level(&self, name: &str) -> Level {
        let unknown = || Level::Unknown(if is_label_name(name) { name } else { NAMELESS }.into());
        self.position(name).map_or_else(unknown, Level::Known)
    }

    /// One of its levels as a label.
    pub fn label(self: &Arc<Self>, level: Level) -> Label {
        let catalogue = Arc::clone(self);
        Label { catalogue, level }
    }

    /// The name of a level.
    pub fn name<'a>(&'a self, level: &'a Level) -> &'a str {
        match level {
            Level::Known(position) => self.labels.get(*position).map_or(NAMELESS, |label| &label.name),
            Level::Unknown(name) => name,
        }
    }

    /// The clearance of a subject. It is the lowest for an unknown name, and for every subject of another domain, whose
    /// administrators must not be able to hand out the rights of this one.
    pub fn clearance(&self, subject: &Subject<'_>) -> Level {
        let name = self.clearance_name(subject);
        Level::Known(name.and_then(|name| self.position(name)).unwrap_or_default())
    }

    /// Compares a label with the clearance of a holder.
    ///
    /// # Errors
    /// The label is above it.
    pub(crate) fn check(&self, level: &Level, holder: Holder, clearance: &Level) -> Result<(), LabelDenial> {
        let is_known = matches!(level, Level::Known(_));
        if is_known && level <= clearance {
            return Ok(());
        }
        Err(LabelDenial {
            label: self.name(level).into(),
            holder: is_known.then_some(holder),
            is_clearance_unknown: false,
        })
    }

    /// The highest of these labels. One that is written in several formats has the highest that is known (XEP-0258 §5).
    pub fn highest(&self, labels: &[SecurityLabel]) -> Option<Level> {
        let position = |format: &Format| match format {
            Format::Level(name) => self.position(name),
            Format::Ess(_) => self
                .labels
                .iter()
                .position(|label| ess_of(label).as_ref() == Some(format)),
        };
        let level =
            |SecurityLabel(formats): &SecurityLabel| match (formats.iter().filter_map(position).max(), &formats[..]) {
                (Some(position), _) => Level::Known(position),
                (None, [Format::Level(name), ..]) => self.level(name),
                (None, _) => self.level(NAMELESS),
            };
        labels.iter().map(level).max()
    }

    /// The highest label of an MQTT message.
    pub fn level_of(&self, message: &Message) -> Option<Level> {
        message.labels().map(|name| self.level(&name)).max()
    }

    /// What the policy says about the labels of a topic, which has no qualifier. `None` stands for a node of an account.
    pub fn bounds(self: &Arc<Self>, topic: Option<&str>) -> Bounds {
        let topic = topic.map(|topic| ["/", topic].concat());
        let mut entries = Vec::from_iter(topic.iter().flat_map(|topic| self.topics.matching(topic)));
        entries.sort_unstable_by(|(_, one), (_, other)| one.breadth.cmp(&other.breadth));
        let clearance = entries.iter().find_map(|(_, entry)| entry.clearance.clone());
        Bounds {
            catalogue: Arc::clone(self),
            default: entries.iter().find_map(|(_, entry)| entry.default.clone()),
            clearance: clearance.unwrap_or(Level::Known(self.labels.len() - 1)),
        }
    }

    /// `<securitylabel/>`. A client that knows ESS labels finds that one first.
    pub fn element(&self, level: &Level) -> Element {
        let mut label = SecurityLabel::named(self.name(level));
        let row = self.labels.iter().find(|row| row.name == self.name(level));
        label.0.splice(..0, row.and_then(ess_of));
        label.to_element(row.map(|row| {
            let text = row.marking.as_ref().unwrap_or(&row.name);
            security_labels::display_marking(text, row.color.as_deref(), row.background.as_deref())
        }))
    }

    /// The answer to a request for the catalogue (XEP-0258 §4): the labels up to a clearance.
    pub fn offer(&self, request: &Element, clearance: &Level, default: &Level) -> Element {
        let levels = (0..self.labels.len()).map(Level::Known);
        let items = levels.filter(|level| level <= clearance).map(|level| {
            let item = Element::new("item", NS_CATALOG).with_attr("selector", self.name(&level));
            let item = item.with_child(self.element(&level));
            if level == *default {
                item.with_attr("default", "true")
            } else {
                item
            }
        });
        // Without a label a client gets the default, also where that is above its own clearance.
        let unlabelled = Element::new("item", NS_CATALOG).with_attr("selector", self.name(default));
        let unlabelled = (default > clearance).then(|| unlabelled.with_attr("default", "true"));
        let mut catalog = Element::new("catalog", NS_CATALOG)
            .with_attr("name", &*self.domain)
            .with_attr("restrict", "true");
        for name in ["to", "node"] {
            if let Some(value) = request.attr(name) {
                catalog.set_attr(name, value);
            }
        }
        catalog.with_children(items).with_children(unlabelled)
    }

    fn clearance_name<'s>(&self, subject: &Subject<'s>) -> Option<&'s str> {
        let identity = subject.identity.filter(|_| subject.domain() == &*self.domain)?;
        identity.attributes.get(CLEARANCE).map(String::as_str)
    }

    fn position(&self, name: &str) -> Option<usize> {
        self.names().position(|known| known == name)
    }
}

fn ess_of(label: &LabelRow) -> Option<Format> {
    label.ess.as_deref().map(Format::ess)
}

impl Label {
    /// The highest label in a stanza, by the catalogue of its sender's domain. One without a sender is from the server
    /// of its `reader`.
    pub fn of(stanza: &Stanza, reader: Option<&str>, config: &Config) -> Option<Self> {
        let catalogue = config.catalogue_at(stanza.from.as_ref().map(Jid::domain).or(reader)?)?;
        Some(catalogue.label(catalogue.highest(&SecurityLabel::all_in(stanza))?))
    }

    /// The label of a message for an MQTT client, by the catalogue of that client's domain.
    #[inline]
    pub fn of_message(message: &Message, client: &str, config: &Config) -> Option<Self> {
        let catalogue = config
            .policies
            .have_labels()
            .then(|| config.catalogue_at(Subject::at(client, None).domain()))??;
        Some(catalogue.label(catalogue.level_of(message)?))
    }

    /// Compares it with the clearance of a subject.
    ///
    /// # Errors
    /// It is above that.
    pub(crate) fn check(&self, holder: Holder, subject: &Subject<'_>) -> Result<(), LabelDenial> {
        let catalogue = &self.catalogue;
        let decision = catalogue.check(&self.level, holder, &catalogue.clearance(subject));
        decision.map_err(|denial| LabelDenial {
            is_clearance_unknown: denial.holder.is_some()
                && (catalogue.clearance_name(subject)).is_some_and(|name| catalogue.position(name).is_none()),
            ..denial
        })
    }

    /// Checks that it may go to an address: only accounts, pubsub nodes and rooms of its own domain keep a label with
    /// what it is about.
    ///
    /// # Errors
    /// It is above the lowest, and the address is another.
    pub(crate) fn check_destination(&self, to: &Jid, config: &Config) -> Result<(), LabelDenial> {
        let own = Some(self.catalogue.domain());
        let is_service = |label: &str| config.domain_below(label, to.domain()) == own;
        match Some(to.domain()) == own || is_service(&config.pubsub_label) || is_service(&config.muc.label) {
            true => Ok(()),
            false => self.catalogue.check(&self.level, Holder::Recipient, &Level::LOWEST),
        }
    }

    /// Its `<securitylabel/>` (XEP-0258).
    pub fn to_element(&self) -> Element {
        self.catalogue.element(&self.level)
    }
}

impl Bounds {
    /// The label of what is published with this one, or with none.
    pub fn label_for(&self, given: Option<Level>) -> Option<Label> {
        Some(self.catalogue.label(given.or_else(|| self.default.clone())?))
    }

    /// The name of the default label.
    pub fn default_name(&self) -> Option<&str> {
        self.default.as_ref().map(|level| self.catalogue.name(level))
    }
}

impl LabelDenial {
    /// A clause for people. It names no clearance, which is not for the other party to know.
    pub(crate) fn clause(&self) -> String {
        let problem = match self.holder {
            None => "is not in the domain's catalogue",
            Some(Holder::Sender) => "is above the sender's clearance",
            Some(Holder::Recipient) => "is above the recipient's clearance",
            Some(Holder::Node) => "is above the topic's clearance",
        };
        format!("the security label `{}` {problem}", self.label)
    }

    /// As [`Self::clause`], with what only operators may know.
    pub(crate) fn whole_clause(&self) -> String {
        match self.is_clearance_unknown {
            true => self.clause() + ", which is not in the domain's catalogue and counts as the lowest",
            false => self.clause(),
        }
    }

    /// The refusal in XMPP (XEP-0314 §6.1.1).
    pub(crate) fn error(&self) -> StanzaError {
        let error = match self.holder {
            None | Some(Holder::Node) => StanzaError::bad_request(),
            Some(Holder::Sender | Holder::Recipient) => StanzaError::forbidden(),
        };
        let condition = Element::new(CONDITION, NS_ERRORS);
        error.with_text(self.clause()).with_application(condition)
    }

    /// Whether this is the [error](Self::error) of one.
    pub fn has_caused(error: &StanzaError) -> bool {
        error
            .application
            .iter()
            .any(|condition| condition.is(CONDITION, NS_ERRORS))
    }
}

impl Config {
    /// The catalogue of a served domain, also for the domains of its services and components.
    #[inline]
    pub fn catalogue_at(&self, domain: &str) -> Option<&Arc<Catalogue>> {
        if !self.policies.have_labels() {
            return None;
        }
        let domain = if self.serves(domain) {
            domain
        } else {
            self.domain_of(domain)?
        };
        self.policies.of(domain)?.catalogue.as_ref()
    }

    /// A message that the broker has generated, with the default label of its topic in a domain. A pubsub node labels
    /// what passes it, so this is for messages that pass none.
    pub fn with_default_label(&self, domain: &str, mut message: Message) -> Message {
        if let Some(catalogue) = self.catalogue_at(domain) {
            let bounds = catalogue.bounds(Some(&message.topic));
            message.label_by_default(bounds.default_name());
        }
        message
    }

    /// The disco features of labels, if the entities at a domain enforce them.
    pub fn label_features(&self, domain: &str) -> impl Iterator<Item = &'static str> + use<> {
        let features = self.catalogue_at(domain).map(|_| security_labels::FEATURES);
        features.into_iter().flatten()
    }
}
