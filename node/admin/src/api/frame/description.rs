//! The description of the API in OpenAPI 3.1, made from the table of operations and the types of their handlers.

use axum::http::StatusCode;
use schemars::{JsonSchema, SchemaGenerator, generate::SchemaSettings};
use serde_json::{Value, json};

use super::{
    Operation, PREFIX, Problem, Subject,
    input::JSON,
    problem,
    repeats::{HEADER, KEY_BYTES_MAX},
    streams::EVENTS,
};

const INTRODUCTION: &str = "Everything that the command `heronry` can do with a running broker. Any node answers for the \
    whole cluster, unless an operation says \"this node\". Lists come in pages: pass `next` as `cursor` until it is \
    null. Errors are problems of RFC 9457. PUT, PATCH and DELETE may be repeated as they are, and POST with an \
    `Idempotency-Key`.";

/// The description of one operation, to which its inputs and its output add.
pub(crate) struct Described<'a> {
    path: &'static str,
    operation: Value,
    schemas: &'a mut Schemas,
}

/// A field with a default is optional in a request and present in an answer, so each direction has its own schemas.
struct Schemas {
    /// They stand where they are used.
    read: SchemaGenerator,
    /// They have names.
    written: SchemaGenerator,
}

/// The whole description.
pub(super) fn document(subjects: &[Subject]) -> Value {
    let settings = SchemaSettings::draft2020_12().with(|it| it.definitions_path = "/components/schemas".into());
    let mut schemas = Schemas {
        read: settings.clone().with(|it| it.inline_subschemas = true).into_generator(),
        written: settings.for_serialize().into_generator(),
    };
    let (mut paths, mut tags) = (json!({}), Vec::new());
    for subject in subjects {
        tags.push(json!({"name": subject.name, "description": subject.sentence}));
        for operation in &subject.operations {
            let method = operation.method.as_str().to_lowercase();
            paths[format!("{PREFIX}{}", operation.path)][method] = described(operation, subject.name, &mut schemas);
        }
    }
    bound_numbers(&mut paths);
    let problem = json!({problem::MEDIA_TYPE: {"schema": schemas.written.subschema_for::<Problem>()}});
    let mut named = schemas.read.take_definitions(true);
    named.extend(schemas.written.take_definitions(true));
    let bearer = "The token in the data directory's `admin.token`, or a key of `heronry api-key`.";
    json!({
        "openapi": "3.1.0",
        "info": {"title": "Heronry admin API", "version": env!("CARGO_PKG_VERSION"), "description": INTRODUCTION},
        "security": [{"bearer": []}],
        "tags": tags,
        "paths": paths,
        "components": {
            "securitySchemes": {"bearer": {"type": "http", "scheme": "bearer", "description": bearer}},
            "responses": {"Problem": {"description": "An error; its `code` tells the kind.", "content": problem}},
            "schemas": named,
        },
    })
}

fn described(operation: &Operation, subject: &str, schemas: &mut Schemas) -> Value {
    let rights = match operation.role.map(|role| role.name()) {
        None => "It needs no credentials.".to_owned(),
        Some(role) if operation.checks_domain => format!("It needs the role `{role}`, for the cluster or the domain."),
        Some(role) => format!("It needs the role `{role}` for the whole cluster."),
    };
    let mut described = Described {
        path: operation.path,
        operation: json!({
            "operationId": operation.id,
            "tags": [subject],
            "summary": operation.summary,
            "description": format!("{}\n\n{rights}", operation.details).trim_start(),
            "parameters": [],
        }),
        schemas,
    };
    (operation.describe)(&mut described);
    if operation.takes_key() {
        described.parameter(json!({
            "name": HEADER,
            "in": "header",
            "description": "A repeat with the same key at the same node gets the first answer, and does nothing.",
            "schema": {"type": "string", "maxLength": KEY_BYTES_MAX},
        }));
    }
    let mut described = described.operation;
    for class in ["4XX", "5XX"] {
        described["responses"][class] = json!({"$ref": "#/components/responses/Problem"});
    }
    match operation.role {
        Some(role) => described["x-role"] = role.name().into(),
        None => described["security"] = json!([]),
    }
    described
}

