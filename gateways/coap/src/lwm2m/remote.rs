//! Requests to a device, with block-wise transfer in both directions (RFC 7959).

use std::mem;

use coap_lite::{CoapOption, MessageClass, Packet, RequestType, ResponseType};
use heronry_gateway::ErrorKind;
use tokio::time::timeout;

use super::Path;
use crate::{
    blocks::Block,
    formats,
    link::{Exchange, Link},
    message::{Failure, PacketExt, packet},
    transport::MAX_TRANSMIT_WAIT,
};

#[derive(Clone)]
pub(super) struct Remote {
    pub(super) link: Link,
    /// The largest body that is taken from the device.
    pub(super) bytes_max: usize,
}

pub(super) fn request(method: RequestType, path: &Path) -> Packet {
    packet(MessageClass::Request(method)).with_path(CoapOption::UriPath, &path.0)
}

impl Remote {
    /// Sends a GET. Without an Accept option, a single resource is asked for as text first, which every other protocol
    /// can read. `request` is left as it was last sent.
    pub(super) async fn read(
        &self,
        exchange: &mut Exchange,
        path: &Path,
        request: &mut Packet,
    ) -> Result<Packet, Failure> {
        if path.is_resource() && request.uint(CoapOption::Accept).is_none() {
            let as_text = request.clone().with_uint(CoapOption::Accept, formats::TEXT);
            let response = send(exchange, as_text.clone()).await?;
            if response.class() == 2 {
                *request = as_text;
                return self.complete(request, response).await;
            }
        }
        self.complete(request, send(exchange, request.clone()).await?).await
    }

    pub(super) async fn write(&self, mut request: Packet) -> Result<Packet, Failure> {
        let (mut exchange, mut block) = (self.link.exchange(), Block::FIRST);
        if request.payload.len() <= block.size() {
            return send(&mut exchange, request).await;
        }
        let body = mem::take(&mut request.payload);
        loop {
            let (part, more) = block.cut(CoapOption::Block1, &request, &body)?;
            let response = send(&mut exchange, part).await?;
            if !more || response.class() != 2 {
                return Ok(response);
            }
            block = block.next(Block::read(&response, CoapOption::Block1)?.unwrap_or(block));
        }
    }

    /// Fetches the remaining blocks of a response or notification.
    pub(super) async fn complete(&self, request: &Packet, mut response: Packet) -> Result<Packet, Failure> {
        let mut last = Block::read(&response, CoapOption::Block2)?;
        while let Some(block) = last.filter(|block| block.more) {
            let next = block.next(block);
            let mut request = request.clone().with_uint(CoapOption::Block2, next.value());
            request.clear_option(CoapOption::Observe);
            let part = send(&mut self.link.exchange(), request).await?;
            last = Block::read(&part, CoapOption::Block2)?;
            let follows =
                last.is_some_and(|last| last.offset() == next.offset()) && next.offset() == response.payload.len();
            if !follows || part.get_option(CoapOption::ETag) != response.get_option(CoapOption::ETag) {
                return Err(Failure::new(
                    ResponseType::BadGateway,
                    "the device's blocks do not fit together",
                ));
            }
            response.payload.extend(part.payload);
            if response.payload.len() > self.bytes_max {
                return Err(Failure::too_large(self.bytes_max));
            }
        }
        Ok(response)
    }
}

pub(super) async fn send(exchange: &mut Exchange, request: Packet) -> Result<Packet, Failure> {
    let response = timeout(MAX_TRANSMIT_WAIT, exchange.request(request))
        .await
        .ok()
        .flatten();
    response.ok_or_else(|| Failure::of(ErrorKind::Timeout, "the device does not respond"))
}
