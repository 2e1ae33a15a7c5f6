//! Parsing of envelopes in any dialect.

use std::time::Duration;

use heronry_gateway::{Error, xml};
use heronry_xmpp::xml::Element;
use url::{Position, Url};

use super::{Envelope, Interval, Msg, Outcome, Part, Query, Request, Ttl, Verb};
use crate::{
    dialect::{Dialect, is_odf},
    odf::Tree,
    syntax::{attribute, bad_request, malformed, named, only},
    time::Time,
};

/// Requests in an envelope, results in a response, ids or nodes in a request.
const LIST_MAX: usize = 64;

const REQUEST_ID: &[&str] = &["requestID", "requestId"];
const ENVELOPE: &[&str] = &["omiEnvelope", "qlmEnvelope"];

impl Envelope {
    pub(crate) fn parse_document(bytes: &[u8]) -> Result<Self, Error> {
        Self::parse(&xml::parse_document(bytes).map_err(malformed)?)
    }

    pub(crate) fn parse(root: &Element) -> Result<Self, Error> {
        let dialect = Dialect::of(root).ok_or_else(|| bad_request("the root element must be <omiEnvelope>"))?;
        let missing = |name| bad_request(format!("<{}> needs the attribute {name}", root.name()));
        let ttl = attribute(root, "ttl", "-1, 0 or a number of seconds", ttl)?.ok_or_else(|| missing("ttl"))?;
        root.attr("version").ok_or_else(|| missing("version"))?;
        let parts = list(root.children(), part)?;
        match parts.len() {
            0 => Err(bad_request("the envelope is empty")),
            2.. if !dialect.is_v2() => Err(bad_request("several requests in one envelope need O-MI 2.0")),
            _ => Ok(Self { dialect, ttl, parts }),
        }
    }
}

impl TryFrom<String> for Envelope {
    type Error = Error;

    fn try_from(text: String) -> Result<Self, Error> {
        Self::parse(&xml::parse_text(&text).map_err(malformed)?)
    }
}

fn part(element: &Element) -> Result<Part, Error> {
    if let Some(verb) = Verb::ALL.into_iter().find(|verb| verb.name() == element.name()) {
        return Ok(Part::Request(Box::new(request(verb, element)?)));
    }
    if element.name() != "response" {
        return Err(bad_request(format!("<{}> is not an O-MI request", element.name())));
    }
    only(element, &["result"])?;
    element
        .children()
        .next()
        .ok_or_else(|| bad_request("<response> needs a <result>"))?;
    list(element.children(), outcome).map(Part::Response)
}

fn request(verb: Verb, element: &Element) -> Result<Request, Error> {
    only(element, &["nodeList", "requestID", "requestId", "msg"])?;
    let mut request = Request {
        verb,
        nodes: list(named(element, &["nodeList"]).flat_map(Element::children), node)?,
        ids: list(named(element, REQUEST_ID), |id| Ok(trimmed(id)))?,
        ..Request::default()
    };
    if verb != Verb::Cancel {
        request.msg = msg(element)?;
        request.callback = element
            .attr("callback")
            .map(|uri| uri.trim().to_owned())
            .filter(|uri| !uri.is_empty());
        request.to_device = is_device(element)?;
    }
    if verb == Verb::Read {
        request.interval = attribute(element, "interval", "-2, -1, 0 or at least 1 second", interval)?;
        request.query = query(element)?;
    }
    match (verb, &request.msg) {
        (_, Some(_)) => Ok(Request {
            ids: Vec::new(),
            ..request
        }),
        (Verb::Read | Verb::Cancel, _) if !request.ids.is_empty() => Ok(request),
        (Verb::Cancel, _) => Err(bad_request("<cancel> needs a <requestID>")),
        _ => Err(bad_request(format!("<{}> needs a <msg>", verb.name()))),
    }
}

fn query(read: &Element) -> Result<Query, Error> {
    let count = |name| {
        attribute(read, name, "a positive integer", |text| {
            text.parse().ok().filter(|n| *n > 0)
        })
    };
    let time = |name| attribute(read, name, "an xs:dateTime", Time::parse);
    let boolean = |text: &str| matches!(text, "true" | "1" | "false" | "0").then_some(matches!(text, "true" | "1"));
    let query = Query {
        all: attribute(read, "all", "true or false", boolean)?.unwrap_or(false),
        max_levels: count("maxlevels")?,
        ..Query::default()
    };
    match (count("newest")?, count("oldest")?, time("begin")?, time("end")?) {
        _ if query.all => Ok(query),
        (Some(_), Some(_), ..) => Err(bad_request("newest and oldest exclude each other")),
        (.., Some(begin), Some(end)) if begin > end => Err(bad_request("begin is after end")),
        (newest, oldest, begin, end) => Ok(Query {
            newest,
            oldest,
            begin,
            end,
            ..query
        }),
    }
}

