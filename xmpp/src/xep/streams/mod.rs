//! Streams of records, Heronry's own requests to `streams.DOMAIN`: batches for gateways and back ends, beside the
//! single items of [XEP-0254](super::queueing). Each is the payload of an iq, and a queue is the node `STREAM/CONSUMER`.
//!
//! ```xml
//! <fetch xmlns='urn:heronry:streams:0' node='readings/db' member='a' max='100' wait='20000'/>
//! <settle xmlns='urn:heronry:streams:0' node='readings/db' outcome='acknowledge'><record id='17-0003'/></settle>
//! <leave xmlns='urn:heronry:streams:0' node='readings/db' member='a'/>
//! <read xmlns='urn:heronry:streams:0' stream='readings' from='end' max='100' wait='0'><filter>a/#</filter></read>
//! ```
//!
//! `<fetch/>` and `<read/>` are answered with a [`Page`], the others with an empty result.

mod record;

use std::time::Duration;

use super::date_time::{date_time_micros, parse_date_time};
use super::payload::printable;
use crate::stanza::StanzaError;
use crate::xml::Element;

pub use self::record::{Page, Record};

/// The namespace.
pub const NS: &str = "urn:heronry:streams:0";

/// The prefix that makes the service's address of a domain.
pub const PREFIX: &str = "streams.";

/// Records of one answer, and ids of one request. A greater `max` counts as this.
pub const RECORDS_MAX: usize = 1000;

/// How long a request waits for a record at most. A longer `wait` counts as this.
pub const WAIT_MAX: Duration = Duration::from_secs(60);

/// Characters of the reason for a rejection; the rest is cut off.
pub const REASON_CHARS_MAX: usize = 256;

/// Filters of one [`Read`].
pub const FILTERS_MAX: usize = 32;

/// Bytes of the name of a member.
const MEMBER_BYTES_MAX: usize = 64;

/// The end of the year 9999, in microseconds: the last time that XEP-0082 can write.
const TIME_MAX: u64 = 253_402_300_799_999_999;

/// A request of a session to the service of its domain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Takes records of a queue.
    Fetch(Fetch),
    /// Says what has become of records that any session of the account has taken.
    Settle(Settle),
    /// Ends a member: its fetch is answered, and its records go to other members. The session's end does the same.
    Leave {
        /// `STREAM/CONSUMER`.
        node: String,
        /// [`Fetch::member`].
        member: String,
    },
    /// Reads a stream without a consumer.
    Read(Read),
}

/// A request for records of a queue. It is answered as soon as there is one, or when the member's next fetch comes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fetch {
    /// `STREAM/CONSUMER`.
    pub node: String,
    /// The name that tells a session's members of one queue apart; it may be empty.
    pub member: String,
    /// Records at most; 0 only asks whether the account may use the queue.
    pub max: usize,
    /// How long the service waits if it has none.
    pub wait: Duration,
}

/// The outcome of some records. Those that the account does not hold any more are ignored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settle {
    /// `STREAM/CONSUMER`.
    pub node: String,
    /// Up to [`RECORDS_MAX`] ids.
    pub ids: Vec<String>,
    /// What has become of them.
    pub outcome: Outcome,
}

/// What has become of a record of a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It is done, and does not come again.
    Acknowledge,
    /// It goes to the next member.
    Release,
    /// It becomes a dead letter, with this reason.
    Reject(String),
}

/// A request for the records that follow a place in a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Read {
    /// The stream's name.
    pub stream: String,
    /// Where it begins.
    pub from: Start,
    /// Only records whose topic matches one of these MQTT filters; none: all.
    pub filters: Vec<String>,
    /// Records at most; 0 only asks for the position.
    pub max: usize,
    /// How long the service waits if it has none.
    pub wait: Duration,
    /// Each record gets its [position](Record::position).
    pub has_positions: bool,
}

/// A place in a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Start {
    /// Before the oldest record.
    #[default]
    Beginning,
    /// After the newest record.
    End,
    /// Before the first record of this time or a later one, in microseconds since the Unix epoch.
    Time(u64),
    /// A position that the service has given out.
    Position(String),
}

