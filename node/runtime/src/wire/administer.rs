//! Encoding of administrative requests. What a node asks of a shard's leader on another node for an operator, as bytes:
//! `proto/heronry/v1/administer.proto`.

use std::sync::Arc;

use bytes::Bytes;
use heronry_broker::{
    admin_access::{AccessAnswer, AccessRequest},
    domains::{DomainAnswer, DomainRequest},
    link::{Conn, NodeId, ShardId},
    policy::{PolicyRequest, RulesAnswer, RulesRequest},
    shard::{
        Account, Administer, Administered, Existing, Findings, HeldToken, Imported, ImportedAccount, Inspection,
        Listed, Phase, Restore, SessionInfo, TraceStep,
    },
    tables::SHARD_SLOTS,
};
use heronry_node_control::UserFilter;
use heronry_proto::{
    administer::{self as proto, administer, answer, ask, restore},
    raft::SnapshotRow,
};
use heronry_rows::Timestamp;
use heronry_xmpp::{
    jid::{BareJid, FullJid, Jid},
    sasl::OldHash,
    stanza::Stanza,
    xep::sasl2::UserAgent,
};
use prost::Message;

use super::{Read, WireError, decode, encode, federation, form, keys, no, split};

/// What a node asks.
#[derive(Clone, Debug)]
pub enum Ask {
    /// A shard is to do that.
    Administer(ShardId, Administer),
    /// A part of the list of accounts.
    Page(Page),
    /// The rows of a shard, as a transfer whose header is [`coming`] with this ticket.
    Backup(ShardId, u64),
    /// What the node's edge knows of a connection.
    Connection(Conn),
    /// The node is to read the added domains again.
    Domains,
    /// The node's figures for a domain, or for all if this is empty.
    Figures(String),
    /// A question about the node's record of incidents.
    Incidents(proto::IncidentQuery),
    /// A question about the continuous backup.
    Backups(Bytes),
}

/// A part of the list of the accounts of one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// Where it starts; of the shard that has this slot.
    pub from: Position,
    /// Which accounts are meant.
    pub filter: UserFilter,
    /// At most so many.
    pub count: usize,
    /// At most so many are looked at, about.
    pub looked_at_max: usize,
}

/// A place in the list of all accounts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// The slot.
    pub slot: u16,
    /// After this account of it; `None`: from its first.
    pub after: Option<BareJid>,
}

/// What comes of it.
#[derive(Clone, Debug)]
pub enum Answer {
    /// The shard has said so.
    Administered(Administered),
    /// The accounts.
    Listing(Listing),
    /// Nothing was done: the shard is not led there, but on another node, or by nobody who is known.
    NotLed {
        /// On another node.
        elsewhere: bool,
    },
    /// It failed: a sentence.
    Failed(String),
    /// The connection that was asked for.
    Connection(proto::Connection),
    /// The incidents that were asked for.
    Incidents(Vec<heronry_proto::admin::Incident>),
    /// The answer to [`Ask::Backups`].
    Backups(Bytes),
    /// The figures that were asked for.
    Figures(proto::Figures),
    /// The rows that were asked for come as a transfer.
    Coming,
    /// The shard has not said what came of it: it may have been done.
    Silent,
}

/// A part of the list of the accounts of one shard.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    /// In the order of slots and of rows.
    pub accounts: Vec<Listed>,
    /// How many were looked at.
    pub looked_at: usize,
    /// Where the next part starts; `None`: these slots have no more.
    pub next: Option<Position>,
}

impl Ask {
    /// As it is sent, if it is for no shard.
    pub fn encode(&self) -> Bytes {
        self.routed_by(0)
    }

