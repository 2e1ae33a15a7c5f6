//! Owner use cases: creating, configuring and destroying a room (XEP-0045 §10.1, §10.2, §10.9).

use std::collections::BTreeMap;

use super::Result;
use super::config::{RoomConfig, field, invalid};
use super::presence::Cause;
use super::room::{Room, require};
use super::routing::{Sender, address, form_in};
use super::rows::{RoomRow, StateRow, Tie, tie_key};
use heronry_broker_engine::engine::Creators;
use heronry_broker_engine::link::rooms::{Action, Close};
use heronry_broker_engine::tables::Table;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::random;
use heronry_xmpp::sasl::is_anonymous;
use heronry_xmpp::stanza::{PresenceType, Stanza, StanzaError};
use heronry_xmpp::xep::data_forms::{FieldType, Form, Kind};
use heronry_xmpp::xep::muc::{Affiliation, FORM_CONFIG, NS_OWNER, NS_USER, Status};
use heronry_xmpp::xml::Element;

/// The fields of the configuration form that are whole lists of affiliations, with their labels.
const LISTS: [(&str, &str, Affiliation); 2] = [
    ("muc#roomconfig_roomadmins", "Admins", Affiliation::Admin),
    ("muc#roomconfig_roomowners", "Owners", Affiliation::Owner),
];

/// Bytes of the addresses of a list that the form shows. A longer list is left out: it is edited by its items.
const LIST_BYTES_MAX: usize = 16 << 10;

