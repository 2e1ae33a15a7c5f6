//! Topic names and filters (§4.7), and shared subscriptions (§4.8.2).

const SHARE: &str = "$share/";

/// Whether a message can be published to `name`: it is not empty and has no wildcard.
pub fn is_name(name: &str) -> bool {
    !name.is_empty() && !has_wildcard(name.as_bytes())
}

/// Whether `filter` can be subscribed to, as it is or as `$share/GROUP/FILTER`.
pub fn is_filter(filter: &str) -> bool {
    let filter = match shared(filter) {
        Some((group, filter)) if is_name(group) => filter,
        _ if filter.starts_with(SHARE) => return false,
        _ => filter,
    };
    let is_valid = |(from_end, level): (usize, &str)| match level {
        "+" => true,
        "#" => from_end == 0,
        _ => !has_wildcard(level.as_bytes()),
    };
    !filter.is_empty() && filter.rsplit('/').enumerate().all(is_valid)
}

/// The group and the filter of `$share/GROUP/FILTER`.
pub fn shared(filter: &str) -> Option<(&str, &str)> {
    filter.strip_prefix(SHARE)?.split_once('/')
}

/// Whether a valid filter, without `$share/GROUP/`, matches `name`. A leading wildcard matches no name that begins with
/// `$` (§4.7.2).
pub fn matches(filter: &str, name: &str) -> bool {
    if name.starts_with('$') && filter.starts_with(['+', '#']) {
        return false;
    }
    let mut levels = name.split('/');
    for wanted in filter.split('/') {
        match (wanted, levels.next()) {
            ("#", _) => return true,
            (_, Some(level)) if wanted == "+" || wanted == level => {}
            _ => return false,
        }
    }
    levels.next().is_none()
}

pub(crate) fn has_wildcard(topic: &[u8]) -> bool {
    topic.iter().any(|byte| matches!(byte, b'+' | b'#'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_is_a_whole_level() {
        for valid in ["#", "+", "/", "a/+/b/#", "a//b", "$share/g/#", "$shared"] {
            assert!(is_filter(valid), "{valid}");
        }
        for invalid in [
            "",
            "a#",
            "a/#/b",
            "a+/b",
            "#/",
            "$share/g",
            "$share/g/",
            "$share//a",
            "$share/+/a",
        ] {
            assert!(!is_filter(invalid), "{invalid}");
        }
    }

    #[test]
    fn filters_match_level_by_level() {
        for (filter, name) in [
            ("a/#", "a"),
            ("a/#", "a/b/c"),
            ("a/+", "a/"),
            ("+/+", "/a"),
            ("$x/#", "$x/a"),
        ] {
            assert!(matches(filter, name), "{filter} {name}");
        }
        for (filter, name) in [
            ("a/+", "a"),
            ("+", "/a"),
            ("a", "A"),
            ("a", "a/b"),
            ("#", "$x"),
            ("+/a", "$x/a"),
        ] {
            assert!(!matches(filter, name), "{filter} {name}");
        }
    }
}
