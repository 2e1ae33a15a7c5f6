//! XEP-0050: Ad-Hoc Commands of the broker: `ping` for all accounts, and those of [`administration`] for
//! administrators.
//!
//! Commands are offered at the domain, and at the requester's bare JID, where some clients look for them. A command is
//! evaluated in the requester's account. One that concerns other accounts becomes an [`Order`] for their shards, whose
//! answers make up the result.

pub mod administration;
pub(crate) mod orders;
mod session;

use self::administration::{Order, Task};
use crate::engine::account::disco;
use crate::engine::account::registration::invitations;
use crate::engine::{Engine, Hooks, Router};
use crate::feature::{Context, Feature, Payload, Target};
use crate::levels;
use heronry_rows::Key;
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xep::commands::{Action, NS, Request, Status, answer, expired, forbidden, note, only_stage, refused};
use heronry_xmpp::xep::data_forms;
use heronry_xmpp::xml::Element;

/// Lists and executes commands.
#[derive(Debug)]
pub struct Commands;

/// Answers that the broker has to gather before a command is completed.
#[derive(Clone, Debug)]
pub struct Gather {
    /// The command's node.
    pub(crate) node: String,
    /// The `sessionid` of the execution.
    pub(crate) session: String,
    /// The execution's row, if it had a form. It is deleted together with the answer.
    pub(crate) row: Option<Key>,
    /// The order for the shards.
    pub(crate) order: Order,
}

/// A command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Command {
    /// Shows that the broker is reachable, for clients whose users cannot send pings.
    Ping,
    /// XEP-0401 §5.1.
    Invite,
    /// XEP-0401 §5.4.
    CreateAccount,
    Administration(Task),
}

impl Feature for Commands {
    fn spec(&self) -> &'static Spec {
        &Spec {
            document: "XEP-0050",
            title: "Ad-Hoc Commands",
            version: "1.3.0",
            host_features: &[NS],
            account_features: &[],
        }
    }

    fn payloads(&self) -> &'static [Payload] {
        const { &[Payload::new(heronry_xmpp::xep::commands::COMMAND, NS)] }
    }

    fn iq(&self, context: &mut Context<'_>, target: Target, request: &Stanza) -> Result<Option<Element>, StanzaError> {
        if target == Target::Other {
            return Err(StanzaError::service_unavailable());
        }
        if request.kind != Kind::Iq(IqType::Set) {
            return Err(StanzaError::bad_request());
        }
        let element = request.payload_element().map_err(|_| StanzaError::bad_request())?;
        let request = Request::parse(&element)?;
        let command = Command::of(&request.node).ok_or_else(|| unknown(context, &request.node))?;
        if !command.is_for(context) {
            return Err(forbidden());
        }
        match command {
            Command::Ping => ping(context, &request).map(Some),
            Command::Invite | Command::CreateAccount => invite(context, command, &request).map(Some),
            Command::Administration(task) => administer(context, task, &request, &element),
        }
    }
}

impl Command {
    fn all() -> impl Iterator<Item = Self> {
        [Self::Ping, Self::Invite, Self::CreateAccount]
            .into_iter()
            .chain(Task::all().map(Self::Administration))
    }

    fn of(node: &str) -> Option<Self> {
        Self::all().find(|command| command.node() == node)
    }

    fn node(self) -> String {
        match self {
            Self::Ping => "ping".to_owned(),
            Self::Invite => invitations::INVITE.to_owned(),
            Self::CreateAccount => invitations::CREATE_ACCOUNT.to_owned(),
            Self::Administration(task) => task.node(),
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Ping => "Ping the server",
            Self::Invite => "Invite a contact",
            Self::CreateAccount => "Invite to a new account",
            Self::Administration(task) => task.name(),
        }
    }

    /// Whether the requester may execute the command.
    fn is_for(self, context: &Context<'_>) -> bool {
        match self {
            Self::Ping => true,
            Self::Invite => {
                context.feature_level >= levels::REGISTRATION_KEYS
                    && invitations::may_invite(context.config, context.origin)
            }
            Self::CreateAccount => {
                Self::Invite.is_for(context) && invitations::administers(context.config, context.origin)
            }
            Self::Administration(Task::Edit(_)) if context.feature_level < levels::ACCESS_LISTS => false,
            Self::Administration(task) => {
                context.feature_level >= levels::COMMANDS && task.is_for(context.origin, context.config)
            }
        }
    }
}

/// The error for an unknown command (§4.4, XEP-0133 §5).
fn unknown(context: &Context<'_>, node: &str) -> StanzaError {
    match administration::is_node(node) {
        true if context.config.is_admin(context.origin) => StanzaError::feature_not_implemented(),
        true => forbidden(),
        false => StanzaError::item_not_found(),
    }
}

fn ping(context: &Context<'_>, request: &Request) -> Result<Element, StanzaError> {
    match (&request.session, request.action) {
        (Some(_), _) => Err(expired()),
        (None, Action::Execute | Action::Complete) => {
            let answer = answer(&request.node, &session::of_one_stage(context), Status::Completed);
            Ok(answer.with_child(note("info", "Pong")))
        }
        (None, _) => Err(refused("bad-action")),
    }
}

