//! OpenID Connect for the console: the authorization code flow (Core 1.0 §3.1) with PKCE (RFC 7636).

use std::time::Duration;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use heronry_node_config::{Jwt, Oidc, StartError, text_file};
use reqwest::{Client, Url};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use tokio::{sync::Mutex, time::Instant};

use super::{
    http,
    jwt::{Claims, Tokens, endpoint_of, provider_metadata},
    unix_time,
};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const ANSWER_BYTES_MAX: usize = 256 << 10;
const SECRET_BYTES_MAX: u64 = 4096;

/// How long the provider's metadata are used, and how long a failure to load them is repeated without asking.
const METADATA_LIFETIME: Duration = Duration::from_secs(300);
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// The characters of a user's name that are kept.
const NAME_CHARS_MAX: usize = 128;

/// The identity provider of `[admin.oidc]`. It is asked nothing before the first login.
pub struct OidcProvider {
    config: Oidc,
    issuer: String,
    client_id: String,
    client_secret: Option<String>,
    client: Client,
    tokens: Tokens,
    /// What discovery has found, and until when that holds.
    metadata: Mutex<Option<(Result<Value, String>, Instant)>>,
}

/// The values that tie the provider's answer to one login in one browser.
pub struct OidcLogin {
    /// Where the provider sends the browser back to.
    pub redirect_uri: String,
    /// Ties the provider's answer to this browser (RFC 6749 §10.12).
    pub state: String,
    /// Ties the ID token to this login.
    pub nonce: String,
    /// The code verifier (RFC 7636 §4.1).
    pub verifier: String,
}

/// The user that an ID token is about.
#[derive(Debug, PartialEq, Eq)]
pub struct OidcUser {
    /// The name in the audit log.
    pub name: String,
    /// The values of `admin.oidc.role_claims`.
    pub groups: Vec<String>,
}

impl std::fmt::Debug for OidcProvider {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "OidcProvider({})", self.issuer)
    }
}

impl OidcProvider {
    /// Reads the files that the configuration names; `None` if it names no provider.
    ///
    /// # Errors
    /// One of those files cannot be used.
    pub fn new(config: &Oidc) -> Result<Option<Self>, StartError> {
        let client_secret = config.client_secret_file.as_deref().map(|file| {
            let key = "admin.oidc.client_secret_file";
            let unusable = |error| StartError::Tls(format!("{key} {} cannot be used: {error}", file.display()));
            text_file::read(file, SECRET_BYTES_MAX).map_err(unusable)
        });
        let (Some(issuer), Some(client_id)) = (&config.issuer, &config.client_id) else {
            return Ok(None);
        };
        let client = http::client(config.ca.as_deref(), "admin.oidc.ca", REQUEST_TIMEOUT)?;
        let of_id_tokens = Jwt {
            audience: Some(client_id.clone()),
            ca: config.ca.clone(),
            ..Jwt::default()
        };
        Ok(Some(Self {
            config: config.clone(),
            issuer: issuer.clone(),
            client_id: client_id.clone(),
            client_secret: client_secret.transpose()?.map(|secret| secret.trim().to_owned()),
            client,
            tokens: Tokens::of_issuer(&of_id_tokens, issuer, "")?,
            metadata: Mutex::default(),
        }))
    }

    /// Where a browser logs in.
    ///
    /// # Errors
    /// A sentence, if the provider cannot be discovered.
    pub async fn authorization_url(&self, login: &OidcLogin) -> Result<String, String> {
        let metadata = self.metadata().await?;
        let url = Url::parse(endpoint_of(&metadata, "authorization_endpoint")?);
        let mut url = url.map_err(|error| format!("the provider's authorization_endpoint is no URL: {error}"))?;
        let scopes = self.config.scopes.iter().filter(|scope| *scope != "openid");
        let scope = scopes.fold("openid".to_owned(), |all, scope| all + " " + scope);
        url.query_pairs_mut()
            .append_pair("response_type", "code")
            .append_pair("client_id", &self.client_id)
            .append_pair("redirect_uri", &login.redirect_uri)
            .append_pair("scope", &scope)
            .append_pair("state", &login.state)
            .append_pair("nonce", &login.nonce)
            .append_pair(
                "code_challenge",
                &URL_SAFE_NO_PAD.encode(Sha256::digest(&login.verifier)),
            )
            .append_pair("code_challenge_method", "S256");
        Ok(url.into())
    }

