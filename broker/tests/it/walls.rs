//! The walls inside the broker (ARCHITECTURE.md), checked on its sources. Tests and comments may name anything.

#![expect(clippy::disallowed_methods, reason = "reads the sources")]

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// Every source file of the broker by its path below `src`, without comments and tests.
fn sources() -> BTreeMap<String, String> {
    let src = Path::new(ROOT).join("broker/src");
    let (mut folders, mut sources) = (vec![src.clone()], BTreeMap::new());
    while let Some(folder) = folders.pop() {
        for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
            let name = path.strip_prefix(&src).unwrap().to_str().unwrap().to_owned();
            if name.contains("test") {
                continue;
            }
            if path.is_dir() {
                folders.push(path);
                continue;
            }
            let text = fs::read_to_string(&path).unwrap();
            let lines = text.split("#[cfg(test)]\nmod tests {").next().unwrap().lines();
            let code: Vec<_> = lines.filter(|line| !line.trim_start().starts_with("//")).collect();
            sources.insert(name, code.join("\n"));
        }
    }
    sources
}

/// The folders in `services`.
fn services(sources: &BTreeMap<String, String>) -> BTreeSet<&str> {
    let folders = sources
        .keys()
        .filter_map(|file| file.strip_prefix("services/")?.split_once('/'));
    folders.map(|(service, _)| service).collect()
}

/// The top modules that a file names by `crate::` or `super::`. Each service counts as a top module.
fn named<'a>(file: &'a str, code: &'a str) -> BTreeSet<&'a str> {
    let module = file.trim_end_matches(".rs").trim_end_matches("/mod");
    let mut found = BTreeSet::new();
    for (at, _) in code.match_indices("crate::").chain(code.match_indices("super::")) {
        if code[..at].ends_with("::") {
            continue;
        }
        let (mut path, mut rest): (Vec<_>, _) = (module.split('/').collect(), &code[at..]);
        if let Some(below) = rest.strip_prefix("crate::") {
            (path, rest) = (Vec::new(), below);
        }
        while let Some(above) = rest.strip_prefix("super::") {
            path.pop();
            rest = above;
        }
        match path[..] {
            [] | ["services"] => first_segments(rest, &mut found),
            ["services", top, ..] | [top, ..] => drop(found.insert(top)),
        }
    }
    found
}

/// Adds the first segment of each path in `a::b` or `{a, b::{c, d}}`, and for `services::a` also the second.
fn first_segments<'a>(paths: &'a str, found: &mut BTreeSet<&'a str>) {
    let paths = paths.trim_start();
    let Some(list) = paths.strip_prefix('{') else {
        let end = paths.find(|c: char| !c.is_alphanumeric() && c != '_');
        found.insert(&paths[..end.unwrap_or(paths.len())]);
        return paths
            .strip_prefix("services::")
            .map_or((), |rest| first_segments(rest, found));
    };
    first_segments(list, found);
    let mut depth = 0;
    for (at, c) in list.char_indices() {
        match c {
            '{' => depth += 1,
            '}' if depth == 0 => return,
            '}' => depth -= 1,
            ',' if depth == 0 => first_segments(&list[at + 1..], found),
            _ => {}
        }
    }
}

/// The type of each `impl` block, with the number of its methods.
fn impls(code: &str) -> Vec<(&str, usize)> {
    let blocks = code.split("\nimpl").skip(1).filter_map(|block| {
        let (head, body) = block.split_once('{')?;
        let head = head
            .strip_prefix('<')
            .and_then(|head| head.split_once("> "))
            .map_or(head, |(_, rest)| rest);
        let type_ = head
            .rsplit(" for ")
            .next()?
            .split('<')
            .next()?
            .trim()
            .rsplit("::")
            .next()?;
        let is_method =
            |line: &&str| line.starts_with("    fn ") || line.starts_with("    pub") && line.contains(" fn ");
        Some((type_, body.split("\n}").next()?.lines().filter(is_method).count()))
    });
    blocks.collect()
}

