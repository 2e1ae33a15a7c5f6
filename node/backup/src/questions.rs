//! What the runner asks of other nodes, and they of it.

use std::time::Duration;

use bytes::Bytes;
use heronry_cluster::{NodeId, ShardId, blocking};
use heronry_node_runtime::wire::administer::{Answer, Ask};
use heronry_proto::backup::{LogCursor, LogPage, Order, Status};
use prost::Message as _;

use crate::{Backups, Error, Result, error::unavailable, marks::Note, secrets::Secrets};

/// How long a node may take to answer.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The same for a question that reads a disk or the store.
const READ_TIMEOUT: Duration = Duration::from_secs(25);

#[derive(Clone, PartialEq, prost::Message)]
struct Envelope {
    #[prost(oneof = "Question", tags = "1, 2, 3, 4, 5")]
    question: Option<Question>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum Question {
    /// Has it pass a mark.
    #[prost(message, tag = "1")]
    Mark(Marking),
    /// Up to where the log of this shard is applied: a page with only that cursor.
    #[prost(uint32, tag = "2")]
    Applied(u32),
    /// The next entries of a shard; no page if they are gone.
    #[prost(message, tag = "3")]
    Read(Reading),
    /// The digests of its secrets, with this salt.
    #[prost(string, tag = "4")]
    Secrets(String),
    /// For the runner.
    #[prost(message, tag = "5")]
    Order(Order),
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Marking {
    #[prost(uint64, tag = "1")]
    pub(crate) number: u64,
    /// By shard, the last entry that the store has. Replicas keep the later ones.
    #[prost(uint64, repeated, tag = "2")]
    pub(crate) shipped: Vec<u64>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Reading {
    #[prost(message, required, tag = "1")]
    pub(crate) after: LogCursor,
    #[prost(uint64, tag = "2")]
    pub(crate) upto: u64,
}

/// Fields that the question does not concern are empty.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Reply {
    #[prost(message, repeated, tag = "1")]
    pub(crate) notes: Vec<Note>,
    /// The shards of the node's map, which grows before a shard is cut there.
    #[prost(uint32, tag = "2")]
    pub(crate) shards: u32,
    #[prost(message, optional, tag = "3")]
    pub(crate) page: Option<LogPage>,
    #[prost(message, required, tag = "4")]
    pub(crate) secrets: Secrets,
    #[prost(message, required, tag = "5")]
    pub(crate) status: Status,
    /// An error, and whether it lasts.
    #[prost(string, optional, tag = "6")]
    error: Option<String>,
    #[prost(bool, tag = "7")]
    is_lasting: bool,
    /// The last mark that the node has passed.
    #[prost(uint64, tag = "8")]
    pub(crate) mark: u64,
}

impl Backups {
    /// The reply to the question of another node.
    pub async fn answer(&self, question: Bytes) -> Bytes {
        let reply = match Envelope::decode(question).unwrap_or_default().question {
            Some(question) => self.reply(question).await,
            None => Err(Error::Newer("a question about backups is not understood".to_owned())),
        };
        let reply = reply.unwrap_or_else(|error| Reply {
            is_lasting: error.is_lasting(),
            error: Some(error.to_string()),
            ..Reply::default()
        });
        reply.encode_to_vec().into()
    }

    /// The reply of a node, which may be this one.
    pub(crate) async fn ask(&self, node: NodeId, question: Question) -> Result<Reply> {
        let member = self.member()?;
        if node == member.id().node {
            return self.reply(question).await;
        }
        let timeout = match question {
            Question::Read(_) | Question::Order(Order { what: Some(_) }) => READ_TIMEOUT,
            _ => TIMEOUT,
        };
        let question = Some(question);
        let ask = Ask::Backups(Envelope { question }.encode_to_vec().into()).encode();
        let answer = member.ask(node, ask, timeout).await;
        let answer = answer.map_err(|error| unavailable(format!("node {node} does not answer: {error}")))?;
        let Ok(Answer::Backups(reply)) = Answer::decode(answer) else {
            return Err(unavailable(format!("node {node} has not answered what it was asked")));
        };
        let reply = Reply::decode(reply).map_err(unavailable)?;
        match reply.error {
            Some(sentence) if reply.is_lasting => Err(Error::Unusable(sentence)),
            Some(sentence) => Err(Error::Unavailable(sentence)),
            None => Ok(reply),
        }
    }

    /// The node that leads a shard, as far as is known.
    pub(crate) fn leader(&self, shard: u32) -> Result<NodeId> {
        let leader = self.router.leader(heronry_broker::link::ShardId(shard as u16));
        let leader = leader.ok_or_else(|| unavailable(format!("shard {shard} has no leader")))?;
        Ok(NodeId(leader.0))
    }

    async fn reply(&self, question: Question) -> Result<Reply> {
        let (groups, mut reply) = (self.member()?.groups(), Reply::default());
        let group = |shard: u32, index: u64| {
            let group = groups
                .group(ShardId(shard as u16))
                .filter(|group| group.applied() >= index);
            group.ok_or_else(|| unavailable(format!("a replica of shard {shard} is behind, or has moved")))
        };
        match question {
            Question::Mark(Marking { number, shipped }) => {
                reply.notes = self.marks.notes_at(number);
                (reply.shards, reply.mark) = (self.router.shards().into(), self.marks.number());
                for group in groups.list() {
                    let index = shipped.get(usize::from(group.shard().0));
                    group.hold_log_from(index.copied().unwrap_or_default());
                }
            }
            Question::Applied(shard) => {
                let cursor = group(shard, 1)?.log().applied().map_err(unavailable)?;
                reply.page.get_or_insert_default().cursors.push(cursor);
            }
            Question::Read(Reading { after, upto }) => {
                let log = group(after.shard, upto)?.log();
                let page = blocking(move || log.read(&after, upto)).await;
                reply.page = page.map_err(unavailable)?.map_err(unavailable)?;
            }
            Question::Secrets(salt) => reply.secrets = Secrets::of(&self.config, &salt),
            Question::Order(order) => reply.status = self.order_here(order).await?,
        }
        Ok(reply)
    }
}
