//! The flags that commands share, against a broker: `--dry-run`, `--domain` and `--json`; and `publish --qos`.

use std::{
    fs,
    io::Write as _,
    process::{Command, Stdio},
};

use serde_json::{Value, json};

use crate::process::{Ended, Place, ended, through};

fn run(place: &Place, line: &str) -> Ended {
    place.run(&Vec::from_iter(line.split(' ')))
}

#[track_caller]
fn json_of(place: &Place, line: &str) -> Value {
    serde_json::from_str(&run(place, &format!("{line} --json")).ok().stdout).unwrap()
}

fn write(place: &Place, name: &str, text: &str) {
    fs::write(place.directory.path().join(name), text).unwrap();
}

/// Runs a command on a terminal, at which `typed` is typed.
fn on_terminal(place: &Place, line: &str, typed: &str) -> Ended {
    let mut python = Command::new("python3");
    python.args([
        "-c",
        "import os, pty, sys; sys.exit(os.waitstatus_to_exitcode(pty.spawn(sys.argv[1:])))",
    ]);
    let python = through(&mut python, &place.command(&Vec::from_iter(line.split(' '))));
    let mut child = python.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(typed.as_bytes()).unwrap();
    ended(child.wait_with_output().unwrap())
}

#[test]
fn a_dry_run_foretells_a_removal_and_leaves_it_to_be_done() {
    let place = Place::new().with(&["--set", "registration.signed=true"]);
    let _broker = place.start();
    write(&place, "schema.json", "{}");
    write(
        &place,
        "policy.toml",
        "[[topics]]\nfilter = 's/#'\nformat = 'json'\nschema = 'used'\n",
    );
    for line in [
        "domain add b.example",
        "user add ann --no-password",
        "user add bob --no-password --domain b.example",
        "thing add lamp SN=1 KEY=7f3a9c1e55d2",
        "rollout add update SN=2 --document {} --open",
        "key add batch --quota 5",
        "api-key add ci --role reader",
        "api-key add tenant --role reader --domain b.example",
        "schema add free schema.json",
        "schema add used schema.json",
        "policy apply policy.toml",
        "stream add log --topics t/#",
        "consumer add log work",
        "publish t/1 21 --qos 1",
    ] {
        assert!(json_of(&place, line).is_object(), "{line}");
    }
    let sink = format!(
        "sink add out --stream log --start end --to http://{}:9 --column t:float:optional=/t",
        place.ip
    );
    assert!(run(&place, &sink).ok().stdout.contains(" t:float:optional=/t\n"));
    let assert_refused = |line: &str| {
        let codes = [format!("{line} --dry-run").as_str(), line].map(|line| run(&place, line).code);
        assert_eq!(codes, [Some(12); 2], "{line}");
    };
    for line in [
        "domain remove localhost -y",
        "stream remove log -y",
        "schema remove used",
        "api-key remove tenant",
        "key remove none",
        "room remove none",
        "session end ann",
        "topic clear none",
    ] {
        assert_refused(line);
    }
    for (line, foretold) in [
        ("user remove ann", "the account ann@localhost"),
        ("thing remove lamp", "lamp@localhost"),
        ("api-key remove ci", "ci (reader)"),
        ("schema remove free", "the schema free"),
        ("topic remove t/1", "t/1, which has 1 message and no retained value"),
        ("sink remove out", "out and its position"),
        ("consumer remove log work", "log/work and its position"),
        ("stream remove log -y", "with 1 record and 0 consumers"),
    ] {
        let preview = json_of(&place, &format!("{line} --dry-run"));
        assert!(preview["would"].as_str().unwrap().contains(foretold), "{preview}");
        assert!(json_of(&place, line).is_object(), "{line}");
        assert_refused(line);
    }
    run(&place, "publish t/2 21 --qos 1").ok();
    for (line, look, stays) in [
        ("topic clear t/2", "topic items t/2 --raw", "21"),
        ("domain remove b.example -y", "domain list", "b.example"),
        ("key remove batch", "key list", "batch valid"),
        ("rollout remove update", "rollout list", "running"),
    ] {
        assert!(
            run(&place, &format!("{line} --dry-run"))
                .ok()
                .stdout
                .starts_with("would ")
        );
        assert!(run(&place, look).stdout.contains(stays), "{line}");
        run(&place, line).ok();
        assert!(!run(&place, look).stdout.contains(stays), "{line}");
    }
}

