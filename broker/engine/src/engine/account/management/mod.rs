//! Account management: an operator's requests about accounts, and their results.

mod identities;
mod import;
mod listing;
mod placeholder;
mod removal;
mod row;
mod sessions;

use std::sync::Arc;

use prost::Message;

use self::row::disabled_key;
use crate::admin_access::{AccessAnswer, AccessRequest};
use crate::domains::{DomainAnswer, DomainRequest};
use crate::engine::account::registration::keys::{KeyCommand, RegistrationKey};
use crate::engine::hooks::{Cause, ClientIndex, Clients, Nodes, Streams as _};
use crate::engine::lifecycle::endings::Ending;
use crate::engine::terms::waiting::Work;
use crate::engine::{
    Awake, Effect, Engine, Findings, HeldToken, Hooks, Inspect, Io, Output, Phase, Restore, Router, TraceStep,
    Transaction,
};
use crate::identity::IdentityChange;
use crate::link::streams;
use crate::policy::{PolicyRequest, RulesAnswer, RulesRequest};
use heronry_rows::{Rows, RowsError, Timestamp, Value, Write};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::sasl::ScramKeys;
use heronry_xmpp::stanza::Stanza;
use heronry_xmpp::stream::StreamError;
use heronry_xmpp::xep::sasl2::UserAgent;

pub use self::import::{Existing, Imported, ImportedAccount};
pub(crate) use self::listing::AccountListing;
pub use self::placeholder::PLACEHOLDER_FOR;
pub use self::row::{AccountRow, key};
pub use self::row::{Listed, accounts_beginning, accounts_of};
pub use self::sessions::SessionInfo;

/// An account as an operator hands it over.
#[derive(Clone, Debug)]
pub struct Account {
    /// Its address; has a localpart.
    pub jid: BareJid,
    /// Its keys, one for each hash it may log in with.
    pub keys: Vec<ScramKeys>,
}

/// An operator's request.
#[derive(Clone, Debug)]
pub enum Administer {
    /// A step of a split; answered by [`Administered::Split`]. Not below feature level 15.
    Split(crate::split::Step),
    /// Creates an account.
    Add(Account),
    /// Replaces an account's keys and ends its sessions.
    SetKeys(Account),
    /// Changes an account's roles and attributes; [`Administered::Full`] if they would be too many. Not below feature
    /// level 12.
    Identify(BareJid, IdentityChange),
    /// Removes an account, its rows and its sessions.
    Delete(BareJid),
    /// Ends an account's sessions and refuses logins until it is enabled. Its data stays.
    Disable(BareJid),
    /// Enables a disabled account.
    Enable(BareJid),
    /// Changes nothing, and is done if the account is enabled. An account that was created later than `since` is
    /// unknown.
    IsActive {
        /// Which account.
        account: BareJid,
        /// A time of its shard.
        since: Timestamp,
    },
    /// Manages registration keys.
    Keys(KeyCommand),
    /// Lists the clients that can log in with a token (XEP-0484).
    Tokens(BareJid),
    /// Makes tokens void. Sessions go on.
    Revoke {
        /// The account that holds the tokens.
        account: BareJid,
        /// Of this client; `None`: of all.
        client: Option<UserAgent>,
    },
    /// Lists the streams and queues for other servers.
    Federation,
    /// Lists sessions.
    Sessions {
        /// Of this account; `None`: of all accounts of the shard, a page of them.
        account: Option<BareJid>,
        /// Where the page begins: `next` of the previous page, or 0.
        from: u32,
    },
    /// Ends a session.
    EndSession {
        /// The session's account.
        account: BareJid,
        /// The session's resource.
        resource: String,
    },
    /// Ends the connection with an address, if this shard has it. An MQTT session stays. Not below feature level 32.
    Disconnect {
        /// The connection's account.
        account: BareJid,
        /// The resource of its session.
        resource: String,
    },
    /// Counts the messages that are stored for an account.
    Messages {
        /// Which account.
        account: BareJid,
        /// Whether to drop a few thousand of them and count only those.
        drop: bool,
    },
    /// Routes a message to the account in its `to`.
    Send(Arc<Stanza>),
    /// Has a pubsub service answer a request, for the nodes of this shard.
    Pubsub(Arc<Stanza>),
    /// Sets a retained value, unless a client has set one or it is the same: then the result is
    /// [`Administered::Exists`]. The refusal of a node is an [`Administered::Reply`].
    Retain(Box<crate::link::mqtt::ImportedValue>),
    /// Begins or continues a live trace.
    Trace {
        /// Names the trace; random.
        id: u64,
        /// The address whose stanzas are traced.
        jid: Jid,
    },
    /// Creates many accounts at once: what they write is one batch.
    Import {
        /// All of this shard. Their rows must fit into an entry together.
        accounts: Arc<[ImportedAccount]>,
        /// What happens to those that exist.
        existing: Existing,
    },
    /// Gives the results that [`Self::Import`] would have, and changes nothing. Not below feature level 30.
    TryImport {
        /// All of this shard.
        accounts: Arc<[ImportedAccount]>,
        /// What would happen to those that exist.
        existing: Existing,
    },
    /// A step of the restore of a backup.
    Restore(Restore),
    /// A question about a session, an account, a topic or the backlog.
    Inspect(Inspect),
    /// Reads or replaces a domain's policy.
    Policy(PolicyRequest),
    /// Reads or changes the keys, sessions and audit entries of the admin port.
    Access(Box<AccessRequest>),
    /// Lists, changes or purges domains.
    Domain(DomainRequest),
    /// A question about a domain's access rules, or a step of a dry run.
    Rules(Box<RulesRequest>),
    /// Reads or changes streams, consumers and sinks. Not below feature level 14.
    Streams(Box<streams::Request>),
}

