//! The credit of a link to a queue (AMQP 1.0 §2.6.7), as the connection's frames show it.
//!
//! The library keeps a link's credit to itself, and answers a drain before anything is sent. But a queue must give out
//! no more than its receiver wants, and a drain must get what the queue has. So the connection passes a drain on as
//! plain credit first, and as a drain when the link's transfers have left the library.

use std::time::Duration;

use fe2o3_amqp::types::performatives::Flow;
use tokio::{sync::watch, time::timeout};

/// Deliveries of a link whose outcome the broker does not have. Full: the link waits.
const UNSETTLED_MAX: u32 = 4096;

/// How long a drain holds up the client's next frames. Later, it is answered with what has been sent.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// A handle of the state, which the connection and the link's task share.
#[derive(Clone, Default)]
pub(crate) struct Credit(watch::Sender<State>);

#[derive(Clone, Copy, Default)]
struct State {
    /// The `delivery-count` of the sender, and the one up to which the receiver has given credit.
    count: u32,
    limit: u32,
    unsettled: u32,
    /// Deliveries whose last transfer has not left the library.
    unwritten: u32,
    is_draining: bool,
    has_ended: bool,
}

/// What a link is to do next.
pub(crate) struct Demand {
    /// Records that it may send.
    pub(crate) room: usize,
    /// It must not wait for them.
    pub(crate) is_draining: bool,
}

impl State {
    fn room(&self) -> usize {
        // Serial numbers (RFC 1982): the limit is behind the count when credit was taken back.
        let credit = self.limit.wrapping_sub(self.count).cast_signed().max(0).cast_unsigned();
        credit.min(UNSETTLED_MAX.saturating_sub(self.unsettled)) as usize
    }
}

impl Credit {
    /// Takes a flow of the receiver.
    pub(crate) fn flow(&self, flow: &Flow) {
        self.0.send_modify(|state| {
            if let Some(credit) = flow.link_credit {
                let count = flow.delivery_count.unwrap_or(0);
                state.limit = count.wrapping_add(credit.min(i32::MAX.cast_unsigned()));
            }
        });
    }

    /// Has the link send what its queue has now, waits until that is written, and gives up the rest of the credit.
    pub(crate) async fn drain(&self) {
        self.0.send_modify(|state| state.is_draining = true);
        let is_done = |state: &State| state.has_ended || (!state.is_draining && state.unwritten == 0);
        let _ = timeout(DRAIN_TIMEOUT, self.until(is_done)).await;
        self.drained();
    }

    /// The queue has nothing more for the drain.
    pub(crate) fn drained(&self) {
        self.0.send_modify(|state| {
            if std::mem::take(&mut state.is_draining) && state.limit.wrapping_sub(state.count).cast_signed() > 0 {
                state.count = state.limit;
            }
        });
    }

    /// Waits until there is room or a drain. Cancel safe.
    pub(crate) async fn demand(&self) -> Demand {
        let state = self.until(|state| state.is_draining || state.room() > 0).await;
        Demand {
            room: state.room(),
            is_draining: state.is_draining,
        }
    }

    /// Waits for a drain. Cancel safe.
    pub(crate) async fn draining(&self) {
        self.until(|state| state.is_draining).await;
    }

    /// Spends the credit for one delivery; false if there is none.
    pub(crate) fn spend(&self) -> bool {
        self.0.send_if_modified(|state| {
            let has_room = state.room() > 0;
            if has_room {
                state.count = state.count.wrapping_add(1);
                state.unsettled += 1;
                state.unwritten += 1;
            }
            has_room
        })
    }

    /// The last transfer of a delivery has left the library.
    pub(crate) fn written(&self) {
        self.0
            .send_modify(|state| state.unwritten = state.unwritten.saturating_sub(1));
    }

    /// The broker has the outcomes of so many deliveries.
    pub(crate) fn settled(&self, count: usize) {
        self.0
            .send_modify(|state| state.unsettled = state.unsettled.saturating_sub(count as u32));
    }

    /// The link sends nothing more, so no drain waits for it.
    pub(crate) fn end(&self) {
        self.0.send_modify(|state| state.has_ended = true);
    }

    async fn until(&self, holds: impl Fn(&State) -> bool) -> State {
        let mut changes = self.0.subscribe();
        // This handle keeps the channel open.
        changes.wait_for(holds).await.map(|state| *state).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    fn flow(credit: &Credit, delivery_count: u32, link_credit: u32) {
        credit.flow(&Flow {
            next_incoming_id: None,
            incoming_window: 0,
            next_outgoing_id: 0,
            outgoing_window: 0,
            handle: None,
            delivery_count: Some(delivery_count),
            link_credit: Some(link_credit),
            available: None,
            drain: false,
            echo: false,
            properties: None,
        });
    }

    fn spend_all(credit: &Credit) -> usize {
        std::iter::repeat_with(|| credit.spend())
            .take_while(|spent| *spent)
            .count()
    }

    #[test]
    fn credit_counts_from_what_the_receiver_has_seen() {
        let credit = Credit::default();
        flow(&credit, 0, 3);
        assert_eq!(spend_all(&credit), 3);
        flow(&credit, 1, 3);
        assert_eq!(spend_all(&credit), 1);
        flow(&credit, 1, 0);
        assert_eq!(spend_all(&credit), 0);
        flow(&credit, 4, u32::MAX);
        assert_eq!(spend_all(&credit), UNSETTLED_MAX as usize - 4);
        credit.settled(2);
        assert_eq!(spend_all(&credit), 2);
    }

    #[tokio::test]
    async fn a_drain_waits_for_the_transfers_and_ends_the_credit() {
        let credit = Credit::default();
        flow(&credit, 0, 5);
        let mut drain = std::pin::pin!(credit.drain());
        assert!((&mut drain).now_or_never().is_none());
        assert!(credit.demand().await.is_draining && credit.spend());
        credit.drained();
        assert!((&mut drain).now_or_never().is_none());
        credit.written();
        assert!(drain.now_or_never().is_some());
        assert_eq!(spend_all(&credit), 0);
        flow(&credit, 5, 2);
        assert_eq!(spend_all(&credit), 2);
    }
}
