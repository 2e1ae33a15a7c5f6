//! Keys, sessions and audit entries of the admin port in the first shard: over time, failovers, restores and the removal
//! of a domain.

use std::time::Duration;

use crate::operations::restored;
use crate::world::World;
use heronry_broker::admin_access::{
    APPENDED_MAX, AccessAnswer, AccessRequest, AccessStep, AuditBatch, AuditEntry, AuditQuery, Credential, KEYS_MAX,
    KeyQuery, Opening, Proof, REVOKED_MAX, SESSIONS_MAX, owner_id,
};
use heronry_broker::devices::Certificate;
use heronry_broker::domains::{DomainChange, DomainState, DomainStep};
use heronry_broker::shard::{Administer, Administered};
use heronry_broker::tables::Table;
use heronry_broker::testkit::{Fault, Topology};

const ACME: &str = "acme.example";

/// The time at which a world begins.
const BEGINNING: u64 = 1_700_000_000_000_000;
const HOUR: u64 = 3_600_000_000;

fn world() -> World {
    World::of(Topology::Apart, 1, Vec::new())
}

fn carry_out(world: &mut World, request: Administer) -> Administered {
    world.administered.clear();
    world.administer(0, request);
    assert!(world.until(80, |world| !world.administered.is_empty()));
    world.administered.remove(0)
}

fn request(step: AccessStep) -> Administer {
    Administer::Access(Box::new(AccessRequest { step: Some(step) }))
}

#[track_caller]
fn ask(world: &mut World, step: AccessStep) -> AccessAnswer {
    match carry_out(world, request(step)) {
        Administered::Access(answer) => *answer,
        other => panic!("{other:?}"),
    }
}

fn key(domain: &str, name: &str, secret: u8) -> Credential {
    Credential {
        proof: Proof {
            owner: owner_id(domain, name),
            hash: vec![secret; 32],
        },
        name: name.to_owned(),
        domain: domain.to_owned(),
        ..Credential::default()
    }
}

fn session_of(of: &Credential, secret: u8) -> Credential {
    Credential {
        key_hash: Some(of.proof.hash.clone()),
        expires: Some(BEGINNING + 12 * HOUR + u64::from(secret)),
        ..key(&of.domain, &of.name, secret)
    }
}

fn add(world: &mut World, key: &Credential) -> bool {
    ask(world, AccessStep::AddKey(key.clone())).credentials == [key.clone()]
}

fn open(world: &mut World, session: &Credential, link: Option<&Credential>) -> bool {
    let (session, link) = (session.clone(), link.map(|link| link.proof.clone()));
    !ask(world, AccessStep::Open(Opening { session, link }))
        .credentials
        .is_empty()
}

fn is_key(world: &mut World, key: &Credential) -> bool {
    !ask(world, AccessStep::FindKey(key.proof.clone()))
        .credentials
        .is_empty()
}

fn is_session(world: &mut World, session: &Credential) -> bool {
    !ask(world, AccessStep::FindSession(session.proof.clone()))
        .credentials
        .is_empty()
}

fn set_state(world: &mut World, state: DomainState) {
    let step = DomainStep::Change(DomainChange::to(ACME, state));
    carry_out(world, Administer::Domain(step.into()));
}

fn append(world: &mut World, times: &[u64], domain: &str, kept_since: u64) {
    for times in times.chunks(APPENDED_MAX) {
        let entry = |at: &u64| AuditEntry {
            at: *at,
            domain: domain.to_owned(),
            ..AuditEntry::default()
        };
        let entries = times.iter().map(entry).collect();
        ask(world, AccessStep::Append(AuditBatch { entries, kept_since }));
    }
}

/// The times of all entries that a domain's key sees, or the cluster's.
fn audited(world: &mut World, domain: &str, limit: u32) -> Vec<u64> {
    let (mut times, mut next) = (Vec::new(), Some(vec![0xff]));
    while let Some(before) = next {
        let query = AuditQuery {
            before,
            domain: domain.to_owned(),
            is_confined: !domain.is_empty(),
            limit,
            ..AuditQuery::default()
        };
        let page = ask(world, AccessStep::ListAudit(query));
        assert!(page.entries.len() <= limit as usize);
        times.extend(page.entries.iter().map(|entry| entry.at));
        next = page.next;
    }
    times
}