/// The result of an operator's request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Administered {
    /// Where the shard is in a split.
    Split(crate::split::Progress),
    /// It is committed.
    Done,
    /// An import is committed: the result for each account, in the order of the request.
    Imported(Vec<Imported>),
    /// The existing tokens, or those that were revoked.
    Tokens(Vec<HeldToken>),
    /// The domain pairs of the shard.
    Federation(Vec<crate::federation::PairStatus>),
    /// Registration keys, as described at [`KeyCommand`].
    Keys(Vec<RegistrationKey>),
    /// Sessions.
    Sessions {
        /// In no particular order.
        sessions: Vec<SessionInfo>,
        /// Where the next page begins; `None`: there are no more.
        next: Option<u32>,
    },
    /// Messages that are stored, or that have been dropped.
    Messages {
        /// How many.
        messages: u32,
        /// Their bytes.
        bytes: u64,
    },
    /// The account takes no more messages, roles or attributes, or the shard takes no more traces.
    Full,
    /// The result of a request, or its error.
    Reply(Arc<Stanza>),
    /// The steps that a live trace has recorded since the previous request.
    Traced {
        /// In order.
        steps: Vec<TraceStep>,
        /// How many more there were.
        dropped: u32,
    },
    /// The answer to [`Administer::Inspect`].
    Findings(Box<Findings>),
    /// The answer to [`Administer::Policy`].
    Policy {
        /// The version of the policy that the shard has; 0: it has none.
        version: u64,
        /// Empty unless it was asked for.
        text: String,
        /// The formats and schemas; empty unless they were asked for.
        payloads: heronry_payload::Definitions,
    },
    /// The answer to [`Administer::Access`].
    Access(Box<AccessAnswer>),
    /// The answer to [`Administer::Domain`].
    Domains(DomainAnswer),
    /// The answer to [`Administer::Rules`].
    Rules(Box<RulesAnswer>),
    /// The answer to [`Administer::Streams`].
    Streams(Box<streams::Answer>),
    /// There is such an account already.
    Exists,
    /// There is no such account.
    Unknown,
    /// The shard has no leader here, restores a backup, is being cut, or cannot read its rows: try again.
    Unavailable,
    /// A step of a restore is committed or changes nothing. Holds the shard's phase.
    Restoring(Phase),
    /// The shard has accounts, and a backup is restored only where there are none.
    HasAccounts,
    /// Another backup is being restored, or none.
    OtherRestore,
    /// The data to restore are not rows, or not rows of this shard.
    NotRows,
    /// The answer to [`Restore::Standby`], or the refusal of a dormant shard.
    Standby(Box<crate::standby::Answer>),
}

