//! Keyring: what the server has said about each peer, and what follows from it in an outage.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use heronry_xmpp::{
    jid::{BareJid, FullJid, Jid},
    xep::iot::{
        NodeRef, Selection,
        provisioning::{Action, Query},
    },
};
use tokio_util::sync::CancellationToken;

use super::{PEERS_MAX, Peer, Serverless, TooManyPeers, keys::Certificate};

/// How far the clock may be set back, in seconds. What seems to be confirmed in a later future does not hold: its age
/// is unknown.
const CLOCK_SKEW_MAX: u64 = 300;

#[derive(Debug)]
pub(crate) struct Keyring {
    pub(super) entries: BTreeMap<BareJid, Entry>,
    /// How often the rights have been forgotten.
    pub(super) clearings: u64,
    valid_for: Duration,
    /// Its tasks and locks are no part of what is kept.
    handles: BTreeMap<BareJid, Handles>,
}

/// What is kept about a peer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Entry {
    /// The application has added it while it ran.
    pub(super) is_added: bool,
    /// When the server has last given its keys, in seconds since 1970.
    pub(super) confirmed: u64,
    pub(super) devices: Vec<Device>,
    /// What it may do, each about one node or about the thing itself.
    pub(super) rights: Vec<Query>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Device {
    pub(super) address: FullJid,
    pub(super) certificate: Certificate,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Handles {
    /// Cancelled when it is no peer any more.
    pub(super) removed: CancellationToken,
    /// Held by the one caller that looks for it.
    pub(super) search: Arc<tokio::sync::Mutex<()>>,
}

impl Keyring {
    /// The peers of the settings and those that were added, with what was `kept` about them.
    pub(super) fn new(settings: &Serverless, mut kept: BTreeMap<BareJid, Entry>) -> Self {
        let named = settings.peers.iter();
        let named = named.map(|account| (account.clone(), kept.remove(account).unwrap_or_default()));
        let mut entries: BTreeMap<_, _> = named.collect();
        let room = PEERS_MAX.saturating_sub(entries.len());
        entries.extend(kept.into_iter().filter(|(_, entry)| entry.is_added).take(room));
        let handles = entries.keys().map(|account| (account.clone(), Handles::default()));
        Self {
            handles: handles.collect(),
            entries,
            clearings: 0,
            valid_for: settings.valid_for,
        }
    }

    /// Returns whether the peer is new.
    pub(super) fn add(&mut self, account: BareJid) -> Result<bool, TooManyPeers> {
        let is_new = !self.entries.contains_key(&account);
        if is_new && self.entries.len() >= PEERS_MAX {
            return Err(TooManyPeers);
        }
        self.handles.entry(account.clone()).or_default();
        self.entries.entry(account).or_default().is_added = true;
        Ok(is_new)
    }

    pub(super) fn remove(&mut self, account: &BareJid) {
        self.entries.remove(account);
        if let Some(handles) = self.handles.remove(account) {
            handles.removed.cancel();
        }
    }

    pub(super) fn handles(&self, account: &str) -> Option<Handles> {
        self.handles.get(account).cloned()
    }

    /// The time between two confirmations.
    pub(super) fn refresh_interval(&self) -> Duration {
        self.valid_for / 8
    }

    /// The server has given the keys of a peer. If that is nothing new it is not noted each time, which spares a flash
    /// memory.
    pub(super) fn confirm(&mut self, account: &BareJid, devices: Vec<Device>) {
        let recently = self.refresh_interval().as_secs() / 2;
        if let Some(entry) = self.entries.get_mut(account)
            && (entry.devices != devices || now().abs_diff(entry.confirmed) >= recently)
        {
            entry.rights.retain(|_| !devices.is_empty());
            (entry.confirmed, entry.devices) = (now(), devices);
        }
    }

    pub(super) fn forget_rights(&mut self) {
        self.clearings += 1;
        self.entries.values_mut().for_each(|entry| entry.rights.clear());
    }

    /// For how much longer what is known about an account holds.
    pub(super) fn time_left(&self, account: &str) -> Duration {
        let entry = self.entries.get(account);
        let entry = entry.filter(|entry| entry.confirmed <= now() + CLOCK_SKEW_MAX);
        let age = entry.map(|entry| Duration::from_secs(now().saturating_sub(entry.confirmed)));
        age.map_or(Duration::ZERO, |age| self.valid_for.saturating_sub(age))
    }

    fn valid(&self, account: &str) -> Option<&Entry> {
        self.entries.get(account).filter(|_| !self.time_left(account).is_zero())
    }

    /// The devices whose keys hold.
    pub(super) fn devices(&self) -> impl Iterator<Item = &Device> {
        let valid = self.entries.keys().filter_map(|account| self.valid(account.as_str()));
        valid.flat_map(|entry| &entry.devices)
    }

    pub(super) fn device(&self, fingerprint: &str) -> Option<&Device> {
        self.devices()
            .find(|device| device.certificate.fingerprint == fingerprint)
    }

    pub(super) fn peers(&self) -> Vec<Peer> {
        let peer = |account: &BareJid| {
            let entry = self.valid(account.as_str()).cloned().unwrap_or_default();
            let rights = entry.rights.into_iter();
            Peer {
                account: account.clone(),
                devices: entry.devices.into_iter().map(|device| device.address).collect(),
                rights: rights.map(|right| (right.action, right.selection)).collect(),
            }
        };
        self.entries.keys().map(peer).collect()
    }

    /// The part of a query that the rights of its caller allow. As in a decision of the service, there is one list of
    /// names for all nodes: what each of them allows (XEP-0324 §3.3.2, §3.3.3). Tokens give nothing.
    pub(crate) fn allowed(&self, query: &Query) -> Option<Selection> {
        let (rights, asked) = (&self.valid(query.caller.as_str())?.rights, &query.selection);
        let itself = [NodeRef::default()];
        let mut allowed = Selection {
            names: asked.names.clone(),
            types: asked.types.or_all(),
            ..Selection::default()
        };
        for node in if asked.nodes.is_empty() {
            &itself[..]
        } else {
            &asked.nodes
        } {
            let is_for_it = |right: &&Query| {
                right.action == query.action && right.selection.nodes.first().unwrap_or(&itself[0]) == node
            };
            let Some(Query { selection: right, .. }) = rights.iter().find(is_for_it) else {
                continue;
            };
            let types = allowed.types.and(right.types.or_all());
            if let Some(names) = common_names(&allowed, right).filter(|_| !types.is_empty()) {
                (allowed.names, allowed.types) = (names, types);
                allowed.nodes.push(node.clone());
            }
        }
        if query.action != Action::Read {
            allowed.types = asked.types;
        }
        (!allowed.nodes.is_empty()).then_some(allowed)
    }
}

/// Whether an address is that of a device or of its account.
pub(super) fn is_at(address: &Jid, device: &str) -> bool {
    let rest = device.strip_prefix(address.as_str());
    rest.is_some_and(|rest| rest.is_empty() || address.is_bare() && rest.starts_with('/'))
}

/// A selection without names has all, so having none in common is `None`.
fn common_names(wanted: &Selection, right: &Selection) -> Option<Vec<String>> {
    if wanted.names.is_empty() {
        return Some(right.names.clone());
    }
    let common: Vec<_> = wanted
        .names
        .iter()
        .filter(|name| right.has_name(name))
        .cloned()
        .collect();
    (!common.is_empty()).then_some(common)
}

fn now() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use heronry_xmpp::xep::iot::FieldTypes;

    use super::*;

    fn switch() -> BareJid {
        BareJid::parse("switch@example.org").unwrap()
    }

    fn query(action: Action, nodes: &[&str], names: &[&str]) -> Query {
        Query {
            action,
            caller: switch(),
            selection: Selection {
                nodes: nodes.iter().copied().map(NodeRef::new).collect(),
                names: names.iter().map(ToString::to_string).collect(),
                ..Selection::default()
            },
        }
    }

    fn keyring(confirmed: u64, rights: Vec<Query>) -> Keyring {
        let entry = Entry {
            is_added: true,
            confirmed,
            rights,
            ..Entry::default()
        };
        Keyring::new(&Serverless::default(), [(switch(), entry)].into())
    }

    #[test]
    fn a_request_gets_what_it_has_in_common_with_the_rights() {
        use Action::{Befriend, Control, Read};
        let mut status = query(Read, &["meter"], &[]);
        status.selection.types = FieldTypes::IDENTITY;
        let rights = [
            query(Read, &[], &["A", "B"]),
            query(Read, &["hall"], &["B", "C"]),
            query(Control, &["hall"], &[]),
            status,
        ];
        let keyring = keyring(now(), rights.into());
        let allowed = |query: Query| {
            let allowed = keyring.allowed(&query)?;
            let nodes: Vec<_> = allowed.nodes.into_iter().map(|node| node.id).collect();
            Some(format!("{}: {}", nodes.join(","), allowed.names.join(",")))
        };
        let mut momentary = query(Read, &["meter"], &[]);
        momentary.selection.types = FieldTypes::MOMENTARY;
        for (asked, expected) in [
            (query(Read, &[], &[]), Some(": A,B")),
            (query(Read, &[], &["B", "C"]), Some(": B")),
            (query(Read, &[], &["C"]), None),
            (query(Read, &["", "hall", "cellar"], &[]), Some(",hall: B")),
            (query(Read, &["", "hall"], &["C"]), Some("hall: C")),
            (query(Read, &["cellar"], &[]), None),
            (momentary, None),
            (query(Control, &[], &["A"]), None),
            (query(Control, &["hall"], &["On"]), Some("hall: On")),
            (query(Befriend, &[], &[]), None),
        ] {
            assert_eq!(allowed(asked.clone()).as_deref(), expected, "{asked:?}");
        }
    }

    #[test]
    fn what_is_too_old_or_from_the_future_does_not_hold() {
        let read = query(Action::Read, &[], &[]);
        let holds = |confirmed| keyring(confirmed, vec![read.clone()]).allowed(&read).is_some();
        let (hour, now) = (60 * 60, now());
        let times = [now - 25 * hour, now - 23 * hour, now + 60, now + hour, u64::MAX];
        assert_eq!(times.map(holds), [false, true, true, false, false]);
    }

    #[test]
    fn peers_are_those_that_are_named_or_added_and_have_a_limit() {
        let account = |n: usize| BareJid::parse(&format!("{n}@example.org")).unwrap();
        let named = |peers| (0..peers).try_fold(Serverless::default(), |settings, n| settings.peer(account(n)));
        assert_eq!(named(PEERS_MAX + 1).err(), Some(TooManyPeers));
        let named_no_more = [(switch(), Entry::default())].into();
        let mut keyring = Keyring::new(&named(PEERS_MAX - 1).unwrap(), named_no_more);
        let added = [100, 100, 101].map(|n| keyring.add(account(n)));
        assert_eq!(added, [Ok(true), Ok(false), Err(TooManyPeers)]);
    }

    #[test]
    fn a_device_is_at_its_own_address_and_at_its_account() {
        let is_at = |address| is_at(&Jid::parse(address).unwrap(), "a@b.c/d/e");
        assert_eq!(
            ["a@b.c/d/e", "a@b.c", "a@b.c/d", "a@b"].map(is_at),
            [true, true, false, false]
        );
    }
}
