//! The readers of a domain, by topic filter.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::schema::Schema;
use crate::{Definitions, Format, Reader};

/// Host applications publish JSON below this (Sparkplug 3.0 §4.2).
const SPARKPLUG_STATES: &str = "spBv1.0/STATE/";

/// Finds the reader of a topic.
#[derive(Debug, Default)]
pub struct Readers {
    definitions: Definitions,
    root: Level,
}

/// The filters that begin with the same levels.
#[derive(Debug, Default)]
struct Level {
    /// Of the filter that ends here, and of the one that goes on with `#`.
    here: Option<Reader>,
    below: Option<Reader>,
    named: BTreeMap<Box<[u8]>, Self>,
    /// Those that go on with `+`.
    any: Option<Box<Self>>,
}

impl Readers {
    /// Compiles no schema yet.
    pub fn new(definitions: &Definitions) -> Self {
        let schemas = definitions
            .schemas
            .iter()
            .map(|source| (&source.name, Arc::new(Schema::new(source.clone()))));
        let (schemas, mut root) = (BTreeMap::from_iter(schemas), Level::default());
        for entry in &definitions.topics {
            *root.place_of(&entry.filter) = Some(Reader {
                format: entry.format.parse().ok(),
                schema: schemas.get(&entry.schema).cloned(),
                refuses: entry.refuses,
            });
        }
        Self {
            definitions: definitions.clone(),
            root,
        }
    }

    /// What they are made of.
    pub const fn definitions(&self) -> &Definitions {
        &self.definitions
    }

    /// The reader of the most specific filter that matches a topic, or else the [plain](Reader::plain) one. At the first
    /// level in which two filters differ, a name is more specific than `+`, and that more than `#`.
    pub fn of(&self, topic: &str) -> &Reader {
        static JSON: Reader = Reader::of(Format::Json);
        static ONLY_JSON: Reader = Reader {
            format: Some(Format::Json),
            schema: None,
            refuses: true,
        };
        let found = match topic.as_bytes() {
            // MQTT 5 §4.7.2.
            levels @ [b'$', ..] => self.root.find_named(first_level(levels)),
            levels => self.root.find(Some(levels)),
        };
        match found {
            Some(reader) if reader.format == Some(Format::Sparkplug) && topic.starts_with(SPARKPLUG_STATES) => {
                if reader.refuses { &ONLY_JSON } else { &JSON }
            }
            Some(reader) => reader,
            None => Reader::plain(),
        }
    }
}

impl Level {
    fn place_of(&mut self, filter: &str) -> &mut Option<Reader> {
        let mut level = self;
        for name in filter.split('/') {
            level = match name {
                "#" => return &mut level.below,
                "+" => level.any.get_or_insert_default(),
                _ => level.named.entry(name.as_bytes().into()).or_default(),
            };
        }
        &mut level.here
    }

    /// `levels` are those that the topic has after this one.
    fn find(&self, levels: Option<&[u8]>) -> Option<&Reader> {
        let found = match levels.map(first_level) {
            Some((name, rest)) => self.find_named((name, rest)).or_else(|| self.any.as_ref()?.find(rest)),
            None => self.here.as_ref(),
        };
        found.or(self.below.as_ref())
    }

    fn find_named(&self, (name, rest): (&[u8], Option<&[u8]>)) -> Option<&Reader> {
        self.named.get(name)?.find(rest)
    }
}

fn first_level(levels: &[u8]) -> (&[u8], Option<&[u8]>) {
    let end = levels.iter().position(|byte| *byte == b'/');
    end.map_or((levels, None), |end| (&levels[..end], Some(&levels[end + 1..])))
}
