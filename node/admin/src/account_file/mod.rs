//! Accounts as CSV with a header: `jid,password`, or `jid,mechanism,iterations,salt,stored_key,server_key` (the last
//! three in base64), and `hash`, `roles`, `disabled` and `attribute.NAME` beside or instead of them. An account with
//! keys for several mechanisms has several lines, one after the other.
//!
//! What is read is what a person sees in the file, in whatever encoding, with whatever separator. Where one cannot see
//! what is meant, the line is refused: a password that is nearly right locks its owner out.

mod header;
pub(crate) mod rows;
pub(crate) mod things;
pub mod writing;

use std::{
    borrow::Cow,
    collections::HashSet,
    hash::{BuildHasher as _, RandomState},
    io::{self, Read},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use encoding_rs::{Encoding, WINDOWS_1250, WINDOWS_1252, WINDOWS_1254, WINDOWS_1257};
use heronry_node_config::text_file;
use heronry_proto::admin::{
    IdentityChange, ImportedUser, ScramHash, ScramKeySet, ScramKeys, imported_user::Credentials,
};
use heronry_xmpp::jid::BareJid;

use self::{
    header::Header,
    rows::{Cell, Lines, next_row},
};
use crate::credentials;

/// The columns of a file with keys.
pub(crate) const COLUMNS: [&str; 6] = ["jid", "mechanism", "iterations", "salt", "stored_key", "server_key"];

/// Accounts that are remembered, so that one that comes again is noticed: as many hashes as a table of 2^24 places
/// takes. Those after them are compared with them only.
const REMEMBERED_MAX: usize = 14 << 20;

/// Accounts in one request.
const KEYS_AT_ONCE: usize = 512;

/// Accounts with passwords in one request: each keeps a processor of the broker busy for some 20 ms.
const PASSWORDS_AT_ONCE: usize = 8;

/// A line that cannot be used.
#[derive(Debug, PartialEq, Eq)]
pub struct BadLine {
    /// Its number in the file, from 1.
    pub line: u64,
    /// What is wrong with it.
    pub problem: String,
}

/// What the file does not say itself.
#[derive(Clone, Copy, Debug, Default)]
pub struct Reading {
    /// Its encoding, where no byte order mark tells it. `None`: UTF-8 or UTF-16.
    pub encoding: Option<&'static Encoding>,
    /// Whose the blanks around a password are that is not in quotes. `None`: nobody knows, and such a line is refused.
    pub blanks: Option<Blanks>,
}

/// Blanks at the beginning and at the end of a password.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, serde::Serialize, serde::Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Blanks {
    /// They belong to the password
    Keep,
    /// They do not
    Remove,
}

/// Reads accounts.
pub struct Accounts {
    lines: Lines<Box<dyn Read + Send>>,
    header: Header,
    blanks: Option<Blanks>,
    /// See [`Self::within`].
    domain: Option<BareJid>,
    /// Bytes of the file that have been read.
    bytes: Arc<AtomicU64>,
    /// The account whose lines are being read.
    next: Option<(BareJid, ImportedUser)>,
    /// Hashes of the addresses before: one in 10^13 files with a million accounts has two that are alike by chance.
    seen: HashSet<u64>,
    hasher: RandomState,
    /// The first line that was taken for Windows-1252.
    guessed: Option<u64>,
}

/// Counts what is read.
struct Counted<R>(R, Arc<AtomicU64>);

impl<R: Read> Read for Counted<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.0.read(buffer)?;
        self.1.fetch_add(read as u64, Ordering::Relaxed);
        Ok(read)
    }
}

impl Accounts {
    /// Reads the header.
    ///
    /// # Errors
    /// When there is none that we know, as a sentence.
    pub fn new(file: impl Read + Send + 'static, reading: Reading) -> Result<Self, String> {
        Self::with_header(file, reading, Header::read)
    }

    fn with_header(
        file: impl Read + Send + 'static,
        reading: Reading,
        header: impl FnOnce(&mut Lines<Box<dyn Read + Send>>) -> Result<Header, String>,
    ) -> Result<Self, String> {
        let bytes = Arc::new(AtomicU64::default());
        let text = text_file::as_utf8(Counted(file, Arc::clone(&bytes)), reading.encoding);
        let mut lines = Lines::new(Box::new(text.map_err(|error| error.to_string())?) as Box<dyn Read + Send>);
        let header = header(&mut lines)?;
        Ok(Self {
            lines,
            header,
            blanks: reading.blanks,
            domain: None,
            bytes,
            next: None,
            seen: HashSet::new(),
            hasher: RandomState::new(),
            guessed: None,
        })
    }

