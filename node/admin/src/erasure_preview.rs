//! Preview of an erasure: the shards search as they do for the erasure itself, and nothing is erased.

use bytes::Bytes;
use futures::future::try_join_all;
use heronry_broker::erasure::{Erasing, Erasure, Step};
use heronry_node_clock::unix_micros;
use heronry_node_control::{ShardOfMap, Target};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tonic::Status;

use crate::{
    erasures::{ErasedCounts, NewErasure, check_filters},
    service::AdminService,
};

/// What an erasure would remove now.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ErasurePreview {
    /// All of it, besides the account and its twin.
    pub removed: ErasedCounts,
    /// How many of these values and records others have published, so that only `topics` takes them.
    pub of_others: u64,
    /// The filters that may match the topics of a whole fleet.
    pub broad_topics: Vec<String>,
}

impl AdminService {
    /// Counts what [`Self::erase_account`] would remove.
    pub(crate) async fn preview_erasure(&self, new: NewErasure) -> Result<ErasurePreview, Status> {
        let account = self.known_account(&new.account).await?;
        self.require_right_to_enter(&account)?;
        check_filters(&new.topics).map_err(Status::invalid_argument)?;
        let mut erasure = Erasure {
            account: account.to_string(),
            at: unix_micros(),
            ..Erasure::default()
        };
        let mut removed = self.count_erasure(&erasure).await?;
        let own = removed.total();
        if !new.topics.is_empty() {
            erasure.topics = new.topics;
            removed = self.count_erasure(&erasure).await?;
        }
        erasure.topics.retain(|filter| is_broad(filter, &new.account));
        Ok(ErasurePreview {
            of_others: removed.total().saturating_sub(own),
            removed,
            broad_topics: erasure.topics,
        })
    }

    async fn count_erasure(&self, erasure: &Erasure) -> Result<ErasedCounts, Status> {
        // With filters, the search for records reads all of them, and so finds the copies too.
        let copies = erasure.topics.is_empty().then_some(Step::Copies);
        let steps = [Step::Records, Step::DeadLetters, Step::Items, Step::Retained];
        let mut counts = ErasedCounts::default();
        for step in steps.into_iter().chain(copies) {
            let count = |shard: ShardOfMap| self.count_step(shard.into(), erasure, step);
            let found = self
                .on_all_shards(|all| try_join_all(all.into_iter().map(count)))
                .await?;
            counts.add(step, found.into_iter().sum());
        }
        Ok(counts)
    }

    async fn count_step(&self, shard: Target, erasure: &Erasure, step: Step) -> Result<u64, Status> {
        let (mut next, mut count) = (Some(Bytes::from_static(Erasing::ONLY_SEARCH)), 0);
        while let Some(from) = next {
            let request = Erasing {
                erasure: erasure.clone(),
                step: step.into(),
                from,
                ..Erasing::default()
            };
            let found = self.ask_to_erase(shard, request).await?;
            (next, count) = (found.next, count + found.replies.len() as u64);
        }
        Ok(count)
    }
}

impl ErasedCounts {
    fn total(&self) -> u64 {
        self.retained_values + self.history + self.records + self.dead_letters
    }
}

/// Whether a filter may match the topics of a whole fleet: no level is the name of the erased account, and it has a `+`,
/// or only one level before its `#`.
pub fn is_broad(filter: &str, account: &str) -> bool {
    let account = account.to_lowercase();
    let name = account.rsplit_once('@').map_or(account.as_str(), |(name, _)| name);
    let levels = Vec::from_iter(filter.split('/').filter(|it| !it.is_empty()).map(str::to_lowercase));
    let has = |level: &str| levels.iter().any(|it| it == level);
    !has(name) && !has(&account) && (has("+") || (has("#") && levels.len() <= 2))
}

#[cfg(test)]
mod tests {
    use super::is_broad;

    #[test]
    fn a_filter_is_broad_unless_it_names_the_account_or_one_place() {
        for filter in [
            "pumps/+/state",
            "pumps/#",
            "/pumps/#",
            "+/state",
            "v1/pumps/+/#",
            "annas/#",
        ] {
            assert!(is_broad(filter, "anna@example.org"), "{filter}");
        }
        for filter in ["Anna/#", "+/anna/+", "anna@example.org/#", "pumps/hp-1/#", "news"] {
            assert!(!is_broad(filter, "anna@example.org"), "{filter}");
        }
    }
}
