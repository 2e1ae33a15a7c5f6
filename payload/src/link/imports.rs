//! Imports of `.proto` files, which are found among source files or in a descriptor set.

use prost::Message as _;
use prost_reflect::prost_types::{FileDescriptorProto, FileDescriptorSet};

use super::{Language, Linked, SchemaFiles, best, depth, editions, listed, printer};
use crate::schema::proto::{self, FILE, Importer, is_well_known, qualified};

/// Links a message of the source file at a path.
pub(super) fn link_source(path: &str, text: &str, message: &str, files: &dyn SchemaFiles) -> Result<Linked, String> {
    let root = editions::parse(if path.is_empty() { FILE } else { path }, text)?;
    link(root, message, &|importer, name| imported(importer, name, files))
}

/// Links a message of a descriptor set; `None` if the bytes are not one.
pub(super) fn link_set(bytes: &[u8], message: &str) -> Option<Result<Linked, String>> {
    let set = FileDescriptorSet::decode(bytes).ok()?.file;
    if set.is_empty() || !set.iter().all(|file| file.name().ends_with(".proto")) {
        return None;
    }
    // The decoder drops the features of a descriptor, without which its fields would be misread.
    let usable = |file: &FileDescriptorProto| match file.syntax() {
        "editions" => Err(format!(
            "{} uses editions, which are not read from a descriptor set: give the .proto files instead",
            file.name()
        )),
        _ => Ok(file.clone()),
    };
    let importer = |_: &str, name: &str| set.iter().find(|file| file.name() == name).map(usable).transpose();
    Some(defining(message, &set).and_then(|root| link(usable(root)?, message, &importer)))
}

/// The one of these source files that defines a message.
pub(super) fn path_of(message: &str, paths: &[&str], files: &dyn SchemaFiles) -> Result<String, String> {
    let (mut parsed, mut faults) = (Vec::new(), Vec::new());
    for path in paths {
        match files
            .read(path)
            .and_then(|text| editions::parse(path, &text.unwrap_or_default()))
        {
            Ok(file) => parsed.push(file),
            Err(fault) => faults.push(fault),
        }
    }
    match (defining(message, &parsed), faults.first()) {
        (Ok(file), _) => Ok(file.name().to_owned()),
        (Err(why), Some(fault)) => Err(format!("{why}; a file was skipped, as {fault}")),
        (Err(why), None) => Err(why),
    }
}

fn link(root: FileDescriptorProto, message: &str, importer: Importer<'_>) -> Result<Linked, String> {
    let message = proto::compile(root, message, importer)?;
    let (text, warnings) = printer::print(&message);
    Linked::checked(text, &Language::Proto, message.full_name(), warnings)
}

/// The file that an import names. Its path starts at a folder above the importer, or at any that is searched.
fn imported(importer: &str, name: &str, files: &dyn SchemaFiles) -> Result<Option<FileDescriptorProto>, String> {
    let end = format!("/{name}");
    let above = Vec::from_iter(
        importer
            .rmatch_indices('/')
            .map(|(at, _)| format!("{}{end}", &importer[..at])),
    );
    let mut searched = files.paths()?;
    searched.retain(|path| path.ends_with(&end) && *path != importer);
    let searched = best(searched, |path| (!above.iter().any(|it| it == path), depth(path)));
    if searched.len() > 1 {
        return Err(format!("the import {name:?} could be any of {}", listed(searched)));
    }
    let above = above.iter().map(String::as_str).filter(|path| *path != importer);
    for path in searched.into_iter().chain(above) {
        if let Some(text) = files.read(path)? {
            return editions::parse(path, &text).map(Some);
        }
    }
    Ok(None)
}

/// The file that has a message, by its full name or else by its name in the package. The only message needs no name.
fn defining<'f>(wanted: &str, files: &'f [FileDescriptorProto]) -> Result<&'f FileDescriptorProto, String> {
    let own = files.iter().filter(|file| !is_well_known(file.name()));
    let messages = own.flat_map(|file| file.message_type.iter().map(move |message| (file, message.name())));
    let all = Vec::from_iter(messages.map(|(file, name)| (file, name, qualified(file.package(), name))));
    let is_wanted = |name: &str| {
        let nested = wanted.strip_prefix(name);
        wanted.is_empty() || nested.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    };
    let mut found = Vec::from_iter(all.iter().filter(|(_, _, full)| is_wanted(full)));
    if found.is_empty() {
        found.extend(all.iter().filter(|(_, name, _)| is_wanted(name)));
    }
    match found[..] {
        [(file, ..)] => Ok(*file),
        [] => match all
            .iter()
            .max_by_key(|(_, name, _)| (strsim::jaro(name, wanted) * 1e3) as u32)
        {
            Some((.., nearest)) => Err(format!("it has no message {wanted:?}: did you mean {nearest}?")),
            None => Err("it has no message".to_owned()),
        },
        _ if wanted.is_empty() => Err(format!(
            "name the `message` that a payload is: {}",
            listed(found.iter().map(|(.., full)| full))
        )),
        _ => Err(format!(
            "the message {wanted:?} is ambiguous: {}",
            listed(found.iter().map(|(file, _, full)| format!("{full} in {}", file.name())))
        )),
    }
}
