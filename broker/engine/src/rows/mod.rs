//! Rows of a shard as its entities see them: the applied rows, and over them the writes that are not yet committed.

mod counted;
mod deadlines;
mod deleted;
mod evaluation;
mod indexed;
mod overlay;
mod pages;
mod ranges;
mod read_ahead;
mod recent;
mod watched;
mod working;

pub use counted::Counted;
pub use deadlines::{Deadlines, Due};
pub use evaluation::{EvaluationRows, decode, read_row, unreadable};
pub use indexed::{Indexing, Quota, at_most};
pub use overlay::{Overlay, View};
pub use pages::{damaged_row, for_each_row};
pub use read_ahead::ReadAhead;
pub use watched::Watched;
pub use working::WorkingRows;
