//! The verdict of "why not?": of all that was found, the first thing that an operator has to mend, in one sentence.

use heronry_broker::devices::Cause;
use heronry_mqtt::topic;
use heronry_node_runtime::incidents::split;
use heronry_proto::admin::{
    Device, Incident, PolicyExplainReply, TopicSubscriber, WhyNotReply, incident::Kind, why_not_reply::Outcome,
};

/// The microseconds for which an incident of a connected device is held against it: a quarter of an hour.
pub(super) const LATELY: u64 = 15 * 60 * 1_000_000;

/// The microseconds within which an edge and a shard record the same refusal.
const MOMENT: u64 = 1_000_000;

/// The verdict at a time, in microseconds since the Unix epoch.
pub(super) fn verdict(found: &WhyNotReply, now: u64) -> (Outcome, String) {
    let Some(device) = &found.device else {
        return Default::default();
    };
    let (name, account) = (&device.address, split(&device.address).0);
    match &device.account {
        None if !device.anonymous => return (Outcome::NoAccount, format!("There is no account {account}.")),
        Some(details) if details.disabled => {
            let sentence = format!("The account {account} is disabled, so its logins are refused.");
            return (Outcome::Disabled, sentence);
        }
        _ => {}
    }
    if device.sessions.iter().all(|session| session.detached_since.is_some()) {
        let offline = offline(found, device);
        return match invalid_payload(found, now)
            .or_else(|| denial(found, device))
            .or_else(|| refusal(found, now))
            .or_else(|| trouble_before_leaving(found, now))
        {
            Some((outcome, sentence)) => (outcome, format!("{sentence} Besides, {offline}")),
            None => (Outcome::Offline, offline),
        };
    }
    if let Some(obstacle) = invalid_payload(found, now)
        .or_else(|| denial(found, device))
        .or_else(|| no_subscription(found, device))
    {
        return obstacle;
    }
    if let Some(incident) = most_telling(found.incidents.iter().filter(|it| is_trouble(it, found, now))) {
        let sentence = format!("{name} is connected, but lately {}.", sentence(incident));
        return (Outcome::Troubled, sentence);
    }
    if let Some(clause) = undelivered(found, device) {
        return (Outcome::Troubled, format!("{name} is connected, but {clause}."));
    }
    let (topic, mut own) = (&found.topic, own_subscriptions(found, device));
    let Some(first) = own.clone().next() else {
        let sentence = format!("{name} is connected, and nothing has gone wrong for it lately.");
        return (Outcome::Fine, sentence);
    };
    let is_member = |other: &TopicSubscriber| other.filter == first.filter && !is_of_device(other, device);
    if own.all(|it| topic::shared(&it.filter).is_some()) && found.subscribers.iter().any(is_member) {
        let filter = &first.filter;
        let sentence = format!("{name} shares {filter} with others, and each message of {topic} goes to one of them.");
        return (Outcome::Shared, sentence);
    }
    let sentence = format!("{name} is connected, may read {topic} and is subscribed to it: nothing is in the way.");
    (Outcome::Fine, sentence)
}

/// Leaves out the answers to clients whose refusal is also there with its cause. That gets the detail if it has none.
pub(super) fn merge_answers(incidents: &mut Vec<Incident>) {
    for at in (0..incidents.len()).rev() {
        let answer = &incidents[at];
        let is_answer = answer.cause == Cause::Error.name() && !answer.topic.is_empty();
        let is_same = |it: &Incident| is_answer && it.topic == answer.topic && explains(it, answer);
        if let Some(same) = incidents.iter().position(is_same) {
            if incidents[same].detail.is_empty() {
                incidents[same].detail = std::mem::take(&mut incidents[at].detail);
            }
            incidents.remove(at);
        }
    }
}

/// Whether a refusal says more than another of the same moment. A shard, whose incidents have no protocol, knows more than
/// an edge.
fn explains(refusal: &Incident, other: &Incident) -> bool {
    let rank = |it: &Incident| (it.protocol.is_empty(), it.cause != Cause::Error.name());
    [refusal, other].iter().all(|it| it.kind() == Kind::Refusal)
        && split(&refusal.device).0 == split(&other.device).0
        && refusal.last.abs_diff(other.last) < MOMENT
        && rank(refusal) > rank(other)
}

