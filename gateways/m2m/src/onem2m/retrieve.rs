//! Retrieval and discovery: result content (`rcn`) and filter criteria.

use heronry_gateway::ErrorKind;
use serde_json::{Value, json};

use super::{
    Answer,
    address::{resource_id, structured},
    answer::OK,
    attributes::resource_type,
    render::{self, tag},
    values::parse_time,
};
use crate::{
    Result,
    http::{Request, number},
    invalid,
    tree::{Filter, Kind, LISTED_MAX, Resource, Right, Tree},
    unless,
};

const PARAMETERS: [&str; 14] = [
    "fu", "rcn", "drt", "rt", "ty", "lbl", "rn", "cra", "crb", "ms", "us", "lvl", "lim", "ofst",
];

pub(super) async fn retrieve(tree: &Tree, request: &Request, resource: &Resource) -> Result<Answer> {
    let (config, mut filter) = (tree.config(), filter(request)?);
    let discovers = request.number::<u8>("fu")? == Some(1);
    let result_content = request.number::<u8>("rcn")?.unwrap_or(if discovers { 11 } else { 1 });
    let own = tag(resource.kind);
    match result_content {
        1 => return Ok(Answer::new(OK, Some(json!({ own: attributes(tree, resource).await? })))),
        4 | 8 => filter.depth = Some(1),
        5 | 6 | 11 => {}
        _ => return Err(invalid("rcn must be 1, 4, 5, 6, 8 or 11")),
    }
    let right = if discovers && matches!(result_content, 6 | 11) {
        Right::Discover
    } else {
        Right::Retrieve
    };
    let found = tree.discover(resource, &filter, right).await?;
    let mut parent = if matches!(result_content, 4 | 5) {
        attributes(tree, resource).await?
    } else {
        json!({})
    };
    let address = if request.number::<u8>("drt")? == Some(2) {
        resource_id
    } else {
        structured
    };
    let reference =
        |child: &Resource| json!({ "nm": child.name(), "typ": child.kind as u8, "val": address(config, &child.path) });
    let children = found.resources.iter();
    let content = match result_content {
        11 => json!({ "m2m:uril": children.map(|child| address(config, &child.path)).collect::<Value>() }),
        6 => json!({ "m2m:rrl": { "rrf": children.map(reference).collect::<Value>() } }),
        5 => {
            parent["ch"] = children.map(reference).collect();
            json!({ own: parent })
        }
        _ => {
            children.for_each(|child| append(&mut parent[tag(child.kind)], render::attributes(config, child)));
            json!({ own: parent })
        }
    };
    let mut answer = Answer::new(OK, Some(content));
    // An empty page would name its own offset.
    let goes_on = found.truncated && !found.resources.is_empty();
    answer.next_offset = goes_on.then(|| filter.skip + found.resources.len() + 1);
    Ok(answer)
}

async fn attributes(tree: &Tree, resource: &Resource) -> Result<Value> {
    tree.authorize(resource, Right::Retrieve).await?;
    let mut attributes = render::attributes(tree.config(), resource);
    if resource.kind == Kind::Container
        && let Some(instances) = unless(&[ErrorKind::TooLarge], tree.instances(resource).await)?
    {
        attributes["cbs"] = instances.iter().map(Resource::size).sum::<usize>().into();
        // The topic also counts the places of values that have expired or were deleted.
        if instances.len() < LISTED_MAX {
            attributes["cni"] = instances.len().into();
        }
    }
    Ok(attributes)
}

fn append(list: &mut Value, item: Value) {
    match list {
        Value::Array(items) => items.push(item),
        _ => *list = json!([item]),
    }
}

fn filter(request: &Request) -> Result<Filter> {
    if let Some((name, _)) = request
        .query
        .iter()
        .find(|(name, _)| !PARAMETERS.contains(&name.as_str()))
    {
        return Err(invalid(format!("the parameter `{name}` is not supported")));
    }
    let words = |name| request.parameters(name).flat_map(str::split_whitespace);
    let time = |name| request.parameters(name).next().map(parse_time).transpose();
    Ok(Filter {
        kinds: words("ty")
            .map(|word| resource_type(number("ty", word)?))
            .collect::<Result<_>>()?,
        any_label: words("lbl").map(str::to_owned).collect(),
        all_labels: Vec::new(),
        name: request.parameters("rn").next().map(str::to_owned),
        created: time("cra")?..time("crb")?,
        modified: time("ms")?..time("us")?,
        depth: request.number("lvl")?,
        // Offsets begin at 1.
        skip: request.number::<u32>("ofst")?.unwrap_or(1).saturating_sub(1) as usize,
        limit: request.number("lim")?,
    })
}
