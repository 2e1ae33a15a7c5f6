//! Extensions: every document that the broker follows, in the order in which its features are asked.
//!
//! An extension has its elements in [`heronry_xmpp::xep`], its handler in the folder of the entity that answers, and its line here.

pub(crate) use crate::account::commands::{self, administration};
use crate::account::gateway_inbox::GatewayInbox;
use crate::account::push::Push;
use crate::account::stored_retrieval::StoredRetrieval;
use crate::account::{
    amp, blocking, blocking_reports, carbons, disco, entity_time, last_activity, ping, private_xml, registration,
    roster, session_establishment, stored, vcard_temp, version,
};
use crate::account::{avatars, external_services, gateway_store, multicast, vcard4};
use crate::archive::{AccountArchive, preferences};
use crate::feature::Feature;
use crate::pubsub::{
    self, archive, attachments, collection_nodes, compare_and_publish, form_discovery, node_search, order_by, pep,
    since, social_feed, types,
};
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stream;
use heronry_xmpp::xep::carbons as forwarding;
use heronry_xmpp::xep::{
    bind2, bosh, caps, contact_addresses, csi, data_forms, data_policy, date_time, delay, fast, hints, host_meta,
    http_upload, rsm, sasl_upgrade, sasl2, sm, stanza_ids,
};
use heronry_xmpp::xep::{invitations, signed_forms, stream_limits};

/// The features that answer requests. This order *is* the order of processing.
pub static FEATURES: &[&dyn Feature] = &[
    &session_establishment::SessionEstablishment,
    &roster::Roster,
    &blocking::Blocking,
    &carbons::Carbons,
    &AccountArchive,
    &Push,
    &StoredRetrieval,
    &disco::Disco,
    &ping::Ping,
    &version::SoftwareVersion,
    &entity_time::EntityTime,
    &last_activity::LastActivity,
    &vcard_temp::VcardTemp,
    &vcard4::Vcard4,
    &external_services::ExternalServices,
    &commands::Commands,
    &private_xml::PrivateXml,
    &registration::Registration,
    &gateway_store::GatewayStore,
    &GatewayInbox,
];

/// What is done with messages, whoever asks for it: no requests.
pub(crate) static MESSAGES: &[&Spec] = &[&stored::SPEC, &delay::SPEC, &hints::SPEC, &stanza_ids::SPEC, &amp::SPEC];

/// Spoken by the HTTP gateway, as a client of devices.
static HTTP_OVER_XMPP: Spec = Spec {
    document: "XEP-0332",
    title: "HTTP over XMPP transport",
    version: "0.5.1",
    host_features: &[],
    account_features: &[],
};

/// What the broker speaks, for disco, docs/extensions.md and the DOAP file: stream-level extensions first, then [`FEATURES`].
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
        &crate::component::delegation::SPEC,
        &crate::component::privilege::SPEC,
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
        .chain(crate::federation::specs())
        .chain(shared)
        .chain(pubsub)
        .chain(crate::muc::SPECS)
        .chain(&crate::things::SPECS)
        .chain(MESSAGES.iter().copied())
        .chain(FEATURES.iter().map(|feature| feature.spec()))
}
