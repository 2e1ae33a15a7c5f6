use std::{sync::Arc, time::Duration};

use heronry_broker::{
    identity::{LoginGrant, SessionIdentity},
    link::{
        Addressee, Attachment, Binding, Call, Conn, Delivery, Durable, EdgeId, Fanout, Finding, Forward, Interests,
        Knowledge, LastItemsRequest, Lazy, Managed, NodeId, Origin, PresenceBroadcast, Recipient, RelationQuery,
        ResumeRefused, Serial, SessionFlags, SessionId, ToReplica, UnderWay,
        copies::{Change, Changed, CopyMessage},
    },
    pubsub::{
        RosterRelation,
        address::NodeAddress,
        effect::{Notify, PubsubEffect, SubscriberRow, Terms},
    },
};
use heronry_rows::Timestamp;
use heronry_xmpp::{
    jid::{BareJid, FullJid, Jid},
    sasl::{BindingType, Condition, Credentials, ScramHash, ScramKeys, TokenProof},
    stanza::{IqType, Kind, MessageType, PresenceType, Stanza, StanzaError},
    stream::StreamError,
    xep::{
        fast::{Authenticated, Granted, Token, TokenRequest},
        sasl2::UserAgent,
        sm::Enable,
    },
    xml::Element,
};
use proptest::{collection::vec, option, prelude::*};

use super::*;

fn text() -> impl Strategy<Value = String> {
    "[ -~äß☃]{1,12}".prop_filter("no space around it", |text| text.trim() == text)
}

fn bare() -> impl Strategy<Value = BareJid> {
    "[a-z]{1,8}".prop_map(|local| BareJid::new(Some(&local), "example.org").expect("an address"))
}

fn full() -> impl Strategy<Value = FullJid> {
    (bare(), "[a-zA-Z0-9]{1,8}").prop_map(|(bare, resource)| bare.with_resource(&resource).expect("an address"))
}

fn jid() -> impl Strategy<Value = Jid> {
    prop_oneof![bare().prop_map(Jid::from), full().prop_map(Jid::from)]
}

fn session() -> impl Strategy<Value = SessionId> {
    (any::<u64>(), any::<u32>(), any::<u16>()).prop_map(|(term, counter, shard)| SessionId { term, counter, shard })
}

fn origin() -> impl Strategy<Value = Origin> {
    prop_oneof![
        (session(), any::<u64>()).prop_map(|(session, frame)| Origin::Frame { session, frame }),
        any::<u64>().prop_map(|frame| Origin::Answer { frame }),
        serial().prop_map(Origin::Notification),
        any::<u64>().prop_map(|stamp| Origin::Stored { stamp }),
        Just(Origin::None),
    ]
}

/// What is remembered of what was seen has always an origin.
fn seen() -> impl Strategy<Value = Origin> {
    origin().prop_filter("an origin", |origin| *origin != Origin::None)
}

fn stanza() -> impl Strategy<Value = Arc<Stanza>> {
    let kind = prop_oneof![
        Just(Kind::Message(MessageType::Chat)),
        Just(Kind::Presence(PresenceType::Available)),
        Just(Kind::Iq(IqType::Set)),
    ];
    (
        kind,
        option::of(jid()),
        option::of(full()),
        option::of(text()),
        option::of(text()),
    )
        .prop_map(|(kind, to, from, id, body)| {
            let body = body.map(|body| Element::new("body", "jabber:client").with_text(body));
            let mut stanza = Stanza::new(kind, body.as_ref());
            stanza.to = to;
            stanza.from = from.map(Jid::from);
            stanza.id = id.map(Into::into);
            Arc::new(stanza)
        })
}

fn error() -> impl Strategy<Value = StanzaError> {
    let kinds = prop_oneof![
        Just(StanzaError::forbidden()),
        Just(StanzaError::resource_constraint()),
        Just(StanzaError::gone().with_address("xmpp:elsewhere@example.org")),
        Just(StanzaError::not_acceptable().with_application(Element::new("special", "urn:example"))),
    ];
    (kinds, option::of(text())).prop_map(|(error, text)| match text {
        Some(text) => error.with_text(text),
        None => error,
    })
}

fn stream_error() -> impl Strategy<Value = StreamError> {
    let kinds = prop_oneof![
        Just(StreamError::conflict()),
        Just(StreamError::reset()),
        Just(StreamError::see_other_host("b.example.org:5222")),
        Just(StreamError::policy_violation().with_application(Element::new("special", "urn:example"))),
    ];
    (kinds, option::of(text())).prop_map(|(error, text)| match text {
        Some(text) => error.with_text(text),
        None => error,
    })
}

fn keys() -> impl Strategy<Value = ScramKeys> {
    let hash = prop_oneof![Just(ScramHash::Sha1), Just(ScramHash::Sha256), Just(ScramHash::Sha512)];
    (
        hash,
        any::<[u8; 16]>(),
        4096u32..20_000,
        any::<[u8; 32]>(),
        any::<[u8; 32]>(),
    )
        .prop_map(|(hash, salt, iterations, stored, server)| {
            let long = |key: [u8; 32]| {
                key.iter()
                    .copied()
                    .cycle()
                    .take(hash.output_bytes())
                    .collect::<Vec<_>>()
            };
            ScramKeys::new(hash, &salt, iterations, &long(stored), &long(server)).expect("keys")
        })
}

