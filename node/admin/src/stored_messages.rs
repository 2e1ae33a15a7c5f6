//! The messages that are stored for an account, as operators count and drop them.

use std::collections::BTreeMap;

use heronry_broker::shard::Inspect;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tonic::Status;

use crate::{Role, service::AdminService};

/// Which account is meant.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct AccountName {
    /// Its address, such as `meter-7@example.org`, percent-encoded. A name is enough where only one domain can be meant.
    pub account: String,
}

/// Messages that wait for an account while it has no session.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct StoredMessages {
    /// Their number.
    pub messages: u64,
    /// The sum of their sizes.
    pub bytes: u64,
    /// Acknowledged messages that the account has lost, by cause.
    pub lost: BTreeMap<String, u64>,
}

impl AdminService {
    pub(super) async fn count_messages(&self, named: AccountName) -> Result<StoredMessages, Status> {
        self.stored_messages(&named.account, false).await
    }

    /// Drops all, and counts them.
    pub(super) async fn drop_messages(&self, named: AccountName) -> Result<StoredMessages, Status> {
        let mut all = StoredMessages::default();
        loop {
            let some = self.stored_messages(&named.account, true).await?;
            (all.messages, all.bytes, all.lost) = (all.messages + some.messages, all.bytes + some.bytes, some.lost);
            if some.messages == 0 {
                return Ok(all);
            }
        }
    }

    /// Counts them, or drops some thousand.
    pub(super) async fn stored_messages(&self, account: &str, drop: bool) -> Result<StoredMessages, Status> {
        let account = self.known_account(account).await?;
        if drop {
            self.caller().require_role(Role::Operator)?;
            self.audit("drop-messages", account.as_str());
        }
        let (messages, bytes) = self.broker().user_messages(account.clone(), drop).await?;
        let question = Inspect::Account(account.to_string());
        let found = self.inspect_account(account.as_str(), question).await?;
        let lost = found.unwrap_or_default().lost_by_account;
        Ok(StoredMessages { messages, bytes, lost })
    }
}
