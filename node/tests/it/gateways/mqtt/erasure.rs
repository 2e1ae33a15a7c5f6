//! `heronry user erase`: what clients still read, and what the files of the cores still have.

use serde_json::{Value, json};

use super::{
    quotas::{mosquitto, run},
    *,
};

/// Nothing repeats in it, so that compression leaves it as it is.
const SECRET: &str = "q7Zk2vXw9LmB4tRy";

fn has_secret(path: &Path) -> bool {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| has_secret(&entry.path())),
        Err(_) => path.is_file() && fs::read(path).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(SECRET)),
    }
}

fn said(place: &Place, line: &str) -> Value {
    serde_json::from_str(&run(place, line).ok().stdout).unwrap()
}

#[test]
fn erased_values_are_unreadable_and_leave_all_disks_also_of_a_core_that_was_down() {
    let places = (0..CORES + EDGES).map(|_| place().with(&["--set=storage.erase_within=8s"]));
    let mut fleet = Fleet::start_at(places.collect());
    let edge = &fleet.nodes[CORES].place;
    add_users(edge, &["anna", "romeo"]);
    run(edge, "stream add all --topics t/#").ok();
    run(edge, "thing add anna --owner romeo").ok();
    run(edge, &format!("thing set anna --desired Note={SECRET}")).ok();
    for (user, topic, value) in [
        ("anna", "own", SECRET),
        ("romeo", "anna/bill", SECRET),
        ("romeo", "other", "stays"),
    ] {
        mosquitto(edge, "mosquitto_pub", user, &format!("-q 1 -r -t t/{topic} -m {value}")).ok();
    }
    let holders = |fleet: &Fleet| fleet.nodes.iter().filter(|node| has_secret(&node.place.data())).count();
    until("all cores have it", || holders(&fleet) == CORES);
    fleet.end(0, "KILL");

    let edge = &fleet.nodes[CORES].place;
    let erased = said(edge, "user erase anna --topics t/anna/# --yes --json");
    assert_eq!(
        json!([erased["removed"]["records"], erased["account_existed"]]),
        json!([2, true])
    );
    assert_eq!(
        mosquitto(edge, "mosquitto_sub", "romeo", "-t t/# -W 2").stdout,
        "stays\n"
    );
    let records = run(edge, "stream read all").ok().stdout;
    assert!(records.contains("stays") && !records.contains("anna"), "{records}");
    until("the running cores have dropped it", || holders(&fleet) == 1);
    fleet.restart(0);
    until("the third has dropped it", || holders(&fleet) == 0);
}

#[test]
fn an_erasure_is_confirmed_follows_a_deletion_and_says_what_it_does_not_reach() {
    let (place, _broker) = start(place());
    let target = std::net::TcpListener::bind((place.ip, 0)).unwrap();
    run(&place, "stream add all --topics t/#").ok();
    mosquitto(&place, "mosquitto_pub", "juliet", "-q 1 -r -t t/1 -m x").ok();
    run(
        &place,
        &format!(
            "sink add lake --stream all --start end --to http://{}/",
            target.local_addr().unwrap()
        ),
    )
    .ok();
    mosquitto(&place, "mosquitto_pub", "romeo", "-q 1 -t t/romeo -m y").ok();
    for (flags, advice) in [
        ("--json", "--yes"),
        ("--yes --topics #", "name a level"),
        ("--yes --topics t#", "is no filter"),
        ("--yes --topics t/+", "in the topics of romeo@localhost"),
        ("--dry-run --topics t/+", "in the topics of romeo@localhost"),
    ] {
        let ended = run(&place, &format!("user erase juliet {flags}"));
        assert!(ended.code != Some(0) && ended.stderr.contains(advice), "{ended:?}");
    }
    for (flags, counts) in [
        (
            "",
            "1 retained value, 1 value of history, 1 record and 0 dead letters\n",
        ),
        (" --topics t/romeo/#", "2 of them published by romeo@localhost\n"),
        (
            " --topics t/+ --allow-broad",
            "2 records and 0 dead letters, 2 of them published by romeo@localhost\n",
        ),
    ] {
        let would = run(&place, &format!("user erase juliet --dry-run{flags}")).ok().stdout;
        assert!(would.ends_with(counts), "{would}");
    }
    assert!(
        run(&place, "user delete juliet")
            .ok()
            .stderr
            .contains("`heronry user erase` removes them")
    );
    assert_eq!(
        mosquitto(&place, "mosquitto_sub", "romeo", "-t t/1 -C 1 -W 20").stdout,
        "x\n"
    );

    let answer = run(&place, "user erase juliet --yes").ok().stdout;
    for part in [
        "1 retained value, 1 value of history, 1 record and",
        "the sink lake",
        "backups",
    ] {
        assert!(answer.contains(part), "{answer}");
    }
    let all = said(&place, "user erasures --json");
    assert_eq!(
        json!([all[0]["account"], all[0]["off_disks_by"].is_string(), all[1]]),
        json!(["juliet@localhost", true, null])
    );
}

#[test]
fn an_erasure_names_beforehand_the_things_of_all_domains_and_the_other_publishers() {
    let (place, _broker) = start(place());
    add_users(&place, &["anna", "hp-2"]);
    for line in [
        "domain add b.example",
        "thing add hp-1@localhost --owner anna@localhost",
        "thing add hp-2@localhost --owner romeo@localhost",
        "thing add hp-3@b.example --owner anna@localhost",
    ] {
        run(&place, line).ok();
    }
    mosquitto(&place, "mosquitto_pub", "hp-2", "-q 1 -r -t pumps/hp-2/state -m on").ok();
    let would = |flags: &str| run(&place, &format!("user erase {flags} --dry-run")).ok();
    let of_anna = would("anna@localhost --topics pumps/hp-2/#").stdout;
    assert!(
        of_anna.contains("published by hp-2@localhost (owned by romeo@localhost); ")
            && of_anna.ends_with("and twin: hp-1@localhost, hp-3@b.example\n"),
        "{of_anna}"
    );
    let of_juliet = would("juliet@localhost");
    assert!(!format!("{of_juliet:?}").contains("things"), "{of_juliet:?}");
    let erased = run(&place, "user erase anna@localhost --yes").ok().stdout;
    assert!(erased.contains("hp-1@localhost, hp-3@b.example"), "{erased}");
}

#[test]
fn the_lists_around_an_erasure_cover_all_domains_or_say_that_they_do_not() {
    let (place, _broker) = start(place());
    for line in [
        "domain add b.example",
        "thing add hp-1@localhost --owner juliet@localhost",
        "thing add hp-2@b.example --owner juliet@localhost",
        "thing add hp-3@b.example --owner romeo@localhost",
        "user erase anna@localhost --yes",
        "user erase bob@b.example --yes",
    ] {
        run(&place, line).ok();
    }
    for list in ["thing list --owner juliet@localhost", "user erasures"] {
        for (flag, count, is_warned) in [
            ("", 1, true),
            (" --domain b.example", 1, false),
            (" --all-domains", 2, false),
        ] {
            let ended = run(&place, &format!("{list} --json{flag}")).ok();
            let items: Vec<Value> = serde_json::from_str(&ended.stdout).unwrap();
            let found = (items.len(), ended.stderr.contains("only one of 2 domains"));
            assert_eq!(found, (count, is_warned), "{list}{flag}: {ended:?}");
        }
    }
}
