//! Block-wise transfers (RFC 7959): bodies that do not fit into one datagram.

use std::{
    collections::VecDeque,
    hash::{DefaultHasher, Hash, Hasher},
    mem,
};

use coap_lite::{CoapOption, Packet, ResponseType};
use heronry_gateway::ErrorKind;
use tokio::sync::oneshot;

use crate::{
    message::{Failure, PacketExt},
    request::Request,
};

/// Unfinished transfers of one client in each direction. One more evicts the oldest.
const TRANSFERS_MAX: usize = 8;
/// RFC 9175 §3.2.
const REQUEST_TAG: CoapOption = CoapOption::Unknown(292);

/// The value of a Block1 or Block2 option (§2.2). coap-lite's own type has only 12 of the 20 bits of the number.
#[derive(Clone, Copy)]
pub(crate) struct Block {
    pub(crate) number: u32,
    pub(crate) more: bool,
    exponent: u32,
}

impl Block {
    /// The first block of the largest size, 1024 bytes.
    pub(crate) const FIRST: Self = Self {
        number: 0,
        more: false,
        exponent: 6,
    };

    pub(crate) fn read(packet: &Packet, option: CoapOption) -> Result<Option<Self>, Failure> {
        match packet.uint(option) {
            Some(value) if value & 7 == 7 => Err(Failure::of(ErrorKind::BadRequest, "blocks have at most 1024 bytes")),
            value => Ok(value.map(|value| Self {
                number: value >> 4,
                more: value & 8 != 0,
                exponent: value & 7,
            })),
        }
    }

    pub(crate) fn value(self) -> u32 {
        self.number << 4 | u32::from(self.more) << 3 | self.exponent
    }

    pub(crate) fn size(self) -> usize {
        16 << self.exponent
    }

    pub(crate) fn offset(self) -> usize {
        (self.number as usize).saturating_mul(self.size())
    }

    /// The block that follows, in the size of `preferred` if that is smaller (§2.5).
    pub(crate) fn next(self, preferred: Self) -> Self {
        let exponent = self.exponent.min(preferred.exponent);
        Self {
            number: (self.number + 1) << (self.exponent - exponent),
            more: false,
            exponent,
        }
    }

    /// This block of `body` in a copy of `head`, and whether more follow.
    pub(crate) fn cut(self, option: CoapOption, head: &Packet, body: &[u8]) -> Result<(Packet, bool), Failure> {
        let rest = body
            .get(self.offset()..)
            .filter(|rest| self.number == 0 || !rest.is_empty());
        let rest = rest.ok_or_else(|| Failure::new(ResponseType::BadOption, "the block is beyond the end"))?;
        let more = rest.len() > self.size();
        let packet = head.clone().with_uint(option, Self { more, ..self }.value());
        Ok((packet.with_body(&rest[..rest.len().min(self.size())]), more))
    }
}

/// What the requests of one transfer have in common. The query includes the credentials.
#[derive(PartialEq)]
struct Key {
    path: String,
    query: Vec<String>,
    format: Option<u32>,
    tag: Option<Vec<u8>>,
}

impl Key {
    fn of(request: &Request) -> Self {
        Self {
            path: request.path.clone(),
            query: request.query.clone(),
            format: request.packet.uint(CoapOption::ContentFormat),
            tag: request
                .block1
                .and_then(|_| request.packet.get_first_option(REQUEST_TAG))
                .cloned(),
        }
    }
}

/// Unfinished transfers, oldest first.
pub(crate) struct Transfers<T>(VecDeque<(Key, T)>);

pub(crate) type Uploads = Transfers<Vec<u8>>;
pub(crate) type Downloads = Transfers<Download>;

/// A response that is kept until its last block is fetched, so that a new value does not tear it.
pub(crate) struct Download {
    head: Packet,
    body: Vec<u8>,
    finished: Option<oneshot::Sender<()>>,
}

impl<T> Transfers<T> {
    pub(crate) fn new() -> Self {
        Self(VecDeque::new())
    }

    fn take(&mut self, request: &Request) -> Option<T> {
        let key = Key::of(request);
        let index = self.0.iter().position(|(other, _)| *other == key)?;
        Some(self.0.remove(index)?.1)
    }

    fn keep(&mut self, request: &Request, transfer: T) {
        if self.0.len() == TRANSFERS_MAX {
            self.0.pop_front();
        }
        self.0.push_back((Key::of(request), transfer));
    }
}

impl Uploads {
    /// Adds the request's block. Returns whether the body is complete; it is then the request's payload.
    pub(crate) fn assemble(&mut self, request: &mut Request, bytes_max: usize) -> Result<bool, Failure> {
        let length = request.packet.payload.len();
        if length.max(request.packet.uint(CoapOption::Size1).unwrap_or(0) as usize) > bytes_max {
            return Err(Failure::too_large(bytes_max));
        }
        let Some(block) = request.block1 else { return Ok(true) };
        let mut body = self.take(request).filter(|_| block.number > 0).unwrap_or_default();
        if block.offset() != body.len() {
            let text = format!("block {} is out of order; start again with block 0", block.number);
            return Err(Failure::new(ResponseType::RequestEntityIncomplete, text));
        }
        if length > block.size() || (block.more && length < block.size()) {
            return Err(Failure::of(
                ErrorKind::BadRequest,
                "the payload does not match the block size",
            ));
        }
        if body.len() + length > bytes_max {
            return Err(Failure::too_large(bytes_max));
        }
        body.append(&mut request.packet.payload);
        if block.more {
            self.keep(request, body);
        } else {
            request.packet.payload = body;
        }
        Ok(!block.more)
    }
}

impl Downloads {
    /// The requested block of a new response. `finished` hears when the client has fetched the last block.
    pub(crate) fn begin(
        &mut self,
        request: &Request,
        mut response: Packet,
        finished: Option<oneshot::Sender<()>>,
    ) -> Result<Packet, Failure> {
        let block = request.block2.unwrap_or(Block::FIRST);
        if block.number == 0 && response.payload.len() <= block.size() {
            finish(finished);
            return Ok(response);
        }
        response.set_option(CoapOption::ETag, [entity_tag(&response)].into());
        let body = mem::take(&mut response.payload);
        let head = response.with_uint(CoapOption::Size2, body.len().try_into().unwrap_or(u32::MAX));
        self.take(request);
        self.serve(request, block, Download { head, body, finished })
    }

    /// The requested block, if the request continues a transfer.
    pub(crate) fn resume(&mut self, request: &Request) -> Option<Result<Packet, Failure>> {
        let block = request.block2.filter(|block| block.number > 0)?;
        let download = self.take(request)?;
        Some(self.serve(request, block, download))
    }

    fn serve(&mut self, request: &Request, block: Block, download: Download) -> Result<Packet, Failure> {
        let (packet, more) = block.cut(CoapOption::Block2, &download.head, &download.body)?;
        if more {
            self.keep(request, download);
        } else {
            finish(download.finished);
        }
        Ok(packet)
    }
}

fn finish(finished: Option<oneshot::Sender<()>>) {
    if let Some(finished) = finished {
        // The observation may have ended.
        let _ = finished.send(());
    }
}

/// A hash of the representation, so that all cluster nodes give it the same tag (RFC 7252 §5.10.6).
pub(crate) fn entity_tag(response: &Packet) -> Vec<u8> {
    let mut hasher = DefaultHasher::new();
    (response.uint(CoapOption::ContentFormat), &response.payload).hash(&mut hasher);
    hasher.finish().to_be_bytes().to_vec()
}
