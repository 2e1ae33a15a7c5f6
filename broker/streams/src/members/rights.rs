//! Rights to consumers and records. They are asked with the identity that a session has at that moment, for each batch.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use super::super::checks::{self, no_stream, quoted};
use heronry_broker_engine::engine::rights::{Asking, Audience, Content, Party, Passage, ReadCheck, ReadPermit};
use heronry_broker_engine::engine::{Engine, Io};
use heronry_broker_engine::link::mqtt::queue::PREFIX;
use heronry_broker_engine::link::streams::{
    Consumer, ConsumerName, Handed, REPORTS, Record, RecordId, Refusal, RefusalKind,
};
use heronry_broker_engine::policy::{Label, Subject};
use heronry_xmpp::jid::BareJid;

/// A record that a member may read.
pub(crate) type Screened<'a> = (ReadPermit<'a, RecordId>, Handed);

/// The refusal for a consumer that does not exist.
pub(super) fn no_consumer(ConsumerName { stream, name }: &ConsumerName) -> Refusal {
    let sentence = format!("the stream {} has no consumer {}", quoted(stream), quoted(name));
    Refusal::new(RefusalKind::NotFound, sentence)
}

/// Lets a subject use a consumer of its domain. Returns the consumer's id and the number of parts, if it exists.
///
/// # Errors
/// There is no such stream, the name is not valid, or the consumer is not for this subject.
pub(super) fn admit(
    engine: &Engine,
    subject: &Subject<'_>,
    ConsumerName { stream, name }: &ConsumerName,
    io: &mut Io<'_>,
) -> Result<Option<(u64, u32)>, Refusal> {
    let definition = engine.catalogs().definition(subject.domain(), stream);
    let definition = definition.ok_or_else(|| no_stream(stream))?;
    checks::name("consumer", name)?;
    if !may_subscribe(engine, subject, &[PREFIX, stream, "/", name], io) {
        let sentence = format!("no access rule lets this account subscribe to `{PREFIX}{stream}/{name}`");
        return Err(Refusal::new(RefusalKind::Forbidden, sentence));
    }
    let Some(consumer) = definition.consumers.get(name) else {
        return Ok(None);
    };
    is_for(consumer, subject.account)?;
    Ok(Some((consumer.id, definition.stream.parts)))
}

/// Lets a subject read a stream of its domain without a consumer.
///
/// # Errors
/// No access rule allows it.
pub(crate) fn admit_reader(
    engine: &Engine,
    subject: &Subject<'_>,
    stream: &str,
    io: &mut Io<'_>,
) -> Result<(), Refusal> {
    if may_subscribe(engine, subject, &[PREFIX, stream], io) {
        return Ok(());
    }
    let sentence = format!("no access rule lets this account subscribe to `{PREFIX}{stream}`");
    Err(Refusal::new(RefusalKind::Forbidden, sentence))
}

/// Checks that the sessions of an account may be members of a consumer.
pub(super) fn is_for(consumer: &Consumer, account: &str) -> Result<(), Refusal> {
    let why = match &*consumer.account {
        _ if consumer.is_sink => "is a sink: choose another name",
        owner if owner.is_empty() || owner == account => return Ok(()),
        _ => "belongs to another account: choose another name, or have an operator open it to all",
    };
    let sentence = format!(
        "the consumer `{}` of the stream `{}` {why}",
        consumer.name, consumer.stream
    );
    Err(Refusal::new(RefusalKind::Forbidden, sentence))
}

/// A text that subjects have in common only if they may read the same records, for
/// [`Pull::account`](heronry_broker_engine::link::streams::Pull::account).
pub(super) fn reader(engine: &Engine, subject: &Subject<'_>) -> String {
    let mut identity = DefaultHasher::new();
    subject.identity.map(prost::Message::encode_to_vec).hash(&mut identity);
    let reader = format!("{} {:x}", subject.account, identity.finish());
    let rules = engine.config().policies.rules_of(subject.domain());
    match subject.client.filter(|_| rules.is_some_and(|it| it.reads_by_client)) {
        Some(client) => format!("{reader}/{client}"),
        None => reader,
    }
}

/// Asks whether a party may have a record of its domain. A denial is recorded.
pub(crate) fn may_read<'a>(
    engine: &Engine,
    reader: &Party<'a, '_>,
    record: &Record,
    io: &mut Io<'_>,
) -> Option<ReadPermit<'a, RecordId>> {
    let (config, policies) = (engine.config(), &engine.config().policies);
    let is_named = policies.have_rules() || policies.have_labels();
    let topic = if is_named {
        qualified(engine, reader.domain(), &[&record.message.topic])
    } else {
        String::new()
    };
    let label = Label::of_message(&record.message, reader.account(), config);
    let audience = match record.is_closed {
        // The owner's rules are about single fields and the present, and only the thing's shard has them.
        true if record.message.topic.starts_with(REPORTS) => Audience::Owner(false),
        true => Audience::ClosedRecord {
            is_private: record.is_private,
            is_own: has_published(engine, reader.account(), record, io),
        },
        false => Audience::All,
    };
    let content = Content::record(&topic, audience, record.at, label.as_ref());
    let permit = engine.may_read(reader, record.id(), &content, Asking::First, io).ok()?;
    if engine.has_dry_runs() {
        let (message, domains) = (&record.message, [reader.domain()]);
        engine.count_label_in_dry_runs(reader, (&domains, Passage::Reading(&message.topic)), &|it| {
            it.level_of(message)
        });
    }
    Some(permit)
}

/// Whether a record is of this account, and not of a removed one with its address. Only the account's shard can tell.
fn has_published(engine: &Engine, account: &str, record: &Record, io: &Io<'_>) -> bool {
    let row = || engine.account(&BareJid::parse(account).ok()?, io).ok()?;
    Subject::at(&record.publisher, None).account == account
        && engine.config().shard_of(account) == engine.id()
        && row().is_some_and(|row| row.created() <= record.at)
}

/// Whether access rules let a subject read the topic of its domain that these pieces make.
fn may_subscribe(engine: &Engine, subject: &Subject<'_>, topic: &[&str], io: &mut Io<'_>) -> bool {
    let config = engine.config();
    !config.policies.have_rules() || {
        let (address, topic) = (subject.address(), qualified(engine, subject.domain(), topic));
        let reader = Party::named(&address, subject.identity);
        engine
            .check_read(&reader, (&topic, ReadCheck::Topic(&topic)), Asking::First, io)
            .is_ok()
    }
}

fn qualified(engine: &Engine, domain: &str, topic: &[&str]) -> String {
    format!("{}.{domain}/{}", engine.config().pubsub_label, topic.concat())
}
