//! Framing: a byte stream is cut into packets by their fixed headers (§2.1).

use bytes::Bytes;

use crate::field::varint;
use crate::packet::kind;
use crate::{Error, Reason};

/// One packet, not yet decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    /// The first byte: type and flags.
    pub header: u8,
    /// Variable header and payload.
    pub body: Bytes,
}

impl Frame {
    /// The header of CONNECT, and so the first byte that any client sends.
    pub const CONNECT: u8 = kind::header(kind::CONNECT);
}

/// Puts packets together, however their bytes arrive. It holds no memory between packets, and never more than has
/// arrived.
#[derive(Debug, Default)]
pub struct Framer(Option<Box<Partial>>);

/// The beginning of a packet. Boxed, so that an idle framer is one word.
#[derive(Debug, Default)]
struct Partial(Vec<u8>);

impl Framer {
    /// Whether the next byte begins a packet.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// The size of the packet that [`Self::next`] has just refused as too large. `input` is what that call has left.
    pub fn refused_bytes(&self, input: &[u8]) -> usize {
        let beginning = self.0.as_ref().map_or(input, |partial| &partial.0[..]);
        extent(beginning, usize::MAX).ok().flatten().map_or(0, |(_, end)| end)
    }

    /// Takes bytes from `input` up to the end of one packet. Returns `None` when `input` ends before.
    ///
    /// # Errors
    /// The fixed header is malformed, or announces a packet of more than `bytes_max`, itself included.
    pub fn next(&mut self, input: &mut &[u8], bytes_max: usize) -> Result<Option<Frame>, Error> {
        if self.0.is_none()
            && let Some((body_at, end)) = extent(input, bytes_max)?
            && let Some(packet) = input.split_off(..end)
        {
            let (header, body) = (packet[0], Bytes::copy_from_slice(&packet[body_at..]));
            return Ok(Some(Frame { header, body }));
        }
        while !input.is_empty() {
            let kept = &mut self.0.get_or_insert_default().0;
            let missing = extent(kept, bytes_max)?.map_or(1, |(_, end)| end - kept.len());
            kept.extend_from_slice(input.split_off(..missing.min(input.len())).unwrap_or_default());
            if let Some((body_at, end)) = extent(kept, bytes_max)?
                && end == kept.len()
            {
                let (header, body) = (kept[0], Bytes::copy_from_slice(&kept[body_at..]));
                self.0 = None;
                return Ok(Some(Frame { header, body }));
            }
        }
        Ok(None)
    }
}

/// Where the body of the first packet begins and ends; `None` while its fixed header is incomplete.
fn extent(bytes: &[u8], bytes_max: usize) -> Result<Option<(usize, usize)>, Error> {
    let Some((length, size)) = varint::peek(bytes.get(1..).unwrap_or_default())? else {
        return Ok(None);
    };
    let end = 1 + size + length as usize;
    if end > bytes_max {
        return Err(Error::new(Reason::PACKET_TOO_LARGE, "the packet is too large"));
    }
    Ok(Some((1 + size, end)))
}