impl Start {
    /// Reads `beginning`, `end` or a time of XEP-0082. Any other text is taken for a position.
    pub fn parse(text: &str) -> Self {
        match text {
            "beginning" => Self::Beginning,
            "end" => Self::End,
            _ => parse_date_time(text).map_or_else(|| Self::Position(text.to_owned()), Self::Time),
        }
    }

    fn to_text(&self) -> String {
        match self {
            Self::Beginning => "beginning".to_owned(),
            Self::End => "end".to_owned(),
            Self::Time(at) => date_time_micros((*at).min(TIME_MAX)),
            Self::Position(position) => printable(position),
        }
    }
}

impl Request {
    /// Reads the payload of an iq.
    ///
    /// # Errors
    /// `bad-request` with a sentence, or `feature-not-implemented` for an unknown element.
    pub fn parse(element: &Element) -> Result<Self, StanzaError> {
        let children = |name: &'static str| element.children().filter(move |child| child.is(name, NS));
        Ok(match element.name() {
            "fetch" => Self::Fetch(Fetch {
                node: required(element, "node")?,
                member: member(element)?,
                max: max(element)?,
                wait: wait(element)?,
            }),
            "settle" => Self::Settle(Settle {
                node: required(element, "node")?,
                ids: at_most(RECORDS_MAX, "ids", children("record").map(|id| required(id, "id")))?,
                outcome: match element.attr("outcome") {
                    Some("acknowledge") => Outcome::Acknowledge,
                    Some("release") => Outcome::Release,
                    Some("reject") => Outcome::Reject(shortened(element.attr("reason").unwrap_or_default())),
                    _ => return Err(bad("`outcome` is acknowledge, release or reject".to_owned())),
                },
            }),
            "leave" => Self::Leave {
                node: required(element, "node")?,
                member: member(element)?,
            },
            "read" => Self::Read(Read {
                stream: required(element, "stream")?,
                from: element.attr("from").map(Start::parse).unwrap_or_default(),
                filters: at_most(FILTERS_MAX, "filters", children("filter").map(|text| Ok(text.text())))?,
                max: max(element)?,
                wait: wait(element)?,
                has_positions: matches!(element.attr("positions"), Some("true" | "1")),
            }),
            _ => return Err(StanzaError::feature_not_implemented()),
        })
    }

    /// The payload of an iq. U+FFFD replaces the characters that XML does not have.
    pub fn to_element(&self) -> Element {
        let of_queue = |name: &'static str, node: &str| Element::new(name, NS).with_attr("node", printable(node));
        let bounded = |element: Element, max: usize, wait: Duration| {
            element
                .with_attr("max", max.min(RECORDS_MAX).to_string())
                .with_attr("wait", wait.min(WAIT_MAX).as_millis().to_string())
        };
        match self {
            Self::Fetch(fetch) => {
                let element = of_queue("fetch", &fetch.node).with_attr("member", printable(&fetch.member));
                bounded(element, fetch.max, fetch.wait)
            }
            Self::Settle(Settle { node, ids, outcome }) => {
                let record = |id: &String| Element::new("record", NS).with_attr("id", printable(id));
                let element = of_queue("settle", node).with_children(ids.iter().map(record));
                match outcome {
                    Outcome::Acknowledge => element.with_attr("outcome", "acknowledge"),
                    Outcome::Release => element.with_attr("outcome", "release"),
                    Outcome::Reject(reason) => element
                        .with_attr("outcome", "reject")
                        .with_attr("reason", printable(&shortened(reason))),
                }
            }
            Self::Leave { node, member } => of_queue("leave", node).with_attr("member", printable(member)),
            Self::Read(read) => {
                let filter = |filter: &String| Element::new("filter", NS).with_text(printable(filter));
                let element = Element::new("read", NS)
                    .with_attr("stream", printable(&read.stream))
                    .with_attr("from", read.from.to_text())
                    .with_attr("positions", read.has_positions.to_string())
                    .with_children(read.filters.iter().map(filter));
                bounded(element, read.max, read.wait)
            }
        }
    }
}

fn bad(sentence: String) -> StanzaError {
    StanzaError::bad_request().with_text(sentence)
}

fn required(element: &Element, name: &str) -> Result<String, StanzaError> {
    let value = element.attr(name).map(str::to_owned);
    value.ok_or_else(|| bad(format!("<{}/> needs the attribute `{name}`", element.name())))
}

