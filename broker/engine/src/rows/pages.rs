//! All rows under a prefix, read page by page at the start of a term.

use heronry_rows::{Key, Rows, RowsError, Value};

/// The rows of one scan.
const PAGE: usize = 256;

/// Visits the rows under a prefix in the order of their keys, and returns their number.
///
/// # Errors
/// When the store cannot be read, or `visit` returns `None` for a row that it cannot decode.
pub fn for_each_row(
    rows: &dyn Rows,
    prefix: &[u8],
    mut visit: impl FnMut(&Key, &Value) -> Option<()>,
) -> Result<usize, RowsError> {
    let (mut from, mut count) = (prefix.to_vec(), 0);
    loop {
        let page = rows.scan(prefix, &from, PAGE)?;
        for (key, value) in &page {
            visit(key, value).ok_or_else(|| damaged_row(key))?;
        }
        count += page.len();
        let Some((last, _)) = page.get(PAGE - 1) else {
            return Ok(count);
        };
        from = [last, &[0][..]].concat();
    }
}

/// The error about a row that cannot be decoded.
pub fn damaged_row(key: &[u8]) -> RowsError {
    RowsError(format!("a row cannot be read, its key is {}", key.escape_ascii()))
}
