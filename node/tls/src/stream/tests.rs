//! Our record layer against rustls as the client.

use std::io::{Read as _, Write as _};
use std::sync::Arc;

use futures::FutureExt as _;
use heronry_xmpp::sasl::{BindingType, ChannelBindings};
use rustls::{
    ClientConfig, ClientConnection, HandshakeKind, NamedGroup, ServerConfig, SignatureAlgorithm,
    crypto::{
        CryptoProvider,
        ring::{self, cipher_suite, kx_group},
    },
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};

use super::*;
use crate::{Accept, both_sides::both_sides_with, unique};

/// Capacity of the transport in each direction.
const PIPE_BYTES: usize = 1 << 18;

pub(crate) type Configs = (Arc<ServerConfig>, Arc<ClientConfig>);

pub(crate) fn configs(suite: SupportedCipherSuite) -> Configs {
    both_sides_with(CryptoProvider {
        cipher_suites: vec![suite],
        ..ring::default_provider()
    })
}

/// Each cipher in each version.
pub(crate) fn suites() -> impl Iterator<Item = SupportedCipherSuite> {
    let all = unique::provider().cipher_suites.into_iter();
    all.filter(|suite| suite.usable_for_signature_algorithm(SignatureAlgorithm::ECDSA))
}

pub(crate) struct Client {
    pub(crate) tls: ClientConnection,
    pub(crate) pipe: DuplexStream,
}

impl Client {
    /// Encrypts `data`; returns all records that are due.
    pub(crate) fn records(&mut self, data: &[u8]) -> Vec<u8> {
        self.tls.writer().write_all(data).unwrap();
        let mut records = Vec::new();
        while self.tls.wants_write() {
            self.tls.write_tls(&mut records).unwrap();
        }
        records
    }

    fn send(&mut self, data: &[u8]) {
        let records = self.records(data);
        write(&mut self.pipe, &records);
    }

    pub(crate) fn receive(&mut self) -> Result<Vec<u8>, rustls::Error> {
        let mut records = &read(&mut self.pipe, 4096).0[..];
        let mut data = Vec::new();
        while !records.is_empty() && self.tls.read_tls(&mut records).unwrap() > 0 {
            self.tls.process_new_packets()?;
            let _would_block = self.tls.reader().read_to_end(&mut data);
        }
        Ok(data)
    }
}

pub(crate) fn write(to: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) {
    to.write_all(bytes).now_or_never().unwrap().unwrap();
}

/// What can be read now, `at_once` bytes at a time; and, if the stream has ended, whether cleanly.
pub(crate) fn read(from: &mut (impl AsyncRead + Unpin), at_once: usize) -> (Vec<u8>, Option<bool>) {
    let (mut data, mut buffer) = (Vec::new(), vec![0; at_once]);
    loop {
        match from.read(&mut buffer).now_or_never() {
            Some(Ok(length @ 1..)) => data.extend_from_slice(&buffer[..length]),
            end => return (data, end.map(|end| end.is_ok())),
        }
    }
}

/// A handshake. The client sends `first` as early as it may.
pub(crate) fn connect(
    (server, client): &Configs,
    first: &[u8],
) -> (Client, Box<Stream<DuplexStream>>, ChannelBindings) {
    let (pipe, far) = tokio::io::duplex(PIPE_BYTES);
    let tls = ClientConnection::new(Arc::clone(client), "localhost".try_into().unwrap()).unwrap();
    let (mut client, mut accept) = (Client { tls, pipe }, Accept::new(Arc::clone(server), far));
    client.send(first);
    let mut first_finished = None;
    for _flight in 0..3 {
        let accepted = (&mut accept).now_or_never();
        let (_, finished) = unique::noted_during(|| client.receive().unwrap());
        first_finished = first_finished.or(finished);
        client.send(b"");
        if let Some(accepted) = accepted.map(Result::unwrap) {
            let unique = first_finished.as_ref().map(|finished| &finished[..]);
            assert_eq!(accepted.bindings.value(BindingType::TlsUnique), unique);
            return (client, accepted.stream, accepted.bindings);
        }
    }
    panic!("the handshake does not end");
}

