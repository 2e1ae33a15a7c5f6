//! Versions as firmware writes them: numbers, a suffix and a build. Their order is partial. Where the conventions of
//! SemVer, PEP 440, Debian and `git describe` disagree, two versions have none.

use std::cmp::Ordering;

/// The prereleases whose order all conventions agree on.
const PRERELEASES: [&str; 3] = ["alpha", "beta", "rc"];

/// Further words for a version before its release.
const PREVIEWS: [&str; 3] = ["dev", "pre", "preview"];

/// Digits of the shortest commit hash.
const HASH_DIGITS_MIN: usize = 7;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    /// At least one. Those that are not written are 0, so 2.1 is 2.1.0.
    numbers: Vec<u64>,
    /// The digits of the second number, without zeros at the end.
    fraction: String,
    /// It may be a decimal number, of which 1.05 is before 1.1.
    is_decimal: bool,
    stage: Stage,
    suffix: Vec<Token>,
    /// The commits since its tag, from `git describe`.
    commits: u64,
    /// What names a build, such as `+5`, `(tasmota)` or a commit hash.
    build: String,
}

/// Where a suffix puts a version among those with the same numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Prerelease,
    Release,
    Postrelease,
    /// For example `-1`, which is a prerelease in SemVer and a revision in Debian.
    Unknown,
}

/// A run of digits or of letters.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Token {
    Number(u64),
    Word(String),
}

impl Version {
    /// Reads one in SemVer's form without a build, such as `2`, `v2.1` or `2.1.0-rc1`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (numbers, suffix) = text.split_once('-').unwrap_or((text, ""));
        let is_plain = numbers.chars().all(|c| c.is_ascii_digit() || "vV.".contains(c))
            && suffix.chars().all(|c| c.is_ascii_alphanumeric() || ".-_".contains(c));
        Self::of_value(text).filter(|_| is_plain)
    }

    /// Reads one in any form that begins with its numbers.
    pub(crate) fn of_value(text: &str) -> Option<Self> {
        let text = text.trim().to_ascii_lowercase();
        let text = without_build_time(&text);
        let text = text.strip_prefix('v').unwrap_or(text);
        let (release, commits) = without_build(text);
        if !release.chars().all(|c| c.is_ascii_alphanumeric() || ".-_~".contains(c)) {
            return None;
        }
        let end = release.find(|c: char| !c.is_ascii_digit() && c != '.');
        let digits = release[..end.unwrap_or(release.len())].trim_end_matches('.');
        let (suffix, build) = (&release[digits.len()..], &text[release.len()..]);
        let numbers: Vec<u64> = digits.split('.').map(|part| part.parse().ok()).collect::<Option<_>>()?;
        if matches!(suffix, "." | ".x") || (numbers.len() == 1 && is_date_or_hash(suffix, build)) {
            return None;
        }
        let minor = digits.split('.').nth(1).unwrap_or_default();
        let (stage, suffix) = read_suffix(suffix, build);
        Some(Self {
            fraction: minor.trim_end_matches('0').to_owned(),
            is_decimal: numbers.len() == 2 && minor.len() > 1 && minor.starts_with('0'),
            numbers,
            stage,
            suffix,
            commits,
            build: build.to_owned(),
        })
    }

    /// Reads one that a device has reported as a number.
    pub(crate) fn of_number(number: f64) -> Option<Self> {
        Some(Self {
            is_decimal: number.fract() != 0.0,
            ..Self::of_value(&number.to_string())?
        })
    }

    /// How it compares with the version in a condition; `None` if that is not certain. Builds have no order, and count
    /// only if the condition names one.
    pub(crate) fn order(&self, operand: &Self) -> Option<Ordering> {
        if !self.has_scheme_of(operand) {
            return None;
        }
        let mut places = 0..self.numbers.len().max(operand.numbers.len());
        if let Some(place) = places.find(|place| self.number(*place) != operand.number(*place)) {
            return self.order_at(place, operand);
        }
        let by_suffix = match (self.stage, operand.stage) {
            (own, other) if own == other => order_of_suffixes(&self.suffix, &operand.suffix)?,
            (Stage::Unknown, _) | (_, Stage::Unknown) => return None,
            (own, other) => own.cmp(&other),
        };
        let order = by_suffix.then(self.commits.cmp(&operand.commits));
        (order.is_ne() || operand.build.is_empty() || operand.build == self.build).then_some(order)
    }

    /// The order by the first number in which they differ.
    fn order_at(&self, place: usize, other: &Self) -> Option<Ordering> {
        let order = self.number(place).cmp(&other.number(place));
        // 23.05-SNAPSHOT may be before or after 23.05.2.
        let is_open = |version: &Self| version.stage == Stage::Unknown && place >= version.numbers.len();
        let is_decimal = place == 1 && (self.is_decimal || other.is_decimal);
        let is_ambiguous =
            is_open(self) || is_open(other) || (is_decimal && self.fraction.cmp(&other.fraction) != order);
        (!is_ambiguous).then_some(order)
    }

    /// Whether both begin with a major version, with a year, or with a date or build number. A counter without dots may
    /// grow from one magnitude into the next.
    fn has_scheme_of(&self, other: &Self) -> bool {
        let magnitude = |version: &Self| u8::from(version.number(0) >= 1000) + u8::from(version.number(0) >= 100_000);
        let are_counters = self.numbers.len() == 1 && other.numbers.len() == 1;
        magnitude(self).abs_diff(magnitude(other)) <= u8::from(are_counters)
    }

    fn number(&self, place: usize) -> u64 {
        self.numbers.get(place).copied().unwrap_or_default()
    }
}