    /// With a domain, a name without `@` is an account of it, and a line with an account of another cannot be used.
    #[must_use]
    pub fn within(self, domain: Option<BareJid>) -> Self {
        Self { domain, ..self }
    }

    /// Whether the file has passwords.
    pub(crate) fn has_passwords(&self) -> bool {
        self.header.has_passwords()
    }

    /// How many accounts of this file are sent in one request.
    pub fn at_once(&self) -> usize {
        if self.has_passwords() {
            PASSWORDS_AT_ONCE
        } else {
            KEYS_AT_ONCE
        }
    }

    /// How many bytes have been read.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// A sentence that names the columns that are ignored, if there are any.
    pub fn warning(&self) -> Option<String> {
        self.header.warning()
    }

    /// The first line that was taken for Windows-1252, without anything that says so.
    pub fn guessed(&self) -> Option<u64> {
        self.guessed
    }

    /// The next account, or a line that cannot be used; `None` at the end. Names keep their spelling, and
    /// whatever a broker refuses because of what stands there is such a line.
    ///
    /// # Errors
    /// When the file cannot be read any further.
    pub fn read_next(&mut self) -> Result<Option<Result<ImportedUser, BadLine>>, String> {
        loop {
            let header = &self.header;
            let row = next_row(&mut self.lines, header.separator, |place| header.is_read(place));
            let Some((line, cells)) = row.map_err(|error| error.to_string())? else {
                return Ok(self.next.take().map(|(_, account)| Ok(account)));
            };
            let bad = |problem| Ok(Some(Err(BadLine { line, problem })));
            let account = cells
                .map_err(str::to_owned)
                .and_then(|cells| self.account(line, &cells));
            let (address, account) = match account {
                Ok(account) => account,
                Err(problem) => return bad(problem),
            };
            if let Some((former, waiting)) = &mut self.next
                && *former == address
            {
                if let Err(problem) = join(waiting, account) {
                    return bad(problem);
                }
                continue;
            }
            let hash = self.hasher.hash_one(&address);
            if self.seen.contains(&hash) {
                let jid = account.jid;
                let case = if address == *jid {
                    ""
                } else {
                    ", and names that differ only in case are one account"
                };
                return bad(format!(
                    "{jid} is in the file before; all lines of an account must be together{case}"
                ));
            }
            if self.seen.len() < REMEMBERED_MAX {
                self.seen.insert(hash);
            }
            if let Some((_, complete)) = self.next.replace((address, account)) {
                return Ok(Some(Ok(complete)));
            }
        }
    }

    fn account(&mut self, number: u64, cells: &[Cell]) -> Result<(BareJid, ImportedUser), String> {
        let (fields, columns) = (cells.len(), self.header.len());
        let is_whole = (0..columns).all(|place| place < fields || !self.header.is_read(place));
        if fields > columns || !is_whole {
            return Err(format!("it has {fields} fields, the header has {columns}"));
        }
        let mut jid = self.value(number, cells, "jid")?;
        let domain = self.domain.as_ref().map(BareJid::as_str);
        if let Some(domain) = domain.filter(|_| !jid.contains('@')) {
            jid = format!("{jid}@{domain}");
        }
        let address = credentials::address(&jid)?;
        if let Some(domain) = domain.filter(|domain| *domain != address.domain()) {
            return Err(format!("{address} is no account of {domain}"));
        }
        let account = ImportedUser {
            number,
            jid: credentials::spelled(&address, &credentials::spelling(&jid, &address)?),
            credentials: self.credentials(number, cells)?,
            identity: Some(self.identity(number, cells)?),
            disabled: self.header.has("disabled") && self.is_disabled(number, cells)?,
        };
        Ok((address, account))
    }

    fn is_disabled(&mut self, number: u64, cells: &[Cell]) -> Result<bool, String> {
        match &*self.value(number, cells, "disabled")?.to_lowercase() {
            "yes" | "true" | "1" => Ok(true),
            "no" | "false" | "0" | "" => Ok(false),
            _ => Err("disabled must be yes, no or empty".to_owned()),
        }
    }

