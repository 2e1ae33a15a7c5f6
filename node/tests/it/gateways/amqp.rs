//! The AMQP 1.0 gateway, by rhea.

use std::path::Path;

use super::checks;
use crate::guide;

#[test]
fn rhea_publishes_subscribes_and_is_refused() {
    checks("amqp.py", 1);
}

#[test]
fn the_page_works_as_it_is_written() {
    guide::follow(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/connect/amqp.md"));
}
