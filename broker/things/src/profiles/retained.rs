//! Retained values as the first reports of a thing that gets a profile. Its device may not publish them again for months.

use std::collections::BTreeSet;

use super::{digest, note_unreadable, of_thing};
use crate::Result;
use crate::bridge::twin;
use crate::evaluation::Evaluation;
use heronry_broker_engine::engine::account::management::{self, AccountRow};
use heronry_broker_engine::link::retained::RetainedValue;
use heronry_broker_engine::profiles::{Heard, Profile, Sent};
use heronry_mqtt::topic;
use heronry_xmpp::xep::date_time::date_time;

/// The filters for the reports of a thing with this name. A topic that one of the others matches is left out.
pub(super) fn filters(profile: &Profile, name: &str) -> Vec<String> {
    let filter = |template: &String| {
        let template = template.replace("${name}", name);
        Vec::from_iter(
            template
                .split('/')
                .map(|level| if level.contains("${") { "+" } else { level }),
        )
        .join("/")
    };
    let all = BTreeSet::from_iter(
        profile
            .mapping
            .reports
            .iter()
            .flat_map(|report| &report.topics)
            .map(filter),
    );
    let is_wild = |it: &str| it.contains('+');
    let is_covered = |it: &str| !is_wild(it) && all.iter().any(|other| is_wild(other) && topic::matches(other, it));
    all.iter().filter(|it| !is_covered(it)).cloned().collect()
}

/// Puts a value into the home's twin as of the time when it was published, so it replaces no later report. One from the
/// time of a previous account or owner is left out. Without a profile, a rollout has asked for it.
pub(crate) fn read(cx: &mut Evaluation<'_>, value: &RetainedValue) -> Result<()> {
    let (message, at) = (&value.message, value.at.min(cx.now));
    let Some(account) = cx.rows.read::<AccountRow>(&management::key(&cx.home))? else {
        return Ok(());
    };
    if at < cx.device()?.changed_hands || (at < account.created() && !value.is_imported) {
        return Ok(());
    }
    let Some((profile, name)) = of_thing(cx)? else {
        return crate::rollouts::retained::check(cx, message);
    };
    let reader = cx.engine.config().reader_at(cx.home.domain(), &message.topic);
    let mut heard = Heard {
        timestamp: date_time(at),
        ..Heard::default()
    };
    heard.validity.source = digest(message.topic.as_bytes()) as u32;
    let sent = Sent::new(&message.topic, &message.payload, reader, at, cx.limits.row_bytes_max);
    profile.mapping.read(&name, &sent, &mut heard);
    if heard.updates.is_empty() {
        return note_unreadable(cx, &message.topic, &heard.problems);
    }
    if let Some(invalid) = reader.fault_of_publish(&message.payload, true) {
        return note_unreadable(cx, &message.topic, &[invalid.to_string()]);
    }
    let nodes = BTreeSet::from_iter(heard.updates.iter().map(|update| update.field.node.clone()));
    let entries = twin::entries(cx, &Vec::from_iter(nodes), |_| true)?;
    let later = entries.iter().filter(|entry| entry.received >= at);
    let later = BTreeSet::from_iter(later.map(|entry| (&entry.field.node, &entry.field.name)));
    let updates = heard.updates.into_iter();
    let updates = Vec::from_iter(updates.filter(|it| !later.contains(&(&it.field.node, &it.field.name))));
    let now = std::mem::replace(&mut cx.now, at);
    let reported = twin::report(cx, &[], updates);
    cx.now = now;
    reported.and_then(|_| note_unreadable(cx, &message.topic, &heard.problems))
}