fn some_keys() -> impl Strategy<Value = Box<[ScramKeys]>> {
    vec(keys(), 1..3).prop_map(Into::into)
}

fn delivery() -> impl Strategy<Value = Delivery> {
    (any::<u64>(), origin(), any::<u64>(), stanza()).prop_map(|(seq, origin, at, stanza)| Delivery {
        seq,
        origin,
        at: Timestamp(at),
        stanza,
        to: Addressee::Named,
    })
}

fn fanout() -> impl Strategy<Value = Box<Fanout>> {
    let to = prop_oneof![Just(Addressee::Account), Just(Addressee::Resource)];
    let recipient = (conn(), any::<u64>(), to).prop_map(|(conn, seq, to)| Recipient { conn, seq, to });
    (any::<u64>(), option::of(serial()), stanza(), vec(recipient, 0..4)).prop_map(
        |(stamp, serial, stanza, recipients)| {
            Box::new(Fanout {
                stamp,
                serial,
                stanza,
                recipients,
            })
        },
    )
}

fn serial() -> impl Strategy<Value = Serial> {
    any::<[u64; 2]>().prop_map(|[series, stamp]| Serial { series, stamp })
}

fn flags() -> impl Strategy<Value = Arc<SessionFlags>> {
    let interests = (vec(text(), 0..3), 1..u64::MAX).prop_map(|(ids, since)| Interests {
        nodes: nodes(ids),
        since: Timestamp(since),
    });
    let interests = option::of(interests);
    (any::<[bool; 6]>(), vec(jid(), 0..3), interests).prop_map(
        |([roster, blocklist, retrieves_stored, has_inbox, inactive, carbons], directed, interests)| {
            Arc::new(SessionFlags {
                roster,
                blocklist,
                retrieves_stored,
                has_inbox,
                inactive,
                carbons,
                directed,
                interests,
            })
        },
    )
}

fn nodes(ids: Vec<String>) -> Arc<[Box<str>]> {
    ids.into_iter().map(Into::into).collect()
}

fn managed() -> impl Strategy<Value = Managed> {
    (option::of(text()), any::<u32>(), any::<u64>(), any::<u32>()).prop_map(|(id, max, base, acknowledged)| Managed {
        id: id.map(Into::into),
        max,
        base,
        acknowledged,
    })
}

fn binding() -> impl Strategy<Value = Box<Binding>> {
    let state = (
        option::of(managed()),
        option::of(stanza()),
        option::of(flags()),
        vec(seen(), 0..3),
    );
    (session(), full(), any::<u64>(), any::<u64>(), state).prop_map(
        |(session, full, accepted, released, (managed, presence, flags, given))| {
            Box::new(Binding {
                session,
                full,
                accepted,
                released,
                managed,
                presence,
                flags,
                given,
            })
        },
    )
}

fn attachment() -> impl Strategy<Value = Attachment> {
    let counters = (any::<u64>(), any::<u64>(), any::<u64>(), any::<u32>());
    let state = (
        vec(seen(), 0..3),
        vec(delivery(), 0..3),
        option::of(stanza()),
        option::of(flags()),
    );
    (session(), any::<u64>(), full(), counters, state).prop_map(|(session, conn, full, counters, state)| {
        let (accepted, received, released, acknowledged) = counters;
        let (seen, unreleased, presence, flags) = state;
        Attachment {
            session,
            conn: Conn(conn),
            full,
            accepted,
            received,
            released,
            acknowledged,
            seen,
            unreleased,
            presence,
            flags,
        }
    })
}

fn finding() -> impl Strategy<Value = Option<Box<Finding>>> {
    prop_oneof![
        Just(None),
        error().prop_map(|error| Some(Box::new(Finding::Refused(error)))),
        some_keys().prop_map(|keys| Some(Box::new(Finding::NewPassword(keys)))),
    ]
}

fn conn() -> impl Strategy<Value = Conn> {
    any::<u64>().prop_map(Conn)
}

