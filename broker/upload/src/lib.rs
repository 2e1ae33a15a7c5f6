//! Upload service (XEP-0363) at `upload.DOMAIN`: grants slots within each account's quota.
//!
//! A request is evaluated in its sender's account, so the service has no hot shard. A slot is no row but a signed
//! [`Ticket`] in its PUT URL; the files themselves are the node's.

use std::convert::Infallible;
use std::sync::Arc;

use prost::Message as _;

use heronry_broker_engine::config::Subdomain;
use heronry_broker_engine::engine::Service;
use heronry_broker_engine::engine::session::Receipt;
use heronry_broker_engine::engine::{Config, Departure, Effect, Engine, Io, NotRestored, SessionIndex, Transaction};
use heronry_broker_engine::link::{Durable, Forward, ShardId};
use heronry_broker_engine::tables::upload::MICROS;
use heronry_broker_engine::tables::upload::QuotaRow;
use heronry_broker_engine::tables::{Table, account_key};
use heronry_rows::{Key, Value};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xep::disco::{NS_INFO, NS_ITEMS};
use heronry_xmpp::xep::http_upload::{self, SlotRequest};
use heronry_xmpp::xml::Element;

pub use heronry_broker_engine::config::upload::UploadConfig;
pub use heronry_broker_engine::config::upload::{FileId, SigningKey, Ticket};

impl UploadService<'_> {
    fn answer_slot_request(
        &mut self,
        sender: SessionIndex,
        frame: u64,
        repeat: bool,
        request: &Stanza,
        io: &mut Io<'_>,
    ) {
        let Some(session) = self.engine.session(sender) else {
            return;
        };
        let (id, account) = (session.frame_id(frame), session.full.bare());
        if repeat && self.engine.answer_again(sender, frame, &account, io) {
            return;
        }
        let mut transaction = Transaction::of(&account);
        let reply = match self.grant_slot(&mut transaction, &account, request, io) {
            Ok(slot) => Arc::new(request.result(Some(&slot))),
            Err(error) => return self.engine.bounce(sender, frame, request, error, io),
        };
        self.engine
            .note_executed(&mut transaction, &account, id, std::slice::from_ref(&reply), io);
        self.engine.answer_to(&mut transaction, sender, frame, reply, io);
        transaction.cause(Effect::Done(id.session, frame));
        self.engine.finish(transaction, io);
    }

    /// Charges the account's quota, and returns `<slot/>`.
    fn grant_slot(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        request: &Stanza,
        io: &mut Io<'_>,
    ) -> Result<Element, StanzaError> {
        let issued = self.engine.stamp(io).0;
        let now = issued / MICROS;
        let config = self.engine.config().upload.as_ref();
        let config = config.filter(|_| self.engine.feature_level() >= heronry_broker_engine::levels::UPLOADS);
        let config =
            config.ok_or_else(|| StanzaError::service_unavailable().with_text("uploads need feature level 8"))?;
        // Anonymous sessions, components and remote servers have no account here.
        let registered = self
            .engine
            .account(account, io)
            .map_err(|_| StanzaError::internal_server_error())?;
        registered.ok_or_else(|| StanzaError::forbidden().with_text("only registered accounts may upload"))?;
        let request = SlotRequest::parse(&request.payload_element().map_err(|_| StanzaError::bad_request())?)?;
        if request.size > config.file_bytes_max {
            return Err(http_upload::file_too_large(config.file_bytes_max));
        }
        let retained = now.saturating_add(config.retention.as_secs());
        let expires = request.expire_before.map_or(retained, |at| retained.min(at / MICROS));
        if expires <= now {
            return Err(StanzaError::bad_request().with_text("expire-before is in the past"));
        }

        if !self
            .engine
            .meter()
            .has_room(self.engine.config(), account.as_str(), request.size)
        {
            return Err(io.refuse_for(heronry_broker_engine::quotas::Quota::StoredBytes));
        }
        let key = account_key(Table::UploadQuota, account.as_str(), &[]);
        let quota = self
            .engine
            .row_after(transaction, &key, io)
            .and_then(|row| QuotaRow::decode(row).ok());
        let mut quota = quota.unwrap_or_default().charge(request.size, config, now)?;
        if self.engine.feature_level() >= heronry_broker_engine::levels::TENANTS {
            quota.keep(request.size, expires, config, now);
        }
        let ticket = Ticket {
            file: FileId::new(expires, io.random).to_string(),
            filename: request.filename,
            size: request.size,
            content_type: request.content_type,
            owner: account.as_str().to_owned(),
            issued,
            put_before: now.saturating_add(config.slot_lifetime.as_secs()),
        };
        let signed = config.key.sign(&ticket).ok_or_else(StanzaError::resource_constraint)?;
        transaction.put(key, &quota);
        let get = format!("{}/{}/{}", config.url, ticket.file, ticket.encoded_filename());
        Ok(http_upload::slot(&format!("{get}?ticket={signed}"), &get))
    }
}

