//! Remotes: the gateway as an application at a foreign CSE or SCL.
//!
//! Each exported topic and each imported container is a task that one process of the cluster runs. After an error the
//! frame starts it again, and it creates whatever the remote has lost.

use std::{sync::Arc, time::Duration};

use axum::http::StatusCode;
use heronry_gateway::{Credentials, Error, ErrorKind, Feed, Outgoing, Protocol, Session, Value};
use heronry_xmpp::hex;
use serde_json::json;
use subtle::ConstantTimeEq;

use crate::{
    Remote, Result, Service, Standard, etsi,
    http::{Failure, Request, escape_path},
    not_found, onem2m,
    tree::{Event, Kind, is_name},
};

/// The first segment of the URLs to which remotes send notifications.
pub(crate) const NOTIFY: &str = "notify";
/// How often a subscription is created again, in case the remote has dropped it.
const RESUBSCRIBE_INTERVAL: Duration = Duration::from_secs(60);
/// oneM2M's status for an originator that has already registered.
const ALREADY_REGISTERED: &str = "4117";

/// One topic that goes to a remote, or one container that comes from it.
#[derive(Clone)]
struct Bridge {
    service: Arc<Service>,
    path: String,
}

pub(crate) fn start(service: &Arc<Service>) {
    let remote @ Remote { name, .. } = &service.config.remote;
    for topic in &remote.export {
        let bridge = Bridge::new(service, topic);
        service
            .gateway
            .singleton(&format!("onem2m/export/{name}/{topic}"), move || {
                bridge.clone().export()
            });
    }
    for container in &remote.import {
        let bridge = Bridge::new(service, container);
        service
            .gateway
            .singleton(&format!("onem2m/import/{name}/{container}"), move || {
                bridge.clone().import()
            });
    }
}

/// Publishes what a remote reports. The signature in the URL authenticates it.
pub(crate) async fn notified(service: &Arc<Service>, request: &Request) -> Result<(), Failure> {
    let [_, signature, path @ ..] = &*request.segments else {
        return Err(not_found().into());
    };
    let bridge = Bridge::new(service, &path.join("/"));
    let is_imported = bridge.remote().import.contains(&bridge.path);
    if !is_imported || !bool::from(bridge.sign("notify", "").as_bytes().ct_eq(signature.as_bytes())) {
        return Err(not_found().into());
    }
    let payloads = match bridge.remote().standard {
        Standard::OneM2m => onem2m::notified(request)?,
        Standard::Etsi => etsi::notified(request)?.into_iter().collect(),
    };
    let topic = bridge
        .login()
        .await?
        .topic(&format!("{}/{}", bridge.remote().name, bridge.path))?;
    for payload in &payloads {
        topic.publish(payload).await?;
    }
    Ok(())
}

impl Bridge {
    fn new(service: &Arc<Service>, path: &str) -> Self {
        Self {
            service: service.clone(),
            path: path.to_owned(),
        }
    }

    async fn export(self) -> Result<()> {
        let (gateway, topic) = (&self.service.gateway, self.login().await?.topic(&self.path)?);
        topic.ensure().await?;
        let mut feed = Feed::open(
            &topic,
            gateway.store("onem2m-export"),
            &format!("{}/{}", self.remote().name, self.path),
        )
        .await?;
        let container = self.create_container(self.register().await?).await?;
        loop {
            match self.create_instance(&container, &feed.next().await?).await {
                Err(error) if error.kind == ErrorKind::BadRequest => {
                    tracing::warn!(%error, topic = self.path, "an exported value is skipped");
                }
                result => result?,
            }
            feed.commit().await?;
        }
    }

    async fn import(self) -> Result<()> {
        let (public_url, path) = (
            self.service.config.public_url.trim_end_matches('/'),
            escape_path(&self.path),
        );
        let target = format!("{public_url}/{NOTIFY}/{}/{path}", self.sign("notify", ""));
        let (container, name) = (format!("{}/{path}", self.base()), self.sign("subscription", &target));
        loop {
            self.register().await?;
            let request = match self.remote().standard {
                Standard::OneM2m => {
                    let attributes = json!({ "nu": [target], "enc": { "net": [Event::ChildCreated as u8] } });
                    self.creation(&container, Kind::Subscription, &name, attributes)
                }
                Standard::Etsi => etsi::creation(
                    &format!("{container}/contentInstances"),
                    Kind::Subscription,
                    &name,
                    Some(&target),
                    None,
                ),
            };
            self.ensure(request).await?;
            tokio::time::sleep(RESUBSCRIBE_INTERVAL).await;
        }
    }

