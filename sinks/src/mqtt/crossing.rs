//! Crossing of a bridge: what a record becomes in the other broker, and what a message from there becomes here.
//!
//! Each crossing adds a user property with the bridge's mark. A bridge carries no message that has its own mark, in
//! either direction, and none that has crossed [`HOPS_MAX`] times.

use std::time::Duration;

use chrono::{DateTime, SecondsFormat};
use heronry_mqtt::{
    Properties, Property, Publish, QoS, Text,
    relay::{ORIGIN_ID, ORIGIN_PUBLISHER, ORIGIN_TIME},
    topic,
};

use super::rules::Rules;
use crate::{Record, RecordId};

/// The name of the user property.
pub(super) const VIA: &str = "heronry-via";

pub(super) const HOPS_MAX: usize = 8;

/// mosquitto ends the connection at a topic with more levels.
const LEVELS_MAX: usize = 200;

/// What decides about the messages of one bridge.
pub(super) struct Crossing {
    pub(super) rules: Rules,
    /// No other bridge has it.
    pub(super) mark: Text,
}

impl Crossing {
    /// The publish for a record, if that goes out, or the reason why it cannot.
    pub(super) fn outward(&self, record: &Record, now: Duration) -> Result<Option<Publish>, String> {
        let Some((name, qos)) = self.rules.outward(&record.topic) else {
            return Ok(None);
        };
        let Some(mut properties) = self.marked(&record.properties)? else {
            return Ok(None);
        };
        if record.origin_at.is_none() {
            properties = with_origin(&properties, record);
        }
        if let Some(expiry) = record.expiry {
            let waited = u32::try_from(now.as_secs().saturating_sub(record.id.at / 1_000_000)).unwrap_or(u32::MAX);
            // §3.3.2.3.3.
            let Some(left) = expiry.checked_sub(waited) else {
                return Ok(None);
            };
            properties.extend([Property::MessageExpiry(left.max(1))]);
        }
        // A broker may end the connection at these (§1.5.4), and would do so again after each repeat.
        if !topic::is_name(&name) || name.split('/').count() > LEVELS_MAX || !is_plain(&name) {
            return Err("its topic in the other broker is empty, too deep, or has a control character".to_owned());
        }
        if !properties.iter().all(|property| has_plain_texts(&property)) {
            return Err("a property has a control character".to_owned());
        }
        Ok(Some(Publish {
            qos: qos.min(QoS::new(record.qos).unwrap_or(qos)),
            retain: record.retain,
            topic: Text::new(name.into()).map_err(|_| "its topic in the other broker is too long")?,
            properties,
            payload: record.payload.clone(),
            ..Publish::default()
        }))
    }

    /// The local publish for one of the other broker, if that comes in, or the reason why it cannot.
    pub(super) fn inward(&self, publish: Publish) -> Result<Option<Publish>, String> {
        let Some(name) = self.rules.inward(publish.topic.as_str()) else {
            return Ok(None);
        };
        let topic = Text::new(name.into()).map_err(|_| "its local topic is too long")?;
        Ok(self.marked(&publish.properties)?.map(|properties| Publish {
            qos: publish.qos.min(QoS::AtLeastOnce),
            retain: publish.retain,
            topic,
            properties,
            payload: publish.payload,
            ..Publish::default()
        }))
    }

    /// The properties with the bridge's mark; `None` if they have it already.
    fn marked(&self, properties: &Properties) -> Result<Option<Properties>, String> {
        let mut hops = 0;
        for property in properties.iter() {
            match property {
                Property::User(name, mark) if name.as_str() == VIA && mark == self.mark => return Ok(None),
                Property::User(name, _) if name.as_str() == VIA => hops += 1,
                _ => {}
            }
        }
        if hops >= HOPS_MAX {
            return Err(format!("it has crossed {HOPS_MAX} bridges, which may form a ring"));
        }
        let is_of_link =
            |property: &Property| matches!(property, Property::SubscriptionId(_) | Property::TopicAlias(_));
        let kept = properties.iter().filter(|property| !is_of_link(property));
        Ok(Some(
            kept.chain([Property::User(VIA.into(), self.mark.clone())]).collect(),
        ))
    }
}

/// The properties of a record that has its origin here, in place of what its publisher has claimed.
fn with_origin(properties: &Properties, record: &Record) -> Properties {
    let time = DateTime::from_timestamp_micros(record.id.at.cast_signed()).unwrap_or_default();
    let names = [ORIGIN_ID, ORIGIN_TIME, ORIGIN_PUBLISHER];
    let values = [
        record.id.to_string(),
        time.to_rfc3339_opts(SecondsFormat::Micros, true),
        record.publisher.clone(),
    ];
    let own = names
        .into_iter()
        .zip(values)
        .filter(|_| record.id.part != RecordId::NO_PART);
    let is_claim = |it: &Property| matches!(it, Property::User(name, _) if names.contains(&name.as_str()));
    let kept = properties.iter().filter(|it| !is_claim(it));
    kept.chain(own.map(|(name, value)| Property::User(name.into(), value.into())))
        .collect()
}

fn has_plain_texts(property: &Property) -> bool {
    match property {
        Property::ContentType(text) | Property::ResponseTopic(text) => is_plain(text.as_str()),
        Property::User(name, value) => is_plain(name.as_str()) && is_plain(value.as_str()),
        _ => true,
    }
}

/// Whether a text has neither control characters nor noncharacters.
fn is_plain(text: &str) -> bool {
    let is_noncharacter = |c| matches!(c, '\u{fdd0}'..='\u{fdef}') || u32::from(c) & 0xfffe == 0xfffe;
    !text.contains(|c: char| c.is_control() || is_noncharacter(c))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Settings, testing::record};

    const NOW: Duration = Duration::from_secs(1_800_000_000);

    fn bridge(mark: &str) -> Crossing {
        let settings = Settings {
            bridge: vec!["# both".to_owned()],
            ..Settings::default()
        };
        let (rules, mark) = (Rules::of(&settings).unwrap(), mark.into());
        Crossing { rules, mark }
    }

    fn recorded(publish: &Publish) -> Record {
        Record {
            properties: publish.properties.clone(),
            ..record(1, publish.topic.as_str(), &publish.payload)
        }
    }

    #[test]
    fn no_message_crosses_one_bridge_twice() {
        let (one, other) = (bridge("one"), bridge("other"));
        let sent = one.outward(&record(1, "t", "1"), NOW).unwrap().unwrap();
        assert_eq!(one.inward(sent.clone()), Ok(None));
        assert_eq!(one.outward(&recorded(&sent), NOW), Ok(None));

        let received = other.inward(sent).unwrap().unwrap();
        assert_eq!(other.outward(&recorded(&received), NOW), Ok(None));
        assert_eq!(one.inward(received), Ok(None));
    }

    #[test]
    fn a_chain_of_bridges_ends() {
        let mut record = record(1, "t", "1");
        for hop in 0..HOPS_MAX {
            record = recorded(&bridge(&hop.to_string()).outward(&record, NOW).unwrap().unwrap());
        }
        assert!(bridge("last").outward(&record, NOW).unwrap_err().contains("8 bridges"));
    }

    #[test]
    fn an_expired_record_stays_and_one_that_would_end_the_connection_is_rejected() {
        let expired = Record {
            expiry: Some(60),
            ..record(1, "t", "1")
        };
        assert_eq!(bridge("b").outward(&expired, NOW), Ok(None));
        for name in ["a\u{1}", "a\u{ffff}", &"a/".repeat(LEVELS_MAX)] {
            assert!(bridge("b").outward(&record(1, name, "1"), NOW).is_err());
        }
    }
}
