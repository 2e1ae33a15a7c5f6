//! Incidents of devices that this node's edge and shards have seen (`docs/operate/why-not.md`).
//!
//! They are in memory only, and stay here when a shard gets another leader. So an operator's question goes to all nodes.

mod record;

use std::{
    net::IpAddr,
    sync::{Mutex, MutexGuard, PoisonError},
};

use heronry_broker::devices::{Incident, IncidentKind, NamePart};
use heronry_proto::{
    admin::{self, incident::Kind},
    administer::IncidentQuery,
};
use tokio::sync::Notify;

use self::record::{Entry, Record, pair, unpaired};

/// Incidents in one answer. More: the oldest are left out.
pub const ANSWER_MAX: usize = 100;

/// Those of them that other accounts have caused, which so cannot hide a device's own.
const CAUSED_BY_OTHERS_MAX: usize = 20;

/// Devices that one question looks at, while nothing can be recorded.
const LOOKED_AT_MAX: usize = 32_768;

/// Removed accounts of which other nodes have not been told. Full: their records keep them until they need the room.
const UNTOLD_MAX: usize = 65_536;

/// Removed accounts of which they are told at once.
const TOLD_AT_ONCE: usize = 512;

/// The record of a node, which all its threads share.
#[derive(Debug, Default)]
pub struct Incidents {
    record: Mutex<Record>,
    untold: Mutex<Vec<String>>,
    has_untold: Notify,
}

/// The connection on which an incident has happened, as far as it is known.
#[derive(Clone, Copy, Debug, Default)]
pub struct Peer {
    /// Its IP address, if that is known.
    pub address: Option<IpAddr>,
    /// The name of its protocol.
    pub protocol: &'static str,
}

impl Incidents {
    /// Sets the bound of the record. Until then nothing is kept.
    pub fn keep(&self, bytes_max: usize) {
        lock(&self.record).bytes_max = bytes_max;
    }

    /// Records an incident. One without a device is kept under the IP address of its connection.
    pub fn add(&self, mut incident: Incident, peer: Peer) {
        let now = heronry_node_clock::unix_time();
        let now = u64::try_from(now.as_micros()).unwrap_or(u64::MAX);
        let address = peer.address.map(|address| address.to_canonical());
        let device = std::mem::take(&mut incident.device);
        let other = std::mem::take(&mut incident.other);
        let paired = (!other.is_empty()).then(|| pair(&device, &other));
        let text = address.filter(|_| incident.kind == IncidentKind::Login);
        let text = text.map(|address| address.to_string());
        // A login may claim any name, and a flood may come from any address.
        let (name, source) = match (&*device, text.as_deref()) {
            ("", None) => return,
            ("", Some(address)) => (address, ""),
            (device, Some(address)) => (device, address),
            // Another domain may have any number of accounts.
            (device, None) if incident.is_caused_by_other && domain(device) != domain(&other) => {
                (device, domain(&other))
            }
            (device, None) if incident.is_caused_by_other => (device, &*other),
            (device, None) => (device, split(device).0),
        };
        let entry = Entry {
            incident,
            peer: Peer { address, ..peer },
            first: now,
            last: now,
        };
        let forgotten = lock(&self.record).add(paired.as_deref().unwrap_or(name), source, entry);
        if forgotten > 0 {
            metrics::counter!("heronry_admin_incidents_forgotten_total").increment(forgotten);
        }
    }

    /// Forgets an account that a shard of this node has removed. [`Self::untold`] gives it for the other nodes.
    pub(crate) fn account_removed(&self, account: &str) {
        lock(&self.record).forget(account);
        let mut untold = lock(&self.untold);
        if untold.len() < UNTOLD_MAX {
            untold.push(account.to_owned());
            self.has_untold.notify_one();
        }
    }

    /// Waits for removed accounts, and takes some.
    pub async fn untold(&self) -> Vec<String> {
        loop {
            let taken = {
                let mut untold = lock(&self.untold);
                let kept = untold.len().saturating_sub(TOLD_AT_ONCE);
                untold.split_off(kept)
            };
            if !taken.is_empty() {
                return taken;
            }
            self.has_untold.notified().await;
        }
    }

