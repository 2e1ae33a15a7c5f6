//! `heronry policy` against a running broker: files as people save them, restarts, backups and feature levels.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use heronry_client::pubsub::{AccessModel, NodeConfig};
use heronry_client::things::{Action, Owner, Rule, Scope, Selection, Thing};
use heronry_client::{Client, Options, Password, Server, Tls, Trust, jid::BareJid};

use crate::process::{PATIENCE, Place, ended};

const POLICY: &str =
    "# Caf\u{e9}s need no history.\n[[topics]]\nfilter = \"devices/#\"\nkeep = 0\nexpire_after = \"30d\"\n";

fn saved(place: &Place, content: &[u8]) -> String {
    let file = place.directory.path().join("policy.toml");
    std::fs::write(&file, content).unwrap();
    file.to_str().unwrap().to_owned()
}

fn shown(place: &Place) -> String {
    place.run(&["policy", "show"]).ok().stdout
}

#[test]
fn a_policy_holds_over_a_restart_and_in_a_restore_to_other_shards() {
    let place = Place::new();
    let file = saved(&place, POLICY.as_bytes());
    let checked = place.run(&["policy", "apply", &file, "--check"]).ok().stdout;
    assert!(checked.ends_with("is a valid policy: 1 topic filter\n"), "{checked}");
    let broker = place.start();
    assert_eq!(shown(&place), "# localhost has no policy\n");
    let mut apply = place.command(&["policy", "apply", "-"]);
    let mut apply = apply.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    std::io::Write::write_all(&mut apply.stdin.take().unwrap(), POLICY.as_bytes()).unwrap();
    let applied = ended(apply.wait_with_output().unwrap()).ok().stdout;
    assert_eq!(applied, "policy of localhost applied: 1 topic filter\n");
    broker.end_with("TERM", PATIENCE);

    let _broker = place.start();
    assert_eq!(shown(&place), POLICY);
    let backup = place.directory.path().join("backup");
    let backup = backup.to_str().unwrap();
    place.run(&["backup", backup]).ok();
    let other = Place::new().with(&["--set=limits.group.shards=3"]);
    let _restored = other.start();
    other.run(&["restore", backup]).ok();
    assert_eq!(shown(&other), POLICY);
    for place in [&place, &other] {
        for topic in ["devices/1", "devices/2", "devices/3", "plant"] {
            place.run(&["publish", topic, "21"]).ok();
        }
        let nodes = place.run(&["pubsub", "list"]).ok().stdout;
        assert!(nodes.contains("plant") && !nodes.contains("devices"), "{nodes}");
    }
}

#[test]
fn a_policy_that_ends_all_access_rules_is_warned_of() {
    let place = Place::new();
    let _broker = place.start();
    let rules = "[[rule]]\nwho = ['*']\nallow = ['publish']\ntopics = ['a']\n";
    let warned = [POLICY, rules, rules, POLICY, POLICY].map(|text| {
        let applied = place.run(&["policy", "apply", &saved(&place, text.as_bytes())]).ok();
        applied.stderr.contains("no access rule protects")
    });
    assert_eq!(warned, [false, false, false, true, false]);
}

#[test]
fn a_file_is_read_in_any_unicode_and_one_with_a_mistake_changes_nothing() {
    let place = Place::new();
    let _broker = place.start();
    let windows = POLICY.replace('\n', "\r\n");
    let marked = format!("\u{feff}{windows}");
    for content in [
        marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        marked.clone().into_bytes(),
    ] {
        place.run(&["policy", "apply", &saved(&place, &content)]).ok();
        assert_eq!(shown(&place), windows);
    }
    for (content, problem) in [
        (b"# Caf\xe9".to_vec(), "line 1 is neither UTF-8 nor UTF-16"),
        (Vec::new(), "line 1: the policy is empty"),
        (vec![b'#'; 9 << 20], "it is longer than 8388608 bytes"),
        (
            POLICY.replace("keep", "kep").into(),
            "line 4: unknown key `kep`: did you mean `keep`?",
        ),
    ] {
        let file = saved(&place, &content);
        for check in [&[][..], &["--check"]] {
            let refused = place.run(&[&["policy", "apply", &file], check].concat());
            assert!(
                refused.code == Some(2) && refused.stderr.contains(problem),
                "{refused:?}"
            );
        }
    }
    let file = saved(&place, b"# nothing");
    let refused = place.run(&["policy", "apply", &file, "--domain", "example.net"]);
    assert!(
        refused.code == Some(12) && refused.stderr.contains("only localhost"),
        "{refused:?}"
    );
    assert_eq!(shown(&place), windows);
}

