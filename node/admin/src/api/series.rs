//! The operation for charts.

use super::{Json, Parameters, declare};
use crate::streams::{Chart, SeriesQuery};

declare! {
    "GET /streams/{stream}/series" read_series(query: Parameters<SeriesQuery>) -> Json<Chart>,
        Reader in domain, "Sum up the numbers that a device has published"
        .details("Only that device's records are read. Payloads are decoded by the formats of their topics.");
}
