//! Domains in the Admin service: names and changes are checked and audited here, and the steps of a removal are taken.

use std::net::IpAddr;

use futures::future::try_join_all;
use heronry_broker::{
    account::registration::keys::{KeyCommand, operator},
    domains::{DomainChange, DomainRow, DomainState, DomainStep, Purge, Quotas},
    shard::{Administer, Administered, Listed},
};
use heronry_node_control::{BrokerError, ShardOfMap, Target, UserFilter, patiently};
use heronry_proto::admin::{Domain, DomainChangeRequest, DomainQuotas, DomainRemoveReply};
use heronry_xmpp::jid::{self, BareJid};
use tonic::{Code, Status};

use super::{Role, credentials, service::AdminService};

/// Accounts that are removed at the same time, and so share commits.
const REMOVED_AT_ONCE: usize = 64;

/// Accounts that are read at a time to find those of a domain.
const LISTED_AT_ONCE: usize = 1024;

/// Added domains that an error names.
const NAMED_MAX: usize = 8;

impl AdminService {
    /// Whether a prepared domain is configured or added.
    ///
    /// # Errors
    /// *Unavailable* while this node cannot tell.
    pub(super) fn serves(&self, domain: &str) -> Result<bool, Status> {
        // In this order, since the domains may arrive in between.
        let is_certain = self.broker().knows_domains();
        match self.is_configured(domain) || self.broker().added_domains().contains(domain) {
            false if !is_certain => Err(Status::unavailable(
                "this node has not read the cluster's domains yet: try again, or see `heronry status`",
            )),
            is_served => Ok(is_served),
        }
    }

    /// The names of the served domains that the caller sees, the configured ones first.
    pub(super) fn domain_names(&self) -> Vec<String> {
        let added = self.broker().added_domains().sorted();
        let added = added.iter().map(BareJid::as_str).filter(|it| !self.is_configured(it));
        let configured = self.config().domains.iter().cloned();
        let names = configured.chain(added.map(str::to_owned));
        names.filter(|name| self.caller().sees(name)).collect()
    }

    /// The served domains for an error's sentence; of many added ones only the first.
    pub(super) fn some_domain_names(&self) -> Vec<String> {
        let (mut names, max) = (self.domain_names(), self.config().domains.len() + NAMED_MAX);
        if names.len() > max {
            names.truncate(max);
            names.push("and more: see `heronry domain list`".to_owned());
        }
        names
    }

    /// All domains with their settings, the configured ones first.
    pub(super) async fn list_domains(&self) -> Result<Vec<Domain>, Status> {
        let mut rows = patiently(|| self.broker().domain_rows()).await?;
        let mut domains = Vec::new();
        for name in &self.config().domains {
            let row = rows.extract_if(.., |row| row.name == *name).next();
            domains.push(self.described_domain(row.unwrap_or_else(|| DomainRow {
                name: name.clone(),
                ..DomainRow::default()
            })));
        }
        // The settings of a domain that the configuration no longer names wait for its return.
        rows.retain(|row| row.state() != DomainState::NotAdded);
        domains.extend(rows.into_iter().map(|row| self.described_domain(row)));
        domains.retain(|domain| self.caller().sees(&domain.name));
        Ok(domains)
    }

    /// Adds a domain, or changes its settings. A caller of that domain changes only its administrators.
    pub(super) async fn change_domain(&self, request: DomainChangeRequest) -> Result<Domain, Status> {
        let has_quotas = request.quotas.is_some_and(|quotas| quotas != DomainQuotas::default());
        if request.add || has_quotas || request.isolated.is_some() {
            self.caller().require(Role::Administrator, None)?;
        }
        let name = match request.add {
            true => new_name(&request.name),
            false => prepared(&request.name),
        };
        let name = name.map_err(Status::invalid_argument)?;
        self.caller().require_domain(&name)?;
        let accounts = |names: &[String]| -> Result<Vec<String>, Status> {
            let accounts = names.iter().map(|admin| account_of(admin, &name));
            accounts.collect::<Result<_, _>>().map_err(Status::invalid_argument)
        };
        let quotas = request.quotas.unwrap_or_default();
        let change = DomainChange {
            name: name.clone(),
            state: request.add.then_some(DomainState::Added.into()),
            appointed: accounts(&request.appointed)?,
            dismissed: accounts(&request.dismissed)?,
            isolated: request.isolated,
            quotas: Quotas {
                connections: quotas.connections,
                messages_per_second: quotas.messages_per_second,
                topics: quotas.topics,
                stored_bytes: quotas.stored_bytes,
            },
        };
        let (service, act) = (self.clone(), if request.add { "add-domain" } else { "change-domain" });
        let row = to_the_end(async move { service.make_change(change, act).await }).await?;
        Ok(self.described_domain(row))
    }

