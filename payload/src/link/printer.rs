//! The printer of a message, with all types that it uses, as one `.proto` file.
//!
//! The file has the package of the message. The types of each other package are nested in a message, such as
//! `common_package`, since the values of their enums could collide. Names of types do not appear in a payload's JSON.

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::{EnumDescriptor, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor};

use crate::schema::proto::{MESSAGE_MARK, is_well_known, qualified};

/// The types at the top of their files, by package and name.
type Types = BTreeMap<String, BTreeMap<String, Kind>>;

struct Printer<'a> {
    package: &'a str,
    /// Only proto3 has fields without presence, and only proto2 has required ones.
    is_proto3: bool,
    text: String,
    depth: usize,
    warnings: Vec<String>,
}

/// The file, and clauses about what it cannot express.
pub(super) fn print(root: &MessageDescriptor) -> (String, Vec<String>) {
    let (types, imports, is_proto3) = used_by(root);
    let mut out = Printer {
        package: root.package_name(),
        is_proto3,
        text: format!("{MESSAGE_MARK}{}\n", root.full_name()),
        depth: 0,
        warnings: Vec::new(),
    };
    out.line(format!("syntax = \"proto{}\";", if is_proto3 { 3 } else { 2 }));
    if !out.package.is_empty() {
        out.line(format!("package {};", root.package_name()));
    }
    imports.iter().for_each(|name| out.line(format!("import \"{name}\";")));
    for (package, types) in &types {
        let all = |out: &mut Printer<'_>| types.values().for_each(|kind| out.definition(kind));
        match out.wrapper(package) {
            Some(wrapper) => out.block(format!("message {wrapper}"), all),
            None => all(&mut out),
        }
    }
    (out.text, out.warnings)
}

/// The types and the well-known files that a message needs, and whether any field lacks presence.
fn used_by(root: &MessageDescriptor) -> (Types, BTreeSet<String>, bool) {
    let (mut types, mut imports, mut has_implicit) = (Types::new(), BTreeSet::new(), false);
    let (mut pending, mut seen) = (vec![Kind::Message(root.clone())], BTreeSet::new());
    while let Some(kind) = pending.pop() {
        let Some((file, name)) = file_and_name(&kind) else {
            continue;
        };
        if !seen.insert(qualified(file.package_name(), &name)) {
            continue;
        }
        if is_well_known(file.name()) {
            imports.insert(file.name().to_owned());
            continue;
        }
        if let Kind::Message(message) = &kind {
            let is_implicit = |it: FieldDescriptor| !it.supports_presence() && !it.is_list() && !it.is_map();
            has_implicit |= !message.is_map_entry() && message.fields().any(is_implicit);
            pending.extend(message.fields().map(|field| field.kind()));
            pending.extend(message.child_messages().map(Kind::Message));
        }
        match name.rsplit_once('.') {
            Some((outer, _)) => {
                let outer = root
                    .parent_pool()
                    .get_message_by_name(&qualified(file.package_name(), outer));
                pending.extend(outer.map(Kind::Message));
            }
            None => {
                let of_package = types.entry(file.package_name().to_owned()).or_default();
                of_package.insert(name, kind);
            }
        }
    }
    (types, imports, has_implicit)
}

/// The file of a message or an enum, and its name in the package.
fn file_and_name(kind: &Kind) -> Option<(FileDescriptor, String)> {
    let (file, full_name) = match kind {
        Kind::Message(it) => (it.parent_file(), it.full_name()),
        Kind::Enum(it) => (it.parent_file(), it.full_name()),
        _ => return None,
    };
    let name = full_name
        .strip_prefix(file.package_name())?
        .trim_start_matches('.')
        .to_owned();
    Some((file, name))
}

