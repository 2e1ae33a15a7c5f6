//! Pubsub errors: what pubsub services object to, in XEP-0060's own words.

use heronry_xmpp::{stanza::StanzaError, xml::Element};

use crate::RequestError;

const ERRORS: &str = "http://jabber.org/protocol/pubsub#errors";
const COMPARE_AND_PUBLISH: &str = "urn:xmpp:pubsub:cap:0";

/// Makes the enum and the names of its conditions.
macro_rules! refusals {
    ($($variant:ident $name:literal $doc:literal;)*) => {
        /// Why a pubsub service has refused a request, where it says more than every error does
        /// ([`RequestError::condition`]).
        #[derive(Clone, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Refusal {
            $(#[doc = $doc] $variant,)*
            /// The service or the node does not do this.
            Unsupported {
                /// The name of the feature, as in disco#info behind `http://jabber.org/protocol/pubsub#`.
                feature: String,
            },
            /// [`Node::publish_after`](super::Node::publish_after): somebody else has published meanwhile.
            Outdated {
                /// [`Item::version`](super::Item::version) of the latest item; empty when there is none.
                latest: String,
            },
        }

        fn plain(name: &str) -> Option<Refusal> {
            Some(match name {
                $($name => Refusal::$variant,)*
                _ => return None,
            })
        }
    };
}

refusals! {
    ClosedNode "closed-node" "Only whom an owner has let in may subscribe or read (§6.1.3.4).";
    ConfigurationRequired "configuration-required" "The subscription needs options first (§6.1.3.10).";
    InvalidJid "invalid-jid" "Nobody subscribes somebody else (§6.1.3.1).";
    InvalidOptions "invalid-options" "Options or a configuration that make no sense here (§6.3.6.2).";
    InvalidPayload "invalid-payload" "The node takes payloads of another kind (§7.1.3.6).";
    InvalidSubid "invalid-subid" "There is no such subscription (§6.2.3.5).";
    ItemForbidden "item-forbidden" "The node takes no items of its own (§7.1.3.7).";
    ItemRequired "item-required" "An item is missing (§7.1.3.7).";
    MaxItemsExceeded "max-items-exceeded" "More items than the service takes at once (§12.11).";
    MaxNodesExceeded "max-nodes-exceeded" "The collection is full (XEP-0248 §7.2.3.3).";
    NodeFull "node-full" "The node is full, and wants nothing removed for something new (§7.1.3.4).";
    NotInRosterGroup "not-in-roster-group" "An owner's roster must have us in a certain group (§6.1.3.3).";
    NotSubscribed "not-subscribed" "Only for subscribers, and we are none (§6.5.9.3).";
    PayloadRequired "payload-required" "The item needs a payload (§7.1.3.7).";
    PayloadTooBig "payload-too-big" "The payload is too long (§7.1.3.5).";
    PendingSubscription "pending-subscription" "An owner has not decided about us yet (§6.1.3.7).";
    PreconditionNotMet "precondition-not-met" "The node is configured otherwise (§7.1.5).";
    PresenceSubscriptionRequired "presence-subscription-required" "We must be subscribed to an owner's presence (§6.1.3.2).";
    SubidRequired "subid-required" "We have several subscriptions: which one (§6.2.3.1)?";
    TooManySubscriptions "too-many-subscriptions" "We have as many subscriptions as we may (§6.1.3.9).";
    UnsupportedAccessModel "unsupported-access-model" "The service has no such access model (§8.1.2).";
}

impl Refusal {
    /// Reads an error; `None` when it has no condition of pubsub's own.
    pub fn of(error: &RequestError) -> Option<Self> {
        match error {
            RequestError::Refused(error) => Self::read(error),
            _ => None,
        }
    }

    pub(super) fn read(error: &StanzaError) -> Option<Self> {
        // XEP-0395 §3.3 gives two, of which its own says more.
        let outdated = error.application.iter().find_map(|condition| {
            let is_outdated = condition.is("compare-and-publish-failed", COMPARE_AND_PUBLISH);
            is_outdated.then(|| Self::Outdated {
                latest: condition.attr("cap-id").unwrap_or_default().to_owned(),
            })
        });
        outdated.or_else(|| error.application.iter().find_map(Self::condition))
    }

    fn condition(condition: &Element) -> Option<Self> {
        match (condition.ns(), condition.name()) {
            (ERRORS, "unsupported") => Some(Self::Unsupported {
                feature: condition.attr("feature").unwrap_or_default().to_owned(),
            }),
            (ERRORS, name) => plain(name),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::message;

    fn read(conditions: &str) -> Option<Refusal> {
        let refused = message(&format!(
            "<iq type='error' id='1'><error type='cancel'><conflict xmlns='urn:ietf:params:xml:ns:xmpp-stanzas'/>{conditions}</error></iq>"
        ));
        Refusal::of(&RequestError::Refused(Box::new(
            refused.stanza_error().expect("an error"),
        )))
    }

    #[test]
    fn the_services_own_condition_is_the_reason() {
        for (conditions, expected) in [
            ("", None),
            ("<x xmlns='urn:x'/>", None),
            (
                "<closed-node xmlns='http://jabber.org/protocol/pubsub#errors'/>",
                Some(Refusal::ClosedNode),
            ),
            (
                "<unsupported xmlns='http://jabber.org/protocol/pubsub#errors' feature='purge-nodes'/>",
                Some(Refusal::Unsupported {
                    feature: "purge-nodes".to_owned(),
                }),
            ),
            (
                "<precondition-not-met xmlns='http://jabber.org/protocol/pubsub#errors'/>\
                 <compare-and-publish-failed xmlns='urn:xmpp:pubsub:cap:0' cap-id='2a'/>",
                Some(Refusal::Outdated {
                    latest: "2a".to_owned(),
                }),
            ),
        ] {
            assert_eq!(read(conditions), expected, "{conditions}");
        }
    }
}
