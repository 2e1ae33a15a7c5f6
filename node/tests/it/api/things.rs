//! Things, as operators handle them for their owners with commands and routes.

use std::{
    fs,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicI32, Ordering::Relaxed},
    },
};

use heronry_client::{Options, Password, Server, Tls, Trust, jid::BareJid, things::Thing};
use serde_json::{Value, json};

use super::Api;
use crate::{
    guide::follow,
    process::{Ended, Place},
};

pub(super) fn run(place: &Place, words: &str) -> Ended {
    place.run(&Vec::from_iter(words.split(' ')))
}

#[track_caller]
pub(super) fn said(place: &Place, words: &str) -> Value {
    serde_json::from_str(&run(place, &format!("{words} --json")).ok().stdout).unwrap()
}

#[track_caller]
pub(super) fn refused(place: &Place, words: &str, reason: &str) {
    let ended = run(place, words);
    assert_eq!(ended.code, Some(12), "{words}: {}", ended.stderr);
    assert!(ended.stderr.contains(reason), "{words}: {}", ended.stderr);
}

#[test]
fn commands_claim_read_and_control_a_device_with_its_owners_rights() {
    let place = Place::new();
    let _broker = place.start();
    run(&place, "user add juliet --no-password").ok();
    run(&place, "user add romeo --no-password").ok();
    let added = said(&place, "thing add lamp SN=1042 KEY=k --password wherefore");
    let label = added["label"].as_str().unwrap();
    refused(&place, "thing read lamp", "has no owner");
    refused(&place, "thing claim SN=1042 KEY=x --owner juliet", "no unclaimed thing");
    refused(&place, &format!("thing claim {label} --owner nobody"), "no account");
    run(&place, &format!("thing claim {label} --owner juliet --public")).ok();

    let level = Arc::new(AtomicI32::new(0));
    let [read, set] = [(); 2].map(|()| Arc::clone(&level));
    let account = BareJid::parse("lamp@localhost").unwrap();
    let options = Options::new(account, Password::new("wherefore").unwrap())
        .server(Server::Address((place.ip, 5222).into()))
        .tls(Tls::StartTls(Trust::dangerous_accept_any()));
    let lamp = Thing::new(options)
        .tag("SN", "1042")
        .tag("KEY", "k")
        .sensor("Level", "", move || read.load(Relaxed))
        .sensor("Voltage", "V", || 230.0)
        .control("Level", move |level| set.store(level, Relaxed));
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _lamp = runtime.block_on(lamp.start()).unwrap();
    assert_eq!(run(&place, "thing set lamp Level=40").ok().stdout, "set Level\n");
    assert_eq!(said(&place, "thing read lamp Level")["fields"][0]["value"], 40);

    refused(&place, "thing set lamp Level=1 --as romeo", "no rule");
    refused(&place, "thing read lamp --as romeo", "no rule");
    refused(
        &place,
        "thing rule lamp allow read romeo --as romeo",
        "owns no such thing",
    );
    assert_eq!(
        said(&place, "thing questions --owner juliet")[1]["who"],
        "romeo@localhost"
    );
    run(&place, "thing rule lamp allow read romeo --field Voltage").ok();
    let fields = &said(&place, "thing read lamp --as romeo")["fields"];
    assert_eq!(json!([fields[0]["unit"], fields[1]]), json!(["V", null]));
    let rules = said(&place, "thing rules lamp");
    let (rule, open) = (&rules["rules"][0], &rules["questions"]);
    assert_eq!(
        json!([rule["fields"], open[0]["action"], open[1]]),
        json!([["Voltage"], "control", null])
    );
    run(&place, "thing rules lamp --clear").ok();
    refused(&place, "thing read lamp --as romeo", "no rule");
    assert_eq!(level.load(Relaxed), 40);

    assert_eq!(said(&place, "thing search SN=10*")[0]["owner"], "juliet@localhost");
    run(&place, "thing hide lamp").ok();
    assert_eq!(said(&place, "thing search SN=10*"), json!([]));
    assert_eq!(
        said(&place, "thing list --owner juliet")[0]["tags"],
        json!({"SN": "1042"})
    );
    run(&place, "thing disown lamp").ok();
    assert_eq!(said(&place, "thing list --owner juliet"), json!([]));
}

