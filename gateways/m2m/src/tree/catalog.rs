//! The catalog: resources that were created through this gateway.
//!
//! A resource is a record in its owner's account, so it counts against that account's quota and is removed with it. A
//! cluster-wide index leads from paths to records. The record is written first and removed first, so an index entry
//! without a record is always stale, and whoever finds one deletes it.

use futures::{StreamExt, TryStreamExt, stream};
use heronry_gateway::{ErrorKind, Gateway, Record, Store, random_id};
use serde::{Deserialize, Serialize};

use super::{
    CONCURRENT_READS, Kind, Resource, SEARCHED_MAX,
    resource::{Stored, prefix, split},
};
use crate::{Result, unless};

#[derive(Serialize, Deserialize)]
struct Entry {
    owner: String,
    id: String,
}

pub(super) struct Catalog {
    gateway: Gateway,
    index: Store,
}

impl Catalog {
    pub(super) fn new(gateway: &Gateway, domain: &str) -> Self {
        Self {
            gateway: gateway.clone(),
            index: gateway.store(&format!("onem2m/{domain}")),
        }
    }

    pub(super) async fn at(&self, path: &str) -> Result<Option<Resource>> {
        self.get(&path_key(path)).await
    }

    /// The application with this AE-ID.
    pub(super) async fn registered(&self, originator: &str) -> Result<Option<Resource>> {
        self.get(&format!("ae:{originator}")).await
    }

    /// Up to `max` children or descendants behind the index key `after`, and the key to go on behind.
    pub(super) async fn page(
        &self,
        path: &str,
        only_children: bool,
        after: Option<&str>,
        max: usize,
    ) -> Result<(Vec<Resource>, Option<String>)> {
        let prefix = format!("path:{}{}", prefix(path), if only_children { "\0" } else { "" });
        let entries = self.index.list_after(&prefix, after, max).await?;
        let next = entries.get(max - 1).map(|last: &Record<Entry>| last.key.clone());
        Ok((self.follow_all(entries).await?, next))
    }

    /// The descendants that have this owner, whose account bounds their number.
    pub(super) async fn descendants_of(&self, path: &str, owner: &str) -> Result<Vec<Resource>> {
        let (mut own, mut after) = (Vec::new(), None::<String>);
        loop {
            let (page, next) = self.page(path, false, after.as_deref(), SEARCHED_MAX).await?;
            own.extend(page.into_iter().filter(|below| below.owner == owner));
            after = next;
            if after.is_none() {
                return Ok(own);
            }
        }
    }

    pub(super) async fn subscriptions(&self, path: &str) -> Result<Vec<Resource>> {
        self.list(&format!("sub:{path}\0")).await
    }

    pub(super) async fn owned_by(&self, owner: &str) -> Result<Vec<Resource>> {
        Ok(self
            .records(owner)?
            .list("", usize::MAX)
            .await?
            .into_iter()
            .map(stored)
            .collect())
    }

    /// Creates or replaces the record. `Conflict` if the path is taken, or the record has changed since it was read.
    pub(super) async fn save(&self, resource: &mut Resource) -> Result<()> {
        let records = self.records(&resource.owner)?;
        if let Some(Stored { id, version }) = resource.stored.clone() {
            let version = records.replace(&id, version, resource).await?;
            resource.stored = Some(Stored { id, version });
            return Ok(());
        }
        let entry = Entry {
            owner: resource.owner.clone(),
            id: random_id(),
        };
        let version = records.put(&entry.id, resource).await?;
        resource.stored = Some(Stored {
            id: entry.id.clone(),
            version,
        });
        for key in keys(resource) {
            if let Err(error) = self.claim(&key, &entry).await {
                self.remove(resource).await?;
                return Err(error);
            }
        }
        Ok(())
    }

    pub(super) async fn remove(&self, resource: &Resource) -> Result<()> {
        let Some(stored) = &resource.stored else { return Ok(()) };
        self.records(&resource.owner)?.delete(&stored.id).await?;
        for key in keys(resource) {
            self.get(&key).await?;
        }
        Ok(())
    }

    async fn claim(&self, key: &str, entry: &Entry) -> Result<u64> {
        self.get(key).await?;
        self.index.create(key, entry).await
    }

    async fn get(&self, key: &str) -> Result<Option<Resource>> {
        match self.index.get(key).await? {
            Some(entry) => self.follow(entry).await,
            None => Ok(None),
        }
    }

    async fn list(&self, prefix: &str) -> Result<Vec<Resource>> {
        self.follow_all(self.index.list(prefix, SEARCHED_MAX).await?).await
    }

    async fn follow_all(&self, entries: Vec<Record<Entry>>) -> Result<Vec<Resource>> {
        let found: Vec<_> = stream::iter(entries)
            .map(|entry| self.follow(entry))
            .buffered(CONCURRENT_READS)
            .try_collect()
            .await?;
        Ok(found.into_iter().flatten().collect())
    }

    async fn follow(&self, entry: Record<Entry>) -> Result<Option<Resource>> {
        let record = self.records(&entry.value.owner)?.get(&entry.value.id).await?;
        if record.is_none() {
            unless(
                &[ErrorKind::Conflict],
                self.index.delete_if(&entry.key, Some(entry.version)).await,
            )?;
        }
        Ok(record.map(stored))
    }

    fn records(&self, owner: &str) -> Result<Store> {
        Ok(self.gateway.store("onem2m").of(&self.gateway.account(owner)?))
    }
}

fn stored(record: Record<Resource>) -> Resource {
    Resource {
        stored: Some(Stored {
            id: record.key,
            version: record.version,
        }),
        ..record.value
    }
}

/// Ordered so that both the children and the descendants of a resource share a prefix.
fn path_key(path: &str) -> String {
    let (parent, name) = split(path);
    format!("path:{}\0{name}", prefix(parent))
}

fn keys(resource: &Resource) -> Vec<String> {
    let mut keys = vec![path_key(&resource.path)];
    keys.extend(
        resource
            .attributes
            .originator
            .as_ref()
            .map(|originator| format!("ae:{originator}")),
    );
    if resource.kind == Kind::Subscription {
        keys.push(format!("sub:{}\0{}", resource.parent(), resource.name()));
    }
    keys
}
