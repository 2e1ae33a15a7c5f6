//! Decoder of a client's WebSocket frames (RFC 6455 §5).
//!
//! tungstenite parses frame headers. Its own reader is not used: it keeps a buffer as large as the largest message for
//! as long as the connection lives, and this one keeps nothing between messages.

use std::io::Cursor;

use heronry_xmpp::xml::{Excess, XmlError};
use tungstenite::protocol::frame::{
    FrameHeader,
    coding::{CloseCode, Control, Data, OpCode},
};

/// The longest frame header (§5.2).
const HEADER_BYTES_MAX: usize = 14;

/// The longest payload of a control frame (§5.5).
const CONTROL_BYTES_MAX: usize = 125;

/// What a client has sent, unmasked.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Message {
    Data(Vec<u8>),
    Control(Control, Vec<u8>),
}

/// Why the connection ends: the code of the close frame, and the stream error before it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Violation(pub(super) CloseCode, pub(super) XmlError);

const INVALID: Violation = Violation(CloseCode::Protocol, XmlError::BadFormat("invalid WebSocket frame"));
const WRONG_KIND: Violation = Violation(
    CloseCode::Unsupported,
    XmlError::BadFormat("WebSocket messages must be text"),
);
const TOO_LONG: Violation = Violation(CloseCode::Size, XmlError::PolicyViolation(Excess::StanzaBytes));

/// Puts messages together, however their bytes arrive.
#[derive(Default)]
pub(super) struct Decoder(Option<Box<Partial>>);

#[derive(Default)]
struct Partial {
    header: [u8; HEADER_BYTES_MAX],
    header_length: usize,
    /// The frame whose header is complete.
    frame: Option<Payload>,
    /// The message that has begun.
    data: Option<Vec<u8>>,
    /// The payload of a control frame, which may come between its fragments (§5.4).
    control: Vec<u8>,
}

struct Payload {
    opcode: OpCode,
    is_final: bool,
    /// Rotated so that it begins at the next byte.
    mask: [u8; 4],
    remaining: usize,
}

impl Decoder {
    /// Takes bytes from `input` up to the end of one frame, and returns the message that ends with it.
    ///
    /// # Errors
    /// The client has broken the protocol, or announces a message of more than `bytes_max`.
    pub(super) fn next(&mut self, input: &mut &[u8], bytes_max: usize) -> Result<Option<Message>, Violation> {
        self.decode(input, Data::Text, bytes_max)
    }

    /// As [`Self::next`] for binary messages, whose bytes are returned as they arrive: never more than were taken from
    /// `input`.
    pub(super) fn next_binary(&mut self, input: &mut &[u8]) -> Result<Option<Message>, Violation> {
        let complete = self.decode(input, Data::Binary, usize::MAX)?;
        Ok(complete.or_else(|| self.0.as_mut()?.data.as_mut().map(std::mem::take).map(Message::Data)))
    }

    fn decode(&mut self, input: &mut &[u8], kind: Data, bytes_max: usize) -> Result<Option<Message>, Violation> {
        let mut partial = self.0.take().map(|partial| *partial).unwrap_or_default();
        if partial.frame.is_none() {
            partial.read_header(input, kind, bytes_max)?;
        }
        let message = partial.read_payload(input);
        if partial.header_length > 0 || partial.frame.is_some() || partial.data.is_some() {
            self.0 = Some(Box::new(partial));
        }
        Ok(message)
    }
}

impl Partial {
    fn read_header(&mut self, input: &mut &[u8], kind: Data, bytes_max: usize) -> Result<(), Violation> {
        let kept = self.header_length;
        let known = HEADER_BYTES_MAX.min(kept + input.len());
        self.header[kept..known].copy_from_slice(&input[..known - kept]);
        let mut cursor = Cursor::new(&self.header[..known]);
        let Some((header, length)) = FrameHeader::parse(&mut cursor).map_err(|_| INVALID)? else {
            self.header_length = known;
            *input = &input[known - kept..];
            return Ok(());
        };
        *input = &input[cursor.position() as usize - kept..];
        self.header_length = 0;

        let is_plain = !(header.rsv1 || header.rsv2 || header.rsv3);
        let mask = header.mask.filter(|_| is_plain).ok_or(INVALID)?;
        let length = usize::try_from(length).map_err(|_| TOO_LONG)?;
        match (header.opcode, &self.data) {
            (OpCode::Control(_), _) if header.is_final && length <= CONTROL_BYTES_MAX => {}
            // RFC 7395 §3.2, MQTT 5 §6
            (OpCode::Data(data @ (Data::Text | Data::Binary)), None) if data != kind => return Err(WRONG_KIND),
            (OpCode::Data(Data::Text | Data::Binary), None) | (OpCode::Data(Data::Continue), Some(_)) => {
                if length > bytes_max.saturating_sub(self.data.get_or_insert_default().len()) {
                    return Err(TOO_LONG);
                }
            }
            _ => return Err(INVALID),
        }
        self.frame = Some(Payload {
            opcode: header.opcode,
            is_final: header.is_final,
            mask,
            remaining: length,
        });
        Ok(())
    }

