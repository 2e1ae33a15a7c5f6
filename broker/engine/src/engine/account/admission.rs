//! Admission of logins that are verified outside the cluster: which accounts they may enter, and the accounts that they
//! make (docs/decisions/0036-logins.md).

use super::management::{AccountRow, key};
use super::registration::Registrar;
use crate::engine::{Effect, Event, Hooks, Io, OtherSessions, Output, Transaction};
use crate::identity::Identity;
use crate::link::admission::{Admission, Admitted, Refusal};
use crate::link::{Conn, EdgeId, ToEdge};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::sasl::is_reserved;
use heronry_xmpp::xep::gateway_store::SERVICE_ACCOUNT;

impl<H: Hooks> Registrar<'_, H> {
    /// Answers [`ToShard::Admit`](crate::link::ToShard::Admit).
    pub(crate) fn admit(&mut self, edge: EdgeId, conn: Conn, admission: &Admission, io: &mut Io<'_>) {
        let Ok(account) = BareJid::parse(&admission.account) else {
            return;
        };
        let mut transaction = Transaction::of(&account);
        let result = self.admitted_version(&mut transaction, &account, admission, io);
        let answer = |result| {
            let answer = Box::new(Admitted::new(admission.account.clone(), result));
            Effect::Edge(edge, ToEdge::Admitted { conn, answer })
        };
        match transaction
            .effects
            .iter()
            .any(|it| matches!(it, Effect::Durable { .. }))
        {
            // A shard that lags learns of the roles later, and keeps no client from logging in.
            true => self
                .engine
                .answer_after_all_effects(&mut transaction, answer(result), answer(result), io),
            false => transaction.cause(answer(result)),
        }
        self.router().finish(transaction, io);
    }

    fn admitted_version(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        admission: &Admission,
        io: &mut Io<'_>,
    ) -> Result<u64, Refusal> {
        let engine = &mut *self.engine;
        if engine.is_closed(account.domain()) {
            return Err(Refusal::Unavailable);
        }
        let is_ours = |local: &str| is_reserved(local) || local == SERVICE_ACCOUNT;
        if account.local().is_none_or(is_ours) || !engine.config.admits(account.domain()) {
            return Err(Refusal::Reserved);
        }
        let jid = Jid::from(account);
        if !admission.enters_admins && (engine.config.administers_own(&jid) || engine.config.has_cluster_rights(&jid)) {
            return Err(Refusal::Administrator);
        }
        let given = admission
            .given
            .as_ref()
            .filter(|_| engine.feature_level >= crate::levels::STANDING);
        match engine.account(account, io) {
            Ok(Some(row)) if row.disabled => Err(Refusal::Disabled),
            Ok(Some(row)) if row.has_password() && !admission.enters_passwords => Err(Refusal::HasPassword),
            Ok(Some(mut row)) => {
                let (clients, besides) = (self.hooks.client_index(), "");
                let others = OtherSessions { clients, besides };
                if given.is_some_and(|given| engine.give_roles((account.as_str(), &mut row), &given.roles, &others, io))
                {
                    engine.follow_roles(transaction, account.as_str(), &mut row, io);
                    transaction.put(key(account), &row);
                }
                Ok(row.version)
            }
            Ok(None) if !admission.creates => Err(Refusal::UnknownAccount),
            Ok(None) if engine.is_reserved(account, io) => Err(Refusal::Reserved),
            Ok(None) => {
                let at = engine.stamp(io).0;
                let identity = Identity {
                    name: admission.name.clone(),
                    ..Identity::default()
                };
                let mut row = AccountRow::new(at, at, &[]).with_identity(identity);
                row.login_roles = given.map(|given| given.roles.clone()).unwrap_or_default();
                engine.follow_roles(transaction, account.as_str(), &mut row, io);
                transaction.put(key(account), &row);
                io.out.push(Output::Count(Event::Account("made-at-login")));
                Ok(at)
            }
            Err(error) => {
                tracing::error!(%error, "an account cannot be read");
                Err(Refusal::Unavailable)
            }
        }
    }
}