    /// The incidents that a question asks for, the newest first, as those of the node with this id.
    pub fn answer(&self, query: &IncidentQuery, node_id: u64) -> Vec<admin::Incident> {
        for account in &query.removed {
            lock(&self.record).forget(account);
        }
        let record = lock(&self.record);
        let named = query.addresses.iter().filter_map(|name| record.device(name));
        let pairs = query.addresses.iter().flat_map(|name| record.pairs_of(name));
        let clients = record.clients_of(&query.account).take(LOOKED_AT_MAX);
        let devices = named.chain(pairs.take(LOOKED_AT_MAX)).chain(clients);
        let entries = devices.flat_map(|(name, entries)| entries.iter().map(move |entry| (name, entry)));
        let mut found: Vec<_> = entries.collect();
        if !query.part.is_empty() {
            let part = NamePart::new(&query.part);
            let newest = record.newest().take(LOOKED_AT_MAX);
            let last = newest.filter_map(|(name, entries)| Some((name, entries.iter().max_by_key(|it| it.last)?)));
            let wanted = last.filter(|(name, entry)| is_wanted(&part, &query.domain, name, entry));
            found.extend(wanted.take(ANSWER_MAX));
        }
        found.sort_by_key(|(_, entry)| std::cmp::Reverse(entry.last));
        let mut caused_by_others = 0;
        found.retain(|(_, entry)| {
            caused_by_others += usize::from(entry.incident.is_caused_by_other);
            !entry.incident.is_caused_by_other || caused_by_others <= CAUSED_BY_OTHERS_MAX
        });
        let newest = found.into_iter().take(ANSWER_MAX);
        newest
            .map(|(name, entry)| described(unpaired(name).0, entry, node_id))
            .collect()
    }
}

/// Whether a search finds a client by its last incident. The name of its account counts only for a refused login, since
/// the account may not exist.
fn is_wanted(part: &NamePart, domain: &str, name: &str, last: &Entry) -> bool {
    let (account, client) = split(unpaired(name).0);
    let is_of_domain = domain.is_empty() || account.split_once('@').is_some_and(|(_, own)| own == domain);
    let is_named = || match last.incident.kind {
        IncidentKind::Login => part.is_in(account, client),
        _ => part.is_in_resource(client),
    };
    // A sender may name any client.
    is_of_domain && !client.is_empty() && !last.incident.is_caused_by_other && is_named()
}

fn described(device: &str, entry: &Entry, node_id: u64) -> admin::Incident {
    let Entry { incident, peer, .. } = entry;
    let kind = match incident.kind {
        IncidentKind::Login => Kind::Login,
        IncidentKind::Refusal => Kind::Refusal,
        IncidentKind::Loss => Kind::Loss,
        IncidentKind::Delay => Kind::Delay,
        IncidentKind::Warning => Kind::Warning,
        IncidentKind::Disconnect => Kind::Disconnect,
    };
    admin::Incident {
        device: device.to_owned(),
        kind: kind.into(),
        cause: incident.cause.name().to_owned(),
        reason: incident.cause.words().to_owned(),
        topic: incident.topic.to_string(),
        detail: incident.detail.to_string(),
        remote_address: peer.address.map(|address| address.to_string()).unwrap_or_default(),
        protocol: peer.protocol.to_owned(),
        count: incident.count,
        first: entry.first,
        last: entry.last,
        node_id,
    }
}

/// The account of an address, and its client identifier or resource, which may be empty.
pub fn split(address: &str) -> (&str, &str) {
    address.split_once('/').unwrap_or((address, ""))
}

