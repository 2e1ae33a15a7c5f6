//! Routes for bans of networks.

use heronry_cluster::bans::Until;
use heronry_proto::admin::{BanChangeManyRequest, BannedNetwork};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Json, Operation, Page, Paging, Problem, Query, Time};
use crate::{
    Role::{Operator, Reader},
    bans::network,
    service::AdminService,
};

pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("GET /bans", "list_bans", Reader, list, "List the banned networks")
            .grpc(&["BanList", "BanExport"]),
        Operation::new("POST /bans", "add_bans", Operator, add, "Ban networks")
            .grpc(&["BanChange", "BanChangeMany"])
            .details("Their connections end at all nodes. A network that is banned already gets the new end."),
        Operation::new("DELETE /bans", "lift_bans", Operator, lift, "End the bans of networks"),
    ]
}

/// A network from which no connection is taken.
#[derive(Serialize, JsonSchema)]
struct Ban {
    /// Such as `192.0.2.0/24` or `2001:db8::/32`.
    network: String,
    /// When the ban ends; null when it lasts until it is lifted.
    until: Option<Time>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewBans {
    /// Networks or single addresses; 8192 at most.
    #[schemars(example = ["192.0.2.0/24"])]
    networks: Vec<String>,
    /// For how long they are banned. Without this and `until`, the bans last until they are lifted.
    seconds: Option<std::num::NonZeroU32>,
    /// When the bans end.
    until: Option<Time>,
}

#[derive(Deserialize, JsonSchema)]
struct Lifted {
    /// A network as it was banned. The parameter may be repeated.
    #[schemars(example = ["192.0.2.0/24"], length(min = 1))]
    network: Vec<String>,
}

async fn list(admin: AdminService, paging: Paging) -> Result<Page<Ban>, Problem> {
    let admin = &admin;
    let fetch = |after: Option<String>, count: usize| async move {
        let after = after.as_deref().map(network).transpose()?;
        let (mut bans, has_more) = admin.broker().banned(after).await?;
        let has_more = has_more || bans.len() > count;
        bans.truncate(count);
        let next = bans.last().filter(|_| has_more).map(|ban| ban.network.to_string());
        Ok((bans, next))
    };
    Ok(paging.gather(fetch).await?.map(|ban| Ban {
        network: ban.network.to_string(),
        until: ban
            .banned
            .filter(|until| *until != Until::EVER)
            .map(|until| Time::of_seconds(until.0)),
    }))
}

async fn add(admin: AdminService, Json(new): Json<NewBans>) -> Result<(), Problem> {
    if new.seconds.is_some() && new.until.is_some() {
        return Err(Problem::invalid("give either `seconds` or `until`"));
    }
    let request = BanChangeManyRequest {
        networks: networks(new.networks, new.until.map_or(0, |until| until.seconds().max(1))),
        banned: true,
        seconds: new.seconds.map_or(0, |seconds| seconds.get().into()),
    };
    admin.change_bans(request).await?;
    Ok(())
}

async fn lift(admin: AdminService, Query(lifted): Query<Lifted>) -> Result<(), Problem> {
    let request = BanChangeManyRequest {
        networks: networks(lifted.network, 0),
        ..BanChangeManyRequest::default()
    };
    admin.change_bans(request).await?;
    Ok(())
}

fn networks(names: Vec<String>, until: u64) -> Vec<BannedNetwork> {
    let banned = |network| BannedNetwork { network, until };
    names.into_iter().map(banned).collect()
}
