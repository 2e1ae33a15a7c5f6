//! Proposals: they are checked, and become terms that never change.

use std::collections::{BTreeMap, BTreeSet};

use super::contracts::{ContractRow, DocumentRow};
use super::evaluation::{Asker, Evaluation, quoted};
use super::{Result, rights, templates};
use heronry_broker_engine::rows::at_most;
use heronry_mqtt::topic;
use heronry_xmpp::sasl::is_reserved;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::trust::{Contract, Grant, GrantedAction, Price, Proposal, Terms, Time, jose};

/// Parties, grants, filters and streams, and names in one grant, of one contract.
const PARTIES_MAX: usize = 16;
const GRANTS_MAX: usize = 32;
const FILTERS_MAX: usize = 64;
const NAMES_MAX: usize = 128;

/// Bytes of a title, a filter, or the name of a field.
const LINE_BYTES_MAX: usize = 256;

/// The longest contract. A statement reads a row for each of its months.
pub(super) const YEARS_MAX: u64 = 20;

/// The highest price, in millionths: no sum of uses overflows with it.
const PRICE_MAX: u128 = 1_000_000_000_000_000;

/// A proposer that grants something learns at once if it cannot. Others do not, as that would tell them who owns what.
pub(super) fn propose(cx: &mut Evaluation<'_>, asker: &Asker, proposal: Proposal) -> Result<Option<Contract>> {
    check_proposer(cx, asker)?;
    let proposal = templates::expand(cx, proposal)?;
    let terms = terms_of(cx, proposal)?;
    at_most(
        cx.limits.document_bytes_max,
        "bytes of terms",
        jose::canonical(&terms)?.len(),
    )?;
    if !terms.parties.values().any(|party| asker.acts_for(party)) {
        return Err(StanzaError::forbidden().with_text(format!("{} is no party of its proposal", asker.account)));
    }
    rights::check_size(cx, &terms)?;
    if !rights::are_checked(cx, asker, &terms, rights::Occasion::Proposal)? {
        return Ok(None);
    }
    // Others would learn which accounts there are, and so who blocks them.
    if let Some(missing) = asker.findings.missing.first().filter(|_| asker.is_operator) {
        return Err(StanzaError::item_not_found().with_text(format!("there is no account {missing}")));
    }
    let mut row = ContractRow::proposed(cx, &terms, asker)?;
    let document = DocumentRow::new(terms);
    cx.put(&document)?;
    row.announce(cx)?;
    Ok(Some(row.with(document)))
}

/// `forbidden` unless the asker is an operator, or an account of this broker or of a partner.
pub(super) fn check_proposer(cx: &Evaluation<'_>, asker: &Asker) -> Result<()> {
    let is_account = asker.account.local().is_some_and(|local| !is_reserved(local));
    match asker.is_operator || (is_account && cx.trusts(asker.account.domain())) {
        true => Ok(()),
        false => {
            Err(StanzaError::forbidden().with_text(format!("only for accounts of {} and of its partners", cx.domain)))
        }
    }
}

/// Checks the name of a role, a template, a parameter or a stream.
pub(super) fn check_name(name: &str) -> Result<()> {
    let is_plain = name.chars().all(|it| it.is_alphanumeric() || "-_.".contains(it));
    require(is_plain && (1..=64).contains(&name.len()), || {
        format!("{} is no name of 1 to 64 letters, digits, -, _ and .", quoted(name))
    })
}

fn terms_of(cx: &mut Evaluation<'_>, proposal: Proposal) -> Result<Terms> {
    let Proposal {
        template,
        title,
        text,
        parameters,
        uses,
        rate,
        price,
        ..
    } = proposal;
    let (title, text) = (title.unwrap_or_default(), text.unwrap_or_default());
    require(!title.trim().is_empty() && !text.trim().is_empty(), || {
        "a contract needs `title` and `text`".to_owned()
    })?;
    check_line(&title)?;
    at_most(PARTIES_MAX, "parties", proposal.parties.len())?;
    require(proposal.parties.len() >= 2, || {
        "a contract needs two `parties` at least, by role".to_owned()
    })?;
    let mut parties = BTreeMap::new();
    for (role, name) in proposal.parties {
        check_name(&role)?;
        let account = cx.account_named(&name)?;
        if !cx.trusts(account.domain()) {
            return Err(StanzaError::not_acceptable().with_text(format!(
                "{} is no partner of {}",
                account.domain(),
                cx.domain
            )));
        }
        parties.insert(role, account.to_string());
    }
    let from = proposal.from.unwrap_or(cx.now);
    let until = match (proposal.until, proposal.days) {
        (Some(until), None) => until,
        (None, Some(days)) => from.plus(u64::from(days) * Time::DAY),
        _ => return Err(StanzaError::bad_request().with_text("a contract needs either `until` or `days`")),
    };
    if until <= cx.now.max(from) {
        return Err(StanzaError::not_acceptable()
            .with_text(format!("the contract would end at {until}, before it could begin")));
    }
    require(until.0 - from.0 <= YEARS_MAX * 366 * Time::DAY, || {
        format!("a contract lasts {YEARS_MAX} years at most")
    })?;
    let numbers = uses
        .iter()
        .chain(rate.iter().flat_map(|rate| [&rate.uses, &rate.seconds]));
    require(numbers.min() != Some(&0), || {
        "`uses` and the numbers of `rate` are 1 at least".to_owned()
    })?;
    price.iter().try_for_each(check_price)?;
    at_most(GRANTS_MAX, "grants", proposal.grants.len())?;
    let count = |of: fn(&Grant) -> usize| proposal.grants.iter().map(of).sum();
    at_most(cx.limits.things_max, "things", count(|grant| grant.things.len()))?;
    at_most(
        FILTERS_MAX,
        "topics and streams",
        count(|grant| grant.topics.len() + grant.streams.len()),
    )?;
    let grants = proposal
        .grants
        .into_iter()
        .map(|grant| checked_grant(cx, &parties, grant))
        .collect::<Result<_>>()?;
    let id = cx.new_id();
    let terms = Terms {
        id,
        template,
        title,
        text,
        parties,
        parameters,
        grants,
        from,
        until,
        uses,
        rate,
        price,
    };
    let has_things = terms.grants.iter().any(|grant| !grant.things.is_empty());
    require(has_things || !terms.is_metered(), || {
        "only reads and control of things are uses, so `uses`, `rate` and `perUse` need such a grant".to_owned()
    })?;
    Ok(terms)
}

