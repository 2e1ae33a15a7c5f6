//! oneM2M's reference point Mca in its HTTP binding (TS-0009).

mod address;
mod answer;
mod attributes;
mod render;
mod retrieve;
mod values;
mod xml;

use std::sync::Arc;

use axum::http::Method;
use heronry_gateway::{Error, Payload, random_id};
use heronry_xmpp::xep::iot::json::trimmed;
use serde_json::{Map, Value, json};

use self::answer::{CREATED, DELETED, OK, UPDATED};
pub(crate) use self::{
    answer::Answer,
    render::{creation, notification, verification},
    values::content,
};
use crate::{
    Result, Service,
    fan_out::FanOut,
    http::{Failure, Request, number},
    invalid, parse_xml,
    tree::{Attributes, Event, Kind, Resource, Tree, is_name, join},
};

/// The release that the gateway's own requests name.
pub(crate) const RELEASE: &str = "3";

pub(crate) async fn serve(service: &Arc<Service>, request: &Request) -> Result<Answer, Failure> {
    let tree = request.login(service).await?;
    let mut parts = request.segments.splitn(2, |segment| segment == "fopt");
    let (target, below_members) = (parts.next().unwrap_or_default(), parts.next());
    let path = address::resolve(&tree, target).await?;
    match below_members {
        Some(rest) => fan_out(&tree, request, &path, &rest.join("/")).await,
        None => operate(&tree, request, &path).await,
    }
}

/// Repeats the request for each member of a group, with the requester's rights.
async fn fan_out(tree: &Tree, request: &Request, group: &str, rest: &str) -> Result<Answer, Failure> {
    let mut fan_out = FanOut::new(tree, request, tree.locate(group).await?).await?;
    let mut responses = Vec::new();
    while let Some(member) = fan_out.next()? {
        let path = join(&member, rest);
        let answer = operate(tree, request, &path).await.unwrap_or_else(Answer::from);
        let mut response = json!({
            "rsc": answer.code,
            "rqi": request.header("x-m2m-ri").unwrap_or_default(),
            "fr": address::structured(tree.config(), &path),
            "rvi": RELEASE,
        });
        if let Some(content) = answer.content {
            fan_out.collected(content.to_string().len());
            response["pc"] = content;
        }
        responses.push(response);
    }
    Ok(Answer::new(OK, Some(json!({ "m2m:agr": { "m2m:rsp": responses } }))))
}

async fn operate(tree: &Tree, request: &Request, path: &str) -> Result<Answer, Failure> {
    let (config, result_content) = (tree.config(), request.number::<u8>("rcn")?);
    let target = tree.locate(path).await?;
    let (code, resource) = match (&request.method, created_type(request)?) {
        (&Method::GET, _) => return Ok(retrieve::retrieve(tree, request, &target).await?),
        (&Method::POST, Some(kind)) => (CREATED, create(tree, request, &target, kind).await?),
        (&Method::POST, None) if target.kind == Kind::Container => {
            for payload in notified(request)? {
                tree.publish(&target, None, payload, None).await?;
            }
            return Ok(Answer::ok());
        }
        (&Method::POST, None) => return Err(missing_type().into()),
        (&Method::PUT, _) if !matches!(target.kind, Kind::Base | Kind::Instance) => {
            let given = given(request, target.kind)?;
            let attributes = attributes::apply(tree, target.kind, &given, target.attributes.clone()).await?;
            (UPDATED, tree.update(target, attributes).await?)
        }
        (&Method::DELETE, _) if target.kind != Kind::Base => {
            return tree.delete(&target).await.map(|()| Answer::new(DELETED, None));
        }
        _ => return Err(Failure::MethodNotAllowed),
    };
    let address = address::structured(config, &resource.path);
    let content = match result_content {
        Some(0) => None,
        Some(2) => Some(json!({ "m2m:uri": address })),
        _ => Some(render::representation(config, &resource)),
    };
    let mut answer = Answer::new(code, content);
    answer.location = Some(format!("/{address}"));
    Ok(answer)
}