fn rows_of(world: &World, table: Table) -> usize {
    restored::rows(world).remove(&(table as u8)).unwrap_or_default().len()
}

#[test]
fn a_key_outlives_its_leader_and_takes_its_sessions_with_it() {
    let (mut world, ci) = (world(), key("", "ci", 1));
    let session = session_of(&ci, 9);
    assert!(add(&mut world, &ci) && add(&mut world, &ci));
    assert!(!add(&mut world, &key("", "ci", 2)) && !is_key(&mut world, &key("", "ci", 2)));
    assert!(open(&mut world, &session, None));
    world.fault(Fault::Leader {
        shard: 0,
        keep_messages: false,
        keep_batches: false,
    });
    world.calm();
    assert!(is_key(&mut world, &ci) && is_session(&mut world, &session));

    ask(&mut world, AccessStep::RemoveKey(ci.proof.owner.clone()));
    assert!(!is_key(&mut world, &ci));
    assert_eq!(rows_of(&world, Table::AdminSession), 0);
    // A login that was checked just before the removal, and a new key of that name.
    assert!(open(&mut world, &session, None) && add(&mut world, &key("", "ci", 2)));
    assert!(!is_session(&mut world, &session));
}

#[test]
fn a_key_and_its_sessions_end_at_its_time() {
    let (mut world, mut ci) = (world(), key("", "ci", 1));
    ci.expires = Some(BEGINNING + HOUR);
    let session = session_of(&ci, 9);
    assert!(add(&mut world, &ci) && open(&mut world, &session, None) && is_session(&mut world, &session));
    world.pass(Duration::from_secs(2 * 3600));
    assert!(!is_key(&mut world, &ci) && !is_session(&mut world, &session));
}

#[test]
fn a_link_opens_one_session_however_often_that_is_repeated() {
    let (mut world, ci) = (world(), key("", "ci", 1));
    let [link, first, second] = [7, 8, 9].map(|secret| session_of(&ci, secret));
    assert!(add(&mut world, &ci) && open(&mut world, &link, None));
    assert!(open(&mut world, &first, Some(&link)) && open(&mut world, &first, Some(&link)));
    assert!(!open(&mut world, &second, Some(&link)));
}

#[test]
fn keys_and_sessions_have_bounds_that_spare_others() {
    let (mut world, own) = (world(), key(ACME, "0", 1));
    set_state(&mut world, DomainState::Added);
    assert!((0..KEYS_MAX).all(|name| add(&mut world, &key(ACME, &name.to_string(), 1))));
    assert!(!add(&mut world, &key(ACME, "more", 1)) && add(&mut world, &key("", "more", 1)));
    let first = ask(&mut world, AccessStep::ListKeys(KeyQuery::default()));
    let (domain, from) = (Vec::new(), first.next.unwrap());
    let second = ask(&mut world, AccessStep::ListKeys(KeyQuery { domain, from }));
    assert_eq!((first.credentials.len(), second.credentials.len()), (KEYS_MAX, 1));

    let other = session_of(&key(ACME, "1", 1), 0);
    assert!(open(&mut world, &other, None));
    assert!((0..100).all(|secret| open(&mut world, &session_of(&own, secret), None)));
    assert_eq!(rows_of(&world, Table::AdminSession), SESSIONS_MAX + 1);
    assert!(is_session(&mut world, &other) && is_session(&mut world, &session_of(&own, 99)));
}

