//! LwM2M: devices register at `/rd`, and the gateway reads, writes, executes and observes their resources.

mod command;
mod device;
mod fields;
mod registration;
mod remote;

use std::{collections::HashMap, sync::Mutex};

use heronry_gateway::{Gateway, Session, StartError};
use heronry_xmpp::jid::BareJid;
use tokio_util::sync::CancellationToken;

use crate::Lwm2m;

pub(crate) use registration::Registration;

/// The checked configuration, and the devices that are registered with this process.
pub(crate) struct Directory {
    observed: Vec<Path>,
    managers: Vec<BareJid>,
    /// Ends an account's registration when it registers again, usually from a new address.
    registered: Mutex<HashMap<BareJid, CancellationToken>>,
}

impl Directory {
    pub(crate) fn new(config: &Lwm2m, gateway: &Gateway) -> Result<Self, StartError> {
        let invalid =
            |key, value, what| StartError::Config(format!("gateway.coap.lwm2m.{key}: `{value}` is not {what}"));
        let observed = config
            .observe
            .iter()
            .map(|path| Path::parse(path).ok_or_else(|| invalid("observe", path, "a path such as /3303/0/5700")));
        let managers = config.managers.iter().map(|name| {
            gateway
                .account(name)
                .map_err(|_| invalid("managers", name, "an account"))
        });
        Ok(Self {
            observed: observed.collect::<Result<_, _>>()?,
            managers: managers.collect::<Result<_, _>>()?,
            registered: Mutex::default(),
        })
    }
}

/// Object, instance, resource and resource instance, as far as given, without a leading slash.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Path(String);

impl Path {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let text = text.strip_prefix('/').unwrap_or(text);
        let is_id = |segment: &str| segment.parse::<u16>().is_ok_and(|id| id.to_string() == segment);
        (text.split('/').count() <= 4 && text.split('/').all(is_id)).then(|| Self(text.to_owned()))
    }

    fn object(&self) -> Option<&str> {
        self.0.split('/').next()
    }

    fn is_resource(&self) -> bool {
        self.0.split('/').count() >= 3
    }
}

/// The topic for a path of the session's own device.
pub(crate) fn topic(session: &Session, path: &str) -> String {
    let name = session.account().as_str().split('@').next().unwrap_or_default();
    format!("lwm2m/{name}/{path}")
}
