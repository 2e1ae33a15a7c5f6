//! The things service of a real process: labels, configuration, the guide, the scenario.

use std::path::Path;

use clap::Parser as _;
use heronry_loadtest::{
    options::{Options, Scenario},
    scenario::things,
};

use crate::{guide::follow, process::Place};

#[test]
fn a_label_has_the_tags_that_claim_a_thing() {
    let place = Place::new();
    let label = |more: &[&str]| place.run(&[&["thing", "qr", "sn=1;2", "V=1.20"], more].concat());
    let text = |flag| label(&["KEY=k", "--format=text", flag]).ok().stdout;
    assert_eq!(
        text("--registry=things.localhost"),
        "iotdisco:KEY=k;SN=1\\;2;#V=1.2;R=things.localhost\n"
    );
    assert_eq!(text("--xep"), "IoTDisco;KEY:k;SN:1\\;2;#V:1.2\n");
    for (tag, problem) in [
        ("A:B=1", "colon"),
        ("#N=one", "not a number"),
        ("SN=3", "twice"),
        ("A", "NAME=VALUE"),
        ("A=1", "KEY"),
    ] {
        let refused = label(&[tag]);
        assert_eq!((refused.code, refused.stdout.as_str()), (Some(2), ""));
        assert!(refused.stderr.contains(problem), "{}", refused.stderr);
    }
}

#[test]
fn an_unknown_generation_is_refused_at_the_start() {
    let refused = Place::new().run(&["run", "--set=things.generations=xep,ieee2"]);
    assert_eq!(refused.code, Some(2));
    assert!(refused.stderr.contains("`ieee2`"), "{}", refused.stderr);
}

#[test]
fn the_guide_can_be_followed() {
    let followed = follow(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/things/things.md"));
    let label = std::fs::read_to_string(followed.place.directory.path().join("label.svg")).unwrap();
    assert!(label.contains("<svg "), "{label}");
}

#[test]
fn mosquitto_plays_a_tasmota_lamp_as_the_page_on_profiles_says() {
    follow(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/things/profiles.md"));
}

#[test]
fn a_profile_with_a_wrong_pointer_is_refused_in_one_sentence() {
    let place = Place::new();
    let [config, profile] = ["heronry.toml", "meter.toml"].map(|name| place.directory.path().join(name));
    let report = "[[report]]\ntopics = ['m']\nfields = [{ name = 'Power', pointer = 'ENERGY/Power' }]";
    std::fs::write(&profile, format!("name = 'meter'\n{report}")).unwrap();
    std::fs::write(
        &config,
        format!("things.profiles = ['tasmota', '{}']", profile.display()),
    )
    .unwrap();
    let refused = place.run(&["config", "check", config.to_str().unwrap()]);
    assert_eq!(
        (refused.code, refused.stderr.lines().count()),
        (Some(2), 1),
        "{}",
        refused.stderr
    );
    let sentence =
        "meter.toml`, which cannot be used: the field `Power`: the pointer `ENERGY/Power` does not begin with";
    assert!(refused.stderr.contains(sentence), "{}", refused.stderr);
}

#[tokio::test]
async fn the_scenario_finds_what_it_has_registered() {
    let place = Place::new().with(&["--set=tls.required=false", "--set=limits.rate.enabled=false"]);
    let _broker = place.start();
    for user in 0..4 {
        place
            .run(&[
                "user",
                "add",
                &format!("rack{user}@localhost"),
                "--password",
                "wherefore",
            ])
            .ok();
    }
    let words = format!(
        "x things --server {}:5222 --user-prefix rack --first-user 0 --password-template wherefore --users 4 --things 2500 --searches 5 --decisions 50",
        place.ip
    );
    let Scenario::Things(options) = Options::parse_from(words.split(' ')).scenario else {
        panic!("{words}")
    };
    let report = tokio::task::LocalSet::new()
        .run_until(things::run(&options))
        .await
        .unwrap();
    assert_eq!(
        report
            .result
            .searches
            .iter()
            .map(|(_, latency)| latency.count)
            .sum::<u64>(),
        15
    );
}
