//! Classification of errors. The library exposes the status and the body of a response only as text.

use object_store::{Error, client::HttpError};

/// Whether the store does not implement a conditional write (`If-None-Match`), as Backblaze B2 does not.
pub fn refuses_conditions(error: &Error) -> bool {
    matches!(error, Error::NotImplemented { .. })
        || mentions(error, "notimplemented")
        || status(error) == Some(501)
        || (status(error) == Some(400) && mentions(error, "if-none-match"))
}

/// Whether the store takes an object only with a checksum, as a bucket with Object Lock does.
pub(crate) fn demands_checksum(error: &Error) -> bool {
    mentions(error, "content-md5")
}

/// Whether the store is overloaded, or has failed for the moment.
pub(crate) fn is_busy(error: &Error) -> bool {
    matches!(status(error), Some(408 | 429 | 500 | 502..=504))
}

/// Whether a connection has failed, broken or timed out.
pub(crate) fn is_of_network(error: &Error) -> bool {
    let first: &(dyn std::error::Error + 'static) = error;
    std::iter::successors(Some(first), |&cause| cause.source()).any(|cause| cause.is::<HttpError>())
}

fn mentions(error: &Error, lower_case: &str) -> bool {
    error.to_string().to_lowercase().contains(lower_case)
}

fn status(error: &Error) -> Option<u16> {
    error.to_string().split_once("status code: ")?.1.get(..3)?.parse().ok()
}
