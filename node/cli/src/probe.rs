//! `heronry probe`: a probe of the admin port for images and services that have no HTTP client.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
    time::Duration,
};

use clap::{Args, ValueEnum};
use heronry_node_config::Config;

use super::{Failure, failure, say};

/// How long the broker may take to answer.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The longest answer that is read, bytes.
const ANSWER_BYTES_MAX: u64 = 16 << 20;

#[derive(Debug, Args)]
pub(super) struct ProbeArgs {
    /// What is asked
    #[arg(value_enum, default_value_t)]
    page: Page,
}

#[derive(Clone, Copy, Debug, Default, ValueEnum)]
enum Page {
    /// Whether another process in its place would do better
    #[default]
    Healthz,
    /// Whether clients can log in here
    Readyz,
}

/// Asks the broker that the configuration describes; it needs no token.
pub(super) fn run(args: &ProbeArgs, config: &Config) -> Result<(), Failure> {
    let path = match args.page {
        Page::Healthz => "/healthz",
        Page::Readyz => "/readyz",
    };
    get(path, config).map(say)
}

/// The text of a page of the admin port; a failure with code 1 unless its status is 200.
pub(super) fn get(path: &str, config: &Config) -> Result<String, Failure> {
    let address = config.admin_address();
    let ask = || {
        let mut socket = TcpStream::connect_timeout(&address, TIMEOUT)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        write!(socket, "GET {path} HTTP/1.0\r\n\r\n")?;
        let mut answer = String::new();
        socket.take(ANSWER_BYTES_MAX).read_to_string(&mut answer)?;
        std::io::Result::Ok(answer)
    };
    let answer = ask().map_err(|error| {
        Failure::new(
            failure::UNREACHABLE,
            format!("no broker answers at {address} ({error}): start one with `heronry run`"),
        )
    })?;
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or((&answer, ""));
    let body = body.trim_end();
    match head.split(' ').nth(1) {
        Some("200") => Ok(body.to_owned()),
        _ => Err(Failure::new(1, body.replace('\n', "; "))),
    }
}
