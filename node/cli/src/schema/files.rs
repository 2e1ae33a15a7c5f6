//! The files of a schema on this machine, from which the text for the broker is linked.

use std::{
    cell::OnceCell,
    collections::{BTreeSet, VecDeque},
    fs::{self, File},
    io::{self, Read},
    path::{Path, PathBuf},
};

use heronry_node_admin::policy_file::FILE_BYTES_MAX;
use heronry_node_config::text_file;
use heronry_payload::{Linked, SchemaFiles};

use crate::{Failure, policy::name, printable};

/// The files and folders that are listed in a search.
const ENTRIES_MAX: usize = 200_000;

/// The places in which imports and references are resolved.
struct Places {
    /// Files, and folders with all that is below them.
    named: Vec<PathBuf>,
    /// The folder of a schema that was given as a file. It may be a home directory, so a search does not descend.
    beside: Option<PathBuf>,
    paths: OnceCell<Result<Vec<String>, String>>,
}

/// The schema in a file, a folder or a descriptor set, with what it uses from there and from `include`.
pub(super) fn link(source: &Path, include: &[PathBuf], message: &str) -> Result<Linked, Failure> {
    let mut places = Places {
        named: Vec::new(),
        beside: None,
        paths: OnceCell::new(),
    };
    for path in include {
        places
            .named
            .push(absolute(path).map_err(|error| unreadable(path, &error))?);
    }
    let linked = places
        .link(source, message)
        .map_err(|error| unreadable(source, &error))?;
    // It quotes names from files that others have written.
    linked.map_err(|sentence| Failure::refused(printable(&sentence)))
}

impl Places {
    fn link(mut self, source: &Path, message: &str) -> io::Result<Result<Linked, String>> {
        let (path, reader): (PathBuf, Box<dyn Read>) = match source {
            _ if source == Path::new("-") => (PathBuf::new(), Box::new(io::stdin())),
            _ if source.is_dir() => {
                let folder = absolute(source)?;
                self.named.push(folder.clone());
                return Ok(Linked::of_folder(&folder.to_string_lossy(), message, &self));
            }
            _ => (absolute(source)?, Box::new(File::open(source)?)),
        };
        let mut bytes = Vec::new();
        reader.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
        if bytes.len() > FILE_BYTES_MAX {
            return Err(io::Error::other(format!("it is longer than {FILE_BYTES_MAX} bytes")));
        }
        if bytes.starts_with(b"PK\x03\x04") {
            return Err(io::Error::other("it is a zip archive: unpack it, and name the folder"));
        }
        if let Some(linked) = Linked::of_descriptor_set(&bytes, message) {
            return Ok(linked);
        }
        let text = text_file::decode(&bytes[..], FILE_BYTES_MAX as u64)?;
        self.beside = path.parent().map(Path::to_owned);
        Ok(Linked::of_text(&path.to_string_lossy(), &text, message, &self))
    }

    /// Hidden files are skipped, such as the `._` copies of macOS, and so are folders that may not be read. A link to a
    /// folder is followed last, if that is inside and not listed yet, as in a ConfigMap.
    fn list(&self) -> Result<Vec<String>, String> {
        let (folders, mut files): (Vec<_>, Vec<_>) = self.named.iter().cloned().partition(|path| path.is_dir());
        let deep = folders.into_iter().map(|folder| (folder, true));
        let mut pending = VecDeque::from_iter(deep.chain(self.beside.clone().map(|folder| (folder, false))));
        let (mut entries, mut listed) = (0, BTreeSet::new());
        while let Some((folder, descends)) = pending.pop_front() {
            if !(folder.canonicalize()).is_ok_and(|real| self.has(&real) && listed.insert(real)) {
                continue;
            }
            let unlisted = |error: io::Error| format!("{} cannot be listed: {error}", folder.display());
            let listing = match fs::read_dir(&folder) {
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied && !self.named.contains(&folder) => {
                    continue;
                }
                listing => listing.map_err(unlisted)?,
            };
            for entry in listing {
                let path = entry.map_err(unlisted)?.path();
                entries += 1;
                if entries > ENTRIES_MAX {
                    return Err(format!(
                        "its folders have more than {ENTRIES_MAX} files: name smaller ones"
                    ));
                }
                match path.is_dir() {
                    _ if path
                        .file_name()
                        .is_some_and(|name| name.as_encoded_bytes().starts_with(b".")) => {}
                    false => files.push(path),
                    true if !descends => {}
                    true if path.is_symlink() => pending.push_back((path, true)),
                    true => pending.push_front((path, true)),
                }
            }
        }
        files.sort();
        files.dedup();
        Ok(files.iter().map(|path| path.to_string_lossy().into_owned()).collect())
    }

    fn has(&self, path: &Path) -> bool {
        self.named
            .iter()
            .chain(&self.beside)
            .any(|place| path.starts_with(place))
    }
}

