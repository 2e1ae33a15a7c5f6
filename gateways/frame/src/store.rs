//! The store: JSON records in the broker that all gateway processes share. Writes are quorum-durable and in backups.

use heronry_client::{
    Request, RequestError,
    jid::BareJid,
    stanza::{Condition, ErrorType},
};
use heronry_xmpp::xep::gateway_store::{self, Entry, KEY_BYTES_MAX, Operation, Page, VALUE_BYTES_MAX};
use serde::{Serialize, de::DeserializeOwned};

use crate::{Error, ErrorKind, Gateway};

/// A namespace of records. A key has at most 1024 bytes and a value 32 KiB; an account holds 10 000 records, the
/// cluster-wide store a million.
#[derive(Clone, Debug)]
pub struct Store {
    gateway: Gateway,
    account: BareJid,
    /// What all keys of the namespace begin with.
    prefix: String,
}

/// A value with its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record<T> {
    /// The key within its namespace.
    pub key: String,
    /// The value.
    pub value: T,
    /// Changes with every write; for [`Store::replace`].
    pub version: u64,
}

impl Gateway {
    /// The cluster-wide records of a namespace.
    pub fn store(&self, space: &str) -> Store {
        Store {
            gateway: self.clone(),
            account: self.0.service_account.clone(),
            prefix: format!("{space}\0"),
        }
    }
}

impl Store {
    /// The same namespace in an account. Its records are removed with the account, which cannot read them itself.
    #[must_use]
    pub fn of(&self, account: &BareJid) -> Self {
        Self {
            account: account.clone(),
            ..self.clone()
        }
    }

    /// Reads a record.
    pub async fn get<T: DeserializeOwned>(&self, key: &str) -> Result<Option<Record<T>>, Error> {
        let mut page = self.ask(Operation::Get { key: self.key(key)? }).await?;
        page.entries.pop().map(|entry| self.record(entry)).transpose()
    }

    /// Creates or replaces a record, and returns its version.
    pub async fn put<T: Serialize>(&self, key: &str, value: &T) -> Result<u64, Error> {
        self.write(key, None, encode(value)?).await
    }

    /// As [`put`](Self::put); `Conflict` if the record exists.
    pub async fn create<T: Serialize>(&self, key: &str, value: &T) -> Result<u64, Error> {
        self.replace(key, gateway_store::ABSENT, value).await
    }

    /// As [`put`](Self::put); `Conflict` unless the record has this version.
    pub async fn replace<T: Serialize>(&self, key: &str, version: u64, value: &T) -> Result<u64, Error> {
        self.write(key, Some(version), encode(value)?).await
    }

    /// Deletes a record, and returns whether it existed.
    pub async fn delete(&self, key: &str) -> Result<bool, Error> {
        self.delete_if(key, None).await
    }

    /// As [`delete`](Self::delete); with a version, `Conflict` unless the record has it.
    pub async fn delete_if(&self, key: &str, version: Option<u64>) -> Result<bool, Error> {
        let page = self
            .ask(Operation::Delete {
                key: self.key(key)?,
                version,
            })
            .await?;
        Ok(!page.entries.is_empty())
    }

    /// The first `max` records whose keys begin with `prefix`, ordered by key. Not a snapshot.
    pub async fn list<T: DeserializeOwned>(&self, prefix: &str, max: usize) -> Result<Vec<Record<T>>, Error> {
        self.list_after(prefix, None, max).await
    }

    /// As [`list`](Self::list), behind the key `after`.
    pub async fn list_after<T: DeserializeOwned>(
        &self,
        prefix: &str,
        after: Option<&str>,
        max: usize,
    ) -> Result<Vec<Record<T>>, Error> {
        let start = after.map(|key| self.key(key)).transpose()?.unwrap_or_default();
        let (mut entries, mut more) = (Vec::<Entry>::new(), true);
        while more && entries.len() < max {
            let after = entries.last().map_or(&start, |entry| &entry.key).clone();
            let page = self
                .ask(Operation::List {
                    prefix: self.key(prefix)?,
                    after,
                })
                .await?;
            more = page.more;
            entries.extend(page.entries);
        }
        entries.into_iter().take(max).map(|entry| self.record(entry)).collect()
    }

    /// Whether its account exists. Only a write says so, and this one expects a version that no record has.
    pub(crate) async fn has_account(&self) -> Result<bool, Error> {
        match self.replace("none", u64::MAX, &()).await {
            Err(error) if error.kind == ErrorKind::NotFound => Ok(false),
            Err(error) if error.kind != ErrorKind::Conflict => Err(error),
            _ => Ok(true),
        }
    }

    pub(crate) async fn write(&self, key: &str, version: Option<u64>, value: Vec<u8>) -> Result<u64, Error> {
        let page = self
            .ask(Operation::Put {
                key: self.key(key)?,
                version,
                value,
            })
            .await?;
        let written = page.entries.first().map(|entry| entry.version);
        written.ok_or_else(|| Error::new(ErrorKind::NotFound, "there is no such account"))
    }

    /// An account that does not exist gives an empty page.
    async fn ask(&self, operation: Operation) -> Result<Page, Error> {
        if !self.gateway.serves(&self.account) {
            return Ok(Page::default());
        }
        let request = match operation {
            Operation::Get { .. } | Operation::List { .. } => Request::get(operation.to_element()),
            Operation::Put { .. } | Operation::Delete { .. } => Request::set(operation.to_element()),
        };
        match self
            .gateway
            .own_client()
            .await?
            .request(request.to(&self.account))
            .await
        {
            Err(RequestError::Refused(error))
                if (error.condition, error.type_) == (Condition::ServiceUnavailable, ErrorType::Cancel) =>
            {
                Ok(Page::default())
            }
            answer => Ok(answer?.as_ref().and_then(Page::parse).ok_or(RequestError::Malformed)?),
        }
    }

    fn key(&self, key: &str) -> Result<Vec<u8>, Error> {
        if self.prefix.len() + key.len() > KEY_BYTES_MAX {
            return Err(Error::new(ErrorKind::BadRequest, "the name is too long"));
        }
        Ok([&self.prefix, key].concat().into_bytes())
    }

    fn record<T: DeserializeOwned>(&self, entry: Entry) -> Result<Record<T>, Error> {
        let unreadable = |_| Error::new(ErrorKind::Unavailable, "a stored record cannot be read");
        Ok(Record {
            key: String::from_utf8_lossy(entry.key.get(self.prefix.len()..).unwrap_or_default()).into_owned(),
            value: serde_json::from_slice(&entry.value).map_err(unreadable)?,
            version: entry.version,
        })
    }
}

fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, Error> {
    let json = serde_json::to_vec(value).map_err(|error| Error::new(ErrorKind::BadRequest, error.to_string()))?;
    if json.len() > VALUE_BYTES_MAX {
        return Err(Error::new(
            ErrorKind::TooLarge,
            format!("a record has at most {VALUE_BYTES_MAX} bytes"),
        ));
    }
    Ok(json)
}
