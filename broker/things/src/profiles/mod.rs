//! Profiles: an MQTT device that cannot be changed is a thing by its own topics and payloads
//! (`docs/decisions/0046-profiles.md`).
//!
//! [`Profile`] has the mapping. A device that describes itself, by `discovery` or in `sparkplug`, has `descriptions` as rows. `commands`
//! go to the device, `availability` says whether its values still hold, and `nodes` lists the devices behind it.
//! `retained` values are its first reports, and `former` writes descriptions for older programs.

pub(super) mod availability;
pub(super) mod commands;
pub(super) mod descriptions;
mod discovery;
mod former;
pub(super) mod nodes;
pub(super) mod retained;
mod sparkplug;

pub use heronry_broker_engine::profiles::file::Profile;

use super::bridge::twin;
use super::evaluation::{Evaluation, Reply};
use super::registry::{self, RecordRow};
use super::{Result, notices, provisioning};
use heronry_broker_engine::devices::{Cause, Incident, IncidentKind};
use heronry_broker_engine::engine::Activity;
use heronry_broker_engine::engine::account::management;
use heronry_broker_engine::engine::account::management::AccountRow;
use heronry_broker_engine::engine::rights::{Denial, Facts, Party, ReadCheck, check_read};
use heronry_broker_engine::link::mqtt::Message;
use heronry_broker_engine::link::mqtt::fleet::FleetRow;
use heronry_broker_engine::profiles::{Heard, Said, Sent, Update, sparkplug_command};
use heronry_broker_pubsub::topic::rows::fleet_key;
use heronry_mqtt::topic;
use heronry_payload::Invalid;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::date_time::date_time;
use heronry_xmpp::xep::iot::json::NAME_BYTES_MAX;
use heronry_xmpp::xep::iot::provisioning::{Action, Query};
use heronry_xmpp::xep::iot::{self, Field, FieldTypes, NodeRef, Selection, Value};
use heronry_xmpp::xml::are_chars;
use sha2::{Digest, Sha256};

/// The `bridge` of a device that has a profile.
pub(super) const BRIDGE: &str = "profile";

/// The status fields of a twin that count what could not be read, and show the last of it.
const UNREADABLE: &str = "Unreadable";
const LAST_UNREADABLE: &str = "LastUnreadable";

/// Characters of [`LAST_UNREADABLE`], and of the reason why a value is unknown.
const PROBLEM_CHARS_MAX: usize = 256;

/// The profile that an account has chosen.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Choice {
    #[prost(string, tag = "1")]
    pub(super) profile: String,
    /// `${name}`.
    #[prost(string, tag = "2")]
    pub(super) name: String,
}

/// A registered account accepts the bridge by a profile. Without a name, the thing has that of its account.
pub(super) fn accept(cx: &mut Evaluation<'_>, profile: &str, name: Option<&str>) -> Result<()> {
    if cx.engine.feature_level() < heronry_broker_engine::levels::EVERY_THING {
        return Err(StanzaError::service_unavailable().with_text("profiles need feature level 16"));
    }
    let Some(known) = configured(cx, profile) else {
        return Err(iot::malformed(format!(
            "there is no profile `{profile}`; `things.profiles` in the configuration lists them"
        )));
    };
    let account = cx.rows.read::<AccountRow>(&management::key(&cx.home))?;
    let identity = account.and_then(|account| account.identity).unwrap_or_default();
    let name = name.unwrap_or_else(|| identity.name_of(&cx.home));
    if !topic::is_name(name) || name.contains("${") || name.len() > NAME_BYTES_MAX {
        return Err(iot::malformed(format!(
            "the name of a thing in its topics has 1 to {NAME_BYTES_MAX} bytes, and none of `+`, `#` and `${{`"
        )));
    }
    if is_fleet(cx)? {
        return Err(StanzaError::not_allowed()
            .with_text("many MQTT clients share this account; a thing with a profile needs one of its own"));
    }
    registry::check_registered(cx)?;
    let choice = Choice {
        profile: profile.to_owned(),
        name: name.to_owned(),
    };
    let is_new = cx.device()?.choice().as_ref() != Some(&choice);
    if is_new && cx.engine.feature_level() >= heronry_broker_engine::levels::RETAINED_REPORTS {
        cx.caused.retained = retained::filters(known, name);
    }
    cx.change_device(|device| (device.bridge, device.profile) = (BRIDGE.to_owned(), Some(choice)))?;
    if let Some(clients) = cx.listeners {
        clients.profile_changes(&cx.home);
    }
    // The device would never answer them.
    notices::withdraw(cx, &NodeRef::default())
}

