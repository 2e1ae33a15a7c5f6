//! The endpoint of an HTTP target: one request, and what its answer means.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chrono::DateTime;
use reqwest::{
    Client, Response, StatusCode,
    header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, RETRY_AFTER},
};
use serde::{Deserialize, Serialize};
use url::Url;

use crate::{Context, Position, Problem, RecordId, network};

/// Bytes of an answer after which the rest is not read.
const ANSWER_BYTES_MAX: usize = 16 << 10;

/// The longest pause that a target gets by `Retry-After`.
const PAUSE_MAX: Duration = Duration::from_secs(3600);

/// Where the requests of one sink go.
pub(super) struct Endpoint {
    context: Context,
    note: Note,
    client: Client,
    /// It has no login.
    url: Url,
    headers: HeaderMap,
    user: Option<String>,
    password: Option<String>,
}

/// An answer that may be about the records of its request.
pub(super) struct Refusal {
    pub(super) is_too_large: bool,
    /// The status, and the target's words.
    pub(super) text: String,
}

/// The sink's note. It holds for every runner, until the settings change.
#[derive(Default, Serialize, Deserialize)]
struct Note {
    version: u64,
    /// The end of a pause that the target has asked for, and the sentence about it.
    pause: Option<(SystemTime, String)>,
    /// A text that the target has taken.
    taken: Option<String>,
    /// The records of the last request that has failed in a [slow start](super::slow_start).
    failed_records: Option<usize>,
    /// The first record of each part that the sink is known to have sent, if its texts depend on earlier ones.
    #[serde(default, skip_serializing_if = "Position::is_empty")]
    began: Position,
}

impl Endpoint {
    /// Reads the secrets. Nothing is sent.
    pub(super) async fn new(context: Context, content_type: HeaderValue) -> Result<Self, Problem> {
        let note = serde_json::from_str::<Note>(&context.note).ok();
        let mut note = note.filter(|note| note.version == context.version).unwrap_or_default();
        note.version = context.version;
        // A later end than any pause can have was noted under a wrong clock.
        let now = UNIX_EPOCH + context.cluster.now();
        let lasts = |(until, _): &(SystemTime, String)| now < *until && *until <= now + PAUSE_MAX + PAUSE_MAX;
        if let Some((_, sentence)) = note.pause.take().filter(lasts) {
            return Err(Problem(sentence));
        }
        let mut url = network::parse(&context.settings.to).map_err(Problem)?;
        context
            .within(context.access.addresses(network::host(&url), 0))
            .await??;
        let (user, password) = network::login(&url, &context)?;
        let _ = (url.set_username(""), url.set_password(None));
        let mut headers = HeaderMap::from_iter([(CONTENT_TYPE, content_type)]);
        for (name, secret) in &context.settings.headers {
            let value = header_value(name, &context.access.secret(secret)?).map_err(Problem)?;
            headers.insert(header_name(name).map_err(Problem)?, value);
        }
        if let (None, Some(token)) = (&user, &password) {
            let value = header_value("Authorization", &format!("Bearer {token}"));
            headers.entry(AUTHORIZATION).or_insert(value.map_err(Problem)?);
        }
        Ok(Self {
            client: network::http_client(&context)?,
            context,
            note,
            url,
            headers,
            user,
            password,
        })
    }

    /// Sends a body. The result is `None` if the target has taken it.
    pub(super) async fn post(&mut self, body: String) -> Result<Option<Refusal>, Problem> {
        let mut request = self.client.post(self.url.clone()).headers(self.headers.clone());
        if let Some(user) = &self.user {
            request = request.basic_auth(user, self.password.as_ref());
        }
        let response = self.context.within(request.body(body).send()).await?.map_err(|error| {
            let (host, cause) = (network::host(&self.url), network::cause(&error.without_url()));
            Problem(format!("the request to {host} has failed: {cause}"))
        })?;
        let (status, pause) = (response.status(), pause_of(response.headers()));
        let words = self.context.within(words_of(response)).await.unwrap_or_default();
        let text = format!("{status}{}{words}", if words.is_empty() { "" } else { ": " });
        match (status.as_u16(), pause) {
            (200..300, _) => Ok(None),
            (400 | 413 | 422, None) => Ok(Some(Refusal {
                is_too_large: status == StatusCode::PAYLOAD_TOO_LARGE,
                text,
            })),
            // The words of these answers may repeat a secret.
            (300..400, _) => Err(Problem(format!(
                "the target answers {status}, and a sink follows no redirect: give the final URL"
            ))),
            (401 | 403, _) => Err(Problem(format!(
                "the target answers {status}: check the user, the password and the headers"
            ))),
            (_, Some(pause)) => Err(self.pause(status, pause).await),
            (_, None) => Err(Problem(format!("the target answers {text}"))),
        }
    }

