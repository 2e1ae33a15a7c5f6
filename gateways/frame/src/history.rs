//! The history of a topic, from its archive (XEP-0442), which has the time of each item.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use heronry_client::{
    Request, RequestError,
    stanza::Stanza,
    xml::{CLIENT, Element},
};
use heronry_xmpp::xep::{
    data_forms::{Field, Form, Kind},
    date_time::{date_time_micros, parse_date_time},
    delay, mam, rsm,
};

use crate::{Error, ErrorKind, Payload, Topic, Value, random_id};

/// The end of the year 9999, in microseconds.
const TIME_MAX: u64 = 253_402_300_799_000_000;

/// Payloads of one history.
const BYTES_MAX: usize = 16 << 20;

/// Items that are asked for after a page in which all had expired or were deleted.
const SKIPPED_AT_ONCE: usize = 100;

/// Which values of a topic are wanted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// At most so many.
    pub max: usize,
    /// Whether those are the oldest instead of the newest.
    pub oldest: bool,
    /// None before this time.
    pub begin: Option<SystemTime>,
    /// None after this time.
    pub end: Option<SystemTime>,
}

impl Topic {
    /// Stored values, oldest first.
    ///
    /// # Errors
    /// Also `TooLarge` beyond 16 MiB.
    pub async fn history(&self, wanted: &History) -> Result<Vec<Value>, Error> {
        let (mut values, mut cursor, mut bytes) = (Vec::new(), None, 0);
        let mut page_min = 1;
        while values.len() < wanted.max {
            let rest = wanted.max - values.len();
            let (mut page, next) = match self.page(wanted, rest.max(page_min), cursor).await {
                // Going back, the last item that was read has expired, and so have all before it.
                Err(error) if error.kind == ErrorKind::NotFound && !wanted.oldest && !values.is_empty() => break,
                page => page?,
            };
            bytes += page.iter().map(|value| value.payload.bytes.len()).sum::<usize>();
            if bytes > BYTES_MAX {
                return Err(Error::new(
                    ErrorKind::TooLarge,
                    "the history exceeds 16 MiB: ask for fewer values",
                ));
            }
            if !wanted.oldest {
                page.reverse();
            }
            if page.is_empty() {
                page_min = SKIPPED_AT_ONCE;
            }
            values.extend(page.into_iter().take(rest));
            cursor = next;
            if cursor.is_none() {
                break;
            }
        }
        if !wanted.oldest {
            values.reverse();
        }
        Ok(values)
    }

    /// A page, and the cursor of the next.
    async fn page(
        &self,
        wanted: &History,
        max: usize,
        cursor: Option<String>,
    ) -> Result<(Vec<Value>, Option<String>), Error> {
        let (id, service) = (random_id(), self.node().service().address().clone());
        let query = wanted
            .query(max, cursor)
            .with_attr("node", self.name())
            .with_attr("queryid", &*id);
        let request = Request::set(query).to(service.clone());
        let mut results = self.session.tap(move |stanza| {
            stanza.from.as_ref() == Some(&service)
                && stanza.is_payload("result", mam::NS)
                && stanza
                    .payload_element()
                    .is_ok_and(|result| result.attr("queryid") == Some(&id))
        });
        let fin = self
            .session
            .client()
            .request(request)
            .await?
            .ok_or(RequestError::Malformed)?;
        let bound = |name| Some(fin.child("set", rsm::NS)?.child(name, rsm::NS)?.text());
        // The results have arrived before the answer, but another task hands them over.
        let (mut values, mut seen) = (Vec::new(), None);
        while seen != bound("last") && bound("count").as_deref() != Some("0") {
            let result = tokio::time::timeout(self.session.gateway.limits().request_timeout, results.next()).await?;
            let (uid, value) = self
                .archived(&result.ok_or_else(Error::disconnected)?)
                .ok_or(RequestError::Malformed)?;
            values.push(value);
            seen = Some(uid);
        }
        let next = bound(if wanted.oldest { "last" } else { "first" });
        Ok((values, next.filter(|_| fin.attr("complete") != Some("true"))))
    }

    fn archived(&self, message: &Stanza) -> Option<(String, Value)> {
        let result = message.payload_element().ok()?;
        let forwarded = result.children().next()?;
        let stamp = parse_date_time(forwarded.child("delay", delay::NS)?.attr("stamp")?)?;
        let event = forwarded.child("message", CLIENT)?.children().next()?;
        let item = event.children().next()?.children().next()?;
        let value = Value {
            topic: self.name().to_owned(),
            id: item.attr("id")?.to_owned(),
            payload: item.children().next().map(Payload::from_element).unwrap_or_default(),
            publisher: item.attr("publisher").map(str::to_owned),
            time: Some(UNIX_EPOCH + Duration::from_micros(stamp)),
            position: None,
        };
        Some((result.attr("id")?.to_owned(), value))
    }
}

impl History {
    /// XEP-0313 §4.
    fn query(&self, max: usize, cursor: Option<String>) -> Element {
        let bounds = [("start", self.begin), ("end", self.end)]
            .into_iter()
            .filter_map(|(name, time)| {
                let micros = time?.duration_since(UNIX_EPOCH).unwrap_or_default().as_micros();
                Some(Field::new(name, date_time_micros(micros.min(TIME_MAX.into()) as u64)))
            });
        let form = bounds.fold(Form::new(Kind::Submit, mam::NS), Form::with);
        let text = |name, text: String| Element::new(name, rsm::NS).with_text(text);
        let position = match self.oldest {
            true => cursor.map(|cursor| text("after", cursor)),
            false => Some(text("before", cursor.unwrap_or_default())),
        };
        let max = text("max", max.min(u16::MAX.into()).to_string());
        let set = Element::new("set", rsm::NS).with_child(max).with_children(position);
        Element::new("query", mam::NS)
            .with_child(form.to_element())
            .with_child(set)
    }
}
