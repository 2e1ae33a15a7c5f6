//! A sink as a bridge: to a mosquitto with its default settings, and to the very broker that runs it.

use super::{
    devices::{Site, mosquitto},
    *,
};

#[test]
fn a_sink_bridges_everything_in_both_directions_without_a_loop() {
    let (place, _broker) = start(place());
    let (ip, file) = (place.ip, place.directory.path().join("site.conf"));
    fs::write(&file, format!("listener 1884 {ip}\nallow_anonymous true\n")).unwrap();
    let _site = Site(Command::new("/usr/sbin/mosquitto").arg("-c").arg(file).spawn().unwrap());
    until("mosquitto listens", || TcpStream::connect((ip, 1884)).is_ok());
    mosquitto(&place, "pub -p 1884 -q 1 -r -t mode -m eco");
    let (mut here, mut there) = (Raw::watcher(&place, "t"), Raw::watcher_at(&place, 1884, "t"));
    let add_sink = |name, to: String| {
        let line = [
            "sink", "add", name, "--stream", "all", "--to", &to, "--bridge", "# both 1",
        ];
        place.run(&line).ok();
    };
    place.run(&["stream", "add", "all", "--topics", "#"]).ok();
    add_sink("site", format!("mqtt://{ip}:1884"));
    assert_eq!(mosquitto(&place, "sub -t mode -C 1 -W 60"), "eco\n");

    // An echo would come before the next message.
    for (port, payload) in [(1884, "in"), (1883, "out"), (1884, "again"), (1883, "last")] {
        mosquitto(&place, &format!("pub -p {port} -q 1 -t t -m {payload}"));
        assert_eq!([here.payload(), there.payload()], [payload; 2]);
    }
    for (from, to, flags) in [(1883, 1884, "-m kept"), (1884, 1883, "-n")] {
        mosquitto(&place, &format!("pub -p {from} -q 1 -r -t t {flags}"));
        assert_eq!(here.payload(), there.payload());
        mosquitto(&place, &format!("pub -p {to} -q 1 -r -t u -m none"));
        let first = mosquitto(&place, &format!("sub -p {to} -t t -t u -C 1 -W 60"));
        assert_eq!(first, if from == 1883 { "kept\n" } else { "none\n" });
    }
}

#[test]
fn a_sink_that_points_at_its_own_broker_repeats_a_message_once() {
    let (place, _broker) = start(place());
    let (mut watcher, to) = (
        Raw::watcher(&place, "t"),
        format!("mqtt://juliet:wherefore@{}", place.ip),
    );
    place.run(&["stream", "add", "all", "--topics", "#"]).ok();
    place
        .run(&["sink", "add", "mirror", "--stream", "all", "--to", &to])
        .ok();
    for payload in ["1", "2", "3"] {
        mosquitto(&place, &format!("pub -q 1 -t t -m {payload}"));
        assert_eq!([watcher.payload(), watcher.payload()], [payload; 2]);
    }
}
