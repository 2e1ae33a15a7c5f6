//! Former names of keys. Files, flags and variables that use them keep working.

/// Each former name, and the key's name.
const RENAMED: [(&str, &str); 4] = [
    (
        "limits.before_auth.behind_max",
        "limits.before_auth.scheduling_delay_max",
    ),
    ("limits.edge.probe_after", "limits.edge.keepalive_after"),
    ("limits.edge.lost_after", "limits.edge.tcp_user_timeout"),
    ("limits.link.strangers_max", "limits.link.handshakes_max"),
];

/// The key that once had this name.
pub(super) fn key_of(former: &str) -> Option<&'static str> {
    RENAMED.iter().find(|(name, _)| *name == former).map(|(_, key)| *key)
}

/// The name that this key once had.
pub(super) fn former_name(key: &str) -> Option<&'static str> {
    RENAMED.iter().find(|(_, name)| *name == key).map(|(former, _)| *former)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::{Loaded, Sources};

    #[test]
    fn a_former_name_sets_the_key_and_its_name_is_said_once() {
        let sources = Sources {
            environment: vec![("HERONRY_LIMITS__EDGE__LOST_AFTER".to_owned(), "5s".to_owned())],
            set: vec!["limits.edge.lost_after=7s".to_owned()],
            ..Sources::default()
        };
        let loaded = Loaded::load(&sources).unwrap();
        assert_eq!(loaded.config.limits.edge.lost_after, Duration::from_secs(7));
        assert_eq!(
            loaded.notices().collect::<Vec<_>>(),
            ["`limits.edge.lost_after` is a former name of `limits.edge.tcp_user_timeout`; both work"]
        );
    }
}
