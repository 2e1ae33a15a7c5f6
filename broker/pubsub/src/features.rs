//! Features that services and accounts advertise (XEP-0060 §10). A test derives the list from the implementation: the
//! fields of configurations and options, and the requests that are parsed.
//!
//! `multi-subscribe` is not advertised, though an address may have several subscriptions that differ in their options
//! (§6.1.6). It would promise a new subscription for every request, and devices that subscribe whenever they start
//! would accumulate them.

/// The features of all nodes, at services and at accounts.
pub(crate) static OF_NODES: &[&str] = &[
    "http://jabber.org/protocol/commands",
    "http://jabber.org/protocol/pubsub",
    "http://jabber.org/protocol/pubsub#access-authorize",
    "http://jabber.org/protocol/pubsub#access-open",
    "http://jabber.org/protocol/pubsub#access-presence",
    "http://jabber.org/protocol/pubsub#access-roster",
    "http://jabber.org/protocol/pubsub#access-whitelist",
    "http://jabber.org/protocol/pubsub#auto-create",
    "http://jabber.org/protocol/pubsub#config-node",
    "http://jabber.org/protocol/pubsub#config-node-max",
    "http://jabber.org/protocol/pubsub#create-and-configure",
    "http://jabber.org/protocol/pubsub#create-nodes",
    "http://jabber.org/protocol/pubsub#delete-items",
    "http://jabber.org/protocol/pubsub#delete-nodes",
    "http://jabber.org/protocol/pubsub#get-pending",
    "http://jabber.org/protocol/pubsub#instant-nodes",
    "http://jabber.org/protocol/pubsub#item-ids",
    "http://jabber.org/protocol/pubsub#leased-subscription",
    "http://jabber.org/protocol/pubsub#manage-subscriptions",
    "http://jabber.org/protocol/pubsub#member-affiliation",
    "http://jabber.org/protocol/pubsub#meta-data",
    "http://jabber.org/protocol/pubsub#modify-affiliations",
    "http://jabber.org/protocol/pubsub#multi-items",
    "http://jabber.org/protocol/pubsub#outcast-affiliation",
    "http://jabber.org/protocol/pubsub#persistent-items",
    "http://jabber.org/protocol/pubsub#presence-notifications",
    "http://jabber.org/protocol/pubsub#publish",
    "http://jabber.org/protocol/pubsub#publish-node-full",
    "http://jabber.org/protocol/pubsub#publish-only-affiliation",
    "http://jabber.org/protocol/pubsub#publish-options",
    "http://jabber.org/protocol/pubsub#publisher-affiliation",
    "http://jabber.org/protocol/pubsub#purge-nodes",
    "http://jabber.org/protocol/pubsub#retract-items",
    "http://jabber.org/protocol/pubsub#retrieve-affiliations",
    "http://jabber.org/protocol/pubsub#retrieve-default",
    "http://jabber.org/protocol/pubsub#retrieve-default-sub",
    "http://jabber.org/protocol/pubsub#retrieve-items",
    "http://jabber.org/protocol/pubsub#retrieve-subscriptions",
    "http://jabber.org/protocol/pubsub#rsm",
    "http://jabber.org/protocol/pubsub#subscribe",
    "http://jabber.org/protocol/pubsub#subscription-notifications",
    "http://jabber.org/protocol/pubsub#subscription-options",
    "http://jabber.org/protocol/rsm",
    heronry_xmpp::xep::pubsub::NS_SEQUENCE,
];

