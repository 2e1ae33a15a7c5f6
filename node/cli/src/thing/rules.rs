//! `heronry thing rule`, `rules` and `questions`.

use clap::{Args, ValueEnum};
use heronry_node_admin::{
    calls,
    things::{Acting, NewThingRule, OfOwner, Question, ThingAction, ThingRuleName},
};
use heronry_node_config::Config;
use serde_json::json;

use super::{ActingArgs, change, table};
use crate::{Failure, client, output::Form, printable, say};

#[derive(Debug, Args)]
pub(crate) struct RuleArgs {
    #[command(flatten)]
    thing: ActingArgs,
    /// Whether they may, or that their rule is removed
    verdict: Verdict,
    /// What the rule is about
    action: ThingAction,
    /// An account, role:NAME, a domain, or '*' for all callers
    who: String,
    /// Allow only this field or parameter; may be repeated
    #[arg(long = "field", value_name = "NAME")]
    fields: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Verdict {
    Allow,
    Deny,
    #[value(alias = "delete")]
    Remove,
}

#[derive(Debug, Args)]
pub(crate) struct RulesArgs {
    #[command(flatten)]
    thing: ActingArgs,
    /// Delete all of them
    #[arg(long)]
    clear: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct QuestionsArgs {
    /// The account whose things were asked
    #[arg(long, visible_alias = "as", value_name = "JID")]
    owner: String,
    /// The domain of the things [default: the owner's]
    #[arg(long, default_value = "", hide_default_value = true)]
    domain: String,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(super) fn set(args: RuleArgs, form: Form, config: &Config) -> Result<(), Failure> {
    if args.verdict == Verdict::Remove {
        return delete(args, form, config);
    }
    let (thing, allow) = (Acting::from(args.thing), args.verdict == Verdict::Allow);
    let (may, action) = (if allow { "may" } else { "may not" }, args.action.name());
    let only = if args.fields.is_empty() { "" } else { ", but only " };
    let done = format!(
        "{} {may} {action} {}{only}{}",
        args.who,
        thing.address,
        args.fields.join(", ")
    );
    let rule = NewThingRule {
        action: args.action,
        who: args.who,
        allow,
        fields: args.fields,
    };
    client::operate_for_long(config, calls::set_thing_rule(&thing, &rule))?;
    form.print(json!({ "changed": thing.address }), printable(&done));
    Ok(())
}

fn delete(args: RuleArgs, form: Form, config: &Config) -> Result<(), Failure> {
    if !args.fields.is_empty() {
        return Err(Failure::usage("a rule is deleted as a whole: leave out --field"));
    }
    let (acting, action, who) = (Acting::from(args.thing), args.action, args.who);
    let done = format!(
        "{} has no rule any more that says whether {who} may {} it",
        acting.address,
        action.name()
    );
    client::operate_for_long(
        config,
        calls::delete_thing_rule(&acting, &ThingRuleName { action, who }),
    )?;
    form.print(json!({ "changed": acting.address }), printable(&done));
    Ok(())
}

pub(super) fn show(args: RulesArgs, config: &Config) -> Result<(), Failure> {
    if args.clear {
        return change(
            &args.thing.into(),
            calls::clear_thing_rules,
            "has no rules",
            Form { json: args.json },
            config,
        );
    }
    let found = client::operate_for_long(config, calls::show_thing_rules(&args.thing.into()))?;
    if args.json {
        say(json!(found));
        return Ok(());
    }
    let rows = found.rules.into_iter().map(|rule| {
        let verdict = if rule.allow { "allow" } else { "deny" };
        let fields = fields(&rule.fields) + if rule.limits_types { " (some types)" } else { "" };
        let node = rule.node.unwrap_or_else(|| "-".to_owned());
        [
            verdict.to_owned(),
            rule.action.name().to_owned(),
            rule.who,
            fields,
            node,
        ]
    });
    say(table("rule action who fields node", rows));
    if !found.standing.is_empty() {
        let rows = found.standing.into_iter().map(|it| {
            let verdict = if it.allow { "allow" } else { "deny" };
            let except = it.except_who.iter().map(|who| [" except ", who].concat());
            let holds = if it.despite_owner || !it.allow {
                "always"
            } else {
                "unless the owner denies"
            };
            [
                verdict.to_owned(),
                it.action.name().to_owned(),
                it.who + &String::from_iter(except),
                it.line.to_string(),
                holds.to_owned(),
            ]
        });
        say(format!(
            "\nby the domain's policy:\n{}",
            table("rule action who line holds", rows)
        ));
    }
    if !found.questions.is_empty() {
        say(format!("\nopen questions:\n{}", question_table(found.questions)));
    }
    Ok(())
}

pub(super) fn questions(args: QuestionsArgs, config: &Config) -> Result<(), Failure> {
    let of = OfOwner {
        owner: args.owner,
        domain: args.domain,
    };
    let mut questions = client::list(config, |page| calls::list_open_questions(&of, page))?;
    questions.sort_by_cached_key(|question| (question.thing.to_string(), question.who.clone()));
    match args.json {
        true => say(json!(questions)),
        false => say(question_table(questions)),
    }
    Ok(())
}

fn question_table(questions: Vec<Question>) -> String {
    let row = |it: Question| {
        [
            it.thing.to_string(),
            it.action.name().to_owned(),
            it.who,
            fields(&it.fields),
        ]
    };
    table("thing action who fields", questions.into_iter().map(row))
}

fn fields(names: &[String]) -> String {
    if names.is_empty() {
        "all".to_owned()
    } else {
        names.join(",")
    }
}
