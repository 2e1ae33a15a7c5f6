//! Checks of the names and settings in a catalog. Each refusal is a sentence that says what would be right.

use super::Limits;
use heronry_broker_engine::link::address::ID_BYTES_MAX;
use heronry_broker_engine::link::streams::{Consumer, Refusal, RefusalKind, Start, Stream, Unique, WhenFull};
use heronry_broker_engine::tables::SHARD_SLOTS;
use heronry_mqtt::topic;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::xml::are_chars;

/// The characters of a name.
const NAME_MAX: usize = 64;

/// The range of a consumer's time-out, in milliseconds.
const ACK_TIMEOUT: std::ops::RangeInclusive<u64> = 100..=24 * 3600 * 1000;

/// A user's text in a sentence: quoted, escaped, and cut if it is long.
pub(super) fn quoted(text: &str) -> String {
    let shown: String = text.chars().take(NAME_MAX).flat_map(char::escape_debug).collect();
    let rest = if text.chars().nth(NAME_MAX).is_some() {
        "…"
    } else {
        ""
    };
    format!("`{shown}{rest}`")
}

/// The refusal for a stream that does not exist.
pub(super) fn no_stream(name: &str) -> Refusal {
    Refusal::new(RefusalKind::NotFound, format!("there is no stream {}", quoted(name)))
}

fn invalid<T>(sentence: String) -> Result<T, Refusal> {
    Err(Refusal::new(RefusalKind::Invalid, sentence))
}

/// Checks the name of a stream, a consumer or a sink. It is safe as a level of a topic, in a URL and on a command line.
pub(super) fn name(of: &str, name: &str) -> Result<(), Refusal> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    if (1..=NAME_MAX).contains(&name.len()) && name.bytes().all(is_allowed) && !name.starts_with(['-', '.']) {
        return Ok(());
    }
    invalid(format!(
        "{} is no name for a {of}: use 1 to {NAME_MAX} of the letters a to z and A to Z, digits, `_`, `-` and `.`, and \
         begin with neither of the last two",
        quoted(name)
    ))
}

/// Checks a stream's name and settings, and drops repeated filters.
pub(super) fn stream(stream: &mut Stream, limits: &Limits) -> Result<(), Refusal> {
    name("stream", &stream.name)?;
    if stream.topics.is_empty() {
        return invalid("a stream needs a topic filter, such as `devices/#`".to_owned());
    }
    if WhenFull::try_from(stream.when_full).is_err() {
        return invalid("a stream that is full can `drop-oldest` or `refuse`".to_owned());
    }
    stream.unique.as_ref().map_or(Ok(()), unique)?;
    filters(&mut stream.topics, limits)
}

fn unique(unique: &Unique) -> Result<(), Refusal> {
    if !unique.has_valid_key() || !is_usable(&unique.by) {
        return invalid(format!(
            "{} is no key for `unique_by`: write a JSON pointer such as `/seq`, `property.NAME`, `payload` or `none`",
            quoted(&unique.by)
        ));
    }
    if !Unique::WITHIN_RANGE.contains(&unique.within) {
        return invalid("`unique_within` is between a second and 24 hours".to_owned());
    }
    Ok(())
}

/// Checks a consumer's name and settings, prepares its account, and drops repeated filters.
pub(super) fn consumer(consumer: &mut Consumer, limits: &Limits) -> Result<(), Refusal> {
    name(if consumer.is_sink { "sink" } else { "consumer" }, &consumer.name)?;
    filters(&mut consumer.topics, limits)?;
    start(&consumer.start)?;
    if !consumer.account.is_empty() {
        let account = BareJid::parse(&consumer.account).ok();
        let Some(account) = account.filter(|account| account.local().is_some()) else {
            let account = quoted(&consumer.account);
            return invalid(format!(
                "{account} is no address of an account, such as `billing@example.org`"
            ));
        };
        account.as_str().clone_into(&mut consumer.account);
    }
    if consumer.ack_timeout != 0 && !ACK_TIMEOUT.contains(&consumer.ack_timeout) {
        return invalid("the time-out for an acknowledgement is between 100 ms and 24 hours".to_owned());
    }
    let dead = &consumer.dead_letter_topic;
    if !dead.is_empty() && (!topic::is_name(dead) || !is_usable(dead) || dead.starts_with('$')) {
        return invalid(format!(
            "{} is no topic for dead letters: that has no wildcard, no `$` at its beginning, and at most \
             {ID_BYTES_MAX} bytes",
            quoted(dead)
        ));
    }
    Ok(())
}

/// Checks where a consumer is put.
pub(super) fn start(start: &Start) -> Result<(), Refusal> {
    match start.position.parts.last_key_value() {
        Some((part, _)) if *part >= u32::from(SHARD_SLOTS) => {
            invalid("no stream has given out this position".to_owned())
        }
        _ => Ok(()),
    }
}

/// Checks topic filters, and drops repeated ones.
pub(super) fn filters(filters: &mut Vec<String>, limits: &Limits) -> Result<(), Refusal> {
    if filters.len() > limits.filters_max {
        let (count, max) = (filters.len(), limits.filters_max);
        let sentence = format!("{count} topic filters are more than the {max} of `limits.streams.filters_max`");
        return Err(Refusal::new(RefusalKind::Limit, sentence));
    }
    for filter in std::mem::take(filters) {
        let problem = match filter.split('/').next() {
            Some("$share" | "$xmpp") => "nothing is published below `$share` and `$xmpp`",
            _ if !is_usable(&filter) => "a filter has at most 1023 bytes, and no control characters",
            _ if !topic::is_filter(&filter) => "`+` stands for one whole level, and `#` for the last ones",
            _ => "",
        };
        if !problem.is_empty() {
            return invalid(format!("{} is no topic filter for streams: {problem}", quoted(&filter)));
        }
        if !filters.contains(&filter) {
            filters.push(filter);
        }
    }
    Ok(())
}

fn is_usable(topic: &str) -> bool {
    topic.len() <= ID_BYTES_MAX && are_chars(topic) && !topic.contains(char::is_control)
}
