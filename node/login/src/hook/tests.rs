use futures::future::join_all;
use heronry_broker::edge::Verify;
use heronry_xmpp::{
    jid::account_of,
    sasl::{OutsideMethod, OutsideRequest, Presented},
};

use super::*;
use crate::testing::Mock;

async fn hook_with(configure: impl FnOnce(&mut HttpHook)) -> (Hook, Mock) {
    let mock = Mock::start().await;
    let mut config = HttpHook {
        url: Some(mock.url.clone()),
        timeout: Duration::from_secs(10),
        ..HttpHook::default()
    };
    configure(&mut config);
    (Hook::new(&config, "example.org").unwrap().unwrap(), mock)
}

fn attempt(user: &str, password: &str, client: &str) -> Attempt {
    let request = OutsideRequest {
        method: OutsideMethod::Password,
        presented: Presented::new(user, account_of(user, "example.org").ok(), password.as_bytes()),
        has_password: false,
    };
    Attempt {
        login: Verify {
            request,
            client: client.into(),
            certified: vec![CertifiedName::Host("lamp.example.org".into())],
        },
        address: [192, 0, 2, 7].into(),
        protocol: "mqtt",
    }
}

/// The account, or the outcome of the refusal.
async fn outcome(hook: &Hook, user: &str, password: &str, client: &str) -> String {
    let verified = hook.verify(&attempt(user, password, client)).await;
    verified.map_or_else(|refusal| refusal.outcome.to_owned(), |it| it.admission.account)
}

#[tokio::test]
async fn the_hook_gets_the_login_and_gives_account_identity_and_end() {
    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&secret, "\u{feff}s3cret\r\n").unwrap();
    let (hook, mock) = hook_with(|config| config.token_file = Some(secret.path().into())).await;
    let answer = json!({
        "result": "allow", "account": "Line/7", "roles": ["b", "a"], "attributes": {"site": "x"}, "expires_in": 60,
    });
    mock.answers(200, answer);
    let verified = hook.verify(&attempt("Ann", "p\"w", "c1")).await.unwrap();
    assert_eq!(verified.admission.account, "line\\2f7@example.org");
    assert_eq!(verified.admission.name, "Line/7");
    assert_eq!(verified.grant.identity.roles, ["a", "b"]);
    assert_eq!(verified.grant.identity.attributes["site"], "x");
    assert!((50..=60).contains(&verified.lifetime.unwrap().as_secs()));
    let [_, authorization, body] = mock.requests().remove(0);
    assert_eq!(authorization, "Bearer s3cret");
    let sent = json!({
        "username": "Ann", "password": "p\"w", "domain": "example.org", "client": "c1", "protocol": "mqtt",
        "address": "192.0.2.7", "certificate_names": ["lamp.example.org"],
    });
    assert_eq!(serde_json::from_str::<Value>(&body).unwrap(), sent);
}

