//! Management of the operator's registration keys, for `heronry key`.

use super::{KeyAddress, RegistrationKey, decode, operator};
use crate::engine::account::registration::Registrar;
use crate::engine::{Administered, Effect, Hooks, Io, Transaction};
use heronry_rows::{Rows, RowsError};

/// Keys in one command or answer: with the longest fields they fit into a log entry.
pub const KEYS_AT_ONCE_MAX: usize = 256;

/// A command for the shard of [`operator`]. Each may be repeated, and is answered with [`Administered::Keys`], without
/// secrets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyCommand {
    /// Adds keys; one that exists with the same secret stays as it is. Answers with those whose id is taken, and adds
    /// none if there are any.
    Add(Vec<RegistrationKey>),
    /// Revokes the key of this id. Answers with it, if it exists.
    Revoke(String),
    /// Changes the quota of the key of this id. Answers with it, if it exists.
    SetQuota(String, u64),
    /// Answers with a page of the keys whose ids follow this one.
    List(String),
}

impl<H: Hooks> Registrar<'_, H> {
    pub(crate) fn manage_keys(&mut self, ticket: u64, command: KeyCommand, io: &mut Io<'_>) {
        let mut transaction = Transaction::of(&operator());
        let rows = self.engine.overlay.over(io.rows);
        let keys = (self.engine.feature_level >= crate::levels::REGISTRATION_KEYS)
            .then(|| execute(&mut transaction, command, &rows));
        let result = match keys {
            Some(Ok(mut keys)) => {
                keys.iter_mut().for_each(|key| key.secret.clear());
                Administered::Keys(keys)
            }
            Some(Err(error)) => {
                tracing::error!(%error, "registration keys cannot be read");
                Administered::Unavailable
            }
            None => Administered::Unavailable,
        };
        transaction.cause(Effect::Administered(ticket, result));
        self.router().finish(transaction, io);
    }
}

type Keys = Result<Vec<RegistrationKey>, RowsError>;

fn execute(transaction: &mut Transaction, command: KeyCommand, rows: &dyn Rows) -> Keys {
    match command {
        KeyCommand::Add(keys) => add(transaction, keys, rows),
        KeyCommand::Revoke(id) => change(transaction, &id, rows, |key| key.revoked = true),
        KeyCommand::SetQuota(id, quota) => change(transaction, &id, rows, |key| key.quota = quota),
        KeyCommand::List(after) => {
            let [prefix, from] = ["", &format!("{after}\0")].map(|id| KeyAddress::of_operator(id).row_key());
            rows.scan(&prefix, &from, KEYS_AT_ONCE_MAX)?
                .iter()
                .map(|(_, row)| decode(row))
                .collect()
        }
    }
}

fn add(transaction: &mut Transaction, keys: Vec<RegistrationKey>, rows: &dyn Rows) -> Keys {
    let (mut new, mut taken) = (Vec::new(), Vec::new());
    for key in keys {
        let address = KeyAddress::of_operator(&key.id);
        match address.read(rows)? {
            None => new.push((address, key)),
            Some(stored) if stored.secret == key.secret => {}
            Some(stored) => taken.push(stored),
        }
    }
    if taken.is_empty() {
        for (address, key) in new {
            transaction.put(address.row_key(), &key);
        }
    }
    Ok(taken)
}

fn change(transaction: &mut Transaction, id: &str, rows: &dyn Rows, change: impl FnOnce(&mut RegistrationKey)) -> Keys {
    let address = KeyAddress::of_operator(id);
    let Some(mut key) = address.read(rows)? else {
        return Ok(Vec::new());
    };
    change(&mut key);
    transaction.put(address.row_key(), &key);
    Ok(vec![key])
}
