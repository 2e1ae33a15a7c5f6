//! Browsing of rooms by operators: all rooms whether they are listed or not, their occupants, and their destruction.

use prost::Message as _;

use super::RoomService;
use super::evaluating::Backlog;
use crate::Result;
use crate::directory::display_name;
use crate::room::check_size;
use crate::rows::{Occupant, RoomRow, StateRow, jid_in};
use heronry_broker_engine::browse;
use heronry_broker_engine::browse::{Browse, Browsed, Destruction, PageOf, Search};
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::rows::{EvaluationRows, decode, read_row};
use heronry_broker_engine::tables::{Table, account_key};
use heronry_rows::Rows;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{Stanza, StanzaError};
use heronry_xmpp::xep::muc::NS_USER;
use heronry_xmpp::xml::{CLIENT, Element};

impl RoomService<'_> {
    /// Answers a request about rooms, and returns whether it was one.
    pub(super) fn browse_rooms(&mut self, ticket: u64, request: &Browse, io: &mut Io<'_>) -> bool {
        match request {
            Browse::Rooms(search) => self.list_all_rooms(ticket, search, io),
            Browse::Room(address) => {
                let address = address.clone();
                self.engine
                    .browse_in_slices(ticket, Browsed::default(), io, move |rows, found| {
                        let (address, row) = existing(rows, &address)?;
                        found.rooms.push(described(rows, &address, &row)?);
                        Ok(true)
                    });
            }
            Browse::Occupants(page) => {
                let page = page.clone();
                self.engine
                    .browse_in_slices(ticket, Browsed::default(), io, move |rows, found| {
                        occupants(rows, &page, found).map(|()| true)
                    });
            }
            Browse::Destroy(request) => {
                let mut transaction = Transaction::of_shard();
                let found = self.destroy_for_operator(&mut transaction, request, io);
                self.engine.answer_browse(transaction, ticket, found, io);
            }
            _ => return false,
        }
        true
    }

    fn list_all_rooms(&mut self, ticket: u64, search: &Search, io: &mut Io<'_>) {
        let (wanted, label) = (search.clone(), &self.engine.config().muc.label);
        let service = search.domain.as_ref().map(|domain| format!("{label}.{domain}"));
        self.engine
            .browse_table(ticket, Table::Room, search, io, move |rows, key, value, found| {
                let address = key.get(3..key.len() - 1).and_then(jid_in);
                let is_meant = |address: &BareJid| service.as_deref().is_none_or(|service| service == address.domain());
                let Some(address) = address.filter(is_meant) else {
                    return Ok(None);
                };
                let row: RoomRow = decode(value)?;
                if !wanted.is_in([
                    address.as_str(),
                    row.config.name.as_str(),
                    row.config.description.as_str(),
                ]) {
                    return Ok(None);
                }
                let room = described(rows, &address, &row)?;
                let bytes = room.encoded_len();
                found.rooms.push(room);
                Ok(Some(bytes))
            });
    }

    /// XEP-0045 §10.9. The transaction becomes the room's.
    fn destroy_for_operator(
        &mut self,
        transaction: &mut Transaction,
        request: &Destruction,
        io: &mut Io<'_>,
    ) -> Result<Browsed> {
        let (address, _) = existing(&self.engine.rows(io), &request.room)?;
        let reason = Element::new("reason", NS_USER).with_text(request.reason.as_str());
        let notice = Element::new("destroy", NS_USER).with_children((!request.reason.is_empty()).then_some(reason));
        *transaction = Transaction::of(&address);
        self.in_room(transaction, &address, Backlog::Ignored, io, |room| {
            check_size("reason", request.reason.len(), room.limits.text_bytes_max)?;
            room.destroy(notice).map(|()| Browsed::default())
        })
    }
}

fn existing(rows: &dyn Rows, address: &str) -> Result<(BareJid, RoomRow)> {
    let row = read_row(rows, &account_key(Table::Room, address, &[]))?;
    jid_in(address.as_bytes())
        .zip(row)
        .ok_or_else(StanzaError::item_not_found)
}

fn described(rows: &dyn Rows, address: &BareJid, row: &RoomRow) -> Result<browse::Room> {
    let state: Option<StateRow> = read_row(rows, &account_key(Table::RoomState, address.as_str(), &[]))?;
    let message = row.subject.clone().and_then(|message| Stanza::decode(message).ok());
    let subject = message.and_then(|message| Some(message.root_element().ok()?.child("subject", CLIENT)?.text()));
    let config = &row.config;
    let features = [
        ("persistent", config.persistent),
        ("public", config.public),
        ("members_only", config.members_only),
        ("moderated", config.moderated),
        ("password_protected", config.password_protected),
        ("non_anonymous", config.non_anonymous),
        ("archived", config.archived),
        ("locked", row.locked),
    ];
    let features = features.into_iter().filter(|(_, holds)| *holds);
    Ok(browse::Room {
        address: address.to_string(),
        name: display_name(address, config).to_owned(),
        description: config.description.clone(),
        subject: subject.unwrap_or_default(),
        creator: row.creator.clone().unwrap_or_default(),
        occupants: state.map_or(0, |state| state.occupants),
        features: features.map(|(name, _)| name.to_owned()).collect(),
    })
}

fn occupants(rows: &dyn Rows, page: &PageOf, found: &mut Browsed) -> Result {
    existing(rows, &page.entity)?;
    let (prefix, limit) = (account_key(Table::RoomOccupant, &page.entity, &[]), page.limit as usize);
    let read = EvaluationRows::new(rows).page::<Occupant>(&prefix, &page.from, limit)?;
    found.next = read
        .last()
        .filter(|_| read.len() == limit)
        .map(|(rest, _)| rest.clone());
    found
        .occupants
        .extend(read.iter().map(|(_, occupant)| browse::Occupant {
            nickname: occupant.nick.clone(),
            address: occupant.real_jid().to_owned(),
            role: occupant.role().as_str().to_owned(),
            affiliation: occupant.affiliation().as_str().to_owned(),
        }));
    Ok(())
}
