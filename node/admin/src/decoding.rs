//! Decoding for operators: payloads in answers, as the formats of their topics read them.

use std::time::Duration;

use heronry_payload::{Context, Format, Readers};
use heronry_proto::admin::stream_read_reply::Decoded;
use tokio::time::{Instant, timeout};

use crate::service::AdminService;

/// For how long a live view keeps a domain's formats, and how long it waits for them. Without them it shows only bytes.
const FRESH_FOR: Duration = Duration::from_secs(2);
const WAIT_MAX: Duration = Duration::from_secs(1);

/// Bytes of JSON in one answer or event. Beyond: payloads are shown only as bytes.
const DECODED_BYTES_MAX: usize = 8 << 20;

/// Decodes the payloads of one domain, for one request.
pub(crate) struct Decoder {
    admin: AdminService,
    pub(crate) domain: String,
    pub(crate) readers: Readers,
    asked: Option<Instant>,
    decoded_bytes: usize,
}

impl Decoder {
    /// A decoder that is ready for the first answer about a prepared domain.
    pub(crate) async fn new(admin: &AdminService, domain: String) -> Self {
        let mut decoder = Self {
            admin: admin.clone(),
            domain,
            readers: Readers::default(),
            asked: None,
            decoded_bytes: 0,
        };
        decoder.begin_answer().await;
        decoder
    }

    /// Precedes each further answer.
    pub(crate) async fn begin_answer(&mut self) {
        self.decoded_bytes = 0;
        if self.asked.is_some_and(|at| at.elapsed() < FRESH_FOR) {
            return;
        }
        if let Ok(Ok(held)) = timeout(WAIT_MAX, self.admin.held_policy(&self.domain, false, Duration::ZERO)).await
            && held.payloads != *self.readers.definitions()
        {
            self.readers = Readers::new(&held.payloads);
        }
        self.asked = Some(Instant::now());
    }

    /// Whether any topic of the domain has a format.
    pub(crate) const fn has_formats(&self) -> bool {
        !self.readers.definitions().topics.is_empty()
    }

    /// What a whole payload means, unless it is JSON or text, and what is wrong with it.
    pub(crate) fn decode(
        &mut self,
        topic: &str,
        (payload, is_retained): (&[u8], bool),
        context: Context<'_>,
    ) -> Decoded {
        if self.decoded_bytes >= DECODED_BYTES_MAX || (is_retained && payload.is_empty()) {
            return Decoded::default();
        }
        let reader = self.readers.of(topic);
        let json = match reader.format() {
            None | Some(Format::Json | Format::Text) => None,
            Some(_) => reader
                .read_with(payload, context)
                .ok()
                .map(|it| it.as_json().to_owned()),
        };
        self.decoded_bytes += json.as_ref().map_or(0, String::len);
        Decoded {
            json,
            invalid: reader.fault_of_publish(payload, is_retained).map(String::from),
        }
    }
}
