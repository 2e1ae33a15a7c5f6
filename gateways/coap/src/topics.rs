//! Topics as resources, and their discovery (RFC 6690).

use coap_lite::{CoapOption, Packet, RequestType, ResponseType};
use heronry_gateway::{ErrorKind, Session, Topic};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::{
    blocks::entity_tag,
    formats,
    message::{Failure, PacketExt, response},
    observe::{Reply, Source},
    request::Request,
};

pub(crate) const DISCOVERY: &str = ".well-known/core";
/// Topics in one listing. A longer prefix in `href` finds the others.
const LISTED_MAX: usize = 1000;
/// Paths and resource types.
const ENTRY_POINTS: [(&str, &str); 4] = [
    ("/ps", "core.ps"),
    ("/msg", "heronry.msg"),
    ("/rd", "core.rd"),
    ("/things", "heronry.things"),
];
const TOPIC_TYPE: &str = "core.ps.data";
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

pub(crate) async fn serve(session: &Session, name: &str, request: &Request) -> Result<Reply, Failure> {
    let topic = session.topic(name)?;
    match request.method {
        RequestType::Get if request.observes() => observe(&topic).await,
        RequestType::Get => Ok(read(&topic, request).await?.into()),
        RequestType::Put | RequestType::Post => {
            topic
                .expiring(request.expiry()?)
                .publish(&request.packet.to_payload())
                .await?;
            Ok(response(ResponseType::Changed).into())
        }
        // RFC 7252 §5.8.4: deleting what does not exist succeeds.
        RequestType::Delete => match topic.delete().await {
            Err(error) if error.kind != ErrorKind::NotFound => Err(error.into()),
            _ => Ok(response(ResponseType::Deleted).into()),
        },
        _ => Err(Failure::method("GET, PUT, POST or DELETE")),
    }
}

async fn read(topic: &Topic, request: &Request) -> Result<Packet, Failure> {
    let value = topic
        .latest()
        .await?
        .ok_or_else(|| Failure::of(ErrorKind::NotFound, "the topic has no value"))?;
    let content = response(ResponseType::Content).with_payload(&value.payload);
    let tag = entity_tag(&content);
    let cached = request.block2.is_none_or(|block| block.number == 0)
        && request.packet.values(CoapOption::ETag).any(|known| known == tag);
    let response = if cached { response(ResponseType::Valid) } else { content };
    Ok(response
        .with_option(CoapOption::ETag, tag)
        .with_uint(CoapOption::MaxAge, 0))
}

/// Subscribes before it reads, so that no value falls in between.
async fn observe(topic: &Topic) -> Result<Reply, Failure> {
    topic.ensure().await?;
    let source = Some(Source::Topic(
        Box::new(topic.subscribe().await?),
        Box::new(topic.clone()),
    ));
    let mut response = response(ResponseType::Content);
    if let Some(value) = topic.latest().await? {
        response = response.with_payload(&value.payload);
    }
    Ok(Reply { response, source })
}

/// The entry points and, for a client with credentials, the topics; filtered by `href` and `rt` (§4.1).
pub(crate) async fn discover(session: Option<&Session>, request: &Request) -> Result<Packet, Failure> {
    if request.method != RequestType::Get {
        return Err(Failure::method("GET"));
    }
    let [href, rt] = ["href", "rt"].map(|name| request.parameter(name).unwrap_or("*"));
    let mut links: Vec<String> = ENTRY_POINTS
        .iter()
        .filter(|(path, kind)| request.path == DISCOVERY && matches(href, path) && matches(rt, kind))
        .map(|(path, kind)| format!("<{path}>;rt=\"{kind}\""))
        .collect();
    if let Some(session) = session.filter(|_| matches(rt, TOPIC_TYPE)) {
        let prefix = href.trim_end_matches('*').strip_prefix("/ps/").unwrap_or_default();
        let paths = session
            .topics(prefix, LISTED_MAX)
            .await?
            .into_iter()
            .map(|name| format!("/ps/{name}"));
        let paths = paths.filter(|path| matches(href, path));
        links.extend(paths.map(|path| format!("<{}>;rt=\"{TOPIC_TYPE}\";obs", utf8_percent_encode(&path, ESCAPED))));
    }
    Ok(response(ResponseType::Content)
        .with_uint(CoapOption::ContentFormat, formats::LINKS)
        .with_body(links.join(",")))
}

fn matches(pattern: &str, value: &str) -> bool {
    pattern
        .strip_suffix('*')
        .map_or(pattern == value, |prefix| value.starts_with(prefix))
}
