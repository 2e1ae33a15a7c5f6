//! Questions to owners: one for each caller, action and node that no rule decides. It is a row until a rule does.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64_URL;
use bytes::Bytes;
use sha2::{Digest, Sha256};

use crate::evaluation::{Evaluation, Reply};
use crate::index::{By, IndexTerm};
use crate::listing::Query as List;
use crate::registry::RecordRow;
use crate::route::Request;
use crate::row::{Row, node_key, stored_element, stored_generation};
use crate::{Limits, Result};
use heronry_broker_engine::engine::{Activity, Config};
use heronry_broker_engine::rows::Quota;
use heronry_broker_engine::rows::{decode, unreadable};
use heronry_broker_engine::tables::Table;
use heronry_rows::Key;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::Condition;
use heronry_xmpp::xep::iot::provisioning::{Query, Question};
use heronry_xmpp::xep::iot::{Generation, NodeRef};

/// A caller that keeps asking reminds the owner once a day; in microseconds.
const REMINDER: u64 = 24 * 3600 * 1_000_000;

/// Questions of a record that are read at once; `questions_max` keeps them fewer.
const QUESTIONS: usize = 4096;

/// A question, by the node of its record and its key.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct QuestionRow {
    /// The element, in the XEPs' generation.
    #[prost(bytes = "bytes", tag = "1")]
    question: Bytes,
    #[prost(string, tag = "2")]
    owner: String,
    #[prost(string, tag = "3")]
    caller: String,
    #[prost(message, required, tag = "4")]
    record: NodeRef,
    /// When the owner was last sent it.
    #[prost(uint64, tag = "5")]
    asked: u64,
}

impl Row for QuestionRow {
    const TABLE: Table = Table::ThingQuestion;

    fn terms(&self, home: &BareJid) -> Vec<IndexTerm> {
        vec![of_owner(home.domain(), &self.owner), IndexTerm::mention(&self.caller)]
    }

    fn quota(&self, limits: &Limits) -> Option<Quota> {
        Some(Quota::new(
            "questions",
            node_key(&self.record),
            limits.questions_max.min(QUESTIONS),
        ))
    }
}

impl QuestionRow {
    fn question(&self) -> Result<Question> {
        Question::parse(&stored_element(&self.question)?)
    }
}

/// Asks the owner about one node of a query, in the generation of its claim.
pub(super) fn ask(cx: &mut Evaluation<'_>, query: &Query, node: &NodeRef, record: &RecordRow) -> Result<()> {
    let digest = Sha256::new()
        .chain_update([query.action as u8])
        .chain_update(node_key(node));
    let name = BASE64_URL.encode(&digest.chain_update(format!("{}\0{}", cx.home, query.caller)).finalize()[..15]);
    let key = cx.key::<QuestionRow>([&node_key(&record.node), name.as_bytes()].concat());
    let before = cx.get::<QuestionRow>(&key)?;
    if before.is_some_and(|row| row.asked + REMINDER > cx.now) {
        return Ok(());
    }
    let mut question = Question {
        thing: cx.home.clone(),
        key: name,
        query: query.clone(),
    };
    question.query.selection.nodes = Vec::from_iter((!node.is_device()).then(|| node.clone()));
    let row = QuestionRow {
        question: question.to_element(Generation::Xep).to_bytes(),
        owner: record.owner.clone(),
        caller: query.caller.as_str().to_owned(),
        record: record.node.clone(),
        asked: cx.now,
    };
    match cx.put(&key, &row) {
        Err(error) if error.condition == Condition::ResourceConstraint => return Ok(()),
        result => result?,
    }
    let owner = BareJid::parse(&record.owner).map_err(unreadable)?;
    cx.tell(owner, &question.to_element(stored_generation(record.claimed_in)));
    cx.count(Activity::Question);
    Ok(())
}

/// Deletes the questions of a record that are decided; returns their callers.
pub(super) fn close(
    cx: &mut Evaluation<'_>,
    record: &NodeRef,
    is_decided: impl Fn(&Evaluation<'_>, &Query) -> bool,
) -> Result<BTreeSet<BareJid>> {
    let mut callers = BTreeSet::new();
    for (key, row) in cx.all::<QuestionRow>(node_key(record), QUESTIONS)? {
        let query = row.question()?.query;
        if is_decided(cx, &query) {
            cx.delete::<QuestionRow>(&key)?;
            callers.insert(query.caller);
        }
    }
    Ok(callers)
}

/// An owner's `<getQuestions/>` with the `jid` of one thing.
pub(crate) fn of_thing(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    let record = RecordRow::owned_by(RecordRow::of(cx, &NodeRef::of(&request.payload))?, &request.sender)?;
    let mut questions = request.element("questions").with_attr("more", "false");
    for (_, row) in cx.all::<QuestionRow>(node_key(&record.node), QUESTIONS)? {
        questions.push_child(row.question()?.to_element(request.generation));
    }
    Ok(Reply::With(questions))
}

/// An owner's `<getQuestions/>`.
pub(crate) fn list(request: &Request, _: &Config) -> Result<List> {
    let (owner, generation) = (request.sender.clone(), request.generation);
    let sources = vec![vec![of_owner(request.domain(), owner.as_str()).all()]];
    let filter = move |_: &Key, row| {
        let row: QuestionRow = decode(row)?;
        let question = row.question()?;
        Ok((row.owner == owner.as_str()).then(|| question.to_element(generation)))
    };
    Ok(List {
        root: request.element("questions"),
        sources,
        filter: Box::new(filter),
        is_exact: true,
    })
}

fn of_owner(domain: &str, owner: &str) -> IndexTerm {
    IndexTerm::new(By::Question).text(domain).text(owner)
}
