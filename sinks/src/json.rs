//! JSON pointers (RFC 6901) into text. No tree is built, and numbers keep all their digits.

use serde::de::{DeserializeOwned, IgnoredAny};

/// The text of bytes that are one JSON value, without a byte order mark and blanks around it.
pub(crate) fn text(bytes: &[u8]) -> Option<&str> {
    let text = str::from_utf8(bytes).ok()?.trim_start_matches('\u{feff}');
    serde_json::from_str::<IgnoredAny>(text).ok()?;
    Some(text.trim_ascii())
}

/// Whether a text is a pointer to something inside a value.
pub(crate) fn is_pointer(text: &str) -> bool {
    text.starts_with('/') && text.split('~').skip(1).all(|rest| rest.starts_with(['0', '1']))
}

/// The text of the value that a pointer names in valid JSON.
pub(crate) fn find<'a>(json: &'a str, pointer: &str) -> Option<&'a str> {
    pointer.split('/').skip(1).try_fold(json, |value, token| {
        if token.contains('~') {
            child(value, &token.replace("~1", "/").replace("~0", "~"))
        } else {
            child(value, token)
        }
    })
}

/// A member of an object, the last if its name is repeated, or an element of an array.
fn child<'a>(value: &'a str, token: &str) -> Option<&'a str> {
    let (is_object, mut rest) = (value.starts_with('{'), value.strip_prefix(['{', '['])?);
    if !is_object {
        let index: usize = token.parse().ok()?;
        return std::iter::from_fn(|| next::<IgnoredAny>(&mut rest))
            .nth(index)
            .map(|(_, text)| text);
    }
    let mut found = None;
    while let Some((name, _)) = next::<String>(&mut rest) {
        let (_, member) = next::<IgnoredAny>(&mut rest)?;
        if name == token {
            found = Some(member);
        }
    }
    found
}

/// Takes the next value with its text, and the comma or colon behind it.
fn next<'a, T: DeserializeOwned>(rest: &mut &'a str) -> Option<(T, &'a str)> {
    let mut values = serde_json::Deserializer::from_str(rest).into_iter();
    let value = values.next()?.ok()?;
    let (text, after) = rest.split_at_checked(values.byte_offset())?;
    *rest = after.trim_ascii_start().trim_start_matches([',', ':']);
    Some((value, text.trim_ascii_start()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pointer_finds_the_text_of_its_value() {
        let json = r#"{"a/b" : [1, {"m~": 0.10000000000000000001}, "x,"], "": true, "t":1, "\u0074":-2}"#;
        for (pointer, found) in [
            ("/a~1b/0", Some("1")),
            ("/a~1b/1/m~0", Some("0.10000000000000000001")),
            ("/a~1b/2", Some(r#""x,""#)),
            ("/a~1b/3", None),
            ("/", Some("true")),
            ("/t", Some("-2")),
            ("/t/0", None),
            ("/x", None),
        ] {
            assert_eq!(find(json, pointer), found, "{pointer}");
        }
    }

    #[test]
    fn only_one_whole_value_is_json() {
        assert_eq!(text("\u{feff} {} \r\n".as_bytes()), Some("{}"));
        for other in [&b""[..], b"1 2", b"{", b"on", b"\"\xff\""] {
            assert_eq!(text(other), None);
        }
    }
}