    /// Exchanges a code for an ID token, and verifies that (Core 1.0 §3.1.3.7).
    ///
    /// # Errors
    /// A sentence without secrets.
    pub async fn user(&self, code: &str, login: &OidcLogin) -> Result<OidcUser, String> {
        let (token, access_token) = self.redeem(code, login).await?;
        let claims = self.tokens.claims(token.as_bytes()).await;
        let claims = claims.and_then(|claims| claims.expiry(unix_time(), Jwt::default().leeway).map(|_| claims));
        let claims = claims.map_err(|refusal| {
            let why = refusal.why.replace("auth.jwt.audience", "admin.oidc.client_id");
            why.replace("auth.jwt.issuer", "admin.oidc.issuer")
        })?;
        if claims.text("nonce").as_ref() != Some(&login.nonce) {
            return Err("the ID token is of another login".to_owned());
        }
        if claims.text("azp").is_some_and(|party| party != self.client_id) {
            return Err("the ID token is for another client".to_owned());
        }
        let name = claims.text(&self.config.name_claim).or_else(|| claims.text("sub"));
        let name = name.ok_or("the ID token names no user")?;
        let paths = self
            .config
            .role_claims
            .iter()
            .filter(|path| !claims.is_unverified(path));
        let groups_in = |claims: &Claims| Vec::from_iter(paths.clone().flat_map(|path| claims.texts(path)));
        let mut groups = groups_in(&claims);
        if groups.is_empty()
            && let Some(access_token) = access_token
            && let Some(info) = self.user_info(&access_token, claims.text("sub")).await?
        {
            groups = groups_in(&info);
        }
        let name = name.chars().filter(|c| !c.is_control()).take(NAME_CHARS_MAX).collect();
        Ok(OidcUser { name, groups })
    }

    /// The claims of scopes, which this flow may have only here (Core 1.0 §5.4); `None` without such an endpoint.
    async fn user_info(&self, access_token: &str, subject: Option<String>) -> Result<Option<Claims>, String> {
        let metadata = self.metadata().await?;
        let Ok(url) = endpoint_of(&metadata, "userinfo_endpoint") else {
            return Ok(None);
        };
        let (status, body) = http::send(self.client.get(url).bearer_auth(access_token), ANSWER_BYTES_MAX).await?;
        let info = serde_json::from_slice(&body).ok().map(Claims::new);
        // §5.3.2: the answer may be about somebody else.
        Ok(info.filter(|info| status.is_success() && subject.is_some() && info.text("sub") == subject))
    }

    /// The ID token and the access token for a code.
    async fn redeem(&self, code: &str, login: &OidcLogin) -> Result<(String, Option<String>), String> {
        let metadata = self.metadata().await?;
        let mut request = self.client.post(endpoint_of(&metadata, "token_endpoint")?);
        let mut fields = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", login.redirect_uri.as_str()),
            ("code_verifier", login.verifier.as_str()),
        ];
        // Discovery 1.0 §3: a provider that names no methods takes Basic.
        let methods = metadata["token_endpoint_auth_methods_supported"].as_array();
        let takes_basic = methods.is_none_or(|methods| methods.iter().any(|it| it == "client_secret_basic"));
        let id = self.client_id.as_str();
        match self.client_secret.as_deref() {
            // RFC 6749 §2.3.1
            Some(secret) if takes_basic => request = request.basic_auth(encoded(id), Some(encoded(secret))),
            Some(secret) => fields.extend([("client_id", id), ("client_secret", secret)]),
            None => fields.push(("client_id", id)),
        }
        let fields = fields.iter().map(|(name, value)| format!("{name}={}", encoded(value)));
        let form = fields.collect::<Vec<_>>().join("&");
        let request = request.header("content-type", "application/x-www-form-urlencoded");
        let (status, body) = http::send(request.body(form), ANSWER_BYTES_MAX).await?;
        let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
        match (answer["id_token"].as_str(), answer["error"].as_str()) {
            (Some(token), _) if status.is_success() => {
                Ok((token.to_owned(), answer["access_token"].as_str().map(str::to_owned)))
            }
            (_, Some(error)) => Err(format!("the provider refuses the code with {error:.64}")),
            _ => Err(format!("the provider answers {status} without an ID token")),
        }
    }

    /// Requests that wait together share one discovery.
    async fn metadata(&self) -> Result<Value, String> {
        let mut held = self.metadata.lock().await;
        if let Some((metadata, _)) = held.as_ref().filter(|(_, until)| Instant::now() < *until) {
            return metadata.clone();
        }
        let metadata = provider_metadata(&self.client, &self.issuer).await;
        let metadata = metadata.map_err(|problem| format!("discovery at admin.oidc.issuer: {problem}"));
        let lifetime = if metadata.is_ok() {
            METADATA_LIFETIME
        } else {
            RETRY_DELAY
        };
        *held = Some((metadata.clone(), Instant::now() + lifetime));
        metadata
    }
}

/// A value in a form. Some providers do not decode the parts of Basic, so the usual characters stay as they are.
fn encoded(value: &str) -> String {
    const RESERVED: &percent_encoding::AsciiSet = &percent_encoding::NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'.')
        .remove(b'_')
        .remove(b'~');
    percent_encoding::utf8_percent_encode(value, RESERVED).to_string()
}
