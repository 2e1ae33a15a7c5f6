//! The next steps after `heronry init`. Each indented line is a command that can be pasted.

use std::path::Path;

use super::{
    certificates::SERVER_DAYS,
    files::File,
    plan::{Backup, Certificate, Node, Plan},
    texts::PEER_PORT,
};
use crate::quoted;

/// The paragraphs that follow a successful `init`.
pub(super) fn text(plan: &Plan, files: &[File]) -> String {
    let mut paragraphs = vec![remarks(plan).join("\n")];
    for node in &plan.nodes {
        let (verb, commands) = match plan.is_package {
            true => (
                "Install the files and restart the service",
                installation(plan, node, files),
            ),
            false => (
                "Start a node in a terminal of its own",
                vec![command(plan, node, "run")],
            ),
        };
        let sentence = match node.host.as_ref().filter(|_| plan.is_distributed) {
            Some(host) => format!("Copy {} to the same path on {host}. {verb} there", node.written_to),
            None => verb.to_owned(),
        };
        paragraphs.push(step(&sentence, &commands));
    }
    let first = &plan.nodes[0];
    let host = first.host.as_ref().filter(|_| plan.is_distributed);
    let place = host.map(|host| format!(" on {host}")).unwrap_or_default();
    let apply = format!(
        "apply {} --wait 2m",
        quoted(&format!("{}/cluster.toml", first.read_from))
    );
    let commands = [
        apply.as_str(),
        "api-key add admin --role administrator",
        "doctor --wait 1m",
    ];
    paragraphs.push(step(
        &format!("Apply the access rules, make your API key, and check the cluster{place}"),
        &commands.map(|words| command(plan, first, words)),
    ));
    paragraphs.push(step(
        "Add a device. It may use devices/pump-1/#, over TLS at port 8883 (MQTT) or 5222 (XMPP)",
        &[command(plan, first, "user add pump-1")],
    ));
    paragraphs.join("\n\n")
}

/// What the operator has to know or do besides the commands.
fn remarks(plan: &Plan) -> Vec<String> {
    let (directory, domain) = (&plan.directory, &plan.domain);
    let mut remarks = vec![
        format!("The files for {domain} are in {directory}."),
        "- Keep a copy in a safe place: no backup has them, and none can be restored without backup.key.".to_owned(),
    ];
    let mut add = |remark: &str| remarks.push(format!("- {remark}."));
    match plan.certificate {
        Certificate::Generated => add(&format!(
            "Devices have to trust ca/server-ca.pem. Renew the certificate that it has signed within {SERVER_DAYS} days"
        )),
        Certificate::Copied { .. } => add(
            "Your certificate was copied: a renewal has to replace each node's server.pem, which has the private key too",
        ),
        Certificate::InPlace { .. } => {}
    }
    match (&plan.backup, plan.is_package) {
        (Backup::None, _) => add("There is no backup: `heronry doctor` fails until each heronry.toml has backup.to"),
        (Backup::Directory(path), _) => add(&format!(
            "The backup goes to {path}: mount storage of another machine there, the same for all nodes"
        )),
        (Backup::S3(_), true) => add("Write the bucket's credentials into each backup.env first"),
        (Backup::S3(_), false) => add("Each node needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY in its environment"),
    }
    if plan.is_package {
        for path in plan.further_directories(&plan.nodes[0]) {
            add(&format!("If {path} exists, the user heronry must be able to write it"));
        }
    }
    if plan.is_distributed {
        add(&format!("The nodes have to reach each other at port {PEER_PORT}"));
    }
    if plan.is_distributed && plan.is_package {
        add("The cluster begins empty: it does not use the data that the service has now");
    }
    if plan.nodes[0].listens_at().is_loopback() {
        let hosts = Vec::from_iter(plan.hosts().map(ToString::to_string)).join(", ");
        add(&format!("Only this machine can connect, at {hosts}"));
    }
    remarks
}

/// The commands that hand a node's files to the package's service. They keep each file that they replace.
fn installation(plan: &Plan, node: &Node, files: &[File]) -> Vec<String> {
    let own = files
        .iter()
        .filter(|file| file.path.parent() == Some(Path::new(&node.written_to)));
    let names = own.filter_map(|file| file.path.file_name()?.to_str());
    let names = Vec::from_iter(names.filter(|name| *name != "service.conf")).join(",");
    let (from, to) = (quoted(&node.written_to), &node.read_from);
    // A directory that exists may have other uses, so it keeps its owner.
    let directories = plan.further_directories(node).into_iter();
    let mut commands = Vec::from_iter(directories.map(|path| {
        format!(
            "sudo test -d {0} || sudo install -d -o heronry -g heronry -m 700 {0}",
            quoted(path)
        )
    }));
    commands.extend([
        format!("sudo install --backup=numbered -o heronry -g heronry -m 600 {from}/{{{names}}} {to}"),
        format!("sudo install --backup=numbered -D -m 644 {from}/service.conf /etc/systemd/system/heronry.service.d/init.conf"),
        "sudo systemctl daemon-reload".to_owned(),
        "sudo systemctl restart heronry".to_owned(),
    ]);
    commands
}

fn command(plan: &Plan, node: &Node, words: &str) -> String {
    let program = match std::env::args_os().next() {
        _ if plan.is_package => "sudo heronry".to_owned(),
        Some(program) if !plan.is_distributed => quoted(&program.to_string_lossy()),
        _ => "heronry".to_owned(),
    };
    format!(
        "{program} {words} --config {}",
        quoted(&format!("{}/heronry.toml", node.read_from))
    )
}

fn step(sentence: &str, commands: &[String]) -> String {
    format!("{sentence}:\n  {}", commands.join("\n  "))
}
