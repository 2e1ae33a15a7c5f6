//! Resumptions that wait for the frames of their session's former connection.
//!
//! A frame that is not counted in `<resumed/>` must be sent again (XEP-0198 §5), and its repeat is recognized by its position.
//! A client that leaves one out, perhaps because the answer has come, would lose the stanza that takes its place. So the
//! count is given once no frame is open.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::engine::terms::lost::Resumption;
use crate::engine::{Hooks, Io, Router};
use crate::link::{EdgeId, SessionId};

/// The longest wait. Frames for a shard without a leader stay open for longer.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// The waiting requests of each session, one for each connection, and when the first has come.
#[derive(Debug, Default)]
pub(crate) struct Resumptions(BTreeMap<SessionId, (Duration, Vec<Resumption>)>);

impl Resumptions {
    /// Drops the requests of an edge.
    pub(crate) fn edge_died(&mut self, edge: EdgeId) {
        for (_, requests) in self.0.values_mut() {
            requests.retain(|request| request.edge != edge);
        }
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Resumes a session as soon as it has no open frame.
    pub(crate) fn resume_when_settled(&mut self, resumption: Resumption, io: &mut Io<'_>) {
        let index = self.resumable(&resumption, io).ok();
        let waiting = &mut self.engine.resumptions.0;
        match index.and_then(|index| self.engine.sessions.get(index)) {
            Some(session) if session.inbound.has_open() || waiting.contains_key(&session.id) => {
                waiting
                    .entry(session.id)
                    .or_insert((io.elapsed, Vec::new()))
                    .1
                    .push(resumption);
            }
            _ => self.resume(resumption, io),
        }
    }

    /// Goes on with the sessions whose last open frame has just been accepted. After a split, edges ask again.
    pub(crate) fn resume_settled(&mut self, io: &mut Io<'_>) {
        if self.engine.resumptions.0.is_empty() || !self.engine.is_leading() || self.engine.split.is_draining() {
            return;
        }
        let sessions = self
            .engine
            .accepted
            .iter()
            .filter_map(|index| self.engine.sessions.get(*index));
        let settled = sessions.filter(|it| !it.inbound.has_open()).map(|it| it.id).collect();
        self.resume_waiting(settled, io);
    }

    /// Goes on with the sessions that have waited long enough, or have ended.
    pub(crate) fn resume_overdue(&mut self, io: &mut Io<'_>) {
        let waiting = self.engine.resumptions.0.iter();
        let overdue = waiting
            .filter(|(id, (since, _))| io.elapsed >= *since + WAIT_MAX || self.engine.sessions.find(**id).is_none());
        self.resume_waiting(overdue.map(|(id, _)| *id).collect(), io);
    }

    fn resume_waiting(&mut self, sessions: Vec<SessionId>, io: &mut Io<'_>) {
        for session in sessions {
            for resumption in self.engine.resumptions.0.remove(&session).unwrap_or_default().1 {
                self.end_before_login(&resumption.account, io);
                self.resume(resumption, io);
            }
        }
    }
}
