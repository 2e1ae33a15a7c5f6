//! What a topic's node adds to an operator's explanation.

use super::access::reads;
use crate::{Affiliation, Evaluation, PubsubService};
use heronry_broker_engine::engine::Io;
use heronry_broker_engine::engine::rights::{Denial, Explained, NodeDenial, ReadCheck, Target, check_read, may_write};
use heronry_broker_engine::policy::Action;
use heronry_xmpp::jid;

impl PubsubService<'_> {
    /// See [`Service::explain`](heronry_broker_engine::engine::Service::explain).
    pub(crate) fn explain_at_node(&self, attempt: &mut Explained<'_>, io: &Io<'_>) -> Result<(), Denial> {
        self.explain_at_shadow(attempt, io)?;
        if self.engine.config().shard_of(attempt.topic) != self.engine.id() {
            attempt.further_slots.push(jid::slot(attempt.topic));
            return Ok(());
        }
        let decision = self.look_at_topic(attempt.topic, attempt.party.account(), io, |cx| {
            Some(decide(cx, attempt))
        });
        decision.unwrap_or(Ok(()))
    }
}

fn decide(cx: &Evaluation<'_>, attempt: &Explained<'_>) -> Result<(), Denial> {
    let (facts, party) = (cx.facts(), &attempt.party);
    let Some(node) = cx.node_if_any().map_err(|_| Denial::Unreadable)? else {
        let is_private = || cx.unwritten_node().is_some_and(|node| !reads(&node, Affiliation::None));
        if attempt.action == Action::Subscribe && is_private() && !cx.is_admin() {
            return Err(NodeDenial::OnlyOwn.into());
        }
        let may_create = attempt.action == Action::Subscribe || (cx.may_create_by_use() && cx.may_make_topic().is_ok());
        return may_write(&facts, party, (), &Target::NewNode(may_create)).map(drop);
    };
    let bounds = cx.label_bounds(&node);
    let given = attempt.label.map(|label| label.level.clone());
    let label = bounds.as_ref().and_then(|bounds| bounds.label_for(given));
    if attempt.action == Action::Subscribe {
        let mut standing = cx.standing(&node).map_err(|_| Denial::Unreadable)?;
        let subscriptions = cx
            .subscriptions_of(&node, &cx.origin.to_bare())
            .map_err(|_| Denial::Unreadable)?;
        standing.is_subscribed = subscriptions.iter().any(|found| cx.is_in_force(found));
        drop(cx.may_read_node(&node, standing)?);
        if !node.config.subscribe {
            return Err(NodeDenial::Unlisted.into());
        }
        return check_read(&facts, party, ReadCheck::Label(label.as_ref()));
    }
    let standing = cx.publishers_standing(&node).map_err(|_| Denial::Unreadable)?;
    drop(may_write(&facts, party, (), &Target::Node(standing))?);
    bounds.map_or(Ok(()), |bounds| {
        may_write(&facts, party, (), &Target::Copy(label.as_ref(), &bounds.clearance)).map(drop)
    })
}
