//! Subscriptions. They buffer nothing: the topics have the values, and a subscription has a position in each.

mod poll;
mod updates;

use std::collections::BTreeMap;

use futures::StreamExt as _;
use heronry_gateway::{Error, ErrorKind, Position, Session};
use serde::{Deserialize, Serialize};

pub(crate) use self::updates::Updates;
use crate::{
    envelope::Interval,
    odf::Path,
    time::Time,
    topics::{Failures, each, expand, is_hidden},
};

/// What the positions of one subscription may take of a record in the store. More: 413.
const POSITIONS_BYTES_MAX: usize = 30 << 10;

/// A subscription, and how far it has come.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Subscription {
    leaves: Vec<Path>,
    interval: Interval,
    /// The last tick that was reported.
    tick: Time,
    /// For events: the InfoItems that are known, each with its position as text.
    positions: BTreeMap<Path, String>,
}

impl Subscription {
    /// Starts now. The failures are the named paths that cannot be read.
    pub(crate) async fn start(
        session: &Session,
        leaves: Vec<Path>,
        interval: Interval,
    ) -> Result<(Self, Failures), Error> {
        let (mut positions, mut failures) = (BTreeMap::new(), Failures::default());
        let mut items = expand(session, &leaves, None, &mut failures).await?;
        items.retain(Path::is_item);
        let mut reads = each(
            items,
            |path| async move { session.topic(path.as_str())?.position().await },
        );
        while let Some((path, result)) = reads.next().await {
            match result {
                Ok(_) if matches!(interval, Interval::Every(_)) => {}
                Ok(position) => drop(positions.insert(path, position.map(|at| at.to_string()).unwrap_or_default())),
                Err(error) if !is_hidden(&error) => return Err(error),
                Err(error) if leaves.contains(&path) => failures.add(path, error),
                Err(_) => {}
            }
        }
        let subscription = Self {
            leaves,
            interval,
            tick: Time::now(),
            positions,
        };
        subscription.check_size()?;
        Ok((subscription, failures))
    }

    /// Events, beginning with all stored values that an `earlier` subscription has not reported.
    pub(crate) fn backlog(leaves: Vec<Path>, earlier: Option<Self>) -> Self {
        let positions = earlier.map(|earlier| earlier.positions).unwrap_or_default();
        Self {
            leaves,
            interval: Interval::Event,
            tick: Time::now(),
            positions,
        }
    }

    pub(crate) const fn is_periodic(&self) -> bool {
        matches!(self.interval, Interval::Every(_))
    }

    /// The InfoItems to report on. Deleted ones are forgotten.
    async fn items(&mut self, session: &Session) -> Result<Vec<Path>, Error> {
        let paths = expand(session, &self.leaves, None, &mut Failures::default()).await?;
        self.positions.retain(|path, _| paths.contains(path));
        let is_wanted = |path: &Path| self.interval != Interval::NewItems || !self.positions.contains_key(path);
        Ok(paths
            .into_iter()
            .filter(|path| path.is_item() && is_wanted(path))
            .collect())
    }

    /// For a new InfoItem it is a position of no topic, after which all values are new. `None` if the topic stores
    /// nothing.
    fn position(&self, path: &Path) -> Option<Position> {
        self.positions.get(path).map_or("0@", String::as_str).parse().ok()
    }

    fn check_size(&self) -> Result<(), Error> {
        let paths = self.leaves.iter().chain(self.positions.keys()).map(Path::as_str);
        let texts = paths.chain(self.positions.values().map(String::as_str));
        if texts.map(|text| text.len() + "\"\",".len()).sum::<usize>() > POSITIONS_BYTES_MAX {
            return Err(Error::new(
                ErrorKind::TooLarge,
                "the subscription covers too many InfoItems: split it",
            ));
        }
        Ok(())
    }
}
