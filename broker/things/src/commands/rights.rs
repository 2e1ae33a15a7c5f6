//! Rights of an account that commands a device. They are asked about when it sends, at each turn and redelivery, and for the answer.

use super::CommandRow;
use crate::Result;
use crate::evaluation::Evaluation;
use crate::provisioning::standing::{self, Standing};
use crate::provisioning::{denied, is_unrestricted, rights_at};
use heronry_broker_engine::commands::Order;
use heronry_broker_engine::devices::Cause;
use heronry_broker_engine::engine::owners::not_known_yet;
use heronry_broker_engine::engine::rights::Delegation;
use heronry_broker_engine::identity::Identity;
use heronry_broker_engine::policy::{self, Owners, Subject, Verdict};
use heronry_mqtt::topic;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::Condition;
use heronry_xmpp::xep::iot::provisioning::{Action, Query};
use heronry_xmpp::xep::iot::{FieldTypes, NodeRef, Selection, malformed};

/// `forbidden` unless the order's account, if it has one, may control all of the home now. An answer topic could show it
/// any publish of the device, so for that it has to be allowed to read all, too.
pub(super) fn check_device(cx: &Evaluation<'_>, order: &Order) -> Result<()> {
    if order.account.is_empty() || order.account == cx.home.as_str() {
        return Ok(());
    }
    let reading = query(Action::Read, order)?;
    let has_all_types = |rights: Selection| rights.types.or_all() == FieldTypes::default().or_all();
    let missing = if !standing::may_control(cx, &reading.caller)? {
        "control all of the device"
    } else if order.answer_topic.is_empty()
        || (is_unrestricted(cx, &reading)? && rights_at(cx, &reading, &NodeRef::default())?.is_some_and(has_all_types))
    {
        return Ok(());
    } else {
        "read all of the device, as an answer topic requires"
    };
    Err(denied().with_text(format!("{} may not {missing}", order.account)))
}

/// Checks the topics of a new order that is filled, and has this shard follow the roles of its sender.
pub(super) fn check_new_topics(cx: &mut Evaluation<'_>, order: &Order) -> Result<()> {
    check_topics(cx, (order, order.identity.as_deref()), &order.answer_topic)?;
    if !order.account.is_empty() {
        let again = || check_topics(cx, (order, order.identity.as_deref()), &order.answer_topic).is_ok();
        standing::count_in_dry_run(cx, (&order.account, Action::Control), || {
            check_device(cx, order).is_ok() && again()
        });
    }
    let config = cx.engine.config();
    let may_matter = config.policies.have_rules() || order.identity.as_ref().is_some_and(|it| !it.is_plain());
    let is_account = Jid::parse(&order.account).is_ok_and(|account| config.is_account(&account));
    if may_matter && is_account && present_identity(cx, order)?.is_none() {
        cx.caused.delegates = Some(order.account.clone());
    }
    Ok(())
}

/// The identity that the sender's session would have now, if this shard follows its account.
fn present_identity(cx: &Evaluation<'_>, order: &Order) -> Result<Option<Identity>> {
    if order.account.is_empty() {
        return Ok(None);
    }
    let copy: Option<Delegation> = cx.rows.read(&Delegation::key(cx.engine.own_slot(), &order.account))?;
    let own = copy.filter(|copy| !copy.is_removed).and_then(|copy| copy.identity);
    Ok(own.map(|own| own.with(&order.given.clone().unwrap_or_default())))
}

/// `forbidden` unless access rules let the account of an order publish to its topic with this identity, and read that of the
/// `answer`, if that is no filter. Standing takes the place of a rule that allows it; one that denies it wins.
fn check_topics(cx: &Evaluation<'_>, (order, identity): (&Order, Option<&Identity>), answer: &str) -> Result<()> {
    let config = cx.engine.config();
    let Some(service) = config
        .pubsub_service_of(cx.home.domain())
        .filter(|_| !order.account.is_empty())
    else {
        return Ok(());
    };
    let owners = Owners::new(cx.rows.before, cx.engine.own_slot(), config);
    let sender = Subject::at(&order.account, identity).among(&owners);
    let uses = [
        (policy::Action::Publish, Action::Control, &*order.topic),
        (policy::Action::Subscribe, Action::Read, answer),
    ];
    for (action, right, name) in uses.into_iter().filter(|(.., name)| topic::is_name(name)) {
        let topic = format!("{service}/{name}");
        let names_another = || config.things_named_by(&topic).iter().any(|thing| *thing != cx.home);
        let is_allowed = match config.verdict(&sender, action, &topic) {
            // The sender's right at that thing is asked about at each turn, so this shard has to follow all its things.
            Verdict::Unmatched(_)
                if names_another()
                    && cx
                        .engine
                        .lacks(cx.engine.need_to_follow(&order.account), cx.rows.before) =>
            {
                return Err(not_known_yet());
            }
            Verdict::Unmatched(_) => standing::of(cx, &query(right, order)?)? != Standing::None,
            verdict => verdict.permits(),
        };
        if !is_allowed {
            let text = format!(
                "the access rules do not allow {} `{}` at {name}",
                order.account,
                action.name()
            );
            return Err(denied().with_text(text));
        }
    }
    Ok(())
}

/// `forbidden` unless the sender of an order still has all rights, also to the topic of an `answer`.
pub(super) fn check_again(cx: &Evaluation<'_>, order: &Order, answer: &str) -> Result<()> {
    let present = present_identity(cx, order)?;
    let identity = present.as_ref().or(order.identity.as_deref());
    check_device(cx, order).and_then(|()| check_topics(cx, (order, identity), answer))
}

/// The row, if its sender still has all rights, as [`check_again`] finds. Otherwise it ends as refused.
pub(super) fn confirm(cx: &mut Evaluation<'_>, row: CommandRow, answer: &str) -> Result<Option<CommandRow>> {
    match check_again(cx, &row.command.order, answer) {
        Err(error) if error.condition == Condition::Forbidden => {
            row.refuse(cx, Cause::DeniedCommand, &error).map(|()| None)
        }
        checked => checked.map(|()| Some(row)),
    }
}

fn query(action: Action, order: &Order) -> Result<Query> {
    Ok(Query {
        action,
        caller: BareJid::parse(&order.account).map_err(|_| malformed("the sender is no account"))?,
        selection: Selection::default(),
    })
}
