//! `heronry policy` against a running broker: files as people save them, restarts, backups and feature levels.

use std::process::Stdio;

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
        (vec![b'#'; 3 << 20], "it is longer than 2097152 bytes"),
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
fn a_policy_is_refused_below_its_feature_level() {
    let mut place = Place::new();
    place.through = ["env", "NEXT_HERONRY_FEATURE_LEVEL=10"].map(str::to_owned).into();
    let _broker = place.start();
    let refused = place.run(&["policy", "apply", &saved(&place, POLICY.as_bytes())]);
    assert_eq!(refused.code, Some(12), "{refused:?}");
    assert!(refused.stderr.contains("needs feature level 11"), "{refused:?}");
}
