//! The broker's own capabilities (XEP-0115 §6.3, XEP-0390 §5.2).

use crate::engine::Config;
use crate::engine::account::disco;
use heronry_xmpp::xep::caps;

/// The node that identifies this software in capabilities.
const SOFTWARE: &str = "urn:heronry";

/// The stream features with the capabilities of a broker with these settings, as XML: clients that know them need not
/// ask.
pub fn stream_features(config: &Config) -> String {
    let info = disco::host_info(config);
    let mut features = String::new();
    let elements = [caps::element(SOFTWARE, &info), caps::element_2(&info)];
    for feature in elements.into_iter().flatten() {
        feature.write_str(&mut features, "");
    }
    features
}

/// Whether a disco node of the broker's domain stands for its capabilities (XEP-0115 §6.2, XEP-0390 §5.5). They do not
/// change while the program runs, so no earlier ones are known.
pub(crate) fn own_node(node: &str, config: &Config) -> bool {
    // Most requests are for other nodes, and nothing is hashed for them.
    if !node.starts_with(SOFTWARE) && !node.starts_with(caps::NS_2) {
        return false;
    }
    let info = disco::host_info(config);
    caps::nodes(SOFTWARE, &info).iter().any(|own| own == node)
}
