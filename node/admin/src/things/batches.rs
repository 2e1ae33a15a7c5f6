//! Batches of an import of things: each shard gets its accounts, and then its things, in a few requests.

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

use futures::{StreamExt as _, TryStreamExt as _, future::try_join_all, stream};
use heronry_broker::{
    browse::{self, Browse, Registrations, Tag},
    shard::{Existing, Imported, ImportedAccount},
};
use heronry_node_control::{Target, patiently};
use heronry_xmpp::{
    jid::{self, BareJid},
    xep::iot::TagValue,
};
use prost::Message as _;
use tonic::{Code, Status};

use super::{adding::Registration, import::ThingImport};
use crate::{errands::unreadable, service::AdminService};

/// Accounts or things of one request, and the bytes after which it takes no more things.
const REQUEST: (usize, usize) = (256, 64 << 10);

/// Things that are under way at a time, where each is registered by itself.
const AT_ONCE: usize = 128;

/// What has come of a batch.
#[derive(Default)]
pub(super) struct Batch {
    /// For each thing, in its order.
    pub(super) results: Vec<browse::Registered>,
    pub(super) accounts_created: u64,
}

impl AdminService {
    /// Registers different things, and makes the accounts that they lack. A check only has the shards evaluate that.
    pub(super) async fn register_batch(&self, things: &[Registration], how: &ThingImport) -> Result<Batch, Status> {
        let request = Registrations {
            merges: how.merge,
            is_dry_run: how.check,
            ..Registrations::default()
        };
        if how.merge || how.check {
            let results = self
                .ask_registry(things.iter().map(for_shard).collect(), &request)
                .await?;
            let accounts = things.iter().filter(|_| !how.merge).map(|it| &it.account).collect();
            let accounts_created = self.absent_accounts(accounts).await?.len() as u64;
            return Ok(Batch {
                results,
                accounts_created,
            });
        }
        let named: HashSet<_> = things
            .iter()
            .flat_map(|it| it.owner.iter().chain([&it.account]))
            .collect();
        let absent = match self.absent_accounts(named).await {
            Err(refusal) if refusal.code() == Code::FailedPrecondition => return self.register_each(things).await,
            absent => absent?,
        };
        if let Some(owner) = things.iter().find_map(|it| absent.get(it.owner.as_ref()?)) {
            return Err(Status::failed_precondition(format!(
                "the owner {owner} has been deleted meanwhile"
            )));
        }
        let new = Vec::from_iter(
            things
                .iter()
                .filter(|it| absent.contains(&it.account))
                .map(|it| self.account_for(it)),
        );
        let mut lanes = BTreeMap::<_, Vec<_>>::new();
        let mut accounts = stream::iter(new).buffer_unordered(2);
        while let Some(account) = accounts.try_next().await? {
            lanes
                .entry(self.broker().import_lane(&account.jid))
                .or_default()
                .push(account);
        }
        let created = try_join_all(lanes.into_values().map(|lane| self.make_accounts(lane))).await?;
        Ok(Batch {
            results: self
                .ask_registry(things.iter().map(for_shard).collect(), &request)
                .await?,
            accounts_created: created.into_iter().sum(),
        })
    }

