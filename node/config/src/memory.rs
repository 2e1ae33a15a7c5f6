//! `[memory]`: the budget, and the sizes of caches that follow from it.

use std::{fs, path::Path};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    Config,
    problem::{Problem, require},
    units,
};

/// The smallest budget. Below it the store would write a file for each large message.
const BUDGET_MIN: usize = 64 << 20;

/// The largest budget. Some caches reserve a part of their size at the start.
const BUDGET_MAX: usize = 1 << 40;

/// A container with so many bytes has room for the defaults.
const ROOMY_CONTAINER: usize = 2 << 30;

/// The shards that a node is taken to lead, each with caches of its own.
const SHARDS: usize = 16;

/// What an entry is taken to cost, in a cache that counts entries.
const ENTRY_BYTES: usize = 512;

/// `[memory]`: one size for all caches.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Memory {
    /// The memory that this process is meant to use: `64 MiB` to `1 TiB`. Each of these keys that is not set becomes a part of it:
    /// `limits.storage.write_buffer_bytes_max`, `limits.storage.block_cache_bytes_max`, `limits.shard.entities_bytes_max`,
    /// `limits.mqtt.topic_cache_bytes`, `limits.incident_bytes_max`, `limits.edge.tls_sessions_max` and `auth.http.cache_entries_max`.
    /// At a node that leads 16 shards they add up to less than half. The rest is for the program, connections and messages under
    /// way, which the budget does not bound.
    /// When not set: the limit that the container or systemd unit has at the start, if that is below 2 GiB. It only makes caches smaller.
    #[schemars(with = "Option<units::Bytes>")]
    pub budget: Option<Budget>,
}

/// The bytes of `memory.budget`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Budget(#[serde(with = "units::Bytes")] pub usize);

impl Memory {
    pub(super) fn check(&self) -> Result<(), Problem> {
        let is_valid = self
            .budget
            .is_none_or(|budget| (BUDGET_MIN..=BUDGET_MAX).contains(&budget.0));
        require(is_valid, "memory.budget", "must be between 64 MiB and 1 TiB")
    }
}

impl Config {
    /// Sizes the caches whose keys are not named. Gives a sentence for the operator if `container`, a limit in bytes,
    /// has decided.
    pub(super) fn follow_budget(
        &mut self,
        container: Option<usize>,
        is_named: &dyn Fn(&str) -> bool,
    ) -> Option<String> {
        let named = self.memory.budget.map(|budget| budget.0);
        let budget = named.or_else(|| container.filter(|bytes| *bytes < ROOMY_CONTAINER))?;
        let follow = |key, default: usize, parts: usize| match budget.max(BUDGET_MIN) / parts {
            _ if is_named(key) => default,
            part if named.is_some() => part,
            part => part.min(default),
        };
        let limits = &mut self.limits;
        #[rustfmt::skip]
        let sizes = [
            ("limits.storage.write_buffer_bytes_max", &mut limits.storage.write_buffer_bytes_max, 8),
            ("limits.storage.block_cache_bytes_max", &mut limits.storage.block_cache_bytes_max, 16),
            ("limits.shard.entities_bytes_max", &mut limits.shard.entities_bytes_max, 8 * SHARDS),
            // Leases and subscriptions take three times as much again.
            ("limits.mqtt.topic_cache_bytes", &mut limits.mqtt.topic_cache_bytes, 32 * SHARDS),
            ("limits.incident_bytes_max", &mut limits.incident_bytes_max, 64),
        ];
        for (key, bytes, parts) in sizes {
            *bytes = follow(key, *bytes, parts);
        }
        let entries =
            |key, default: u32| u32::try_from(follow(key, default as usize, 64 * ENTRY_BYTES)).unwrap_or(u32::MAX);
        limits.edge.tls_sessions_max = entries("limits.edge.tls_sessions_max", limits.edge.tls_sessions_max);
        // Without a URL the section must have its defaults.
        let hook = &mut self.auth.http;
        if hook.url.is_some() {
            hook.cache_entries_max = entries("auth.http.cache_entries_max", hook.cache_entries_max);
        }
        let limit = units::bytes::display(budget);
        let notice = format!("caches are sized for the memory limit of {limit}, since `memory.budget` is not set");
        named.is_none().then_some(notice)
    }
}

