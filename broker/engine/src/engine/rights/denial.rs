//! Denials: why a right is refused, in the words for an operator and in those for a client.

use crate::engine::account::blocking;
use crate::policy::{Action, Attempt, LabelDenial, Subject, Verdict};
use heronry_xmpp::stanza::StanzaError;

use super::nodes::{AccessModel, Affiliation};

/// The first mechanism that refuses a party.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Denial {
    /// The blacklist or the whitelist of XEP-0133 cuts one of the two addresses off.
    Barred,
    /// One of the two addresses is of an isolated domain.
    Isolated,
    /// The party blocks the other address.
    Blocking,
    /// The recipient blocks the party.
    Blocked,
    /// Only the broker writes to the topic; the text says what it keeps there.
    Reserved(&'static str),
    /// Access rules refuse it.
    Rule(Box<RuleDenial>),
    /// A security label is above a clearance.
    Label(LabelDenial),
    /// The pubsub node does not admit the party.
    Node(NodeDenial),
    /// No rule allows the request, and its recipient does not share its presence with the party.
    Stranger,
    /// Only administrators read this.
    NoAdministrator,
    /// The value is from before the thing's present owner.
    FormerOwner,
    /// Neither a rule of the thing's owner nor a contract allows it.
    Owner,
    /// The reader is a thing whose owner does not let this account control all of it. `None`: the value is retained, so
    /// its publisher is not known.
    Command(Option<Box<str>>),
    /// The right has ended while the content waited in a queue; the text says which.
    Withdrawn(&'static str),
    /// A row that the decision needs cannot be read.
    Unreadable,
}

/// An attempt that access rules refuse.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuleDenial {
    pub(super) verdict: Verdict,
    action: Action,
    is_filter: bool,
    /// The qualified topic or filter, or the recipient.
    address: String,
}

/// Why a pubsub node does not admit an account.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeDenial {
    /// Its affiliation excludes it.
    Affiliation(Affiliation),
    /// It has no affiliation, and does not meet this access model.
    Model(AccessModel),
    /// It has no affiliation that lets it publish, and does not meet the publish model.
    NoPublisher,
    /// It is not among the accounts that the node has named.
    Unlisted,
    /// There is no node, and the account may not create one.
    NoCreator,
    /// There is no node, and each message is private to its publisher.
    OnlyOwn,
}

impl RuleDenial {
    pub(super) fn of(attempt: Attempt<'_>, verdict: Verdict) -> Self {
        Self {
            verdict,
            action: attempt.action(),
            is_filter: matches!(attempt, Attempt::Filter(_)),
            address: match attempt {
                Attempt::Message(to) => to.address(),
                _ => attempt.address().to_owned(),
            },
        }
    }

    pub(super) fn attempt(&self) -> Attempt<'_> {
        match self.action {
            Action::Message => Attempt::Message(Subject::at(&self.address, None)),
            _ if self.is_filter => Attempt::Filter(&self.address),
            action => Attempt::Topic(action, &self.address),
        }
    }
}

impl From<LabelDenial> for Denial {
    fn from(denial: LabelDenial) -> Self {
        Self::Label(denial)
    }
}

impl From<NodeDenial> for Denial {
    fn from(denial: NodeDenial) -> Self {
        Self::Node(denial)
    }
}

impl Denial {
    /// The whole reason as a clause, for operators only.
    pub(crate) fn clause(&self) -> String {
        match self {
            Self::Barred => "the blacklist or the whitelist cuts an address off",
            Self::Isolated => "an isolated domain lies between the two addresses",
            Self::Blocking => "the account blocks that address",
            Self::Blocked => "the recipient blocks the account",
            Self::Reserved(text) | Self::Withdrawn(text) => text,
            Self::Rule(denial) => return denial.verdict.clause(),
            Self::Label(denial) => return denial.whole_clause(),
            Self::Node(denial) => denial.clause(),
            Self::Stranger => {
                "no rule allows `request`, and the recipient does not share its presence with the account"
            }
            Self::NoAdministrator => "only administrators read it",
            Self::FormerOwner => "the value is from before the thing's present owner",
            Self::Owner => "neither a rule of the thing's owner nor a contract allows it",
            Self::Command(Some(publisher)) => return format!("its owner does not let {publisher} control all of it"),
            Self::Command(None) => "a claimed thing with a profile gets no retained values",
            Self::Unreadable => "a row that decides it cannot be read",
        }
        .to_owned()
    }

    /// The error for the party that has tried. It reveals no block of another account, no clearance and no rule's line.
    pub fn error(&self) -> StanzaError {
        match self {
            Self::Barred | Self::Isolated => StanzaError::not_allowed(),
            Self::Blocking => blocking::blocked(),
            // XEP-0191 §3.3: as if there were no such account.
            Self::Blocked | Self::Stranger => StanzaError::service_unavailable(),
            Self::Reserved(text) => StanzaError::forbidden().with_text(*text),
            Self::Rule(denial) => StanzaError::forbidden().with_text(match denial.attempt() {
                Attempt::Message(_) => "the access rules do not allow messages to this address".to_owned(),
                // Gateways tell a refused `retain` by these words.
                attempt => format!(
                    "the access rules do not allow `{}` at {}",
                    denial.action.name(),
                    attempt.target()
                ),
            }),
            Self::Label(denial) => denial.error(),
            Self::Node(_)
            | Self::NoAdministrator
            | Self::FormerOwner
            | Self::Owner
            | Self::Command(_)
            | Self::Withdrawn(_) => StanzaError::forbidden(),
            Self::Unreadable => StanzaError::internal_server_error(),
        }
    }
}

impl NodeDenial {
    const fn clause(self) -> &'static str {
        match self {
            Self::Affiliation(Affiliation::PublishOnly) => "its affiliation with the topic's node is `publish-only`",
            Self::Affiliation(_) => "it is an outcast of the topic's node",
            Self::Model(AccessModel::Open) => "the topic is open only to the accounts of its domain",
            Self::Model(AccessModel::Whitelist) => "the topic's node is only for accounts with an affiliation",
            Self::Model(AccessModel::Authorize) => "no owner of the topic's node has approved it",
            Self::Model(AccessModel::Presence | AccessModel::Roster) => {
                "the topic's node is only for its owners' contacts, and those read it over XMPP only"
            }
            Self::NoPublisher => "the topic's node does not have it among its publishers",
            Self::Unlisted => "the topic's node does not admit it",
            Self::OnlyOwn => "the topic is private and has no node, so the account gets only its own messages",
            Self::NoCreator => "the topic has no node, and the account may not create one",
        }
    }
}

impl Verdict {
    /// A refusal as a clause.
    pub(crate) fn clause(self) -> String {
        match self {
            Self::Denied(line) => format!("the rule in line {line} denies it"),
            _ => "no rule allows it".to_owned(),
        }
    }
}
