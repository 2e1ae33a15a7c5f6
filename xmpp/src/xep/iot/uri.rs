//! `iotdisco:` URIs, and the label text of XEP-0347 §3.9: the tags that claim a thing, or the conditions that find it.

use super::search::{Comparison, Condition, Search, Test};
use super::{TagValue, Tags, malformed};
use crate::jid::BareJid;
use crate::stanza::StanzaError;

/// The name that has the address of the registry; it is no tag of a claim.
const REGISTRY: &str = "R";

/// Longer ones first. A mask begins with its wildcard: `NAME~*lamp*` finds names that begin with `lamp`.
const OPERATORS: [&str; 7] = ["<>", "<=", ">=", "<", ">", "=", "~"];

/// One `NAME=value` of a URI.
#[derive(Default)]
struct Part {
    name: String,
    operator: &'static str,
    value: String,
}

impl Part {
    /// A hash sign before the name makes the value a number.
    fn tag(&self) -> Result<(String, TagValue), StanzaError> {
        let name = Tags::name(self.name.strip_prefix('#').unwrap_or(&self.name))?;
        let value = TagValue::parse(&name, &self.value, self.name.starts_with('#'))?;
        Ok((name, value))
    }
}

impl Tags {
    /// The URI that claims a thing with these tags, at that registry if one is named.
    pub fn to_uri(&self, registry: Option<&BareJid>) -> String {
        let registry = registry.map(|registry| format!("{REGISTRY}={}", escaped(registry.as_str(), "")));
        let parts: Vec<String> = self.parts('=', "<>=~").chain(registry).collect();
        format!("iotdisco:{}", parts.join(";"))
    }

    /// The text that XEP-0347 §3.9 puts into a QR code.
    pub fn to_xep_label(&self) -> String {
        format!("IoTDisco;{}", self.parts(':', "").collect::<Vec<_>>().join(";"))
    }

    /// Reads a URI or a label text: the tags, and the registry if it names one.
    pub fn from_uri(uri: &str) -> Result<(Self, Option<BareJid>), StanzaError> {
        let (parts, registry) = split(uri)?;
        let mut tags = Self::default();
        for part in parts {
            if !matches!(part.operator, "=" | ":") {
                return Err(malformed("the URI is a search, not a claim"));
            }
            let (name, value) = part.tag()?;
            tags.insert(&name, value)?;
        }
        Ok((tags, registry))
    }

    fn parts(&self, operator: char, operators: &str) -> impl Iterator<Item = String> {
        self.iter().map(move |(name, value)| {
            let sign = if matches!(value, TagValue::Number(_)) { "#" } else { "" };
            format!(
                "{sign}{}{operator}{}",
                escaped(name, operators),
                escaped(&value.to_string(), "")
            )
        })
    }
}

impl Search {
    /// Reads a URI as a search, with the registry if it names one.
    pub fn from_uri(uri: &str) -> Result<(Self, Option<BareJid>), StanzaError> {
        let (parts, registry) = split(uri)?;
        let mut search = Self::default();
        for part in parts {
            let (name, value) = part.tag()?;
            let test = match part.operator {
                "<>" => Test::Compare(Comparison::NotEqual, value),
                "<=" => Test::Compare(Comparison::LessOrEqual, value),
                ">=" => Test::Compare(Comparison::GreaterOrEqual, value),
                "<" => Test::Compare(Comparison::Less, value),
                ">" => Test::Compare(Comparison::Greater, value),
                "~" => {
                    let mut chars = part.value.chars();
                    let wildcard = chars
                        .next()
                        .ok_or_else(|| malformed("a mask begins with its wildcard"))?;
                    Test::Mask {
                        mask: chars.collect(),
                        wildcard: wildcard.into(),
                    }
                }
                _ => Test::Compare(Comparison::Equal, value),
            };
            search.conditions.push(Condition { name, test });
        }
        Ok((search, registry))
    }
}

fn escaped(text: &str, operators: &str) -> String {
    let is_special = |c: char| matches!(c, ';' | '\\') || operators.contains(c);
    text.chars()
        .flat_map(|c| is_special(c).then_some('\\').into_iter().chain([c]))
        .collect()
}

fn split(uri: &str) -> Result<(Vec<Part>, Option<BareJid>), StanzaError> {
    let (operators, rest) = match uri
        .trim_start()
        .trim_end_matches(['\r', '\n'])
        .split_at_checked("iotdisco:".len())
    {
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("iotdisco:") => (&OPERATORS[..], rest),
        Some(("IoTDisco;", rest)) => (&[":"][..], rest),
        _ => return Err(malformed("the code does not begin with iotdisco:")),
    };
    let (mut parts, mut registry, mut chars) = (Vec::new(), None, rest.chars());
    while !chars.as_str().is_empty() {
        let part = next_part(&mut chars, operators).ok_or_else(|| malformed("a part of the code is not NAME=value"))?;
        if part.name.eq_ignore_ascii_case(REGISTRY) {
            registry = Some(BareJid::parse(&part.value).map_err(|_| malformed("R is not an address"))?);
        } else {
            parts.push(part);
        }
    }
    Ok((parts, registry))
}

fn next_part(chars: &mut std::str::Chars<'_>, operators: &[&'static str]) -> Option<Part> {
    let mut part = Part::default();
    loop {
        if part.operator.is_empty()
            && let Some(operator) = operators.iter().find(|operator| chars.as_str().starts_with(**operator))
        {
            part.operator = operator;
            chars.nth(operator.len() - 1);
        }
        let text = if part.operator.is_empty() {
            &mut part.name
        } else {
            &mut part.value
        };
        match chars.next() {
            None | Some(';') => return (!part.operator.is_empty()).then_some(part),
            Some('\\') => text.push(chars.next()?),
            Some(c) => text.push(c),
        }
    }
}
