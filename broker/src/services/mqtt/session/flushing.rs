//! Flushes: a shard that is about to deliver a retained value waits until this one has sent it all that the value's
//! publisher has published so far.

use std::collections::BTreeMap;

use super::{Client, Sessions, State};
use crate::engine::{Effect, Io, Transaction};
use crate::link::ShardId;
use crate::link::mqtt::SECOND;
use crate::mqtt::MqttService;
use crate::pubsub::topic::peer::{PeerBody, Reply};

/// Microseconds of a new term in which edges repeat the frames of their connections.
const REPEAT_TIME: u64 = SECOND;

/// A [`PeerBody::Flush`] that is not answered.
#[derive(Debug)]
pub(super) struct Flush {
    from: ShardId,
    call: u64,
    /// It waits for the turns up to this call; `None` while the edge may be repeating frames.
    through: Option<u64>,
}

impl MqttService<'_> {
    /// Takes a [`PeerBody::Flush`].
    pub(super) fn flush_asked(&mut self, from: ShardId, call: u64, name: &str, io: &mut Io<'_>) {
        let flushes = self.mqtt.sessions.flushes.entry(name.to_owned()).or_default();
        flushes.push(Flush {
            from,
            call,
            through: None,
        });
        self.answer_flushes(name, io);
    }

    /// Answers the flushes for which a client's earlier turns are taken.
    pub(super) fn answer_flushes(&mut self, name: &str, io: &mut Io<'_>) {
        let Sessions {
            clients,
            flushes: all,
            wills,
            ..
        } = &mut self.mqtt.sessions;
        let client = clients.get(name).filter(|client| client.has_connection());
        let is_early = io.now.0 < wills.term_began + REPEAT_TIME;
        let may_repeat =
            |client: &Client| client.state == State::Inherited || (is_early && client.connection < wills.term_began);
        let flushes = all.get_mut(name);
        let Some(flushes) = flushes.filter(|_| !client.is_some_and(|client| may_repeat(client))) else {
            return;
        };
        let first = client.and_then(|client| client.frames.as_ref()?.turns.first_call());
        let is_due = |flush: &mut Flush| {
            let through = *flush.through.get_or_insert_with(|| self.mqtt.calls.last());
            first.is_none_or(|first| first > through)
        };
        for Flush { from, call, .. } in flushes.extract_if(.., is_due) {
            let reply = || PeerBody::Reply(Reply::default()).to(from, call);
            let outbox = BTreeMap::from([(from, self.engine.last_durable(from, io))]);
            let mut transaction = Transaction::of_shard();
            transaction.cause(Effect::AfterEffects(outbox, Box::new((reply(), reply()))));
            self.engine.finish(transaction, io);
        }
        if flushes.is_empty() {
            all.remove(name);
        }
    }

    /// Answers the flushes of connections that have ended or resumed.
    pub(in crate::services::mqtt) fn tick_flushes(&mut self, io: &mut Io<'_>) {
        for name in Vec::from_iter(self.mqtt.sessions.flushes.keys().cloned()) {
            self.answer_flushes(&name, io);
        }
    }
}