fn to_shard() -> BoxedStrategy<ToShard> {
    let hash = option::of(prop_oneof![Just(ScramHash::Sha1), Just(ScramHash::Sha512)]);
    prop_oneof![
        (conn(), bare(), hash).prop_map(|(conn, account, hash)| ToShard::Credentials { conn, account, hash }),
        (conn(), bare(), some_keys()).prop_map(|(conn, account, keys)| ToShard::Register { conn, account, keys }),
        (bare(), any::<u64>(), some_keys()).prop_map(|(account, version, keys)| ToShard::AddKeys {
            account,
            version,
            keys
        }),
        (conn(), token_request()).prop_map(|(conn, request)| ToShard::Token {
            conn,
            request: Box::new(request)
        }),
        (
            (conn(), bare(), option::of(text()), any::<u64>()),
            (
                option::of((any::<bool>(), option::of(any::<u32>()))),
                any::<bool>(),
                any::<bool>()
            )
        )
            .prop_map(|((conn, account, resource, version), (enable, carbons, own))| {
                ToShard::Bind {
                    conn,
                    account: Box::new(account),
                    resource: resource.map(Into::into),
                    version,
                    enable: enable.map(|(resume, max_seconds)| Enable { resume, max_seconds }),
                    carbons,
                    own,
                    grant: own.then(Box::default),
                    remote: carbons.then(Box::default),
                }
            }),
        (conn(), bare(), any::<u64>(), text(), any::<u32>()).prop_map(|(conn, account, version, previd, h)| {
            let previd = previd.into();
            ToShard::Resume {
                conn,
                account,
                version,
                previd,
                h,
                grant: (h % 2 == 0).then(Box::default),
                remote: (h % 3 == 0).then(Box::default),
            }
        }),
        (conn(), session(), any::<u64>(), any::<bool>(), any::<Option<u32>>()).prop_map(
            |(conn, session, base, resume, max)| ToShard::Enable {
                conn,
                session,
                base,
                resume,
                max
            }
        ),
        (conn(), session(), any::<[u64; 2]>(), any::<bool>(), stanza(), finding()).prop_map(
            |(conn, session, [frame, settled], repeat, stanza, finding)| ToShard::Submit {
                conn,
                session,
                frame,
                settled,
                repeat,
                stanza,
                finding,
            }
        ),
        (
            conn(),
            session(),
            any::<[u64; 2]>(),
            vec(any::<u64>(), 0..3),
            any::<bool>()
        )
            .prop_map(
                |(conn, session, [received, released], voided, inactive)| ToShard::Progress {
                    inactive,
                    awaits_answer: received % 2 == 0,
                    conn,
                    session,
                    received,
                    released,
                    voided
                }
            ),
        (conn(), session(), any::<u64>(), vec(any::<u64>(), 0..3), any::<bool>()).prop_map(
            |(conn, session, released, voided, clean)| ToShard::Detach {
                conn,
                session,
                released,
                voided,
                clean,
                cause: heronry_broker::devices::Cause::of_number((released % 50) as u32)
            }
        ),
        (vec(attachment(), 0..3), vec(conn(), 0..3), any::<bool>())
            .prop_map(|(sessions, asking, last)| ToShard::Attach { sessions, asking, last }),
        proptest::sample::select(vec![Call::Lead, Call::Leading, Call::RollCall]).prop_map(ToShard::Answered),
        vec(conn(), 0..3).prop_map(ToShard::Gone),
    ]
    .boxed()
}

fn token_binding() -> impl Strategy<Value = Option<BindingType>> {
    option::of(prop_oneof![
        Just(BindingType::TlsExporter),
        Just(BindingType::TlsServerEndPoint),
        Just(BindingType::TlsUnique)
    ])
}

fn token_request() -> impl Strategy<Value = TokenRequest> {
    let proof = (token_binding(), vec(any::<u8>(), 0..40), vec(any::<u8>(), 0..40));
    let proof = proof.prop_map(|(binding, channel, hash)| TokenProof {
        binding,
        channel: channel.into(),
        hash: hash.into(),
    });
    let by = prop_oneof![
        any::<u64>().prop_map(|version| Authenticated::Already { version }),
        (proof, any::<Option<u32>>(), any::<bool>()).prop_map(|(proof, count, invalidate)| Authenticated::Token {
            proof,
            count,
            invalidate,
        }),
    ];
    (bare(), any::<[u8; 16]>(), by, option::of(token_binding())).prop_map(|(account, agent, by, wants)| TokenRequest {
        account,
        agent: UserAgent(agent),
        by,
        wants,
    })
}

fn granted() -> impl Strategy<Value = Result<Box<Granted>, Condition>> {
    let token = (text(), any::<u64>()).prop_map(|(secret, expires)| Token {
        secret: secret.into(),
        expires,
    });
    let granted = (any::<u64>(), any::<Option<[u8; 32]>>(), option::of(token));
    prop_oneof![
        granted.prop_map(|(version, answer, token)| Ok(Box::new(Granted { version, answer, token }))),
        Just(Err(Condition::CredentialsExpired)),
    ]
}

/// What is secret does not show itself when it is printed, and is compared here.
#[test]
fn tokens_arrive_as_they_were_sent() {
    let mut runner = proptest::test_runner::TestRunner::deterministic();
    let tested = runner.run(&(token_request(), granted()), |(request, result)| {
        let (conn, term) = (Conn(1), Term::default());
        let asks = Item::ToShard {
            to: ShardId(0),
            term,
            message: ToShard::Token {
                conn,
                request: Box::new(request.clone()),
            },
        };
        let answers = Item::ToEdge {
            from: ShardId(0),
            term,
            message: ToEdge::Token {
                conn,
                result: result.clone(),
            },
        };
        let (_, items) = read(written(1, &[asks, answers])).expect("a frame of ours");
        for item in items {
            match item {
                Item::ToShard {
                    message: ToShard::Token { request: read, .. },
                    ..
                } => prop_assert_eq!(&*read, &request),
                Item::ToEdge {
                    message: ToEdge::Token { result: read, .. },
                    ..
                } => prop_assert_eq!(&read, &result),
                other => prop_assert!(false, "{other:?}"),
            }
        }
        Ok(())
    });
    tested.unwrap();
}

