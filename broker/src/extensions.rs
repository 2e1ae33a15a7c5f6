//! Extensions: every document that the broker follows, in the order in which its features are asked.
//!
//! An extension has its elements in [`heronry_xmpp::xep`], its handler in the folder of the entity that answers, and
//! its line here.

use crate::archive::{AccountArchive, preferences};
pub(crate) use crate::engine::account::commands::{self, administration};
use crate::engine::account::gateway_inbox::GatewayInbox;
use crate::engine::account::label_catalogue::LabelCatalogue;
use crate::engine::account::push::Push;
use crate::engine::account::stored_retrieval::StoredRetrieval;
use crate::engine::account::{
    amp, blocking, blocking_reports, carbons, disco, entity_time, external_services, gateway_store, last_activity,
    multicast, ping, private_xml, registration, roster, session_establishment, stored, version,
};
use crate::feature::Feature;
pub(crate) use crate::pubsub::collection_nodes::DEPTH_MAX as COLLECTION_DEPTH_MAX;
pub(crate) use crate::pubsub::pep::avatars::SPEC as AVATAR_CONVERSION;
use crate::pubsub::pep::{self, avatars, vcard_temp, vcard4};
pub(crate) use crate::pubsub::rules::topics_in;
use crate::pubsub::{
    self, archive, attachments, collection_nodes, compare_and_publish, form_discovery, node_search, order_by, since,
    social_feed, types,
};
pub(crate) use crate::services::{ServiceCollector, ServiceTask, is_service, route_durable, services_of};
pub(crate) use crate::things::{ProfilePublish, has_profile, may_still_command, thing_hears};
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stream;
use heronry_xmpp::xep::{
    bind2, bosh, caps, carbons as forwarding, contact_addresses, csi, data_forms, data_policy, date_time, delay, fast,
    hints, host_meta, http_upload, invitations, rsm, sasl_upgrade, sasl2, signed_forms, sm, stanza_ids, stream_limits,
};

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
    &LabelCatalogue,
    &registration::Registration,
    &gateway_store::GatewayStore,
    &GatewayInbox,
];

/// The documents on the handling of messages, which define no requests.
pub(crate) static MESSAGES: &[&Spec] = &[&stored::SPEC, &delay::SPEC, &hints::SPEC, &stanza_ids::SPEC, &amp::SPEC];

/// Spoken by the HTTP gateway, as a client of devices.
static HTTP_OVER_XMPP: Spec = Spec {
    document: "XEP-0332",
    title: "HTTP over XMPP transport",
    version: "0.5.1",
    host_features: &[],
    account_features: &[],
};

/// All documents that the broker follows, for disco, docs/extensions.md and the DOAP file: stream-level extensions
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
        .chain(crate::federation::specs())
        .chain(shared)
        .chain(pubsub)
        .chain(crate::services::specs())
        .chain(MESSAGES.iter().copied())
        .chain(FEATURES.iter().map(|feature| feature.spec()))
}

/// The disco features of an account's nodes (XEP-0163 §6.1).
pub(crate) fn node_features() -> impl Iterator<Item = &'static &'static str> {
    let features = [
        pubsub::features::OF_NODES,
        pep::SPEC.account_features,
        compare_and_publish::SERVICE_FEATURES,
        order_by::SERVICE_FEATURES,
        attachments::SERVICE_FEATURES,
        social_feed::SERVICE_FEATURES,
    ];
    features.into_iter().flatten()
}

/// The namespaces of requests that the host answers for any sender. Its other requests are for its own accounts.
pub(crate) const PUBLIC_REQUESTS: [&str; 7] = [
    disco::NS_INFO,
    disco::NS_ITEMS,
    entity_time::NS,
    last_activity::NS,
    ping::NS,
    vcard4::NS,
    version::NS,
];
