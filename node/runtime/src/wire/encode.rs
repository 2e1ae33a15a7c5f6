//! Encoding: from messages to their form on the wire.

use bytes::Bytes;
use heronry_broker::link::{
    Addressee, Attachment, Binding, Call, Conn, Delivery, Fanout, Finding, Managed, Origin, Serial, SessionFlags,
    SessionId, ShardId, Term, ToEdge, ToPeer, ToReplica, ToShard, UnderWay,
};
use heronry_proto::link::{self as proto, item, origin, to_edge, to_peer, to_replica, to_shard};
use heronry_xmpp::{
    jid::{BareJid, Jid},
    sasl::{BindingType, Credentials, ScramHash, ScramKeys},
    stanza::{Stanza, StanzaError},
    stream::{StreamCondition, StreamError},
    xep::fast::{Authenticated, TokenRequest},
    xml::{Element, STREAM, STREAMS},
};

use super::{Item, copies, federation, mqtt};

pub(super) fn item(item: &Item) -> proto::Item {
    const NO_TERM: Term = Term { term: 0, round: 0 };
    let (shard, term, message) = match item {
        Item::ToShard { to, term, message } => (to, term, item::Message::ToShard(to_shard(message))),
        Item::ToEdge { from, term, message } => (from, term, item::Message::ToEdge(to_edge(message))),
        Item::ToPeer {
            from,
            term,
            to,
            known,
            message,
        } => (from, term, item::Message::ToPeer(to_peer(*to, *known, message))),
        Item::ToReplica { shard, term, message } => (shard, term, item::Message::ToReplica(to_replica(message))),
        Item::Taken {
            shard,
            term,
            messages,
            bytes,
        } => {
            let (messages, bytes) = (*messages, *bytes);
            (shard, term, item::Message::Taken(proto::Taken { messages, bytes }))
        }
        Item::Leads { shard, term } => (shard, term, item::Message::Leads(proto::Empty {})),
        Item::Resigned { shard, term } => (shard, term, item::Message::Resigned(proto::Empty {})),
        Item::Probe { shard, number } => (shard, &NO_TERM, item::Message::Probe(*number)),
        Item::Probed { shard, number } => (shard, &NO_TERM, item::Message::Probed(*number)),
        Item::Mark(number) => {
            return proto::Item {
                message: Some(item::Message::Mark(*number)),
                ..proto::Item::default()
            };
        }
        Item::Figures(report) => {
            return proto::Item {
                message: Some(item::Message::Figures(mqtt::encode(report))),
                ..proto::Item::default()
            };
        }
    };
    proto::Item {
        shard: shard.0.into(),
        term: term.term,
        round: term.round,
        message: Some(message),
    }
}

fn to_replica(message: &ToReplica) -> proto::ToReplica {
    let session = |under_way: &UnderWay| to_replica::Session {
        session: Some(session_of(under_way.session)),
        deliveries: under_way.deliveries.iter().map(delivery_of).collect(),
    };
    let message = match message {
        ToReplica::NewLeader => to_replica::Message::Succeeds(proto::Empty {}),
        ToReplica::UnderWay { sessions, last } => to_replica::Message::UnderWay(to_replica::UnderWay {
            sessions: sessions.iter().map(session).collect(),
            last: *last,
        }),
        ToReplica::Safe => to_replica::Message::Safe(proto::Empty {}),
        ToReplica::Missing {
            edge,
            sessions,
            last,
            tenure,
        } => to_replica::Message::Missing(to_replica::Missing {
            edge_node: edge.node.0,
            edge_start: edge.start,
            sessions: sessions.iter().copied().map(session_of).collect(),
            tenure: *tenure,
            last: *last,
        }),
        ToReplica::Attach {
            sessions,
            asleep,
            last,
            knowledge,
        } => {
            // An older program must not take outdated states for current ones.
            let (sessions, outdated) = sessions.iter().map(attachment).partition(|_| !knowledge.is_outdated);
            to_replica::Message::Attach(to_replica::Attach {
                sessions,
                outdated,
                asleep: asleep.iter().copied().map(session_of).collect(),
                last: *last,
                term: knowledge.term.term,
                round: knowledge.term.round,
                is_copy: knowledge.is_copy,
            })
        }
        ToReplica::Copies { tenure, message } => to_replica::Message::Copies(copies::encode(*tenure, message)),
    };
    proto::ToReplica { message: Some(message) }
}

