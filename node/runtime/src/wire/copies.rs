//! The messages about copies of sessions, to and from their form on the wire.

use heronry_broker::link::copies::{Change, Changed, CopyMessage};
use heronry_broker::link::{Conn, EdgeId, NodeId, ToReplica};
use heronry_proto::link::copies::{Changes, Message};
use heronry_proto::link::copy_change::{Flags, Presence, Progress, What};
use heronry_proto::link::{self as proto, Empty};
use heronry_xmpp::stanza::Stanza;

use super::decode::{attachment, delivery, fanout, flags, presence};
use super::encode::{self, delivery_of, fanout_of, flags_of};
use super::{Read, no};

pub(super) fn encode(tenure: u64, message: &CopyMessage) -> proto::Copies {
    let message = Some(match message {
        CopyMessage::Wanted => Message::Wanted(Empty {}),
        CopyMessage::Offer => Message::Offer(Empty {}),
        CopyMessage::Changes { number, changes } => Message::Changes(Changes {
            number: *number,
            changes: changes.iter().map(change_of).collect(),
        }),
        CopyMessage::Confirmed(number) => Message::Confirmed(*number),
        CopyMessage::Holds => Message::Holds(Empty {}),
        CopyMessage::Current => Message::Current(Empty {}),
    });
    proto::Copies { tenure, message }
}

fn change_of(change: &Change) -> proto::CopyChange {
    let what = match &change.what {
        Changed::Whole(whole) => What::Whole(encode::attachment(whole)),
        Changed::Delivery(delivery) => What::Delivery(delivery_of(delivery)),
        Changed::Fanout(fanout) => What::Fanout(fanout_of(fanout)),
        Changed::Accepted(up_to) => What::Accepted(*up_to),
        Changed::Presence(presence) => What::Presence(Presence {
            stanza: presence.as_deref().map(Stanza::encode),
        }),
        Changed::Flags(flags) => What::Flags(Flags {
            flags: flags.as_deref().map(flags_of),
        }),
        Changed::Progress {
            released,
            acknowledged,
            voided,
        } => What::Progress(Progress {
            released: *released,
            acknowledged: *acknowledged,
            voided: voided.clone(),
        }),
        Changed::Gone => What::Gone(Empty {}),
    };
    proto::CopyChange {
        edge_node: change.edge.node.0,
        edge_start: change.edge.start,
        conn: change.conn.0,
        what: Some(what),
    }
}

pub(super) fn decode(proto::Copies { tenure, message }: proto::Copies) -> Read<ToReplica> {
    let message = match message {
        Some(Message::Wanted(_)) => CopyMessage::Wanted,
        Some(Message::Offer(_)) => CopyMessage::Offer,
        Some(Message::Changes(Changes { number, changes })) => CopyMessage::Changes {
            number,
            changes: changes.into_iter().map(change).collect::<Read<_>>()?,
        },
        Some(Message::Confirmed(number)) => CopyMessage::Confirmed(number),
        Some(Message::Holds(_)) => CopyMessage::Holds,
        Some(Message::Current(_)) => CopyMessage::Current,
        None => return no("a message of an unknown kind about copies"),
    };
    Ok(ToReplica::Copies { tenure, message })
}

fn change(change: proto::CopyChange) -> Read<Change> {
    let what = match change.what {
        Some(What::Whole(whole)) => Changed::Whole(Box::new(attachment(whole)?)),
        Some(What::Delivery(is)) => Changed::Delivery(delivery(is)?),
        Some(What::Fanout(is)) => Changed::Fanout(Box::new(fanout(is)?)),
        Some(What::Accepted(up_to)) => Changed::Accepted(up_to),
        Some(What::Presence(is)) => Changed::Presence(presence(is.stanza.as_ref())?),
        Some(What::Flags(is)) => Changed::Flags(is.flags.as_ref().map(flags).transpose()?),
        Some(What::Progress(is)) => Changed::Progress {
            released: is.released,
            acknowledged: is.acknowledged,
            voided: is.voided,
        },
        Some(What::Gone(_)) => Changed::Gone,
        None => return no("a change of an unknown kind"),
    };
    let edge = EdgeId {
        node: NodeId(change.edge_node),
        start: change.edge_start,
    };
    let conn = Conn(change.conn);
    Ok(Change { edge, conn, what })
}