#[tokio::test]
async fn only_an_allow_lets_anybody_in() {
    let huge = format!(r#"{{"result":"allow","padding":"{}"}}"#, "x".repeat(ANSWER_BYTES_MAX));
    for (status, body, expected) in [
        (200, r#"{"result":"allow"}"#, "ann@example.org"),
        (
            200,
            r#"{"result":"allow","account":"bob@other.example"}"#,
            "bob\\40other.example@example.org",
        ),
        (200, r##"{"result":"allow","account":"#"}"##, "malformed"),
        (200, r#"{"result":"allow","expires_at":5}"#, "expired"),
        (200, r#"{"result":"deny"}"#, "denied"),
        (403, "", "denied"),
        (200, r#"{"result":"pass"}"#, "passed"),
        (200, r#"{"result":"yes"}"#, "unavailable"),
        (200, r#"{"result":"allow","roles":"admin"}"#, "unavailable"),
        (200, r#"{"result":"allow","roles":["a b"]}"#, "unavailable"),
        (200, "<html>", "unavailable"),
        (200, huge.as_str(), "unavailable"),
        (204, "", "unavailable"),
        (307, r#"{"result":"allow"}"#, "unavailable"),
        (500, r#"{"result":"allow"}"#, "unavailable"),
    ] {
        let (hook, mock) = hook_with(|_| {}).await;
        mock.answers(status, body);
        assert_eq!(outcome(&hook, "ann", "pw", "").await, expected, "{status} {body:.80}");
        assert_eq!(mock.requests().len(), 1);
    }
}

#[tokio::test]
async fn equal_logins_are_one_request_and_others_are_not_taken_for_them() {
    for (cache_per_client, requests) in [(true, 3), (false, 2)] {
        let (hook, mock) = hook_with(|config| config.cache_per_client = cache_per_client).await;
        mock.answers(200, r#"{"result":"allow"}"#);
        let storm = join_all((0..500).map(|_| outcome(&hook, "ann", "pw", "c1"))).await;
        assert!(storm.iter().all(|account| account == "ann@example.org"));
        assert_eq!(outcome(&hook, "ann", "pw", "c2").await, "ann@example.org");
        mock.answers(200, r#"{"result":"deny"}"#);
        assert_eq!(outcome(&hook, "ann", "pw", "c1").await, "ann@example.org");
        for _ in 0..2 {
            assert_eq!(outcome(&hook, "ann", "guess", "c1").await, "denied");
        }
        assert_eq!(mock.requests().len(), requests);
    }
}

#[tokio::test]
async fn a_hook_that_hangs_gets_few_requests_and_everybody_is_to_try_again() {
    let (hook, mock) = hook_with(|config| {
        (config.timeout, config.requests_max, config.waiting_max) = (Duration::from_millis(200), 5, 100);
    })
    .await;
    let users: Vec<_> = (0..300).map(|number| format!("user{number}")).collect();
    let storm = join_all(users.iter().map(|user| outcome(&hook, user, "pw", ""))).await;
    assert!(storm.iter().all(|outcome| outcome == "unavailable"));
    assert!(mock.requests().len() <= 10);
    assert!(lock(&hook.breaker).note(true, Instant::now()), "the breaker was open");
}

#[tokio::test]
async fn the_hook_sees_no_login_of_another_domain_and_no_guess_at_a_local_password() {
    let (hook, _) = hook_with(|_| {}).await;
    let mut local = attempt("ann", "pw", "");
    assert!(hook.judges(&local) && !hook.judges(&attempt("ann@tenant.example", "pw", "")));
    local.login.request.has_password = true;
    assert!(!hook.judges(&local));
}

#[tokio::test]
async fn the_hook_sees_no_name_of_a_domain_that_is_not_served() {
    let (hook, _) = hook_with(|_| {}).await;
    let mut login = attempt("alice@acme.example", "pw", "");
    login.login.request.presented.named = None;
    assert!(!hook.judges(&login) && hook.judges(&attempt("", "bearer", "")));
    login.login.request.presented.named = local_account("alice@acme.example", "example.org").ok();
    assert!(hook.judges(&login), "the listener has local names");
    login.protocol = "xmpp";
    assert!(!hook.judges(&login));
}

#[test]
fn a_field_of_the_wrong_type_is_named_without_its_value() {
    let read = |body: &str| Answer::read(StatusCode::OK, body.as_bytes(), Duration::ZERO).err();
    let why = read(r#"{"result":"allow","attributes":{"line":777}}"#).unwrap();
    assert!(why.contains("`attributes.line`") && !why.contains("777"), "{why}");
    assert!(read(r#"{"result":"allow"} x"#).is_some());
}

#[tokio::test]
async fn the_status_401_is_a_denial_unless_the_broker_has_sent_a_secret() {
    let (hook, mock) = hook_with(|_| {}).await;
    mock.answers(401, "");
    for guess in 0..10 {
        assert_eq!(outcome(&hook, "ann", &guess.to_string(), "").await, "denied");
    }
    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&secret, "s3cret").unwrap();
    let (hook, mock) = hook_with(|config| config.token_file = Some(secret.path().into())).await;
    mock.answers(401, "");
    assert_eq!(outcome(&hook, "ann", "pw", "").await, "unavailable");
}
