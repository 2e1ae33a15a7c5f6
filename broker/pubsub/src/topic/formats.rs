//! Formats of topics at a node: the check of items that do not come from an MQTT client.

use crate::payload::NewItem;
use crate::{Evaluation, errors};
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::payload::{Payload, RETAINED_ITEM};

impl Evaluation<'_> {
    /// Checks items by the bytes that an MQTT subscriber would get, and notes the invalid ones.
    ///
    /// # Errors
    /// `invalid-payload` with the reason (XEP-0060 §7.1.3.6), if the topic refuses one of them.
    pub(crate) fn check_payloads(&mut self, items: &[NewItem]) -> Result<(), StanzaError> {
        let topic = self.address.entity();
        let trying = self.topic.engine.filter(|engine| engine.has_dry_runs());
        if self.topic.is_checked || (trying.is_none() && self.config.reader(topic).format().is_none()) {
            return Ok(());
        }
        for item in items {
            let payload = Payload::from_xml(item.payload.as_ref().map_or("", |payload| payload.xml()));
            let is_retained = payload.retain || item.id.as_deref() == Some(RETAINED_ITEM);
            if let Some(invalid) = self.config.invalid_payload(topic, &payload.bytes, is_retained) {
                let refusal = invalid
                    .is_refused
                    .then(|| errors::invalid_payload().with_text(invalid.reason.to_string()));
                self.topic.invalid.push(invalid);
                refusal.map_or(Ok(()), Err)?;
            }
            if let Some(engine) = trying {
                engine.count_payload_in_dry_runs(self.origin.as_str(), topic, &payload.bytes, is_retained);
            }
        }
        Ok(())
    }
}