fn to_shard(message: &ToShard) -> proto::ToShard {
    let (conn, message) = match message {
        ToShard::Credentials { conn, account, hash } => {
            let credentials = to_shard::Credentials {
                account: name(account),
                hash: hash.map_or(proto::Hash::Any, hash_of).into(),
            };
            (conn.0, to_shard::Message::Credentials(credentials))
        }
        ToShard::Register { conn, account, keys } => {
            let register = to_shard::Register {
                account: name(account),
                keys: keys.iter().map(keys_of).collect(),
            };
            (conn.0, to_shard::Message::Register(register))
        }
        ToShard::Admit { conn, admission } => (conn.0, to_shard::Message::Admit(super::mqtt::encode(&**admission))),
        ToShard::Redeem { conn, request } => (conn.0, to_shard::Message::Redeem(super::keys::encode_request(request))),
        ToShard::AddKeys { account, version, keys } => {
            let add_keys = to_shard::AddKeys {
                account: name(account),
                version: *version,
                keys: keys.iter().map(keys_of).collect(),
            };
            (0, to_shard::Message::AddKeys(add_keys))
        }
        ToShard::Token { conn, request } => (conn.0, to_shard::Message::Token(token_request(request))),
        ToShard::Bind {
            conn,
            account,
            resource,
            version,
            own,
            enable,
            carbons,
            grant,
            remote,
        } => {
            let bind = to_shard::Bind {
                account: name(account),
                resource: resource.as_deref().map(str::to_owned),
                version: *version,
                enable: enable.map(|enable| to_shard::Management {
                    resume: enable.resume,
                    max: enable.max_seconds,
                }),
                carbons: *carbons,
                own: *own,
                grant: grant.as_deref().map(mqtt::encode),
                remote: remote.as_deref().map(mqtt::encode),
            };
            (conn.0, to_shard::Message::Bind(bind))
        }
        ToShard::Resume {
            conn,
            account,
            version,
            previd,
            h,
            grant,
            remote,
        } => {
            let resume = to_shard::Resume {
                account: name(account),
                version: *version,
                previd: previd.to_string(),
                h: *h,
                grant: grant.as_deref().map(mqtt::encode),
                remote: remote.as_deref().map(mqtt::encode),
            };
            (conn.0, to_shard::Message::Resume(resume))
        }
        ToShard::Enable {
            conn,
            session,
            base,
            resume,
            max,
        } => {
            let enable = to_shard::Enable {
                session: Some(session_of(*session)),
                base: *base,
                resume: *resume,
                max: *max,
            };
            (conn.0, to_shard::Message::Enable(enable))
        }
        ToShard::Submit {
            conn,
            session,
            frame,
            settled,
            repeat,
            stanza,
            finding,
        } => {
            let mut submit = to_shard::Submit {
                session: Some(session_of(*session)),
                frame: *frame,
                settled: *settled,
                repeat: *repeat,
                stanza: stanza.encode(),
                refused: None,
                new_password: Vec::new(),
            };
            match finding.as_deref() {
                None => {}
                Some(Finding::Refused(refused)) => submit.refused = Some(error(refused)),
                Some(Finding::NewPassword(keys)) => submit.new_password = keys.iter().map(keys_of).collect(),
            }
            (conn.0, to_shard::Message::Submit(submit))
        }
        ToShard::Progress {
            conn,
            session,
            received,
            released,
            voided,
            inactive,
            awaits_answer,
        } => {
            let progress = to_shard::Progress {
                session: Some(session_of(*session)),
                received: *received,
                released: *released,
                voided: voided.clone(),
                inactive: *inactive,
                awaits_answer: *awaits_answer,
            };
            (conn.0, to_shard::Message::Progress(progress))
        }
        ToShard::Detach {
            conn,
            session,
            released,
            voided,
            clean,
            cause,
        } => {
            let detach = to_shard::Detach {
                session: Some(session_of(*session)),
                released: *released,
                voided: voided.clone(),
                clean: *clean,
                cause: cause.map_or(0, heronry_broker::devices::Cause::number),
            };
            (conn.0, to_shard::Message::Detach(detach))
        }
        ToShard::Mqtt { conn, request } => (conn.0, to_shard::Message::Mqtt(mqtt::encode(request))),
        ToShard::Federation { conn, report } => (conn.0, to_shard::Message::Federation(federation::report_of(report))),
        ToShard::Attach { sessions, asking, last } => {
            let attach = to_shard::Attach {
                sessions: sessions.iter().map(attachment).collect(),
                asking: asking.iter().map(|conn| conn.0).collect(),
                last: *last,
            };
            (0, to_shard::Message::Attach(attach))
        }
        ToShard::Answered(Call::Lead) => (0, to_shard::Message::AnsweredLead(proto::Empty {})),
        ToShard::Answered(Call::Leading) => (0, to_shard::Message::AnsweredLeading(proto::Empty {})),
        ToShard::Answered(Call::RollCall) => (0, to_shard::Message::AnsweredRollCall(proto::Empty {})),
        ToShard::Gone(gone) => (0, to_shard::Message::Gone(conns(gone))),
    };
    proto::ToShard {
        conn,
        message: Some(message),
    }
}

