//! Decoding: from the wire's form to messages; whatever a peer may have sent.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use heronry_broker::{
    identity::{LoginGrant, SessionIdentity},
    link::{
        Addressee, Attachment, Binding, Call, Conn, Delivery, Durable, EdgeId, Fanout, Finding, Forward, Interests,
        Knowledge, LastItemsRequest, Lazy, Managed, NodeId, Origin, PresenceBroadcast, Recipient, RelationQuery,
        ResumeRefused, Serial, SessionFlags, SessionId, ShardId, Term, ToEdge, ToPeer, ToReplica, ToShard, UnderWay,
    },
    pubsub::RosterRelation,
};
use heronry_proto::link::{self as proto, item, origin, to_edge, to_peer, to_replica, to_shard};
use heronry_rows::Timestamp;
use heronry_xmpp::{
    jid::{BareJid, FullJid, Jid},
    sasl::{BindingType, Condition, Credentials, OldHash, ScramHash, ScramKeys, TokenProof},
    stanza::{Stanza, StanzaError},
    stream::StreamError,
    xep::{
        fast::{Authenticated, Granted, Token, TokenRequest},
        sasl2::UserAgent,
        sm::Enable,
    },
    xml::{Element, Limits},
};

use super::{Item, Read, federation, mqtt, no};

pub(super) fn item(item: proto::Item) -> Read<Item> {
    let shard = shard(item.shard)?;
    let term = Term {
        term: item.term,
        round: item.round,
    };
    Ok(match item.message {
        Some(item::Message::ToShard(message)) => Item::ToShard {
            to: shard,
            term,
            message: to_shard(message)?,
        },
        Some(item::Message::ToEdge(message)) => Item::ToEdge {
            from: shard,
            term,
            message: to_edge(message)?,
        },
        Some(item::Message::ToPeer(message)) => Item::ToPeer {
            from: shard,
            term,
            to: self::shard(message.to)?,
            known: Term {
                term: message.known_term,
                round: message.known_round,
            },
            message: to_peer(message)?,
        },
        Some(item::Message::ToReplica(message)) => Item::ToReplica {
            shard,
            term,
            message: to_replica(message)?,
        },
        Some(item::Message::Taken(proto::Taken { messages, bytes })) => Item::Taken {
            shard,
            term,
            messages,
            bytes,
        },
        Some(item::Message::Leads(_)) => Item::Leads { shard, term },
        Some(item::Message::Resigned(_)) => Item::Resigned { shard, term },
        Some(item::Message::Probe(number)) => Item::Probe { shard, number },
        Some(item::Message::Probed(number)) => Item::Probed { shard, number },
        Some(item::Message::Mark(number)) => Item::Mark(number),
        Some(item::Message::Figures(report)) => Item::Figures(prost::Message::decode(report).map_err(super::form)?),
        None => return no("an item of an unknown kind"),
    })
}

fn to_replica(message: proto::ToReplica) -> Read<ToReplica> {
    let under_way = |of: to_replica::Session| {
        let deliveries: Read<_> = of.deliveries.into_iter().map(delivery).collect();
        Ok(UnderWay {
            session: session(of.session)?,
            deliveries: deliveries?,
        })
    };
    Ok(match message.message {
        Some(to_replica::Message::Succeeds(_)) => ToReplica::NewLeader,
        Some(to_replica::Message::UnderWay(to_replica::UnderWay { sessions, last })) => ToReplica::UnderWay {
            sessions: sessions.into_iter().map(under_way).collect::<Read<_>>()?,
            last,
        },
        Some(to_replica::Message::Safe(_)) => ToReplica::Safe,
        Some(to_replica::Message::Missing(missing)) => ToReplica::Missing {
            edge: EdgeId {
                node: NodeId(missing.edge_node),
                start: missing.edge_start,
            },
            sessions: missing
                .sessions
                .into_iter()
                .map(|id| session(Some(id)))
                .collect::<Read<_>>()?,
            last: missing.last,
            tenure: missing.tenure,
        },
        Some(to_replica::Message::Attach(attach)) => ToReplica::Attach {
            knowledge: Knowledge {
                term: Term {
                    term: attach.term,
                    round: attach.round,
                },
                is_copy: attach.is_copy,
                is_outdated: !attach.outdated.is_empty(),
            },
            sessions: (attach.sessions.into_iter().chain(attach.outdated))
                .map(attachment)
                .collect::<Read<_>>()?,
            asleep: (attach.asleep.into_iter().map(|id| session(Some(id)))).collect::<Read<_>>()?,
            last: attach.last,
        },
        Some(to_replica::Message::Copies(copies)) => super::copies::decode(copies)?,
        None => return no("a message of an unknown kind to a replica"),
    })
}