    /// As it is sent by a map of so many shards; 0 before the first split.
    pub fn routed_by(&self, shards: u16) -> Bytes {
        let what = match self {
            Self::Administer(shard, request) => ask::What::Administer(proto::Administer {
                shard: shard.0.into(),
                what: Some(administer_of(request)),
            }),
            Self::Page(page) => ask::What::Page(proto::Page {
                slot: page.from.slot.into(),
                after: page.from.after.as_ref().map(|jid| jid.as_str().to_owned()),
                domain: page.filter.domain.clone(),
                prefix: page.filter.prefix.clone(),
                count: number(page.count),
                looked_at_max: number(page.looked_at_max),
            }),
            Self::Figures(domain) => ask::What::Figures(domain.clone()),
            Self::Backups(question) => ask::What::Backups(question.clone()),
            Self::Domains => ask::What::Domains(true),
            Self::Incidents(query) => ask::What::Incidents(query.clone()),
            Self::Connection(conn) => ask::What::Connection(conn.0),
            Self::Backup(shard, ticket) => ask::What::Backup(proto::Backup {
                shard: shard.0.into(),
                ticket: *ticket,
            }),
        };
        proto::Ask {
            what: Some(what),
            shards: shards.into(),
        }
        .encode_to_vec()
        .into()
    }

    /// Reads what [`Self::routed_by`] wrote.
    pub fn decode(bytes: Bytes) -> Read<(Self, u16)> {
        let ask = proto::Ask::decode(bytes).map_err(form)?;
        let what = match ask.what {
            Some(ask::What::Administer(request)) => Self::Administer(shard(request.shard)?, administer(request.what)?),
            Some(ask::What::Backup(backup)) => Self::Backup(shard(backup.shard)?, backup.ticket),
            Some(ask::What::Figures(domain)) => Self::Figures(domain),
            Some(ask::What::Backups(question)) => Self::Backups(question),
            Some(ask::What::Domains(_)) => Self::Domains,
            Some(ask::What::Incidents(query)) => Self::Incidents(query),
            Some(ask::What::Connection(conn)) => Self::Connection(Conn(conn)),
            Some(ask::What::Page(page)) if page.count == 0 => return no("a page without accounts"),
            Some(ask::What::Page(page)) => Self::Page(Page {
                from: position(page.slot, page.after)?,
                filter: UserFilter {
                    domain: page.domain,
                    prefix: page.prefix,
                },
                count: page.count as usize,
                looked_at_max: page.looked_at_max as usize,
            }),
            None => return no("a question that asks nothing"),
        };
        Ok((what, split::shards(ask.shards)?))
    }
}

impl Answer {
    /// As it is sent.
    pub fn encode(&self) -> Bytes {
        let what = match self {
            Self::Administered(administered) => administered_of(administered),
            Self::Connection(connection) => answer::What::Connection(connection.clone()),
            Self::Figures(figures) => answer::What::Figures(figures.clone()),
            Self::Incidents(incidents) => answer::What::Incidents(proto::Incidents {
                incidents: incidents.clone(),
            }),
            Self::Listing(listing) => answer::What::Listing(listing_of(listing)),
            Self::NotLed { elsewhere } => answer::What::NotLed(proto::NotLed { elsewhere: *elsewhere }),
            Self::Failed(sentence) => answer::What::Failed(sentence.clone()),
            Self::Backups(reply) => answer::What::Backups(reply.clone()),
            Self::Coming => answer::What::Coming(true),
            Self::Silent => answer::What::NoAnswer(proto::NoAnswer {}),
        };
        proto::Answer { what: Some(what) }.encode_to_vec().into()
    }

