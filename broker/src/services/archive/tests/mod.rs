//! Tests of archives. What clients say and hear is in `tests/conversations`.

mod pages;
