//! Service discovery of room services and rooms (XEP-0045 §6, §7.12), with a room's activity (XEP-0502).

use super::admin::PAGE_BYTES;
use super::config::{self, field};
use super::room::Room;
use super::routing::Sender;
use super::{Result, absent, avatar, directory, hats, retraction};
use heronry_broker_archive as archive;
use heronry_broker_engine::engine::account::ping;
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::data_forms::{self, FieldType, Form, Kind};
use heronry_xmpp::xep::disco::{NS_INFO, NS_ITEMS};
use heronry_xmpp::xep::muc::{self, Affiliation};
use heronry_xmpp::xep::{commands, registration, rsm, stanza_ids};
use heronry_xmpp::xml::Element;

/// The documents that rooms follow. Their features are those of the room service, not of the domain.
pub(crate) static SPECS: &[Spec] = &[
    spec("XEP-0045", "Multi-User Chat", "1.35.5"),
    spec("XEP-0249", "Direct MUC Invitations", "1.2"),
    spec("XEP-0317", "Hats", "0.3.1"),
    spec("XEP-0410", "MUC Self-Ping (Schrödinger's Chat)", "1.1.0"),
    spec("XEP-0421", "Occupant identifiers for semi-anonymous MUCs", "1.0.1"),
    spec("XEP-0424", "Message Retraction", "0.4.2"),
    spec("XEP-0425", "Moderated Message Retraction", "0.3.0"),
    spec("XEP-0433", "Extended Channel Search", "0.1.0"),
    spec("XEP-0452", "MUC Mention Notifications", "0.2.2"),
    spec("XEP-0486", "MUC Avatars", "0.1.0"),
    spec("XEP-0502", "MUC Activity Indicator", "0.1.0"),
];

/// Features of the service and of each room.
const FEATURES: &[&str] = &[
    NS_INFO,
    NS_ITEMS,
    muc::NS,
    "http://jabber.org/protocol/muc#stable_id",
    "http://jabber.org/protocol/muc#self-ping-optimization",
    muc::NS_OCCUPANT_ID,
    avatar::NS,
    ping::NS,
    rsm::NS,
];

const ROOM_FEATURES: &[&str] = &[
    registration::NS,
    // The forms that a room takes or gives (§16.3).
    super::registration::FORM,
    super::roles::FORM_REQUEST,
    "http://jabber.org/protocol/muc#roomconfig",
    FORM_INFO,
    commands::NS,
    hats::NS,
    stanza_ids::NS,
    retraction::NS,
    "urn:xmpp:message-retract:1#tombstone",
    retraction::NS_MODERATE,
];

const FORM_INFO: &str = "http://jabber.org/protocol/muc#roominfo";

const HOUR_MICROS: u64 = 3_600_000_000;

/// The hours over which activity is averaged.
const ACTIVITY_HOURS: u32 = 24;

const fn spec(document: &'static str, title: &'static str, version: &'static str) -> Spec {
    Spec {
        document,
        title,
        version,
        host_features: &[],
        account_features: &[],
    }
}

/// §6.2.
pub(super) fn service_info() -> Element {
    Element::new("query", NS_INFO)
        .with_child(identity("conference", "text", "Rooms"))
        .with_children(FEATURES.iter().copied().chain([directory::NS]).map(feature))
}

