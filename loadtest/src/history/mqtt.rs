//! MQTT messages reach each subscriber whole, in their publisher's order, and no more often than their QoS allows.
//!
//! The workload has persistent sessions, subscribes with QoS 2 to filters that do not overlap, and never unsubscribes.
//! Each topic has one publisher. A message is *owed* to a subscriber whose SUBACK came before it was first sent.
//!
//! A publisher repeats what was not answered on its next connection. So a subscriber that came in between may get an
//! older message after a newer one, or after a newer retained value; such a message is not judged for that.

use std::collections::BTreeMap;

use heronry_mqtt::topic;

use super::{History, MqttMessage, Violation, What};

/// A message's publisher and number.
type Name<'a> = (&'a str, u64);

/// What a publisher did with a message.
struct Published<'a> {
    message: &'a MqttMessage,
    /// The place in the history at which it was first sent.
    place: usize,
    /// The number of connections on which it was sent.
    times: usize,
    is_acknowledged: bool,
}

/// What a subscriber saw.
#[derive(Default)]
struct Subscriber<'a> {
    /// Its filters, each with the place of its SUBACK in the history.
    filters: Vec<(&'a str, usize)>,
    /// The number of its connection.
    connection: usize,
    /// For each live message (`false`) and retained value (`true`), the connection on which each copy came.
    copies: BTreeMap<(Name<'a>, bool), Vec<usize>>,
    /// The highest number of a live message, by publisher and QoS.
    latest: BTreeMap<(&'a str, u8), u64>,
    /// The highest number of a message that was published with RETAIN, by topic and whether it came as retained value.
    values: BTreeMap<(&'a str, bool), u64>,
}

pub(super) fn check(history: &History, found: &mut Vec<Violation>) {
    let mut published = BTreeMap::<Name<'_>, Published<'_>>::new();
    let mut subscribers = BTreeMap::<&str, Subscriber<'_>>::new();
    let mut report = |subscriber: &str, (publisher, number): Name<'_>, why| {
        found.push(Violation::Mqtt {
            subscriber: subscriber.to_owned(),
            publisher: publisher.to_owned(),
            number,
            why,
        });
    };
    for (place, event) in history.events().iter().enumerate() {
        let by = event.by.as_str();
        match &event.what {
            What::MqttConnected => subscribers.entry(by).or_default().connection += 1,
            What::MqttSubscribed { filter } => subscribers.entry(by).or_default().filters.push((filter, place)),
            What::MqttSent(message) => {
                let first = Published {
                    message,
                    place,
                    times: 0,
                    is_acknowledged: false,
                };
                published.entry((by, message.number)).or_insert(first).times += 1;
            }
            What::MqttAcknowledged { number } => {
                if let Some(sent) = published.get_mut(&(by, *number)) {
                    sent.is_acknowledged = true;
                }
            }
            What::MqttReceived { from, message } => {
                let (name, subscriber) = ((from.as_str(), message.number), subscribers.entry(by).or_default());
                let why = match published.get(&name) {
                    Some(sent) if sent.could_be(message) => subscriber.receive(name, sent, message.retain),
                    _ => Some("it was not sent so".to_owned()),
                };
                if let Some(why) = why {
                    report(by, name, why);
                }
            }
            _ => {}
        }
    }
    for (by, subscriber) in &subscribers {
        for (name, sent) in published.iter().filter(|(_, sent)| sent.is_acknowledged) {
            if let Some(why) = subscriber.lacks(*name, sent) {
                report(by, *name, why.to_owned());
            }
        }
    }
}

impl Published<'_> {
    fn could_be(&self, received: &MqttMessage) -> bool {
        let sent = self.message;
        sent.topic == received.topic && sent.qos == received.qos && (sent.retain || !received.retain)
    }
}

impl<'a> Subscriber<'a> {
    /// Takes a live message or a retained value, and says what is wrong with it.
    fn receive(&mut self, name: Name<'a>, sent: &Published<'a>, is_retained: bool) -> Option<String> {
        let (qos, connection) = (sent.message.qos, self.connection);
        let copies = self.copies.entry((name, is_retained)).or_default();
        copies.push(connection);
        let (all, here) = (copies.len(), copies.iter().filter(|on| **on == connection).count());
        if is_retained {
            // What was not acknowledged comes again on the next connection, wherever it stood.
            return (all == here).then(|| self.value(sent, true)).flatten();
        }
        match qos {
            _ if all == 1 => {
                let (overtaken, stale) = (self.order(name, sent), self.value(sent, false));
                overtaken.or(stale)
            }
            1 if here <= sent.times => None,
            1 => Some(format!("it came {here} times on one connection")),
            _ => Some(format!("it came {all} times with QoS {qos}")),
        }
    }

    /// Judges the first arrival of a live message against the others of its publisher and QoS.
    fn order(&mut self, (publisher, number): Name<'a>, sent: &Published<'_>) -> Option<String> {
        let is_judged = self.is_judged(sent);
        let latest = self.latest.entry((publisher, sent.message.qos)).or_default();
        *latest = number.max(*latest);
        (is_judged && number < *latest).then(|| format!("it came after number {latest}"))
    }

    /// Judges a retained value against the live messages of its topic, and a live message against retained values.
    fn value(&mut self, sent: &Published<'a>, is_retained: bool) -> Option<String> {
        let (topic, number) = (sent.message.topic.as_str(), sent.message.number);
        if !sent.message.retain {
            return None;
        }
        let own = self.values.entry((topic, is_retained)).or_default();
        *own = number.max(*own);
        let newer = self.values.get(&(topic, !is_retained));
        let newer = newer.filter(|newer| number < **newer && sent.times == 1)?;
        Some(match is_retained {
            true => format!("it came as retained value after the live number {newer}"),
            false => format!("it came after the retained value number {newer}"),
        })
    }

    /// Says what is wrong if an acknowledged message has not come.
    fn lacks(&self, name: Name<'a>, sent: &Published<'a>) -> Option<&'static str> {
        let (topic, number) = (sent.message.topic.as_str(), sent.message.number);
        if self.subscribed(topic)? < sent.place {
            return (!self.copies.contains_key(&(name, false))).then_some("it was acknowledged, and never came");
        }
        let has_value = |is_retained| self.values.get(&(topic, is_retained)) >= Some(&number);
        let is_lacking = sent.message.retain && !has_value(true) && !has_value(false);
        is_lacking.then_some("it was retained, and neither it nor a newer value came")
    }

    /// Whether a message was sent only once, or is owed.
    fn is_judged(&self, sent: &Published<'_>) -> bool {
        let subscribed = self.subscribed(&sent.message.topic);
        sent.times == 1 || subscribed.is_some_and(|place| place < sent.place)
    }

    /// The place of the SUBACK for a topic.
    fn subscribed(&self, name: &str) -> Option<usize> {
        let matching = self.filters.iter().find(|(filter, _)| topic::matches(filter, name));
        matching.map(|(_, place)| *place)
    }
}

