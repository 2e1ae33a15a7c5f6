//! Validation of the type encoding (AMQP 1.0 §1.2).
//!
//! The library's decoder recurses without a limit and allocates whatever a length announces. It gets only bytes that
//! passed here.

/// Lists, maps and arrays within each other.
const DEPTH_MAX: usize = 16;

/// Takes the first value off `input`, and returns it as the library may read it; `None` if it is malformed or nested
/// too deeply.
pub(crate) fn first_value(input: &mut &[u8]) -> Option<Vec<u8>> {
    let mut checked = Vec::new();
    copy_value(input, &mut checked, DEPTH_MAX)?;
    Some(checked)
}

/// As [`first_value`], for a sequence of values, as the sections of a message are.
pub(crate) fn values(mut input: &[u8]) -> Option<Vec<u8>> {
    let mut checked = Vec::with_capacity(input.len());
    while !input.is_empty() {
        copy_value(&mut input, &mut checked, DEPTH_MAX)?;
    }
    Some(checked)
}

/// Makes the boolean field with this index of a valid performative false.
pub(crate) fn clear_field(performative: &mut [u8], index: usize) -> Option<()> {
    let mut rest = &*performative;
    let code = constructor(&mut rest)?;
    rest = rest.get(2 * width(code)..)?;
    (0..index).try_for_each(|_| first_value(&mut rest).map(drop))?;
    let at = performative.len() - rest.len();
    match &mut performative[at..] {
        [code @ 0x41, ..] => *code = 0x42,
        [0x56, value, ..] => *value = 0,
        _ => return None,
    }
    Some(())
}

fn copy_value(input: &mut &[u8], out: &mut Vec<u8>, depth: usize) -> Option<()> {
    let whole = *input;
    let code = constructor(input)?;
    out.extend_from_slice(&whole[..whole.len() - input.len()]);
    if code < 0xC0 {
        let rest = *input;
        skip_scalar(input, code)?;
        out.extend_from_slice(&rest[..rest.len() - input.len()]);
        return Some(());
    }
    let size = number(input, code)?;
    let mut data = input.split_off(..size)?;
    let (start, width, depth) = (out.len(), width(code), depth.checked_sub(1)?);
    out.resize(start + width, 0);
    out.extend_from_slice(data.get(..width)?);
    let count = number(&mut data, code).filter(|count| *count <= size)?;
    if code < 0xE0 {
        (0..count).try_for_each(|_| copy_value(&mut data, out, depth))?;
    } else if count > 0 {
        // The library loses its place in other arrays, and would then decode bytes that were not checked.
        out.extend_from_slice(data);
        let element = *data
            .split_off_first()
            .filter(|element| (0x50..0xC0).contains(*element))?;
        (0..count).try_for_each(|_| skip_scalar(&mut data, element))?;
    } else if !data.is_empty() {
        // It does not expect the constructor in an empty array, so that is left out.
        constructor(&mut data)?;
    }
    let size = (out.len() - start - width).to_be_bytes();
    out[start..start + width].copy_from_slice(&size[size.len() - width..]);
    data.is_empty().then_some(())
}

/// The format code, after an optional descriptor. Descriptors other than ulong and symbol are reserved (§1.1.2).
fn constructor(input: &mut &[u8]) -> Option<u8> {
    if let [0x00, descriptor @ (0x44 | 0x53 | 0x80 | 0xA3 | 0xB3), ref rest @ ..] = **input {
        *input = rest;
        skip_scalar(input, descriptor)?;
    }
    input.split_off_first().copied()
}

/// The high four bits of a format code give the width of the data, or of its size.
fn skip_scalar(input: &mut &[u8], code: u8) -> Option<()> {
    let size = match code >> 4 {
        0x4 => 0,
        fixed @ 0x5..=0x9 => 1 << (fixed - 0x5),
        0xA | 0xB => number(input, code)?,
        _ => return None,
    };
    input.split_off(..size).map(drop)
}

/// A size or a count.
fn number(input: &mut &[u8], code: u8) -> Option<usize> {
    let bytes = input.split_off(..width(code))?;
    Some(bytes.iter().fold(0, |number, byte| number << 8 | usize::from(*byte)))
}

const fn width(code: u8) -> usize {
    if code & 0x10 == 0 { 1 } else { 4 }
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
            assert_eq!(first_value(&mut &[value, b"rest"].concat()[..]).as_deref(), Some(value));
            assert_eq!(first_value(&mut &value[..value.len() - 1]), None);
        }
    }

    #[test]
    fn an_empty_array_loses_its_constructor() {
        let list = values(b"\xC0\x06\x02\xE0\x02\x00\xA3\x41");
        assert_eq!(list.unwrap(), b"\xC0\x05\x02\xE0\x01\x00\x41");
    }

    #[test]
    fn false_lengths_and_deep_nesting_are_refused() {
        for value in [
            &b"\xB0\xFF\xFF\xFF\xFF"[..],
            b"\xF0\0\0\0\x05\xFF\xFF\xFF\xFF\x40",
            b"\xC0\x03\x01\x40\x40",
            b"\xE0\x03\x00\xA3\x01",
            &[0; 1000],
            &nested_lists(DEPTH_MAX + 1),
        ] {
            assert_eq!(values(value), None, "{value:?}");
        }
    }
}
