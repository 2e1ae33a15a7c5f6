//! O-MI envelopes with their requests and responses.

mod parse;
#[cfg(test)]
mod tests;
mod write;

use std::time::Duration;

use heronry_gateway::{Error, ErrorKind};
use heronry_xmpp::xml::Element;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};

use crate::{dialect::Dialect, odf::Tree, syntax::bad_request, time::Time};

/// One O-MI message. It is stored as its XML.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Envelope {
    pub(crate) dialect: Dialect,
    pub(crate) ttl: Ttl,
    pub(crate) parts: Vec<Part>,
}

/// Time to live, counted from reception.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Ttl {
    /// `0`: while the connection waits.
    Connection,
    For(Duration),
    /// `-1`.
    Forever,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Part {
    Request(Box<Request>),
    Response(Vec<Outcome>),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Request {
    pub(crate) verb: Verb,
    /// The `nodeList`: other nodes that the request is for.
    pub(crate) nodes: Vec<String>,
    /// What to poll or cancel.
    pub(crate) ids: Vec<String>,
    pub(crate) msg: Option<Msg>,
    pub(crate) callback: Option<String>,
    /// `targetType="device"`.
    pub(crate) to_device: bool,
    /// Makes a read a subscription.
    pub(crate) interval: Option<Interval>,
    pub(crate) query: Query,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Verb {
    #[default]
    Read,
    Write,
    Call,
    Delete,
    Cancel,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Interval {
    Every(Duration),
    /// `-1`: every new value. `0`, "as often as possible", is the same here.
    Event,
    /// `-2`: the first values of InfoItems that appear.
    NewItems,
}

/// Which values and levels a read wants.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Query {
    pub(crate) newest: Option<usize>,
    pub(crate) oldest: Option<usize>,
    pub(crate) begin: Option<Time>,
    pub(crate) end: Option<Time>,
    pub(crate) all: bool,
    pub(crate) max_levels: Option<usize>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Msg {
    Odf(Tree),
    /// Any other `msgformat`, with the `msg` element. Its content is passed on unread.
    Other {
        format: String,
        content: Element,
    },
}

/// A `result` element.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Outcome {
    pub(crate) code: u16,
    pub(crate) description: Option<String>,
    pub(crate) id: Option<String>,
    pub(crate) msg: Option<Msg>,
    /// The node that the result comes from, if it is another.
    pub(crate) node: Option<String>,
    pub(crate) from_device: bool,
    /// A piggy-backed request to the receiver of the response.
    pub(crate) piggyback: Option<Envelope>,
}

impl Envelope {
    pub(crate) fn request(dialect: Dialect, ttl: Ttl, request: Request) -> Self {
        Self {
            dialect,
            ttl,
            parts: vec![Part::Request(Box::new(request))],
        }
    }

    /// Without outcomes it reports success, because a response needs a result.
    pub(crate) fn response(dialect: Dialect, mut outcomes: Vec<Outcome>) -> Self {
        if outcomes.is_empty() {
            outcomes.push(Outcome::ok());
        }
        Self {
            dialect,
            ttl: Ttl::Connection,
            parts: vec![Part::Response(outcomes)],
        }
    }

    pub(crate) fn requests(&self) -> impl Iterator<Item = &Request> {
        self.parts.iter().filter_map(|part| match part {
            Part::Request(request) => Some(&**request),
            Part::Response(_) => None,
        })
    }

    pub(crate) fn into_outcomes(self) -> Vec<Outcome> {
        let outcomes = self.parts.into_iter().flat_map(|part| match part {
            Part::Response(outcomes) => outcomes,
            Part::Request(_) => Vec::new(),
        });
        outcomes.collect()
    }
}

impl Ttl {
    /// What is left until `deadline`.
    pub(crate) fn until(deadline: Time) -> Self {
        match deadline {
            Time::NEVER => Self::Forever,
            _ => Self::For(deadline.remaining()),
        }
    }

    /// When it ends if it starts now and a connection waits for `patience`.
    pub(crate) fn deadline(self, patience: Duration) -> Time {
        match self {
            Self::Connection => Time::now().plus(patience),
            Self::For(duration) => Time::now().plus(duration),
            Self::Forever => Time::NEVER,
        }
    }
}

impl Request {
    pub(crate) fn new(verb: Verb, tree: Tree) -> Self {
        Self {
            verb,
            msg: Some(Msg::Odf(tree)),
            ..Self::default()
        }
    }

    /// A poll or a cancel.
    pub(crate) fn about(verb: Verb, id: &str) -> Self {
        Self {
            verb,
            ids: vec![id.to_owned()],
            ..Self::default()
        }
    }

    pub(crate) fn tree(&self) -> Result<&Tree, Error> {
        match &self.msg {
            Some(Msg::Odf(tree)) => Ok(tree),
            _ => Err(bad_request("this request needs O-DF in its <msg>")),
        }
    }
}

impl Verb {
    const ALL: [Self; 5] = [Self::Read, Self::Write, Self::Call, Self::Delete, Self::Cancel];

    const fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Call => "call",
            Self::Delete => "delete",
            Self::Cancel => "cancel",
        }
    }
}

