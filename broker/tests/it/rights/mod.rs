//! Rights: every way of losing one against every way of reading and writing.
//!
//! Dan has a right and loses it. Bob is a lamp, Ann its owner, Cy its buyer, and Fay the owner of its nodes. A cell of the
//! table has a cluster of its own, and runs its way twice. The first round is the control: Dan keeps the right, and all
//! arrives. In the second round Dan loses it at the moment that the way names.

mod contracts;
mod copies;
mod losses;
mod operator;
mod reading;
mod refusals;
mod scene;
mod waiting;
mod writing;

use losses::Loss;
use reading::*;
use scene::{Round, Rounds};
use writing::*;

/// A way of reading or writing.
type Way = fn(Loss) -> Rounds;

macro_rules! table {
    ($($way:ident [$($cell:tt)*])*) => {
        &[$((stringify!($way), $way, [$(stringify!($cell)),*])),*]
    };
}

/// The columns are [`Loss::ALL`]. A cell says what the second round shows:
///
/// - `x`: nothing arrives, not even what was published or queued before the loss.
/// - `n`: nothing new arrives. An earlier message stays acknowledged whatever its writer loses or blocks, and a record has
///   the audience of its time (`docs/promises/rights.md`).
/// - `-`: the mechanism has no say in this way, and all arrives.
/// - `0`: this right does not give this way, so nothing arrives in either round.
const TABLE: &[(&str, Way, [&str; Loss::ALL.len()])] = table! {
    //                               policy
    //                               |  role
    //                               |  |  clearance
    //                               |  |  |   isolation
    //                               |  |  |   |  blacklist
    //                               |  |  |   |  |  Dan is blocked
    //                               |  |  |   |  |  |  Dan blocks
    //                               |  |  |   |  |  |  |   affiliation
    //                               |  |  |   |  |  |  |   |  outcast
    //                               |  |  |   |  |  |  |   |  |  closed models
    //                               |  |  |   |  |  |  |   |  |  |  dismissed by the domain
    //                               |  |  |   |  |  |  |   |  |  |  |  dismissed by the cluster
    //                               |  |  |   |  |  |  |   |  |  |  |  |   sale
    //                               |  |  |   |  |  |  |   |  |  |  |  |   |  disown
    //                               |  |  |   |  |  |  |   |  |  |  |  |   |  |  owner's rule
    //                               |  |  |   |  |  |  |   |  |  |  |  |   |  |  |  contract
    mqtt_qos_0                     [ x  x  x   -  x  -  -   x  x  x  x  x   x  x  x  x ]
    mqtt_qos_1                     [ x  x  x   -  x  -  -   x  x  x  x  x   x  x  x  x ]
    mqtt_qos_2                     [ x  x  x   -  x  -  -   x  x  x  x  x   x  x  x  x ]
    mqtt_wildcard                  [ x  x  x   -  x  -  -   x  x  x  x  x   x  x  x  x ]
    mqtt_shared                    [ x  x  x   -  x  -  -   x  x  x  x  x   x  x  x  x ]
    mqtt_retained                  [ x  x  x   -  x  -  -   x  x  x  x  x   x  x  x  x ]
    mqtt_offline_session           [ x  x  x   -  x  -  -   x  x  x  x  x   x  x  x  x ]
    mqtt_unacknowledged            [ x  x  x   -  x  -  -   x  x  x  x  x   x  x  x  x ]
    mqtt_window_in_memory          [ x  x  x   -  x  -  -   x  x  x  x  x   x  x  x  x ]
    mqtt_window_in_rows            [ x  x  x   -  x  -  -   x  x  x  x  x   x  x  x  x ]
    mqtt_queued_message            [ x  x  x   x  x  n  x   -  -  -  -  -   x  x  x  x ]
    xmpp_notification              [ x  x  x   x  x  -  -   x  x  x  x  x   x  x  x  x ]
    xmpp_stored_notification       [ x  x  x   x  x  -  -   x  x  x  x  x   x  x  x  x ]
    xmpp_digest                    [ x  x  x   x  x  -  -   x  x  x  x  x   x  x  x  x ]
    xmpp_resumed_session           [ x  x  x   x  x  -  -   x  x  x  x  x   x  x  x  x ]
    xmpp_last_item                 [ x  x  x   x  x  -  -   x  x  x  x  x   x  x  x  x ]
    xmpp_items                     [ x  x  x   x  x  -  -   x  x  x  x  x   x  x  x  x ]
    xmpp_archive                   [ x  x  x   x  x  -  -   x  x  x  x  x   x  x  x  x ]
    xmpp_stored_message            [ x  x  x   x  x  n  x   -  -  -  -  -   x  x  x  x ]
    pep_notification               [ -  -  x   x  x  x  x   x  x  x  0  0   -  -  -  - ]
    pep_items                      [ -  -  x   x  x  x  x   x  x  x  0  0   -  -  -  - ]
    stream_consumer_mqtt           [ x  x  x   -  x  -  -   0  x  x  x  x   x  x  x  x ]
    stream_consumer_xmpp           [ x  x  x   -  x  -  -   0  n  n  x  x   x  x  x  x ]
    stream_reader                  [ x  x  x   -  x  -  -   0  n  n  x  x   x  x  x  x ]
    twin_read                      [ -  -  -   x  x  -  -   -  -  -  -  -   x  x  x  x ]
    shadow_get                     [ x  x  -   -  x  -  -   -  -  -  -  -   x  x  x  x ]
    shadow_updates                 [ x  x  -   -  x  -  -   -  -  -  -  -   x  x  x  x ]
    shadow_window                  [ x  x  -   -  x  -  -   -  -  -  -  -   x  x  x  x ]

    publish_qos_0                  [ x  x  x   -  x  -  -   x  x  x  x  x   x  x  x  x ]
    publish_qos_1                  [ x  x  x   -  x  -  -   x  x  x  x  x   x  x  x  x ]
    publish_qos_2                  [ x  x  x   -  x  -  -   x  x  x  x  x   x  x  x  x ]
    publish_retained               [ x  x  x   -  x  -  -   x  x  x  x  x   x  x  x  x ]
    publish_will                   [ x  x  x   -  x  -  -   x  x  x  x  x   x  x  x  x ]
    publish_xmpp                   [ x  x  x   x  x  -  -   x  x  x  x  x   x  x  x  x ]
    message_xmpp                   [ x  x  x   x  x  x  x   -  -  -  -  -   x  x  x  x ]
    message_mqtt                   [ x  x  x   x  x  x  x   -  -  -  -  -   x  x  x  x ]
    command                        [ -  -  -   x  x  -  -   -  -  -  -  -   x  x  x  x ]
    command_that_waits             [ -  -  -   x  x  -  -   -  -  -  -  -   x  x  x  x ]
    command_by_shadow              [ x  x  -   -  x  -  -   -  -  -  -  -   x  x  x  x ]
    command_by_profile_window      [ n  n  n   -  n  -  -   n  n  n  n  n   x  n  x  x ]
    aggregator_copy                [ x  x  -   -  -  -  -   -  -  -  -  -   x  x  x  x ]
};

