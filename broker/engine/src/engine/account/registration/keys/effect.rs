//! Durable effects between the shard of a registration key and the shard of the account that it registers.

use std::sync::Arc;

use prost::Message as _;

use super::{KeyAddress, RegistrationKey};
use crate::engine::account::management::{self, AccountRow};
use crate::engine::account::registration::Registrar;
use crate::engine::account::subscription;
use crate::engine::{Account, Act, Audit, Awake, Engine, Event, Hooks, Io, Output, RefusalReason, Transaction};
use crate::link::Durable;
use crate::tables::{Table, account_key};
use heronry_rows::{Key, Rows as _};
use heronry_xmpp::jid::BareJid;

/// A durable effect of one of the two shards for the other.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RegistrationEffect {
    /// The account or issuer that carries it out.
    #[prost(string, tag = "1")]
    pub(crate) to: String,
    #[prost(oneof = "Action", tags = "2, 3, 4, 5")]
    action: Option<Action>,
}

#[derive(Clone, PartialEq, Eq, prost::Oneof)]
enum Action {
    /// The account is made, or the use of the key is refunded.
    #[prost(message, tag = "2")]
    Create(Box<Create>),
    /// The key of this id has registered one account less than it has counted.
    #[prost(string, tag = "3")]
    Refund(String),
    /// This new account becomes a contact.
    #[prost(string, tag = "4")]
    Subscribe(String),
    /// The address is reserved until this time, in microseconds since the Unix epoch (XEP-0401 §6.2).
    #[prost(uint64, tag = "5")]
    Reserve(u64),
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Create {
    #[prost(string, tag = "1")]
    issuer: String,
    #[prost(string, tag = "2")]
    id: String,
    #[prost(message, required, tag = "3")]
    row: AccountRow,
    /// The key is for this address alone, so a reservation does not block it.
    #[prost(bool, tag = "4")]
    named: bool,
    #[prost(bool, tag = "5")]
    subscribes: bool,
}

impl RegistrationEffect {
    fn new(to: &str, action: Action) -> Self {
        Self {
            to: to.to_owned(),
            action: Some(action),
        }
    }

    pub(super) fn create(address: &KeyAddress, key: &RegistrationKey, account: &Account) -> Self {
        let create = Create {
            issuer: address.issuer.to_string(),
            id: address.id.clone(),
            row: AccountRow::new(0, 0, &account.keys),
            named: key.accounts == account.jid.as_str(),
            subscribes: key.subscribes,
        };
        Self::new(account.jid.as_str(), Action::Create(Box::new(create)))
    }

    pub(crate) fn reserve(account: &BareJid, until: u64) -> Self {
        Self::new(account.as_str(), Action::Reserve(until))
    }

    /// The transaction of the entity that carries it out.
    pub(crate) fn transaction(&self) -> Transaction {
        BareJid::parse(&self.to).map_or_else(|_| Transaction::of_shard(), |to| Transaction::of(&to))
    }
}

impl Engine {
    pub(crate) fn enqueue_registration(
        &mut self,
        transaction: &mut Transaction,
        effect: RegistrationEffect,
        io: &mut Io<'_>,
    ) {
        let shard = self.config.shard_of(&effect.to);
        let effect = Durable::Registration(Arc::new(effect));
        self.enqueue_effect(transaction, shard, effect, io);
    }

    /// Whether an invitation holds this address.
    pub(crate) fn is_reserved(&self, account: &BareJid, io: &Io<'_>) -> bool {
        let row = self.overlay.over(io.rows).row(&reservation_key(account));
        row.map_or(true, |row| {
            row.and_then(|row| u64::decode(row).ok())
                .is_some_and(|until| io.now.0 < until)
        })
    }
}

impl<H: Hooks> Registrar<'_, H> {
    pub(crate) fn registration_arrives(
        &mut self,
        transaction: &mut Transaction,
        effect: &RegistrationEffect,
        io: &mut Io<'_>,
    ) {
        let (Ok(to), Some(action)) = (BareJid::parse(&effect.to), &effect.action) else {
            return tracing::error!("a registration effect cannot be read");
        };
        // The effect has waited for its account. If not, it now does so as an effect of this shard.
        let Some(to) = self.engine.if_awake(to, io) else {
            return self.engine.enqueue_registration(transaction, effect.clone(), io);
        };
        match action {
            Action::Create(create) => self.create_with_key(transaction, &to, create, io),
            Action::Refund(id) => {
                let address = KeyAddress {
                    issuer: BareJid::clone(&to),
                    id: id.clone(),
                };
                if let Ok(Some(mut key)) = address.read(&self.engine.overlay.over(io.rows)) {
                    key.used = key.used.saturating_sub(1);
                    transaction.put(address.row_key(), &key);
                }
            }
            Action::Subscribe(contact) if self.engine.account_exists(&to, io) => {
                self.add_invited_contact(transaction, &to, contact, io);
            }
            Action::Reserve(until) if !self.engine.account_exists(&to, io) => {
                transaction.put(reservation_key(&to), until);
            }
            Action::Subscribe(_) | Action::Reserve(_) => {}
        }
    }

    fn create_with_key(
        &mut self,
        transaction: &mut Transaction,
        account: &Awake<BareJid>,
        create: &Create,
        io: &mut Io<'_>,
    ) {
        let reply = |action| RegistrationEffect::new(&create.issuer, action);
        if self.engine.is_closed(account.domain())
            || self.engine.account_exists(account, io)
            || (!create.named && self.engine.is_reserved(account, io))
        {
            let refund = reply(Action::Refund(create.id.clone()));
            return self.engine.enqueue_registration(transaction, refund, io);
        }
        let row = create.row.clone().created_at(self.engine.stamp(io).0);
        transaction.put(management::key(account), &row);
        transaction.delete(reservation_key(account));
        if create.subscribes {
            self.add_invited_contact(transaction, account, &create.issuer, io);
            self.engine
                .enqueue_registration(transaction, reply(Action::Subscribe(account.to_string())), io);
        }
        io.out.push(Output::Count(Event::Service("key-redeemed")));
        io.out.push(Output::Audit(Box::new(Audit {
            actor: account.into(),
            act: Act::RedeemKey,
            subject: create.id.as_str().into(),
        })));
    }

    fn add_invited_contact(
        &mut self,
        transaction: &mut Transaction,
        account: &Awake<BareJid>,
        contact: &str,
        io: &mut Io<'_>,
    ) {
        let Ok(contact) = BareJid::parse(contact) else { return };
        match self.engine.in_account(account, &account.into(), io, |context| {
            subscription::make_mutual(context, &contact)
        }) {
            Ok((writes, consequences)) => {
                transaction.writes.extend(writes);
                self.router().carry_out(transaction, account, None, consequences, io);
            }
            Err(_) => io.count_refusal(RefusalReason::Subscription),
        }
    }
}

fn reservation_key(account: &BareJid) -> Key {
    account_key(Table::Reservation, account.as_str(), &[])
}
