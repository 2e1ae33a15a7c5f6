//! Payloads in other formats than O-DF: the content of a `msg` is one value of a topic.

use heronry_gateway::{Error, ErrorKind, Payload, Topic, xml};
use heronry_xmpp::xml::Element;

use super::decode;
use crate::{
    envelope::{Msg, Outcome, Request, Verb},
    syntax::bad_request,
};

const XML: &str = "application/xml";

/// Writes the payload of `request` to `topic`, reads the latest, or deletes the topic.
pub(crate) async fn exchange_opaque(topic: &Topic, request: &Request) -> Result<Vec<Outcome>, Error> {
    let Some(Msg::Other { format, content }) = &request.msg else {
        return Err(bad_request("a topic in a nodeList needs a msgformat other than odf"));
    };
    let mut outcome = Outcome::ok();
    match request.verb {
        Verb::Write => drop(topic.publish(&to_payload(content)).await?),
        Verb::Delete => topic.delete().await?,
        Verb::Read if request.interval.is_none() => {
            let content = topic.latest().await?.map(|value| to_content(&value.payload));
            outcome.msg = content.map(|content| Msg::Other {
                format: format.clone(),
                content,
            });
        }
        _ => {
            return Err(Error::new(
                ErrorKind::Unsupported,
                "other formats can only be written, read and deleted",
            ));
        }
    }
    Ok(vec![outcome])
}

/// Mixed content keeps its `msg` element, to be a document.
fn to_payload(msg: &Element) -> Payload {
    match msg.children().collect::<Vec<_>>()[..] {
        [] => Payload::text(msg.text()),
        [document] if msg.text().trim().is_empty() && document.name() != "msg" => {
            Payload::new(document.to_bytes(), Some(XML))
        }
        _ => Payload::new(msg.to_bytes(), Some(XML)),
    }
}

fn to_content(payload: &Payload) -> Element {
    let is_xml = payload.content_type.as_deref() == Some(XML);
    match is_xml.then(|| xml::parse_document(&payload.bytes)) {
        Some(Ok(msg)) if msg.name() == "msg" => msg,
        Some(Ok(document)) => Element::new("msg", "").with_child(document),
        _ => Element::new("msg", "").with_text(decode(payload, None).text),
    }
}
