//! A message as a device has sent it. Its topic's reader decodes it once, and only if a mapping asks.

use std::borrow::Cow;
use std::cell::OnceCell;

use serde_json::Value as Json;

use heronry_payload::templates::{Runner, Variables};
use heronry_payload::{Context, Document, Format, Reader};

/// See the module's description. Errors are clauses.
pub struct Sent<'a> {
    /// As clients write it.
    pub topic: &'a str,
    /// Or why nothing of it can be taken.
    pub payload: Result<&'a [u8], String>,
    reader: &'a Reader,
    now: u64,
    bytes_max: usize,
    text: OnceCell<Result<Cow<'a, str>, String>>,
    json: OnceCell<Result<Json, String>>,
    alternative: OnceCell<Option<Json>>,
    variables: OnceCell<Variables>,
    runner: Runner,
}

impl<'a> Sent<'a> {
    /// A message at `now`, in microseconds. `bytes_max` bounds its payload, also when that is decoded.
    pub fn new(topic: &'a str, payload: &'a [u8], reader: &'a Reader, now: u64, bytes_max: usize) -> Self {
        Self {
            topic,
            payload: Ok(payload),
            reader,
            now,
            bytes_max,
            text: OnceCell::new(),
            json: OnceCell::new(),
            alternative: OnceCell::new(),
            variables: OnceCell::new(),
            runner: Runner::new(now),
        }
    }

    /// The payload without a byte order mark and the NULs of a C string. A binary format is written as JSON.
    pub fn text(&self) -> Result<&str, String> {
        self.text.get_or_init(|| self.decode()).as_deref().map_err(Clone::clone)
    }

    /// The payload, if it is JSON or of a format that reads as that.
    pub fn json(&self) -> Result<&Json, String> {
        let read = || Ok(Document::json(self.text()?.as_bytes())?.to_value());
        self.json.get_or_init(read).as_ref().map_err(Clone::clone)
    }

    /// See [`Document::alternative`].
    pub(super) fn alternative(&self) -> Option<&Json> {
        self.reader.format().filter(|format| *format == Format::Protobuf)?;
        let read = || {
            Some(
                self.reader
                    .read(self.payload.as_ref().ok()?)
                    .ok()?
                    .alternative()?
                    .to_value(),
            )
        };
        self.alternative.get_or_init(read).as_ref()
    }

    /// The payload as one value. Only a format gives it a type.
    pub(super) fn whole(&self) -> Result<Json, String> {
        let has_types = self.reader.format().is_some_and(|format| format != Format::Text);
        match self.json() {
            Ok(json) if has_types || json.is_string() => Ok(json.clone()),
            _ => self.text().map(Json::from),
        }
    }

    /// What a template makes of the payload, if anything.
    pub(super) fn run(&self, template: &str) -> Result<Option<Json>, String> {
        let text = self.text()?;
        let variables = self
            .variables
            .get_or_init(|| Variables::new(&text.into(), self.json().ok()));
        Ok(self.runner.run(template, variables)?.map(|output| output.value))
    }

    fn decode(&self) -> Result<Cow<'a, str>, String> {
        let check = |bytes: usize| match bytes <= self.bytes_max {
            true => Ok(()),
            false => Err(format!("the payload has more than {} bytes", self.bytes_max)),
        };
        let payload = self.payload.clone()?;
        check(payload.len())?;
        match self.reader.format() {
            None | Some(Format::Json | Format::Text) => Ok(heronry_payload::text(payload)?.into()),
            // In Protobuf it has the default of every field.
            Some(format) if payload.is_empty() && format != Format::Protobuf => Ok("".into()),
            Some(_) => {
                let context = Context {
                    at: Some(self.now),
                    ..Context::default()
                };
                let document = self.reader.read_with(payload, context)?;
                check(document.as_json().len()).map(|()| document.as_json().to_owned().into())
            }
        }
    }
}
