//! Notices: what a thing must hear, in an iq set. One is a row until the thing answers, and each new session gets it
//! (XEP-0324 §3.5.1).

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64_URL;
use bytes::Bytes;
use sha2::{Digest, Sha256};

use super::Result;
use super::bridge::json;
use super::evaluation::Evaluation;
use super::index::IndexTerm;
use super::row::{Row, node_key, stored_element, stored_generation};
use heronry_broker_engine::tables::Table;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{IqType, Stanza};
use heronry_xmpp::xep::iot::registry::Notice;
use heronry_xmpp::xep::iot::{Interface, NodeRef};
use heronry_xmpp::xml::Element;

/// Notices that a thing gets at once when it wakes; each answer makes room for another.
const WINDOW: usize = 32;

/// A notice, by its subject. A newer one replaces it, so there are two for each node at most, and one about the cache.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct NoticeRow {
    /// The id of the iq: subject, colon, time.
    #[prost(string, tag = "1")]
    id: String,
    #[prost(bytes = "bytes", tag = "2")]
    payload: Bytes,
    /// The sessions that were given it.
    #[prost(bytes = "vec", repeated, tag = "3")]
    sessions: Vec<Vec<u8>>,
}

impl Row for NoticeRow {
    const TABLE: Table = Table::ThingNotice;

    /// Things wake only in a shard that has an index.
    fn terms(&self, home: &BareJid) -> Vec<IndexTerm> {
        vec![IndexTerm::mention(home.as_str())]
    }
}

/// Tells the thing of a change in the registry.
pub(super) fn of_registry(cx: &mut Evaluation<'_>, notice: &Notice) -> Result<()> {
    if cx.has_profile()? {
        return Ok(());
    }
    if cx.speaks_json()? {
        json::notify(cx, notice);
        return Ok(());
    }
    let subject = match notice {
        Notice::Claimed { node, .. } | Notice::Disowned(node) => about(node) + "owner",
        Notice::Removed(node) => about(node) + "removed",
    };
    post(cx, &subject, &notice.to_element(cx.device()?.generation()))
}

/// Tells the thing to forget its decisions, if it has ever asked for one.
pub(super) fn clear_cache(cx: &mut Evaluation<'_>) -> Result<()> {
    match cx.device()?.asks_in.map(stored_generation) {
        Some(generation) => post(cx, "cache", &generation.element(Interface::Decisions, "clearCache")),
        None => Ok(()),
    }
}

/// Drops the notices about a node: they are no longer true.
pub(super) fn withdraw(cx: &mut Evaluation<'_>, node: &NodeRef) -> Result<()> {
    ["owner", "removed"]
        .into_iter()
        .try_for_each(|kind| cx.delete::<NoticeRow>(&cx.key::<NoticeRow>(about(node) + kind)))
}

/// The thing has answered the iq with this id.
pub(super) fn answered(cx: &mut Evaluation<'_>, id: &str) -> Result<()> {
    let key = cx.key::<NoticeRow>(id.split(':').next().unwrap_or_default());
    if cx.get::<NoticeRow>(&key)?.is_none_or(|notice| notice.id != id) {
        return Ok(());
    }
    cx.delete::<NoticeRow>(&key)?;
    deliver(cx)
}

/// Gives waiting notices to sessions that have not had them.
pub(super) fn deliver(cx: &mut Evaluation<'_>) -> Result<()> {
    cx.all::<NoticeRow>("", WINDOW)?
        .into_iter()
        .try_for_each(|(key, notice)| send(cx, &key, notice))
}

fn post(cx: &mut Evaluation<'_>, subject: &str, payload: &Element) -> Result<()> {
    let notice = NoticeRow {
        id: format!("{subject}:{}", cx.now),
        payload: payload.to_bytes(),
        sessions: Vec::new(),
    };
    send(cx, &cx.key::<NoticeRow>(subject), notice)
}

fn send(cx: &mut Evaluation<'_>, key: &Bytes, mut notice: NoticeRow) -> Result<()> {
    let given = std::mem::take(&mut notice.sessions);
    for session in cx.sessions() {
        let id = session.id.to_bytes().to_vec();
        if !given.contains(&id) {
            let payload = stored_element(&notice.payload)?;
            cx.send(&session.full, Stanza::iq(IqType::Set, &*notice.id, Some(&payload)));
        }
        notice.sessions.push(id);
    }
    if notice.sessions.is_empty() {
        // The account may still be waking.
        notice.sessions = given;
    }
    cx.put(key, &notice)
}

/// What the subjects about a node begin with. They sort after `cache`.
fn about(node: &NodeRef) -> String {
    format!("node.{}.", BASE64_URL.encode(&Sha256::digest(node_key(node))[..12]))
}
