use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use futures::future::join_all;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::json;

use super::*;
use crate::testing::Mock;

const ISSUER: &str = "https://id.example.org";

/// A key of the provider, whose `kid` is its seed.
struct Signer(u8);

impl Signer {
    fn pair(&self) -> Ed25519KeyPair {
        Ed25519KeyPair::from_seed_unchecked(&[self.0; 32]).unwrap()
    }

    fn jwk(&self) -> Value {
        let x = URL_SAFE_NO_PAD.encode(self.pair().public_key());
        json!({"kty": "OKP", "crv": "Ed25519", "kid": self.0.to_string(), "x": x})
    }

    fn pem(&self) -> String {
        let key = base64::engine::general_purpose::STANDARD.encode(self.pair().public_key());
        format!("-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEA{key}\n-----END PUBLIC KEY-----\n")
    }

    /// A token for `ann`, with these claims in place of the right ones. A null leaves its claim out.
    fn token(&self, changes: Value) -> String {
        self.token_by("EdDSA", changes)
    }

    fn token_by(&self, algorithm: &str, changes: Value) -> String {
        let mut claims = json!({"iss": ISSUER, "aud": "broker", "sub": "ann", "exp": from_now(600)});
        let map = claims.as_object_mut().unwrap();
        map.extend(changes.as_object().cloned().unwrap_or_default());
        map.retain(|_, value| !value.is_null());
        let parts = [json!({"alg": algorithm, "kid": self.0.to_string()}), claims];
        let signed = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        format!(
            "{signed}.{}",
            URL_SAFE_NO_PAD.encode(self.pair().sign(signed.as_bytes()))
        )
    }
}

fn from_now(seconds: i64) -> u64 {
    unix_time().as_secs().saturating_add_signed(seconds)
}

fn tokens_with(configure: impl FnOnce(&mut Jwt)) -> Result<Tokens, String> {
    let mut config = Jwt {
        issuer: Some(ISSUER.to_owned()),
        audience: Some("broker".to_owned()),
        ..Jwt::default()
    };
    configure(&mut config);
    let tokens = Tokens::new(&config, "example.org");
    tokens.map(Option::unwrap).map_err(|error| error.to_string())
}

fn file_with(bytes: impl AsRef<[u8]>) -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, bytes).unwrap();
    file
}

/// The account, or the outcome of the refusal.
async fn outcome(tokens: &Tokens, token: String) -> String {
    let verified = tokens.verify(token.as_bytes()).await;
    verified.map_or_else(|refusal| refusal.outcome.to_owned(), |it| it.admission.account)
}

#[tokio::test]
async fn a_token_needs_its_issuer_audience_times_and_signature() {
    let (key, file) = (Signer(1), file_with(Signer(1).pem()));
    let tokens = tokens_with(|config| config.public_key = Some(file.path().into())).unwrap();
    let unsigned = |token: String| format!("{}.", token.rsplit_once('.').unwrap().0);
    for (token, expected) in [
        (key.token(json!({})) + "\r\n", "ann@example.org"),
        (
            key.token(json!({"aud": ["other", "broker"], "iat": from_now(10)})),
            "ann@example.org",
        ),
        (key.token(json!({"exp": from_now(60) as f64 + 0.5})), "ann@example.org"),
        (key.token(json!({"exp": 1_u64 << 60})), "ann@example.org"),
        (key.token(json!({"sub": "Ann@example.org"})), "ann@example.org"),
        (key.token(json!({"sub": "ann@acme.com"})), "ann\\40acme.com@example.org"),
        (key.token(json!({"iss": "https://other.example"})), "wrong-issuer"),
        (key.token(json!({"iss": null})), "wrong-issuer"),
        (key.token(json!({"aud": "other"})), "wrong-audience"),
        (key.token(json!({"aud": null})), "bad-claim"),
        (key.token(json!({"exp": null})), "bad-claim"),
        (key.token(json!({"exp": from_now(-1)})), "expired"),
        (key.token(json!({"nbf": from_now(120)})), "not-yet-valid"),
        (key.token(json!({"iat": from_now(120)})), "not-yet-valid"),
        (key.token(json!({"iat": "now"})), "bad-claim"),
        (key.token(json!({"sub": null})), "bad-claim"),
        (key.token(json!({"sub": "#"})), "bad-claim"),
        (key.token(json!({"sub": "ann "})), "bad-claim"),
        (key.token(json!({"padding": "x".repeat(TOKEN_BYTES_MAX)})), "malformed"),
        (unsigned(key.token_by("none", json!({}))), "bad-algorithm"),
        (key.token_by("HS256", json!({})), "bad-algorithm"),
        (key.token_by("ES256", json!({})), "bad-signature"),
        (unsigned(key.token(json!({}))), "bad-signature"),
        (Signer(2).token(json!({})), "bad-signature"),
        ("eyJ.x.y".to_owned(), "malformed"),
    ] {
        let claims = insecure_decode_claims::<Value>(&token).unwrap_or_default();
        assert_eq!(outcome(&tokens, token).await, expected, "{:.200}", claims.to_string());
    }
}

