//! The CoAP gateway with libcoap and aiocoap.

use super::checks;

#[test]
fn libcoap_and_aiocoap_read_write_and_observe() {
    checks("coap.py", 8);
}

#[test]
fn pre_shared_keys_fit_small_stacks_and_come_from_factories() {
    checks("coap_keys.py", 2);
}

#[test]
fn an_lwm2m_device_registers_and_is_managed() {
    checks("coap_lwm2m.py", 2);
}
