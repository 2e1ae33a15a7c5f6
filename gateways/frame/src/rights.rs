//! Rights: a session's questions to the broker about what a gateway passes on from its own rows or memory.

use std::time::Duration;

use heronry_client::{Request, RequestError, jid::BareJid, stanza::Condition, xml::Element};
use heronry_xmpp::xep::{
    gateway_store,
    iot::twin::service_of,
    security_labels::{NS_CATALOG, PROPERTY, SecurityLabel},
};

use crate::{Error, ErrorKind, Payload, Session, Topic, payload::check_size, topic::check_name};

/// Fields in one question, so that it fits a stanza.
const FIELDS_PER_QUESTION: usize = 16;

/// The pause before a question that has had no answer is repeated.
const ASK_AGAIN: Duration = Duration::from_millis(250);

/// Bytes of the name of a label that a client gives.
const LABEL_BYTES_MAX: usize = 256;

/// What a request does with the fields of a device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeviceAction {
    /// It reads them.
    Read,
    /// It sets, calls or deletes them.
    Control,
}

/// A part of a device that a request is about.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeviceField {
    /// Its name in the rules of the device's owner; `None` stands for all names.
    pub name: Option<String>,
    /// Its topic in the device's domain, if it has one.
    pub topic: Option<String>,
}

impl Session {
    /// Asks the broker whether this account may give a device a request that the gateway delivers itself.
    ///
    /// # Errors
    /// `Forbidden` when it may not, and `NotFound` when there is no such account.
    pub async fn check_request(
        &self,
        device: &BareJid,
        action: DeviceAction,
        fields: &[DeviceField],
    ) -> Result<(), Error> {
        if device == self.account() {
            return Ok(());
        }
        let all = [DeviceField::default()];
        let fields = if fields.is_empty() { &all[..] } else { fields };
        for fields in fields.chunks(FIELDS_PER_QUESTION) {
            let question = question(action, fields);
            check_size(question.to_bytes().len(), self.gateway.limits().stanza_bytes_max)?;
            match self.client().request(Request::get(question).to(device)).await {
                Ok(_) => {}
                Err(RequestError::Refused(error)) => match error.condition {
                    // A broker of an older version does not know the question.
                    Condition::ServiceUnavailable => {}
                    Condition::Forbidden if !self.gateway.store("rights").of(device).has_account().await? => {
                        return Err(Error::new(ErrorKind::NotFound, "there is no such account"));
                    }
                    // XEP-0191 §3.3: this account blocks the device.
                    Condition::NotAcceptable => {
                        return Err(Error::new(ErrorKind::Forbidden, "the account blocks this device"));
                    }
                    _ => return Err(Error::from(&*error)),
                },
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Gives the broker the security label of a request whose content is kept without one, as that of a twin is. Only the
    /// lowest label passes, which means the same as none.
    ///
    /// # Errors
    /// `Forbidden` for a higher label, and `BadRequest` for an unknown one.
    pub async fn check_unkept_label(&self, name: &str) -> Result<(), Error> {
        check_name("a security label", name, LABEL_BYTES_MAX)?;
        let service = service_of(self.account().domain());
        let service = service.ok_or_else(|| Error::new(ErrorKind::Unsupported, "the domain cannot have things"))?;
        let ping = Element::new("ping", "urn:xmpp:ping").with_child(SecurityLabel::named(name).to_element(None));
        match self.client().request(Request::get(ping).to(&service)).await {
            // The label is checked before the stanza is routed, so the service need not be enabled.
            Err(RequestError::Refused(error))
                if matches!(
                    error.condition,
                    Condition::ServiceUnavailable | Condition::RemoteServerNotFound
                ) =>
            {
                Ok(())
            }
            answer => Ok(answer.map(drop)?),
        }
    }

    /// Whether the broker's catalog for this account lacks one of these labels (XEP-0258 §4).
    async fn lacks_clearance(&self, labels: &[String]) -> Result<bool, Error> {
        if labels.is_empty() {
            return Ok(false);
        }
        let request = Request::get(Element::new("catalog", NS_CATALOG)).to(self.account().to_domain());
        let catalog = match self.client().request(request).await {
            // The domain has no labels.
            Err(RequestError::Refused(error)) if error.condition == Condition::ServiceUnavailable => None,
            answer => answer?,
        };
        let items = catalog.iter().flat_map(Element::children);
        let cleared: Vec<_> = items.filter_map(|item| item.attr("selector")).collect();
        Ok(!cleared.is_empty() && labels.iter().any(|label| !cleared.contains(&label.as_str())))
    }
}

impl Topic {
    /// Whether the broker now refuses the account a value of this topic with these security labels. While the broker
    /// cannot say, it is asked again, for as long as the session is open.
    pub(crate) async fn is_withheld(&self, labels: &[String]) -> bool {
        use ErrorKind::{Busy, Timeout, Unavailable};
        let ask = async {
            loop {
                let answer = match self.position().await {
                    Err(error) if error.kind != ErrorKind::NotFound => Err(error),
                    _ => self.session.lacks_clearance(labels).await,
                };
                match answer {
                    Err(Error {
                        kind: Busy | Unavailable | Timeout,
                        ..
                    }) => tokio::time::sleep(ASK_AGAIN).await,
                    answer => return answer.unwrap_or_else(|error| error.kind == ErrorKind::Forbidden),
                }
            }
        };
        self.session.while_open(ask).await.unwrap_or(true)
    }
}

impl Payload {
    /// The names of its security labels.
    pub(crate) fn labels(&self) -> Vec<String> {
        let labels = self
            .properties
            .iter()
            .filter(|(name, _)| name.eq_ignore_ascii_case(PROPERTY));
        labels.map(|(_, label)| label.clone()).collect()
    }
}

fn question(action: DeviceAction, fields: &[DeviceField]) -> Element {
    let element = |field: &DeviceField| {
        let mut element = Element::new("field", gateway_store::NS);
        for (attribute, value) in [("name", &field.name), ("topic", &field.topic)] {
            if let Some(value) = value {
                element.set_attr(attribute, value);
            }
        }
        element
    };
    let action = match action {
        DeviceAction::Read => "read",
        DeviceAction::Control => "control",
    };
    Element::new("may", gateway_store::NS)
        .with_attr("action", action)
        .with_children(fields.iter().map(element))
}
