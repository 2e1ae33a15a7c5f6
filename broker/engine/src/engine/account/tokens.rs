//! Login tokens of an account's clients (XEP-0484). A client has at most two: the one that it uses, and a newer one
//! that it may not have received (§5.1). They are valid only for the credentials that the account had when they were
//! issued.

use prost::Message;

use crate::engine::account::management::AccountRow;
use crate::engine::{Administered, Engine, Event, Io, Output, Transaction};
use crate::link::{Conn, EdgeId, ToEdge};
use crate::tables::{Table, account_key};
use heronry_rows::{Key, Rows, RowsError, Timestamp};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::random::token;
use heronry_xmpp::sasl::{BindingType, Condition, TokenAnswer, TokenProof};
use heronry_xmpp::xep::fast::{Authenticated, Granted, Token, TokenRequest};
use heronry_xmpp::xep::sasl2::UserAgent;

/// The tokens of one client.
#[derive(Clone, PartialEq, prost::Message)]
struct TokensRow {
    /// The version of the account's credentials for which they were issued.
    #[prost(uint64, tag = "1")]
    version: u64,
    /// The token that was issued last and has not been used yet.
    #[prost(message, optional, tag = "2")]
    newer: Option<TokenRow>,
    /// The token that was used last.
    #[prost(message, optional, tag = "3")]
    current: Option<TokenRow>,
}

#[derive(Clone, PartialEq, prost::Message)]
#[prost(skip_debug)]
struct TokenRow {
    #[prost(string, tag = "1")]
    secret: String,
    /// The name of the channel binding for which it is valid; empty for none.
    #[prost(string, tag = "2")]
    binding: String,
    /// When it expires, in the shard's microseconds.
    #[prost(uint64, tag = "3")]
    expires: u64,
    /// The highest count that a client has used it with.
    #[prost(uint32, tag = "4")]
    count: u32,
    /// The connection that used it last, which may repeat its request after a failover.
    #[prost(uint64, tag = "5")]
    edge_start: u64,
    #[prost(uint64, tag = "6")]
    conn: u64,
    /// Whether its client has invalidated it.
    #[prost(bool, tag = "7")]
    invalid: bool,
}

impl std::fmt::Debug for TokenRow {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TokenRow").finish_non_exhaustive()
    }
}

/// A valid token, without its secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeldToken {
    /// The client that holds it.
    pub client: UserAgent,
    /// The name of the channel binding for which it is valid; empty for connections that are not bound.
    pub binding: String,
    /// When it expires.
    pub expires: Timestamp,
    /// Whether the client has logged in with it.
    pub used: bool,
}

impl TokensRow {
    /// The valid tokens of the row.
    fn held(&self, client: UserAgent, version: u64, now: Timestamp) -> impl Iterator<Item = HeldToken> {
        let tokens = [(&self.current, true), (&self.newer, false)].into_iter();
        let current = self.version == version;
        let good = tokens.filter_map(|(token, used)| Some((token.as_ref()?, used)));
        let good = good.filter(move |(token, _)| current && !token.invalid && token.expires > now.0);
        good.map(move |(token, used)| HeldToken {
            client,
            binding: token.binding.clone(),
            expires: Timestamp(token.expires),
            used,
        })
    }

    /// When the last of its tokens expires.
    fn expires(&self) -> u64 {
        let tokens = [&self.newer, &self.current].into_iter().flatten();
        let good = tokens.filter(|token| !token.invalid);
        good.map(|token| token.expires).max().unwrap_or_default()
    }

    /// Makes the token that matches this proof the current one (§5.1), and returns it with the answer for its client.
    fn used(&mut self, proof: &TokenProof) -> Option<(&mut TokenRow, TokenAnswer)> {
        let newer = self.newer.as_ref().and_then(|token| token.verify(proof));
        let current = self.current.as_ref().and_then(|token| token.verify(proof));
        if newer.is_some() {
            self.current = self.newer.take();
        }
        Some((self.current.as_mut()?, newer.or(current)?))
    }
}