impl Outcome {
    pub(crate) fn ok() -> Self {
        Self {
            code: 200,
            ..Self::default()
        }
    }

    pub(crate) fn new(code: u16, description: impl Into<String>) -> Self {
        Self {
            code,
            description: Some(description.into()),
            ..Self::default()
        }
    }

    pub(crate) fn expired() -> Self {
        Self::new(503, "the ttl has ended")
    }

    pub(crate) fn queued() -> Self {
        Self::new(202, "the request waits for the device: poll its requestID")
    }

    /// Marks it as the answer of the device with this bare JID.
    pub(crate) fn of_device(self, device: &str) -> Self {
        const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'@').remove(b'.').remove(b'-').remove(b'_');
        let node = Some(format!("xmpp:{}", utf8_percent_encode(device, RESERVED)));
        Self {
            node,
            from_device: true,
            id: None,
            piggyback: None,
            ..self
        }
    }

    pub(crate) fn with_id(self, id: &str) -> Self {
        Self {
            id: Some(id.to_owned()),
            ..self
        }
    }

    pub(crate) fn with_tree(self, tree: Tree) -> Self {
        Self {
            msg: Some(Msg::Odf(tree)),
            ..self
        }
    }

    pub(crate) fn is_success(&self) -> bool {
        self.code < 300
    }

    /// The error that the return code stands for.
    pub(crate) fn check(&self) -> Result<(), Error> {
        let kind = match self.code {
            ..300 => return Ok(()),
            401 => ErrorKind::Unauthorized,
            403 => ErrorKind::Forbidden,
            404 => ErrorKind::NotFound,
            413 => ErrorKind::TooLarge,
            429 => ErrorKind::Busy,
            501 => ErrorKind::Unsupported,
            500.. => ErrorKind::Unavailable,
            _ => ErrorKind::BadRequest,
        };
        let description = self.description.clone();
        Err(Error::new(
            kind,
            description.unwrap_or_else(|| format!("return code {}", self.code)),
        ))
    }
}

impl From<Error> for Outcome {
    fn from(error: Error) -> Self {
        Self::new(error.status().as_u16(), error.text.replace(char::is_control, " "))
    }
}

/// The outcomes of a request; a failure is one outcome.
pub(crate) fn outcomes_of(result: Result<Vec<Outcome>, Error>) -> Vec<Outcome> {
    result.unwrap_or_else(|error| vec![error.into()])
}

pub(crate) fn with_id(outcomes: Vec<Outcome>, id: &str) -> Vec<Outcome> {
    outcomes.into_iter().map(|outcome| outcome.with_id(id)).collect()
}