/// An incident as a clause, in which "it" is the device.
pub(super) fn sentence(incident: &Incident) -> String {
    let (count, about) = (incident.count, &incident.topic);
    let about = if about.is_empty() {
        String::new()
    } else {
        format!(" for {about}")
    };
    let times = if count > 1 {
        format!(" {count} times")
    } else {
        String::new()
    };
    let what = match incident.kind() {
        Kind::Login if !incident.device.contains('@') => {
            format!("a connection from {} was refused{times}", incident.device)
        }
        Kind::Login => format!("its login was refused{times}"),
        Kind::Refusal => format!("a request{about} was refused{times}"),
        Kind::Loss if count > 1 => format!("{count} messages{about} did not reach it"),
        Kind::Loss => format!("a message{about} did not reach it"),
        Kind::Warning => format!("a message{about} was taken with a warning{times}"),
        Kind::Delay => format!("it was slowed down{times}"),
        Kind::Disconnect => format!("its connection ended{times}"),
    };
    // The details of these causes only say the same again.
    let is_plain = [Cause::WrongPassword, Cause::Banned]
        .map(Cause::name)
        .contains(&&*incident.cause);
    match incident.detail.is_empty() || is_plain {
        true => format!("{what} because {}", incident.reason),
        false => format!("{what} because {} ({})", incident.reason, incident.detail),
    }
}

/// Whether a subscription brings messages to the device.
pub(super) fn is_of_device(subscriber: &TopicSubscriber, device: &Device) -> bool {
    let is_own = |own: &TopicSubscriber| own.address == subscriber.address;
    [&*subscriber.address, split(&subscriber.address).0].contains(&&*device.address)
        || device.subscriptions.iter().any(is_own)
}

fn own_subscriptions<'a>(
    found: &'a WhyNotReply,
    device: &'a Device,
) -> impl Iterator<Item = &'a TopicSubscriber> + Clone {
    found.subscribers.iter().filter(move |it| is_of_device(it, device))
}

fn offline(found: &WhyNotReply, device: &Device) -> String {
    let name = &device.address;
    // Other clients may share its account or its IP address, so its own incidents come first.
    let is_reason = |it: &&Incident| matches!(it.kind(), Kind::Login | Kind::Disconnect);
    let mut reasons = found.incidents.iter().filter(is_reason);
    let mut named = reasons.clone().filter(|it| it.device.contains('@'));
    let own = named
        .clone()
        .find(|it| it.device != split(name).0 || it.device == *name);
    let newest = reasons.next();
    let state = match own.or_else(|| named.next()).or(newest) {
        // A device that cannot come back, because of a ban or its TLS handshake, leaves only its address.
        Some(incident) if incident.kind() == Kind::Disconnect && newest.is_some_and(|it| !it.device.contains('@')) => {
            let (ended, refused) = (sentence(incident), newest.map(sentence).unwrap_or_default());
            format!("{name} is not connected: {ended}; later {refused}, but that may have been another client")
        }
        Some(incident) => format!("{name} is not connected: {}", sentence(incident)),
        None if device.account.as_ref().is_some_and(|it| it.last_login == 0) => format!("{name} has never logged in"),
        None => format!("{name} is not connected"),
    };
    let queues = device
        .sessions
        .iter()
        .filter_map(|it| it.details.as_ref()?.queued_messages);
    match queues.sum::<u64>() + device.account.as_ref().map_or(0, |it| it.stored_messages) {
        0 => format!("{state}."),
        1 => format!("{state}; a message waits for it."),
        waiting => format!("{state}; {waiting} messages wait for it."),
    }
}

