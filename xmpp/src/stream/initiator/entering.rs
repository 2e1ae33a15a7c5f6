//! Inline features: what a client asks for together with its authentication, and what it gets (XEP-0388 §2.3, XEP-0386
//! §3.2, XEP-0198 §9).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::{Initiator, InitiatorError, InitiatorOutput, Outputs};
use crate::jid::FullJid;
use crate::sasl::{BindingType, ChannelBindings, Mechanism};
use crate::xep::bind2::{self, Bind};
use crate::xep::carbons::NS as CARBONS;
use crate::xep::csi;
use crate::xep::fast::{self, Token};
use crate::xep::sasl2;
use crate::xep::sm::{self, Nonza};
use crate::xml::Element;

/// What a client says and wants besides a session, where it can say it all at once.
///
/// With a [`resource`](super::InitiatorConfig::resource) of its own choice it gets that in a second step: here the
/// server makes the name, and makes the same for the same client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AtOnce {
    /// Which installation of the software this is: a UUID that is kept. Nobody but the server learns it.
    pub agent: Option<String>,
    /// What the software calls itself, for everybody who sees its resource.
    pub tag: Option<String>,
    /// Carbons are wanted from the beginning (XEP-0280).
    pub carbons: bool,
    /// Nobody looks at the device (XEP-0352).
    pub inactive: bool,
    /// The token it was given last time (XEP-0484): it is used before the password.
    pub token: Option<KeptToken>,
    /// It wants a token for the next time. That needs an [`agent`](Self::agent).
    pub wants_token: bool,
}

/// How a session has begun, as [`AtOnce`] wants it. A server does not confirm these, but says before that it can
/// (XEP-0386 §3.1).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BegunWith {
    /// There are carbons.
    pub carbons: bool,
    /// The server takes it that nobody looks at the device.
    pub inactive: bool,
}

/// A token that a client keeps. Whoever has it can log in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeptToken {
    /// What the server gave.
    pub token: Token,
    /// The channel binding it is good for.
    pub binding: Option<BindingType>,
}

/// How a token is used on a channel: the mechanism, and the value of its channel binding.
pub(super) fn by_token<'a>(
    kept: &KeptToken,
    offered: &[String],
    tls: Option<&'a ChannelBindings>,
) -> Option<(Mechanism, &'a [u8])> {
    let mechanism = Mechanism::Token { binding: kept.binding };
    let channel = match kept.binding {
        Some(kind) => tls?.value(kind)?,
        None => &[],
    };
    offered
        .iter()
        .any(|name| name == mechanism.name())
        .then_some((mechanism, channel))
}

/// What came with `<success/>`.
pub(super) struct Entered {
    pub(super) outputs: Outputs,
    pub(super) session: Session,
}

/// The session that came with it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Session {
    None,
    Resumed,
    Bound,
}

impl Initiator {
    /// Whether an earlier session is asked for together with the authentication.
    pub(super) fn resumes_at_once(&self) -> bool {
        let offered = self.features.extensible.as_ref();
        self.config.resume.is_some() && offered.is_some_and(|offered| offered.resume)
    }

    /// The channel binding of the token that is asked for: the best there is.
    pub(super) fn token_binding(&self) -> Option<Option<BindingType>> {
        let offered = &self.features.extensible.as_ref()?.tokens;
        let wanted = self.config.at_once.as_ref().filter(|wanted| wanted.wants_token)?;
        wanted.agent.as_ref()?;
        let usable = |mechanism: &Mechanism| match mechanism {
            Mechanism::Token { binding: Some(kind) } => self.tls.as_ref().is_some_and(|tls| tls.value(*kind).is_some()),
            _ => true,
        };
        let mut best = Mechanism::TOKENS.into_iter().rev().filter(usable);
        match best.find(|mechanism| offered.iter().any(|name| name == mechanism.name()))? {
            Mechanism::Token { binding } => Some(binding),
            _ => None,
        }
    }

