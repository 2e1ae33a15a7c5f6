//! Routing of a one-time request: to the topics here, to devices, or to the nodes of its `nodeList`.

use std::collections::BTreeMap;

use heronry_gateway::{Error, ErrorKind};
use heronry_xmpp::jid::{BareJid, Jid};
use percent_encoding::percent_decode_str;
use tokio::time::timeout;

use super::Exchange;
use crate::{
    callback::parse_jid,
    device,
    envelope::{Envelope, Msg, Outcome, Request, Verb},
    odf::Path,
    partner,
    syntax::bad_request,
    topics,
};

/// Devices of one request. More: 400.
const DEVICES_MAX: usize = 64;

/// What the URI of a node or a callback names.
pub(super) enum Target {
    Url,
    Jid(Jid),
    /// A pubsub service and a node (XEP-0060 §12.21).
    Topic(Jid, String),
}

impl Target {
    pub(super) fn parse(uri: &str) -> Result<Self, Error> {
        let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
        match uri.split_once(':') {
            Some(("http" | "https", _)) => Ok(Self::Url),
            Some(("xmpp", rest)) => Ok(match rest.split_once("?;node=") {
                Some((service, topic)) => Self::Topic(parse_jid(&decoded(service))?, decoded(topic)),
                None => Self::Jid(parse_jid(&decoded(rest))?),
            }),
            _ => Err(bad_request("a node or callback must be an http, https or xmpp URI")),
        }
    }
}

pub(super) fn is_local(request: &Request) -> bool {
    request.nodes.is_empty() && !request.to_device && request.verb != Verb::Call
}

impl Exchange<'_> {
    /// The outcomes that are known now, and whether the ticket `id` waits for devices.
    pub(super) async fn route(self, id: &str, mut request: Request) -> Result<(Vec<Outcome>, bool), Error> {
        if is_local(&request) {
            return Ok((self.within_ttl(self.local(&request)).await, false));
        }
        // No node gets the list, so a request cannot travel in a circle.
        let nodes = std::mem::take(&mut request.nodes);
        let mut devices = if nodes.is_empty() {
            self.by_object(&request)?
        } else {
            BTreeMap::new()
        };
        let mut ready = Vec::new();
        for uri in nodes {
            let outcomes = self.within_ttl(self.at_node(&uri, &request, &mut devices)).await;
            ready.extend(outcomes.into_iter().map(|outcome| Outcome {
                node: Some(uri.clone()),
                piggyback: None,
                ..outcome
            }));
        }
        let mut queued = Vec::new();
        for (device, request) in devices {
            match timeout(self.deadline.remaining(), self.answer_at_once(&device, &request)).await {
                Ok(Some(outcome)) => ready.push(outcome),
                Ok(None) => queued.push((device, request)),
                Err(_) => ready.push(Outcome::expired().of_device(device.as_str())),
            }
        }
        if queued.is_empty() {
            return Ok((ready, false));
        }
        device::submit(&self.node.gateway, self.session, id, self.deadline, queued).await?;
        Ok((ready, true))
    }

    /// The answer of the device's twin, or the broker's refusal; `None` if the request may wait for the device.
    async fn answer_at_once(self, device: &BareJid, request: &Request) -> Option<Outcome> {
        if let Some(outcome) = device::ask_thing(self.session, device, request).await {
            return Some(outcome);
        }
        let refusal = device::rights::check(self.session, device, request).await.err()?;
        Some(Outcome::from(refusal).of_device(device.as_str()))
    }

    pub(super) async fn local(self, request: &Request) -> Result<Vec<Outcome>, Error> {
        match (&request.msg, request.verb) {
            (Some(Msg::Other { format, .. }), _) => {
                let path = Path::default()
                    .object(self.session.account().local().unwrap_or_default())
                    .item(format);
                topics::exchange_opaque(&self.session.topic(path.as_str())?, request).await
            }
            (_, Verb::Write) => topics::write(self.session, request.tree()?).await,
            (_, Verb::Delete) => topics::delete(self.session, request.tree()?).await,
            _ => topics::read(self.session, request.tree()?, request.query).await,
        }
    }

    /// A device is only added to `devices`.
    async fn at_node(
        self,
        uri: &str,
        request: &Request,
        devices: &mut BTreeMap<BareJid, Request>,
    ) -> Result<Vec<Outcome>, Error> {
        match Target::parse(uri)? {
            Target::Url => {
                let envelope = Envelope::request(self.dialect, self.ttl, request.clone());
                partner::forward(self.node, self.session.account(), uri, envelope).await
            }
            Target::Topic(service, name) => match self.session.topic(&name)? {
                topic if *topic.node().service().address() == service => topics::exchange_opaque(&topic, request).await,
                _ => Err(Error::new(
                    ErrorKind::NotFound,
                    "this is not the pubsub service of the account's domain",
                )),
            },
            Target::Jid(jid) => {
                devices.insert(self.device(jid.bare_str())?, request.clone());
                Ok(Vec::new())
            }
        }
    }

    /// Each top-level Object is the account of that name, and gets its part of the request.
    fn by_object(self, request: &Request) -> Result<BTreeMap<BareJid, Request>, Error> {
        let trees = request.tree().map(|tree| tree.split()).unwrap_or_default();
        if !(1..=DEVICES_MAX).contains(&trees.len()) {
            return Err(bad_request(format!(
                "name 1 to {DEVICES_MAX} devices, as Objects or in a nodeList"
            )));
        }
        let (mut devices, template) = (
            BTreeMap::new(),
            Request {
                msg: None,
                ..request.clone()
            },
        );
        for (name, tree) in trees {
            let part = Request {
                msg: Some(Msg::Odf(tree)),
                ..template.clone()
            };
            if devices.insert(self.device(&name)?, part).is_some() {
                return Err(bad_request("two Objects name the same device"));
            }
        }
        Ok(devices)
    }

    fn device(self, name: &str) -> Result<BareJid, Error> {
        let account = match name.contains('@') {
            true => self.node.gateway.account(name),
            false => self
                .node
                .gateway
                .account(&format!("{name}@{}", self.session.account().domain())),
        };
        account.map_err(|error| Error {
            kind: ErrorKind::NotFound,
            ..error
        })
    }
}