fn number(element: &Element, name: &str, default: u64) -> Result<u64, StanzaError> {
    let number = element.attr(name).map_or(Ok(default), str::parse);
    number.map_err(|_| bad(format!("`{name}` is a whole number")))
}

fn max(element: &Element) -> Result<usize, StanzaError> {
    Ok(usize::try_from(number(element, "max", 1)?).map_or(RECORDS_MAX, |max| max.min(RECORDS_MAX)))
}

fn wait(element: &Element) -> Result<Duration, StanzaError> {
    Ok(Duration::from_millis(number(element, "wait", 0)?).min(WAIT_MAX))
}

fn member(element: &Element) -> Result<String, StanzaError> {
    let member = element.attr("member").unwrap_or_default();
    if member.len() > MEMBER_BYTES_MAX {
        return Err(bad(format!("`member` has at most {MEMBER_BYTES_MAX} bytes")));
    }
    Ok(member.to_owned())
}

fn shortened(reason: &str) -> String {
    reason.chars().take(REASON_CHARS_MAX).collect()
}

pub(super) fn at_most(
    max: usize,
    what: &str,
    texts: impl Iterator<Item = Result<String, StanzaError>>,
) -> Result<Vec<String>, StanzaError> {
    let texts = texts.take(max + 1).collect::<Result<Vec<_>, _>>()?;
    if texts.len() > max {
        return Err(bad(format!("a request has at most {max} {what}")));
    }
    Ok(texts)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::xml::Limits;

    fn parsed(xml: &str) -> Result<Request, StanzaError> {
        let xml = xml.replacen(' ', &format!(" xmlns='{NS}' "), 1);
        Request::parse(&Element::parse(xml, &Limits::after_auth()).unwrap())
    }

    #[test]
    fn every_request_is_read_back() {
        let (node, member, wait) = ("s/c".to_owned(), "a".to_owned(), Duration::from_millis(1500));
        let settle = |outcome| {
            let (node, ids) = (node.clone(), vec!["1-2".to_owned(), "<'".to_owned()]);
            Request::Settle(Settle { node, ids, outcome })
        };
        let read = |from| {
            Request::Read(Read {
                stream: "s".to_owned(),
                from,
                filters: vec!["a/+".to_owned(), "#".to_owned()],
                max: 7,
                wait,
                has_positions: true,
            })
        };
        let fetch = Request::Fetch(Fetch {
            node: node.clone(),
            member: member.clone(),
            max: 0,
            wait,
        });
        let outcomes = [Outcome::Acknowledge, Outcome::Release, Outcome::Reject("a\nb".into())].map(settle);
        let starts = [
            Start::Beginning,
            Start::End,
            Start::Time(17),
            Start::Position("p1".into()),
        ]
        .map(read);
        let others = [fetch, Request::Leave { node, member }];
        for request in outcomes.into_iter().chain(starts).chain(others) {
            let element = Element::parse(request.to_element().to_bytes(), &Limits::after_auth()).unwrap();
            assert_eq!(Request::parse(&element), Ok(request));
        }
    }

    #[test]
    fn large_numbers_count_as_the_bounds() {
        let Ok(Request::Fetch(fetch)) = parsed("<fetch node='s/c' max='99999999999' wait='99999999999'/>") else {
            panic!("no fetch");
        };
        assert_eq!((fetch.max, fetch.wait), (RECORDS_MAX, WAIT_MAX));
    }

    #[test]
    fn a_malformed_request_is_refused_in_a_sentence() {
        let ids = "<record id='1'/>".repeat(RECORDS_MAX + 1);
        let many = format!("<settle node='s/c' outcome='release'>{ids}</settle>");
        for (xml, sentence) in [
            ("<fetch max='1'/>", "<fetch/> needs the attribute `node`"),
            ("<read stream='s' wait='-1'/>", "`wait` is a whole number"),
            ("<settle node='s/c'/>", "`outcome` is acknowledge, release or reject"),
            (many.as_str(), "a request has at most 1000 ids"),
        ] {
            assert_eq!(parsed(xml), Err(bad(sentence.to_owned())));
        }
    }
}