#[tokio::test]
async fn claims_give_roles_attributes_and_values() {
    let file = file_with(Signer(1).pem());
    let tokens = tokens_with(|config| {
        config.public_key = Some(file.path().into());
        config.role_claims = ["realm_access.roles", "https://example.org/roles", "scope"]
            .map(Into::into)
            .into();
        config.attribute_claims = ["site=place.site", "floor", "absent"].map(Into::into).into();
    })
    .unwrap();
    let token = Signer(1).token(json!({
        "realm_access": {"roles": ["b", "no role"]}, "https://example.org/roles": ["a"], "scope": "c b",
        "place": {"site": "x"}, "floor": 3, "long": "x".repeat(1000),
    }));
    let identity = tokens.verify(token.as_bytes()).await.unwrap().grant.identity;
    assert_eq!(identity.roles, ["a", "b", "c"]);
    assert_eq!(json!(identity.attributes), json!({"floor": "3", "site": "x"}));
    let claims = json!({"aud": "broker", "floor": "3", "iss": ISSUER, "scope": "c b", "sub": "ann"});
    assert_eq!(json!(identity.claims), claims);

    let many = Vec::from_iter((0..100).map(|number| number.to_string())).join(" ");
    assert_eq!(
        outcome(&tokens, Signer(1).token(json!({"scope": many}))).await,
        "bad-claim"
    );
}

#[tokio::test]
async fn a_key_file_is_read_as_people_save_it_and_again_when_it_changes() {
    let pem = Signer(1).pem();
    let utf_16 = format!("\u{feff}{pem}")
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    let texts = [
        pem.replace('\n', "\r\n"),
        format!("\u{feff}key\n  {}", pem.replace('\n', " \n  ")),
    ];
    for bytes in texts.map(String::into_bytes).into_iter().chain([utf_16]) {
        let file = file_with(bytes);
        let tokens = tokens_with(|config| config.public_key = Some(file.path().into())).unwrap();
        assert_eq!(outcome(&tokens, Signer(1).token(json!({}))).await, "ann@example.org");
        std::fs::write(&file, Signer(2).pem()).unwrap();
        assert_eq!(outcome(&tokens, Signer(2).token(json!({}))).await, "ann@example.org");
        assert_eq!(outcome(&tokens, Signer(1).token(json!({}))).await, "bad-signature");
    }
    for (text, problem) in [
        (String::new(), "no public key"),
        (pem.replace("PUBLIC", "PRIVATE"), "a private key"),
        (pem.replace("K2Vw", "K2Vu"), "neither RSA"),
    ] {
        let file = file_with(text);
        let error = tokens_with(|config| config.public_key = Some(file.path().into()))
            .err()
            .unwrap();
        assert!(
            error.contains("auth.jwt.public_key") && error.contains(problem),
            "{error}"
        );
    }
}

#[tokio::test]
async fn keys_rotate_and_unknown_ones_are_few_requests() {
    let mock = Mock::start().await;
    let tokens = tokens_with(|config| config.jwks_url = Some(format!("{}/openid/v1/jwks", mock.url))).unwrap();
    let foreign = Signer(1).token(json!({"iss": "https://other.example"}));
    assert_eq!(outcome(&tokens, foreign).await, "wrong-issuer");
    for seed in [1, 2] {
        mock.answers(
            200,
            json!({"keys": [{"kty": "oct", "k": "c2VjcmV0"}, 7, Signer(seed).jwk()]}),
        );
        let storm = join_all((0..20).map(|_| outcome(&tokens, Signer(seed).token(json!({}))))).await;
        assert!(storm.iter().all(|account| account == "ann@example.org"));
        assert_eq!(mock.requests().len(), 1);
    }
    for seed in [1].into_iter().chain(10..40) {
        assert_eq!(outcome(&tokens, Signer(seed).token(json!({}))).await, "bad-signature");
    }
    assert!(mock.requests().len() <= 2);
}