/// Whether it is an iq of type get to the service itself.
fn is_get(stanza: &Stanza) -> bool {
    stanza.kind == Kind::Iq(IqType::Get) && stanza.to.as_ref().is_some_and(|to| to.as_str() == to.domain())
}

/// The reply to anything but a request for a slot.
fn stateless_reply(config: &Config, stanza: &Stanza) -> Option<Stanza> {
    if matches!(stanza.kind, Kind::Presence(_)) {
        return None;
    }
    let query = is_get(stanza).then(|| stanza.payload_element().ok()).flatten();
    let query = query
        .as_ref()
        .map(|query| (query.name(), query.ns(), query.attr("node")));
    let result = match (query, &config.upload) {
        (Some(("query", NS_INFO, None)), Some(upload)) => http_upload::info(upload.file_bytes_max),
        (Some(("query", NS_ITEMS, None)), _) => Element::new("query", NS_ITEMS),
        (Some(("query", NS_INFO | NS_ITEMS, Some(_))), _) => return stanza.error(&StanzaError::item_not_found()),
        _ => return stanza.error(&StanzaError::service_unavailable()),
    };
    Some(stanza.result(Some(&result)))
}

/// The upload slots of a shard's accounts, during one of its steps. The quota is a row of the account.
pub struct UploadService<'a> {
    engine: &'a mut Engine,
}

impl<'a> UploadService<'a> {
    /// The service for one step.
    pub fn new(engine: &'a mut Engine, _: &'a mut ()) -> Self {
        Self { engine }
    }
}

impl Service for UploadService<'_> {
    type Task = Infallible;
    type Collector = Infallible;

    const SUBDOMAIN: Option<Subdomain> = Some(Subdomain::Upload);

    fn begin_term(&mut self, _: &mut Io<'_>) {}

    fn tick(&mut self, _: &mut Io<'_>) {}

    fn perform(&mut self, _: Infallible, _: &mut Io<'_>) {}

    fn durable_arrives(
        &mut self,
        _: &mut Transaction,
        _: (ShardId, u64),
        effect: Durable,
        _: &mut Io<'_>,
    ) -> Option<Durable> {
        Some(effect)
    }

    fn session_ended(&mut self, _: &mut Transaction, _: &Departure, _: &mut Io<'_>) {}

    fn account_removed(&mut self, _: &BareJid, _: &mut usize, _: &mut Io<'_>) -> bool {
        true
    }

    fn restore(&mut self, _: &mut Transaction, _: &mut Vec<&(Key, Value)>, _: &mut Io<'_>) -> Result<(), NotRestored> {
        Ok(())
    }

    fn sent(&mut self, sender: SessionIndex, frame: u64, repeat: bool, stanza: Arc<Stanza>, io: &mut Io<'_>) {
        if is_get(&stanza) && stanza.is_payload("request", http_upload::NS) {
            self.answer_slot_request(sender, frame, repeat, &stanza, io);
        } else {
            let reply = stateless_reply(self.engine.config(), &stanza);
            self.engine.settle(sender, frame, reply, io);
        }
    }

    fn forwarded(&mut self, receipt: Receipt, forward: Forward, io: &mut Io<'_>) {
        let reply = stateless_reply(self.engine.config(), &forward.stanza);
        self.engine.reply(receipt, reply, io);
    }
}