    /// Reads what [`Self::encode`] wrote.
    pub fn decode(bytes: Bytes) -> Read<Self> {
        let answer = proto::Answer::decode(bytes).map_err(form)?;
        Ok(Self::Administered(match answer.what {
            Some(answer::What::Outcome(outcome)) => match proto::Outcome::try_from(outcome) {
                Ok(proto::Outcome::Done) => Administered::Done,
                Ok(proto::Outcome::Exists) => Administered::Exists,
                Ok(proto::Outcome::Full) => Administered::Full,
                Ok(proto::Outcome::Unknown) => Administered::Unknown,
                Ok(proto::Outcome::Unavailable) => Administered::Unavailable,
                Ok(proto::Outcome::HasAccounts) => Administered::HasAccounts,
                Ok(proto::Outcome::OtherRestore) => Administered::OtherRestore,
                Ok(proto::Outcome::NotRows) => Administered::NotRows,
                Err(_) => return no("an outcome that is not known"),
            },
            Some(answer::What::Imported(imported)) => {
                Administered::Imported(imported.fates.into_iter().map(fate).collect::<Read<_>>()?)
            }
            Some(answer::What::Federation(pairs)) => Administered::Federation(federation::status(pairs)?),
            Some(answer::What::Keys(list)) => Administered::Keys(keys::decode_list(list)),
            Some(answer::What::Tokens(tokens)) => {
                Administered::Tokens(tokens.tokens.into_iter().map(token).collect::<Read<_>>()?)
            }
            Some(answer::What::Sessions(page)) => Administered::Sessions {
                sessions: page.sessions.into_iter().map(session).collect::<Read<_>>()?,
                next: page.next,
            },
            Some(answer::What::Stored(proto::Stored { messages, bytes })) => Administered::Messages { messages, bytes },
            Some(answer::What::Reply(reply)) => Administered::Reply(stanza(reply)?),
            Some(answer::What::Traced(traced)) => Administered::Traced {
                steps: traced.steps.into_iter().map(trace_step).collect(),
                dropped: traced.dropped,
            },
            Some(answer::What::Findings(found)) => {
                Administered::Findings(Box::new(Findings::decode(found).map_err(form)?))
            }
            Some(answer::What::Policy(policy)) => Administered::Policy {
                version: policy.version,
                text: policy.text,
                payloads: prost::Message::decode(policy.payloads).map_err(form)?,
            },
            Some(answer::What::Access(answer)) => {
                Administered::Access(Box::new(AccessAnswer::decode(answer).map_err(form)?))
            }
            Some(answer::What::Domains(answer)) => Administered::Domains(DomainAnswer::decode(answer).map_err(form)?),
            Some(answer::What::Rules(answer)) => {
                Administered::Rules(Box::new(RulesAnswer::decode(answer).map_err(form)?))
            }
            Some(answer::What::Streams(answer)) => Administered::Streams(prost::Message::decode(answer).map_err(form)?),
            Some(answer::What::Split(progress)) => Administered::Split(split::progress(progress)?),
            Some(answer::What::Restoring(number)) => Administered::Restoring(phase(number)?),
            Some(answer::What::Standby(answer)) => Administered::Standby(Message::decode(answer).map_err(form)?),
            // The others are answers of the node, not of a shard.
            Some(answer::What::Backups(reply)) => return Ok(Self::Backups(reply)),
            Some(answer::What::Connection(connection)) => return Ok(Self::Connection(connection)),
            Some(answer::What::Figures(figures)) => return Ok(Self::Figures(figures)),
            Some(answer::What::Incidents(found)) => return Ok(Self::Incidents(found.incidents)),
            Some(answer::What::Listing(page)) => return listing(page).map(Self::Listing),
            Some(answer::What::NotLed(proto::NotLed { elsewhere })) => return Ok(Self::NotLed { elsewhere }),
            Some(answer::What::Failed(sentence)) => return Ok(Self::Failed(sentence)),
            Some(answer::What::Coming(_)) => return Ok(Self::Coming),
            Some(answer::What::NoAnswer(_)) => return Ok(Self::Silent),
            None => return no("an answer that says nothing"),
        }))
    }
}

/// What goes before the rows of a shard.
pub fn coming(ticket: u64) -> Bytes {
    proto::Coming { ticket }.encode_to_vec().into()
}

/// Reads what [`coming`] wrote.
pub fn ticket_of(bytes: Bytes) -> Read<u64> {
    Ok(proto::Coming::decode(bytes).map_err(form)?.ticket)
}

/// How many bytes an account takes in a [`Listing`].
pub fn listed_bytes(account: &Listed) -> usize {
    listed_of(account).encoded_len()
}

fn shard(number: u32) -> Read<ShardId> {
    u16::try_from(number).map_or(no("a shard that cannot be"), |number| Ok(ShardId(number)))
}