/// Shelly puts the time of the build first: `20230913-114008/v1.14.0`.
fn without_build_time(text: &str) -> &str {
    match text.split_once('/') {
        Some((time, rest)) if time.len() >= 8 && time.chars().all(|c| c.is_ascii_digit() || c == '-') => rest,
        _ => text,
    }
}

/// The text before the build, and the count of commits in the form `v1.2.3-4-gabcdef0`.
fn without_build(text: &str) -> (&str, u64) {
    let text = text.split(['+', '(', ' ', '@']).next().unwrap_or_default();
    let text = text.strip_suffix("-dirty").unwrap_or(text);
    let is_hash = |hash: &str| hash.len() >= HASH_DIGITS_MIN && hash.chars().all(|c| c.is_ascii_hexdigit());
    match text.rsplit_once(['-', '.', '_']) {
        Some((described, last)) if last.strip_prefix('g').is_some_and(is_hash) => described
            .rsplit_once('-')
            .and_then(|(tag, commits)| Some((tag, commits.parse().ok()?)))
            .unwrap_or((described, 0)),
        Some((release, last)) if is_hash(last) && last.contains(|c: char| c.is_ascii_alphabetic()) => (release, 0),
        _ => (text, 0),
    }
}

/// Whether a single number only begins another kind of text, as in `2027-01-31`, `31 Jan 2027` and `715fdae`.
fn is_date_or_hash(suffix: &str, build: &str) -> bool {
    match suffix.as_bytes() {
        [] => matches!(build.as_bytes(), [b' ', b'a'..=b'z', ..]),
        [b'-', b'0'..=b'9', ..] => true,
        [first, ..] => !b"-~".contains(first),
    }
}

fn read_suffix(suffix: &str, build: &str) -> (Stage, Vec<Token>) {
    let mut tokens = tokens_of(suffix);
    // PEP 440 abbreviates: 1.2a1, 1.2b1. A letter without a number, as in OpenSSL's 1.0.2a, is a patch.
    if let [Token::Word(word), Token::Number(_), ..] = &mut tokens[..] {
        match &**word {
            "a" if suffix.starts_with('a') => "alpha".clone_into(word),
            "b" if suffix.starts_with('b') => "beta".clone_into(word),
            _ => {}
        }
    }
    let is_early =
        |token: &Token| matches!(token, Token::Word(it) if [PRERELEASES, PREVIEWS].as_flattened().contains(&&**it));
    let stage = match tokens.first() {
        // Yocto builds from a commit after the release.
        None if build.starts_with("+git") => Stage::Postrelease,
        None if build.starts_with(' ') && tokens_of(build).first().is_some_and(is_early) => Stage::Unknown,
        None => Stage::Release,
        Some(first) if suffix.starts_with('~') || is_early(first) => Stage::Prerelease,
        Some(Token::Word(word)) if word == "post" => Stage::Postrelease,
        Some(_) => Stage::Unknown,
    };
    (stage, tokens)
}