/// The additional features of a service with a domain of its own.
pub(super) static OF_SERVICES: &[&str] = &[
    "http://jabber.org/protocol/disco#info",
    "http://jabber.org/protocol/disco#items",
    "http://jabber.org/protocol/pubsub#last-published",
    heronry_broker_engine::engine::account::ping::NS,
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::super::config::Config;
    use super::super::payload::{Action, keeps_payload};
    use super::super::rows::Affiliation;
    use super::*;
    use crate::options::OptionsForm as _;
    use heronry_broker_engine::config::pubsub::Limits;
    use heronry_broker_engine::link::pubsub::options::Options;
    use heronry_xmpp::stanza::IqType::{self, Get, Set};
    use heronry_xmpp::stanza::testing::stanza;
    use heronry_xmpp::xep::data_forms::{Form, Kind};
    use heronry_xmpp::xep::pubsub::{NS, NS_OWNER};

    /// Requests, and the features of a service that parses them. `{x}` is an empty form.
    const REQUESTS: &[(IqType, &str, &str, &[&str])] = &[
        (Set, NS, "<create node='n'/>", &["create-nodes"]),
        (
            Set,
            NS,
            "<create node='n'/><configure>{x}</configure>",
            &["create-and-configure"],
        ),
        (Set, NS, "<subscribe node='n' jid='a@b'/>", &["subscribe"]),
        (Get, NS, "<options node='n' jid='a@b'/>", &["subscription-options"]),
        (Get, NS, "<default node='n'/>", &["retrieve-default-sub"]),
        (Get, NS, "<items node='n'/>", &["retrieve-items"]),
        (Get, NS, "<items node='n'><item id='1'/></items>", &["item-ids"]),
        (
            Set,
            NS,
            "<publish node='n'><item/></publish>",
            &["publish", "auto-create"],
        ),
        (
            Set,
            NS,
            "<publish node='n'/><publish-options>{x}</publish-options>",
            &["publish-options"],
        ),
        (
            Set,
            NS,
            "<retract node='n'><item id='1'/></retract>",
            &["delete-items", "retract-items"],
        ),
        (Get, NS, "<subscriptions node='n'/>", &["retrieve-subscriptions"]),
        (Get, NS, "<affiliations node='n'/>", &["retrieve-affiliations"]),
        (Get, NS_OWNER, "<configure node='n'/>", &["config-node"]),
        (Set, NS_OWNER, "<delete node='n'/>", &["delete-nodes"]),
        (Set, NS_OWNER, "<purge node='n'/>", &["purge-nodes"]),
        (Get, NS_OWNER, "<subscriptions node='n'/>", &["manage-subscriptions"]),
        (
            Set,
            NS_OWNER,
            "<affiliations node='n'><affiliation jid='a@b' affiliation='member'/></affiliations>",
            &["modify-affiliations"],
        ),
    ];

    /// Fields of configurations and options, and the features of a service that has them.
    const FIELDS: &[(&str, &[&str])] = &[
        ("pubsub#title", &["meta-data"]),
        ("pubsub#max_items", &["multi-items", "config-node-max"]),
        ("pubsub#persist_items", &["persistent-items"]),
        ("pubsub#presence_based_delivery", &["presence-notifications"]),
        ("pubsub#publish_node_full", &["publish-node-full"]),
        ("pubsub#expire", &["leased-subscription"]),
    ];

    /// Features that only conversation tests show: `xep0060_6_3_options`, `xep0060_8_6_approval`, `xep0060_6_5_items`,
    /// `xep0060_8_owners`.
    const ELSEWHERE: [&str; 5] = [
        "get-pending",
        "instant-nodes",
        "retrieve-default",
        "rsm",
        "subscription-notifications",
    ];

    #[test]
    fn advertised_features_are_the_implemented_ones() {
        let limits = Limits::default();
        let mut implemented: BTreeSet<String> = ELSEWHERE.iter().map(|name| (*name).to_owned()).collect();
        for (type_, ns, request, names) in REQUESTS {
            let request = request.replace("{x}", "<x xmlns='jabber:x:data' type='submit'/>");
            let iq = stanza(&format!(
                "<iq type='set' id='1'><pubsub xmlns='{ns}'>{request}</pubsub></iq>"
            ));
            let query = iq.payload_keeping(keeps_payload).expect("a payload");
            if Action::parse(*type_, &query, &limits).is_ok() {
                implemented.extend(names.iter().map(|name| (*name).to_owned()));
            }
        }
        let config = Config::of_service(&limits);
        let fields = |form: Form| form.fields.into_iter();
        for field in fields(config.form(Kind::Form)).chain(fields(Options::by_default().form(Kind::Form, &config))) {
            if field.var == "pubsub#access_model" {
                implemented.extend(field.options.iter().map(|model| format!("access-{model}")));
            }
            let names = FIELDS.iter().filter(|(var, _)| *var == field.var);
            implemented.extend(names.flat_map(|(_, names)| *names).map(|name| (*name).to_owned()));
        }
        use Affiliation::{Member, Outcast, PublishOnly, Publisher};
        let affiliations = [Member, Outcast, PublishOnly, Publisher];
        implemented.extend(affiliations.map(|affiliation| format!("{}-affiliation", affiliation.word())));
        let advertised = OF_NODES
            .iter()
            .filter_map(|feature| feature.strip_prefix("http://jabber.org/protocol/pubsub#"));
        assert_eq!(advertised.map(str::to_owned).collect::<BTreeSet<_>>(), implemented);
    }
}
