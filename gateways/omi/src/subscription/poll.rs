//! Polls: what a subscription has missed, from the history of its topics.

use std::{collections::HashMap, time::Duration};

use futures::StreamExt as _;
use heronry_gateway::{Error, History, Payload, Position, Session};

use super::Subscription;
use crate::{
    envelope::Interval,
    odf::{Path, Tree, Value},
    time::Time,
    topics::{RESPONSE_BYTES_MAX, decode, each, history, visible},
};

/// Ticks that one poll reports. Older ones are dropped.
const TICKS_MAX: u32 = 100;

impl Subscription {
    /// The values since the last poll. Events beyond the size of a response are left for the next.
    pub(crate) async fn poll(&mut self, session: &Session) -> Result<Tree, Error> {
        let items = self.items(session).await?;
        if let Interval::Every(period) = self.interval {
            return sample(session, items, &self.take_ticks(period, Time::now())).await;
        }
        let (mut tree, mut bytes, before) = (Tree::default(), 0, self.clone());
        let mut reads = each(items, |path| published_after(session, before.position(&path), path));
        while bytes < RESPONSE_BYTES_MAX
            && let Some((path, result)) = reads.next().await
        {
            let Some((values, position)) = visible(result)? else {
                continue;
            };
            bytes += values.iter().map(Value::size).sum::<usize>();
            self.positions.insert(path.clone(), position);
            tree.entry(path).values = values;
        }
        self.check_size()?;
        Ok(tree)
    }

    /// The ticks up to `now` that have not been reported.
    pub(super) fn take_ticks(&mut self, period: Duration, now: Time) -> Vec<Time> {
        let (last, due) = (self.tick, now.since(self.tick).div_duration_f64(period) as u32);
        self.tick = last.plus(period * due);
        (due.saturating_sub(TICKS_MAX)..due)
            .map(|index| last.plus(period * (index + 1)))
            .collect()
    }
}

/// For each InfoItem and tick, the value that was current. Each InfoItem gets an equal share of the response, for its
/// latest ticks.
async fn sample(session: &Session, items: Vec<Path>, ticks: &[Time]) -> Result<Tree, Error> {
    let (mut tree, share) = (Tree::default(), RESPONSE_BYTES_MAX / items.len().max(1));
    let mut reads = each(
        items,
        |path| async move { history(&session.topic(path.as_str())?).await },
    );
    while let Some((path, result)) = reads.next().await {
        let Some(values) = visible(result)? else { continue };
        let (samples, mut bytes) = (&mut tree.entry(path).values, 0);
        for &tick in ticks.iter().rev() {
            let until_tick = &values[..values.partition_point(|value| value.time <= Some(tick))];
            let Some(value) = until_tick.last().filter(|_| bytes < share) else {
                break;
            };
            bytes += value.size();
            samples.push(Value {
                time: Some(tick),
                ..value.clone()
            });
        }
        samples.reverse();
    }
    Ok(tree)
}

/// The stored values after `position`, and the position after them.
async fn published_after(
    session: &Session,
    position: Option<Position>,
    path: Path,
) -> Result<(Vec<Value>, String), Error> {
    let Some(position) = position else {
        return Ok(Default::default());
    };
    let topic = session.topic(path.as_str())?;
    let (mut since, mut items) = (topic.node().items_since(&position), Vec::new());
    while let Some(page) = since.next().await? {
        items.extend(page);
    }
    // Only the history has the times of publication. It may have grown meanwhile.
    let recent = topic
        .history(&History {
            max: 2 * items.len(),
            ..History::default()
        })
        .await?;
    let times: HashMap<_, _> = recent
        .into_iter()
        .filter_map(|value| Some((value.id, value.time?)))
        .collect();
    let values = items.iter().map(|item| {
        let payload = item.payload.as_ref().map(Payload::from_element).unwrap_or_default();
        decode(&payload, times.get(&item.id).copied())
    });
    Ok((values.collect(), since.position().to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_tick_is_reported_once_and_only_the_latest_are_kept() {
        let (at, period) = (|seconds| Time::parse_unix(seconds).unwrap(), Duration::from_secs(2));
        let mut subscription = Subscription {
            leaves: Vec::new(),
            interval: Interval::Every(period),
            tick: at("0"),
            positions: Default::default(),
        };
        assert_eq!(subscription.take_ticks(period, at("5")), [at("2"), at("4")]);
        assert_eq!(subscription.take_ticks(period, at("5.9")), []);
        let ticks = subscription.take_ticks(period, at("1001"));
        assert_eq!((ticks.len(), ticks.last()), (100, Some(&at("1000"))));
    }
}
