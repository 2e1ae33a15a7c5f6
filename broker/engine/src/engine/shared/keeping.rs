//! Keeping: which copies of owners a shard keeps, and the background pass that deletes the others.
//!
//! A shard keeps a copy that is *needed* or *pinned*. It is needed if the thing, its owner or an account in its rules can
//! have a session in the shard, or if the shard has its [own time](super::selling) of the thing's sale.
//! It is pinned if a request has asked for it, or if a node of the shard relies on it.
//!
//! The pass is two migrations. The first *marks*: it pins copies and notes wide accounts, by the shard's fleets, grants and
//! nodes. Until it ends, the shard keeps every copy. The second deletes. Both begin again when a domain becomes shared, and after
//! a split or a restore. A pin is the number of shards, so a split voids all pins.

use heronry_rows::{Key, Value};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::sasl::is_reserved;
use heronry_xmpp::stanza::StanzaError;

use crate::engine::{Engine, Io, Migration, Transaction};
use crate::levels;
use crate::policy::{Callers, CopyRow, Extent, Kept, Subject, ThingAccess, WideRow};
use crate::policy::{grantors_in, pin_copy};
use crate::rows::{EvaluationRows, decode};
use crate::tables::pubsub::of_service;
use crate::tables::{Table, shard_key};

/// Rows that the pass looks at in one tick.
const SLICE: usize = 512;

/// Nodes of one thing that a shard looks at when the thing gets an owner. With more, it keeps the copy.
const NODES_MAX: usize = 16;

/// The tables that marking goes through. The first byte of its cursor is a place in this list.
const MARKED: [Table; 3] = [Table::MqttFleet, Table::TopicGrant, Table::PubsubNodeOfShard];

type Result<T> = std::result::Result<T, StanzaError>;

impl Engine {
    /// Whether this shard may lack copies of owners.
    #[inline]
    pub fn may_lack_copies(&self) -> bool {
        self.shares_owners() && self.has_begun(Migration::NeededOwners)
    }

    /// Whether marking has ended, so that the shard knows which copies it needs.
    pub(super) fn is_marked(&self) -> bool {
        self.is_migrated(Migration::NeededOwners) && self.unmarked_domains().next().is_none() && !self.restores_any()
    }

    /// Whether an address is an account that has its sessions in its own shard, unless it is wide.
    pub(super) fn has_own_shard(&self, address: &str) -> bool {
        let account = address.split_once('@');
        account.is_some_and(|(local, domain)| !is_reserved(local) && self.config.serves(domain))
    }

    /// The pin of a copy that has arrived, which is 0 for none; `None` if the shard does not keep the copy.
    pub(super) fn pin_for(
        &self,
        rows: &EvaluationRows<'_>,
        access: &ThingAccess,
        is_answer: bool,
        has_own_time: bool,
    ) -> Result<Option<u32>> {
        if access.owner.is_empty() || !self.may_lack_copies() {
            return Ok(Some(0));
        }
        let former: Option<CopyRow> = rows.read(&Kept::Copy.key(self.own_slot(), &access.thing))?;
        let is_new_owner = former.as_ref().is_none_or(|former| former.access.since != access.since);
        let has_own_time = has_own_time || (!is_new_owner && former.as_ref().is_some_and(CopyRow::has_own_time));
        // Older programs do not check the age of a last item in its reader's shard.
        let hides_last_items = self.feature_level < levels::SHARED_SALE_TIMES;
        let is_pinned = is_answer
            || former.is_some_and(|former| former.pin == self.pin())
            || (hides_last_items && is_new_owner && !has_own_time && self.has_older_nodes(rows, access)?);
        if is_pinned {
            return Ok(Some(self.pin()));
        }
        Ok((has_own_time || !self.is_marked() || self.is_needed(rows, access)?).then_some(0))
    }

    /// Does the next slice of the pass, if one is due.
    pub(crate) fn prune_copies(&mut self, io: &mut Io<'_>) {
        if !self.has_begun(Migration::NeededOwners) || self.restores_any() {
            return;
        }
        let unmarked = Vec::from_iter(self.unmarked_domains().cloned());
        let migration = match unmarked.is_empty() && self.is_migrated(Migration::NeededOwners) {
            true => Migration::UnneededOwners,
            false => Migration::NeededOwners,
        };
        let cursor = (!unmarked.is_empty()).then(Key::new);
        let Some(cursor) = cursor.or_else(|| self.next_to_migrate(migration)) else {
            return;
        };
        let before = self.rows(io);
        let mut rows = EvaluationRows::new(&before);
        let next = match migration {
            _ if !self.shares_owners() => Ok(None),
            Migration::NeededOwners => self.mark_slice(&mut rows, &cursor),
            _ => self.delete_slice(&mut rows, &cursor),
        };
        // An error is logged, and the next tick tries again.
        let Ok(next) = next else { return };
        let mut transaction = Transaction::of_shard();
        transaction.writes.extend(rows.into_last_writes());
        if !unmarked.is_empty() {
            self.migrated_until(&mut transaction, Migration::UnneededOwners, Some(Key::new()));
        }
        for domain in &unmarked {
            let shards = self.pin();
            self.change_sharing(&mut transaction, domain, |row| row.shards = shards);
        }
        self.migrated_until(&mut transaction, migration, next);
        self.finish(transaction, io);
    }

    fn pin(&self) -> u32 {
        self.config.map.shards().into()
    }

