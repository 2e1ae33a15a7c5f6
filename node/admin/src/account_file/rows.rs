//! Rows of a CSV file, as spreadsheets write them and people type them.
//!
//! The `csv` crate does not tell a cell in quotes from one without, and a password may depend on that: in `a@x, secret`
//! nobody knows whose the blank is, in `a@x, "secret"` it is nobody's. Nor does it count lines as editors do.

use std::{
    collections::VecDeque,
    io::{self, BufRead, BufReader, Read},
};

use memchr::memchr2;

/// The longest line.
const LINE_BYTES_MAX: usize = 64 << 10;

/// The most lines of one row, which has line breaks in its quotes. Beyond: the quote counts as one that somebody forgot
/// to close.
const ROW_LINES_MAX: usize = 100;

/// A line without its end.
pub(super) struct Line {
    /// From 1, as an editor counts: line ends are LF, CR and CR LF.
    pub(super) number: u64,
    pub(super) text: Vec<u8>,
}

/// Lines of a file. What has been read can be given back.
pub(crate) struct Lines<R> {
    reader: BufReader<R>,
    read: u64,
    /// The last line ended with CR: an LF that comes now belongs to that.
    after_cr: bool,
    given_back: VecDeque<Line>,
}

impl<R: Read> Lines<R> {
    pub(crate) fn new(reader: R) -> Self {
        Self {
            reader: BufReader::with_capacity(LINE_BYTES_MAX, reader),
            read: 0,
            after_cr: false,
            given_back: VecDeque::new(),
        }
    }

    /// The next line; `None` at the end.
    pub(super) fn next(&mut self) -> io::Result<Option<Line>> {
        if let Some(line) = self.given_back.pop_front() {
            return Ok(Some(line));
        }
        let mut text = Vec::new();
        loop {
            let mut there = self.reader.fill_buf()?;
            if there.is_empty() {
                if text.is_empty() {
                    return Ok(None);
                }
                break;
            }
            if std::mem::take(&mut self.after_cr) && there[0] == b'\n' {
                self.reader.consume(1);
                there = self.reader.buffer();
            }
            let end = memchr2(b'\r', b'\n', there);
            let taken = end.unwrap_or(there.len());
            text.extend_from_slice(&there[..taken]);
            self.after_cr = end.is_some_and(|end| there[end] == b'\r');
            self.reader.consume(taken + usize::from(end.is_some()));
            if end.is_some() {
                break;
            }
            if text.len() > LINE_BYTES_MAX {
                let problem = format!("line {} is longer than {LINE_BYTES_MAX} bytes", self.read + 1);
                return Err(io::Error::new(io::ErrorKind::InvalidData, problem));
            }
        }
        self.read += 1;
        Ok(Some(Line {
            number: self.read,
            text,
        }))
    }
}

/// A cell.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Cell {
    /// Without its quotes.
    pub(crate) text: Vec<u8>,
    pub(crate) quoted: bool,
}

/// A row that cannot be taken apart: why.
pub(crate) type Problem = &'static str;

const OPEN_QUOTE: Problem = "a quote is opened and not closed";
const LINE_BREAK: Problem =
    "a quote is opened and not closed in the same line, and no line ends within an address, a password or a key";
const TEXT_AFTER_QUOTE: Problem =
    "there is text after a closing quote: a cell in quotes has each quote of its own twice (\"\")";

/// A row as its cells, with the number of its first line.
pub(crate) type NumberedRow = (u64, Result<Vec<Cell>, Problem>);

/// The next row with its first line's number; `None` at the end. Rows without any text are left out. A line break is
/// allowed in quotes, but not in columns that `one_line` names: there a quote was forgotten, and the next line is
/// another row.
pub(crate) fn next_row<R: Read>(
    lines: &mut Lines<R>,
    separator: u8,
    one_line: impl Fn(usize) -> bool,
) -> io::Result<Option<NumberedRow>> {
    loop {
        let Some(first) = lines.next()? else { return Ok(None) };
        let number = first.number;
        let mut row = Row::default();
        let mut added = row.add(&first.text, separator);
        let mut further = VecDeque::new();
        while added == Ok(false) {
            if one_line(row.cells.len()) {
                added = Err(LINE_BREAK);
                break;
            }
            if further.len() >= ROW_LINES_MAX {
                added = Err(OPEN_QUOTE);
                break;
            }
            let Some(line) = lines.next()? else {
                added = Err(OPEN_QUOTE);
                break;
            };
            added = row.add(&line.text, separator);
            further.push_back(line);
        }
        if let Err(problem) = added {
            // Whatever the quote has swallowed are rows of their own.
            further.append(&mut lines.given_back);
            lines.given_back = further;
            return Ok(Some((number, Err(problem))));
        }
        if row
            .cells
            .iter()
            .any(|cell| cell.quoted && !cell.text.is_empty() || !is_blank(&cell.text))
        {
            return Ok(Some((number, Ok(row.cells))));
        }
    }
}

/// The cells of a line that is a row of its own.
pub(super) fn cells(line: &[u8], separator: u8) -> Option<Vec<Cell>> {
    let mut row = Row::default();
    (row.add(line, separator) == Ok(true)).then_some(row.cells)
}