    fn read_payload(&mut self, input: &mut &[u8]) -> Option<Message> {
        let frame = self.frame.as_mut()?;
        let masked = input.split_off(..frame.remaining.min(input.len()))?;
        let payload = match frame.opcode {
            OpCode::Control(_) => &mut self.control,
            OpCode::Data(_) => self.data.as_mut()?,
        };
        payload.extend(masked.iter().enumerate().map(|(at, byte)| byte ^ frame.mask[at % 4]));
        frame.mask.rotate_left(masked.len() % 4);
        frame.remaining -= masked.len();

        let frame = self.frame.take_if(|frame| frame.remaining == 0)?;
        match frame.opcode {
            OpCode::Control(control) => Some(Message::Control(control, std::mem::take(&mut self.control))),
            OpCode::Data(_) => self.data.take_if(|_| frame.is_final).map(Message::Data),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};
    use tungstenite::protocol::frame::Frame;

    use super::*;

    fn decode(decoder: &mut Decoder, bytes: &[u8], cut: usize) -> Result<Vec<Message>, Violation> {
        let mut messages = Vec::new();
        for mut input in bytes.chunks(cut) {
            while !input.is_empty() {
                messages.extend(decoder.next(&mut input, 2000)?);
            }
        }
        Ok(messages)
    }

    /// Frames as a stranger may send them: first byte, length byte, mask and what follows.
    #[test]
    fn fuzz_frames() {
        let frames = bolero::check!()
            .with_iterations(3000)
            .with_type::<(u8, Vec<(u8, u8, Vec<u8>)>)>();
        frames.for_each(|(cut, frames)| {
            let frame = |(first, length, rest): &(u8, u8, Vec<u8>)| match length {
                // Most are well-formed, or the first frame would be the last.
                0..224 => [
                    &[
                        first & 0x8b & !(first >> 3 & 2),
                        0x80 | rest.len().min(125) as u8,
                        1,
                        2,
                        3,
                        *length,
                    ],
                    &rest[..],
                ]
                .concat(),
                _ => [&[*first, *length], &rest[..]].concat(),
            };
            let (bytes, cut): (Vec<u8>, _) = (frames.iter().flat_map(frame).collect(), usize::from(*cut) + 1);
            let whole = decode(&mut Decoder::default(), &bytes, bytes.len() + 1);
            assert_eq!(decode(&mut Decoder::default(), &bytes, cut), whole);
            for message in whole.unwrap_or_default() {
                match message {
                    Message::Data(data) => assert!(data.len() <= 2000),
                    Message::Control(_, payload) => assert!(payload.len() <= CONTROL_BYTES_MAX),
                }
            }
            let mut decoder = Decoder::default();
            for mut input in bytes.chunks(cut) {
                while let length @ 1.. = input.len() {
                    match decoder.next_binary(&mut input) {
                        Ok(Some(Message::Data(data))) => assert!(data.len() <= length - input.len()),
                        Ok(_) => assert!(input.len() < length),
                        Err(_) => return,
                    }
                }
            }
        });
    }

    proptest! {
        #[test]
        fn fragments_are_one_message_however_they_arrive(
            fragments in vec(vec(any::<u8>(), 0..300), 1..5), mask: [u8; 4], cut in 1..200_usize,
        ) {
            let (mut bytes, mut expected) = (Vec::new(), Vec::new());
            for (at, fragment) in fragments.iter().enumerate() {
                let opcode = OpCode::Data(if at == 0 { Data::Text } else { Data::Continue });
                let data = Frame::message(fragment.clone(), opcode, at + 1 == fragments.len());
                for mut frame in [Frame::ping(vec![7]), data] {
                    frame.header_mut().mask = Some(mask);
                    frame.format(&mut bytes).unwrap();
                }
                expected.push(Message::Control(Control::Ping, vec![7]));
            }
            expected.push(Message::Data(fragments.concat()));
            let mut decoder = Decoder::default();
            prop_assert_eq!(decode(&mut decoder, &bytes, cut), Ok(expected));
            prop_assert!(decoder.0.is_none());
        }

        #[test]
        fn binary_data_is_passed_on_as_it_arrives(data in vec(any::<u8>(), 0..300), mask: [u8; 4], cut in 1..200_usize) {
            let (mut bytes, mut decoded, mut decoder) = (Vec::new(), Vec::new(), Decoder::default());
            let fragment = |kind, is_final| Frame::message(data.clone(), OpCode::Data(kind), is_final);
            for mut frame in [fragment(Data::Binary, false), Frame::ping(vec![7]), fragment(Data::Continue, true)] {
                frame.header_mut().mask = Some(mask);
                frame.format(&mut bytes).unwrap();
            }
            for mut input in bytes.chunks(cut) {
                let most = decoded.len() + input.len();
                while !input.is_empty() {
                    if let Some(Message::Data(part)) = decoder.next_binary(&mut input).unwrap() {
                        decoded.extend(part);
                    }
                }
                prop_assert!(decoded.len() <= most);
            }
            prop_assert_eq!(decoded, data.repeat(2));
        }

        #[test]
        fn random_bytes_mean_the_same_however_they_arrive(first in 0x80..0x8b_u8, rest in vec(any::<u8>(), 0..200)) {
            let bytes = [&[first], &rest[..]].concat();
            prop_assert_eq!(decode(&mut Decoder::default(), &bytes, 1), decode(&mut Decoder::default(), &bytes, 201));
        }
    }
}
