//! Decoded records: a reading whose batches say what their payloads mean.

use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use heronry_broker::{
    link::streams::{Record, Stream},
    streams::Births,
};
use heronry_payload::{Context, sparkplug::Birth};
use heronry_proto::admin::stream_read_reply::Decoded;
use tonic::Status;

use super::{Batch, Reading, changes::stream_in, reading::BATCH_BYTES};
use crate::{
    Role,
    decoding::Decoder,
    service::{AdminService, Replies},
};

/// The bytes at which a batch ends that may grow by decoding.
const DECODED_BATCH_BYTES: usize = 64 << 10;

struct Decoding {
    admin: AdminService,
    decoder: Decoder,
    /// It has only its name until a record needs more.
    stream: Stream,
    births: Births,
}

impl AdminService {
    /// As [`Self::read_stream`], with an entry for each record if the domain has formats.
    pub(crate) async fn read_decoded(&self, reading: Reading) -> Result<Replies<(Batch, Vec<Decoded>)>, Status> {
        let decoding = Decoding {
            admin: self.clone(),
            decoder: Decoder::new(self, self.domain_for(&reading.selection.domain, Role::Reader)?).await,
            stream: Stream {
                name: reading.stream.clone(),
                ..Stream::default()
            },
            births: Births::default(),
        };
        let bytes = if decoding.decoder.has_formats() {
            DECODED_BATCH_BYTES
        } else {
            BATCH_BYTES
        };
        let batches = self.read_batches(reading, bytes).await?;
        let decoded = stream::try_unfold((batches, decoding), |(mut batches, mut decoding)| async move {
            let Some(batch) = batches.try_next().await? else {
                return Ok(None);
            };
            let decoded = decoding.of(&batch.records).await;
            Ok(Some(((batch, decoded), (batches, decoding))))
        });
        Ok(decoded.boxed())
    }
}

impl Decoding {
    async fn of(&mut self, records: &[Record]) -> Vec<Decoded> {
        if !records.is_empty() {
            self.decoder.begin_answer().await;
        }
        if !self.decoder.has_formats() {
            return Vec::new();
        }
        // A reading goes on while a part has no leader. Metrics then have only their aliases.
        let births = self.births_of(records).await.unwrap_or_default();
        let mut decoded = Vec::with_capacity(records.len());
        for (index, record) in records.iter().enumerate() {
            let context = Context {
                birth: births.get(index).and_then(Option::as_deref),
                at: Some(record.dead_letter.as_ref().map_or(record.at, |dead| dead.original_at)),
            };
            let message = &record.message;
            decoded.push(
                self.decoder
                    .decode(&message.topic, (&message.payload, message.retain), context),
            );
            tokio::task::coop::consume_budget().await;
        }
        decoded
    }

    async fn births_of(&mut self, records: &[Record]) -> Result<Vec<Option<Arc<Birth>>>, Status> {
        let (admin, domain) = (&self.admin, &self.decoder.domain);
        if records.iter().any(|record| record.part >= self.stream.parts) {
            self.stream = stream_in(&admin.catalog(domain).await?, &self.stream.name)?.clone();
        }
        let (stream, founded) = (&self.stream, admin.broker().shard_map()?.founded());
        let ask = |part, what| admin.ask_about_streams(stream.shard_of(part, founded), domain, what);
        self.births.of(stream, &self.decoder.readers, records, ask).await
    }
}
