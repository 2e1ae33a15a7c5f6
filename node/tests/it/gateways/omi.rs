//! The O-MI gateway, by lxml, websockets and slixmpp. `OMI_SCHEMAS=DIRECTORY` also validates every response by the
//! published schemas.

use std::path::Path;

use super::checks;
use crate::guide;

#[test]
fn values_are_written_read_and_subscribed_in_every_dialect() {
    checks("omi_node.py", 3);
}

#[test]
fn a_fridge_that_only_calls_out_answers_piggy_backed_requests() {
    checks("omi_devices.py", 3);
}

#[test]
fn xmpp_users_things_and_partners_take_part() {
    checks("omi_xmpp.py", 2);
}

#[test]
fn the_page_works_as_it_is_written() {
    guide::follow(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/connect/omi.md"));
}