    /// What a session that is bound with the authentication begins with: what is wanted and offered.
    pub(super) fn granted_at_once(&self) -> BegunWith {
        let offered = self
            .features
            .extensible
            .as_ref()
            .and_then(|offered| offered.bind.as_ref());
        let (Some(wanted), Some(offered)) = (&self.config.at_once, offered) else {
            return BegunWith::default();
        };
        let has = |name: &str| offered.iter().any(|feature| feature == name);
        BegunWith {
            carbons: wanted.carbons && has(CARBONS),
            inactive: wanted.inactive && has(csi::NS),
        }
    }

    /// `<authenticate/>`
    pub(super) fn authenticate(&self, mechanism: Mechanism, initial: &[u8]) -> Element {
        let wanted = self.config.at_once.clone().unwrap_or_default();
        let offered = self.features.extensible.clone().unwrap_or_default();
        let agent = wanted
            .agent
            .as_deref()
            .map(|id| Element::new("user-agent", sasl2::NS).with_attr("id", id));
        let resume = self.config.resume.clone().filter(|_| self.resumes_at_once());
        // What cannot be resumed now is resumed in a second step, or the resource asked for there.
        let binds = self.config.resource.is_none() && self.config.resume.is_some() == resume.is_some();
        let granted = self.granted_at_once();
        let bind = offered.bind.filter(|_| binds).map(|features| {
            let has = |name: &str| features.iter().any(|feature| feature == name);
            let enable = self.config.management.filter(|_| has(sm::NS));
            Bind {
                tag: wanted.tag,
                enable: enable.map(Ok),
                carbons: granted.carbons,
                inactive: granted.inactive,
            }
        });
        let uses_token = matches!(mechanism, Mechanism::Token { .. });
        let request = self.token_binding().filter(|_| !uses_token).map(|binding| {
            let mechanism = Mechanism::Token { binding };
            Element::new("request-token", fast::NS).with_attr("mechanism", mechanism.name())
        });
        Element::new("authenticate", sasl2::NS)
            .with_attr("mechanism", mechanism.name())
            .with_child(Element::new("initial-response", sasl2::NS).with_text(BASE64.encode(initial)))
            .with_children(agent)
            .with_children(resume.map(|resume| Nonza::Resume(resume).to_element()))
            .with_children(bind.as_ref().map(Bind::to_element))
            .with_children(uses_token.then(|| Element::new("fast", fast::NS)))
            .with_children(request)
    }
}

impl Entered {
    /// Reads `<success/>`.
    pub(super) fn read(success: &Element) -> Result<Self, InitiatorError> {
        let mut outputs = Outputs::new();
        for nonza in success.children().filter_map(Nonza::parse) {
            match nonza {
                Ok(Nonza::Resumed(resumed)) => {
                    outputs.push(InitiatorOutput::Resumed(resumed));
                    let session = Session::Resumed;
                    return Ok(Self { outputs, session });
                }
                Ok(Nonza::Failed(failed)) => outputs.push(InitiatorOutput::NotResumed(failed)),
                _ => return Err(InitiatorError::Unexpected("stream management that is not due")),
            }
        }
        let Some(bound) = success.child("bound", bind2::NS) else {
            let session = Session::None;
            return Ok(Self { outputs, session });
        };
        let jid = success.child("authorization-identifier", sasl2::NS).map(Element::text);
        let jid = jid.and_then(|jid| FullJid::parse(jid.trim()).ok());
        let jid = jid.ok_or(InitiatorError::Unexpected("a bound resource without an address"))?;
        outputs.push(InitiatorOutput::Bound(jid));
        match bound.children().find_map(Nonza::parse) {
            Some(Ok(Nonza::Enabled(enabled))) => outputs.push(InitiatorOutput::Enabled(enabled)),
            Some(Ok(Nonza::Failed(failed))) => outputs.push(InitiatorOutput::NotEnabled(failed)),
            Some(_) => return Err(InitiatorError::Unexpected("stream management that is not due")),
            None => {}
        }
        let session = Session::Bound;
        Ok(Self { outputs, session })
    }
}
