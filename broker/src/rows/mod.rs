//! Rows of a shard as its entities see them: the applied rows, and over them the writes that are not yet committed.

mod counted;
mod deadlines;
mod deleted;
mod evaluation;
mod overlay;
mod pages;
mod ranges;
mod recent;
mod working;

pub(crate) use counted::Counted;
pub(crate) use deadlines::{Deadlines, Due};
pub(crate) use evaluation::{EvaluationRows, decode, read_row, unreadable};
pub use overlay::{Overlay, View};
pub(crate) use pages::{damaged_row, for_each_row};
pub use working::WorkingRows;
