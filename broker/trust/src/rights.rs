//! Rights of contracts: the steps that check, give and take them in the shards that decide.

use std::collections::{BTreeMap, BTreeSet};

use super::evaluation::{Asker, Evaluation, term};
use super::{Result, waiting};
use heronry_broker_engine::engine::owners::not_known_yet;
use heronry_broker_engine::levels;
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt::queue;
use heronry_broker_engine::link::trust::{
    Change, CheckRoles, CheckThings, Step, ThingRight, ThingsChange, TopicsChange,
};
use heronry_broker_engine::policy::{Need, Owners, Subject, stem_of};
use heronry_broker_engine::rows::at_most;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::iot::NodeRef;
use heronry_xmpp::xep::trust::{Grant, GrantedAction, Terms};

/// Things in one step.
const SLICE: usize = 16;

/// Bytes of all steps for the things of one contract.
const BYTES_MAX: usize = 400 << 10;

/// When the terms of a contract are checked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Occasion {
    /// The accounts of the parties are looked up too.
    Proposal,
    Signature,
    /// The grants of all parties are checked.
    LastSignature,
}

/// Whether the asker has all that the terms have it grant; `false` while other shards are asked.
///
/// # Errors
/// `forbidden` if it has not.
pub(super) fn are_checked(cx: &mut Evaluation<'_>, asker: &Asker, terms: &Terms, occasion: Occasion) -> Result<bool> {
    let of_all = occasion == Occasion::LastSignature;
    let refuse = |text: String| Err(StanzaError::forbidden().with_text(text));
    if let Some(objection) = &asker.findings.objection {
        return refuse(objection.clone());
    }
    let own = || {
        terms
            .grants
            .iter()
            .filter(|grant| of_all || party(terms, &grant.by) == asker.account.as_str())
    };
    let owners = Owners::new(cx.rows.before, cx.engine.own_slot(), cx.engine.config());
    for (grantor, filter) in own().flat_map(|grant| filters(grant).map(|filter| (party(terms, &grant.by), filter))) {
        let Some(rules) = cx.engine.config().policies.rules_of(cx.domain) else {
            return refuse(format!(
                "{} has no access rules, so there is no right to topics that could be granted",
                cx.domain
            ));
        };
        // Any shard may have to ask what the grantor passes on.
        if cx.engine.lacks(Need::Account(grantor.to_owned()), cx.rows.before) {
            return Err(not_known_yet());
        }
        if !rules.may_grant(grantor, &filter, &owners) {
            return refuse(format!(
                "no access rule lets {grantor} read `{filter}` by its name or as an owner, whatever its roles"
            ));
        }
    }
    let slices = Vec::from_iter(own().flat_map(|grant| slices(cx, terms, grant, (Change::Give, 0))));
    let looks_up = occasion == Occasion::Proposal && cx.engine.feature_level() >= levels::CHECKED_PARTIES;
    let is_other_here = |party: &&String| {
        *party != asker.account.as_str() && cx.engine.config().serves(Subject::at(party, None).domain())
    };
    let accounts = BTreeSet::from_iter(terms.parties.values().filter(|party| looks_up && is_other_here(party)));
    if asker.findings.is_checked || (slices.is_empty() && accounts.is_empty()) {
        return Ok(true);
    }
    let waiting = waiting::for_shards(cx, asker, slices.len() + accounts.len())?;
    for account in accounts {
        let check = CheckRoles {
            waiting,
            account: account.clone(),
            roles: Vec::new(),
        };
        cx.step_to(account, Step::CheckRoles(check));
    }
    let checks = slices
        .into_iter()
        .map(|(shard, grant)| (shard, Step::CheckThings(CheckThings { waiting, grant })));
    cx.caused.steps.extend(checks);
    Ok(false)
}

/// `policy-violation` if the steps for the things of these terms would not fit into one batch.
pub(super) fn check_size(cx: &Evaluation<'_>, terms: &Terms) -> Result<()> {
    let all = terms
        .grants
        .iter()
        .flat_map(|grant| slices(cx, terms, grant, (Change::Give, 0)));
    let bytes = all.map(|(_, slice)| prost::Message::encoded_len(&slice)).sum();
    at_most(BYTES_MAX, "bytes of rights, which grow with things times names,", bytes)
}