#[cfg(test)]
mod tests {
    use super::super::Event;
    use super::*;

    /// Judges a story of the publisher `p` and the subscriber `s`. A message is `NUMBER TOPIC QOS`, with `retain` after
    /// it if it has that flag.
    fn judge(story: &str) -> Vec<String> {
        let message = |words: &[&str]| MqttMessage {
            number: words[0].parse().unwrap(),
            topic: words[1].to_owned(),
            qos: words[2].parse().unwrap(),
            retain: words.len() > 3,
        };
        let event = |step: &str| {
            let words: Vec<_> = step.split_whitespace().collect();
            let (by, what) = match words[0] {
                "sent" => ("p", What::MqttSent(message(&words[1..]))),
                "acked" => {
                    let number = words[1].parse().unwrap();
                    ("p", What::MqttAcknowledged { number })
                }
                "reconnected" => ("s", What::MqttConnected),
                "subscribed" => {
                    let filter = words[1].to_owned();
                    ("s", What::MqttSubscribed { filter })
                }
                "got" => {
                    let (from, message) = ("p".to_owned(), message(&words[1..]));
                    ("s", What::MqttReceived { from, message })
                }
                other => panic!("no event: {other}"),
            };
            let by = by.to_owned();
            Event { at: 0, by, what }
        };
        let (history, mut lines): (History, _) = (story.split(',').map(event).collect(), Vec::new());
        history.write(&mut lines).unwrap();
        assert_eq!(History::read(&lines[..]).unwrap(), history);
        let sentence = |violation| match violation {
            Violation::Mqtt { number, why, .. } => format!("{number}: {why}"),
            other => panic!("{other}"),
        };
        super::super::check(&history).into_iter().map(sentence).collect()
    }

    const NOTHING: [&str; 0] = [];