/// The rule that stands between a device and the topic.
fn denial(found: &WhyNotReply, device: &Device) -> Option<(Outcome, String)> {
    let (name, topic, subscribe) = (&device.address, &found.topic, found.subscribe.as_ref()?);
    let denied = |what: &str, rule: &PolicyExplainReply| {
        let why = match rule.line {
            0 if !rule.denial.is_empty() => rule.denial.clone(),
            0 if !rule.label_denial.is_empty() => rule.label_denial.clone(),
            0 if rule.owner_rule.is_empty() => "no rule allows it".to_owned(),
            0 => format!("the rule in {}", rule.owner_rule),
            line => format!("the rule in line {line} denies it"),
        };
        Some((Outcome::Denied, format!("{name} may not {what} {topic}: {why}.")))
    };
    let has_tried = |it: &Incident| it.cause == Cause::DeniedPublish.name() && it.topic == *topic;
    match &found.publish {
        Some(publish) if !publish.allowed && !subscribe.allowed => denied("read or publish to", subscribe),
        Some(publish) if !publish.allowed && found.incidents.iter().any(has_tried) => denied("publish to", publish),
        _ if !subscribe.allowed => denied("read", subscribe),
        _ => None,
    }
}

/// A recent payload that did not fit its topic or profile. A device that only publishes needs no subscription, so this comes first.
fn invalid_payload(found: &WhyNotReply, now: u64) -> Option<(Outcome, String)> {
    let causes = [Cause::InvalidPayload, Cause::Unreadable].map(Cause::name);
    let is_invalid = |it: &&Incident| causes.contains(&&*it.cause) && !it.topic.is_empty();
    // Without a topic, a warning must not hide why the device is offline.
    let matters =
        |it: &&Incident| (it.kind() == Kind::Refusal || !found.topic.is_empty()) && is_trouble(it, found, now);
    let incident = found.incidents.iter().filter(is_invalid).find(matters)?;
    Some((Outcome::Troubled, format!("Lately {}.", sentence(incident))))
}

/// A recent refusal for the topic. The rules alone cannot tell it once the login, with its roles and claims, is gone.
fn refusal(found: &WhyNotReply, now: u64) -> Option<(Outcome, String)> {
    let incident = found.incidents.iter().find(|it| {
        let is_about_topic = !found.topic.is_empty() && !it.topic.is_empty() && topic::matches(&it.topic, &found.topic);
        it.kind() == Kind::Refusal && is_about_topic && now < it.last.saturating_add(LATELY)
    })?;
    Some((Outcome::Troubled, format!("Lately {}.", sentence(incident))))
}

/// What went wrong for a device that has left by itself, however long ago. Its end alone would suggest that all is well.
fn trouble_before_leaving(found: &WhyNotReply, now: u64) -> Option<(Outcome, String)> {
    let is_end = |it: &&Incident| matches!(it.kind(), Kind::Login | Kind::Disconnect) && it.device.contains('@');
    let end = found.incidents.iter().find(is_end);
    let has_ended_by = |cause: Cause| end.is_some_and(|end| end.cause == cause.name());
    let matters = |it: &&Incident| match it.kind() {
        Kind::Login | Kind::Disconnect => false,
        // Many clients answer a refusal by closing their socket.
        Kind::Refusal if end.is_none() || has_ended_by(Cause::SocketClosed) => true,
        Kind::Refusal | Kind::Loss | Kind::Delay | Kind::Warning => has_ended_by(Cause::Closed),
    };
    let left = end.map_or(now, |end| end.last);
    let incident = most_telling(
        found
            .incidents
            .iter()
            .filter(matters)
            .filter(|it| is_trouble(it, found, left)),
    )?;
    let when = if now < incident.last.saturating_add(LATELY) {
        "Lately"
    } else {
        "Earlier"
    };
    Some((Outcome::Troubled, format!("{when} {}.", sentence(incident))))
}

/// The newest of some incidents, or the refusal that explains it.
fn most_telling<'a>(mut incidents: impl Iterator<Item = &'a Incident>) -> Option<&'a Incident> {
    let newest = incidents.next()?;
    Some(incidents.find(|it| explains(it, newest)).unwrap_or(newest))
}

/// The verdict about a connected device that is not subscribed to the topic, if there is a topic.
fn no_subscription(found: &WhyNotReply, device: &Device) -> Option<(Outcome, String)> {
    let (name, topic) = (&device.address, &found.topic);
    if topic.is_empty() || own_subscriptions(found, device).next().is_some() {
        return None;
    }
    let sentence = match device.has_more_sessions {
        true => format!("The first clients of {name} have no subscription that matches {topic}: name one."),
        false => format!("{name} is connected, but has no subscription that matches {topic}."),
    };
    Some((Outcome::NotSubscribed, sentence))
}