#[test]
fn a_batch_is_imported_whole_or_not_at_all_and_again_without_harm() {
    let place = Place::new();
    let _broker = place.start();
    let api = Api::of(&place);
    let lines: String = (0..300).map(|n| format!("m{n};;{n:04};k{n};1,5\r\n")).collect();
    let good = format!("\u{feff}jid;password;SN;KEY;V\r\nlamp;wherefore;a;b;2\r\n{lines}");
    let bad = format!("{good}M7@localhost;;x;y;1\r\nm@other.example;;x;z;1\r\ntwin;;a;b;2\r\n");
    let file = place.directory.path().join("things.csv");
    let import = |text: &str| {
        fs::write(&file, text).unwrap();
        place.run(&["thing", "import", file.to_str().unwrap()])
    };
    let failed = import(&bad);
    let named = Vec::from_iter(failed.stdout.lines().map(|line| &line[..8]));
    assert_eq!(
        (failed.code, named),
        (Some(12), vec!["line 303", "line 304", "line 305"])
    );
    assert_eq!(api.get("/account-count")["accounts"], 0);

    let sums = import(&good).ok().stdout;
    assert!(
        sums.ends_with("301 registered, 0 claimed already, 301 accounts created\n"),
        "{sums}"
    );
    for number in 0..5 {
        let tags = json!({"SN": format!("{number:04}"), "KEY": format!("k{number}"), "V": 1.5});
        let claimed = api.send("POST /thing-claims", json!({"owner": "lamp", "tags": tags}));
        assert_eq!(claimed.json(200)["address"], format!("m{number}@localhost"));
    }
    let last = api
        .upload("POST /thing-imports", "text/csv", &good)
        .events()
        .pop()
        .unwrap();
    assert_eq!(
        json!([last["done"], last["registered"], last["kept"], last["accounts_created"]]),
        json!([true, 296, 5, 0])
    );
    let owned = Vec::from_iter((0..5).map(|number| format!("m{number}@localhost")));
    assert_eq!(api.all("/owners/lamp/things", "address"), owned);
}

#[test]
fn a_file_is_read_as_it_was_saved_or_its_mistake_is_named() {
    let place = Place::new();
    let _broker = place.start();
    let api = Api::of(&place);
    api.send("POST /accounts", json!({"jid": "juliet", "password": "wherefore"}))
        .json(201);
    let utf16 = "\u{feff}jid,SN,LAT,#WATT\nlamp,0042,-59.5,8\n".encode_utf16();
    let files: [Vec<u8>; 5] = [
        utf16.flat_map(u16::to_le_bytes).collect(),
        "sep=;\r\nBatch 7\r\n\r\nJID;sn;Lat;#Watt;\r\nlamp;0042;\u{2212}59,500;8,0;\r\n;;;;\r\n".into(),
        "SN\tLAT\t#WATT\tjid\tNAME\tProfile\n 0042\u{a0}\t-59.5\t8\tlamp\t\t\t\n".into(),
        "jid, SN, LAT, #WATT\nlamp, 0042, -59.5, 8".into(),
        "\"jid\",\"SN\",\"LAT\",\"#WATT\",,\r\"lamp\",\"0042\",\"-59,5\",\"8\"\r".into(),
    ];
    for file in files {
        api.upload("POST /thing-imports", "text/csv", file).events();
        let claim = json!({"owner": "juliet", "label": "iotdisco:#LAT=-59.5;SN=0042;#WATT=8"});
        api.send("POST /thing-claims", claim).json(200);
        api.ask("DELETE /things/lamp").json(204);
    }
    for (file, problem) in [
        ("SN,KEY\n1,k", "a header with jid"),
        ("jid,password\n", "line 1: it has no column for a tag"),
        ("\njid,SN,sn\n", "line 2: the tag SN is given twice"),
        ("jid,pasword,SN\n", "did you mean `password`"),
        ("jid,JID,SN\n", "jid is there twice"),
        ("jid,SN,KEY\n\na,1\n", "it has 2 fields, the header has 3"),
        ("jid,,SN\na,x,1\n", "field 2 has a value"),
        ("jid,SN\na,\n", "it has no tag"),
        ("jid,SN\na,1.04E+11\n", "the spreadsheet has rounded"),
        ("jid;ALT\na;1,250\n", "thousands or decimals"),
        ("jid,SN,profile_name\na,1,n\n", "needs a profile"),
        ("jid,SN,profile\na,1,none-such\n", "there is no profile"),
    ] {
        let text = api.upload("POST /thing-imports", "text/csv", file).text;
        assert!(text.contains(problem), "{file:?}: {text}");
    }
}

