//! Registration with a room: a user becomes a member and reserves a nickname (XEP-0045 §7.10, §9.9).

use super::Result;
use super::config::{field, required};
use super::presence::Cause;
use super::room::{Room, require};
use super::routing::{Sender, address, form_in};
use heronry_broker_engine::link::rooms::Client;
use heronry_xmpp::sasl::is_anonymous;
use heronry_xmpp::stanza::{MessageType, StanzaError};
use heronry_xmpp::xep::data_forms::{FieldType, Form, Kind, boolean};
use heronry_xmpp::xep::muc::Affiliation;
use heronry_xmpp::xep::registration::NS;
use heronry_xmpp::xml::Element;

/// The `FORM_TYPE` of a registration and of its approval (§16.5.1).
pub(super) const FORM: &str = "http://jabber.org/protocol/muc#register";

const NICK: &str = "muc#register_roomnick";
const ALLOW: &str = "muc#register_allow";
const USER: &str = "muc#jid";

/// Owners, and admins, that are asked to approve a registration.
const APPROVERS: usize = 8;

impl Room<'_> {
    pub(super) fn registration_form(&self, sender: &Sender) -> Result<Element> {
        self.check_may_register(sender)?;
        let query = Element::new("query", NS);
        if let Some(nick) = self.affiliation_row(sender.user())?.nick {
            return Ok(query.with_children([
                Element::new("registered", NS),
                Element::new("username", NS).with_text(nick),
            ]));
        }
        let mut form = Form::new(Kind::Form, FORM).with(required(FieldType::TextSingle, NICK, "Nickname"));
        form.title = Some("Room registration");
        Ok(query.with_child(form.to_element()))
    }

    pub(super) fn register(&mut self, sender: &Sender, query: &Element) -> Result {
        self.check_may_register(sender)?;
        let user = sender.user();
        let affiliation = self.affiliation_row(user)?.affiliation();
        if query.child("remove", NS).is_some() {
            return match affiliation {
                Affiliation::Member => self.affiliate(user, Affiliation::None, &Cause::default()),
                _ => self.reserve_nick(user, ""),
            };
        }
        let form = form_in(query)?;
        let nick = match (form.kind, form.form_type(), form.value(NICK)) {
            (Kind::Cancel, ..) => return Ok(()),
            (Kind::Submit, None | Some(FORM), Some(nick)) if !nick.is_empty() => self.free_nick(user, nick)?,
            _ => return Err(StanzaError::bad_request().with_text(format!("{NICK} is needed"))),
        };
        if affiliation < Affiliation::Member {
            // Membership would be a privilege here.
            if self.row.config.moderated || self.row.config.members_only {
                return self.ask_for_approval(user, &nick);
            }
            self.add_member(user)?;
        }
        self.reserve_nick(user, &nick)
    }

    fn check_may_register(&self, sender: &Sender) -> Result {
        if !self.is_open_to(sender) || is_anonymous(&sender.jid.to_bare()) || sender.jid.local().is_none() {
            return Err(StanzaError::not_allowed());
        }
        Ok(())
    }

    fn ask_for_approval(&mut self, user: &str, nick: &str) -> Result {
        let mut form = Form::new(Kind::Form, FORM)
            .with(field(FieldType::JidSingle, USER, "Address", [user]))
            .with(field(FieldType::TextSingle, NICK, "Nickname", [nick]))
            .with(field(FieldType::Boolean, ALLOW, "Make this user a member", ["false"]));
        form.title = Some("Registration request");
        let mut approvers = self.affiliates(Affiliation::Owner, APPROVERS)?;
        approvers.extend(self.affiliates(Affiliation::Admin, APPROVERS)?);
        let approvers: Vec<Client> = approvers.iter().map(|user| Client::routed(user)).collect();
        self.send(&approvers, &self.message(MessageType::Normal, &form.to_element()));
        Ok(())
    }

    pub(super) fn approve_registration(&mut self, sender: &Sender, form: &Form) -> Result {
        require(sender.rank >= Affiliation::Admin)?;
        let user = address(form.value(USER))?.to_bare();
        let allowed = form
            .value(ALLOW)
            .and_then(boolean)
            .ok_or_else(StanzaError::bad_request)?;
        if allowed && self.affiliation_row(user.as_str())?.affiliation() == Affiliation::None {
            self.affiliate(user.as_str(), Affiliation::Member, &Cause::by(sender, None))?;
            self.reserve_nick(user.as_str(), form.value(NICK).unwrap_or_default())?;
        }
        Ok(())
    }
}