impl Administer {
    /// The account whose MQTT clients the request ends, and the cause.
    fn ends_clients(&self) -> Option<(BareJid, Cause)> {
        match self {
            Self::Delete(jid) => Some((jid.clone(), Cause::Removed)),
            Self::Disable(jid) => Some((jid.clone(), Cause::Expelled("account-disabled"))),
            Self::SetKeys(account) => Some((account.jid.clone(), Cause::Expelled("password-changed"))),
            _ => None,
        }
    }

    /// The one account that the request concerns; `None` if it concerns many.
    fn account(&self) -> Option<&BareJid> {
        match self {
            Self::Add(Account { jid, .. })
            | Self::SetKeys(Account { jid, .. })
            | Self::Identify(jid, _)
            | Self::Delete(jid)
            | Self::Disable(jid)
            | Self::Enable(jid)
            | Self::IsActive { account: jid, .. }
            | Self::Tokens(jid)
            | Self::Revoke { account: jid, .. }
            | Self::EndSession { account: jid, .. }
            | Self::Disconnect { account: jid, .. }
            | Self::Messages { account: jid, .. } => Some(jid),
            Self::Federation => None,
            Self::Sessions { account, .. } => account.as_ref(),
            Self::Import { .. }
            | Self::TryImport { .. }
            | Self::Split(_)
            | Self::Keys(_)
            | Self::Access(_)
            | Self::Restore(_)
            | Self::Inspect(_)
            | Self::Policy(_)
            | Self::Domain(_)
            | Self::Rules(_)
            | Self::Streams(_)
            | Self::Send(_)
            | Self::Pubsub(_)
            | Self::Retain(_)
            | Self::Trace { .. } => None,
        }
    }
}

