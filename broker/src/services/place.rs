//! Placement of a backup's rows: the phase and the shard that restore each.

use crate::pubsub::shard::{node_of_leftover, subscriber_of_digest};
use crate::pubsub::topic::rows::topic_of_retained;
use heronry_broker_engine::engine::account::subscription::states::Verb;
use heronry_broker_engine::engine::federation::queued_stanza;
use heronry_broker_engine::engine::streams::digests;
use heronry_broker_engine::engine::streams::rows::part_in;
use heronry_broker_engine::engine::{Phase, ShardMap};
use heronry_broker_engine::link::pubsub::PubsubEffect;
use heronry_broker_engine::link::streams::shard_of_part;
use heronry_broker_engine::link::{Durable, is_room_effect};
use heronry_broker_engine::policy::FIRST_SHARD;
use heronry_broker_engine::tables::{Afterwards, OnRestore, OwnSlot, SHARD_SLOTS, Table};
use heronry_broker_engine::tables::{RestorePlace, UnknownRow};
use heronry_rows::Value;
use heronry_xmpp::jid;

/// The phase and the shard in which a row of a backup is restored; `None`: it is left out.
///
/// # Errors
/// When it is not a row that this program knows.
pub fn place_of(key: &[u8], value: &Value, map: &ShardMap) -> Result<Option<RestorePlace>, UnknownRow> {
    let damaged = || UnknownRow::Damaged(key.escape_ascii().to_string());
    let slot = key.first_chunk::<2>().map(|slot| u16::from_be_bytes(*slot));
    let slot = slot.filter(|_| key.len() > 2).ok_or_else(damaged)?;
    let Some(table) = Table::of_key(key) else {
        return Err(UnknownRow::Table(key.escape_ascii().to_string()));
    };
    let in_slot = |phase, first| {
        let shard = (slot < SHARD_SLOTS).then(|| map.shard_of(slot)).ok_or_else(damaged)?;
        let shard = Some(shard);
        Ok(Some(RestorePlace { phase, first, shard }))
    };
    let owner = OwnSlot::of_key(key).map(OwnSlot::shard);
    match table.on_restore() {
        OnRestore::BelongingFirst => in_slot(Phase::Belongings, true),
        // Each shard makes its copy of it.
        OnRestore::Belonging if table == Table::ThingAccess => Ok(Some(RestorePlace {
            phase: Phase::Belongings,
            first: false,
            shard: None,
        })),
        OnRestore::Belonging => in_slot(Phase::Belongings, false),
        OnRestore::Account => in_slot(Phase::Accounts, false),
        OnRestore::Catalog => Ok((owner == Some(FIRST_SHARD)).then_some(RestorePlace {
            phase: Phase::Belongings,
            first: true,
            shard: None,
        })),
        OnRestore::WithPart => Ok(Some(RestorePlace {
            phase: Phase::Belongings,
            first: false,
            shard: Some(shard_of_part(part_in(key).ok_or_else(damaged)?.part, map.shards())),
        })),
        OnRestore::MadeAnew | OnRestore::BeginsAnew | OnRestore::LeftOut(_) => Ok(None),
        OnRestore::Afterwards(afterwards) => {
            let of = |address: &str| Some(map.shard_of(jid::slot(address)));
            let shard = match afterwards {
                Afterwards::Everywhere => None,
                Afterwards::FirstShard => Some(FIRST_SHARD),
                Afterwards::WithNode if table == Table::MqttRetained => of(topic_of_retained(key).ok_or_else(damaged)?),
                Afterwards::WithNode => Some(map.shard_of(node_of_leftover(value).ok_or_else(damaged)?.slot())),
                Afterwards::WithSubscriber => of(subscriber_of_digest(key).ok_or_else(damaged)?.bare_str()),
                Afterwards::WithHome => Some(map.shard_of(digests::place_in(&key[3..]).ok_or_else(damaged)?.1)),
                // The part that has the device's former events.
                Afterwards::Effects if table == Table::Connection => {
                    Some(shard_of_part(owner.ok_or_else(damaged)?.0.into(), map.shards()))
                }
                Afterwards::Effects if table == Table::FederationQueue => {
                    match queued_stanza(value).ok_or_else(damaged)? {
                        stanza if stanza.kind.is_message() || Verb::of(stanza.kind).is_some() => {
                            of(stanza.from.as_ref().ok_or_else(damaged)?.bare_str())
                        }
                        _ => return Ok(None),
                    }
                }
                Afterwards::Effects if is_room_effect(value) => return Ok(None),
                Afterwards::Effects => match Durable::pubsub_in(value) {
                    Some(effect) => match PubsubEffect::decode(effect).filter(PubsubEffect::is_lasting) {
                        Some(PubsubEffect::Rooted { .. }) => None,
                        Some(effect) => Some(map.shard_of(effect.address().slot())),
                        // The sessions that were to be notified are gone, and subscriber rows are rebuilt.
                        None => return Ok(None),
                    },
                    None => match Durable::decode(value.clone()).ok_or_else(damaged)? {
                        Durable::RoomDispatch(_) | Durable::RoomInbound(_) => return Ok(None),
                        // Routes are made anew. Messages are later than the backup's beginning (`backlog.rs`), and may
                        // be in both shards.
                        Durable::Mqtt(_) => return Ok(None),
                        // All shards get the first one's catalog. A referred message is later than the backup's beginning.
                        Durable::Streams(_) => return Ok(None),
                        // The thing's own row has the change.
                        Durable::Owners(_) => return Ok(None),
                        // The change had not been answered.
                        Durable::Exclusion(_) => return Ok(None),
                        // A restored account reports again, and an aggregator asks again.
                        Durable::Delegation(_) => return Ok(None),
                        // A restored rollout asks again.
                        Durable::Rollout(_) => return Ok(None),
                        // It is for one shard of the former cluster. The device's next report fills its twin.
                        Durable::Retained(_) => return Ok(None),
                        // A restored contract gives its rights again, and the requests that were to be counted are gone.
                        Durable::Trust(_) => return Ok(None),
                        // Done twice it would refund a use that was made; left out, a key counts one too many at worst.
                        Durable::Registration(_) => return Ok(None),
                        // Stanzas of one sender stay in order.
                        Durable::Stanza(stanza) => match &stanza.from {
                            Some(from) => of(from.bare_str()),
                            None => return Ok(None),
                        },
                        Durable::Gone(_) | Durable::Pubsub(_) => None,
                    },
                },
            };
            let phase = Phase::Effects;
            Ok(Some(RestorePlace {
                phase,
                first: false,
                shard,
            }))
        }
    }
}
