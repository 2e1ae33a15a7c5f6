//! Standing: the rights to a device that rules of the domain's policy give, whoever owns it (`docs/things/standing.md`).

use std::collections::BTreeMap;

use super::rules::RulesRow;
use crate::evaluation::Evaluation;
use crate::registry::RecordRow;
use crate::{Result, find};
use heronry_broker_engine::identity::Identity;
use heronry_broker_engine::levels;
use heronry_broker_engine::link::mqtt::ANONYMOUS;
use heronry_broker_engine::policy::{HeldRoles, PartyKind, PartyRow, StandingRow, StandingRule};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::xep::iot::provisioning::{Action, Query};
use heronry_xmpp::xep::iot::{NodeRef, Selection, rights};
use heronry_xmpp::xml::Element;

/// Holders of one role, and of all, that are told of the changes of a shadow. The others can still ask for it.
const HOLDERS_MAX: (usize, usize) = (128, 512);

/// How far a caller's standing goes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Standing {
    None,
    UnlessOwnerObjects,
    DespiteOwner,
}

/// Whether an account may control all of the home's device now, be that a thing or a plain account. The bare domain is
/// its operator.
pub(crate) fn may_control(cx: &Evaluation<'_>, caller: &BareJid) -> Result<bool> {
    let query = Query {
        action: Action::Control,
        caller: caller.clone(),
        selection: Selection::default(),
    };
    Ok(*caller == cx.home || caller.as_str() == cx.home.domain() || super::is_unrestricted(cx, &query)?)
}

/// Notes the session that asks: the roles of its own login count, not those of its account's last one.
pub(crate) fn note_session(cx: &mut Evaluation<'_>, caller: &BareJid, identity: Option<&Identity>) -> Result<()> {
    if *caller != cx.home && cx.engine.feature_level() >= levels::STANDING {
        let held = roles_of(cx, caller)?;
        let own = held.clone().of_session(identity);
        cx.proofs.session = (own != held).then_some(own);
    }
    Ok(())
}

/// The roles of a caller that rules may name. Those of another domain count for nothing. Some are disputed only where any
/// session of the account may be the caller.
pub(super) fn roles_of(cx: &Evaluation<'_>, caller: &BareJid) -> Result<HeldRoles> {
    let mut held = HeldRoles::default();
    if caller.domain() == cx.home.domain() {
        let key = HeldRoles::key(cx.engine.own_slot(), caller.as_str());
        held = cx.rows.read(&key)?.unwrap_or_default();
    }
    caller.as_str().clone_into(&mut held.account);
    if let Some(session) = cx.proofs.session.as_ref().filter(|it| it.account == held.account) {
        held.given.clone_from(&session.given);
    }
    if !cx.proofs.is_of_any_session {
        held.disputed.clear();
    }
    Ok(held)
}

/// The standing of a query's caller at the home. A rule that denies wins.
pub(crate) fn of(cx: &Evaluation<'_>, query: &Query) -> Result<Standing> {
    let (mut rules, mut standing) = (about(cx, query.action).peekable(), Standing::None);
    if rules.peek().is_none() {
        return Ok(standing);
    }
    let roles = roles_of(cx, &query.caller)?;
    for rule in rules {
        let row = &rule.row;
        if row.includes_holder(cx.home.domain(), &roles) && is_for_home(cx, rule)? {
            standing = standing.max(match (row.denies, row.despite_owner) {
                (true, _) => return Ok(Standing::None),
                (_, true) => Standing::DespiteOwner,
                (_, false) => Standing::UnlessOwnerObjects,
            });
        }
    }
    Ok(standing)
}

/// Has a dry run count a request that is allowed now. `is_allowed` decides it again, by the rules that are on trial.
pub(crate) fn count_in_dry_run(
    cx: &Evaluation<'_>,
    (caller, action): (&str, Action),
    is_allowed: impl FnOnce() -> bool,
) {
    if action != Action::Befriend {
        let (thing, controls) = (cx.home.as_str(), action == Action::Control);
        cx.engine.count_standing_in_dry_run(caller, thing, controls, is_allowed);
    }
}

