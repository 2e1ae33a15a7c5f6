//! Jobs: the part of a rollout that is at a thing's home, from its turn to its result.

use serde_json::{Map, Value as Json, json};

use super::send;
use crate::Result;
use crate::bridge::json::announce;
use crate::evaluation::{Evaluation, Reply};
use crate::index::IndexTerm;
use crate::registry::RecordRow;
use crate::route::{Request, service_of};
use crate::row::Row;
use heronry_broker_engine::link::rollouts::{Phase, Report, Step};
use heronry_broker_engine::rows::unreadable;
use heronry_broker_engine::tables::Table;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{ErrorType, IqType, Stanza, StanzaError};
use heronry_xmpp::xep::iot::{self, NS_HERONRY, NodeRef};
use heronry_xmpp::xml::{Element, are_chars};

/// What the id of the iq with a job begins with.
pub(crate) const IQ_ID: &str = "job:";

const LEFT: &str = "the thing has left the registry";

/// Bytes of a detail that are kept.
const DETAIL_BYTES_MAX: usize = 256;

/// A thing's job, by the name of its rollout.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct JobRow {
    #[prost(string, tag = "1")]
    rollout: String,
    #[prost(uint64, tag = "2")]
    created: u64,
    /// `None`: the thing was asleep at its turn, and the rollout wants to know when it returns.
    #[prost(string, optional, tag = "3")]
    document: Option<String>,
    /// The XMPP session that was given it last.
    #[prost(bytes = "vec", tag = "4")]
    session: Vec<u8>,
    /// The thing has said that it works on it.
    #[prost(bool, tag = "5")]
    is_running: bool,
}

impl Row for JobRow {
    const TABLE: Table = Table::ThingJob;

    /// Things wake only in a shard that has an index.
    fn terms(&self, home: &BareJid) -> Vec<IndexTerm> {
        vec![IndexTerm::mention(home.as_str())]
    }
}

impl JobRow {
    fn named(cx: &Evaluation<'_>, rollout: &str) -> Result<Option<Self>> {
        cx.get(&cx.key::<Self>(rollout))
    }

    /// Gives the thing its document, unless this XMPP session has had it. Returns whether the thing is awake.
    fn give(&mut self, cx: &mut Evaluation<'_>, document: &str) -> Result<bool> {
        if cx.speaks_json()? {
            return Ok(announce(cx, &self.event(document)?));
        }
        let Some(thing) = cx.awake()? else {
            return Ok(false);
        };
        if self.session != thing.id.to_bytes() {
            self.session = thing.id.to_bytes().to_vec();
            let job = Element::new("job", NS_HERONRY).with_attr("id", &self.rollout);
            let id = format!("{IQ_ID}{}", self.rollout);
            cx.send(&thing.full, Stanza::iq(IqType::Set, id, Some(&job.with_text(document))));
        }
        Ok(true)
    }

    fn event(&self, document: &str) -> Result<Json> {
        let document: Json = serde_json::from_str(document).map_err(unreadable)?;
        Ok(json!({"event": "job", "id": self.rollout, "document": document}))
    }

    /// Tells the rollout, and keeps the row as long as the rollout waits for more.
    fn report(&self, cx: &mut Evaluation<'_>, phase: Phase, detail: &str) -> Result<()> {
        let service = service_of(&cx.home).ok_or_else(StanzaError::internal_server_error)?;
        let report = Report {
            thing: cx.home.as_str().to_owned(),
            phase: phase.into(),
            detail: detail[..detail.floor_char_boundary(DETAIL_BYTES_MAX)].to_owned(),
        };
        send(
            cx,
            service.as_str(),
            (&self.rollout, self.created),
            Step::Report(report),
        );
        match phase {
            Phase::Asleep | Phase::Sent | Phase::Running => cx.store(&self.rollout, self),
            _ => cx.delete::<Self>(&cx.key::<Self>(&self.rollout)),
        }
    }
}

/// The thing's turn has come.
pub(super) fn offered(cx: &mut Evaluation<'_>, (rollout, created): (&str, u64), document: &str) -> Result<()> {
    let mut job = JobRow {
        rollout: rollout.to_owned(),
        created,
        ..JobRow::default()
    };
    if cx.engine.is_departing(cx.home.as_str()) || RecordRow::of(cx, &NodeRef::default())?.is_none() {
        return job.report(cx, Phase::Cancelled, LEFT);
    }
    if cx.has_profile()? {
        return job.report(cx, Phase::Cancelled, "a thing with a profile takes no jobs");
    }
    if !job.give(cx, document)? {
        return job.report(cx, Phase::Asleep, "asleep");
    }
    job.document = Some(document.to_owned());
    job.report(cx, Phase::Sent, "")
}

