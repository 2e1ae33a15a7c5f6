//! Rules that allow `request`: a management server reaches routers that do not share their presence with it.

use super::rules::{apply_row, ask, give_role, insist};
use super::*;
use heronry_broker::levels::REQUEST_RULES;
use heronry_broker::policy::{Action, PolicyRequest, PolicyRow, Question, RulesQuery, Trial};
use heronry_broker::shard::{Administer, Administered};
use heronry_broker::testkit::conversation::How;
use heronry_broker::testkit::written_rules;

const WAKE: &str = "<connectionRequest xmlns='urn:broadband-forum-org:cwmp:xmppConnReq-1-0'/>";
const ANN_TO_BOB: &str = "allow request who=ann to=bob";

fn policy(text: &str) -> PolicyRow {
    let mut row = PolicyRow::new(text, Vec::new());
    written_rules(text).into_iter().for_each(|rule| row.add_rule(rule));
    row
}

fn admitting(text: &str) -> World {
    let mut world = world();
    apply_row(&mut world, policy(text));
    world
}

/// Whether a request arrives. Otherwise its sender has an error.
fn arrives(world: &mut World, from: &str, to: &str, payload: &str) -> bool {
    let answer = world.stanza(from, &format!("<iq type='get' id='1' to='{}'>{payload}</iq>", desk(to)));
    let has_arrived = world.stanzas_of(to).contains("type='get'");
    assert_eq!(answer.contains("type='error'"), !has_arrived, "{answer}");
    has_arrived
}

#[test]
fn a_rule_admits_only_its_senders_to_its_recipients_until_it_is_revoked() {
    let mut world = admitting("allow request who=role:acs to=role:router");
    for (user, role) in [("ann", "acs"), ("bob", "router")] {
        assert!(!arrives(&mut world, "ann", "bob", WAKE));
        give_role(&mut world, user, role);
    }
    world.reported_in_detail();
    assert!(arrives(&mut world, "ann", "bob", WAKE));
    world.stanza("bob", "<iq type='result' id='1' to='ann@example.org/desk'/>");
    assert!(world.stanzas_of("ann").contains("type='result'"));
    assert_eq!(world.reported_in_detail(), [""; 0]);
    for (from, to) in [("cy", "bob"), ("ann", "cy"), ("bob", "ann")] {
        assert!(!arrives(&mut world, from, to, WAKE), "{from} to {to}");
    }
    assert!(!arrives(&mut world, "ann", "bob", "<query xmlns='jabber:iq:last'/>"));

    give_role(&mut world, "ann", "none");
    assert!(!arrives(&mut world, "ann", "bob", WAKE));
    for (rules, is_admitted) in [(ANN_TO_BOB, true), ("", false), ("allow message who=* to=*", false)] {
        apply_row(&mut world, policy(rules));
        assert_eq!(arrives(&mut world, "ann", "bob", WAKE), is_admitted, "{rules}");
    }
}

#[test]
fn it_closes_nothing_and_overrides_no_block() {
    let mut world = admitting(ANN_TO_BOB);
    let (reader, writer) = (world.subscriber("cy/c", "t", 1), world.client("dan/c"));
    world.publish(writer, message("t", "x", 1));
    assert_eq!(world.got(reader), ["t x"]);
    world.stanza("bob", "<presence to='cy@example.org'/>");
    assert!(arrives(&mut world, "cy", "bob", WAKE));

    let block = "<block xmlns='urn:xmpp:blocking'><item jid='ann@example.org'/></block>";
    world.stanza("bob", &format!("<iq type='set' id='b'>{block}</iq>"));
    assert!(!arrives(&mut world, "ann", "bob", WAKE));
}

#[test]
fn an_admitted_request_does_not_wait_for_a_resumption() {
    let mut world = world_of(Topology::Apart, 1);
    apply_row(&mut world, policy(ANN_TO_BOB));
    world.connect(&desk("ann"), How::Unmanaged);
    world.connect(&desk("bob"), How::Managed);
    assert!(arrives(&mut world, "ann", "bob", WAKE));
    world.cut(&desk("bob"));
    world.drain();
    let answer = world.stanza(
        "ann",
        &format!("<iq type='get' id='2' to='{}'>{WAKE}</iq>", desk("bob")),
    );
    assert!(answer.contains("service-unavailable"), "{answer}");
}

