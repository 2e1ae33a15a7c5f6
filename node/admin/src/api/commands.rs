//! Operations on the commands for devices.

use super::{Created, Json, Page, Paging, Parameters, declare};
use crate::commands::*;

declare! {
    "POST /commands" send_command(new: Json<NewCommand>) -> Created<Command>,
        Operator in domain, "Send a device a command, now or when it returns"
        .details("The `state` says what has come of it. 409 when its `key` is that of another command, or too many are open.");
    "GET /commands" list_commands(query: Parameters<CommandQuery>, paging: Paging) -> Page<Command>,
        Reader in domain, "List commands"
        .details("Those of one device come newest first. Those of all have no order, and lack jobs and open `set`s.");
    "GET /commands/{device}/{id}"
        show_command(which: Parameters<CommandName>, waiting: Parameters<Waiting>) -> Json<Command>,
        Reader in domain, "Show a command and its answer, or wait for that";
    "DELETE /commands/{device}/{id}" cancel_command(which: Parameters<CommandName>) -> Json<Command>,
        Operator in domain, "Cancel a command"
        .details("`attempts` says whether it was sent before. 409 when it has ended in another way.");
    "POST /commands/resume" resume_commands(which: Parameters<PausedCommands>) -> Json<Resumed>,
        Operator in domain, "Resume the commands that a restore has paused"
        .details("Cancel those first that were carried out after the time of the restore.");
}
