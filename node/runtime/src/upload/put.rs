//! PUT of a file (XEP-0363 §7).

use heronry_broker::upload::Ticket;
use heronry_xmpp::xep::http_upload::essence;
use http_body_util::BodyExt as _;
use hyper::{
    StatusCode,
    body::{Body as _, Incoming},
    header,
};
use tokio::time::timeout;

use super::{Target, Uploads, metrics, store::Draft, store_failed};
use crate::edge::http::{
    Request,
    response::{self, HttpError, Response},
};

const INVALID_SLOT: HttpError = HttpError(StatusCode::FORBIDDEN, "this slot is invalid or has expired");
const EXISTS: HttpError = HttpError(StatusCode::CONFLICT, "this file has been uploaded already");
const TOO_SLOW: HttpError = HttpError(StatusCode::REQUEST_TIMEOUT, "the file did not arrive in time");
const TOO_LONG: HttpError = HttpError(StatusCode::PAYLOAD_TOO_LARGE, "the file is longer than its slot");
const TOO_SHORT: HttpError = HttpError(StatusCode::BAD_REQUEST, "the file is shorter than its slot");

impl Uploads {
    /// Stores a file. Status 201 means that it is durable; after any other the slot is as it was.
    pub(super) async fn put(&self, target: &Target, request: Request) -> Result<Response, HttpError> {
        let ticket = self.ticket(target, &request).ok_or(INVALID_SLOT)?;
        check_headers(&ticket, &request)?;
        let _transfer = self.transfers.begin(&ticket)?;
        if !self.has_owner(&ticket).await? {
            return Err(INVALID_SLOT);
        }
        if self.store.find(target.id).await.map_err(store_failed)?.is_some() {
            return Err(EXISTS);
        }
        if !self.store.has_room(self.transfers.bytes()).await {
            store_failed("less than limits.upload.disk_free_min would be left");
            return Err(HttpError(StatusCode::INSUFFICIENT_STORAGE, "the file store is full"));
        }
        let mut draft = self.store.draft(target.id);
        let received = timeout(
            self.transfer_timeout,
            self.receive(request.into_body(), ticket.size, &mut draft),
        );
        if let Err(error) = received.await.unwrap_or(Err(TOO_SLOW)) {
            draft.abort().await.map_err(store_failed)?;
            return Err(error);
        }
        if !self.store.publish(draft, &ticket).await.map_err(store_failed)? {
            return Err(EXISTS);
        }
        metrics::file("stored");
        Ok(response::empty(StatusCode::CREATED))
    }

    /// The ticket in the request's URL, if it is valid for `target`.
    fn ticket(&self, target: &Target, request: &Request) -> Option<Ticket> {
        let signed = request
            .uri()
            .query()?
            .split('&')
            .find_map(|pair| pair.strip_prefix("ticket="))?;
        let ticket = self.key.verify(signed)?;
        (target.matches(&ticket) && self.now() < ticket.put_before).then_some(ticket)
    }

    /// Copies a body of exactly `size` bytes.
    async fn receive(&self, mut body: Incoming, size: u64, draft: &mut Draft) -> Result<(), HttpError> {
        let mut missing = size;
        while let Some(frame) = timeout(self.stall_timeout, body.frame()).await.map_err(|_| TOO_SLOW)? {
            let bytes = frame.map_err(|_| TOO_SHORT)?.into_data().unwrap_or_default();
            missing = missing.checked_sub(bytes.len() as u64).ok_or(TOO_LONG)?;
            metrics::transferred("in", bytes.len());
            draft.write(&bytes).await.map_err(store_failed)?;
        }
        if missing == 0 { Ok(()) } else { Err(TOO_SHORT) }
    }
}

fn check_headers(ticket: &Ticket, request: &Request) -> Result<(), HttpError> {
    match request.body().size_hint().exact() {
        Some(length) if length > ticket.size => return Err(TOO_LONG),
        Some(length) if length < ticket.size => return Err(TOO_SHORT),
        _ => {}
    }
    let sent = request.headers().get(header::CONTENT_TYPE);
    match (&ticket.content_type, sent.map(|sent| sent.to_str().unwrap_or_default())) {
        (Some(announced), Some(sent)) if essence(announced) != essence(sent) => Err(HttpError(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "Content-Type differs from that of the slot",
        )),
        _ => Ok(()),
    }
}
