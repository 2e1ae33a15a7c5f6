//! Reports and status of federation as messages of `proto/heronry/v1/federation.proto`, and back.

use heronry_broker::federation::{Failure, Pair, PairStatus, Proof, Report, Step, StreamEvent, StreamInfo};
use heronry_broker::link::NodeId;
use heronry_proto::federation::{self as proto, report};
use heronry_xmpp::jid::BareJid;

use super::WireError::{self, Content};

pub(super) fn pair_of(pair: &Pair) -> proto::Pair {
    proto::Pair {
        remote: pair.remote.as_str().to_owned(),
        local: pair.local.as_str().to_owned(),
    }
}

/// Reads a pair of domains; fails when one of them is no domain.
pub fn pair(pair: &proto::Pair) -> Result<Pair, WireError> {
    let domain = |name| BareJid::new(None, name).map_err(|_| Content("a name that is no domain"));
    Ok(Pair {
        remote: domain(&pair.remote)?,
        local: domain(&pair.local)?,
    })
}

pub(super) fn report_of(report: &Report) -> proto::Report {
    let event = match &report.event {
        StreamEvent::Open(info) => report::Event::Open(stream_of(NodeId::default(), info)),
        StreamEvent::Acknowledged(seq) => report::Event::Acknowledged(*seq),
        StreamEvent::Closed(failure) => report::Event::Closed(report::Closed {
            failure: failure.as_ref().map(failure_of),
        }),
        StreamEvent::DialFailed(failure) => report::Event::DialFailed(failure_of(failure)),
    };
    proto::Report {
        pair: Some(pair_of(&report.pair)),
        event: Some(event),
    }
}

pub(super) fn report(report: proto::Report) -> Result<Report, WireError> {
    let event = match report.event.ok_or(Content("a report of nothing"))? {
        report::Event::Open(info) => StreamEvent::Open(stream(&info)?.1),
        report::Event::Acknowledged(seq) => StreamEvent::Acknowledged(seq),
        report::Event::Closed(closed) => StreamEvent::Closed(closed.failure.map(failure).transpose()?),
        report::Event::DialFailed(failed) => StreamEvent::DialFailed(failure(failed)?),
    };
    let pair = pair(&report.pair.unwrap_or_default())?;
    Ok(Report { pair, event })
}

/// The streams and queues of pairs as protobuf.
pub fn status_of(pairs: &[PairStatus]) -> proto::StatusReply {
    let of_pair = |status: &PairStatus| proto::PairStatus {
        pair: Some(pair_of(&status.pair)),
        queued: status.queued,
        streams: status
            .streams
            .iter()
            .map(|(node, info)| stream_of(*node, info))
            .collect(),
        failure: status.failure.as_ref().map(failure_of),
    };
    proto::StatusReply {
        pairs: pairs.iter().map(of_pair).collect(),
    }
}

pub(super) fn status(reply: proto::StatusReply) -> Result<Vec<PairStatus>, WireError> {
    let of_pair = |status: proto::PairStatus| {
        Ok(PairStatus {
            pair: pair(&status.pair.unwrap_or_default())?,
            queued: status.queued,
            streams: status.streams.iter().map(stream).collect::<Result<_, _>>()?,
            failure: status.failure.map(failure).transpose()?,
        })
    };
    reply.pairs.into_iter().map(of_pair).collect()
}

/// The failure of a connection as protobuf.
pub fn failure_of(failure: &Failure) -> proto::Failure {
    proto::Failure {
        step: failure.step.name().to_owned(),
        reason: failure.reason.clone(),
        permanent: failure.permanent,
    }
}

fn failure(failure: proto::Failure) -> Result<Failure, WireError> {
    let step = Step::ALL.into_iter().find(|step| step.name() == failure.step);
    Ok(Failure {
        step: step.ok_or(Content("a step that is not known"))?,
        reason: failure.reason,
        permanent: failure.permanent,
    })
}

fn stream_of(node: NodeId, info: &StreamInfo) -> proto::Stream {
    proto::Stream {
        address: info.address.to_string(),
        proof: info.proof.name().to_owned(),
        sends: info.sends,
        receives: info.receives,
        tls: info.tls,
        managed: info.managed,
        node: node.0,
    }
}

fn stream(stream: &proto::Stream) -> Result<(NodeId, StreamInfo), WireError> {
    let proof = Proof::ALL.into_iter().find(|proof| proof.name() == stream.proof);
    let info = StreamInfo {
        address: stream
            .address
            .parse()
            .map_err(|_| Content("what is no socket address"))?,
        proof: proof.ok_or(Content("a proof that is not known"))?,
        sends: stream.sends,
        receives: stream.receives,
        tls: stream.tls,
        managed: stream.managed,
    };
    Ok((NodeId(stream.node), info))
}
