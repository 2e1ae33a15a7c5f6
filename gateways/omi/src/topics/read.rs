//! One-time reads.

use futures::StreamExt as _;
use heronry_gateway::{Error, ErrorKind, History, Session, Topic};

use super::{Failures, RESPONSE_BYTES_MAX, decode, details, each, expand, is_hidden, value::LATE};
use crate::{
    envelope::{Outcome, Query},
    odf::{Details, Label, Path, Tree, Value},
};

/// Answers a read: one result with what was found, and others with what was not.
pub(crate) async fn read(session: &Session, asked: &Tree, query: Query) -> Result<Vec<Outcome>, Error> {
    let (found, failures) = read_tree(session, asked, query).await?;
    let has_result = !found.is_empty() || failures.is_empty();
    Ok(failures.after(has_result.then(|| Outcome::ok().with_tree(found))))
}

pub(crate) async fn read_tree(session: &Session, asked: &Tree, query: Query) -> Result<(Tree, Failures), Error> {
    let (mut found, mut failures, mut bytes) = (Tree::default(), Failures::default(), 0);
    let paths = expand(session, &asked.leaves(), query.max_levels, &mut failures).await?;
    let mut reads = each(paths, |path| values(session, path, query));
    while let Some((path, result)) = reads.next().await {
        match result {
            Ok(values) => {
                spend(&mut bytes, values.iter().map(Value::size).sum())?;
                found.entry(path).values = values;
            }
            Err(error) if is_hidden(&error) && asked.get(&path).is_none() => {}
            Err(error) => failures.add(path, error),
        }
    }
    let mut reads = each(found.paths(), |path| async move { details(session, &path).await });
    while let Some((path, result)) = reads.next().await {
        let shown = shown(result?, asked.get(&path).map(|entry| &entry.details));
        spend(&mut bytes, shown.size())?;
        found.entry(path).details = shown;
    }
    Ok((found, failures))
}

fn spend(total: &mut usize, bytes: usize) -> Result<(), Error> {
    *total += bytes;
    // One value may be of any size.
    if *total - bytes > RESPONSE_BYTES_MAX {
        let text = format!("the response exceeds {} MiB: ask for less", RESPONSE_BYTES_MAX >> 20);
        return Err(Error::new(ErrorKind::TooLarge, text));
    }
    Ok(())
}

/// Descriptions and metadata are sent on request. Otherwise an empty element says that there are some.
fn shown(mut stored: Details, asked: Option<&Details>) -> Details {
    if !stored.descriptions.is_empty() && asked.is_none_or(|asked| asked.descriptions.is_empty()) {
        stored.descriptions = vec![Label::default()];
    }
    if asked.is_none_or(|asked| asked.metadata.is_none()) {
        stored.metadata = stored.metadata.map(|_| Default::default());
    }
    stored
}

/// The values that a query selects, oldest first. Both ends of its period are included.
async fn values(session: &Session, path: Path, query: Query) -> Result<Vec<Value>, Error> {
    if !path.is_item() {
        return Ok(Vec::new());
    }
    let topic = session.topic(path.as_str())?;
    if matches!(
        query,
        Query {
            newest: None | Some(1),
            oldest: None,
            begin: None,
            end: None,
            all: false,
            ..
        }
    ) {
        return Ok(Vec::from_iter(newest(&topic).await?));
    }
    let mut values = history(&topic).await?;
    values.retain(|value| query.begin <= value.time && (query.end.is_none() || value.time <= query.end));
    values.truncate(query.oldest.unwrap_or(usize::MAX));
    Ok(values.split_off(values.len().saturating_sub(query.newest.unwrap_or(usize::MAX))))
}

pub(super) async fn newest(topic: &Topic) -> Result<Option<Value>, Error> {
    match topic.latest().await? {
        Some(last) if last.payload.properties.iter().any(|(name, _)| name == LATE) => Ok(history(topic).await?.pop()),
        last => Ok(last.map(|last| decode(&last.payload, last.time))),
    }
}

/// All stored values in the order of their own times, which the broker does not know.
pub(crate) async fn history(topic: &Topic) -> Result<Vec<Value>, Error> {
    let stored = topic
        .history(&History {
            max: usize::MAX,
            oldest: true,
            ..History::default()
        })
        .await?;
    let mut values: Vec<_> = stored.iter().map(|value| decode(&value.payload, value.time)).collect();
    values.sort_by_key(|value| value.time);
    Ok(values)
}
