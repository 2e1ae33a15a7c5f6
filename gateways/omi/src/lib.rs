//! The O-MI gateway: topics as an O-DF tree, for QLM, O-MI 1.0 and O-MI 2.0, and a client for partners' nodes.
//!
//! A `transport` parses an `envelope` and logs its sender in. `node` hands each request to `topics`, `subscription`,
//! `device` or `partner`. What outlives a request is in the broker: a `ticket` if the client polls, a job if it has
//! named a `callback`.

mod callback;
mod config;
mod device;
mod dialect;
mod envelope;
mod node;
mod odf;
mod partner;
mod subscription;
mod syntax;
mod ticket;
mod time;
mod topics;
mod transport;

use futures::future::BoxFuture;
use heronry_gateway::{Gateway, StartError};

pub use self::{
    config::{Config, DeviceAccess},
    partner::Partners,
};

/// Opens the listeners, connects the component, and starts to mirror partners.
///
/// # Errors
/// An address cannot be bound, or [`Config::check`] fails.
#[inline(never)]
pub fn start<'a>(config: &'a Config, gateway: &'a Gateway) -> BoxFuture<'a, Result<(), StartError>> {
    Box::pin(async move {
        let (component, stanzas) = config.component()?.map(|options| gateway.component(options)).unzip();
        let node = node::Node::new(gateway, config, component.clone())?;
        let router = transport::http::router(node.clone());
        gateway.serve("gateway.omi.listen", &config.listen, false, router.clone())?;
        gateway.serve("gateway.omi.listen_tls", &config.listen_tls, true, router)?;
        if let Some((component, stanzas)) = component.zip(stanzas) {
            gateway.spawn(transport::xmpp::serve(node.clone(), component, stanzas));
        }
        partner::start_mirrors(&node);
        Ok(())
    })
}