    /// Those of some accounts that do not exist.
    pub(super) async fn absent_accounts<'a>(
        &self,
        accounts: HashSet<&'a BareJid>,
    ) -> Result<HashSet<&'a BareJid>, Status> {
        let asked = Vec::from_iter(accounts.iter().map(|account| browse::Registration {
            address: account.to_string(),
            ..browse::Registration::default()
        }));
        let check = Registrations {
            is_check: true,
            ..Registrations::default()
        };
        let results = self.ask_registry(asked, &check).await?;
        let all = accounts.iter().zip(results);
        Ok(all
            .filter_map(|(account, result)| result.refusal.map(|_| *account))
            .collect())
    }

    /// Below feature level 23, where no thing has an owner to get.
    async fn register_each(&self, things: &[Registration]) -> Result<Batch, Status> {
        let all = Vec::from_iter(things.iter().map(|thing| self.register(thing)));
        let (mut results, mut batch) = (stream::iter(all).buffered(AT_ONCE), Batch::default());
        while let Some(result) = results.next().await {
            let (is_kept, refusal) = match result {
                Ok(registered) => {
                    batch.accounts_created += u64::from(registered.is_account_new);
                    (registered.owner.is_some(), None)
                }
                Err(error) if error.code() == Code::Unavailable => return Err(error),
                Err(error) => (false, Some(error.message().to_owned())),
            };
            batch.results.push(browse::Registered {
                is_kept,
                refusal,
                is_relabelled: false,
            });
        }
        Ok(batch)
    }

    /// Returns how many were new.
    async fn make_accounts(&self, mut lane: Vec<ImportedAccount>) -> Result<u64, Status> {
        let mut created = 0;
        while !lane.is_empty() {
            let accounts: Arc<[_]> = lane.split_off(lane.len().saturating_sub(REQUEST.0)).into();
            let results = patiently(|| self.broker().user_import(Arc::clone(&accounts), Existing::Keep)).await?;
            // None was there before, so one that is kept is from an attempt whose answer was lost.
            created += results
                .iter()
                .filter(|it| matches!(it, Imported::Created | Imported::Kept))
                .count() as u64;
        }
        Ok(created)
    }

    /// The results, in the order of the things. `kind` is their request without any.
    async fn ask_registry(
        &self,
        things: Vec<browse::Registration>,
        kind: &Registrations,
    ) -> Result<Vec<browse::Registered>, Status> {
        let (map, mut lanes) = (self.shard_map()?, BTreeMap::<_, Vec<_>>::new());
        let mut results = vec![browse::Registered::default(); things.len()];
        for (place, thing) in things.into_iter().enumerate() {
            let slot = jid::slot(&thing.address);
            lanes.entry(map.shard_of(slot)).or_default().push((slot, place, thing));
        }
        let lanes = try_join_all(lanes.into_values().map(|lane| self.ask_lane(lane, kind))).await?;
        for (place, result) in lanes.into_iter().flatten() {
            results[place] = result;
        }
        Ok(results)
    }

    /// Takes things with their slots and places. In the order of slots they stay together if their shard is split.
    async fn ask_lane(
        &self,
        mut lane: Vec<(u16, usize, browse::Registration)>,
        kind: &Registrations,
    ) -> Result<Vec<(usize, browse::Registered)>, Status> {
        lane.sort_unstable_by_key(|(slot, ..)| *slot);
        let mut results = Vec::with_capacity(lane.len());
        while let rest @ [(slot, ..), ..] = &lane[results.len()..] {
            let (mut things, mut bytes) = (Vec::new(), 0);
            while let Some((.., thing)) = rest
                .get(things.len())
                .filter(|_| things.len() < REQUEST.0 && bytes < REQUEST.1)
            {
                bytes += thing.encoded_len();
                things.push(thing.clone());
            }
            let generation = self.generation() as u32;
            let request = Browse::Register(Registrations {
                things,
                generation,
                ..*kind
            });
            let found = self.browse_patiently(Target::Slot(*slot), request).await?;
            let found = found.filter(|it| !it.registered.is_empty()).ok_or_else(unreadable)?;
            results.extend(rest.iter().map(|(_, place, _)| *place).zip(found.registered));
        }
        Ok(results)
    }
}

fn for_shard(thing: &Registration) -> browse::Registration {
    let of_bridge = |name| Some(thing.bridge.as_ref()?.attr(name)?.to_owned());
    let tags = thing.tags.iter().map(|(name, value)| Tag {
        name: name.to_owned(),
        value: value.to_string(),
        is_number: matches!(value, TagValue::Number(_)),
    });
    browse::Registration {
        address: thing.account.to_string(),
        tags: tags.collect(),
        profile: of_bridge("profile"),
        name: of_bridge("name"),
        owner: thing.owner.as_ref().map(BareJid::to_string),
    }
}
