//! URIs, in which collections and IDs alternate: `heronry/applications/lamp/containers/state`.
//!
//! Containers do not nest in ETSI M2M, so the ID of one may be several levels of a topic's name, with `%2F` between
//! them.

use crate::{
    Result,
    http::{escape, segments},
    not_found,
    tree::{Kind, Resource, Tree, join},
};

const COLLECTED: [Kind; 6] = [
    Kind::Application,
    Kind::Container,
    Kind::Group,
    Kind::Policy,
    Kind::Instance,
    Kind::Subscription,
];

/// The name of a resource's element. That of its collection has an `s` more.
pub(super) fn singular(kind: Kind) -> &'static str {
    match kind {
        Kind::Policy => "accessRight",
        Kind::Application => "application",
        Kind::Container => "container",
        Kind::Instance => "contentInstance",
        Kind::Base => "sclBase",
        Kind::Group => "group",
        Kind::Subscription => "subscription",
    }
}

/// The types of which a resource has collections, in the order of the schemas.
pub(super) fn collections(parent: Kind) -> impl Iterator<Item = Kind> {
    COLLECTED
        .into_iter()
        .filter(move |kind| parent.may_contain(*kind) && parent != *kind)
}

/// What a URI names at a resource.
pub(super) enum Part<'a> {
    Itself,
    /// The children of a type. For subscriptions, `of` is the collection that they watch.
    Collection {
        kind: Kind,
        of: Option<Kind>,
    },
    Content,
    Discovery,
    /// The rest of the URI applies to each member of a group.
    Members(&'a [String]),
}

/// Follows segments from the SCL's ID on.
pub(super) async fn resolve<'a>(tree: &Tree, segments: &'a [String]) -> Result<(Resource, Part<'a>)> {
    match segments {
        [scl, rest @ ..] if *scl == tree.config().name => descend(tree, "", rest).await,
        _ => Err(not_found()),
    }
}

pub(super) async fn descend<'a>(tree: &Tree, path: &str, mut segments: &'a [String]) -> Result<(Resource, Part<'a>)> {
    let (mut resource, mut of) = (tree.locate(path).await?, None);
    while let [name, rest @ ..] = segments {
        let collection = collections(resource.kind).find(|kind| name.strip_suffix('s') == Some(singular(*kind)));
        match (collection, rest) {
            (Some(kind), []) => return Ok((resource, Part::Collection { kind, of })),
            (Some(kind), [id, ..]) if id == "subscriptions" && kind != Kind::Subscription => {
                (of, segments) = (Some(kind), rest);
            }
            (Some(kind), [id, rest @ ..]) => (resource, segments) = (child(tree, &resource, kind, id).await?, rest),
            (None, _) => {
                let part = match (resource.kind, name.as_str(), rest) {
                    (Kind::Base, "discovery", []) => Part::Discovery,
                    (Kind::Instance, "content", []) => Part::Content,
                    (Kind::Group, "membersContent", _) => Part::Members(rest),
                    _ => return Err(not_found()),
                };
                return Ok((resource, part));
            }
        }
    }
    Ok((resource, Part::Itself))
}

async fn child(tree: &Tree, parent: &Resource, kind: Kind, id: &str) -> Result<Resource> {
    let child = match kind {
        Kind::Instance => tree.instance(&parent.path, id).await?,
        _ => tree.locate(&join(&parent.path, id)).await?,
    };
    if child.kind == kind {
        Ok(child)
    } else {
        Err(not_found())
    }
}

/// The resource that a URI in an attribute names.
pub(super) async fn reference(tree: &Tree, uri: &str) -> Result<Resource> {
    Ok(resolve(tree, &segments(uri.trim())).await?.0)
}

pub(super) async fn uri(tree: &Tree, resource: &Resource) -> Result<String> {
    if !matches!(resource.kind, Kind::Instance | Kind::Subscription) {
        return uri_of(tree, resource.kind, &resource.path).await;
    }
    let mut uri = uri_at(tree, resource.parent()).await?;
    for collection in resource.attributes.only.into_iter().chain([resource.kind]) {
        uri = format!("{uri}/{}s", singular(collection));
    }
    Ok(format!("{uri}/{}", escape(resource.name())))
}

pub(super) async fn uri_at(tree: &Tree, path: &str) -> Result<String> {
    uri_of(tree, tree.kind_at(path).await?, path).await
}

pub(super) async fn uri_of(tree: &Tree, kind: Kind, path: &str) -> Result<String> {
    let (scl, name) = (&tree.config().name, singular(kind));
    Ok(match path.split_once('/') {
        _ if kind == Kind::Base => scl.clone(),
        Some((first, rest)) if tree.kind_at(first).await? == Kind::Application => {
            format!("{scl}/applications/{first}/{name}s/{}", escape(rest))
        }
        _ => format!("{scl}/{name}s/{}", escape(path)),
    })
}
