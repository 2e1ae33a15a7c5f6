//! Patterns: text with placeholders, such as `meters/{n}/reading`.

use std::fmt::Write as _;

use serde::Deserialize;

const PLACEHOLDERS: &str = "{n}, {n/10}, {n%10}, {n+10}, {group}, {thing}, {seq}, {time} or {random:1:100}";

/// Text with placeholders. A brace begins one only before a letter, so JSON needs no escapes; `{{` is a brace.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct Pattern(Vec<Piece>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Piece {
    Text(String),
    Plus(u32),
    Quotient(u32),
    Remainder(u32),
    Group,
    Thing,
    Sequence,
    Time,
    Random(i64, i64),
}

/// What the placeholders stand for.
#[derive(Clone, Copy, Debug, Default)]
pub struct Values<'a> {
    /// `{group}`.
    pub group: &'a str,
    /// `{n}`: the number of the device.
    pub n: u32,
    /// `{thing}`, from 0.
    pub thing: u32,
    /// `{seq}`: the number of the message, from 1.
    pub sequence: u32,
    /// When the message was due, in microseconds since 1970; `{time}` is in milliseconds.
    pub due_us: u64,
    /// The seed of `{random:LOW:HIGH}`.
    pub seed: u64,
}

impl Pattern {
    /// Appends the text.
    pub fn write(&self, values: &Values<'_>, out: &mut String) {
        let mut random = fastrand::Rng::with_seed(values.seed);
        for piece in &self.0 {
            // Writing to a string does not fail.
            let _ = match piece {
                Piece::Text(text) => out.write_str(text),
                Piece::Plus(offset) => write!(out, "{}", u64::from(values.n) + u64::from(*offset)),
                Piece::Quotient(divisor) => write!(out, "{}", values.n / divisor),
                Piece::Remainder(divisor) => write!(out, "{}", values.n % divisor),
                Piece::Group => out.write_str(values.group),
                Piece::Thing => write!(out, "{}", values.thing),
                Piece::Sequence => write!(out, "{}", values.sequence),
                Piece::Time => write!(out, "{}", values.due_us / 1000),
                Piece::Random(low, high) => write!(out, "{}", random.i64(*low..=*high)),
            };
        }
    }

    /// The text.
    pub fn text(&self, values: &Values<'_>) -> String {
        let mut text = String::new();
        self.write(values, &mut text);
        text
    }

    /// Whether the text can differ from one message of a thing to the next.
    pub fn varies_by_message(&self) -> bool {
        let varies = |piece: &Piece| matches!(piece, Piece::Sequence | Piece::Time | Piece::Random(..));
        self.0.iter().any(varies)
    }
}

impl TryFrom<String> for Pattern {
    type Error = String;

    fn try_from(source: String) -> Result<Self, String> {
        let (mut pieces, mut text, mut rest) = (Vec::new(), String::new(), source.as_str());
        while let Some((before, after)) = rest.split_once('{') {
            text.push_str(before);
            if !after.starts_with(|first: char| first.is_ascii_alphabetic()) {
                text.push('{');
                rest = after.strip_prefix('{').unwrap_or(after);
                continue;
            }
            let (name, after) = after.split_once('}').ok_or("a placeholder lacks its `}`")?;
            let piece = placeholder(name);
            let piece = piece.ok_or_else(|| format!("`{{{name}}}` is none of the placeholders {PLACEHOLDERS}"))?;
            pieces.extend([Piece::Text(std::mem::take(&mut text)), piece]);
            rest = after;
        }
        pieces.push(Piece::Text(text + rest));
        Ok(Self(pieces))
    }
}

fn placeholder(name: &str) -> Option<Piece> {
    let divisor = |text: &str| text.parse().ok().filter(|divisor| *divisor > 0);
    match (name, name.split_at_checked(2)) {
        ("n", _) => Some(Piece::Plus(0)),
        ("group", _) => Some(Piece::Group),
        ("thing", _) => Some(Piece::Thing),
        ("seq", _) => Some(Piece::Sequence),
        ("time", _) => Some(Piece::Time),
        (_, Some(("n+", offset))) => offset.parse().ok().map(Piece::Plus),
        (_, Some(("n/", text))) => divisor(text).map(Piece::Quotient),
        (_, Some(("n%", text))) => divisor(text).map(Piece::Remainder),
        _ => {
            let (low, high) = name.strip_prefix("random:")?.split_once(':')?;
            let (low, high) = (low.parse().ok()?, high.parse().ok()?);
            (low <= high).then_some(Piece::Random(low, high))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(source: &str) -> Result<String, String> {
        let values = Values {
            group: "g",
            n: 47,
            thing: 3,
            sequence: 9,
            due_us: 5000,
            seed: 1,
        };
        Ok(Pattern::try_from(source.to_owned())?.text(&values))
    }

    #[test]
    fn placeholders_are_filled_and_other_braces_stay() {
        assert_eq!(filled("{group}/{n}/{n/10}/{n%10}/{n+3}/ü").unwrap(), "g/47/4/7/50/ü");
        assert_eq!(
            filled(r#"{"a":{"t":{thing}},"s":{seq},"at":{time},"r":{random:-4:-4}}"#).unwrap(),
            r#"{"a":{"t":3},"s":9,"at":5,"r":-4}"#
        );
        assert_eq!(filled("{{n} {} {").unwrap(), "{n} {} {");
    }

    #[test]
    fn what_is_no_placeholder_is_refused() {
        for source in ["{m}", "{n", "{n/0}", "{n%x}", "{random:2:1}", "{né}"] {
            assert!(filled(source).is_err(), "{source}");
        }
    }
}