/// Why messages to the account do not reach a connected device, as a clause.
fn undelivered(found: &WhyNotReply, device: &Device) -> Option<String> {
    let stored = device.account.as_ref().map_or(0, |it| it.stored_messages);
    let mut connected = device.sessions.iter().filter(|it| it.detached_since.is_none());
    // RFC 6121 §8.5.2: what is sent to a bare JID goes only to available resources, and not to a negative priority.
    let is_unavailable = connected.all(|it| it.protocol == "xmpp" && it.priority.is_none_or(|priority| priority < 0));
    let is_for_account = own_subscriptions(found, device).all(|it| split(&it.address).1.is_empty());
    let absent = "it has sent no presence, or a negative priority, so it gets no messages that are sent to its account";
    match (is_unavailable && is_for_account, stored) {
        (true, 0) => Some(absent.to_owned()),
        (true, _) => Some(format!("{absent} (stored: {stored})")),
        (false, 1..) if found.topic.is_empty() => Some(format!(
            "messages to its account have not been delivered (stored: {stored})"
        )),
        (false, _) => None,
    }
}

/// Whether an incident may explain why a connected device misses messages.
fn is_trouble(incident: &Incident, found: &WhyNotReply, now: u64) -> bool {
    let is_denial = [Cause::DeniedPublish, Cause::DeniedSubscribe, Cause::DeniedDelivery].map(Cause::name);
    let is_between_accounts = [
        Cause::DeniedMessage,
        Cause::DeniedRequest,
        Cause::NoRecipient,
        Cause::Blocked,
    ];
    let is_about_topic = match (&*found.topic, &*incident.topic) {
        ("", _) => true,
        (_, "") => !is_between_accounts.map(Cause::name).contains(&&*incident.cause),
        // What rules say now is known.
        (asked, filter) => topic::matches(filter, asked) && !is_denial.contains(&&*incident.cause),
    };
    let is_fault = [Cause::ProtocolError, Cause::InvalidTopic].map(Cause::name);
    let counts = match incident.kind() {
        Kind::Login => false,
        Kind::Disconnect if is_fault.contains(&&*incident.cause) => true,
        Kind::Disconnect => incident.count > 1 && incident.cause != Cause::Closed.name(),
        Kind::Refusal | Kind::Loss | Kind::Delay | Kind::Warning => true,
    };
    counts && is_about_topic && now < incident.last.saturating_add(LATELY)
}

#[cfg(test)]
mod tests {
    use heronry_proto::admin::{DeviceAccount, Session};

    use super::*;

    fn subscriber(address: &str, filter: &str) -> TopicSubscriber {
        TopicSubscriber {
            address: address.to_owned(),
            filter: filter.to_owned(),
            ..TopicSubscriber::default()
        }
    }

    fn incident(kind: Kind, cause: Cause, topic: &str, count: u64) -> Incident {
        Incident {
            device: "a@x/c".to_owned(),
            kind: kind.into(),
            cause: cause.name().to_owned(),
            reason: cause.words().to_owned(),
            topic: topic.to_owned(),
            count,
            last: 2 * LATELY,
            ..Incident::default()
        }
    }

    /// The verdict about a connected device that may use `t` and is subscribed to it, after a change.
    fn judged(change: impl FnOnce(&mut WhyNotReply, &mut Device)) -> (Outcome, String) {
        let rule = PolicyExplainReply {
            allowed: true,
            ..PolicyExplainReply::default()
        };
        let mut device = Device {
            address: "a@x/c".to_owned(),
            account: Some(DeviceAccount::default()),
            sessions: vec![Session::default()],
            ..Device::default()
        };
        let mut found = WhyNotReply {
            topic: "t".to_owned(),
            subscribe: Some(rule.clone()),
            publish: Some(rule),
            subscribers: vec![subscriber("a@x/c", "#")],
            ..WhyNotReply::default()
        };
        change(&mut found, &mut device);
        found.device = Some(device);
        verdict(&found, 2 * LATELY)
    }

