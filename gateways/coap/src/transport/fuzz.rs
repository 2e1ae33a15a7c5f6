//! Fuzz targets: datagrams, frames, blocks and DTLS handshakes, all of which are read before a login.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::BytesMut;
use coap_lite::{Packet, ResponseType};
use heronry_gateway::fuzzing::variants;

use super::{
    dtls::{self, Dtls},
    framing,
    reliability::Reliability,
};
use crate::{
    blocks::{Downloads, Uploads},
    link::{Intake, Outbound},
    message::{PacketExt, response},
    request::Request,
};

/// `PUT /ps/t?token=x` with Block2 0/_/16 and Block1 0/more/16.
const PUT: &[u8] = b"\x41\x03\x00\x01T\xB2ps\x01t\x47token=x\x80\x41\x08\xFF0123456789abcdef";
const BYTES_MAX: usize = 256;

/// What a peer does with a request, apart from asking the broker.
fn serve(packet: Packet, (uploads, downloads): &mut (Uploads, Downloads)) {
    let mut request = match Request::parse(packet) {
        Ok(request) => request,
        Err(failure) => return drop(failure.into_response().encode()),
    };
    let _ = (request.credentials(), request.observes(), request.expiry());
    if matches!(uploads.assemble(&mut request, BYTES_MAX), Ok(true)) {
        assert!(request.packet.to_payload().bytes.len() <= BYTES_MAX);
    }
    let whole = response(ResponseType::Content).with_body([7; 2000]);
    let block = downloads.resume(&request);
    if let Ok(block) = block.unwrap_or_else(|| downloads.begin(&request, whole, None)) {
        assert!(block.payload.len() <= 1024);
    }
}

/// The input is cut into datagrams at each 0xFE.
#[test]
fn fuzz_datagrams_and_blocks() {
    assert!(Request::parse(Packet::from_bytes(PUT).unwrap()).is_ok_and(|request| request.block1.is_some()));
    let valid = [PUT, PUT, PUT].join(&0xFE);
    bolero::check!().with_iterations(3000).for_each(|input: &[u8]| {
        for datagrams in variants(input, &valid) {
            let (mut reliability, mut now) = (Reliability::new(), Instant::now());
            let mut transfers = (Uploads::new(), Downloads::new());
            for datagram in datagrams.split(|byte| *byte == 0xFE) {
                let mut request = None;
                reliability.receive(datagram, now, |packet| {
                    request = Some(packet).filter(|packet| packet.class() == 0);
                    Intake::Accepted
                });
                if let Some(packet) = request {
                    let answer = response(ResponseType::Changed).with_token(packet.get_token());
                    reliability.send(Outbound::Response(packet.header.message_id, Some(answer)), now);
                    serve(packet, &mut transfers);
                }
                now += Duration::from_millis(700);
                assert!(reliability.poll(now).is_none_or(|due| due > now), "the task would spin");
            }
            assert!(reliability.output.iter().all(|sent| Packet::from_bytes(sent).is_ok()));
        }
    });
}

/// A stream gives the same messages however it is cut.
#[test]
fn fuzz_stream() {
    let valid = framing::encode(&Packet::from_bytes(PUT).unwrap()).repeat(2);
    let read = |stream: &[u8], at_once: usize| {
        let (mut buffer, mut packets) = (BytesMut::new(), Vec::new());
        for part in stream.chunks(at_once) {
            buffer.extend_from_slice(part);
            loop {
                match framing::decode(&mut buffer, BYTES_MAX) {
                    Ok(Some(packet)) => packets.push(packet),
                    Ok(None) => break,
                    Err(_) => return packets,
                }
            }
        }
        packets
    };
    bolero::check!().with_iterations(3000).for_each(|input: &[u8]| {
        for stream in variants(input, &valid) {
            let (packets, mut transfers) = (read(&stream, usize::MAX), (Uploads::new(), Downloads::new()));
            assert_eq!(read(&stream, 1), packets);
            for packet in packets {
                serve(packet, &mut transfers);
            }
        }
    });
}

struct NoKeys;

impl dimpl::PskResolver for NoKeys {
    fn resolve(&self, _: &[u8]) -> Option<Vec<u8>> {
        None
    }
}

fn handshake_record(kind: u8, body: &[u8]) -> Vec<u8> {
    let length = body.len() as u8;
    let record = [22, 0xFE, 0xFD, 0, 0, 0, 0, 0, 0, 0, 0, 0, length + 12];
    [&record[..], &[kind, 0, 0, length, 0, 0, 0, 0, 0, 0, 0, length], body].concat()
}

/// Without a key nothing connects, and no data comes through.
#[test]
fn fuzz_handshake() {
    let hello = handshake_record(
        1,
        &[&b"\xFE\xFD"[..], &[7; 32], b"\0\0\0\x02\xC0\xA8\x01\0\0\x04\0\x17\0\0"].concat(),
    );
    let valid = [hello, handshake_record(16, b"\0\x04pump")].concat();
    assert_eq!(dtls::psk_identity(&valid), Some("pump"));
    let config = dimpl::Config::builder().with_psk_server(None, Arc::new(NoKeys)).build();
    let config = std::panic::AssertUnwindSafe(Arc::new(config.unwrap()));
    bolero::check!().with_iterations(1000).for_each(|input: &[u8]| {
        let mut dtls = Dtls::new(Arc::clone(&config));
        for datagram in variants(input, &valid).iter().rev() {
            dtls::psk_identity(datagram);
            assert!(dtls.receive(datagram).is_empty());
            dtls.send(&[]);
        }
    });
}