fn to_shard(message: proto::ToShard) -> Read<ToShard> {
    let conn = Conn(message.conn);
    Ok(match message.message {
        Some(to_shard::Message::Credentials(asks)) => ToShard::Credentials {
            conn,
            account: account(&asks.account)?,
            hash: match asks.hash() {
                proto::Hash::Any if asks.hash != 0 => return no("an unknown hash function"),
                hash => hash_of(hash),
            },
        },
        Some(to_shard::Message::Register(register)) => ToShard::Register {
            conn,
            account: account(&register.account)?,
            keys: all_keys(&register.keys)?,
        },
        Some(to_shard::Message::Admit(admission)) => ToShard::Admit {
            conn,
            admission: Box::new(super::mqtt::decode(&admission)?),
        },
        Some(to_shard::Message::Redeem(request)) => ToShard::Redeem {
            conn,
            request: Box::new(super::keys::decode_request(request)?),
        },
        Some(to_shard::Message::AddKeys(add)) => ToShard::AddKeys {
            account: account(&add.account)?,
            version: add.version,
            keys: all_keys(&add.keys)?,
        },
        Some(to_shard::Message::Token(token)) => ToShard::Token {
            conn,
            request: Box::new(token_request(token)?),
        },
        Some(to_shard::Message::Bind(bind)) => ToShard::Bind {
            conn,
            account: Box::new(account(&bind.account)?),
            resource: bind.resource.map(Into::into),
            version: bind.version,
            enable: bind.enable.map(|enable| Enable {
                resume: enable.resume,
                max_seconds: enable.max,
            }),
            carbons: bind.carbons,
            own: bind.own,
            grant: bind.grant.as_deref().map(mqtt::decode).transpose()?,
            remote: bind.remote.as_deref().map(mqtt::decode).transpose()?,
        },
        Some(to_shard::Message::Resume(resume)) => ToShard::Resume {
            conn,
            account: account(&resume.account)?,
            version: resume.version,
            previd: resume.previd.into(),
            h: resume.h,
            grant: resume.grant.as_deref().map(mqtt::decode).transpose()?,
            remote: resume.remote.as_deref().map(mqtt::decode).transpose()?,
        },
        Some(to_shard::Message::Enable(enable)) => ToShard::Enable {
            conn,
            session: session(enable.session)?,
            base: enable.base,
            resume: enable.resume,
            max: enable.max,
        },
        Some(to_shard::Message::Submit(submit)) => ToShard::Submit {
            conn,
            session: session(submit.session)?,
            frame: submit.frame,
            settled: submit.settled,
            repeat: submit.repeat,
            stanza: stanza(&submit.stanza)?,
            finding: match (submit.refused, submit.new_password.as_slice()) {
                (None, []) => None,
                (Some(refused), []) => Some(Box::new(Finding::Refused(error(refused)?))),
                (None, keys) => Some(Box::new(Finding::NewPassword(all_keys(keys)?))),
                (Some(_), _) => return no("two findings about one stanza"),
            },
        },
        Some(to_shard::Message::Progress(progress)) => ToShard::Progress {
            conn,
            session: session(progress.session)?,
            received: progress.received,
            released: progress.released,
            voided: progress.voided,
            inactive: progress.inactive,
            awaits_answer: progress.awaits_answer,
        },
        Some(to_shard::Message::Detach(detach)) => ToShard::Detach {
            conn,
            session: session(detach.session)?,
            released: detach.released,
            voided: detach.voided,
            clean: detach.clean,
            cause: heronry_broker::devices::Cause::of_number(detach.cause),
        },
        Some(to_shard::Message::Mqtt(request)) => ToShard::Mqtt {
            conn,
            request: mqtt::decode(&request)?,
        },
        Some(to_shard::Message::Federation(report)) => ToShard::Federation {
            conn,
            report: Box::new(federation::report(report)?),
        },
        Some(to_shard::Message::Attach(attach)) => ToShard::Attach {
            sessions: attach.sessions.into_iter().map(attachment).collect::<Read<_>>()?,
            asking: attach.asking.into_iter().map(Conn).collect(),
            last: attach.last,
        },
        Some(to_shard::Message::AnsweredLead(_)) => ToShard::Answered(Call::Lead),
        Some(to_shard::Message::AnsweredLeading(_)) => ToShard::Answered(Call::Leading),
        Some(to_shard::Message::AnsweredRollCall(_)) => ToShard::Answered(Call::RollCall),
        Some(to_shard::Message::Gone(gone)) => ToShard::Gone(gone.conns.into_iter().map(Conn).collect()),
        None => return no("an unknown message to a shard"),
    })
}