fn conns(conns: &[Conn]) -> proto::Conns {
    let conns = conns.iter().map(|conn| conn.0).collect();
    proto::Conns { conns }
}

fn token_request(request: &TokenRequest) -> to_shard::Token {
    let mut token = to_shard::Token {
        account: name(&request.account),
        agent: request.agent.0.to_vec().into(),
        version: None,
        proof: None,
        wants: request.wants.map(|binding| token_binding(binding).into()),
    };
    match &request.by {
        Authenticated::Already { version } => token.version = Some(*version),
        Authenticated::Token {
            proof,
            count,
            invalidate,
        } => {
            token.proof = Some(to_shard::token::Proof {
                binding: token_binding(proof.binding).into(),
                channel: proof.channel.to_vec().into(),
                hash: proof.hash.to_vec().into(),
                count: *count,
                invalidate: *invalidate,
            });
        }
    }
    token
}

fn token_binding(binding: Option<BindingType>) -> proto::TokenBinding {
    match binding {
        None => proto::TokenBinding::Unbound,
        Some(BindingType::TlsServerEndPoint) => proto::TokenBinding::ServerEndPoint,
        Some(BindingType::TlsExporter) => proto::TokenBinding::Exporter,
        Some(BindingType::TlsUnique) => proto::TokenBinding::Unique,
    }
}

