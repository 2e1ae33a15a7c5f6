//! Components (XEP-0114) at real processes: strangers' programs, and configurations that are refused.

use std::{fs, path::Path, process::Command};

use crate::{
    interop::python,
    process::{Place, ended},
};

/// The broker is configured with the TOML of `docs/connect/components.md`.
#[test]
fn biboumi_and_slixmpp_components_serve_accounts() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let page = fs::read_to_string(root.join("docs/connect/components.md")).unwrap();
    let toml: String = page
        .split("```toml")
        .skip(1)
        .filter_map(|block| block.split("```").next())
        .collect();
    let place = Place::new();
    let (ip, file) = (place.ip.to_string(), place.directory.path().join("heronry.toml"));
    fs::write(&file, toml.replace("127.0.0.1", &ip)).unwrap();
    let place = place.with(&[
        &format!("--config={}", file.display()),
        &format!("--set=component.listen_tls={ip}:5348"),
        "--set=contact.abuse=mailto:abuse@localhost",
    ]);
    assert!(!place.run(&["config", "show"]).ok().stdout.contains("change-me"));
    let _broker = place.start();
    place
        .run(&["user", "add", "juliet@localhost", "--password", "wherefore"])
        .ok();
    let outcome = Command::new(python())
        .arg("-B")
        .arg(root.join("node/tests/interop/components.py"))
        .args(["--host", &ip, "--c2s", "5222", "--c2s-tls", "5223", "--ca"])
        .arg(place.data().join("tls/self-signed.pem"))
        .output();
    let stdout = ended(outcome.unwrap()).ok().stdout;
    assert_eq!(
        stdout.lines().filter(|line| line.starts_with("ok ")).count(),
        5,
        "{stdout}"
    );
}

#[test]
fn a_wrong_component_setting_is_named_without_its_secret() {
    for (setting, expected) in [
        ("component.secrets=hunter2", "write `DOMAIN=VALUE`"),
        ("component.secrets=a.localhost=", "write `DOMAIN=VALUE`"),
        ("component.secrets=a.localhost=hunter2,A.localhost=x", "twice"),
        ("component.secrets=pubsub.localhost=hunter2", "serves itself"),
        ("component.balance=b.localhost=sender", "not in `component.secrets`"),
        ("component.balance=a.localhost=random", "`round-robin`"),
        ("component.hosts=a.localhost=example.org", "one of `domains`"),
        ("component.privileges=a.localhost=presence:roster", "needs `roster:get`"),
        (
            "component.delegations=a.localhost=urn:xmpp:delegation:2",
            "cannot be delegated",
        ),
        ("limits.component.credit_bytes=64 MiB", "`limits.frame_bytes_max`"),
    ] {
        let place = Place::new().with(&[
            "--set=component.secrets=a.localhost=hunter2",
            &format!("--set={setting}"),
        ]);
        let stderr = place.run(&["config", "show"]).stderr;
        assert!(
            stderr.contains(expected) && !stderr.contains("hunter2"),
            "{setting}: {stderr}"
        );
    }
}
