//! Rows of the things service: what each kind declares, and the list of kinds.

use prost::Message;

use super::evaluation::{CountRow, Evaluation};
use super::index::IndexTerm;
use super::{Limits, Result, bridge, calls, device, geo, notices, provisioning, registry, rollouts, updates};
use heronry_broker_engine::rows::Quota;
use heronry_broker_engine::rows::{decode, unreadable};
use heronry_broker_engine::tables::Table;
use heronry_rows::{Key, Value};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::xep::iot::{Generation, NodeRef};
use heronry_xmpp::xml::{self, Element};

/// A kind of row. [`Evaluation`] keeps its index entries and its count as it is put and deleted.
pub(super) trait Row: Message + Default {
    /// Its table.
    const TABLE: Table;

    /// What finds it. A function of the row alone, so that a restore makes the same index.
    fn terms(&self, _home: &BareJid) -> Vec<IndexTerm> {
        Vec::new()
    }

    /// The group in which it is counted, which never changes for a key.
    fn quota(&self, _limits: &Limits) -> Option<Quota> {
        None
    }

    /// Bytes of one row.
    fn bytes_max(limits: &Limits) -> usize {
        limits.row_bytes_max
    }

    /// Its [deadline](IndexTerm::deadline) has come.
    fn expire(self, cx: &mut Evaluation<'_>, key: &Key) -> Result<()> {
        cx.delete::<Self>(key)
    }

    /// An account that it [mentions](IndexTerm::mention) is removed. Afterwards it does not mention it.
    fn forget(self, cx: &mut Evaluation<'_>, key: &Key, _account: &BareJid) -> Result<()> {
        cx.delete::<Self>(key)
    }
}

/// The functions of a [`Row`], for callers that have only a key.
pub(super) struct Kind {
    pub(super) table: Table,
    pub(super) terms: fn(Value, &BareJid) -> Result<Vec<IndexTerm>>,
    pub(super) expire: fn(&mut Evaluation<'_>, &Key) -> Result<()>,
    pub(super) forget: fn(&mut Evaluation<'_>, &Key, &BareJid) -> Result<()>,
}

/// All kinds of rows.
pub(super) static KINDS: [Kind; 24] = [
    Kind::new::<registry::RecordRow>(),
    Kind::new::<registry::teds::TedsRow>(),
    Kind::new::<registry::distributed::SearchRow>(),
    Kind::new::<provisioning::rules::RulesRow>(),
    Kind::new::<provisioning::contracts::GrantsRow>(),
    Kind::new::<provisioning::questions::QuestionRow>(),
    Kind::new::<provisioning::tokens::TokenRow>(),
    Kind::new::<device::DeviceRow>(),
    Kind::new::<notices::NoticeRow>(),
    Kind::new::<calls::CallRow>(),
    Kind::new::<super::commands::CommandRow>(),
    Kind::new::<super::commands::line::LineRow>(),
    Kind::new::<super::profiles::descriptions::DescriptionRow>(),
    Kind::new::<bridge::twin::TwinRow>(),
    Kind::new::<updates::PackageRow>(),
    Kind::new::<updates::SubscriberRow>(),
    Kind::new::<rollouts::RolloutRow>(),
    Kind::new::<rollouts::DocumentRow>(),
    Kind::new::<rollouts::members::MemberRow>(),
    Kind::new::<rollouts::jobs::JobRow>(),
    Kind::new::<geo::ItemRow>(),
    Kind::new::<geo::subscriptions::SubscriptionRow>(),
    Kind::new::<geo::subscriptions::ChangeRow>(),
    Kind::new::<CountRow>(),
];

impl Kind {
    const fn new<R: Row>() -> Self {
        Self {
            table: R::TABLE,
            terms: |value, home| Ok(decode::<R>(value)?.terms(home)),
            expire: |cx, key| cx.existing::<R>(key)?.expire(cx, key),
            forget: |cx, key, account| match cx.home == *account {
                true => cx.delete::<R>(key),
                false => cx.existing::<R>(key)?.forget(cx, key, account),
            },
        }
    }

    pub(super) fn of(key: &[u8]) -> Option<&'static Self> {
        KINDS.iter().find(|kind| Some(kind.table) == Table::of_key(key))
    }
}

/// Whether a key is that of a row of the things service.
pub fn is_row(key: &[u8]) -> bool {
    Kind::of(key).is_some()
}

/// The home of the row with this key.
pub(super) fn home_of(key: &[u8]) -> Result<BareJid> {
    let name = key.get(3..).and_then(|rest| rest.split(|byte| *byte == 0).next());
    BareJid::parse(std::str::from_utf8(name.unwrap_or_default()).map_err(unreadable)?).map_err(unreadable)
}

/// A node as a part of a key; none begins with that of another.
pub(super) fn node_key(node: &NodeRef) -> Vec<u8> {
    format!("{}\0{}\0{}\0", node.id, node.source, node.partition).into_bytes()
}

/// Reads an element that a row keeps.
pub(super) fn stored_element(xml: &[u8]) -> Result<Element> {
    Element::parse(xml, &xml::Limits::trusted()).map_err(unreadable)
}

/// Reads a generation that a row keeps.
pub(super) fn stored_generation(number: u32) -> Generation {
    Generation::ALL.get(number as usize).copied().unwrap_or_default()
}
