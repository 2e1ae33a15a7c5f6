//! XEP-0472: Pubsub Social Feed, the service's part: a node whose `pubsub#type` is one of its profiles gets the
//! profile's defaults, and accepts only entries of RFC 4287.

use crate::{ATOM, Config, SendLast};
use heronry_xmpp::spec::Spec;
use heronry_xmpp::xml::Element;

/// The document.
pub static SPEC: Spec = Spec {
    document: "XEP-0472",
    title: "Pubsub Social Feed",
    version: "0.2.1",
    host_features: &[],
    account_features: SERVICE_FEATURES,
};

/// The profile in which every entry has a picture (§5.3).
const GALLERY: &str = "urn:xmpp:pubsub-social-feed:gallery:1";

/// The profiles (§5), which a service advertises as features (§3).
pub(crate) static SERVICE_FEATURES: &[&str] = &["urn:xmpp:microblog:0", "urn:xmpp:pubsub-social-feed:1", GALLERY];

/// Whether a `pubsub#type` is a profile.
pub(crate) fn is_profile(type_: &str) -> bool {
    SERVICE_FEATURES.contains(&type_)
}

/// The configuration with the defaults of a profile (§5.1.1).
pub(crate) fn configured(config: Config, profile: &str) -> Config {
    Config {
        type_: profile.to_owned(),
        notify_retract: true,
        max_items: 0,
        persist_items: true,
        send_last_published_item: SendLast::Never as i32,
        deliver_payloads: false,
        ..config
    }
}

/// Whether a payload is one for a profile (§4.2, §5.3).
pub(crate) fn is_post(payload: &Element, profile: &str) -> bool {
    let is_picture = |link: &Element| {
        let has = |name: &str, begins: &str| link.attr(name).is_some_and(|value| value.starts_with(begins));
        link.is("link", ATOM) && link.attr("rel") == Some("enclosure") && has("type", "image/")
    };
    payload.is("entry", ATOM) && (profile != GALLERY || payload.children().any(is_picture))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gallery_has_pictures() {
        let entry = Element::new("entry", ATOM);
        let link = |type_| {
            Element::new("link", ATOM)
                .with_attr("rel", "enclosure")
                .with_attr("type", type_)
        };
        let with_picture = entry.clone().with_child(link("image/jpeg"));
        assert!(is_post(&entry, "urn:xmpp:microblog:0") && !is_post(&entry, GALLERY));
        assert!(is_post(&with_picture, GALLERY) && !is_post(&entry.with_child(link("text/html")), GALLERY));
        assert!(!is_post(&Element::new("entry", "urn:e"), "urn:xmpp:microblog:0"));
    }
}
