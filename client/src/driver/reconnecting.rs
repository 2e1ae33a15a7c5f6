//! While there is no connection: who makes the next one, when, and what becomes of the session.

use std::{sync::PoisonError, time::Duration};

use heronry_xmpp::{
    backoff::{Backoff, jittered},
    stream::{StreamCondition, StreamError},
    xep::sm::{Counter, Resume},
};
use tokio::time::sleep;
use tracing::debug;

use super::{Command, Driver};
use crate::{
    connecting::{Encryption, HostPort},
    connection::{self, Begun, Connection, Management, Session},
    error::{ConnectError, Disconnect},
    event::{Event, Resumption},
    options::Reconnect,
};

impl Driver {
    /// The connection, encrypted in this way, was lost: makes another one as the options say. `None` when the client
    /// was closed meanwhile.
    pub(super) async fn reconnected(&mut self, reason: Disconnect, encryption: Encryption) -> Option<Connection> {
        debug!(%reason, "disconnected");
        // A conflict means that another connection is in our place (RFC 6120 §4.9.3.3): taking it back would go on for
        // ever.
        let conflict = matches!(&reason, Disconnect::Refused(error) if error.condition == StreamCondition::Conflict);
        if let Disconnect::Refused(StreamError {
            condition: StreamCondition::SeeOtherHost(place),
            ..
        }) = &reason
        {
            self.redirected = HostPort::parse(place).map(|place| (place, encryption));
        }
        self.shared.standby.set_away(reason.is_outage());
        let after = reason.retry_after();
        if !self.is_resumable() {
            self.requests.fail_all();
            self.contacts.fail();
            self.flushes.clear();
        }
        self.tell(Event::Disconnected(reason)).await?;
        if let Reconnect::Automatic { first, max } = self.shared.options.reconnect
            && !conflict
        {
            match self.reconnect_with_patience((first, max), after).await? {
                Ok((connection, resumption)) => {
                    self.tell(Event::Reconnected(resumption)).await?;
                    return Some(connection);
                }
                Err(error) => self.tell(Event::ReconnectFailed(error)).await?,
            }
        }
        // Who relies on coming back automatically does not come back by itself any more.
        if matches!(self.shared.options.reconnect, Reconnect::Automatic { .. })
            && let Some(courier) = self.shared.courier.get()
        {
            courier.give_up();
        }
        self.reconnect_on_demand().await
    }

    /// `after` is when the server has said that it would have us again.
    async fn reconnect_with_patience(
        &mut self,
        (first, max): (Duration, Duration),
        mut after: Option<Duration>,
    ) -> Option<Result<(Connection, Resumption), ConnectError>> {
        let closing = self.shared.closing.clone();
        let mut backoff = Backoff::new(first.min(max), max);
        loop {
            let wait = backoff.next_delay();
            // A server that says when knows better, and does not say the same to all.
            let pause = after.unwrap_or_else(|| shortened(wait));
            tokio::select! {
                () = closing.cancelled() => return None,
                () = sleep(pause) => {}
                () = self.shared.standby.peer_has_left(), if after.is_none() => {}
            }
            match closing.run_until_cancelled(self.reconnect()).await? {
                Err(error) if error.is_transient() => {
                    debug!(%error, "reconnecting failed");
                    after = error.retry_after();
                }
                done => return Some(done),
            }
        }
    }

    /// Waits for [`Command::Resume`]; other commands are refused by being dropped.
    async fn reconnect_on_demand(&mut self) -> Option<Connection> {
        let closing = self.shared.closing.clone();
        loop {
            let Command::Resume { outcome } = closing.run_until_cancelled(self.commands.recv()).await?? else {
                continue;
            };
            match closing.run_until_cancelled(self.reconnect()).await? {
                Ok((connection, resumption)) => {
                    let _ = outcome.send(Ok(resumption));
                    return Some(connection);
                }
                Err(error) => {
                    let _ = outcome.send(Err(error));
                }
            }
        }
    }

