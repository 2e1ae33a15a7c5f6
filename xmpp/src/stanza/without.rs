//! Taking out of a stanza what its sender had no right to put in, without touching the rest.

use bytes::Bytes;

use super::{Parsed, Stanza};
use crate::xml::document::Document;
use crate::xml::reader::{Event, Reader};
use crate::xml::{Element, Limits, StreamPrefixes, XmlError};

impl Stanza {
    /// The stanza without those of its children that `goes` says yes to; what stays is as its sender wrote it.
    #[must_use]
    pub fn without(&self, goes: impl Fn(&Element) -> bool) -> Self {
        let mut xml = Vec::with_capacity(self.size());
        self.write(&mut xml);
        match kept(&xml, goes)
            .map(|kept| kept.map(|xml| Self::parse(xml, &Limits::trusted(), &StreamPrefixes::client())))
        {
            Ok(None) => self.clone(),
            Ok(Some(Ok(Parsed::Stanza(stanza)))) => stanza,
            // Only what was never a stanza cannot be read; then nothing of it is passed on.
            _ => self.head(),
        }
    }

    /// The stanza's kind, addresses and id, with nothing in it.
    #[must_use]
    pub fn head(&self) -> Self {
        Self {
            payload: None,
            extra: "".into(),
            body: Bytes::new(),
            ..self.clone()
        }
    }
}

/// The document without those elements; `None` when all stay.
fn kept(xml: &[u8], goes: impl Fn(&Element) -> bool) -> Result<Option<Bytes>, XmlError> {
    const CUT: XmlError = XmlError::NotWellFormed("element does not end");
    let (limits, scope) = (Limits::trusted(), StreamPrefixes::client());
    let mut reader = Reader::new(Document::new(xml, &limits)?, &limits, Some(&scope));
    let (mut kept, mut from) = (Vec::new(), 0);
    loop {
        match reader.next()? {
            Event::Start if reader.depth() == 2 => {
                let written = match reader.prefix() {
                    "" => reader.name(),
                    prefix => prefix,
                };
                let begin = reader.offset_of(written).ok_or(CUT)?.saturating_sub(1);
                let child = Element::read(&mut reader)?;
                if goes(&child) {
                    kept.extend_from_slice(xml.get(from..begin).ok_or(CUT)?);
                    from = reader.position();
                }
            }
            Event::Eof => break,
            _ => {}
        }
    }
    if from == 0 {
        return Ok(None);
    }
    kept.extend_from_slice(xml.get(from..).ok_or(CUT)?);
    Ok(Some(kept.into()))
}

#[cfg(test)]
mod tests {
    use crate::stanza::testing::{stanza, written};

    fn without_x(xml: &str) -> String {
        written(&stanza(xml).without(|child| child.is("x", "urn:x")))
    }

    #[test]
    fn what_stays_is_as_it_was_written() {
        for (before, after) in [
            (
                "<message type='chat'><x xmlns='urn:x'/><body a=\"1\" >&#104;i</body ><x xmlns='urn:x'>y<z/></x></message>",
                "<message type='chat'><body a=\"1\" >&#104;i</body ></message>",
            ),
            (
                "<message><p:x xmlns:p='urn:x'><p:x/></p:x><x xmlns='urn&#58;x'/></message>",
                "<message></message>",
            ),
            (
                "<message xmlns:p='urn:x'> <p:x/> <p:y/></message>",
                "<message xmlns:p='urn:x'>  <p:y/></message>",
            ),
            (
                "<message><y><x xmlns='urn:x'/></y></message>",
                "<message><y><x xmlns='urn:x'/></y></message>",
            ),
            ("<message/>", "<message/>"),
        ] {
            assert_eq!(without_x(before), after);
        }
    }

    #[test]
    fn the_payload_is_the_first_child_that_is_left() {
        let message = stanza("<message><x xmlns='urn:x'/><y xmlns='urn:y'/></message>");
        assert!(message.without(|child| child.is("x", "urn:x")).is_payload("y", "urn:y"));
    }
}