fn to_edge(message: &ToEdge) -> proto::ToEdge {
    let (conn, message) = match message {
        ToEdge::Lead { shards, lazy } => (
            0,
            to_edge::Message::Lead(proto::Lead {
                shards: (*shards).into(),
                is_xmpp_lazy: lazy.xmpp,
                is_mqtt_lazy: lazy.mqtt,
            }),
        ),
        ToEdge::Pull(pulled) => (0, to_edge::Message::Pull(conns(pulled))),
        ToEdge::RollCall { credit } => (0, to_edge::Message::RollCall(*credit)),
        ToEdge::Progressing => (0, to_edge::Message::Progressing(proto::Empty {})),
        ToEdge::Leading => (0, to_edge::Message::Leading(proto::Empty {})),
        ToEdge::Credentials { conn, credentials } => {
            use to_edge::credentials::{Credentials as Is, Known};
            let credentials = match &**credentials {
                Credentials::Keys { keys, version, hashes } => Is::Keys(Known {
                    keys: Some(keys_of(keys)),
                    version: *version,
                    hashes: hashes.iter().map(|hash| hash_of(*hash).into()).collect(),
                }),
                Credentials::OldHash { hash, version } => Is::OldHash(to_edge::credentials::Old {
                    hash: hash.expose().to_owned(),
                    version: *version,
                }),
                Credentials::UnknownUser => Is::UnknownUser(proto::Empty {}),
                Credentials::Unavailable => Is::Unavailable(proto::Empty {}),
            };
            let credentials = Some(credentials);
            let message = to_edge::Credentials { credentials };
            (conn.0, to_edge::Message::Credentials(message))
        }
        ToEdge::Token { conn, result } => {
            use to_edge::token::{Granted, Result as Is};
            let token = result.as_ref().ok().and_then(|granted| granted.token.as_ref());
            let result = match result {
                Ok(granted) => Is::Granted(Granted {
                    version: granted.version,
                    answer: granted.answer.map(|answer| answer.to_vec().into()).unwrap_or_default(),
                    secret: token.map(|token| token.secret.to_string()).unwrap_or_default(),
                    expires: token.map(|token| token.expires).unwrap_or_default(),
                }),
                Err(condition) => Is::Refused(condition.name().to_owned()),
            };
            let result = Some(result);
            (conn.0, to_edge::Message::Token(to_edge::Token { result }))
        }
        ToEdge::Admitted { conn, answer } => (conn.0, to_edge::Message::Admitted(super::mqtt::encode(&**answer))),
        ToEdge::Redeemed { conn, result } => {
            let redeemed = to_edge::Redeemed {
                error: result.as_ref().err().map(error),
                secret: result.clone().unwrap_or_default(),
            };
            (conn.0, to_edge::Message::Redeemed(redeemed))
        }
        ToEdge::Registered { conn, result } => {
            let error = result.as_ref().err().map(error);
            (conn.0, to_edge::Message::Registered(to_edge::Registered { error }))
        }
        ToEdge::Bound { conn, result } => {
            let result = Some(match result {
                Ok(is) => to_edge::bound::Result::Binding(binding(is)),
                Err(refused) => to_edge::bound::Result::Error(error(refused)),
            });
            (conn.0, to_edge::Message::Bound(to_edge::Bound { result }))
        }
        ToEdge::Resumed { conn, result } => {
            let result = Some(match result {
                Ok(is) => to_edge::resumed::Result::Binding(binding(is)),
                Err(refused) => to_edge::resumed::Result::Refused(to_edge::resumed::Refused {
                    error: error(&refused.error),
                    h: refused.h,
                }),
            });
            (conn.0, to_edge::Message::Resumed(to_edge::Resumed { result }))
        }
        ToEdge::Managed { conn, managed } => (conn.0, to_edge::Message::Managed(managed_of(managed))),
        ToEdge::Accepted(accepted) => {
            let (conns, up_to) = accepted.iter().map(|(conn, up_to)| (conn.0, *up_to)).unzip();
            (0, to_edge::Message::Accepted(to_edge::Accepted { conns, up_to }))
        }
        ToEdge::Deliver { conn, delivery } => (conn.0, to_edge::Message::Deliver(delivery_of(delivery))),
        ToEdge::Fanout(fanout) => (0, to_edge::Message::Fanout(fanout_of(fanout))),
        ToEdge::Remember { conn, flags } => {
            let flags = flags.as_deref().map(flags_of);
            (conn.0, to_edge::Message::Remember(to_edge::Remember { flags }))
        }
        ToEdge::Mqtt { conn, notice } => (conn.0, to_edge::Message::Mqtt(mqtt::encode_notice(notice))),
        ToEdge::MqttFanout(fanout) => (0, to_edge::Message::MqttFanout(mqtt::encode(fanout))),
        ToEdge::Dial(pair) => (0, to_edge::Message::Dial(federation::pair_of(pair))),
        ToEdge::Declined { conn } => (conn.0, to_edge::Message::Declined(proto::Empty {})),
        ToEdge::Voided { conn, received } => (conn.0, to_edge::Message::Voided(*received)),
        ToEdge::Detached { conn } => (conn.0, to_edge::Message::Detached(proto::Empty {})),
        ToEdge::Close { conn, error } => (conn.0, to_edge::Message::Close(stream_error(error))),
    };
    proto::ToEdge {
        conn,
        message: Some(message),
    }
}

