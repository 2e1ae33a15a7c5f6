//! Representations, with their children in the order of the schemas, and outgoing requests.

use heronry_gateway::{Outgoing, Payload};
use heronry_xmpp::xml::Element;

use super::{
    address::{self, collections, singular},
    elements::{FLAGS, MEMBER_TYPES, document, element, encode, identified, local, references, text, time},
};
use crate::{
    Result,
    http::escape,
    tree::{EVERYONE, Event, Filter, Kind, Resource, Right, Rule, Tree},
};

pub(super) async fn resource(tree: &Tree, resource: &Resource) -> Result<Element> {
    let (own, uri) = (&resource.attributes, address::uri(tree, resource).await?);
    if resource.kind == Kind::Instance {
        return Ok(instance(resource, &uri));
    }
    let mut root = identified(resource.kind, uri.rsplit('/').next().unwrap_or_default())
        .with_children(own.expires.map(|expires| time("expirationTime", expires)))
        .with_children(
            own.interval_millis
                .map(|millis| text("minimalTimeBetweenNotifications", millis)),
        );
    if let Some(policy) = own.policies.first() {
        root.push_child(text(
            "accessRightID",
            address::uri_of(tree, Kind::Policy, policy).await?,
        ));
    }
    if resource.kind != Kind::Subscription {
        root.push_child(
            element("searchStrings").with_children(own.labels.iter().map(|label| text("searchString", label))),
        );
    }
    let mut members = Vec::new();
    for member in &own.members {
        members.push(address::uri_at(tree, member).await?);
    }
    Ok(root
        .with_children(times(resource))
        .with_children(specific(resource, &uri, members).into_iter().flatten())
        .with_children(collections(resource.kind).map(|kind| link(&uri, &format!("{}s", singular(kind)))))
        .with_children((resource.kind == Kind::Base).then(|| link(&uri, "discovery"))))
}

fn specific(resource: &Resource, uri: &str, members: Vec<String>) -> Vec<Option<Element>> {
    let own = &resource.attributes;
    match resource.kind {
        Kind::Base | Kind::Instance => Vec::new(),
        Kind::Application => vec![own.urls.first().map(|url| text("aPoC", url))],
        Kind::Container => vec![
            own.count_max.map(|count| text("maxNrOfInstances", count)),
            own.age_seconds_max.map(|seconds| text("maxInstanceAge", seconds)),
        ],
        Kind::Policy => vec![
            Some(element("permissions").with_children(own.rules.iter().map(permission))),
            Some(element("selfPermissions").with_children(own.self_rules.iter().map(permission))),
        ],
        Kind::Group => vec![
            MEMBER_TYPES
                .iter()
                .find(|(_, kind)| own.only == Some(*kind))
                .map(|(word, _)| text("memberType", word)),
            Some(text("currentNrOfMembers", members.len())),
            own.count_max.map(|count| text("maxNrOfMembers", count)),
            Some(references("members", members)),
            Some(link(uri, "membersContent")),
        ],
        Kind::Subscription => vec![
            own.brief
                .then(|| element("filterCriteria").with_child(local("ifMatch").with_text("content"))),
            Some(text("subscriptionType", "ASYNCHRONOUS")),
            own.urls.first().map(|url| text("contact", url)),
        ],
    }
}

fn permission(rule: &Rule) -> Element {
    let flags = FLAGS
        .iter()
        .filter(|(_, right)| rule.rights & *right as u8 != 0)
        .map(|(word, _)| text("flag", word));
    let (everyone, named): (Vec<_>, Vec<_>) = rule.holders.iter().partition(|holder| *holder == EVERYONE);
    let holders = element("permissionHolders")
        .with_child(element("holderRefs").with_children(named.iter().map(|holder| text("holderRef", holder))))
        .with_children(everyone.first().map(|_| element("all")));
    element("permission").with_children([element("permissionFlags").with_children(flags), holders])
}

fn instance(instance: &Resource, uri: &str) -> Element {
    identified(Kind::Instance, &escape(instance.name()))
        .with_attr("href", uri)
        .with_children(times(instance))
        .with_child(text("contentSize", instance.size()))
        .with_children(instance.payload().map(|payload| encode(element("content"), payload)))
}

