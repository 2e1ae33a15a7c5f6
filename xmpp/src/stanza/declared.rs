//! Declared namespaces. What namespaces a stanza names, found in its bytes: most messages are read by nobody on the
//! way, and asking them costs a search for one word.

use std::sync::LazyLock;

use memchr::memmem::{self, Finder};

use super::Stanza;

/// What every declaration of a namespace begins with.
static DECLARATION: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("xmlns"));

impl Stanza {
    /// Whether an element may be in the stanza whose namespace `wanted` says yes to: that is asked of each namespace as
    /// it is written. No is certain; yes is to be looked at, the declaration may stand anywhere in the stanza.
    pub fn may_have(&self, wanted: impl Fn(&str) -> bool) -> bool {
        let parts = [self.extra.as_bytes(), &self.body];
        parts.into_iter().any(|part| {
            let mut declared = DECLARATION
                .find_iter(part)
                .filter_map(|at| value_after(part.get(at..)?));
            // A character of a name may be written as a reference: whoever does that is read.
            declared.any(|ns| ns.contains('&') || wanted(ns))
        })
    }

    /// Whether these bytes are anywhere after the start tag: of an element's name, no is certain.
    pub fn mentions(&self, name: &str) -> bool {
        memmem::find(&self.body, name.as_bytes()).is_some()
    }
}

/// The next quoted value.
fn value_after(rest: &[u8]) -> Option<&str> {
    let (_, rest) = rest.split_at_checked(memchr::memchr2(b'\'', b'"', rest)?)?;
    let (quote, value) = rest.split_first()?;
    std::str::from_utf8(value.get(..memchr::memchr(*quote, value)?)?).ok()
}

#[cfg(test)]
mod tests {
    use crate::stanza::testing::stanza;

    #[test]
    fn a_namespace_is_found_however_it_is_declared() {
        let has = |xml: &str| stanza(xml).may_have(|ns| ns == "urn:x");
        for xml in [
            "<message><y xmlns='urn:x'/></message>",
            "<message><y xmlns = \"urn:x\"/></message>",
            "<message><x:y xmlns:x='urn:x'/></message>",
            "<message xmlns:x='urn:x'><x:y/></message>",
            "<message><z xmlns='urn:z'/><y a='1' xmlns='urn:x'/></message>",
            "<message><y xmlns='urn&#58;x'/></message>",
            "<message xmlns:x='urn&#x3a;x'><x:y/></message>",
            "<message><body>xmlns it's</body><y xmlns='urn:x'/></message>",
        ] {
            assert!(has(xml), "{xml}");
        }
        for xml in [
            "<message/>",
            "<message><body>urn:x</body></message>",
            "<message><body>&#58;</body><y xmlns='urn:xy'/></message>",
        ] {
            assert!(!has(xml), "{xml}");
        }
    }

    #[test]
    fn a_name_is_found_after_the_start_tag() {
        let message = stanza("<message id='amp'><a:amp xmlns:a='urn:x'/></message>");
        assert!(message.mentions("amp"));
        assert!(!message.mentions("id"));
    }
}
