//! Errors, each with a sentence for an operator.

use heronry_cluster::StoreError;
use heronry_node_control::BrokerError;

/// The result of this crate's functions.
pub type Result<T> = std::result::Result<T, Error>;

/// Why a backup is not written, read or followed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The store, a node or a shard does not answer now.
    #[error("{0}")]
    Unavailable(String),
    /// The URL, the key, the time or the cluster does not fit.
    #[error("{0}")]
    Unusable(String),
    /// An object is missing, or is not as it was written.
    #[error("{0}")]
    Damaged(String),
    /// A newer program has written it.
    #[error("{0}")]
    Newer(String),
    /// The next segment exists already.
    #[error("another process writes to the same path")]
    Overtaken,
}

impl Error {
    /// Whether trying again does not help.
    pub(crate) const fn is_lasting(&self) -> bool {
        !matches!(self, Self::Unavailable(_) | Self::Overtaken)
    }
}

impl From<BrokerError> for Error {
    fn from(error: BrokerError) -> Self {
        match error {
            BrokerError::Unavailable(sentence) => Self::Unavailable(sentence),
            BrokerError::Split => Self::Unavailable(error.to_string()),
            error => Self::Unusable(error.to_string()),
        }
    }
}

impl From<Error> for BrokerError {
    fn from(error: Error) -> Self {
        match error.is_lasting() {
            true => Self::Refused(error.to_string()),
            false => Self::Unavailable(error.to_string()),
        }
    }
}

impl From<StoreError> for Error {
    fn from(error: StoreError) -> Self {
        Self::Damaged(error.to_string())
    }
}

/// Any error as one that may pass.
pub(crate) fn unavailable(error: impl ToString) -> Error {
    Error::Unavailable(error.to_string())
}
