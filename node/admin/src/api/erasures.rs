//! Operations on erasures.

use super::{Json, Page, Paging, Parameters, declare};
use crate::{erasure_preview::ErasurePreview, erasures::*, things::rollouts::OfDomain};

declare! {
    "POST /erasures" erase_account(new: Json<NewErasure>) -> Json<Erased>,
        Administrator in domain, "Erase an account with what it has published"
        .details("Its retained values, history, records, dead letters and twin are unreadable with the answer. After \
            status 503 the request is to be repeated. A filter that would erase the data of other accounts needs `allow_broad`.");
    "POST /erasures/preview" preview_erasure(new: Json<NewErasure>) -> Json<ErasurePreview>,
        Administrator in domain, "Count what an erasure would remove"
        .details("It is refused if the erasure would be. Nothing is changed. With `topics` it reads all records of the domain's streams.");
    "GET /erasures" list_erasures(of: Parameters<OfDomain>, paging: Paging) -> Page<Erasure>,
        Administrator in domain, "List the erasures of a domain"
        .details("Repeat those that are later than a single backup after you have restored it.");
}
