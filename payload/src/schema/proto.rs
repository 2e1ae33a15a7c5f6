//! `.proto` files. Nothing is fetched: Google's well-known types are built in, and a missing import is empty.
//! Custom options, such as those of nanopb, are dropped, since they do not change the encoding.

use std::collections::BTreeSet;
use std::fmt::Debug;

use prost_reflect::prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto, UninterpretedOption};
use prost_reflect::{Cardinality, DescriptorPool, Kind, MessageDescriptor};
use protox::file::{File, FileResolver as _, GoogleFileResolver};

/// The name of a text without a path. Errors have it before the number of their line.
pub(crate) const FILE: &str = "line";

/// Begins a linked file, and is followed by the name of its message.
pub(crate) const MESSAGE_MARK: &str = "// Linked by Heronry for the message ";

/// Files that import each other in a row.
const IMPORT_DEPTH_MAX: usize = 64;

/// Fields of a `oneof`. The decoder looks at all of them for each one that it reads.
const ONEOF_FIELDS_MAX: usize = 256;

/// Finds a file by the name of the importing one and of the import. The error is a clause.
pub(crate) type Importer<'a> = &'a dyn Fn(&str, &str) -> Result<Option<FileDescriptorProto>, String>;

/// Adds files to a pool, each after its imports.
struct Loader<'a> {
    importer: Importer<'a>,
    pool: DescriptorPool,
    /// The files whose imports are being added.
    open: Vec<String>,
    /// The imports that were not found. Often they only declare options.
    missing: Vec<String>,
}

/// A message of a text that imports only well-known types; see [`compile`].
pub(crate) fn message(text: &str, name: &str) -> Result<MessageDescriptor, String> {
    let marked = text.lines().next().and_then(|line| line.strip_prefix(MESSAGE_MARK));
    let name = marked.filter(|_| name.is_empty()).unwrap_or(name);
    compile(parse(FILE, text)?, name, &|_, _| Ok(None))
}

/// Parses proto2 or proto3. The error is a clause.
pub(crate) fn parse(name: &str, text: &str) -> Result<FileDescriptorProto, String> {
    File::from_source(name, text).map(Into::into).map_err(unusable)
}

/// The message with this full name, or with this name in the file's package; without a name, the only one at the top of
/// the file. The error is a clause.
pub(crate) fn compile(
    file: FileDescriptorProto,
    name: &str,
    importer: Importer<'_>,
) -> Result<MessageDescriptor, String> {
    let mut loader = Loader {
        importer,
        pool: DescriptorPool::new(),
        open: Vec::new(),
        missing: Vec::new(),
    };
    loader.add(file.clone())?;
    let pool = loader.pool;
    if pool
        .all_messages()
        .any(|message| message.oneofs().any(|oneof| oneof.fields().len() > ONEOF_FIELDS_MAX))
    {
        return Err(format!("a `oneof` has more than {ONEOF_FIELDS_MAX} fields"));
    }
    // The decoder relies on the form that `map<…>` gives to an entry.
    let is_entry = |entry: MessageDescriptor| {
        let is_key = |kind| {
            !matches!(
                kind,
                Kind::Float | Kind::Double | Kind::Bytes | Kind::Enum(_) | Kind::Message(_)
            )
        };
        entry.get_field(1).is_some_and(|key| is_key(key.kind()))
            && entry
                .get_field(2)
                .is_some_and(|value| value.cardinality() != Cardinality::Repeated)
    };
    if !pool
        .all_messages()
        .filter(MessageDescriptor::is_map_entry)
        .all(is_entry)
    {
        return Err("it sets `map_entry`: write `map<…>` instead".to_owned());
    }
    let names = Vec::from_iter(file.message_type.iter().map(DescriptorProto::name));
    let name = match (name, &names[..]) {
        (_, []) => return Err("it has no message".to_owned()),
        ("", [only]) => *only,
        ("", _) => return Err(format!("name the `message` that a payload is: {}", names.join(", "))),
        _ => name,
    };
    let found = pool
        .get_message_by_name(name)
        .or_else(|| pool.get_message_by_name(&qualified(file.package(), name)));
    found.ok_or_else(|| format!("it has no message {name:?}, only {}", names.join(", ")))
}

