//! Values of fields, and their order in a list.

/// Characters of a text that decide on its place in a list.
const SORTED_CHARS: usize = 128;

/// The value of a [`Field`](crate::Field). A boolean is the text `true` or `false`.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Value {
    /// It may be read as a number or a version.
    #[prost(string, tag = "1")]
    Text(String),
    /// A finite number. A duration is its seconds.
    #[prost(double, tag = "2")]
    Number(f64),
    /// Microseconds since the Unix epoch.
    #[prost(uint64, tag = "3")]
    Time(u64),
}

/// No number is NaN.
impl Eq for Value {}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl Value {
    /// Bytes that are in the order of their values, and of which none begin with those of another. Numbers are before
    /// texts. In a text the letter case does not count, and digits count as numbers: `hp-9` is before `hp-10`.
    pub fn sort_key(&self) -> Vec<u8> {
        let (kind, bits) = match self {
            Self::Number(number) if *number < 0.0 => (1, !number.to_bits()),
            Self::Number(number) => (1, number.to_bits() | (1 << 63)),
            Self::Time(time) => (2, *time),
            Self::Text(text) => return [&[3][..], &natural_key(text), &[0]].concat(),
        };
        [&[kind][..], &bits.to_be_bytes()].concat()
    }
}

/// The finite number that a text is.
pub(crate) fn number(text: &str) -> Option<f64> {
    text.trim().parse().ok().filter(|number: &f64| number.is_finite())
}

/// A text in lower case, with each run of digits behind its length. It has no zero byte.
fn natural_key(text: &str) -> Vec<u8> {
    let end = text.char_indices().nth(SORTED_CHARS).map_or(text.len(), |(at, _)| at);
    let mut key = Vec::with_capacity(end + 8);
    for run in text[..end]
        .to_lowercase()
        .as_bytes()
        .chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit())
    {
        let zeros = run.iter().take_while(|byte| **byte == b'0').count();
        if run[0].is_ascii_digit() {
            key.extend([b'0', (run.len() - zeros) as u8 + 1]);
        }
        key.extend(run[zeros..].iter().map(|byte| (*byte).max(1)));
    }
    key
}
