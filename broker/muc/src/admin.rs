//! Admin requests: reading and modifying the lists of roles and affiliations (XEP-0045 §8.5, §9, §10.5, §10.8).

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use prost::Message;

use super::Result;
use super::occupants::Group;
use super::presence::Cause;
use super::room::{Room, require};
use super::routing::{Sender, address};
use super::rows::{AffiliationRow, Occupant};
use heronry_broker_engine::tables::Table;
use heronry_rows::Key;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::muc::{Affiliation, NS_ADMIN, Role};
use heronry_xmpp::xep::rsm::{Given, Page, Position};
use heronry_xmpp::xml::Element;

/// Bytes of items after which a page of any list ends early, so that it fits into a stanza.
pub(super) const PAGE_BYTES: usize = 128 << 10;

/// The list that an `<item/>` is about.
enum List {
    Role(Role),
    Affiliation(Affiliation),
}

impl List {
    /// §17.4, rule 4.
    fn of(item: &Element) -> Result<Self> {
        let list = match (item.attr("role"), item.attr("affiliation")) {
            (Some(role), None) => Role::of(role).map(Self::Role),
            (None, Some(affiliation)) => Affiliation::of(affiliation).map(Self::Affiliation),
            _ => None,
        };
        list.ok_or_else(|| StanzaError::bad_request().with_text("an item has either a role or an affiliation"))
    }
}

impl Room<'_> {
    pub(super) fn list(&self, sender: &Sender, query: &Element) -> Result<Element> {
        let item = query.child("item", NS_ADMIN).ok_or_else(StanzaError::bad_request)?;
        match List::of(item)? {
            List::Role(Role::None) | List::Affiliation(Affiliation::None) => Err(StanzaError::bad_request()),
            List::Role(role) => {
                require(sender.moderates())?;
                let prefix = match role {
                    Role::Moderator => self.occupant_key(Group::Moderators, ""),
                    _ => self.key(Table::RoomOccupant, &[]),
                };
                self.page(query, &prefix, |occupant: Occupant| {
                    (occupant.role() == role).then(|| role_item(&occupant))
                })
            }
            List::Affiliation(affiliation) => {
                require(self.may_list(sender, affiliation))?;
                let with_reason = sender.rank >= Affiliation::Admin;
                self.page(query, &self.affiliation_key(affiliation, ""), |row| {
                    Some(affiliation_item(row, with_reason))
                })
            }
        }
    }

    /// §9.5, §10.5, §10.8: where real JIDs are no secret, the lists are none.
    fn may_list(&self, sender: &Sender, list: Affiliation) -> bool {
        let is_open = self.row.config.non_anonymous;
        let is_member = sender.rank >= Affiliation::Member;
        match list {
            Affiliation::Outcast | Affiliation::None => sender.rank >= Affiliation::Admin,
            Affiliation::Member => sender.rank >= Affiliation::Admin || (is_open && is_member),
            Affiliation::Admin | Affiliation::Owner => {
                sender.rank == Affiliation::Owner || (is_open && (is_member || sender.occupant.is_some()))
            }
        }
    }

    /// The items of the rows under `prefix`. A list that does not fit says where it continues (XEP-0059).
    fn page<T: Message + Default>(
        &self,
        query: &Element,
        prefix: &Key,
        item: impl Fn(T) -> Option<Element>,
    ) -> Result<Element> {
        let asked = Page::of(query)?;
        let Page { max, position } = asked.clone().unwrap_or_default();
        let after = match position {
            Position::First => Vec::new(),
            Position::After(entry) => URL_SAFE_NO_PAD
                .decode(entry)
                .map_err(|_| StanzaError::item_not_found())?,
            Position::Before(_) | Position::Last => return Err(StanzaError::feature_not_implemented()),
        };
        let max = max.unwrap_or(usize::MAX).min(self.limits.items_max);
        let mut rows = self.rows.page::<T>(prefix, &after, max + 1)?.into_iter();
        let (mut list, mut given, mut bytes) = (Element::new("query", NS_ADMIN), Given::default(), 0);
        for (rest, row) in rows.by_ref().take(max) {
            let entry = URL_SAFE_NO_PAD.encode(rest);
            given.first.get_or_insert_with(|| (entry.clone(), None));
            given.last = Some(entry);
            if let Some(item) = item(row) {
                bytes += item.to_bytes().len();
                list.push_child(item);
            }
            if bytes > PAGE_BYTES {
                break;
            }
        }
        Ok(list.with_children((asked.is_some() || rows.next().is_some()).then(|| given.to_element())))
    }

    /// Applies all items, or none (§9.2).
    pub(super) fn modify_lists(&mut self, sender: &Sender, query: &Element) -> Result {
        let items: Vec<&Element> = query.children().filter(|child| child.is("item", NS_ADMIN)).collect();
        self.check_items(items.len())?;
        if items.is_empty() {
            return Err(StanzaError::bad_request());
        }
        for item in items {
            let cause = Cause::by(sender, self.text_of(item, "reason")?);
            match List::of(item)? {
                List::Role(role) => {
                    let nick = item.attr("nick").ok_or_else(StanzaError::bad_request)?;
                    self.change_role(sender, nick, role, &cause)?;
                }
                List::Affiliation(affiliation) => self.change_affiliation(sender, item, affiliation, &cause)?,
            }
        }
        self.check_has_owner()
    }

    fn change_affiliation(
        &mut self,
        sender: &Sender,
        item: &Element,
        affiliation: Affiliation,
        cause: &Cause,
    ) -> Result {
        require(sender.rank >= Affiliation::Admin)?;
        let (user, nick) = match (item.attr("jid"), item.attr("nick")) {
            (None, Some(nick)) => (self.occupant(nick)?.ok_or_else(StanzaError::item_not_found)?.user, None),
            (jid, nick) => (address(jid)?.bare_str().to_owned(), nick),
        };
        let former = self.affiliation_row(&user)?.affiliation();
        let is_own = user == sender.user();
        match affiliation {
            // §9.1.
            Affiliation::Outcast if is_own => return Err(StanzaError::conflict()),
            _ if sender.rank == Affiliation::Owner => {}
            Affiliation::Outcast if former >= Affiliation::Admin => return Err(StanzaError::not_allowed()),
            _ => require(affiliation < Affiliation::Admin && (former < Affiliation::Admin || is_own))?,
        }
        self.affiliate(&user, affiliation, cause)?;
        if let Some(nick) = nick.filter(|_| affiliation >= Affiliation::Member) {
            self.reserve_nick(&user, nick)?;
        }
        // §9.5.
        if self.row.config.members_only
            && affiliation == Affiliation::Member
            && former < affiliation
            && user.contains('@')
        {
            self.invite_member(sender, &user)?;
        }
        Ok(())
    }
}

/// §17.4, rule 5.
fn role_item(occupant: &Occupant) -> Element {
    Element::new("item", NS_ADMIN)
        .with_attr("affiliation", occupant.affiliation().as_str())
        .with_attr("jid", occupant.real_jid())
        .with_attr("nick", &occupant.nick)
        .with_attr("role", occupant.role().as_str())
}

/// §17.4, rule 6.
fn affiliation_item(row: AffiliationRow, with_reason: bool) -> Element {
    let mut item = Element::new("item", NS_ADMIN)
        .with_attr("affiliation", row.affiliation().as_str())
        .with_attr("jid", row.jid);
    if let Some(nick) = row.nick {
        item.set_attr("nick", nick);
    }
    let reason = row.reason.filter(|_| with_reason);
    item.with_children(reason.map(|reason| Element::new("reason", NS_ADMIN).with_text(reason)))
}
