//! Schemas in the Admin service: their list, their changes, and trials on the records of a stream (`docs/data/payloads.md`).

use std::{cmp::Reverse, time::Duration};

use futures::TryStreamExt as _;
use heronry_broker::link::streams::Record;
use heronry_payload::{Definitions, Format, Reader, Readers, SchemaSource};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use tonic::{Code, Status};

use crate::{
    Page, Paging, Role,
    policy::PolicyChange,
    policy_file::shortened,
    service::AdminService,
    streams::{Reading, Selection},
    things::rollouts::OfDomain,
};

/// The last records of a stream that a trial takes unless it is told where to begin.
const TRIED_BY_DEFAULT: u32 = 1000;

/// A trial ends after this time, and says so.
const TRIAL_TIME: Duration = Duration::from_secs(20);

/// The different reasons that it lists. Further ones are only counted.
const FINDINGS_MAX: usize = 50;

/// A schema of a domain.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct SchemaName {
    /// The schema.
    #[schemars(example = &"pump-state")]
    pub name: String,
    /// Without it: the caller's own domain, or the first.
    #[serde(default)]
    pub domain: String,
}

/// The file of a schema.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SchemaFile {
    /// A JSON Schema, or a `.proto` file.
    #[schemars(example = &r#"{"required": ["rpm"]}"#)]
    pub text: String,
    /// The message that a payload is, if a `.proto` file has several.
    pub message: Option<String>,
}

/// A schema for payloads.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct PayloadSchema {
    /// Unique in its domain.
    pub name: String,
    /// A JSON Schema, or a `.proto` file.
    pub text: String,
    /// The full name of the message of a `.proto` file; null for a JSON Schema.
    pub message: Option<String>,
    /// The filters for which the policy names it.
    pub topics: Vec<String>,
    /// Clauses about keywords that check nothing, such as misspelt ones.
    pub warnings: Vec<String>,
}

/// A schema, and the records on which it is tried.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewSchemaTrial {
    /// A JSON Schema, or a `.proto` file.
    #[schemars(example = &r#"{"required": ["rpm"]}"#)]
    pub text: String,
    /// The message that a payload is, if a `.proto` file has several.
    pub message: Option<String>,
    /// How records are read for a JSON Schema; by default as the policy says, or as JSON.
    pub format: Option<Format>,
    /// The stream that has the records.
    pub stream: String,
    /// Where to begin: `beginning`, a time, a duration ago or a record's id; by default 1000 records before the end.
    pub from: Option<String>,
    /// Only the records whose topic matches one of these filters.
    #[serde(default)]
    pub topics: Vec<String>,
}

/// What a schema says about records.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct SchemaTrial {
    /// The records that were checked.
    pub records: u64,
    /// Those of them that are invalid.
    pub invalid: u64,
    /// The first 50 reasons, the most frequent first.
    pub findings: Vec<SchemaFinding>,
    /// The `from` with which to go on, if the trial has run out of time.
    pub rest: Option<String>,
    /// Clauses about keywords that check nothing, such as misspelt ones.
    pub warnings: Vec<String>,
}

/// The records that are invalid for one reason.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct SchemaFinding {
    /// A clause that names the field.
    pub reason: String,
    /// Their number.
    pub records: u64,
    /// The id of the first.
    pub id: String,
    /// Its topic.
    pub topic: String,
    /// Its publisher.
    pub publisher: String,
}

impl AdminService {
    pub(crate) async fn list_schemas(&self, of: OfDomain, paging: Paging) -> Result<Page<PayloadSchema>, Status> {
        let all = self
            .payload_definitions(&self.domain_for(&of.domain, Role::Reader)?)
            .await?;
        let schemas = Vec::from_iter(all.schemas.iter().map(|schema| shown(schema, &all)));
        Ok(paging.cut(schemas, |schema| schema.name.clone())?)
    }

    pub(crate) async fn show_schema(&self, which: SchemaName) -> Result<PayloadSchema, Status> {
        let all = self
            .payload_definitions(&self.domain_for(&which.domain, Role::Reader)?)
            .await?;
        let missing = || {
            Status::not_found(format!(
                "there is no schema {:?}: see `heronry schema list`",
                shortened(&which.name)
            ))
        };
        Ok(shown(all.schema(&which.name).ok_or_else(missing)?, &all))
    }

