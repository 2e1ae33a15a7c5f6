//! `heronry apply` and its route, against a running broker.

use std::{fs, path::Path, process::Command};

use serde_json::{Value, json};

use crate::process::{Ended, PATIENCE, Place, ended};

/// The first block of a language in the manual's page.
fn block(language: &str) -> String {
    let page = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/operate/apply.md")).unwrap();
    let (_, rest) = page.split_once(&format!("```{language}\n")).unwrap();
    rest.split_once("```").unwrap().0.to_owned()
}

/// Runs a command with this text on standard input.
fn run(place: &Place, line: &str, text: impl AsRef<[u8]>) -> Ended {
    let path = place.directory.path().join("input");
    fs::write(&path, text).unwrap();
    let mut command = place.command(&line.split(' ').collect::<Vec<_>>());
    ended(command.stdin(fs::File::open(path).unwrap()).output().unwrap())
}

fn post(place: &Place, path: &str, text: &str) -> Value {
    let mut curl = Command::new("curl");
    curl.args(["-s", "--noproxy", "*", "--oauth2-bearer", &place.token()])
        .args(["-H", "Content-Type: application/toml", "--data-binary", text])
        .arg(format!("http://{}:5280/api/v1/{path}", place.ip));
    serde_json::from_str(&ended(curl.output().unwrap()).ok().stdout).unwrap()
}

#[test]
fn the_file_of_the_manual_is_applied_once_and_pruned_only_as_far_as_is_allowed() {
    let (place, file) = (Place::new(), block("toml"));
    run(&place, "apply - --check", &file).ok();
    assert_eq!(run(&place, "apply - --diff", &file).code, Some(10));
    let broker = place.start();

    let diff = run(&place, "apply - --diff", &file);
    assert_eq!((diff.code, diff.stdout), (Some(1), block("text")));
    for (last, code) in [("name = 'pubsub.localhost'", 12), ("nam = 'b.example'", 2)] {
        let refused = run(&place, "apply -", format!("{file}[[domain]]\n{last}"));
        assert_eq!(refused.code, Some(code), "{refused:?}");
    }
    let made = run(&place, "apply -", &file).ok().stdout;
    assert_eq!(made, block("text").replace("would be made", "made"));
    let policy = run(&place, "policy show --domain acme.example", "").ok().stdout;
    assert!(policy.starts_with("[[rule]]") && file.contains(&policy), "{policy}");

    let of_windows = format!("\u{feff}{}", file.replace('\n', "\r\n"));
    let of_windows = Vec::from_iter(of_windows.encode_utf16().flat_map(u16::to_le_bytes));
    for line in ["apply - --diff", "apply -", "apply - --prune"] {
        assert_eq!(run(&place, line, &of_windows).ok().stdout, "nothing to change\n");
    }

    let other = "[[domain]]\nname = 'b.example'";
    let added = json!([{ "action": "add", "kind": "domain", "domain": "b.example", "diff": [] }]);
    assert_eq!(post(&place, "apply/diff", other)["changes"], added);
    assert_eq!(post(&place, "apply", other)["changes"], added);
    run(&place, "user add alice@acme.example --password wherefore", "").ok();
    let refused = post(&place, "apply?prune=true", "# none");
    assert!(
        refused["detail"].as_str().unwrap().contains("has accounts"),
        "{refused}"
    );
    run(&place, "apply - --prune --allow-removal ACME.example", "# none").ok();
    assert_eq!(run(&place, "domain list", "").ok().stdout.lines().count(), 1);

    let log = broker.end_with("TERM", PATIENCE).stderr;
    let acts = ["add-domain", "change-domain", "apply-policy", "remove-domain"];
    assert_eq!(acts.map(|act| log.matches(act).count()), [2, 1, 1, 2], "{log}");
}

#[test]
fn a_domain_has_its_rules_before_it_is_served_or_leaves_its_isolation() {
    let (place, isolated) = (Place::new(), block("toml").replace("admins = [\"juliet\"]", ""));
    let broker = place.start();
    let open = isolated
        .replace("isolated = true", "isolated = false")
        .replace("devices/", "pumps/");
    for file in [&isolated, &open, &isolated] {
        run(&place, "apply -", file).ok();
    }

    let log = broker.end_with("TERM", PATIENCE).stderr;
    let acts @ [add, change, policy] = ["add-domain", "change-domain", "apply-policy"];
    let made = log
        .lines()
        .filter_map(|line| acts.into_iter().find(|act| line.contains(*act)));
    assert_eq!(
        Vec::from_iter(made),
        [policy, add, policy, change, change, policy],
        "{log}"
    );
}

#[test]
fn a_file_is_refused_below_the_feature_level_of_domains() {
    let mut place = Place::new();
    place.through = ["env", "NEXT_HERONRY_FEATURE_LEVEL=11"].map(str::to_owned).into();
    let _broker = place.start();
    let refused = run(&place, "apply - --diff", block("toml"));
    assert!(refused.stderr.contains("needs feature level 12"), "{refused:?}");
}
