//! Extensions: every document that the broker follows.
//!
//! An extension has its elements in [`heronry_xmpp::xep`], its handler in the folder of the entity that answers, and
//! its line here or in [`FEATURES`].

pub use heronry_broker_engine::feature::FEATURES;

use crate::archive::preferences;
use crate::pubsub::{
    self, archive, attachments, collection_nodes, compare_and_publish, form_discovery, node_search, order_by, pep,
    since, social_feed, types,
};
use heronry_broker_engine::engine::account::commands::administration;
use heronry_broker_engine::engine::account::{avatars, blocking_reports, multicast};
use heronry_broker_engine::feature::MESSAGES;
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stream;
use heronry_xmpp::xep::{
    bind2, bosh, caps, carbons as forwarding, contact_addresses, csi, data_forms, data_policy, date_time, fast,
    host_meta, http_upload, invitations, rsm, sasl_upgrade, sasl2, signed_forms, sm, stream_limits,
};

/// Spoken by the HTTP gateway, as a client of devices.
static HTTP_OVER_XMPP: Spec = Spec {
    document: "XEP-0332",
    title: "HTTP over XMPP transport",
    version: "0.5.1",
    host_features: &[],
    account_features: &[],
};

/// All documents that the broker follows, for disco, docs/reference/extensions.md and the DOAP file: stream-level extensions
/// first, [`FEATURES`] last.
pub fn specs() -> impl Iterator<Item = &'static Spec> {
    let streams = [
        &sasl2::SPEC,
        &bind2::SPEC,
        &fast::SPEC,
        &sasl_upgrade::SPEC,
        &sm::SPEC,
        &csi::SPEC,
        &heronry_xmpp::xep::component::SPEC,
        &heronry_xmpp::xep::component::SPEC_GATEWAYS,
        &stream::websocket::SPEC,
        &bosh::SPEC,
        &bosh::SPEC_XMPP,
        &host_meta::SPEC,
        &http_upload::SPEC,
        &heronry_broker_engine::component::delegation::SPEC,
        &heronry_broker_engine::component::privilege::SPEC,
        &caps::SPEC,
        &caps::SPEC_2,
        &contact_addresses::SPEC_EXTENSIONS,
        &contact_addresses::SPEC,
        &data_policy::SPEC,
        &preferences::SPEC,
        &blocking_reports::SPEC,
        &administration::SPEC,
        &stream_limits::SPEC,
        &invitations::SPEC,
        &invitations::SPEC_REGISTRATION,
        &signed_forms::SPEC,
        &multicast::SPEC,
        &avatars::SPEC,
        &avatars::SPEC_PEP,
        &avatars::SPEC_VCARD,
    ]
    .into_iter();
    let pubsub = [
        &pubsub::SPEC,
        &pep::SPEC,
        &collection_nodes::SPEC,
        &pubsub::chaining::SPEC,
        &node_search::SPEC,
        &since::SPEC,
        &form_discovery::SPEC,
        &compare_and_publish::SPEC,
        &order_by::SPEC,
        &archive::SPEC,
        &types::SPEC,
        &attachments::SPEC,
        &social_feed::SPEC,
        &pubsub::labels::SPEC,
    ];
    let shared = [
        &data_forms::SPEC,
        &data_forms::SPEC_FIELDS,
        &rsm::SPEC,
        &date_time::SPEC,
        &forwarding::SPEC,
        &HTTP_OVER_XMPP,
    ];
    streams
        .chain(stream::SPECS)
        .chain(heronry_broker_engine::federation::specs())
        .chain(shared)
        .chain(pubsub)
        .chain(crate::services::specs())
        .chain(MESSAGES.iter().copied())
        .chain(FEATURES.iter().map(|feature| feature.spec()))
}
