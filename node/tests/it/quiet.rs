//! Devices that say nothing, on a network that loses packets, and on one that loses the devices.

use std::{
    fmt::Write as _,
    thread,
    time::{Duration, Instant},
};

use clap::Parser as _;
use heronry_loadtest::{
    options::{Options, Scenario},
    scenario::idle,
};

use crate::{
    admission::metrics,
    confined::{Network, is_inside, run},
    process::{PATIENCE, Place},
};

/// How late a loss may be seen beyond the time that is promised: two ticks of the edge, and a machine that does other
/// things.
const SLACK: Duration = Duration::from_secs(3);

/// A place on a host of its own, with accounts `u0`, `u1` and so on, and nothing that bounds how fast they log in.
fn place(network: &Network, devices: usize, flags: &[&str]) -> Place {
    let flags = [flags, &["--set=tls.required=false", "--set=limits.rate.enabled=false"]].concat();
    network.place(0).with(&flags).with(&[&format!(
        "--set=limits.before_auth.connections_per_address_max={devices}"
    )])
}

fn accounts(place: &Place, devices: usize) {
    let mut accounts = "jid,password\n".to_owned();
    for n in 0..devices {
        let _ = writeln!(accounts, "u{n}@localhost,p{n}");
    }
    let file = place.directory.path().join("accounts.csv");
    std::fs::write(&file, accounts).unwrap();
    place.run(&["user", "import", &file.display().to_string()]).ok();
}

/// Logs devices in, leaves them alone for so long, and gives how many have lost their connections then.
fn leave_alone(place: &Place, devices: usize, time: Duration) -> usize {
    let line = format!(
        "x idle --server {}:5222 --steps {devices} --settle {}",
        place.ip,
        time.as_secs()
    );
    let Scenario::Idle(options) = Options::parse_from(line.split(' ')).scenario else {
        unreachable!("that is what it says");
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let report = tokio::task::LocalSet::new().block_on(&runtime, idle::run(&options));
    report.unwrap().result.steps[0].lost
}

/// Connections with a session, as the broker counts them.
fn connected(place: &Place) -> usize {
    let metrics = metrics(place);
    let counted = metrics
        .lines()
        .find_map(|line| line.strip_prefix("heronry_edge_connections{phase=\"bound\"} "));
    counted.map_or(0, |count| count.parse().unwrap())
}

fn until_connected(place: &Place, devices: usize) -> Instant {
    let deadline = Instant::now() + PATIENCE;
    while connected(place) != devices {
        assert!(Instant::now() < deadline, "{} of {devices}", connected(place));
        thread::sleep(Duration::from_millis(20));
    }
    Instant::now()
}

/// As many probes are lost as of a thousand devices in an hour on a network that loses one packet in a hundred each
/// way: of these it loses two, and they are probed two hundred times as often.
#[test]
fn quiet_devices_stay_connected_though_packets_are_lost() {
    const DEVICES: usize = 300;
    if !is_inside(module_path!(), "quiet_devices_stay_connected_though_packets_are_lost") {
        return;
    }
    let Some(network) = Network::of(1) else { return };
    let flags = [
        "--set=limits.edge.keepalive_after=3s",
        "--set=limits.edge.tcp_user_timeout=3s",
    ];
    let place = place(&network, DEVICES, &flags);
    let _broker = place.start();
    accounts(&place, DEVICES);
    run(
        "nsenter --net=/run/netns/h0 nft 'add chain inet cuts output { type filter hook output priority 0; }
           add rule inet cuts input tcp dport 5222 numgen random mod 100 < 2 counter drop
           add rule inet cuts output tcp sport 5222 numgen random mod 100 < 2 counter drop'",
    );
    let lost = leave_alone(&place, DEVICES, Duration::from_secs(30));
    run("nsenter --net=/run/netns/h0 nft list table inet cuts");
    assert_eq!(lost, 0);
}

/// Cuts quiet devices off, and gives how long it takes until the broker has noticed.
fn noticed_after(network: &Network, flags: &[&str]) -> Duration {
    const DEVICES: usize = 20;
    let place = place(
        network,
        DEVICES,
        &[flags, &["--set=limits.edge.tcp_user_timeout=4s"]].concat(),
    );
    let _broker = place.start();
    accounts(&place, DEVICES);
    thread::scope(|scope| {
        scope.spawn(|| leave_alone(&place, DEVICES, Duration::from_secs(15)));
        until_connected(&place, DEVICES);
        run("nsenter --net=/run/netns/h0 nft add rule inet cuts input tcp dport 5222 drop");
        let cut = Instant::now();
        let noticed = until_connected(&place, 0) - cut;
        network.heal(0);
        noticed
    })
}

#[test]
fn devices_that_are_gone_are_noticed_in_the_time_that_is_promised() {
    if !is_inside(
        module_path!(),
        "devices_that_are_gone_are_noticed_in_the_time_that_is_promised",
    ) {
        return;
    }
    let Some(network) = Network::of(1) else { return };
    // Nothing is said: `keepalive_after` and `tcp_user_timeout` together.
    let silent = noticed_after(&network, &["--set=limits.edge.keepalive_after=2s"]);
    assert!(silent <= Duration::from_secs(6) + SLACK, "{silent:?}");
    // Something is on its way to them, a question after two seconds: `tcp_user_timeout` counts from there.
    let flags = [
        "--set=limits.edge.keepalive_after=0s",
        "--set=limits.edge.ping_after=2s",
        "--set=limits.edge.ping_timeout=1h",
    ];
    let spoken_to = noticed_after(&network, &flags);
    assert!(spoken_to <= Duration::from_secs(6) + SLACK, "{spoken_to:?}");
}