impl<H: Hooks> Router<'_, H> {
    /// See `Shard::administer`.
    pub fn administer(&mut self, ticket: u64, request: Administer, io: &mut Io<'_>) {
        if let Administer::Split(step) = request {
            return self.administer_split(ticket, step, io);
        }
        let is_part_of_restore = matches!(
            request,
            Administer::Restore(_) | Administer::Domain(_) | Administer::Access(_)
        );
        let is_serving = self.engine.is_leading() && !self.engine.split.is_draining();
        if let Some(result) = self.engine.refusal_as_dormant(&request).filter(|_| is_serving) {
            return io.out.push(Output::Administered { ticket, result });
        }
        let is_early = match &request {
            Administer::Import { accounts, .. } | Administer::TryImport { accounts, .. }
                if self.engine.restores_domain() =>
            {
                accounts.iter().any(|it| self.engine.restores(it.jid.domain()))
            }
            _ => self.engine.restoring && !is_part_of_restore,
        };
        if !is_serving || is_early {
            let result = Administered::Unavailable;
            return io.out.push(Output::Administered { ticket, result });
        }
        let Some(request) = self.engine.unless_postponed(ticket, request, io) else {
            return;
        };
        if let Some((account, cause)) = request.ends_clients()
            && self.clients().are_many(account.as_str(), cause, io)
        {
            let request = Ending::Administer(ticket, Box::new(request));
            return self.end_clients_first(request, &[account.as_str()], cause, io);
        }
        match request {
            Administer::Restore(step) => self.restore(ticket, step, io),
            Administer::Inspect(question) => self.inspect(ticket, question, io),
            Administer::Policy(request) => self.administer_policy(ticket, request, io),
            Administer::Access(request) => self.administer_access(ticket, *request, io),
            Administer::Domain(request) => self.administer_domain(ticket, request, io),
            Administer::Rules(request) => self.administer_rules(ticket, *request, io),
            Administer::Streams(request) => match request.what {
                Some(streams::What::Retained(page)) => self.nodes().list_retained(ticket, &request.domain, page, io),
                _ => self.streams().administer(ticket, *request, io),
            },
            Administer::Send(message) => self.operator_sends(ticket, &message, io),
            Administer::Pubsub(request) => self.operator_asks_pubsub(ticket, request, io),
            Administer::Retain(value) => self.nodes().import_retained(ticket, &value, io),
            Administer::Trace { id, jid } => {
                let result = self.poll_trace(id, jid, io);
                io.out.push(Output::Administered { ticket, result });
            }
            Administer::Keys(command) => self.registrar().manage_keys(ticket, command, io),
            Administer::Sessions { account, from } => {
                let result = self.list_sessions(account.as_ref(), from, io);
                io.out.push(Output::Administered { ticket, result });
            }
            Administer::Federation => {
                let result = Administered::Federation(self.engine.federation_status());
                io.out.push(Output::Administered { ticket, result });
            }
            // Accounts without a row (XEP-0175) have sessions, too.
            Administer::EndSession { account, resource } => {
                let mut transaction = Transaction::of(&account);
                let result = self.end_session(&mut transaction, &account, &resource, io);
                let is_fleet = self.hooks.client_index().is_fleet(account.as_str());
                let host = is_fleet.then(|| self.engine.config.shard_of(&format!("{account}/{resource}")));
                let after = host
                    .map(|host| (host, self.engine.last_durable(host, io)))
                    .into_iter()
                    .collect();
                let late = Effect::Administered(ticket, Administered::Unavailable);
                transaction.cause(Effect::AfterEffects(
                    after,
                    Box::new((Effect::Administered(ticket, result), late)),
                ));
                self.finish(transaction, io);
            }
            Administer::Disconnect { account, resource } => self.disconnect(ticket, &account, &resource, io),
            Administer::Identify(account, change) => self.change_identity(ticket, &account, &change, io),
            Administer::Import { accounts, existing } => self.import(ticket, &accounts, existing, io),
            Administer::TryImport { accounts, existing } => self.try_import(ticket, &accounts, existing, io),
            request => {
                let mut transaction = request.account().map_or_else(Transaction::of_shard, Transaction::of);
                let ended = request.ends_clients();
                let is_spread = ended.is_some_and(|(account, _)| self.is_spread(&account, io));
                let is_removal = matches!(request, Administer::Delete(_));
                let result = self.administer_account(&mut transaction, request, io);
                // A missing account may have been removed by an earlier try, of which other shards have not heard yet.
                if is_spread || (is_removal && result == Administered::Unknown) {
                    return self.answer_operator(transaction, ticket, result, true, io);
                }
                let late = Effect::Administered(ticket, Administered::Unavailable);
                self.engine
                    .answer_after_revocation(&mut transaction, Effect::Administered(ticket, result), late);
                self.finish(transaction, io);
            }
        }
    }

    /// Ends a transaction with its answer. If the account `is_spread`, that waits until all shards have the change.
    fn answer_operator(
        &mut self,
        mut transaction: Transaction,
        ticket: u64,
        result: Administered,
        is_spread: bool,
        io: &mut Io<'_>,
    ) {
        let answer = Effect::Administered(ticket, result);
        if is_spread {
            let late = Effect::Administered(ticket, Administered::Unavailable);
            self.engine.answer_after_all_effects(&mut transaction, answer, late, io);
        } else {
            transaction.cause(answer);
        }
        self.finish(transaction, io);
    }

    /// Applies a request to the account that the transaction belongs to.
    pub(super) fn administer_account(
        &mut self,
        transaction: &mut Transaction,
        request: Administer,
        io: &mut Io<'_>,
    ) -> Administered {
        // Requests about many accounts never come here: see `administer`.
        let account = request.account().filter(|it| !self.engine.restores(it.domain()));
        let Some(awake) = account.and_then(|it| self.engine.if_awake(it.clone(), io)) else {
            return Administered::Unavailable;
        };
        match (self.engine.account(&awake, io), request) {
            (Err(error), _) => {
                tracing::error!(%error, "an account cannot be read");
                Administered::Unavailable
            }
            // Salts are random, so equal keys mean a repeat of a request that was already executed.
            (Ok(Some(row)), Administer::Add(account) | Administer::SetKeys(account)) if row.has(&account.keys) => {
                Administered::Done
            }
            (Ok(Some(_)), Administer::Add(_)) => Administered::Exists,
            (Ok(Some(row)), Administer::SetKeys(_) | Administer::Enable(_)) if row.is_placeholder() => {
                Administered::Exists
            }
            (Ok(None), Administer::Add(account)) => {
                let at = self.engine.stamp(io);
                // Later than the version of any account that had this address before.
                let mut row = AccountRow::new(at.0, at.0, &account.keys);
                row.is_spelled = self.engine.feature_level >= crate::levels::IDENTITIES;
                transaction.put(key(&account.jid), &row);
                Administered::Done
            }
            (Ok(Some(row)), Administer::SetKeys(account)) => {
                let at = self.engine.stamp(io);
                transaction.put(key(&account.jid), &row.with_keys(at.0, &account.keys));
                self.end_all(transaction, &awake, StreamError::reset(), "password-changed", io);
                Administered::Done
            }
            (Ok(Some(_)), Administer::Delete(_)) => self.remove(transaction, &awake, io),
            (Ok(Some(row)), Administer::Disable(jid)) => {
                if !row.disabled {
                    let version = self.engine.stamp(io).0;
                    transaction.put(key(&jid), &row.disable(version));
                    transaction.put_bytes(disabled_key(&jid), Value::new());
                    self.end_as_disabled(transaction, &awake, io);
                }
                Administered::Done
            }
            (Ok(Some(row)), Administer::Enable(jid)) => {
                if row.disabled {
                    transaction.put(key(&jid), &row.enable());
                    transaction.delete(disabled_key(&jid));
                }
                Administered::Done
            }
            (Ok(Some(row)), Administer::IsActive { since, .. }) if !row.disabled && row.created <= since.0 => {
                Administered::Done
            }
            (Ok(Some(_)), Administer::IsActive { .. }) => Administered::Unknown,
            (Ok(Some(row)), Administer::Tokens(jid)) => self.engine.tokens_held(&jid, row.version, io),
            (Ok(Some(row)), Administer::Revoke { account, client }) => {
                self.engine
                    .revoke_tokens(transaction, &account, client, row.version, io)
            }
            (Ok(Some(_)), Administer::Messages { account, drop }) => {
                let stored = self.stored_messages(transaction, &account, drop, io);
                stored.unwrap_or(Administered::Unavailable)
            }
            (Ok(None), _) => Administered::Unknown,
            // See `administer`: they need no account.
            (
                Ok(_),
                Administer::Import { .. }
                | Administer::TryImport { .. }
                | Administer::Identify(..)
                | Administer::Split(_)
                | Administer::Keys(_)
                | Administer::Access(_)
                | Administer::Restore(_)
                | Administer::Inspect(_)
                | Administer::Policy(_)
                | Administer::Domain(_)
                | Administer::Rules(_)
                | Administer::Streams(_)
                | Administer::Federation
                | Administer::Send(_)
                | Administer::Pubsub(_)
                | Administer::Retain(_)
                | Administer::Trace { .. }
                | Administer::Sessions { .. }
                | Administer::EndSession { .. }
                | Administer::Disconnect { .. },
            ) => Administered::Unavailable,
        }
    }

    pub(crate) fn end_all(
        &mut self,
        transaction: &mut Transaction,
        account: &Awake<BareJid>,
        error: StreamError,
        reason: &'static str,
        io: &mut Io<'_>,
    ) {
        self.clients().expel(transaction, account, reason, io);
        for index in self.engine.sessions.of_account(account).to_vec() {
            self.engine.expel(transaction, index, error.clone(), reason, io);
        }
    }

    fn end_as_disabled(&mut self, transaction: &mut Transaction, jid: &Awake<BareJid>, io: &mut Io<'_>) {
        self.end_all(transaction, jid, StreamError::not_authorized(), "account-disabled", io);
    }
}