#[test]
fn data_arrives_however_it_is_cut_and_leaves_no_buffer() {
    assert_eq!(suites().count(), 6);
    let data: Vec<u8> = (0..60_000_u32).map(|n| (n % 251) as u8).collect();
    for suite in suites() {
        let (mut client, mut server, _) = connect(&configs(suite), b"first");
        assert_eq!(read(&mut server, 64).0, b"first");
        for (length, packet, at_once) in [
            (40, 1, 64),
            (40, 999, 3),
            (16_384, 1400, 16_384),
            (60_000, 70_000, 70_000),
        ] {
            let data = &data[..length];
            let records = [client.records(data), client.records(data)].concat();
            let mut received = Vec::new();
            for packet in records.chunks(packet) {
                write(&mut client.pipe, packet);
                received.extend(read(&mut server, at_once).0);
            }
            assert!(received == data.repeat(2), "{suite:?}, {length}");
            write(&mut server, data);
            assert!(client.receive().unwrap() == data, "{suite:?}, {length}");
            let buffers = [&server.plaintext, &server.wire.received, &server.wire.unsent];
            assert_eq!(buffers.map(Vec::capacity), [0; 3]);
        }
    }
    assert!(size_of::<Stream<()>>() <= 424, "{}", size_of::<Stream<()>>());
}

#[test]
fn both_ends_agree_on_channel_bindings_in_full_and_resumed_handshakes() {
    for suite in suites() {
        let configs = configs(suite);
        let [full, resumed] = [HandshakeKind::Full, HandshakeKind::Resumed].map(|kind| {
            let (mut client, mut server, bindings) = connect(&configs, b"hello");
            write(&mut server, b"welcome");
            assert_eq!(client.receive().unwrap(), b"welcome");
            assert_eq!(client.tls.handshake_kind(), Some(kind));
            let exporter = client
                .tls
                .export_keying_material([0; 32], b"EXPORTER-Channel-Binding", Some(b""));
            assert_eq!(bindings.value(BindingType::TlsExporter), Some(&exporter.unwrap()[..]));
            bindings.value(BindingType::TlsUnique).map(<[u8]>::to_vec)
        });
        assert_eq!(full.is_some(), suite.tls13().is_none());
        assert!(full.is_none() || full != resumed);
    }
}

#[test]
fn a_requested_key_update_is_answered_before_the_next_data() {
    for suite in suites().filter(|suite| suite.tls13().is_some()) {
        let (mut client, mut server, _) = connect(&configs(suite), b"");
        for _ in 0..2 * EMPTY_RECORDS_MAX {
            client.tls.refresh_traffic_keys().unwrap();
            client.send(b"ping");
            assert_eq!(read(&mut server, 4096), (b"ping".into(), None));
            write(&mut server, b"pong");
            assert_eq!(client.receive().unwrap(), b"pong");
            assert_eq!(server.write_keys.records(), 1);
        }
    }
}

#[test]
fn a_key_is_not_used_beyond_its_limit() {
    for suite in suites() {
        let (mut client, mut server, _) = connect(&configs(suite), b"");
        server.records_max = 4;
        let written = (0..20)
            .take_while(|_| server.write(b"x").now_or_never().unwrap().is_ok())
            .count();
        assert_eq!(written, if suite.tls13().is_some() { 20 } else { 3 });
        assert_eq!(client.receive().unwrap().len(), written);
        assert!(server.write_keys.records() <= 5);
    }
}