impl TokenRow {
    fn verify(&self, proof: &TokenProof) -> Option<TokenAnswer> {
        // §3.4: a token is valid only for the mechanism for which it was issued.
        let answer = proof.verify(&self.secret);
        answer.filter(|_| binding_name(proof.binding) == self.binding)
    }
}

fn binding_name(binding: Option<BindingType>) -> &'static str {
    binding.map_or("", BindingType::name)
}

fn key(account: &BareJid, agent: UserAgent) -> Key {
    account_key(Table::Tokens, account.as_str(), &agent.0)
}

impl Engine {
    /// Verifies a token, issues one, or both.
    pub(crate) fn tokens(&mut self, edge: EdgeId, conn: Conn, request: &TokenRequest, io: &mut Io<'_>) {
        let mut transaction = Transaction::of(&request.account);
        let result = self.grant(&mut transaction, edge, conn, request, io);
        let result = result.map(Box::new);
        transaction.to_edge(edge, ToEdge::Token { conn, result });
        self.finish(transaction, io);
    }

    fn grant(
        &mut self,
        transaction: &mut Transaction,
        edge: EdgeId,
        conn: Conn,
        request: &TokenRequest,
        io: &mut Io<'_>,
    ) -> Result<Granted, Condition> {
        let unreadable = |error: RowsError| {
            tracing::error!(%error, "tokens cannot be read");
            Condition::TemporaryAuthFailure
        };
        if self.is_closed(request.account.domain()) || self.config.token_lifetime.is_zero() {
            return Err(Condition::TemporaryAuthFailure);
        }
        let account = self.account(&request.account, io).map_err(unreadable)?;
        let row = self
            .tokens_of(&request.account, request.agent, io)
            .map_err(unreadable)?;
        let current = |row: &TokensRow| account.as_ref().is_some_and(|account| account.version == row.version);
        let mut row = row.filter(current).unwrap_or_default();
        let before = row.clone();
        let mut answer = None;
        let mut wants = request.wants;
        match &request.by {
            Authenticated::Already { version } => {
                let still = account.as_ref().is_some_and(|account| account.version == *version);
                if !still {
                    return Err(Condition::NotAuthorized);
                }
            }
            Authenticated::Token {
                proof,
                count,
                invalidate,
            } => {
                // A client without a token is compared with a dummy, so that the refusal takes as long.
                let Some((token, proven)) = row.used(proof) else {
                    let _ = proof.verify("");
                    return Err(Condition::NotAuthorized);
                };
                let again = (token.edge_start, token.conn) == (edge.start, conn.0);
                let replayed = count.is_some_and(|count| count <= token.count);
                if !again && (token.invalid || replayed) {
                    return Err(Condition::NotAuthorized);
                }
                if token.expires <= io.now.0 {
                    return Err(Condition::CredentialsExpired);
                }
                if count.is_some() || *invalidate {
                    token.count = token.count.max(count.unwrap_or_default());
                    (token.edge_start, token.conn) = (edge.start, conn.0);
                }
                token.invalid |= *invalidate;
                answer = Some(proven);
                if *invalidate {
                    // §3.6: a newer token, which the client may not have received, is invalidated too.
                    row.newer = None;
                } else if self.is_old(token, io) {
                    wants = wants.or(Some(proof.binding));
                }
            }
        }
        let Some(AccountRow { version, .. }) = account else {
            return Err(Condition::NotAuthorized);
        };
        let token = wants.map(|binding| self.make_token(binding, io));
        if let Some(token) = &token {
            self.make_room(transaction, request, version, io).map_err(unreadable)?;
            row.version = version;
            // An earlier token that was never used becomes invalid (§3.5).
            row.newer = Some(token.clone());
        }
        if row != before {
            transaction.put(key(&request.account, request.agent), &row);
        }
        Ok(Granted {
            version,
            answer,
            token: token.map(|token| Token {
                secret: token.secret.into(),
                expires: token.expires,
            }),
        })
    }

