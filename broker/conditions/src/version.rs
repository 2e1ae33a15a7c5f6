//! Versions as firmware writes them. They are ordered as in Semantic Versioning 2.0.0 §11, but have any number of parts,
//! and `rc2` is before `rc10`.

use crate::value::natural_key;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Version {
    /// Without zeros at the end, so that 2.1 is 2.1.0.
    numbers: Vec<u64>,
    is_release: bool,
    /// The [`natural_key`] of what follows the hyphen.
    prerelease: Vec<u8>,
}

impl Version {
    /// Reads one such as `2`, `v2.1` or `2.1.0-rc1`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let text = text.strip_prefix(['v', 'V']).unwrap_or(text);
        if !text
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
        {
            return None;
        }
        let (numbers, prerelease) = text.split_once('-').unwrap_or((text, ""));
        let mut numbers: Vec<u64> = numbers
            .split('.')
            .map(|part| part.parse().ok())
            .collect::<Option<_>>()?;
        // A date or a build's time stamp is no prerelease of the version 2027.
        if numbers.len() == 1 && prerelease.starts_with(|c: char| c.is_ascii_digit()) {
            return None;
        }
        while numbers.pop_if(|last| *last == 0).is_some() {}
        Some(Self {
            numbers,
            is_release: prerelease.is_empty(),
            prerelease: natural_key(prerelease),
        })
    }

    /// As [`Self::parse`], without the build that may follow, as in `1.2.3+5` or `14.1.0(tasmota)`.
    pub(crate) fn of_value(text: &str) -> Option<Self> {
        Self::parse(text.trim().split(['+', '(', ' ']).next()?)
    }
}
