//! MQTT on links: its messages are Protocol Buffers already, and travel as their own bytes.

use bytes::Bytes;
use heronry_broker::mqtt::link::{Envelope, Notice};
use prost::Message;

use super::WireError;

const MALFORMED: WireError = WireError::Content("a malformed MQTT message");

pub(super) fn encode(message: &impl Message) -> Bytes {
    message.encode_to_vec().into()
}

pub(super) fn encode_notice(notice: &Notice) -> Bytes {
    let mut bytes = Vec::with_capacity(notice.encoded_len());
    notice.encode(&mut bytes);
    bytes.into()
}

/// Copies payloads, so that one that is kept does not keep its whole frame.
pub(super) fn decode<M: Message + Default>(bytes: &[u8]) -> Result<M, WireError> {
    M::decode(bytes).map_err(|_| MALFORMED)
}

pub(super) fn decode_notice(bytes: &[u8]) -> Result<Box<Notice>, WireError> {
    decode::<Envelope>(bytes)?.notice.map(Box::new).ok_or(MALFORMED)
}