    /// The password of a line, in the one form that it has; `None` if all of its cells are empty.
    fn credentials(&mut self, number: u64, cells: &[Cell]) -> Result<Option<Credentials>, String> {
        let mut forms = Vec::new();
        if self.has_passwords() {
            let password = self.password(number, cells)?;
            if !password.is_empty() || !self.header.has_more() {
                credentials::password(&password)?;
                forms.push(Credentials::Password(password));
            }
        }
        let is_filled = |column: &&str| {
            let cell = self.header.place(column).and_then(|place| cells.get(place));
            cell.is_some_and(|cell| !cell.text.trim_ascii().is_empty())
        };
        let (has_keys, has_hash) = (
            self.header.has_keys() && COLUMNS[1..].iter().any(is_filled),
            is_filled(&"hash"),
        );
        if has_keys {
            let keys = vec![self.keys(number, cells)?];
            credentials::keys(ScramKeySet { keys: keys.clone() })?;
            forms.push(Credentials::Keys(ScramKeySet { keys }));
        }
        if has_hash {
            let hash = self.value(number, cells, "hash")?;
            credentials::old_hash(&hash)?;
            forms.push(Credentials::Hash(hash));
        }
        match forms.len() {
            0 | 1 => Ok(forms.pop()),
            _ => Err("it has a hash beside a password or keys".to_owned()),
        }
    }

    /// The roles and attributes of a line. A column replaces what the account has, also with an empty cell.
    fn identity(&mut self, number: u64, cells: &[Cell]) -> Result<IdentityChange, String> {
        let mut change = IdentityChange {
            clear_roles: self.header.has("roles"),
            clear_attributes: self.header.has("attributes"),
            ..IdentityChange::default()
        };
        if change.clear_roles {
            let roles = self.value(number, cells, "roles")?;
            let roles = roles.split(|c: char| is_invisible(c) || ",;|".contains(c));
            change
                .add_roles
                .extend(roles.filter(|role| !role.is_empty()).map(str::to_owned));
        }
        if change.clear_attributes {
            let pairs = self.value(number, cells, "attributes")?;
            let pairs = pairs.split([',', ';', '|']).filter(|pair| !pair.trim().is_empty());
            change.attributes = pairs.map(attribute).collect::<Result<_, _>>()?;
        }
        for (place, name) in self.header.attributes.clone() {
            let value = self.text_at(number, cells.get(place), &name)?.1;
            let value = value.trim_matches(is_invisible);
            if !value.is_empty() || !change.clear_attributes {
                change.attributes.insert(name, value.to_owned());
            }
        }
        credentials::change(change.clone()).map(|_| change)
    }

    fn keys(&mut self, number: u64, cells: &[Cell]) -> Result<ScramKeys, String> {
        let mechanism = self.value(number, cells, "mechanism")?;
        let iterations = self.value(number, cells, "iterations")?;
        let iterations = iterations.parse().map_err(|error| format!("iterations: {error}"))?;
        let mut bytes = |name: &str| {
            let text = self.value(number, cells, name)?;
            STANDARD.decode(text).map_err(|_| format!("{name} is not base64"))
        };
        Ok(ScramKeys {
            hash: hash(&mechanism)?.into(),
            iterations,
            salt: bytes("salt")?.into(),
            stored_key: bytes("stored_key")?.into(),
            server_key: bytes("server_key")?.into(),
        })
    }

    /// What a cell has that cannot begin or end with a blank.
    fn value(&mut self, line: u64, cells: &[Cell], column: &str) -> Result<String, String> {
        let text = self.text(line, cells, column)?.1;
        Ok(text.trim_matches(is_invisible).to_owned())
    }

    fn password(&mut self, line: u64, cells: &[Cell]) -> Result<String, String> {
        let (quoted, text) = self.text(line, cells, "password")?;
        if quoted {
            return Ok(text.into_owned());
        }
        let is_padded = self.header.padded && self.header.place("password") != Some(0);
        let text = text.strip_prefix(' ').filter(|_| is_padded).unwrap_or(&text);
        if let Some(problem) = mangled(text) {
            return Err(format!("the password {problem}"));
        }
        let bare = text.trim_matches(is_invisible);
        match self.blanks {
            Some(Blanks::Remove) => Ok(bare.to_owned()),
            None if bare.len() < text.len() => Err(
                "the password begins or ends with a blank: put it in quotes if that belongs to it, or say --blanks keep or --blanks remove"
                    .to_owned(),
            ),
            _ => Ok(text.to_owned()),
        }
    }