#[test]
fn a_dry_run_foretells_an_addition_a_change_or_an_erasure_and_writes_nothing() {
    let place = Place::new();
    let _broker = place.start();
    let sink = format!("sink add out --stream log --to http://{}:9", place.ip);
    for (line, foretold) in [
        (
            "user add ann --no-password --role a",
            "add the account ann with the role a",
        ),
        ("user change ann --role b", "with the roles a, b and no attributes"),
        ("stream add log --topics t/#", "add the stream log: "),
        ("stream change log --topics u/#", "log: topics u/# instead of t/#"),
        ("consumer add log work", "add the consumer log/work: "),
        ("consumer change log work --topics u/1", "topics u/1"),
        (sink.as_str(), "add the sink out: "),
        ("sink change out --topics u/2", "topics u/2"),
        ("user erase ann -y", "erase the account ann@localhost"),
    ] {
        let list = format!("{} list", line.split(' ').next().unwrap());
        let settings = || {
            let all = json_of(&place, &list);
            json!([all[0]["name"], all[0]["roles"], all[0]["topics"]])
        };
        let before = settings();
        let preview = json_of(&place, &format!("{line} --dry-run"));
        assert!(preview["would"].as_str().unwrap().contains(foretold), "{preview}");
        assert_eq!(settings(), before, "{line}");
        run(&place, line).ok();
        assert_ne!(settings(), before, "{line}");
    }
    for flag in ["", " --dry-run", ""] {
        run(&place, &format!("user add bob --no-password{flag}")).ok();
    }
    for line in [
        "user add bob --no-password --role a",
        "user add bob --password secret",
        "user add cy@c.example --no-password",
        "user add cy --password=",
        "user change cy --role a",
        "user erase bob -y --topics #",
        "stream add log --topics other",
        "stream change log --topics a/#/b",
        "consumer add none work",
        "sink change none --topics u/1",
    ] {
        let codes = [format!("{line} --dry-run").as_str(), line].map(|line| run(&place, line).code);
        assert_eq!(codes, [Some(12); 2], "{line}");
    }
}

#[test]
fn a_dry_run_of_a_policy_foretells_its_refusal_and_a_terminal_is_asked_before_topics_open() {
    let place = Place::new();
    let _broker = place.start();
    let rule = "[[rule]]\nwho = '*'\nallow = 'publish'\ntopics = 'a'\n";
    let of_things = "[[rule]]\nwho = 'role:backend'\nallow = 'read'\nthings = '*'\n";
    let labels = "[[label]]\nname = 'open'\n";
    write(&place, "first.toml", &format!("{rule}{labels}"));
    run(&place, "policy apply first.toml").ok();
    let unknown_schema = format!("{labels}[[topics]]\nfilter = 'a'\nformat = 'json'\nschema = 'none'\n");
    for refused in [rule, unknown_schema.as_str()] {
        write(&place, "new.toml", refused);
        let codes = [" --dry-run --for 0s", ""].map(|flag| run(&place, &format!("policy apply new.toml{flag}")).code);
        assert_eq!(codes, [Some(12); 2], "{refused}");
    }
    write(&place, "new.toml", &format!("{of_things}{labels}"));
    let said = run(&place, "policy apply new.toml --dry-run --for 0s").ok().stderr;
    assert!(said.contains("no access rule protects"), "{said}");
    assert_eq!(on_terminal(&place, "policy apply new.toml", "no\n").code, Some(12));
    assert!(run(&place, "policy show").ok().stdout.starts_with(rule));
    on_terminal(&place, "policy apply new.toml", "localhost\n").ok();
}

