//! Passwords in forms: the edge removes them, and the shard inserts the keys that were derived from them.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::{NS, PASSWORD, PASSWORD_VERIFY};
use crate::engine::account::commands;
use heronry_xmpp::sasl::{Password, ScramHash, ScramKeys};
use heronry_xmpp::stanza::{IqType, Kind, Stanza};
use heronry_xmpp::xep::data_forms;
use heronry_xmpp::xml::Element;

/// Keys on their way from the shard of an administrator to that of the account.
const NS_KEYS: &str = "urn:heronry:keys";

/// Splits a command that sets a password into the stanza without it and the password. The password is `None` when it is
/// invalid or differs from its confirmation.
pub fn taken_out(stanza: &Stanza) -> Option<(Stanza, Option<Password>)> {
    if stanza.kind != Kind::Iq(IqType::Set) || !commands::is_command(stanza) {
        return None;
    }
    let mut command = stanza.payload_element().ok()?;
    let is_ours = command.attr("node").is_some_and(|node| node.starts_with(NS));
    let form = command.child("x", data_forms::NS).filter(|_| is_ours)?;
    let value = |field: &Element| field.child("value", data_forms::NS).map(Element::text);
    let named = |var: &str| form.children().find(|field| field.attr("var") == Some(var));
    let password = named(PASSWORD)?;
    let typed = value(password).unwrap_or_default();
    let same = named(PASSWORD_VERIFY).is_none_or(|again| value(again).as_ref() == Some(&typed));
    let password = Password::new(&typed).ok().filter(|_| same);
    let is_secret = |field: &Element| matches!(field.attr("var"), Some(PASSWORD | PASSWORD_VERIFY));
    let original = form.clone();
    let mut stripped_form = Element::new("x", data_forms::NS).with_attr("type", "submit");
    stripped_form = stripped_form.with_children(original.into_children().filter(|field| !is_secret(field)));
    command = with_children(&command, |child| !child.is("x", data_forms::NS), [stripped_form]);
    Some((stanza.with_payload(&command), password))
}

/// The stanza with keys of the password that was taken out.
pub(crate) fn put_in(stanza: &Stanza, keys: &[ScramKeys]) -> Stanza {
    let Ok(command) = stanza.payload_element() else {
        return stanza.clone();
    };
    let element = |keys: &ScramKeys| {
        Element::new("keys", NS_KEYS)
            .with_attr("hash", keys.hash().name())
            .with_attr("salt", STANDARD.encode(keys.salt()))
            .with_attr("iterations", keys.iterations().to_string())
            .with_attr("stored", STANDARD.encode(keys.stored_key()))
            .with_attr("server", STANDARD.encode(keys.server_key()))
    };
    let command = with_children(&command, |child| child.ns() != NS_KEYS, keys.iter().map(element));
    stanza.with_payload(&command)
}

/// The keys in a command.
pub(super) fn read(command: &Element) -> Vec<ScramKeys> {
    let keys = |element: &Element| {
        let bytes = |name: &str| STANDARD.decode(element.attr(name)?).ok();
        let hash = ScramHash::from_name(element.attr("hash")?)?;
        let iterations = element.attr("iterations")?.parse().ok()?;
        ScramKeys::new(hash, &bytes("salt")?, iterations, &bytes("stored")?, &bytes("server")?).ok()
    };
    let elements = command.children().filter(|child| child.is("keys", NS_KEYS));
    elements.filter_map(keys).collect()
}

/// A copy of a command with the children that `keep` accepts, followed by `more`.
fn with_children(
    element: &Element,
    keep: impl Fn(&Element) -> bool,
    more: impl IntoIterator<Item = Element>,
) -> Element {
    let mut changed = Element::new(element.name().to_owned(), element.ns().to_owned());
    for name in ["node", "sessionid", "action"] {
        if let Some(value) = element.attr(name) {
            changed.set_attr(name, value);
        }
    }
    changed
        .with_children(element.children().filter(|child| keep(child)).cloned())
        .with_children(more)
}

#[cfg(test)]
mod tests {
    use super::*;
    use heronry_xmpp::xml::Limits;

    fn submission(fields: &str) -> Stanza {
        let command = format!(
            "<command xmlns='{}' node='{NS}#add-user' sessionid='1'><x xmlns='jabber:x:data' type='submit'>\
             <field var='accountjid'><value>a@b</value></field>{fields}</x></command>",
            commands::NS
        );
        let command = Element::parse(command, &Limits::after_auth()).expect("well-formed");
        Stanza::iq(IqType::Set, "1", Some(&command))
    }

    #[test]
    fn a_password_is_taken_out_and_its_keys_are_put_in() {
        let password = "<field var='password'><value>R0m30</value></field>";
        let again = "<field var='password-verify'><value>R0m30</value></field>";
        let (stripped, taken) = taken_out(&submission(&format!("{password}{again}"))).expect("a password");
        let command = stripped.payload_element().expect("a command");
        assert!(!String::from_utf8_lossy(&command.to_bytes()).contains("R0m30"));
        let keys = ScramKeys::derive(ScramHash::Sha256, &taken.expect("a good one"), b"salt", 4096).expect("keys");
        let with_keys = put_in(&stripped, std::slice::from_ref(&keys))
            .payload_element()
            .expect("a command");
        let read = read(&with_keys);
        assert_eq!(read.len(), 1);
        assert_eq!(read[0].stored_key(), keys.stored_key());
        assert_eq!(with_keys.attr("sessionid"), Some("1"));
        assert!(with_keys.child("x", data_forms::NS).is_some());
    }

    #[test]
    fn two_passwords_are_none() {
        let fields =
            "<field var='password'><value>a</value></field><field var='password-verify'><value>b</value></field>";
        let (stripped, taken) = taken_out(&submission(fields)).expect("passwords");
        assert!(taken.is_none());
        assert!(stripped.payload_element().is_ok());
        assert!(taken_out(&submission("")).is_none());
    }
}
