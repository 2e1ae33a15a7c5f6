//! The share of one connection: how much it may send through a closed [gate](super::gate) before it has to wait.

use heronry_broker::link::{ToShard, mqtt::Action};

/// The cost of a request that may write. A routine message costs 1.
pub(super) const WRITE: u32 = 8;

/// What a connection may send in the turn for which it has waited: an XMPP stream's window of writes.
pub(super) const TURN: u32 = 32 * WRITE;

/// What a connection saves up while it is quiet. All connections may spend that much when an overload begins.
pub(super) const BURST: u32 = 4 * WRITE;

/// Roughly how much work a message is for the shards. Acknowledgements are free, so a subscriber is never busy.
#[inline]
pub(in crate::edge) fn cost(message: &ToShard) -> u32 {
    let is_request = match message {
        ToShard::Submit { .. } => true,
        ToShard::Mqtt { request, .. } => matches!(
            request.action,
            Some(Action::Publish(_) | Action::Subscribe(_) | Action::Unsubscribe(_))
        ),
        _ => false,
    };
    match is_request {
        false => 0,
        true if message.may_be_routine() => 1,
        true => WRITE,
    }
}

/// A token bucket that fills as fast as waiting connections are served. It has three bytes, since every connection has one.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::edge) struct Share {
    /// What the gate had served each connection when the bucket was empty.
    empty_at: [u8; 2],
    state: State,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Quiet,
    Waits,
    HasTurn,
}

impl Share {
    /// Whether the connection waits for its turn, and is not to be read.
    #[inline]
    pub(in crate::edge) fn waits(self) -> bool {
        self.state == State::Waits
    }

    /// Whether it has waited, and has sent nothing since.
    pub(super) fn has_turn(self) -> bool {
        self.state == State::HasTurn
    }

    /// Its turn has come.
    pub(in crate::edge) fn begin_turn(&mut self) {
        self.state = State::HasTurn;
    }

    /// Takes the cost of what it has sent. `served` is [`Gate::served`](super::gate::Gate::served).
    pub(super) fn spend(&mut self, cost: u32, served: u16) {
        let saved = u32::from(served.wrapping_sub(u16::from_ne_bytes(self.empty_at))).min(BURST);
        let has = if self.has_turn() { TURN } else { saved };
        let left = has.saturating_sub(cost).min(BURST);
        self.empty_at = served.wrapping_sub(left as u16).to_ne_bytes();
        self.state = if left == 0 { State::Waits } else { State::Quiet };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How often it sends `cost` until it waits, while each waiting connection is served `served` in between.
    fn sends(share: &mut Share, cost: u32, served: u16) -> Option<u16> {
        (1..=u16::MAX).find(|sent| {
            share.spend(cost, sent.wrapping_mul(served).wrapping_add(1000));
            share.waits()
        })
    }

    #[test]
    fn a_connection_waits_only_if_it_sends_more_than_those_who_wait_are_served() {
        assert_eq!(sends(&mut Share::default(), WRITE, 0), Some(4));
        assert_eq!(sends(&mut Share::default(), WRITE, 4), Some(7));
        assert_eq!(sends(&mut Share::default(), WRITE, 8), None);
        assert_eq!(sends(&mut Share::default(), 1, 1), None);
    }

    #[test]
    fn one_that_has_waited_is_quiet_again_unless_it_uses_its_whole_turn() {
        let mut share = Share::default();
        share.begin_turn();
        share.spend(TURN, 1000);
        assert!(share.waits());
        share.begin_turn();
        share.spend(2 * BURST, 1000);
        assert_eq!(sends(&mut share, WRITE, 0), Some(4));
    }
}