impl SchemaFiles for Places {
    fn read(&self, path: &str) -> Result<Option<String>, String> {
        // The import of a lone file is a path from some folder above it. Any other way out is closed, also through a link,
        // or a schema could have a JSON file with secrets sent to the broker.
        let (file, is_proto) = (Path::new(path), path.ends_with(".proto"));
        if !(file.is_file() && (self.has(file) || (is_proto && self.beside.is_some()))) {
            return Ok(None);
        }
        let unread = |error: io::Error| format!("{path} cannot be read: {error}");
        let real = file.canonicalize().map_err(unread)?;
        if !(is_proto || self.has(&real) || self.named.iter().any(|named| named == file)) {
            return Err(format!(
                "{path} is a link to {}, which is outside its folders: give that to `--include`",
                real.display()
            ));
        }
        text_file::read(file, FILE_BYTES_MAX as u64).map(Some).map_err(unread)
    }

    fn paths(&self) -> Result<Vec<&str>, String> {
        let paths = self.paths.get_or_init(|| self.list()).as_ref().map_err(Clone::clone)?;
        Ok(paths.iter().map(String::as_str).collect())
    }
}

/// A path that exists, without `..`. A link to a file stays one, as in a ConfigMap, so that its neighbours are found.
fn absolute(path: &Path) -> io::Result<PathBuf> {
    match (fs::metadata(path)?.is_dir(), path.parent(), path.file_name()) {
        (false, Some(folder), Some(name)) => Ok(Path::new(".").join(folder).canonicalize()?.join(name)),
        _ => path.canonicalize(),
    }
}

fn unreadable(path: &Path, error: &io::Error) -> Failure {
    Failure::usage(format!("{} cannot be read: {error}", name(path)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_leaves_the_folder_of_its_schema_only_for_an_included_one() {
        let top = tempfile::tempdir().unwrap();
        let at = |path: &str| top.path().join(path);
        fs::create_dir(at("air")).unwrap();
        for (path, text) in [
            ("air/schema.json", r#"{"$ref": "../common.json"}"#),
            ("common.json", r#"{"maximum": 7}"#),
            ("air/a.proto", "import 'b.proto'; message A { optional B b = 1; }"),
            ("b.proto", "message B {}"),
        ] {
            fs::write(at(path), text).unwrap();
        }
        for (source, include, message, said) in [
            ("air/schema.json", None, "", "matches no file"),
            ("air/schema.json", Some("common.json"), "", r#"{"maximum":7}"#),
            ("air/schema.json", Some("air/.."), "", r#"{"maximum":7}"#),
            ("air/schema.json", Some("none"), "", "none cannot be read"),
            (".", None, "air/schema.json", r#"{"maximum":7}"#),
            ("air/a.proto", None, "", "message B {"),
            (".", None, "A", "message B {"),
            ("air", None, "A", "were not found: b.proto"),
        ] {
            let linked = link(&at(source), include.map(at).as_slice(), message);
            let text = linked.map_or_else(|failure| failure.sentence, |linked| linked.text);
            assert!(text.contains(said), "{source}: {text}");
        }
    }

    #[test]
    fn folders_are_read_as_they_are_saved_and_mounted() {
        let top = tempfile::tempdir().unwrap();
        let at = |path: &str| top.path().join(path);
        let utf_16 = |text: &str| Vec::from_iter(format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes));
        for (path, bytes) in [
            (
                "s/a.proto",
                utf_16("import 'b.proto';\r\nmessage A { optional B b = 1; }\r\n"),
            ),
            ("s/b.proto", "\u{feff}message B {}\r\n".into()),
            ("s/__MACOSX/._a.proto", b"\0\x05\x16\x07".into()),
            ("s/..data/air/schema.json", utf_16(r#"{"$ref": "../common.json"}"#)),
            ("s/..data/common.json", utf_16(r#"{"maximum": 7}"#)),
            ("s/leak.json", r#"{"$ref": "out/secret.json"}"#.into()),
            ("s/bell.json", r#"{"$ref": "\u0007.json"}"#.into()),
            ("s/\u{7}.json", "[".into()),
            ("home/secret.json", r#"{"token": "t"}"#.into()),
            ("s.zip", b"PK\x03\x04".into()),
        ] {
            fs::create_dir_all(at(path).parent().unwrap()).unwrap();
            fs::write(at(path), bytes).unwrap();
        }
        for (path, target) in [
            ("s/air", "..data/air"),
            ("s/common.json", "..data/common.json"),
            ("s/again", "."),
            ("s/out", "../home"),
        ] {
            std::os::unix::fs::symlink(target, at(path)).unwrap();
        }
        for (source, include, message, said) in [
            ("s", None, "A", "message B {"),
            ("s", None, "air/schema.json", r#"{"maximum":7}"#),
            ("s", None, "secret.json", "has no file"),
            ("s/leak.json", None, "", "outside its folders"),
            ("s/leak.json", Some("home"), "", "token"),
            ("s/bell.json", None, "", r"/\u{7}.json"),
            ("s.zip", None, "", "unpack it"),
        ] {
            let linked = link(&at(source), include.map(at).as_slice(), message);
            let text = linked.map_or_else(|failure| failure.sentence, |linked| linked.text);
            assert!(text.contains(said), "{source} {message}: {text}");
        }
    }
}
