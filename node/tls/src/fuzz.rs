//! Fuzz targets for what reads a stranger's TLS: the record layer, with rustls as the client, and the handshake.

use bolero::{TypeGenerator, check};
use futures::FutureExt as _;
use rustls::{ClientConnection, ContentType, ServerConfig, crypto::tls13::OkmBlock};
use std::sync::Arc;

use super::{
    Accept,
    record::{self, Keys},
    stream::tests::{Configs, configs, connect, read, suites, write},
};

/// What happens next on an established connection.
#[derive(Debug, TypeGenerator)]
enum Step {
    /// The client sends so many bytes, which arrive in packets of this size.
    Send(u16, u8),
    /// The server sends so many bytes.
    Answer(u16),
    UpdateKeys,
    /// The client's next record is changed at this place.
    Damage(u16, u8),
}

fn all_configs() -> Vec<Configs> {
    suites().map(configs).collect()
}

fn content(length: u16) -> Vec<u8> {
    (0..length / 2).map(|at| (at % 251) as u8).collect()
}

#[test]
fn fuzz_records() {
    let all = std::panic::AssertUnwindSafe(all_configs());
    let cases = check!().with_iterations(60).with_type::<(u8, u16, [Step; 8])>();
    cases.for_each(|(suite, at_once, steps)| {
        let (mut client, mut server, _) = connect(&all[usize::from(*suite) % all.len()], b"");
        let at_once = usize::from(*at_once) + 1;
        for step in steps {
            match *step {
                Step::Send(length, packet) => {
                    let (data, mut received) = (content(length), Vec::new());
                    for packet in client.records(&data).chunks(usize::from(packet).pow(2) + 1) {
                        write(&mut client.pipe, packet);
                        let (part, end) = read(&mut server, at_once);
                        assert_eq!(end, None);
                        received.extend(part);
                    }
                    assert!(received == data);
                }
                Step::Answer(length) => {
                    write(&mut server, &content(length));
                    assert!(client.receive().unwrap() == content(length));
                }
                // TLS 1.2 has none.
                Step::UpdateKeys => drop(client.tls.refresh_traffic_keys()),
                Step::Damage(place, bits) => {
                    let mut records = client.records(b"never read");
                    let place = usize::from(place) % records.len();
                    records[place] ^= bits.max(1);
                    // A changed length makes the server wait for more.
                    records.extend([0; 17 << 10]);
                    write(&mut client.pipe, &records);
                    return assert_eq!(read(&mut server, at_once), (Vec::new(), Some(false)));
                }
            }
        }
    });
}

/// A client that has the keys sends any type and content. Only application data comes out, in order.
#[test]
fn fuzz_authentic_records() {
    let extracting = |(server, client): Configs| {
        let mut client = Arc::unwrap_or_clone(client);
        client.enable_secret_extraction = true;
        (server, Arc::new(client))
    };
    let all = std::panic::AssertUnwindSafe(all_configs().into_iter().map(extracting).collect::<Vec<_>>());
    let cases = check!().with_iterations(200).with_type::<(u8, Vec<(u8, Vec<u8>)>)>();
    cases.for_each(|(suite, records)| {
        let (mut client, mut server, _) = connect(&all[usize::from(*suite) % all.len()], b"");
        let secret = (server.version() == rustls::ProtocolVersion::TLSv1_3).then(|| OkmBlock::new(&[]));
        let mut keys = Keys::new(client.tls.dangerous_extract_secrets().unwrap().tx, secret).unwrap();
        for (kind, content) in records {
            let (kind, mut bytes) = (ContentType::from(23 - kind % 8 / 2 * (kind % 2)), Vec::new());
            keys.seal(kind, content, &mut bytes);
            write(&mut client.pipe, &bytes);
            let (data, end) = read(&mut server, 100);
            if end.is_some() {
                return assert!(data.is_empty());
            }
            assert_eq!(
                data,
                if kind == ContentType::ApplicationData {
                    &content[..]
                } else {
                    &[]
                }
            );
        }
    });
}

/// A real `ClientHello` with changed bytes and a further extension, cut into records, and then anything. No handshake
/// succeeds, and the answer is whole records within the configured size.
#[test]
fn fuzz_accept() {
    let hello = |(server, client): Configs| {
        let mut hello = Vec::new();
        let mut client = ClientConnection::new(client, "localhost".try_into().unwrap()).unwrap();
        client.write_tls(&mut hello).unwrap();
        let mut server = ServerConfig::clone(&server);
        server.max_fragment_size = Some(512 + record::HEADER_BYTES);
        (Arc::new(server), hello.split_off(record::HEADER_BYTES))
    };
    let all = std::panic::AssertUnwindSafe(all_configs().into_iter().map(hello).collect::<Vec<_>>());
    let cases = check!().with_iterations(1000);
    let cases = cases.with_type::<(u8, [Option<(u16, u8)>; 3], Option<(u8, [u8; 2])>, u8, Vec<u8>)>();
    cases.for_each(|(suite, changes, extension, cut, rest)| {
        let (config, hello) = &all[usize::from(*suite) % all.len()];
        let mut hello = hello.clone();
        if let Some((kind, data)) = extension {
            add_extension(&mut hello, if kind % 2 == 0 { 28 } else { kind / 2 }, *data);
        }
        for (place, byte) in changes.iter().flatten() {
            let place = usize::from(*place) % hello.len();
            hello[place] = *byte;
        }
        let record = |part: &[u8]| [&record::header(ContentType::Handshake, part.len()), part].concat();
        let records: Vec<u8> = hello.chunks(usize::from(*cut) + 1).flat_map(record).collect();
        let (mut pipe, far) = tokio::io::duplex(1 << 20);
        let mut accept = Accept::new(Arc::clone(config), far);
        for part in [&records, rest] {
            write(&mut pipe, part);
            if let Some(result) = (&mut accept).now_or_never() {
                assert!(result.is_err());
                break;
            }
        }
        let mut answer = &read(&mut pipe, 4096).0[..];
        while !answer.is_empty() {
            let length = record::length(answer).unwrap().unwrap();
            // With content type and tag.
            assert!(length <= record::HEADER_BYTES + 512 + 17);
            answer = &answer[length..];
        }
    });
}

/// Appends an extension to a `ClientHello`, and corrects the two lengths around it (RFC 8446 §4.1.2).
fn add_extension(hello: &mut Vec<u8>, kind: u8, data: [u8; 2]) {
    let mut at = 4 + 34;
    at += 1 + usize::from(hello[at]);
    at += 2 + usize::from(hello[at + 1]);
    at += 1 + usize::from(hello[at]);
    hello.extend([0, kind, 0, 2, data[0], data[1]]);
    for at in [2, at] {
        let length = (hello.len() - at - 2) as u16;
        hello[at..at + 2].copy_from_slice(&length.to_be_bytes());
    }
}