/// Gives or takes the rights to things. `since` is when they were first given.
pub(super) fn change_things(cx: &mut Evaluation<'_>, terms: &Terms, change: Change, since: u64) {
    for grant in &terms.grants {
        let slices = slices(cx, terms, grant, (change, since));
        cx.caused
            .steps
            .extend(slices.into_iter().map(|(shard, slice)| (shard, Step::Things(slice))));
    }
}

/// Gives or takes the rights to topics and streams in all shards, and those that `thing:` has in access rules.
pub(super) fn change_topics(cx: &mut Evaluation<'_>, terms: &Terms, change: Change) {
    let is_whole = |grant: &Grant| grant.fields.is_none() && grant.parameters.is_none() && grant.node.is_none();
    let bears_on_topics =
        |grant: &&Grant| grant.action == GrantedAction::Subscribe || (is_whole(grant) && !terms.is_metered());
    for grant in terms.grants.iter().filter(bears_on_topics) {
        let step = Step::Topics(TopicsChange {
            change: change.into(),
            contract: terms.id.clone(),
            grantor: party(terms, &grant.by).to_owned(),
            grantee: party(terms, &grant.to).to_owned(),
            filters: filters(grant).collect(),
        });
        let shards = (0..cx.engine.config().map.shards()).map(ShardId);
        cx.caused.steps.extend(shards.map(|shard| (shard, step.clone())));
    }
}

/// The rows of the shards' copies in which the terms have a filter, as terms of the index.
pub(super) fn stems(terms: &Terms) -> Vec<String> {
    let granted = terms
        .grants
        .iter()
        .flat_map(|grant| filters(grant).map(|filter| (party(terms, &grant.to), filter)));
    let stem = |(grantee, filter): (&str, String)| format!("{grantee}/{}", Vec::from_iter(stem_of(&filter)).join("/"));
    granted.map(|granted| term("stem", &stem(granted))).collect()
}

/// A stream is read by subscribing below its name.
fn filters(grant: &Grant) -> impl Iterator<Item = String> {
    let streams = grant
        .streams
        .iter()
        .map(|stream| format!("{}{stream}/#", queue::PREFIX));
    grant.topics.iter().cloned().chain(streams)
}

fn party<'t>(terms: &'t Terms, role: &str) -> &'t str {
    terms.parties.get(role).map_or("", String::as_str)
}

/// A grant of things for the shards that have them.
fn slices(
    cx: &Evaluation<'_>,
    terms: &Terms,
    grant: &Grant,
    (change, since): (Change, u64),
) -> Vec<(ShardId, ThingsChange)> {
    let mut by_shard: BTreeMap<ShardId, Vec<String>> = BTreeMap::new();
    for thing in &grant.things {
        by_shard
            .entry(cx.engine.config().shard_of(thing))
            .or_default()
            .push(thing.clone());
    }
    let node = grant.node.clone().unwrap_or_default();
    let right = ThingRight {
        contract: terms.id.clone(),
        grantor: party(terms, &grant.by).to_owned(),
        is_for_control: grant.action == GrantedAction::Control,
        node: NodeRef {
            id: node.id,
            source: node.source,
            partition: node.partition,
        },
        names: grant
            .fields
            .iter()
            .chain(&grant.parameters)
            .flatten()
            .filter(|_| change != Change::Take)
            .cloned()
            .collect(),
        since,
        until: terms.until.micros(),
        is_metered: terms.is_metered(),
    };
    let slice = |things: &[String]| ThingsChange {
        change: change.into(),
        things: things.to_vec(),
        grantee: party(terms, &grant.to).to_owned(),
        right: right.clone(),
    };
    by_shard
        .iter()
        .flat_map(|(shard, things)| things.chunks(SLICE).map(|things| (*shard, slice(things))))
        .collect()
}