fn to_edge() -> BoxedStrategy<ToEdge> {
    let credentials = prop_oneof![
        (keys(), any::<u64>(), any::<bool>()).prop_map(|(keys, version, all)| Credentials::Keys {
            keys,
            version,
            hashes: if all { ScramHash::ALL.into() } else { Box::default() },
        }),
        Just(Credentials::UnknownUser),
        Just(Credentials::Unavailable),
    ];
    let refused = (error(), any::<Option<u32>>()).prop_map(|(error, h)| ResumeRefused { error, h });
    prop_oneof![
        any::<(u16, bool, bool)>().prop_map(|(shards, xmpp, mqtt)| {
            let lazy = Lazy { xmpp, mqtt };
            ToEdge::Lead { shards, lazy }
        }),
        vec(conn(), 0..3).prop_map(ToEdge::Pull),
        any::<u32>().prop_map(|credit| ToEdge::RollCall { credit }),
        Just(ToEdge::Leading),
        Just(ToEdge::Progressing),
        (conn(), credentials).prop_map(|(conn, credentials)| {
            let credentials = Box::new(credentials);
            ToEdge::Credentials { conn, credentials }
        }),
        (conn(), option::of(error())).prop_map(|(conn, error)| ToEdge::Registered {
            conn,
            result: error.map_or(Ok(()), Err)
        }),
        (conn(), granted()).prop_map(|(conn, result)| ToEdge::Token { conn, result }),
        (conn(), binding()).prop_map(|(conn, binding)| ToEdge::Bound {
            conn,
            result: Ok(binding)
        }),
        (conn(), error()).prop_map(|(conn, error)| ToEdge::Bound {
            conn,
            result: Err(error)
        }),
        (conn(), binding()).prop_map(|(conn, binding)| ToEdge::Resumed {
            conn,
            result: Ok(binding)
        }),
        (conn(), refused).prop_map(|(conn, refused)| ToEdge::Resumed {
            conn,
            result: Err(refused)
        }),
        (conn(), managed()).prop_map(|(conn, managed)| ToEdge::Managed { conn, managed }),
        vec((conn(), any::<u64>()), 0..4).prop_map(ToEdge::Accepted),
        (conn(), delivery()).prop_map(|(conn, delivery)| ToEdge::Deliver { conn, delivery }),
        fanout().prop_map(ToEdge::Fanout),
        (conn(), option::of(flags())).prop_map(|(conn, flags)| ToEdge::Remember { conn, flags }),
        (conn(), any::<u64>()).prop_map(|(conn, received)| ToEdge::Voided { conn, received }),
        conn().prop_map(|conn| ToEdge::Detached { conn }),
        (conn(), stream_error()).prop_map(|(conn, error)| ToEdge::Close { conn, error }),
    ]
    .boxed()
}

fn to_peer() -> BoxedStrategy<ToPeer> {
    prop_oneof![
        (session(), any::<[u64; 2]>(), any::<bool>(), stanza()).prop_map(
            |(session, [frame, settled], repeat, stanza)| ToPeer::Forward(Forward {
                session,
                frame,
                settled,
                repeat,
                identity: SessionIdentity::default().with(stanza.kind.is_request().then(LoginGrant::default).as_ref()),
                stanza,
                query: None,
            })
        ),
        (session(), any::<u64>(), vec(stanza(), 0..3)).prop_map(|(session, frame, replies)| ToPeer::Answer {
            session,
            frame,
            replies
        }),
        (any::<u64>(), stanza(), vec(jid(), 0..4), vec(bare(), 0..4)).prop_map(|(number, presence, to, probes)| {
            ToPeer::PresenceBroadcast(PresenceBroadcast {
                number,
                presence,
                to,
                probes,
            })
        }),
        (any::<u64>(), full(), vec(bare(), 0..4), vec(text(), 0..3)).prop_map(|(number, resource, accounts, ids)| {
            ToPeer::LastItemsRequest(Box::new(LastItemsRequest {
                number,
                resource,
                accounts,
                nodes: nodes(ids),
            }))
        }),
        stanza().prop_map(ToPeer::LastItem),
        Just(ToPeer::TakingOver),
        any::<bool>().prop_map(|is_slow| ToPeer::Progressing { is_slow }),
        any::<u64>().prop_map(|number| ToPeer::Acknowledged { number }),
        (any::<[u64; 2]>(), durable()).prop_map(|([number, done], effect)| ToPeer::Durable { number, done, effect }),
        any::<[u32; 2]>().prop_map(|[number, behind]| ToPeer::Done {
            number: number.into(),
            behind: Duration::from_micros(behind.into()),
        }),
        (any::<u64>(), bare(), bare(), vec(any::<u8>(), 0..9)).prop_map(|(number, account, about, relation)| {
            ToPeer::RelationQuery(Box::new(RelationQuery {
                number,
                account,
                about,
                relation: relation.into(),
            }))
        }),
        (any::<u64>(), any::<bool>(), vec(".{0,8}", 0..3), vec(any::<u8>(), 0..9)).prop_map(
            |(number, subscribed, groups, relative)| ToPeer::RelationReply {
                number,
                roster_relation: RosterRelation { subscribed, groups },
                relative: relative.into(),
            }
        ),
    ]
    .boxed()
}

