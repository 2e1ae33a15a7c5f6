//! One device, and the values of its fields. A row is read when a field first needs it.

use std::borrow::Cow;

use heronry_broker_engine::devices::conditions::{Conditions, Field, Value, Verdict};
use heronry_broker_engine::devices::{Cell, Certificate, Contact, FoundDevice, NamePart, Protocol, Remote};
use heronry_broker_engine::engine::account::commands::administration::last_login::LastLoginRow;
use heronry_broker_engine::engine::account::management::AccountRow;
use heronry_broker_engine::engine::session::SessionRow;
use heronry_broker_engine::identity::Identity;
use heronry_broker_engine::link::mqtt::client_id;
use heronry_broker_engine::link::mqtt::fleet::Report;
use heronry_broker_engine::rows::{decode, read_row};
use heronry_broker_engine::tables::{Table, account_key, key};
use heronry_rows::{Key, Rows};
use heronry_xmpp::xep::iot::{NodeRef, TagValue};
use heronry_xmpp::{hex, jid};
use serde_json::Value as Json;

use crate::Result;
use crate::bridge::twin::TwinRow;
use crate::registry::RecordRow;
use crate::row::node_key;

/// Characters of a reported text in a list. A longer one is cut and ends with `…`; conditions see all of it.
const SHOWN_CHARS_MAX: usize = 256;

/// A session, or an account.
pub(super) struct Device<'a> {
    rows: &'a dyn Rows,
    now: u64,
    /// The table of its row.
    table: Table,
    account: &'a str,
    /// Empty for an account.
    resource: Cow<'a, str>,
    protocol: Protocol,
    contact: Contact,
    /// Whether its account is disabled, and its identity with what the login has given.
    identity: Option<(bool, Identity)>,
    /// An empty one if the account is no thing.
    record: Option<RecordRow>,
}

/// The account in the key of a device's row, and the resource if it is an MQTT session's.
pub(super) fn names_in(key: &[u8]) -> (&str, &str) {
    let name = key.get(3..).and_then(|rest| rest.split(|byte| *byte == 0).next());
    let name = name.and_then(|name| std::str::from_utf8(name).ok()).unwrap_or_default();
    name.split_once('/').unwrap_or((name, ""))
}

/// What the keys of an account's sessions begin with, in its own shard.
pub(super) fn session_prefixes(account: &str) -> impl Iterator<Item = Key> {
    let (slot, tables) = (
        jid::slot(account),
        [
            (Table::MqttSession, b'/'),
            (Table::Session, 0),
            (Table::MqttMember, b'/'),
        ],
    );
    tables
        .into_iter()
        .map(move |(table, end)| key(slot, table, &[account.as_bytes(), &[end]]))
}

impl<'a> Device<'a> {
    /// The device of a row; `None` if that is neither an account, a session nor a member of a fleet.
    pub(super) fn of_row(
        rows: &'a dyn Rows,
        key: &'a [u8],
        row: &heronry_rows::Value,
        now: u64,
    ) -> Result<Option<Self>> {
        let ((account, resource), Some(table)) = (names_in(key), Table::of_key(key)) else {
            return Ok(None);
        };
        let (protocol, contact, resource) = match table {
            Table::Account => {
                let login = last_login(rows, account)?;
                let (protocol, since) = (login.protocol(), login.at.max(login.left_at));
                (
                    protocol,
                    Contact {
                        since,
                        remote: login.remote,
                        given: login.given,
                        ..Contact::default()
                    },
                    Cow::Borrowed(resource),
                )
            }
            Table::Session => {
                let row: SessionRow = decode(row.clone())?;
                (
                    Protocol::of_resource(&row.resource),
                    Contact::of_xmpp(&row),
                    row.resource.into(),
                )
            }
            Table::MqttSession => (Protocol::Mqtt, Contact::of_mqtt(&decode(row.clone())?), resource.into()),
            // Its other rows are subscriptions.
            Table::MqttMember if key.ends_with(&[0]) => {
                let report: Report = decode(row.clone())?;
                let is_online = report.is_connected == Some(true);
                (
                    Protocol::Mqtt,
                    Contact {
                        is_online,
                        ..*report.contact.unwrap_or_default()
                    },
                    resource.into(),
                )
            }
            _ => return Ok(None),
        };
        Ok(Some(Self {
            rows,
            now,
            table,
            account,
            resource,
            protocol,
            contact,
            identity: None,
            record: None,
        }))
    }

    pub(super) fn is_online(&self) -> bool {
        self.contact.is_online
    }

    /// See [`Contact::since`].
    pub(super) fn since(&self) -> u64 {
        self.contact.since
    }

    /// Whether it is the session of a thing that has logged in anew since it left it, as with another client identifier.
    /// The sessions of other accounts may be as many devices.
    pub(super) fn is_left_behind(&self) -> Result<bool> {
        Ok(matches!(self.table, Table::Session | Table::MqttSession)
            && !self.contact.is_online
            && last_login(self.rows, self.account)?.at > self.contact.since
            && read_row::<()>(self.rows, &record_key(self.account))?.is_some())
    }

    pub(super) fn is_named(&self, part: &NamePart) -> bool {
        part.is_in(self.account, &self.resource)
    }

    /// Whether all conditions hold for it.
    pub(super) fn judge(&mut self, conditions: &Conditions, sees_secret_tags: bool) -> Result<Verdict> {
        let mut failure = None;
        let verdict = conditions.judge(self.now, |field| {
            let values = match field {
                Field::Role => self
                    .identity()
                    .map(|it| it.1.roles.iter().cloned().map(Value::Text).collect()),
                _ => self.value(field, sees_secret_tags).map(Vec::from_iter),
            };
            values.map_err(|error| failure = Some(error)).unwrap_or_default()
        });
        failure.map_or(Ok(verdict), Err)
    }

