//! Exit codes. How a command ends when it did not do what it was told: one sentence on standard error, and a code.
//!
//! | code | meaning |
//! |---|---|
//! | 1 | failed for a reason that has no code of its own; `status`, `cluster status --check` and `cluster check`: degraded |
//! | 2 | usage or configuration; `status`: the broker cannot be asked |
//! | 3 | another process uses the data directory |
//! | 4 | the store, or a backup, is damaged |
//! | 5 | the store, or a backup, was written by a newer version |
//! | 6 | the disk is full |
//! | 7 | an address cannot be listened on |
//! | 8 | certificate or key cannot be used |
//! | 9 | the data directory cannot be used, or belongs to another cluster than the seeds |
//! | 10 | no broker answers, or it says to try again |
//! | 11 | the broker does not accept the token or key, or its role does not allow the command |
//! | 12 | the broker refuses the request: no such account, there is one already, not an address, not while the cluster is as it is |

use std::process::ExitCode;

use heronry_node_config::{ConfigError, StartError};
use heronry_node_telemetry::last_words;

pub(super) const DEGRADED: u8 = 1;
pub(super) const USAGE: u8 = 2;
pub(super) const DAMAGED: u8 = 4;
pub(super) const NEWER: u8 = 5;
pub(super) const FULL: u8 = 6;
pub(super) const CERTIFICATE: u8 = 8;
pub(super) const UNREACHABLE: u8 = 10;
pub(super) const TOKEN: u8 = 11;
pub(super) const REFUSED: u8 = 12;

/// Why a command failed.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) code: u8,
    pub(super) sentence: String,
}

impl Failure {
    pub(super) fn new(code: u8, sentence: impl Into<String>) -> Self {
        Self {
            code,
            sentence: sentence.into(),
        }
    }

    /// A failure of usage or configuration.
    pub(super) fn usage(sentence: impl Into<String>) -> Self {
        Self::new(USAGE, sentence)
    }

    /// A request that the broker refuses.
    pub(super) fn refused(sentence: impl Into<String>) -> Self {
        Self::new(REFUSED, sentence)
    }

    /// Says why, and gives the exit code.
    pub(super) fn report(&self) -> ExitCode {
        last_words(&format!("heronry: {}", self.sentence));
        ExitCode::from(self.code)
    }
}

impl From<ConfigError> for Failure {
    fn from(error: ConfigError) -> Self {
        Self::usage(error.to_string())
    }
}

impl From<StartError> for Failure {
    fn from(error: StartError) -> Self {
        Self::new(error.exit_code(), error.to_string())
    }
}
