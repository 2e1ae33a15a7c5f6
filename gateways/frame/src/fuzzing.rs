//! What the fuzz targets of all gateways share.

/// The input itself, and a valid one in which it has changed a few bytes.
///
/// # Panics
/// `valid` is empty.
pub fn variants(input: &[u8], valid: &[u8]) -> [Vec<u8>; 2] {
    let mut changed = valid.to_vec();
    for [high, low, byte] in input.as_chunks::<3>().0.iter().take(1 + input.len() % 4) {
        changed[usize::from(u16::from_be_bytes([*high, *low])) % valid.len()] = *byte;
    }
    [input.to_vec(), changed]
}