    #[test]
    fn the_state_of_the_device_comes_before_the_topic() {
        assert_eq!(judged(|_, _| ()).0, Outcome::Fine);
        assert_eq!(judged(|_, device| device.account = None).0, Outcome::NoAccount);
        assert_eq!(
            judged(|_, device| device.sessions.clear()).1,
            "a@x/c has never logged in."
        );
        let refused = judged(|found, device| {
            device.sessions.clear();
            found.subscribers.clear();
            found.incidents = vec![incident(Kind::Login, Cause::WrongPassword, "", 3)];
        });
        let expected = "a@x/c is not connected: its login was refused 3 times because the password was wrong.";
        assert_eq!(refused, (Outcome::Offline, expected.to_owned()));
    }

    #[test]
    fn a_denial_is_the_verdict_after_the_device_has_left() {
        let denied = judged(|found, device| {
            device.sessions.clear();
            found.subscribe = Some(PolicyExplainReply::default());
        });
        let expected = "a@x/c may not read t: no rule allows it. Besides, a@x/c has never logged in.";
        assert_eq!(denied, (Outcome::Denied, expected.to_owned()));
        for (topic, outcome) in [("t", Outcome::Troubled), ("other", Outcome::Offline)] {
            let refused = judged(|found, device| {
                device.sessions.clear();
                found.incidents = vec![incident(Kind::Refusal, Cause::DeniedSubscribe, topic, 1)];
            });
            assert_eq!(refused.0, outcome);
        }
    }

    #[test]
    fn a_goodbye_hides_nothing_that_went_wrong_before_it() {
        let after = |trouble: Incident, end: Cause, last: u64| {
            judged(|found, device| {
                device.sessions.clear();
                *found = WhyNotReply::default();
                found.incidents = vec![
                    Incident {
                        last,
                        ..incident(Kind::Disconnect, end, "", 1)
                    },
                    trouble,
                ];
            })
        };
        let denied = |last| Incident {
            last,
            ..incident(Kind::Refusal, Cause::DeniedPublish, "t", 1)
        };
        let expected = "Lately a request for t was refused because access rules did not let it publish. Besides, a@x/c is \
            not connected: its connection ended because it said goodbye.";
        let now = 2 * LATELY;
        assert_eq!(
            after(denied(now), Cause::Closed, now),
            (Outcome::Troubled, expected.to_owned())
        );
        assert_eq!(
            after(denied(1), Cause::Closed, 2).1,
            expected.replace("Lately", "Earlier")
        );
        assert_eq!(after(denied(1), Cause::Closed, now).0, Outcome::Offline);
        assert_eq!(after(denied(now), Cause::SocketClosed, now).0, Outcome::Troubled);
        assert_eq!(after(denied(now), Cause::KeepAlive, now).0, Outcome::Offline);
        let lost = incident(Kind::Loss, Cause::QueueFull, "", 1);
        assert_eq!(after(lost, Cause::Closed, now).0, Outcome::Troubled);
    }

    #[test]
    fn a_rule_against_publishing_matters_only_to_a_device_that_has_tried() {
        let denial = PolicyExplainReply {
            line: 7,
            ..PolicyExplainReply::default()
        };
        assert_eq!(judged(|found, _| found.publish = Some(denial.clone())).0, Outcome::Fine);
        let tried = judged(|found, _| {
            found.publish = Some(denial);
            found.incidents = vec![incident(Kind::Refusal, Cause::DeniedPublish, "t", 1)];
        });
        assert_eq!(tried.1, "a@x/c may not publish to t: the rule in line 7 denies it.");
    }

    #[test]
    fn only_its_own_subscriptions_count_and_a_shared_one_is_named() {
        let with = |subscribers: &[(&str, &str)]| {
            let subscribers = subscribers.iter().map(|(address, filter)| subscriber(address, filter));
            judged(|found, _| found.subscribers = subscribers.collect()).0
        };
        assert_eq!(with(&[("a@x/other", "t")]), Outcome::NotSubscribed);
        assert_eq!(with(&[("a@x/c", "$share/g/t")]), Outcome::Fine);
        assert_eq!(
            with(&[("a@x/c", "$share/g/t"), ("b@x/c", "$share/g/t")]),
            Outcome::Shared
        );
    }

