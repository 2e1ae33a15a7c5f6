//! `[sinks]`: where sinks run.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `[sinks]`: where the sinks of streams run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Sinks {
    /// Whether this core runs sinks. Turn it off on all cores to leave them to `heronry sink run`.
    pub run: bool,
    /// For `heronry sink run`: the admin ports of nodes as `HOST:PORT`; the next is used when one fails. A name must be in `admin.hosts`
    /// there. When not set: the broker of this machine, as for other commands.
    pub broker: Vec<String>,
}

impl Default for Sinks {
    fn default() -> Self {
        Self {
            run: true,
            broker: Vec::new(),
        }
    }
}
