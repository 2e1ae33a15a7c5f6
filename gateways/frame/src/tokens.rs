//! Tokens. A token names a record in its account, which holds a [`Grant`]; revoking it deletes the record.

use std::{
    net::IpAddr,
    time::{Duration, SystemTime},
};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use heronry_client::jid::BareJid;
use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq as _;
use tokio_util::sync::CancellationToken;

use crate::{
    Error, ErrorKind, Gateway, Grant, Secret, Session, Store, clock, lock, pool::Proof, psk::Listed, random_id,
};

const PREFIX: &str = "heronry.";
const ID_DIGITS: usize = 12;
const LABEL_BYTES_MAX: usize = 256;
const LIFETIME_MAX: Duration = Duration::from_secs(100 * 365 * 86_400);

/// A token as it is shown once, to its creator.
#[derive(Clone)]
pub struct NewToken {
    /// What lists and revokes it.
    pub id: String,
    /// The bearer token.
    pub token: String,
    /// The same right for DTLS: the PSK identity, of at most 32 bytes.
    pub psk_identity: String,
    /// The pre-shared key: these 16 ASCII characters. Empty if the device has brought its own.
    pub psk_key: String,
    /// When it expires.
    pub expires: Option<SystemTime>,
}

/// A token without its secret.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TokenInfo {
    /// What revokes it.
    pub id: String,
    /// Its creator's note.
    pub label: String,
    /// When it was created.
    pub created: SystemTime,
    /// When it expires.
    pub expires: Option<SystemTime>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Stored {
    info: TokenInfo,
    grant: Grant,
    /// Present if the PSK identity does not name the token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) psk: Option<Listed>,
}

/// The public part of `heronry.ACCOUNT.ID.SIGNATURE`.
pub(crate) struct Token {
    pub(crate) account: BareJid,
    pub(crate) id: String,
}

/// How long a session that a token has opened lasts.
#[derive(Clone)]
pub(crate) struct Validity {
    id: String,
    revoked: CancellationToken,
    expires: Option<SystemTime>,
}

impl Session {
    /// Creates a token that every gateway process accepts until it expires or is revoked, or the password changes.
    ///
    /// # Errors
    /// `Forbidden` in a session that a token or the hook has opened, and at `tokens_per_account_max`.
    pub async fn create_token(&self, label: &str, lifetime: Option<Duration>) -> Result<NewToken, Error> {
        self.create_token_with(label, lifetime, None).await
    }

    /// As [`create_token`](Self::create_token); `psk` is the identity and key that a device has already.
    ///
    /// # Errors
    /// Also `BadRequest` for an identity or key of a wrong size, and `Conflict` if another token has the identity.
    pub async fn create_token_with(
        &self,
        label: &str,
        lifetime: Option<Duration>,
        psk: Option<(&str, &[u8])>,
    ) -> Result<NewToken, Error> {
        if self.token.is_some() || matches!(*self.proof, Proof::Relayed(_)) {
            return Err(Error::new(
                ErrorKind::Forbidden,
                "creating a token takes the account's password",
            ));
        }
        if label.len() > LABEL_BYTES_MAX || lifetime.is_some_and(|lifetime| lifetime > LIFETIME_MAX) {
            let text = format!("a label has at most {LABEL_BYTES_MAX} bytes, a lifetime at most 100 years");
            return Err(Error::new(ErrorKind::BadRequest, text));
        }
        if self.tokens().await?.len() >= self.gateway.limits().tokens_per_account_max {
            return Err(Error::new(
                ErrorKind::Forbidden,
                "the account has too many tokens: revoke one",
            ));
        }
        let (id, created) = (random_id()[..ID_DIGITS].to_owned(), clock::now());
        let expires = lifetime.map(|lifetime| created + lifetime);
        let info = TokenInfo {
            id: id.clone(),
            label: label.to_owned(),
            created,
            expires,
        };
        let token = Token {
            account: self.account().clone(),
            id,
        };
        let (psk_identity, psk_key, psk) = self.gateway.new_psk(&token, psk)?;
        let stored = Stored {
            info,
            grant: self.grant(),
            psk,
        };
        self.gateway
            .tokens_of(self.account())
            .create(&token.id, &stored)
            .await?;
        if stored.psk.is_some()
            && let Err(error) = self.gateway.list_identity(&psk_identity, &token).await
        {
            self.gateway.tokens_of(self.account()).delete(&token.id).await?;
            return Err(error);
        }
        Ok(NewToken {
            token: token.bearer(self.gateway.secret()),
            psk_identity,
            psk_key,
            id: token.id,
            expires,
        })
    }

