//! The stored form of a policy, and the requests with which operators read and replace it.

/// A domain's policy as shards store it. Shards read only the entries, so none of them parses the text.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PolicyRow {
    /// See [`Policy::version`](super::Policy::version). 0 in a policy that has not been applied.
    #[prost(uint64, tag = "1")]
    pub version: u64,
    /// The file, with its comments.
    #[prost(string, tag = "2")]
    pub text: String,
    /// The entries of `[[topics]]`, from the most specific filter on.
    #[prost(message, repeated, tag = "3")]
    pub topics: Vec<TopicsRow>,
}

impl PolicyRow {
    /// A policy that has not been applied: a file's text, and its entries in any order.
    pub fn new(text: &str, mut topics: Vec<TopicsRow>) -> Self {
        topics.sort_by_cached_key(|entry| breadth(&entry.filter));
        Self {
            version: 0,
            text: text.to_owned(),
            topics,
        }
    }
}

/// The order of filters that match one topic. At the first level in which two differ, a name is more specific than `+`,
/// and that more than `#`.
fn breadth(filter: &str) -> Vec<u8> {
    let of_level = |level| match level {
        "#" => 2,
        "+" => 1,
        _ => 0,
    };
    filter.split('/').map(of_level).collect()
}

/// An entry of `[[topics]]`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TopicsRow {
    /// A topic filter, as clients write it.
    #[prost(string, tag = "1")]
    pub filter: String,
    /// The number of values of history.
    #[prost(uint32, optional, tag = "2")]
    pub keep: Option<u32>,
    /// Seconds without a publish; 0 stands for `never`.
    #[prost(uint64, optional, tag = "3")]
    pub expire_after_seconds: Option<u64>,
}

/// An operator's request about a domain's policy in one shard.
///
/// A policy goes to [`FIRST_SHARD`](super::FIRST_SHARD) without a version and gets one there. It goes to the other
/// shards with that version, and they take it unless they have a later one. So requests may be repeated, and all shards
/// end with the same one of several concurrent policies.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PolicyRequest {
    /// A served domain, prepared.
    #[prost(string, tag = "1")]
    pub domain: String,
    /// The policy to apply; `None` changes nothing.
    #[prost(message, optional, tag = "2")]
    pub policy: Option<PolicyRow>,
    /// Whether the answer is to have the text of the policy that the shard had before.
    #[prost(bool, tag = "3")]
    pub wants_text: bool,
}
