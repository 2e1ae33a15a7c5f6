//! The manifest for Kubernetes: three nodes with its variables, each on a host of its own, become a cluster although
//! none is ready before.

use std::{
    fs,
    path::Path,
    process::{Child, Command, Stdio},
};

use heronry_node::config::{Loaded, Sources};
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};

use crate::{
    confined::{Network, is_inside, run},
    fleet::until,
    load::page,
    process::{Place, through},
};

const PODS: usize = 3;

/// Names and values of the variables in the manifest that are Heronry's.
fn variables() -> Vec<(String, String)> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/kubernetes/heronry.yaml");
    let manifest = fs::read_to_string(path).unwrap();
    let mut lines = manifest.lines().map(str::trim);
    let mut variables = Vec::new();
    while let Some(line) = lines.next() {
        if let Some(name) = line.strip_prefix("- name: HERONRY_") {
            let value = lines.next().unwrap().strip_prefix("value: ").unwrap();
            variables.push((format!("HERONRY_{name}"), value.trim_matches('"').to_owned()));
        }
    }
    variables
}

#[test]
fn the_manifest_says_what_the_program_understands() {
    let variables = variables();
    assert!(variables.len() > 10, "{variables:?}");
    let named = |(name, value): &(String, String)| (name.clone(), value.replace("$(POD_NAME)", "heronry-0"));
    let sources = Sources {
        environment: variables.iter().map(named).collect(),
        ..Sources::default()
    };
    let loaded = Loaded::load(&sources).unwrap();
    loaded.check_runnable().unwrap();
    let peer = loaded.config.peer;
    assert!(peer.seeds.contains(&peer.advertise.unwrap()), "{:?}", peer.seeds);
    assert_eq!(peer.bootstrap.map(usize::from), Some(peer.seeds.len()));
}

/// A certificate for a name, where the manifest mounts it: one file each for certificate, key and authority.
fn secret(directory: &Path, name: &str) {
    fs::create_dir_all(directory).unwrap();
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate().unwrap();
    fs::write(directory.join("ca.crt"), params.self_signed(&key).unwrap().pem()).unwrap();
    let authority = Issuer::new(params, key);
    let key = KeyPair::generate().unwrap();
    let signed = CertificateParams::new([name.to_owned()]).unwrap();
    let signed = signed.signed_by(&key, &authority).unwrap();
    fs::write(directory.join("tls.crt"), signed.pem()).unwrap();
    fs::write(directory.join("tls.key"), key.serialize_pem()).unwrap();
}

/// A process of a pod; killed when dropped.
struct Pod(Child);

impl Drop for Pod {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn start(place: &Place) -> Pod {
    let ours = place.command(&["run"]);
    let (program, before) = place.through.split_first().unwrap();
    let mut command = Command::new(program);
    let command = through(command.args(before), &ours);
    Pod(command.stdout(Stdio::null()).spawn().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn pods_that_find_each_other_before_they_are_ready_found_a_cluster() {
    let name = "pods_that_find_each_other_before_they_are_ready_found_a_cluster";
    if !is_inside(module_path!(), name) {
        return;
    }
    let Some(network) = Network::of(PODS) else { return };
    let secrets = tempfile::tempdir().unwrap();
    secret(&secrets.path().join("peer"), "heronry");
    secret(&secrets.path().join("tls"), "example.org");
    let mut hosts = String::new();
    let places: Vec<_> = (0..PODS)
        .map(|pod| {
            let mut place = network.place(pod);
            hosts += &format!("{} heronry-{pod}.heronry-peers\n", place.ip);
            // Only what commands need to find the broker.
            place
                .flags
                .retain(|flag| flag.starts_with("--data=") || flag.starts_with("--set=admin.listen="));
            place.through.push("env".to_owned());
            for (name, value) in variables() {
                let value = value.replace("$(POD_NAME)", &format!("heronry-{pod}"));
                let value = match value.strip_prefix('/') {
                    Some(file) => secrets.path().join(file).display().to_string(),
                    None => value,
                };
                place.through.push(format!("{name}={value}"));
            }
            place
        })
        .collect();
    let names = secrets.path().join("hosts");
    fs::write(&names, hosts).unwrap();
    run(&format!("mount --bind {} /etc/hosts", names.display()));

    // What Kubernetes sees of the first: it lives, and is not ready.
    let mut pods = vec![start(&places[0])];
    until("the first waits", || places[0].run(&["status"]).code == Some(1));
    assert_eq!(page(&places[0], "/healthz").await, "ok\n");
    let waits = page(&places[0], "/readyz").await;
    assert!(
        waits.starts_with("not ready\nwaiting to be let into cluster \"heronry\""),
        "{waits}"
    );

    pods.extend(places[1..].iter().map(start));
    for place in &places {
        until("it is ready, and has all replicas", || {
            place.run(&["status"]).code == Some(0)
        });
        assert!(page(place, "/readyz").await.starts_with("ready\n"));
    }
    for place in &places {
        // Further lines name leaderships that are still moving.
        crate::sdk_things::eventually(async || page(place, "/readyz").await == "ready\n").await;
    }
}