/// The full name of a type in a package, which may be empty.
pub(crate) fn qualified(package: &str, name: &str) -> String {
    match package {
        "" => name.to_owned(),
        _ => format!("{package}.{name}"),
    }
}

/// Whether a file is one of Google's that are built in.
pub(crate) fn is_well_known(name: &str) -> bool {
    GoogleFileResolver::new().open_file(name).is_ok()
}

impl Loader<'_> {
    fn add(&mut self, mut file: FileDescriptorProto) -> Result<(), String> {
        let name = file.name().to_owned();
        if self.open.contains(&name) || self.open.len() == IMPORT_DEPTH_MAX {
            return Err(format!(
                "its imports form a cycle or are too deep: {} -> {name}",
                self.open.join(" -> ")
            ));
        }
        if BTreeSet::from_iter(&file.dependency).len() < file.dependency.len() {
            return Err("it imports a file twice".to_owned());
        }
        self.open.push(name.clone());
        for import in &mut file.dependency {
            let imported = self.find(&name, import)?;
            imported.name().clone_into(import);
            if self.pool.get_file_by_name(import).is_none() {
                self.add(imported)?;
            }
        }
        self.open.pop();
        strip_file(&mut file);
        let added = self.pool.add_file_descriptor_proto(file).map_err(unusable);
        added.map_err(|why| match why.contains("is not defined") && !self.missing.is_empty() {
            true => format!(
                "{why}, and these imports were not found: {}; give their folder to `--include`, or build a descriptor \
                 set with `--include_imports`",
                self.missing.join(", ")
            ),
            false => why,
        })
    }

    fn find(&mut self, importer: &str, name: &str) -> Result<FileDescriptorProto, String> {
        if let Ok(well_known) = GoogleFileResolver::new().open_file(name) {
            return Ok(well_known.into());
        }
        Ok((self.importer)(importer, name)?.unwrap_or_else(|| {
            if self.pool.get_file_by_name(name).is_none() {
                self.missing.push(name.to_owned());
            }
            FileDescriptorProto {
                name: Some(name.to_owned()),
                ..FileDescriptorProto::default()
            }
        }))
    }
}

/// Only the debug form of an error has its line.
fn unusable(error: impl Debug) -> String {
    let error = format!("{error:?}");
    match error.strip_prefix("line:") {
        Some(place) => format!("it is no usable .proto file: line {place}"),
        None => format!("it is no usable .proto file: {error}"),
    }
}

fn strip_file(file: &mut FileDescriptorProto) {
    (file.service, file.extension) = (Vec::new(), Vec::new());
    strip(file.options.as_mut().map(|it| &mut it.uninterpreted_option));
    file.message_type.iter_mut().for_each(strip_message);
    file.enum_type.iter_mut().for_each(strip_enum);
}

fn strip_message(message: &mut DescriptorProto) {
    (message.extension, message.extension_range) = (Vec::new(), Vec::new());
    strip(message.options.as_mut().map(|it| &mut it.uninterpreted_option));
    for field in &mut message.field {
        strip(field.options.as_mut().map(|it| &mut it.uninterpreted_option));
    }
    message.oneof_decl.iter_mut().for_each(|oneof| oneof.options = None);
    message.nested_type.iter_mut().for_each(strip_message);
    message.enum_type.iter_mut().for_each(strip_enum);
}

fn strip_enum(names: &mut EnumDescriptorProto) {
    strip(names.options.as_mut().map(|it| &mut it.uninterpreted_option));
    names.value.iter_mut().for_each(|value| value.options = None);
}

/// A value in braces goes too: its parser has no bound on depth.
fn strip(options: Option<&mut Vec<UninterpretedOption>>) {
    if let Some(options) = options {
        options.retain(|option| option.aggregate_value.is_none() && !option.name.iter().any(|part| part.is_extension));
    }
}