impl Printer<'_> {
    fn definition(&mut self, kind: &Kind) {
        match kind {
            Kind::Message(it) => self.block(format!("message {}", it.name()), |out| out.message_body(it)),
            Kind::Enum(it) => self.block(format!("enum {}", it.name()), |out| out.enum_body(it)),
            _ => {}
        }
    }

    fn message_body(&mut self, message: &MessageDescriptor) {
        // A map or a group defines its own message.
        let groups = Vec::from_iter(message.fields().filter(FieldDescriptor::is_group).map(|it| it.kind()));
        let nested = message
            .child_messages()
            .filter(|it| !it.is_map_entry())
            .map(Kind::Message);
        for kind in nested.chain(message.child_enums().map(Kind::Enum)) {
            if !groups.contains(&kind) {
                self.definition(&kind);
            }
        }
        for field in message.fields() {
            if field.containing_oneof().is_none_or(|oneof| oneof.is_synthetic()) {
                let label = self.label(&field);
                self.field(label, &field);
            }
        }
        for oneof in message.oneofs().filter(|oneof| !oneof.is_synthetic()) {
            self.block(format!("oneof {}", oneof.name()), |out| {
                oneof.fields().for_each(|field| out.field("", &field));
            });
        }
    }

    fn label(&mut self, field: &FieldDescriptor) -> &'static str {
        if field.is_required() && self.is_proto3 {
            let name = field.full_name();
            self.warnings.push(format!(
                "{name} is required, which is not checked beside fields of proto3"
            ));
        }
        match field.supports_presence() {
            true if field.is_required() && !self.is_proto3 => "required ",
            true => "optional ",
            false if field.is_list() => "repeated ",
            false => "",
        }
    }

    fn field(&mut self, label: &str, field: &FieldDescriptor) {
        let (name, number) = (field.name(), field.number());
        match field.kind() {
            Kind::Message(group) if field.is_group() => {
                self.block(format!("{label}group {} = {number}", group.name()), |out| {
                    out.message_body(&group);
                });
            }
            Kind::Message(entry) if field.is_map() => {
                let [key, value] =
                    [entry.map_entry_key_field(), entry.map_entry_value_field()].map(|it| self.type_of(&it));
                self.line(format!("map<{key}, {value}> {name} = {number};"));
            }
            _ => self.line(format!("{label}{} {name} = {number};", self.type_of(field))),
        }
    }

    fn enum_body(&mut self, names: &EnumDescriptor) {
        let mut values = Vec::from_iter(
            names
                .enum_descriptor_proto()
                .value
                .iter()
                .map(|it| (it.name().to_owned(), it.number())),
        );
        if BTreeSet::from_iter(values.iter().map(|(_, number)| number)).len() < values.len() {
            self.line("option allow_alias = true;".to_owned());
        }
        if self.is_proto3 {
            // There the first value must be 0, which an enum of proto2 may have elsewhere, or lack.
            values.extend(names.get_value(0).is_none().then(|| (format!("{}_0", names.name()), 0)));
            values.sort_by_key(|(_, number)| *number != 0);
        }
        values
            .iter()
            .for_each(|(name, number)| self.line(format!("{name} = {number};")));
    }

    fn type_of(&self, field: &FieldDescriptor) -> String {
        match file_and_name(&field.kind()) {
            Some((file, name)) if is_well_known(file.name()) => format!(".{}", qualified(file.package_name(), &name)),
            Some((file, name)) => {
                let inner = qualified(&self.wrapper(file.package_name()).unwrap_or_default(), &name);
                format!(".{}", qualified(self.package, &inner))
            }
            None => {
                let scalar = field.field_descriptor_proto().r#type().as_str_name();
                scalar.trim_start_matches("TYPE_").to_lowercase()
            }
        }
    }

    /// The message that has the types of another package.
    fn wrapper(&self, package: &str) -> Option<String> {
        (package != self.package).then(|| format!("{}_package", package.replace('.', "_")))
    }

    fn block(&mut self, head: String, body: impl FnOnce(&mut Self)) {
        self.line(head + " {");
        self.depth += 1;
        body(self);
        self.depth -= 1;
        self.line("}".to_owned());
    }

    fn line(&mut self, line: String) {
        self.text.extend(["  ".repeat(self.depth), line, "\n".to_owned()]);
    }
}
