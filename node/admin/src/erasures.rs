//! Erasures in the Admin service: an account is removed, and then each shard is led through the steps that remove what
//! it has published (`docs/access/erasure.md`).

use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use heronry_broker::{
    browse::{Browse, Browsed},
    erasure::{self, Erasing, Step},
    link::address::ID_BYTES_MAX,
    policy::FIRST_SHARD,
};
use heronry_mqtt::topic::is_filter;
use heronry_node_clock::{micros, unix_micros};
use heronry_node_control::{BrokerError, ShardOfMap, Target, patiently};
use heronry_xmpp::jid::BareJid;
use prost::Message as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use tonic::Status;

use crate::{
    Page, Paging, Role, Time, errands::unreadable, policy_file::shortened, service::AdminService,
    things::rollouts::OfDomain,
};

/// Filters of one erasure.
const TOPICS_MAX: usize = 16;

/// The pause between two looks at a shard that still forgets the account, and how long that may take.
const AWAIT: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(600));

/// What no erasure reaches, besides sinks and things.
const OUT_OF_REACH: [&str; 4] = [
    "backups, and copies of disks",
    "what others have received or are about to: their queues, archives, rooms and aggregates, and topics of other domains",
    "files that it has uploaded, which nobody can fetch, until they expire",
    "its name in logs, the audit log, contracts and the list of erasures",
];

/// What is to be erased.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewErasure {
    /// The account. It may be deleted already.
    #[schemars(example = &"anna@example.org")]
    pub account: String,
    /// Filters of topics that also lose what others have published, such as `customers/anna/#`.
    #[serde(default)]
    pub topics: Vec<String>,
    /// Accept filters that would erase the data of other accounts, as `pumps/#` would that of a fleet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_broad: bool,
}

/// What is kept of an erasure.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Erasure {
    /// The account.
    pub account: String,
    /// The filters of the topics that have lost the values of all publishers.
    pub topics: Vec<String>,
    /// When it began.
    pub erased_at: Time,
    /// From when on nothing was readable. Null while it is under way, or if it was broken off.
    pub finished_at: Option<Time>,
    /// When the nodes that run have rewritten their files, by `storage.erase_within`.
    pub off_disks_by: Option<Time>,
}

/// A finished erasure.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Erased {
    /// As its list has it.
    #[serde(flatten)]
    pub erasure: Erasure,
    /// Whether there still was such an account.
    pub account_existed: bool,
    /// What it has removed besides the account and its twin.
    pub removed: ErasedCounts,
    /// Where data of the account may still be.
    pub not_reached: Vec<String>,
}

/// How much an erasure has removed.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct ErasedCounts {
    /// Retained values of topics that stay.
    pub retained_values: u64,
    /// Values in the histories of such topics.
    pub history: u64,
    /// Records of streams.
    pub records: u64,
    /// Dead letters of streams.
    pub dead_letters: u64,
}

impl ErasedCounts {
    /// Adds the rows that a step has found.
    pub(crate) const fn add(&mut self, step: Step, count: u64) {
        match step {
            Step::Retained => self.retained_values += count,
            Step::Items => self.history += count,
            Step::Records | Step::Copies => self.records += count,
            Step::DeadLetters => self.dead_letters += count,
            _ => {}
        }
    }
}

impl AdminService {
    /// Erases an account. It may be repeated, and goes on when the caller hangs up.
    pub(crate) async fn erase_account(&self, new: NewErasure) -> Result<Erased, Status> {
        let account = self.admit_erasure(&new).await?;
        let row = erasure::Erasure {
            account: account.to_string(),
            topics: new.topics,
            at: unix_micros(),
            created: self.creation_of(&account).await?,
            ..erasure::Erasure::default()
        };
        let not_reached = self.out_of_reach(&account).await?;
        self.take_erasure_step(FIRST_SHARD.into(), &row, Step::Note).await?;
        self.audit("erase-account", account.as_str());
        let service = self.clone();
        let erased = tokio::spawn(async move { service.erase(account, row, not_reached).await }).await;
        erased
            .unwrap_or_else(|_| Err(Status::unavailable("the broker is stopping")))
            .map_err(|why| {
                Status::new(
                    why.code(),
                    format!("the erasure is not finished ({}): repeat it", why.message()),
                )
            })
    }

