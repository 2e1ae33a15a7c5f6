//! The registration interface of LwM2M: register, update and de-register.

use std::{sync::Arc, time::Duration};

use coap_lite::{CoapOption, Packet, RequestType, ResponseType, link_format::LinkFormatParser};
use heronry_gateway::{ErrorKind, Session};
use tokio::sync::{oneshot, watch};
use tokio_util::sync::CancellationToken;

use super::{Path, device::Device};
use crate::{
    Server,
    link::Link,
    lock,
    message::{Failure, PacketExt, response},
    random,
    request::Request,
};

const DEFAULT_LIFETIME: Duration = Duration::from_secs(86_400);

/// What a device says about itself.
#[derive(Clone, PartialEq)]
pub(super) struct Description {
    pub(super) endpoint: Option<String>,
    pub(super) lifetime: Duration,
    pub(super) objects: Vec<Path>,
}

impl Description {
    /// What the request leaves out stays as it is.
    fn updated(mut self, request: &Request) -> Result<Self, Failure> {
        let invalid = |text| Failure::of(ErrorKind::BadRequest, text);
        if let Some(seconds) = request.parameter("lt") {
            let seconds: u32 = seconds.parse().map_err(|_| invalid("lt is not a number of seconds"))?;
            // Zero means that the registration does not expire.
            self.lifetime = Duration::from_secs(if seconds == 0 { u32::MAX } else { seconds }.into());
        }
        if !request.packet.payload.is_empty() {
            self.objects =
                objects(&request.packet.payload).ok_or_else(|| invalid("the payload is not in link format"))?;
        }
        Ok(self)
    }
}

fn objects(links: &[u8]) -> Option<Vec<Path>> {
    let links = LinkFormatParser::new(str::from_utf8(links).ok()?)
        .collect::<Result<Vec<_>, _>>()
        .ok()?;
    Some(
        links
            .into_iter()
            .filter_map(|(target, _)| Path::parse(target))
            .collect(),
    )
}

/// A device's registration. Dropping it ends the registration.
pub(crate) struct Registration {
    server: Arc<Server>,
    session: Session,
    location: String,
    description: watch::Sender<Description>,
    ended: CancellationToken,
    /// Holds back requests to the device until the response to its registration is on its way.
    gate: Option<oneshot::Sender<()>>,
}

impl Registration {
    pub(crate) async fn new(
        server: &Arc<Server>,
        link: &Link,
        session: &Session,
        request: &Request,
    ) -> Result<Self, Failure> {
        if request.method != RequestType::Post {
            return Err(Failure::method("POST"));
        }
        let endpoint = request.parameter("ep").map(str::to_owned);
        let description = Description {
            endpoint,
            lifetime: DEFAULT_LIFETIME,
            objects: Vec::new(),
        };
        let (description, updates) = watch::channel(description.updated(request)?);
        let commands = session.messages().await?;
        let device = Device::new(server, link, session);
        let (gate, responded) = oneshot::channel();
        let ended = CancellationToken::new();
        let guard = ended.clone().drop_guard();
        tokio::spawn(ended.clone().run_until_cancelled_owned(async move {
            let _guard = guard;
            let _ = responded.await;
            device.run(updates, commands).await;
        }));
        if let Some(earlier) = lock(&server.directory.registered).insert(session.account().clone(), ended.clone()) {
            earlier.cancel();
        }
        Ok(Self {
            server: server.clone(),
            session: session.clone(),
            location: format!("rd/{:016x}", u64::from_be_bytes(random())),
            description,
            ended,
            gate: Some(gate),
        })
    }

    pub(crate) fn created(&self) -> Packet {
        response(ResponseType::Created).with_path(CoapOption::LocationPath, &self.location)
    }

    pub(crate) fn responded(&mut self) {
        self.gate = None;
    }

    pub(crate) fn update(&self, request: &Request) -> Result<Packet, Failure> {
        match request.method {
            RequestType::Post => {
                let description = self.description.borrow().clone();
                self.description.send_replace(description.updated(request)?);
                Ok(response(ResponseType::Changed))
            }
            RequestType::Delete => {
                self.ended.cancel();
                Ok(response(ResponseType::Deleted))
            }
            _ => Err(Failure::method("POST or DELETE")),
        }
    }

    pub(crate) fn is_at(&self, path: &str) -> bool {
        self.location == path && !self.ended.is_cancelled() && !self.session.is_closed()
    }

    pub(crate) fn session(&self) -> &Session {
        &self.session
    }

    pub(crate) async fn ended(&self) {
        self.ended.cancelled().await;
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.ended.cancel();
        let mut registered = lock(&self.server.directory.registered);
        if registered
            .get(self.session.account())
            .is_some_and(CancellationToken::is_cancelled)
        {
            registered.remove(self.session.account());
        }
    }
}

#[cfg(test)]
mod tests {
    proptest::proptest! {
        #[test]
        fn no_list_of_links_causes_a_panic(links in r#"<[<>/,;="\\3é ]{0,12}"#) {
            super::objects(links.as_bytes());
        }
    }
}