fn token_request(token: to_shard::Token) -> Read<TokenRequest> {
    let Ok(agent) = token.agent.as_ref().try_into() else {
        return no("a client without a name");
    };
    let by = match (token.version, token.proof) {
        (Some(version), None) => Authenticated::Already { version },
        (None, Some(proof)) => Authenticated::Token {
            proof: TokenProof {
                binding: token_binding(proof.binding)?,
                channel: proof.channel.to_vec().into(),
                hash: proof.hash.to_vec().into(),
            },
            count: proof.count,
            invalidate: proof.invalidate,
        },
        _ => return no("a client that has not authenticated"),
    };
    Ok(TokenRequest {
        account: account(&token.account)?,
        agent: UserAgent(agent),
        by,
        wants: token.wants.map(token_binding).transpose()?,
    })
}

fn token_binding(binding: i32) -> Read<Option<BindingType>> {
    Ok(match proto::TokenBinding::try_from(binding) {
        Ok(proto::TokenBinding::Unbound) => None,
        Ok(proto::TokenBinding::ServerEndPoint) => Some(BindingType::TlsServerEndPoint),
        Ok(proto::TokenBinding::Exporter) => Some(BindingType::TlsExporter),
        Ok(proto::TokenBinding::Unique) => Some(BindingType::TlsUnique),
        Err(_) => return no("an unknown channel binding"),
    })
}

fn granted(granted: to_edge::token::Granted) -> Read<Granted> {
    let answer = match granted.answer.as_ref() {
        [] => None,
        answer => match answer.try_into() {
            Ok(answer) => Some(answer),
            Err(_) => return no("an answer of another length"),
        },
    };
    let token = Token {
        secret: granted.secret.into(),
        expires: granted.expires,
    };
    Ok(Granted {
        version: granted.version,
        answer,
        token: (!token.secret.is_empty()).then_some(token),
    })
}

