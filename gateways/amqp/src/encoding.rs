//! Validation of the type encoding (AMQP 1.0 §1.2).
//!
//! The library's decoder recurses without a limit and allocates whatever a length announces. It gets only bytes that passed here.

/// Lists, maps and arrays within each other.
const DEPTH_MAX: usize = 16;

/// The length of the first value; `None` if it is malformed or nested too deeply.
pub(crate) fn value_length(bytes: &[u8]) -> Option<usize> {
    let mut rest = bytes;
    skip_value(&mut rest, DEPTH_MAX)?;
    Some(bytes.len() - rest.len())
}

/// Whether `bytes` are a sequence of valid values, as the sections of a message are.
pub(crate) fn are_values(mut bytes: &[u8]) -> bool {
    while !bytes.is_empty() {
        if skip_value(&mut bytes, DEPTH_MAX).is_none() {
            return false;
        }
    }
    true
}

fn skip_value(input: &mut &[u8], depth: usize) -> Option<()> {
    let code = constructor(input)?;
    skip_data(input, code, depth)
}

/// The format code, after an optional descriptor. Descriptors other than ulong and symbol are reserved (§1.1.2).
fn constructor(input: &mut &[u8]) -> Option<u8> {
    if let [0x00, descriptor @ (0x44 | 0x53 | 0x80 | 0xA3 | 0xB3), ref rest @ ..] = **input {
        *input = rest;
        skip_data(input, descriptor, 0)?;
    }
    input.split_off_first().copied()
}

/// The high four bits of a format code give the width of the data, or of its size and count.
fn skip_data(input: &mut &[u8], code: u8, depth: usize) -> Option<()> {
    let size = match code >> 4 {
        0x4 => 0,
        fixed @ 0x5..=0x9 => 1 << (fixed - 0x5),
        0xA.. => number(input, code)?,
        _ => return None,
    };
    let mut data = input.split_off(..size)?;
    if code < 0xC0 {
        return Some(());
    }
    let count = number(&mut data, code).filter(|count| *count <= size)?;
    let depth = depth.checked_sub(1)?;
    if code >= 0xE0 && !data.is_empty() {
        // The library loses its place in other arrays, and would then decode bytes that were not checked.
        let element = *data
            .split_off_first()
            .filter(|element| count > 0 && (0x50..0xC0).contains(*element))?;
        (0..count).try_for_each(|_| skip_data(&mut data, element, depth))?;
    } else {
        (0..count).try_for_each(|_| skip_value(&mut data, depth))?;
    }
    data.is_empty().then_some(())
}

fn number(input: &mut &[u8], code: u8) -> Option<usize> {
    let bytes = input.split_off(..if code & 0x10 == 0 { 1 } else { 4 })?;
    Some(bytes.iter().fold(0, |number, byte| number << 8 | usize::from(*byte)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nested_lists(depth: usize) -> Vec<u8> {
        (0..depth).fold(vec![0x40], |inner, _| {
            [vec![0xC0, inner.len() as u8 + 1, 1], inner].concat()
        })
    }

    #[test]
    fn a_value_ends_where_its_encoding_says() {
        for value in [
            &b"\x41"[..],
            b"\x71\0\0\0\x07",
            b"\x00\x53\x77\xB1\0\0\0\x02hi",
            b"\xC1\x05\x02\xA3\x01k\x40",
            b"\xE0\x06\x02\xA3\x01a\x01b",
            &nested_lists(DEPTH_MAX),
        ] {
            assert_eq!(value_length(&[value, b"rest"].concat()), Some(value.len()));
            assert_eq!(value_length(&value[..value.len() - 1]), None);
        }
    }

    #[test]
    fn false_lengths_and_deep_nesting_are_refused() {
        for value in [
            &b"\xB0\xFF\xFF\xFF\xFF"[..],
            b"\xF0\0\0\0\x05\xFF\xFF\xFF\xFF\x40",
            b"\xC0\x03\x01\x40\x40",
            b"\xE0\x02\x00\xA3",
            &[0; 1000],
            &nested_lists(DEPTH_MAX + 1),
        ] {
            assert!(!are_values(value), "{value:?}");
        }
    }
}
