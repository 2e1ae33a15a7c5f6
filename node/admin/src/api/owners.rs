//! Operations with which a caller acts for a thing or for its owner.

use super::{Created, Csv, Events, Json, Page, Paging, Parameters, declare};
use crate::things::*;

declare! {
    "POST /things" add_thing(thing: Json<NewThing>) -> Created<AddedThing>,
        Operator in domain, "Register a thing"
        .details("An unclaimed thing gets the new tags, unless it would lose its `KEY`. One that has an owner keeps \
            its own.");
    "PATCH /things/{address}/tags" tag_thing(thing: Parameters<ThingAddress>, change: Json<TagChange>),
        Operator in domain, "Change the tags of a thing"
        .details("They are merged into its tags, and an empty text deletes one. Its label stays valid.");
    "POST /thing-imports" import_things(how: Parameters<ThingImport>, file: Csv) -> Events<ThingImportProgress>,
        Operator in domain, "Register a batch of things"
        .grpc(&["ThingImport"])
        .details("The body is CSV of 48 MiB at most, with a header such as `jid,SN,KEY,owner`. If a line cannot be used, \
            nothing is imported. Events tell the progress; the one with `done` has the sums. The import ends when \
            the caller hangs up, and may be repeated.")
        .body_bytes_max(FILE_BYTES_MAX);
    "POST /thing-claims" claim_thing(claim: Json<Claim>) -> Json<ThingName>,
        Operator in domain, "Claim a thing for an account"
        .details("404 when no unclaimed thing has exactly these tags. Its owner may repeat a claim.");
    "GET /thing-search" search_things(search: Parameters<TagSearch>, paging: Paging) -> Page<FoundThing>,
        Reader in domain, "Search public things by their tags"
        .grpc(&["ThingCall"])
        .details("This is the search that clients have. `GET /things` also finds those that are not public.");
    "GET /owners/{owner}/things" list_owned_things(of: Parameters<OfOwner>, paging: Paging) -> Page<FoundThing>,
        Reader in domain, "List an owner's things";
    "GET /owners/{owner}/questions" list_open_questions(of: Parameters<OfOwner>, paging: Paging) -> Page<Question>,
        Reader in domain, "List an owner's open questions";
    "POST /things/{address}/read" read_thing(thing: Parameters<Acting>, names: Json<FieldNames>) -> Json<Readings>,
        Operator in domain, "Read a thing"
        .details("The thing is asked. Its twin answers while it sleeps.");
    "POST /things/{address}/set" set_thing(thing: Parameters<Acting>, setting: Json<Setting>) -> Json<SettingOutcome>,
        Operator in domain, "Control a thing"
        .details("The answer waits for the thing's. 409 when it sleeps, refuses or is silent.");
    "GET /things/{address}/state" show_twin_state(thing: Parameters<ThingRef>) -> Json<TwinState>,
        Reader in domain, "Show the state of a twin";
    "PATCH /things/{address}/state" desire_twin_state(thing: Parameters<Acting>, new: Json<Desire>) -> Json<TwinState>,
        Operator in domain, "Change the desired state"
        .details("The thing gets the difference at once, or when it returns. 409 when the twin has another version.");
    "GET /things/{address}/rules" show_thing_rules(thing: Parameters<Acting>) -> Json<ThingRules>,
        Reader in domain, "Show a thing's rules and open questions";
    "POST /things/{address}/rules" set_thing_rule(thing: Parameters<Acting>, rule: Json<NewThingRule>),
        Operator in domain, "Set a rule of a thing";
    "DELETE /things/{address}/rules" clear_thing_rules(thing: Parameters<Acting>),
        Operator in domain, "Delete a thing's rules and questions";
    "DELETE /things/{address}/rules/{action}/{who}"
        delete_thing_rule(thing: Parameters<Acting>, rule: Parameters<ThingRuleName>),
        Operator in domain, "Delete one rule of a thing";
    "POST /things/{address}/hide" hide_thing(thing: Parameters<Acting>),
        Operator in domain, "Take a thing out of searches";
    "POST /things/{address}/disown" disown_thing(thing: Parameters<Acting>),
        Operator in domain, "Take a thing from its owner"
        .details("It loses its tags, rules and twin. A thing that speaks XMPP has to be connected, and to agree.");
    "DELETE /things/{address}" remove_thing(thing: Parameters<ThingRef>),
        Operator in domain, "Remove a thing from the registry"
        .details("It loses its owner, tags, rules and twin, and is not asked. Its account stays.");
}