    #[test]
    fn messages_of_one_qos_keep_their_order_across_topics() {
        for qos in 0..3 {
            let story = format!("subscribed #, sent 1 a {qos}, sent 2 b {qos}, got 2 b {qos}, got 1 a {qos}");
            assert_eq!(judge(&story), ["1: it came after number 2"]);
        }
        let story = "subscribed #, sent 1 a 1, sent 2 a 0, got 2 a 0, got 1 a 1";
        assert_eq!(judge(story), NOTHING);
    }

    #[test]
    fn first_arrivals_keep_their_order_over_reconnects() {
        let sent = "subscribed #, sent 1 a 1, sent 2 b 1, sent 1 a 1, sent 2 b 1";
        let story = format!("{sent}, got 1 a 1, got 2 b 1, got 1 a 1, reconnected, got 1 a 1, got 2 b 1");
        assert_eq!(judge(&story), NOTHING);
        let story = format!("{sent}, got 2 b 1, reconnected, got 1 a 1, got 2 b 1");
        assert_eq!(judge(&story), ["1: it came after number 2"]);
    }

    #[test]
    fn a_subscriber_that_came_between_two_messages_may_get_the_repeat_of_the_first_last() {
        let story = "sent 1 a 1, sent 2 b 1, subscribed #, got 2 b 1, sent 1 a 1, got 1 a 1";
        assert_eq!(judge(story), NOTHING);
        let story = "sent 1 a 1, sent 2 b 1, subscribed #, got 2 b 1, got 1 a 1";
        assert_eq!(judge(story), ["1: it came after number 2"]);
    }

    #[test]
    fn what_is_acknowledged_reaches_those_that_had_subscribed() {
        let story = "sent 1 a 1, subscribed a, sent 2 a 1, sent 3 b 1, sent 4 a 1, acked 1, acked 2, acked 3";
        assert_eq!(judge(story), ["2: it was acknowledged, and never came"]);
    }

    #[test]
    fn only_qos_1_is_repeated_and_only_after_a_reconnect() {
        let story = "sent 1 a 1, got 1 a 1, got 1 a 1";
        assert_eq!(judge(story), ["1: it came 2 times on one connection"]);
        let story = "sent 1 a 2, sent 1 a 2, got 1 a 2, reconnected, got 1 a 2";
        assert_eq!(judge(story), ["1: it came 2 times with QoS 2"]);
        let story = "sent 1 a 0, got 1 a 0, reconnected, got 1 a 0";
        assert_eq!(judge(story), ["1: it came 2 times with QoS 0"]);
    }

    #[test]
    fn nothing_is_invented() {
        for got in ["1 b 1", "1 a 0", "1 a 1 retain"] {
            assert_eq!(judge(&format!("sent 1 a 1, got {got}")), ["1: it was not sent so"]);
        }
        assert_eq!(judge("got 1 a 1, sent 1 a 1"), ["1: it was not sent so"]);
    }

    #[test]
    fn a_retained_value_comes_after_older_and_before_newer_live_ones() {
        let judge = |got| judge(&format!("sent 1 a 1 retain, sent 2 a 1 retain, subscribed a, {got}"));
        let late = ["1: it came as retained value after the live number 2"];
        assert_eq!(judge("got 1 a 1 retain, got 1 a 1, got 2 a 1"), NOTHING);
        assert_eq!(judge("got 2 a 1, got 1 a 1 retain"), late);
        assert_eq!(judge("got 1 a 1 retain, got 2 a 1, got 1 a 1 retain"), late);
        assert_eq!(judge("got 2 a 1, reconnected, got 1 a 1 retain"), late);
        let again = "got 1 a 1 retain, got 2 a 1, reconnected, got 1 a 1 retain, got 2 a 1";
        assert_eq!(judge(again), NOTHING);
        let early = ["1: it came after the retained value number 2"];
        assert_eq!(judge("got 2 a 1 retain, got 1 a 1"), early);
        assert_eq!(judge("got 2 a 1 retain, sent 1 a 1 retain, got 1 a 1"), NOTHING);
    }

    #[test]
    fn a_later_subscriber_gets_the_last_value_in_one_way_or_the_other() {
        let sent = "sent 1 a 1 retain, sent 2 a 1 retain, acked 1, acked 2, subscribed a";
        assert_eq!(judge(&format!("{sent}, got 2 a 1 retain")), NOTHING);
        assert_eq!(judge(&format!("{sent}, got 2 a 1")), NOTHING);
        let lacking = ["2: it was retained, and neither it nor a newer value came"];
        assert_eq!(judge(&format!("{sent}, got 1 a 1 retain")), lacking);
    }
}
