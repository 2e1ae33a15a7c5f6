//! OpenSSL as the client: every cipher, key updates, `close_notify`, and the choice of a group.

use std::process::Stdio;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::Command;

use crate::broker::{Broker, PATIENCE};

const HEADER: &[u8] =
    b"<stream:stream xmlns='jabber:client' xmlns:stream='http://etherx.jabber.org/streams' to='localhost' version='1.0'>";

async fn read_until(from: &mut (impl AsyncRead + Unpin), expected: &str) {
    let mut seen = Vec::new();
    while !seen.ends_with(expected.as_bytes()) {
        match tokio::time::timeout(PATIENCE, from.read_u8()).await {
            Ok(Ok(byte)) => seen.push(byte),
            _ => panic!("no {expected:?} in {}", String::from_utf8_lossy(&seen)),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn openssl_gets_x25519_updates_keys_and_is_told_of_the_end() {
    let broker = Broker::start().await;
    for flags in [
        "-tls1_3 -ciphersuites TLS_AES_128_GCM_SHA256 -record_padding 512",
        "-tls1_3 -ciphersuites TLS_AES_256_GCM_SHA384",
        "-tls1_3 -ciphersuites TLS_CHACHA20_POLY1305_SHA256",
        "-tls1_2 -cipher ECDHE-ECDSA-AES128-GCM-SHA256",
        "-tls1_2 -cipher ECDHE-ECDSA-AES256-GCM-SHA384",
        "-tls1_2 -cipher ECDHE-ECDSA-CHACHA20-POLY1305",
    ] {
        let arguments = format!(
            "s_client -brief -state -groups P-384:X25519:P-256 {flags} -connect {}",
            broker.c2s_tls()
        );
        let mut client = Command::new("openssl")
            .args(arguments.split(' '))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        let (input, output) = (client.stdin.as_mut().unwrap(), client.stdout.as_mut().unwrap());
        let log = client.stderr.as_mut().unwrap();
        read_until(log, "X25519").await;
        input.write_all(HEADER).await.unwrap();
        read_until(output, "</stream:features>").await;
        if flags.starts_with("-tls1_3") {
            input.write_all(b"K\n").await.unwrap();
            read_until(log, "KEYUPDATE").await;
        }
        input.write_all(b"</stream:stream>").await.unwrap();
        read_until(output, "</stream:stream>").await;
        read_until(log, "alert read:warning:close notify").await;
    }
}