    /// Removes an added domain with all that it has. Every step may be repeated.
    pub(super) async fn remove_domain(&self, name: &str) -> Result<DomainRemoveReply, Status> {
        let (service, name) = (self.clone(), prepared(name).map_err(Status::invalid_argument)?);
        to_the_end(async move {
            let begin = DomainChange::to(&name, DomainState::Removing);
            let mut accounts = 0;
            if service.make_change(begin, "remove-domain").await?.state() == DomainState::Removing {
                accounts = service.empty_domain(&name).await?;
                let end = DomainChange::to(&name, DomainState::NotAdded);
                service.broker().domain_change(end).await?;
            }
            Ok(DomainRemoveReply { name, accounts })
        })
        .await
    }

    /// Audits a change unless it is refused: one that has failed may have been made in part.
    pub(super) async fn make_change(&self, change: DomainChange, act: &'static str) -> Result<DomainRow, Status> {
        let subject = audited(&change);
        let changed = self.broker().domain_change(change).await;
        if !matches!(changed, Err(BrokerError::Refused(_))) {
            self.audit(act, &subject);
        }
        Ok(changed?)
    }

    /// Deletes all that a domain has, which admits no client any more. Returns the number of its accounts.
    async fn empty_domain(&self, name: &str) -> Result<u64, Status> {
        self.revoke_keys_of(name).await?;
        let accounts = self.remove_accounts_of(name).await?;
        self.end_sessions_of(name).await?;
        // Wills and other last words of its clients could make topics again.
        self.settle().await?;
        let purge = |shard: ShardOfMap| self.purge(shard.into(), name);
        self.on_all_shards(|all| try_join_all(all.into_iter().map(purge)))
            .await?;
        self.settle().await?;
        Ok(accounts)
    }

    /// Revokes the operator's registration keys for accounts of a domain.
    async fn revoke_keys_of(&self, name: &str) -> Result<(), Status> {
        let (shard, suffix) = (Target::Slot(jid::slot(operator().as_str())), format!("@{name}"));
        let ask = |command: KeyCommand| self.insist(shard, Administer::Keys(command));
        let mut after = String::new();
        while let Administered::Keys(keys) = ask(KeyCommand::List(after)).await?
            && let Some(last) = keys.last()
        {
            after = last.id.clone();
            for key in &keys {
                if !key.revoked && key.accounts.ends_with(&suffix) {
                    ask(KeyCommand::Revoke(key.id.clone())).await?;
                }
            }
        }
        Ok(())
    }

    /// Removes the accounts of a domain, and the placeholders that no other domain needs. Returns the number of the former.
    async fn remove_accounts_of(&self, name: &str) -> Result<u64, Status> {
        let is_needed = |domain: &str| domain != name && self.serves(domain).unwrap_or(true);
        let goes = |account: &Listed| match account.placeholder_for() {
            Some(mut domains) => !domains.any(is_needed),
            None => account.jid.domain() == name,
        };
        let (mut after, mut removed) = (None, 0);
        loop {
            let list = || {
                self.broker()
                    .user_list(UserFilter::default(), after.clone(), LISTED_AT_ONCE)
            };
            let mut page = patiently(list).await?;
            page.accounts.retain(goes);
            removed += page.accounts.iter().filter(|it| it.jid.domain() == name).count() as u64;
            for accounts in page.accounts.chunks(REMOVED_AT_ONCE) {
                try_join_all(accounts.iter().map(|account| self.remove_account(account.jid.clone()))).await?;
            }
            after = page.next;
            if after.is_none() {
                return Ok(removed);
            }
        }
    }

    async fn remove_account(&self, account: BareJid) -> Result<(), BrokerError> {
        match patiently(|| self.broker().user_delete(account.clone())).await {
            Err(BrokerError::NotFound(_)) => Ok(()),
            removed => removed,
        }
    }

    /// Ends the sessions that have no account: those of anonymous clients.
    async fn end_sessions_of(&self, name: &str) -> Result<(), Status> {
        let mut after = None;
        loop {
            let (sessions, next) = patiently(|| self.broker().session_list(None, after)).await?;
            let mut sessions: Vec<_> = sessions.into_iter().map(|session| session.full).collect();
            sessions.retain(|full| full.domain() == name);
            let end = |full: jid::FullJid| patiently(move || self.broker().session_end(full.clone()));
            try_join_all(sessions.into_iter().map(end)).await?;
            after = next;
            if after.is_none() {
                return Ok(());
            }
        }
    }

