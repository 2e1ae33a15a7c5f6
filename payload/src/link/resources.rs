//! Resources of JSON Schema: the files and the subschemas with an `$id`, and the place to which a `$ref` leads
//! (2020-12 core §8.2, §9.1).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use jsonschema::Draft;
use percent_encoding::percent_decode_str;
use serde_json::Value;

use super::{SchemaFiles, best, language, listed};
use crate::invalid::step;

/// The files that references have led to.
pub(super) struct Resources<'a> {
    files: &'a dyn SchemaFiles,
    /// That of a file without `$schema`.
    draft: Draft,
    /// The file at which a check begins.
    first: Rc<File>,
    loaded: BTreeMap<String, Rc<File>>,
    /// The URIs of the resources in each file that is searched. They are read when the first is needed.
    catalog: Option<BTreeMap<&'a str, Vec<String>>>,
    pub(super) warnings: BTreeSet<String>,
}

/// A value in a file.
pub(super) struct Place {
    file: Rc<File>,
    pub(super) pointer: String,
}

struct File {
    path: String,
    json: Value,
    /// By their pointers. The whole file is one.
    resources: BTreeMap<String, Resource>,
}

struct Resource {
    uri: String,
    draft: Draft,
    /// Pointers from the resource, by name.
    anchors: BTreeMap<String, String>,
}

impl<'a> Resources<'a> {
    /// Begins with one file, and returns its root too. Errors are clauses.
    pub(super) fn new(path: &str, text: &str, files: &'a dyn SchemaFiles) -> Result<(Self, Place), String> {
        let file = Rc::new(File::new(path, text, Draft::default())?);
        let root = Place::root(Rc::clone(&file));
        let resources = Self {
            files,
            draft: root.draft(),
            first: Rc::clone(&file),
            loaded: BTreeMap::from([(path.to_owned(), file)]),
            catalog: None,
            warnings: BTreeSet::new(),
        };
        Ok((resources, root))
    }

    /// The target of a reference that is written at a place.
    pub(super) fn resolve(&mut self, from: &Place, reference: &str) -> Result<Place, String> {
        let (address, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let mut target = self.resource(from, address)?;
        let fragment = percent_decode_str(fragment).decode_utf8_lossy();
        let inner = match fragment.is_empty() || fragment.starts_with('/') {
            true => Some(fragment.into_owned()),
            false => target.resource().1.anchors.get(&*fragment).cloned(),
        };
        let inner = inner.filter(|inner| target.value().pointer(inner).is_some());
        let inner = inner.ok_or_else(|| format!("the target of {reference:?} does not exist{}", target.in_file()))?;
        target.pointer += &inner;
        Ok(target)
    }

    /// The same for a `$dynamicRef` or `$recursiveRef`, which leads to the outermost resource with its anchor (2020-12 core
    /// §8.2.3.2). That is certain only if it is the first.
    pub(super) fn resolve_dynamic(&mut self, from: &Place, reference: &str) -> Result<Place, String> {
        let name = reference.split_once('#').unwrap_or_default().1;
        let has_anchor = |place: &Place| match name {
            "" => place.value()["$recursiveAnchor"].as_bool() == Some(true),
            _ => place.value()["$dynamicAnchor"].as_str() == Some(name),
        };
        let target = self.resolve(from, reference)?;
        if !has_anchor(&target) {
            return Ok(target);
        }
        let outermost = self.resolve(&Place::root(Rc::clone(&self.first)), &format!("#{name}"));
        outermost.ok().filter(has_anchor).ok_or_else(|| {
            format!(
                "the dynamic reference {reference:?}{} has no anchor in the first file: write `$ref` instead",
                from.in_file()
            )
        })
    }

    fn resource(&mut self, from: &Place, address: &str) -> Result<Place, String> {
        // UDMI and other users of Java write `file:state.json` for the file beside.
        let address = address
            .strip_prefix("file:")
            .filter(|it| !it.starts_with("//"))
            .unwrap_or(address);
        let (pointer, base) = from.resource();
        if address.is_empty() {
            return Ok(Place {
                file: Rc::clone(&from.file),
                pointer: pointer.clone(),
            });
        }
        let uri = joined(&base.uri, address);
        if let Some(own) = Place::of_uri(&from.file, &uri) {
            return Ok(own);
        }
        if !has_scheme(address)
            && let Some(beside) = self.load(&joined(
                &from.file.path,
                &percent_decode_str(address).decode_utf8_lossy(),
            ))?
        {
            return Ok(Place::root(beside));
        }
        let found = match self.search(&uri, &from.file.path)?[..] {
            [] => None,
            [path] => self.load(path)?,
            ref several => return Err(format!("{address:?} could be any of {}", listed(several))),
        };
        let file = found.ok_or_else(|| {
            format!(
                "the reference to {address:?}{} matches no file, and nothing is fetched: \
                 give the folder that has it to `--include`",
                from.in_file()
            )
        })?;
        Ok(Place::of_uri(&file, &uri).unwrap_or_else(|| {
            let warning = format!(
                "{address} is read from {}, which has that name but not that `$id`",
                file.path
            );
            self.warnings.insert(warning);
            Place::root(file)
        }))
    }

    /// The files with a URI as an `$id`, or else with its name, since published schemas often have another `$id` than
    /// their address. Of several, those whose path ends most like the URI.
    fn search(&mut self, uri: &str, referrer: &str) -> Result<Vec<&'a str>, String> {
        let (files, draft) = (self.files, self.draft);
        let uris_in = |path: &str| {
            let file = File::new(path, &files.read(path).ok()??, draft).ok()?;
            Some(Vec::from_iter(file.resources.into_values().map(|it| it.uri)))
        };
        let catalog = match &mut self.catalog {
            Some(catalog) => catalog,
            none => {
                let paths = files.paths()?.into_iter().filter(|path| path.ends_with(".json"));
                none.insert(paths.map(|path| (path, uris_in(path).unwrap_or_default())).collect())
            }
        };
        let shared = |path: &str| {
            path.rsplit('/')
                .zip(uri.rsplit('/'))
                .take_while(|(a, b)| a == b)
                .count()
        };
        let identified = catalog.iter().filter(|(_, uris)| uris.iter().any(|it| it == uri));
        let mut found = Vec::from_iter(identified.map(|(path, _)| *path));
        if found.is_empty() {
            // The name alone says too little if every schema has it, or if the referring file has.
            let needed = |path: &str| 1 + usize::from(path == referrer || path.ends_with("/schema.json"));
            found.extend(catalog.keys().copied().filter(|path| shared(path) >= needed(path)));
        }
        Ok(best(found, |path| Reverse(shared(path))))
    }

