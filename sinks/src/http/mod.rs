//! The HTTP target: records are posted in batches, in order, at least once.
//!
//! A request that is refused with 400, 413 or 422 is halved until single records are. Such a record is only a suspect
//! ([`crate::verdict`]), since an altered table refuses every record too.

mod body;
mod endpoint;
mod influx;
mod instants;
mod slow_start;
mod template;
#[cfg(test)]
mod tests;

use std::time::{Duration, Instant};

use futures::future::BoxFuture;

use self::{body::Body, endpoint::Endpoint, instants::Recalled, slow_start::SlowStart};
use crate::{
    Access, Batch, Context, Format, Position, Problem, RecordId, Rejected, Secret, Settings,
    kinds::Kind,
    network,
    verdict::{Answers, SUSPECTS_MAX, Transport},
};

/// Bytes of texts after which a request takes no further record.
const REQUEST_BYTES: usize = 1 << 20;
const HEADERS_MAX: usize = 32;

/// Later records with which the target may show that it takes any.
const WITNESSES_MAX: usize = 16;

/// Bytes of a taken text that the sink's note may keep, and the time after which it gets a newer one.
const NOTED: (usize, Duration) = (32 << 10, Duration::from_secs(600));

pub(crate) const KIND: Kind = Kind {
    schemes: &["http", "https"],
    settings: &[
        "columns",
        "each",
        "format",
        "template",
        "content_type",
        "headers",
        "batch_records",
        "measurement",
        "tags",
        "plain_fields",
    ],
    check,
    open: |context| Box::pin(open(context)),
    preview: |settings, reading| Body::of(settings)?.text(reading).map(Some),
    probe: |context| Box::pin(probe(context)),
};

struct Http {
    context: Context,
    endpoint: Endpoint,
    body: Body,
    /// [`REQUEST_BYTES`], or less after a 413.
    bytes_max: usize,
    /// `None` unless the connection follows a failure.
    slow_start: Option<SlowStart>,
    /// The text that the target has taken last.
    taken: Option<String>,
    /// When the note has last got one, with which a later connection begins.
    noted: Option<Instant>,
}

fn check(settings: &Settings, _: &Access) -> Result<Vec<String>, String> {
    let url = network::parse(&settings.to)?;
    Body::of(settings)?;
    let is_coarse = |(name, value): (&str, &str)| name == "precision" && !value.starts_with('n');
    if settings.format == Some(Format::Influx) && url.query_pairs().any(|(name, value)| is_coarse((&name, &value))) {
        return Err("the times of points are nanoseconds: take `precision` out of the URL".to_owned());
    }
    if settings.headers.len() > HEADERS_MAX {
        return Err(format!("a sink has at most {HEADERS_MAX} headers"));
    }
    for (name, secret) in &settings.headers {
        endpoint::header_name(name)?;
        if let Secret::Value(text) = secret {
            endpoint::header_value(name, text)?;
        }
    }
    Ok(vec![network::host(&url).to_owned()])
}

async fn open(context: Context) -> Result<Box<dyn Transport>, Problem> {
    let mut body = Body::of(&context.settings).map_err(Problem)?;
    let mut endpoint = Endpoint::new(context.clone(), body.content_type.clone()).await?;
    if body.has_memory() {
        let recalled = Recalled::read(&context, endpoint.began()).await?;
        endpoint.count_as_sent(recalled.records.iter().map(|record| record.id));
        body.recall(&context.settings, recalled).await;
    }
    let slow_start = SlowStart::new(context.settings.timeout(), endpoint.failed_records());
    Ok(Box::new(Http {
        slow_start: context.cluster.has_failed().then_some(slow_start),
        context,
        taken: endpoint.taken(),
        noted: None,
        endpoint,
        body,
        bytes_max: REQUEST_BYTES,
    }))
}

/// No request is harmless at every target, so this ends with the handshake.
async fn probe(context: Context) -> Result<Settings, Problem> {
    let url = network::parse(&context.settings.to).map_err(Problem)?;
    let port = url.port_or_known_default().unwrap_or_default();
    network::connect(&context, network::host(&url), port, url.scheme() == "https").await?;
    open(context.clone()).await?;
    Ok(context.settings)
}

impl Transport for Http {
    fn send<'a>(&'a mut self, batch: &'a Batch, answers: &'a mut Answers) -> BoxFuture<'a, Result<Position, Problem>> {
        Box::pin(async move {
            let (mut ids, mut texts) = (Vec::new(), Vec::new());
            for record in &batch.records {
                match self.context.settings.rows(record, |it| self.body.text(it)) {
                    Ok(rows) => {
                        texts.extend(rows);
                        ids.resize(texts.len(), record.id);
                    }
                    Err(reason) => answers.rejected.push(Rejected { id: record.id, reason }),
                }
            }
            if self.body.has_memory() && self.endpoint.count_as_sent(ids.iter().copied()) {
                // The note is due again.
                self.noted = None;
            }
            self.deliver(&ids, &texts, &batch.through, answers).await?;
            Ok(batch.through.clone())
        })
    }

    fn warning(&self) -> Option<String> {
        self.body.warning()
    }
}