#[test]
fn close_notify_ends_one_direction_and_truncation_is_an_error() {
    for suite in suites() {
        let (mut client, mut server, _) = connect(&configs(suite), b"bye");
        client.tls.send_close_notify();
        client.send(b"");
        assert_eq!(read(&mut server, 4096), (b"bye".into(), Some(true)));
        write(&mut server, b"so long");
        server.shutdown().now_or_never().unwrap().unwrap();
        assert_eq!(client.receive().unwrap(), b"so long");
        assert!(client.tls.process_new_packets().unwrap().peer_has_closed());

        let (client, mut server, _) = connect(&configs(suite), b"cut");
        drop(client);
        assert_eq!(read(&mut server, 4096), (b"cut".into(), Some(false)));
    }
}

#[test]
fn a_record_that_is_changed_in_any_byte_or_repeated_ends_the_connection() {
    for configs in suites().map(configs) {
        for position in 0.. {
            let (mut client, mut server, _) = connect(&configs, b"");
            let (good, mut bad) = (client.records(b"good"), client.records(b"evil"));
            match bad.get_mut(position) {
                Some(byte) => *byte ^= 1,
                None => bad.clone_from(&good),
            }
            write(&mut client.pipe, &[&good, &bad, &[0; 256][..]].concat());
            assert_eq!(read(&mut server, 4096), (b"good".into(), Some(false)), "{position}");
            assert!(matches!(client.receive(), Err(rustls::Error::AlertReceived(_))));
            if bad == good {
                break;
            }
        }
    }
}

#[test]
fn authentic_records_are_held_to_the_protocol() {
    use AlertDescription::{
        DecodeError, IllegalParameter, InternalError, NoRenegotiation, RecordOverflow, UnexpectedMessage,
    };
    use ContentType::{Alert, ApplicationData, ChangeCipherSpec, Handshake, Unknown};

    let end = |suite: SupportedCipherSuite, records: &[(ContentType, &[u8])]| {
        let (server, client) = configs(suite);
        let mut client = Arc::unwrap_or_clone(client);
        client.enable_secret_extraction = true;
        let (mut client, mut server, _) = connect(&(server, Arc::new(client)), b"");
        let secret = suite.tls13().map(|_| rustls::crypto::tls13::OkmBlock::new(&[]));
        let mut keys = Keys::new(client.tls.dangerous_extract_secrets().unwrap().tx, secret).unwrap();
        let mut bytes = Vec::new();
        for (kind, content) in records {
            keys.seal(*kind, content, &mut bytes);
        }
        write(&mut client.pipe, &bytes);
        read(&mut server, 4096);
        server.ended_by
    };
    let tls13 = |records: &[(ContentType, &[u8])]| end(cipher_suite::TLS13_AES_128_GCM_SHA256, records);
    assert_eq!(
        tls13(&[(Handshake, &[24, 0]), (Handshake, &[0, 1]), (Handshake, &[1])]),
        None
    );
    assert_eq!(
        tls13(&[(Handshake, &[24, 0]), (ApplicationData, b"x")]),
        Some(UnexpectedMessage)
    );
    assert_eq!(tls13(&[(Handshake, &[24, 0, 0, 1, 2])]), Some(IllegalParameter));
    assert_eq!(tls13(&[(Handshake, &[24, 0, 0, 1, 0, 24])]), Some(UnexpectedMessage));
    assert_eq!(tls13(&[(Handshake, &[24, 0, 0, 2, 0, 0])]), Some(DecodeError));
    assert_eq!(tls13(&[(Handshake, &[24]), (Handshake, &[0, 0, 0])]), Some(DecodeError));
    assert_eq!(tls13(&[(Handshake, &[4, 0, 0, 1, 0])]), Some(UnexpectedMessage));
    assert_eq!(tls13(&[(Handshake, &[])]), Some(UnexpectedMessage));
    assert_eq!(tls13(&[(ChangeCipherSpec, &[1])]), Some(UnexpectedMessage));
    // With padding, and nothing but padding.
    assert_eq!(tls13(&[(Unknown(0), b"x\x17\0\0")]), None);
    assert_eq!(tls13(&[(Unknown(0), b"\0\0")]), Some(UnexpectedMessage));
    assert_eq!(tls13(&[(ApplicationData, &[][..]); 32]), None);
    assert_eq!(tls13(&[(ApplicationData, &[][..]); 33]), Some(UnexpectedMessage));
    assert_eq!(tls13(&[(ApplicationData, &[1; 16_385])]), Some(RecordOverflow));
    assert_eq!(tls13(&[(ApplicationData, &[1; 20_000])]), Some(RecordOverflow));
    assert_eq!(tls13(&[(Alert, &[1])]), Some(DecodeError));
    assert_eq!(tls13(&[(Alert, &[1, 90])]), None);
    assert_eq!(tls13(&[(Alert, &[1, 80])]), Some(InternalError));
    let tls12 = suites().last().unwrap();
    assert_eq!(end(tls12, &[(Alert, &[1, 80])]), None);
    assert_eq!(end(tls12, &[(Handshake, &[1, 0, 0, 0])]), Some(NoRenegotiation));
}

