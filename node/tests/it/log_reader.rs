//! Programs that start a broker and do not read what it says.

use std::{
    io::{Write as _, pipe},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use crate::{
    admission::metrics,
    process::{Broker, PATIENCE, Place},
};

/// What the process promises for its end.
const END_TIMEOUT: Duration = Duration::from_secs(10);

/// Lines that were dropped, as `/metrics` counts them.
fn dropped(place: &Place) -> u64 {
    let metrics = metrics(place);
    let count = metrics
        .lines()
        .find_map(|line| line.strip_prefix("heronry_log_lines_dropped_total "));
    count.unwrap().parse().unwrap()
}

/// A broker that has already dropped lines, for nobody reads them.
fn unread(place: &Place) -> Broker {
    let broker = Broker::start_unread(&mut place.command(&["run", "--log=trace"]));
    let deadline = Instant::now() + PATIENCE;
    while dropped(place) == 0 {
        assert!(Instant::now() < deadline, "everything has found a place");
        place.run(&["user", "list"]).ok();
    }
    broker
}

fn place() -> Place {
    Place::new().with(&["--set=limits.log_bytes_waiting_max=16KiB"])
}

#[test]
fn a_broker_whose_log_nobody_reads_goes_on_and_says_later_what_is_missing() {
    let place = place();
    let mut broker = unread(&place);
    place
        .run(&["user", "add", "juliet@localhost", "--password=secret"])
        .ok();
    broker.read_log();
    // Something has to be said for that to be seen.
    let missing = dropped(&place);
    let ended = broker.end_with("TERM", END_TIMEOUT).ok();
    let said = ended
        .stderr
        .lines()
        .filter(|line| line.contains("log lines were dropped here"));
    let counted: u64 = said
        .map(|line| line.rsplit_once("lines=").unwrap().1.parse::<u64>().unwrap())
        .sum();
    assert!(counted >= missing, "{counted} of {missing}");
}

#[test]
fn the_last_line_of_a_broker_is_in_its_log() {
    let ended = place().start().end_with("TERM", END_TIMEOUT).ok();
    let last = ended.stderr.lines().last().unwrap();
    assert!(last.ends_with("stopped"), "{last}");
}

#[test]
fn a_broker_whose_log_nobody_reads_ends_in_time() {
    let place = place();
    unread(&place).end_with("TERM", END_TIMEOUT).ok();
}

#[test]
fn a_broker_whose_first_line_nobody_reads_serves() {
    let place = place();
    let (_reader, mut full) = pipe().unwrap();
    // What is in the pipe already leaves no room for a line.
    rustix::io::ioctl_fionbio(&full, true).unwrap();
    while full.write(&[b'x'; 64]).is_ok() {}
    rustix::io::ioctl_fionbio(&full, false).unwrap();
    let mut run = place.command(&["run"]);
    let mut process = run.stdout(full).stderr(Stdio::null()).spawn().unwrap();
    let deadline = Instant::now() + PATIENCE;
    let serves = || place.run(&["status"]).code == Some(0);
    while !serves() && Instant::now() < deadline {}
    let serves = serves();
    let kill = format!("kill -s TERM {}", process.id());
    assert!(Command::new("sh").args(["-c", &kill]).status().unwrap().success());
    assert!(process.wait().unwrap().success());
    assert!(serves, "it waits for a reader");
}
