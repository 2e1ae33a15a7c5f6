//! Operands: what stands behind an operator, and how a value compares with it.

use std::cmp::Ordering;
use std::net::IpAddr;
use std::time::Duration;

use heronry_xmpp::xep::date_time::parse_date_time;
use ipnet::IpNet;

use crate::field::{Spelling, names_version};
use crate::value::number;
use crate::version::Version;
use crate::{Field, Value};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Operand {
    Text(String),
    /// The texts around its wildcards.
    Mask(Vec<String>),
    /// As it is written, since a double would round a long serial number.
    Number(String),
    Version(Version),
    Duration(Duration),
    /// In microseconds since the Unix epoch.
    Time(u64),
    Network(IpNet),
    /// The last contact of a device that has had none.
    Never,
}

impl Operand {
    /// Reads one for a field. The operator `orders` unless it is `=` or `!=`.
    pub(crate) fn parse(field: &Field, spelling: Spelling, orders: bool, written: &str) -> Result<Self, String> {
        let quoted = ['"', '\'']
            .into_iter()
            .find_map(|quote| Some((written.strip_prefix(quote)?.strip_suffix(quote)?, quote)));
        if quoted.is_none_or(|(text, quote)| text.contains(quote)) && has_further_condition(written, spelling) {
            return Err(
                "give each condition by itself, and all have to hold; a text like this needs quotes".to_owned(),
            );
        }
        let quoted = quoted.map(|(text, _)| text);
        let text = quoted.unwrap_or(written);
        let takes = |what: &str| format!("{field} takes {what}");
        let one_of = |words: &[&str]| match text.to_lowercase() {
            word if !orders && words.contains(&&*word) => Ok(Self::Text(word)),
            _ => Err(takes(&format!("= or != and one of {}", words.join(", ")))),
        };
        let plain = |text: &str| match text.contains('*') && !orders && quoted.is_none() {
            true => Self::mask(text, '*'),
            false => Self::Text(text.to_owned()),
        };
        match field {
            Field::State => one_of(&["online", "offline"]),
            Field::Disabled => one_of(&["true", "false"]),
            Field::Protocol => one_of(&["mqtt", "xmpp", "gateway"]),
            Field::OfflineFor | Field::OnlineFor | Field::CertificateExpiresIn => {
                let duration = heronry_units::duration::parse(text).filter(|_| orders);
                duration
                    .map(Self::Duration)
                    .ok_or_else(|| takes("< or > and a duration such as 90s, 12h or 30d"))
            }
            Field::LastContact if text == "never" && !orders => Ok(Self::Never),
            Field::LastContact | Field::CertificateExpires => {
                let time = parse_date_time(text).or_else(|| parse_date_time(&format!("{text}T00:00:00Z")));
                let time = time.filter(|_| orders).map(Self::Time);
                time.ok_or_else(|| takes("< or > and a time such as 2030-01-31 or 2030-01-31T12:00:00Z"))
            }
            Field::Address => {
                let address = text.parse().ok().map(|it: IpAddr| IpNet::from(it.to_canonical()));
                let network = address
                    .or_else(|| text.parse().ok())
                    .filter(|_| !orders)
                    .map(Self::Network);
                network.ok_or_else(|| takes("= or != and an IP address, or a network such as 192.0.2.0/24"))
            }
            Field::Role if orders => Err(takes("= or !=")),
            Field::Account | Field::Owner if !text.contains(['@', '*']) => {
                Err(takes("an address such as anna@example.org"))
            }
            Field::CertificateSerial => Ok(plain(&text.to_lowercase().replace(':', ""))),
            Field::Attribute(name) | Field::Tag(name) | Field::Reported(name) if quoted.is_none() => {
                Ok(Self::by_its_form(name, spelling, orders, text)?.unwrap_or_else(|| plain(text)))
            }
            _ if field.ignores_case() => Ok(plain(&text.to_lowercase())),
            _ => Ok(plain(text)),
        }
    }

    pub(crate) fn mask(text: &str, wildcard: char) -> Self {
        Self::Mask(text.split(wildcard).map(str::to_owned).collect())
    }

