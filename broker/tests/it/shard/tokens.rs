//! XEP-0484, from the first token to the last; and what somebody would try who has found one.

use std::time::Duration;

use super::*;
use heronry_broker::shard::{Account, Administer};
use heronry_broker::tables::Table;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::sasl::{CertifiedName, ChannelBindings, ClientExchange, Password, ScramHash, ScramKeys, Secret};
use heronry_xmpp::xep::sasl2::UserAgent;

const EXPORTER: &str = "HT-SHA-256-EXPR";
const UNBOUND: &str = "HT-SHA-256-NONE";
const PHONE: &str = "d4565fa7-4d72-4749-b3d3-740edbf87770";
const LAPTOP: &str = "0a5f6a3e-2b8b-4a4f-9f35-6b7a1c1d2e3f";

fn channel() -> Option<ChannelBindings> {
    Some(ChannelBindings::none().with_exporter([7; 32]))
}

fn keys(password: &str) -> Vec<ScramKeys> {
    vec![ScramKeys::derive(ScramHash::Sha1, &Password::new(password).unwrap(), b"salt", 4096).unwrap()]
}

fn account(password: &str) -> Account {
    Account {
        jid: BareJid::parse("juliet@example.org").unwrap(),
        keys: keys(password),
    }
}

/// A broker whose tokens are good for a minute, four clients an account.
fn broker() -> Lone {
    let mut broker = Lone::new(|_, shard, _| {
        shard.token_lifetime = Duration::from_secs(60);
        shard.limits.tokens_per_account_max = 4;
    });
    broker.channel = channel();
    broker.add(account("wherefore"));
    broker
}

fn authenticate(mechanism: &str, initial: &[u8], agent: &str, more: &str) -> String {
    let initial = BASE64.encode(initial);
    format!(
        "<authenticate xmlns='urn:xmpp:sasl:2' mechanism='{mechanism}'><initial-response>{initial}</initial-response>\
         <user-agent id='{agent}'/>{more}</authenticate>"
    )
}

fn request(mechanism: &str) -> String {
    format!("<request-token xmlns='urn:xmpp:fast:0' mechanism='{mechanism}'/>")
}

/// What a client hears that says this on a stream of its own.
fn hears(broker: &mut Lone, said: &str) -> String {
    let (conn, _) = broker.connect(OPEN);
    broker.say(conn, said)
}

/// The token in what a client has heard.
fn token_in(heard: &str) -> Option<String> {
    let (_, rest) = heard.split_once(" token='")?;
    Some(rest.split_once('\'')?.0.to_owned())
}

/// A token, for the password.
fn token(broker: &mut Lone, agent: &str, mechanism: &str) -> String {
    let plain = authenticate("PLAIN", b"\0juliet\0wherefore", agent, &request(mechanism));
    let heard = hears(broker, &plain);
    token_in(&heard).unwrap_or_else(|| panic!("no token: {heard}"))
}

/// What a client says that has a token.
fn with(token: &str, agent: &str, mechanism: &str, fast: &str, more: &str) -> String {
    let channel: &[u8] = if mechanism == EXPORTER { &[7; 32] } else { &[] };
    let secret = Secret::new(Password::new("unused").unwrap());
    let (_, initial) = ClientExchange::with_token("juliet", token, channel, secret);
    let fast = format!("<fast xmlns='urn:xmpp:fast:0'{fast}/>{more}");
    authenticate(mechanism, &initial, agent, &fast)
}

fn is_let_in(heard: &str) -> bool {
    let (success, failure) = (heard.contains("<success "), heard.contains("<not-authorized "));
    assert!(success != failure, "{heard}");
    success
}

/// §3.1 to §3.4
#[test]
fn a_client_logs_in_with_a_token_as_often_as_it_likes() {
    let mut broker = broker();
    let (_, features) = broker.connect(OPEN);
    assert!(
        features.contains(
            "<fast xmlns='urn:xmpp:fast:0'><mechanism>HT-SHA-256-EXPR</mechanism><mechanism>HT-SHA-256-NONE</mechanism></fast>"
        ),
        "{features}"
    );
    let token = token(&mut broker, PHONE, EXPORTER);
    assert!(token.len() >= 43, "256 bits at least: {token}");
    let bind = "<bind xmlns='urn:xmpp:bind:0'><enable xmlns='urn:xmpp:sm:3' resume='true'/></bind>";
    for _ in 0..3 {
        let heard = hears(&mut broker, &with(&token, PHONE, EXPORTER, "", bind));
        assert!(
            heard.contains("<additional-data>") && heard.contains("<enabled "),
            "{heard}"
        );
        assert_eq!(token_in(&heard), None, "it is not old");
    }
}