/// The domain of an address.
fn domain(address: &str) -> &str {
    split(address).0.rsplit('@').next().unwrap_or_default()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use heronry_broker::devices::Cause;

    use super::*;

    fn incidents() -> Incidents {
        let incidents = Incidents::default();
        incidents.keep(256 << 10);
        incidents
    }

    fn of(incidents: &Incidents, account: &str) -> Vec<admin::Incident> {
        let query = IncidentQuery {
            addresses: vec![account.to_owned()],
            account: account.to_owned(),
            ..IncidentQuery::default()
        };
        incidents.answer(&query, 1)
    }

    fn lost(device: &str) -> Incident {
        Incident::new(IncidentKind::Disconnect, Cause::SocketClosed).of(device)
    }

    #[test]
    fn repeats_are_counted_and_one_cause_does_not_push_out_the_others() {
        let incidents = incidents();
        (0..3).for_each(|_| incidents.add(lost("a@x/c"), Peer::default()));
        for topic in 0..1000 {
            let denied = Incident::new(IncidentKind::Refusal, Cause::DeniedPublish).of("a@x/c");
            incidents.add(denied.about(&topic.to_string()), Peer::default());
        }
        let mut kept = Vec::from_iter(of(&incidents, "a@x").into_iter().map(|it| (it.topic, it.count)));
        kept.sort();
        let expected = [("", 3), ("996", 1), ("997", 1), ("998", 1), ("999", 1)];
        assert_eq!(kept, expected.map(|(topic, count)| (topic.to_owned(), count)));
    }

    #[test]
    fn a_noisy_account_and_a_guesser_of_names_push_out_only_their_own() {
        let incidents = incidents();
        let quiet = Vec::from_iter((0..100).map(|number| format!("quiet{number}@x")));
        quiet.iter().for_each(|name| incidents.add(lost(name), Peer::default()));
        let guesser = Peer {
            address: Some([192, 0, 2, 7].into()),
            protocol: "mqtt",
        };
        for number in 0..10_000 {
            incidents.add(lost(&format!("noisy@x/{number}")), Peer::default());
            let refused = Incident::new(IncidentKind::Login, Cause::NoPassword);
            incidents.add(refused.of(&format!("guess{number}@x")), guesser);
        }
        assert!(quiet.iter().all(|name| of(&incidents, name).len() == 1));
        assert!(of(&incidents, "guess0@x").is_empty() && !of(&incidents, "guess9999@x").is_empty());
        assert_eq!(of(&incidents, "noisy@x").len(), ANSWER_MAX);
    }

    #[test]
    fn a_stranger_neither_pushes_out_nor_hides_the_incidents_of_devices() {
        let incidents = incidents();
        let sent = |cause, device: &str, by: &str| Incident::new(IncidentKind::Loss, cause).of(device).sent_by(by);
        incidents.add(lost("a@x/c"), Peer::default());
        incidents.add(sent(Cause::DeniedRequest, "b@x/c", "acs@x"), Peer::default());
        for number in 0..5000 {
            let cause = Cause::of_number(number % 30 + 1).unwrap();
            for incident in [
                sent(cause, "a@x/c", "eve@x").with_detail(&number.to_string()),
                sent(cause, &format!("a@x/{number}"), "eve@x"),
                sent(cause, "a@x", &format!("{number}@foreign")),
            ] {
                incidents.add(incident, Peer::default());
            }
        }
        let shown = of(&incidents, "a@x");
        assert_eq!(shown.len(), CAUSED_BY_OTHERS_MAX + 1);
        assert!(
            shown
                .iter()
                .any(|it| it.kind() == Kind::Disconnect && it.device == "a@x/c")
        );
        assert_eq!(of(&incidents, "b@x")[0].device, "b@x/c");
    }

    #[test]
    fn what_names_another_account_is_forgotten_with_either() {
        for removed in ["a@x", "b@x"] {
            let incidents = incidents();
            for incident in [
                lost("a@x").sent_to("b@x"),
                lost("b@x/c").sent_by("a@x"),
                lost("c@x").sent_by("a@x.org"),
            ] {
                incidents.add(incident, Peer::default());
            }
            let kept = || ["a@x", "b@x", "c@x"].map(|account| of(&incidents, account).len());
            assert_eq!(kept(), [1, 1, 1]);
            incidents.account_removed(removed);
            assert_eq!(kept(), [0, 0, 1]);
        }
    }

    #[test]
    fn a_full_record_forgets_the_devices_whose_incidents_are_oldest() {
        let incidents = incidents();
        (0..5000).for_each(|number| incidents.add(lost(&format!("d{number}@x")), Peer::default()));
        let kept = |number: &u32| !of(&incidents, &format!("d{number}@x")).is_empty();
        let first = (0..5000).find(kept).unwrap();
        assert!(first > 4000 && (first..5000).all(|number| kept(&number)), "{first}");
    }

    #[tokio::test]
    async fn a_removed_account_is_forgotten_and_handed_on() {
        let incidents = incidents();
        for device in ["a@x", "a@x/c", "a@x.org/c"] {
            incidents.add(lost(device), Peer::default());
        }
        incidents.account_removed("a@x");
        assert_eq!((of(&incidents, "a@x").len(), of(&incidents, "a@x.org").len()), (0, 1));
        assert_eq!(incidents.untold().await, ["a@x"]);
    }
}
