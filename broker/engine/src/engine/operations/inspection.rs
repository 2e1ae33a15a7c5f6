//! Inspections: queries of operators about one session, account or topic, and the queries of a backup before it reads.
//!
//! These types are also the wire format between nodes. They need feature level 10, and some a
//! [later one](Inspect::level).

use std::collections::BTreeMap;

use crate::browse::{Browse, Browsed, Browsing};
use crate::devices::{Found, Remote, Search};
use crate::engine::account::commands::administration::last_login::{self, LastLoginRow};
use crate::engine::hooks::{ClientIndex, Clients, Nodes};
use crate::engine::{Administered, Effect, Hooks, Io, Lane, Router, Service as _, SessionInfo, Transaction};
use crate::identity::Identity;
use crate::levels;
use heronry_xmpp::jid::{BareJid, FullJid};

/// A question to the leader of a shard.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Inspect {
    /// The XMPP session with this full JID: its connection, and the losses of its account.
    #[prost(string, tag = "1")]
    Session(String),
    /// The MQTT session with this full JID.
    #[prost(string, tag = "2")]
    Client(String),
    /// The losses of the account with this bare JID.
    #[prost(string, tag = "3")]
    Account(String),
    /// A page of the MQTT subscriptions in this shard that match a topic.
    #[prost(message, tag = "4")]
    Subscribers(SubscribersOf),
    /// The shard's backlog.
    #[prost(message, tag = "5")]
    Backlog(()),
    /// Commits the messages that connected devices have not confirmed, for a page of sessions from this number on.
    #[prost(uint32, tag = "6")]
    KeepUnconfirmed(u32),
    /// A request about topics, things or rooms. Not below feature level 13.
    #[prost(message, tag = "220")]
    Browse(Browsing),
    /// A slice of a search for devices.
    #[prost(message, tag = "210")]
    Devices(Search),
    /// The facts and the losses of the account with this bare JID.
    #[prost(string, tag = "211")]
    Facts(String),
    /// The sessions of this shard that have this full JID. The answer is [`Administered::Sessions`].
    #[prost(string, tag = "212")]
    SessionsAt(String),
    /// The XMPP subscriptions of the account with this bare JID to topics of this shard.
    #[prost(string, tag = "213")]
    Subscriptions(String),
}

impl Inspect {
    /// The feature level from which all nodes answer it.
    pub const fn level(&self) -> u32 {
        match self {
            Self::Devices(search) if search.finds_incomparable => levels::JOB_CHECKS,
            Self::Devices(search) if !(search.conditions.is_empty() && search.fields.is_empty()) => levels::CONDITIONS,
            Self::Devices(_) | Self::Facts(_) | Self::SessionsAt(_) | Self::Subscriptions(_) => levels::DEVICES,
            Self::Browse(Browsing {
                what: Some(Browse::Rollouts(request)),
            }) => request.level(),
            Self::Browse(Browsing {
                what: Some(Browse::Errand(_)),
            }) => levels::EVERY_THING,
            Self::Browse(Browsing {
                what: Some(Browse::Commands(request)),
            }) => request.level(),
            Self::Browse(Browsing {
                what: Some(Browse::Register(request)),
            }) if request.merges || request.is_dry_run => levels::TAG_IMPORTS,
            Self::Browse(Browsing {
                what: Some(Browse::ShareRoles(_) | Browse::Register(_) | Browse::Erase(_)),
            }) => levels::STANDING,
            Self::Browse(Browsing {
                what: Some(Browse::Labels(_)),
            }) => levels::UNIQUE_LABELS,
            Self::Browse(_) => levels::BROWSING,
            _ => levels::INSPECTION,
        }
    }
}

/// An [`Inspect`] as a message of its own.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Inspection {
    /// `None` if the query is of a newer version.
    #[prost(oneof = "Inspect", tags = "1, 2, 3, 4, 5, 6, 210, 211, 212, 213, 220")]
    pub what: Option<Inspect>,
}

/// Names a page of subscribers.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SubscribersOf {
    /// With its service: `pubsub.example.org/plant/7`.
    #[prost(string, tag = "1")]
    pub topic: String,
    /// [`Findings::next`] of the page before, or 0.
    #[prost(uint32, tag = "2")]
    pub from: u32,
}

