//! Content: the facts about something that is read, with one constructor for each kind.
//!
//! There is no default, and no constructor builds on another. So a caller cannot leave out a fact that its kind has, and
//! a new fact does not compile until every kind states it.

use super::accounts::Accounts;
use super::nodes::Standing;
use crate::config::Config;
use crate::policy::Label;
use heronry_xmpp::jid::Jid;

/// The facts from which [`may_read`](super::may_read) gives a permit.
#[derive(Clone, Copy)]
pub struct Content<'a> {
    /// Its qualified topic, or the bare JID of its sender, for the record of a denial.
    pub(super) source: &'a str,
    /// The address that it comes from, which its reader may block or be isolated from.
    pub(super) sender: Option<&'a Jid>,
    /// It only keeps a protocol going, as an error or an answer does, so no list stops it at its reader.
    pub(super) is_signal: bool,
    pub(super) audience: Audience<'a>,
    /// The [marks](crate::policy::Policies::reading_marks) of the standing by which its thing has admitted the reader.
    pub(super) standing: &'a [u32],
    /// The qualified topic whose access rules apply.
    pub(super) topic: Option<&'a str>,
    /// The qualified topics whose names or values a stanza reveals.
    pub(super) revealed_topics: &'a [String],
    pub(super) age: Age<'a>,
    pub(super) label: Option<&'a Label>,
    /// Its reader is a thing that takes it for a command, and whose owner does not let its publisher give one. The inner
    /// `None` is the unknown publisher of a retained value.
    pub(super) unwanted_command_of: Option<Option<&'a str>>,
}

impl<'a> Content<'a> {
    /// A message for the MQTT client with this name. A publish has a qualified `topic`, and a 1:1 message a `sender`.
    ///
    /// `standing` has the [marks](crate::policy::Policies::reading_marks) of a shadow's message. `unwanted_command_of` is
    /// the publisher, known or not, if the client is a thing whose owner does not let that publisher command it.
    #[inline]
    pub fn mqtt_message(
        client: &'a str,
        (topic, sender): (Option<&'a str>, Option<&'a Jid>),
        (audience, standing): (Audience<'a>, &'a [u32]),
        age: Age<'a>,
        label: Option<&'a Label>,
        unwanted_command_of: Option<Option<&'a str>>,
    ) -> Self {
        Self {
            source: topic.or_else(|| sender.map(Jid::bare_str)).unwrap_or(client),
            sender,
            is_signal: false,
            audience,
            standing,
            topic,
            revealed_topics: &[],
            age,
            label,
            unwanted_command_of,
        }
    }

    /// A stanza. The node of a notification has checked the age of its items, unless `age` says otherwise.
    #[inline]
    pub(super) const fn stanza(
        (source, sender): (&'a str, Option<&'a Jid>),
        is_signal: bool,
        audience: Audience<'a>,
        revealed_topics: &'a [String],
        age: Age<'a>,
        label: Option<&'a Label>,
    ) -> Self {
        Self {
            source,
            sender,
            is_signal,
            audience,
            standing: &[],
            topic: None,
            revealed_topics,
            age,
            label,
            unwanted_command_of: None,
        }
    }

    /// A record of a qualified topic that a stream has taken at this stamp.
    #[inline]
    pub const fn record(topic: &'a str, audience: Audience<'a>, at: u64, label: Option<&'a Label>) -> Self {
        Self {
            source: topic,
            sender: None,
            is_signal: false,
            audience,
            standing: &[],
            topic: Some(topic),
            revealed_topics: &[],
            age: Age::At(topic, at),
            label,
            unwanted_command_of: None,
        }
    }

    /// A pubsub node of this shard. Access rules were checked before the node was read, and each [item](Self::item) needs
    /// a permit of its own.
    #[inline]
    pub const fn node(standing: Standing) -> Self {
        Self {
            source: "",
            sender: None,
            is_signal: false,
            audience: Audience::Node(standing),
            standing: &[],
            topic: None,
            revealed_topics: &[],
            age: Age::Live,
            label: None,
            unwanted_command_of: None,
        }
    }

    /// An item of a qualified topic, published at this stamp, for a reader that the [node](Self::node) has admitted.
    #[inline]
    pub const fn item(topic: &'a str, at: u64, label: Option<&'a Label>) -> Self {
        Self {
            source: topic,
            sender: None,
            is_signal: false,
            audience: Audience::All,
            standing: &[],
            topic: None,
            revealed_topics: &[],
            age: Age::At(topic, at),
            label,
            unwanted_command_of: None,
        }
    }

    /// The counter at a qualified topic below `$SYS/broker`.
    pub const fn counter(topic: &'a str, label: Option<&'a Label>) -> Self {
        Self {
            source: topic,
            sender: None,
            is_signal: false,
            audience: Audience::Administrators(topic),
            standing: &[],
            topic: None,
            revealed_topics: &[],
            age: Age::Live,
            label,
            unwanted_command_of: None,
        }
    }

    /// Fields of the thing at this address. A twin takes nothing above the lowest label.
    pub fn fields_of(thing: &'a Jid, is_allowed_by_owner: bool) -> Self {
        Self {
            source: thing.bare_str(),
            sender: Some(thing),
            is_signal: false,
            audience: Audience::Owner(is_allowed_by_owner),
            standing: &[],
            topic: None,
            revealed_topics: &[],
            age: Age::Live,
            label: None,
            unwanted_command_of: None,
        }
    }
}

/// Those whom the node or the thing that has some content admits.
#[derive(Clone, Copy)]
pub enum Audience<'a> {
    /// All, or it has decided before.
    All,
    /// The node is in this shard.
    Node(Standing),
    /// The node has named them.
    Accounts(&'a Accounts),
    /// It has waited in a queue, and its node admits only these by now.
    Remaining(&'a Accounts),
    /// It is a 1:1 message from this address that has waited in a queue: those to whom access rules let that write.
    RecipientsOf(&'a Jid),
    /// It is the record of a topic that was not open to all. Its publisher and administrators read it, and under access
    /// rules all others too, unless the node had an access model of its own.
    ClosedRecord {
        /// The node had an access model of its own.
        is_private: bool,
        /// The reader has published it.
        is_own: bool,
    },
    /// The administrators of the reader's domain; where that has rules, those whom they allow this qualified topic.
    Administrators(&'a str),
    /// The administrators of the service at this domain, whose node or room admits the reader only as one of them.
    Office(&'a str),
    /// The thing's owner, and those whom its rules or contracts allow; the flag says whether the reader is one.
    Owner(bool),
}

impl<'a> Audience<'a> {
    /// That of a message from this address that has waited in a queue. Access rules about messages have no say in those of
    /// services, and of the nodes of an account.
    pub fn of_waiting_message(sender: &'a Jid, config: &Config) -> Self {
        let is_of_client = || (!sender.is_bare() && config.is_account(sender)) || config.is_remote(sender);
        match config.policies.have_rules() && is_of_client() {
            true => Self::RecipientsOf(sender),
            false => Self::All,
        }
    }
}

/// When a value of a qualified topic was published, as far as the owners of a thing are concerned.
#[derive(Clone, Copy)]
pub enum Age<'a> {
    /// Just now.
    Live,
    /// At this stamp.
    At(&'a str, u64),
    /// Before the present owner's claim, as the topic's shard has found.
    Former(&'a str),
    /// At this stamp of the topic's shard, which knows of no owner. It is of a former owner unless this shard knows one.
    Undated(&'a str, u64),
    /// The same for the last item of a pubsub node, which is hidden only if this shard knows a later claim.
    LastItem(&'a str, u64),
}
