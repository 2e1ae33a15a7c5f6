//! Outside logins of connections: each is verified in a task of its own, for it may wait for another service.

use std::sync::Arc;

use heronry_node_login::{Attempt, Verifier};
use heronry_xmpp::sasl::Condition;
use tokio::runtime::Handle;

use super::{
    Edge,
    mailbox::{ConnectionMailbox, ToConnection},
};

/// The verifier, and the threads on which it runs.
pub(super) struct Outside(Arc<Verifier>, Handle);

impl Edge {
    /// To be called before there are listeners.
    pub fn verify_logins(&self, verifier: Verifier, threads: Handle) {
        let _ = self.outside.set(Outside(Arc::new(verifier), threads));
    }

    /// Sends the verdict to the mailbox. A connection has one login under way, and the verifier bounds those that wait.
    pub(super) fn verify(&self, attempt: Attempt, mailbox: &Arc<ConnectionMailbox>) {
        let Some(Outside(verifier, threads)) = self.outside.get() else {
            return mailbox.send(ToConnection::Verified(Err(Condition::TemporaryAuthFailure)));
        };
        let (verifier, mailbox) = (Arc::clone(verifier), Arc::clone(mailbox));
        threads.spawn(async move {
            let explain = |why: &str| mailbox.send(ToConnection::NotVerified(why.into()));
            let verdict = verifier.verify(&attempt, explain).await;
            mailbox.send(ToConnection::Verified(verdict));
        });
    }
}