    /// As a list has it, with the values of these fields.
    pub(super) fn found(mut self, fields: &[Field]) -> Result<FoundDevice> {
        let mut values = Vec::with_capacity(fields.len());
        for field in fields {
            let mut value = self.value(field, false)?.map(|value| field.at(self.now, value));
            if let (Field::Reported(_), Some(Value::Text(text))) = (field, &mut value)
                && let Some((end, _)) = text.char_indices().nth(SHOWN_CHARS_MAX)
            {
                *text = [&text[..end], "…"].concat();
            }
            values.push(Cell { value });
        }
        let is_account = self.table == Table::Account;
        Ok(FoundDevice {
            address: [self.account, if is_account { "" } else { "/" }, &self.resource].concat(),
            is_mqtt: !is_account && self.protocol == Protocol::Mqtt,
            is_online: self.contact.is_online,
            since: self.contact.since,
            is_disabled: is_account && self.identity()?.0,
            protocol: self.protocol.into(),
            remote: self.remote()?.take(),
            values,
        })
    }

    fn value(&mut self, field: &Field, sees_secret_tags: bool) -> Result<Option<Value>> {
        let Self {
            rows,
            account,
            now,
            contact: Contact { is_online, since, .. },
            ..
        } = *self;
        let since = (since > 0).then_some(Value::Time(since));
        let text = |text: &str| (!text.is_empty()).then(|| Value::from(text));
        Ok(match field {
            Field::Name => text(&self.identity()?.1.name).or_else(|| text(account.split_once('@')?.0)),
            Field::Account => text(account),
            Field::Client if self.protocol == Protocol::Mqtt => text(&client_id(&self.resource)),
            Field::Client => text(&self.resource),
            Field::State => text(if is_online { "online" } else { "offline" }),
            Field::Disabled => text(&self.identity()?.0.to_string()),
            Field::OfflineFor => since.filter(|_| !is_online),
            Field::OnlineFor => since.filter(|_| is_online),
            Field::LastContact if is_online => Some(Value::Time(now)),
            Field::LastContact => since,
            Field::Protocol => self.protocol.name().map(Value::from),
            Field::Address => self
                .remote()?
                .as_ref()
                .and_then(|it| Some(Value::Text(it.address()?.to_string()))),
            Field::Role => text(&self.identity()?.1.roles.join(" ")),
            Field::Owner => text(&self.record()?.owner),
            Field::CertificateExpires | Field::CertificateExpiresIn => {
                self.certificate()?.map(|it| Value::Time(it.expires))
            }
            Field::CertificateSerial => self.certificate()?.map(|it| Value::Text(hex::encode(&it.serial))),
            Field::CertificateId => self.certificate()?.map(|it| Value::Text(hex::encode(&it.id))),
            Field::Attribute(name) => self.identity()?.1.attributes.get(name).cloned().map(Value::Text),
            Field::Tag(name) => {
                let record = self.record()?;
                record
                    .tag(name)
                    .filter(|_| sees_secret_tags || !record.are_tags_secret())
                    .map(|tag| match tag {
                        TagValue::Text(text) => Value::Text(text),
                        TagValue::Number(number) => Value::Number(number),
                    })
            }
            Field::Reported(name) => {
                TwinRow::last_value(rows, (account, &self.record()?.owner), name, now)?.and_then(reported)
            }
        })
    }

    fn identity(&mut self) -> Result<&(bool, Identity)> {
        if self.identity.is_none() {
            let row: AccountRow =
                read_row(self.rows, &account_key(Table::Account, self.account, &[]))?.unwrap_or_default();
            let own = row.identity.unwrap_or_default();
            self.identity = Some((
                row.disabled,
                self.contact.given.as_ref().map(|given| own.with(given)).unwrap_or(own),
            ));
        }
        Ok(self.identity.get_or_insert_default())
    }

    fn record(&mut self) -> Result<&RecordRow> {
        if self.record.is_none() {
            self.record = read_row(self.rows, &record_key(self.account))?;
        }
        Ok(self.record.get_or_insert_default())
    }

    fn remote(&mut self) -> Result<&mut Option<Box<Remote>>> {
        if self.table == Table::Session && self.contact.remote.is_none() {
            self.contact.remote = last_login(self.rows, self.account)?.remote_of(&self.resource);
        }
        Ok(&mut self.contact.remote)
    }

    fn certificate(&mut self) -> Result<Option<&Certificate>> {
        Ok(self.remote()?.as_ref().and_then(|remote| remote.certificate.as_ref()))
    }
}

pub(super) fn record_key(account: &str) -> Key {
    account_key(Table::ThingRecord, account, &node_key(&NodeRef::default()))
}

fn last_login(rows: &dyn Rows, account: &str) -> Result<LastLoginRow> {
    Ok(read_row(rows, &account_key(Table::LastLogin, account, &[]))?.unwrap_or_default())
}

/// A whole number that a double would round becomes a text, as do booleans and arrays.
fn reported(json: Json) -> Option<Value> {
    let is_exact = |whole: i128| whole.unsigned_abs() <= 1 << f64::MANTISSA_DIGITS;
    match json {
        Json::Null => None,
        Json::String(text) => Some(Value::Text(text)),
        Json::Number(number) if number.as_i128().is_none_or(is_exact) => number.as_f64().map(Value::Number),
        other => Some(Value::Text(other.to_string())),
    }
}