fn to_peer(to: ShardId, known: Term, message: &ToPeer) -> proto::ToPeer {
    let behind = match message {
        ToPeer::Done { behind, .. } => u64::try_from(behind.as_micros()).unwrap_or(u64::MAX),
        _ => 0,
    };
    let message = match message {
        ToPeer::Forward(forward) => to_peer::Message::Forward(to_peer::Forward {
            session: Some(session_of(forward.session)),
            frame: forward.frame,
            settled: forward.settled,
            repeat: forward.repeat,
            stanza: forward.stanza.encode(),
            identity: forward.identity.as_deref().map(mqtt::encode),
            grant: forward
                .identity
                .grant()
                .filter(|_| forward.stanza.kind.is_request())
                .map(mqtt::encode),
        }),
        ToPeer::Answer {
            session,
            frame,
            replies,
        } => to_peer::Message::Answer(to_peer::Answer {
            session: Some(session_of(*session)),
            frame: *frame,
            replies: replies.iter().map(|reply| reply.encode()).collect(),
        }),
        ToPeer::PresenceBroadcast(tell) => to_peer::Message::Tell(to_peer::Tell {
            number: tell.number,
            presence: tell.presence.encode(),
            to: tell.to.iter().map(|jid| jid.as_str().to_owned()).collect(),
            probes: tell.probes.iter().map(name).collect(),
        }),
        ToPeer::LastItemsRequest(want) => to_peer::Message::Want(to_peer::Want {
            number: want.number,
            resource: want.resource.as_str().to_owned(),
            accounts: want.accounts.iter().map(name).collect(),
            nodes: want.nodes.iter().map(ToString::to_string).collect(),
        }),
        ToPeer::Progressing { is_slow } => to_peer::Message::Progressing(*is_slow),
        ToPeer::TakingOver => to_peer::Message::TakingOver(proto::Empty {}),
        ToPeer::LastItem(item) => to_peer::Message::Last(item.encode()),
        ToPeer::Mqtt(message) => to_peer::Message::Mqtt(mqtt::encode(message)),
        ToPeer::Streams(message) => to_peer::Message::Streams(mqtt::encode(message)),
        ToPeer::Acknowledged { number } => to_peer::Message::Told(*number),
        ToPeer::Durable { number, done, effect } => to_peer::Message::Durable(to_peer::Durable {
            number: *number,
            done: *done,
            effect: effect.encode(),
        }),
        ToPeer::Done { number, .. } => to_peer::Message::Done(*number),
        ToPeer::RelationQuery(ask) => to_peer::Message::Ask(to_peer::Ask {
            number: ask.number,
            account: name(&ask.account),
            about: name(&ask.about),
            relation: ask.relation.clone(),
        }),
        ToPeer::RelationReply {
            number,
            roster_relation,
            relative,
        } => to_peer::Message::Stands(to_peer::Stands {
            number: *number,
            subscribed: roster_relation.subscribed,
            groups: roster_relation.groups.clone(),
            relative: relative.to_vec().into(),
        }),
    };
    proto::ToPeer {
        to: to.0.into(),
        known_term: known.term,
        known_round: known.round,
        behind,
        message: Some(message),
    }
}

fn name(account: &BareJid) -> String {
    account.as_str().to_owned()
}

fn session_of(session: SessionId) -> proto::SessionId {
    proto::SessionId {
        term: session.term,
        counter: session.counter,
        shard: session.shard.into(),
    }
}

fn serial_of(Serial { series, stamp }: Serial) -> proto::Serial {
    proto::Serial { series, stamp }
}

fn origin_of(of: Origin) -> Option<proto::Origin> {
    let origin = match of {
        Origin::Frame { session, frame } => origin::Origin::Frame(proto::OriginFrame {
            session: Some(session_of(session)),
            frame,
        }),
        Origin::Answer { frame } => origin::Origin::Answer(frame),
        Origin::Stored { stamp } => origin::Origin::Stored(stamp),
        Origin::Notification(serial) => origin::Origin::Notification(serial_of(serial)),
        Origin::None => return None,
    };
    Some(proto::Origin { origin: Some(origin) })
}

fn hash_of(hash: ScramHash) -> proto::Hash {
    match hash {
        ScramHash::Sha1 => proto::Hash::Sha1,
        ScramHash::Sha256 => proto::Hash::Sha256,
        ScramHash::Sha512 => proto::Hash::Sha512,
    }
}

