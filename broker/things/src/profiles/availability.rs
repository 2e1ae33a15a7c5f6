//! Availability: whether a device, or the gateway before it, is online. One will may concern thousands of nodes, so it
//! changes one row, and a read looks at the rows that its fields name.

use std::collections::BTreeMap;

use super::descriptions::DescriptionRow;
use super::digest;
use crate::Result;
use crate::evaluation::Evaluation;
use heronry_broker_engine::levels;
use heronry_broker_engine::profiles::Validity;
use heronry_broker_engine::profiles::mapping::Mapping;
use heronry_broker_engine::rows::read_row;
use heronry_broker_engine::tables::{Table, account_key};
use heronry_rows::{Key, Rows};

/// Why the values of a device that is not available are unknown.
pub(crate) const OFFLINE: &str = "its device is offline";

/// What a topic of availability, or the session of a Sparkplug edge node, has said. Times are the shard's microseconds.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Availability {
    #[prost(bool, tag = "1")]
    pub(super) is_offline: bool,
    /// When it has said that; 0 for never, which counts as online.
    #[prost(uint64, tag = "2")]
    pub(super) at: u64,
    /// How a topic says it, as one boolean.
    #[prost(message, optional, tag = "3")]
    pub(super) mapping: Option<Mapping>,
    /// The descriptions that name that topic.
    #[prost(uint32, tag = "4")]
    users: u32,
    /// When the edge node was born. A device that has not been born since is offline.
    #[prost(uint64, tag = "5")]
    pub(super) born: u64,
    /// When a message was last missed since then, or 0. Older values are unknown.
    #[prost(uint64, tag = "6")]
    pub(super) missed: u64,
    /// The group and the `bdSeq` of that birth.
    #[prost(string, tag = "7")]
    pub(super) group: String,
    #[prost(uint64, optional, tag = "8")]
    pub(super) bd_seq: Option<u64>,
    /// That of its last message.
    #[prost(uint64, optional, tag = "9")]
    pub(super) seq: Option<u64>,
    /// It is not asked for a rebirth again before this.
    #[prost(uint64, tag = "10")]
    pub(super) asked_until: u64,
    /// Its last message did not fit the format or the schema of its topic.
    #[prost(bool, tag = "11")]
    pub(super) is_invalid: bool,
}

impl Availability {
    /// The id of the one with this mapping, which all entities with the same share.
    pub(super) fn id_of(mapping: &Mapping) -> u64 {
        digest(&prost::Message::encode_to_vec(mapping))
    }

    pub(super) fn load(cx: &Evaluation<'_>, id: u64) -> Result<Self> {
        Ok(cx
            .get::<DescriptionRow>(&key(cx, id))?
            .and_then(|row| row.availability)
            .unwrap_or_default())
    }

    /// Keeps what it has said, unless an older program may lead the shard: that would leave it as it is.
    pub(super) fn note(self, cx: &mut Evaluation<'_>, id: u64) -> Result<()> {
        match cx.engine.feature_level() >= levels::RUN_TEMPLATES {
            true => self.store(cx, id),
            false => Ok(()),
        }
    }

    /// Counts a description that begins to name a topic.
    pub(super) fn hold(cx: &mut Evaluation<'_>, id: u64, mapping: Mapping) -> Result<()> {
        let old = Self::load(cx, id)?;
        Self {
            users: old.users + 1,
            mapping: Some(mapping),
            ..old
        }
        .store(cx, id)
    }

    /// The opposite of [`Self::hold`].
    pub(super) fn release(cx: &mut Evaluation<'_>, id: u64) -> Result<()> {
        match Self::load(cx, id)? {
            old if old.users > 1 => Self {
                users: old.users - 1,
                ..old
            }
            .store(cx, id),
            _ => cx.delete::<DescriptionRow>(&key(cx, id)),
        }
    }

    fn store(self, cx: &mut Evaluation<'_>, id: u64) -> Result<()> {
        let row = DescriptionRow {
            availability: Some(self),
            ..DescriptionRow::default()
        };
        row.put(cx, &key(cx, id))
    }
}

/// Tells for the fields of one read whether their values hold.
pub(crate) struct Judge<'c> {
    load: Box<dyn Fn(u64) -> Result<Availability> + 'c>,
    known: BTreeMap<u64, Availability>,
    now: u64,
}

impl<'c> Judge<'c> {
    pub(crate) fn new(cx: &'c Evaluation<'_>) -> Self {
        Self {
            load: Box::new(move |id| Availability::load(cx, id)),
            known: BTreeMap::new(),
            now: cx.now,
        }
    }

    /// For a reader of an account's rows that is no evaluation.
    pub(crate) fn over(rows: &'c dyn Rows, home: &'c str, now: u64) -> Self {
        let load = move |id| {
            let row: Option<DescriptionRow> = read_row(rows, &key_at(home, id))?;
            Ok(row.and_then(|row| row.availability).unwrap_or_default())
        };
        Self {
            load: Box::new(load),
            known: BTreeMap::new(),
            now,
        }
    }

    pub(crate) fn now(&self) -> u64 {
        self.now
    }

    /// Why a value that was received at this time does not hold, and since when.
    pub(crate) fn doubt(&mut self, validity: &Validity, received: u64) -> Result<Option<(&'static str, u64)>> {
        for id in &validity.availabilities {
            if !self.known.contains_key(id) {
                self.known.insert(*id, (self.load)(*id)?);
            }
        }
        let doubt = |it: &Availability| match it.is_offline || received < it.born {
            _ if it.is_invalid => Some(("the message about its availability is invalid", it.at)),
            true => Some((OFFLINE, it.at)),
            false => (received < it.missed && !validity.is_presence).then_some(("a later message is lost", it.missed)),
        };
        let mut heard = validity
            .availabilities
            .iter()
            .filter_map(|id| self.known.get(id))
            .filter(|it| it.at > 0);
        Ok(match &*validity.mode {
            "all" => heard.find_map(doubt),
            "any" => heard.map(doubt).min().flatten(),
            _ => heard.max_by_key(|it| it.at).and_then(doubt),
        })
    }
}

fn key(cx: &Evaluation<'_>, id: u64) -> Key {
    key_at(cx.home.as_str(), id)
}

/// No topic has a `+`.
fn key_at(home: &str, id: u64) -> Key {
    account_key(Table::ThingDescription, home, format!("+{id:x}").as_bytes())
}