pub(super) fn withdrawn(cx: &mut Evaluation<'_>, (rollout, created): (&str, u64)) -> Result<()> {
    match JobRow::named(cx, rollout)? {
        Some(job) if job.created == created => cx.delete::<JobRow>(&cx.key::<JobRow>(rollout)),
        _ => Ok(()),
    }
}

/// The thing leaves the registry.
pub(crate) fn cancel_all(cx: &mut Evaluation<'_>) -> Result<()> {
    let jobs = cx.all::<JobRow>("", cx.limits.rollouts_max)?;
    jobs.iter()
        .try_for_each(|(_, job)| job.report(cx, Phase::Cancelled, LEFT))
}

/// The rollouts that wait for the thing.
pub(crate) fn open(cx: &Evaluation<'_>) -> Result<Vec<String>> {
    let jobs = cx.all::<JobRow>("", cx.limits.rollouts_max)?.into_iter();
    Ok(jobs.map(|(_, job)| job.rollout).collect())
}

/// The thing has returned. It gets an unfinished job again; for one that it has slept through it asks for a turn, so
/// that the rate and the state of the rollout hold.
pub(crate) fn resume(cx: &mut Evaluation<'_>, rollout: &str) -> Result<()> {
    let Some(mut job) = JobRow::named(cx, rollout)? else {
        return Ok(());
    };
    let Some(document) = job.document.clone() else {
        return job.report(cx, Phase::Woken, "");
    };
    job.give(cx, &document)?;
    cx.store(rollout, &job)
}

/// As [`resume`], for a thing that asks a gateway. Returns the event of each unfinished job, and whether the thing has
/// yet to begin that.
pub(crate) fn fetch(cx: &mut Evaluation<'_>) -> Result<Vec<(Json, bool)>> {
    let mut events = Vec::new();
    for (_, job) in cx.all::<JobRow>("", cx.limits.rollouts_max)? {
        match &job.document {
            Some(document) => events.push((job.event(document)?, !job.is_running)),
            None => job.report(cx, Phase::Woken, "")?,
        }
    }
    Ok(events)
}

/// A thing's `{"job": …, "state": …, "detail": …}`.
pub(crate) fn state_in_json(cx: &mut Evaluation<'_>, document: &Map<String, Json>) -> Result<()> {
    let text = |name: &str| match document.get(name) {
        Some(Json::String(text)) => Ok(text.as_str()),
        None | Some(Json::Null) => Ok(""),
        Some(_) => Err(iot::malformed(format!("`{name}` is no string"))),
    };
    // An installer's output must not keep its result from counting.
    let detail = text("detail")?.replace(|c: char| !are_chars(c.encode_utf8(&mut [0; 4])), " ");
    tell(cx, text("job")?, text("state")?, &detail)
}

/// A thing's `<jobState/>`.
pub(crate) fn state(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    let attribute = |name| iot::required(&request.payload, name);
    tell(cx, attribute("id")?, attribute("state")?, &request.payload.text()).map(|()| Reply::Done)
}

/// The thing has answered the iq with a job. After an error of the type `wait` its next session gets the job again.
pub(crate) fn answered(cx: &mut Evaluation<'_>, id: &str, answer: &Stanza) -> Result<()> {
    let Some(error) = answer.stanza_error().filter(|error| error.type_ != ErrorType::Wait) else {
        return Ok(());
    };
    let detail = format!("the thing has refused the job: {error}");
    tell(cx, id.strip_prefix(IQ_ID).unwrap_or(id), "failed", &detail)
}

fn tell(cx: &mut Evaluation<'_>, rollout: &str, state: &str, detail: &str) -> Result<()> {
    let phase = match state {
        "running" => Phase::Running,
        "succeeded" => Phase::Succeeded,
        "failed" => Phase::Failed,
        _ => return Err(iot::malformed("the state of a job is running, succeeded or failed")),
    };
    let job = JobRow::named(cx, rollout)?.filter(|job| job.document.is_some());
    let job = job.ok_or_else(|| StanzaError::item_not_found().with_text("the thing has no such job, or it is over"))?;
    JobRow {
        is_running: true,
        ..job
    }
    .report(cx, phase, detail)
}
