//! Sharing: what the access rules of all shards learn of a thing's owner and of its rules, and the answers that wait for
//! that (`docs/decisions/0047-rights-of-owners.md`).

use std::sync::Arc;

use prost::Message as _;

use crate::bridge::state;
use crate::bridge::twin::TwinRow;
use crate::evaluation::Evaluation;
use crate::index::{By, IndexTerm};
use crate::provisioning::contracts;
use crate::provisioning::rules::RulesRow;
use crate::registry::RecordRow;
use crate::route::Request;
use crate::row::{home_of, node_key};
use crate::{Result, ThingsService};
use heronry_broker_engine::engine::account::management;
use heronry_broker_engine::engine::account::management::AccountRow;
use heronry_broker_engine::engine::hooks::IndexedThings;
use heronry_broker_engine::engine::owners::ANNOUNCED_BYTES_MAX;
use heronry_broker_engine::engine::session::Receipt;
use heronry_broker_engine::engine::{Effect, Io, Transaction, owners};
use heronry_broker_engine::link::Durable;
use heronry_broker_engine::policy::{OwnersEffect, ThingAccess};
use heronry_broker_engine::rows::{read_row, unreadable};
use heronry_broker_engine::tables::{OwnSlot, Table};
use heronry_rows::{Key, Rows, Write};
use heronry_xmpp::stanza::{IqType, Kind, Stanza};
use heronry_xmpp::xep::iot::NodeRef;

/// Records that one tick looks at after their domain has become shared, and the bytes that it sends to each shard.
const SLICE_RECORDS: usize = 512;
const SLICE_BYTES: usize = 32 << 10;

/// Requests that give or take rights. They wait for all shards even if they change nothing, as a repeated one does not.
const ABOUT_RIGHTS: [&str; 7] = [
    "mine",
    "disown",
    "unregister",
    "canReadRule",
    "canControlRule",
    "deleteRule",
    "deleteRules",
];

/// What all shards have to learn of an evaluation that has ended. It notes a change of the owner in any domain, since a
/// policy may name things later, and ends the desired values that have lost their right.
pub(super) fn follow(cx: &mut Evaluation<'_>) -> Result<Option<OwnersEffect>> {
    let is_about_rights = |write: &Write| {
        let table = Table::of_key(write.key());
        matches!(table, Some(Table::ThingRecord | Table::ThingRules | Table::ThingGrant))
    };
    if !cx.rows.writes().iter().any(is_about_rights)
        || cx.engine.feature_level() < heronry_broker_engine::levels::EVERY_THING
        || cx.engine.is_departing(cx.home.as_str())
    {
        return Ok(None);
    }
    if cx.has_any::<TwinRow>(&[])? {
        state::prune(cx)?;
    }
    let key = record_key(cx);
    let [before, after]: [Option<RecordRow>; 2] = [read_row(cx.rows.before, &key)?, cx.get(&key)?];
    let [before, after] = [before, after].map(|record| record.unwrap_or_default().owner);
    // A first owner has the history from before its claim.
    let are_taken_over = before != after && (!before.is_empty() || cx.device()?.changed_hands != 0);
    if are_taken_over {
        let now = cx.now;
        cx.change_device(|device| device.changed_hands = now)?;
    }
    Ok(unannounced(cx)?.map(|access| OwnersEffect {
        things: vec![access],
        are_taken_over,
        ..OwnersEffect::default()
    }))
}

/// The rights at the home's thing, if the shards need them and have others.
fn unannounced(cx: &Evaluation<'_>) -> Result<Option<ThingAccess>> {
    let announced: Option<ThingAccess> = cx.rows.read(&owners::announced_key(cx.home.as_str()))?;
    if announced.is_none() && !cx.engine.shares_owners_of(cx.home.domain()) {
        return Ok(None);
    }
    let mut access = ThingAccess::without_owner(cx.home.as_str());
    let is_there = |account: &str| !cx.engine.is_departing(account);
    let record = cx.get::<RecordRow>(&record_key(cx))?;
    let record = record.filter(|record| !record.owner.is_empty() && is_there(&record.owner) && is_there(&access.thing));
    let Some((record, account)) = record.zip(cx.rows.read::<AccountRow>(&management::key(&cx.home))?) else {
        return Ok(announced.map(|_| access));
    };
    access.owner.clone_from(&record.owner);
    // A removed account of this name may have left values, too.
    access.since = account.created().max(cx.device()?.changed_hands);
    access.rules = RulesRow::of(cx, &record.node)?.for_policy();
    access.rules.extend(contracts::for_policy(cx, &record)?);
    access.rules.retain(|rule| is_there(&rule.name));
    if access.encoded_len() > ANNOUNCED_BYTES_MAX / usize::from(cx.engine.config().map.shards()) {
        (access.rules, access.lacks_rules) = (Vec::new(), true);
    }
    Ok(Some(access).filter(|access| announced.as_ref() != Some(access)))
}

