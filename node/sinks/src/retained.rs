//! Retained values that a bridge sends at each connection, as mosquitto's does.

use heronry_broker::link::streams::{self, RetainedPage, What};
use heronry_mqtt::topic::matches;
use heronry_node_clock::unix_micros;
use heronry_sinks::{Batch, Problem, RecordId, Selected, Settings, Target};

use super::{
    lookups::{Lookups, UNKNOWN_POLICY},
    metrics,
    parts::Parts,
};

impl Parts {
    /// Writes the values that would pass the sink's filters as records. They precede its backlog, which ends with the
    /// same values or newer ones.
    pub(super) async fn write_retained(&self, target: &mut dyn Target, settings: &Settings) -> Result<(), Problem> {
        let (mut shard, mut shards, mut lookups) = (0, 1, self.lookups(0, settings));
        while shard < shards {
            for filter in settings.outward_filters() {
                let mut page = RetainedPage {
                    filter,
                    ..RetainedPage::default()
                };
                loop {
                    page = self
                        .shards
                        .request(&self.domain, shard, What::Retained(page))
                        .await?
                        .retained
                        .unwrap_or_default();
                    let batch = self.batch_of(&mut page, settings, &mut lookups).await?;
                    let rejected = target.write(&batch).await?.rejected;
                    metrics::records("rejected", rejected.len());
                    if let Some(first) = rejected.first() {
                        let (sink, reason) = (&self.definition.sink.name, &first.reason);
                        tracing::warn!(sink, values = rejected.len(), reason, "retained values are refused");
                    }
                    if page.next.is_none() {
                        break;
                    }
                }
                shards = page.shards;
            }
            shard += 1;
        }
        Ok(())
    }

    async fn batch_of(
        &self,
        page: &mut RetainedPage,
        settings: &Settings,
        lookups: &mut Lookups<'_>,
    ) -> Result<Batch, Problem> {
        let (at, part) = (unix_micros(), RecordId::NO_PART);
        let passes =
            |filters: &[String], topic: &str| filters.is_empty() || filters.iter().any(|it| matches(it, topic));
        let records = Vec::from_iter(page.values.drain(..).map(|message| streams::Record {
            at,
            part,
            message,
            ..Default::default()
        }));
        let records = lookups
            .complete(records, UNKNOWN_POLICY)
            .await?
            .into_iter()
            .filter(|it| {
                passes(&self.definition.stream.topics, &it.topic) && passes(&self.definition.consumer.topics, &it.topic)
            })
            .filter(|it| matches!(settings.select(it), Ok(Selected::Rows(..))));
        Ok(Batch {
            records: records.collect(),
            through: [(part, at)].into(),
            rejected: Vec::new(),
        })
    }
}