/// The answer to an [`Inspect`]. Fields that the query does not concern are empty.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Findings {
    /// The number of the session's connection at its edge, while it has one.
    #[prost(uint64, optional, tag = "1")]
    pub conn: Option<u64>,
    /// Messages that the session has lost, by [`Loss::name`](crate::engine::Loss::name).
    #[prost(btree_map = "string, uint64", tag = "2")]
    pub lost: BTreeMap<String, u64>,
    /// The losses of its account: stored messages, and those of ended sessions.
    #[prost(btree_map = "string, uint64", tag = "3")]
    pub lost_by_account: BTreeMap<String, u64>,
    /// The subscriptions of the session, or to the topic.
    #[prost(message, repeated, tag = "4")]
    pub subscriptions: Vec<Subscription>,
    /// The session's will.
    #[prost(message, optional, tag = "5")]
    pub will: Option<Will>,
    /// Messages in the queue of an MQTT session, those in flight included.
    #[prost(uint64, optional, tag = "6")]
    pub queued: Option<u64>,
    /// Seconds that an MQTT session outlives its connection.
    #[prost(uint32, optional, tag = "7")]
    pub expiry: Option<u32>,
    /// The shard's backlog.
    #[prost(message, repeated, tag = "8")]
    pub lanes: Vec<Lane>,
    /// Where the next page begins, if there is one.
    #[prost(uint32, optional, tag = "9")]
    pub next: Option<u32>,
    /// Whether the account may have MQTT sessions in other shards: each in the shard of its full JID.
    #[prost(bool, tag = "30")]
    pub is_fleet: bool,
    /// The answer to [`Inspect::Browse`].
    #[prost(message, optional, tag = "220")]
    pub browsed: Option<Browsed>,
    /// The devices of a slice.
    #[prost(message, optional, tag = "210")]
    pub found: Option<Found>,
    /// The account, if it exists.
    #[prost(message, optional, tag = "211")]
    pub account: Option<AccountFacts>,
    /// What access rules know of the account, or of the session with the grant of its login; `None` if that is plain.
    #[prost(message, optional, tag = "212")]
    pub identity: Option<Identity>,
    /// The account's last login.
    #[prost(message, optional, tag = "213")]
    pub login: Option<LastLoginRow>,
    /// The other end of the session's last connection.
    #[prost(message, optional, boxed, tag = "214")]
    pub remote: Option<Box<Remote>>,
    /// A number for the oldest delivery that the session has not confirmed. It stays the same until that is confirmed.
    #[prost(uint64, optional, tag = "215")]
    pub oldest_unconfirmed: Option<u64>,
}

/// An account without its secrets. Times are the shard's microseconds.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct AccountFacts {
    /// When it was made.
    #[prost(uint64, tag = "1")]
    pub created: u64,
    /// When it last logged in; 0: never.
    #[prost(uint64, tag = "2")]
    pub last_login: u64,
    /// Whether its logins are refused.
    #[prost(bool, tag = "3")]
    pub is_disabled: bool,
    /// Whether a password logs in to it.
    #[prost(bool, tag = "4")]
    pub has_password: bool,
}

/// An MQTT subscription, or one of XMPP whose filter is the id of its node.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Subscription {
    /// The client's full JID.
    #[prost(string, tag = "1")]
    pub client: String,
    /// As the client wrote it.
    #[prost(string, tag = "2")]
    pub filter: String,
    /// The highest QoS.
    #[prost(uint32, tag = "3")]
    pub qos: u32,
    /// Whether the client is connected.
    #[prost(bool, tag = "4")]
    pub connected: bool,
}

/// A will, without its content.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Will {
    /// Where it is published.
    #[prost(string, tag = "1")]
    pub topic: String,
    /// 0, 1 or 2.
    #[prost(uint32, tag = "2")]
    pub qos: u32,
    /// The RETAIN flag.
    #[prost(bool, tag = "3")]
    pub retain: bool,
    /// Bytes of its payload.
    #[prost(uint64, tag = "4")]
    pub bytes: u64,
    /// Seconds that it waits for the client to come back.
    #[prost(uint32, tag = "5")]
    pub delay: u32,
}