#[test]
fn every_way_to_name_a_module_is_seen() {
    let named = |file, code| Vec::from_iter(named(file, code));
    assert_eq!(named("engine/a.rs", "use crate::muc::Room;"), ["muc"]);
    assert_eq!(
        named("engine/a.rs", "use crate::{link::{mqtt, x}, things};"),
        ["link", "things"]
    );
    assert_eq!(
        named("engine/a/mod.rs", "f(super::super::services::muc::X)"),
        ["muc", "services"]
    );
    assert_eq!(named("services/muc/a.rs", "use super::super::{pubsub::A};"), ["pubsub"]);
    assert_eq!(named("services/muc/a/b.rs", "use super::super::things;"), ["muc"]);
}

#[test]
fn the_engine_names_no_service() {
    let sources = sources();
    // The last two are public modules that export parts of services.
    let forbidden: BTreeSet<_> = services(&sources)
        .into_iter()
        .chain(["services", "shard", "account"])
        .collect();
    for (file, code) in &sources {
        if ["engine/", "feature/", "rows/"]
            .iter()
            .any(|folder| file.starts_with(folder))
        {
            let named = named(file, code);
            let named: Vec<_> = named.intersection(&forbidden).collect();
            assert!(named.is_empty(), "{file} names {named:?}: add a hook instead");
            assert!(
                !code.contains("ServiceTask::") && !code.contains("ServiceCollector::"),
                "{file} looks into a service's task or collector"
            );
        }
    }
}

#[test]
fn services_form_no_cycle() {
    let sources = sources();
    let services = services(&sources);
    let mut needs: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (file, code) in &sources {
        if let Some(service) = file
            .split('/')
            .nth(1)
            .filter(|folder| file.starts_with("services/") && services.contains(folder))
        {
            let others = named(file, code)
                .into_iter()
                .filter(|other| *other != service && services.contains(other));
            needs.entry(service).or_default().extend(others);
        }
    }
    assert!(needs["mqtt"].contains("pubsub"), "{needs:?}");
    // Services that need none of the remaining ones are taken away. What is left then is in a cycle, or needs one.
    while let Some(leaf) = needs
        .iter()
        .find(|(_, others)| others.iter().all(|other| !needs.contains_key(other)))
        .map(|(leaf, _)| *leaf)
    {
        needs.remove(leaf);
    }
    assert!(needs.is_empty(), "a cycle among {needs:?}");
}

#[test]
fn rooms_are_named_only_by_the_configuration_and_the_lists_of_services_and_heirs() {
    let sources = sources();
    let outside = sources
        .iter()
        .filter(|(file, code)| !file.starts_with("services/") && named(file, code).contains("muc"));
    assert_eq!(
        Vec::from_iter(outside.map(|(file, _)| file)),
        ["config.rs", "tables/split.rs"]
    );
}

#[test]
fn the_fields_of_the_engine_are_private_and_only_its_folder_gives_it_methods() {
    let sources = sources();
    let (_, fields) = sources["engine/mod.rs"].split_once("struct Engine {").unwrap();
    assert!(!fields.split_once("\n}").unwrap().0.contains("    pub"));
    for (file, code) in &sources {
        for (type_, _) in impls(code) {
            assert!(
                type_ != "Shard" || file == "shard/mod.rs",
                "{file} has methods of Shard"
            );
            assert!(
                !matches!(type_, "Engine" | "Router") || file.starts_with("engine/"),
                "{file} has methods of {type_}"
            );
        }
    }
}

#[test]
fn the_files_that_the_architecture_names_exist() {
    let page = fs::read_to_string(Path::new(ROOT).join("ARCHITECTURE.md")).unwrap();
    let quoted = page
        .split("```")
        .step_by(2)
        .flat_map(|text| text.split('`').skip(1).step_by(2));
    let paths: Vec<_> = quoted
        .filter(|text| text.contains('/') && !text.contains(' ') && !text.starts_with(['/', '<']))
        .collect();
    assert!(paths.len() > 50);
    for path in paths {
        let exists = |base| Path::new(ROOT).join(base).join(path).exists();
        assert!(exists("") || exists("broker/src"), "{path} does not exist");
    }
}