fn outcome(result: &Element) -> Result<Outcome, Error> {
    let missing = || bad_request("<result> needs a <return> with a returnCode");
    let status = named(result, &["return"]).next().ok_or_else(missing)?;
    let code = attribute(status, "returnCode", "2xx, 4xx or 5xx", |text| {
        match text.parse().ok()? {
            code @ (200..300 | 400..600) => Some(code),
            // Some 1.0 nodes have errors of their own, which the 2.0 schema lacks.
            600..700 => Some(500),
            _ => None,
        }
    })?;
    Ok(Outcome {
        code: code.ok_or_else(missing)?,
        description: status.attr("description").map(str::to_owned),
        id: named(result, REQUEST_ID).next().map(trimmed),
        msg: msg(result)?,
        node: named(result, &["nodeList"])
            .flat_map(Element::children)
            .next()
            .map(node)
            .transpose()?,
        from_device: is_device(result)?,
        piggyback: named(result, ENVELOPE).next().map(piggyback).transpose()?,
    })
}

/// The schemas allow any depth. Only a response can hold a further envelope.
fn piggyback(envelope: &Element) -> Result<Envelope, Error> {
    match named(envelope, &["response"]).next() {
        Some(_) => Err(bad_request("a piggy-backed envelope can hold only requests")),
        None => Envelope::parse(envelope),
    }
}

fn msg(parent: &Element) -> Result<Option<Msg>, Error> {
    let Some(msg) = named(parent, &["msg"]).next() else {
        return Ok(None);
    };
    if let Some(format) = parent.attr("msgformat").filter(|format| !is_odf(format)) {
        return Ok(Some(Msg::Other {
            format: format.to_owned(),
            content: msg.clone(),
        }));
    }
    match msg.children().collect::<Vec<_>>()[..] {
        [objects] if objects.name() == "Objects" => Ok(Some(Msg::Odf(Tree::parse(objects)?))),
        [] if trimmed(msg).is_empty() => Ok(None),
        _ => Err(bad_request("<msg> needs one <Objects>, or a msgformat other than odf")),
    }
}

fn node(node: &Element) -> Result<String, Error> {
    let uri = Url::parse(&trimmed(node)).ok().filter(is_strict);
    uri.map(String::from).ok_or_else(|| bad_request("<node> must be a URI"))
}

/// The URL parser tolerates what an `xs:anyURI` may not have, and a result repeats its node.
fn is_strict(uri: &Url) -> bool {
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    uri.as_str().split('%').skip(1).all(is_escape) && !uri[Position::BeforePath..].contains(['[', ']', '#'])
}

fn is_device(element: &Element) -> Result<bool, Error> {
    let parse = |text: &str| matches!(text, "node" | "device").then_some(text == "device");
    Ok(attribute(element, "targetType", "node or device", parse)?.unwrap_or(false))
}

fn ttl(text: &str) -> Option<Ttl> {
    match text.parse().ok()? {
        -1.0 => Some(Ttl::Forever),
        0.0 => Some(Ttl::Connection),
        seconds @ 0.0.. => Some(Duration::try_from_secs_f64(seconds).map_or(Ttl::Forever, Ttl::For)),
        _ => None,
    }
}

fn interval(text: &str) -> Option<Interval> {
    match text.parse().ok()? {
        -2.0 => Some(Interval::NewItems),
        -1.0 | 0.0 => Some(Interval::Event),
        seconds @ 1.0..1e9 => Some(Interval::Every(Duration::from_secs_f64(seconds))),
        _ => None,
    }
}

fn list<'a, T>(
    elements: impl Iterator<Item = &'a Element>,
    parse: impl Fn(&Element) -> Result<T, Error>,
) -> Result<Vec<T>, Error> {
    let parsed = elements.enumerate().map(|(index, element)| match index {
        ..LIST_MAX => parse(element),
        _ => Err(bad_request(format!(
            "more than {LIST_MAX} <{}> elements",
            element.name()
        ))),
    });
    parsed.collect()
}

fn trimmed(element: &Element) -> String {
    element.text().trim().to_owned()
}
