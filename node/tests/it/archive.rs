//! The configuration of archives, push notifications and the data policy. What clients see is in `interop`.

use std::{fs, path::Path};

use crate::process::Place;

#[test]
fn the_settings_of_the_manual_are_taken() {
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/messaging");
    let pages = ["archives.md", "push.md"]
        .map(|page| fs::read_to_string(docs.join(page)).unwrap())
        .concat();
    let toml: String = pages
        .split("```toml")
        .skip(1)
        .filter_map(|block| block.split("```").next())
        .collect();
    let place = Place::new();
    let file = place.directory.path().join("heronry.toml");
    fs::write(&file, toml).unwrap();
    let shown = place
        .with(&[&format!("--config={}", file.display())])
        .run(&["config", "show"])
        .ok()
        .stdout;
    for line in [
        r#"chat = "90d""#,
        r#"groupchat = "forever""#,
        r#"placeholder = "New message""#,
    ] {
        assert!(shown.contains(line), "{line} is not in {shown}");
    }
}

#[test]
fn a_wrong_setting_is_named() {
    for (key, value, expected) in [
        ("archive.chat", "30", "`forever`"),
        ("archive.domains", "example.com chat=1d", "not in `domains`"),
        ("archive.domains", "localhost chats=1d", "`chats=1d`"),
        ("archive.domains", "localhost accounts=some", "`on-use`"),
        ("push.services", "app@example.org", "not a domain"),
        ("data_policy.access", "admins,none", "or only none"),
        ("data_policy.backup_interval", "daily", "not a duration"),
    ] {
        let stderr = Place::new()
            .with(&[&format!("--set={key}={value}")])
            .run(&["config", "show"])
            .stderr;
        assert!(stderr.contains(key) && stderr.contains(expected), "{key}: {stderr}");
    }
}
