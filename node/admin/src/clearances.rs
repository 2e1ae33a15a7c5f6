//! Warnings about clearances that are not among a domain's security labels. Such a clearance counts as the lowest. It is
//! no mistake, because accounts may come before their policy.

use std::{collections::BTreeMap, time::Duration};

use futures::TryStreamExt as _;
use heronry_broker::policy::{CLEARANCE, PolicyRow};
use heronry_proto::admin::UserListRequest;
use heronry_xmpp::jid::BareJid;
use tokio::time::Instant;

use super::service::AdminService;

/// Different clearances that one request is warned of.
const WARNINGS_MAX: usize = 20;

/// How long the accounts of a domain are searched after its labels have changed.
const SEARCH_MAX: Duration = Duration::from_secs(5);

/// The clearances of some accounts, compared with the labels of their domains.
#[derive(Default)]
pub(super) struct Clearances {
    /// By domain; none if it has none, or its policy cannot be read now.
    labels: BTreeMap<String, Vec<String>>,
    /// By domain and clearance: the first account that has it, and how many do.
    unknown: BTreeMap<(String, String), (BareJid, u64)>,
    /// The first attribute that is [`CLEARANCE`] in other capitals, and its account.
    misspelt: Option<(String, BareJid)>,
}

impl Clearances {
    /// Compares the clearance among an account's attributes, if it has one.
    pub(super) async fn add(&mut self, admin: &AdminService, account: &BareJid, attributes: &BTreeMap<String, String>) {
        let Some(clearance) = attributes.get(CLEARANCE).filter(|name| !name.is_empty()) else {
            let mut keys = attributes.iter().filter(|(_, value)| !value.is_empty());
            if let Some((key, _)) = keys.find(|(key, _)| key.eq_ignore_ascii_case(CLEARANCE)) {
                self.misspelt.get_or_insert_with(|| (key.clone(), account.clone()));
            }
            return;
        };
        if !self.labels.contains_key(account.domain()) {
            let labels = labels_of(&admin.policy_in_force(account.domain()).await);
            self.labels.insert(account.domain().to_owned(), labels);
        }
        self.compare(account, clearance);
    }

    /// One sentence for each clearance that is unknown.
    pub(super) fn warnings(&self) -> Vec<String> {
        let sentence = |((domain, clearance), (first, count)): (&(String, String), &(BareJid, u64))| {
            let others = match count - 1 {
                0 => String::new(),
                others => format!(" and {others} more"),
            };
            let labels = self.labels.get(domain).map(|labels| labels.join(", "));
            format!(
                "the clearance {clearance:?} of {first}{others} counts as the lowest, because the labels of {domain} are {}",
                labels.unwrap_or_default()
            )
        };
        let misspelt = self.misspelt.iter().map(|(key, account)| {
            format!("the attribute {key:?} of {account} gives no clearance, because only {CLEARANCE:?} does")
        });
        self.unknown.iter().map(sentence).chain(misspelt).collect()
    }

    fn compare(&mut self, account: &BareJid, clearance: &String) {
        let labels = self.labels.get(account.domain());
        if labels.is_none_or(|labels| labels.is_empty() || labels.contains(clearance)) {
            return;
        }
        let key = (account.domain().to_owned(), clearance.clone());
        if self.unknown.len() < WARNINGS_MAX || self.unknown.contains_key(&key) {
            self.unknown.entry(key).or_insert_with(|| (account.clone(), 0)).1 += 1;
        }
    }
}

/// The names of a policy's labels, from the lowest on.
pub(super) fn labels_of(policy: &PolicyRow) -> Vec<String> {
    let labels = policy.catalogue.iter().flat_map(|catalogue| &catalogue.labels);
    labels.map(|label| label.name.clone()).collect()
}

impl AdminService {
    /// The warning about an account that gets these attributes, if there is one.
    pub(super) async fn warn_of_clearance(
        &self,
        account: &BareJid,
        attributes: &BTreeMap<String, String>,
    ) -> Vec<String> {
        let mut clearances = Clearances::default();
        clearances.add(self, account, attributes).await;
        clearances.warnings()
    }

    /// The warnings about the accounts of a domain that has got its first labels, or has lost one.
    pub(super) async fn warn_of_labels(&self, domain: &str, before: &[String], labels: Vec<String>) -> Vec<String> {
        if labels.is_empty() || (!before.is_empty() && before.iter().all(|name| labels.contains(name))) {
            return Vec::new();
        }
        let mut clearances = Clearances::default();
        clearances.labels.insert(domain.to_owned(), labels);
        let mut pages = self.user_pages(UserListRequest {
            domain: domain.to_owned(),
            ..UserListRequest::default()
        });
        let until = Instant::now() + SEARCH_MAX;
        let is_whole = loop {
            match tokio::time::timeout_at(until, pages.try_next()).await {
                Ok(Ok(Some(page))) => {
                    for account in page {
                        clearances.add(self, &account.jid, &account.identity.attributes).await;
                    }
                }
                ended => break matches!(ended, Ok(Ok(None))),
            }
        };
        let mut warnings = clearances.warnings();
        warnings.extend((!is_whole).then(|| format!("not all clearances in {domain} were compared with its labels")));
        warnings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_clearance_that_the_labels_of_its_domain_lack_gets_a_warning() {
        let mut clearances = Clearances::default();
        let labels = vec!["open".to_owned(), "secret".to_owned()];
        clearances.labels = [("a.org".to_owned(), labels), ("b.org".to_owned(), Vec::new())].into();
        for (account, clearance) in [
            ("ann@a.org", "secret"),
            ("bob@a.org", "Secret"),
            ("cy@a.org", "Secret"),
            ("dan@b.org", "Secret"),
        ] {
            clearances.compare(&BareJid::parse(account).unwrap(), &clearance.to_owned());
        }
        assert_eq!(
            clearances.warnings(),
            [
                "the clearance \"Secret\" of bob@a.org and 1 more counts as the lowest, because the labels of a.org are open, secret"
            ]
        );
    }
}
