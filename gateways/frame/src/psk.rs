//! Pre-shared keys (RFC 4279): the form of a token for DTLS.
//!
//! | identity | key |
//! |---|---|
//! | `ID.NAME`, or `ID` if that is too long | 16 characters, derived from the token |
//! | `ID:ACCOUNT`, which no new token is given | 32 characters, derived from the token |
//! | what a factory has put into the device | sealed in the token's record |
//!
//! An identity that does not name its account is *listed* in the cluster-wide store. The token's record is written
//! first and removed first, so an entry without a valid token is stale, and a look-up that finds one deletes it.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use heronry_client::jid::BareJid;
use serde::{Deserialize, Serialize};

use crate::{Credentials, Error, ErrorKind, Gateway, Store, claims::ignore_conflict, tokens::Token, topic::check_name};

/// What tinydtls takes.
const OWN_IDENTITY_BYTES_MAX: usize = 32;

/// RFC 4279 §5.3.
const IDENTITY_BYTES_MAX: usize = 128;
const KEY_BYTES: std::ops::RangeInclusive<usize> = 8..=64;

/// The pre-shared key of a DTLS identity.
#[derive(Clone)]
pub struct Psk {
    /// The key that the client has to prove.
    pub key: Vec<u8>,
    /// What to log in with once it has done so.
    pub credentials: Credentials,
}

/// A listed identity, in the record of its token.
#[derive(Serialize, Deserialize)]
pub(crate) struct Listed {
    identity: String,
    sealed_key: String,
}

/// Leads from a listed identity to its token.
#[derive(Serialize, Deserialize)]
struct Entry {
    account: String,
    id: String,
}

impl Gateway {
    /// The key of a PSK identity.
    ///
    /// # Errors
    /// `Unauthorized` unless the identity is of a token that is neither revoked nor expired.
    pub async fn psk(&self, identity: &str) -> Result<Psk, Error> {
        if let Some((token, psk)) = self.named_psk(identity)
            && self.valid_token(&token).await?.is_some()
        {
            return Ok(psk);
        }
        self.listed_psk(identity).await?.ok_or_else(Error::unauthorized)
    }

    /// As [`psk`](Self::psk) without asking the broker, so only for an identity that names its account. A revoked token
    /// then fails at the login.
    pub fn derive_psk(&self, identity: &str) -> Option<Psk> {
        self.named_psk(identity).map(|(_, psk)| psk)
    }

    /// The identity of a new token, its key unless that is `given`, and what its record needs if it is to be listed.
    pub(crate) fn new_psk(
        &self,
        token: &Token,
        given: Option<(&str, &[u8])>,
    ) -> Result<(String, String, Option<Listed>), Error> {
        let listed = |identity: &str, key: &[u8]| Listed {
            identity: identity.to_owned(),
            sealed_key: self.secret().seal("psk", key.to_vec()),
        };
        if let Some((identity, key)) = given {
            check_name("a PSK identity", identity, IDENTITY_BYTES_MAX)?;
            if !KEY_BYTES.contains(&key.len()) {
                let text = format!(
                    "a pre-shared key has {} to {} bytes",
                    KEY_BYTES.start(),
                    KEY_BYTES.end()
                );
                return Err(Error::new(ErrorKind::BadRequest, text));
            }
            return Ok((identity.to_owned(), String::new(), Some(listed(identity, key))));
        }
        let name = token
            .account
            .local()
            .filter(|_| token.account.domain() == self.domain());
        let named = format!("{}.{}", token.id, name.unwrap_or_else(|| token.account.as_str()));
        let key = self.short_key(token);
        if named.len() <= OWN_IDENTITY_BYTES_MAX {
            return Ok((named, key, None));
        }
        let listed = listed(&token.id, key.as_bytes());
        Ok((token.id.clone(), key, Some(listed)))
    }

    /// `Conflict` if a valid token has the identity.
    pub(crate) async fn list_identity(&self, identity: &str, token: &Token) -> Result<(), Error> {
        let entry = Entry {
            account: token.account.to_string(),
            id: token.id.clone(),
        };
        let is_free = match self.psk(identity).await {
            Err(error) if error.kind == ErrorKind::Unauthorized => true,
            found => found.map(|_| false)?,
        };
        if is_free && ignore_conflict(self.identities().create(identity, &entry).await)?.is_some() {
            return Ok(());
        }
        Err(Error::new(ErrorKind::Conflict, "another token has this PSK identity"))
    }

    /// The record that had `psk` is deleted.
    pub(crate) async fn unlist_identity(&self, psk: Option<Listed>) -> Result<(), Error> {
        match psk {
            Some(listed) => self.listed_psk(&listed.identity).await.map(drop),
            None => Ok(()),
        }
    }

    fn named_psk(&self, identity: &str) -> Option<(Token, Psk)> {
        let (id, account) = identity.split_once(['.', ':'])?;
        let token = Token::new(self.account(account).ok()?, id)?;
        let key = match identity[id.len()..].starts_with('.') {
            true => self.short_key(&token),
            false => token.sign(self.secret(), "psk"),
        };
        let psk = self.psk_of(&token, key.into_bytes());
        Some((token, psk))
    }

    async fn listed_psk(&self, identity: &str) -> Result<Option<Psk>, Error> {
        if identity.len() > IDENTITY_BYTES_MAX {
            return Ok(None);
        }
        let Some(entry) = self.identities().get::<Entry>(identity).await? else {
            return Ok(None);
        };
        let account = BareJid::parse(&entry.value.account).ok();
        if let Some(token) = account.and_then(|account| Token::new(account, &entry.value.id))
            && let Some(listed) = self.valid_token(&token).await?.and_then(|stored| stored.psk)
        {
            let key = self.secret().unseal("psk", &listed.sealed_key);
            return Ok(key.map(|key| self.psk_of(&token, key)));
        }
        ignore_conflict(self.identities().delete_if(identity, Some(entry.version)).await)?;
        Ok(None)
    }

    /// 96 bits as 16 characters, since clients take a key as text.
    fn short_key(&self, token: &Token) -> String {
        let parts = [token.account.as_str().as_bytes(), token.id.as_bytes()];
        URL_SAFE_NO_PAD.encode(&self.secret().number("short psk", &parts).to_be_bytes()[..12])
    }

    fn psk_of(&self, token: &Token, key: Vec<u8>) -> Psk {
        Psk {
            key,
            credentials: Credentials::token(token.bearer(self.secret())),
        }
    }

    fn identities(&self) -> Store {
        self.store("psk")
    }
}