pub(super) fn keys_of(keys: &ScramKeys) -> proto::Keys {
    proto::Keys {
        hash: hash_of(keys.hash()).into(),
        salt: Bytes::copy_from_slice(keys.salt()),
        iterations: keys.iterations(),
        stored_key: Bytes::copy_from_slice(keys.stored_key()),
        server_key: Bytes::copy_from_slice(keys.server_key()),
    }
}

pub(super) fn delivery_of(delivery: &Delivery) -> proto::Delivery {
    proto::Delivery {
        seq: delivery.seq,
        origin: origin_of(delivery.origin),
        at: delivery.at.0,
        stanza: delivery.stanza.encode(),
    }
}

pub(super) fn fanout_of(fanout: &Fanout) -> to_edge::Fanout {
    let recipients = || fanout.recipients.iter();
    to_edge::Fanout {
        stamp: fanout.stamp,
        serial: fanout.serial.map(serial_of),
        stanza: fanout.stanza.encode(),
        conns: recipients().map(|recipient| recipient.conn.0).collect(),
        seqs: recipients().map(|recipient| recipient.seq).collect(),
        to_resources: recipients()
            .map(|recipient| recipient.to == Addressee::Resource)
            .collect(),
    }
}

pub(super) fn flags_of(flags: &SessionFlags) -> proto::Memory {
    let nodes = flags.interests.iter().flat_map(|interests| interests.nodes.iter());
    proto::Memory {
        roster: flags.roster,
        blocklist: flags.blocklist,
        retrieves_stored: flags.retrieves_stored,
        has_inbox: flags.has_inbox,
        inactive: flags.inactive,
        carbons: flags.carbons,
        directed: flags.directed.iter().map(|jid: &Jid| jid.as_str().to_owned()).collect(),
        interests: nodes.map(ToString::to_string).collect(),
        interested_since: flags.interests.as_ref().map_or(0, |interests| interests.since.0),
    }
}

fn managed_of(managed: &Managed) -> proto::Managed {
    proto::Managed {
        id: managed.id.as_deref().map(str::to_owned),
        max: managed.max,
        base: managed.base,
        acknowledged: managed.acknowledged,
    }
}

fn binding(binding: &Binding) -> proto::Binding {
    proto::Binding {
        session: Some(session_of(binding.session)),
        full: binding.full.as_str().to_owned(),
        accepted: binding.accepted,
        released: binding.released,
        managed: binding.managed.as_ref().map(managed_of),
        presence: binding.presence.as_deref().map(Stanza::encode),
        flags: binding.flags.as_deref().map(flags_of),
        given: binding.given.iter().filter_map(|origin| origin_of(*origin)).collect(),
    }
}

pub(super) fn attachment(attachment: &Attachment) -> proto::Attachment {
    proto::Attachment {
        session: Some(session_of(attachment.session)),
        conn: attachment.conn.0,
        full: attachment.full.as_str().to_owned(),
        accepted: attachment.accepted,
        received: attachment.received,
        released: attachment.released,
        acknowledged: attachment.acknowledged,
        seen: attachment.seen.iter().filter_map(|origin| origin_of(*origin)).collect(),
        unreleased: attachment.unreleased.iter().map(delivery_of).collect(),
        presence: attachment.presence.as_deref().map(Stanza::encode),
        flags: attachment.flags.as_deref().map(flags_of),
    }
}

fn error(error: &StanzaError) -> Bytes {
    error.to_element().to_bytes()
}

/// The error as an element that stands alone: a stream declares the prefix of its own errors.
fn stream_error(error: &StreamError) -> Bytes {
    let mut condition = Element::new(error.condition.name(), STREAMS);
    if let StreamCondition::SeeOtherHost(host) = &error.condition {
        condition.push_text(&**host);
    }
    let mut element = Element::new("error", STREAM).with_child(condition);
    if let Some(text) = &error.text {
        element.push_child(Element::new("text", STREAMS).with_text(text.as_ref()));
    }
    element.with_children(error.application.as_deref().cloned()).to_bytes()
}
