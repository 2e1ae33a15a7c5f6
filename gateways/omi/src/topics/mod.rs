//! The O-DF tree in the broker. An InfoItem is a topic; the details of a path are the one item of the topic
//! `$odf/PATH`.

mod opaque;
mod read;
mod value;
mod write;

use std::collections::{BTreeMap, BTreeSet};

use futures::{Stream, StreamExt as _, stream};
use heronry_client::pubsub::ItemsQuery;
use heronry_gateway::{Error, ErrorKind, Payload, Session, Topic, xml};

pub(crate) use self::{
    opaque::exchange_opaque,
    read::{history, read, read_tree},
    value::decode,
    write::{delete, write},
};
use crate::{
    envelope::Outcome,
    odf::{Details, Path, Tree},
};

/// MQTT's wildcards do not match topics that begin with `$`.
const DETAILS_PREFIX: &str = "$odf/";

/// Objects and InfoItems of one request. More: 413.
const PATHS_MAX: usize = 2000;

/// Bytes of values in one response.
pub(crate) const RESPONSE_BYTES_MAX: usize = 8 << 20;

/// Requests to the broker that one O-MI request has in flight.
const IN_FLIGHT_MAX: usize = 8;

/// The paths for which a request has failed, by return code, with the first error of each code.
#[derive(Default)]
pub(crate) struct Failures(BTreeMap<u16, (Error, Vec<Path>)>);

impl Failures {
    pub(crate) fn add(&mut self, path: Path, mut error: Error) {
        if error.kind == ErrorKind::NotFound {
            error = not_found();
        }
        let (_, paths) = self
            .0
            .entry(error.status().as_u16())
            .or_insert_with(|| (error, Vec::new()));
        paths.push(path);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The result for what has succeeded, then one for each code, with its paths.
    pub(crate) fn after(self, success: Option<Outcome>) -> Vec<Outcome> {
        let failed = self.0.into_values();
        let failed = failed.map(|(error, paths)| Outcome::from(error).with_tree(paths.into_iter().collect()));
        success.into_iter().chain(failed).collect()
    }
}

/// Runs `work` for several paths at a time, and yields the results in order.
pub(crate) fn each<T: Send, F: Future<Output = Result<T, Error>> + Send>(
    paths: impl IntoIterator<Item = Path>,
    work: impl Fn(Path) -> F,
) -> impl Stream<Item = (Path, Result<T, Error>)> + Send + Unpin {
    let tasks = paths.into_iter().map(|path| {
        let task = work(path.clone());
        async move { (path, task.await) }
    });
    stream::iter(tasks.collect::<Vec<_>>()).buffered(IN_FLIGHT_MAX)
}

/// The InfoItems among `leaves`, and what the account sees in the Objects among them, down to `levels` below each.
pub(crate) async fn expand(
    session: &Session,
    leaves: &[Path],
    levels: Option<usize>,
    failures: &mut Failures,
) -> Result<BTreeSet<Path>, Error> {
    check_count(leaves.len())?;
    let mut paths = BTreeSet::new();
    for leaf in leaves {
        if leaf.is_item() {
            paths.insert(leaf.clone());
            continue;
        }
        let depth = levels.map_or(usize::MAX, |levels| levels.saturating_add(leaf.depth()));
        let before = paths.len();
        for prefix in ["", DETAILS_PREFIX] {
            list(session, prefix, leaf, depth, &mut paths).await?;
        }
        if paths.len() == before && leaf.depth() > 0 {
            failures.add(leaf.clone(), not_found());
        }
    }
    Ok(paths)
}

async fn list(
    session: &Session,
    prefix: &str,
    object: &Path,
    depth: usize,
    paths: &mut BTreeSet<Path>,
) -> Result<(), Error> {
    const PAGE: usize = 100;
    let (start, mut after) = ([prefix, object.as_str()].concat(), String::new());
    let path_of = |name: &String| Path::parse(name.strip_prefix(prefix)?).map(|path| path.truncated(depth));
    for _ in 0..PATHS_MAX {
        let names = session.topics_after(&start, &after, PAGE).await?;
        paths.extend(names.iter().filter_map(path_of));
        check_count(paths.len())?;
        let Some(last) = names.get(PAGE - 1) else {
            return Ok(());
        };
        after = match path_of(last) {
            // What is in an Object of the last level is skipped.
            Some(path) if path.depth() == depth && !path.is_item() => format!("{prefix}{}{}", path.as_str(), char::MAX),
            None if start.is_empty() && last.starts_with(DETAILS_PREFIX) => format!("{DETAILS_PREFIX}{}", char::MAX),
            _ => last.clone(),
        };
    }
    check_count(usize::MAX)
}

fn not_found() -> Error {
    Error::new(ErrorKind::NotFound, "the paths in the msg do not exist")
}

fn check_count(paths: usize) -> Result<(), Error> {
    if paths > PATHS_MAX {
        let text =
            format!("the request covers more than {PATHS_MAX} Objects and InfoItems: name fewer, or set maxlevels");
        return Err(Error::new(ErrorKind::TooLarge, text));
    }
    Ok(())
}

/// Whether the error means that the account cannot see a topic, and not that the broker has failed.
pub(crate) fn is_hidden(error: &Error) -> bool {
    matches!(
        error.kind,
        ErrorKind::NotFound | ErrorKind::Forbidden | ErrorKind::Unsupported
    )
}

/// `None` for a topic that the account cannot see.
pub(crate) fn visible<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if is_hidden(&error) => Ok(None),
        other => other.map(Some),
    }
}

fn details_topic(session: &Session, path: &Path) -> Result<Topic, Error> {
    session.topic(&[DETAILS_PREFIX, path.as_str()].concat())
}

/// Any client can publish to such a topic, so its item is validated like a request.
async fn details(session: &Session, path: &Path) -> Result<Details, Error> {
    let page = details_topic(session, path)?.node().items(&ItemsQuery::newest(1)).await;
    let stored = visible(page.map_err(Error::from))?.and_then(|page| {
        let payload = Payload::from_element(page.entries.first()?.payload.as_ref()?);
        let tree = Tree::parse(&xml::parse_document(&payload.bytes).ok()?).ok()?;
        Some(tree.get(path)?.details.clone())
    });
    Ok(stored.unwrap_or_default())
}
