//! Operations on the continuous backup and on standbys.

use super::{Json, Parameters, declare};
use crate::backup::continuous::*;

declare! {
    "GET /backups/continuous" show_continuous_backup() -> Json<ContinuousBackup>,
        Reader in cluster, "Show up to which time a restore would reach";
    "POST /standby" follow_backup(new: Json<NewStandby>) -> Json<ContinuousBackup>,
        Administrator in cluster, "Make a new cluster the standby of a continuous backup"
        .details("Its cores read the store with their own `[backup]` settings. 409 when it has accounts, or does not fit the original.");
    "POST /cluster/promote" promote_cluster(how: Parameters<Promoting>) -> Json<ContinuousBackup>,
        Administrator in cluster, "Have a standby fence its original, and serve"
        .details("The answer comes at once. The promotion has ended when `GET /backups/continuous` has `promoted`.");
}