impl Http {
    async fn deliver(
        &mut self,
        ids: &[RecordId],
        texts: &[String],
        through: &Position,
        answers: &mut Answers,
    ) -> Result<(), Problem> {
        // The sizes of the halves that are still to be sent, the next one last.
        let mut halves = Vec::new();
        let (mut next, mut suspects_max) = (0, SUSPECTS_MAX);
        while next < texts.len() {
            let count = halves
                .pop()
                .unwrap_or_else(|| self.fitting(&ids[next..], &texts[next..]));
            let refusal = self.post(&texts[next..next + count]).await?;
            let are_expired = refusal.as_deref().and_then(influx::expired) == Some(count);
            if refusal.is_some() && count > 1 && !are_expired {
                halves.extend([count - count / 2, count / 2]);
                continue;
            }
            for &id in &ids[next..next + count] {
                // Further rows of the last record may be left.
                if ids.get(next + count) != Some(&id) {
                    answers.reached.insert(id.part, id.at);
                }
                match refusal.as_ref().map(|answer| format!("the target answers {answer}")) {
                    None => answers.taken(),
                    // Their age needs no witness, and is none for others.
                    Some(reason) if are_expired => answers.rejected.push(Rejected { id, reason }),
                    Some(reason) => answers.suspect(Rejected { id, reason }),
                }
            }
            next += count;
            let is_last = next == texts.len();
            if let Some(problem) = answers
                .doubt()
                .filter(|_| is_last || answers.suspects() >= suspects_max)
            {
                if self.takes_any(&texts[next..]).await? || (!is_last && self.takes_newest(through).await?) {
                    answers.taken();
                } else if !is_last {
                    return Err(problem);
                }
                suspects_max *= 2;
            }
        }
        if self.noted.is_none_or(|at| at.elapsed() > NOTED.1)
            && let Some(text) = self.taken.clone().filter(|text| text.len() <= NOTED.0)
        {
            self.noted = Some(Instant::now());
            // Without the note, a later connection only lacks a witness.
            let _ = self.endpoint.note_taken(text).await;
        }
        Ok(())
    }

    /// Whether the target takes something: the last text that it has taken, once more, or one of some later texts.
    async fn takes_any(&mut self, later: &[String]) -> Result<bool, Problem> {
        let samples = later.iter().rev().step_by(later.len() / WITNESSES_MAX + 1).cloned();
        let witnesses: Vec<_> = self.taken.take().into_iter().chain(samples).collect();
        self.takes_one_of(witnesses).await
    }

    /// Whether the target takes a record from the end of the stream. Its refusals may fill more than a batch.
    async fn takes_newest(&mut self, after: &Position) -> Result<bool, Problem> {
        let newest = self.context.cluster.newest(after).await;
        let last_text = |record| self.context.settings.rows(record, |it| self.body.text(it)).ok()?.pop();
        let witnesses = Vec::from_iter(newest.iter().filter_map(last_text));
        self.takes_one_of(witnesses).await
    }

    async fn takes_one_of(&mut self, witnesses: Vec<String>) -> Result<bool, Problem> {
        for text in witnesses {
            if self.post(&[text]).await?.is_none() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// How many of these texts the next request has.
    fn fitting(&self, ids: &[RecordId], texts: &[String]) -> usize {
        let mut bytes = 0;
        let allowed = self.slow_start.as_ref().map_or(usize::MAX, SlowStart::records_max);
        // Only a whole record moves the position, and a target may take only a few requests in a row.
        let of_first = ids.iter().take(self.body.records_max).take_while(|id| **id == ids[0]);
        let allowed = allowed.max(of_first.count());
        let fitting = texts
            .iter()
            .take(self.body.records_max.min(allowed))
            .take_while(|text| {
                bytes += text.len() + 1;
                bytes <= self.bytes_max
            });
        fitting.count().max(1)
    }

    /// Sends texts in one request, and returns the answer if that is a refusal.
    async fn post(&mut self, texts: &[String]) -> Result<Option<String>, Problem> {
        let body = self.body.join(texts);
        let (bytes, began) = (body.len(), Instant::now());
        let answer = self.endpoint.post(body).await;
        match (&mut self.slow_start, &answer) {
            (Some(slow_start), Ok(None)) => slow_start.taken(texts.len(), began.elapsed()),
            // Without the note, the next connection only grows as fast again.
            (Some(_), Err(_)) if texts.len() > 1 => _ = self.endpoint.note_failed(texts.len()).await,
            _ => {}
        }
        let Some(refusal) = answer? else {
            self.taken = texts.last().cloned();
            return Ok(None);
        };
        if refusal.is_too_large {
            self.bytes_max = self.bytes_max.min(bytes / 2);
        }
        Ok(Some(refusal.text))
    }
}
