//! What real devices and their software ask of the broker: large payloads, many topics, and the TLS of small libraries.

use super::checks;

#[test]
fn payloads_of_the_largest_size_pass_and_a_large_home_meets_no_limit() {
    checks("sizes.py", 5);
}

#[test]
fn bearssl_and_mbedtls_connect_and_get_small_records() {
    checks("small_devices.py", 6);
}
