//! Keys, sessions and one-time links of the admin port.

use heronry_rows::{Key, RowsError};

use super::{AccessRows, decode, found, row_key};
use crate::admin_access::{
    AccessAnswer, Credential, KEYS_MAX, KeyQuery, OWNER_ID_BYTES, Opening, Proof, SESSIONS_MAX, domain_id,
};
use crate::tables::Table;

/// Sessions of other owners that a new one looks at, to delete those that have expired.
const SWEPT: usize = 16;

/// Bytes that are greater than all that follows a [`domain_id`] in a row's key.
const LAST: [u8; OWNER_ID_BYTES + 32] = [0xff; OWNER_ID_BYTES + 32];

type Found = Result<Option<Credential>, RowsError>;

impl AccessRows<'_> {
    pub(super) fn add_key(&mut self, key: Credential) -> Result<AccessAnswer, RowsError> {
        let refused = |sentence| AccessAnswer {
            refusal: Some(sentence),
            ..AccessAnswer::default()
        };
        if let Some(stored) = self.read(&key_row(&key.proof.owner))? {
            return Ok(found(Some(stored)));
        }
        if !self.is_served(&key) {
            return Ok(refused(format!("there is no domain {}", key.domain)));
        }
        let others = key_row(&domain_id(&key.domain));
        if self.rows.scan(&others, &others, KEYS_MAX)?.len() == KEYS_MAX {
            return Ok(refused(format!("there are {KEYS_MAX} keys already: remove one")));
        }
        self.transaction.put(key_row(&key.proof.owner), &key);
        Ok(found(Some(key)))
    }

    /// Deletes a key with its sessions.
    pub(super) fn remove_key(&mut self, owner: &[u8]) -> Found {
        let key = self.read(&key_row(owner))?;
        if key.is_some() {
            self.transaction.delete(key_row(owner));
            for (row, _) in self.sessions_of(owner)? {
                self.transaction.delete(row);
            }
        }
        Ok(key)
    }

    pub(super) fn list_keys(&self, query: &KeyQuery) -> Result<AccessAnswer, RowsError> {
        let from = key_row((&query.from).max(&query.domain));
        let page = self.rows.scan(&key_row(&query.domain), &from, KEYS_MAX + 1)?;
        let keys = page.into_iter().map(|(_, row)| decode(row));
        let mut credentials = keys.collect::<Result<Vec<Credential>, _>>()?;
        let next = credentials.get(KEYS_MAX).map(|key| key.proof.owner.clone());
        credentials.truncate(KEYS_MAX);
        Ok(AccessAnswer {
            credentials,
            next,
            ..AccessAnswer::default()
        })
    }

    /// The time that the comparison takes can only tell of the hash, from which no secret follows.
    pub(super) fn valid_key(&self, owner: &[u8], hash: &[u8]) -> Found {
        let key: Option<Credential> = self.read(&key_row(owner))?;
        Ok(key.filter(|key| key.proof.hash == hash && self.is_valid(key)))
    }

    pub(super) fn valid_session(&self, proof: &Proof) -> Found {
        let session: Option<Credential> = self.read(&session_row(proof))?;
        let Some(session) = session.filter(|session| self.is_valid(session)) else {
            return Ok(None);
        };
        match &session.key_hash {
            Some(hash) if self.valid_key(&proof.owner, hash)?.is_none() => Ok(None),
            _ => Ok(Some(session)),
        }
    }

    pub(super) fn open(&mut self, Opening { session, link }: Opening) -> Found {
        if let Some(repeated) = self.read(&session_row(&session.proof))? {
            return Ok(Some(repeated));
        }
        let mut own = self.sessions_of(&session.proof.owner)?;
        // The hash is random, so each owner in the domain is looked at now and then.
        let (domain, hash) = (domain_id(&session.domain), &session.proof.hash);
        let near = self.sessions(&domain, &row_key(Table::AdminSession, &[&domain, hash]), SWEPT)?;
        match &link {
            Some(link) if self.valid_session(link)?.is_none() => return Ok(None),
            Some(link) => self.transaction.delete(session_row(link)),
            None if own.len() >= SESSIONS_MAX => {
                own.sort_by_key(|(_, it)| it.expires);
                self.transaction.delete(own.remove(0).0);
            }
            None => {}
        }
        for (row, other) in own.into_iter().chain(near) {
            if other.has_expired(self.now) {
                self.transaction.delete(row);
            }
        }
        self.transaction.put(session_row(&session.proof), &session);
        Ok(Some(session))
    }

    pub(super) fn close(&mut self, proof: &Proof) -> Found {
        let session = self.read(&session_row(proof))?;
        if session.is_some() {
            self.transaction.delete(session_row(proof));
        }
        Ok(session)
    }

    pub(super) fn delete_credentials_of(&mut self, domain: &str) {
        let id = domain_id(domain);
        for table in [Table::ApiKey, Table::AdminSession] {
            self.delete_range(row_key(table, &[&id]), row_key(table, &[&id, &LAST]));
        }
    }

    fn sessions_of(&self, owner: &[u8]) -> Result<Vec<(Key, Credential)>, RowsError> {
        self.sessions(owner, &row_key(Table::AdminSession, &[owner]), SESSIONS_MAX)
    }

    fn sessions(&self, prefix: &[u8], from: &Key, limit: usize) -> Result<Vec<(Key, Credential)>, RowsError> {
        let page = self.rows.scan(&row_key(Table::AdminSession, &[prefix]), from, limit)?;
        page.into_iter().map(|(key, row)| Ok((key, decode(row)?))).collect()
    }

    fn is_valid(&self, credential: &Credential) -> bool {
        !credential.has_expired(self.now) && self.is_served(credential)
    }

    /// A domain's rights end when its removal begins.
    fn is_served(&self, credential: &Credential) -> bool {
        credential.domain.is_empty() || self.config.admits(&credential.domain)
    }
}

fn key_row(owner: &[u8]) -> Key {
    row_key(Table::ApiKey, &[owner])
}

fn session_row(proof: &Proof) -> Key {
    row_key(Table::AdminSession, &[&proof.owner, &proof.hash])
}