    pub(crate) async fn put_schema(&self, which: SchemaName, file: SchemaFile) -> Result<PayloadSchema, Status> {
        let domain = self.domain_for(&which.domain, Role::Administrator)?;
        let schemas = vec![compiled(&which.name, &file.text, file.message.as_deref())?];
        self.change_policy(
            &domain,
            &PolicyChange {
                schemas,
                ..PolicyChange::default()
            },
        )
        .await?;
        self.show_schema(which).await
    }

    pub(crate) async fn remove_schema(&self, which: SchemaName) -> Result<(), Status> {
        let domain = self.domain_for(&which.domain, Role::Administrator)?;
        let removed = match self.show_schema(which).await {
            // An earlier removal may have reached the first shard, and not all others.
            Err(missing) if missing.code() == Code::NotFound && self.may_be_behind(&domain).await? => Vec::new(),
            found => vec![found?.name],
        };
        self.change_policy(
            &domain,
            &PolicyChange {
                removed,
                ..PolicyChange::default()
            },
        )
        .await
        .map(drop)
    }

    /// Checks each record as a publish would be checked.
    pub(crate) async fn try_schema(&self, of: OfDomain, new: NewSchemaTrial) -> Result<SchemaTrial, Status> {
        let domain = self.domain_for(&of.domain, Role::Operator)?;
        let schema = compiled("on-trial", &new.text, new.message.as_deref())?;
        let format = new.format.or_else(|| schema.is_protobuf().then_some(Format::Protobuf));
        if schema.is_protobuf() != (format == Some(Format::Protobuf)) {
            return Err(Status::invalid_argument(
                "the format protobuf takes a .proto file, and any other a JSON Schema",
            ));
        }
        let in_force = Readers::new(&self.payload_definitions(&domain).await?);
        let readers = Format::ALL.map(|format| Reader::with_schema(format, schema.clone()));
        let selection = Selection {
            last: new.from.is_none().then_some(TRIED_BY_DEFAULT),
            from: new.from,
            topics: new.topics,
            domain,
            ..Selection::default()
        };
        let mut batches = self
            .read_stream(Reading {
                stream: new.stream,
                selection,
                limit: None,
                follows: false,
            })
            .await?;
        let (mut trial, began) = (SchemaTrial::default(), Instant::now());
        while trial.rest.is_none()
            && let Some(batch) = batches.try_next().await?
        {
            for record in &batch.records {
                let of_topic = in_force
                    .of(&record.message.topic)
                    .format()
                    .filter(|it| *it != Format::Protobuf);
                trial.add(&readers[format.or(of_topic).unwrap_or(Format::Json) as usize], record);
                tokio::task::coop::consume_budget().await;
            }
            trial.rest = (batch.has_more && began.elapsed() >= TRIAL_TIME).then(|| batch.position.to_string());
        }
        trial.findings.sort_by_key(|finding| Reverse(finding.records));
        trial.warnings = schema.warnings();
        Ok(trial)
    }
}

impl SchemaTrial {
    fn add(&mut self, reader: &Reader, record: &Record) {
        self.records += 1;
        let message = &record.message;
        let Some(reason) = reader
            .fault_of_publish(&message.payload, message.retain)
            .map(String::from)
        else {
            return;
        };
        self.invalid += 1;
        if let Some(known) = self.findings.iter_mut().find(|finding| finding.reason == reason) {
            known.records += 1;
        } else if self.findings.len() < FINDINGS_MAX {
            self.findings.push(SchemaFinding {
                reason,
                records: 1,
                id: record.id().to_string(),
                topic: message.topic.clone(),
                publisher: record.publisher.clone(),
            });
        }
    }
}

fn compiled(name: &str, text: &str, message: Option<&str>) -> Result<SchemaSource, Status> {
    SchemaSource::new(name, text, message.unwrap_or_default()).map_err(Status::invalid_argument)
}

fn shown(schema: &SchemaSource, all: &Definitions) -> PayloadSchema {
    let users = all.topics.iter().filter(|entry| entry.schema == schema.name);
    PayloadSchema {
        name: schema.name.clone(),
        text: schema.text.clone(),
        message: schema.is_protobuf().then(|| schema.message.clone()),
        warnings: schema.warnings(),
        topics: users.map(|entry| entry.filter.clone()).collect(),
    }
}
