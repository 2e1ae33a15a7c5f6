//! The scenarios of `loadtest/scenarios`, which the program knows by name.

use std::io::Write as _;

use anyhow::Context;
use clap::Args;

use crate::{
    report::{Rows, aligned, row},
    run::scenario::Scenario,
};

const SCENARIOS: [(&str, &str); 12] = [
    ("meters", include_str!("../scenarios/meters.toml")),
    ("bikes", include_str!("../scenarios/bikes.toml")),
    ("gateways", include_str!("../scenarios/gateways.toml")),
    ("storm", include_str!("../scenarios/storm.toml")),
    ("conn-tcp-10K-100", include_str!("../scenarios/conn-tcp-10K-100.toml")),
    ("fanout-1-1K-1-1K", include_str!("../scenarios/fanout-1-1K-1-1K.toml")),
    ("p2p-1K-1K-1K-1K", include_str!("../scenarios/p2p-1K-1K-1K-1K.toml")),
    (
        "sharedsub-1K-5-1K-1K",
        include_str!("../scenarios/sharedsub-1K-5-1K-1K.toml"),
    ),
    ("conn-tcp-1M-5K", include_str!("../scenarios/conn-tcp-1M-5K.toml")),
    (
        "fanout-5-1000-5-250K",
        include_str!("../scenarios/fanout-5-1000-5-250K.toml"),
    ),
    (
        "p2p-50K-50K-50K-50K",
        include_str!("../scenarios/p2p-50K-50K-50K-50K.toml"),
    ),
    (
        "sharedsub-50K-500-50K-50K",
        include_str!("../scenarios/sharedsub-50K-500-50K-50K.toml"),
    ),
];

/// Lists the scenarios that `run` knows by name, or prints one to start from.
#[derive(Debug, Args)]
pub struct ScenariosOptions {
    /// The one to print.
    name: Option<String>,
}

/// The TOML of a scenario. Upper and lower case are the same.
pub fn text(name: &str) -> Option<&'static str> {
    let found = SCENARIOS.iter().find(|scenario| scenario.0.eq_ignore_ascii_case(name));
    found.map(|scenario| scenario.1)
}

/// The names of all.
pub fn names() -> impl Iterator<Item = &'static str> {
    SCENARIOS.iter().map(|scenario| scenario.0)
}

/// Prints the list, or one scenario.
///
/// # Errors
/// When none has that name.
pub fn run(options: &ScenariosOptions) -> anyhow::Result<()> {
    let described = |&(name, text): &(&str, &str)| anyhow::Ok(row(name, toml::from_str::<Scenario>(text)?.description));
    let output = match &options.name {
        None => aligned(&SCENARIOS.iter().map(described).collect::<anyhow::Result<Rows>>()?),
        Some(name) => text(name)
            .with_context(|| format!("no scenario is called {name}; `heronry-loadtest scenarios` lists them"))?
            .to_owned(),
    };
    Ok(std::io::stdout().write_all(output.as_bytes())?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::{Part, Plan, load};

    #[test]
    fn every_scenario_is_without_a_mistake_and_has_a_description() {
        for (name, text) in SCENARIOS {
            let scenario = load(text, name, &[]).unwrap_or_else(|failure| panic!("{failure}"));
            assert_eq!(Plan::new(&scenario, Part::WHOLE).err(), None, "{name}");
            assert!(!scenario.description.is_empty(), "{name}");
        }
    }

    #[test]
    fn every_file_is_known_by_its_name() {
        let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/scenarios")).expect("the folder");
        for path in files.map(|file| file.expect("an entry").path()) {
            let name = path.file_stem().unwrap_or_default().to_string_lossy();
            assert_eq!(text(&name), std::fs::read_to_string(&path).ok().as_deref(), "{name}");
        }
    }
}
