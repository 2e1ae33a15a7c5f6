//! The admin API: JSON at `/api/v1`, for everything that the command line can do.
//!
//! [`operations`] is the one table from which requests are routed and the OpenAPI description is made. A subject has a
//! file that [`declare`]s its operations, as `rollouts.rs` does. Their types are beside their functions of
//! [`AdminService`](super::service::AdminService), and the doc comments of the types are their text in the description.
//! Subjects whose commands use released gRPC methods have types and handlers of their own.

mod account_files;
mod accounts;
mod api_keys;
mod apply;
mod audit;
mod backups;
mod bans;
mod cluster;
mod commands;
mod devices;
mod domains;
mod erasures;
mod federation;
mod frame;
mod node;
mod overview;
mod owners;
mod policies;
mod pubsub;
mod records;
mod registration_keys;
mod rollouts;
mod rooms;
mod schemas;
mod series;
mod session;
mod sessions;
mod standbys;
mod stored_messages;
mod streams;
mod things;
mod topics;
mod trust;

pub(super) use self::frame::*;
pub use self::{
    frame::{Call, Events, NodeName, Page, Paging, Time, answers},
    records::StreamRecord,
    topics::Encoding,
};

/// A function for each operation that commands can call, by its id.
pub mod calls {
    pub use super::{
        commands::*, devices::*, erasures::*, owners::*, rollouts::*, schemas::*, series::*, sessions::*, standbys::*,
        stored_messages::*, things::*,
    };
}

/// All operations by subject, each with its name and sentence in the description.
#[rustfmt::skip]
pub(crate) fn operations() -> Vec<Subject> {
    vec![
        Subject::new("overview", "Health and live figures of the cluster or of a domain.", overview::operations()),
        Subject::new("topics", "The tree of topics, their messages and subscribers.", topics::operations()),
        Subject::new("streams", "The records of all publishes to some topics.", streams::streams()),
        Subject::new("consumers", "Queues of a stream's records.", streams::consumers()),
        Subject::new("sinks", "Consumers that write to other systems.", streams::sinks()),
        Subject::new("things", "The registry of things, and their twins.", things::operations()),
        Subject::new("owners", "Adding, claiming, reading and controlling things for their owners.", owners::operations()),
        Subject::new("rollouts", "Updates and other jobs for many things.", rollouts::operations()),
        Subject::new("trust", "The trust provider: its keys, identities, templates, contracts and statements.", trust::operations()),
        Subject::new("rooms", "Chat rooms and their occupants.", rooms::operations()),
        Subject::new("devices", "Finding a device, and why it does not get its messages.", devices::all_operations()),
        Subject::new("commands", "Commands that wait for their devices, and the answers.", commands::operations()),
        Subject::new("accounts", "Accounts, with which devices and people log in.", accounts::operations()),
        Subject::new("account-files", "Many accounts at once, as CSV.", account_files::operations()),
        Subject::new("erasures", "Removing an account with all that it has published.", erasures::operations()),
        Subject::new("sessions", "Sessions of all protocols, and messages to them.", sessions::operations()),
        Subject::new("pubsub", "Pubsub nodes, which MQTT clients know as topics.", pubsub::operations()),
        Subject::new("domains", "Domains, with their administrators and quotas.", domains::operations()),
        Subject::new("policies", "Access rules, and what topics keep.", policies::operations()),
        Subject::new("schemas", "What the payloads of topics have to fit.", schemas::operations()),
        Subject::new("registration", "Keys with which clients make their own accounts.", registration_keys::operations()),
        Subject::new("node", "The process that answers.", node::operations()),
        Subject::new("cluster", "Members, shards and settings of the cluster.", cluster::operations()),
        Subject::new("federation", "Streams with other servers.", federation::operations()),
        Subject::new("backups", "All that a cluster keeps, as one file.", backups::operations()),
        Subject::new("standbys", "The continuous backup, and clusters that follow one.", standbys::operations()),
        Subject::new("bans", "Networks from which no connection is taken.", bans::operations()),
        Subject::new("apply", "Domains, policies and streams from one file.", apply::operations()),
        Subject::new("api-keys", "Named keys for this port, each with a role.", api_keys::operations()),
        Subject::new("session", "Logins to the console.", session::operations()),
        Subject::new("audit", "Who has changed what.", audit::operations()),
    ]
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::operations;

    #[test]
    fn no_two_operations_are_alike() {
        let (mut ids, mut routes) = (BTreeSet::new(), BTreeSet::new());
        for operation in operations().iter().flat_map(|subject| &subject.operations) {
            assert!(ids.insert(operation.id), "{}", operation.id);
            assert!(
                routes.insert(format!("{} {}", operation.method, operation.path)),
                "{}",
                operation.id
            );
        }
    }
}