fn durable() -> impl Strategy<Value = Durable> {
    let address = || NodeAddress::of_entity("pubsub.example.org/sensors").expect("an address");
    let notify = (any::<u64>(), any::<u64>(), any::<bool>(), stanza());
    prop_oneof![
        stanza().prop_map(Durable::Stanza),
        bare().prop_map(Durable::Gone),
        notify.prop_map(move |(incarnation, number, ends, stanza)| {
            Durable::Pubsub(Arc::new(PubsubEffect::Notify(Notify {
                address: address(),
                incarnation,
                number,
                only_available: !ends,
                silent: ends,
                ends,
                terms: Terms::default(),
                way: heronry_broker::pubsub::collection_nodes::notice::Way::default(),
                stanza,
            })))
        }),
        (any::<u64>(), jid(), ".{0,8}").prop_map(move |(incarnation, jid, subid)| {
            Durable::Pubsub(Arc::new(PubsubEffect::Follow {
                address: address(),
                incarnation,
                jid,
                subid,
                row: SubscriberRow::default(),
            }))
        }),
    ]
}

fn to_replica() -> impl Strategy<Value = ToReplica> {
    let deliveries = proptest::collection::vec(delivery(), 0..3);
    let under_way = (session(), deliveries).prop_map(|(session, deliveries)| UnderWay { session, deliveries });
    prop_oneof![
        Just(ToReplica::NewLeader),
        (proptest::collection::vec(under_way, 0..3), any::<bool>())
            .prop_map(|(sessions, last)| ToReplica::UnderWay { sessions, last }),
        Just(ToReplica::Safe),
        (
            any::<(u64, u64)>(),
            proptest::collection::vec(session(), 0..3),
            any::<(bool, u64)>()
        )
            .prop_map(|((node, start), sessions, (last, tenure))| ToReplica::Missing {
                edge: EdgeId {
                    node: NodeId(node),
                    start
                },
                sessions,
                last,
                tenure
            }),
        (
            vec(attachment(), 0..3),
            vec(session(), 0..3),
            any::<(bool, u64, u32, bool, bool)>()
        )
            .prop_map(
                |(sessions, asleep, (last, term, round, is_copy, is_outdated))| ToReplica::Attach {
                    knowledge: Knowledge {
                        term: Term { term, round },
                        is_copy,
                        is_outdated: is_outdated && !sessions.is_empty()
                    },
                    sessions,
                    asleep,
                    last
                }
            ),
        (any::<u64>(), copy_message()).prop_map(|(tenure, message)| ToReplica::Copies { tenure, message }),
    ]
}

fn copy_message() -> BoxedStrategy<CopyMessage> {
    let what = prop_oneof![
        attachment().prop_map(|whole| Changed::Whole(Box::new(whole))),
        delivery().prop_map(Changed::Delivery),
        fanout().prop_map(Changed::Fanout),
        any::<u64>().prop_map(Changed::Accepted),
        option::of(stanza()).prop_map(Changed::Presence),
        option::of(flags()).prop_map(Changed::Flags),
        any::<(u64, u32, Vec<u64>)>().prop_map(|(released, acknowledged, voided)| Changed::Progress {
            released,
            acknowledged,
            voided
        }),
        Just(Changed::Gone),
    ];
    let change = (any::<(u64, u64)>(), conn(), what).prop_map(|((node, start), conn, what)| {
        let node = NodeId(node);
        let edge = EdgeId { node, start };
        Change { edge, conn, what }
    });
    prop_oneof![
        Just(CopyMessage::Wanted),
        Just(CopyMessage::Offer),
        (any::<u64>(), vec(change, 0..9)).prop_map(|(number, changes)| CopyMessage::Changes { number, changes }),
        any::<u64>().prop_map(CopyMessage::Confirmed),
        Just(CopyMessage::Holds),
        Just(CopyMessage::Current),
    ]
    .boxed()
}

