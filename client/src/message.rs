//! Messages as an application reads and writes them: texts, not XML.

use heronry_xmpp::{
    jid::Jid,
    stanza::{Kind, MessageType, Stanza, StanzaError},
    xml::{CLIENT, Element},
};

/// A message (RFC 6121 §5) with its texts. [`Event::Message`](crate::Event::Message) carries the stanza, which has
/// everything else, too:
///
/// ```
/// # use heronry_client::{Message, jid::Jid};
/// let stanza = Message::chat(Jid::parse("juliet@example.org")?, "21.5 °C").to_stanza();
/// let message = Message::read(&stanza);
/// assert_eq!(message.body.as_deref(), Some("21.5 °C"));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Message {
    /// What kind of conversation it belongs to.
    pub type_: MessageType,
    /// Who sent it: the server vouches for it. `None` in what we send.
    pub from: Option<Jid>,
    /// Who it is for.
    pub to: Option<Jid>,
    /// Its sender's id, which receipts and errors name.
    pub id: Option<String>,
    /// What it is about.
    pub subject: Option<String>,
    /// What it says.
    pub body: Option<String>,
    /// The conversation it belongs to (RFC 6121 §5.2.5).
    pub thread: Option<String>,
    /// Why a message of ours did not arrive, in one of type error.
    pub error: Option<StanzaError>,
}

impl Message {
    /// A chat message with a text.
    pub fn chat(to: impl Into<Jid>, body: impl Into<String>) -> Self {
        Self {
            type_: MessageType::Chat,
            to: Some(to.into()),
            body: Some(body.into()),
            ..Self::default()
        }
    }

    /// The texts of a stanza; of texts in several languages the first (RFC 6121 §5.2.3).
    pub fn read(stanza: &Stanza) -> Self {
        let root = stanza.root_element().ok();
        let text = |name| root.as_ref()?.child(name, CLIENT).map(Element::text);
        Self {
            type_: match stanza.kind {
                Kind::Message(type_) => type_,
                _ => MessageType::default(),
            },
            from: stanza.from.clone(),
            to: stanza.to.clone(),
            id: stanza.id.as_deref().map(str::to_owned),
            subject: text("subject"),
            body: text("body"),
            thread: text("thread"),
            error: stanza.stanza_error(),
        }
    }

    /// With an id of our own choice.
    #[must_use]
    pub fn with_id(mut self, id: impl Into<String>) -> Self {
        self.id = Some(id.into());
        self
    }

    /// With a subject.
    #[must_use]
    pub fn with_subject(mut self, subject: impl Into<String>) -> Self {
        self.subject = Some(subject.into());
        self
    }

    /// As part of a conversation.
    #[must_use]
    pub fn with_thread(mut self, thread: impl Into<String>) -> Self {
        self.thread = Some(thread.into());
        self
    }

    /// The stanza for [`Client::send`](crate::Client::send) and [`Client::deliver`](crate::Client::deliver). Its `from`
    /// is left to the server.
    pub fn to_stanza(&self) -> Stanza {
        let texts = [
            ("subject", &self.subject),
            ("body", &self.body),
            ("thread", &self.thread),
        ];
        let texts = texts
            .into_iter()
            .filter_map(|(name, text)| Some(Element::new(name, CLIENT).with_text(text.as_deref()?)));
        let texts: Vec<_> = texts.collect();
        let mut stanza = Stanza::message(self.type_, &texts);
        stanza.to.clone_from(&self.to);
        stanza.id = self.id.as_deref().map(Into::into);
        stanza
    }
}

/// A chat message with a text, as a stanza.
pub fn message(to: impl Into<Jid>, body: &str) -> Stanza {
    Message::chat(to, body).to_stanza()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read() {
        let juliet = Jid::parse("juliet@capulet.example").expect("an address");
        let message = Message::chat(juliet, "what light < & >")
            .with_id("m1")
            .with_subject("window")
            .with_thread("t");
        assert_eq!(Message::read(&message.to_stanza()), message);
    }

    #[test]
    fn a_message_without_texts_has_none() {
        let message = Message::read(&Stanza::message(MessageType::Normal, []));
        assert_eq!((message.body, message.subject, message.error), (None, None, None));
    }
}
