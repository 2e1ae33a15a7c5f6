//! The live trace of a device.

use futures::{StreamExt as _, TryStreamExt as _};
use heronry_proto::admin as proto;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tonic::Status;

use super::{DeviceName, all};
use crate::{
    Time,
    service::{AdminService, Replies},
};

/// What has happened since the event before. No step has the content of a message.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct DeviceTrace {
    steps: Vec<DeviceTraceStep>,
    /// Steps that came too fast to be kept.
    dropped: u64,
    /// Shards that do not answer, whose steps are missing.
    silent_shards: Vec<u32>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct DeviceTraceStep {
    /// By the clock of the shard's leader.
    at: Time,
    shard: u32,
    /// What has happened, such as `delivered to edge …` or `refused (no rule allows it)`.
    step: String,
    /// The packet or stanza in words, such as `publish topic=plant/7 qos=1 …`.
    message: String,
}

impl AdminService {
    /// The steps of a device, which need not exist yet.
    pub(crate) async fn trace_device(&self, name: DeviceName) -> Result<Replies<DeviceTrace>, Status> {
        let replies = self.trace_steps(self.find_device(&name.device).await?)?;
        let mut silent_before = None;
        let news = replies.try_filter(move |reply| {
            let has_changed = silent_before.replace(reply.silent_shards.clone()).as_ref() != Some(&reply.silent_shards);
            std::future::ready(has_changed || !reply.steps.is_empty() || reply.dropped > 0)
        });
        let events = news.map_ok(|reply| DeviceTrace {
            steps: all(reply.steps),
            dropped: reply.dropped,
            silent_shards: reply.silent_shards,
        });
        Ok(events.boxed())
    }
}

impl From<proto::TraceStep> for DeviceTraceStep {
    fn from(step: proto::TraceStep) -> Self {
        Self {
            at: Time(step.at),
            shard: step.shard,
            step: step.step,
            message: step.stanza,
        }
    }
}