fn item() -> impl Strategy<Value = Item> {
    let term = (any::<u64>(), any::<u32>()).prop_map(|(term, round)| Term { term, round });
    let what = prop_oneof![
        to_shard().prop_map(|message| Item::ToShard {
            to: ShardId(0),
            term: Term::default(),
            message
        }),
        to_edge().prop_map(|message| Item::ToEdge {
            from: ShardId(0),
            term: Term::default(),
            message
        }),
        (to_peer(), any::<u16>(), any::<(u64, u32)>()).prop_map(|(message, to, (term, round))| Item::ToPeer {
            from: ShardId(0),
            term: Term::default(),
            to: ShardId(to),
            known: Term { term, round },
            message
        }),
        any::<[u64; 2]>().prop_map(|[messages, bytes]| Item::Taken {
            shard: ShardId(0),
            term: Term::default(),
            messages,
            bytes
        }),
        to_replica().prop_map(|message| Item::ToReplica {
            shard: ShardId(0),
            term: Term::default(),
            message
        }),
        any::<(bool, u64)>().prop_map(|(is_answer, number)| {
            let shard = ShardId(0);
            match is_answer {
                false => Item::Probe { shard, number },
                true => Item::Probed { shard, number },
            }
        }),
        Just(Item::Leads {
            shard: ShardId(0),
            term: Term::default()
        }),
        Just(Item::Resigned {
            shard: ShardId(0),
            term: Term::default()
        }),
    ];
    (what, any::<u16>().prop_map(ShardId), term).prop_map(|(mut item, number, fencing)| {
        match &mut item {
            Item::ToShard { to: shard, term, .. }
            | Item::ToEdge { from: shard, term, .. }
            | Item::ToPeer { from: shard, term, .. }
            | Item::ToReplica { shard, term, .. }
            | Item::Taken { shard, term, .. }
            | Item::Leads { shard, term }
            | Item::Resigned { shard, term } => (*shard, *term) = (number, fencing),
            Item::Probe { shard, .. } | Item::Probed { shard, .. } => *shard = number,
            Item::Figures(_) | Item::Mark(_) => {}
        }
        item
    })
}

fn written(to: u64, items: &[Item]) -> Bytes {
    let mut writer = Writer::default();
    for item in items {
        assert_eq!(writer.add(to, item, usize::MAX), None);
    }
    writer.take().unwrap_or_default()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, ..ProptestConfig::default() })]

    #[test]
    fn what_is_written_is_read(items in vec(item(), 1..4), to: u64) {
        let frame = written(to, &items);
        let (read_to, read) = read(frame.clone()).expect("a frame of ours");
        prop_assert_eq!(read_to, to);
        // Where a name is kept is no difference.
        let said = |items: &[Item]| format!("{items:?}").replace("Shared(", "Static(");
        prop_assert_eq!(said(&read), said(&items));
        // Secrets do not print themselves.
        prop_assert_eq!(written(to, &read), frame);
    }

    #[test]
    fn garbage_is_refused_or_read_and_nothing_else(bytes in vec(any::<u8>(), 0..200)) {
        let _ = read(bytes.into());
    }

    #[test]
    fn a_frame_with_a_fault_is_refused_or_read_and_nothing_else(
        items in vec(item(), 1..3),
        place: proptest::sample::Index,
        byte: u8,
        cut: bool,
    ) {
        let mut frame = written(1, &items).to_vec();
        let place = place.index(frame.len());
        if cut {
            frame.truncate(place);
        } else {
            frame[place] = byte;
        }
        let _ = read(frame.into());
    }
}

#[test]
fn what_makes_no_sense_is_refused() {
    let item = |message| proto::Frame {
        to: 1,
        position: None,
        items: vec![proto::Item {
            shard: 1,
            term: 1,
            round: 0,
            message,
        }],
    };
    let refused = |frame: proto::Frame| read(frame.encode_to_vec().into()).expect_err("it makes no sense");
    assert_eq!(refused(item(None)), WireError::Content("an item of an unknown kind"));
    let mut far = item(Some(proto::item::Message::Resigned(proto::Empty {})));
    far.items[0].shard = 70_000;
    assert_eq!(refused(far), WireError::Content("no number of a shard"));
    let submit = proto::to_shard::Submit {
        session: Some(proto::SessionId::default()),
        stanza: Bytes::from_static(b"<message/>"),
        ..proto::to_shard::Submit::default()
    };
    let submit = proto::ToShard {
        conn: 1,
        message: Some(proto::to_shard::Message::Submit(submit)),
    };
    let submit = item(Some(proto::item::Message::ToShard(submit)));
    assert_eq!(refused(submit), WireError::Content("what is no stanza"));
    let accepted = proto::ToEdge {
        conn: 0,
        message: Some(proto::to_edge::Message::Accepted(proto::to_edge::Accepted {
            conns: vec![1, 2],
            up_to: vec![1],
        })),
    };
    let accepted = item(Some(proto::item::Message::ToEdge(accepted)));
    assert_eq!(refused(accepted), WireError::Content("frames accepted of nobody"));
    assert!(matches!(read(Bytes::from_static(b"\xff\xff")), Err(WireError::Form(_))));
}

