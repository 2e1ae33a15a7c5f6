//! Event subscriptions of a thing: when a readout is due.

use std::time::Duration;

use heronry_xmpp::{
    jid::Jid,
    stanza::StanzaError,
    xep::iot::{
        self, Field, Generation, Selection, Value,
        events::{Subscription, Threshold},
    },
};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::duration;

/// A subscription, with the values that its subscriber knows.
pub(super) struct Subscriber {
    pub(super) address: Jid,
    pub(super) generation: Generation,
    pub(super) subscription: Subscription,
    /// What the last decision allowed, if that has cost a use. It serves to see whether an event is due, not to send
    /// one.
    pub(super) counted: Option<Selection>,
    /// The end of the direct stream on which it was made, which is its own end.
    pub(super) stream_ended: Option<CancellationToken>,
    min_interval: Duration,
    max_interval: Duration,
    last_event: Instant,
    /// The fields of the last event, or of the first sample.
    known: Option<Vec<Field>>,
}

impl Subscriber {
    pub(super) fn new(
        address: Jid,
        generation: Generation,
        subscription: Subscription,
        now: Instant,
    ) -> Result<Self, StanzaError> {
        let interval = |text: &str, default| match text {
            "" => Ok(default),
            text => duration::parse(text).ok_or_else(|| iot::malformed("an interval is a duration such as PT30S")),
        };
        Ok(Self {
            min_interval: interval(&subscription.min_interval, Duration::ZERO)?,
            max_interval: interval(&subscription.max_interval, Duration::MAX)?,
            address,
            generation,
            subscription,
            counted: None,
            stream_ended: None,
            last_event: now,
            known: None,
        })
    }

    pub(super) fn has_ended(&self) -> bool {
        self.stream_ended.as_ref().is_some_and(CancellationToken::is_cancelled)
    }

    /// Whether a sample would be sent.
    pub(super) fn is_due(&self, fields: &[Field], now: Instant) -> bool {
        let is_requested = self.known.is_none() && self.subscription.immediately;
        let known = self.known.as_deref().unwrap_or(fields);
        let thresholds = &self.subscription.thresholds;
        let has_changed = thresholds.iter().any(|threshold| is_crossed(threshold, known, fields));
        let silence = now - self.last_event;
        is_requested || (silence >= self.min_interval && (has_changed || silence >= self.max_interval))
    }

    /// Takes a sample, and returns whether it is to be sent.
    pub(super) fn sample(&mut self, fields: &[Field], now: Instant) -> bool {
        let is_due = self.is_due(fields, now);
        if is_due || self.known.is_none() {
            self.known = Some(fields.to_vec());
        }
        if is_due {
            let thresholds = &mut self.subscription.thresholds;
            thresholds.iter_mut().for_each(|threshold| threshold.current = None);
            self.last_event = now;
        }
        is_due
    }
}

/// Whether the threshold is crossed at any node.
fn is_crossed(threshold: &Threshold, known: &[Field], fields: &[Field]) -> bool {
    let named = known.iter().chain(fields).filter(|field| field.name == threshold.name);
    let mut nodes = named.map(|field| &field.node);
    nodes.any(|node| {
        let [before, now] = [known, fields].map(|fields| {
            let field = fields
                .iter()
                .find(|field| field.name == threshold.name && field.node == *node);
            field.map(|field| &field.value)
        });
        is_step(threshold, before, now)
    })
}

/// A value that is no number crosses every threshold when it changes.
fn is_step(threshold: &Threshold, before: Option<&Value>, now: Option<&Value>) -> bool {
    let (up, down) = (threshold.up.or(threshold.by), threshold.down.or(threshold.by));
    match (
        threshold.current.or_else(|| before?.number()),
        now.and_then(|now| now.number()),
    ) {
        (Some(before), Some(now)) => {
            let limit = if now > before { up } else { down };
            now != before && limit.is_some_and(|limit| (now - before).abs() >= limit)
        }
        _ => up.or(down).is_some() && before != now,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_follow_thresholds_within_the_intervals() {
        let subscription = Subscription {
            thresholds: vec![Threshold {
                name: "T".to_owned(),
                up: Some(1.0),
                down: Some(5.0),
                ..Threshold::default()
            }],
            min_interval: "PT2S".to_owned(),
            max_interval: "PT1M".to_owned(),
            ..Subscription::default()
        };
        let start = Instant::now();
        let mut subscriber = Subscriber::new(Jid::parse("a@b").unwrap(), Generation::Xep, subscription, start).unwrap();
        let samples = [
            (0, 20.0),
            (3, 20.5),
            (4, 21.0),
            (5, 30.0),
            (6, 30.0),
            (9, 26.0),
            (10, 25.0),
            (69, 25.0),
            (70, 25.0),
        ];
        let sent = samples.into_iter().filter(|(second, value)| {
            subscriber.sample(
                &[Field::momentary("T", *value, "")],
                start + Duration::from_secs(*second),
            )
        });
        assert_eq!(sent.map(|(second, _)| second).collect::<Vec<_>>(), [4, 6, 10, 70]);
    }
}
