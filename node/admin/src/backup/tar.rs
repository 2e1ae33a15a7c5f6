//! A backup as one file: its directory in the tar format of POSIX (ustar), which `tar -x` unpacks.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Read, Write},
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _},
    path::Path,
};

use super::{file, manifest::MANIFEST};

const BLOCK: usize = 512;

const NAME: std::ops::Range<usize> = 0..100;
const SIZE: std::ops::Range<usize> = 124..136;
const CHECKSUM: std::ops::Range<usize> = 148..156;
const KIND: usize = 156;

/// The most entries of an archive: a backup has a file for each shard, and two more.
const ENTRIES_MAX: usize = 1 << 17;

/// The most bytes of a long name, or of the extended header that has one.
const EXTENSION_BYTES_MAX: u64 = 1 << 20;

type Header = [u8; BLOCK];

/// What entries say about the next one, whose header has no room for it.
#[derive(Default)]
struct Extension {
    path: Option<String>,
    size: Option<u64>,
}

impl Extension {
    /// Takes a long name of GNU tar, or the lines `LENGTH KEY=VALUE` of POSIX's extended header (pax).
    fn add(&mut self, kind: u8, content: &[u8]) {
        let content = String::from_utf8_lossy(content);
        if kind == b'L' {
            self.path = Some(content.trim_end_matches('\0').to_owned());
            return;
        }
        for record in content
            .lines()
            .filter_map(|line| line.split_once(' ')?.1.split_once('='))
        {
            match record {
                ("path", path) => self.path = Some(path.to_owned()),
                ("size", size) => self.size = size.parse().ok(),
                _ => {}
            }
        }
    }
}

/// Writes the files of a backup. The manifest comes last, so that an archive that has broken off is no backup.
pub(crate) fn pack(directory: &Path, out: &mut impl Write) -> io::Result<()> {
    let names = fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    let mut names: Vec<String> = names.collect::<io::Result<_>>()?;
    names.sort_by_cached_key(|name| (name == MANIFEST, name.clone()));
    for name in names {
        let mut file = File::open(directory.join(&name))?;
        let facts = file.metadata()?;
        out.write_all(&header(&name, facts.len(), facts.mtime().unsigned_abs()))?;
        io::copy(&mut file, out)?;
        out.write_all(&[0; BLOCK][..padding(facts.len())])?;
    }
    out.write_all(&[0; 2 * BLOCK])?;
    out.flush()
}

/// Puts the files of a backup into an empty directory, from whichever folder of the archive. Other entries are passed over.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`] or [`io::ErrorKind::UnexpectedEof`] for what is no whole archive, and
/// [`io::ErrorKind::AlreadyExists`] for one with several backups.
pub fn unpack(mut archive: impl Read, directory: &Path) -> io::Result<()> {
    let mut extension = Extension::default();
    for _ in 0..ENTRIES_MAX {
        let mut header = [0; BLOCK];
        archive.read_exact(&mut header)?;
        if header == [0; BLOCK] {
            return Ok(());
        }
        let size = number(&header[SIZE]).filter(|_| number(&header[CHECKSUM]) == Some(checksum(&header)));
        let size = size.ok_or_else(|| invalid("it is no tar archive, or is compressed"))?;
        let is_extension = matches!(header[KIND], b'L' | b'x');
        let own = if is_extension {
            Extension::default()
        } else {
            std::mem::take(&mut extension)
        };
        let (path, size) = (
            own.path.as_deref().unwrap_or_else(|| text(&header[NAME])),
            own.size.unwrap_or(size),
        );
        let name = path.rsplit('/').next().unwrap_or_default();
        let mut content = archive.by_ref().take(size);
        if is_extension {
            let mut bytes = Vec::new();
            content.by_ref().take(EXTENSION_BYTES_MAX).read_to_end(&mut bytes)?;
            extension.add(header[KIND], &bytes);
        } else if matches!(header[KIND], b'0' | 0) && (name == MANIFEST || file::is_ours(name)) {
            let mut options = OpenOptions::new();
            options.create_new(true).write(true).mode(0o600);
            io::copy(&mut content, &mut options.open(directory.join(name))?)?;
        }
        io::copy(&mut content, &mut io::sink())?;
        archive.read_exact(&mut [0; BLOCK][..padding(size)])?;
    }
    Err(invalid("it has more files than any backup"))
}

fn header(name: &str, size: u64, modified: u64) -> Header {
    let mut header = [0; BLOCK];
    let mut put = |at: usize, bytes: &[u8]| header[at..at + bytes.len()].copy_from_slice(bytes);
    put(NAME.start, name.as_bytes());
    // The mode, the owner and the group.
    put(NAME.end, b"0000600\x000000000\x000000000\x00");
    match size >> 33 {
        0 => put(SIZE.start, format!("{size:011o}").as_bytes()),
        // From 8 GiB on, a size is binary, as GNU tar and bsdtar write it.
        _ => put(SIZE.start, &[[0x80, 0, 0, 0].as_slice(), &size.to_be_bytes()].concat()),
    }
    put(SIZE.end, format!("{modified:011o}").as_bytes());
    put(KIND, b"0");
    put(257, b"ustar\x0000");
    let sum = format!("{:06o}\0 ", checksum(&header));
    header[CHECKSUM].copy_from_slice(sum.as_bytes());
    header
}

/// The sum of a header's bytes, in which those of the checksum count as blanks.
fn checksum(header: &Header) -> u64 {
    let counted = |(at, byte): (usize, &u8)| u64::from(if CHECKSUM.contains(&at) { b' ' } else { *byte });
    header.iter().enumerate().map(counted).sum()
}

fn number(field: &[u8]) -> Option<u64> {
    match field {
        [0x80, 0, 0, 0, binary @ ..] => binary.try_into().ok().map(u64::from_be_bytes),
        octal => u64::from_str_radix(text(octal).trim(), 8).ok(),
    }
}

fn text(field: &[u8]) -> &str {
    let bytes = field.split(|byte| *byte == 0).next().unwrap_or_default();
    str::from_utf8(bytes).unwrap_or_default()
}

const fn padding(size: u64) -> usize {
    (size.wrapping_neg() % BLOCK as u64) as usize
}

fn invalid(problem: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, problem)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_of_any_length_is_read_back() {
        for size in [0, 511, (8 << 30) - 1, 8 << 30, u64::MAX] {
            assert_eq!(number(&header("a", size, 0)[SIZE]), Some(size));
        }
    }

    #[test]
    fn only_files_of_a_backup_are_unpacked_and_only_into_the_directory() {
        let parent = tempfile::tempdir().unwrap();
        let directory = parent.path().join("in");
        fs::create_dir(&directory).unwrap();
        let entry = |name| [header(name, 1, 0), [b'x'; BLOCK]].concat();
        let archive = [entry("../manifest.json"), entry("notes.txt"), vec![0; BLOCK]].concat();
        unpack(&archive[..], &directory).unwrap();
        assert_eq!(fs::read(directory.join(MANIFEST)).unwrap(), b"x");
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 1);
        assert_eq!(fs::read_dir(parent.path()).unwrap().count(), 1);
        let failure = |archive: &[u8]| unpack(archive, tempfile::tempdir().unwrap().path()).unwrap_err().kind();
        assert_eq!(failure(&archive[..BLOCK + 1]), io::ErrorKind::UnexpectedEof);
        let two = [entry("monday/manifest.json"), entry("tuesday/manifest.json")].concat();
        assert_eq!(failure(&two), io::ErrorKind::AlreadyExists);
    }
}
