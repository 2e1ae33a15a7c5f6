//! Requests that a gateway gives a device from its own rows. The gateway asks in the requester's session, and the device's
//! shard answers:
//!
//! ```xml
//! <iq type='get' to='door@example.org'>
//!   <may xmlns='urn:heronry:gateway:0' action='control'><field name='lock' topic='door/lock'/></may>
//! </iq>
//! ```
//!
//! Such a request is a message to the device, a use of its fields' topics, and a read or a command for its owner's rules.

use super::{Asking, Denial, Party, ReadCheck, Target};
use crate::engine::owners::Waiter;
use crate::engine::session::Receipt;
use crate::engine::{Config, Hooks, Io, Router, Service as _};
use crate::link::Forward;
use crate::policy::{Action, Need};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xep::gateway_store::NS;

/// Fields of one question. More: `bad-request`.
const FIELDS_MAX: usize = 64;

/// A request for a device, as its gateway describes it.
pub struct DeviceRequest {
    /// The account that asks.
    pub requester: BareJid,
    /// That of its session.
    pub identity: crate::identity::SessionIdentity,
    /// The account that is to get the request.
    pub device: BareJid,
    /// Otherwise it is a read.
    pub is_command: bool,
    /// The names of its fields; none stands for all.
    pub names: Vec<String>,
    /// Their topics in the device's domain, as clients write them.
    topics: Vec<String>,
}

impl DeviceRequest {
    /// Whether a stanza is the question of an account about a request for another.
    #[inline]
    pub(in crate::engine) fn is_asked_by(stanza: &Stanza, config: &Config) -> bool {
        let is_account = |jid: &Option<Jid>| jid.as_ref().is_some_and(|jid| config.is_account(jid));
        stanza.kind == Kind::Iq(IqType::Get)
            && stanza.is_payload("may", NS)
            && is_account(&stanza.from)
            && is_account(&stanza.to)
    }

    fn parse(Forward { stanza, identity, .. }: &Forward) -> Option<Self> {
        let question = stanza.payload_element().ok()?;
        let fields = Vec::from_iter(question.children());
        let values = |attribute| fields.iter().map(move |field| field.attr(attribute).map(str::to_owned));
        let request = Self {
            requester: stanza.from.as_ref()?.to_bare(),
            identity: identity.clone(),
            device: stanza.to.as_ref()?.to_bare(),
            is_command: match question.attr("action")? {
                "read" => false,
                "control" => true,
                _ => return None,
            },
            names: values("name").collect::<Option<_>>().unwrap_or_default(),
            topics: values("topic").flatten().collect(),
        };
        (fields.len() <= FIELDS_MAX).then_some(request)
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Answers a question about a [`DeviceRequest`]. Its sender's shard has asked as for any stanza.
    #[cold]
    pub(in crate::engine) fn answer_about_request(&mut self, receipt: Receipt, forward: Forward, io: &mut Io<'_>) {
        let answer = match DeviceRequest::parse(&forward) {
            None => forward.stanza.error(&StanzaError::bad_request()),
            Some(request) if self.lacks_things_of(&request, io) => {
                return self.engine.wait_for_copies(Waiter::request(receipt, forward), io);
            }
            Some(request) => self.answer_for(&forward, &request, io),
        };
        self.engine.reply(receipt, answer, io);
    }

    /// Whether the topics of a request name another thing, whose copy this shard lacks.
    fn lacks_things_of(&self, request: &DeviceRequest, io: &Io<'_>) -> bool {
        let (engine, rows) = (&*self.engine, self.engine.rows(io));
        let service = engine.config.pubsub_service_of(request.device.domain());
        let topics = service
            .iter()
            .flat_map(|it| request.topics.iter().map(move |name| format!("{it}/{name}")));
        let things = topics.flat_map(|topic| engine.config.things_named_by(&topic));
        things
            .filter(|thing| engine.lacks(Need::Thing(thing.to_string()), &rows))
            .count()
            > 0
    }

    fn answer_for(&mut self, forward: &Forward, request: &DeviceRequest, io: &mut Io<'_>) -> Option<Stanza> {
        let stanza = &*forward.stanza;
        let requester = Party::at(stanza.from.as_ref()?, forward.identity.as_deref());
        let error = match self.decide_request(&requester, request, io) {
            Ok(()) => match self.engine.account(&request.device, io) {
                Ok(Some(_)) => return Some(stanza.result(None)),
                Ok(None) => StanzaError::forbidden(),
                Err(_) => Denial::Unreadable.error(),
            },
            // As if there were no such account: the asker learns of no block, label or thing.
            Err(Denial::Blocked | Denial::Label(_) | Denial::Owner) => StanzaError::forbidden(),
            Err(denial) => denial.error(),
        };
        stanza.error(&error)
    }

    fn decide_request(
        &mut self,
        requester: &Party<'_, '_>,
        request: &DeviceRequest,
        io: &mut Io<'_>,
    ) -> Result<(), Denial> {
        let (engine, device) = (&*self.engine, Jid::from(&request.device));
        let (config, domain) = (&engine.config, device.domain());
        let service = config.pubsub_service_of(domain);
        let service = service.unwrap_or_else(|| format!("pubsub.{domain}"));
        for name in &request.topics {
            let topic = format!("{service}/{name}");
            if request.is_command {
                drop(engine.may_write(requester, (), (&topic, &Target::Action(Action::Publish, &topic)), io)?);
            } else {
                let catalogue = config.catalogue_at(domain);
                let label = catalogue.and_then(|catalogue| catalogue.bounds(Some(name)).label_for(None));
                for check in [ReadCheck::Topic(&topic), ReadCheck::Label(label.as_ref())] {
                    engine.check_read(requester, (&topic, check), Asking::First, io)?;
                }
            }
        }
        let identity = engine.identity_at(&engine.if_awake(device.clone(), io).ok_or(Denial::Unreadable)?, io)?;
        let target = Target::Arriving {
            to: &Party::at(&device, identity.as_deref()).blocking(engine.has_block_list(&request.device, io)),
            label: None,
            is_message: true,
        };
        drop(engine.may_write(requester, (), (device.as_str(), &target), io)?);
        // The owner is asked last, so that no other refusal shows whether the device is a thing.
        self.services().check_request(request, io)
    }
}
