//! Commands in JSON, as both the admin API and the requests of accounts have them.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Result;
use heronry_broker_engine::commands::{self, Order, State};
use heronry_xmpp::xep::date_time::{date_time_micros, parse_date_time};
use heronry_xmpp::xep::iot::malformed;

/// A new command. In its topics and in a payload that is text, `${id}` is its id and `${name}` the device's name.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "NewDeviceCommand")]
pub struct NewCommand {
    /// The device's account.
    #[schemars(example = &"lamp@example.org")]
    pub device: String,
    /// A topic to which the device subscribes. Without it, the payload is an `<iq/>` or its child, for an XMPP device.
    pub topic: Option<String>,
    /// What the device gets.
    pub payload: String,
    /// How the payload is written.
    #[serde(default)]
    pub encoding: Encoding,
    /// Seconds that the request waits for the command to end.
    #[serde(default)]
    #[schemars(range(max = 60))]
    pub wait: u32,
    /// It is not sent before this time.
    #[schemars(extend("format" = "date-time"))]
    pub at: Option<String>,
    /// Seconds that it waits for the device from then on. Without it: a day.
    #[schemars(range(min = 1))]
    pub expires: Option<u32>,
    /// Seconds that its answer may take. Without it: `limits.things.answer_timeout`.
    #[schemars(range(min = 1))]
    pub timeout: Option<u32>,
    /// The idempotency key: a request with the key of one of the device's commands gets that command, at any node.
    pub key: Option<String>,
    /// A filter for the device's publishes that answer it, if it knows no Response Topic.
    pub answer_topic: Option<String>,
    /// Where such a publish has the command's id, as a JSON pointer.
    pub answer_pointer: Option<String>,
    /// It ends when it is sent; in a persistent MQTT session, when it is acknowledged.
    #[serde(default)]
    pub no_answer: bool,
    /// It is sent again until it is answered or expires.
    #[serde(default)]
    pub repeatable: bool,
    /// It is not resent when a session that has not acknowledged it is resumed, and its time-out begins when it is sent.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub at_most_once: bool,
    /// The account whose rights it needs at delivery. Without it: those of an operator.
    #[serde(rename = "as")]
    pub account: Option<String>,
}

/// A command, and what has become of it. Times are as in RFC 3339.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DeviceCommand")]
pub struct Command {
    /// The device's account.
    pub device: String,
    /// Unique for that device.
    pub id: String,
    /// `message`, `set` (control of a twin that waits) or `job` (the document of a rollout).
    pub kind: String,
    /// `waiting` or `expired` (never sent), `sent` or `unanswered`, `answered`, `failed`, `cancelled` or `refused`.
    pub state: String,
    /// What it waits for, or why it has no answer; may be empty.
    pub detail: String,
    /// Where the device gets it.
    pub topic: Option<String>,
    /// What the device gets.
    pub payload: String,
    /// How the payload is written.
    pub encoding: Encoding,
    /// Its idempotency key.
    pub key: Option<String>,
    /// Its sender.
    pub by: Option<String>,
    /// The account whose rights it needs.
    #[serde(rename = "as")]
    pub account: Option<String>,
    /// The rollout that has made it.
    pub rollout: Option<String>,
    /// When it was made.
    pub created: Option<String>,
    /// It is not sent before this time.
    pub at: Option<String>,
    /// It is not sent from this time on.
    pub expires: Option<String>,
    /// When it was first sent.
    pub sent: Option<String>,
    /// When a persistent MQTT session acknowledged it.
    pub acknowledged: Option<String>,
    /// How often it was sent. Redelivery within a session does not count.
    pub attempts: u32,
    /// When its state became final; null while it is open.
    pub ended: Option<String>,
    /// The device's answer.
    pub answer: Option<String>,
    /// How the answer is written.
    pub answer_encoding: Encoding,
    /// Whether the answer was longer than 128 KiB, so that this is its beginning.
    pub answer_cut: bool,
}

