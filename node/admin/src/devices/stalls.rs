//! Stalled sessions in "why not?": a connected device that does not acknowledge its messages.
//!
//! Queues keep no times, which would cost something for each message. So the sessions are inspected twice.

use std::time::Duration;

use heronry_proto::admin::{Session, WhyNotReply, why_not_reply::Outcome};
use heronry_xmpp::jid::Jid;
use tonic::Status;

use crate::service::AdminService;

/// The time between the two inspections.
const PAUSE: Duration = Duration::from_secs(2);

impl AdminService {
    /// Replaces a verdict that has found nothing in the way if a session is stalled.
    pub(super) async fn note_stall(&self, reply: &mut WhyNotReply, address: &Jid) -> Result<(), Status> {
        let before = reply.device.as_ref().map_or(&[][..], |device| &device.sessions[..]);
        if !matches!(reply.outcome(), Outcome::Fine | Outcome::Shared) || before.iter().all(|it| oldest(it).is_none()) {
            return Ok(());
        }
        tokio::time::sleep(PAUSE).await;
        let (after, _) = self.shown_sessions(address).await?;
        if let Some(sentence) = stall(before, &after) {
            reply.set_outcome(Outcome::Troubled);
            reply.verdict = sentence;
        }
        Ok(())
    }
}

/// The address of a connected session, and the number for its oldest unacknowledged message.
fn oldest(session: &Session) -> Option<(&str, u64)> {
    let number = session.details.as_ref()?.oldest_unconfirmed?;
    session.detached_since.is_none().then_some((&*session.jid, number))
}

/// The verdict about a session whose oldest unacknowledged message is still the same.
fn stall(before: &[Session], after: &[Session]) -> Option<String> {
    let is_stalled = |now: &&Session| oldest(now).is_some() && before.iter().any(|then| oldest(then) == oldest(now));
    let session = after.iter().find(is_stalled)?;
    let (name, sent, seconds) = (&session.jid, session.unconfirmed, PAUSE.as_secs());
    let queued = session.details.as_ref()?.queued_messages.unwrap_or_default();
    let behind = match queued.saturating_sub(sent.into()) {
        0 => String::new(),
        more => format!(", queued behind them: {more}"),
    };
    Some(format!(
        "{name} is connected, but has left a message unacknowledged for at least {seconds} s (in flight: {sent}{behind})."
    ))
}

#[cfg(test)]
mod tests {
    use heronry_proto::admin::SessionDetails;

    use super::*;

    fn sessions(oldest_unconfirmed: Option<u64>, detached_since: Option<u64>) -> [Session; 1] {
        let details = SessionDetails {
            oldest_unconfirmed,
            queued_messages: Some(100),
            ..SessionDetails::default()
        };
        [Session {
            jid: "a@x/c".to_owned(),
            unconfirmed: 64,
            detached_since,
            details: Some(details),
            ..Session::default()
        }]
    }

    #[test]
    fn a_connected_session_is_stalled_while_its_oldest_message_stays_the_same() {
        let (waiting, idle) = (sessions(Some(1), None), sessions(None, None));
        assert_eq!(
            stall(&waiting, &waiting).unwrap(),
            "a@x/c is connected, but has left a message unacknowledged for at least 2 s (in flight: 64, queued behind them: 36)."
        );
        assert_eq!(stall(&idle, &idle), None);
        for after in [idle, sessions(Some(2), None), sessions(Some(1), Some(5))] {
            assert_eq!(stall(&waiting, &after), None);
        }
    }
}