#[test]
fn roles_and_domains_hold_and_acts_are_audited() {
    let place = Place::new();
    let _broker = place.start();
    let api = Api::of(&place);
    api.send("PUT /domains/acme.example", json!({})).json(200);
    for jid in ["juliet@localhost", "ann@acme.example"] {
        api.send("POST /accounts", json!({"jid": jid, "password": "wherefore"}))
            .json(201);
    }
    let reader = api.with_key(json!({"name": "eyes", "role": "reader"}));
    let tenant = api.with_key(json!({"name": "hands", "role": "operator", "domain": "acme.example"}));
    let label = api.send("POST /things", json!({"address": "new@localhost"})).json(201)["label"].clone();
    for (caller, address, owner) in [
        (&api, "lamp@localhost", "juliet@localhost"),
        (&api, "lent@acme.example", "juliet@localhost"),
        (&tenant, "pump", "ann"),
    ] {
        let new = json!({"address": address, "owner": owner});
        caller.send("POST /things", new).json(201);
    }
    let rule = json!({"action": "read", "who": "*", "allow": true});
    for (caller, route, body, status) in [
        (&tenant, "POST /things/pump/rules", rule.clone(), 204),
        (&tenant, "POST /things/lent/rules", rule.clone(), 403),
        (&tenant, "POST /things/lamp@localhost/rules?as=ann", rule.clone(), 403),
        (&tenant, "POST /things/pump/read?as=juliet@localhost", json!({}), 403),
        (&tenant, "POST /things", json!({"address": "x@localhost"}), 403),
        (
            &tenant,
            "POST /thing-claims",
            json!({"owner": "ann", "label": label}),
            403,
        ),
        (&reader, "POST /things/lamp@localhost/rules", rule.clone(), 403),
        (&api, "POST /things", json!({"address": "x", "owner": "nobody"}), 404),
        (&api, "POST /things", json!({"address": "x", "tags": {"a b": "1"}}), 422),
        (&api, "POST /things", json!({"address": "lamp", "owner": "new"}), 409),
        (&api, "POST /things/lamp/set", json!({"values": {"a": "\u{1}"}}), 422),
        (&api, "POST /things/lamp/set", json!({"values": {"a": [1]}}), 422),
    ] {
        assert_eq!(caller.send(route, body).status, status, "{route}");
    }
    for (caller, route, status) in [
        (&reader, "GET /things/lamp@localhost/rules", 200),
        (&tenant, "GET /things/lamp@localhost/state", 403),
        (&tenant, "GET /owners/juliet@localhost/things", 403),
        (&tenant, "GET /owners/ann/questions?domain=localhost", 403),
        (&tenant, "GET /thing-search?domain=localhost", 403),
        (&tenant, "DELETE /things/lamp@localhost", 403),
        (&api, "GET /accounts/x", 404),
        (&api, "GET /thing-search?condition=SN", 422),
        (&api, "DELETE /things/lamp", 204),
        (&api, "DELETE /things/lamp", 404),
    ] {
        assert_eq!(caller.ask(route).status, status, "{route}");
    }
    let mut command = place.command(&["thing", "remove", "new"]);
    command.env("HERONRY_ADMIN_TOKEN", &reader.key);
    assert_eq!(command.output().unwrap().status.code(), Some(11));
    let audited = || tenant.all("/audit?act=set-thing-rule", "subject");
    crate::fleet::until("the rule is in the audit log", || !audited().is_empty());
    assert_eq!(audited(), ["pump@acme.example as ann@acme.example allow read *"]);
}

