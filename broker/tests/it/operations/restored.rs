//! Worlds that are backed up and restored into new ones: conversations leave rows of every table, and what users had is
//! there afterwards.

use std::collections::{BTreeMap, BTreeSet};

use crate::world::World;
use heronry_broker::shard::{Administer, Administered, Phase, Restore, place_of};
use heronry_broker::tables::{OnRestore, Table, account_key};
use heronry_broker::testkit::conversation::{self, Conversation, How, Stage};
use heronry_broker::testkit::rows::{account_row_key, list_entries, notice_text, restored_state};
use heronry_broker::testkit::{Seed, Topology};
use heronry_rows::{Key, Timestamp, Value};
use heronry_xmpp::jid::FullJid;
use heronry_xmpp::xml::Element;

const BACKUP: u128 = 7;

/// How long a step of a restore may take, in quarters of a second in which nothing happens.
const PATIENCE: usize = 60;

/// The rows of all shards, by table.
type Rows = BTreeMap<u8, BTreeMap<Key, Value>>;

pub(crate) fn rows(world: &World) -> Rows {
    let mut tables = Rows::new();
    for (key, value) in world.disks().flat_map(|disk| disk.rows()) {
        let table = tables.entry(key[2]).or_default();
        table.insert(key.clone(), value.clone());
    }
    tables
}

/// A world in which a conversation is played, and backups of moments at which there are rows of tables that no earlier
/// one had.
struct Watched<'s> {
    world: World,
    seed: Seed,
    seen: &'s mut BTreeSet<u8>,
    backups: Vec<Rows>,
}

impl Watched<'_> {
    /// Lets a few things happen, and looks after each.
    fn watch(&mut self) {
        let steps = self.seed.below(40);
        self.watch_steps(steps);
    }

    /// Lets so many things happen, or all there are, and looks after each.
    fn watch_steps(&mut self, steps: usize) {
        self.look();
        for _ in 0..steps {
            if !self.world.step() {
                return;
            }
            self.look();
        }
    }

    /// Makes a backup if there are rows of a table that none has.
    fn look(&mut self) {
        let new = |key: &Key| !self.seen.contains(&key[2]);
        if self.world.disks().any(|disk| disk.keys().any(new)) {
            self.back_up();
        }
    }

    fn back_up(&mut self) {
        let rows = rows(&self.world);
        self.seen.extend(rows.keys());
        self.backups.push(rows);
    }
}

impl Stage for Watched<'_> {
    fn connect(&mut self, who: &FullJid, how: How) {
        self.world.connect(who, how);
    }

    fn disconnect(&mut self, who: &FullJid) {
        self.world.hang_up(who);
        self.watch();
        self.world.disconnect(who);
    }

    fn cut(&mut self, who: &FullJid) {
        self.world.cut(who);
        self.watch();
    }

    fn say(&mut self, who: &FullJid, element: &Element) {
        self.world.say(who, element);
        self.watch();
    }

    fn hear(&mut self, who: &FullJid) -> Option<Element> {
        let device = self.world.told(who);
        while !self.world.devices[device].note_shown() && self.world.step() {
            self.look();
        }
        self.world.hear(who)
    }

    fn quiet(&mut self) -> Vec<(FullJid, Element)> {
        // What is done by time alone is still there then, whatever the seed.
        self.watch_steps(usize::MAX);
        self.world.quiet()
    }
}

/// Has a shard take a step of a restore.
fn step(world: &mut World, shard: usize, step: Restore) -> Administered {
    world.administered.clear();
    world.administer(shard, Administer::Restore(step));
    assert!(
        world.until(PATIENCE, |world| !world.administered.is_empty()),
        "a step has no end"
    );
    world.administered.remove(0)
}

/// A new world with what is in a backup, as `heronry restore` brings it there.
pub(crate) fn restore(backup: &Rows) -> World {
    restore_into(World::of(Topology::Apart, 1, Vec::new()), backup)
}