/// The lowest limit of this process's control group and of those above it, in bytes (cgroups(7)). `root` is that of the
/// file system. A container may see its own group as the topmost, under whatever name.
pub(super) fn container_limit(root: &Path) -> Option<usize> {
    let groups = fs::read_to_string(root.join("proc/self/cgroup")).ok()?;
    let limit = |line: &str| {
        let (controller, group) = line.split_once(':')?.1.split_once(":/")?;
        let files: &[&str] = match controller {
            "" => &["memory.max", "memory.high"],
            "memory" => &["memory.limit_in_bytes"],
            _ => return None,
        };
        let mount = root.join("sys/fs/cgroup").join(controller);
        let folders = Path::new(group).ancestors().map(|group| mount.join(group));
        folders
            .flat_map(|folder| files.iter().map(move |file| folder.join(file)))
            .filter_map(|file| fs::read_to_string(file).ok()?.trim().parse::<usize>().ok())
            .min()
    };
    groups.lines().filter_map(limit).min()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ConfigError, Loaded, Sources, keys, without_secrets};

    const HOOK: &str = "auth.http.url=https://example.org";

    fn load(set: &str) -> Result<Config, ConfigError> {
        let sources = Sources {
            set: set.split_whitespace().map(str::to_owned).collect(),
            ..Sources::default()
        };
        Loaded::load(&sources).map(|loaded| loaded.config)
    }

    fn in_container(mebibytes: usize) -> (Config, Option<String>) {
        let mut config = Config::default();
        let notice = config.follow_budget(Some(mebibytes << 20), &|_| false);
        (config, notice)
    }

    #[test]
    fn the_caches_take_less_than_half_of_any_budget() {
        for mebibytes in [64, 128, 1000, 65_536] {
            let Config { limits, auth, .. } = load(&format!("{HOOK} memory.budget={mebibytes}MiB")).unwrap();
            let store = limits.storage.write_buffer_bytes_max + limits.storage.block_cache_bytes_max;
            let shard = limits.shard.entities_bytes_max + 4 * limits.mqtt.topic_cache_bytes;
            let entries = (limits.edge.tls_sessions_max + auth.http.cache_entries_max) as usize;
            let all = (store + SHARDS * shard + ENTRY_BYTES * entries + limits.incident_bytes_max) >> 20;
            assert!((mebibytes / 3..mebibytes / 2).contains(&all), "{all} of {mebibytes}");
        }
    }

    #[test]
    fn each_key_that_follows_is_documented_and_keeps_a_named_value() {
        let mut followers = without_secrets(&load(&format!("{HOOK} memory.budget=128MiB")).unwrap());
        followers.remove("auth.http.url");
        assert_eq!(followers.remove("memory.budget").unwrap(), "\"128 MiB\"");
        assert_eq!(followers.len(), 7, "{followers:?}");
        for key in followers.keys() {
            assert!(keys::all().key("memory.budget").unwrap().doc.contains(key), "{key}");
            let named = without_secrets(&load(&format!("{HOOK} memory.budget=128MiB {key}=9999999")).unwrap());
            assert!(named[key].contains("9999999"), "{key}");
        }
    }

    #[test]
    fn a_budget_without_its_unit_is_refused() {
        let error = load("memory.budget=512").unwrap_err().to_string();
        assert_eq!(error, "`memory.budget` in --set must be between 64 MiB and 1 TiB");
    }

    #[test]
    fn a_container_only_makes_caches_smaller_and_yields_to_the_key() {
        let (small, notice) = in_container(128);
        assert_eq!(small.limits, load("memory.budget=128MiB").unwrap().limits);
        assert!(notice.unwrap().contains("128 MiB"));
        assert_eq!(in_container(1).0, in_container(64).0);
        assert_eq!(in_container(1024).0.limits.storage, Config::default().limits.storage);
        assert_eq!(in_container(2048), (Config::default(), None));
        let mut large = load("memory.budget=4GiB").unwrap();
        assert_eq!(large.follow_budget(Some(128 << 20), &|_| false), None);
        assert_eq!(large.limits.storage.block_cache_bytes_max, 256 << 20);
    }

    #[test]
    fn the_limit_is_the_lowest_above_the_process() {
        for (groups, files, limit) in [
            ("0::/", "memory.max=100", Some(100)),
            (
                "0::/a/b",
                "a/b/memory.max=max a/memory.max=200 c/memory.max=1",
                Some(200),
            ),
            ("0::/a", "a/memory.max=200 a/memory.high=150", Some(150)),
            (
                "4:memory:/docker/1f\n1:cpu:/\n0::/",
                "memory/memory.limit_in_bytes=300",
                Some(300),
            ),
            ("0::/", "memory.max=max", None),
        ] {
            let root = tempfile::tempdir().unwrap();
            let write = |file: &str, text| {
                let file = root.path().join(file);
                fs::create_dir_all(file.parent().unwrap()).unwrap();
                fs::write(file, format!("{text}\n")).unwrap();
            };
            write("proc/self/cgroup", groups);
            for (file, text) in files.split(' ').filter_map(|file| file.split_once('=')) {
                write(&format!("sys/fs/cgroup/{file}"), text);
            }
            assert_eq!(container_limit(root.path()), limit, "{groups}");
        }
    }
}
