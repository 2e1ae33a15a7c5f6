//! Callers of the commands that go to a thing's MQTT clients. A command may wait in a queue, and is withheld if its caller
//! loses the right meanwhile.

use std::collections::BTreeMap;

use super::document::Leaf;
use super::twin::TwinRow;
use crate::evaluation::Evaluation;
use crate::route::{Request, service_of};
use crate::{Result, provisioning};
use heronry_broker_engine::link::mqtt::things::Commanded;
use heronry_broker_engine::rows::unreadable;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::xep::iot::provisioning::{Action, Query};
use heronry_xmpp::xep::iot::{NodeRef, Selection};

/// The callers for which a control request sets these names. The service's own request is for the authors of desired
/// values.
pub(crate) fn by_request(
    cx: &Evaluation<'_>,
    request: &Request,
    node: &NodeRef,
    names: &[String],
) -> Result<Vec<Commanded>> {
    if service_of(&cx.home).is_none_or(|service| service != request.sender) {
        return lasting(cx, node, [(request.sender.as_str(), names.to_vec())]);
    }
    let mut desired = TwinRow::of(cx, node)?.unwrap_or_default().desired;
    desired.retain(|leaf| names.contains(&leaf.name()));
    by_authors(cx, node, &desired)
}

/// The authors of these desired values.
pub(super) fn by_authors(cx: &Evaluation<'_>, node: &NodeRef, desired: &[Leaf]) -> Result<Vec<Commanded>> {
    let mut authors: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for leaf in desired.iter().filter(|leaf| !leaf.by.is_empty()) {
        authors.entry(&leaf.by).or_default().push(leaf.name());
    }
    lasting(cx, node, authors)
}

/// Whether the owner's rules or a contract allow the caller all of a command.
pub(crate) fn is_allowed(cx: &Evaluation<'_>, command: &Commanded) -> Result<bool> {
    let query = Query {
        action: Action::Control,
        caller: BareJid::parse(&command.caller).map_err(unreadable)?,
        selection: Selection::default(),
    };
    let rights = provisioning::lasting_rights_at(cx, &query, &command.node)?;
    Ok(rights.is_some_and(|rights| command.names.iter().all(|name| rights.has_name(name))))
}

/// Leaves out the thing itself, and a caller whose right is that of a token, which cannot be challenged again.
fn lasting<'c>(
    cx: &Evaluation<'_>,
    node: &NodeRef,
    callers: impl IntoIterator<Item = (&'c str, Vec<String>)>,
) -> Result<Vec<Commanded>> {
    let mut commands = Vec::new();
    for (caller, names) in callers {
        let command = Commanded {
            thing: cx.home.to_string(),
            caller: caller.to_owned(),
            node: node.clone(),
            names,
            ..Commanded::default()
        };
        if command.caller != command.thing && is_allowed(cx, &command)? {
            commands.push(command);
        }
    }
    Ok(commands)
}

impl Evaluation<'_> {
    /// Notes what the last message for MQTT clients sets.
    pub(crate) fn note_commands(&mut self, commands: Vec<Commanded>) {
        if let Some((_, told)) = self.caused.told.last_mut() {
            told.publication.commands = commands;
        }
    }

    /// Has persistent sessions keep the last message for later connections, if its caller's right can be asked about again.
    pub(crate) fn keep_commands_until(&mut self, until: u64) {
        let seconds = u32::try_from(until.saturating_sub(self.now).div_ceil(1_000_000)).ok();
        if let Some((_, told)) = self.caused.told.last_mut()
            && !told.publication.commands.is_empty()
        {
            let publication = &mut told.publication;
            publication
                .commands
                .iter_mut()
                .for_each(|command| command.until = until);
            publication
                .messages
                .iter_mut()
                .for_each(|message| message.expiry = seconds);
        }
    }
}