async fn create(tree: &Tree, request: &Request, parent: &Resource, kind: Kind) -> Result<Resource, Failure> {
    let mut given = given(request, kind)?;
    let name: Option<String> = attributes::typed("rn", &given.remove("rn").unwrap_or_default())?;
    if let Some(missing) = attributes::mandatory(kind)
        .iter()
        .find(|name| !given.contains_key(**name))
    {
        return Err(invalid(format!("`{missing}` is mandatory")).into());
    }
    let mut initial = Attributes::default();
    match kind {
        Kind::Instance => {
            let expires: Option<String> = attributes::typed("et", &given.remove("et").unwrap_or_default())?;
            let expires = expires.as_deref().map(values::parse_time).transpose()?;
            if let Some(name) = given
                .keys()
                .find(|name| !["con", "cnf", "lbl"].contains(&name.as_str()))
            {
                return Err(attributes::unknown(name).into());
            }
            return tree
                .publish(parent, name.as_deref(), values::payload(&given.into())?, expires)
                .await;
        }
        Kind::Application => initial.originator = Some(new_originator(tree, request).await?),
        Kind::Subscription => initial.events = attributes::DEFAULT_EVENTS.into(),
        _ => {}
    }
    tree.create(
        parent,
        kind,
        name.as_deref(),
        attributes::apply(tree, kind, &given, initial).await?,
    )
    .await
}

/// The AE-ID that a registering application asks for, or a new one.
async fn new_originator(tree: &Tree, request: &Request) -> Result<String, Failure> {
    match request
        .header("x-m2m-origin")
        .filter(|id| id.len() > 1 && id.starts_with(['C', 'S']) && is_name(id))
    {
        Some(id) if tree.registered(id).await?.is_some() => Err(Failure::AlreadyRegistered),
        Some(id) => Ok(id.to_owned()),
        None => Ok(format!("C{}", random_id())),
    }
}

/// The contents of the new instances that a notification, or a batch of them, reports.
pub(crate) fn notified(request: &Request) -> Result<Vec<Payload>, Failure> {
    let body = body(request)?;
    let signals = match body
        .get("m2m:agn")
        .unwrap_or(&body)
        .get("m2m:sgn")
        .ok_or_else(missing_type)?
    {
        Value::Array(signals) => signals,
        signal => std::slice::from_ref(signal),
    };
    let events = signals
        .iter()
        .map(|signal| &signal["nev"])
        .filter(|event| event["net"] != Event::ChildDeleted as u8);
    Ok(events
        .filter_map(|event| event["rep"].get("m2m:cin"))
        .map(values::payload)
        .collect::<Result<_>>()?)
}

fn missing_type() -> Error {
    invalid("the body is not a notification; to create a resource, add its type to Content-Type, such as `;ty=4`")
}

/// The parameter `ty` of the content type, which tells a create from a notify.
fn created_type(request: &Request) -> Result<Option<Kind>> {
    let mut parameters = request.header("content-type").unwrap_or_default().split(';');
    let text = parameters.find_map(|parameter| parameter.trim().strip_prefix("ty="));
    text.map(|text| attributes::resource_type(number("ty", text)?))
        .transpose()
}

/// The attributes in the body, which must represent a resource of this type.
fn given(request: &Request, kind: Kind) -> Result<Map<String, Value>, Failure> {
    let tag = render::tag(kind);
    match body(request)?.get_mut(tag).map(Value::take) {
        Some(Value::Object(attributes)) => Ok(attributes),
        _ => Err(invalid(format!("the body must be a `{tag}`")).into()),
    }
}

fn body(request: &Request) -> Result<Value, Failure> {
    let media_type = request.header("content-type").unwrap_or_default().to_ascii_lowercase();
    if media_type.contains("json") {
        Ok(serde_json::from_slice(trimmed(&request.body))
            .map_err(|error| invalid(format!("the body is not JSON: {error}")))?)
    } else if media_type.contains("xml") {
        Ok(xml::to_json(&parse_xml(&request.body)?))
    } else {
        Err(Failure::UnsupportedMediaType)
    }
}
