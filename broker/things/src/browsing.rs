//! Browsing of things by operators: all records of the registry, whoever owns them, and their twins.

use prost::Message as _;

use super::Result;
use super::bridge::twin;
use super::evaluation::Evaluation;
use super::registry::{RecordRow, labels};
use super::row::home_of;
use heronry_broker_engine::browse::{Browse, Browsed, Search, Thing, ThingName, TwinField};
use heronry_broker_engine::engine::{Engine, Io, Transaction};
use heronry_broker_engine::rows::decode;
use heronry_broker_engine::tables::Table;
use heronry_broker_pubsub::topic::things::Listeners;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::StanzaError;

/// Answers a request about things, and returns whether it was one.
pub(super) fn browse(
    engine: &mut Engine,
    clients: &dyn Listeners,
    ticket: u64,
    request: &Browse,
    io: &mut Io<'_>,
) -> bool {
    match request {
        Browse::Things(search) => list(engine, ticket, search, io),
        Browse::Thing(name) => {
            let found = with_twin(engine, clients, name, io).map(|thing| Browsed {
                things: vec![thing],
                ..Browsed::default()
            });
            engine.answer_browse(Transaction::of_shard(), ticket, found, io);
        }
        Browse::Labels(labels) => {
            let found = labels::holders(engine, labels, io).map(|labelled| Browsed {
                labelled,
                ..Browsed::default()
            });
            engine.answer_browse(Transaction::of_shard(), ticket, found, io);
        }
        _ => return false,
    }
    true
}

fn list(engine: &mut Engine, ticket: u64, search: &Search, io: &mut Io<'_>) {
    let (wanted, table) = (search.clone(), Table::ThingRecord);
    engine.browse_table(ticket, table, search, io, move |_, key, value, found| {
        let home = home_of(key)?;
        if wanted.domain.as_deref().is_some_and(|domain| domain != home.domain()) {
            return Ok(None);
        }
        let record: RecordRow = decode(value)?;
        let thing = record.to_thing(&home);
        let has_position = record.position().is_some() && !thing.are_tags_secret;
        let names = [&thing.name.address, &thing.name.node.id, &thing.owner].into_iter();
        let texts = names.chain(thing.tags.iter().map(|tag| &tag.value));
        if (wanted.needs_position && !has_position) || !wanted.is_in(texts.map(String::as_str)) {
            return Ok(None);
        }
        let bytes = thing.encoded_len();
        found.things.push(thing);
        Ok(Some(bytes))
    });
}

fn with_twin(engine: &Engine, clients: &dyn Listeners, name: &ThingName, io: &mut Io<'_>) -> Result<Thing> {
    let home = BareJid::parse(&name.address).map_err(|_| StanzaError::item_not_found())?;
    let rows = engine.rows(io);
    let cx = Evaluation::new(engine, &rows, home, io.now.0, &mut *io.random);
    let record = RecordRow::of(&cx, &name.node)?.ok_or_else(StanzaError::item_not_found)?;
    let fields = twin::entries(&cx, std::slice::from_ref(&name.node), |_| true)?.into_iter();
    // A transducer that is only described has no time.
    let fields = fields.filter(|entry| !entry.field.timestamp.is_empty() || entry.unknown.is_some());
    let fields = fields.map(|entry| TwinField {
        name: entry.field.name,
        value: entry.field.value.text,
        unit: entry.field.unit,
        is_writable: entry.field.writable,
        received: entry.received,
        unknown: entry.unknown,
    });
    let mut twin: Vec<TwinField> = fields.collect();
    twin.sort_unstable_by(|one, other| one.name.cmp(&other.name));
    Ok(Thing {
        twin,
        is_connected: cx.connected()?.is_some() || clients.is_connected(cx.engine, cx.rows.before, &cx.home),
        ..record.to_thing(&cx.home)
    })
}