impl Described<'_> {
    /// The fields of a struct are parameters in the `path` or the `query`.
    pub(super) fn parameters<T: JsonSchema>(&mut self) {
        let fields = self.schemas.read.subschema_for::<T>().to_value();
        self.add_parameters(&fields);
    }

    fn add_parameters(&mut self, fields: &Value) {
        for (name, schema) in fields["properties"].as_object().into_iter().flatten() {
            let is_required = fields["required"]
                .as_array()
                .is_some_and(|all| all.contains(&json!(name)));
            let mut schema = without_null(schema.clone());
            let text = schema.as_object_mut().and_then(|schema| schema.remove("description"));
            let is_in_path = self.path.contains(&format!("{{{name}}}"));
            self.parameter(json!({
                "name": name,
                "in": if is_in_path { "path" } else { "query" },
                "description": text.unwrap_or_else(|| "".into()),
                "required": is_required,
                "schema": schema,
            }));
        }
    }

    pub(super) fn body<T: JsonSchema>(&mut self, media_type: &str) {
        let schema = self.schemas.read.subschema_for::<T>().to_value();
        self.add_body(schema, &T::schema_name(), media_type);
    }

    fn add_body(&mut self, mut schema: Value, name: &str, media_type: &str) {
        let is_object = schema["type"] == "object";
        if is_object {
            schema["title"] = name.into();
        }
        let body = &mut self.operation["requestBody"];
        if !is_object || schema.get("required").is_some() {
            body["required"] = true.into();
        }
        body["content"][media_type] = json!({"schema": schema});
    }

    pub(super) fn upload(&mut self) {
        self.operation["requestBody"] = json!({"required": true, "content": {"application/octet-stream": file()}});
    }

    pub(super) fn answer<T: JsonSchema>(&mut self, status: StatusCode) {
        let schema = self.schemas.written.subschema_for::<T>();
        self.add_answer(&schema.to_value(), status);
    }

    fn add_answer(&mut self, schema: &Value, status: StatusCode) {
        self.empty_answer(status)["content"] = json!({JSON: {"schema": schema}});
    }

    pub(super) fn empty_answer(&mut self, status: StatusCode) -> &mut Value {
        let answer = &mut self.operation["responses"][status.as_str()];
        *answer = json!({"description": status.canonical_reason()});
        answer
    }

    /// OpenAPI 3.1 has no words for the items of a stream, so their schema is an extension with the name that 3.2 has.
    pub(super) fn events<T: JsonSchema>(&mut self) {
        let item = self.schemas.written.subschema_for::<T>();
        let text = format!(
            "Server-sent events. The data of an event without a name is a `{}`. The last event is named `end`, or \
             `problem` with a problem as its data.",
            T::schema_name()
        );
        *self.empty_answer(StatusCode::OK) = json!({"description": text, "content": {EVENTS: {"x-itemSchema": item}}});
    }

    pub(super) fn download(&mut self) {
        self.empty_answer(StatusCode::OK)["content"] = json!({"*/*": file()});
    }

    fn parameter(&mut self, parameter: Value) {
        if let Some(parameters) = self.operation["parameters"].as_array_mut() {
            parameters.push(parameter);
        }
    }
}

/// Gives the wide whole numbers the maximum of their type, which schemars tells only by a format.
fn bound_numbers(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(bound_numbers),
        Value::Object(members) => {
            members.values_mut().for_each(bound_numbers);
            let maximum = match members.get("format").and_then(Value::as_str) {
                Some("uint32") => u64::from(u32::MAX),
                Some("uint64" | "uint") => u64::MAX,
                _ => return,
            };
            members.entry("maximum").or_insert_with(|| maximum.into());
        }
        _ => {}
    }
}

fn file() -> Value {
    json!({"schema": {"type": "string", "format": "binary"}})
}

/// The schema of an optional parameter, which is left out and cannot be null.
fn without_null(mut schema: Value) -> Value {
    let Some(keywords) = schema.as_object_mut() else {
        return schema;
    };
    keywords.retain(|_, value| !value.is_null());
    for (keyword, null) in [
        ("type", json!("null")),
        ("enum", Value::Null),
        ("anyOf", json!({"type": "null"})),
    ] {
        if let Some(Value::Array(choices)) = keywords.get_mut(keyword) {
            choices.retain(|choice| *choice != null);
        }
    }
    if let Some([only]) = schema["type"].as_array().map(Vec::as_slice) {
        schema["type"] = only.clone();
    }
    schema
}

#[cfg(test)]
mod tests {
    use crate::api::operations;

    /// `make docs` writes it. tools/lint.sh checks the console's requests against it.
    #[test]
    fn the_page_is_up_to_date() {
        let description = format!("{:#}\n", super::document(&operations()));
        expect_test::expect_file!["../../../../../docs/openapi.json"].assert_eq(&description);
    }
}
