//! `.proto` files. Nothing is fetched: Google's well-known types are built in, and any other import is empty. Custom
//! options, such as those of nanopb, are dropped, since they do not change the encoding.

use prost_reflect::prost_types::{DescriptorProto, EnumDescriptorProto, UninterpretedOption};
use prost_reflect::{Cardinality, Kind, MessageDescriptor};
use protox::file::{File, FileResolver, GoogleFileResolver};
use protox::{Compiler, Error};

/// The name under which the text is compiled. Errors have it before the number of their line.
const FILE: &str = "line";

/// Fields of a `oneof`. The decoder looks at all of them for each one that it reads.
const ONEOF_FIELDS_MAX: usize = 256;

/// The message with this full name, or with this name in the file's package; without a name, the only one at the top of
/// the file. The error is a clause.
pub(crate) fn message(text: &str, name: &str) -> Result<MessageDescriptor, String> {
    let unusable = |error: Error| {
        format!(
            "it is no usable .proto file: {}",
            format!("{error:?}").replacen("line:", "line ", 1)
        )
    };
    let mut file = File::from_source(FILE, text)
        .map_err(unusable)?
        .file_descriptor_proto()
        .clone();
    (file.service, file.extension) = (Vec::new(), Vec::new());
    strip(file.options.as_mut().map(|it| &mut it.uninterpreted_option));
    file.message_type.iter_mut().for_each(strip_message);
    file.enum_type.iter_mut().for_each(strip_enum);
    let mut compiler = Compiler::with_file_resolver(OneFile(File::from_file_descriptor_proto(file.clone())));
    let pool = compiler.open_file(FILE).map_err(unusable)?.descriptor_pool();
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
        .or_else(|| pool.get_message_by_name(&format!("{}.{name}", file.package())));
    found.ok_or_else(|| format!("it has no message {name:?}, only {}", names.join(", ")))
}

struct OneFile(File);

impl FileResolver for OneFile {
    fn open_file(&self, name: &str) -> Result<File, Error> {
        match name {
            FILE => Ok(self.0.clone()),
            _ => GoogleFileResolver::new()
                .open_file(name)
                .or_else(|_| File::from_source(name, "")),
        }
    }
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
