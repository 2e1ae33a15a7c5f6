//! Attributes in requests, by their short names (TS-0004).

use heronry_gateway::{Error, ErrorKind};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Map, Value};

use super::{address, values::parse_time};
use crate::{
    Result,
    config::is_url,
    invalid,
    tree::{Attributes, Event, Kind, MEMBERS_MAX, Right, Rule, Tree},
};

/// Without criteria, a subscription also reports new instances, which update their container.
pub(super) const DEFAULT_EVENTS: [Event; 2] = [Event::Updated, Event::ChildCreated];

/// Unknown fields are refused: ignoring a condition would grant more than the client meant.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Privileges {
    acr: Vec<AccessRule>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AccessRule {
    acor: Vec<String>,
    acop: u8,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Criteria {
    net: Option<Vec<u8>>,
    chty: Option<[u32; 1]>,
}

pub(super) fn mandatory(kind: Kind) -> &'static [&'static str] {
    match kind {
        Kind::Application => &["api", "rr"],
        Kind::Policy => &["pv", "pvs"],
        Kind::Group => &["mnm", "mid"],
        Kind::Subscription => &["nu"],
        Kind::Base | Kind::Container | Kind::Instance => &[],
    }
}

/// Sets the given attributes. `null` removes one.
pub(super) async fn apply(
    tree: &Tree,
    kind: Kind,
    given: &Map<String, Value>,
    mut to: Attributes,
) -> Result<Attributes> {
    use Kind::{Application, Container, Group, Policy, Subscription};
    for (name, value) in given {
        match (kind, name.as_str()) {
            (_, name) if value.is_null() && mandatory(kind).contains(&name) => {
                return Err(invalid(format!("`{name}` is mandatory")));
            }
            (_, "lbl") => to.labels = typed(name, value)?,
            (_, "et") => {
                to.expires = typed::<Option<String>>(name, value)?
                    .as_deref()
                    .map(parse_time)
                    .transpose()?;
            }
            (Application | Container | Group, "acpi") => to.policies = paths(tree, typed(name, value)?).await?,
            (Application, "poa") => to.urls = typed(name, value)?,
            (Application, "api" | "apn" | "or") | (Container, "or") | (Group, "gn") => {
                describe::<String>(&mut to, name, value)?;
            }
            (Application, "srv" | "csz") => describe::<Vec<String>>(&mut to, name, value)?,
            (Application, "rr") => describe::<bool>(&mut to, name, value)?,
            (Container, "mni") | (Group, "mnm") => to.count_max = typed(name, value)?,
            (Container, "mia") => to.age_seconds_max = typed(name, value)?,
            // A CSE may set other limits than requested. The response shows that there is none.
            (Container, "mbs") => _ = typed::<u64>(name, value)?,
            (Group, "mt") => {
                to.only = Some(typed(name, value)?)
                    .filter(|number| *number != 0)
                    .map(resource_type)
                    .transpose()?;
            }
            (Group, "mid") => to.members = paths(tree, typed(name, value)?).await?,
            (Policy, "pv") => to.rules = rules(typed(name, value)?)?,
            (Policy, "pvs") => to.self_rules = rules(typed(name, value)?)?,
            (Subscription, "nu") => to.urls = targets(tree, typed(name, value)?).await?,
            (Subscription, "enc") => (to.events, to.only) = criteria(typed(name, value)?)?,
            (Subscription, "nct") => to.brief = typed::<u8>(name, value)? == 3,
            _ => return Err(unknown(name)),
        }
    }
    Ok(to)
}

pub(super) fn unknown(name: &str) -> Error {
    invalid(format!("`{name}` is read-only or not supported for this resource type"))
}

pub(super) fn resource_type(number: u32) -> Result<Kind> {
    Kind::of(number).ok_or_else(|| {
        Error::new(
            ErrorKind::Unsupported,
            format!("resource type {number} is not supported"),
        )
    })
}

/// The value of an attribute; the default for `null`.
pub(super) fn typed<T: DeserializeOwned + Default>(name: &str, value: &Value) -> Result<T> {
    let value = Option::<T>::deserialize(value).map_err(|error| invalid(format!("`{name}`: {error}")))?;
    Ok(value.unwrap_or_default())
}

fn describe<T: DeserializeOwned + Default>(to: &mut Attributes, name: &str, value: &Value) -> Result<()> {
    typed::<T>(name, value)?;
    to.descriptive.insert(name.to_owned(), value.clone());
    Ok(())
}

fn rules(privileges: Privileges) -> Result<Vec<Rule>> {
    let rule = |rule: AccessRule| match rule.acop {
        1..=63 => Ok(Rule::new(rule.acor, rule.acop)),
        _ => Err(invalid("`acop` must be between 1 and 63")),
    };
    privileges.acr.into_iter().map(rule).collect()
}

fn criteria(criteria: Criteria) -> Result<(Vec<Event>, Option<Kind>)> {
    let event = |number| {
        let all = [Event::Updated, Event::Deleted, Event::ChildCreated, Event::ChildDeleted];
        all.into_iter()
            .find(|event| *event as u8 == number)
            .ok_or_else(|| invalid("`net` must be between 1 and 4"))
    };
    let events = criteria
        .net
        .map_or_else(|| Ok(DEFAULT_EVENTS.into()), |net| net.into_iter().map(event).collect())?;
    Ok((events, criteria.chty.map(|[number]| resource_type(number)).transpose()?))
}

async fn paths(tree: &Tree, addresses: Vec<String>) -> Result<Vec<String>> {
    let mut paths = Vec::new();
    for address in bounded(addresses)? {
        let path = address::reference(tree, &address).await?;
        if !paths.contains(&path) {
            paths.push(path);
        }
    }
    Ok(paths)
}

/// A target that is not a URL names an application, and stands for its first point of access.
async fn targets(tree: &Tree, targets: Vec<String>) -> Result<Vec<String>> {
    let mut targets = bounded(targets)?;
    for target in &mut targets {
        if !target.contains("://") {
            let application = tree.locate(&address::reference(tree, target).await?).await?;
            tree.authorize(&application, Right::Retrieve).await?;
            let url = application.attributes.urls.into_iter().find(|url| is_url(url));
            *target = url.ok_or_else(|| invalid("the notification target has no HTTP point of access"))?;
        }
    }
    Ok(targets)
}

/// Each address may cost a look-up, so a list that no attribute could hold is refused first.
fn bounded(addresses: Vec<String>) -> Result<Vec<String>> {
    match addresses.len() <= MEMBERS_MAX as usize {
        true => Ok(addresses),
        false => Err(invalid(format!("a list has at most {MEMBERS_MAX} addresses"))),
    }
}