    /// The text that [`Self::note_taken`] has got, perhaps from a former runner.
    pub(super) fn taken(&self) -> Option<String> {
        self.note.taken.clone()
    }

    pub(super) async fn note_taken(&mut self, text: String) -> Result<(), Problem> {
        self.note.taken = Some(text);
        self.save_note().await
    }

    /// The count that [`Self::note_failed`] has got, perhaps from a former runner.
    pub(super) const fn failed_records(&self) -> Option<usize> {
        self.note.failed_records
    }

    pub(super) async fn note_failed(&mut self, records: usize) -> Result<(), Problem> {
        self.note.failed_records = Some(records);
        self.save_note().await
    }

    /// The first record of each part that [`Self::count_as_sent`] has got, perhaps from a former runner.
    pub(super) const fn began(&self) -> &Position {
        &self.note.began
    }

    /// Has the next note keep the first of these records in each part that has none. Returns whether one had none.
    pub(super) fn count_as_sent(&mut self, ids: impl Iterator<Item = RecordId>) -> bool {
        let parts = self.note.began.len();
        for id in ids {
            self.note.began.entry(id.part).or_insert(id.at);
        }
        self.note.began.len() > parts
    }

    async fn save_note(&self) -> Result<(), Problem> {
        let note = serde_json::to_string(&self.note).unwrap_or_default();
        self.context.cluster.save_note(note).await
    }

    async fn pause(&mut self, status: StatusCode, length: Duration) -> Problem {
        let seconds = length.as_secs();
        let sentence = format!("the target answers {status} and asks for a pause of {seconds}s");
        self.note.pause = Some((UNIX_EPOCH + self.context.cluster.now() + length, sentence.clone()));
        self.save_note().await.err().unwrap_or(Problem(sentence))
    }
}

/// The name of a header that a sink may set.
pub(super) fn header_name(name: &str) -> Result<HeaderName, String> {
    let parsed: HeaderName = name
        .parse()
        .map_err(|_| "the name of a header is one word, without a colon")?;
    match parsed.as_str() {
        "content-type" => Err("the header Content-Type is the setting `content_type`".to_owned()),
        "connection" | "content-encoding" | "content-length" | "host" | "transfer-encoding" | "upgrade" => {
            Err(format!("the header {name} cannot be set"))
        }
        _ => Ok(parsed),
    }
}

/// The value of a header, as a secret.
pub(super) fn header_value(name: &str, text: &str) -> Result<HeaderValue, String> {
    let wrong = |_| format!("the header {name} has a line end or another control character");
    let mut value = HeaderValue::from_str(text.trim()).map_err(wrong)?;
    value.set_sensitive(true);
    Ok(value)
}

/// RFC 9110 §10.2.3: seconds, or a date.
fn pause_of(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?;
    let until_date = || {
        let date = u64::try_from(DateTime::parse_from_rfc2822(text).ok()?.timestamp()).ok()?;
        date.checked_sub(UNIX_EPOCH.elapsed().ok()?.as_secs())
    };
    let seconds = text.parse().ok().or_else(until_date)?;
    Some(Duration::from_secs(seconds).min(PAUSE_MAX))
}

/// The beginning of an answer's body. A connection is used again only if that has been read to its end.
async fn words_of(mut response: Response) -> String {
    let mut body = Vec::new();
    while body.len() < ANSWER_BYTES_MAX
        && let Ok(Some(chunk)) = response.chunk().await
    {
        body.extend_from_slice(&chunk);
    }
    network::quoted(&String::from_utf8_lossy(&body))
}
