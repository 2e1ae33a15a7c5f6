//! Tests that every command keeps the conventions. An exception has its reason, and fails when it is no longer needed.

use std::{fs, path::Path};

use clap::error::ErrorKind;

use super::*;

/// A reason, and the commands or whole nouns for which it holds.
type Exception = (&'static str, &'static [&'static str]);

fn built() -> Command {
    let mut program = command();
    program.build();
    program
}

fn has(command: &Command, flag: &str) -> bool {
    command.get_arguments().any(|it| it.get_long() == Some(flag))
}

/// What a line asks for, as text.
fn read(line: &str) -> Result<String, ErrorKind> {
    let words = Vec::from_iter(std::iter::once("heronry").chain(line.split(' ')).map(OsString::from));
    parse(&words)
        .map(|cli| format!("{cli:?}"))
        .map_err(|error| error.kind())
}

#[track_caller]
fn assert_of_all(holds: impl Fn(&Command) -> bool, exceptions: &[Exception]) {
    let program = built();
    let odd = below(&program)
        .into_iter()
        .filter(|(_, it)| is_runnable(it) && !holds(it));
    let mut odd = Vec::from_iter(odd.map(|(words, _)| words));
    for (reason, commands) in exceptions {
        for excepted in *commands {
            let before = odd.len();
            odd.retain(|words| !format!("{words} ").starts_with(&format!("{excepted} ")));
            assert!(odd.len() < before, "`{excepted}` needs no exception ({reason})");
        }
    }
    assert!(odd.is_empty(), "these break the convention: {odd:?}");
}

#[test]
fn the_help_has_every_command_in_a_group() {
    command().debug_assert();
    let mut program = command();
    let headings = Vec::from_iter(program.get_subcommands().filter_map(heading_before));
    assert_eq!(headings, GROUPS.map(|(heading, _)| heading));
    let help = program.render_help().to_string();
    assert!(help.contains("<COMMAND>\n\nDaily commands:\n  run "), "{help}");
    assert!(help.lines().next().unwrap().contains("MQTT and XMPP"), "{help}");
}

#[test]
fn every_command_and_argument_has_help() {
    assert_of_all(
        |it| it.get_about().is_some() && it.get_arguments().all(|it| it.get_help().is_some()),
        &[],
    );
}

#[test]
fn no_verb_is_a_synonym_of_add_list_show_change_or_remove() {
    let synonyms = "create new put ls get describe info set update modify edit delete destroy drop revoke rm";
    assert_of_all(
        |it| synonyms.split(' ').all(|word| word != it.get_name()),
        &[
            ("it controls the device, and leaves its record as it is", &["thing set"]),
            (
                "it voids a credential that a client holds",
                &["certificate revoke", "user revoke"],
            ),
        ],
    );
}

#[test]
fn what_can_be_added_can_be_listed_and_removed() {
    for (words, noun) in below(&built()) {
        let has_verb = |verb: &str| noun.get_subcommands().any(|it| it.get_name() == verb);
        assert!(!has_verb("add") || has_verb("list") && has_verb("remove"), "{words}");
    }
}

#[test]
fn no_flag_is_a_synonym_of_a_common_one() {
    let synonyms = ["diff", "preview", "simulate", "tenant", "confirm"];
    assert_of_all(|it| !synonyms.iter().any(|flag| has(it, flag)), &[]);
    assert_of_all(
        |it| {
            it.get_arguments()
                .all(|it| it.get_long() != Some("yes") || it.get_short() == Some('y'))
        },
        &[],
    );
}

#[test]
fn every_command_prints_json() {
    assert_of_all(
        |it| has(it, "json"),
        &[
            ("it is a service, and has --log-format", &["run", "gateway", "sink run"]),
            (
                "its result is a file in a format of its own",
                &[
                    "init",
                    "completion",
                    "manual",
                    "config show",
                    "debug-bundle",
                    "party key",
                ],
            ),
            (
                "its result is its exit code",
                &["probe", "hook", "stop", "config check", "party verify"],
            ),
            ("it is a screen of what `status --json` has", &["top"]),
        ],
    );
}

#[test]
fn every_command_about_a_part_of_a_domain_takes_the_domain() {
    assert_of_all(
        |it| has(it, "domain"),
        &[
            (
                "it is about a process",
                &[
                    "run",
                    "gateway",
                    "sink run",
                    "stop",
                    "log",
                    "probe",
                    "hook",
                    "status",
                    "top",
                    "debug-bundle",
                ],
            ),
            (
                "it is about the whole cluster",
                &[
                    "cluster",
                    "backup",
                    "doctor",
                    "ban",
                    "key",
                    "certificate",
                    "federation",
                    "console",
                    "self-test",
                ],
            ),
            (
                "its argument or its file names the domains",
                &["domain", "apply", "thing import", "party"],
            ),
            (
                "it asks no broker",
                &["config", "context", "completion", "manual", "thing qr"],
            ),
        ],
    );
}

#[test]
fn every_command_that_adds_changes_removes_or_applies_a_file_has_a_dry_run() {
    let verbs = [
        "add",
        "change",
        "remove",
        "clear",
        "erase",
        "import",
        "apply",
        "restore",
        "mosquitto",
    ];
    assert_of_all(
        |it| !verbs.contains(&it.get_name()) || has(it, "dry-run"),
        &[
            (
                "one command undoes it",
                &[
                    "ban remove",
                    "context remove",
                    "certificate restore",
                    "party apply",
                    "ban add",
                    "context add",
                    "api-key add",
                    "key add",
                    "key change",
                ],
            ),
            (
                "it replaces nothing, and has --check for its file",
                &["key import", "restore"],
            ),
            (
                "`apply --dry-run` or `thing import --dry-run` previews the same from a file",
                &["domain add", "domain change", "schema add", "thing add"],
            ),
            ("--paused finds its devices and sends nothing", &["rollout add"]),
            (
                "the broker checks it only as it writes",
                &["cluster change", "trust template add"],
            ),
        ],
    );
}

#[test]
fn every_time_may_be_a_duration_as_people_write_it() {
    let mut tried = 0;
    for (words, command) in below(&built()) {
        for argument in command.get_arguments() {
            let name = argument.get_value_names().and_then(<[_]>::first).map(|it| it.as_str());
            assert!(!matches!(name, Some("SECONDS" | "DURATION")), "{words} {argument}");
            for time in ["90d", "1h30m"].into_iter().filter(|_| name == Some("TIME")) {
                let alone = clap::Arg::new("time").value_parser(argument.get_value_parser().clone());
                let read = Command::new("x").arg(alone).try_get_matches_from(["x", time]);
                assert!(read.is_ok(), "{words} {argument}: {time}");
                tried += 1;
            }
        }
    }
    assert!(tried > 0);
}

#[test]
fn former_spellings_mean_the_same() {
    for (former, present) in [
        ("pubsub delete a", "topic remove a"),
        ("user set a --role r", "user change a --role r"),
        ("domain set a", "domain change a"),
        ("cluster set a 1", "cluster change a 1"),
        ("room destroy a", "room remove a"),
        ("key revoke a", "key remove a"),
        ("trust template put a", "trust template add a"),
        ("trust template delete a", "trust template remove a"),
        ("thing rule a delete read b", "thing rule a remove read b"),
        ("thing import a --check", "thing import a --dry-run"),
        ("apply a --diff", "apply a --dry-run"),
    ] {
        assert_eq!(read(former).unwrap(), read(present).unwrap());
    }
}

#[test]
fn the_domain_completes_names_and_contradicts_no_address() {
    for (short, whole) in [
        ("user remove a b.c d@X.org", "user remove a@x.org b.c@x.org d@X.org"),
        ("why-not a/b@c/d t/1", "why-not a@x.org/b@c/d t/1"),
        ("thing add a --owner b", "thing add a@x.org --owner b@x.org"),
        ("thing read a --as b@y.org", "thing read a@x.org --as b@y.org"),
    ] {
        assert_eq!(read(&format!("{short} --domain x.org")).unwrap(), read(whole).unwrap());
    }
    for line in [
        "user remove a@y.org --domain x.org",
        "user remove a --domain b@x.org",
        "thing rule a allow read b --domain x.org",
    ] {
        assert_eq!(read(line), Err(ErrorKind::ValueValidation), "{line}");
    }
    for line in [
        "user remove a",
        "stream remove a",
        "sink remove a",
        "schema remove a",
        "policy apply a",
    ] {
        assert!(
            read(line).is_ok() && read(&format!("{line} --domain=x.org")).is_ok(),
            "{line}"
        );
        assert_eq!(
            read(&format!("{line} --domain=")),
            Err(ErrorKind::InvalidValue),
            "{line}"
        );
    }
}

#[test]
fn hints_and_help_name_commands_as_they_are_spelled_now() {
    let (program, root) = (command(), Path::new(env!("CARGO_MANIFEST_DIR")));
    let mut paths = vec![root.join("src"), root.join("../admin/src")];
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
            continue;
        }
        for hint in fs::read_to_string(&path).unwrap().split("`heronry ").skip(1) {
            let words = hint.split('`').next().unwrap().split(' ');
            let mut command = &program;
            for word in words.take_while(|it| it.starts_with(char::is_lowercase) && !it.contains(['|', '{', '\n'])) {
                if command.has_subcommands() {
                    let found = command
                        .get_subcommands()
                        .find(|it| it.get_name() == word && !it.is_hide_set());
                    command = found.unwrap_or_else(|| panic!("{}: {word}", path.display()));
                }
            }
        }
    }
}
