//! Logins of one connection, for the log of refusals.
//!
//! A connection is one line, when its negotiation is over. A client that tries one mechanism after another and then
//! logs in is none.

use std::net::IpAddr;

use heronry_gateway::RefusedLogin;
use heronry_node_config::Begins;

/// What a connection has claimed, and what was refused. Dropping it writes the line.
pub(super) struct Logins {
    address: IpAddr,
    begins: Begins,
    /// The account and the client identifier of the last attempt.
    claimed: (Box<str>, Box<str>),
    /// The first refusal, and how many there have been.
    refused: Option<(Box<RefusedLogin>, u8)>,
    lacks_name: bool,
}

impl Logins {
    pub(super) fn new(address: IpAddr, begins: Begins) -> Self {
        Self {
            address,
            begins,
            claimed: Default::default(),
            refused: None,
            lacks_name: false,
        }
    }

    pub(super) fn claims(&mut self, account: Box<str>, client: Box<str>) {
        self.claimed = (account, client);
    }

    /// The client's certificate names no account. That is the reason of the line, unless the client tries a password.
    pub(super) fn lacks_name(&mut self, reason: &'static str) {
        self.refused(reason);
        self.lacks_name = true;
    }

    pub(super) fn refused(&mut self, reason: &'static str) {
        // A gateway logs the refusals of its clients itself.
        if self.begins == Begins::Gateway {
            return;
        }
        let (account, client) = std::mem::take(&mut self.claimed);
        let login = RefusedLogin {
            account,
            client,
            ..RefusedLogin::of(self.address, self.begins.protocol(), reason)
        };
        let (first, count) = self.refused.get_or_insert_with(|| (Box::new(login.clone()), 0));
        *count = count.saturating_add(1);
        // An attempt that is aborted first must not hide the guesses after it.
        if reason == RefusedLogin::NOT_AUTHORIZED
            && first.reason != reason
            && !(self.lacks_name && login.account.is_empty())
        {
            (**first, *count) = (login, 1);
        }
    }

    /// The connection has logged in to the account for which so many attempts had failed.
    pub(super) fn forgive(&mut self, failures: u8) {
        self.refused
            .take_if(|(first, count)| *count <= failures || first.reason != RefusedLogin::NOT_AUTHORIZED);
    }

    pub(super) fn log(&mut self) {
        if let Some((login, _)) = self.refused.take() {
            login.log();
        }
    }
}

impl Drop for Logins {
    fn drop(&mut self) {
        self.log();
    }
}
