//! Things: a device with sensors and controls ([`Thing`]), and the party that claims, reads and controls it
//! ([`Owner`]).
//!
//! Both use the service `things.DOMAIN` as registry (XEP-0347) and for access decisions (XEP-0324).
//! `docs/things/things-sdk.md` is the guide.

pub(crate) mod access;
mod device;
mod duration;
mod inbox;
mod jobs;
mod lock;
mod node;
mod owner;
mod remote;
mod routes;
mod subscriptions;
mod thing;
mod worker;

pub use heronry_xmpp::xep::iot::{
    Field, NodeRef, Selection, TagValue, Tags, Value,
    provisioning::{Action, Question, Rule, Scope},
    rights::{AnyRule, Rights, Standing},
    search::{Found, FoundThing, Search},
    sensor_data::Readout,
};

pub use self::{
    device::Parameter,
    jobs::Job,
    lock::Lock,
    node::Node,
    owner::{Listed, Owner},
    remote::{Order, Report, Reports, Trigger, Watch},
    thing::{RunningThing, Thing, ThingError},
};
use crate::{ConnectError, Options, jid::BareJid};

/// The element in which a thing reports on a published order.
const REPORT: &str = "report";

pub(crate) fn service_of(options: &Options) -> Result<BareJid, ConnectError> {
    heronry_xmpp::xep::iot::twin::service_of(options.account.domain()).ok_or(ConnectError::NoService)
}