/// How the bytes of a command are written: as UTF-8, or as in RFC 4648 §4.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "CommandEncoding")]
#[expect(missing_docs, reason = "comments on variants would change the schema")]
pub enum Encoding {
    #[default]
    Text,
    Base64,
}

impl Encoding {
    /// Bytes as text if they are that. JSON would write a control character in six bytes, and XML has none.
    pub fn write(bytes: &[u8]) -> (String, Self) {
        match std::str::from_utf8(bytes) {
            Ok(text) if heronry_xmpp::xml::are_chars(text) => (text.to_owned(), Self::Text),
            _ => (BASE64.encode(bytes), Self::Base64),
        }
    }

    /// The bytes of a text.
    ///
    /// # Errors
    /// `bad-request` if it should be base64, and is not.
    pub fn read(self, text: &str) -> Result<Vec<u8>> {
        match self {
            Self::Text => Ok(text.into()),
            Self::Base64 => BASE64.decode(text).map_err(|_| malformed("the payload is not base64")),
        }
    }
}

impl NewCommand {
    /// Its order, without the account and the sender.
    ///
    /// # Errors
    /// `bad-request` for an unreadable payload or time.
    pub fn to_order(&self) -> Result<Order> {
        if [self.expires, self.timeout].contains(&Some(0)) {
            return Err(malformed("`expires` and `timeout` are at least one second"));
        }
        let not_before = self.at.as_deref().map_or(Some(0), parse_date_time);
        let millis = |seconds: Option<u32>| u64::from(seconds.unwrap_or_default()) * 1000;
        Ok(Order {
            key: self.key.clone().unwrap_or_default(),
            topic: self.topic.clone().unwrap_or_default(),
            payload: self.encoding.read(&self.payload)?.into(),
            answer_topic: self.answer_topic.clone().unwrap_or_default(),
            answer_pointer: self.answer_pointer.clone().unwrap_or_default(),
            needs_no_answer: self.no_answer,
            is_repeatable: self.repeatable,
            is_at_most_once: self.at_most_once,
            not_before: not_before.ok_or_else(|| malformed("`at` is no time such as 2030-01-31T12:00:00Z"))?,
            lifetime_millis: millis(self.expires),
            timeout_millis: millis(self.timeout),
            ..Order::default()
        })
    }
}

impl From<commands::Command> for Command {
    fn from(command: commands::Command) -> Self {
        let text = |text: String| (!text.is_empty()).then_some(text);
        let time = |micros: u64| (micros > 0).then(|| date_time_micros(micros));
        let (payload, encoding) = Encoding::write(&command.order.payload);
        let (answer, answer_encoding) = command.answer.as_deref().map(Encoding::write).unzip();
        Self {
            kind: command.kind().name().to_owned(),
            state: command.state().name().to_owned(),
            device: command.device,
            id: command.id,
            detail: command.detail,
            topic: text(command.order.topic),
            payload,
            encoding,
            key: text(command.order.key),
            by: text(command.order.by),
            account: text(command.order.account),
            rollout: text(command.rollout),
            created: time(command.created),
            at: time(command.order.not_before),
            expires: time(command.expires),
            sent: time(command.sent),
            acknowledged: time(command.acknowledged),
            attempts: command.attempts,
            ended: time(command.ended),
            answer,
            answer_encoding: answer_encoding.unwrap_or_default(),
            answer_cut: command.is_answer_cut,
        }
    }
}

/// Checks the state that a list is asked for; an empty one is any.
///
/// # Errors
/// `bad-request`, with the names of all.
pub fn check_state(name: &str) -> Result<()> {
    let names = Vec::from_iter(
        (0..=i32::MAX)
            .map_while(|number| State::try_from(number).ok())
            .map(State::name),
    );
    match name.is_empty() || names.contains(&name) {
        true => Ok(()),
        false => Err(malformed(format!(
            "the state of a command is one of {}",
            names.join(", ")
        ))),
    }
}
