//! The guard against filters that would erase the data of other accounts. It judges a filter by the values that it takes.
//!
//! A value is the account's if the account or one of its things has published it, or is a level of its topic. Other values
//! may be the account's too, as a back end's bills in `customers/4711/#` are. So a filter is *broad* only if those have
//! several publishers or very many topics, or if a wildcard stands for the name of another account.

use std::collections::BTreeSet;

use heronry_broker::{browse::Publication, identity::account_of};
use heronry_mqtt::topic;
use heronry_node_control::{BrokerError, patiently};
use heronry_xmpp::jid::BareJid;
use tonic::Status;

use crate::{erasure_preview::NAMED_MAX, policy_file::shortened, service::AdminService};

/// The most topics with values of others that a filter may have.
const TOPICS_MAX: usize = 100;

/// Levels of those topics that are looked up as accounts.
const NAMES_MAX: usize = 1024;

/// The most things that count as the account's.
const THINGS_MAX: usize = 100_000;

/// The values of others that the filters of one erasure take.
pub(crate) struct Guard {
    domain: String,
    /// The account and its things.
    own: BTreeSet<String>,
    filters: Vec<Reach>,
    /// The first accounts whose values are taken, one more than a preview names. Its own things are marked, and come last.
    publishers: BTreeSet<(bool, String)>,
}

/// What one filter takes from others. Each set stops growing when it makes the filter broad, or is full.
#[derive(Default)]
struct Reach {
    filter: String,
    /// Without the broker, and without a device that the filter names.
    publishers: BTreeSet<String>,
    topics: BTreeSet<String>,
    /// The accounts that its wildcards would stand for, if they exist.
    names: BTreeSet<BareJid>,
}

impl Guard {
    fn new(domain: &str, own: BTreeSet<String>, filters: &[String]) -> Self {
        let is_own = |filter: &str| accounts_in(filter, domain).any(|it| own.contains(it.as_str()));
        let reach = |filter: &String| Reach {
            filter: filter.clone(),
            ..Reach::default()
        };
        let filters = filters.iter().filter(|filter| !is_own(filter)).map(reach).collect();
        Self {
            domain: domain.to_owned(),
            own,
            filters,
            publishers: BTreeSet::new(),
        }
    }

    /// The first accounts whose values the erasure would take.
    pub(crate) fn publishers(&self) -> Vec<String> {
        self.publishers.iter().map(|(_, account)| account.clone()).collect()
    }

    /// Whether any filter could be broad. One that names the account or one of its things cannot.
    pub(crate) const fn has_doubts(&self) -> bool {
        !self.filters.is_empty()
    }

    /// Notes a value that the erasure would take.
    pub(crate) fn note(&mut self, Publication { topic, publisher, .. }: &Publication) {
        let Self {
            domain,
            own,
            filters,
            publishers,
        } = self;
        if publisher.contains('@') {
            publishers.insert((own.contains(publisher), publisher.clone()));
            if publishers.len() > NAMED_MAX + 1 {
                publishers.pop_last();
            }
        }
        if filters.is_empty() || own.contains(publisher) {
            return;
        }
        let named = Vec::from_iter(accounts_in(topic, domain));
        if named.iter().any(|it| own.contains(it.as_str())) {
            return;
        }
        for reach in filters.iter_mut().filter(|it| topic::matches(&it.filter, topic)) {
            let written = Vec::from_iter(accounts_in(&reach.filter, domain));
            let is_stranger = publisher.contains('@') && !written.iter().any(|it| it.as_str() == publisher);
            if is_stranger && reach.publishers.len() < 2 {
                reach.publishers.insert(publisher.clone());
            }
            if reach.topics.len() <= TOPICS_MAX && reach.topics.insert(topic.clone()) {
                let room = NAMES_MAX - reach.names.len();
                let by_wildcards = named.iter().filter(|it| !written.contains(it));
                reach.names.extend(by_wildcards.take(room).cloned());
            }
        }
    }
}

impl Reach {
    /// Why the filter is broad, as far as that is known without a look at accounts.
    fn excess(&self) -> Option<String> {
        match Vec::from_iter(&self.publishers)[..] {
            [one, other] => Some(format!(
                "what several accounts have published, such as {one} and {other}"
            )),
            _ if self.topics.len() > TOPICS_MAX => Some(format!("values of others in more than {TOPICS_MAX} topics")),
            _ => None,
        }
    }
}

impl AdminService {
    /// The guard for the filters of an account's erasure.
    pub(crate) async fn erasure_guard(&self, account: &BareJid, filters: &[String]) -> Result<Guard, Status> {
        let mut own = BTreeSet::from([account.to_string()]);
        if !filters.is_empty() {
            let things = self.things_in_all_domains(account, THINGS_MAX).await?;
            // A concentrator does not belong to the owner of one of its nodes.
            own.extend(things.into_iter().filter(|it| it.node.is_none()).map(|it| it.address));
        }
        Ok(Guard::new(account.domain(), own, filters))
    }

