//! ETSI M2M's reference points mIa and dIa over HTTP (TS 102 921), as its schemas and Eclipse OM2M define them.

mod address;
mod attributes;
mod elements;
mod render;

use std::sync::Arc;

use axum::{
    http::{Method, StatusCode},
    response::{IntoResponse, Response},
};
use heronry_gateway::{ErrorKind, Payload, random_id};
use heronry_xmpp::xml::Element;

pub(crate) use self::render::{creation, notification};
use self::{
    address::{Part, singular},
    attributes::mandatory,
    elements::{NS, child, decode, document, element, encode, local, references, text},
};
use crate::{
    Result, Service, Standard,
    fan_out::FanOut,
    http::{Failure, Request, set_header},
    invalid, parse_xml,
    tree::{Attributes, Event, Filter, Kind, Resource, Right, Tree},
};

/// The first segments of URLs. The second is the one that clients of OM2M have built in.
pub(crate) const ROOTS: [&str; 2] = ["m2m", "om2m"];

pub(crate) struct Answer {
    status: StatusCode,
    word: &'static str,
    body: Payload,
    location: Option<String>,
}

pub(crate) async fn serve(service: &Arc<Service>, request: &Request) -> Result<Answer, Failure> {
    let tree = request.login(service).await?;
    match address::resolve(&tree, &request.segments[1..]).await? {
        (group, Part::Members(rest)) => fan_out(&tree, request, group, rest).await,
        target => operate(&tree, request, target).await,
    }
}

async fn fan_out(tree: &Tree, request: &Request, group: Resource, rest: &[String]) -> Result<Answer, Failure> {
    let mut fan_out = FanOut::new(tree, request, group).await?;
    let mut responses = element("membersContentResponses");
    while let Some(member) = fan_out.next()? {
        let result = async { operate(tree, request, address::descend(tree, &member, rest).await?).await };
        let answer = result.await.unwrap_or_else(Answer::from);
        fan_out.collected(answer.body.bytes.len());
        let status = local("status").with_attr("id", address::uri_at(tree, &member).await?);
        responses.push_child(status.with_children([
            local("statusCode").with_text(answer.word),
            encode(local("resultBody"), &answer.body),
        ]));
    }
    Ok(Answer::ok(document(&responses)))
}

