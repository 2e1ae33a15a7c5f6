//! What was revoked or erased after a mark, and would be back after its restore (`docs/decisions/0064-continuous-backup.md`).
//!
//! A cluster that has taken the path over may have begun at any earlier time, so the `history` after a mark has a branch for
//! each cluster. What a branch merely lacks, or has from a restore, is no act of anybody. A `witness` has the rows that tell of
//! acts; `erasures` finds the account that each was about, and `tokens` those of gateways that are gone.

mod erasures;
mod history;
#[cfg(test)]
mod tests;
mod tokens;
mod witness;

use futures::{StreamExt as _, stream};
use heronry_broker::{admin_access::Credential, devices::Certificate, erasure::Erasure, trust::Withdrawal};
use heronry_cluster::Write;
use heronry_xmpp::{hex, jid::BareJid, sasl::ScramKeys};

pub use self::witness::RESTORE_POINT;
use self::{history::History, tokens::TOKENS};
use crate::{Error, Head, Result, Store, written};

/// The revocations and erasures between a mark and the end of its backup. Removed accounts, roles and rules are none:
/// they may be the mistake.
#[derive(Default)]
pub struct Later {
    /// Of clients.
    pub certificates: Vec<Certificate>,
    /// Of the admin port.
    pub keys: Vec<Credential>,
    /// Accounts that were disabled.
    pub disabled: Vec<BareJid>,
    /// Accounts with the keys of their new passwords.
    pub passwords: Vec<(BareJid, Vec<ScramKeys>)>,
    /// Contracts and identities.
    pub withdrawals: Vec<Withdrawal>,
    /// Accounts with what they have published. Where another account has the name at the mark, `before` is set.
    pub erasures: Vec<Erasure>,
    /// Erasures of a later account of a name. The account of the mark stays, but they have destroyed its values up to `before`.
    pub successor_erasures: Vec<Erasure>,
    /// Erasures in a cluster that was restored to the time `before`, and lacked the account. They have destroyed only earlier
    /// values, and do not count as repeated.
    pub foreign_erasures: Vec<Erasure>,
    /// The writes that revoke registration keys and tokens of gateways. They follow those of the mark.
    pub writes: Vec<Write>,
    /// Whether a cluster has had a gap since, other than at its takeover. That hides the revocations of accounts that were removed in it.
    pub has_gap: bool,
    /// The end of the backup, in microseconds since 1970.
    pub until: u64,
}

impl Later {
    /// Reads the backup from the base of a mark to its end.
    ///
    /// # Errors
    /// When an object cannot be read.
    pub async fn find(store: &Store, mark: &Head) -> Result<Self> {
        let last = store.last().await?;
        let (mut history, mut series) = (History::after(store, mark).await?, mark.clone());
        let numbers = mark.number + 1..=last.number;
        let (mut has_gap, mut segments) = (false, stream::iter(numbers.clone()).zip(store.segments(numbers)));
        while let Some((number, segment)) = segments.next().await {
            // The base after a loss makes up for it, as for any gap.
            let is_lost = last.replaced_loss(number).is_some();
            has_gap |= is_lost;
            let segment = match segment {
                Err(Error::Damaged(_)) if is_lost => continue,
                segment => segment?,
            };
            let head = segment.head.clone();
            let is_after_gap = !head.is_of_series(&series);
            history.take_segment(&head.cluster, segment.into_writes()?, is_after_gap);
            if is_after_gap && head.base.is_some() && !is_lost {
                // Only a base has what was done in a gap.
                history.take_base(&head).await?;
                has_gap |= head.cluster == series.cluster;
                series = head;
            }
        }
        Ok(Self {
            has_gap,
            until: last.reach_time,
            ..history.into_later().await?
        })
    }

    /// Drops what concerns only other domains. An erased account of any domain may own things in this one.
    pub fn keep_only(&mut self, domain: &str) {
        self.successor_erasures.retain(|erasure| erasure.domain() == domain);
        self.foreign_erasures.retain(|erasure| erasure.domain() == domain);
        self.keys.retain(|key| key.domain == domain);
        self.writes
            .retain(|write| split(write.key()).0.split('@').nth(1) == Some(domain));
        self.disabled.retain(|account| account.domain() == domain);
        self.passwords.retain(|(account, _)| account.domain() == domain);
        self.erasures
            .retain(|erasure| erasure.domain() == domain || erasure.before.is_none());
        self.withdrawals.retain(
            |(Withdrawal::Ended(id) | Withdrawal::Obsolete(id) | Withdrawal::Compromised(id))| {
                id.split('@').nth(1) == Some(domain)
            },
        );
    }

    /// The erasures that are not carried out for the account of the mark, each with a clause that says why.
    pub fn not_repeated(&self) -> Vec<(String, &Erasure)> {
        let is_done = |erasure: &Erasure| {
            self.erasures
                .iter()
                .any(|it| it.before.is_none() && it.includes(erasure))
        };
        let successors = self.successor_erasures.iter().filter(|it| !is_done(it)).map(|it| {
            let (account, at) = (&it.account, written(it.at));
            (
                format!("{account} was erased at {at}, but that was a later account of this name"),
                it,
            )
        });
        let foreign = self.foreign_erasures.iter().map(|it| {
            let (account, at, fork) = (&it.account, written(it.at), written(it.before.unwrap_or(it.at)));
            let cluster = format!("a cluster that did not have this account or any value from after {fork}");
            (format!("{account} was erased at {at} in {cluster}"), it)
        });
        successors.chain(foreign).collect()
    }

    /// A clause for each that is repeated.
    pub fn in_words(&self) -> Vec<String> {
        let mut all = Vec::from_iter(self.erasures.iter().map(|it| {
            let former = it.before.map_or("", |_| "a former ");
            format!("{former}{} was erased at {}", it.account, written(it.at))
        }));
        all.extend(self.successor_erasures.iter().map(|it| {
            let fork = it.before.filter(|before| *before < it.at);
            let part = fork
                .map(|fork| format!(" from before {}", written(fork)))
                .unwrap_or_default();
            let (account, at) = (&it.account, written(it.at));
            format!("the values of {account}{part} were erased at {at}, with a later account of this name")
        }));
        all.extend(
            self.certificates
                .iter()
                .map(|it| format!("the certificate {} was revoked", hex::encode(&it.id))),
        );
        all.extend(self.keys.iter().map(|it| format!("the key {} was removed", it.name)));
        all.extend(self.withdrawals.iter().map(|it| match it {
            Withdrawal::Ended(id) => format!("the contract {id} was ended"),
            Withdrawal::Obsolete(id) => format!("the identity {id} became obsolete"),
            Withdrawal::Compromised(id) => format!("the identity {id} was compromised"),
        }));
        all.extend(self.writes.iter().map(|write| {
            let (account, id) = split(write.key());
            match id.strip_prefix(TOKENS) {
                Some(id) => format!("the token {id} of {account} was revoked"),
                None => format!("the registration key {id} was revoked"),
            }
        }));
        all.extend(self.disabled.iter().map(|it| format!("{it} was disabled")));
        all.extend(
            self.passwords
                .iter()
                .map(|(it, _)| format!("{it} got another password")),
        );
        all
    }
}

/// The account in a key, and what follows it. Both are empty unless they are text.
fn split(key: &[u8]) -> (&str, &str) {
    let text = std::str::from_utf8(&key[3..]).unwrap_or_default();
    text.split_once('\0').unwrap_or((text, ""))
}