fn to_edge(message: proto::ToEdge) -> Read<ToEdge> {
    let conn = Conn(message.conn);
    Ok(match message.message {
        Some(to_edge::Message::Lead(lead)) => ToEdge::Lead {
            shards: super::split::shards(lead.shards)?,
            lazy: Lazy {
                xmpp: lead.is_xmpp_lazy,
                mqtt: lead.is_mqtt_lazy,
            },
        },
        Some(to_edge::Message::Pull(pulled)) => ToEdge::Pull(pulled.conns.into_iter().map(Conn).collect()),
        Some(to_edge::Message::RollCall(credit)) => ToEdge::RollCall { credit },
        Some(to_edge::Message::Leading(_)) => ToEdge::Leading,
        Some(to_edge::Message::Progressing(_)) => ToEdge::Progressing,
        Some(to_edge::Message::Credentials(is)) => {
            use to_edge::credentials::Credentials as Is;
            let credentials = match is.credentials {
                Some(Is::Keys(known)) => {
                    let Some(keys) = &known.keys else {
                        return no("credentials without keys");
                    };
                    Credentials::Keys {
                        keys: keys_of(keys)?,
                        version: known.version,
                        // One that we do not know is no reason to refuse the others.
                        hashes: known.hashes().filter_map(hash_of).collect(),
                    }
                }
                Some(Is::OldHash(old)) => Credentials::OldHash {
                    hash: OldHash::parse(&old.hash).or_else(|_| no("a hash that cannot be"))?,
                    version: old.version,
                },
                Some(Is::UnknownUser(_)) => Credentials::UnknownUser,
                Some(Is::Unavailable(_)) => Credentials::Unavailable,
                None => return no("unknown credentials"),
            };
            let credentials = Box::new(credentials);
            ToEdge::Credentials { conn, credentials }
        }
        Some(to_edge::Message::Token(token)) => ToEdge::Token {
            conn,
            result: match token.result {
                Some(to_edge::token::Result::Granted(is)) => Ok(Box::new(granted(is)?)),
                Some(to_edge::token::Result::Refused(name)) => Err(Condition::from_name(&name)),
                None => return no("no result about a token"),
            },
        },
        Some(to_edge::Message::Admitted(answer)) => ToEdge::Admitted {
            conn,
            answer: Box::new(super::mqtt::decode(&answer)?),
        },
        Some(to_edge::Message::Redeemed(redeemed)) => ToEdge::Redeemed {
            conn,
            result: match redeemed.error {
                None => Ok(redeemed.secret),
                Some(refused) => Err(error(refused)?),
            },
        },
        Some(to_edge::Message::Registered(registered)) => ToEdge::Registered {
            conn,
            result: match registered.error {
                None => Ok(()),
                Some(refused) => Err(error(refused)?),
            },
        },
        Some(to_edge::Message::Bound(bound)) => ToEdge::Bound {
            conn,
            result: match bound.result {
                Some(to_edge::bound::Result::Binding(is)) => Ok(Box::new(binding(is)?)),
                Some(to_edge::bound::Result::Error(refused)) => Err(error(refused)?),
                None => return no("no result of a bind"),
            },
        },
        Some(to_edge::Message::Resumed(resumed)) => ToEdge::Resumed {
            conn,
            result: match resumed.result {
                Some(to_edge::resumed::Result::Binding(is)) => Ok(Box::new(binding(is)?)),
                Some(to_edge::resumed::Result::Refused(refused)) => Err(ResumeRefused {
                    error: error(refused.error)?,
                    h: refused.h,
                }),
                None => return no("no result of a resumption"),
            },
        },
        Some(to_edge::Message::Managed(managed)) => ToEdge::Managed {
            conn,
            managed: managed_of(managed),
        },
        Some(to_edge::Message::Accepted(accepted)) => {
            if accepted.conns.len() != accepted.up_to.len() {
                return no("frames accepted of nobody");
            }
            ToEdge::Accepted(accepted.conns.into_iter().map(Conn).zip(accepted.up_to).collect())
        }
        Some(to_edge::Message::Deliver(is)) => ToEdge::Deliver {
            conn,
            delivery: delivery(is)?,
        },
        Some(to_edge::Message::Fanout(is)) => ToEdge::Fanout(Box::new(fanout(is)?)),
        Some(to_edge::Message::Remember(remember)) => ToEdge::Remember {
            conn,
            flags: remember.flags.as_ref().map(flags).transpose()?,
        },
        Some(to_edge::Message::Mqtt(notice)) => ToEdge::Mqtt {
            conn,
            notice: mqtt::decode_notice(&notice)?,
        },
        Some(to_edge::Message::MqttFanout(fanout)) => ToEdge::MqttFanout(mqtt::decode(&fanout)?),
        Some(to_edge::Message::Dial(pair)) => ToEdge::Dial(Box::new(federation::pair(&pair)?)),
        Some(to_edge::Message::Declined(_)) => ToEdge::Declined { conn },
        Some(to_edge::Message::Voided(received)) => ToEdge::Voided { conn, received },
        Some(to_edge::Message::Detached(_)) => ToEdge::Detached { conn },
        Some(to_edge::Message::Close(error)) => ToEdge::Close {
            conn,
            error: match StreamError::parse(&element(error)?) {
                Some(error) => error,
                None => return no("what is no stream error"),
            },
        },
        None => return no("an unknown message to an edge"),
    })
}