#[test]
fn a_new_domain_inherits_neither_keys_nor_audit_entries_of_a_removed_one() {
    let (mut world, own, of_cluster) = (world(), key(ACME, "ci", 1), key("", "ci", 1));
    assert!(!add(&mut world, &own));
    set_state(&mut world, DomainState::Added);
    assert!(add(&mut world, &own) && add(&mut world, &of_cluster) && open(&mut world, &session_of(&own, 9), None));
    append(&mut world, &[BEGINNING - 1], ACME, 0);
    assert_eq!(audited(&mut world, ACME, 10).len(), 1);
    set_state(&mut world, DomainState::Removing);
    assert!(!is_key(&mut world, &own));
    set_state(&mut world, DomainState::NotAdded);
    set_state(&mut world, DomainState::Added);
    assert!(!is_key(&mut world, &own) && is_key(&mut world, &of_cluster));
    assert_eq!(rows_of(&world, Table::AdminSession), 0);
    assert_eq!(
        (audited(&mut world, ACME, 10).len(), audited(&mut world, "", 10).len()),
        (0, 1)
    );
}

#[test]
fn audit_entries_are_listed_in_pages_and_deleted_when_they_have_expired() {
    let mut world = world();
    append(&mut world, &[1, 2, 2, 2000], ACME, 0);
    append(&mut world, &Vec::from_iter(10..1210), "", 0);
    assert_eq!(audited(&mut world, ACME, 1), [2000, 2, 1]);
    assert_eq!(audited(&mut world, "", 100).len(), 1203);
    append(&mut world, &[2 * HOUR, 3 * HOUR], "", 2 * HOUR);
    assert_eq!(audited(&mut world, "", 100), [3 * HOUR, 2 * HOUR]);
    assert_eq!(rows_of(&world, Table::Audit), 2);
}

#[test]
fn a_restore_brings_keys_and_audit_entries_but_no_sessions() {
    let (mut old, mut new) = (world(), world());
    let (ci, former, restoring) = (key("", "ci", 1), key("", "admin", 1), key("", "admin", 2));
    let session = session_of(&ci, 9);
    assert!(add(&mut old, &ci) && add(&mut old, &former) && open(&mut old, &session, None));
    append(&mut old, &[1], "", 0);
    assert!(add(&mut new, &restoring));
    append(&mut new, &[2], "", 0);
    let mut new = restored::restore_into(new, &restored::rows(&old));
    assert!(is_key(&mut new, &ci) && is_key(&mut new, &restoring) && !is_session(&mut new, &session));
    assert_eq!(audited(&mut new, "", 10), [2, 1]);
}

#[test]
fn nothing_is_stored_below_the_feature_level() {
    let mut world = world();
    world.set_level(heronry_broker::levels::ADMIN_ACCESS - 1);
    let answer = carry_out(&mut world, request(AccessStep::AddKey(key("", "ci", 1))));
    assert_eq!((answer, rows_of(&world, Table::ApiKey)), (Administered::Unavailable, 0));
}

#[test]
fn revoked_certificates_are_restored_and_make_room_when_they_have_expired() {
    let certificate = |id: usize, expires| Certificate {
        id: id.to_be_bytes().to_vec().into(),
        expires,
        ..Certificate::default()
    };
    let mut old = world();
    ask(&mut old, AccessStep::Revoke(certificate(0, BEGINNING - 1)));
    let mut rows = restored::rows(&old);
    let table = rows.get_mut(&(Table::RevokedCertificate as u8)).unwrap();
    let prefix = table.keys().next().unwrap().slice(..3);
    let others = (1..REVOKED_MAX).map(|id| certificate(id, 0));
    table.extend(others.map(|it| {
        (
            [&prefix[..], &it.id[..]].concat().into(),
            prost::Message::encode_to_vec(&it).into(),
        )
    }));
    let mut new = restored::restore_into(world(), &rows);
    let is_taken = |id| ask(&mut new, AccessStep::Revoke(certificate(id, 0))).refusal.is_none();
    assert_eq!([9000, 9001, 9000].map(is_taken), [true, false, true]);
    let listed = ask(&mut new, AccessStep::ListRevoked(())).certificates;
    assert_eq!((listed.len(), &listed[0]), (REVOKED_MAX, &certificate(1, 0)));
}
