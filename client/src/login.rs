//! Login credentials. What a client logs in with: its password at first, then a token that the server has given it
//! (XEP-0484).

use std::fmt;

use heronry_xmpp::{
    jid::BareJid,
    sasl::{BindingType, ClientKeys, Mechanism, Secret},
    stream::{AtOnce, KeptToken},
    xep::fast::Token,
};

use crate::options::Options;

/// The form of the text that [`LoginToken::expose`] gives.
const FORM: &str = "heronry-token-1";

/// What lets a client in without its password, in one step: a token that a server has given to this client alone.
/// **Whoever has it can log in**, until it expires, is used by its client for the last time, or the account's password
/// changes.
///
/// It also has the name that the client goes by at its server, so it is of use when the token in it is not good any
/// more.
#[derive(Clone, PartialEq, Eq)]
pub struct LoginToken {
    /// Which installation this is (XEP-0388 §2.3): a random UUID.
    agent: String,
    /// None before the first login, and with servers that give none.
    token: Option<KeptToken>,
}

/// Where an application keeps its token while it does not run, so that the next login needs no password exchange.
/// Called from the session's own task: what takes long is to be handed to another.
///
/// It is as good as the password: a file is to be its owner's alone. Two sessions at the same time must not have the
/// same token.
pub trait TokenCache: Send + Sync {
    /// What was kept last; `None` when there is nothing, or nothing that can be read.
    fn load(&self, account: &BareJid) -> Option<LoginToken>;

    /// This is to be kept from now on, and nothing else. Called after a login, when something has changed.
    fn replace(&self, account: &BareJid, token: &LoginToken);
}

impl LoginToken {
    /// A client that has not been anywhere.
    fn new() -> Self {
        let mut random = [0; 16];
        // Without randomness it is a poor name, but nothing secret.
        let _ = getrandom::fill(&mut random);
        let agent = uuid(random);
        Self { agent, token: None }
    }

    /// The secret as a line of text, for where secrets are kept.
    pub fn expose(&self) -> String {
        let Some(KeptToken { token, binding }) = &self.token else {
            return format!("{FORM} {}", self.agent);
        };
        let binding = binding.map_or("none", BindingType::name);
        // The secret is last: nobody knows what a server puts into it.
        format!("{FORM} {} {binding} {} {}", self.agent, token.expires, token.secret)
    }

    /// Reads what [`expose`](Self::expose) has given; `None` when it is something else.
    pub fn read(text: &str) -> Option<Self> {
        let mut parts = text.splitn(5, ' ');
        let agent = parts.next().filter(|form| *form == FORM).and_then(|_| parts.next())?;
        let agent = agent.to_owned();
        let Some(binding) = parts.next() else {
            return Some(Self { agent, token: None });
        };
        let binding = match binding {
            "none" => None,
            name => Some(BindingType::from_name(name)?),
        };
        let expires = parts.next()?.parse().ok()?;
        let secret = parts.next()?.into();
        let token = Some(KeptToken {
            token: Token { secret, expires },
            binding,
        });
        Some(Self { agent, token })
    }
}

/// Without the secret.
impl fmt::Debug for LoginToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LoginToken").finish_non_exhaustive()
    }
}

/// All that a client proves with who it is. It learns with every login.
#[derive(Clone)]
pub(crate) struct Identity {
    pub(crate) secret: Secret,
    login: LoginToken,
    /// The application has it as it is.
    is_kept: bool,
}

/// What a login has taught.
#[derive(Default)]
pub(crate) struct Learned {
    pub(crate) by: Option<Mechanism>,
    pub(crate) keys: Option<ClientKeys>,
    pub(crate) token: Option<KeptToken>,
}

impl Identity {
    /// Of the options, and of earlier sessions as far as the application has kept them.
    pub(crate) fn of(options: &Options) -> Self {
        let cache = options.token_cache.as_ref();
        let kept = cache.and_then(|cache| cache.load(&options.account));
        Self {
            secret: options.secret.clone(),
            is_kept: kept.is_some(),
            login: kept.unwrap_or_else(LoginToken::new),
        }
    }

    /// What is asked for together with the authentication (XEP-0388); `None` when that is not wanted.
    pub(crate) fn at_once(&self, options: &Options) -> Option<AtOnce> {
        // Who demands a mechanism does not want another.
        let tokens = options.tokens && options.mechanisms.is_none();
        options.sasl2.then(|| AtOnce {
            agent: Some(self.login.agent.clone()),
            tag: None,
            carbons: options.carbons,
            inactive: options.inactive,
            token: self.login.token.clone().filter(|_| tokens),
            wants_token: tokens,
        })
    }

    /// Takes in what a login has taught, and has it kept.
    pub(crate) fn learn(&mut self, learned: Learned, options: &Options) {
        if let Some(keys) = learned.keys {
            self.secret = self.secret.clone().with_keys(keys);
        }
        let is_good = matches!(learned.by, Some(Mechanism::Token { .. }));
        // One that did not let us in is not tried again.
        let token = learned.token.or_else(|| self.login.token.clone().filter(|_| is_good));
        self.is_kept &= token == self.login.token;
        self.login.token = token;
        if let Some(cache) = options.token_cache.as_ref().filter(|_| !self.is_kept) {
            cache.replace(&options.account, &self.login);
            self.is_kept = true;
        }
    }
}

/// RFC 9562 §5.4
fn uuid(mut random: [u8; 16]) -> String {
    random[6] = random[6] & 0x0f | 0x40;
    random[8] = random[8] & 0x3f | 0x80;
    let number = u128::from_be_bytes(random);
    let part = |from: u32, digits: u32| (number >> from) & ((1 << (4 * digits)) - 1);
    format!(
        "{:08x}-{:04x}-{:04x}-{:04x}-{:012x}",
        part(96, 8),
        part(80, 4),
        part(64, 4),
        part(48, 4),
        part(0, 12)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(binding: Option<BindingType>) -> LoginToken {
        let token = Token {
            secret: "a secret, with blanks".into(),
            expires: 1_700_000_000_000_000,
        };
        LoginToken {
            token: Some(KeptToken { token, binding }),
            ..LoginToken::new()
        }
    }

    #[test]
    fn what_is_exposed_is_read() {
        for token in [token(None), token(Some(BindingType::TlsExporter)), LoginToken::new()] {
            assert!(LoginToken::read(&token.expose()) == Some(token));
        }
        for text in [
            "",
            "heronry-token-1",
            "heronry-token-2 agent",
            "heronry-token-1 agent none",
            "heronry-token-1 agent none soon x",
            "heronry-token-1 agent tls-other 1 x",
        ] {
            assert!(LoginToken::read(text).is_none(), "{text}");
        }
    }

    #[test]
    fn nobody_reads_the_secret_in_a_log() {
        let token = token(None);
        let shown = format!("{token:?}");
        assert!(!shown.contains("secret") && !shown.contains(&token.agent), "{shown}");
    }

    #[test]
    fn names_are_random_uuids() {
        assert_eq!(uuid([0xff; 16]), "ffffffff-ffff-4fff-bfff-ffffffffffff");
        assert_eq!(uuid([0; 16]), "00000000-0000-4000-8000-000000000000");
        assert!(LoginToken::new() != LoginToken::new());
    }
}
