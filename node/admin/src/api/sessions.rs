//! Operations on sessions, and a message to one.

use super::{Created, Json, Page, Paging, Parameters, declare};
use crate::sessions::*;

declare! {
    "GET /sessions" list_sessions(listing: Parameters<Listing>, paging: Paging) -> Page<Session>,
        Reader in domain, "List sessions"
        .grpc(&["SessionList"]);
    "DELETE /sessions" end_sessions(ending: Parameters<Ending>) -> Json<EndedSessions>,
        Operator in domain, "End a session, or all of an account"
        .grpc(&["SessionEnd"])
        .details("An MQTT session ends with its subscriptions and its queue. Its device may log in again.");
    "POST /messages" send_message(message: Json<NewMessage>) -> Created<SentMessage>,
        Operator in domain, "Send a message to an account"
        .grpc(&["SendMessage"])
        .details("It comes from the account's domain, and is stored while the account has no session.");
}