    /// A cell's text, and whether it is in quotes.
    fn text<'c>(&mut self, line: u64, cells: &'c [Cell], column: &str) -> Result<(bool, Cow<'c, str>), String> {
        let cell = self.header.place(column).and_then(|place| cells.get(place));
        self.text_at(line, cell, column)
    }

    fn text_at<'c>(&mut self, line: u64, cell: Option<&'c Cell>, column: &str) -> Result<(bool, Cow<'c, str>), String> {
        let Some(Cell { text, quoted }) = cell else {
            return Err(format!("it has no {column}"));
        };
        let text = match str::from_utf8(text) {
            Ok(text) => Cow::Borrowed(text),
            Err(_) => {
                let text = in_any_latin_code_page(text).ok_or(
                    "it is not UTF-8: save the file as \"CSV UTF-8\", or name its code page, such as --encoding windows-1252",
                )?;
                self.guessed.get_or_insert(line);
                text.into()
            }
        };
        if text.contains(char::REPLACEMENT_CHARACTER) {
            return Err(format!(
                "{column} has a character that was lost when the file was converted (\u{fffd})"
            ));
        }
        Ok((*quoted, text))
    }
}

/// White space, and what is as little to see: byte order marks and zero-width spaces from web pages.
fn is_invisible(c: char) -> bool {
    c.is_whitespace() || matches!(c, '\u{feff}' | '\u{200b}')
}

/// Text in an old code page, if those of Windows for all Latin scripts agree on it: that is so for `é`, `ö` and `ß`,
/// but what is `è` in one is `č` in another.
fn in_any_latin_code_page(bytes: &[u8]) -> Option<String> {
    let others = bytes.iter().filter(|byte| !byte.is_ascii());
    // Code pages of DOS and of the Macintosh have letters where those of Windows have signs.
    if others.clone().any(|byte| *byte <= 0xa0) || 2 * others.count() > bytes.len() {
        return None;
    }
    let pages = [WINDOWS_1252, WINDOWS_1250, WINDOWS_1254, WINDOWS_1257];
    let [text, others @ ..] = pages.map(|page| page.decode_without_bom_handling(bytes).0);
    others.iter().all(|other| *other == text).then(|| text.into_owned())
}

/// Why a text is not what somebody has typed into a spreadsheet, but what that has made of it.
fn mangled(text: &str) -> Option<&'static str> {
    if ["#NAME?", "#VALUE!", "#REF!", "#DIV/0!", "#N/A", "#NUM!", "#NULL!"].contains(&text) {
        return Some(
            "is an error of the spreadsheet, which took it for a formula: format the column as text and type it again",
        );
    }
    let (digits, exponent) = text.split_once("E+")?;
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let (whole, part) = digits.split_once(['.', ',']).unwrap_or((digits, "0"));
    (whole.len() == 1 && is_number(whole) && is_number(part) && is_number(exponent)).then_some(
        "is a number that the spreadsheet has rounded: format the column as text and type it again, or put it in quotes if it is right",
    )
}

fn hash(mechanism: &str) -> Result<ScramHash, String> {
    match &*mechanism.to_uppercase() {
        "SCRAM-SHA-1" => Ok(ScramHash::Sha1),
        "SCRAM-SHA-256" => Ok(ScramHash::Sha256),
        "SCRAM-SHA-512" => Ok(ScramHash::Sha512),
        _ => Err(format!(
            "the mechanism must be SCRAM-SHA-1, SCRAM-SHA-256 or SCRAM-SHA-512, not {mechanism:?}"
        )),
    }
}

/// A mechanism as it is written in files.
pub fn mechanism(hash: ScramHash) -> &'static str {
    match hash {
        ScramHash::Sha1 => "SCRAM-SHA-1",
        ScramHash::Sha256 => "SCRAM-SHA-256",
        ScramHash::Sha512 => "SCRAM-SHA-512",
        ScramHash::Unspecified => "unknown",
    }
}

/// A further line of the same account.
fn join(account: &mut ImportedUser, further: ImportedUser) -> Result<(), String> {
    let is_filled =
        |it: &IdentityChange| !it.add_roles.is_empty() || it.attributes.values().any(|value| !value.is_empty());
    let differs = further.identity != account.identity && further.identity.as_ref().is_some_and(is_filled);
    account.disabled |= further.disabled;
    match (&mut account.credentials, further.credentials) {
        _ if differs && account.jid == further.jid => Err(format!(
            "{} has other roles or attributes in its first line",
            account.jid
        )),
        (Some(Credentials::Keys(all)), Some(Credentials::Keys(more))) => {
            if all
                .keys
                .iter()
                .any(|keys| more.keys.iter().any(|more| more.hash == keys.hash))
            {
                return Err(format!("{} has keys for this mechanism already", account.jid));
            }
            all.keys.extend(more.keys);
            Ok(())
        }
        _ if account.jid != further.jid => Err(format!(
            "{} and {} are one account: their names differ only in letter case or in escapes",
            account.jid, further.jid
        )),
        (None, None) => Ok(()),
        _ => Err(format!("{} has two passwords", account.jid)),
    }
}

