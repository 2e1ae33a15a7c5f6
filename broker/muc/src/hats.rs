//! XEP-0317: hats, the titles that a room shows in the presence of their wearers, and the commands that manage them.

use super::Result;
use super::admin::PAGE_BYTES;
use super::config::{choice, field, required};
use super::presence::{Cause, pseudonym};
use super::room::{Room, check_size};
use super::routing::{Sender, address};
use super::rows::{Tie, tie_key};
use heronry_broker_engine::tables::Table;
use heronry_xmpp::random;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::commands::{self, Action, Request};
use heronry_xmpp::xep::data_forms::{self, FieldType, Form, Kind};
use heronry_xmpp::xep::muc::{Affiliation, Status};
use heronry_xmpp::xml::Element;

pub(super) const NS: &str = "urn:xmpp:hats:0";

const FORM: &str = "urn:xmpp:hats:commands";
const URI: &str = "hats#uri";
const TITLE: &str = "hats#title";
const HUE: &str = "hats#hue";
const WEARER: &str = "hats#jid";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Command {
    Create,
    Destroy,
    List,
    Assign,
    Unassign,
    ListAssigned,
}

/// Each command with its node and its name.
const COMMANDS: [(Command, &str, &str); 6] = [
    (Command::Create, "urn:xmpp:hats:commands:create", "Create a hat"),
    (Command::Destroy, "urn:xmpp:hats:commands:destroy", "Destroy a hat"),
    (Command::List, "urn:xmpp:hats:commands:list", "List hats"),
    (Command::Assign, "urn:xmpp:hats:commands:assign", "Assign a hat"),
    (Command::Unassign, "urn:xmpp:hats:commands:unassign", "Remove a hat"),
    (
        Command::ListAssigned,
        "urn:xmpp:hats:commands:list-assigned",
        "List assigned hats",
    ),
];

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Hat {
    #[prost(string, tag = "1")]
    uri: String,
    #[prost(string, tag = "2")]
    title: String,
    /// An angle in degrees (XEP-0392), or empty.
    #[prost(string, tag = "3")]
    hue: String,
    /// When it was created, in the shard's microseconds: its wearers know it by that.
    #[prost(uint64, tag = "4")]
    id: u64,
}

/// [`Table::RoomHats`].
#[derive(Clone, PartialEq, prost::Message)]
struct WearerRow {
    #[prost(string, tag = "1")]
    user: String,
    #[prost(uint64, repeated, tag = "2")]
    hats: Vec<u64>,
}

/// §3.1.
pub(super) fn to_element(hats: &[Hat]) -> Element {
    Element::new("hats", NS).with_children(hats.iter().map(|hat| {
        let element = Element::new("hat", NS)
            .with_attr("uri", &hat.uri)
            .with_attr("title", &hat.title);
        if hat.hue.is_empty() {
            element
        } else {
            element.with_attr("hue", &hat.hue)
        }
    }))
}

