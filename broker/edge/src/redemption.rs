//! Redemption of a registration key, as the edge drives it: look at the key, hash the password, redeem, confirm.
//!
//! The edge verifies signatures, because they cover the password. The key's quota takes the place of the rate limits of
//! open registration.

use std::collections::BTreeSet;

use super::negotiating::Negotiating;
use super::{Io, Output};
use heronry_broker_engine::engine::Account;
use heronry_broker_engine::engine::account::registration::keys::{KeyAddress, KeyRequest};
use heronry_broker_engine::link::{Conn, ToShard};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::sasl::{DeriveKeys, PasswordJob, ScramHash, ScramKeys};
use heronry_xmpp::stanza::{Condition, StanzaError};
use heronry_xmpp::stream::{self, Authorization, RegisterRequest, ResponderConfig};
use heronry_xmpp::xep::signed_forms::{self, Signature};

/// What the edge keeps between two steps.
pub(super) enum Redemption {
    /// The secret for this signature is awaited.
    Verifying(Box<Signature>, BareJid, DeriveKeys),
    /// The password is being hashed.
    Hashing(KeyAddress, BareJid),
    /// The key's shard has refused; that stands unless the account turns out to be made.
    Refused(StanzaError),
}

impl Negotiating {
    /// XEP-0445 §4.
    pub(super) fn check_invitation(&mut self, conn: Conn, token: &str, io: &mut Io<'_>) {
        let key = KeyAddress::of_token(token, self.responder.domain().unwrap_or_default());
        self.request_key(conn, KeyRequest::Look(key), io);
    }

    pub(super) fn begin_redemption(
        &mut self,
        conn: Conn,
        request: RegisterRequest,
        config: &ResponderConfig,
        io: &mut Io<'_>,
    ) {
        let RegisterRequest {
            account,
            password,
            authorization,
        } = request;
        let mut hashes = Vec::from_iter(config.hashes().collect::<BTreeSet<_>>());
        if hashes.is_empty() {
            // PLAIN alone is checked against keys, too.
            hashes.push(ScramHash::Sha512);
        }
        let job = DeriveKeys::new(password, &hashes, io.random);
        match authorization {
            Some(Authorization::Invitation(token)) => {
                self.hash_password(KeyAddress::of_token(&token, account.domain()), account, job, io);
            }
            Some(Authorization::Signature(signature)) => {
                let key = KeyAddress::of_operator(&signature.consumer_key);
                self.request_key(conn, KeyRequest::Look(key), io);
                self.redemption = Some(Box::new(Redemption::Verifying(signature, account, job)));
            }
            None => {}
        }
    }

    /// The password has been hashed.
    pub(super) fn redeem(&mut self, conn: Conn, keys: Box<[ScramKeys]>, io: &mut Io<'_>) {
        if let Some(Redemption::Hashing(key, jid)) = self.redemption.take().map(|state| *state) {
            let keys = keys.into_vec();
            self.request_key(conn, KeyRequest::Redeem(key, Account { jid, keys }), io);
        }
    }

    /// A shard has answered `request`: takes the next step, or answers the client.
    pub(super) fn key_answered(
        &mut self,
        conn: Conn,
        request: KeyRequest,
        result: Result<String, StanzaError>,
        io: &mut Io<'_>,
    ) -> Vec<stream::Output> {
        let outcome = match (request, self.redemption.take().map(|state| *state)) {
            (KeyRequest::Look(key), Some(Redemption::Verifying(signature, account, job))) => match result {
                Ok(secret) if signature.verify(&secret) => {
                    self.hash_password(key, account, job, io);
                    return Vec::new();
                }
                Err(error) if error.condition != Condition::ItemNotFound => Err(error),
                _ => Err(signed_forms::invalid()),
            },
            (KeyRequest::Redeem(_, account), _) => {
                self.redemption = result.err().map(Redemption::Refused).map(Box::new);
                self.request_key(conn, KeyRequest::Confirm(account), io);
                return Vec::new();
            }
            (KeyRequest::Confirm(_), Some(Redemption::Refused(refusal))) => result.map(drop).map_err(|_| refusal),
            (KeyRequest::Look(_) | KeyRequest::Confirm(_), _) => result.map(drop),
        };
        self.responder.registered(outcome, io.random)
    }

    fn hash_password(&mut self, key: KeyAddress, account: BareJid, job: DeriveKeys, io: &mut Io<'_>) {
        self.redemption = Some(Box::new(Redemption::Hashing(key, account)));
        io.out.push(Output::Password(Box::new(PasswordJob::Derive(job))));
    }

    fn request_key(&mut self, conn: Conn, request: KeyRequest, io: &mut Io<'_>) {
        let entity = request.entity().clone();
        let request = Box::new(request);
        self.ask(entity.as_str(), ToShard::Redeem { conn, request }, io);
    }
}
