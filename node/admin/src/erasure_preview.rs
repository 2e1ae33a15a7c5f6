//! Preview of an erasure: the shards search as they do for the erasure itself, and nothing is erased.

use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use futures::future::try_join_all;
use heronry_broker::{
    browse::Publication,
    erasure::{Erasing, Erasure, Step},
};
use heronry_node_clock::unix_micros;
use heronry_node_control::{ShardOfMap, Target};
use heronry_xmpp::{jid::BareJid, xep::iot::NodeRef};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tonic::Status;

use crate::{
    erasure_guard::Guard,
    erasures::{ErasedCounts, NewErasure, check_filters},
    service::AdminService,
};

/// The most things, and the most publishers, that an answer names.
pub(crate) const NAMED_MAX: usize = 20;

/// Takes the topic and the publisher of a value that only a filter erases.
type Note<'a> = dyn Fn(&Publication) + Sync + 'a;

/// What an erasure would remove now.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ErasurePreview {
    /// All of it, besides the account and its twin.
    pub removed: ErasedCounts,
    /// How many of these values and records others have published, so that only `topics` takes them.
    pub of_others: u64,
    /// The filters that would erase the data of other accounts, and so need `allow_broad`.
    pub broad_topics: Vec<String>,
    /// The other accounts that have published these values, each with its owner if it is a claimed thing.
    #[serde(default)]
    pub publishers: FirstNames,
    /// The things of the account, in all domains that the caller sees. They lose owner, tags, rules and twin.
    #[serde(default)]
    pub things: FirstNames,
}

/// The beginning of a list of names.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct FirstNames {
    /// At most 20.
    pub names: Vec<String>,
    /// Whether there are more.
    pub more: bool,
}

impl FirstNames {
    fn new(mut names: Vec<String>) -> Self {
        let more = names.len() > NAMED_MAX;
        names.truncate(NAMED_MAX);
        Self { names, more }
    }

    /// The names for a sentence; `None` without any.
    pub fn listed(&self) -> Option<String> {
        let more = if self.more { " and more" } else { "" };
        (!self.names.is_empty()).then(|| self.names.join(", ") + more)
    }
}

impl AdminService {
    /// Counts what [`Self::erase_account`] would remove, or refuses as that would.
    pub(crate) async fn preview_erasure(&self, new: NewErasure) -> Result<ErasurePreview, Status> {
        let (account, guard) = self.check_erasure(&new).await?;
        let (removed, guard) = self.judge_erasure(&account, &new, guard).await?;
        let mut publishers = FirstNames::new(guard.publishers());
        let broad_topics = self.broad_filters(guard, new.allow_broad).await?;
        for name in &mut publishers.names {
            // Most accounts are no claimed thing.
            let thing = self.thing(name, NodeRef::default()).await;
            if let Some(owner) = thing.ok().map(|it| it.owner).filter(|it| !it.is_empty()) {
                *name = format!("{name} (owned by {owner})");
            }
        }
        let own = match new.topics.is_empty() {
            true => removed.total(),
            false => self.count_erasure(&account, &[], &|_| ()).await?.total(),
        };
        Ok(ErasurePreview {
            of_others: removed.total().saturating_sub(own),
            removed,
            broad_topics,
            publishers,
            things: self.first_things(&account).await?,
        })
    }

    /// The things that lose their owner with an account. It may be one itself, which does not count.
    pub(crate) async fn first_things(&self, account: &BareJid) -> Result<FirstNames, Status> {
        let things = self.things_in_all_domains(account, NAMED_MAX + 2).await?;
        let others = things
            .iter()
            .map(ToString::to_string)
            .filter(|it| it != account.as_str());
        Ok(FirstNames::new(others.collect()))
    }

    /// The account of an erasure, unless that is refused. It searches only if a filter may be refused.
    pub(crate) async fn admit_erasure(&self, new: &NewErasure) -> Result<BareJid, Status> {
        let (account, guard) = self.check_erasure(new).await?;
        if guard.has_doubts() && !new.allow_broad {
            let (_, guard) = self.judge_erasure(&account, new, guard).await?;
            self.broad_filters(guard, false).await?;
        }
        Ok(account)
    }

    async fn check_erasure(&self, new: &NewErasure) -> Result<(BareJid, Guard), Status> {
        let account = self.known_account(&new.account).await?;
        self.require_right_to_enter(&account)?;
        check_filters(&new.topics).map_err(Status::invalid_argument)?;
        let guard = self.erasure_guard(&account, &new.topics).await?;
        Ok((account, guard))
    }

    /// What an erasure would remove, and the guard that has seen it.
    async fn judge_erasure(
        &self,
        account: &BareJid,
        new: &NewErasure,
        guard: Guard,
    ) -> Result<(ErasedCounts, Guard), Status> {
        let guard = Mutex::new(guard);
        let note = |value: &Publication| guard.lock().unwrap_or_else(PoisonError::into_inner).note(value);
        let removed = self.count_erasure(account, &new.topics, &note).await?;
        Ok((removed, guard.into_inner().unwrap_or_else(PoisonError::into_inner)))
    }

    async fn count_erasure(
        &self,
        account: &BareJid,
        topics: &[String],
        note: &Note<'_>,
    ) -> Result<ErasedCounts, Status> {
        let erasure = &Erasure {
            account: account.to_string(),
            topics: topics.to_vec(),
            at: unix_micros(),
            ..Erasure::default()
        };
        // With filters, the search for records reads all of them, and so finds the copies too.
        let copies = erasure.topics.is_empty().then_some(Step::Copies);
        let steps = [Step::Records, Step::DeadLetters, Step::Items, Step::Retained];
        let mut counts = ErasedCounts::default();
        for step in steps.into_iter().chain(copies) {
            let count = |shard: ShardOfMap| self.count_step(shard.into(), erasure, step, note);
            let found = self
                .on_all_shards(|all| try_join_all(all.into_iter().map(count)))
                .await?;
            counts.add(step, found.into_iter().sum());
        }
        Ok(counts)
    }

    async fn count_step(&self, shard: Target, erasure: &Erasure, step: Step, note: &Note<'_>) -> Result<u64, Status> {
        let (mut next, mut count) = (Some(Bytes::from_static(Erasing::ONLY_SEARCH)), 0);
        while let Some(from) = next {
            let request = Erasing {
                erasure: erasure.clone(),
                step: step.into(),
                from,
                ..Erasing::default()
            };
            let found = self.ask_to_erase(shard, request).await?;
            found.publications.iter().for_each(note);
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
