//! Routes with which a caller acts for a thing or for its owner.

use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    Created, Csv, Events, Json, Operation, Page, Paging, Path, Problem, Query,
    things::{NodeQuery, ThingPath},
};
use crate::{
    Role::{Operator, Reader},
    service::AdminService,
    things::{
        Acting, AddedThing, Change, Claim, Desire, FILE_BYTES_MAX, FieldNames, FoundThing, Listed, Listing, NewThing,
        NewThingRule, Question, Readings, Setting, SettingOutcome, TagMap, ThingImport, ThingImportProgress, ThingName,
        ThingRules, TwinState,
    },
};

#[rustfmt::skip]
pub(super) fn operations() -> Vec<Operation> {
    let operations = [
        Operation::new("POST /things", "add_thing", Operator, add, "Register a thing")
            .details("An unclaimed thing gets the new tags. One that has an owner keeps its own."),
        Operation::new("PATCH /things/{address}/tags", "tag_thing", Operator, tag, "Change the tags of a thing")
            .details("They are merged into its tags, and an empty text deletes one. Its label stays valid."),
        Operation::new("POST /thing-imports", "import_things", Operator, import, "Register a batch of things")
            .grpc(&["ThingImport"])
            .details(
                "The body is CSV of 48 MiB at most, with a header such as `jid,SN,KEY`. If a line cannot be used, \
                 nothing is imported. Events tell the progress; the one with `done` has the sums. The import ends when \
                 the caller hangs up, and may be repeated.",
            )
            .body_bytes_max(FILE_BYTES_MAX),
        Operation::new("POST /thing-claims", "claim_thing", Operator, claim, "Claim a thing for an account")
            .details("404 when no unclaimed thing has exactly these tags. Its owner may repeat a claim."),
        Operation::new("GET /thing-search", "search_things", Reader, search, "Search public things by their tags")
            .grpc(&["ThingCall"])
            .details("This is the search that clients have. `GET /things` also finds those that are not public."),
        Operation::new("GET /owners/{owner}/things", "list_owned_things", Reader, owned, "List an owner's things"),
        Operation::new("GET /owners/{owner}/questions", "list_open_questions", Reader, questions, "List an owner's open questions"),
        Operation::new("POST /things/{address}/read", "read_thing", Operator, read, "Read a thing")
            .details("The thing is asked. Its twin answers while it sleeps."),
        Operation::new("POST /things/{address}/set", "set_thing", Operator, set, "Control a thing")
            .details("The answer waits for the thing's. 409 when it sleeps, refuses or is silent."),
        Operation::new("GET /things/{address}/state", "show_twin_state", Reader, state, "Show the state of a twin"),
        Operation::new("PATCH /things/{address}/state", "desire_twin_state", Operator, desire, "Change the desired state")
            .details("The thing gets the difference at once, or when it returns. 409 when the twin has another version."),
        Operation::new("GET /things/{address}/rules", "show_thing_rules", Reader, rules, "Show a thing's rules and open questions"),
        Operation::new("POST /things/{address}/rules", "set_thing_rule", Operator, set_rule, "Set a rule of a thing"),
        Operation::new("DELETE /things/{address}/rules", "clear_thing_rules", Operator, clear_rules, "Delete a thing's rules and questions"),
        Operation::new("POST /things/{address}/hide", "hide_thing", Operator, hide, "Take a thing out of searches"),
        Operation::new("POST /things/{address}/disown", "disown_thing", Operator, disown, "Take a thing from its owner")
            .details("It loses its tags, rules and twin. A thing that speaks XMPP has to be connected, and to agree."),
        Operation::new("DELETE /things/{address}", "remove_thing", Operator, remove, "Remove a thing from the registry")
            .details("It loses its owner, tags, rules and twin, and is not asked. Its account stays."),
    ];
    operations.map(Operation::checks_domain).into()
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct ActingQuery {
    /// The account for which the caller acts, and whose rights hold. Without it: the thing's present owner.
    r#as: String,
    /// The id of a node behind a concentrator. Without it: the device itself.
    node: String,
    /// That node's data source.
    source: String,
    /// That node's partition.
    partition: String,
}

/// Tags that change.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct TagChange {
    tags: TagMap,
}

