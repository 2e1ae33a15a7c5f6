//! Tests of archives. Exchanges with clients are in `tests/conversations`.

mod pages;
