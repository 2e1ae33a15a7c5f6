//! Framing of messages in a stream (RFC 8323 §3.2). Token, options and payload are as in a datagram.

use bytes::{Buf, BytesMut};
use coap_lite::Packet;

use crate::message::PacketExt;

/// The extended length fields: the nibble that announces one, its bytes, and the length that its zero stands for.
const EXTENDED: [(u8, usize, u64); 3] = [(15, 4, 65805), (14, 2, 269), (13, 1, 13)];

/// Takes a message from the buffer if it is complete. One that is too large is refused by its header.
pub(super) fn decode(buffer: &mut BytesMut, bytes_max: usize) -> Result<Option<Packet>, &'static str> {
    let Some(&first) = buffer.first() else { return Ok(None) };
    let (nibble, token_length) = (first >> 4, first & 15);
    let extended = EXTENDED.into_iter().find(|(announced, ..)| *announced == nibble);
    let (_, width, base) = extended.unwrap_or_else(|| (nibble, 0, nibble.into()));
    let Some(mut field) = buffer.get(1..1 + width) else {
        return Ok(None);
    };
    let length = 2 + width as u64 + u64::from(token_length) + base + field.get_uint(width);
    let length = usize::try_from(length).ok().filter(|length| *length <= bytes_max);
    let length = length.ok_or("the message exceeds Max-Message-Size")?;
    if buffer.len() < length {
        return Ok(None);
    }
    let frame = buffer.split_to(length);
    let datagram = [&[0x40 | token_length, frame[1 + width], 0, 0], &frame[2 + width..]].concat();
    Packet::from_bytes(&datagram)
        .map(Some)
        .map_err(|_| "the message is malformed")
}

pub(super) fn encode(packet: &Packet) -> Vec<u8> {
    let datagram = packet.encode();
    let (token_length, code, rest) = (datagram[0] & 15, datagram[1], &datagram[4..]);
    let length = rest.len() as u64 - u64::from(token_length);
    let extended = EXTENDED.into_iter().find(|(.., base)| length >= *base);
    let (nibble, width, base) = extended.unwrap_or((length as u8, 0, length));
    let field = &(length - base).to_be_bytes()[8 - width..];
    [&[nibble << 4 | token_length], field, &[code], rest].concat()
}

#[cfg(test)]
mod tests {
    use coap_lite::ResponseType;

    use super::*;
    use crate::message::response;

    #[test]
    fn figure_5_of_rfc_8323() {
        assert_eq!(
            encode(&response(ResponseType::Valid).with_token(&[0x7f])),
            [0x01, 0x43, 0x7f]
        );
    }

    #[test]
    fn messages_at_the_edges_of_each_length_field_arrive_byte_by_byte() {
        for length in [0, 11, 12, 267, 268, 65803, 65804] {
            let packet = response(ResponseType::Content)
                .with_token(b"ab")
                .with_body(vec![7; length]);
            let mut buffer = BytesMut::new();
            let decoded = encode(&packet).into_iter().find_map(|byte| {
                buffer.extend_from_slice(&[byte]);
                decode(&mut buffer, 70_000).unwrap()
            });
            assert_eq!(decoded, Some(packet));
        }
    }
}
