//! Proxied connections: a load balancer that speaks the PROXY protocol (versions 1 and 2) says first whose connection
//! it passes on. Bans, limits for each address and the log are about that address.
//!
//! Only the networks in `edge.proxies` are believed, and they have to say it: otherwise everybody behind them would be
//! one.

use std::{io, net::SocketAddr, time::Duration};

use heronry_cluster::bans::Network;
use proxy_header::{Error, ParseConfig, ProxyHeader};
use tokio::{io::AsyncReadExt as _, net::TcpStream};

/// The longest header, bytes: an address, and what proxies add to it.
const HEADER_BYTES_MAX: usize = 2048;

/// How long is waited for the rest of a header that came in part.
const PART: Duration = Duration::from_millis(5);

/// Whether an address is one of a proxy.
pub(super) fn is_proxy(proxies: &[Network], address: std::net::IpAddr) -> bool {
    let address = address.to_canonical();
    let within = |network: &Network| Network::new(address, network.prefix()).as_ref() == Some(network);
    proxies.iter().any(within)
}

/// Reads the header, and nothing of what follows. `None`: the proxy has opened the connection for itself, to see
/// whether somebody is there.
///
/// # Errors
/// What the operating system says, and `InvalidData` for anything that is no header.
pub(super) async fn client(stream: &mut TcpStream) -> io::Result<Option<SocketAddr>> {
    let mut bytes = [0; HEADER_BYTES_MAX];
    loop {
        let seen = stream.peek(&mut bytes).await?;
        if seen == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        match ProxyHeader::parse(&bytes[..seen], ParseConfig::default()) {
            Ok((header, length)) => {
                let client = header.proxied_address().map(|address| address.source);
                stream.read_exact(&mut bytes[..length]).await?;
                return Ok(client);
            }
            Err(Error::BufferTooShort) if seen < bytes.len() => tokio::time::sleep(PART).await,
            Err(error) => return Err(io::Error::new(io::ErrorKind::InvalidData, error.to_string())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proxies_are_those_in_the_networks() {
        let proxies = ["10.0.0.0/8", "2001:db8::1"].map(|network| network.parse().unwrap());
        let is = |address: &str| is_proxy(&proxies, address.parse().unwrap());
        assert!(is("10.1.2.3") && is("::ffff:10.1.2.3") && is("2001:db8::1"));
        assert!(!is("11.1.2.3") && !is("2001:db8::2") && !is("::1"));
        assert!(!is_proxy(&[], "10.1.2.3".parse().unwrap()));
    }
}