fn to_peer(message: proto::ToPeer) -> Read<ToPeer> {
    let behind = Duration::from_micros(message.behind);
    Ok(match message.message {
        Some(to_peer::Message::Forward(forward)) => ToPeer::Forward(Forward {
            session: session(forward.session)?,
            frame: forward.frame,
            settled: forward.settled,
            repeat: forward.repeat,
            stanza: stanza(&forward.stanza)?,
            query: None,
            identity: SessionIdentity::of(forward.identity.as_deref().map(mqtt::decode).transpose()?).with(
                forward
                    .grant
                    .as_deref()
                    .map(mqtt::decode::<LoginGrant>)
                    .transpose()?
                    .as_ref(),
            ),
        }),
        Some(to_peer::Message::Answer(answer)) => ToPeer::Answer {
            session: session(answer.session)?,
            frame: answer.frame,
            replies: answer.replies.iter().map(stanza).collect::<Read<_>>()?,
        },
        Some(to_peer::Message::Tell(tell)) => ToPeer::PresenceBroadcast(PresenceBroadcast {
            number: tell.number,
            presence: stanza(&tell.presence)?,
            to: tell.to.iter().map(|jid| address(jid)).collect::<Read<_>>()?,
            probes: tell.probes.iter().map(|jid| account(jid)).collect::<Read<_>>()?,
        }),
        Some(to_peer::Message::Want(want)) => ToPeer::LastItemsRequest(Box::new(LastItemsRequest {
            number: want.number,
            resource: full(&want.resource)?,
            accounts: want.accounts.iter().map(|jid| account(jid)).collect::<Read<_>>()?,
            nodes: want.nodes.into_iter().map(Into::into).collect(),
        })),
        Some(to_peer::Message::Last(item)) => ToPeer::LastItem(stanza(&item)?),
        Some(to_peer::Message::Mqtt(message)) => ToPeer::Mqtt(mqtt::decode(&message)?),
        Some(to_peer::Message::Streams(message)) => ToPeer::Streams(mqtt::decode(&message)?),
        Some(to_peer::Message::TakingOver(_)) => ToPeer::TakingOver,
        Some(to_peer::Message::Progressing(is_slow)) => ToPeer::Progressing { is_slow },
        Some(to_peer::Message::Told(number)) => ToPeer::Acknowledged { number },
        Some(to_peer::Message::Durable(durable)) => ToPeer::Durable {
            number: durable.number,
            done: durable.done,
            effect: effect(&durable.effect)?,
        },
        Some(to_peer::Message::Done(number)) => ToPeer::Done { number, behind },
        Some(to_peer::Message::Ask(ask)) => ToPeer::RelationQuery(Box::new(RelationQuery {
            number: ask.number,
            account: account(&ask.account)?,
            about: account(&ask.about)?,
            relation: ask.relation,
        })),
        Some(to_peer::Message::Stands(stands)) => ToPeer::RelationReply {
            number: stands.number,
            roster_relation: RosterRelation {
                subscribed: stands.subscribed,
                groups: stands.groups,
            },
            relative: stands.relative.to_vec().into(),
        },
        None => return no("an unknown message to a shard from another"),
    })
}

fn shard(number: u32) -> Read<ShardId> {
    u16::try_from(number).map_or(no("no number of a shard"), |number| Ok(ShardId(number)))
}

fn session(session: Option<proto::SessionId>) -> Read<SessionId> {
    let Some(session) = session else {
        return no("no session");
    };
    Ok(SessionId {
        term: session.term,
        counter: session.counter,
        shard: shard(session.shard)?.0,
    })
}

fn serial(proto::Serial { series, stamp }: proto::Serial) -> Serial {
    Serial { series, stamp }
}

fn origin(origin: Option<proto::Origin>) -> Read<Origin> {
    let Some(origin) = origin else { return Ok(Origin::None) };
    Ok(match origin.origin {
        Some(origin::Origin::Frame(from)) => Origin::Frame {
            session: session(from.session)?,
            frame: from.frame,
        },
        Some(origin::Origin::Answer(frame)) => Origin::Answer { frame },
        Some(origin::Origin::Stored(stamp)) => Origin::Stored { stamp },
        Some(origin::Origin::Notification(is)) => Origin::Notification(serial(is)),
        None => return no("an unknown origin"),
    })
}

/// A stanza of its own: one that is kept must not keep the whole frame in memory.
fn stanza(bytes: &Bytes) -> Read<Arc<Stanza>> {
    Stanza::decode(Bytes::copy_from_slice(bytes)).map_or(no("what is no stanza"), |stanza| Ok(Arc::new(stanza)))
}

fn effect(bytes: &Bytes) -> Read<Durable> {
    Durable::decode(Bytes::copy_from_slice(bytes)).map_or(no("what is no effect"), Ok)
}

pub(super) fn presence(bytes: Option<&Bytes>) -> Read<Option<Arc<Stanza>>> {
    bytes.map(stanza).transpose()
}

fn account(name: &str) -> Read<BareJid> {
    BareJid::parse(name).map_or(no("what is no account"), Ok)
}

fn full(name: &str) -> Read<FullJid> {
    FullJid::parse(name).map_or(no("what is no full address"), Ok)
}

fn address(name: &str) -> Read<Jid> {
    Jid::parse(name).map_or(no("what is no address"), Ok)
}

