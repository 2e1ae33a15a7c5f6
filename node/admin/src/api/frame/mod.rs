//! The frame of the admin API: what an operation is made of, and what happens around its handler.
//!
//! A handler is `async fn(AdminService, inputs…) -> Result<output, Problem>`, with up to three inputs. Its signature
//! says how a request is read, and is the operation's description. [`declare`] makes a handler of a function of the
//! service.
//!
//! | inputs | outputs |
//! |---|---|
//! | [`Parameters`], [`Path`], [`Query`], [`Paging`], [`Head`] | [`Json`] and [`Page`] (200), [`Created`] (201), [`Accepted`] (202), `()` (204) |
//! | one body: [`Json`], [`Text`], [`TextOr`], [`Csv`], [`Upload`] | [`Events`], [`Download`], [`WithHeaders`], [`Redirect`] |

mod answers;
mod bodies;
mod declaration;
mod description;
mod fields;
mod input;
mod operate;
mod operation;
mod outgoing;
mod output;
mod page;
mod problem;
mod repeats;
mod router;
mod streams;
mod values;

pub use self::{
    answers::answers,
    declaration::Call,
    page::{Page, Paging},
    streams::Events,
    values::{NodeName, Time},
};
pub(crate) use self::{
    bodies::next_chunk,
    declaration::{Answer, Argument, declare},
    input::{Csv, Head, Json, OpenQuery, Parameters, Path, Query, Text, TextOr, Upload},
    operation::{Operation, Subject},
    output::{Accepted, Created, Redirect, WithHeaders},
    page::page_of,
    problem::Problem,
    router::{Api, PREFIX, router},
    streams::Download,
    values::{Object, non_empty},
};