    /// Returns the URL of the gateway's application.
    async fn register(&self) -> Result<String> {
        let (base, name) = (self.base(), &self.remote().application);
        if self.remote().standard == Standard::Etsi {
            self.ensure(etsi::creation(base, Kind::Application, name, None, None))
                .await?;
            return Ok(format!("{base}/applications/{name}"));
        }
        let attributes = json!({ "api": "Nheronry", "rr": false, "srv": [onem2m::RELEASE] });
        self.ensure(self.creation(base, Kind::Application, name, attributes))
            .await?;
        Ok(format!("{base}/{name}"))
    }

    /// Returns the URL of the topic's container. oneM2M nests one for each level; ETSI M2M joins the levels with dots.
    async fn create_container(&self, mut url: String) -> Result<String> {
        let names: Vec<String> = self.path.split('/').map(resource_name).collect();
        if self.remote().standard == Standard::Etsi {
            let name = names.join(".");
            self.ensure(etsi::creation(&url, Kind::Container, &name, None, None))
                .await?;
            return Ok(format!("{url}/containers/{name}"));
        }
        for name in names {
            self.ensure(self.creation(&url, Kind::Container, &name, json!({})))
                .await?;
            url = format!("{url}/{name}");
        }
        Ok(url)
    }

    /// The name is derived from the value's ID and position, so that the remote can recognize a retry.
    async fn create_instance(&self, container: &str, value: &Value) -> Result<()> {
        let position = value.position.as_ref().map(ToString::to_string).unwrap_or_default();
        let name = self.sign("instance", &format!("{position} {}", value.id));
        let request = match self.remote().standard {
            Standard::OneM2m => self.creation(container, Kind::Instance, &name, onem2m::content(&value.payload)),
            Standard::Etsi => etsi::creation(container, Kind::Instance, &name, None, Some(&value.payload)),
        };
        self.ensure(request).await
    }

    fn creation(&self, parent: &str, kind: Kind, name: &str, mut attributes: serde_json::Value) -> Outgoing {
        attributes["rn"] = name.into();
        onem2m::creation(parent, &format!("C{}", self.remote().application), kind, &attributes)
    }

    /// Creates a resource unless it exists. `BadRequest` means that a retry would not help.
    async fn ensure(&self, mut request: Outgoing) -> Result<()> {
        if let Some(credentials) = &self.remote().credentials {
            request = request.header("authorization", credentials.expose());
        }
        let result = self
            .service
            .gateway
            .http()
            .configured()
            .send(&request)
            .await
            .and_then(|reply| {
                let registered = reply
                    .headers
                    .get("x-m2m-rsc")
                    .is_some_and(|code| code == ALREADY_REGISTERED);
                let kind = match reply.status {
                    status if status.is_success() || status == StatusCode::CONFLICT || registered => return Ok(()),
                    StatusCode::BAD_REQUEST | StatusCode::NOT_ACCEPTABLE | StatusCode::PAYLOAD_TOO_LARGE => {
                        ErrorKind::BadRequest
                    }
                    _ => ErrorKind::Unavailable,
                };
                Err(Error::new(
                    kind,
                    format!("the remote `{}` answered {}", self.remote().name, reply.status),
                ))
            });
        self.service
            .gateway
            .count(Protocol::OneM2m, result.as_ref().copied().map_err(|error| error.kind));
        result
    }

    async fn login(&self) -> Result<Session> {
        let Remote { account, password, .. } = self.remote();
        self.service
            .gateway
            .login(
                &Credentials::password(account, password.as_ref().map_or("", |password| password.expose())),
                None,
            )
            .await
    }

    fn sign(&self, purpose: &str, text: &str) -> String {
        let parts = [purpose, &self.remote().name, self.base(), &self.path, text];
        self.service.gateway.secret().sign("onem2m", &parts.map(str::as_bytes))
    }

    fn base(&self) -> &str {
        self.remote().url.trim_end_matches('/')
    }

    fn remote(&self) -> &Remote {
        &self.service.config.remote
    }
}

/// A level of a topic's name as a resource name: itself if possible, else `x-` and its bytes in hexadecimal.
fn resource_name(level: &str) -> String {
    if is_name(level) && !level.contains('.') && !level.starts_with("x-") {
        return level.to_owned();
    }
    format!("x-{}", hex::encode(level.as_bytes()))
}

#[cfg(test)]
mod tests {
    #[test]
    fn different_levels_have_different_resource_names() {
        assert_eq!(
            ["temp", "a b", "la", "", "x-"].map(super::resource_name),
            ["temp", "x-612062", "x-6c61", "x-", "x-782d"]
        );
    }
}