    /// The account's valid tokens. Expired ones and those of a former password are deleted.
    pub async fn tokens(&self) -> Result<Vec<TokenInfo>, Error> {
        let store = self.gateway.tokens_of(self.account());
        let records = store.list::<Stored>("", usize::MAX).await?;
        // The session lives, so no record is of a later password than its keys.
        self.link.ping().await?;
        let mut valid = Vec::new();
        for Stored { info, grant, psk } in records.into_iter().map(|record| record.value) {
            if !self.is_current(&grant).await || has_passed(info.expires) {
                store.delete(&info.id).await?;
                self.gateway.unlist_identity(psk).await?;
            } else {
                valid.push(info);
            }
        }
        Ok(valid)
    }

    /// Revokes a token and closes its sessions in every gateway process.
    ///
    /// # Errors
    /// `NotFound` when the account has no such token.
    pub async fn revoke_token(&self, id: &str) -> Result<(), Error> {
        let store = self.gateway.tokens_of(self.account());
        let record = store.get::<Stored>(id).await?;
        let record = record.ok_or_else(|| Error::new(ErrorKind::NotFound, "there is no such token"))?;
        store.delete(id).await?;
        self.gateway.announce_revocation(self.account(), id).await?;
        self.gateway.unlist_identity(record.value.psk).await
    }

    /// The token that has opened the session.
    pub fn token(&self) -> Option<String> {
        let token = Token {
            account: self.account().clone(),
            id: self.token.as_ref()?.id.clone(),
        };
        Some(token.bearer(self.gateway.secret()))
    }
}

impl Gateway {
    pub(crate) async fn login_with_token(
        &self,
        protocol: crate::Protocol,
        text: &str,
        peer: Option<IpAddr>,
    ) -> Result<Session, Error> {
        let token = Token::parse(text)
            .filter(|token| token.bearer(self.secret()).as_bytes().ct_eq(text.as_bytes()).into())
            .ok_or_else(Error::unauthorized)?;
        let stored = self.stored_token(&token).await?;
        let mut session = self.login_with_grant_by(Some(protocol), &stored.grant, peer).await?;
        let mut is_first = false;
        let revoked = lock(&session.link.tokens)
            .entry(token.id.clone())
            .or_insert_with(|| {
                is_first = true;
                session.link.closed.child_token()
            })
            .clone();
        // A revocation since the first read has found nothing to cancel.
        if is_first && let Err(error) = self.stored_token(&token).await {
            self.close_token(&token.account, &token.id);
            return Err(error);
        }
        session.token = Some(Validity {
            id: token.id,
            revoked,
            expires: stored.info.expires,
        });
        Ok(session)
    }

    pub(crate) fn close_token(&self, account: &BareJid, id: &str) {
        if let Some(revoked) = self.0.pool.link(account).and_then(|link| lock(&link.tokens).remove(id)) {
            revoked.cancel();
        }
    }

    async fn stored_token(&self, token: &Token) -> Result<Stored, Error> {
        self.valid_token(token).await?.ok_or_else(Error::unauthorized)
    }

    /// The record of a token that is neither revoked nor expired.
    pub(crate) async fn valid_token(&self, token: &Token) -> Result<Option<Stored>, Error> {
        let record = self.tokens_of(&token.account).get::<Stored>(&token.id).await?;
        let stored = record.map(|record| record.value);
        Ok(stored.filter(|stored| !has_passed(stored.info.expires)))
    }

    fn tokens_of(&self, account: &BareJid) -> Store {
        self.store("tokens").of(account)
    }
}

impl Token {
    /// Does not check the signature.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (account, rest) = text.strip_prefix(PREFIX)?.split_once('.')?;
        let account = String::from_utf8(URL_SAFE_NO_PAD.decode(account).ok()?).ok()?;
        Self::new(BareJid::parse(&account).ok()?, rest.split_once('.')?.0)
    }

    pub(crate) fn new(account: BareJid, id: &str) -> Option<Self> {
        let is_id = id.len() == ID_DIGITS && id.bytes().all(|digit| digit.is_ascii_hexdigit());
        is_id.then(|| Self {
            account,
            id: id.to_owned(),
        })
    }

    pub(crate) fn bearer(&self, secret: &Secret) -> String {
        let account = URL_SAFE_NO_PAD.encode(self.account.as_str());
        format!("{PREFIX}{account}.{}.{}", self.id, self.sign(secret, "token"))
    }

    pub(crate) fn sign(&self, secret: &Secret, purpose: &str) -> String {
        secret.sign(purpose, &[self.account.as_str().as_bytes(), self.id.as_bytes()])
    }
}

impl Validity {
    pub(crate) fn is_over(&self) -> bool {
        self.revoked.is_cancelled() || has_passed(self.expires)
    }

    pub(crate) async fn over(&self) {
        match self.expires.map(|expires| expires.duration_since(clock::now())) {
            None => self.revoked.cancelled().await,
            Some(Ok(left)) => self
                .revoked
                .run_until_cancelled(tokio::time::sleep(left))
                .await
                .unwrap_or(()),
            Some(Err(_)) => {}
        }
    }
}

fn has_passed(deadline: Option<SystemTime>) -> bool {
    deadline.is_some_and(|deadline| deadline <= clock::now())
}
