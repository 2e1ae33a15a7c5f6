//! Occupants of a room: finding them by nickname, client and user, and keeping their rows and the room's counts in
//! step.

use super::Result;
use super::presence::Cause;
use super::room::Room;
use super::rows::{Occupant, folded};
use heronry_broker_engine::census;
use heronry_broker_engine::engine::rights::{Audience, Facts, Party, ReadCheck, check_read};
use heronry_broker_engine::link::rooms::{Action, Client, Seat};
use heronry_broker_engine::tables::Table;
use heronry_rows::Key;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::xep::muc::Role;

/// The first byte of an occupant's key, so that entering a large room reads only the occupants that are shown. On disk.
#[derive(Clone, Copy)]
pub(super) enum Group {
    Moderators = 1,
    Shown = 2,
    Hidden = 3,
}

impl Group {
    fn of(occupant: &Occupant) -> Self {
        match occupant.role() {
            Role::Moderator => Self::Moderators,
            _ if occupant.shown => Self::Shown,
            _ => Self::Hidden,
        }
    }
}

impl Room<'_> {
    pub(super) fn occupant(&self, nick: &str) -> Result<Option<Occupant>> {
        let groups = [Group::Shown, Group::Moderators, Group::Hidden].into_iter();
        let mut rows = groups.map(|group| self.rows.read(&self.occupant_key(group, nick)));
        rows.find_map(Result::transpose).transpose()
    }

    /// The occupant that a real full JID is.
    pub(super) fn occupant_of(&self, client: &str) -> Result<Option<Occupant>> {
        match self.rows.read::<String>(&self.client_key(client))? {
            Some(nick) => self.occupant(&nick),
            None => Ok(None),
        }
    }

    /// The nickname of each client of a bare JID.
    pub(super) fn nicks_of(&self, user: &str) -> Result<Vec<String>> {
        let mut nicks = self
            .rows
            .first(&self.client_key(&format!("{user}/")), self.limits.items_max)?;
        // A component may enter without a resource.
        nicks.extend(self.rows.read::<String>(&self.client_key(user))?);
        Ok(nicks)
    }

    /// The occupants that a bare JID is.
    pub(super) fn occupants_of(&self, user: &str) -> Result<Vec<Occupant>> {
        let mut nicks = self.nicks_of(user)?;
        nicks.sort_unstable();
        nicks.dedup();
        nicks
            .iter()
            .filter_map(|nick| self.occupant(nick).transpose())
            .collect()
    }

    /// The occupants whose presence is broadcast, moderators first.
    pub(super) fn shown_occupants(&self) -> Result<Vec<Occupant>> {
        let group = |group, max| self.rows.first::<Occupant>(&self.occupant_key(group, ""), max);
        let mut occupants = group(Group::Moderators, self.limits.items_max)?;
        occupants.retain(|moderator| moderator.shown);
        let others = (self.state.shown as usize).saturating_sub(occupants.len());
        occupants.extend(group(Group::Shown, others)?);
        Ok(occupants)
    }

    /// Whether an occupant's presence is to be broadcast: by its role, and while the room shows few enough.
    pub(super) fn is_to_show(&self, occupant: &Occupant) -> bool {
        let has_place = occupant.shown || self.state.shown < self.limits.shown_occupants_max;
        self.row.config.broadcasts(occupant.role()) && (has_place || occupant.role() == Role::Moderator)
    }

    /// Replaces an occupant in the rows and at the shards of its clients. `None`: it was not there, or is no more.
    pub(super) fn save_occupant(&mut self, before: Option<&Occupant>, after: Option<&Occupant>) {
        if let Some(before) = before {
            self.rows.delete(self.occupant_key(Group::of(before), &before.nick));
            self.count_occupant(before, -1);
            self.state.by_office.retain(|nick| *nick != before.nick);
        }
        if let Some(after) = after {
            self.rows.put(self.occupant_key(Group::of(after), &after.nick), after);
            self.count_occupant(after, 1);
            if !self.admits(after.affiliation()) && self.holds_office(&after.user) {
                self.state.by_office.push(after.nick.clone());
            }
        }
        let gone = clients_not_in(before, after);
        for client in &gone {
            self.rows.delete(self.client_key(&client.jid));
        }
        if !gone.is_empty() {
            self.step(&gone, Action::Unlisten(()));
        }
        let Some(after) = after else { return };
        let seated = clients_not_in(Some(after), before.filter(|before| seat(before) == seat(after)));
        for client in &seated {
            self.rows.put(self.client_key(&client.jid), &after.nick);
        }
        if !seated.is_empty() {
            self.step(&seated, Action::Listen(seat(after)));
        }
    }

    /// Removes the occupants that were admitted as administrators and are none any more. It precedes every use case, so
    /// they get nothing that is said after their dismissal.
    pub(super) fn expel_dismissed(&mut self) -> Result {
        for nick in self.state.by_office.clone() {
            if let Some(occupant) = self.occupant(&nick)?.filter(|it| !self.holds_office(&it.user)) {
                self.state.by_office.retain(|other| *other != nick);
                self.reconcile(&occupant, &Cause::default())?;
            }
        }
        Ok(())
    }

    fn holds_office(&self, user: &str) -> bool {
        let check = ReadCheck::Audience(Audience::Office(self.address.domain()));
        let facts = Facts::without_rows(self.broker);
        Jid::parse(user).is_ok_and(|user| check_read(&facts, &Party::at(&user, None), check).is_ok())
    }

    fn count_occupant(&mut self, occupant: &Occupant, by: i32) {
        let state = &mut self.state;
        state.occupants = state.occupants.saturating_add_signed(by);
        state.shown = state.shown.saturating_add_signed(by * i32::from(occupant.shown));
        let map = &self.broker.map;
        if state.clients_by_shard.is_empty() {
            state.census = census::of(map);
        }
        for client in &occupant.clients {
            let shard = client.shard(self.broker);
            let shard = census::note(state.census.as_deref_mut(), map, client.jid.as_bytes(), shard, by);
            let clients = state.clients_by_shard.entry(shard).or_default();
            *clients = clients.saturating_add_signed(by);
        }
        state.clients_by_shard.retain(|_, clients| *clients > 0);
        if state.clients_by_shard.is_empty() {
            state.census = None;
        }
    }

    /// Counts a slice of the clients by shard again, if the shards have been split since they were counted.
    pub(super) fn recount_clients(&mut self) -> Result {
        let broker = self.broker;
        if self.state.clients_by_shard.is_empty() || !census::is_outdated(self.state.census.as_deref(), &broker.map) {
            return Ok(());
        }
        let prefix = self.client_key("");
        let shard_of = |client: &[u8], _: String| Some(Client::routed(std::str::from_utf8(client).ok()?).shard(broker));
        if let Some(counts) = census::recount(&mut self.state.census, &broker.map, &self.rows, &prefix, shard_of)? {
            self.state.clients_by_shard = counts;
        }
        Ok(())
    }

    pub(super) fn occupant_key(&self, group: Group, nick: &str) -> Key {
        self.key(Table::RoomOccupant, &[&[group as u8], folded(nick).as_bytes()].concat())
    }

    fn client_key(&self, client: &str) -> Key {
        self.key(Table::RoomClient, client.as_bytes())
    }
}

fn seat(occupant: &Occupant) -> Seat {
    Seat {
        nick: occupant.nick.clone(),
        moderator: occupant.role() == Role::Moderator,
    }
}

fn clients_not_in(of: Option<&Occupant>, other: Option<&Occupant>) -> Vec<Client> {
    let clients = of.into_iter().flat_map(|occupant| &occupant.clients);
    clients
        .filter(|client| other.is_none_or(|other| !other.clients.contains(client)))
        .cloned()
        .collect()
}
