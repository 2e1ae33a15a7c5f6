//! Connections that a load balancer passes on (PROXY protocol).

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use crate::{admission::OPEN, process::Place};

/// What comes of a connection that begins with these bytes and a stream header: the broker's answer, empty when it
/// hangs up.
async fn answered(place: &Place, before: &[u8]) -> String {
    let mut socket = TcpStream::connect((place.ip, 5222)).await.unwrap();
    let (first, rest) = before.split_at(before.len() / 2);
    // It may come in parts.
    socket.write_all(first).await.unwrap();
    tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    let _ = socket.write_all(&[rest, OPEN.as_bytes()].concat()).await;
    let mut answer = Vec::new();
    let features = "</stream:features>".as_bytes();
    let mut buffer = [0; 4096];
    while !answer.windows(features.len()).any(|window| window == features) {
        match socket.read(&mut buffer).await {
            Ok(0) | Err(_) => break,
            Ok(read) => answer.extend_from_slice(&buffer[..read]),
        }
    }
    String::from_utf8(answer).unwrap()
}

fn version_2(address: [u8; 4]) -> Vec<u8> {
    let mut header = b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c".to_vec();
    header.extend(address);
    header.extend([127, 0, 0, 1, 0x12, 0x34, 0x14, 0x66]);
    header
}

#[tokio::test]
async fn a_proxy_says_whose_connection_it_is() {
    let place = Place::new().with(&["--set=edge.proxies=127.0.0.0/8", "--set=edge.banned=192.0.2.7"]);
    let _broker = place.start();
    let welcome = |answer: &str| answer.contains("<stream:features>");
    assert!(welcome(
        &answered(&place, b"PROXY TCP4 192.0.2.8 127.0.0.1 4660 5222\r\n").await
    ));
    assert!(welcome(&answered(&place, &version_2([192, 0, 2, 8])).await));
    // It looks whether somebody is there.
    assert!(welcome(&answered(&place, b"PROXY UNKNOWN\r\n").await));
    // Banned is the device, not the proxy.
    assert_eq!(
        answered(&place, b"PROXY TCP4 192.0.2.7 127.0.0.1 4660 5222\r\n").await,
        ""
    );
    assert_eq!(answered(&place, &version_2([192, 0, 2, 7])).await, "");
    // Whoever does not say it is not let in as the proxy.
    assert_eq!(answered(&place, b"").await, "");
}

#[tokio::test]
async fn nobody_else_is_believed() {
    let place = Place::new().with(&["--set=edge.proxies=192.0.2.0/24"]);
    let _broker = place.start();
    let answer = answered(&place, b"PROXY TCP4 192.0.2.8 127.0.0.1 4660 5222\r\n").await;
    assert!(!answer.contains("<stream:features>"), "{answer}");
    assert!(answered(&place, b"").await.contains("<stream:features>"));
}