#[test]
fn a_policy_that_deletes_values_is_announced_once_by_every_way_to_it() {
    let place = Place::new();
    let _broker = place.start();
    for (command, dry_run) in [("policy apply", "--dry-run --for 0s"), ("apply", "--dry-run")] {
        for (setting, loss) in [
            ("keep = 1", "a lower `keep`"),
            ("expire_after = '1d'", "shorter `expire_after`"),
        ] {
            let policy = format!("topics = [{{ filter = 'pumps/#', {setting} }}]");
            let declared = format!("[[domain]]\nname = 'localhost'\npolicy = \"{policy}\"\n");
            write(&place, "new.toml", if command == "apply" { &declared } else { &policy });
            let line = format!("{command} new.toml");
            assert_eq!(on_terminal(&place, &line, "no\n").code, Some(12), "{line}");
            for line in [&format!("{line} {dry_run}"), &line] {
                let said = run(&place, line).stderr;
                assert_eq!(said.matches(loss).count(), 1, "{line}: {said}");
            }
            // The file is in force now, so nothing more is lost.
            on_terminal(&place, &line, "no\n").ok();
        }
    }
}

#[test]
fn a_dry_run_of_apply_warns_of_the_clearances_that_its_labels_lack() {
    let place = Place::new();
    let _broker = place.start();
    run(&place, "user add ann --no-password --attribute clearance=secret").ok();
    let file = "[[domain]]\nname = 'localhost'\npolicy = \"label = [{ name = 'open' }]\"\n";
    write(&place, "cluster.toml", file);
    for flag in [" --dry-run", ""] {
        let said = run(&place, &format!("apply cluster.toml{flag}")).stderr;
        assert!(said.contains("counts as the lowest"), "{flag}: {said}");
    }
}

#[test]
fn a_dry_run_counts_the_accounts_that_an_import_creates() {
    let place = Place::new();
    let _broker = place.start();
    run(&place, "user add ann --password old").ok();
    write(
        &place,
        "all.csv",
        "jid,password\nann@localhost,a\nbob@localhost,b\ncy@localhost,c\n",
    );
    assert_eq!(
        run(&place, "user import all.csv --dry-run").ok().stdout,
        "2 would be created, 1 replaced, 0 kept, 0 refused; new credentials end sessions\n"
    );
    assert_eq!(
        json_of(&place, "user import all.csv"),
        json!({"created": 2, "replaced": 1, "kept": 0, "refused": 0})
    );
    write(&place, "names.csv", "jid,password\ndan,d\n");
    assert_eq!(
        json_of(&place, "user import names.csv --domain localhost")["created"],
        1
    );
}

#[test]
fn an_import_of_accounts_does_what_its_dry_run_says_and_keeps_an_unchanged_password() {
    let place = Place::new();
    let _broker = place.start();
    run(&place, "user add ann --password a").ok();
    for (file, existing, expected) in [
        ("jid,password\nann,a\nbob,b\n", "refuse", [1, 0, 1, 0]),
        ("jid,password\nann,a\nbob,other\n", "refuse", [0, 0, 1, 1]),
        ("jid,password\nann,a\nbob,other\n", "keep", [0, 0, 2, 0]),
        ("jid,password\nann,a\nbob,other\n", "replace", [0, 1, 1, 0]),
        ("jid,password\nAnn,a\nnonsense\n", "replace", [0, 0, 0, 2]),
        ("jid,password,roles\nann,a,pump\n", "refuse", [0, 0, 0, 1]),
        ("jid,roles\nann,pump\nbob,\n", "replace", [0, 1, 1, 0]),
        ("jid,password,disabled\nann,a,yes\n", "replace", [0, 1, 0, 0]),
    ] {
        write(&place, "all.csv", file);
        for dry_run in [" --dry-run", ""] {
            let line = format!("user import all.csv --domain localhost --json --existing {existing}{dry_run}");
            let ended = run(&place, &line);
            let sums: Value = serde_json::from_str(ended.stdout.lines().last().unwrap()).unwrap();
            let figures = ["created", "replaced", "kept", "refused"].map(|it| &sums[it]);
            assert_eq!(json!(figures), json!(expected), "{file}{line}");
            assert_eq!(ended.code, Some(if expected[3] == 0 { 0 } else { 12 }), "{ended:?}");
        }
    }
}