    #[test]
    fn an_answer_is_shown_unless_its_refusal_is_known_with_the_cause() {
        let answer = |topic: &str| Incident {
            detail: "reason code 0x97".to_owned(),
            protocol: "mqtt".to_owned(),
            ..incident(Kind::Refusal, Cause::Error, topic, 1)
        };
        let known = incident(Kind::Refusal, Cause::Quota, "t", 1);
        let later = Incident {
            last: known.last + MOMENT,
            ..answer("t")
        };
        let mut all = vec![later.clone(), answer("t"), answer("u"), known.clone()];
        merge_answers(&mut all);
        let detail = later.detail.clone();
        assert_eq!(all, [later, answer("u"), Incident { detail, ..known }]);

        let verdict = judged(|found, _| {
            found.topic.clear();
            found.incidents = vec![answer(""), incident(Kind::Refusal, Cause::NoRecipient, "", 1)];
        });
        assert!(verdict.1.ends_with("the recipient was not there."), "{verdict:?}");
    }

    #[test]
    fn incidents_that_are_old_mended_or_of_other_topics_are_no_trouble() {
        let with = |incident: Incident| judged(|found, _| found.incidents = vec![incident]).0;
        let full = incident(Kind::Loss, Cause::QueueFull, "", 9);
        assert_eq!(with(full.clone()), Outcome::Troubled);
        assert_eq!(
            with(incident(Kind::Disconnect, Cause::TakenOver, "", 2)),
            Outcome::Troubled
        );
        assert_eq!(
            with(incident(Kind::Disconnect, Cause::InvalidTopic, "", 1)),
            Outcome::Troubled
        );
        for harmless in [
            Incident { last: LATELY, ..full },
            incident(Kind::Loss, Cause::TooLarge, "other", 1),
            incident(Kind::Loss, Cause::DeniedDelivery, "t", 1),
            incident(Kind::Refusal, Cause::DeniedMessage, "", 1),
            incident(Kind::Login, Cause::WrongPassword, "", 5),
            incident(Kind::Disconnect, Cause::SocketClosed, "", 1),
        ] {
            assert_eq!(with(harmless), Outcome::Fine);
        }
    }

    #[test]
    fn an_xmpp_client_needs_presence_for_what_is_sent_to_its_account() {
        for (priority, subscribed, outcome) in [
            (None, "a@x", Outcome::Troubled),
            (Some(-1), "a@x", Outcome::Troubled),
            (Some(0), "a@x", Outcome::Fine),
            (None, "a@x/c", Outcome::Fine),
        ] {
            let verdict = judged(|found, device| {
                found.subscribers = vec![subscriber(subscribed, "t")];
                device.address = subscribed.to_owned();
                (device.sessions[0].protocol, device.sessions[0].priority) = ("xmpp".to_owned(), priority);
            });
            assert_eq!(verdict.0, outcome, "{priority:?} {subscribed}");
        }
        let stored = judged(|found, device| {
            (found.topic, found.subscribers) = Default::default();
            device.account.as_mut().unwrap().stored_messages = 2;
        });
        assert!(stored.1.ends_with("have not been delivered (stored: 2)."), "{stored:?}");
    }

    #[test]
    fn an_incident_of_the_device_wins_over_a_newer_one_of_its_address() {
        let after = |own: Option<Incident>| {
            let neighbour = Incident {
                device: "192.0.2.7".to_owned(),
                ..incident(Kind::Login, Cause::ProtocolError, "", 1)
            };
            let verdict = judged(|found, device| {
                device.sessions.clear();
                found.incidents = [neighbour].into_iter().chain(own).collect();
            });
            verdict.1.replace("a@x/c is not connected: ", "")
        };
        let refused = "a connection from 192.0.2.7 was refused because it broke the protocol";
        assert_eq!(after(None), format!("{refused}."));
        assert_eq!(
            after(Some(incident(Kind::Login, Cause::WrongPassword, "", 1))),
            "its login was refused because the password was wrong."
        );
        assert_eq!(
            after(Some(incident(Kind::Disconnect, Cause::Closed, "", 1))),
            format!(
                "its connection ended because it said goodbye; later {refused}, but that may have been another client."
            )
        );
    }
}