/// §3.4, §4.1: it is one client's, for one mechanism; and nobody gets in without saying which client it is.
#[test]
fn a_token_is_good_for_the_client_and_the_mechanism_it_was_made_for() {
    let mut broker = broker();
    let token = token(&mut broker, PHONE, EXPORTER);
    assert!(!is_let_in(&hears(&mut broker, &with(&token, PHONE, UNBOUND, "", ""))));
    assert!(!is_let_in(&hears(&mut broker, &with(&token, LAPTOP, EXPORTER, "", ""))));
    assert!(!is_let_in(&hears(
        &mut broker,
        &with("guessed", PHONE, EXPORTER, "", "")
    )));
    let nameless = with(&token, "", EXPORTER, "", "");
    assert!(hears(&mut broker, &nameless).contains("<invalid-mechanism "));
    let unreported = with(&token, PHONE, EXPORTER, "", "").replace("urn:xmpp:fast:0", "urn:y");
    assert!(hears(&mut broker, &unreported).contains("<invalid-mechanism "));
    // On a channel with somebody in the middle the proof is worth nothing.
    broker.channel = Some(ChannelBindings::none().with_exporter([8; 32]));
    assert!(!is_let_in(&hears(&mut broker, &with(&token, PHONE, EXPORTER, "", ""))));
    broker.channel = channel();
    assert!(is_let_in(&hears(&mut broker, &with(&token, PHONE, EXPORTER, "", ""))));
}

/// Not in the old way either, and not without TLS (§6).
#[test]
fn a_token_is_taken_in_one_place_only() {
    let mut broker = broker();
    let token = token(&mut broker, PHONE, UNBOUND);
    let secret = Secret::new(Password::new("unused").unwrap());
    let (_, initial) = ClientExchange::with_token("juliet", &token, &[], secret);
    let old = auth(UNBOUND, std::str::from_utf8(&initial).unwrap_or("juliet\0x"));
    assert!(hears(&mut broker, &old).contains("<invalid-mechanism/>"));
    broker.channel = None;
    assert!(!hears(&mut broker, &with(&token, PHONE, UNBOUND, "", "")).contains("<success "));
}

/// §3.5: both are good until the client has shown that it has the new one.
#[test]
fn a_token_is_replaced_before_it_ends() {
    let mut broker = broker();
    let first = token(&mut broker, PHONE, EXPORTER);
    broker.pass(Duration::from_secs(31));
    let heard = hears(&mut broker, &with(&first, PHONE, EXPORTER, "", ""));
    let lost = token_in(&heard).expect("half of its time is over");
    // The client has not heard of it.
    let heard = hears(&mut broker, &with(&first, PHONE, EXPORTER, "", ""));
    let second = token_in(&heard).expect("it is as old as before");
    assert!(
        !is_let_in(&hears(&mut broker, &with(&lost, PHONE, EXPORTER, "", ""))),
        "never used, and replaced"
    );
    assert!(is_let_in(&hears(&mut broker, &with(&second, PHONE, EXPORTER, "", ""))));
    assert!(
        !is_let_in(&hears(&mut broker, &with(&first, PHONE, EXPORTER, "", ""))),
        "the new one is in use"
    );
    broker.pass(Duration::from_secs(61));
    let heard = hears(&mut broker, &with(&second, PHONE, EXPORTER, "", ""));
    assert!(heard.contains("<credentials-expired "), "{heard}");
}

/// §3.6
#[test]
fn a_client_that_logs_out_leaves_nothing_that_lets_anybody_in() {
    let mut broker = broker();
    let first = token(&mut broker, PHONE, EXPORTER);
    broker.pass(Duration::from_secs(31));
    let heard = hears(&mut broker, &with(&first, PHONE, EXPORTER, "", ""));
    let second = token_in(&heard).unwrap();
    let heard = hears(&mut broker, &with(&first, PHONE, EXPORTER, " invalidate='true'", ""));
    assert!(is_let_in(&heard));
    assert_eq!(token_in(&heard), None);
    for token in [first, second] {
        assert!(!is_let_in(&hears(&mut broker, &with(&token, PHONE, EXPORTER, "", ""))));
    }
}

/// §3.4, §6: what was sent before is not taken again.
#[test]
fn a_recorded_login_is_worth_nothing_when_it_was_counted() {
    let mut broker = broker();
    let token = token(&mut broker, PHONE, UNBOUND);
    let counted = |count: u32| with(&token, PHONE, UNBOUND, &format!(" count='{count}'"), "");
    assert!(is_let_in(&hears(&mut broker, &counted(1))));
    assert!(!is_let_in(&hears(&mut broker, &counted(1))));
    assert!(is_let_in(&hears(&mut broker, &counted(7))));
    assert!(!is_let_in(&hears(&mut broker, &counted(3))));
    assert!(is_let_in(&hears(&mut broker, &counted(8))));
}