#[test]
fn the_rules_of_the_manual_are_tried_out_applied_explained_and_enforced() {
    let place = crate::gateways::mqtt::place();
    let _broker = place.start();
    let manual = include_str!("../../../docs/access/policy.md");
    let rules = manual.split("```toml\n").nth(1).unwrap().split("```").next().unwrap();
    let file = saved(&place, rules.as_bytes());
    place.run(&["user", "add", "pump-7", "--password", "secret"]).ok();
    let publish = |topic: &str| {
        let mut command = Command::new("mosquitto_pub");
        command.args(["-h", &place.ip.to_string(), "-t", topic]);
        command.args("-V 5 -u pump-7 -P secret -i p -q 1 -m 21".split(' '));
        ended(command.output().unwrap()).stderr
    };

    let mut trial = place.command(&["policy", "apply", &file, "--dry-run", "--for", "1m"]);
    let mut trial = trial.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut notes = BufReader::new(trial.stderr.take().unwrap()).lines();
    assert!(notes.next().unwrap().unwrap().contains("counting for 1m"));
    assert_eq!(publish("devices/pump-8/state") + &publish("devices/pump-7/state"), "");
    // Counts come twice a second.
    std::thread::sleep(std::time::Duration::from_millis(1500));
    assert!(
        Command::new("kill")
            .args(["-INT", &trial.id().to_string()])
            .status()
            .unwrap()
            .success()
    );
    let counted = ended(trial.wait_with_output().unwrap()).ok().stdout;
    let row = "none allows  publish  pump-7@localhost/p  1      devices/pump-8/state\n1 of 2 attempts";
    assert!(counted.contains(row), "{counted}");

    let applied = place.run(&["policy", "apply", &file]).ok().stdout;
    assert_eq!(applied, "policy of localhost applied: 3 rules\n");
    assert!(publish("devices/pump-8/state").contains("Not authorized"));
    for (question, code, answer) in [
        (
            "pump-7 publish devices/pump-7/state",
            0,
            "line 1 allows it\n  [[rule]]\n  who",
        ),
        ("pump-7 publish devices/pump-7/config", 1, "line 11 denies it"),
        ("pump-7 subscribe devices/+/state", 0, "line 1"),
        ("pump-7 retain plant", 1, "no rule allows `publish`"),
        ("nobody subscribe plant/# --role backend --json", 0, "\"line\":6"),
        ("anonymous subscribe #", 1, "anonymous may not"),
        ("pump-7 message pump-8", 0, "no rule governs it"),
        ("pump-7 publish a/#", 2, ""),
        ("t/dev1 publish devices/t/dev1/x", 1, "hint: `${account}` has `/`"),
        ("pump-7 publish plant --client a+b", 1, "hint: `${client}` has `/`"),
        ("alice@acme.com publish plant", 1, "is written alice@acme.com@localhost"),
    ] {
        let said = place.run(&Vec::from_iter(
            ["policy", "explain"].into_iter().chain(question.split(' ')),
        ));
        assert!(
            said.code == Some(code) && said.stdout.contains(answer),
            "{question}: {said:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rules_of_an_owner_cover_the_topics_of_a_thing_that_was_claimed_before() {
    let place = crate::gateways::mqtt::place();
    let _broker = place.start();
    let jid = |name: &str| BareJid::parse(&format!("{name}@localhost")).unwrap();
    let [lamp, juliet, _] = ["lamp", "juliet", "romeo"].map(|name| {
        place.run(&["user", "add", name, "--password", "secret"]).ok();
        Options::new(jid(name), Password::new("secret").unwrap())
            .server(Server::Address((place.ip, 5222).into()))
            .tls(Tls::StartTls(Trust::dangerous_accept_any()))
    });
    let lamp = Thing::new(lamp).tag("KEY", "on the label").start().await.unwrap();
    let owner = Owner::connect(juliet).await.unwrap();
    let thing = owner.claim(lamp.label()).await.unwrap();
    let for_romeo = |action| Rule::new(thing.clone(), action, Scope::Caller(jid("romeo")), true);
    let partial = Some(Selection {
        names: vec!["Power".to_owned()],
        ..Selection::default()
    });
    let read = for_romeo(Action::Read);
    owner.set_rule(&Rule { partial, ..read }).await.unwrap();

    let (_, manual) = include_str!("../../../docs/access/policy.md")
        .split_once("### Owners of things")
        .unwrap();
    let block = |kind: &str, text: &str| {
        let mut blocks = manual.split(kind).skip(1).filter_map(|rest| rest.split("```").next());
        blocks.find(|block| block.contains(text)).unwrap()
    };
    let rules = block("```toml\n", "thing:");
    let misused = saved(&place, rules.replacen("${thing}", "+", 1).as_bytes());
    let refused = place.run(&["policy", "apply", &misused]);
    let is_named = refused
        .stderr
        .contains("line 6: this rule has `thing:` in `who`, so each");
    assert!(refused.code == Some(2) && is_named, "{refused:?}");
    place.run(&["policy", "apply", &saved(&place, rules.as_bytes())]).ok();

    let explained = place.run(&["policy", "explain", "romeo", "subscribe", "devices/lamp/state"]);
    assert_eq!(
        (explained.code, &*explained.stdout),
        (Some(1), block("```text\n", "thing:"))
    );
    let why_not = place.run(&["why-not", "romeo", "devices/lamp/state"]).stdout;
    let verdict =
        "devices/lamp/state: the rule in line 6 is for `thing:reader`, and a rule of the owner juliet@localhost";
    assert!(why_not.contains(verdict), "{why_not}");
    let commands = |user: &str| {
        let mut command = Command::new("mosquitto_pub");
        command.args(["-h", &place.ip.to_string(), "-u", user]);
        command.args("-V 5 -P secret -t devices/lamp/set -q 1 -m on".split(' '));
        let said = ended(command.output().unwrap()).stderr;
        assert!(said.is_empty() || said.contains("Not authorized"), "{said}");
        said.is_empty()
    };
    assert_eq!(["juliet", "romeo"].map(commands), [true, false]);
    owner.set_rule(&for_romeo(Action::Control)).await.unwrap();
    assert_eq!(["juliet", "romeo"].map(commands), [true, true]);
    owner.disown(&thing).await.unwrap();
    assert_eq!(["juliet", "romeo"].map(commands), [false, false]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_explanation_names_a_cause_that_is_no_rule() {
    let place = Place::new();
    let _broker = place.start();
    let run = |line: &str| place.run(&Vec::from_iter(line.split(' ')));
    run("domain add acme.example --isolated").ok();
    for name in ["juliet", "romeo", "nurse", "ann@acme.example"] {
        run(&format!("user add {name} --password secret")).ok();
    }
    let jid = |name: &str| BareJid::parse(name).unwrap();
    let options = Options::new(jid("juliet@localhost"), Password::new("secret").unwrap())
        .server(Server::Address((place.ip, 5222).into()))
        .tls(Tls::StartTls(Trust::dangerous_accept_any()));
    let (juliet, _events) = Client::connect(options).await.unwrap();
    juliet.block([jid("romeo@localhost").into()]).await.unwrap();
    let diary = juliet.pubsub(jid("pubsub.localhost")).node("diary");
    let closed = NodeConfig::new().access(AccessModel::Whitelist);
    diary.create(&closed).await.unwrap();

    for (question, code, answer) in [
        ("nurse message juliet", 0, "allowed"),
        ("nurse message ann@acme.example", 1, "an isolated domain"),
        ("romeo message juliet", 1, "the recipient blocks the account"),
        ("nurse publish events/mqtt/x", 0, "allowed"),
        (
            "nurse publish $events/mqtt/x",
            1,
            "only the broker writes below $events/",
        ),
        ("juliet subscribe diary", 0, "allowed"),
        ("nurse subscribe diary", 1, "only for accounts with an affiliation"),
        ("nurse publish diary", 1, "among its publishers"),
    ] {
        let said = run(&format!("policy explain {question}"));
        assert!(
            said.code == Some(code) && said.stdout.contains(answer),
            "{question}: {said:?}"
        );
    }
}

#[test]
fn a_policy_is_refused_below_its_feature_level() {
    let mut place = Place::new();
    place.through = ["env", "NEXT_HERONRY_FEATURE_LEVEL=10"].map(str::to_owned).into();
    let _broker = place.start();
    let refused = place.run(&["policy", "apply", &saved(&place, POLICY.as_bytes())]);
    assert_eq!(refused.code, Some(12), "{refused:?}");
    assert!(refused.stderr.contains("needs feature level 11"), "{refused:?}");
}

#[test]
fn applying_an_empty_policy_says_what_is_removed() {
    let place = Place::new();
    let _broker = place.start();
    let apply = |text: &str| place.run(&["policy", "apply", &saved(&place, text.as_bytes())]).ok();
    apply("[[rule]]\nwho = [\"*\"]\nallow = [\"request\"]\nto = [\"*\"]\n");
    let emptied = apply("# none\n");
    assert_eq!(
        emptied.stdout,
        "policy of localhost applied: no rules and no topic filters\n"
    );
    assert!(
        emptied.stderr.contains("all rules that allow `request` are removed"),
        "{}",
        emptied.stderr
    );
}
