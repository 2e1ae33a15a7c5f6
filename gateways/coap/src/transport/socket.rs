//! UDP sockets that answer from the address that a request was sent to (RFC 7252 §5.3.2), also when bound to a
//! wildcard.

use std::{
    io::{self, IoSlice, IoSliceMut},
    net::{IpAddr, Ipv4Addr, SocketAddr},
    os::fd::AsRawFd as _,
};

use nix::{
    libc::{in_addr, in_pktinfo, in6_addr, in6_pktinfo},
    sys::socket::{
        ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt, sockopt,
    },
};
use tokio::{io::Interest, net::UdpSocket};

pub(super) struct Socket(UdpSocket);

/// Both ends of an exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Ends {
    pub(super) client: SocketAddr,
    /// `None` leaves the choice to the operating system.
    own: Option<IpAddr>,
}

/// Room for one control message, aligned for its header.
#[repr(align(8))]
struct Control([u8; 64]);

impl Socket {
    pub(super) async fn bind(address: SocketAddr) -> io::Result<Self> {
        let socket = UdpSocket::bind(address).await?;
        match address.ip() {
            ip if !ip.is_unspecified() => {}
            IpAddr::V4(_) => setsockopt(&socket, sockopt::Ipv4PacketInfo, &true)?,
            IpAddr::V6(_) => setsockopt(&socket, sockopt::Ipv6RecvPacketInfo, &true)?,
        }
        Ok(Self(socket))
    }

    /// The length of the next datagram, and its ends. Cancel safe.
    pub(super) async fn receive(&self, buffer: &mut [u8]) -> io::Result<(usize, Ends)> {
        let receive = || -> io::Result<_> {
            let (mut parts, mut control) = ([IoSliceMut::new(buffer)], Control([0; 64]));
            let fd = self.0.as_raw_fd();
            let message = recvmsg::<SockaddrStorage>(fd, &mut parts, Some(&mut control.0[..]), MsgFlags::empty())?;
            let client = message.address.and_then(|address| {
                let v4 = address.as_sockaddr_in().map(|v4| SocketAddr::from(*v4));
                v4.or_else(|| address.as_sockaddr_in6().map(|v6| SocketAddr::from(*v6)))
            });
            let own = message.cmsgs()?.find_map(|control| match control {
                ControlMessageOwned::Ipv4PacketInfo(info) => {
                    Some(IpAddr::from(Ipv4Addr::from(info.ipi_spec_dst.s_addr.to_ne_bytes())))
                }
                ControlMessageOwned::Ipv6PacketInfo(info) => Some(IpAddr::from(info.ipi6_addr.s6_addr)),
                _ => None,
            });
            let ends = Ends {
                client: client.ok_or(io::ErrorKind::InvalidData)?,
                own: own.filter(|own| !own.to_canonical().is_multicast()),
            };
            Ok((message.bytes, ends))
        };
        self.0.async_io(Interest::READABLE, receive).await
    }

    pub(super) async fn send(&self, datagram: &[u8], ends: Ends) -> io::Result<()> {
        let send = |control: &[ControlMessage<'_>]| -> io::Result<()> {
            let (parts, client) = ([IoSlice::new(datagram)], SockaddrStorage::from(ends.client));
            sendmsg(self.0.as_raw_fd(), &parts, control, MsgFlags::empty(), Some(&client))?;
            Ok(())
        };
        let send_from_own = || match ends.own {
            None => send(&[]),
            Some(IpAddr::V4(own)) => send(&[ControlMessage::Ipv4PacketInfo(&in_pktinfo {
                ipi_ifindex: 0,
                ipi_spec_dst: in_addr {
                    s_addr: u32::from_ne_bytes(own.octets()),
                },
                ipi_addr: in_addr { s_addr: 0 },
            })]),
            Some(IpAddr::V6(own)) => send(&[ControlMessage::Ipv6PacketInfo(&in6_pktinfo {
                ipi6_addr: in6_addr { s6_addr: own.octets() },
                ipi6_ifindex: 0,
            })]),
        };
        self.0.async_io(Interest::WRITABLE, send_from_own).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The socket has the option that a wildcard gets, and stays on loopback.
    #[tokio::test]
    async fn an_answer_comes_from_the_address_in_its_ends() {
        let socket = Socket::bind(([127, 0, 0, 2], 0).into()).await.unwrap();
        setsockopt(&socket.0, sockopt::Ipv4PacketInfo, &true).unwrap();
        let (client, address) = (
            UdpSocket::bind("127.0.0.1:0").await.unwrap(),
            socket.0.local_addr().unwrap(),
        );
        client.send_to(b"?", address).await.unwrap();
        let (length, ends) = socket.receive(&mut [0; 8]).await.unwrap();
        assert_eq!(
            (length, ends.client, ends.own),
            (1, client.local_addr().unwrap(), Some(address.ip()))
        );
        let own = Some(IpAddr::from([127, 0, 0, 3]));
        socket.send(b"!", Ends { own, ..ends }).await.unwrap();
        assert_eq!(Some(client.recv_from(&mut [0; 8]).await.unwrap().1.ip()), own);
    }
}