/// As [`restore`], into a world that has no accounts.
pub(crate) fn restore_into(mut world: World, backup: &Rows) -> World {
    let shards = world.disks().count();
    let at = Timestamp(1);
    for shard in 0..shards {
        let begun = step(&mut world, shard, Restore::Begin { backup: BACKUP, at });
        assert_eq!(begun, Administered::Restoring(Phase::Belongings));
    }
    let map = world.map().clone();
    let passes = [
        (Phase::Belongings, true),
        (Phase::Belongings, false),
        (Phase::Accounts, false),
        (Phase::Effects, false),
    ];
    for (phase, first) in passes {
        let mut batches = vec![Vec::new(); shards];
        for (key, value) in backup.values().flatten() {
            let place = place_of(key, value, &map).expect("a row of ours");
            let Some(place) = place.filter(|place| (place.phase, place.first) == (phase, first)) else {
                continue;
            };
            for (shard, batch) in batches.iter_mut().enumerate() {
                if place.shard.is_none_or(|of| usize::from(of.0) == shard) {
                    batch.push((key.clone(), value.clone()));
                }
            }
        }
        for (shard, rows) in batches.into_iter().enumerate() {
            // What was sent may be sent again.
            for _ in 0..2 {
                let (backup, rows) = (BACKUP, rows.clone().into());
                let taken = step(&mut world, shard, Restore::Rows { backup, phase, rows });
                assert_eq!(taken, Administered::Restoring(phase), "{:?}", world.disks().count());
            }
        }
        for shard in (0..shards).filter(|_| !first) {
            let (backup, to) = (BACKUP, phase.next());
            assert_eq!(
                step(&mut world, shard, Restore::Advance { backup, to }),
                Administered::Restoring(to)
            );
        }
    }
    world.calm();
    world
}

/// A table's rows, as text.
type Texts = BTreeMap<String, String>;

/// What a restore has to bring back as it was, by the name of the table.
fn lasting(rows: &Rows) -> BTreeMap<String, Texts> {
    let comes_back = |table: &&Table| match table.on_restore() {
        OnRestore::Belonging | OnRestore::BelongingFirst | OnRestore::Account | OnRestore::MadeAnew => true,
        OnRestore::Afterwards(_) | OnRestore::Catalog | OnRestore::WithPart => true,
        OnRestore::BeginsAnew | OnRestore::LeftOut(_) => false,
    };
    let mut lasting = BTreeMap::new();
    for table in Table::ALL.iter().filter(comes_back) {
        let rows = rows.get(&(*table as u8)).into_iter().flatten();
        let texts = rows.filter_map(|(key, value)| {
            let value = match table {
                // Each shard has its own time for a notice.
                Table::Notice => notice_text(value.clone()),
                Table::AccessList => list_entries(value.clone()).join(" "),
                // The row notes that it was restored.
                Table::Exclusion | Table::MqttReceived => String::new(),
                // The time without a publish begins anew, and second chances are taken.
                Table::PubsubState => restored_state(value.clone()),
                Table::PubsubSpare => return None,
                // No nodes, as if there never had been any.
                Table::PubsubNodeCount if value.is_empty() => return None,
                _ => value.escape_ascii().to_string(),
            };
            Some((key.escape_ascii().to_string(), value))
        });
        lasting.insert(format!("{table:?}"), texts.collect());
    }
    lasting
}

/// Subscriptions that end at a time.
const LEASE: &str = "
romeo/orchard connects
romeo/orchard > <iq type='set' id='1' to='pubsub.example.org'><pubsub xmlns='http://jabber.org/protocol/pubsub'><create node='a'/></pubsub></iq>
romeo/orchard < <iq type='result' id='1' from='pubsub.example.org' to='romeo@example.org/orchard'>...</iq>
romeo/orchard > <iq type='set' id='2' to='pubsub.example.org'><pubsub xmlns='http://jabber.org/protocol/pubsub'>
    <subscribe node='a' jid='romeo@example.org'/><options><x xmlns='jabber:x:data' type='submit'>
    <field var='FORM_TYPE' type='hidden'><value>http://jabber.org/protocol/pubsub#subscribe_options</value></field>
    <field var='pubsub#expire'><value>2040-01-01T00:00:00Z</value></field></x></options></pubsub></iq>
romeo/orchard < <iq type='result' id='2' from='pubsub.example.org' to='romeo@example.org/orchard'>...</iq>
";

