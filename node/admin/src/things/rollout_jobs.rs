//! Jobs of rollouts for devices that cannot be changed: any command, and the one that updates Tasmota.

use heronry_broker::{commands::Order, rollouts::Task};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tonic::Status;

use super::rollouts::NewRollout;

/// The command that each device gets. In its topics and its payload, `${name}` is the device's name and `${id}` the
/// command's id.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RolloutCommand {
    /// A topic to which the device subscribes. Without it, the payload is an `<iq/>` or its child, for XMPP devices.
    #[serde(default)]
    pub topic: String,
    /// What the device gets.
    pub payload: String,
    /// A filter for the device's publishes that answer it, if it knows no Response Topic.
    #[serde(default)]
    pub answer_topic: String,
    /// Where such a publish has the command's id, as a JSON pointer.
    #[serde(default)]
    pub answer_pointer: String,
    /// It is not resent when a session that has not acknowledged it is resumed, and the time-out begins when it is sent.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub at_most_once: bool,
}

/// Firmware for things with the profile `tasmota`.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TasmotaUpdate {
    /// Where they get it.
    pub url: String,
    /// Its version, such as `14.3.0`.
    pub version: String,
}

impl NewRollout {
    /// What its job has besides a document, if anything. `by` is the sender of its commands.
    pub(super) fn task(&self, by: &str) -> Result<Option<Task>, Status> {
        let command = match (&self.command, &self.tasmota) {
            (Some(_), Some(_)) => {
                return Err(Status::invalid_argument(
                    "a rollout has one job: `command` or `tasmota`",
                ));
            }
            (None, Some(update)) => Some(update.command()?),
            (command, None) => command.clone(),
        };
        let task = Task {
            command: command.map(|command| Order {
                topic: command.topic,
                payload: command.payload.into(),
                answer_topic: command.answer_topic,
                answer_pointer: command.answer_pointer,
                is_at_most_once: command.at_most_once,
                timeout_millis: u64::from(self.pace.timeout) * 1000,
                by: by.to_owned(),
                ..Order::default()
            }),
            profile: self.tasmota.as_ref().map_or("", |_| "tasmota").to_owned(),
            desired: self
                .desired
                .as_ref()
                .map(|it| json!(it).to_string())
                .unwrap_or_default(),
            success: self
                .tasmota
                .iter()
                .flat_map(TasmotaUpdate::success)
                .chain(self.success.clone())
                .collect(),
        };
        Ok((task != Task::default()).then_some(task))
    }
}

impl TasmotaUpdate {
    fn version(&self) -> &str {
        self.version.trim_start_matches('v')
    }

    /// `Status 2` reports the version, and `Upgrade` with a version leaves a newer one as it is.
    fn command(&self) -> Result<RolloutCommand, Status> {
        let (url, version) = (&self.url, self.version());
        // A semicolon would begin another command.
        let is_plain = url.bytes().all(|byte| byte.is_ascii_graphic() && byte != b';');
        if !is_plain || !(url.starts_with("http://") || url.starts_with("https://")) {
            return Err(Status::invalid_argument(
                "Tasmota takes a URL with http:// or https://, without blanks and `;`",
            ));
        }
        let is_number = |part: &str| !part.starts_with('+') && part.parse::<u8>().is_ok();
        if !(3..=4).contains(&version.split('.').count()) || !version.split('.').all(is_number) {
            return Err(Status::invalid_argument(
                "a version of Tasmota has three or four numbers, such as 14.3.0",
            ));
        }
        Ok(RolloutCommand {
            topic: "cmnd/${name}/Backlog".to_owned(),
            payload: format!("Status 2; OtaUrl {url}; Upgrade {version}"),
            ..RolloutCommand::default()
        })
    }

    /// On its way a device may start a small build, which has the new version too.
    fn success(&self) -> [String; 3] {
        [&*format!(">=v{}", self.version()), "!=*minimal*", "!=*safeboot*"]
            .map(|test| format!("reported.Version{test}"))
    }
}

impl From<Order> for RolloutCommand {
    fn from(order: Order) -> Self {
        Self {
            topic: order.topic,
            payload: String::from_utf8_lossy(&order.payload).into_owned(),
            answer_topic: order.answer_topic,
            answer_pointer: order.answer_pointer,
            at_most_once: order.is_at_most_once,
        }
    }
}