#[test]
fn a_stanza_that_is_kept_does_not_keep_the_frame() {
    let stanza = |body: String| {
        let body = Element::new("body", "jabber:client").with_text(body);
        Arc::new(Stanza::new(Kind::Message(MessageType::Chat), [&body]))
    };
    let durable = |number, stanza| Item::ToPeer {
        from: ShardId(1),
        term: Term::default(),
        to: ShardId(0),
        known: Term::default(),
        message: ToPeer::Durable {
            number,
            done: 0,
            effect: Durable::Stanza(stanza),
        },
    };
    let frame = written(
        1,
        &[durable(1, stanza("x".into())), durable(2, stanza("y".repeat(100_000)))],
    );
    let held = frame.clone();
    let (_, items) = read(frame).expect("a frame of ours");
    assert_eq!(items.len(), 2);
    assert!(held.is_unique(), "somebody holds a part of the frame");
}

mod administer {
    use heronry_broker::{
        shard::{
            Account, Administer, Administered, Existing, HeldToken, Imported, Listed, Phase, Restore, SessionInfo,
        },
        tables::SHARD_SLOTS,
    };
    use heronry_xmpp::xep::sasl2::UserAgent;

    use super::{super::administer::*, *};
    use heronry_node_control::UserFilter;

    fn account() -> impl Strategy<Value = Account> {
        (bare(), some_keys()).prop_map(|(jid, keys)| Account {
            jid,
            keys: keys.into_vec(),
        })
    }

    fn position() -> impl Strategy<Value = Position> {
        (0..SHARD_SLOTS, option::of(bare())).prop_map(|(slot, after)| Position { slot, after })
    }

    fn phase() -> impl Strategy<Value = Phase> {
        prop_oneof![
            Just(Phase::Belongings),
            Just(Phase::Accounts),
            Just(Phase::Effects),
            Just(Phase::Done),
        ]
    }

    fn restore() -> impl Strategy<Value = Restore> {
        let row = (vec(any::<u8>(), 0..9), vec(any::<u8>(), 0..9)).prop_map(|(key, value)| (key.into(), value.into()));
        prop_oneof![
            any::<u128>().prop_map(|backup| Restore::Look { backup }),
            (any::<u128>(), any::<u64>()).prop_map(|(backup, at)| Restore::Begin {
                backup,
                at: Timestamp(at),
            }),
            (any::<u128>(), phase(), vec(row, 0..4)).prop_map(|(backup, phase, rows)| Restore::Rows {
                backup,
                phase,
                rows: rows.into(),
            }),
            (any::<u128>(), phase()).prop_map(|(backup, to)| Restore::Advance { backup, to }),
        ]
    }

    fn ask() -> impl Strategy<Value = Ask> {
        let existing = prop_oneof![Just(Existing::Replace), Just(Existing::Keep), Just(Existing::Refuse)];
        let administer = prop_oneof![
            account().prop_map(Administer::Add),
            account().prop_map(Administer::SetKeys),
            bare().prop_map(Administer::Delete),
            bare().prop_map(Administer::Tokens),
            (bare(), option::of(client())).prop_map(|(account, client)| Administer::Revoke { account, client }),
            (bare(), text()).prop_map(|(jid, role)| Administer::Identify(
                jid,
                heronry_broker::identity::IdentityChange {
                    add_roles: vec![role],
                    ..Default::default()
                }
            )),
            (
                vec(
                    (account(), text(), any::<bool>()).prop_map(|(account, name, is_disabled)| {
                        heronry_broker::shard::ImportedAccount {
                            name,
                            is_disabled,
                            ..account.into()
                        }
                    }),
                    0..4
                ),
                existing,
                any::<bool>()
            )
                .prop_map(|(accounts, existing, is_dry_run)| {
                    let accounts = accounts.into();
                    match is_dry_run {
                        true => Administer::TryImport { accounts, existing },
                        false => Administer::Import { accounts, existing },
                    }
                }),
            restore().prop_map(Administer::Restore),
            (bare(), any::<u64>().prop_map(Timestamp))
                .prop_map(|(account, since)| Administer::IsActive { account, since }),
            (option::of(bare()), any::<u32>()).prop_map(|(account, from)| Administer::Sessions { account, from }),
            full().prop_map(|full| Administer::EndSession {
                account: full.bare(),
                resource: full.resource().to_owned(),
            }),
            full().prop_map(|full| Administer::Disconnect {
                account: full.bare(),
                resource: full.resource().to_owned(),
            }),
            (bare(), any::<bool>()).prop_map(|(account, drop)| Administer::Messages { account, drop }),
        ];
        let page = (position(), text(), text(), 1..1000usize, 0..1000usize);
        prop_oneof![
            (any::<u16>(), administer).prop_map(|(shard, request)| Ask::Administer(ShardId(shard), request)),
            page.prop_map(|(from, domain, prefix, count, looked_at_max)| Ask::Page(Page {
                from,
                filter: UserFilter { domain, prefix },
                count,
                looked_at_max,
            })),
            (any::<u16>(), any::<u64>()).prop_map(|(shard, ticket)| Ask::Backup(ShardId(shard), ticket)),
        ]
    }