#[test]
fn an_import_of_things_does_what_its_dry_run_says_and_never_drops_a_key() {
    let place = Place::new();
    let _broker = place.start();
    run(&place, "user add ann --no-password").ok();
    for (file, flags, expected) in [
        ("jid,SN,KEY\na,1,k1\nb,2,k2\nc,3,k3\nd,4,k4\n", "", [4, 0, 0, 0, 4]),
        ("jid,owner\na,ann\n", "", [1, 0, 0, 0, 0]),
        ("jid,RING\na,early\nb,pilot\n", "", [0, 1, 0, 1, 0]),
        ("jid,RING\na,pilot\nb,pilot\nnone,pilot\n", " --merge", [2, 0, 0, 1, 0]),
        ("jid,SN,KEY\nb,2,k2\nc,3,new\n", "", [2, 0, 1, 0, 0]),
    ] {
        write(&place, "things.csv", file);
        for dry_run in [" --dry-run", ""] {
            let before = json_of(&place, "thing list");
            let ended = run(&place, &format!("thing import things.csv --json{flags}{dry_run}"));
            let sums: Value = serde_json::from_str(ended.stdout.lines().last().unwrap()).unwrap();
            let figures = ["registered", "kept", "relabelled", "refused", "accounts_created"].map(|it| &sums[it]);
            assert_eq!(json!(figures), json!(expected), "{file}{dry_run}");
            assert_eq!(ended.code == Some(0), expected[3] == 0, "{ended:?}");
            assert!(dry_run.is_empty() || json_of(&place, "thing list") == before, "{file}");
        }
    }
    write(&place, "things.csv", "jid,SN,KEY\nb,2,other\n");
    assert_eq!(on_terminal(&place, "thing import things.csv", "no\n").code, Some(12));
    assert_eq!(run(&place, "thing add b RING=late").code, Some(12));
    run(&place, "thing claim SN=2 KEY=k2 --owner ann").ok();
    run(&place, "thing add d --owner ann").ok();
    assert_eq!(
        ["a", "b", "d"].map(|name| json_of(&place, &format!("thing show {name}"))["tags"].clone()),
        [
            json!({"RING": "pilot", "SN": "1"}),
            json!({"RING": "pilot", "SN": "2"}),
            json!({"SN": "4"})
        ]
    );
}

#[test]
fn no_second_thing_gets_the_label_of_an_unclaimed_one() {
    let place = Place::new();
    let _broker = place.start();
    let file = |name: &str| {
        let lines = String::from_iter((0..40).map(|number| format!("{name}{number},{number},key\n")));
        write(&place, "things.csv", &format!("jid,SN,KEY\n{lines}"));
    };
    file("old");
    for _ in 0..2 {
        run(&place, "thing import things.csv").ok();
    }
    file("new");
    for dry_run in [" --dry-run", ""] {
        let ended = run(&place, &format!("thing import things.csv{dry_run}"));
        assert_eq!(
            (ended.code, ended.stdout.matches("has the same tags").count()),
            (Some(12), 40),
            "{ended:?}"
        );
        assert!(
            ended.stdout.starts_with("line 2: the unclaimed thing old0@localhost"),
            "{ended:?}"
        );
    }
    let added = run(&place, "thing add new7 SN=7 KEY=key");
    assert!(
        added.code != Some(0) && added.stderr.contains("old7@localhost"),
        "{added:?}"
    );
    assert!(!run(&place, "user list").ok().stdout.contains("new"));
    run(&place, "thing add old7 SN=7 KEY=key").ok();
    run(&place, "thing add old7 SN=7 KEY=other").ok();
    run(&place, "thing add new7 SN=7 KEY=key").ok();
}

