//! Discovery by URL: `GET /Objects/plant/7` is one level of the tree, and `…/temp/value` one part of an InfoItem.

use axum::{
    http::header,
    response::{IntoResponse as _, Response},
};
use heronry_gateway::{Error, ErrorKind, Session, xml};
use heronry_xmpp::xml::Element;
use percent_encoding::percent_decode_str;

use super::http::XML;
use crate::{
    dialect::Dialect,
    envelope::{Outcome, Query},
    odf::{Entry, Label, Path, Tree},
    topics::read_tree,
};

pub(super) async fn get(session: &Session, url_path: &str) -> Result<Response, Error> {
    let segments = url_path.split('/').filter(|segment| !segment.is_empty());
    let segments: Vec<_> = segments
        .map(|segment| percent_decode_str(segment).decode_utf8_lossy().into_owned())
        .collect();
    let names = match segments.split_first() {
        None => &[],
        Some((root, names)) if root == "Objects" && names.len() <= Path::DEPTH_MAX + 1 => names,
        Some(_) => return Err(not_found()),
    };
    if let Some(element) = find(session, names).await? {
        return Ok(document(&element));
    }
    let (part, names) = names.split_last().ok_or_else(not_found)?;
    let parent = find(session, names).await?.ok_or_else(not_found)?;
    match (part.as_str(), parent.child(part, parent.ns())) {
        ("value", Some(value)) => Ok(value
            .children()
            .next()
            .map_or_else(|| value.text().into_response(), document)),
        ("id" | "description" | "MetaData", Some(child)) => Ok(document(child)),
        ("name", _) => Ok(parent.attr("name").ok_or_else(not_found)?.to_owned().into_response()),
        _ => Err(not_found()),
    }
}

/// The InfoItem of these names, or else the Object with its children.
async fn find(session: &Session, names: &[String]) -> Result<Option<Element>, Error> {
    let object = |names: &[String]| names.iter().fold(Path::default(), |path, id| path.object(id));
    let item = names
        .split_last()
        .filter(|_| names.len() > 1)
        .map(|(name, parents)| object(parents).item(name));
    let mut with_details = Entry::default();
    with_details.details.descriptions.push(Label::default());
    with_details.details.metadata.get_or_insert_default();
    for path in item.into_iter().chain([object(names)]) {
        let asked = Tree::from_iter([(path.clone(), with_details.clone())]);
        let (found, failures) = read_tree(
            session,
            &asked,
            Query {
                max_levels: Some(1),
                ..Query::default()
            },
        )
        .await?;
        failures
            .after(None)
            .iter()
            .filter(|failure| failure.code != 404)
            .try_for_each(Outcome::check)?;
        if names.is_empty() || found.get(&path).is_some() {
            return Ok(Some(found.element_at(&path, Dialect::V2)));
        }
    }
    Ok(None)
}

fn document(root: &Element) -> Response {
    ([(header::CONTENT_TYPE, XML)], xml::write_document(root)).into_response()
}

fn not_found() -> Error {
    Error::new(
        ErrorKind::NotFound,
        "there is no such path; the tree begins at /Objects",
    )
}