fn tokens_of(text: &str) -> Vec<Token> {
    let parts = text.split(|c: char| !c.is_ascii_alphanumeric());
    let runs = parts.flat_map(|part| {
        part.as_bytes()
            .chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit())
    });
    let token = |run: &[u8]| {
        let run = String::from_utf8_lossy(run);
        run.parse().map_or_else(|_| Token::Word(run.to_string()), Token::Number)
    };
    runs.map(token).collect()
}

/// Suffixes have an order if they first differ in a number, or in the kind of their prerelease.
fn order_of_suffixes(one: &[Token], other: &[Token]) -> Option<Ordering> {
    let rank = |word: &str| PRERELEASES.iter().position(|known| *known == word);
    let common = one.iter().zip(other).take_while(|(one, other)| one == other).count();
    match (one.get(common), other.get(common)) {
        (None, None) => Some(Ordering::Equal),
        (Some(Token::Number(one)), Some(Token::Number(other))) => Some(one.cmp(other)),
        (Some(Token::Word(one)), Some(Token::Word(other))) => Some(rank(one)?.cmp(&rank(other)?)),
        (None, Some(Token::Number(_))) if common > 0 => Some(Ordering::Less),
        (Some(Token::Number(_)), None) if common > 0 => Some(Ordering::Greater),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A maker or tool, a version as it writes one, and operands that this version is after, equal to, before, and
    /// not comparable with.
    #[rustfmt::skip]
    const VERSIONS: &[(&str, &str, [&str; 4])] = &[
        ("SemVer", "1.0.0-beta.11", ["1.0.0-beta.2 1.0.0-beta 1.0.0-alpha.12", "v1.0.0-beta11", "1.0.0-rc.1 v1", "1.0.0-dev"]),
        ("git describe", "v3.6.0-1129-g4f3db943b9b3", ["3.6.0 3.6.0-18-g2c85d92", "", "3.6.1 3.7.0-rc1", "3.6.0-1129-g2c85d92"]),
        ("git describe", "v19.6.0-rc1-3-gb7209fb40886", ["19.6.0-rc1", "", "19.6.0-rc2 19.6.0", ""]),
        ("ESP-IDF", "v0.4.2-17-g1469bf3-dirty", ["0.4.2", "", "0.4.3", ""]),
        ("ESP-IDF", "v5.1.2-dirty", ["5.1.1", "5.1.2", "5.1.3", ""]),
        ("ESP-IDF", "1", ["0.9.0", "1.0.0", "v2", ""]),
        ("nRF Connect SDK", "v3.5.99-ncs1", ["3.5.0", "3.5.99-ncs1", "3.5.99-ncs2 3.6.0", "3.5.99"]),
        ("Zephyr", "1.2.3-dev", ["1.2.2", "", "1.2.3", "1.2.3-rc1"]),
        ("MCUboot", "1.2.3+4", ["1.2.2+9", "1.2.3 1.2.3+4", "1.2.4+0", "1.2.3+5"]),
        ("Tasmota", "14.4.1(release-nspanel)", ["9.5.0", "14.4.1", "14.4.1.2 14.10.0", ""]),
        ("Shelly", "20241011-114455/1.4.4-g6d2a586", ["1.4.3", "1.4.4", "1.10.0 v9.0", ""]),
        ("Shelly", "20230913-114008/v1.14.0-gcb84623", ["1.9.4", "1.14.0", "v2", ""]),
        ("Shelly", "20201124-091217/v1.9.0@57ac4ad8", ["1.8.3", "1.9.0", "1.14.0", ""]),
        ("ESPHome", "1.20.0b1", ["1.19.4 1.20.0a2", "1.20.0-beta1", "1.20.0b2 1.20.0 v9.0", "2021.8.0"]),
        ("ESPHome", "2024.6.1 (Jun 20 2024, 10:01:02)", ["2023.12.9", "2024.6.1", "2024.10.0", "v9.0 v20240101"]),
        ("Meshtastic", "2.3.10.1a2b3c4", ["2.3.9", "2.3.10", "2.3.11", ""]),
        ("Teltonika", "03.25.14.Rev.02", ["3.25.13 03.25.14.Rev.01", "", "03.25.14.Rev.10 v9.0", "3.25.14"]),
        ("Victron", "v3.60~3", ["v3.55 v3.60~2", "", "v3.60~12 v3.60", ""]),
        ("Neptune Apex", "5.11L_6A23", ["v5.10", "", "v5.12", "v5.11 5.11.2"]),
        ("RouterOS", "7.15beta4", ["7.14.3", "", "v7.15rc1 v7.15", ""]),
        ("RouterOS", "7.15 (stable)", ["7.14.3", "7.15.0", "7.15.1", ""]),
        ("OpenWrt", "23.05.2", ["22.03.7 23.05.0-rc4", "23.5.2", "24.10.0", ""]),
        ("OpenWrt", "23.05-SNAPSHOT", ["22.03.7", "", "24.10.0", "v23.05 23.05.2"]),
        ("Yocto", "1.2.2+gitAUTOINC+aad50fcd79-r0", ["1.2.2", "", "1.2.3", ""]),
        ("Yocto", "1.0-r3", ["v0.9 v1.0-r2", "", "v1.0-r10 v1.1", "v1.0"]),
        ("Debian", "2.36-9+deb12u4", ["v2.31 v2.36-8", "", "v2.36-10 v2.37", "v2.36"]),
        ("Debian", "1.0~rc1", ["v0.9", "v1.0-rc1", "v1.0", ""]),
        ("PEP 440", "1.0.post1", ["v1.0", "", "v1.0.post2 1.0.1", ""]),
        ("PEP 440", "1.1.dev4", ["1.0.9 v1.1.dev3", "", "v1.1", "v1.1a1"]),
        ("OpenSSL", "1.0.2a", ["1.0.1", "", "1.1.0", "1.0.2 1.0.2b"]),
        ("Zigbee, IKEA", "1.3.009", ["1.2.217", "1.3.9", "1.3.10", ""]),
        ("Zigbee", "1.01", ["v1.0", "v1.1", "v1.10 v2", ""]),
        ("Zigbee", "1.1.6-bseedv6", ["1.1.5", "", "1.1.7", "1.1.6"]),
        ("Zigbee, date code", "20180410", ["20170331", "", "20190608", "v2 2.1.0 2018.4.1"]),
        ("Hue", "01028090", ["1024156", "", "1935144040", "v2 1.60.0"]),
        ("a decimal", "1.05", ["v1.04", "", "v1.10", "v1.1"]),
        ("a counter", "998", ["99", "", "1500", ""]),
        ("a word after a blank", "1.2.3 beta 2", ["1.2.2", "", "1.2.4", "1.2.3 1.2.3-beta1"]),
    ];

    #[test]
    fn real_versions_are_ordered_only_where_that_is_certain() {
        let orders = [
            Some(Ordering::Greater),
            Some(Ordering::Equal),
            Some(Ordering::Less),
            None,
        ];
        let read = |text: &str| Version::of_value(text).unwrap_or_else(|| panic!("{text} is not read"));
        for (source, version, operands) in VERSIONS {
            for (operands, expected) in operands.iter().zip(orders) {
                for operand in operands.split_whitespace() {
                    let order = read(version).order(&read(operand));
                    assert_eq!(order, expected, "{source}: {version} and {operand}");
                }
            }
        }
    }

    #[test]
    fn hashes_dates_and_names_are_not_versions() {
        let hashes = "715fdae|8d9f6aa-dirty|7e53cd00-dirty|2f0bc11264a8|12b3456|r28597-0425664679";
        let dates = "2027-01-31|20240101_1234|31 Jan 2027|Sep 20 2025";
        let names = "zStack3x0|ConBee2/RaspBee2|zephyr-v2.4.0-1137-g5803ee1e8183|release-2|Zigbee2MQTT 1.18.2|FW 01";
        let others = "1:2.3-1|1!2.0|1.2.x|1.2.|1..2|1,2|v||é1.2|1.2é|99999999999999999999.1";
        for text in [hashes, dates, names, others].iter().flat_map(|all| all.split('|')) {
            assert_eq!(Version::of_value(text), None, "{text}");
        }
    }

    #[test]
    fn a_reported_number_is_ordered_only_if_its_decimals_agree() {
        for (number, operand, expected) in [
            (2.1, "v2.5", Some(Ordering::Less)),
            (2.1, "v2.1", Some(Ordering::Equal)),
            (1.1, "v1.10", None),
            (1.25, "v1.3", None),
        ] {
            let order = Version::of_number(number)
                .unwrap()
                .order(&Version::of_value(operand).unwrap());
            assert_eq!(order, expected, "{number} and {operand}");
        }
    }
}
