//! Operations on schemas.

use heronry_payload::SCHEMA_BYTES_MAX;

use super::{Json, Page, Paging, Parameters, declare};
use crate::{schemas::*, things::rollouts::OfDomain};

/// The largest body: JSON writes a byte with up to six.
const BODY_BYTES_MAX: usize = 8 * SCHEMA_BYTES_MAX;

declare! {
    "GET /schemas" list_schemas(of: Parameters<OfDomain>, paging: Paging) -> Page<PayloadSchema>,
        Reader in domain, "List the schemas of a domain";
    "GET /schemas/{name}" show_schema(which: Parameters<SchemaName>) -> Json<PayloadSchema>,
        Reader in domain, "Show a schema";
    "PUT /schemas/{name}" put_schema(which: Parameters<SchemaName>, file: Json<SchemaFile>) -> Json<PayloadSchema>,
        Administrator in domain, "Add or replace a schema"
        .details("All shards have it with the answer. After status 503 the request is to be repeated.")
        .body_bytes_max(BODY_BYTES_MAX);
    "DELETE /schemas/{name}" remove_schema(which: Parameters<SchemaName>),
        Administrator in domain, "Remove a schema"
        .details("409 while the policy names it. After status 503 the request is to be repeated.");
    "POST /schema-trials" try_schema(of: Parameters<OfDomain>, new: Json<NewSchemaTrial>) -> Json<SchemaTrial>,
        Operator in domain, "Try a schema on the records of a stream"
        .details("Nothing is changed. A trial ends after 20 seconds.")
        .body_bytes_max(BODY_BYTES_MAX);
}
