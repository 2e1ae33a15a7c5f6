//! Adapters of the released gRPC methods `ThingCall` and `ThingImport`. The JSON of these types is frozen.

use futures::{StreamExt as _, TryStreamExt as _};
use heronry_proto::browse::{ThingFile, ThingJson};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::json;
use tonic::Status;

use crate::{
    Page, Paging, Role,
    service::{AdminService, Replies},
    things::{rollouts::*, *},
};

/// The jobs in one answer.
const JOBS_PER_CALL: usize = 1000;

/// A limit that leaves the size of a page to the broker's own bounds.
const ALL: usize = u32::MAX as usize;

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Call {
    Add(NewThing),
    Claim(Claim),
    Search(Listing, Vec<String>),
    Owned(Listing, String),
    Questions(Listing, String),
    Read(Named, FieldNames),
    Set(Named, Setting),
    State(Named),
    Desire(Named, Desire),
    Rules(Named),
    Rule(Named, NewThingRule),
    Change(Named, Change),
    Tag(String, TagMap),
    Rollout(RolloutName, RolloutCall),
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Change {
    ClearRules,
    Hide,
    Disown,
    Remove,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum RolloutCall {
    List,
    Add(Box<NewRollout>),
    Show,
    Steer(Steering),
    Jobs(Option<JobState>, Vec<u8>),
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Steering {
    Pause,
    Resume,
    Cancel,
    Remove,
}

#[derive(Deserialize)]
struct Named {
    #[serde(flatten)]
    thing: ThingRef,
    account: String,
}

#[derive(Deserialize)]
struct Listing {
    domain: String,
    cursor: String,
    limit: Option<usize>,
}

pub(super) async fn call(admin: &AdminService, call: ThingJson) -> Result<ThingJson, Status> {
    let call: Call = parsed(&call.json)?;
    // The method admits readers, and the functions leave roles to their callers.
    admin.caller().require_role(match call {
        Call::Search(..) | Call::Owned(..) | Call::Questions(..) | Call::State(_) | Call::Rules(_) => Role::Reader,
        Call::Rollout(_, RolloutCall::List | RolloutCall::Show | RolloutCall::Jobs(..)) => Role::Reader,
        _ => Role::Operator,
    })?;
    match call {
        Call::Add(thing) => admin.add_thing(thing).await.map(reply),
        Call::Claim(claim) => admin.claim_thing(claim).await.map(reply),
        Call::Search(listing, condition) => {
            let (domain, paging) = listing.split();
            listed(admin.search_things(TagSearch { condition, domain }, paging).await?)
        }
        Call::Owned(listing, owner) => {
            let (domain, paging) = listing.split();
            listed(admin.list_owned_things(OfOwner { owner, domain }, paging).await?)
        }
        Call::Questions(listing, owner) => {
            let (domain, paging) = listing.split();
            listed(admin.list_open_questions(OfOwner { owner, domain }, paging).await?)
        }
        Call::Read(named, fields) => admin.read_thing(named.acting(), fields).await.map(reply),
        Call::Set(named, setting) => admin.set_thing(named.acting(), setting).await.map(reply),
        Call::State(named) => admin.show_twin_state(named.thing).await.map(reply),
        Call::Desire(named, desire) => admin.desire_twin_state(named.acting(), desire).await.map(reply),
        Call::Rules(named) => admin.show_thing_rules(named.acting()).await.map(reply),
        Call::Rule(named, rule) => admin.set_thing_rule(named.acting(), rule).await.map(reply),
        Call::Change(named, Change::ClearRules) => admin.clear_thing_rules(named.acting()).await.map(reply),
        Call::Change(named, Change::Hide) => admin.hide_thing(named.acting()).await.map(reply),
        Call::Change(named, Change::Disown) => admin.disown_thing(named.acting()).await.map(reply),
        Call::Change(named, Change::Remove) => admin.remove_thing(named.thing).await.map(reply),
        Call::Tag(address, tags) => admin
            .tag_thing(ThingAddress { address }, TagChange { tags })
            .await
            .map(reply),
        Call::Rollout(which, call) => rollout(admin, which, call).await,
    }
}

pub(super) async fn import(admin: &AdminService, request: ThingFile) -> Result<Replies<ThingJson>, Status> {
    let steps = admin.import_things(parsed(&request.how)?, request.file).await?;
    Ok(steps.map_ok(reply).boxed())
}

async fn rollout(admin: &AdminService, which: RolloutName, call: RolloutCall) -> Result<ThingJson, Status> {
    let of = OfDomain {
        domain: which.domain.clone(),
    };
    match call {
        RolloutCall::List => Ok(reply(admin.list_rollouts(of, Paging::at("", ALL)).await?.items)),
        RolloutCall::Add(new) => admin.add_rollout(of, *new).await.map(reply),
        RolloutCall::Show => admin.show_rollout(which).await.map(reply),
        RolloutCall::Steer(Steering::Pause) => admin.pause_rollout(which).await.map(reply),
        RolloutCall::Steer(Steering::Resume) => admin.resume_rollout(which).await.map(reply),
        RolloutCall::Steer(Steering::Cancel) => admin.cancel_rollout(which).await.map(reply),
        RolloutCall::Steer(Steering::Remove) => admin.remove_rollout(which).await.map(reply),
        RolloutCall::Jobs(state, from) => {
            let paging = Paging::at(from, JOBS_PER_CALL);
            let page = admin.list_rollout_things(which, JobQuery { state }, paging).await?;
            Ok(reply((page.items, Paging::largest(page.next).position::<Vec<u8>>()?)))
        }
    }
}

impl Named {
    fn acting(self) -> Acting {
        self.thing.acting_as(self.account)
    }
}

impl Listing {
    fn split(self) -> (String, Paging) {
        (self.domain, Paging::at(self.cursor, self.limit.unwrap_or(ALL)))
    }
}

fn listed(page: Page<impl Serialize>) -> Result<ThingJson, Status> {
    let next: Option<String> = Paging::largest(page.next).position()?;
    Ok(reply(json!({"items": page.items, "next": next})))
}

fn reply(answer: impl Serialize) -> ThingJson {
    let json = serde_json::to_string(&answer).unwrap_or_default();
    ThingJson { json }
}

fn parsed<T: DeserializeOwned>(json: &str) -> Result<T, Status> {
    let unknown = |error| Status::invalid_argument(format!("this broker's version lacks that request: {error}"));
    serde_json::from_str(json).map_err(unknown)
}
