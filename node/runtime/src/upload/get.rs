//! GET and HEAD of a file.

use axum::body::Body;
use futures::StreamExt as _;
use heronry_broker::upload::Ticket;
use heronry_xmpp::xep::http_upload::essence;
use hyper::{Method, StatusCode, header};

use super::{NOT_FOUND, Target, Uploads, metrics, range::Selection, store_failed};
use crate::edge::http::{
    Request,
    response::{self, HttpError, Response},
};

/// Media types that a browser may display: they have no active content. Others are attachments.
const INLINE: &[&str] = &[
    "image/avif",
    "image/gif",
    "image/jpeg",
    "image/png",
    "image/webp",
    "text/plain",
];

impl Uploads {
    /// Serves a file or one range of it. `permit` is kept until the body is sent.
    pub(super) async fn get(
        &self,
        target: &Target,
        request: &Request,
        permit: impl Send + 'static,
    ) -> Result<Response, HttpError> {
        let file = self.store.find(target.id).await.map_err(store_failed)?;
        let file = file.filter(|file| target.matches(&file.ticket)).ok_or(NOT_FOUND)?;
        if !self.has_owner(&file.ticket).await? {
            return Err(NOT_FOUND);
        }
        // A file never changes.
        let (etag, size) = (format!("\"{}\"", file.ticket.issued), file.ticket.size);
        let mut response = describe(&file.ticket, &etag);
        let range = match Selection::of(request.headers(), &etag, size) {
            Selection::Whole => 0..size,
            Selection::Part(range) => {
                *response.status_mut() = StatusCode::PARTIAL_CONTENT;
                let content_range = format!("bytes {}-{}/{size}", range.start, range.end - 1);
                response::set(&mut response, header::CONTENT_RANGE, &content_range);
                range
            }
            Selection::Unsatisfiable => {
                response = HttpError(StatusCode::RANGE_NOT_SATISFIABLE, "the range is outside of the file").into();
                response::set(&mut response, header::CONTENT_RANGE, &format!("bytes */{size}"));
                return Ok(response);
            }
            Selection::NotModified => {
                *response.status_mut() = StatusCode::NOT_MODIFIED;
                return Ok(response);
            }
        };
        response
            .headers_mut()
            .insert(header::CONTENT_LENGTH, (range.end - range.start).into());
        if request.method() == Method::GET {
            let chunks = self.store.read(target.id, &file, range).await.map_err(store_failed)?;
            *response.body_mut() = Body::from_stream(chunks.inspect(move |chunk| {
                let _held = &permit;
                match chunk {
                    Ok(bytes) => metrics::transferred("out", bytes.len()),
                    Err(_) => metrics::store_failed(),
                }
            }));
        }
        Ok(response)
    }
}

/// A response with the headers of a file. The edge adds a sandbox to every response (XEP-0363 §9.1).
fn describe(ticket: &Ticket, etag: &str) -> Response {
    // Of a list of types a browser takes the last.
    let announced = ticket.content_type.as_deref().and_then(|types| types.split(',').next());
    // The sandbox does not keep a page on the same host from loading a file as a script or a service worker.
    let passive = announced.filter(|announced| !essence(announced).contains("script"));
    let content_type = passive.unwrap_or("application/octet-stream");
    let disposition = if INLINE.contains(&essence(content_type).as_str()) {
        "inline"
    } else {
        "attachment"
    };
    let disposition = format!("{disposition}; filename*=UTF-8''{}", ticket.encoded_filename());
    let mut response = response::document(content_type, Body::empty());
    for (name, value) in [
        (header::CONTENT_DISPOSITION, disposition.as_str()),
        (header::ETAG, etag),
        (header::ACCEPT_RANGES, "bytes"),
        // Caches ask again, so that a removed account's files are gone.
        (header::CACHE_CONTROL, "private, no-cache"),
        (header::REFERRER_POLICY, "no-referrer"),
    ] {
        response::set(&mut response, name, value);
    }
    response
}
