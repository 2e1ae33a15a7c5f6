//! The frame of the admin API: what an operation is made of, and what happens around its handler.
//!
//! A handler is `async fn(AdminService, inputs…) -> Result<output, Problem>`, with up to three inputs. Its signature
//! says how a request is read, and is the operation's description.
//!
//! | inputs | outputs |
//! |---|---|
//! | [`Path`], [`Query`], [`Paging`], [`Head`] | [`Json`] and [`Page`] (200), [`Created`] (201), [`Accepted`] (202), `()` (204) |
//! | one body: [`Json`], [`Text`], [`TextOr`], [`Csv`], [`Upload`] | [`Events`], [`Download`], [`WithHeaders`], [`Redirect`] |

pub(super) mod answers;
mod bodies;
mod description;
mod fields;
mod input;
mod operate;
mod operation;
pub(super) mod outgoing;
mod output;
mod page;
mod problem;
mod repeats;
mod router;
mod streams;
mod values;

pub(crate) use self::{
    bodies::next_chunk,
    input::{Csv, Head, Json, OpenQuery, Path, Query, Text, TextOr, Upload},
    operation::{Operation, Subject},
    output::{Accepted, Created, Redirect, WithHeaders},
    page::{Page, Paging, page_of},
    problem::Problem,
    router::{Api, PREFIX, router},
    streams::{Download, Events},
    values::{NodeName, Object, Time, non_empty},
};
