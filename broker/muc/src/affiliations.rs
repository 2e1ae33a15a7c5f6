//! Affiliations and reserved nicknames: their rows, and what a change does to occupants (XEP-0045 §5.2, §9, §10.3 to
//! §10.8).

use super::Result;
use super::presence::Cause;
use super::room::Room;
use super::rows::{AffiliationRow, Occupant, Tie, folded, tie_key};
use heronry_broker_engine::tables::Table;
use heronry_rows::Key;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::muc::{Affiliation, NS_USER, Role, Status};
use heronry_xmpp::xml::Element;

impl AffiliationRow {
    /// Whether it says anything.
    fn is_stored(&self) -> bool {
        self.affiliation() != Affiliation::None || self.voice.is_some()
    }
}

impl Room<'_> {
    /// The row of a bare JID; an unaffiliated one if it has none.
    pub(super) fn affiliation_row(&self, user: &str) -> Result<AffiliationRow> {
        for affiliation in Affiliation::ALL {
            if let Some(row) = self.rows.read(&self.affiliation_key(affiliation, user))? {
                return Ok(row);
            }
        }
        Ok(AffiliationRow {
            jid: user.to_owned(),
            ..AffiliationRow::default()
        })
    }

    pub(super) fn affiliation_of(&self, user: &str) -> Result<Affiliation> {
        self.effective_affiliation(&self.affiliation_row(user)?)
    }

    /// §9.2: a user without an affiliation of its own is banned, or a member, if its domain is.
    pub(super) fn effective_affiliation(&self, row: &AffiliationRow) -> Result<Affiliation> {
        if let (Affiliation::None, Some((_, domain))) = (row.affiliation(), row.jid.split_once('@')) {
            for affiliation in [Affiliation::Outcast, Affiliation::Member] {
                let key = self.affiliation_key(affiliation, domain);
                if self.rows.read::<()>(&key)?.is_some() {
                    return Ok(affiliation);
                }
            }
        }
        Ok(row.affiliation())
    }

    /// The first `max` bare JIDs with this affiliation.
    pub(super) fn affiliates(&self, affiliation: Affiliation, max: usize) -> Result<Vec<String>> {
        let rows = self
            .rows
            .first::<AffiliationRow>(&self.affiliation_key(affiliation, ""), max)?;
        Ok(rows.into_iter().map(|row| row.jid).collect())
    }

    /// The bare JID that has reserved a nickname.
    pub(super) fn nick_owner(&self, nick: &str) -> Result<Option<String>> {
        self.rows.read(&self.nick_key(nick))
    }

    /// §5.1.2. `voice` is what a moderator has decided on an earlier visit.
    pub(super) fn default_role(&self, affiliation: Affiliation, voice: Option<bool>) -> Role {
        if affiliation >= Affiliation::Admin {
            Role::Moderator
        } else if !self.row.config.moderated || voice.unwrap_or(affiliation == Affiliation::Member) {
            Role::Participant
        } else {
            Role::Visitor
        }
    }

    /// Changes the affiliation of a bare JID, and its occupants with it. The caller has checked the privilege.
    pub(super) fn affiliate(&mut self, user: &str, affiliation: Affiliation, cause: &Cause) -> Result {
        let before = self.affiliation_row(user)?;
        let after = AffiliationRow {
            jid: user.to_owned(),
            affiliation: affiliation as u32,
            nick: before.nick.clone().filter(|_| affiliation >= Affiliation::Member),
            reason: cause.reason.clone(),
            voice: None,
        };
        self.save_affiliation(&before, &after)?;
        let concerns_domain =
            |row: &AffiliationRow| matches!(row.affiliation(), Affiliation::Outcast | Affiliation::Member);
        if !user.contains('@') && (concerns_domain(&before) || concerns_domain(&after)) {
            self.request_sweep();
        }
        for occupant in self.occupants_of(user)? {
            self.reconcile(&occupant, cause)?;
        }
        Ok(())
    }

    /// Brings an occupant in line with the room's affiliations, configuration and hats.
    pub(super) fn reconcile(&mut self, occupant: &Occupant, cause: &Cause) -> Result {
        let (former, affiliation) = (occupant.affiliation(), self.affiliation_of(&occupant.user)?);
        let mut after = Occupant {
            affiliation: affiliation as u32,
            hats: self.hats_of(&occupant.user)?,
            ..occupant.clone()
        };
        if !self.admits(affiliation) {
            let status = match affiliation {
                Affiliation::Outcast => Status::Banned,
                _ if affiliation != former => Status::AffiliationLost,
                _ => Status::MembersOnly,
            };
            return self.expel(&after, &cause.with(status));
        }
        if affiliation > former {
            after.role = self.default_role(affiliation, None).max(occupant.role()) as u32;
        } else if affiliation < former {
            after.role = self.default_role(affiliation, None).min(occupant.role()) as u32;
        }
        if after == *occupant && self.is_to_show(&after) == occupant.shown {
            return Ok(());
        }
        self.update(occupant, after, cause)
    }

    /// Reserves a nickname for a member, admin or owner; an empty one ends the reservation.
    pub(super) fn reserve_nick(&mut self, user: &str, nick: &str) -> Result {
        let before = self.affiliation_row(user)?;
        let nick = (!nick.is_empty()).then(|| self.free_nick(user, nick)).transpose()?;
        self.save_affiliation(&before, &AffiliationRow { nick, ..before.clone() })
    }

    /// A nickname from a form or an attribute, prepared as a resource, if the user may have it.
    pub(super) fn free_nick(&self, user: &str, nick: &str) -> Result<String> {
        let nick = self.occupant_jid(nick)?.resource().to_owned();
        self.check_nick(user, &nick)?;
        Ok(nick)
    }

    pub(super) fn save_affiliation(&mut self, before: &AffiliationRow, after: &AffiliationRow) -> Result {
        let tie = tie_key(self.slot, &after.jid, Tie::Affiliation, self.address.as_str());
        if before.is_stored() {
            self.row.affiliations = self.row.affiliations.saturating_sub(1);
            self.rows
                .delete(self.affiliation_key(before.affiliation(), &before.jid));
            self.rows.delete(tie.clone());
        } else if after.is_stored() && self.row.affiliations >= self.limits.affiliations_max {
            return Err(too_many());
        }
        if after.is_stored() {
            self.row.affiliations += 1;
            self.rows
                .put(self.affiliation_key(after.affiliation(), &after.jid), after);
            self.rows.put(tie, &());
        }
        if let Some(nick) = &before.nick {
            self.rows.delete(self.nick_key(nick));
        }
        if let Some(nick) = &after.nick {
            self.rows.put(self.nick_key(nick), &after.jid);
        }
        Ok(())
    }

    /// Makes a member by registration or invitation. These fill only half of the list, so that admins can still ban.
    pub(super) fn add_member(&mut self, user: &str) -> Result {
        if self.row.affiliations >= self.limits.affiliations_max / 2 {
            return Err(too_many());
        }
        self.affiliate(user, Affiliation::Member, &Cause::default())
    }

    /// §10: refuses what has left the room without an owner.
    pub(super) fn check_has_owner(&self) -> Result {
        if self.affiliates(Affiliation::Owner, 1)?.is_empty() {
            return Err(StanzaError::conflict().with_text("a room needs an owner"));
        }
        Ok(())
    }

    /// Forgets an account that has been removed. If it was the last owner, an admin succeeds it, or else the service,
    /// for which the broker's administrators act; a room that nobody else uses is destroyed.
    pub(super) fn forget_user(&mut self, user: &str) -> Result {
        if !self.exists() {
            return Ok(());
        }
        for occupant in self.occupants_of(user)? {
            self.expel(&occupant, &Cause::default())?;
        }
        self.row.creator.take_if(|creator| creator == user);
        self.save_hats(user, Vec::new());
        self.affiliate(user, Affiliation::None, &Cause::default())?;
        if !self.affiliates(Affiliation::Owner, 1)?.is_empty() {
            return Ok(());
        }
        if self.row.affiliations == 0 && self.state.occupants == 0 {
            return self.destroy(Element::new("destroy", NS_USER));
        }
        let admin = self.affiliates(Affiliation::Admin, 1)?.pop();
        let successor = admin.unwrap_or_else(|| self.address.domain().to_owned());
        self.affiliate(&successor, Affiliation::Owner, &Cause::default())
    }

    pub(super) fn affiliation_key(&self, affiliation: Affiliation, user: &str) -> Key {
        let rest = [&[affiliation as u8], user.as_bytes()].concat();
        self.key(Table::RoomAffiliation, &rest)
    }

    fn nick_key(&self, nick: &str) -> Key {
        self.key(Table::RoomNick, folded(nick).as_bytes())
    }
}

fn too_many() -> StanzaError {
    StanzaError::policy_violation().with_text("the room has too many affiliations (limits.muc.affiliations_max)")
}
