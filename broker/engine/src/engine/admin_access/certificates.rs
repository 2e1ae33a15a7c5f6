//! Certificates of clients that a command has revoked. Every cluster node keeps their ids for its handshakes.

use heronry_rows::{Key, RowsError};

use super::{AccessRows, decode, row_key};
use crate::admin_access::{AccessAnswer, REVOKED_MAX};
use crate::devices::Certificate;
use crate::tables::Table;

impl AccessRows<'_> {
    /// In a full list it takes the place of one that has expired. The answer has it as it is stored.
    pub(super) fn revoke(&mut self, certificate: Certificate) -> Result<AccessAnswer, RowsError> {
        let stored: Option<Certificate> = self.read(&key(&certificate.id))?;
        let is_new = stored.is_none();
        // One that was revoked by its id alone gets its end now.
        let certificate = stored.filter(|it| it.expires > 0).unwrap_or(certificate);
        let all = self.list_revoked()?.certificates;
        if is_new && all.len() >= REVOKED_MAX {
            let Some(expired) = all.iter().find(|it| (1..self.now).contains(&it.expires)) else {
                let refusal = Some(format!(
                    "{REVOKED_MAX} certificates are revoked already: move some to tls.client_crl"
                ));
                return Ok(AccessAnswer {
                    refusal,
                    ..AccessAnswer::default()
                });
            };
            self.transaction.delete(key(&expired.id));
        }
        self.transaction.put(key(&certificate.id), &certificate);
        Ok(answer(vec![certificate]))
    }

    pub(super) fn reinstate(&mut self, id: &[u8]) -> Result<AccessAnswer, RowsError> {
        let stored: Option<Certificate> = self.read(&key(id))?;
        self.transaction.delete(key(id));
        Ok(answer(Vec::from_iter(stored)))
    }

    pub(super) fn list_revoked(&self) -> Result<AccessAnswer, RowsError> {
        // A restore adds those of its backup.
        let rows = self.rows.scan(&key(&[]), &key(&[]), 2 * REVOKED_MAX)?;
        rows.into_iter()
            .map(|(_, row)| decode(row))
            .collect::<Result<_, _>>()
            .map(answer)
    }
}

fn key(id: &[u8]) -> Key {
    row_key(Table::RevokedCertificate, &[id])
}

fn answer(certificates: Vec<Certificate>) -> AccessAnswer {
    AccessAnswer {
        certificates,
        ..AccessAnswer::default()
    }
}