    fn make_token(&self, binding: Option<BindingType>, io: &mut Io<'_>) -> TokenRow {
        let lifetime = u64::try_from(self.config.token_lifetime.as_micros()).unwrap_or(u64::MAX / 2);
        io.out.push(Output::Count(Event::Account("token-made")));
        TokenRow {
            secret: format!("{}{}", token(io.random), token(io.random)),
            binding: binding_name(binding).to_owned(),
            expires: io.now.0.saturating_add(lifetime),
            ..TokenRow::default()
        }
    }

    /// Whether half of the token's lifetime is over: then its client gets a new one (§3.5).
    fn is_old(&self, token: &TokenRow, io: &Io<'_>) -> bool {
        let left = u128::from(token.expires.saturating_sub(io.now.0));
        left < self.config.token_lifetime.as_micros() / 2
    }

    /// Deletes the invalid tokens of other clients. If the account is still at its limit, also deletes those of the
    /// client whose tokens expire first.
    fn make_room(
        &self,
        transaction: &mut Transaction,
        request: &TokenRequest,
        version: u64,
        io: &Io<'_>,
    ) -> Result<(), RowsError> {
        let max = self.config.limits.tokens_per_account_max;
        let prefix = account_key(Table::Tokens, request.account.as_str(), &[]);
        let own = key(&request.account, request.agent);
        let rows = self.overlay.over(io.rows).scan(&prefix, &prefix, max + 1)?;
        let others = rows.into_iter().filter(|(key, _)| *key != own);
        let read = |(key, row): (Key, _)| (TokensRow::decode(row).unwrap_or_default(), key);
        let (good, void): (Vec<_>, Vec<_>) = others
            .map(read)
            .partition(|(row, _)| row.version == version && row.expires() > io.now.0);
        void.into_iter().for_each(|(_, key)| transaction.delete(key));
        if good.len() >= max
            && let Some((_, key)) = good.into_iter().min_by_key(|(row, _)| row.expires())
        {
            transaction.delete(key);
        }
        Ok(())
    }

    /// Which clients of an account can log in with a token.
    pub(super) fn tokens_held(&self, account: &BareJid, version: u64, io: &Io<'_>) -> Administered {
        let Some(rows) = self.all_tokens(account, io) else {
            return Administered::Unavailable;
        };
        let held = rows.iter().flat_map(|(_, of, row)| row.held(*of, version, io.now));
        Administered::Tokens(held.collect())
    }

    /// Revokes an account's tokens, of one client or of all. Returns those that were valid.
    pub(super) fn revoke_tokens(
        &self,
        transaction: &mut Transaction,
        account: &BareJid,
        client: Option<UserAgent>,
        version: u64,
        io: &Io<'_>,
    ) -> Administered {
        let Some(rows) = self.all_tokens(account, io) else {
            return Administered::Unavailable;
        };
        let mut revoked = Vec::new();
        for (key, of, row) in rows {
            if client.is_none_or(|client| client == of) {
                revoked.extend(row.held(of, version, io.now));
                transaction.delete(key);
            }
        }
        Administered::Tokens(revoked)
    }

    fn all_tokens(&self, account: &BareJid, io: &Io<'_>) -> Option<Vec<(Key, UserAgent, TokensRow)>> {
        let prefix = account_key(Table::Tokens, account.as_str(), &[]);
        // A client that logs in while another client's row is being written may exceed the limit by one.
        let max = self.config.limits.tokens_per_account_max + 1;
        let rows = self.overlay.over(io.rows).scan(&prefix, &prefix, max);
        let rows = rows
            .inspect_err(|error| tracing::error!(%error, "tokens cannot be read"))
            .ok()?;
        let read = |(key, row): (Key, _)| {
            let client = UserAgent(key.get(prefix.len()..)?.try_into().ok()?);
            Some((key, client, TokensRow::decode(row).ok()?))
        };
        Some(rows.into_iter().filter_map(read).collect())
    }

    fn tokens_of(&self, account: &BareJid, agent: UserAgent, io: &Io<'_>) -> Result<Option<TokensRow>, RowsError> {
        let Some(row) = self.overlay.over(io.rows).row(&key(account, agent))? else {
            return Ok(None);
        };
        let row = TokensRow::decode(row);
        row.map(Some)
            .map_err(|_| RowsError(format!("the tokens of {account} are not ours")))
    }
}