#[test]
fn a_thing_that_never_connects_keeps_its_label_is_tagged_disowned_and_not_waited_for() {
    let place = Place::new();
    let _broker = place.start();
    run(&place, "user add juliet --no-password").ok();
    run(&place, "thing add lamp SN=7 V=1 KEY=k").ok();
    assert_eq!(said(&place, "thing add lamp")["label"], Value::Null);
    run(&place, "thing tag lamp V=2 ROOM=hall").ok();
    run(&place, "thing claim SN=7 V=1 KEY=k --owner juliet").ok();
    run(&place, "thing tag lamp ROOM=").ok();
    assert_eq!(
        said(&place, "thing list --owner juliet")[0]["tags"],
        json!({"SN": "7", "V": 2.0})
    );
    run(&place, "rollout add v3 V=2 --document {}").ok();
    crate::fleet::until("it has slept through its turn", || {
        said(&place, "rollout show v3")["asleep"] == 1
    });
    run(&place, "thing disown lamp").ok();
    assert!(said(&place, "thing add lamp")["label"].is_string());
    run(&place, "thing remove lamp").ok();
    refused(&place, "rollout wait v3", "no device has succeeded");
    assert_eq!(said(&place, "rollout show v3")["jobs"]["cancelled"], 1);
}

#[test]
fn a_rollout_stops_at_failures_and_goes_on_when_it_is_resumed() {
    let place = Place::new();
    let _broker = place.start();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let runs = Arc::new(AtomicI32::new(0));
    let lamps = (0..3).map(|number| {
        run(&place, &format!("user add lamp{number} --password wherefore")).ok();
        let account = BareJid::parse(&format!("lamp{number}@localhost")).unwrap();
        let options = Options::new(account, Password::new("wherefore").unwrap())
            .server(Server::Address((place.ip, 5222).into()))
            .tls(Tls::StartTls(Trust::dangerous_accept_any()));
        let runs = Arc::clone(&runs);
        let lamp = Thing::new(options)
            .tag("KEY", &*format!("k{number}"))
            .tag("V", 1.0)
            .jobs(move |job| {
                let is_first = runs.fetch_add(1, Relaxed) == 0;
                let document: Value = serde_json::from_str(&job.document).unwrap();
                assert_eq!(
                    (&*job.id, &document["package"]["url"]),
                    ("v2", &json!("https://example.org/2"))
                );
                async move { if is_first { Err("no space".to_owned()) } else { Ok(()) } }
            });
        runtime.block_on(lamp.start()).unwrap()
    });
    let _lamps = Vec::from_iter(lamps);
    run(&place, "thing add current V=2 KEY=k").ok();
    let add = "rollout add v2 V<2 --package 2.bin --url https://example.org/2 --rate 6000 --at-once 1 --stop-after 1";
    run(&place, add).ok();
    refused(&place, add, "already");
    refused(&place, "rollout wait v2", "v2 is stopped");
    let failed = said(&place, "rollout things v2 --state failed");
    assert_eq!(json!([failed[0]["detail"], failed[1]]), json!(["no space", null]));
    assert_eq!(runs.load(Relaxed), 1);

    let api = Api::of(&place);
    let reader = api.with_key(json!({"name": "eyes", "role": "reader"}));
    assert_eq!(reader.ask("POST /rollouts/v2/resume").status, 403);
    assert_eq!(api.ask("POST /rollouts/v2/resume").json(200)["state"], "running");
    refused(&place, "rollout wait v2", "1 of 3 devices failed");
    let jobs = &said(&place, "rollout show v2")["jobs"];
    assert_eq!(
        json!([jobs["succeeded"], jobs["failed"], runs.load(Relaxed)]),
        json!([2, 1, 3])
    );
    assert_eq!(reader.all("/rollouts/v2/things", "address").len(), 3);
    for (body, status) in [
        (json!({"name": "a b", "target": [], "document": {}}), 422),
        (json!({"name": "a", "target": ["V"], "document": {}}), 422),
        (
            json!({"name": "a", "target": [], "document": {}, "pace": {"rate": 0}}),
            422,
        ),
        (json!({"name": "a", "target": ["V==1"], "document": {}}), 422),
        (json!({"name": "a", "target": []}), 422),
        (json!({"name": "v2", "target": [], "document": {}}), 409),
    ] {
        assert_eq!(api.send("POST /rollouts", body.clone()).status, status, "{body}");
    }
    assert_eq!(reader.all("/rollouts", "name"), ["v2"]);
    assert_eq!(run(&place, "rollout remove v2").ok().stdout, "v2 is removed\n");
    assert_eq!(api.ask("GET /rollouts/v2").status, 404);
}