#[test]
fn an_explanation_says_what_happens() {
    let mut world = admitting(ANN_TO_BOB);
    world.stanza("bob", "<presence to='dan@example.org'/>");
    for (user, expected) in [("ann", (true, 1)), ("cy", (false, 0)), ("dan", (true, 0))] {
        let question = Question {
            subject: format!("{user}@example.org"),
            action: Action::Request.into(),
            target: "bob@example.org".to_owned(),
            ..Question::default()
        };
        let [own, recipients] = [user, "bob"].map(|at| {
            let shard = world.shard_of(&desk(at).bare());
            let answer = ask(&mut world, shard, RulesQuery::Explain(question.clone()));
            answer.unwrap().explanation.unwrap()
        });
        assert_eq!((own.permits && recipients.permits, own.line), expected, "{user}");
        assert_eq!(arrives(&mut world, user, "bob", WAKE), expected.0, "{user}");
    }
}

#[test]
fn an_explanation_names_the_directed_presence_that_admits_a_request() {
    let mut world = world();
    world.stanza("bob", "<presence to='cy@example.org/desk'/>");
    world.stanza("bob", "<presence to='dan@example.org'/>");
    assert!(arrives(&mut world, "cy", "bob", WAKE));
    let to_client = Some("cy@example.org/desk, which admits only that client");
    for (subject, presence_to) in [
        ("cy@example.org", to_client),
        ("cy@example.org/desk", to_client),
        ("cy@example.org/other", None),
        ("dan@example.org/other", Some("dan@example.org")),
    ] {
        let question = Question {
            subject: subject.to_owned(),
            action: Action::Request.into(),
            target: "bob@example.org".to_owned(),
            ..Question::default()
        };
        let shard = world.shard_of(&desk("bob").bare());
        let found = ask(&mut world, shard, RulesQuery::Explain(question))
            .unwrap()
            .explanation
            .unwrap();
        let expected = presence_to.map(|to| format!("bob@example.org/desk has sent directed presence to {to}"));
        assert_eq!(found.permits.then_some(found.exemption), expected, "{subject}");
    }
}

#[test]
fn a_dry_run_counts_the_requests_that_would_lose_their_rule() {
    let mut world = admitting("allow request who=ann,cy to=bob");
    let shard = world.shard_of(&desk("bob").bare());
    let step = || {
        RulesQuery::Trial(Trial {
            rules: written_rules(ANN_TO_BOB),
            ..Trial::default()
        })
    };
    ask(&mut world, shard, step()).unwrap();
    let client = world.client("bob/c");
    world.publish(client, message("t", "x", 1));
    assert!(arrives(&mut world, "ann", "bob", WAKE) && arrives(&mut world, "cy", "bob", WAKE));
    let counted = ask(&mut world, shard, step()).unwrap();
    let refusals = counted
        .refusals
        .iter()
        .map(|it| (it.action(), &*it.client, &*it.example));
    assert_eq!(
        (counted.attempts, Vec::from_iter(refusals)),
        (2, vec![(Action::Request, "cy@example.org/desk", "bob@example.org")])
    );
}

#[test]
fn no_shard_stores_such_a_rule_while_older_nodes_would_drop_it() {
    let mut world = world_of(Topology::Apart, 1);
    world.set_level(REQUEST_RULES - 1);
    let request = Administer::Policy(PolicyRequest {
        domain: "example.org".to_owned(),
        policy: Some(policy(ANN_TO_BOB)),
        ..PolicyRequest::default()
    });
    world.administer(0, request.clone());
    world.drain();
    assert_eq!(world.administered.pop(), Some(Administered::Unavailable));
    world.set_level(REQUEST_RULES);
    assert!(matches!(insist(&mut world, 0, &request), Administered::Policy { .. }));
}
