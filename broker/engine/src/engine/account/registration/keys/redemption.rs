//! Redemption of a registration key: the three requests of an edge.

use std::collections::BTreeMap;

use super::{KeyAddress, RegistrationEffect, RegistrationKey, operator};
use crate::engine::account::registration::Registrar;
use crate::engine::account::registration::invitations::may_invite;
use crate::engine::{Account, Effect, Hooks, Io, RefusalReason, Transaction};
use crate::link::{Conn, EdgeId, ToEdge};
use crate::rows::unreadable;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::StanzaError;

/// A step of a registration with a key. Each may be repeated, and is answered by [`ToEdge::Redeemed`].
#[derive(Clone, Debug)]
pub enum KeyRequest {
    /// To the key's shard: asks whether the key is valid, and for its secret.
    Look(KeyAddress),
    /// To the key's shard: counts one use and has the account made. Answered when the account's shard has done its
    /// part.
    Redeem(KeyAddress, Account),
    /// To the account's shard: asks whether the account exists with these credentials.
    Confirm(Account),
}

impl KeyRequest {
    /// The address whose shard answers.
    pub const fn entity(&self) -> &BareJid {
        match self {
            Self::Look(key) | Self::Redeem(key, _) => &key.issuer,
            Self::Confirm(account) => &account.jid,
        }
    }
}

impl<H: Hooks> Registrar<'_, H> {
    pub(crate) fn key_requested(&mut self, edge: EdgeId, conn: Conn, request: &KeyRequest, io: &mut Io<'_>) {
        let mut transaction = Transaction::of(request.entity());
        let result = match request {
            _ if self.engine.is_closed(request.entity().domain()) => Err(StanzaError::recipient_unavailable()),
            KeyRequest::Look(address) => self.key_secret(address, io),
            KeyRequest::Redeem(address, account) => self
                .redeem(&mut transaction, address, account, io)
                .map(|()| String::new()),
            KeyRequest::Confirm(account) => self.confirm_account(account, io).map(|()| String::new()),
        };
        if result.is_err() && !matches!(request, KeyRequest::Confirm(_)) {
            io.count_refusal(RefusalReason::RegistrationKey);
        }
        let answer = |result| Effect::Edge(edge, ToEdge::Redeemed { conn, result });
        transaction.effects.push(match request {
            // A refusal waits, too: a former leader may have used up the key for this very request.
            KeyRequest::Redeem(_, account) => {
                let shard = self.engine.config.shard_of(account.jid.as_str());
                let answers = (answer(result), answer(Err(StanzaError::recipient_unavailable())));
                let awaited = BTreeMap::from([(shard, self.engine.last_durable(shard, io))]);
                Effect::AfterEffects(awaited, Box::new(answers))
            }
            KeyRequest::Look(_) | KeyRequest::Confirm(_) => answer(result),
        });
        self.router().finish(transaction, io);
    }

    fn key_secret(&self, address: &KeyAddress, io: &Io<'_>) -> Result<String, StanzaError> {
        let key = self.unrevoked_key(address, io)?;
        // An exhausted signing key is reported only after the signature has been verified.
        if !key.is_valid(io.now) || (key.is_invitation() && key.is_used_up()) {
            return Err(unknown());
        }
        Ok(key.secret)
    }

    /// XEP-0445 §4: expiry is not checked again.
    fn redeem(
        &mut self,
        transaction: &mut Transaction,
        address: &KeyAddress,
        account: &Account,
        io: &mut Io<'_>,
    ) -> Result<(), StanzaError> {
        let mut key = self.unrevoked_key(address, io)?;
        if !key.covers(&account.jid) {
            return Err(StanzaError::not_acceptable().with_text(format!("only {} can be registered", key.accounts)));
        }
        if key.is_used_up() {
            return Err(StanzaError::not_allowed().with_text("the quota of accounts is used up"));
        }
        key.used += 1;
        transaction.put(address.row_key(), &key);
        self.engine
            .enqueue_registration(transaction, RegistrationEffect::create(address, &key, account), io);
        Ok(())
    }

    fn confirm_account(&self, account: &Account, io: &Io<'_>) -> Result<(), StanzaError> {
        match self.engine.account(&account.jid, io).map_err(unreadable)? {
            Some(row) if row.has(&account.keys) => Ok(()),
            _ => Err(StanzaError::conflict()),
        }
    }

    /// The invitations of an account count as revoked while it is disabled or may not invite.
    fn unrevoked_key(&self, address: &KeyAddress, io: &Io<'_>) -> Result<RegistrationKey, StanzaError> {
        if address.issuer != operator() {
            let issuer = self.engine.account(&address.issuer, io).map_err(unreadable)?;
            if issuer.is_none_or(|row| row.disabled) || !may_invite(&self.engine.config, &(&address.issuer).into()) {
                return Err(unknown());
            }
        }
        let key = address.read(&self.engine.overlay.over(io.rows)).map_err(unreadable)?;
        key.filter(|key| !key.revoked).ok_or_else(unknown)
    }
}

fn unknown() -> StanzaError {
    StanzaError::item_not_found().with_text("the token is invalid or expired")
}