impl Room<'_> {
    /// Whether the sender is in the room, belongs to it, or could enter without a password.
    pub(super) fn is_open_to(&self, sender: &Sender) -> bool {
        let is_known = sender.occupant.is_some() || sender.rank >= Affiliation::Member;
        self.admits(sender.rank) && (is_known || !self.row.config.password_protected)
    }

    pub(super) fn info(&self, sender: &Sender, query: &Element) -> Result<Element> {
        let Some(node) = node_of(query) else {
            return Ok(self.room_info());
        };
        let answer = Element::new("query", NS_INFO).with_attr("node", node);
        match node {
            // §7.12.
            "x-roomuser-item" => {
                let nick = self.affiliation_row(sender.user())?.nick;
                Ok(answer.with_children(nick.map(|nick| identity("conference", "text", &nick))))
            }
            // §18.1.1: no namespace is discarded.
            "http://jabber.org/protocol/muc#traffic" => Err(StanzaError::service_unavailable()),
            _ => {
                let command = self.commands_for(sender).find(|(_, known, _)| *known == node);
                let (.., name) = command.ok_or_else(StanzaError::item_not_found)?;
                let answer = answer.with_child(identity("automation", "command-node", name));
                Ok(answer.with_children([commands::NS, data_forms::NS].map(feature)))
            }
        }
    }

    /// §6.4.
    fn room_info(&self) -> Element {
        let config = &self.row.config;
        let kinds = [
            (config.public, "muc_public", "muc_hidden"),
            (config.persistent, "muc_persistent", "muc_temporary"),
            (config.members_only, "muc_membersonly", "muc_open"),
            (config.moderated, "muc_moderated", "muc_unmoderated"),
            (config.non_anonymous, "muc_nonanonymous", "muc_semianonymous"),
            (config.password_protected, "muc_passwordprotected", "muc_unsecured"),
        ];
        let mut features = [FEATURES, ROOM_FEATURES].concat();
        features.extend(kinds.map(|(is, yes, no)| if is { yes } else { no }));
        features.extend(config.forward_mentions.then_some(absent::NS_MENTIONS));
        if self.is_archived() {
            features.extend(archive::FEATURES);
        }
        features.extend(self.broker.label_features(self.address.domain()).take(1));
        features.sort_unstable();
        features.dedup();
        let name = directory::display_name(self.address, config);
        Element::new("query", NS_INFO)
            .with_child(identity("conference", "text", name))
            .with_children(features.into_iter().map(feature))
            .with_child(self.info_form().to_element())
    }

    /// §16.5.4. The subject is left out (§14.4).
    fn info_form(&self) -> Form {
        let config = &self.row.config;
        let text = |var, label, value: &dyn ToString| field(FieldType::TextSingle, var, label, [value.to_string()]);
        let switch = |var, label, on: bool| field(FieldType::Boolean, var, label, [u8::from(on)]);
        let mut form = Form::new(Kind::Result, FORM_INFO)
            .with(text("muc#roominfo_description", "Description", &config.description))
            .with(text("muc#roominfo_lang", "Language", &config.language))
            .with(text("muc#roominfo_occupants", "Occupants", &self.state.occupants))
            .with(text(
                config::HISTORY_MAX,
                "Most messages sent on entering",
                &config.history_max,
            ))
            .with(field(
                FieldType::ListSingle,
                config::PRIVATE_MESSAGES,
                "Who may send private messages",
                [&config.private_messages],
            ))
            .with(switch(
                config::CHANGE_SUBJECT,
                "Participants may change the subject",
                config.change_subject,
            ))
            .with(switch(
                config::ALLOW_INVITES,
                "Occupants may invite",
                config.allow_invites || !config.members_only,
            ));
        if !self.row.avatar_hashes.is_empty() {
            form = form.with(field(
                FieldType::TextMulti,
                "muc#roominfo_avatarhash",
                "Avatar hash",
                &self.row.avatar_hashes,
            ));
        }
        form.fields
            .extend(self.hats_hash().map(|hash| text("hats#hash", "Hats hash", &hash)));
        if self.shows_activity() {
            let hours = self.state.messages_by_hour.range(self.first_counted_hour()..);
            let rate = hours.fold(0.0, |sum, (_, messages)| sum + f64::from(*messages)) / f64::from(ACTIVITY_HOURS);
            form = form.with(text(
                "{urn:xmpp:muc-activity}message-activity",
                "Messages per hour",
                &format!("{rate:.2}"),
            ));
        }
        form
    }

    /// §6.5: the occupants that the sender would see on entering; or the commands (XEP-0050 §2.2).
    pub(super) fn items(&self, sender: &Sender, query: &Element) -> Result<Element> {
        let answer = Element::new("query", NS_ITEMS);
        let item = |jid: &str| Element::new("item", NS_ITEMS).with_attr("jid", jid);
        match node_of(query) {
            Some(commands::NS) => {
                let command = |(_, node, name): (_, &str, &str)| {
                    item(self.address.as_str())
                        .with_attr("node", node)
                        .with_attr("name", name)
                };
                Ok(answer
                    .with_attr("node", commands::NS)
                    .with_children(self.commands_for(sender).map(command)))
            }
            Some(_) => Err(StanzaError::item_not_found()),
            None if sender.occupant.is_some() || (self.row.config.public && self.is_open_to(sender)) => {
                let occupants = self.shown_occupants()?;
                let items = occupants
                    .iter()
                    .map(|occupant| item(&format!("{}/{}", self.address, occupant.nick)));
                Ok(answer.with_children(items.scan(0, |bytes, item| {
                    *bytes += item.to_bytes().len();
                    (*bytes <= PAGE_BYTES).then_some(item)
                })))
            }
            None => Ok(answer),
        }
    }

    /// Counts a message for XEP-0502.
    pub(super) fn note_activity(&mut self) {
        if self.shows_activity() {
            let first = self.first_counted_hour();
            self.state.messages_by_hour.retain(|hour, _| *hour >= first);
            let messages = self.state.messages_by_hour.entry(self.now.0 / HOUR_MICROS).or_default();
            *messages = messages.saturating_add(1);
        }
    }

    /// XEP-0502 §3.1.
    fn shows_activity(&self) -> bool {
        self.row.config.public && self.row.config.persistent
    }

    fn first_counted_hour(&self) -> u64 {
        (self.now.0 / HOUR_MICROS + 1).saturating_sub(ACTIVITY_HOURS.into())
    }
}

pub(super) fn node_of(query: &Element) -> Option<&str> {
    query.attr("node").filter(|node| !node.is_empty())
}

fn identity(category: &str, type_: &str, name: &str) -> Element {
    Element::new("identity", NS_INFO)
        .with_attr("category", category)
        .with_attr("type", type_)
        .with_attr("name", name)
}

fn feature(var: &str) -> Element {
    Element::new("feature", NS_INFO).with_attr("var", var)
}