/// Lesson 19
#[test]
fn a_new_password_makes_all_tokens_void() {
    let mut broker = broker();
    let tokens = [PHONE, LAPTOP].map(|agent| (agent, token(&mut broker, agent, EXPORTER)));
    broker.administer(Administer::SetKeys(account("therefore")));
    for (agent, token) in &tokens {
        assert!(!is_let_in(&hears(&mut broker, &with(token, agent, EXPORTER, "", ""))));
    }
    broker.administer(Administer::Delete(account("therefore").jid));
    assert_eq!(broker.rows_of("juliet@example.org"), Vec::<heronry_rows::Key>::new());
}

#[test]
fn an_operator_makes_the_tokens_of_one_client_void_or_of_all() {
    let mut broker = broker();
    let [phone, laptop] = [PHONE, LAPTOP].map(|agent| (agent, token(&mut broker, agent, EXPORTER)));
    let lets_in = |broker: &mut Lone, (agent, token): &(&str, String)| {
        is_let_in(&hears(broker, &with(token, agent, EXPORTER, "", "")))
    };
    let revoke = |client| Administer::Revoke {
        account: account("wherefore").jid,
        client,
    };
    broker.administer(Administer::Tokens(account("wherefore").jid));
    assert!(lets_in(&mut broker, &phone) && lets_in(&mut broker, &laptop));
    broker.administer(revoke(UserAgent::new(PHONE)));
    assert!(!lets_in(&mut broker, &phone) && lets_in(&mut broker, &laptop));
    broker.administer(revoke(None));
    assert!(!lets_in(&mut broker, &laptop));
}

#[test]
fn an_account_has_tokens_for_so_many_clients() {
    let mut broker = broker();
    let mut tokens = Vec::new();
    for client in 0..6 {
        let agent = format!("client-{client}");
        let token = token(&mut broker, &agent, EXPORTER);
        tokens.push((agent, token));
        broker.pass(Duration::from_secs(1));
    }
    let in_use = |broker: &mut Lone, (agent, token): &(String, String)| {
        is_let_in(&hears(broker, &with(token, agent, EXPORTER, "", "")))
    };
    let good: Vec<bool> = tokens.iter().map(|client| in_use(&mut broker, client)).collect();
    assert_eq!(good, [false, false, true, true, true, true]);
    // What is void goes with the next one that is made.
    broker.pass(Duration::from_secs(61));
    token(&mut broker, PHONE, EXPORTER);
    let rows = broker.rows_of("juliet@example.org");
    let rows = rows.iter().filter(|key| key.get(2) == Some(&(Table::Tokens as u8)));
    assert_eq!(rows.count(), 1);
}

/// The client hears of its login once, whoever leads; also of one that could not be repeated.
#[test]
fn a_login_with_a_token_outlives_its_shards_leader() {
    for fast in ["", " count='5'", " invalidate='1'"] {
        for committed in [false, true] {
            let mut broker = broker();
            let token = token(&mut broker, PHONE, EXPORTER);
            broker.pass(Duration::from_secs(31));
            broker.hold_commits();
            let (conn, _) = broker.connect(OPEN);
            assert_eq!(broker.say(conn, &with(&token, PHONE, EXPORTER, fast, "")), "");
            broker.fail_over(committed);
            let heard = broker.heard(conn);
            assert!(is_let_in(&heard), "{fast}, committed: {committed}");
            assert_eq!(token_in(&heard).is_some(), !fast.contains("invalidate"));
        }
    }
}

#[test]
fn where_there_are_no_tokens_none_is_offered_or_made() {
    let mut broker = Lone::new(|responder, shard, _| {
        responder.tokens = false;
        shard.token_lifetime = Duration::ZERO;
    });
    broker.channel = channel();
    broker.add(account("wherefore"));
    let (conn, features) = broker.connect(OPEN);
    assert!(!features.contains("urn:xmpp:fast:0"), "{features}");
    let plain = authenticate("PLAIN", b"\0juliet\0wherefore", PHONE, &request(EXPORTER));
    let heard = broker.say(conn, &plain);
    assert!(is_let_in(&heard));
    assert_eq!(token_in(&heard), None);
    assert!(hears(&mut broker, &with("x", PHONE, EXPORTER, "", "")).contains("<invalid-mechanism "));
}

/// A token would outlive the certificate, and be renewed for ever.
#[test]
fn who_comes_with_a_certificate_gets_no_token() {
    let mut broker = broker();
    let names = vec![CertifiedName::Address(BareJid::parse("juliet@example.org").unwrap())];
    broker.channel = channel().map(|channel| channel.with_client(names));
    let external = authenticate("EXTERNAL", b"", PHONE, &request(EXPORTER));
    let heard = hears(&mut broker, &external);
    assert!(heard.contains("<success "), "{heard}");
    assert_eq!(token_in(&heard), None);
}