#[derive(Deserialize, JsonSchema)]
struct OwnerPath {
    /// An account.
    #[schemars(example = &"juliet@example.org")]
    owner: String,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct RegistryQuery {
    /// The domain of the things. Without it: the owner's.
    domain: String,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct TagSearch {
    /// Conditions that all hold, such as `SN=1042`, `SN=10*`, `V>=2` or `#WATT<>0`.
    condition: Vec<String>,
    /// Without it: the caller's own domain, or the first.
    domain: String,
}

async fn add(admin: AdminService, Json(thing): Json<NewThing>) -> Result<Created<AddedThing>, Problem> {
    Ok(Created(admin.add_thing(thing).await?))
}

async fn tag(admin: AdminService, Path(path): Path<ThingPath>, Json(change): Json<TagChange>) -> Result<(), Problem> {
    Ok(admin.tag_thing(&path.address, &change.tags).await?)
}

async fn import(
    admin: AdminService,
    Query(how): Query<ThingImport>,
    Csv(file): Csv,
) -> Result<Events<ThingImportProgress>, Problem> {
    Ok(Events::new(admin.import_things(file, how).await?))
}

async fn claim(admin: AdminService, Json(claim): Json<Claim>) -> Result<Json<ThingName>, Problem> {
    Ok(Json(admin.claim_thing(claim).await?))
}

async fn search(
    admin: AdminService,
    Query(query): Query<TagSearch>,
    paging: Paging,
) -> Result<Page<FoundThing>, Problem> {
    let listing = listing(query.domain, &paging)?;
    Ok(page(admin.search_things(&listing, &query.condition).await?))
}

async fn owned(
    admin: AdminService,
    Path(path): Path<OwnerPath>,
    Query(query): Query<RegistryQuery>,
    paging: Paging,
) -> Result<Page<FoundThing>, Problem> {
    let listing = listing(query.domain, &paging)?;
    Ok(page(admin.owned_things(&listing, &path.owner).await?))
}

async fn questions(
    admin: AdminService,
    Path(path): Path<OwnerPath>,
    Query(query): Query<RegistryQuery>,
    paging: Paging,
) -> Result<Page<Question>, Problem> {
    let listing = listing(query.domain, &paging)?;
    Ok(page(admin.open_questions(&listing, &path.owner).await?))
}

async fn read(
    admin: AdminService,
    Path(path): Path<ThingPath>,
    Query(query): Query<ActingQuery>,
    Json(names): Json<FieldNames>,
) -> Result<Json<Readings>, Problem> {
    Ok(Json(admin.read_thing(&query.at(path), names).await?))
}

async fn set(
    admin: AdminService,
    Path(path): Path<ThingPath>,
    Query(query): Query<ActingQuery>,
    Json(setting): Json<Setting>,
) -> Result<Json<SettingOutcome>, Problem> {
    Ok(Json(admin.set_thing(&query.at(path), setting).await?))
}

async fn state(
    admin: AdminService,
    Path(path): Path<ThingPath>,
    Query(node): Query<NodeQuery>,
) -> Result<Json<TwinState>, Problem> {
    Ok(Json(admin.twin_state(&ActingQuery::from(node).at(path)).await?))
}

async fn desire(
    admin: AdminService,
    Path(path): Path<ThingPath>,
    Query(query): Query<ActingQuery>,
    Json(desire): Json<Desire>,
) -> Result<Json<TwinState>, Problem> {
    Ok(Json(admin.desire_state(&query.at(path), desire).await?))
}

async fn rules(
    admin: AdminService,
    Path(path): Path<ThingPath>,
    Query(query): Query<ActingQuery>,
) -> Result<Json<ThingRules>, Problem> {
    Ok(Json(admin.thing_rules(&query.at(path)).await?))
}

async fn set_rule(
    admin: AdminService,
    Path(path): Path<ThingPath>,
    Query(query): Query<ActingQuery>,
    Json(rule): Json<NewThingRule>,
) -> Result<(), Problem> {
    Ok(admin.set_thing_rule(&query.at(path), rule).await?)
}

async fn clear_rules(
    admin: AdminService,
    Path(path): Path<ThingPath>,
    Query(query): Query<ActingQuery>,
) -> Result<(), Problem> {
    Ok(admin.change_thing(&query.at(path), Change::ClearRules).await?)
}

async fn hide(
    admin: AdminService,
    Path(path): Path<ThingPath>,
    Query(query): Query<ActingQuery>,
) -> Result<(), Problem> {
    Ok(admin.change_thing(&query.at(path), Change::Hide).await?)
}

async fn disown(
    admin: AdminService,
    Path(path): Path<ThingPath>,
    Query(query): Query<ActingQuery>,
) -> Result<(), Problem> {
    Ok(admin.change_thing(&query.at(path), Change::Disown).await?)
}

async fn remove(
    admin: AdminService,
    Path(path): Path<ThingPath>,
    Query(node): Query<NodeQuery>,
) -> Result<(), Problem> {
    let acting = ActingQuery::from(node).at(path);
    Ok(admin.change_thing(&acting, Change::Remove).await?)
}

impl ActingQuery {
    fn at(self, path: ThingPath) -> Acting {
        Acting {
            address: path.address,
            node: self.node,
            source: self.source,
            partition: self.partition,
            account: self.r#as,
        }
    }
}

impl From<NodeQuery> for ActingQuery {
    fn from(query: NodeQuery) -> Self {
        Self {
            r#as: String::new(),
            node: query.node,
            source: query.source,
            partition: query.partition,
        }
    }
}

fn listing(domain: String, paging: &Paging) -> Result<Listing, Problem> {
    Ok(Listing {
        domain,
        cursor: paging.position()?.unwrap_or_default(),
        limit: Some(paging.limit),
    })
}

fn page<T>(listed: Listed<T>) -> Page<T> {
    Page::new(listed.items, listed.next)
}