    fn load(&mut self, path: &str) -> Result<Option<Rc<File>>, String> {
        if !self.loaded.contains_key(path)
            && let Some(text) = self.files.read(path)?
        {
            let file = File::new(path, &text, self.draft).map_err(|why| format!("it refers to {path}, and {why}"))?;
            self.loaded.insert(path.to_owned(), Rc::new(file));
        }
        Ok(self.loaded.get(path).cloned())
    }
}

impl Place {
    pub(super) fn value(&self) -> &Value {
        self.file.json.pointer(&self.pointer).unwrap_or(&Value::Null)
    }

    pub(super) fn path(&self) -> &str {
        &self.file.path
    }

    pub(super) fn draft(&self) -> Draft {
        self.resource().1.draft
    }

    pub(super) fn child(&self, name: &str) -> Self {
        Self {
            file: Rc::clone(&self.file),
            pointer: self.pointer.clone() + &step(name),
        }
    }

    /// The words ` in PATH`, if its file has a path.
    pub(super) fn in_file(&self) -> String {
        match self.path() {
            "" => String::new(),
            path => format!(" in {path}"),
        }
    }

    const fn root(file: Rc<File>) -> Self {
        Self {
            file,
            pointer: String::new(),
        }
    }

    fn of_uri(file: &Rc<File>, uri: &str) -> Option<Self> {
        let (pointer, _) = file.resources.iter().find(|(_, resource)| resource.uri == uri)?;
        Some(Self {
            file: Rc::clone(file),
            pointer: pointer.clone(),
        })
    }

    /// The innermost resource that has it, with the pointer of that.
    fn resource(&self) -> (&String, &Resource) {
        let outer = self.pointer.rmatch_indices('/').map(|(at, _)| &self.pointer[..at]);
        let mut pointers = std::iter::once(self.pointer.as_str()).chain(outer);
        let found = pointers.find_map(|pointer| self.file.resources.get_key_value(pointer));
        found.expect("the whole file is a resource")
    }
}

impl File {
    fn new(path: &str, text: &str, draft: Draft) -> Result<Self, String> {
        language(text)?;
        let json = serde_json::from_str(text).map_err(|error| {
            let line = text.lines().nth(error.line().saturating_sub(1)).unwrap_or_default();
            match line.as_bytes().get(error.column().saturating_sub(1)) {
                Some(b'/') => format!("it has a comment in line {}, which JSON does not allow", error.line()),
                _ => format!("it is no JSON: {error}"),
            }
        })?;
        let mut resources = BTreeMap::new();
        index(&json, "", path, draft, &mut resources)?;
        Ok(Self {
            path: path.to_owned(),
            json,
            resources,
        })
    }
}

/// Adds the resources in a subschema. The parser of JSON bounds the recursion.
fn index(
    schema: &Value,
    pointer: &str,
    base: &str,
    outer: Draft,
    resources: &mut BTreeMap<String, Resource>,
) -> Result<(), String> {
    let draft = outer.detect(schema);
    if draft == Draft::Unknown {
        let dialect = &schema["$schema"];
        return Err(format!(
            "{dialect} is not a draft of JSON Schema from 4 to 2020-12, and nothing is fetched"
        ));
    }
    let id = schema[draft.id_keyword()].as_str().and_then(|id| id.split('#').next());
    let id = id.filter(|id| !id.is_empty());
    let uri = id.map_or_else(|| base.to_owned(), |id| joined(base, id));
    if pointer.is_empty() || id.is_some() {
        let anchors = draft.anchor_locations(schema).into_iter();
        let resource = Resource {
            uri: uri.clone(),
            draft,
            anchors: anchors.map(|(name, at)| (name.to_owned(), at)).collect(),
        };
        resources.insert(pointer.to_owned(), resource);
    }
    let mut children = draft.subresource_locations(schema).into_iter();
    children.try_for_each(|(child, at)| index(child, &format!("{pointer}{at}"), &uri, draft, resources))
}

/// Resolves a reference against a URI or a path (RFC 3986 §5.2).
fn joined(base: &str, reference: &str) -> String {
    if has_scheme(reference) {
        return reference.to_owned();
    }
    // The segments before the path: a scheme and a host, or the empty one before the first slash.
    let root = if base.contains("://") { 3 } else { 1 };
    let mut segments = Vec::from_iter(base.split('/'));
    segments.truncate(match reference.starts_with('/') {
        true => root,
        false => root.max(segments.len() - 1),
    });
    for segment in reference.split('/') {
        match segment {
            "" | "." => {}
            ".." => segments.truncate(root.max(segments.len() - 1)),
            name => segments.push(name),
        }
    }
    segments.join("/")
}

fn has_scheme(reference: &str) -> bool {
    reference.split('/').next().is_some_and(|first| first.contains(':'))
}