#[test]
fn change_cipher_spec_after_the_handshake_is_unexpected() {
    let (mut client, mut server, _) = connect(&configs(cipher_suite::TLS13_AES_128_GCM_SHA256), b"");
    write(&mut client.pipe, &[20, 3, 3, 0, 1, 1]);
    assert_eq!(read(&mut server, 64).1, Some(false));
    assert_eq!(server.ended_by, Some(AlertDescription::UnexpectedMessage));
}

#[test]
fn a_peer_that_does_not_read_blocks_writes_and_loses_nothing() {
    let (mut client, mut server, _) = connect(&configs(cipher_suite::TLS13_AES_128_GCM_SHA256), b"");
    let mut written = 0;
    while let Some(length) = server.write(&[7; 5000]).now_or_never() {
        written += length.unwrap();
        assert!(written < PIPE_BYTES + WRITE_BYTES_MAX);
    }
    assert!(server.flush().now_or_never().is_none());
    let received = client.receive().unwrap().len();
    server.flush().now_or_never().unwrap().unwrap();
    assert_eq!(received + client.receive().unwrap().len(), written);
}

#[test]
fn only_a_client_without_a_faster_group_gets_p384() {
    use kx_group::{SECP256R1, SECP384R1, X25519};

    for suite in suites() {
        for (kx_groups, expected) in [
            (vec![SECP384R1, X25519], NamedGroup::X25519),
            (vec![SECP384R1, SECP256R1], NamedGroup::secp256r1),
            (vec![SECP256R1, X25519], NamedGroup::secp256r1),
            (vec![SECP384R1], NamedGroup::secp384r1),
        ] {
            let configs = both_sides_with(CryptoProvider {
                cipher_suites: vec![suite],
                kx_groups,
                ..ring::default_provider()
            });
            let (client, mut server, _) = connect(&configs, b"hello");
            assert_eq!(client.tls.negotiated_key_exchange_group().unwrap().name(), expected);
            assert_eq!(read(&mut server, 64).0, b"hello");
        }
    }
}

#[test]
fn what_is_no_client_hello_gets_an_alert_at_once() {
    let (config, _) = configs(cipher_suite::TLS13_AES_128_GCM_SHA256);
    for bytes in [
        &b"<stream:stream"[..],
        &[22, 3, 1, 255, 255],
        &[22, 3, 1, 0, 4, 1, 0, 0, 0],
    ] {
        let (mut pipe, far) = tokio::io::duplex(PIPE_BYTES);
        write(&mut pipe, bytes);
        assert!(Accept::new(Arc::clone(&config), far).now_or_never().unwrap().is_err());
        assert!(matches!(read(&mut pipe, 64).0[..], [21, 3, _, 0, 2, FATAL, _]));
    }
}