    /// One attempt.
    async fn reconnect(&mut self) -> Result<(Connection, Resumption), ConnectError> {
        let id = self
            .session
            .management
            .as_ref()
            .and_then(|management| management.id.clone());
        let earlier = id.map(|previd| Resume {
            previd,
            h: self.acknowledgements.received(),
        });
        // Where the server has sent us, else where it wants the session resumed (XEP-0198 §5), comes first.
        let location = self.session.management.as_ref().filter(|_| earlier.is_some());
        let location = location.and_then(|management| management.location.as_deref());
        let preferred = self.redirected.as_ref().or(location);
        let attempt = connection::begin(&self.shared.options, &mut self.identity, earlier, preferred).await;
        self.shared.standby.attempted(attempt.as_ref().map(|(_, begun)| begun));
        let (connection, begun) = attempt?;
        self.redirected = None;
        let resumption = match begun {
            Begun::Resumed { h } => self.resumed(h)?,
            Begun::Bound { session, h_of_old } => self.begin_anew(session, h_of_old),
        };
        Ok((connection, resumption))
    }

    fn resumed(&mut self, h: Counter) -> Result<Resumption, ConnectError> {
        if self.acknowledged(h).is_err() {
            // Server and we do not mean the same session: the next attempt begins a new one.
            self.session.management = Some(Management::default());
            return Err(ConnectError::Protocol("the server acknowledges more than it was sent"));
        }
        Ok(Resumption::Resumed {
            resent: self.acknowledgements.waiting(),
        })
    }

    fn begin_anew(&mut self, session: Session, h_of_old: Option<Counter>) -> Resumption {
        let mut old = std::mem::take(&mut self.acknowledgements);
        // XEP-0198 §5: a server may know how far a session came that it no longer has.
        if let Some(Err(error)) = h_of_old.map(|h| old.acknowledge(h, drop)) {
            debug!(?error, "the server's number for the old session makes no sense");
        }
        self.requests.fail_all();
        self.contacts.fail();
        self.flushes.clear();
        let server_bytes_max = &self.shared.server_bytes_max;
        server_bytes_max.store(session.stanza_bytes_max, std::sync::atomic::Ordering::Relaxed);
        self.session = session;
        self.begins = true;
        if let Some(visits) = self.shared.visits.get() {
            self.contacts.rooms_to_enter = visits.enter_again();
        }
        if let Some(presence) = self.shared.presence.get() {
            presence.reset();
        }
        if let Some(readers) = self.shared.readers.get() {
            readers.begin_session();
        }
        let jid = self.session.jid.clone();
        *self.shared.jid.lock().unwrap_or_else(PoisonError::into_inner) = jid.clone();
        Resumption::NewSession {
            jid,
            unacknowledged: old.give_back(),
        }
    }

    fn is_resumable(&self) -> bool {
        self.session
            .management
            .as_ref()
            .is_some_and(|management| management.id.is_some())
    }

    /// Waits until the application takes the event, or does not listen; `None` when the client was closed meanwhile.
    pub(super) async fn tell(&self, event: Event) -> Option<()> {
        // An error means that nobody listens.
        let _ = self.shared.closing.run_until_cancelled(self.events.send(event)).await?;
        Some(())
    }
}

/// A random time from half of `wait` to all of it.
fn shortened(wait: Duration) -> Duration {
    let mut random = [0; 4];
    // Without randomness a fleet returns as one, which is still better than not at all.
    let _ = getrandom::fill(&mut random);
    jittered(wait, f64::from(u32::from_le_bytes(random)) / f64::from(u32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_are_shortened_by_at_most_half() {
        for _ in 0..1000 {
            let wait = shortened(Duration::from_secs(8));
            assert!(
                (Duration::from_secs(4)..=Duration::from_secs(8)).contains(&wait),
                "{wait:?}"
            );
        }
    }
}