/// Whether so many MQTT clients share the home's account that they are in all shards.
pub(super) fn is_fleet(cx: &Evaluation<'_>) -> Result<bool> {
    let key = fleet_key(cx.engine.own_slot(), cx.home.as_str());
    Ok(cx.rows.read::<FleetRow>(&key)?.is_some_and(|fleet| !fleet.is_removed))
}

/// Puts a message that the home's account has published into its twin. If that has failed, it is repeated with the
/// `failure` in place of the payload, so that no former value passes for the new one.
pub(super) fn published(cx: &mut Evaluation<'_>, message: &Message, failure: Option<&str>) -> Result<()> {
    let Some((profile, name)) = of_thing(cx)? else {
        return Ok(());
    };
    let mut heard = Heard {
        timestamp: date_time(cx.now),
        ..Heard::default()
    };
    heard.validity.source = digest(message.topic.as_bytes()) as u32;
    let reader = cx.engine.config().reader_at(cx.home.domain(), &message.topic);
    let mut sent = Sent::new(
        &message.topic,
        &message.payload,
        reader,
        cx.now,
        cx.limits.row_bytes_max,
    );
    if let Some(failure) = failure {
        sent.payload = Err(failure.to_owned());
    }
    let fault = std::cell::LazyCell::new(|| reader.fault_of_publish(&message.payload, message.retain));
    profile.mapping.read(&name, &sent, &mut heard);
    if profile.is_sparkplug {
        sparkplug::read(cx, &name, &sent, &mut heard)?;
    }
    if let Some(prefix) = &profile.discovery {
        descriptions::read(
            cx,
            (prefix, &name),
            &sent,
            &|| fault.as_ref().map(Invalid::to_string),
            &mut heard,
        )?;
    }
    if heard.updates.iter().any(is_from_payload)
        && let Some(invalid) = &*fault
    {
        distrust(&mut heard.updates, invalid);
        heard.unreadable(invalid.to_string());
    }
    if !heard.updates.is_empty() || !heard.sweeps.is_empty() {
        if !heard.updates.is_empty() {
            cx.count(Activity::Profile("read"));
        }
        match twin::report(cx, &heard.sweeps, heard.updates)? {
            0 => {}
            dropped => heard.problems.push(format!(
                "{dropped} fields are beyond `limits.things.twin_fields_max` or `twin_bytes_max`"
            )),
        }
        commands::confirm(cx)?;
    }
    note_unreadable(cx, &message.topic, &heard.problems)
}

/// Makes the values of a payload unknown that does not have the format of its topic, or does not fit its schema.
pub(super) fn distrust(updates: &mut [Update], invalid: &Invalid) {
    for update in updates.iter_mut().filter(|update| is_from_payload(update)) {
        update.said = Said::Unknown(format!("its message is invalid, as {invalid}"));
    }
}

/// A birth or a death says by its topic whether a device is online.
fn is_from_payload(update: &Update) -> bool {
    update.said == Said::Value && update.validity.as_ref().is_none_or(|it| !it.is_presence)
}

/// Whether the field of this name is the service's own.
pub(super) fn is_status(name: &str) -> bool {
    name == UNREADABLE || name == LAST_UNREADABLE
}

/// A problem, which may quote a device, as a twin can keep it.
pub(super) fn clipped(problem: &str) -> String {
    problem
        .chars()
        .filter(|c| are_chars(c.encode_utf8(&mut [0; 4])))
        .take(PROBLEM_CHARS_MAX)
        .collect()
}

/// A number for some bytes, which is the same in every program.
pub(super) fn digest(bytes: &[u8]) -> u64 {
    Sha256::digest(bytes)
        .first_chunk()
        .map_or(0, |first| u64::from_be_bytes(*first))
}