    /// The broad filters. Unless they are `allowed`, the first one is refused.
    pub(crate) async fn broad_filters(&self, guard: Guard, allowed: bool) -> Result<Vec<String>, Status> {
        let mut broad = Vec::new();
        for reach in guard.filters {
            let excess = match reach.excess() {
                None => self.first_account(&reach.names).await?,
                excess => excess,
            };
            match excess {
                Some(excess) if !allowed => {
                    return Err(Status::failed_precondition(format!(
                        "{:?} may match the topics of a whole fleet, and would erase {excess}: name the account's own \
                         topics, or confirm with --allow-broad (`allow_broad` in the API)",
                        shortened(&reach.filter)
                    )));
                }
                Some(_) => broad.push(reach.filter),
                None => {}
            }
        }
        Ok(broad)
    }

    /// Words about the first of these accounts that exists.
    async fn first_account(&self, names: &BTreeSet<BareJid>) -> Result<Option<String>, Status> {
        for account in names {
            match patiently(|| self.broker().user_tokens(account.clone())).await {
                Ok(_) => return Ok(Some(format!("values in the topics of {account}"))),
                Err(BrokerError::NotFound(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(None)
    }
}

/// The accounts of a domain that the levels of a topic or filter would name.
fn accounts_in<'a>(name: &'a str, domain: &'a str) -> impl Iterator<Item = BareJid> + 'a {
    let levels = name.split('/').filter(|level| !["", "+", "#"].contains(level));
    let accounts = levels.filter_map(move |level| account_of(level, domain).ok());
    accounts.filter(move |account| account.domain() == domain)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Anna owns `hp-1`. The values are pairs of a publisher and a topic.
    fn is_broad(filter: &str, values: &[(&str, &str)]) -> bool {
        let address = |name: &str| format!("{name}@example.org");
        let mut guard = Guard::new(
            "example.org",
            ["anna", "hp-1"].map(address).into(),
            &[filter.to_owned()],
        );
        for (publisher, topic) in values {
            guard.note(&Publication {
                topic: (*topic).to_owned(),
                publisher: address(publisher),
                ..Publication::default()
            });
        }
        let exists = |name: &BareJid| name.as_str().starts_with("hp-");
        let mut filters = guard.filters.iter();
        filters.any(|it| it.excess().is_some() || it.names.iter().any(exists))
    }

    #[test]
    fn a_filter_is_judged_by_the_values_that_it_takes() {
        let (own, other) = (("hp-1", "v1/pumps/hp-1/state"), ("hp-2", "v1/pumps/hp-2/state"));
        let command = ("backend", "v1/pumps/hp-2/set");
        assert!(is_broad("v1/pumps/#", &[own, other]));
        assert!(is_broad("v1/pumps/+/set", &[command]));
        assert!(is_broad("telemetry", &[("a", "telemetry"), ("b", "telemetry")]));
        assert!(!is_broad("v1/pumps/#", &[own, ("backend", "v1/pumps/hp-1/set")]));
        assert!(!is_broad("v1/pumps/hp-2/#", &[other, command]));
        assert!(!is_broad("Anna/#", &[("a", "Anna/hp-2"), ("b", "Anna/b")]));
        let bills = [("billing", "customers/4711/bill"), ("hp-1", "customers/4711/state")];
        assert!(!is_broad("customers/4711/#", &bills));
    }

    #[test]
    fn the_things_of_the_account_do_not_hide_another_publisher() {
        let own = BTreeSet::from_iter((0..2 * NAMED_MAX).map(|serial| format!("hp-{serial}@example.org")));
        let mut guard = Guard::new("example.org", own.clone(), &["pumps/#".to_owned()]);
        for publisher in own.into_iter().chain(["zoe@example.org".to_owned()]) {
            guard.note(&Publication {
                publisher,
                ..Publication::default()
            });
        }
        let named = guard.publishers();
        assert_eq!((named.len(), named[0].as_str()), (NAMED_MAX + 1, "zoe@example.org"));
    }

    #[test]
    fn a_fleet_that_shares_one_account_is_known_by_its_topics() {
        let topics = Vec::from_iter((0..=TOPICS_MAX).map(|serial| format!("meters/{serial}")));
        let values = Vec::from_iter(topics.iter().map(|topic| ("meter", topic.as_str())));
        assert!(is_broad("meters/#", &values) && !is_broad("meters/#", &values[1..]));
    }
}
