//! Durable effects by which a thing that gets a profile reads what it has retained before. They need feature level 29.

use super::mqtt::Message;

/// A question or an answer about one thing.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RetainedEffect {
    /// The bare JID of the thing.
    #[prost(string, tag = "1")]
    pub account: String,
    /// `None` if it is of a kind that this version does not know.
    #[prost(oneof = "Step", tags = "2, 3")]
    pub step: Option<Step>,
}

/// What a [`RetainedEffect`] does.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Step {
    /// To a shard that may have topics of the profile.
    #[prost(message, tag = "2")]
    Query(Query),
    /// To the shard of the thing.
    #[prost(message, tag = "3")]
    Value(RetainedValue),
}

/// Asks for the retained values that the thing has published, or an operator has imported.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Query {
    /// Qualified topics and filters. The last is read first.
    #[prost(string, repeated, tag = "1")]
    pub filters: Vec<String>,
    /// The topic at which the last one goes on; empty at its beginning.
    #[prost(string, tag = "2")]
    pub from: String,
}

/// One such value.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RetainedValue {
    /// With its security label.
    #[prost(message, required, tag = "1")]
    pub message: Message,
    /// When it was published or imported, in microseconds.
    #[prost(uint64, tag = "2")]
    pub at: u64,
    /// It is from another broker, and may be older than the account.
    #[prost(bool, tag = "3")]
    pub is_imported: bool,
}

impl RetainedEffect {
    /// A step for the thing with this bare JID.
    pub fn durable(account: &str, step: Step) -> super::Durable {
        super::Durable::Retained(Box::new(Self {
            account: account.to_owned(),
            step: Some(step),
        }))
    }
}