/// The encoding of a name such as `windows-1250`.
pub fn encoding(name: &str) -> Result<&'static Encoding, String> {
    let known = Encoding::for_label(name.as_bytes());
    known.ok_or_else(|| "no such encoding; windows-1252, windows-1250 and macintosh are some".to_owned())
}

/// An attribute as `NAME=VALUE`.
pub fn attribute(text: &str) -> Result<(String, String), String> {
    let (name, value) = text
        .split_once('=')
        .ok_or_else(|| format!("{text:?} is no attribute: write NAME=VALUE"))?;
    Ok((name.trim().to_owned(), value.trim().to_owned()))
}

#[cfg(test)]
mod tests {
    use heronry_proto::admin::{ExportedUser, UserCountReply};

    use super::*;

    const HEADER: &str = "jid,mechanism,iterations,salt,stored_key,server_key";

    /// Keys for SCRAM-SHA-1 and SCRAM-SHA-256 that can be some.
    const SHA1: &str = "SCRAM-SHA-1,4096,c2FsdHNhbHQ=,AAAAAAAAAAAAAAAAAAAAAAAAAAA=,AAAAAAAAAAAAAAAAAAAAAAAAAAA=";
    const SHA256: &str = "SCRAM-SHA-256,8192,c2FsdHNhbHQ=,AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=,AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=";

    /// The accounts and the bad lines of a file.
    fn read_so(text: &[u8], reading: Reading) -> Result<(Vec<ImportedUser>, Vec<BadLine>), String> {
        let mut accounts = Accounts::new(io::Cursor::new(text.to_vec()), reading)?;
        let (mut good, mut bad) = (Vec::new(), Vec::new());
        while let Some(account) = accounts.read_next()? {
            match account {
                Ok(account) => good.push(account),
                Err(line) => bad.push(line),
            }
        }
        Ok((good, bad))
    }

    fn read(text: impl AsRef<[u8]>) -> Result<(Vec<ImportedUser>, Vec<BadLine>), String> {
        read_so(text.as_ref(), Reading::default())
    }

    fn good(text: &str) -> Vec<ImportedUser> {
        let (good, bad) = read(text).unwrap();
        assert_eq!(bad, []);
        good
    }

    fn keys(account: &ImportedUser) -> Vec<(ScramHash, u32)> {
        match &account.credentials {
            Some(Credentials::Keys(set)) => set.keys.iter().map(|keys| (keys.hash(), keys.iterations)).collect(),
            other => panic!("{other:?}"),
        }
    }