#[tokio::test]
async fn a_provider_that_fails_means_try_again_and_leaves_the_keys_that_there_are() {
    let mock = Mock::start().await;
    let discovered = || tokens_with(|config| config.issuer = Some(mock.url.clone())).unwrap();
    let token = |seed| Signer(seed).token(json!({"iss": mock.url}));
    let both = |issuer: &str| json!({"issuer": issuer, "jwks_uri": mock.url, "keys": [Signer(1).jwk()]}).to_string();
    for (status, body) in [(503, both(&mock.url)), (200, "<html>".to_owned()), (200, both(ISSUER))] {
        mock.answers(status, body);
        assert_eq!(outcome(&discovered(), token(1)).await, "unavailable");
        assert_eq!(mock.requests()[0][0], "/.well-known/openid-configuration");
    }
    let tokens = discovered();
    mock.answers(200, both(&mock.url));
    assert_eq!(outcome(&tokens, token(1)).await, "ann@example.org");
    mock.answers(503, "");
    assert_eq!(outcome(&tokens, token(2)).await, "unavailable");
    assert_eq!(outcome(&tokens, token(1)).await, "ann@example.org");
}

#[tokio::test]
async fn a_refused_token_of_the_issuer_is_told_from_a_password() {
    let (key, file) = (Signer(1), file_with(Signer(1).pem()));
    let tokens = tokens_with(|config| config.public_key = Some(file.path().into())).unwrap();
    for (secret, expected) in [
        (key.token(json!({"exp": 1})), true),
        (key.token_by("none", json!({})), true),
        (Signer(2).token(json!({})), true),
        (key.token(json!({"iss": "https://other.example"})), false),
        ("a.b.c".to_owned(), false),
    ] {
        assert_eq!(tokens.is_of_issuer(secret.as_bytes()), expected, "{secret}");
    }
}

#[tokio::test]
async fn a_text_is_one_role_unless_it_is_a_scope_or_is_to_be_split() {
    let file = file_with(Signer(1).pem());
    let token = Signer(1).token(json!({"role": "former admin", "group": "staff", "scope": "read write"}));
    for (split, roles, warns) in [
        (Some(false), "read staff write", false),
        (Some(true), "admin former read staff write", false),
        (None, "admin former read staff write", true),
    ] {
        let tokens = tokens_with(|config| {
            (config.public_key, config.split_roles) = (Some(file.path().into()), split);
            config.role_claims = ["role", "group", "scope"].map(Into::into).into();
        })
        .unwrap();
        outcome(&tokens, Signer(1).token(json!({"scope": "read write"}))).await;
        assert!(!tokens.split_warning.is_completed());
        let identity = tokens.verify(token.as_bytes()).await.unwrap().grant.identity;
        assert_eq!(identity.roles.join(" "), roles);
        assert_eq!(tokens.split_warning.is_completed(), warns);
    }
}

#[tokio::test]
async fn the_audience_and_the_account_can_be_in_other_claims_but_in_no_unverified_one() {
    let file = file_with(Signer(1).pem());
    let tokens = tokens_with(|config| {
        config.public_key = Some(file.path().into());
        (config.audience_claim, config.account_claim) = ("client_id".into(), "email".into());
    })
    .unwrap();
    for (client, verified, expected) in [
        ("broker", json!(true), "bob@example.org"),
        ("broker", json!(null), "bob@example.org"),
        ("broker", json!(false), "bad-claim"),
        ("broker", json!("false"), "bad-claim"),
        ("other", json!(true), "wrong-audience"),
    ] {
        let claims = json!({"aud": null, "client_id": client, "email": "bob@example.org", "email_verified": verified});
        assert_eq!(outcome(&tokens, Signer(1).token(claims)).await, expected, "{verified}");
    }
}

#[tokio::test]
async fn the_console_takes_verified_claims_from_the_token_or_from_user_info() {
    let mock = Mock::start().await;
    let (url, text) = (&mock.url, || "x".to_owned());
    let config = heronry_node_config::Oidc {
        issuer: Some(url.clone()),
        client_id: Some("broker".into()),
        name_claim: "email".into(),
        role_claims: vec!["email".into()],
        ..Default::default()
    };
    let provider = crate::oidc::OidcProvider::new(&config).unwrap().unwrap();
    let login = crate::oidc::OidcLogin {
        redirect_uri: text(),
        state: text(),
        nonce: text(),
        verifier: text(),
    };
    for (verified, info_about, name, groups) in [
        (Some(true), "ann", "in@token", "in@token"),
        (Some(false), "ann", "ann", ""),
        (None, "ann", "ann", "in@info"),
        (None, "bob", "ann", ""),
    ] {
        let email = verified.map(|_| "in@token");
        let token = Signer(1).token(json!({"iss": url, "nonce": "x", "email": email, "email_verified": verified}));
        let all = json!({
            "issuer": url, "jwks_uri": url, "token_endpoint": url, "userinfo_endpoint": url, "keys": [Signer(1).jwk()],
            "id_token": token, "access_token": "a", "sub": info_about, "email": "in@info",
        });
        mock.answers(200, all);
        let user = provider.user("code", &login).await.unwrap();
        assert_eq!((&*user.name, &*user.groups.concat()), (name, groups));
    }
}