fn phase(number: u32) -> Read<Phase> {
    Phase::from_number(number).ok_or(WireError::Content("a phase that is not known"))
}

fn restore_of(step: &Restore) -> proto::Restore {
    let (backup, what) = match step {
        Restore::Look { backup } => (backup, restore::What::Look(true)),
        Restore::Begin { backup, at } => (backup, restore::What::Begin(at.0)),
        Restore::Rows { backup, phase, rows } => {
            let row = |(key, value): &(Bytes, Bytes)| SnapshotRow {
                key: key.clone(),
                value: value.clone(),
            };
            let rows = rows.iter().map(row).collect();
            let phase = *phase as u32;
            (backup, restore::What::Rows(proto::RestoreRows { phase, rows }))
        }
        Restore::Advance { backup, to } => (backup, restore::What::Advance(*to as u32)),
        Restore::BeginDomain { backup, at, domain } => {
            let (domain, at) = (domain.clone(), at.map(|at| at.0));
            (backup, restore::What::BeginDomain(proto::BeginDomain { domain, at }))
        }
        Restore::Standby(request) => (&0, restore::What::Standby(request.encode_to_vec().into())),
    };
    proto::Restore {
        backup: backup.to_be_bytes().to_vec().into(),
        what: Some(what),
    }
}

fn restore(step: proto::Restore) -> Read<Restore> {
    let Ok(backup) = step.backup[..].try_into().map(u128::from_be_bytes) else {
        return no("a backup without a name");
    };
    Ok(match step.what {
        Some(restore::What::Look(_)) => Restore::Look { backup },
        Some(restore::What::Begin(at)) => Restore::Begin {
            backup,
            at: Timestamp(at),
        },
        Some(restore::What::Rows(rows)) => Restore::Rows {
            backup,
            phase: phase(rows.phase)?,
            rows: rows.rows.into_iter().map(|row| (row.key, row.value)).collect(),
        },
        Some(restore::What::Advance(to)) => Restore::Advance { backup, to: phase(to)? },
        Some(restore::What::BeginDomain(begin)) => Restore::BeginDomain {
            backup,
            at: begin.at.map(Timestamp),
            domain: begin.domain,
        },
        Some(restore::What::Standby(request)) => Restore::Standby(Message::decode(request).map_err(form)?),
        None => return no("a step that does nothing"),
    })
}

