//! The example on two hosts, and Avahi on a third.

use std::{
    env,
    net::SocketAddr,
    path::Path,
    process::{Output, Stdio},
    time::Duration,
};

use heronry_client::{Reconnect, things::Owner};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    net::TcpStream,
    process::{Child, Command},
};

use super::{broker, has_network, learned, link, outage, stairwell};
use crate::{
    broker::{account, options},
    confined::{Network, run, works},
    eventually,
};

const TEST: &str = "a_switch_finds_its_light_without_the_broker_and_avahi_sees_both";

/// The broker's address, for the process that is the light.
const LIGHT_OF: &str = "HERONRY_TEST_LIGHT_OF";

const BUS: &str = "unix:path=/run/bus";

fn on_host(host: usize) -> Command {
    let mut command = Command::new("nsenter");
    command.arg(format!("--net=/run/netns/h{host}")).kill_on_drop(true);
    command.env("DBUS_SYSTEM_BUS_ADDRESS", BUS).stdin(Stdio::null());
    command
}

async fn be_the_light(broker: SocketAddr) {
    let options = options(broker, "light");
    let options = stairwell::with_peer(options, account("switch"), Path::new("/run/light.keys")).unwrap();
    let light = stairwell::light(options, "k").start().await.unwrap();
    learned(light.client(), &[(1, 2)]).await;
    println!("\nready {}", link(light.client()).fingerprint());
    light.run().await.unwrap();
}

/// The process, and its fingerprint.
async fn start_light(broker: SocketAddr) -> (Child, String) {
    let mut light = on_host(0);
    light.arg(env::current_exe().unwrap()).env(LIGHT_OF, broker.to_string());
    light.args(["--exact", &format!("serverless::hosts::{TEST}"), "--nocapture"]);
    let mut light = light.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(light.stdout.as_mut().unwrap()).lines();
    loop {
        if let Some(fingerprint) = lines.next_line().await.unwrap().unwrap().strip_prefix("ready ") {
            return (light, fingerprint.to_owned());
        }
    }
}

/// A bus and a daemon of the test's own, which announces `juliet@pronto`. `/run` is the test's too.
async fn start_avahi() -> [Child; 3] {
    run(&format!(
        "echo '<busconfig><listen>{BUS}</listen><policy context=\"default\"><allow own=\"*\"/>
           <allow send_destination=\"*\"/><allow receive_sender=\"*\"/></policy></busconfig>' >/run/bus.conf
         printf '[server]\\nhost-name=pronto\\n[wide-area]\\nenable-wide-area=no\\n' >/run/avahi.conf
         # A user namespace has no other user than root.
         printf 'root:x:0:0::/:\\navahi:x:0:0::/:\\n' >/run/passwd; mount --bind /run/passwd /etc/passwd
         printf 'root:x:0:\\navahi:x:0:\\n' >/run/group; mount --bind /run/group /etc/group"
    ));
    let start = |line: &str| on_host(1).args(line.split(' ')).spawn().unwrap();
    let bus = start("dbus-daemon --nofork --config-file=/run/bus.conf");
    eventually(async || Path::new("/run/bus").exists()).await;
    let daemon = start("/usr/sbin/avahi-daemon --file=/run/avahi.conf --no-drop-root --no-chroot --no-rlimits");
    let publisher = start("avahi-publish --no-fail --service juliet@pronto _presence._tcp 5562 txtvers=1");
    [publisher, daemon, bus]
}

/// What `avahi-browse` prints.
async fn browse(flags: &[&str]) -> String {
    let mut browse = on_host(1);
    browse.args(["avahi-browse", "--parsable", "--terminate", "_presence._tcp"]);
    let Output { stdout, .. } = browse.args(flags).output().await.unwrap();
    String::from_utf8(stdout).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_switch_finds_its_light_without_the_broker_and_avahi_sees_both() {
    if let Ok(broker) = env::var(LIGHT_OF) {
        return be_the_light(broker.parse().unwrap()).await;
    }
    if !has_network(module_path!(), TEST, 2) {
        return;
    }
    assert!(works("command -v avahi-browse"), "tools/setup.sh installs Avahi");
    let (mut broker, _avahi) = (broker().await, start_avahi().await);
    // Only the light's leaving can bring the switch back in time.
    let (first, max) = (Duration::from_secs(3600), Duration::from_secs(3600));
    let options = broker.options("switch").reconnect(Reconnect::Automatic { first, max });
    let options = stairwell::with_peer(options, account("light"), Path::new("/run/switch.keys")).unwrap();
    let switch = Owner::connect(options).await.unwrap();
    let (mut process, fingerprint) = start_light(broker.address).await;
    learned(switch.client(), &[(1, 0)]).await;
    let (link, light) = (link(switch.client()), account("light"));
    eventually(async || browse(&[]).await.contains("juliet")).await;
    assert!(!browse(&[]).await.contains("device"));

    outage(&mut broker, &[switch.client()]).await;
    assert!(stairwell::toggle(&switch, &light).await.unwrap());
    assert!(!stairwell::toggle(&switch, &light).await.unwrap());

    // Avahi resolves the light, and the switch resolves Avahi's service.
    let neighbour = |name: &str| link.neighbours().into_iter().find(|it| it.name == name);
    let machine = &fingerprint[..32];
    let port = neighbour(&format!("device@{machine}")).unwrap().addresses[0].port();
    let address = SocketAddr::from((Network::ip(0), port));
    let resolved = format!(
        "device\\064{machine};_presence._tcp;local;{machine}.local;{};{port};\
         \"x509={fingerprint}\" \"status=avail\" \"port.p2pj={port}\" \"txtvers=1\"",
        address.ip()
    );
    eventually(async || {
        let seen = browse(&["--resolve", "--no-db-lookup"]).await;
        seen.contains(&resolved) && seen.contains(link.fingerprint())
    })
    .await;
    let juliet = SocketAddr::from((Network::ip(1), 5562));
    eventually(async || neighbour("juliet@pronto").is_some_and(|it| it.addresses.contains(&juliet))).await;

    // A power cut: the light comes back with its key and the rights, at another port, and says no goodbye before.
    process.kill().await.unwrap();
    let (_process, kept) = start_light(broker.address).await;
    assert_eq!(kept, fingerprint);
    assert!(stairwell::toggle(&switch, &light).await.unwrap());
    let address = neighbour(&format!("device@{machine}")).unwrap().addresses[0];

    let registered = broker.state().registered;
    broker.restart().await;
    eventually(async || !link.is_outage() && broker.state().registered > registered).await;
    assert_eq!(broker.state().routed, 0);
    let fields = switch
        .read(light.with_resource("thing").unwrap(), &[])
        .await
        .unwrap()
        .fields;
    assert_eq!((fields[0].value.boolean(), broker.state().routed), (Some(true), 3));
    eventually(async || TcpStream::connect(address).await.is_err()).await;
    eventually(async || {
        let seen = browse(&[]).await;
        seen.contains("juliet") && !seen.contains("device")
    })
    .await;
}