#[test]
fn a_version_that_cannot_be_compared_is_named_by_searches_and_rollouts() {
    let place = Place::new();
    let _broker = place.start();
    run(&place, "thing add old FIRMWARE=1.20.0b1 KEY=a").ok();
    run(&place, "thing add odd FIRMWARE=715fdae KEY=b").ok();
    let list = "device list --where FIRMWARE<v2";
    for form in ["", " --sort name", " --count"] {
        let listed = run(&place, &format!("{list}{form}")).ok();
        assert!(!listed.stdout.contains("odd@"), "{listed:?}");
        assert!(listed.stderr.contains("1 device is left out"), "{listed:?}");
    }
    assert_eq!(
        said(&place, &format!("{list} --incomparable"))["account"],
        "odd@localhost"
    );

    run(&place, "rollout add v2 FIRMWARE<v2 --document {} --paused").ok();
    crate::fleet::until("its search has ended", || {
        said(&place, "rollout show v2")["searching"] == false
    });
    assert!(
        run(&place, "rollout show v2")
            .ok()
            .stdout
            .contains("1 queued, 1 skipped")
    );
    assert_eq!(
        said(&place, "rollout things v2 --state skipped")[0]["address"],
        "odd@localhost"
    );
}

#[test]
fn the_page_of_rollouts_can_be_followed() {
    follow(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/things/rollouts.md"));
}

#[test]
fn the_page_can_be_followed() {
    follow(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/things/managing-things.md"));
}

#[test]
fn what_would_not_do_as_it_reads_is_refused() {
    let place = Place::new();
    let _broker = place.start();
    run(&place, "user add anna --no-password").ok();
    run(
        &place,
        "thing add pump FIRMWARE=1.10.0 --password wherefore --owner anna",
    )
    .ok();
    for (line, advice) in [
        ("thing rule pump deny control role:", "is no role"),
        ("rollout add a FIRMWARE<1.9 --document {}", "1.10 is before 1.9"),
        ("backup gs://bucket/monday", "is neither"),
        ("restore gs://bucket/monday", "is neither"),
    ] {
        let ended = run(&place, line);
        assert!(ended.code != Some(0) && ended.stderr.contains(advice), "{ended:?}");
    }
    run(
        &place,
        "rollout add a FIRMWARE<>1.9.0 V<1.5 SN<500 VERSION<2026-01 --document {}",
    )
    .ok();
    for (name, test, things) in [("b", "<1.9.0", 0), ("c", ">=v1.9", 1), ("d", "<2", 1)] {
        run(&place, &format!("rollout add {name} FIRMWARE{test} --document {{}}")).ok();
        let shown = || said(&place, &format!("rollout show {name}"));
        crate::fleet::until("its search has ended", || shown()["searching"] == false);
        assert_eq!(shown()["things"], things, "{test}");
    }
}
