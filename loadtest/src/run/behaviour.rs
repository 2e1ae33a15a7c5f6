//! Behaviours: kinds of devices, as defaults for the keys of a group.

use super::{
    pattern::Pattern,
    scenario::{Behaviour, Group, Publish, Session, Time},
};

/// The things behind a gateway.
const THINGS: u32 = 1000;

impl Behaviour {
    /// Fills in the keys that a group has left out. `duration` is that of the measured phase.
    pub(super) fn fill(self, group: &mut Group, duration: Time) {
        group.session.get_or_insert(Session::Persistent);
        match self {
            Self::Meter => {
                let json = r#"{"time":{time},"energy_wh":{random:0:2500},"voltage":{random:222:238}}"#;
                reports(group, "{group}/{n}/reading", Time::seconds(300), json);
            }
            Self::Bike => {
                group.churn.get_or_insert(Time::seconds(600));
                group.offline.get_or_insert(Time::seconds(10));
                let json = r#"{"time":{time},"lat":52.{random:45000:56000},"lon":13.{random:28000:48000},"battery":{random:5:100}}"#;
                let publish = reports(group, "{group}/{n}/position", Time::seconds(5), json);
                publish.active.get_or_insert(Time::seconds(600));
                publish.idle.get_or_insert(Time::seconds(1800));
            }
            Self::Gateway => {
                let json = r#"{"time":{time},"thing":{thing},"value":{random:0:1000}}"#;
                let publish = reports(group, "{group}/{n}/{thing}", Time::seconds(60), json);
                publish.things.get_or_insert(THINGS);
            }
            Self::Storm => group.storm = group.storm.or_else(|| Some(Time(duration.0 / 3))),
        }
    }
}

fn reports<'a>(group: &'a mut Group, topic: &str, interval: Time, json: &str) -> &'a mut Publish {
    let publish = group.publish.get_or_insert_default();
    if publish.to.is_none() && publish.topic.is_none() {
        publish.topic = Pattern::try_from(topic.to_owned()).ok();
    }
    if publish.rate.is_none() {
        publish.interval.get_or_insert(interval);
    }
    if publish.size.is_none() && publish.json.is_none() {
        publish.json = Pattern::try_from(json.to_owned()).ok();
    }
    publish
}
