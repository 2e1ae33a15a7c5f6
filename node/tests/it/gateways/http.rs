//! The HTTP gateway with curl and Chromium, and through it the frame of all gateways.

use super::checks;

#[test]
fn curl_publishes_reads_streams_and_commands() {
    checks("http_api.py", 10);
}

#[test]
fn webhooks_are_signed_retried_and_ordered() {
    checks("http_webhooks.py", 4);
}

#[test]
fn events_and_webhooks_take_wildcards() {
    checks("http_wildcards.py", 3);
}

#[test]
fn curl_reads_streams_and_consumes_queues() {
    checks("http_records.py", 3);
}

#[test]
fn a_devices_page_opens_in_chromium_apart_from_the_api() {
    checks("http_pages.py", 3);
}

#[test]
fn tokens_and_webhooks_outlive_gateways_cores_and_a_restore() {
    checks("pods.py", 5);
}

#[test]
fn parties_apply_and_sign_over_http_and_with_commands() {
    checks("http_trust.py", 4);
}