fn hash_of(hash: proto::Hash) -> Option<ScramHash> {
    match hash {
        proto::Hash::Any => None,
        proto::Hash::Sha1 => Some(ScramHash::Sha1),
        proto::Hash::Sha256 => Some(ScramHash::Sha256),
        proto::Hash::Sha512 => Some(ScramHash::Sha512),
    }
}

fn keys_of(keys: &proto::Keys) -> Read<ScramKeys> {
    let Some(hash) = hash_of(keys.hash()) else {
        return no("keys for no hash function");
    };
    ScramKeys::new(hash, &keys.salt, keys.iterations, &keys.stored_key, &keys.server_key)
        .map_or(no("what are no keys"), Ok)
}

pub(super) fn all_keys(keys: &[proto::Keys]) -> Read<Box<[ScramKeys]>> {
    keys.iter().map(keys_of).collect()
}

pub(super) fn delivery(delivery: proto::Delivery) -> Read<Delivery> {
    Ok(Delivery {
        seq: delivery.seq,
        origin: origin(delivery.origin)?,
        at: Timestamp(delivery.at),
        stanza: stanza(&delivery.stanza)?,
        to: Addressee::Named,
    })
}

pub(super) fn fanout(fanout: to_edge::Fanout) -> Read<Fanout> {
    let (conns, seqs, to_resources) = (fanout.conns, fanout.seqs, fanout.to_resources);
    if conns.len() != seqs.len() || conns.len() != to_resources.len() {
        return no("deliveries to nobody");
    }
    let recipient = |((conn, seq), to_resource)| Recipient {
        conn: Conn(conn),
        seq,
        to: match to_resource {
            true => Addressee::Resource,
            false => Addressee::Account,
        },
    };
    Ok(Fanout {
        stamp: fanout.stamp,
        serial: fanout.serial.map(serial),
        stanza: stanza(&fanout.stanza)?,
        recipients: conns.into_iter().zip(seqs).zip(to_resources).map(recipient).collect(),
    })
}

pub(super) fn flags(flags: &proto::Memory) -> Read<Arc<SessionFlags>> {
    Ok(Arc::new(SessionFlags {
        roster: flags.roster,
        blocklist: flags.blocklist,
        retrieves_stored: flags.retrieves_stored,
        has_inbox: flags.has_inbox,
        inactive: flags.inactive,
        carbons: flags.carbons,
        directed: flags.directed.iter().map(|jid| address(jid)).collect::<Read<_>>()?,
        interests: (flags.interested_since > 0).then(|| Interests {
            nodes: flags.interests.iter().map(|node| node.as_str().into()).collect(),
            since: Timestamp(flags.interested_since),
        }),
    }))
}

fn managed_of(managed: proto::Managed) -> Managed {
    Managed {
        id: managed.id.map(Into::into),
        max: managed.max,
        base: managed.base,
        acknowledged: managed.acknowledged,
    }
}

fn binding(binding: proto::Binding) -> Read<Binding> {
    Ok(Binding {
        session: session(binding.session)?,
        full: full(&binding.full)?,
        accepted: binding.accepted,
        released: binding.released,
        managed: binding.managed.map(managed_of),
        presence: presence(binding.presence.as_ref())?,
        flags: binding.flags.as_ref().map(flags).transpose()?,
        given: origins(binding.given)?,
    })
}

fn origins(origins: Vec<proto::Origin>) -> Read<Vec<Origin>> {
    origins.into_iter().map(|seen| origin(Some(seen))).collect()
}

pub(super) fn attachment(attachment: proto::Attachment) -> Read<Attachment> {
    Ok(Attachment {
        session: session(attachment.session)?,
        conn: Conn(attachment.conn),
        full: full(&attachment.full)?,
        accepted: attachment.accepted,
        received: attachment.received,
        released: attachment.released,
        acknowledged: attachment.acknowledged,
        seen: origins(attachment.seen)?,
        unreleased: attachment.unreleased.into_iter().map(delivery).collect::<Read<_>>()?,
        presence: presence(attachment.presence.as_ref())?,
        flags: attachment.flags.as_ref().map(flags).transpose()?,
    })
}

fn element(bytes: Bytes) -> Read<Element> {
    Element::parse(bytes, &Limits::after_auth().of_any_size()).map_or(no("what is no element"), Ok)
}

fn error(bytes: Bytes) -> Read<StanzaError> {
    Ok(StanzaError::from_element(&element(bytes)?))
}