/// A row as far as it has been read.
#[derive(Default)]
struct Row {
    cells: Vec<Cell>,
    /// A cell in quotes that goes on in the next line.
    open: Option<Vec<u8>>,
}

impl Row {
    /// Adds a line; says whether the row ends with it.
    fn add(&mut self, line: &[u8], separator: u8) -> Result<bool, Problem> {
        let mut rest = line;
        loop {
            let (mut text, within) = match self.open.take() {
                Some(mut text) => {
                    text.push(b'\n');
                    (text, rest)
                }
                None => {
                    let blanks = rest.iter().take_while(|byte| **byte == b' ').count();
                    match &rest[blanks..] {
                        [b'"', within @ ..] => (Vec::new(), within),
                        _ => {
                            let end = rest.iter().position(|byte| *byte == separator);
                            let (text, after) = rest.split_at(end.unwrap_or(rest.len()));
                            self.cells.push(Cell {
                                text: text.to_vec(),
                                quoted: false,
                            });
                            let Some(after) = after.get(1..) else { return Ok(true) };
                            rest = after;
                            continue;
                        }
                    }
                }
            };
            let Some(after) = take_quoted(within, &mut text) else {
                self.open = Some(text);
                return Ok(false);
            };
            self.cells.push(Cell { text, quoted: true });
            let blanks = after.iter().take_while(|byte| **byte == b' ').count();
            match &after[blanks..] {
                [] => return Ok(true),
                [next, after @ ..] if *next == separator => rest = after,
                _ => return Err(TEXT_AFTER_QUOTE),
            }
        }
    }
}

/// Adds what is before the closing quote to `text`, and gives what is after it; `None` when there is no closing quote.
fn take_quoted<'l>(mut within: &'l [u8], text: &mut Vec<u8>) -> Option<&'l [u8]> {
    loop {
        let Some(quote) = within.iter().position(|byte| *byte == b'"') else {
            text.extend_from_slice(within);
            return None;
        };
        text.extend_from_slice(&within[..quote]);
        match &within[quote + 1..] {
            [b'"', after @ ..] => {
                text.push(b'"');
                within = after;
            }
            after => return Some(after),
        }
    }
}

/// Whether there is nothing to see, no-break spaces included.
fn is_blank(text: &[u8]) -> bool {
    String::from_utf8_lossy(text).trim().is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Rows as their lines' numbers and cells; cells in quotes have some here, too.
    fn rows(text: &str) -> Vec<(u64, Result<String, Problem>)> {
        let mut lines = Lines::new(text.as_bytes());
        let shown = |cell: &Cell| {
            let text = String::from_utf8_lossy(&cell.text).into_owned();
            if cell.quoted { format!("\"{text}\"") } else { text }
        };
        let next = || {
            let (line, cells) = next_row(&mut lines, b',', |column| column < 2).unwrap()?;
            Some((
                line,
                cells.map(|cells| cells.iter().map(shown).collect::<Vec<_>>().join("|")),
            ))
        };
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn lines_are_counted_as_editors_do() {
        for (text, line) in [
            ("\n\n\na", 4),
            ("\r\n\r\n\r\na\r\n", 4),
            ("\r\r\ra\r", 4),
            ("\n\r\n\ra", 4),
            ("  \n,,\n\u{a0}\na\n\n", 4),
        ] {
            assert_eq!(rows(text), [(line, Ok("a".to_owned()))], "{text:?}");
        }
    }

    #[test]
    fn quotes_are_told_from_what_they_hold() {
        let cases = [
            ("a,b", "a|b"),
            ("a, b ", "a| b "),
            ("a, \"b\" ,c", "a|\"b\"|c"),
            ("a,\" b\"\"c, \"", "a|\" b\"c, \""),
            ("a,b\"c\"", "a|b\"c\""),
            ("a,", "a|"),
            ("a,\"\"", "a|\"\""),
            ("a,b,\"c\nd\"", "a|b|\"c\nd\""),
        ];
        for (text, cells) in cases {
            assert_eq!(rows(text), [(1, Ok(cells.to_owned()))], "{text:?}");
        }
        assert_eq!(rows("a,\"b\"c"), [(1, Err(TEXT_AFTER_QUOTE))]);
    }

    #[test]
    fn a_quote_that_is_not_closed_takes_its_line_only() {
        let b = || (2, Ok("b|y".to_owned()));
        assert_eq!(rows("a,\"x\nb,y\n"), [(1, Err(LINE_BREAK)), b()]);
        assert_eq!(rows("a,x,\"z\nb,y\n"), [(1, Err(OPEN_QUOTE)), b()]);
        let long = format!("a,x,\"z\nb,y\n{}\"\n", "c,d\n".repeat(ROW_LINES_MAX));
        assert_eq!(rows(&long)[..2], [(1, Err(OPEN_QUOTE)), b()]);
    }

    #[test]
    fn what_has_no_lines_is_not_read_to_its_end() {
        let mut lines = Lines::new(io::repeat(b'a'));
        let error = lines.next().err().unwrap();
        assert_eq!(error.to_string(), "line 1 is longer than 65536 bytes");
    }
}
