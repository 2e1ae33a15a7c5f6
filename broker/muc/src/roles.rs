//! Roles: kicks, voice and requests for it, moderator status (XEP-0045 §7.13, §8.2 to §8.6, §9.6, §9.7).

use super::Result;
use super::config::field;
use super::presence::Cause;
use super::room::{Room, require};
use super::routing::{Sender, address};
use super::rows::{AffiliationRow, Occupant};
use heronry_broker_engine::link::rooms::Audience;
use heronry_xmpp::stanza::{MessageType, StanzaError};
use heronry_xmpp::xep::data_forms::{Field, FieldType, Form, Kind, boolean};
use heronry_xmpp::xep::muc::{Affiliation, Role, Status};

/// The `FORM_TYPE` of a request for voice and of its approval (§16.5.2).
pub(super) const FORM_REQUEST: &str = "http://jabber.org/protocol/muc#request";

impl Room<'_> {
    pub(super) fn change_role(&mut self, sender: &Sender, nick: &str, role: Role, cause: &Cause) -> Result {
        require(sender.moderates())?;
        let target = self.occupant(nick)?.ok_or_else(StanzaError::item_not_found)?;
        let is_protected = match role {
            // §8.2.
            Role::None => target.affiliation() > sender.rank,
            // §8.4.
            Role::Visitor => target.affiliation() >= sender.rank.min(Affiliation::Admin),
            // §9.7.
            Role::Participant => target.affiliation() >= Affiliation::Admin,
            Role::Moderator => false,
        };
        if is_protected {
            return Err(StanzaError::not_allowed());
        }
        if role.max(target.role()) == Role::Moderator {
            require(sender.rank >= Affiliation::Admin || target.user == sender.user())?;
        }
        if role == Role::None {
            return self.expel(&target, &cause.with(Status::Kicked));
        }
        if self.row.config.moderated && role != Role::Moderator {
            let row = self.affiliation_row(&target.user)?;
            let voice = (role != self.default_role(target.affiliation(), None)).then_some(role == Role::Participant);
            self.save_affiliation(&row, &AffiliationRow { voice, ..row.clone() })?;
        }
        self.update(
            &target,
            Occupant {
                role: role as u32,
                ..target.clone()
            },
            cause,
        )
    }

    /// A visitor's request for voice, or a moderator's decision on one.
    pub(super) fn voice_form(&mut self, sender: &Sender, form: &Form) -> Result {
        if form
            .value("muc#role")
            .is_some_and(|role| role != Role::Participant.as_str())
        {
            return Err(StanzaError::bad_request().with_text("only the role participant can be requested"));
        }
        let Some(allow) = form.value("muc#request_allow") else {
            self.request_voice(sender.inside()?);
            return Ok(());
        };
        require(sender.moderates())?;
        // The nickname may have changed hands since the request.
        let visitor = match (form.value("muc#jid"), form.value("muc#roomnick")) {
            (None, Some(nick)) => self.occupant(nick)?,
            (jid, _) => self.occupant_of(address(jid)?.as_str())?,
        };
        let visitor = visitor.ok_or_else(StanzaError::item_not_found)?;
        if boolean(allow).ok_or_else(StanzaError::bad_request)? && visitor.role() == Role::Visitor {
            self.change_role(sender, &visitor.nick, Role::Participant, &Cause::by(sender, None))?;
        }
        Ok(())
    }

    fn request_voice(&mut self, occupant: &Occupant) {
        if occupant.role() != Role::Visitor {
            return;
        }
        let role = field(
            FieldType::ListSingle,
            "muc#role",
            "Requested role",
            [Role::Participant.as_str()],
        );
        let mut form = Form::new(Kind::Form, FORM_REQUEST)
            .with(Field {
                options: role.values.clone(),
                ..role
            })
            .with(field(FieldType::JidSingle, "muc#jid", "Address", [occupant.real_jid()]))
            .with(field(
                FieldType::TextSingle,
                "muc#roomnick",
                "Nickname",
                [&occupant.nick],
            ))
            .with(field(FieldType::Boolean, "muc#request_allow", "Grant voice", ["false"]));
        form.title = Some("Voice request");
        self.broadcast(
            Audience::Moderators,
            &[],
            &self.message(MessageType::Normal, &form.to_element()),
        );
    }
}