    /// How a value compares with it; `None` if that cannot be read as one of its kind. Versions without an order are
    /// unequal, unless the operator `orders`.
    pub(crate) fn compare(&self, value: &Value, orders: bool) -> Option<Ordering> {
        let equal_if = |fits: bool| Some(fits.cmp(&true));
        match (value, self) {
            (Value::Text(text), Self::Text(other)) => Some(text.cmp(other)),
            (Value::Text(text), Self::Mask(parts)) => equal_if(fits(text, parts)),
            (Value::Text(text), Self::Number(other)) => match (text.trim().parse::<i128>(), other.parse::<i128>()) {
                (Ok(whole), Ok(other)) => Some(whole.cmp(&other)),
                _ => number(text)?.partial_cmp(&number(other)?),
            },
            (_, Self::Version(other)) if orders => version_in(value)?.order(other),
            (_, Self::Version(other)) => equal_if(version_in(value)?.order(other) == Some(Ordering::Equal)),
            (Value::Text(text), Self::Network(network)) => equal_if(network.contains(&text.parse::<IpAddr>().ok()?)),
            (Value::Number(value), Self::Number(other)) => value.partial_cmp(&number(other)?),
            (Value::Number(seconds), Self::Duration(other)) => seconds.partial_cmp(&other.as_secs_f64()),
            (Value::Time(time), Self::Time(other)) => Some(time.cmp(other)),
            _ => None,
        }
    }

    /// Whether it is a version, or a number that is compared with one.
    pub(crate) fn is_version_for(&self, value: &Value) -> bool {
        match self {
            Self::Version(_) => true,
            Self::Number(_) => version_in(value).is_some(),
            _ => false,
        }
    }

    /// The version or number that a text is, for a field of any type; `None` for a text.
    fn by_its_form(name: &str, spelling: Spelling, orders: bool, text: &str) -> Result<Option<Self>, String> {
        if spelling == Spelling::TextTag && !orders {
            return Ok(None);
        }
        let (digits, dots) = (text.trim_start_matches(['v', 'V']), text.matches('.').count());
        let has_digits = digits.starts_with(|c: char| c.is_ascii_digit());
        if has_digits && (dots >= 2 || digits != text) {
            return match orders {
                true => Ok(Some(Self::Version(
                    Version::of_value(text)
                        .filter(|_| !text.contains(char::is_whitespace))
                        .ok_or("a version is written as 1.2.3, v2.1 or 2.0.0-rc1")?,
                ))),
                // With a build behind it, it names that very build.
                false => Ok(Version::parse(text).map(Self::Version)),
            };
        }
        let as_number = number(text).map(|_| Self::Number(text.to_owned()));
        let names_version = names_version(name);
        let is_dotted = text
            .as_bytes()
            .windows(3)
            .any(|it| matches!(it, [b'0'..=b'9', b'.', b'0'..=b'9']));
        match spelling {
            Spelling::NumberTag => as_number.map(Some).ok_or_else(|| format!("{name} is a number")),
            _ if orders && is_dotted && (names_version || spelling == Spelling::TextTag) => Err(
                "as a number or a text, 1.10 is before 1.9: write a version with a v before it, as in v1.9".to_owned(),
            ),
            _ if names_version && as_number.is_some() => Ok(Version::parse(text).map(Self::Version).or(as_number)),
            Spelling::TextTag => Ok(None),
            Spelling::Field if orders && as_number.is_none() => {
                Err("write a number without a unit, a version, or a text in quotes".to_owned())
            }
            // With leading zeros it is a name.
            Spelling::Field => Ok(as_number.filter(|_| orders || !matches!(text.as_bytes(), [b'0', b'0'..=b'9', ..]))),
        }
    }
}

pub(crate) fn version_in(value: &Value) -> Option<Version> {
    match value {
        Value::Text(text) => Version::of_value(text),
        Value::Number(number) => Version::of_number(*number),
        Value::Time(_) => None,
    }
}

/// Whether an operand goes on with another condition, as in `1 and B=2`. Read as one text, that would select other devices
/// than were meant. The tags of a label may be URIs, so one sign does not part theirs.
fn has_further_condition(operand: &str, spelling: Spelling) -> bool {
    let is_separator = |c: char| c.is_whitespace() || (spelling == Spelling::Field && ",;&|".contains(c));
    let separators = [operand.find(is_separator), operand.find("&&"), operand.find("||")];
    let first = separators.into_iter().flatten().min();
    first.is_some_and(|at| operand[at..].contains(['=', '<', '>']))
}

/// Whether a text is made of these parts, with anything between them.
fn fits(text: &str, parts: &[String]) -> bool {
    let [first, inner @ .., last] = parts else {
        return parts == [text];
    };
    let between = text.strip_prefix(&**first).and_then(|rest| rest.strip_suffix(&**last));
    between
        .and_then(|all| {
            inner
                .iter()
                .try_fold(all, |rest, part| Some(rest.split_once(&**part)?.1))
        })
        .is_some()
}
