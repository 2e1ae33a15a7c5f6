//! Errands in the Admin service: a request to the things service or to a twin in the name of an account, and its answer.
//!
//! The service evaluates it as it would that of the account's client, so it has that account's rights and no more.

use heronry_broker::browse::{Browse, Errand};
use heronry_node_control::{
    BrokerError, Target,
    patience::{PATIENCE, TRY_AGAIN},
};
use heronry_xmpp::{
    jid::{self, BareJid},
    stanza::{Condition, ErrorType, IqType, Stanza, StanzaError},
    xep::iot::{Generation, twin},
    xml::{Element, Limits},
};
use tokio::time::{Instant, sleep};
use tonic::{Code, Status};

use super::{service::AdminService, stanzas::random};

/// What has come of an errand.
#[derive(Debug)]
pub(super) struct Outcome {
    /// The content of the result, or the service's error.
    pub(super) result: Result<Option<Element>, StanzaError>,
    /// The content of each message with sensor data.
    pub(super) messages: Vec<Element>,
}

impl AdminService {
    /// Sends an iq from an account, or from a served domain, and awaits its answer. It is carried out once, also across a
    /// failover. The caller's rights are not checked here.
    ///
    /// # Errors
    /// `NOT_FOUND` if and only if there is no such account; `UNAVAILABLE` when no answer has come.
    pub(super) async fn run_errand(
        &self,
        from: &BareJid,
        to: &BareJid,
        type_: IqType,
        payload: &Element,
    ) -> Result<Outcome, Status> {
        // Read again, so that the limits of a device's stanza hold.
        let payload = Element::parse(payload.to_bytes(), &Limits::default());
        let payload =
            payload.map_err(|error| Status::invalid_argument(format!("no stanza can carry that: {error}")))?;
        let request = Stanza::iq(type_, "errand", Some(&payload))
            .with_from(from.clone())
            .with_to(to.clone());
        let mut errand = Errand {
            id: random()?,
            request: request.encode(),
            repeat: false,
        };
        let shard = Target::Slot(jid::slot(from.as_str()));
        let (began, longest) = (Instant::now(), self.config().limits.things.answer_timeout + PATIENCE);
        let mut heard = began;
        while began.elapsed() < longest {
            match self.browse(shard, Browse::Errand(errand.clone())).await {
                Ok(Some(found)) if found.replies.is_empty() => heard = Instant::now(),
                Ok(Some(found)) => return Outcome::of(found.replies),
                Ok(None) => return Err(BrokerError::NotFound(from.clone()).into()),
                Err(error) if error.code() == Code::Unavailable && heard.elapsed() < PATIENCE => sleep(TRY_AGAIN).await,
                Err(error) => return Err(error),
            }
            errand.repeat = true;
        }
        Err(Status::unavailable(format!(
            "{to} has not answered in time; the request may have been carried out"
        )))
    }

    /// The generation in which errands speak: the XEPs' if it is enabled.
    pub(super) fn generation(&self) -> Generation {
        let enabled = self.config().things.generations.iter();
        let enabled = enabled.filter_map(|name| Generation::named(name));
        enabled.min_by_key(|it| *it as u8).unwrap_or_default()
    }
}

impl Outcome {
    fn of(replies: Vec<bytes::Bytes>) -> Result<Self, Status> {
        let mut replies = replies.into_iter().filter_map(|reply| Stanza::decode(reply).ok());
        let answer = replies.next().ok_or_else(unreadable)?;
        Ok(Self {
            result: answer
                .stanza_error()
                .map_or_else(|| Ok(answer.payload_element().ok()), Err),
            messages: replies.filter_map(|message| message.payload_element().ok()).collect(),
        })
    }
}

/// The address of the things service of a served domain.
pub(super) fn service_of(domain: &str) -> Result<BareJid, Status> {
    twin::service_of(domain).ok_or_else(|| Status::failed_precondition(format!("{domain} has no things service")))
}

/// An error of a service as the admin port gives it. `PERMISSION_DENIED` is kept for the caller's own rights.
pub(super) fn refused(error: StanzaError) -> Status {
    let sentence = error.text.as_deref().map_or_else(|| error.to_string(), str::to_owned);
    match error.condition {
        Condition::BadRequest | Condition::JidMalformed | Condition::PolicyViolation => {
            Status::invalid_argument(sentence)
        }
        Condition::ItemNotFound => Status::not_found(sentence),
        // An error that passes has no text: a sleeping thing and a full row have one.
        _ if error.type_ == ErrorType::Wait && error.text.is_none() => {
            Status::unavailable(format!("the service answers {sentence}; try again"))
        }
        _ => Status::failed_precondition(sentence),
    }
}

/// The error for an answer that is not what its request asks for.
pub(super) fn unreadable() -> Status {
    Status::internal("the answer of the service cannot be read")
}
