//! Multicast of notifications: a foreign domain that offers XEP-0033 gets a notification once, with its recipients.
//!
//! A domain is asked when it has several subscribers of one node. The answer is a row, so the next leader replays a
//! notification in the form that it had, and its repeat is recognized.

use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message;

use crate::PubsubService;
use heronry_broker_engine::engine::account::disco::NS_INFO;
use heronry_broker_engine::engine::foreign::{Outgoing, domain_of, hash};
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::link::pubsub::Notify;
use heronry_broker_engine::tables::{Table, account_key};
use heronry_rows::{Key, Rows};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{IqType, Stanza};
use heronry_xmpp::xml::Element;

const NS: &str = "http://jabber.org/protocol/address";

/// The id of the disco#info request.
const QUESTION: &str = "multicast";

/// Recipients of one stanza: as many as every service takes (XEP-0033 §9).
const RECIPIENTS_MAX: usize = 20;

/// Bytes of a notification that is multicast. Services bound the size of all copies together.
const BYTES_MAX: usize = 8 << 10;

/// How long an answer counts, in microseconds: a day (XEP-0033 §2.3).
const KEEP: u64 = 24 * 3600 * 1_000_000;

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct MulticastRow {
    /// When the domain was asked, in the shard's microseconds.
    #[prost(uint64, tag = "1")]
    asked: u64,
    /// Notifications with a later stamp are multicast; absent while the domain is not known to offer it.
    #[prost(uint64, optional, tag = "2")]
    since: Option<u64>,
}

fn key(domain: &BareJid) -> Key {
    account_key(Table::ForeignMulticast, domain.as_str(), &[])
}

impl PubsubService<'_> {
    /// Sends a notification to foreign subscribers, whose domains are in this shard.
    pub(super) fn notify_foreign(&mut self, notify: &Notify, stamp: u64, subscribers: Vec<Jid>, io: &mut Io<'_>) {
        let mut by_domain: BTreeMap<BareJid, Vec<Jid>> = BTreeMap::new();
        for subscriber in subscribers {
            by_domain.entry(domain_of(&subscriber)).or_default().push(subscriber);
        }
        for (domain, subscribers) in by_domain {
            // A multicast service delivers to the accounts of its domain.
            let (mut together, mut alone): (Vec<Jid>, Vec<Jid>) =
                subscribers.into_iter().partition(|jid| jid.local().is_some());
            if together.len() < 2 || !self.is_multicast(notify, stamp, &domain, io) {
                alone.append(&mut together);
            }
            for recipients in together.chunks(RECIPIENTS_MAX) {
                let number = recipients.iter().fold(stamp, |number, jid| {
                    hash(&number.to_be_bytes(), jid.as_str().as_bytes())
                });
                let stanza = addressed(&notify.stanza, recipients).with_to(&domain);
                self.engine.send_foreign_now(Outgoing::replayed(stanza, number), io);
            }
            for subscriber in alone {
                let stanza = Stanza::clone(&notify.stanza).with_to(subscriber);
                self.engine.send_foreign_now(Outgoing::replayed(stanza, stamp), io);
            }
        }
    }

    /// Whether the domain gets this notification by multicast. Asks the domain when that is due.
    fn is_multicast(&mut self, notify: &Notify, stamp: u64, domain: &BareJid, io: &mut Io<'_>) -> bool {
        if notify.address.is_of_account() || notify.stanza.size() > BYTES_MAX {
            return false;
        }
        let row = self.multicast_row(domain, io).unwrap_or_default();
        if stamp.saturating_sub(row.asked) > KEEP {
            let mut transaction = Transaction::of(domain);
            transaction.put(key(domain), &MulticastRow { asked: stamp, ..row });
            let question = Stanza::iq(IqType::Get, QUESTION, Some(&Element::new("query", NS_INFO)));
            let question = Arc::new(question.with_from(&notify.address.service).with_to(domain));
            self.engine
                .send_foreign(&mut transaction, Outgoing::durable(question), io);
            self.engine.finish(transaction, io);
        }
        row.since.is_some_and(|since| since < stamp)
    }

    /// Notes whether a foreign domain offers multicast, if its stanza is a disco#info response or the refusal of a
    /// multicast.
    pub(super) fn note_multicast_support(&mut self, domain: &BareJid, stanza: &Stanza, io: &mut Io<'_>) {
        let is_answer = stanza.kind.is_iq() && stanza.id.as_deref() == Some(QUESTION);
        if !(is_answer || stanza.kind.is_message() && stanza.kind.is_error())
            || self.engine.config().shard_of(domain.as_str()) != self.engine.id()
        {
            return;
        }
        let has_feature = |info: Element| info.children().any(|feature| feature.attr("var") == Some(NS));
        let offers = is_answer && stanza.payload_element().is_ok_and(has_feature);
        let row = self.multicast_row(domain, io);
        if let Some(row) = row.filter(|row| row.since.is_some() != offers) {
            let since = offers.then(|| self.engine.stamp(io).0);
            let mut transaction = Transaction::of(domain);
            transaction.put(key(domain), &MulticastRow { since, ..row });
            self.engine.finish(transaction, io);
        }
    }

    fn multicast_row(&self, domain: &BareJid, io: &Io<'_>) -> Option<MulticastRow> {
        MulticastRow::decode(self.engine.rows(io).row(&key(domain)).ok()??).ok()
    }
}

/// The notification with blind copies for its recipients, after the addresses that a chain has given it.
fn addressed(notification: &Stanza, recipients: &[Jid]) -> Stanza {
    let is_header = |child: &Element| child.is("addresses", NS);
    let root = notification.root_element().ok();
    let header = root.and_then(|root| root.into_children().find(is_header));
    let copy = |jid: &Jid| {
        Element::new("address", NS)
            .with_attr("type", "bcc")
            .with_attr("jid", jid.as_str())
    };
    let header = header
        .unwrap_or_else(|| Element::new("addresses", NS))
        .with_children(recipients.iter().map(copy));
    notification.without(is_header).with_appended(&header)
}