/// XEP-0401: returns an invitation, at once or after the form for a new account.
fn invite(context: &mut Context<'_>, command: Command, request: &Request) -> Result<Element, StanzaError> {
    if let Some(id) = &request.session {
        let row = session::find(context, &request.node, id)?;
        context.delete(row);
    }
    let session = request.session.clone();
    let session = session.unwrap_or_else(|| session::of_one_stage(context));
    let invitation = match (request.action, &request.form) {
        (Action::Cancel, _) if request.session.is_some() => {
            return Ok(answer(&request.node, &session, Status::Canceled));
        }
        (Action::Cancel | Action::Prev | Action::Next, _) => return Err(refused("bad-action")),
        _ if command == Command::Invite => invitations::invite(context)?,
        (_, Some(form)) => invitations::create_account(context, form)?,
        (_, None) if request.session.is_some() => return Err(refused("bad-payload")),
        (_, None) => {
            let session = session::begin(context, &request.node)?;
            let answer = answer(&request.node, &session, Status::Executing);
            return Ok(only_stage(answer, &invitations::account_form()));
        }
    };
    Ok(answer(&request.node, &session, Status::Completed).with_child(invitation.to_element()))
}

/// Returns the task's form, or starts the order if the task needs no form or the request already has one.
fn administer(
    context: &mut Context<'_>,
    task: Task,
    request: &Request,
    element: &Element,
) -> Result<Option<Element>, StanzaError> {
    let row = match &request.session {
        Some(id) => Some(session::find(context, &request.node, id)?),
        None => None,
    };
    match (request.action, row) {
        (Action::Execute | Action::Complete, row) => {
            let form = match request.form {
                None => task.form_now(context)?,
                Some(_) => None,
            };
            if let Some(form) = form {
                if row.is_some() {
                    return Err(refused("bad-payload"));
                }
                let session = session::begin(context, &request.node)?;
                let answer = answer(&request.node, &session, Status::Executing);
                return Ok(Some(only_stage(answer, &form)));
            }
            let session = request.session.clone();
            let session = session.unwrap_or_else(|| session::of_one_stage(context));
            match Order::parse(task, element, context.config) {
                Ok(order) => {
                    context.gather(Gather {
                        node: request.node.clone(),
                        session,
                        row,
                        order,
                    });
                    Ok(None)
                }
                // §3.6. §4.4 would allow an error, too, of which many clients show nothing but the condition.
                Err(problem) => {
                    row.into_iter().for_each(|row| context.delete(row));
                    let answer = answer(&request.node, &session, Status::Completed);
                    Ok(Some(answer.with_child(note("error", problem))))
                }
            }
        }
        (Action::Cancel, Some(row)) => {
            context.delete(row);
            let session = request.session.as_deref().unwrap_or_default();
            Ok(Some(answer(&request.node, session, Status::Canceled)))
        }
        // There is one stage.
        _ => Err(refused("bad-action")),
    }
}

/// §2.2: answers disco#items and disco#info for the command list or for one command.
///
/// # Errors
/// `item-not-found` for any other node, `forbidden` when the requester may not execute the command.
pub(crate) fn discovered(
    context: &Context<'_>,
    request: &Stanza,
    query: &Element,
    node: &str,
) -> Result<Element, StanzaError> {
    if Command::of(node).is_some_and(|command| !command.is_for(context)) {
        return Err(forbidden());
    }
    let at = request.to.as_ref().map_or(context.account.as_str(), |to| to.as_str());
    let commands = Command::all().filter(|command| command.is_for(context));
    let commands: Vec<_> = commands.map(|command| (command.node(), command.name())).collect();
    described(query, node, at, &commands).ok_or_else(StanzaError::item_not_found)
}

/// As [`discovered`], for any entity with these commands (node and name). `None` when the node is neither the command
/// list nor one of them.
pub fn described(query: &Element, node: &str, at: &str, commands: &[(String, &'static str)]) -> Option<Element> {
    let answer = Element::new("query", query.ns().to_owned()).with_attr("node", node);
    let identity = |type_, name: &'static str| disco::identity("automation", type_).with_attr("name", name);
    let feature = |var: &'static str| Element::new("feature", disco::NS_INFO).with_attr("var", var);
    let is_info = query.ns() == disco::NS_INFO;
    if node == NS {
        if is_info {
            return Some(answer.with_children([identity("command-list", "Commands"), feature(NS)]));
        }
        let item = |(node, name): &(String, &'static str)| {
            Element::new("item", disco::NS_ITEMS)
                .with_attr("jid", at)
                .with_attr("node", &**node)
                .with_attr("name", *name)
        };
        return Some(answer.with_children(commands.iter().map(item)));
    }
    let (_, name) = commands.iter().find(|(command, _)| command == node)?;
    Some(match is_info {
        true => answer.with_children([identity("command-node", name), feature(NS), feature(data_forms::NS)]),
        false => answer,
    })
}

/// Whether a disco node is the command list or an administrative command. At an account, only its own devices find
/// these.
pub fn is_node(node: &str) -> bool {
    node == NS || administration::is_node(node)
}

/// The error reply to a request. For a command it names the execution, because slixmpp has no other way to identify it.
pub(crate) fn refusal(request: &Stanza, error: &StanzaError) -> Option<Stanza> {
    let command = is_command(request).then(|| request.payload_element().ok()).flatten();
    match command {
        Some(command) => request.error_about(&heronry_xmpp::xep::commands::execution(&command), error),
        None => request.error(error),
    }
}

/// Whether a stanza is for a command.
pub(crate) fn is_command(stanza: &Stanza) -> bool {
    stanza.is_payload(heronry_xmpp::xep::commands::COMMAND, NS)
}

/// Carries out the commands of administrators, during one step of a shard.
pub(crate) struct Administration<'a, H> {
    pub(in crate::engine) engine: &'a mut Engine,
    pub(in crate::engine) hooks: &'a mut H,
}

impl<H: Hooks> Router<'_, H> {
    pub(crate) fn administration(&mut self) -> Administration<'_, H> {
        let (engine, hooks) = (&mut *self.engine, &mut *self.hooks);
        Administration { engine, hooks }
    }
}

impl<H: Hooks> Administration<'_, H> {
    pub(in crate::engine) fn router(&mut self) -> Router<'_, H> {
        Router::new(self.engine, self.hooks)
    }
}
