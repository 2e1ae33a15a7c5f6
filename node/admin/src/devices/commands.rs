//! Commands in "why not?": a device that looks connected may not have received, acknowledged or answered one.

use std::time::Duration;

use heronry_broker::{
    browse::Search,
    commands::{Command, Kind, State, What},
};
use heronry_proto::admin::{WhyNotReply, why_not_reply::Outcome};
use heronry_xmpp::jid::BareJid;

use super::verdict::LATELY;
use crate::service::AdminService;

/// Commands that are looked at in each state.
const LISTED_MAX: u32 = 100;

impl AdminService {
    /// Adds to a verdict that has found nothing else in the way, or only that the device is offline.
    pub(super) async fn note_commands(&self, reply: &mut WhyNotReply, account: &BareJid, now: Duration) {
        if !matches!(reply.outcome(), Outcome::Fine | Outcome::Offline) {
            return;
        }
        let list = |state: Option<State>, limit| async move {
            let search = Search {
                text: state.map_or("", State::name).to_owned(),
                limit,
                ..Search::default()
            };
            // The shard has just answered, so it refuses only where there are no commands.
            let found = self.ask_about_commands(account, What::List(search)).await;
            found.map(|found| found.commands).unwrap_or_default()
        };
        let (sent, newest) = (list(Some(State::Sent), LISTED_MAX).await, list(None, 1).await);
        let now = u64::try_from(now.as_micros()).unwrap_or(u64::MAX);
        // That commands wait for a device that is offline needs no explanation.
        let waiting = match reply.outcome() {
            Outcome::Fine => list(Some(State::Waiting), LISTED_MAX).await,
            _ => Vec::new(),
        };
        let clause = trouble(&sent, newest.first(), &reply.topic, now);
        let Some(clause) = clause.or_else(|| delay(&waiting, &reply.topic, now)) else {
            return;
        };
        if reply.outcome() == Outcome::Fine {
            reply.set_outcome(Outcome::Troubled);
            reply.verdict = format!("{account} appears to be connected, but it {clause}.");
        } else {
            reply.verdict = format!("{} It {clause}.", reply.verdict);
        }
    }
}

/// What the device has not done, as a predicate. The `sent` commands are the newest first. An empty topic means any.
fn trouble(sent: &[Command], newest: Option<&Command>, topic: &str, now: u64) -> Option<String> {
    let is_about_topic = |command: &&Command| topic.is_empty() || command.order.topic == topic;
    let mut kept = sent
        .iter()
        .filter(is_about_topic)
        .filter(|it| !it.unacknowledged.is_empty());
    if let Some(Command { id, .. }) = kept.next_back() {
        return Some(format!(
            "has not acknowledged command {id}, which is resent when its session is resumed"
        ));
    }
    let is_unanswered = |it: &&Command| it.state() == State::Unanswered && now < it.ended.saturating_add(LATELY);
    let Command { id, .. } = newest.filter(is_about_topic).filter(is_unanswered)?;
    Some(format!("has not answered command {id}"))
}

/// The oldest message that is due and not sent, as a predicate. It includes the reason of a waiting command that blocks it.
fn delay(waiting: &[Command], topic: &str, now: u64) -> Option<String> {
    let is_due = |it: &&Command| it.kind() == Kind::Message && it.order.not_before <= now && !it.detail.is_empty();
    let mut due = waiting.iter().filter(is_due);
    let own = due.rfind(|it| topic.is_empty() || it.order.topic == topic)?;
    let Command { id, detail, .. } = own;
    let named = |command: &Command| match &*command.order.topic {
        "" => command.detail.clone(),
        topic => format!("{} ({topic})", command.detail),
    };
    let blocker = waiting
        .iter()
        .find(|it| detail.ends_with(&format!("behind command {}", it.id)));
    let why = match blocker {
        Some(blocker) => format!("{detail}, which waits because {}", named(blocker)),
        None => named(own),
    };
    Some(format!("has not been sent command {id}: {why}"))
}

#[cfg(test)]
mod tests {
    use heronry_broker::commands::Order;

    use super::*;

    fn command(id: &str, state: State, unacknowledged: &[&str]) -> Command {
        Command {
            id: id.to_owned(),
            state: state.into(),
            order: Order {
                topic: "do".to_owned(),
                ..Order::default()
            },
            unacknowledged: unacknowledged.iter().map(ToString::to_string).collect(),
            ..Command::default()
        }
    }

    #[test]
    fn the_oldest_unacknowledged_command_of_the_topic_is_named_however_old_it_is() {
        let sent = [("3", &["a@x/c"][..]), ("2", &["a@x/c"][..]), ("1", &[][..])];
        let sent = sent.map(|(id, sessions)| command(id, State::Sent, sessions));
        for topic in ["", "do"] {
            let clause = trouble(&sent, None, topic, u64::MAX).unwrap();
            assert!(clause.starts_with("has not acknowledged command 2,"), "{clause}");
        }
        assert_eq!(trouble(&sent, None, "other", 0), None);
        assert_eq!(trouble(&sent[2..], sent.last(), "", 0), None);
    }

    #[test]
    fn an_unanswered_command_counts_for_a_while() {
        let newest = command("1", State::Unanswered, &[]);
        let at = |now| trouble(&[], Some(&newest), "", now);
        assert_eq!(
            (at(0).unwrap().as_str(), at(LATELY)),
            ("has not answered command 1", None)
        );
    }

    #[test]
    fn a_waiting_command_is_named_with_the_one_that_blocks_it() {
        let mut waiting =
            [("2", "do", "it is behind command 1"), ("1", "wrong", "nothing matches")].map(|(id, topic, detail)| {
                let mut command = command(id, State::Waiting, &[]);
                (command.order.topic, command.detail) = (topic.to_owned(), detail.to_owned());
                command
            });
        assert_eq!(
            delay(&waiting, "do", 0).unwrap(),
            "has not been sent command 2: it is behind command 1, which waits because nothing matches (wrong)"
        );
        assert_eq!(
            delay(&waiting, "", 0).unwrap(),
            "has not been sent command 1: nothing matches (wrong)"
        );
        assert_eq!(delay(&waiting, "other", 0), None);
        waiting[0].order.not_before = 1;
        assert_eq!(delay(&waiting, "do", 0), None);
    }
}