impl<H: Hooks> Router<'_, H> {
    /// Answers an inspection, once the state that it reports is committed.
    pub(crate) fn inspect(&mut self, ticket: u64, question: Inspect, io: &mut Io<'_>) {
        let mut findings = Findings::default();
        match question {
            Inspect::Session(full) => {
                if let Ok(full) = FullJid::parse(&full) {
                    let Some(awake) = self.engine.if_awake(&full, io) else {
                        return self.answer_inspection(ticket, Administered::Unavailable, io);
                    };
                    let index = self.engine.sessions.of_resource(&awake, full.resource());
                    let session = index.and_then(|index| self.engine.sessions.get(index));
                    findings.conn = session.filter(|found| found.is_attached()).map(|found| found.conn.0);
                    findings.oldest_unconfirmed = session.and_then(|found| found.outbound.oldest()).map(|at| at.0);
                    findings.identity = session.and_then(|found| found.identity.as_deref().cloned());
                    findings.lost_by_account = self.engine.losses_of(full.bare_str(), io);
                    let login: Option<LastLoginRow> = self.engine.row_or_log(&last_login::key(&full.bare()), io);
                    findings.remote = login.and_then(|login| login.remote_of(full.resource()));
                }
            }

            Inspect::Account(account) => {
                findings.lost_by_account = self.engine.losses_of(&account, io);
                findings.is_fleet = self.hooks.client_index().is_fleet(&account);
            }
            Inspect::Client(_) | Inspect::Subscribers(_) => findings = self.clients().inspect(&question, io),
            Inspect::Browse(Browsing { what }) => {
                if what.is_some_and(|request| self.services().browse(ticket, &request, io)) {
                    return;
                }
            }
            Inspect::Backlog(()) => findings.lanes = self.backlog(io),
            Inspect::KeepUnconfirmed(from) => {
                findings.next = match self.engine.all_awake() {
                    Some(all) => self.keep_unconfirmed(all, from, io),
                    None => Some(from),
                }
            }
            Inspect::Devices(search) => return self.engine.search_for_operator(ticket, search, io),
            Inspect::Facts(account) => {
                let result = self.facts(&account, io).unwrap_or(Administered::Unavailable);
                return self.answer_inspection(ticket, result, io);
            }
            Inspect::SessionsAt(full) => {
                let result = self.sessions_at(&full, io).unwrap_or(Administered::Unavailable);
                return self.answer_inspection(ticket, result, io);
            }
            Inspect::Subscriptions(account) => {
                if let Ok(account) = BareJid::parse(&account) {
                    findings.subscriptions = self.nodes().subscriptions(&account, io);
                }
            }
        }
        self.answer_inspection(ticket, Administered::Findings(Box::new(findings)), io);
    }

    fn answer_inspection(&mut self, ticket: u64, result: Administered, io: &mut Io<'_>) {
        let mut transaction = Transaction::of_shard();
        transaction.cause(Effect::Administered(ticket, result));
        self.finish(transaction, io);
    }

    /// `None` if the account's row cannot be read.
    fn facts(&self, account: &str, io: &Io<'_>) -> Option<Administered> {
        let account = BareJid::parse(account).ok()?;
        let row = self.engine.account(&account, io).ok()?;
        let login: Option<LastLoginRow> = self.engine.row_or_log(&last_login::key(&account), io);
        Some(Administered::Findings(Box::new(Findings {
            lost_by_account: self.engine.losses_of(account.as_str(), io),
            account: row.as_ref().map(|row| AccountFacts {
                created: row.created(),
                last_login: login.as_ref().map_or(0, |login| login.at),
                is_disabled: row.disabled,
                has_password: row.has_password(),
            }),
            identity: row.and_then(|row| row.identity),
            login,
            ..Findings::default()
        })))
    }

    fn sessions_at(&self, full: &str, io: &Io<'_>) -> Option<Administered> {
        let (sessions, (account, resource)) = (&self.engine.sessions, full.split_once('/').unwrap_or_default());
        let of_xmpp = match BareJid::parse(account) {
            Ok(account) => sessions.of_resource(&self.engine.if_awake(account, io)?, resource),
            Err(_) => None,
        };
        let of_xmpp = of_xmpp.and_then(|index| sessions.get(index)).map(SessionInfo::from);
        let of_mqtt = self
            .hooks
            .client_index()
            .listed(self.engine, full, (0, usize::from(!resource.is_empty())), io);
        let sessions = of_xmpp.into_iter().chain(of_mqtt.unwrap_or_default()).collect();
        Some(Administered::Sessions { sessions, next: None })
    }
}
