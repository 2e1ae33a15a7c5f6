//! The share of one connection: how much it may send through a closed [gate](super::gate) before it has to wait.

use heronry_broker::link::{ToShard, mqtt::Action};

/// The cost of a request that may write. A routine message costs 1.
pub(super) const WRITE: u32 = 8;

/// What a connection may send in the turn for which it has waited: an XMPP stream's window of writes.
pub(super) const TURN: u32 = 32 * WRITE;

/// What a connection saves up while it is quiet. All connections may spend that much when an overload begins.
pub(super) const BURST: u32 = 3 * WRITE;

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

/// What a connection has sent at once.
#[derive(Clone, Copy, Debug)]
pub(in crate::edge) struct Sent {
    /// The sum of the [`cost`]s.
    pub(in crate::edge) cost: u32,
    /// Whether it has stopped only because too much is unanswered.
    pub(in crate::edge) has_more: bool,
}

#[cfg(test)]
impl Sent {
    pub(super) fn all(cost: u32) -> Self {
        Self { cost, has_more: false }
    }
}

/// A token bucket that fills as fast as waiting connections are served. It has three bytes, since every connection has one.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::edge) struct Share {
    /// In its turn, what it has spent. Otherwise what the gate had served when the bucket was empty.
    count: [u8; 2],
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

    /// Its turn has come.
    pub(in crate::edge) fn begin_turn(&mut self) {
        *self = Self {
            count: [0; 2],
            state: State::HasTurn,
        };
    }

    /// Takes what it has sent. `served` is [`Gate::served`](super::gate::Gate::served). Returns the cost of its turn if
    /// that ends now.
    pub(super) fn spend(&mut self, sent: Sent, served: u16) -> Option<u32> {
        let count = u16::from_ne_bytes(self.count);
        let turn = (self.state == State::HasTurn).then(|| u32::from(count) + sent.cost);
        let left = match turn {
            Some(spent) if spent < TURN && sent.has_more => {
                self.count = (spent as u16).to_ne_bytes();
                return None;
            }
            Some(spent) => TURN.saturating_sub(spent).min(BURST),
            None => u32::from(served.wrapping_sub(count))
                .min(BURST)
                .saturating_sub(sent.cost),
        };
        self.count = served.wrapping_sub(left as u16).to_ne_bytes();
        self.state = if left == 0 { State::Waits } else { State::Quiet };
        turn
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How often it sends `cost` until it waits, while each waiting connection is served `served` in between.
    fn sends(share: &mut Share, cost: u32, served: u16) -> Option<u16> {
        (1..=u16::MAX).find(|sent| {
            share.spend(Sent::all(cost), sent.wrapping_mul(served).wrapping_add(1000));
            share.waits()
        })
    }

    #[test]
    fn a_connection_waits_only_if_it_sends_more_than_those_who_wait_are_served() {
        assert_eq!(sends(&mut Share::default(), WRITE, 0), Some(3));
        assert_eq!(sends(&mut Share::default(), WRITE, 4), Some(5));
        assert_eq!(sends(&mut Share::default(), WRITE, 8), None);
        assert_eq!(sends(&mut Share::default(), 1, 1), None);
    }

    #[test]
    fn a_turn_lasts_until_it_is_used_up() {
        let mut share = Share::default();
        share.begin_turn();
        let (cost, has_more) = (TURN / 4, true);
        let ends = [(); 4].map(|()| share.spend(Sent { cost, has_more }, 1000));
        assert_eq!(ends, [None, None, None, Some(TURN)]);
        assert!(share.waits());
    }

    #[test]
    fn one_that_has_caught_up_in_its_turn_is_quiet_again() {
        let mut share = Share::default();
        share.begin_turn();
        assert_eq!(share.spend(Sent::all(2 * BURST), 1000), Some(2 * BURST));
        assert_eq!(sends(&mut share, WRITE, 0), Some(3));
    }
}