#[test]
fn policies_roles_and_clearances() {
    check_columns(&Loss::ALL[..3]);
}

#[test]
fn isolation_the_blacklist_and_blocks() {
    check_columns(&Loss::ALL[3..7]);
}

#[test]
fn nodes_and_administrators() {
    check_columns(&Loss::ALL[7..12]);
}

#[test]
fn owners_and_contracts() {
    check_columns(&Loss::ALL[12..]);
}

/// Runs all cells of these columns, and names each one that fails.
fn check_columns(losses: &[Loss]) {
    let mut failed = Vec::new();
    for (name, way, cells) in TABLE {
        for (loss, cell) in Loss::ALL.into_iter().zip(cells).filter(|it| losses.contains(&it.0)) {
            let outcome = std::panic::catch_unwind(|| {
                let rounds = way(loss);
                fault_in(&rounds, cell, loss).map(|fault| format!("{fault}\n{rounds:?}"))
            });
            let fault = outcome.unwrap_or_else(|_| Some("it has panicked".to_owned()));
            failed.extend(fault.map(|fault| format!("{name} and {loss:?} ({cell}): {fault}")));
        }
    }
    assert!(failed.is_empty(), "{} cells fail:\n{}", failed.len(), failed.join("\n"));
}

/// What contradicts a cell.
fn fault_in([control, after]: &Rounds, cell: &str, loss: Loss) -> Option<&'static str> {
    let has_right = cell == "-";
    let is_explained = |round: &Round, expected| round.is_explained_as_allowed.is_none_or(|it| it == expected);
    let has_label = after.told.contains("secret") && !after.names_label && !after.has_any();
    let holds = match cell {
        "x" | "0" => !after.has_any(),
        "n" => after.later_arrived == Some(false),
        "-" => after.has_all(),
        _ => return Some("there is no such cell"),
    };
    let checks = [
        (cell == "0" || control.has_all(), "the control does not arrive"),
        (cell != "0" || !control.has_any(), "the right gives this way"),
        (holds, "the loss has another effect"),
        (control.is_accepted != Some(false), "the control is refused"),
        (after.is_accepted != Some(!has_right), "the answer is not what happens"),
        (is_explained(control, true), "`policy explain` denies the control"),
        (is_explained(after, has_right), "`policy explain` disagrees"),
        (
            loss != Loss::Blocked || !after.told.contains("block"),
            "Dan learns of the block",
        ),
        (!has_label, "Dan learns of a label"),
    ];
    checks.into_iter().find(|(is_met, _)| !is_met).map(|(_, fault)| fault)
}
