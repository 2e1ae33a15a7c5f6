//! Entering and exiting a room, and changing nickname and availability (XEP-0045 §7.2, §7.6, §7.7, §7.14).

use std::slice;

use bytes::Bytes;
use subtle::ConstantTimeEq;

use super::Result;
use super::history::HistoryRequest;
use super::presence::Cause;
use super::room::{Room, check_size};
use super::routing::{Sender, root_of};
use super::rows::{Occupant, folded};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{Condition, ErrorType, Kind, PresenceType, Stanza, StanzaError};
use heronry_xmpp::xep::muc::{self, Affiliation, Role, Status};
use heronry_xmpp::xml::Element;

/// Admins and owners that enter a full room (§7.2.9).
const EXTRA_ADMINS: u32 = 32;

/// Bytes of presence that an entering client gets in full. Beyond: without what the occupants have put in. Beyond twice
/// as much: no more, since it would overflow the queue of a session.
const ROSTER_BYTES: usize = 192 << 10;

impl Room<'_> {
    /// Available presence to an occupant JID. Returns the reply to a client that is not in the room and does not ask to
    /// enter.
    pub(super) fn available(&mut self, sender: &Sender, nick: &str, stanza: &Stanza) -> Result<Option<Stanza>> {
        check_size("presence", stanza.size(), self.limits.presence_bytes_max)?;
        let root = root_of(stanza)?;
        let presence = self.sanitized(stanza, &root).encode();
        let cause = Cause::reflecting(stanza);
        match (&sender.occupant, root.child("x", muc::NS)) {
            (None, None) => return self.not_in_room(sender, nick, cause).map(Some),
            (None, Some(x)) => self.enter(sender, nick, x, presence, cause)?,
            (Some(occupant), None) if occupant.nick == nick => {
                let changed = Occupant {
                    presence,
                    ..occupant.clone()
                };
                self.update(occupant, changed, &cause)?;
            }
            (Some(occupant), None) => self.change_nick(occupant, nick, presence, &cause)?,
            // §17.3, rule 3: the client has lost its state and gets everything again.
            (Some(occupant), Some(x)) => {
                if occupant.nick != nick {
                    self.change_nick(occupant, nick, presence.clone(), &Cause::default())?;
                }
                self.seat(sender, nick, x, presence, cause)?;
            }
        }
        Ok(None)
    }

    /// Whether a user with this affiliation may be in the room.
    pub(super) fn admits(&self, affiliation: Affiliation) -> bool {
        affiliation >= Affiliation::Member || (affiliation == Affiliation::None && !self.row.config.members_only)
    }

    fn enter(&mut self, sender: &Sender, nick: &str, x: &Element, presence: Bytes, cause: Cause) -> Result {
        if self.exists() {
            self.check_entry(sender, nick, x)?;
        } else {
            self.create(sender)?;
        }
        self.check_nick(sender.user(), nick)?;
        self.count("entered");
        self.seat(sender, nick, x, presence, cause)
    }

    /// §7.2.17.
    fn check_entry(&self, sender: &Sender, nick: &str, x: &Element) -> Result {
        let config = &self.row.config;
        if !self.exists_for(sender) {
            return Err(StanzaError::item_not_found().with_text("the room is locked until its owner configures it"));
        }
        if sender.rank == Affiliation::Outcast {
            return Err(StanzaError::forbidden());
        }
        if !self.admits(sender.rank) {
            return Err(StanzaError::registration_required());
        }
        let password = x.child("password", muc::NS).map(Element::text).unwrap_or_default();
        if config.password_protected && bool::from(password.as_bytes().ct_ne(config.password.as_bytes())) {
            return Err(StanzaError::not_authorized());
        }
        let extra = if sender.rank >= Affiliation::Admin {
            EXTRA_ADMINS
        } else {
            0
        };
        let max = config.occupants_max.unwrap_or(u32::MAX).min(self.limits.occupants_max);
        if self.state.occupants >= max.saturating_add(extra) && self.occupant(nick)?.is_none() {
            return Err(StanzaError::service_unavailable()
                .with_type(ErrorType::Wait)
                .with_text("the room is full"));
        }
        if self.nicks_of(sender.user())?.len() >= self.broker.limits.sessions_per_account_max {
            return Err(StanzaError::resource_constraint()
                .with_text("too many of your clients are in the room (limits.shard.sessions_per_account_max)"));
        }
        Ok(())
    }

    /// §7.2.8, §17.1: refuses a nickname that is invisible, or that another user has or has reserved.
    pub(super) fn check_nick(&self, user: &str, nick: &str) -> Result {
        check_size("nickname", nick.len(), self.limits.name_bytes_max)?;
        if folded(nick).is_empty() {
            return Err(StanzaError::jid_malformed().with_text("the nickname is invisible"));
        }
        let holder = self.occupant(nick)?.map(|occupant| occupant.user);
        let mut users = holder.into_iter().chain(self.nick_owner(nick)?);
        if users.any(|other| other != user) {
            return Err(StanzaError::conflict());
        }
        Ok(())
    }

    /// Adds the client to the occupant of that nickname, and sends what §7.1 lists.
    fn seat(&mut self, sender: &Sender, nick: &str, x: &Element, presence: Bytes, mut cause: Cause) -> Result {
        let history = HistoryRequest::parse(x, self.now)?;
        let before = self.occupant(nick)?;
        let mut occupant = match &before {
            Some(before) => before.clone(),
            None => self.new_occupant(sender.user(), nick)?,
        };
        occupant.clients.retain(|client| client.jid != sender.client.jid);
        let other_clients = occupant.clients.clone();
        occupant.clients.push(sender.client.clone());
        occupant.presence = presence;
        self.send_roster(sender, &occupant)?;
        self.save_occupant(before.as_ref(), Some(&occupant));
        self.show_to_others(&occupant, &cause)?;
        self.send(&other_clients, &self.self_presence(&occupant, &cause)?);

        let statuses = [
            (self.row.config.non_anonymous, Status::NonAnonymous),
            (self.row.config.logged, Status::Logged),
            (self.row.locked || self.is_new(), Status::Created),
            (occupant.nick != nick, Status::NickAssigned),
        ];
        let applying = statuses.into_iter().filter(|(applies, _)| *applies);
        cause.statuses.extend(applying.map(|(_, status)| status));
        let client = slice::from_ref(&sender.client);
        self.send(client, &self.self_presence(&occupant, &cause)?);
        for message in self.history(&history, &sender.jid)? {
            self.send(client, &message);
        }
        self.send(client, &self.subject()?);
        Ok(())
    }

    fn new_occupant(&self, user: &str, nick: &str) -> Result<Occupant> {
        let row = self.affiliation_row(user)?;
        let affiliation = self.effective_affiliation(&row)?;
        let mut occupant = Occupant {
            nick: nick.to_owned(),
            user: user.to_owned(),
            role: self.default_role(affiliation, row.voice) as u32,
            affiliation: affiliation as u32,
            hats: self.hats_of(user)?,
            ..Occupant::default()
        };
        occupant.shown = self.is_to_show(&occupant);
        Ok(occupant)
    }

    /// §7.2.2: the presence of the other occupants.
    fn send_roster(&mut self, sender: &Sender, entering: &Occupant) -> Result {
        let with_real_jids = self.row.config.non_anonymous || entering.role() == Role::Moderator;
        for mut other in self.shown_occupants()? {
            match self.outcome.dispatch_bytes / ROSTER_BYTES {
                _ if other.nick == entering.nick => continue,
                0 => {}
                1 => other = other.with_plain_presence(PresenceType::Available),
                _ => break,
            }
            let presence = self.presence_of(&other, with_real_jids, &Cause::default())?;
            self.send(slice::from_ref(&sender.client), &presence);
        }
        Ok(())
    }

    /// §7.6. All clients that share the nickname change with it.
    fn change_nick(&mut self, occupant: &Occupant, nick: &str, presence: Bytes, cause: &Cause) -> Result {
        self.check_nick(&occupant.user, nick)?;
        if self.occupant(nick)?.is_some_and(|holder| holder.nick != occupant.nick) {
            return Err(StanzaError::conflict());
        }
        let change = Cause {
            new_nick: Some(nick.to_owned()),
            ..Cause::default().with(Status::NickChanged)
        };
        self.announce(&occupant.with_plain_presence(PresenceType::Unavailable), &change)?;
        let renamed = Occupant {
            nick: nick.to_owned(),
            presence,
            ..occupant.clone()
        };
        self.update(occupant, renamed, cause)
    }

    /// §7.2.18.
    fn not_in_room(&self, sender: &Sender, nick: &str, mut cause: Cause) -> Result<Stanza> {
        let stranger = Occupant {
            nick: nick.to_owned(),
            user: sender.user().to_owned(),
            affiliation: Affiliation::None as u32,
            ..Occupant::default()
        };
        cause.reason = Some("you are not in the room".to_owned());
        cause.statuses = vec![Status::SelfPresence, Status::Kicked, Status::Unreachable];
        Ok(self
            .presence_of(&stranger.departed(), false, &cause)?
            .with_to(sender.jid.clone()))
    }

    /// §7.14. Exiting always succeeds: a presence that is too long is not passed on.
    pub(super) fn exit(&mut self, sender: &Sender, stanza: &Stanza) -> Result {
        let Some(occupant) = &sender.occupant else {
            return Ok(());
        };
        let mut departed = occupant.departed();
        if stanza.size() <= self.limits.presence_bytes_max {
            departed.presence = self.sanitized(stanza, &root_of(stanza)?).encode();
        }
        // §10.1.3: the creator of a locked room has become unavailable. One that exits by its occupant JID gets the
        // plain presence of §7.14: with `<destroy/>` in it, Smack blocks when it enters again.
        let is_last = self.state.occupants == 1 && occupant.clients.len() == 1;
        let destroys = self.row.locked && is_last && stanza.to.as_ref().is_some_and(Jid::is_bare);
        let cause = Cause {
            destroys,
            ..Cause::reflecting(stanza)
        };
        self.remove_client(sender, occupant, departed, cause)
    }

    /// §11.1, §18.1.2: removes a client that the room's stanzas do not reach.
    pub(super) fn bounced(&mut self, sender: &Sender, error: &Stanza) -> Result {
        let is_unreachable = error.stanza_error().is_some_and(|error| match error.condition {
            Condition::Gone
            | Condition::ItemNotFound
            | Condition::RecipientUnavailable
            | Condition::Redirect
            | Condition::RemoteServerNotFound
            | Condition::RemoteServerTimeout => true,
            // RFC 6121 §8.5.3.2.1: another server's answer for a resource that is gone.
            Condition::ServiceUnavailable => sender.client.session().is_none(),
            _ => false,
        });
        match &sender.occupant {
            Some(occupant) if is_unreachable || error.kind == Kind::Presence(PresenceType::Error) => {
                let cause = Cause::default().with(Status::Unreachable);
                self.remove_client(sender, occupant, occupant.departed(), cause)
            }
            _ => Ok(()),
        }
    }

    fn remove_client(&mut self, sender: &Sender, occupant: &Occupant, mut departed: Occupant, cause: Cause) -> Result {
        let leaver = &sender.client;
        let mut rest = occupant.clone();
        // The end of a session may arrive after the same resource has entered again.
        (departed.clients, rest.clients) = occupant.clients.iter().cloned().partition(|client| {
            client.jid == leaver.jid && client.session() == leaver.session() && client.frame <= leaver.frame
        });
        if departed.clients.is_empty() {
            return Ok(());
        }
        self.count("exited");
        if rest.clients.is_empty() {
            self.save_occupant(Some(occupant), None);
            return self.announce(&departed, &cause);
        }
        self.send(&departed.clients, &self.self_presence(&departed, &cause)?);
        self.update(occupant, rest, &Cause::default())
    }
}