/// The version of the credentials that a transaction gives an account, if it writes its row.
pub fn version_written(transaction: &mut Transaction, account: &BareJid) -> Option<u64> {
    match transaction.written(&key(account))? {
        Write::Put(_, row) => AccountRow::decode(&row[..]).ok().map(|row| row.version),
        _ => None,
    }
}

impl Engine {
    /// Returns an operator's request, unless it has to wait until the accounts whose sessions it concerns are awake.
    fn unless_postponed(&mut self, ticket: u64, request: Administer, io: &Io<'_>) -> Option<Administer> {
        if self.are_all_awake() {
            return Some(request);
        }
        let work = |request| Work::Administer(ticket, Box::new(request));
        let gateways = self.config.gateway_account();
        let accounts: Vec<&str> = match &request {
            Administer::Sessions { account: None, .. }
            | Administer::Inspect(Inspect::KeepUnconfirmed(_))
            | Administer::Domain(_)
            | Administer::Rules(_) => {
                self.queue_after_pass(work(request));
                return None;
            }
            // No other account that a restore concerns has sessions.
            Administer::Restore(_) => gateways.iter().map(BareJid::as_str).collect(),
            Administer::Import { accounts, .. } => accounts.iter().map(|it| it.jid.as_str()).collect(),
            Administer::Inspect(Inspect::Session(full) | Inspect::SessionsAt(full)) => {
                full.split('/').take(1).collect()
            }
            Administer::Send(stanza) | Administer::Pubsub(stanza) => stanza.to.iter().map(Jid::bare_str).collect(),
            Administer::Trace { jid, .. } => vec![jid.bare_str()],
            request => request.account().into_iter().map(BareJid::as_str).collect(),
        };
        let Some(account) = self.wake_accounts(accounts.into_iter(), io).map(str::to_owned) else {
            return Some(request);
        };
        self.wait_for(&account, work(request));
        None
    }