    async fn purge(&self, shard: Target, name: &str) -> Result<(), Status> {
        let mut slot = 0;
        loop {
            let name = name.to_owned();
            let step = DomainStep::Purge(Purge { name, slot });
            let Administered::Domains(answer) = self.insist(shard, Administer::Domain(step.into())).await? else {
                return Err(Status::internal("the shard has not answered about a domain"));
            };
            match answer.refusal {
                Some(sentence) => return Err(Status::failed_precondition(sentence)),
                None if answer.has_more => slot = answer.next_slot,
                None => return Ok(()),
            }
        }
    }

    pub(super) async fn insist(
        &self,
        shard: impl Into<Target> + Send,
        request: Administer,
    ) -> Result<Administered, BrokerError> {
        let shard: Target = shard.into();
        patiently(|| self.broker().ask_shard(shard, request.clone())).await
    }

    fn is_configured(&self, domain: &str) -> bool {
        self.config().domains.iter().any(|configured| configured == domain)
    }

    fn described_domain(&self, row: DomainRow) -> Domain {
        Domain {
            configured: self.is_configured(&row.name),
            removing: row.state() == DomainState::Removing,
            has_certificate: self.broker().has_certificate_for(&row.name),
            isolated: row.isolated,
            usage: Some(self.broker().domain_usage(&row.name)),
            quotas: Some(DomainQuotas {
                connections: row.quotas.connections,
                messages_per_second: row.quotas.messages_per_second,
                topics: row.quotas.topics,
                stored_bytes: row.quotas.stored_bytes,
            }),
            admins: row.admins,
            name: row.name,
        }
    }
}

/// Runs work in a task of its own, which goes on when the caller hangs up: that would leave it done in part.
pub(super) async fn to_the_end<T, F>(work: F) -> Result<T, Status>
where
    T: Send + 'static,
    F: Future<Output = Result<T, Status>> + Send + 'static,
{
    let stopping = |_| Err(Status::unavailable("the broker is stopping"));
    let done = tokio::spawn(work).await.unwrap_or_else(stopping);
    done.map_err(|status| match status.code() {
        Code::Unavailable => {
            let why = status.message().trim_end_matches("; try again");
            Status::unavailable(format!("this may be done in part ({why}): repeat the command"))
        }
        _ => status,
    })
}

/// A domain as addresses have it (RFC 7622 §3.2): in lower case, with U-labels, and without a final dot.
pub(super) fn prepared(name: &str) -> Result<String, String> {
    let domain = BareJid::new(None, name).map_err(|error| format!("{name:?} is not a domain: {error}"))?;
    Ok(domain.as_str().to_owned())
}

/// As [`prepared`], for a name that DNS and certificates can have, and that can have subdomains for its services.
pub(super) fn new_name(name: &str) -> Result<String, String> {
    let domain = prepared(name)?;
    match idna::domain_to_ascii_strict(&domain).is_ok() && domain.parse::<IpAddr>().is_err() {
        true => Ok(domain),
        false => Err(format!(
            "{name:?} is not a domain: write a host name of letters, digits, hyphens and dots"
        )),
    }
}

/// The bare JID that an operator means by an address, or by a name in this domain.
pub(super) fn account_of(name: &str, domain: &str) -> Result<String, String> {
    let account = match name.contains('@') {
        true => credentials::address(name),
        false => credentials::address(&format!("{name}@{domain}")),
    };
    account.map(|account| account.as_str().to_owned())
}

/// The subject of a line of the audit log: the domain, and the rights that change.
fn audited(change: &DomainChange) -> String {
    let mut words = vec![change.name.clone()];
    words.extend(change.isolated.map(|isolated| format!("isolated={isolated}")));
    words.extend(change.appointed.iter().map(|admin| format!("+{admin}")));
    words.extend(change.dismissed.iter().map(|admin| format!("-{admin}")));
    let quotas = [
        ("max-connections", change.quotas.connections),
        ("max-message-rate", change.quotas.messages_per_second),
        ("max-topics", change.quotas.topics),
        ("max-stored-bytes", change.quotas.stored_bytes),
    ];
    words.extend(quotas.into_iter().filter_map(|(name, max)| match max? {
        Quotas::UNLIMITED => Some(format!("{name}=unlimited")),
        max => Some(format!("{name}={max}")),
    }));
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_name_is_prepared_or_refused() {
        for name in ["Bücher.Example", "xn--bcher-kva.example", "bücher.example."] {
            assert_eq!(new_name(name).as_deref(), Ok("bücher.example"), "{name}");
        }
        let long = format!("{}.example", "a".repeat(64));
        for name in [
            "",
            ".",
            "a b",
            "a@b",
            "a/b",
            "*.a",
            "a..b",
            "-a.b",
            "#",
            "192.0.2.1",
            "[::1]",
            &long,
        ] {
            assert!(new_name(name).is_err(), "{name}");
        }
    }
}