#[test]
fn a_publish_has_its_qos_and_its_bytes_and_stays_in_its_domain() {
    let place = Place::new();
    let _broker = place.start();
    run(&place, "domain add b.example").ok();
    run(&place, "stream add log --topics # --domain b.example").ok();
    for qos in 0..=2 {
        run(
            &place,
            &format!("publish t/{qos} ON --qos {qos} --retain --domain b.example"),
        )
        .ok();
        let record = json_of(
            &place,
            &format!("stream tail log --from beginning -n 1 --topics t/{qos} --domain b.example"),
        );
        assert_eq!((&record["payload"], &record["qos"]), (&json!("ON"), &json!(qos)));
    }
    assert_eq!(
        run(&place, "topic items t/1 --retained --raw --domain b.example")
            .ok()
            .stdout,
        "ON"
    );
    assert_eq!(run(&place, "topic list").ok().stdout, "");
    assert_eq!(run(&place, "publish t ON --qos 1 --domain c.example").code, Some(12));
    assert!(run(&place, "publish t ON").ok().stderr.contains("in quotes"));
    assert_eq!(run(&place, "pubsub items t --raw").ok().stdout, "\"ON\"");
}

#[test]
fn only_a_terminal_gets_a_header_and_a_question() {
    let place = Place::new();
    let _broker = place.start();
    run(&place, "user add ann --no-password").ok();
    assert_eq!(
        run(&place, "device list").ok().stdout,
        "ann@localhost  offline  -  never\n"
    );
    assert!(on_terminal(&place, "device list", "").stdout.starts_with("device  "));
    assert_eq!(on_terminal(&place, "user remove ann", "no\n").code, Some(12));
    on_terminal(&place, "user remove ann", "ann\n").ok();
    // A script that is started on a terminal has the former spelling.
    run(&place, "user add ann --no-password").ok();
    on_terminal(&place, "user delete ann", "no\n").ok();
}

#[test]
fn a_rollout_to_all_says_first_that_its_command_reaches_every_account() {
    let place = Place::new();
    let _broker = place.start();
    let line = "rollout add reboot --all --topic do --payload reboot";
    assert_eq!(on_terminal(&place, line, "no\n").code, Some(12));
    let added = run(&place, line).ok();
    assert!(
        added.stderr.contains("to every account") && added.stdout.contains("target: every account"),
        "{added:?}"
    );
    assert!(run(&place, "rollout list").ok().stdout.contains("every account"));
    for (name, condition, is_warned) in [("any", "name=*", true), ("pumps", "name=hp-*", false)] {
        let added = run(
            &place,
            &format!("rollout add {name} {condition} --topic do --payload reboot"),
        )
        .ok();
        assert_eq!(added.stderr.contains("to every account"), is_warned, "{added:?}");
    }
    let added = run(&place, "rollout add update --all --document {}").ok();
    assert!(
        added.stderr.is_empty() && added.stdout.contains("target: every thing"),
        "{added:?}"
    );
}

#[test]
fn a_lower_bound_of_a_stream_is_announced_by_every_way_to_it() {
    let place = Place::new();
    let _broker = place.start();
    run(&place, "stream add log --topics t/# --max-age 30d").ok();
    let file = "[[domain]]\nname = 'localhost'\n[[domain.stream]]\nname = 'log'\ntopics = ['t/#']\nmax_age = '1d'\n";
    write(&place, "all.toml", file);
    assert_eq!(
        on_terminal(&place, "stream change log --max-age 1d", "no\n").code,
        Some(12)
    );
    for (line, is_announced) in [
        ("apply all.toml --dry-run", true),
        ("stream change log --max-age 1d --dry-run", true),
        ("stream change log --max-age 1d", true),
        ("stream change log --max-age 2d", false),
    ] {
        let said = run(&place, line).stderr;
        assert_eq!(
            said.contains("deletes its records beyond the new age"),
            is_announced,
            "{line}: {said}"
        );
    }
}

#[test]
fn a_list_tells_an_unknown_domain_from_an_empty_one() {
    let place = Place::new();
    let _broker = place.start();
    run(&place, "domain add b.example").ok();
    run(&place, "user add ann --no-password").ok();
    for line in [
        "user list",
        "user list --count",
        "user export all.csv",
        "session list",
        "api-key list",
    ] {
        let codes = ["c", "b"].map(|name| run(&place, &format!("{line} --domain {name}.example")).code);
        assert_eq!(codes, [Some(12), Some(0)], "{line}");
    }
    for (domain, count) in [("b.example", "0\n"), ("LocalHost.", "1\n")] {
        assert_eq!(
            run(&place, &format!("user list --count --domain {domain}")).ok().stdout,
            count
        );
    }
}
