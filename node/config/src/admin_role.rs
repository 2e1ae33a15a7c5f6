//! Roles at the admin port.

use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a caller may do. Each role has the rights of those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// Sees no secrets and changes nothing.
    Reader,
    /// Also handles accounts, devices and topics.
    Operator,
    /// Also handles policies, domains, keys, backups and the cluster.
    Administrator,
}

impl Role {
    /// The word for it in commands, files and JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Reader => "reader",
            Self::Operator => "operator",
            Self::Administrator => "administrator",
        }
    }
}

impl FromStr for Role {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let mut roles = [Self::Reader, Self::Operator, Self::Administrator].into_iter();
        let unknown = || format!("{name:?} is no role: there are reader, operator and administrator");
        roles.find(|role| role.name() == name).ok_or_else(unknown)
    }
}