    fn session() -> impl Strategy<Value = SessionInfo> {
        let known = any::<(u64, Option<u64>, bool, Option<i8>, u32, u32, u64)>();
        (full(), known).prop_map(
            |(full, (node, detached_since, resumable, priority, unconfirmed, bound_at, queued_bytes))| SessionInfo {
                bound_at,
                queued_bytes,
                is_mqtt: queued_bytes % 2 == 0,
                full,
                edge: NodeId(node),
                detached_since,
                resumable,
                priority,
                unconfirmed,
            },
        )
    }

    fn client() -> impl Strategy<Value = UserAgent> {
        any::<[u8; 16]>().prop_map(UserAgent)
    }

    fn answer() -> impl Strategy<Value = Answer> {
        let token =
            (client(), text(), any::<u64>(), any::<bool>()).prop_map(|(client, binding, expires, used)| HeldToken {
                client,
                binding,
                expires: Timestamp(expires),
                used,
            });
        let imported = prop_oneof![
            Just(Imported::Created),
            Just(Imported::Replaced),
            Just(Imported::Kept),
            Just(Imported::Exists),
            Just(Imported::OtherName),
            Just(Imported::TooMany),
        ];
        let administered = prop_oneof![
            Just(Administered::Done),
            Just(Administered::Exists),
            Just(Administered::Unknown),
            Just(Administered::Unavailable),
            Just(Administered::HasAccounts),
            Just(Administered::OtherRestore),
            Just(Administered::NotRows),
            phase().prop_map(Administered::Restoring),
            vec(imported, 0..5).prop_map(Administered::Imported),
            vec(token, 0..5).prop_map(Administered::Tokens),
            (vec(session(), 0..5), option::of(any::<u32>()))
                .prop_map(|(sessions, next)| Administered::Sessions { sessions, next }),
            any::<(u32, u64)>().prop_map(|(messages, bytes)| Administered::Messages { messages, bytes }),
        ];
        let listed = (account(), any::<u64>()).prop_map(|(Account { jid, keys }, created)| Listed {
            jid,
            created: Timestamp(created),
            keys,
            old_hash: None,
            identity: heronry_broker::identity::Identity {
                roles: vec![created.to_string()],
                ..Default::default()
            },
            is_disabled: created % 2 == 1,
        });
        let listing = (vec(listed, 0..4), 0..9000usize, option::of(position()));
        prop_oneof![
            administered.prop_map(Answer::Administered),
            listing.prop_map(|(accounts, looked_at, next)| Answer::Listing(Listing {
                accounts,
                looked_at,
                next,
            })),
            any::<bool>().prop_map(|elsewhere| Answer::NotLed { elsewhere }),
            text().prop_map(Answer::Failed),
            Just(Answer::Silent),
            Just(Answer::Coming),
        ]
    }

    /// Keys are not shown, so what is compared is the form.
    fn same(one: &Bytes, other: &Bytes, one_shown: String, other_shown: String) -> Result<(), TestCaseError> {
        prop_assert_eq!(one, other);
        prop_assert_eq!(one_shown, other_shown);
        Ok(())
    }

    proptest! {
        #[test]
        fn what_is_asked_for_an_operator_is_read_as_it_was_written(ask in ask()) {
            let bytes = ask.encode();
            let (read, _) = Ask::decode(bytes.clone()).expect("a question");
            same(&bytes, &read.encode(), format!("{ask:?}"), format!("{read:?}"))?;
        }

        #[test]
        fn what_is_answered_is_read_as_it_was_written(answer in answer()) {
            let bytes = answer.encode();
            let read = Answer::decode(bytes.clone()).expect("an answer");
            same(&bytes, &read.encode(), format!("{answer:?}"), format!("{read:?}"))?;
        }

        #[test]
        fn whatever_a_node_sends_is_read_or_refused(bytes in vec(any::<u8>(), 0..200), ask in ask(), cut in 0..200usize) {
            let _ = (Ask::decode(bytes.clone().into()), Answer::decode(bytes.into()));
            let whole = ask.encode();
            let part = whole.slice(..cut.min(whole.len()));
            let _ = (Ask::decode(part.clone()), Answer::decode(part));
        }
    }

    #[test]
    fn what_would_read_for_ever_or_nowhere_is_refused() {
        let page = |slot, count| {
            let page = proto_page(slot, count);
            Ask::decode(page)
        };
        assert!(page(0, 1).is_ok());
        assert!(page(0, 0).is_err(), "no account at a time");
        assert!(page(u32::from(SHARD_SLOTS), 1).is_err(), "no slot of accounts");
        assert!(page(1 << 16, 1).is_err(), "no slot at all");
        assert!(Ask::decode(Bytes::new()).is_err());
        assert!(Answer::decode(Bytes::new()).is_err());
    }

    fn proto_page(slot: u32, count: u32) -> Bytes {
        use heronry_proto::administer as proto;
        let page = proto::Page {
            slot,
            count,
            ..proto::Page::default()
        };
        let what = Some(proto::ask::What::Page(page));
        proto::Ask { what, shards: 0 }.encode_to_vec().into()
    }
}