async fn operate(tree: &Tree, request: &Request, (resource, part): (Resource, Part<'_>)) -> Result<Answer, Failure> {
    let root = match (&request.method, part) {
        (&Method::GET, Part::Itself) => {
            tree.authorize(&resource, Right::Retrieve).await?;
            render::resource(tree, &resource).await?
        }
        (&Method::GET, Part::Collection { kind, of }) => render::collection(tree, &resource, kind, of).await?,
        (&Method::GET, Part::Discovery) => discover(tree, request, resource).await?,
        (&Method::GET, Part::Content) => return Ok(Answer::ok(resource.payload().cloned().unwrap_or_default())),
        (&Method::POST, Part::Collection { kind, of }) => {
            let created = create(tree, request, &resource, kind, of).await?;
            let (body, uri) = (
                document(&render::resource(tree, &created).await?),
                address::uri(tree, &created).await?,
            );
            let location = Some(format!("/{}/{uri}", request.segments[0]));
            return Ok(Answer {
                status: StatusCode::CREATED,
                word: "STATUS_CREATED",
                body,
                location,
            });
        }
        (&Method::PUT, Part::Itself) if !matches!(resource.kind, Kind::Base | Kind::Instance) => {
            let given = given(request, singular(resource.kind))?;
            let attributes = attributes::apply(tree, resource.kind, &given, resource.attributes.clone()).await?;
            render::resource(tree, &tree.update(resource, attributes).await?).await?
        }
        (&Method::DELETE, Part::Itself) if resource.kind != Kind::Base => {
            tree.delete(&resource).await?;
            return Ok(Answer {
                status: StatusCode::NO_CONTENT,
                ..Answer::ok(Payload::default())
            });
        }
        _ => return Err(Failure::MethodNotAllowed),
    };
    Ok(Answer::ok(document(&root)))
}

async fn create(
    tree: &Tree,
    request: &Request,
    parent: &Resource,
    kind: Kind,
    of: Option<Kind>,
) -> Result<Resource, Failure> {
    if kind == Kind::Instance {
        let (id, content) = attributes::instance(Payload::new(request.body.clone(), request.header("content-type")))?;
        return tree.publish(parent, id.as_deref(), content, None).await;
    }
    let given = given(request, singular(kind))?;
    let mut initial = Attributes {
        standard: Standard::Etsi,
        only: of,
        ..Attributes::default()
    };
    match kind {
        Kind::Application => initial.originator = Some(format!("C{}", random_id())),
        Kind::Subscription if of.is_some() => initial.events = vec![Event::ChildCreated, Event::ChildDeleted],
        Kind::Subscription => initial.events = vec![Event::Updated, Event::Deleted],
        Kind::Group => _ = mandatory(&given, "memberType")?,
        Kind::Policy => _ = mandatory(&given, "selfPermissions")?,
        _ => {}
    }
    tree.create(
        parent,
        kind,
        elements::id(&given),
        attributes::apply(tree, kind, &given, initial).await?,
    )
    .await
}

async fn discover(tree: &Tree, request: &Request, base: Resource) -> Result<Element> {
    let prefix = request.parameters("searchPrefix").next();
    let root = match prefix {
        Some(uri) => address::reference(tree, uri).await?,
        None => base,
    };
    let filter = Filter {
        kinds: vec![Kind::Application, Kind::Container, Kind::Group, Kind::Policy],
        all_labels: request.parameters("searchString").map(str::to_owned).collect(),
        ..Filter::default()
    };
    let found = tree.discover(&root, &filter, Right::Discover).await?;
    let mut uris = Vec::new();
    for resource in &found.resources {
        uris.push(address::uri(tree, resource).await?);
    }
    uris.retain(|uri| uri.starts_with(prefix.unwrap_or_default().trim_matches('/')));
    let matches = uris.len();
    uris.truncate(request.number("maxSize")?.unwrap_or(matches));
    let truncated = text("truncated", found.truncated || uris.len() < matches);
    Ok(element("discovery").with_children([text("matchSize", matches), truncated, references("discoveryURI", uris)]))
}

/// The content of the new instance that a notification reports.
pub(crate) fn notified(request: &Request) -> Result<Option<Payload>> {
    let notify = given(request, "notify")?;
    let is_new = matches!(
        mandatory(&notify, "statusCode")?.text().trim(),
        "STATUS_OK" | "STATUS_CREATED"
    );
    let representation = child(&notify, "representation").filter(|_| is_new);
    representation
        .map(|representation| Ok(attributes::instance(decode(representation)?)?.1))
        .transpose()
}

fn given(request: &Request, name: &str) -> Result<Element> {
    let root = Some(parse_xml(&request.body)?).filter(|root| root.is(name, NS));
    root.ok_or_else(|| invalid(format!("the body must be `{name}` in the namespace {NS}")))
}

impl Answer {
    fn ok(body: Payload) -> Self {
        Self {
            status: StatusCode::OK,
            word: "STATUS_OK",
            body,
            location: None,
        }
    }

    pub(crate) fn into_http(self) -> Response {
        let mut response = (self.status, self.body.bytes.clone()).into_response();
        set_header(&mut response, "content-type", Some(self.body.content_type_or_default()));
        set_header(&mut response, "location", self.location.as_deref());
        response
    }
}

impl From<Failure> for Answer {
    fn from(failure: Failure) -> Self {
        let error = failure.to_error();
        let (word, status) = match error.kind {
            _ if matches!(failure, Failure::MethodNotAllowed) => {
                ("STATUS_METHOD_NOT_ALLOWED", StatusCode::METHOD_NOT_ALLOWED)
            }
            ErrorKind::Unauthorized | ErrorKind::Forbidden => ("STATUS_PERMISSION_DENIED", StatusCode::UNAUTHORIZED),
            ErrorKind::BadRequest | ErrorKind::TooLarge => ("STATUS_BAD_REQUEST", error.status()),
            ErrorKind::NotFound => ("STATUS_NOT_FOUND", error.status()),
            ErrorKind::Conflict => ("STATUS_CONFLICT", error.status()),
            ErrorKind::Unsupported => ("STATUS_NOT_IMPLEMENTED", error.status()),
            ErrorKind::Busy | ErrorKind::Unavailable => ("STATUS_SERVICE_UNAVAILABLE", error.status()),
            ErrorKind::Timeout => ("STATUS_GATEWAY_TIMEOUT", error.status()),
        };
        let info = element("errorInfo").with_children([text("statusCode", word), text("additionalInfo", error.text)]);
        Self {
            status,
            word,
            body: document(&info),
            location: None,
        }
    }
}
