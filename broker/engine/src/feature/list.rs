//! The features of accounts and of the host, in the order in which they are asked.

use super::Feature;
use crate::engine::account::archive::AccountArchive;
use crate::engine::account::gateway_inbox::GatewayInbox;
use crate::engine::account::label_catalogue::LabelCatalogue;
use crate::engine::account::push::Push;
use crate::engine::account::stored_retrieval::StoredRetrieval;
use crate::engine::account::{
    amp, blocking, carbons, commands, disco, entity_time, external_services, gateway_store, last_activity, ping,
    private_xml, registration, roster, session_establishment, stored, vcard_temp, vcard4, version,
};
use heronry_xmpp::spec::Spec;
use heronry_xmpp::xep::{delay, hints, stanza_ids};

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
pub static MESSAGES: &[&Spec] = &[&stored::SPEC, &delay::SPEC, &hints::SPEC, &stanza_ids::SPEC, &amp::SPEC];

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