    /// Addresses and passwords.
    fn passwords(accounts: &[ImportedUser]) -> Vec<(&str, &str)> {
        let password = |account: &'_ ImportedUser| match &account.credentials {
            Some(Credentials::Password(password)) => password.clone(),
            other => panic!("{other:?}"),
        };
        let named = accounts
            .iter()
            .map(|account| (account.jid.as_str(), password(account).leak() as &str));
        named.collect()
    }

    #[test]
    fn passwords_may_be_quoted() {
        let read = good("jid,password\na@localhost,\"p, \"\"q\"\"\"\nb@localhost,\" spaces \"\n");
        assert_eq!(
            passwords(&read),
            [("a@localhost", "p, \"q\""), ("b@localhost", " spaces ")]
        );
        assert_eq!(read[1].number, 3);
    }

    /// The same accounts, as Excel, LibreOffice, editors on three systems and people have saved or typed them.
    #[test]
    fn a_file_is_what_it_looks_like() {
        let clean = "jid,password\njuliet@x,w\u{f6}rd; 1\nromeo@x,\"a,b\"\n";
        let wanted = [("juliet@x", "w\u{f6}rd; 1"), ("romeo@x", "a,b")];
        let utf16 =
            |text: &str, to_bytes: fn(u16) -> [u8; 2]| -> Vec<u8> { text.encode_utf16().flat_map(to_bytes).collect() };
        let tabs = "jid\tpassword\r\njuliet@x\tw\u{f6}rd; 1\r\nromeo@x\ta,b\r\n";
        let text = [
            ("clean", clean.to_owned()),
            (
                "semicolons",
                "jid;password\njuliet@x;\"w\u{f6}rd; 1\"\nromeo@x;a,b\n".to_owned(),
            ),
            (
                "the separator said",
                "sep=;\njid;password\njuliet@x;\"w\u{f6}rd; 1\"\nromeo@x;a,b\n".to_owned(),
            ),
            ("tabs", tabs.to_owned()),
            ("a byte order mark", format!("\u{feff}{clean}")),
            ("Windows", clean.replace('\n', "\r\n")),
            ("an old Macintosh", clean.replace('\n', "\r")),
            ("capitals", clean.replace("jid,password", "JID,Password")),
            (
                "blanks in the header",
                clean.replace("jid,password", "jid ,password\u{a0}"),
            ),
            (
                "blanks after commas",
                clean.replace(",p", ", p").replace(",w", ", w").replace(",\"", ", \""),
            ),
            ("blanks around addresses", clean.replace("juliet@x", " juliet@x\u{a0}")),
            ("a title", format!("Accounts of the house,\n,\n{clean}")),
            ("notes above", format!("# Exported: today\n\n{clean}")),
            ("empty rows", clean.replace("\nr", "\n\n  \n,\nr") + "\n,,\n"),
            (
                "everything in quotes",
                "\"jid\",\"password\"\n\"juliet@x\",\"w\u{f6}rd; 1\"\n\"romeo@x\",\"a,b\"".to_owned(),
            ),
            (
                "other columns",
                "name,password,jid,\nJ,w\u{f6}rd; 1,juliet@x,\n\"R\nM\",\"a,b\",romeo@x\n".to_owned(),
            ),
        ];
        let mut files: Vec<(&str, Vec<u8>)> = text.into_iter().map(|(what, text)| (what, text.into())).collect();
        files.push((
            "Unicode text of Excel",
            utf16(&format!("\u{feff}{tabs}"), u16::to_le_bytes),
        ));
        files.push((
            "UTF-16, big end first",
            utf16(&format!("\u{feff}{clean}"), u16::to_be_bytes),
        ));
        files.push(("Windows-1252", WINDOWS_1252.encode(clean).0.into_owned()));
        for (what, file) in files {
            let (good, bad) = read(file).unwrap_or_else(|error| panic!("{what}: {error}"));
            assert_eq!(bad, [], "{what}");
            assert_eq!(passwords(&good), wanted, "{what}");
        }
    }

    #[test]
    fn what_may_mean_two_things_is_refused_until_somebody_says_which() {
        let refused = |row: &[u8], reading, problem: &str| {
            let (good, bad) = read_so(&[b"jid,password\n", row, b"\nb@x,p\n"].concat(), reading).unwrap();
            assert_eq!((good.len(), bad.len(), bad[0].line), (1, 1, 2), "{row:?}");
            assert!(bad[0].problem.contains(problem), "{bad:?}");
        };
        let taken = |row: &[u8], reading, password: &str| {
            let (good, bad) = read_so(&[b"jid,password\n", row].concat(), reading).unwrap();
            assert_eq!((passwords(&good), bad), (vec![("a@x", password)], vec![]), "{row:?}");
        };
        let nothing = Reading::default();
        let blanks = |blanks| Reading {
            blanks: Some(blanks),
            ..nothing
        };
        for row in ["a@x, p", "a@x,p ", "a@x,p\u{a0}"] {
            refused(row.as_bytes(), nothing, "begins or ends with a blank");
            taken(row.as_bytes(), blanks(Blanks::Remove), "p");
        }
        taken(b"a@x, p", blanks(Blanks::Keep), " p");
        taken(b"a@x, \"p\"", nothing, "p");
        // In Prague it is another letter than in Paris.
        let page = |encoding| Reading {
            encoding: Some(encoding),
            ..nothing
        };
        refused(b"a@x,p\xe8re", nothing, "--encoding windows-1252");
        taken(b"a@x,p\xe8re", page(WINDOWS_1252), "p\u{e8}re");
        taken(b"a@x,p\xe8re", page(WINDOWS_1250), "p\u{10d}re");
        for row in ["a@x,1.23457E+12", "a@x,\"1,5E+9\"", "a@x,#NAME?"] {
            if row.contains('"') {
                taken(row.as_bytes(), nothing, "1,5E+9");
            } else {
                refused(row.as_bytes(), nothing, "the spreadsheet");
            }
        }
        refused("a@x,p\u{fffd}".as_bytes(), nothing, "was lost");
    }

    #[test]
    fn lines_of_one_account_are_one_account() {
        let text = format!("{HEADER}\na@x,{SHA1}\nA@X,{SHA256}\nb@x,{SHA1}\n");
        let read = good(&text);
        assert_eq!(read.len(), 2);
        assert_eq!(keys(&read[0]), [(ScramHash::Sha1, 4096), (ScramHash::Sha256, 8192)]);
        assert_eq!(keys(&read[1]), [(ScramHash::Sha1, 4096)]);
    }

    #[test]
    fn a_bad_line_is_named_and_the_others_are_taken() {
        let keys = |bad: &str| format!("{HEADER}\na@x,{SHA1}\n{bad}\nb@x,{SHA1}\n");
        let passwords = |bad: &str| format!("jid,password\na@x,p\n{bad}\nb@x,p\n");
        let cases = [
            (passwords("a@x,q"), "a@x has two passwords"),
            (
                passwords("A@x,q"),
                "a@x and A@x are one account: their names differ only in letter case or in escapes",
            ),
            (
                passwords("#@x,q"),
                "no account can be named \"#\": the name is a wildcard of MQTT",
            ),
            (passwords("c@x"), "it has 1 fields, the header has 2"),
            (passwords("c@x,p,q"), "it has 3 fields, the header has 2"),
            (passwords("c@x,"), "the password is empty"),
            (
                passwords("c@x,\"p\tq\""),
                "the password has a character that passwords must not have (RFC 8265 section 4.2)",
            ),
            (
                passwords("c@x,\"p"),
                "a quote is opened and not closed in the same line, and no line ends within an address, a password or a key",
            ),
            (passwords("x,p"), "\"x\" is a domain: write NAME@x"),
            (
                passwords("p.8,p"),
                "\"p.8\" is read as a domain: write NAME@p.8, or p.8@DOMAIN for a name with a dot",
            ),
            (
                keys(&format!("c@x,{}", SHA1.replace("SCRAM-SHA-1", "PLAIN"))),
                "the mechanism must be SCRAM-SHA-1, SCRAM-SHA-256 or SCRAM-SHA-512, not \"PLAIN\"",
            ),
            (keys(&format!("c@x,{}", SHA1.replace("c2", "!"))), "salt is not base64"),
            (
                keys(&format!("c@x,{}", SHA1.replace("4096", "many"))),
                "iterations: invalid digit found in string",
            ),
            (keys(&format!("a@x,{SHA1}")), "a@x has keys for this mechanism already"),
        ];
        for (text, problem) in cases {
            let (good, bad) = read(&text).unwrap();
            let problem = problem.to_owned();
            assert_eq!(bad, [BadLine { line: 3, problem }]);
            let names: Vec<_> = good.iter().map(|account| account.jid.as_str()).collect();
            assert_eq!(names, ["a@x", "b@x"], "{text}");
        }
        let (_, bad) = read("jid,password\na@x,p\nb@x,p\na@x,q\n").unwrap();
        let problem = "a@x is in the file before; all lines of an account must be together".to_owned();
        assert_eq!(bad, [BadLine { line: 4, problem }]);
        let (_, bad) = read(keys(&format!("c@x,{}", SHA1.replace("SHA-1", "SHA-256")))).unwrap();
        assert!(
            bad[0].problem.starts_with("the keys for SHA-256 cannot be used: "),
            "{bad:?}"
        );
    }

    #[test]
    fn a_file_needs_a_header_that_is_known() {
        for (text, problem) in [
            ("", "there is none in the first 50 lines"),
            ("a@x,p\n", "there is none in the first 50 lines"),
            (
                "\njid\na@x\n",
                "line 2 has jid, and none of password, mechanism, hash, roles and attribute.NAME",
            ),
            ("password\np\n", "line 1 has password, and no jid"),
            ("jid,mechanism,salt\n", "line 1 has no iterations"),
        ] {
            let said = read(text).unwrap_err();
            let rest = said.strip_prefix(
                "the header must be jid,password or jid,mechanism,iterations,salt,stored_key,server_key; ",
            );
            assert_eq!(rest, Some(problem), "{said}");
        }
        assert_eq!(
            read("jid,password,password\n").unwrap_err(),
            "the header in line 1 has password twice"
        );
        assert_eq!(read("jid,password\n").unwrap(), (Vec::new(), Vec::new()));
    }

    #[test]
    fn columns_that_are_ignored_are_named() {
        let many = format!("jid,password{}", ",x".repeat(13));
        for (header, ignored) in [
            ("JID;Password;Role;Attr: Site;Disabled;;", None),
            ("jid,password,disable,Rolse", Some("\"disable\", \"rolse\"".to_owned())),
            ("jid,password,salt", Some("\"salt\"".to_owned())),
            (&many, Some(format!("{}…", "\"x\", ".repeat(12)))),
        ] {
            let accounts = Accounts::new(io::Cursor::new(format!("{header}\n")), Reading::default()).unwrap();
            assert_eq!(
                accounts.warning(),
                ignored.map(|it| format!("these columns are ignored: {it}"))
            );
        }
    }

    #[test]
    fn roles_and_attributes_are_read_in_the_spellings_that_people_try() {
        for text in [
            "jid,roles,attribute.Site\nAA:BB@x,a b,Hall 1\n",
            "JID;Role;Attr: Site;password\nAA:BB@x; a, b ;Hall 1 ;\n",
            "jid,roles,attributes\nAA:BB@x,a;b,Site=Hall 1\n",
            "jid,hash,roles,attribute_Site\nAA:BB@x,,\"a,b\",Hall 1\n",
        ] {
            let account = good(text).remove(0);
            let change = account.identity.unwrap();
            assert_eq!((account.jid.as_str(), account.credentials), ("AA:BB@x", None), "{text}");
            assert_eq!(change.add_roles, ["a", "b"], "{text}");
            assert_eq!(
                Vec::from_iter(change.attributes),
                [("Site".to_owned(), "Hall 1".to_owned())],
                "{text}"
            );
        }
        let (_, bad) = read("jid,hash\na@x,$7$101$cut\n").unwrap();
        assert!(bad[0].problem.starts_with("the hash is damaged"), "{bad:?}");
    }

    #[test]
    fn what_is_written_is_read_back() {
        let of = |hash: ScramHash, bytes: usize, byte: u8| ScramKeys {
            hash: hash.into(),
            iterations: 4096 + u32::from(byte),
            salt: vec![byte; 8].into(),
            stored_key: vec![byte; bytes].into(),
            server_key: vec![byte + 1; bytes].into(),
        };
        let user = |jid: &str, keys| ExportedUser {
            jid: jid.to_owned(),
            keys: Some(ScramKeySet { keys }),
            ..ExportedUser::default()
        };
        let users = [
            user("a@x", vec![of(ScramHash::Sha1, 20, 1), of(ScramHash::Sha512, 64, 2)]),
            user("q,;@x", vec![of(ScramHash::Sha256, 32, 3)]),
        ];
        let mut file = csv::WriterBuilder::new().has_headers(false).from_writer(Vec::new());
        let count = UserCountReply::default();
        file.write_record(writing::header(&count)).unwrap();
        for user in &users {
            writing::write(user, &count, &mut file).unwrap();
        }
        let (read, bad) = read(file.into_inner().unwrap()).unwrap();
        assert_eq!(bad, []);
        let read: Vec<_> = read.into_iter().map(|user| (user.jid, user.credentials)).collect();
        let written = users.map(|user| (user.jid, user.keys.map(Credentials::Keys)));
        assert_eq!(read, written);
    }

    #[test]
    fn an_account_is_disabled_only_by_a_cell_that_says_so() {
        let (read, bad) = read("jid,Disabled\na@x,yes\nb@x, TRUE\nc@x,1\nd@x,\ne@x,No\nf@x,soon\n").unwrap();
        let disabled = Vec::from_iter(read.iter().map(|user| user.disabled));
        assert_eq!((disabled, bad.len()), (vec![true, true, true, false, false], 1));
    }

    #[test]
    fn a_domain_completes_names_and_refuses_the_accounts_of_others() {
        let file = io::Cursor::new("jid,password\nAnn.B,a\nbob@X.org,b\ncy@y.org,c\n,d\nann.b@x.org,e\n");
        let mut accounts = Accounts::new(file, Reading::default())
            .unwrap()
            .within(BareJid::new(None, "x.org").ok());
        let all = std::iter::from_fn(|| accounts.read_next().unwrap());
        let mut all = Vec::from_iter(all.map(|it| it.map_or_else(|bad| bad.line.to_string(), |user| user.jid)));
        all.sort();
        assert_eq!(all, ["4", "5", "6", "Ann.B@x.org", "bob@x.org"]);
    }
}