/// The [marks](heronry_broker_engine::policy::Policies::reading_marks) for a message that an account gets of a node: those
/// of its standing there, and of the roles that the owner's rules name. The thing and its owner need none.
pub(crate) fn reading_marks(cx: &Evaluation<'_>, node: &NodeRef, reader: &BareJid) -> Result<Vec<u32>> {
    let record = RecordRow::governing(cx, node)?.unwrap_or_default();
    if *reader == cx.home || record.owner == reader.as_str() {
        return Ok(Vec::new());
    }
    let query = Query {
        action: Action::Read,
        caller: reader.clone(),
        selection: Selection::default(),
    };
    let (roles, standing) = (roles_of(cx, reader)?, of(cx, &query)?);
    let mut marks = Vec::new();
    if standing != Standing::None {
        let policies = &cx.engine.config().policies;
        marks = policies.reading_marks(reader.as_str(), |role| roles.has(role));
    }
    if standing != Standing::DespiteOwner {
        let rules = RulesRow::of(cx, &record.node)?;
        marks.extend(rules.role_marks((&query, node), &roles, standing != Standing::None));
    }
    Ok(marks)
}

/// The accounts that rules about reading name, or that have a role which they or the owner name; and whether all others
/// may read what an account without a role may.
pub(crate) fn named_readers<'r, 'a: 'r>(
    cx: &Evaluation<'a>,
    of_owner: impl Iterator<Item = &'r str>,
) -> Result<(Vec<String>, bool)> {
    let domain = cx.home.domain();
    // Each says whether it can take a right away.
    let mut roles = BTreeMap::from_iter(of_owner.map(|role| (role, true)));
    let (mut named, mut are_all, mut room) = (Vec::new(), true, HOLDERS_MAX.1);
    for rule in about(cx, Action::Read) {
        if !is_for_home(cx, rule)? {
            continue;
        }
        let StandingRow {
            who,
            except_who,
            denies,
            ..
        } = &rule.row;
        for (party, limits) in who
            .iter()
            .map(|it| (it, *denies))
            .chain(except_who.iter().map(|it| (it, !denies)))
        {
            match party.kind() {
                PartyKind::Account => named.push(written(party, domain)),
                PartyKind::Role => *roles.entry(&*party.name).or_default() |= limits,
                // Anonymous clients are not among all accounts.
                _ => named.push(format!("{ANONYMOUS}@{domain}")),
            }
        }
    }
    for (role, limits) in roles {
        let prefix = HeldRoles::holder_key(cx.engine.own_slot(), domain, role, "");
        let most = room.min(HOLDERS_MAX.0);
        let holders = cx.scan(&prefix, &[], most + 1)?;
        are_all &= !limits || holders.len() <= most;
        let holders = holders.iter().take(most);
        room -= holders.len();
        named.extend(holders.map(|(key, _)| String::from_utf8_lossy(&key[prefix.len()..]).into_owned()));
    }
    Ok((named, are_all))
}

/// A `<standing/>` for each action and each entry of `who` in the rules that hold for the home.
pub(super) fn listed(cx: &Evaluation<'_>) -> Result<Vec<Element>> {
    let named = |party| written(party, cx.home.domain());
    let mut all = Vec::new();
    for action in [Action::Read, Action::Control] {
        for rule in about(cx, action) {
            if !is_for_home(cx, rule)? {
                continue;
            }
            all.extend(rule.row.who.iter().map(|who| {
                let standing = rights::Standing {
                    action,
                    who: named(who),
                    except_who: rule.row.except_who.iter().map(named).collect(),
                    allow: !rule.row.denies,
                    despite_owner: rule.row.despite_owner,
                    line: rule.row.line,
                };
                standing.to_element()
            }));
        }
    }
    Ok(all)
}

fn about<'a>(cx: &Evaluation<'a>, action: Action) -> impl Iterator<Item = &'a StandingRule> + use<'a> {
    let names = move |row: &StandingRow| match action {
        Action::Read => row.reads,
        Action::Control => row.controls,
        Action::Befriend => false,
    };
    let rules = cx.engine.standing_in(cx.home.domain());
    rules.iter().filter(move |rule| names(&rule.row))
}

/// Conditions that cannot be read give no right.
fn is_for_home(cx: &Evaluation<'_>, rule: &StandingRule) -> Result<bool> {
    match &rule.conditions {
        Some(conditions) => Ok(conditions.is_empty() || find::meets(cx, conditions)?),
        None => Ok(rule.row.denies),
    }
}

/// An entry of `who`, as an owner's rule would name the same callers.
fn written(party: &PartyRow, domain: &str) -> String {
    match party.kind() {
        PartyKind::Account if !party.name.contains('@') => format!("{}@{domain}", party.name),
        PartyKind::Role => format!("role:{}", party.name),
        PartyKind::Everybody => domain.to_owned(),
        _ => party.name.clone(),
    }
}
