//! The guide to running a fleet, typed into one shell. It has 200 pumps here; `make test-fleet` leaves it as it is, and
//! names the directory of its program in `HERON_FLEET_BIN`.

use std::{
    collections::BTreeSet,
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use crate::{
    guide::{Block, blocks, page},
    process::{Place, ended},
};

/// Ends what the shell has started, however that ends.
const CLEAN_UP: &str = "trap 'kill -KILL $(jobs -p) 2>/dev/null || true; tail -n 5 core?.log' EXIT";

#[test]
fn a_maker_finds_commands_updates_and_erases_while_a_core_dies() {
    let (programs, pumps) = match env::var_os("HERON_FLEET_BIN") {
        Some(programs) => (PathBuf::from(programs), 5000),
        None => (Path::new(env!("CARGO_BIN_EXE_heronry")).with_file_name(""), 200),
    };
    let place = Place::new();
    let directory = place.directory.path();
    let text = fs::read_to_string(page("things/fleet.md")).unwrap();
    let text = text
        .replace("127.0.0.1", &place.ip.to_string())
        .replace("pumps=5000", &format!("pumps={pumps}"));
    let mut script = vec![CLEAN_UP.to_owned()];
    for block in blocks(&text) {
        match block {
            Block::Shell(text) => script.push(text),
            Block::File(name, text) => fs::write(directory.join(name), text).unwrap(),
            Block::Python(text) => panic!("this is not for a shell: {text}"),
        }
    }
    let python = PathBuf::from(crate::interop::python()).with_file_name("");
    let path = format!(
        "{}:{}:{}",
        programs.display(),
        python.display(),
        env::var("PATH").unwrap()
    );
    let mut shell = Command::new("timeout");
    shell.args(["540", "bash", "-evuo", "pipefail", "-c", &script.join("\n")]);
    let typed = ended(shell.current_dir(directory).env("PATH", path).output().unwrap());
    assert_eq!(typed.code, Some(0), "{}{}", typed.stdout, typed.stderr);

    let read = |file: &str| fs::read_to_string(directory.join(file)).unwrap();
    let before = read("before.txt");
    let cell = |mark| {
        before
            .lines()
            .find(|line| line.contains(mark))
            .unwrap()
            .split_whitespace()
            .nth_back(2)
            .unwrap()
    };
    assert!(cell("replicas  leads") == "leads" && cell(":5273 ") != "0", "{before}");
    assert_eq!(numbers(&read("returned.log")), [10]);
    let those = |is_meant: fn(&u32) -> bool| Vec::from_iter((1..=100).filter(is_meant));
    assert_eq!(numbers(&read("silent.csv")), those(|it| it.is_multiple_of(10)));
    assert_eq!(
        read("unsold.txt").split_whitespace().next(),
        Some(&*(pumps - 100).to_string())
    );
    let mut installed = numbers(&read("pumps.log"));
    installed.sort_unstable();
    assert_eq!(installed, those(|it| !it.is_multiple_of(4) && !it.is_multiple_of(10)));
    assert_eq!(
        BTreeSet::from_iter(numbers(&read("readings.txt"))),
        BTreeSet::from_iter(2..=100)
    );
}

/// The number of the pump in each line that names one.
fn numbers(text: &str) -> Vec<u32> {
    let number = |line: &str| {
        line.split_once("hp-")?
            .1
            .split(|c: char| !c.is_ascii_digit())
            .next()?
            .parse()
            .ok()
    };
    text.lines().filter_map(number).collect()
}