pub(super) async fn collection(tree: &Tree, parent: &Resource, kind: Kind, of: Option<Kind>) -> Result<Element> {
    let name = singular(kind);
    let uri = format!("{}/{name}s", address::uri(tree, parent).await?);
    if kind == Kind::Instance {
        tree.authorize(parent, Right::Retrieve).await?;
        return Ok(instances(parent, &tree.instances(parent).await?, &uri));
    }
    let filter = Filter {
        kinds: vec![kind],
        depth: (kind != Kind::Container).then_some(1),
        ..Filter::default()
    };
    let mut list = element(&format!("{name}Collection"));
    for child in tree.discover(parent, &filter, Right::Retrieve).await?.resources {
        let child_uri = address::uri(tree, &child).await?;
        let belongs = match kind {
            Kind::Subscription => child.attributes.only == of,
            Kind::Container => child.instances.is_some() && child_uri.starts_with(&uri),
            _ => true,
        };
        if belongs {
            list.push_child(named("namedReference", &child_uri));
        }
    }
    let subscriptions = (kind != Kind::Subscription).then(|| link(&uri, "subscriptions"));
    Ok(element(&format!("{name}s"))
        .with_child(list)
        .with_children(subscriptions))
}

fn instances(container: &Resource, instances: &[Resource], uri: &str) -> Element {
    let uri_of = |instance: &Resource| format!("{uri}/{}", escape(instance.name()));
    let count = container.instances.unwrap_or(0);
    let oldest = instances.first().filter(|_| instances.len() as u64 >= count);
    element("contentInstances")
        .with_children(times(container))
        .with_child(text("currentNrOfInstances", count))
        .with_child(text(
            "currentByteSize",
            instances.iter().map(Resource::size).sum::<usize>(),
        ))
        .with_child(
            element("contentInstanceCollection")
                .with_children(instances.iter().map(|each| instance(each, &uri_of(each)))),
        )
        .with_children(instances.last().map(|latest| named("latest", &uri_of(latest))))
        .with_children(oldest.map(|oldest| named("oldest", &uri_of(oldest))))
        .with_child(link(uri, "subscriptions"))
}

fn times(resource: &Resource) -> [Element; 2] {
    [
        time("creationTime", resource.created),
        time("lastModifiedTime", resource.modified),
    ]
}

fn link(uri: &str, name: &str) -> Element {
    text(&format!("{name}Reference"), format!("{uri}/{name}"))
}

fn named(name: &str, uri: &str) -> Element {
    text(name, uri).with_attr("id", uri.rsplit('/').next().unwrap_or_default())
}

pub(crate) async fn notification(
    tree: &Tree,
    url: &str,
    subscription: &Resource,
    event: Event,
    changed: &Resource,
) -> Result<Outgoing> {
    // OM2M sends STATUS_CREATED for a new child, which the schema does not have.
    let status = match event {
        Event::Updated | Event::ChildCreated => "STATUS_OK",
        Event::Deleted | Event::ChildDeleted => "STATUS_DELETED",
    };
    let representation = match changed.payload() {
        Some(content) if subscription.attributes.brief => content.clone(),
        _ => document(&resource(tree, changed).await?),
    };
    let reference = local("subscriptionReference").with_text(address::uri(tree, subscription).await?);
    let notify = element("notify").with_children([
        text("statusCode", status),
        encode(local("representation"), &representation),
        reference,
    ]);
    Ok(post(url, &notify))
}

/// A request that creates a child of the resource at `url` in a foreign SCL.
pub(crate) fn creation(url: &str, kind: Kind, id: &str, contact: Option<&str>, content: Option<&Payload>) -> Outgoing {
    let resource = identified(kind, id)
        .with_children(contact.map(|contact| text("contact", contact)))
        .with_children(content.map(|content| encode(element("content"), content)));
    post(&format!("{url}/{}s", singular(kind)), &resource)
}

fn post(url: &str, body: &Element) -> Outgoing {
    Outgoing::post(url).body("application/xml", document(body).bytes)
}