/// The things of a shard whose rows name an account, from a place in the index on, and at most `limit`.
///
/// # Errors
/// When rows cannot be read.
pub fn things_naming(rows: &dyn Rows, slot: OwnSlot, account: &str, from: &[u8], limit: usize) -> IndexedThings {
    let prefix = IndexTerm::mention(account).prefix(slot);
    let entries = rows.scan(&prefix, &[&prefix[..], from].concat(), limit);
    let thing = |(entry, key): (Key, Key)| Ok((entry.slice(prefix.len()..), home_of(&key)?));
    entries.map_err(unreadable)?.into_iter().map(thing).collect()
}

/// The key of the record of the home's device. The records of its nodes give no right to topics.
fn record_key(cx: &Evaluation<'_>) -> Key {
    cx.key::<RecordRow>(node_key(&NodeRef::default()))
}

impl ThingsService<'_> {
    /// Sends the stanzas of an evaluation, after its announcement if it has one.
    pub(super) fn send_caused(
        &mut self,
        transaction: &mut Transaction,
        announcement: Option<OwnersEffect>,
        stanzas: Vec<Stanza>,
        io: &mut Io<'_>,
    ) {
        let changes_rights = announcement.is_some();
        match (announcement, &mut self.things.imported) {
            (Some(effect), Some(imported)) if !effect.are_taken_over => imported.extend(effect.things),
            (Some(effect), _) => self.engine.announce_owners(transaction, effect, io),
            (None, _) => {}
        }
        for stanza in stanzas {
            match changes_rights && stanza.kind == Kind::Iq(IqType::Result) {
                true => self.engine.send_result_when_known(transaction, &stanza, io),
                false => self.engine.durably(transaction, Arc::new(stanza), io),
            }
        }
    }

    /// Answers a request. One that has given or taken a right is answered when all shards know of that.
    pub(super) fn answer_when_known(
        &self,
        transaction: &mut Transaction,
        receipt: Receipt,
        request: &Request,
        replies: Vec<Arc<Stanza>>,
        io: &Io<'_>,
    ) {
        let announces = |effect: &Effect| {
            matches!(
                effect,
                Effect::Durable {
                    effect: Durable::Owners(_),
                    ..
                }
            )
        };
        let is_result = replies.first().is_some_and(|it| it.kind == Kind::Iq(IqType::Result));
        let may_have_announced =
            || ABOUT_RIGHTS.contains(&request.payload.name()) && self.engine.shares_owners_of(request.domain());
        if !(transaction.effects.iter().any(announces) || (is_result && may_have_announced())) {
            return transaction.answer(receipt, replies);
        }
        let error = request.stanza.error(&owners::unconfirmed());
        let late = Effect::Answer(receipt, Vec::from_iter(error.map(Arc::new)));
        self.engine
            .answer_after_all_effects(transaction, Effect::Answer(receipt, replies), late, io);
    }

    /// Announces a slice of the things that were claimed before their domain was shared.
    pub(super) fn share_former_things(&mut self, io: &mut Io<'_>) {
        let Some((domain, from)) = self.engine.next_slice_of_owners() else {
            return;
        };
        // An error is logged, and the next tick tries again.
        if let Ok((things, next)) = self.unannounced_slice(&domain, &from, io) {
            self.engine.announce_slice_of_owners(&domain, things, next, io);
        }
    }

    /// The unannounced things from a place in the index of owners on, and the place after them.
    fn unannounced_slice(&self, domain: &str, from: &[u8], io: &mut Io<'_>) -> Result<(Vec<ThingAccess>, Option<Key>)> {
        let prefix = IndexTerm::new(By::Owner).text(domain).prefix(self.engine.own_slot());
        let rows = self.engine.rows(io);
        let entries = rows.scan(&prefix, &[&prefix[..], from].concat(), SLICE_RECORDS + 1);
        let room = SLICE_BYTES.min(ANNOUNCED_BYTES_MAX / usize::from(self.engine.config().map.shards()));
        let (mut things, mut bytes) = (Vec::new(), 0);
        for (number, (entry, key)) in entries.map_err(unreadable)?.into_iter().enumerate() {
            let cx = Evaluation::new(self.engine, &rows, home_of(&key)?, io.now.0, &mut *io.random);
            let access = if key == record_key(&cx) {
                unannounced(&cx)?
            } else {
                None
            };
            bytes += access.as_ref().map_or(0, ThingAccess::encoded_len);
            if number == SLICE_RECORDS || (bytes > room && !things.is_empty()) {
                return Ok((things, Some(entry.slice(prefix.len()..))));
            }
            things.extend(access);
        }
        Ok((things, None))
    }
}