/// The grant with its things as bare JIDs, each once.
fn checked_grant(cx: &Evaluation<'_>, parties: &BTreeMap<String, String>, mut grant: Grant) -> Result<Grant> {
    let party = |role: &String| {
        let unknown = || {
            StanzaError::bad_request().with_text(format!("a grant names the role {}, which no party has", quoted(role)))
        };
        cx.account_named(parties.get(role).ok_or_else(unknown)?)
    };
    let (grantor, grantee) = (party(&grant.by)?, party(&grant.to)?);
    require(grantor != grantee, || format!("{grantor} grants something to itself"))?;
    let elsewhere = |what: &dyn std::fmt::Display| {
        format!(
            "{what} is not of {}; a contract is proposed where its things and topics are",
            cx.domain
        )
    };
    let Grant {
        things,
        node,
        fields,
        parameters,
        topics,
        streams,
        ..
    } = &grant;
    let has_filters = !topics.is_empty() || !streams.is_empty();
    let (is_whole, shape) = match grant.action {
        GrantedAction::Read => (
            !things.is_empty() && !has_filters && parameters.is_none(),
            "`read` has `things`, and may have `node` and `fields`",
        ),
        GrantedAction::Control => (
            !things.is_empty() && !has_filters && fields.is_none(),
            "`control` has `things`, and may have `node` and `parameters`",
        ),
        GrantedAction::Subscribe => (
            has_filters && things.is_empty() && node.is_none() && fields.is_none() && parameters.is_none(),
            "`subscribe` has `topics` or `streams`, and nothing else",
        ),
    };
    require(is_whole, || format!("a grant to {shape}"))?;
    require(!has_filters || grantor.domain() == cx.domain, || elsewhere(&grantor))?;
    for names in fields.iter().chain(parameters) {
        require(!names.is_empty(), || {
            "an empty list of names grants nothing; leave it out to grant all".to_owned()
        })?;
        at_most(NAMES_MAX, "names in a grant", names.len())?;
        names.iter().try_for_each(|name| check_line(name))?;
    }
    if let Some(node) = node {
        require(!node.id.is_empty(), || "a node needs an `id`".to_owned())?;
        check_line(&[&*node.id, &node.source, &node.partition].concat())?;
    }
    for filter in topics {
        check_line(filter)?;
        require(topic::is_filter(filter) && !filter.starts_with("$share/"), || {
            format!("{} is no topic filter", quoted(filter))
        })?;
    }
    streams.iter().try_for_each(|name| check_name(name))?;
    let mut all = BTreeSet::new();
    for name in things {
        let thing = cx.account_named(name)?;
        require(thing.domain() == cx.domain, || elsewhere(&thing))?;
        all.insert(thing.to_string());
    }
    grant.things = Vec::from_iter(all);
    Ok(grant)
}

fn check_price(price: &Price) -> Result<()> {
    let is_code = price.currency.len() == 3 && price.currency.bytes().all(|letter| letter.is_ascii_uppercase());
    require(is_code, || {
        format!("{} is no currency such as EUR", quoted(&price.currency))
    })?;
    let highest = price.per_use.iter().chain(&price.once).map(|amount| amount.0).max();
    require(highest.is_some_and(|it| it <= PRICE_MAX), || {
        "a price has `perUse` or `once`, up to 1000000000".to_owned()
    })
}

fn check_line(text: &str) -> Result<()> {
    let is_plain = text
        .chars()
        .all(|it| !it.is_control() && !matches!(it, '\u{fffe}' | '\u{ffff}'));
    require(is_plain && (1..=LINE_BYTES_MAX).contains(&text.len()), || {
        format!("{} is no line of 1 to {LINE_BYTES_MAX} bytes", quoted(text))
    })
}

fn require(holds: bool, otherwise: impl FnOnce() -> String) -> Result<()> {
    holds
        .then_some(())
        .ok_or_else(|| StanzaError::bad_request().with_text(otherwise()))
}
