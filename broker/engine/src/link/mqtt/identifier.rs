//! Client identifiers as resources. Two identifiers that differ in a byte have two resources (§3.1.3.1).
//!
//! Nearly every identifier is its own resource. The others are percent-encoded: those that preparation would refuse or
//! change (RFC 7622 §3.4), and those that are the resource of another.

use std::borrow::Cow;

use heronry_xmpp::jid::{BareJid, FullJid, JidError};
use heronry_xmpp::typed::is_invisible;
use percent_encoding::{CONTROLS, percent_decode_str, percent_encode_byte, utf8_percent_encode};

/// The longest resource.
const BYTES_MAX: usize = 1023;

/// The JID of a client, at this feature level.
///
/// # Errors
/// When the resource would be empty or too long.
pub fn client_jid(account: &BareJid, id: &str, level: u32) -> Result<FullJid, JidError> {
    if level < crate::levels::IDENTITIES {
        // All edges of a cluster have to agree, and older ones prepare an identifier as any resource.
        let is_whole = |client: &FullJid| client.resource().contains(is_invisible) == id.contains(is_invisible);
        let encoded = || account.with_resource(&utf8_percent_encode(id, CONTROLS).to_string());
        return account.with_resource(id).ok().filter(is_whole).map_or_else(encoded, Ok);
    }
    if id.len() > BYTES_MAX {
        return Err(JidError::TooLong);
    }
    let prepared = account.with_resource(id).ok();
    let own = prepared.filter(|client| client.resource() == id && client_id(id) == id);
    own.map_or_else(|| account.with_resource(&encoded(id)), Ok)
}

/// The identifier that a client with this resource has sent.
pub fn client_id(resource: &str) -> Cow<'_, str> {
    let Some(id) = decoded(resource) else {
        return resource.into();
    };
    // An identifier that is the resource of another is encoded again, so the innermost one decides.
    let innermost = std::iter::successors(Some(id.clone()), |id| decoded(id)).last();
    match innermost.is_some_and(|id| is_resource(&id)) {
        true => resource.into(),
        false => id.into(),
    }
}

/// Whether preparation leaves a text as it is.
fn is_resource(text: &str) -> bool {
    FullJid::parse(&format!("x/{text}")).is_ok_and(|jid| jid.resource() == text)
}

fn encoded(id: &str) -> String {
    let (bytes, mut resource) = (id.as_bytes(), String::new());
    for (at, byte) in bytes.iter().copied().enumerate() {
        let begins_code =
            byte == b'%' && matches!(bytes[at + 1..], [a, b, ..] if a.is_ascii_hexdigit() && b.is_ascii_hexdigit());
        if begins_code || !(byte.is_ascii_graphic() || byte == b' ' && at > 0) {
            resource.push_str(percent_encode_byte(byte));
        } else {
            resource.push(byte.into());
        }
    }
    resource
}

/// The other text that is [`encoded`] as this one, if there is any.
fn decoded(resource: &str) -> Option<String> {
    if !resource.contains('%') {
        return None;
    }
    let id = percent_decode_str(resource).decode_utf8().ok()?;
    (id != resource && encoded(&id) == resource).then(|| id.into_owned())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::levels::IDENTITIES;

    fn resource(id: &str, level: u32) -> String {
        let account = BareJid::parse("a@x").unwrap();
        client_jid(&account, id, level).unwrap().resource().to_owned()
    }

    #[test]
    fn stored_sessions_keep_their_resources() {
        for id in [
            "Pump 7 ",
            "é",
            "a%20b",
            "caf%C3%A9",
            "50%",
            "%25",
            "a\n",
            "é%\n",
            "a\u{200b}",
        ] {
            assert_eq!(resource(id, IDENTITIES), resource(id, IDENTITIES - 1), "{id:?}");
        }
    }

    proptest! {
        #[test]
        fn every_identifier_is_read_back_from_its_resource(id in "(%|25|0A|0a|20|%0A|\n| |\u{a0}|é|e\u{301}|%C2%A0|\u{200b}){1,5}") {
            let resource = resource(&id, IDENTITIES);
            prop_assert_eq!(client_id(&resource).into_owned(), id);
        }
    }
}
