//! Rights at a pubsub node: affiliations, access models and publish models. The numbers are on disk.

use super::denial::NodeDenial;

/// An entity's affiliation with a node (XEP-0060 §4.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Affiliation {
    /// Nothing: there is no row.
    None = 0,
    /// May do everything.
    Owner = 1,
    /// May publish, subscribe and retrieve.
    Publisher = 2,
    /// May publish, and nothing else.
    PublishOnly = 3,
    /// May subscribe and retrieve.
    Member = 4,
    /// May do nothing.
    Outcast = 5,
}

/// The entities that may subscribe and retrieve items (XEP-0060 §4.5).
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum AccessModel {
    /// All entities.
    Open = 0,
    /// Subscribers to an owner's presence.
    Presence = 1,
    /// Contacts in certain groups of an owner's roster.
    Roster = 2,
    /// Entities that an owner approves.
    Authorize = 3,
    /// Entities that an owner has listed.
    Whitelist = 4,
}

/// The entities that may publish.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum PublishModel {
    /// Publishers and owners.
    Publishers = 0,
    /// Subscribers, too.
    Subscribers = 1,
    /// All entities.
    Open = 2,
}

/// An account at a node: its affiliation, the node's models, and what these ask about.
#[derive(Clone, Copy, Debug)]
pub struct Standing {
    /// The one that counts. Administrators are owners.
    pub affiliation: Affiliation,
    /// Who may subscribe and retrieve items (XEP-0060 §4.5).
    pub access_model: AccessModel,
    /// Who may publish.
    pub publish_model: PublishModel,
    /// Whether *open* includes the account's domain.
    pub is_of_open_domain: bool,
    /// Whether it has a subscription that is approved.
    pub is_subscribed: bool,
    /// Whether an owner's roster has it as the access model asks.
    pub is_in_roster: bool,
}

impl Standing {
    /// Whether its affiliation alone keeps it from reading.
    pub const fn is_excluded(&self) -> bool {
        matches!(self.affiliation, Affiliation::Outcast | Affiliation::PublishOnly)
    }

    /// Checks that the node lets it read (XEP-0060 §4.1, §4.5).
    ///
    /// # Errors
    /// Its affiliation excludes it, or it has none and does not meet the access model.
    pub const fn check_reading(&self) -> Result<(), NodeDenial> {
        let meets_model = match self.access_model {
            AccessModel::Open => self.is_of_open_domain,
            AccessModel::Presence | AccessModel::Roster => self.is_in_roster,
            AccessModel::Authorize => self.is_subscribed,
            AccessModel::Whitelist => false,
        };
        match self.affiliation {
            _ if self.is_excluded() => Err(NodeDenial::Affiliation(self.affiliation)),
            Affiliation::None if !meets_model => Err(NodeDenial::Model(self.access_model)),
            _ => Ok(()),
        }
    }

    /// Checks that the node lets it publish (XEP-0060 §4.1, §7.1.3.1).
    ///
    /// # Errors
    /// It is an outcast, or neither its affiliation nor the publish model lets it.
    pub const fn check_publishing(&self) -> Result<(), NodeDenial> {
        let meets_model = match self.publish_model {
            PublishModel::Publishers => false,
            PublishModel::Subscribers => self.is_subscribed,
            PublishModel::Open => self.is_of_open_domain,
        };
        match self.affiliation {
            Affiliation::Outcast => Err(NodeDenial::Affiliation(self.affiliation)),
            Affiliation::Member | Affiliation::None if !meets_model => Err(NodeDenial::NoPublisher),
            _ => Ok(()),
        }
    }
}

impl Affiliation {
    /// Its name in XML (XEP-0060 §4.1).
    pub const fn word(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Owner => "owner",
            Self::Publisher => "publisher",
            Self::PublishOnly => "publish-only",
            Self::Member => "member",
            Self::Outcast => "outcast",
        }
    }

    /// The affiliation with this name in XML.
    pub fn of(word: &str) -> Option<Self> {
        match word {
            "none" => Some(Self::None),
            "owner" => Some(Self::Owner),
            "publisher" => Some(Self::Publisher),
            "publish-only" => Some(Self::PublishOnly),
            "member" => Some(Self::Member),
            "outcast" => Some(Self::Outcast),
            _ => None,
        }
    }
}