    /// Repeats an erasure in a restored cluster. It keeps its time and its account, so no later restore takes it for another.
    pub(crate) async fn repeat_erasure(&self, mut row: erasure::Erasure) -> Result<(), Status> {
        if row.before.is_none() {
            self.delete_if_found(&self.known_account(&row.account).await?).await?;
        }
        self.erase_values(&row).await?;
        (row.before, row.finished_at) = (None, row.finished_at.or_else(|| Some(unix_micros())));
        self.take_erasure_step(FIRST_SHARD.into(), &row, Step::Note).await?;
        Ok(())
    }

    /// Waits until all shards have forgotten these removed accounts.
    pub(crate) async fn await_removals(&self, accounts: impl Iterator<Item = String>) -> Result<(), Status> {
        self.settle().await?;
        for account in accounts {
            let row = erasure::Erasure {
                account,
                ..erasure::Erasure::default()
            };
            let take = |shard: ShardOfMap| self.take_erasure_step(shard.into(), &row, Step::Await);
            self.on_all_shards(|all| try_join_all(all.into_iter().map(take)))
                .await?;
        }
        Ok(())
    }

    /// A page of a domain's erasures, in the order of their accounts.
    pub(crate) async fn list_erasures(&self, of: OfDomain, paging: Paging) -> Result<Page<Erasure>, Status> {
        let mut request = Erasing {
            from: paging.position::<Vec<u8>>()?.unwrap_or_default().into(),
            ..Erasing::default()
        };
        request.erasure.account = self.domain_for(&of.domain, Role::Administrator)?;
        let found = self.ask_to_erase(FIRST_SHARD.into(), request).await?;
        let rows: Result<Vec<_>, _> = found.replies.into_iter().map(erasure::Erasure::decode).collect();
        let rows = rows.map_err(|_| unreadable())?;
        let next = rows
            .get(paging.limit)
            .map(erasure::Erasure::place)
            .or_else(|| found.next.map(Vec::from));
        Ok(Page::new(
            rows.into_iter()
                .take(paging.limit)
                .map(|row| self.shown_erasure(row))
                .collect(),
            next,
        ))
    }

    async fn erase(
        &self,
        account: BareJid,
        mut row: erasure::Erasure,
        not_reached: Vec<String>,
    ) -> Result<Erased, Status> {
        let account_existed = self.delete_if_found(&account).await?;
        let removed = self.erase_values(&row).await?;
        match patiently(|| self.broker().user_tokens(account.clone())).await {
            Err(BrokerError::NotFound(_)) => {}
            Err(error) => return Err(error.into()),
            Ok(_) => {
                return Err(Status::failed_precondition(
                    "the account was made again; revoke its certificate or token first",
                ));
            }
        }
        row.finished_at = Some(unix_micros());
        self.finish_interrupted(&row).await?;
        self.take_erasure_step(FIRST_SHARD.into(), &row, Step::Note).await?;
        Ok(Erased {
            erasure: self.shown_erasure(row),
            account_existed,
            removed,
            not_reached,
        })
    }

    /// When the account that has this name now was made.
    async fn creation_of(&self, account: &BareJid) -> Result<Option<u64>, Status> {
        match patiently(|| self.listed_account(account.as_str())).await {
            Err(status) if status.code() == tonic::Code::NotFound => Ok(None),
            listed => listed.map(|it| Some(it.created.0)),
        }
    }

    /// Returns whether there was such an account.
    async fn delete_if_found(&self, account: &BareJid) -> Result<bool, Status> {
        match patiently(|| self.broker().user_delete(account.clone())).await {
            Err(BrokerError::NotFound(_)) => Ok(false),
            deleted => Ok(deleted.map(|()| true)?),
        }
    }

    /// Leads all shards through all steps.
    pub(crate) async fn erase_values(&self, row: &erasure::Erasure) -> Result<ErasedCounts, Status> {
        let mut removed = ErasedCounts::default();
        for round in Step::ROUNDS {
            self.settle().await?;
            for &step in round {
                let take = |shard: ShardOfMap| self.take_erasure_step(shard.into(), row, step);
                let counts = self
                    .on_all_shards(|all| try_join_all(all.into_iter().map(take)))
                    .await?;
                removed.add(step, counts.into_iter().sum());
            }
        }
        Ok(removed)
    }

