//! Operations that show the things of the registry.

use super::{Json, Page, Paging, Parameters, declare};
use crate::things::*;

declare! {
    "GET /things" list_things(search: Parameters<ThingSearch>, paging: Paging) -> Page<Thing>,
        Reader in domain, "List or search things"
        .grpc(&["ThingList"])
        .details("Whether they are public or not, in no particular order.");
    "GET /things/{address}" show_thing(thing: Parameters<ThingRef>) -> Json<ThingDetails>,
        Reader in domain, "Show a thing"
        .grpc(&["ThingShow"])
        .details("A thing is an account, so the operations on accounts and devices apply to it.");
}