/// Counts the problems of a message in the twin, and shows the last one there.
pub(super) fn note_unreadable(cx: &mut Evaluation<'_>, topic: &str, problems: &[String]) -> Result<()> {
    let Some(last) = problems.last() else { return Ok(()) };
    problems.iter().for_each(|_| cx.count(Activity::Profile("unreadable")));
    // The problem may quote the payload, which an incident must not.
    let incident = Incident::new(IncidentKind::Warning, Cause::Unreadable).of(cx.home.as_str());
    let incident = incident.with_detail("see `LastUnreadable` in `heronry thing show`");
    cx.caused.incidents.push(incident.about(topic));
    let before = twin::entries(cx, &[NodeRef::default()], |name| name == UNREADABLE)?.pop();
    let before = before.and_then(|entry| entry.field.value.text.parse::<i64>().ok());
    let count = before.unwrap_or_default().saturating_add(problems.len() as i64);
    let last = clipped(&format!("{topic}: {last}"));
    let fields = [(UNREADABLE, Value::from(count)), (LAST_UNREADABLE, last.into())].map(|(name, value)| Field {
        types: FieldTypes::STATUS.or(FieldTypes::MOMENTARY),
        ..Field::momentary(name, value, date_time(cx.now))
    });
    twin::update_if_room(cx, &fields)
}

/// Whether the home's clients may be given a message of another account. Any topic may be a command, so a claimed thing
/// hears only those who may set all of it. Nobody knows the publisher of a retained value.
pub(super) fn hears(cx: &Evaluation<'_>, publisher: Option<&str>, topic: &str) -> Result<bool> {
    let Some(choice) = cx.device()?.choice() else {
        return Ok(true);
    };
    let device = NodeRef::default();
    // A profile that the configuration lacks opens no topic.
    let is_open = configured(cx, &choice.profile)
        .is_some_and(|profile| profile.open.iter().any(|filter| topic::matches(filter, topic)));
    if is_open || RecordRow::of(cx, &device)?.is_none_or(|record| record.owner.is_empty()) {
        return Ok(true);
    }
    let Some(publisher) = publisher.and_then(|publisher| Jid::parse(publisher).ok()) else {
        return Ok(false);
    };
    let query = Query {
        action: Action::Control,
        caller: publisher.to_bare(),
        selection: Selection::default(),
    };
    provisioning::is_unrestricted(cx, &query)
}

/// Answers whether a publish would be withheld from the home as a command. `redirect` says that it is an ordinary one.
pub(super) fn screen_command(cx: &Evaluation<'_>, publisher: &BareJid, topic: &str) -> Result<Reply> {
    Err(command_denial(cx, publisher, topic)?.map_or_else(StanzaError::redirect, |denial| denial.error()))
}

/// Why the home would not get a publish, if that is to a topic at which its profile sends it commands.
pub(super) fn command_denial(cx: &Evaluation<'_>, publisher: &BareJid, topic: &str) -> Result<Option<Denial>> {
    let Some((profile, name)) = of_thing(cx)?.filter(|_| *publisher != cx.home) else {
        return Ok(None);
    };
    let is_own = profile.commanded_name(topic) == Some(&*name)
        && match sparkplug_command(topic).filter(|_| profile.is_sparkplug) {
            // Another group may have an edge node of the same name.
            Some((_, device)) => sparkplug::is_born_at(cx, device, topic)?,
            None => true,
        };
    if !is_own {
        return Ok(None);
    }
    let stranger = (!hears(cx, Some(publisher.as_str()), topic)?).then_some(publisher.as_str());
    let (facts, thing) = (
        Facts::without_rows(cx.engine.config()),
        Party::named(cx.home.as_str(), None),
    );
    Ok(check_read(&facts, &thing, ReadCheck::UnwantedCommandOf(stranger)).err())
}

/// The home's profile and its name in topics. A profile that the configuration no longer has counts as none.
fn of_thing<'a>(cx: &Evaluation<'a>) -> Result<Option<(&'a Profile, String)>> {
    let choice = cx.device()?.choice();
    Ok(choice.and_then(|choice| Some((configured(cx, &choice.profile)?, choice.name))))
}

fn configured<'a>(cx: &Evaluation<'a>, name: &str) -> Option<&'a Profile> {
    let profiles = &cx.engine.config().things.profiles;
    profiles.iter().find(|profile| profile.name == name)
}