    /// Notes the interrupted erasures whose work a finished one has done. Otherwise an operator would repeat them, perhaps
    /// when another account has the name.
    async fn finish_interrupted(&self, finished: &erasure::Erasure) -> Result<(), Status> {
        let (end, mut next) = (finished.place(), Some(Bytes::from(finished.account.clone())));
        while let Some(from) = next.filter(|from| from[..] < end[..]) {
            let request = Erasing {
                erasure: finished.clone(),
                from,
                ..Erasing::default()
            };
            let page = self.ask_to_erase(FIRST_SHARD.into(), request).await?;
            for row in page.replies {
                let mut row = erasure::Erasure::decode(row).map_err(|_| unreadable())?;
                if row.finished_at.is_none() && row.at < finished.at && finished.includes(&row) {
                    row.finished_at = finished.finished_at;
                    self.take_erasure_step(FIRST_SHARD.into(), &row, Step::Note).await?;
                }
            }
            next = page.next;
        }
        Ok(())
    }

    /// Has a shard take a step to its end. Returns the number of rows that it has found.
    async fn take_erasure_step(&self, shard: Target, erasure: &erasure::Erasure, step: Step) -> Result<u64, Status> {
        let (mut next, mut count, began) = (Some(Bytes::new()), 0, Instant::now());
        while let Some(from) = next {
            let mut request = Erasing {
                erasure: erasure.clone(),
                step: step.into(),
                from,
                keys: Vec::new(),
            };
            let found = self.ask_to_erase(shard, request.clone()).await?;
            (next, request.keys) = (found.next, found.replies);
            if !request.keys.is_empty() {
                count += request.keys.len() as u64;
                self.ask_to_erase(shard, request).await?;
            } else if step == Step::Await && next.is_some() {
                if began.elapsed() > AWAIT.1 {
                    return Err(Status::unavailable("a shard still deletes the rows of the account"));
                }
                sleep(AWAIT.0).await;
            }
        }
        Ok(count)
    }

    pub(crate) async fn ask_to_erase(&self, shard: Target, request: Erasing) -> Result<Browsed, Status> {
        self.browse_patiently(shard, Browse::Erase(request))
            .await?
            .ok_or_else(unreadable)
    }

    async fn out_of_reach(&self, account: &BareJid) -> Result<Vec<String>, Status> {
        let sinks = self.catalog(account.domain()).await?.sinks;
        let mut all = Vec::from_iter(
            sinks
                .iter()
                .map(|it| format!("the target of the sink {}, with records of {}", it.name, it.stream)),
        );
        let mut things =
            "what things that it has owned have published or reported, outside of the erased topics".to_owned();
        if let Some(names) = self.first_things(account).await?.listed() {
            things = format!("{things}: {names}");
        }
        all.push(things);
        all.extend(OUT_OF_REACH.map(str::to_owned));
        Ok(all)
    }

    fn shown_erasure(&self, row: erasure::Erasure) -> Erasure {
        let within = micros(self.config().storage.erase_within);
        Erasure {
            account: row.account,
            topics: row.topics,
            erased_at: Time(row.at),
            finished_at: row.finished_at.map(Time),
            off_disks_by: row.finished_at.map(|at| Time(at.saturating_add(within))),
        }
    }
}

/// Checks the topic filters of an erasure.
///
/// # Errors
/// A sentence if they are too many, or if one is malformed or has only wildcards.
pub fn check_filters(filters: &[String]) -> Result<(), String> {
    if filters.len() > TOPICS_MAX {
        return Err(format!("an erasure has at most {TOPICS_MAX} filters"));
    }
    filters.iter().try_for_each(|filter| {
        let problem = match () {
            () if filter.len() > ID_BYTES_MAX || !is_filter(filter) => {
                "is no filter: `+` and `#` are whole levels, and `#` is the last"
            }
            () if filter.trim_matches(['+', '#', '/']).is_empty() => {
                "would erase what all accounts have published: name a level"
            }
            () => return Ok(()),
        };
        Err(format!("{:?} {problem}", shortened(filter)))
    })
}
