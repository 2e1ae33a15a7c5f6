//! Deliveries: stanzas on their way to one device or to many.

use std::sync::Arc;

use super::{Conn, Origin};
use heronry_rows::Timestamp;
use heronry_xmpp::jid::FullJid;
use heronry_xmpp::stanza::Stanza;

/// One stanza on its way to a device.
#[derive(Clone, Debug)]
pub struct Delivery {
    /// Its number in the session, from 1.
    pub seq: u64,
    /// Its origin, by which the edge recognizes a repeat.
    pub origin: Origin,
    /// When it was accepted, in its shard's time; no two stanzas of a session share one.
    pub at: Timestamp,
    /// The stanza.
    pub stanza: Arc<Stanza>,
    /// Its addressee.
    pub to: Addressee,
}

/// The addressee of a delivery. A stanza for many devices has no `to`: each device gets it with its own address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Addressee {
    /// The address in the stanza.
    #[default]
    Named,
    /// The device's account, by its bare JID.
    Account,
    /// The device, by its full JID.
    Resource,
}

impl Addressee {
    /// The address in place of the stanza's own.
    fn of(self, device: &FullJid) -> Option<&str> {
        match self {
            Self::Named => None,
            Self::Account => Some(device.bare_str()),
            Self::Resource => Some(device.as_str()),
        }
    }
}

impl Delivery {
    /// The stanza for a device of that address, as it gets it.
    pub fn addressed(&self, device: &FullJid) -> Arc<Stanza> {
        let stanza = || (*self.stanza).clone();
        match self.to {
            Addressee::Named => Arc::clone(&self.stanza),
            Addressee::Account => Arc::new(stanza().with_to(device.bare())),
            Addressee::Resource => Arc::new(stanza().with_to(device)),
        }
    }

    /// Appends the stanza as a device of that address gets it.
    pub fn write(&self, device: &FullJid, out: &mut Vec<u8>) {
        match self.to.of(device) {
            None => self.stanza.write(out),
            Some(to) => self.stanza.write_to(to, out),
        }
    }
}

/// The identity of a notification, chosen by its node's shard and so the same under every leader of the subscriber's
/// shard.
///
/// A session gets the notifications of one series in order. One that is not later than the last is a repeat.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct Serial {
    /// The node, and in the lowest bit whether the subscription is of a full JID.
    #[prost(fixed64, tag = "1")]
    pub series: u64,
    /// A stamp of the node's shard, in microseconds.
    #[prost(fixed64, tag = "2")]
    pub stamp: u64,
}

impl Serial {
    /// The serial for a node that was created in `slot` at `incarnation`. Two nodes share a series only if they were
    /// created in one slot a multiple of 2^47 microseconds (4.5 years) apart.
    pub(crate) fn new(slot: u16, incarnation: u64, stamp: u64) -> Self {
        let series = incarnation << 17 | u64::from(slot) << 1;
        Self { series, stamp }
    }
}

impl Origin {
    /// Whether this is a repeat for a session that has had the `earlier` one.
    pub(crate) fn repeats(self, earlier: Self) -> bool {
        match (self, earlier) {
            (Self::Notification(this), Self::Notification(last)) => {
                this.series == last.series && this.stamp <= last.stamp
            }
            _ => self == earlier && self != Self::None,
        }
    }

    /// Whether both are frames of one session, and this one was sent first.
    pub(crate) fn precedes(self, other: Self) -> bool {
        match (self, other) {
            (
                Self::Frame { session, frame },
                Self::Frame {
                    session: same,
                    frame: later,
                },
            ) => session == same && frame < later,
            _ => false,
        }
    }

    /// The origin of a stanza for many devices. A session may get it both at its bare and at its full JID
    /// (`to_resource`): those are two messages.
    pub fn of_shared(stamp: u64, serial: Option<Serial>, to_resource: bool) -> Self {
        match serial {
            Some(serial) => Self::Notification(Serial {
                series: serial.series | u64::from(to_resource),
                ..serial
            }),
            None => Self::Stored {
                stamp: stamp.saturating_add(u64::from(to_resource)),
            },
        }
    }
}

/// One stanza for many devices of an edge. Not to other nodes below feature level 3.
#[derive(Clone, Debug)]
pub struct Fanout {
    /// A repeat after a failover has the same stamp. The next stamp is reserved for this stanza, too.
    pub stamp: u64,
    /// If present, edges recognize a repeat by this instead of the stamp.
    pub serial: Option<Serial>,
    /// The stanza, without a `to`.
    pub stanza: Arc<Stanza>,
    /// The recipients, each in the order of its deliveries.
    pub recipients: Vec<Recipient>,
}

/// One recipient of a [`Fanout`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recipient {
    /// The device's connection.
    pub conn: Conn,
    /// The number of the delivery in the device's session.
    pub seq: u64,
    /// The addressee: the device's bare or full JID.
    pub to: Addressee,
}

impl Fanout {
    /// The delivery for each device.
    pub fn deliveries(&self) -> impl Iterator<Item = (Conn, Delivery)> {
        self.recipients.iter().map(|recipient| {
            let Recipient { conn, seq, to } = *recipient;
            (conn, shared(&self.stanza, self.stamp, self.serial, seq, to))
        })
    }
}

/// One of many deliveries of a stanza.
pub(crate) fn shared(stanza: &Arc<Stanza>, stamp: u64, serial: Option<Serial>, seq: u64, to: Addressee) -> Delivery {
    let to_resource = to == Addressee::Resource;
    Delivery {
        seq,
        origin: Origin::of_shared(stamp, serial, to_resource),
        at: Timestamp(stamp.saturating_add(u64::from(to_resource))),
        stanza: Arc::clone(stanza),
        to,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use heronry_xmpp::stanza::MessageType;

    #[test]
    fn each_device_gets_a_shared_stanza_with_its_own_address() {
        let device = FullJid::parse("juliet@example.org/o'neill").expect("an address");
        let stanza = Stanza::message(MessageType::Headline, []).with_id("7");
        let fanout = Fanout {
            stamp: 40,
            serial: None,
            stanza: Arc::new(stanza),
            recipients: [Addressee::Account, Addressee::Resource]
                .map(|to| Recipient {
                    conn: Conn(1),
                    seq: 1,
                    to,
                })
                .into(),
        };
        let written: Vec<String> = fanout
            .deliveries()
            .map(|(_, delivery)| {
                let (mut shared, mut own) = (Vec::new(), Vec::new());
                delivery.write(&device, &mut shared);
                delivery.addressed(&device).write(&mut own);
                assert_eq!(shared, own);
                String::from_utf8(shared).expect("stanzas are text")
            })
            .collect();
        assert_eq!(
            written,
            [
                "<message to='juliet@example.org' id='7' type='headline'/>",
                "<message to='juliet@example.org/o&apos;neill' id='7' type='headline'/>",
            ]
        );
    }
}