impl Room<'_> {
    /// §10.1.1.
    pub(super) fn create(&mut self, sender: &Sender) -> Result {
        self.check_not_sweeping()?;
        if !self.broker.administers(&sender.jid, self.address.domain()) {
            self.check_creator(&sender.jid)?;
        }
        self.row = RoomRow {
            config: RoomConfig::initial(self.limits),
            secret: [random::token(self.random), random::token(self.random)].concat().into(),
            locked: self.broker.muc.lock_new_rooms,
            creator: Some(sender.user().to_owned()),
            ..RoomRow::default()
        };
        self.rows.put(
            tie_key(self.slot, sender.user(), Tie::Creator, self.address.as_str()),
            &(),
        );
        self.count("created");
        self.affiliate(sender.user(), Affiliation::Owner, &Cause::default())
    }

    fn check_creator(&self, creator: &Jid) -> Result {
        let may_create = match self.broker.muc.creators {
            Creators::Everybody => true,
            Creators::Domain => self.broker.domain_of(self.address.domain()) == Some(creator.domain()),
            Creators::Admins => false,
        };
        if !may_create || is_anonymous(&creator.to_bare()) {
            return Err(StanzaError::not_allowed().with_text("you may not create rooms here"));
        }
        let max = self.limits.rooms_per_creator_max;
        if self
            .rows
            .first::<()>(&tie_key(self.slot, creator.bare_str(), Tie::Creator, ""), max)?
            .len()
            >= max
        {
            return Err(StanzaError::not_allowed().with_text("you have created too many rooms"));
        }
        Ok(())
    }

    pub(super) fn configuration_form(&self, sender: &Sender) -> Result<Element> {
        require(sender.rank == Affiliation::Owner)?;
        let mut form = self.row.config.clone().form();
        for (var, label, affiliation) in LISTS {
            let users = self.affiliates(affiliation, self.limits.items_max + 1)?;
            if users.len() <= self.limits.items_max && users.iter().map(String::len).sum::<usize>() <= LIST_BYTES_MAX {
                form.fields.push(field(FieldType::JidMulti, var, label, users));
            }
        }
        Ok(Element::new("query", NS_OWNER).with_child(form.to_element()))
    }

    pub(super) fn owner_request(&mut self, sender: &Sender, query: &Element) -> Result {
        require(sender.rank == Affiliation::Owner)?;
        if let Some(request) = query.child("destroy", NS_OWNER) {
            return self.destroy(self.destruction_notice(request)?);
        }
        let form = form_in(query)?;
        match (form.kind, form.form_type()) {
            (Kind::Cancel, _) if self.row.locked => self.destroy(Element::new("destroy", NS_USER)),
            (Kind::Cancel, _) => Ok(()),
            (Kind::Submit, None | Some(FORM_CONFIG)) => self.configure(sender, &form),
            _ => Err(StanzaError::bad_request().with_text("not a submitted room configuration")),
        }
    }

    fn configure(&mut self, sender: &Sender, form: &Form) -> Result {
        let before = self.row.config.clone();
        self.row.config.submit(form, self.limits)?;
        self.replace_lists(sender, form)?;
        if self.row.config.affects_occupants(&before) {
            self.request_sweep();
            // Those that are removed do not hear of the new configuration.
            self.sweep()?;
        }
        if self.row.config.non_anonymous && !before.non_anonymous && !self.row.locked {
            self.row.anonymous_until = self.now.0;
        }
        let statuses = changes(before, &self.row.config);
        if !std::mem::take(&mut self.row.locked) && !statuses.is_empty() {
            self.broadcast_statuses(&statuses);
        }
        Ok(())
    }

    /// §10.2: an admin or owner that a submitted list leaves out becomes a member.
    fn replace_lists(&mut self, sender: &Sender, form: &Form) -> Result {
        let mut wanted = BTreeMap::new();
        for (var, _, affiliation) in LISTS {
            let Some(list) = form.own_fields().find(|field| field.var == var) else {
                continue;
            };
            let current = self.affiliates(affiliation, self.limits.items_max + 1)?;
            self.check_items(current.len().max(list.values.len()))?;
            for user in current {
                wanted.entry(user).or_insert(Affiliation::Member);
            }
            for user in list.values.iter().filter(|user| !user.is_empty()) {
                let user = Jid::parse(user).map_err(|_| invalid(var, "addresses"))?;
                wanted.insert(user.bare_str().to_owned(), affiliation);
            }
        }
        for (user, affiliation) in wanted {
            if self.affiliation_row(&user)?.affiliation() != affiliation {
                self.affiliate(&user, affiliation, &Cause::by(sender, None))?;
            }
        }
        self.check_has_owner()
    }

    /// The `<destroy/>` for occupants, with the alternate venue and the reason of the owner's.
    fn destruction_notice(&self, request: &Element) -> Result<Element> {
        let mut notice = Element::new("destroy", NS_USER);
        if let Some(venue) = request.attr("jid").filter(|venue| !venue.is_empty()) {
            notice.set_attr("jid", address(Some(venue))?.as_str());
        }
        for name in ["password", "reason"] {
            if let Some(text) = self.text_of(request, name)? {
                notice.push_child(Element::new(name, NS_USER).with_text(text));
            }
        }
        Ok(notice)
    }

    /// §10.9: removes the room with its archive. Each occupant gets one presence, with `notice`.
    pub(super) fn destroy(&mut self, notice: Element) -> Result {
        let row = std::mem::take(&mut self.row);
        let item = Element::new("item", NS_USER)
            .with_attr("affiliation", "none")
            .with_attr("role", "none");
        let x = Element::new("x", NS_USER).with_children([item, notice, Status::SelfPresence.to_element()]);
        let presence = Stanza::presence(PresenceType::Unavailable, [&x]).encode();
        self.step(
            &[],
            Action::Close(Close {
                presence,
                secret: row.secret,
            }),
        );
        if let Some(creator) = row.creator {
            self.rows
                .delete(tie_key(self.slot, &creator, Tie::Creator, self.address.as_str()));
        }
        self.rows.delete(self.key(Table::RoomVcard, &[]));
        self.state = StateRow::default();
        self.request_sweep();
        self.count("destroyed");
        self.archive().delete(&mut self.outcome.writes)
    }
}

/// §10.2.1: the status codes of a change.
fn changes(mut before: RoomConfig, after: &RoomConfig) -> Vec<Status> {
    let mut statuses = Vec::new();
    if before.logged != after.logged {
        statuses.push(if after.logged {
            Status::Logged
        } else {
            Status::NotLogged
        });
    }
    if before.non_anonymous != after.non_anonymous {
        statuses.push(if after.non_anonymous {
            Status::NowNonAnonymous
        } else {
            Status::NowSemiAnonymous
        });
    }
    (before.logged, before.non_anonymous) = (after.logged, after.non_anonymous);
    if before != *after {
        statuses.push(Status::Reconfigured);
    }
    statuses
}
