//! The check of offices: once in a term, a shard looks for subscriptions of administrators that an older program has
//! stored without their [mark](crate::office).

use crate::{PubsubService, entity_prefix, node_of_entity};
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::link::address::NodeAddress;
use heronry_rows::{Key, Rows};
use heronry_xmpp::jid::{BareJid, Jid};

/// Administrators and nodes that are looked at in one tick.
const SLICE: usize = 64;

/// What remains of the check.
#[derive(Debug)]
pub(super) struct OfficeCheck {
    /// Services, each with one of its administrators at the beginning. The last is next.
    offices: Vec<(String, String)>,
    /// Where the index of that administrator's nodes goes on.
    from: Option<Key>,
}

impl PubsubService<'_> {
    /// Does the next slice of the check, if there is one.
    pub(super) fn check_offices(&mut self, io: &mut Io<'_>) {
        let mut check = self.pubsub.office_check.take().unwrap_or_else(|| {
            let config = self.engine.config();
            let offices = config.served_domains().flat_map(|domain| {
                let office = |account: &str| Some((config.pubsub_service_of(domain)?, account.to_owned()));
                config.administrators_of(domain).filter_map(office)
            });
            OfficeCheck {
                offices: offices.collect(),
                from: None,
            }
        });
        let mut budget = SLICE;
        while let Some((service, account)) = check.offices.last().filter(|_| budget > 0) {
            if let (Ok(service), Ok(account)) = (BareJid::parse(service), BareJid::parse(account)) {
                let prefix = entity_prefix(self.engine.own_slot(), &service, &account);
                let Ok(rows) = self
                    .engine
                    .rows(io)
                    .scan(&prefix, check.from.as_ref().unwrap_or(&prefix), budget)
                else {
                    break;
                };
                for (node, _) in rows
                    .iter()
                    .filter_map(|(key, _)| node_of_entity(key.get(prefix.len()..)?))
                {
                    self.check_office_at(&NodeAddress::new(service.clone(), node), &account, io);
                }
                check.from = rows.get(budget - 1).map(|(key, _)| [&key[..], &[0]].concat().into());
                budget -= rows.len().max(1);
            }
            check.offices.pop_if(|_| check.from.is_none());
        }
        self.pubsub.office_check = Some(check);
    }

    fn check_office_at(&mut self, address: &NodeAddress, account: &BareJid, io: &mut Io<'_>) {
        let mut transaction = Transaction::of_node(address);
        let failure = "the subscriptions of an administrator cannot be checked";
        self.change_node(&mut transaction, address, &Jid::from(account), failure, io, |node| {
            node.check_office(account)
        });
        if !transaction.writes.is_empty() {
            self.engine.finish(transaction, io);
        }
    }
}
