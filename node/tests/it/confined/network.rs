//! A test in namespaces of its own: network, mounts, processes. It may cut wires, fill disks and freeze them; all of
//! that is gone with it.
//!
//! Root gets them as it is, others by a user namespace. Where neither is allowed, the test says that it was skipped.
//! The tests of the SDK include this file too.

use std::{
    net::Ipv4Addr,
    process::{Command, Stdio},
};

/// Set for the test that runs inside.
const INSIDE: &str = "HERONRY_TEST_INSIDE";

/// Whether this is the inside, where the test goes on. Outside, the test called `name` of `module` is run once more,
/// inside, and must pass there; unless that is not possible on this machine, which is said.
#[track_caller]
pub(crate) fn is_inside(module: &str, name: &str) -> bool {
    if std::env::var_os(INSIDE).is_some() {
        run("ip link set lo up");
        return true;
    }
    let Some(mut inside) = namespaces() else {
        eprintln!("SKIPPED {name}: namespaces for networks and mounts are not allowed here");
        return false;
    };
    // The test's name does not begin with its crate's.
    let module = module.split_once("::").unwrap().1;
    let test = inside
        .arg(std::env::current_exe().unwrap())
        .args(["--exact", &format!("{module}::{name}"), "--nocapture"])
        .env(INSIDE, "1");
    assert!(test.status().unwrap().success(), "failed inside: see above");
    false
}

/// What starts a program in namespaces of its own, if that is allowed.
pub(crate) fn namespaces() -> Option<Command> {
    let command = |user: &[&str]| {
        let mut command = Command::new("unshare");
        command
            .args(user)
            .args(["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]);
        command
    };
    let ways: [&[&str]; 2] = [&[], &["--user", "--map-root-user"]];
    let works = |user: &&&[&str]| {
        let tried = command(user).arg("true").stderr(Stdio::null()).status();
        tried.is_ok_and(|status| status.success())
    };
    ways.iter().find(works).map(|user| command(user))
}

/// Runs a line of the shell that must succeed.
#[track_caller]
pub(crate) fn run(line: &str) {
    assert!(works(line), "{line}");
}

/// Runs a line of the shell.
pub(crate) fn works(line: &str) -> bool {
    let status = Command::new("sh").args(["-ec", line]).stdin(Stdio::null()).status();
    status.unwrap().success()
}

/// Hosts on one switch, each with a network of its own. The test is on the switch, too, and reaches all of them.
pub(crate) struct Network;

impl Network {
    /// Puts up hosts; `None`, which is said, without nftables.
    pub(crate) fn of(hosts: usize) -> Option<Self> {
        if !works("nft list tables >/dev/null") {
            eprintln!("SKIPPED: there is no nftables here (tools/setup.sh installs it)");
            return None;
        }
        // Where `ip netns` keeps names. Nothing of the machine's own is touched: these are mounts of ours.
        run("mount -t tmpfs tmpfs /run; ip link add name switch type bridge");
        run("ip addr add 10.77.0.254/24 dev switch; ip link set switch up");
        for host in 0..hosts {
            let ip = Self::ip(host);
            run(&format!(
                "ip netns add h{host}; ip link add name v{host} type veth peer name eth0 netns h{host}
                 ip link set v{host} master switch up; ip -n h{host} link set lo up
                 ip -n h{host} addr add {ip}/24 dev eth0; ip -n h{host} link set eth0 up
                 nsenter --net=/run/netns/h{host} nft 'add table inet cuts
                   add chain inet cuts input {{ type filter hook input priority 0; }}'"
            ));
        }
        Some(Self)
    }

    pub(crate) fn ip(host: usize) -> Ipv4Addr {
        Ipv4Addr::new(10, 77, 0, u8::try_from(host).unwrap() + 1)
    }

    /// From now on nothing that one host sends reaches another.
    pub(crate) fn cut(&self, from: usize, to: usize) {
        let from = Self::ip(from);
        run(&format!(
            "nsenter --net=/run/netns/h{to} nft add rule inet cuts input ip saddr {from} drop"
        ));
    }

    /// Everything reaches a host again.
    pub(crate) fn heal(&self, host: usize) {
        run(&format!(
            "nsenter --net=/run/netns/h{host} nft flush chain inet cuts input"
        ));
    }
}
