//! Archives of accounts: the requests of their clients, and the messages that they send and receive (XEP-0313 §6.1.1).
//!
//! A message is archived in the batch that its delivery waits for, once in each account: a frame that is repeated after
//! a failover finds its note.

use std::sync::Arc;

use super::{Accounts, Archive, Class, preferences};
use heronry_broker_engine::engine::account::uses::Uses;
use heronry_broker_engine::engine::hooks::Archives;
use heronry_broker_engine::engine::{Engine, Event, Io, Output, SessionIndex, Transaction};
use heronry_broker_engine::feature::Context;
use heronry_broker_engine::levels;
use heronry_broker_engine::link::Forward;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::sasl::is_anonymous;
use heronry_xmpp::stanza::{Kind, MessageType, Stanza, StanzaError};
use heronry_xmpp::xep::mam::NS;
use heronry_xmpp::xep::stanza_ids::identified;
use heronry_xmpp::xml::Element;

/// Answers the request of a client to the archive of its own account.
///
/// # Errors
/// The error for the client.
pub fn answer_account(context: &mut Context<'_>, request: &Stanza) -> Result<Option<Element>, StanzaError> {
    if request.is_payload("prefs", NS) {
        return preferences::answer(context, request).map(Some);
    }
    if request
        .payload_element()
        .is_ok_and(|query| query.attr("node").is_some())
    {
        return Err(StanzaError::feature_not_implemented().with_text("the nodes of an account have no archive"));
    }
    let rows = context.rows.view();
    let archive = Archive::new(context.account, &rows, context.config, context.now);
    let (results, content) = archive.results(request, true, |entry| entry.stanza)?;
    context.results(results);
    Ok(Some(content))
}

/// The archives of accounts, as the path of a message sees them.
pub struct AccountArchives;

impl Archives for AccountArchives {
    fn sent(
        engine: &mut Engine,
        transaction: &mut Transaction,
        sender: SessionIndex,
        (frame, repeat): (u64, bool),
        stanza: &Arc<Stanza>,
        io: &mut Io<'_>,
    ) -> Option<Arc<Stanza>> {
        let session = engine.sessions().get(sender)?;
        if !Self::archives(engine, session.full.domain(), session.uses, stanza) {
            return None;
        }
        let account = session.full.bare();
        let sent = session.frame_id(frame).forward(repeat, Arc::clone(stanza));
        archive_frame(engine, transaction, &account, sent.stanza.to.as_ref()?, &sent, io)
    }

    fn received(
        engine: &mut Engine,
        transaction: &mut Transaction,
        account: &BareJid,
        uses: Uses,
        stanza: &Stanza,
        frame: Option<&Forward>,
        io: &mut Io<'_>,
    ) -> Option<Arc<Stanza>> {
        let from = stanza
            .from
            .as_ref()
            .filter(|_| Self::archives(engine, account.domain(), uses, stanza))?;
        if let Some(frame) = frame {
            return archive_frame(engine, transaction, account, from, frame, io);
        }
        let id = append_to_archive(engine, transaction, account, from, stanza, io)?;
        Some(Arc::new(identified(stanza.clone(), account, &id)))
    }

    #[inline]
    fn archives(engine: &Engine, domain: &str, uses: Uses, stanza: &Stanza) -> bool {
        let has_archive = match engine.config().archive_policy(domain).accounts {
            Accounts::OnUse => uses.archive,
            Accounts::Always => engine.feature_level() >= levels::ARCHIVES && engine.config().serves(domain),
            Accounts::Never => false,
        };
        has_archive && stanza.kind.is_message() && stanza.kind != Kind::Message(MessageType::Groupchat)
    }
}

fn archive_frame(
    engine: &mut Engine,
    transaction: &mut Transaction,
    account: &BareJid,
    with: &Jid,
    forward: &Forward,
    io: &mut Io<'_>,
) -> Option<Arc<Stanza>> {
    // A message to the sender's own account comes here twice.
    let may_be_archived = forward.repeat || with.bare_str() == account.as_str();
    let known = may_be_archived.then(|| engine.archived_as(account, forward, io));
    let id = match known.flatten() {
        Some(id) => id,
        None => {
            let id = append_to_archive(engine, transaction, account, with, &forward.stanza, io)?;
            engine.note_archived(transaction, account, forward, &id, io);
            id
        }
    };
    Some(Arc::new(identified(Stanza::clone(&forward.stanza), account, &id)))
}

/// Appends a message if policy and preferences want it, and returns its id. An archive that cannot be read is logged
/// and holds up no delivery.
fn append_to_archive(
    engine: &mut Engine,
    transaction: &mut Transaction,
    account: &BareJid,
    with: &Jid,
    stanza: &Stanza,
    io: &mut Io<'_>,
) -> Option<String> {
    let class = Class::of(stanza).filter(|_| !is_anonymous(account))?;
    let now = engine.stamp(io);
    let rows = engine.rows(io);
    let archive = Archive::new(account, &rows, engine.config(), now);
    let class = archive.preferred_class(class, with).ok()??;
    let id = archive
        .append(&mut transaction.writes, class, stanza, with, io.random)
        .ok()??;
    io.out.push(Output::Count(Event::Archive("archived", 1)));
    Some(id.to_string())
}
