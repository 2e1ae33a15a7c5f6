//! A shard: the accounts and sessions of a set of slots, evaluated in one place and one order.

#[cfg(test)]
pub(crate) mod tests;

pub use crate::engine::{
    AccessLists, Account, Act, Administer, Administered, Audit, BatchNo, Config, Conflict, Event, Existing,
    FEATURE_LEVEL, Findings, HOPS_MAX, HeldToken, INSPECTION_LEVEL, Imported, Inspect, Inspection, Io, IqFromStrangers,
    Lane, Limits, Listed, Loss, OPERATOR_RESOURCE, Output, Phase, Read, Reader, RefusalReason, Relief, Restore,
    RestorePlace, SUCCESSION_LEVEL, Scan, SessionInfo, Shard, ShardMap, SlowSubscriber, Stats, Stop, SubscribersOf,
    Subscription, TraceStep, UnknownRow, Will, accounts_beginning, accounts_of, place_of,
};