fn number(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

fn administered_of(administered: &Administered) -> answer::What {
    let outcome = |outcome: proto::Outcome| answer::What::Outcome(outcome.into());
    match administered {
        Administered::Done => outcome(proto::Outcome::Done),
        Administered::Exists => outcome(proto::Outcome::Exists),
        Administered::Full => outcome(proto::Outcome::Full),
        Administered::Unknown => outcome(proto::Outcome::Unknown),
        Administered::Unavailable => outcome(proto::Outcome::Unavailable),
        Administered::HasAccounts => outcome(proto::Outcome::HasAccounts),
        Administered::OtherRestore => outcome(proto::Outcome::OtherRestore),
        Administered::NotRows => outcome(proto::Outcome::NotRows),
        Administered::Split(progress) => answer::What::Split(split::progress_of(*progress)),
        Administered::Restoring(phase) => answer::What::Restoring(*phase as u32),
        Administered::Federation(pairs) => answer::What::Federation(federation::status_of(pairs)),
        Administered::Keys(list) => answer::What::Keys(keys::encode_list(list)),
        Administered::Tokens(tokens) => answer::What::Tokens(proto::Tokens {
            tokens: tokens.iter().map(token_of).collect(),
        }),
        Administered::Sessions { sessions, next } => answer::What::Sessions(proto::Sessions {
            sessions: sessions.iter().map(session_of).collect(),
            next: *next,
        }),
        Administered::Messages { messages, bytes } => answer::What::Stored(proto::Stored {
            messages: *messages,
            bytes: *bytes,
        }),
        Administered::Imported(results) => answer::What::Imported(proto::Imported {
            fates: results.iter().map(|result| fate_of(*result).into()).collect(),
        }),
        Administered::Reply(reply) => answer::What::Reply(reply.encode()),
        Administered::Traced { steps, dropped } => answer::What::Traced(proto::Traced {
            steps: steps.iter().cloned().map(trace_step_of).collect(),
            dropped: *dropped,
        }),
        Administered::Policy {
            version,
            text,
            payloads,
        } => answer::What::Policy(proto::Policy {
            payloads: payloads.encode_to_vec().into(),
            version: *version,
            text: text.clone(),
        }),
        Administered::Standby(found) => answer::What::Standby(found.encode_to_vec().into()),
        Administered::Access(found) => answer::What::Access(found.encode_to_vec().into()),
        Administered::Domains(domains) => answer::What::Domains(domains.encode_to_vec().into()),
        Administered::Streams(found) => answer::What::Streams(found.encode_to_vec().into()),
        Administered::Rules(found) => answer::What::Rules(found.encode_to_vec().into()),
        Administered::Findings(found) => answer::What::Findings(found.encode_to_vec().into()),
    }
}

fn administer_of(request: &Administer) -> administer::What {
    match request {
        Administer::Add(account) => administer::What::Add(account_of(account)),
        Administer::SetKeys(account) => administer::What::SetKeys(account_of(account)),
        Administer::Identify(jid, change) => administer::What::Identify(proto::Account {
            jid: jid.as_str().to_owned(),
            identity: change.encode_to_vec().into(),
            ..proto::Account::default()
        }),
        Administer::Delete(jid) => administer::What::Delete(jid.as_str().to_owned()),
        Administer::Disable(jid) => administer::What::Disable(jid.as_str().to_owned()),
        Administer::Enable(jid) => administer::What::Enable(jid.as_str().to_owned()),
        Administer::Federation => administer::What::Federation(Default::default()),
        Administer::IsActive { account, since } => administer::What::IsActive(proto::IsActive {
            jid: account.as_str().to_owned(),
            since: since.0,
        }),
        Administer::Keys(command) => administer::What::Keys(keys::encode_command(command)),
        Administer::Tokens(jid) => administer::What::Tokens(jid.as_str().to_owned()),
        Administer::Revoke { account, client } => administer::What::Revoke(proto::Revoke {
            jid: account.as_str().to_owned(),
            client: client.map(|client| client.0.to_vec().into()),
        }),
        Administer::Import { accounts, existing } => administer::What::Import(import_of(accounts, *existing)),
        Administer::TryImport { accounts, existing } => administer::What::TryImport(import_of(accounts, *existing)),
        Administer::Send(message) => administer::What::Send(message.encode()),
        Administer::Pubsub(request) => administer::What::Pubsub(request.encode()),
        Administer::Retain(value) => administer::What::Retain(value.encode_to_vec().into()),
        Administer::Trace { id, jid } => administer::What::Trace(proto::Trace {
            id: *id,
            jid: jid.as_str().to_owned(),
        }),
        Administer::Inspect(question) => {
            let what = Some(question.clone());
            administer::What::Inspect(Inspection { what }.encode_to_vec().into())
        }
        Administer::Access(request) => administer::What::Access(request.encode_to_vec().into()),
        Administer::Domain(request) => administer::What::Domain(request.encode_to_vec().into()),
        Administer::Policy(request) => administer::What::Policy(request.encode_to_vec().into()),
        Administer::Rules(request) => administer::What::Rules(request.encode_to_vec().into()),
        Administer::Streams(request) => administer::What::Streams(request.encode_to_vec().into()),
        Administer::Split(step) => administer::What::Split(split::step_of(*step)),
        Administer::Restore(step) => administer::What::Restore(restore_of(step)),
        Administer::Sessions { account, from } => administer::What::Sessions(proto::SessionsOf {
            jid: account.as_ref().map(|account| account.as_str().to_owned()),
            from: *from,
        }),
        Administer::EndSession { account, resource } => administer::What::EndSession(format!("{account}/{resource}")),
        Administer::Disconnect { account, resource } => administer::What::Disconnect(format!("{account}/{resource}")),
        Administer::Messages { account, drop } => administer::What::Messages(proto::StoredMessages {
            jid: account.as_str().to_owned(),
            drop: *drop,
        }),
    }
}

fn administer(what: Option<administer::What>) -> Read<Administer> {
    Ok(match what {
        Some(administer::What::Add(account)) => Administer::Add(self::account(&account)?),
        Some(administer::What::SetKeys(account)) => Administer::SetKeys(self::account(&account)?),
        Some(administer::What::Identify(account)) => {
            Administer::Identify(address(&account.jid)?, Message::decode(account.identity).map_err(form)?)
        }
        Some(administer::What::Delete(jid)) => Administer::Delete(address(&jid)?),
        Some(administer::What::Disable(jid)) => Administer::Disable(address(&jid)?),
        Some(administer::What::Enable(jid)) => Administer::Enable(address(&jid)?),
        Some(administer::What::Federation(_)) => Administer::Federation,
        Some(administer::What::IsActive(asked)) => Administer::IsActive {
            account: address(&asked.jid)?,
            since: Timestamp(asked.since),
        },
        Some(administer::What::Keys(command)) => Administer::Keys(keys::decode_command(command)?),
        Some(administer::What::Tokens(jid)) => Administer::Tokens(address(&jid)?),
        Some(administer::What::Revoke(revoke)) => Administer::Revoke {
            account: address(&revoke.jid)?,
            client: revoke.client.as_deref().map(client).transpose()?,
        },
        Some(administer::What::Import(import)) => Administer::Import {
            existing: existing(import.existing)?,
            accounts: import.accounts.into_iter().map(imported).collect::<Read<_>>()?,
        },
        Some(administer::What::TryImport(import)) => Administer::TryImport {
            existing: existing(import.existing)?,
            accounts: import.accounts.into_iter().map(imported).collect::<Read<_>>()?,
        },
        Some(administer::What::Send(message)) => Administer::Send(stanza(message)?),
        Some(administer::What::Pubsub(request)) => Administer::Pubsub(stanza(request)?),
        Some(administer::What::Retain(value)) => Administer::Retain(prost::Message::decode(value).map_err(form)?),
        Some(administer::What::Trace(trace)) => Administer::Trace {
            id: trace.id,
            jid: Jid::parse(&trace.jid).or_else(|_| no("no address to trace"))?,
        },
        Some(administer::What::Inspect(bytes)) => match Inspection::decode(bytes).map_err(form)?.what {
            Some(question) => Administer::Inspect(question),
            None => return no("an inspection that is not known"),
        },
        Some(administer::What::Access(request)) => {
            Administer::Access(Box::new(AccessRequest::decode(request).map_err(form)?))
        }
        Some(administer::What::Domain(request)) => Administer::Domain(DomainRequest::decode(request).map_err(form)?),
        Some(administer::What::Policy(request)) => Administer::Policy(PolicyRequest::decode(request).map_err(form)?),
        Some(administer::What::Rules(request)) => {
            Administer::Rules(Box::new(RulesRequest::decode(request).map_err(form)?))
        }
        Some(administer::What::Streams(request)) => Administer::Streams(prost::Message::decode(request).map_err(form)?),
        Some(administer::What::Split(step)) => Administer::Split(split::step(step)?),
        Some(administer::What::Restore(step)) => Administer::Restore(restore(step)?),
        Some(administer::What::Sessions(asked)) => Administer::Sessions {
            account: asked.jid.as_deref().map(address).transpose()?,
            from: asked.from,
        },
        Some(administer::What::EndSession(jid)) => {
            let full = full_address(&jid)?;
            Administer::EndSession {
                account: full.bare(),
                resource: full.resource().to_owned(),
            }
        }
        Some(administer::What::Disconnect(jid)) => {
            let full = full_address(&jid)?;
            Administer::Disconnect {
                account: full.bare(),
                resource: full.resource().to_owned(),
            }
        }
        Some(administer::What::Messages(asked)) => Administer::Messages {
            account: address(&asked.jid)?,
            drop: asked.drop,
        },
        None => return no("a request for nothing"),
    })
}

fn stanza(bytes: Bytes) -> Read<Arc<Stanza>> {
    Stanza::decode(bytes).map(Arc::new).or_else(|_| no("no stanza"))
}

fn trace_step_of(TraceStep { at, step, stanza }: TraceStep) -> proto::TraceStep {
    proto::TraceStep { at: at.0, step, stanza }
}

fn trace_step(proto::TraceStep { at, step, stanza }: proto::TraceStep) -> TraceStep {
    let at = Timestamp(at);
    TraceStep { at, step, stanza }
}

fn full_address(jid: &str) -> Read<FullJid> {
    FullJid::parse(jid).map_err(|_| WireError::Content("no address of a session"))
}

fn session_of(session: &SessionInfo) -> proto::Session {
    proto::Session {
        jid: session.full.as_str().to_owned(),
        node: session.edge.0,
        detached_since: session.detached_since,
        resumable: session.resumable,
        priority: session.priority.map(i32::from),
        unconfirmed: session.unconfirmed,
        bound_at: session.bound_at,
        queued_bytes: session.queued_bytes,
        is_mqtt: session.is_mqtt,
    }
}

fn session(session: proto::Session) -> Read<SessionInfo> {
    let priority = session.priority.map(i8::try_from).transpose();
    Ok(SessionInfo {
        full: full_address(&session.jid)?,
        edge: NodeId(session.node),
        detached_since: session.detached_since,
        resumable: session.resumable,
        priority: priority.map_err(|_| WireError::Content("a priority that cannot be"))?,
        unconfirmed: session.unconfirmed,
        bound_at: session.bound_at,
        queued_bytes: session.queued_bytes,
        is_mqtt: session.is_mqtt,
    })
}

fn account_of(account: &Account) -> proto::Account {
    proto::Account {
        jid: account.jid.as_str().to_owned(),
        keys: account.keys.iter().map(encode::keys_of).collect(),
        ..proto::Account::default()
    }
}

fn import_of(accounts: &[ImportedAccount], existing: Existing) -> proto::Import {
    let existing = match existing {
        Existing::Replace => proto::Existing::Replace,
        Existing::Keep => proto::Existing::Keep,
        Existing::Refuse => proto::Existing::Refuse,
    };
    proto::Import {
        accounts: accounts.iter().map(imported_of).collect(),
        existing: existing.into(),
    }
}

fn existing(number: i32) -> Read<Existing> {
    match proto::Existing::try_from(number) {
        Ok(proto::Existing::Replace) => Ok(Existing::Replace),
        Ok(proto::Existing::Keep) => Ok(Existing::Keep),
        Ok(proto::Existing::Refuse) => Ok(Existing::Refuse),
        Err(_) => no("an import of a kind that is not known"),
    }
}

fn imported_of(account: &ImportedAccount) -> proto::Account {
    proto::Account {
        jid: account.jid.as_str().to_owned(),
        keys: account.keys.iter().map(encode::keys_of).collect(),
        old_hash: account.old_hash.as_ref().map(|hash| hash.expose().to_owned()),
        name: account.name.clone(),
        identity: account.change.encode_to_vec().into(),
        disabled: account.is_disabled,
    }
}

fn imported(account: proto::Account) -> Read<ImportedAccount> {
    Ok(ImportedAccount {
        jid: address(&account.jid)?,
        keys: decode::all_keys(&account.keys)?.into_vec(),
        old_hash: old_hash(&account)?,
        change: Message::decode(account.identity).map_err(form)?,
        name: account.name,
        is_disabled: account.disabled,
    })
}

fn old_hash(account: &proto::Account) -> Read<Option<OldHash>> {
    let hash = account.old_hash.as_deref().map(OldHash::parse).transpose();
    hash.or_else(|_| no("a hash that cannot be"))
}

fn account(account: &proto::Account) -> Read<Account> {
    Ok(Account {
        jid: address(&account.jid)?,
        keys: decode::all_keys(&account.keys)?.into_vec(),
    })
}

/// The address of an account: one with a localpart.
fn address(text: &str) -> Read<BareJid> {
    match BareJid::parse(text) {
        Ok(jid) if jid.local().is_some() => Ok(jid),
        _ => no("what is not the address of an account"),
    }
}

fn client(bytes: &[u8]) -> Read<UserAgent> {
    let client = bytes.try_into().map(UserAgent);
    client.map_err(|_| WireError::Content("a client without a name"))
}

fn token_of(token: &HeldToken) -> proto::HeldToken {
    proto::HeldToken {
        client: token.client.0.to_vec().into(),
        binding: token.binding.clone(),
        expires: token.expires.0,
        used: token.used,
    }
}

fn token(token: proto::HeldToken) -> Read<HeldToken> {
    Ok(HeldToken {
        client: client(&token.client)?,
        binding: token.binding,
        expires: Timestamp(token.expires),
        used: token.used,
    })
}

const fn fate_of(result: Imported) -> proto::Fate {
    match result {
        Imported::Created => proto::Fate::Created,
        Imported::Replaced => proto::Fate::Replaced,
        Imported::Kept => proto::Fate::Kept,
        Imported::Exists => proto::Fate::Exists,
        Imported::OtherName => proto::Fate::OtherName,
        Imported::TooMany => proto::Fate::TooMany,
    }
}

fn fate(fate: i32) -> Read<Imported> {
    Ok(match proto::Fate::try_from(fate) {
        Ok(proto::Fate::Created) => Imported::Created,
        Ok(proto::Fate::Replaced) => Imported::Replaced,
        Ok(proto::Fate::Kept) => Imported::Kept,
        Ok(proto::Fate::Exists) => Imported::Exists,
        Ok(proto::Fate::OtherName) => Imported::OtherName,
        Ok(proto::Fate::TooMany) => Imported::TooMany,
        Err(_) => return no("an account of which nobody knows what became"),
    })
}

fn listing_of(listing: &Listing) -> proto::Listing {
    proto::Listing {
        accounts: listing.accounts.iter().map(listed_of).collect(),
        looked_at: number(listing.looked_at),
        next: listing.next.as_ref().map(|next| proto::Position {
            slot: next.slot.into(),
            after: next.after.as_ref().map(|jid| jid.as_str().to_owned()),
        }),
    }
}

fn listing(listing: proto::Listing) -> Read<Listing> {
    let listed = |listed: proto::Listed| {
        let Some(account) = listed.account else {
            return no("no account in a list");
        };
        Ok(Listed {
            jid: address(&account.jid)?,
            created: Timestamp(listed.created),
            keys: decode::all_keys(&account.keys)?.into_vec(),
            old_hash: old_hash(&account)?,
            identity: Message::decode(account.identity).map_err(form)?,
            is_disabled: listed.disabled,
        })
    };
    let next = listing.next.map(|next| position(next.slot, next.after)).transpose()?;
    Ok(Listing {
        accounts: listing.accounts.into_iter().map(listed).collect::<Read<_>>()?,
        looked_at: listing.looked_at as usize,
        next,
    })
}

fn listed_of(listed: &Listed) -> proto::Listed {
    proto::Listed {
        account: Some(proto::Account {
            jid: listed.jid.as_str().to_owned(),
            keys: listed.keys.iter().map(encode::keys_of).collect(),
            old_hash: listed.old_hash.as_ref().map(|hash| hash.expose().to_owned()),
            identity: listed.identity.encode_to_vec().into(),
            ..proto::Account::default()
        }),
        created: listed.created.0,
        disabled: listed.is_disabled,
    }
}

fn position(slot: u32, after: Option<String>) -> Read<Position> {
    match u16::try_from(slot) {
        Ok(slot) if slot < SHARD_SLOTS => Ok(Position {
            slot,
            after: after.map(|jid| address(&jid)).transpose()?,
        }),
        _ => no("a slot that cannot be"),
    }
}
