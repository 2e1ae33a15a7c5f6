//! The name of the machine that a process runs on, unless `peer.machine` gives one.

use heronry_xmpp::hex;
use sha2::{Digest as _, Sha256};

/// The files that identify a machine, best first. The containers of a host share its boot id, and cloned virtual
/// machines do not. It changes at a reboot, but then all nodes of the machine start again, and say so. The other two
/// serve where `/proc` is hidden.
const SOURCES: [&str; 3] = ["/proc/sys/kernel/random/boot_id", "/etc/machine-id", "/etc/hostname"];

/// Bytes of the hash in a name. Two of 4096 machines get the same name in one of 30 million clusters.
const NAME_BYTES: usize = 6;

/// The name of this machine; empty if nothing identifies it.
pub(super) fn detect() -> String {
    name(|path| std::fs::read_to_string(path).ok())
}

/// The name for the first source that is not empty. It is a hash, because other programs derive keys from these ids.
fn name(read: impl Fn(&str) -> Option<String>) -> String {
    let id = SOURCES.into_iter().filter_map(read).find(|id| !id.trim().is_empty());
    id.map_or_else(String::new, |id| {
        let hash = Sha256::digest(format!("heronry machine {}", id.trim()));
        hex::encode(&hash[..NAME_BYTES])
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(contents: [Option<&str>; 3]) -> String {
        name(|path| contents[SOURCES.iter().position(|source| *source == path)?].map(str::to_owned))
    }

    #[test]
    fn containers_of_a_host_share_a_name_and_clones_of_a_machine_do_not() {
        let first = named([Some("1"), Some("image"), Some("a")]);
        assert_eq!(first, named([Some("1"), None, Some("b")]));
        assert_ne!(first, named([Some("2"), Some("image"), Some("a")]));
    }

    #[test]
    fn without_a_boot_id_the_next_source_counts() {
        let host = named([None, Some("\n"), Some("a")]);
        assert_eq!(host.len(), 2 * NAME_BYTES);
        assert_ne!(host, named([None, Some("\n"), Some("b")]));
        assert_eq!(named([None, None, None]), "");
    }
}
