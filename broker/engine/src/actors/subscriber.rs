//! Subscribers as their rows in a shard have them.

use prost::Message;

use crate::actors::audience::Member;
use crate::actors::successor;
use crate::link::pubsub::SubscriberRow;
use crate::link::pubsub::options::Options;
use heronry_rows::{Key, Value};
use heronry_xmpp::jid::Jid;

/// A subscription of an address in this shard.
#[derive(Clone, Debug)]
pub struct Subscriber {
    /// The key of its row.
    pub key: Key,
    /// The subscribed address.
    pub jid: Jid,
    /// The SubID (XEP-0060 §6.1.6).
    pub subid: String,
    /// The settings for its notifications.
    pub row: SubscriberRow,
}

impl Subscriber {
    /// Decodes the subscribers of a node from rows whose key prefix has `prefix` bytes.
    pub fn read_all(rows: Vec<(Key, Value)>, prefix: usize) -> Vec<Self> {
        rows.into_iter().filter_map(|row| Self::read(row, prefix)).collect()
    }

    /// The members of an audience in a read of at most `limit` rows, and the key after them if more may follow. The
    /// subscriptions of one address are notified together, so the last address of a full read is left for the next.
    pub(crate) fn members(rows: Vec<(Key, Value)>, prefix: usize, limit: usize) -> (Vec<(Key, Member)>, Option<Key>) {
        let last = rows.last().filter(|_| rows.len() >= limit);
        let end = last.map(|(key, _)| successor(key));
        let mut addresses: Vec<(Key, Vec<Self>)> = Vec::new();
        for subscriber in Self::read_all(rows, prefix) {
            let key = subscriber.key.slice(..subscriber.key.len() - subscriber.subid.len());
            match addresses.last_mut().filter(|(last, _)| *last == key) {
                Some((_, subscriptions)) => subscriptions.push(subscriber),
                None => addresses.push((key, vec![subscriber])),
            }
        }
        let is_cut = end.is_some() && addresses.len() > 1;
        let next = addresses.pop_if(|_| is_cut).map(|(key, _)| key).or(end);
        let member = |(key, subscriptions)| (key, Member::Subscriber(subscriptions, None));
        (addresses.into_iter().map(member).collect(), next)
    }

    pub(crate) fn read((key, row): (Key, Value), prefix: usize) -> Option<Self> {
        let (jid, subid) = key.get(prefix..).and_then(subscriber_of)?;
        let row = SubscriberRow::decode(row).ok()?;
        Some(Self { key, jid, subid, row })
    }

    /// Its options; all off if the row has none.
    pub fn options(&self) -> Options {
        self.row.options.unwrap_or_default()
    }

    /// The memory that it holds, as an estimate.
    pub(crate) fn bytes(&self) -> usize {
        size_of::<Self>() + self.key.len() + self.jid.as_str().len() + self.subid.len()
    }
}

/// Parses the rest of a subscription's key after the prefix: the address and the SubID.
pub fn subscriber_of(rest: &[u8]) -> Option<(Jid, String)> {
    let zero = rest.iter().position(|byte| *byte == 0)?;
    let (jid, subid) = (rest.get(..zero)?, rest.get(zero + 1..)?);
    let jid = Jid::parse(std::str::from_utf8(jid).ok()?).ok()?;
    Some((jid, std::str::from_utf8(subid).ok()?.to_owned()))
}