impl Room<'_> {
    pub(super) fn hats_of(&self, user: &str) -> Result<Vec<Hat>> {
        if self.row.hats.is_empty() {
            return Ok(Vec::new());
        }
        let key = self.key(Table::RoomHats, user.as_bytes());
        let worn: WearerRow = self.rows.read(&key)?.unwrap_or_default();
        let hats = self.row.hats.iter().filter(|hat| worn.hats.contains(&hat.id));
        Ok(hats.cloned().collect())
    }

    pub(super) fn save_hats(&mut self, user: &str, hats: Vec<u64>) {
        let key = self.key(Table::RoomHats, user.as_bytes());
        let tie = tie_key(self.slot, user, Tie::Hats, self.address.as_str());
        if hats.is_empty() {
            self.rows.delete(key);
            self.rows.delete(tie);
        } else {
            let user = user.to_owned();
            self.rows.put(key, &WearerRow { user, hats });
            self.rows.put(tie, &());
        }
    }

    /// §2: changes with the list of hats.
    pub(super) fn hats_hash(&self) -> Option<String> {
        let texts: Vec<&str> = self.row.hats.iter().flat_map(Hat::columns).collect();
        (!texts.is_empty()).then(|| pseudonym(&[], &texts.join("\0")))
    }

    /// The commands that the sender may execute, each with its node and its name.
    pub(super) fn commands_for(
        &self,
        sender: &Sender,
    ) -> impl Iterator<Item = (Command, &'static str, &'static str)> + use<> {
        let (is_admin, may_list) = (sender.rank >= Affiliation::Admin, self.is_open_to(sender));
        COMMANDS
            .into_iter()
            .filter(move |(command, ..)| is_admin || (may_list && *command == Command::List))
    }

    /// A command has one form at most, so nothing is kept between its stages.
    pub(super) fn hat_command(&mut self, sender: &Sender, element: &Element) -> Result<Element> {
        let request = Request::parse(element)?;
        let Some((command, node, _)) = self.commands_for(sender).find(|(_, node, _)| *node == request.node) else {
            let is_known = COMMANDS.iter().any(|(_, node, _)| *node == request.node);
            return Err(if is_known {
                commands::forbidden()
            } else {
                StanzaError::item_not_found()
            });
        };
        let session = request.session.unwrap_or_else(|| random::token(self.random));
        let answer = |status| commands::answer(node, &session, status);
        let completed = answer(commands::Status::Completed);
        match (request.action, command, &request.form) {
            (Action::Cancel, ..) => return Ok(answer(commands::Status::Canceled)),
            (Action::Prev, ..) => return Err(commands::refused("bad-action")),
            (_, Command::List, _) => {
                let hats = self.row.hats.iter().map(Hat::columns);
                return Ok(with_table(completed, [URI, TITLE, HUE], hats));
            }
            (_, Command::ListAssigned, _) => return self.list_assigned(completed),
            (_, _, None) => {
                let executing = answer(commands::Status::Executing);
                return Ok(commands::only_stage(executing, &self.hat_form(command)));
            }
            (_, Command::Create, Some(form)) => self.create_hat(form)?,
            (_, Command::Destroy, Some(form)) => self.destroy_hat(form)?,
            (_, Command::Assign | Command::Unassign, Some(form)) => {
                self.assign_hat(form, command == Command::Assign)?;
            }
        }
        Ok(completed)
    }

    fn hat_form(&self, command: Command) -> Form {
        let form = Form::new(Kind::Form, FORM);
        let uris: Vec<&str> = self.row.hats.iter().map(|hat| hat.uri.as_str()).collect();
        match command {
            Command::Create => form
                .with(required(FieldType::TextSingle, TITLE, "Title"))
                .with(required(FieldType::TextSingle, URI, "URI"))
                .with(field(FieldType::TextSingle, HUE, "Hue, from 0 to 360", [""])),
            Command::Destroy => form.with(choice(URI, "Hat", "", &uris)),
            _ => form
                .with(required(FieldType::JidSingle, WEARER, "Address"))
                .with(choice(URI, "Hat", "", &uris)),
        }
    }

    /// §3.2.
    fn create_hat(&mut self, form: &Form) -> Result {
        let [uri, title, hue] = [URI, TITLE, HUE].map(|var| form.value(var).unwrap_or_default().to_owned());
        let bytes = uri.len() + title.len() + hue.len();
        check_size("URI, title and hue", bytes, self.limits.name_bytes_max)?;
        let is_hue = hue.is_empty() || hue.parse().is_ok_and(|angle: f64| (0.0..=360.0).contains(&angle));
        if uri.is_empty() || title.is_empty() || !is_hue {
            return Err(commands::refused("bad-payload"));
        }
        if let Some(hat) = self.row.hats.iter_mut().find(|hat| hat.uri == uri) {
            (hat.title, hat.hue) = (title, hue);
            self.request_sweep();
        } else if self.row.hats.len() < self.limits.hats_max {
            self.row.hats.push(Hat {
                uri,
                title,
                hue,
                id: self.now.0,
            });
        } else {
            return Err(StanzaError::policy_violation().with_text("the room has too many hats (limits.muc.hats_max)"));
        }
        self.broadcast_statuses(&[Status::Reconfigured]);
        Ok(())
    }

    /// §3.3.
    fn destroy_hat(&mut self, form: &Form) -> Result {
        let id = self.chosen_hat(form)?;
        self.row.hats.retain(|hat| hat.id != id);
        for mut wearer in self.wearers()?.into_iter().filter(|wearer| wearer.hats.contains(&id)) {
            wearer.hats.retain(|worn| *worn != id);
            self.save_hats(&wearer.user, wearer.hats);
        }
        self.request_sweep();
        self.broadcast_statuses(&[Status::Reconfigured]);
        Ok(())
    }

    /// §3.5, §3.6.
    fn assign_hat(&mut self, form: &Form, wears: bool) -> Result {
        let (id, user) = (self.chosen_hat(form)?, address(form.value(WEARER))?.to_bare());
        let hats = self.hats_of(user.as_str())?;
        let others = hats.iter().map(|hat| hat.id).filter(|worn| *worn != id);
        self.save_hats(user.as_str(), others.chain(wears.then_some(id)).collect());
        if wears {
            self.check_items(self.wearers()?.len())?;
        }
        for occupant in self.occupants_of(user.as_str())? {
            self.reconcile(&occupant, &Cause::default())?;
        }
        Ok(())
    }

    /// §3.7.
    fn list_assigned(&self, answer: Element) -> Result<Element> {
        let wearers = self.wearers()?;
        let rows = wearers.iter().flat_map(|wearer| {
            let hats = self.row.hats.iter().filter(|hat| wearer.hats.contains(&hat.id));
            hats.map(|hat| [wearer.user.as_str(), &hat.uri, &hat.title, &hat.hue])
        });
        Ok(with_table(answer, [WEARER, URI, TITLE, HUE], rows))
    }

    fn chosen_hat(&self, form: &Form) -> Result<u64> {
        let uri = form.value(URI).ok_or_else(|| commands::refused("bad-payload"))?;
        let hat = self.row.hats.iter().find(|hat| hat.uri == uri);
        hat.map(|hat| hat.id).ok_or_else(StanzaError::item_not_found)
    }

    fn wearers(&self) -> Result<Vec<WearerRow>> {
        self.rows
            .first(&self.key(Table::RoomHats, &[]), self.limits.items_max + 1)
    }
}

impl Hat {
    fn columns(&self) -> [&str; 3] {
        [&self.uri, &self.title, &self.hue]
    }
}

/// A command's answer with a form of several items (XEP-0004 §3.4), as many as fit into a stanza.
fn with_table<'a, const N: usize>(
    mut answer: Element,
    vars: [&str; N],
    rows: impl Iterator<Item = [&'a str; N]>,
) -> Element {
    let element = |name| Element::new(name, data_forms::NS);
    let column = |var: &str| element("field").with_attr("var", var);
    let mut table = element("x")
        .with_attr("type", "result")
        .with_child(element("reported").with_children(vars.map(column)));
    let mut bytes = 0;
    for row in rows {
        let cells = vars
            .iter()
            .zip(row)
            .map(|(var, value)| column(var).with_child(element("value").with_text(value)));
        let item = element("item").with_children(cells);
        bytes += item.to_bytes().len();
        if bytes > PAGE_BYTES {
            answer.push_child(commands::note("warn", "the list is too long to be shown in full"));
            break;
        }
        table.push_child(item);
    }
    answer.with_child(table)
}
