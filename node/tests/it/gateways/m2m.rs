//! The oneM2M and ETSI M2M gateway with ACME CSE and the published schemas.

use super::checks;

#[test]
fn containers_policies_and_subscriptions_are_those_of_topics() {
    checks("onem2m.py", 8);
}

#[test]
fn acme_cse_answers_alike_and_exchanges_values() {
    checks("onem2m_acme.py", 1);
}

#[test]
fn etsi_documents_are_valid_by_the_schemas() {
    checks("etsi_m2m.py", 3);
}
