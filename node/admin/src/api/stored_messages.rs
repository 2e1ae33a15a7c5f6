//! Operations on the messages that are stored for an account.

use super::{Json, Parameters, declare};
use crate::stored_messages::*;

declare! {
    "GET /accounts/{account}/messages" count_messages(named: Parameters<AccountName>) -> Json<StoredMessages>,
        Reader in domain, "Count stored messages"
        .grpc(&["UserMessages"])
        .details("The queues of MQTT sessions are in the details of `GET /sessions`.");
    "DELETE /accounts/{account}/messages" drop_messages(named: Parameters<AccountName>) -> Json<StoredMessages>,
        Operator in domain, "Drop stored messages"
        .details("The answer counts those that were dropped.");
}