    /// Records whether the account blocks any address. The flag is in the account's row, which is read for every login
    /// and every stanza to the account.
    pub(crate) fn note_blocks(&self, transaction: &mut Transaction, account: &BareJid, any: bool, io: &Io<'_>) {
        match self.account(account, io) {
            Ok(Some(row)) if row.blocks != any => transaction.put(key(account), &row.with_blocks(any)),
            Ok(_) => {}
            Err(error) => tracing::error!(%error, "an account cannot be read"),
        }
    }

    /// Whether an account has a block list. A row that cannot be read counts as having one.
    pub(super) fn account_blocks(&self, account: &BareJid, io: &Io<'_>) -> bool {
        // An account whose row cannot be read counts as blocking no address.
        self.account(account, io)
            .map_or(true, |row| row.is_some_and(|row| row.blocks))
    }

    /// The row of an account of this shard, with uncommitted writes.
    pub fn account(&self, account: &BareJid, io: &Io<'_>) -> Result<Option<AccountRow>, RowsError> {
        Self::account_in(&self.overlay.over(io.rows), account)
    }

    /// The row of an account among these rows.
    pub fn account_in(rows: &dyn Rows, account: &BareJid) -> Result<Option<AccountRow>, RowsError> {
        let Some(row) = rows.row(&key(account))? else {
            return Ok(None);
        };
        AccountRow::decode(row)
            .map(Some)
            .map_err(|_| RowsError(format!("the row of {account} is not one of ours")))
    }
}