#[test]
fn what_users_had_is_there_after_a_restore_and_no_table_is_forgotten() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/conversations");
    let mut conversations = conversation::read_all(directory.as_ref());
    conversations.extend(crate::xmpp::components::conversations());
    let lease = Conversation::read(LEASE).expect("a conversation");
    conversations.push(("lease".to_owned(), lease));
    let (mut seen, mut wrong) = (BTreeSet::new(), Vec::new());
    for (name, conversation) in conversations {
        let (mut before, backups) = played(&conversation, &mut seen);
        for backup in backups {
            let restored = rows(&restore(&backup));
            // What was under way goes on until it is done.
            for table in [Table::Outbox, Table::PubsubLeftover, Table::PubsubDeparting] {
                assert!(!restored.contains_key(&(table as u8)), "{name}: {table:?} is left");
            }
        }
        // Devices of conversations log in with passwords.
        let token = account_key(Table::Tokens, "romeo@example.org", &[7; 16]);
        before
            .entry(Table::Tokens as u8)
            .or_default()
            .insert(token, Value::new());
        // Their domain has no upload service.
        for account in &conversation.accounts {
            let quota = account_key(Table::UploadQuota, account.as_str(), &[]);
            let accounts = before.entry(Table::Account as u8).or_default();
            if accounts.contains_key(&account_row_key(account)) {
                before
                    .entry(Table::UploadQuota as u8)
                    .or_default()
                    .insert(quota, Value::new());
            }
        }
        let after = rows(&restore(&before));
        seen.extend(before.keys().chain(after.keys()));
        assert!(!after.contains_key(&(Table::Tokens as u8)), "{name}");
        let (before, after) = (lasting(&before), lasting(&after));
        for (table, before) in before {
            if before != after[&table] {
                wrong.push(format!("{name} {table}:\n  {before:?}\n  {:?}", after[&table]));
            }
        }
    }
    // Conversations have no MQTT clients: `mqtt::sessions` restores a backup with rows of all these.
    seen.extend(crate::mqtt::TABLES.map(|table| table as u8));
    // `mqtt::index` has another label.
    seen.insert(Table::MqttFilterLabel as u8);
    // `mqtt::shapes` makes these anew.
    seen.extend([Table::MqttKeptRoute as u8, Table::MqttShaped as u8]);
    // A backup has no wills.
    seen.insert(Table::MqttWill as u8);
    seen.insert(Table::MqttClosing as u8);
    // A restored cluster has its own splits.
    seen.extend([Table::Split as u8, Table::Standby as u8, Table::MqttSplit as u8]);
    // And its own holders of copies.
    seen.insert(Table::Holder as u8);
    // `mqtt::fleets` restores these.
    seen.extend([Table::MqttFleet as u8, Table::MqttMember as u8]);
    // And `mqtt::sleeping` this.
    seen.insert(Table::MqttSessionIndex as u8);
    // Nor do they have other servers: `shard::restore` has their queues, and `mqtt::operators` the counts of
    // losses.
    seen.extend([Table::FederationQueue as u8, Table::Losses as u8]);
    // Policies come over the admin port: `mqtt::policy` restores one.
    seen.insert(Table::Policy as u8);
    // `mqtt::owners` has these.
    seen.extend([Table::ThingAccess, Table::ThingAccessCopy, Table::HeldResult].map(|table| table as u8));
    // `mqtt::standing` and `streams::erasing` restore these.
    seen.extend([Table::SharedRoles as u8, Table::Erasure as u8]);
    // `rights::waiting` has these.
    seen.insert(Table::Exclusion as u8);
    // `mqtt::rules_in_xmpp` restores these.
    seen.insert(Table::Delegation as u8);
    // `trust` restores these.
    seen.extend([Table::Trust, Table::TopicGrant, Table::ThingGrant].map(|table| table as u8));
    // So do domains: `mqtt::domains` restores one.
    seen.insert(Table::Domain as u8);
    // `admin_access` has these.
    seen.insert(Table::RevokedCertificate as u8);
    seen.extend([Table::ApiKey, Table::AdminSession, Table::Audit].map(|table| table as u8));
    // `mqtt::usage` has these.
    seen.extend([Table::PubsubSpare, Table::PubsubReview, Table::PubsubCreated].map(|table| table as u8));
    // `things::profiles` restores these.
    seen.insert(Table::ThingDescription as u8);
    // `mqtt::commands` restores these.
    seen.extend([Table::DeviceCommand as u8, Table::CommandLine as u8]);
    // `things::rollouts` restores these.
    seen.extend(
        [
            Table::Rollout,
            Table::RolloutDocument,
            Table::RolloutMember,
            Table::ThingJob,
        ]
        .map(|table| table as u8),
    );
    // The domain has no stream.
    seen.insert(Table::StreamRequest as u8);
    // `streams` restores these.
    seen.extend([Table::Connection as u8, Table::StreamDigest as u8]);
    let of_streams = |table: &&Table| matches!(table.on_restore(), OnRestore::Catalog | OnRestore::WithPart);
    seen.extend(Table::ALL.iter().filter(of_streams).map(|table| *table as u8));
    let unseen = Table::ALL.iter().filter(|table| !seen.contains(&(**table as u8)));
    let unseen: Vec<_> = unseen.collect();
    assert!(wrong.is_empty(), "{}\nunseen {unseen:?}", wrong.join("\n"));
    assert!(unseen.is_empty(), "no backup has rows of {unseen:?}");
}

/// The rows at the end of a conversation, and those of moments in it.
fn played(conversation: &Conversation, seen: &mut BTreeSet<u8>) -> (Rows, Vec<Rows>) {
    let mut stage = Watched {
        world: World::stage(Topology::Apart, 1, conversation),
        seed: Seed::new(1),
        seen,
        backups: Vec::new(),
    };
    conversation::play(conversation, &mut stage).expect("it comes true");
    stage.back_up();
    let end = stage.backups.pop().unwrap_or_default();
    (end, stage.backups)
}