    /// The shared domains for which no pass has begun under the present map.
    fn unmarked_domains(&self) -> impl Iterator<Item = &String> {
        let unmarked = self.sharing.domains.iter().filter(|(_, row)| row.shards != self.pin());
        unmarked.map(|(domain, _)| domain)
    }

    fn is_needed(&self, rows: &EvaluationRows<'_>, access: &ThingAccess) -> Result<bool> {
        let allowing = || access.rules.iter().filter(|rule| rule.extent() != Extent::Nothing);
        if allowing().any(|rule| rule.callers() != Callers::Account) {
            return Ok(true);
        }
        for account in allowing().map(|rule| &rule.name).chain([&access.owner, &access.thing]) {
            if !self.has_own_shard(account)
                || self.config.shard_of(account) == self.id
                || rows.read_bytes(&Kept::Wide.key(self.own_slot(), account))?.is_some()
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether a node of this shard names a thing, and may have values that its new owner must not get.
    fn has_older_nodes(&self, rows: &EvaluationRows<'_>, access: &ThingAccess) -> Result<bool> {
        let (name, domain) = access.thing.split_once('@').unwrap_or_default();
        let service = self.config.pubsub_service_of(domain);
        let service = service.and_then(|service| BareJid::parse(&service).ok());
        let Some((service, rules)) = service.zip(self.config.policies.rules_of(domain)) else {
            return Ok(false);
        };
        for stem in rules.stems_of_thing(name).flatten() {
            let key = of_service(Table::PubsubNodeOfShard, self.own_slot(), &service, &[stem.as_bytes()]);
            let below = [&key[..], b"/"].concat();
            let mut nodes = Vec::from_iter(rows.scan(&below, &below, NODES_MAX)?.into_iter().map(|(key, _)| key));
            nodes.extend(rows.read_bytes(&key)?.map(|_| key));
            for node in &nodes {
                let is_older = || -> Result<bool> {
                    let node = (self.services.node_reliance)(rows.before, &node[3..])?;
                    Ok(node.is_some_and(|node| node.created < access.since))
                };
                if nodes.len() >= NODES_MAX || is_older()? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Returns where the next slice begins.
    fn mark_slice(&self, rows: &mut EvaluationRows<'_>, cursor: &[u8]) -> Result<Option<Key>> {
        let (first, mut from) = cursor.split_first().unwrap_or((&0, &[]));
        let mut left = SLICE;
        for (place, table) in (0..).zip(MARKED).skip((*first).into()) {
            let prefix = shard_key(table, self.own_slot(), &[]);
            let page = rows.scan(&prefix, &[&prefix[..], from].concat(), left)?;
            for (key, value) in &page {
                let rest = &key[prefix.len()..];
                self.mark(rows, table, rest, value)?;
                left -= 1;
                if left == 0 {
                    return Ok(Some([&[place], rest, &[0]].concat().into()));
                }
            }
            from = &[];
        }
        Ok(None)
    }

    /// Marks what one row relies on. `rest` is its key after the table.
    fn mark(&self, rows: &mut EvaluationRows<'_>, table: Table, rest: &[u8], value: &Value) -> Result<()> {
        let (slot, mut accounts) = (self.own_slot(), Vec::new());
        match table {
            Table::MqttFleet => accounts.push(String::from_utf8_lossy(rest).trim_end_matches('\0').to_owned()),
            Table::TopicGrant if rest.is_empty() => {}
            Table::TopicGrant => accounts = grantors_in(value.clone())?,
            _ if let Some(node) = (self.services.node_reliance)(rows.before, rest)? => {
                for thing in self.config.things_named_by(&node.topic) {
                    let copy: Option<CopyRow> = rows.read(&Kept::Copy.key(slot, thing.as_str()))?;
                    if copy.is_some_and(|copy| node.created < copy.since) {
                        pin_copy(rows, slot, &self.config, thing.as_str())?;
                    }
                }
                if let Some(thing) = &node.tenure {
                    pin_copy(rows, slot, &self.config, thing)?;
                }
                accounts.extend(node.reader);
            }
            _ => {}
        }
        for account in accounts.iter().map(|address| Subject::at(address, None).account) {
            let key = Kept::Wide.key(slot, account);
            if self.has_own_shard(account) && !self.is_departing(account) && rows.read_bytes(&key)?.is_none() {
                rows.put(key, &WideRow::default());
            }
        }
        Ok(())
    }

    /// Returns where the next slice begins.
    fn delete_slice(&self, rows: &mut EvaluationRows<'_>, cursor: &[u8]) -> Result<Option<Key>> {
        let prefix = Kept::Copy.key(self.own_slot(), "");
        let page = rows.scan(&prefix, &[&prefix[..], cursor].concat(), SLICE + 1)?;
        let mut written = 0;
        for (number, (key, value)) in page.into_iter().enumerate() {
            if number == SLICE || written >= 2 * SLICE {
                return Ok(Some(key.slice(prefix.len()..)));
            }
            let copy: CopyRow = decode(value)?;
            let access = &copy.access;
            if copy.pin != self.pin() && !copy.has_own_time() && !self.is_needed(rows, access)? {
                written += 2 + access.rules.len();
                ThingAccess::without_owner(&access.thing).copy_into(rows, self.own_slot(), (0, false), None)?;
            }
        }
        Ok(None)
    }
}
