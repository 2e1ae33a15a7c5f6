//! Early stanzas for a caller that has only [`OpenSession::unread`] to find them in.
//!
//! Such a caller counts them, while the server counts from `<enabled/>` on (XEP-0198 §4). So a second session of the
//! account sends one *filler* for each, which the server counts and the caller never sees.

use bytes::{Bytes, BytesMut};
use heronry_xmpp::{
    hex,
    jid::FullJid,
    xml::{CLIENT, Element, Frame, Framer},
};
use tokio::{io::AsyncReadExt as _, time::timeout};
use tracing::warn;

use crate::{
    connection::{OpenSession, Opened, Transport, early_bytes_max, limits, random, say},
    error::ConnectError,
    options::Options,
};

impl Opened {
    /// The session with its early stanzas in front of `unread`. If their fillers do not come within
    /// `connect_timeout`, the session is ended: the caller's count would confirm stanzas that it has not got.
    pub(crate) async fn with_early_unread(mut self, options: &Options) -> OpenSession {
        if self.early.is_empty() {
            return self.session;
        }
        let mut input = BytesMut::from(&self.session.unread[..]);
        if self.is_counted {
            let stanzas = self.early.len();
            let filling = Box::pin(fill(&mut self.session, &mut input, stanzas, options));
            let filled = timeout(options.connect_timeout, filling).await;
            if let Err(error) = filled.unwrap_or(Err(ConnectError::Timeout)) {
                warn!(stanzas, %error, "the session ends after its early stanzas: use OpenSession::resume_or_open");
                self.session.resumable = None;
                // If the socket is broken, the caller will read that.
                let _ = say(&mut self.session.transport, b"</stream:stream>").await;
            }
        }
        self.early.push(input.freeze());
        self.session.unread = Bytes::from(self.early.concat());
        self.session
    }
}

/// Has the `missing` fillers sent, and reads all else into `input` until they have come.
async fn fill(
    session: &mut OpenSession,
    input: &mut BytesMut,
    mut missing: usize,
    options: &Options,
) -> Result<(), ConnectError> {
    let mut id = [0; 12];
    random(&mut id);
    let id = hex::encode(&id);
    let _sender = send_fillers(&session.jid, &id, missing, options).await?;
    let (mut framer, mut framed) = (Framer::headless(), 0);
    while missing > 0 {
        let mut rest = &input[framed..];
        let frame = framer.next(&mut rest, &limits(options));
        framed = input.len() - rest.len();
        match frame {
            Ok(Some(Frame::Element(bytes))) if bytes.windows(id.len()).any(|it| it == id.as_bytes()) => {
                input.copy_within(framed.., framed - bytes.len());
                input.truncate(input.len() - bytes.len());
                framed -= bytes.len();
                missing -= 1;
            }
            Ok(Some(_)) => {}
            Ok(None) if framed > early_bytes_max(options) => return Err(ConnectError::Protocol("a flood of stanzas")),
            Ok(None) if matches!(session.transport.read_buf(input).await, Ok(1..)) => {}
            // The stream has ended, and the caller will read why.
            Ok(None) | Err(_) => return Err(ConnectError::Closed),
        }
    }
    Ok(())
}

/// A filler is the result of no request, so a caller that does get a late one ignores it (RFC 6120 §8.2.3).
async fn send_fillers(to: &FullJid, id: &str, count: usize, options: &Options) -> Result<Transport, ConnectError> {
    // Neither the resource nor the user agent of XEP-0388 may be the same, or this session would replace the other.
    let options = Options {
        resource: None,
        sasl2: false,
        stream_management: false,
        ..options.clone()
    };
    let mut transport = OpenSession::resume_or_open(&options, None, 0).await?.session.transport;
    let filler = Element::new("iq", CLIENT)
        .with_attr("type", "result")
        .with_attr("id", id)
        .with_attr("to", to.as_str());
    let said = say(&mut transport, &filler.to_bytes().repeat(count)).await;
    said.map(|()| transport).map_err(ConnectError::Lost)
}
