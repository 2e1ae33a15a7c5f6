//! The quotas of a node's domain: topics and stored bytes. What has been acknowledged, and a will, is spared both.

use super::Tracker;
use crate::Waiver;
use heronry_broker_engine::quotas::{Meter, Quota};
use heronry_rows::Timestamp;
use heronry_xmpp::stanza::StanzaError;

impl<'a> Tracker<'_, 'a> {
    /// Takes a place for a new node.
    ///
    /// # Errors
    /// `resource-constraint`.
    pub(crate) fn take_place_in_domain(&self) -> Result<(), StanzaError> {
        let Some(meter) = self.meter().filter(|_| !self.cx.address.is_of_account()) else {
            return Ok(());
        };
        // A message with QoS 2 creates its node after it is acknowledged.
        let is_later = self.cx.topic.source.as_ref().is_some_and(|message| message.qos == 2);
        let patience = self.cx.config.limits.forward_timeout_max().as_micros() as u64;
        let until = is_later.then(|| Timestamp(self.cx.now.0 + patience));
        let taken = meter.take_topic(self.cx.config, self.cx.address.entity(), until);
        taken.map_err(Quota::error)
    }

    /// Whether the items of a publish are to be stored. A full domain only delivers those of MQTT messages that ask for
    /// no more.
    ///
    /// # Errors
    /// `resource-constraint` for all others.
    pub(crate) fn may_store(&self) -> Result<bool, StanzaError> {
        let is_full = |meter: &Meter| meter.is_full(self.cx.config, self.cx.address.entity());
        match &self.cx.topic.source {
            _ if !self.meter().is_some_and(is_full) => Ok(true),
            Some(message) if !message.needs_room() => Ok(false),
            _ => Err(Quota::StoredBytes.error()),
        }
    }

    fn meter(&self) -> Option<&'a Meter> {
        self.cx.usage.meter.filter(|_| self.cx.waiver == Waiver::None)
    }
}
