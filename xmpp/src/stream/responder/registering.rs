//! A stream that has not authenticated, because there is no account yet: XEP-0077 §3.1, with XEP-0445 and XEP-0348.

use super::{Opened, Output, ResponderConfig};
use crate::jid::{BareJid, Jid};
use crate::random::Random;
use crate::sasl::Password;
use crate::stanza::StanzaError;
use crate::xep::signed_forms::{self, Challenge, Signature};
use crate::xep::{invitations, registration};
use crate::xml::{CLIENT, Element};

/// A client wants an account.
#[derive(Debug)]
pub struct RegisterRequest {
    /// Its address.
    pub account: BareJid,
    /// Its password.
    pub password: Password,
    /// What entitles the client to it; `None` where registration is open.
    pub authorization: Option<Authorization>,
}

/// What entitles a client to an account.
#[derive(Debug)]
pub enum Authorization {
    /// The token of an invitation that has been checked on this stream.
    Invitation(String),
    /// A signed form, which the caller has to verify.
    Signature(Box<Signature>),
}

/// The iq that is to be answered.
#[derive(Default)]
pub(super) struct Registering {
    id: Option<Box<str>>,
    to: Option<Box<str>>,
    /// The token that is being checked; `None` when an account is being made.
    pub(super) token: Option<String>,
}

/// What comes of an iq.
pub(super) enum Step {
    /// It is answered with these bytes.
    Send(Vec<u8>),
    /// It is answered with an error.
    Refused(Vec<u8>),
    /// It is to be carried out.
    Ask(Registering, Box<Output>),
}

/// Takes an iq on a stream. `None`: it asks for something else. `again` says that this stream has registered already.
pub(super) fn request(
    iq: &Element,
    config: &ResponderConfig,
    stream: &mut Opened,
    again: bool,
    random: &mut dyn Random,
) -> Option<Step> {
    let preauth = iq
        .child("preauth", invitations::NS)
        .filter(|_| config.takes_invitations());
    let query = iq
        .child("query", registration::NS)
        .or(preauth)
        .filter(|_| iq.name() == "iq")?;
    let host = stream.host().to_owned();
    let registering = Registering {
        id: iq.attr("id").map(Box::from),
        to: iq.attr("to").map(Box::from),
        token: invitations::token(iq).map(str::to_owned),
    };
    let set = match iq.attr("type") {
        Some("get") => false,
        Some("set") => true,
        _ => return None,
    };
    let refuse = |error: StanzaError| Some(Step::Refused(registering.refused(&host, &error)));
    let is_ours = |to: &str| Jid::parse(to).is_ok_and(|to| to == *host);
    if !registering.to.as_deref().is_none_or(is_ours) {
        return refuse(StanzaError::service_unavailable());
    }
    if iq.children().count() != 1 || registering.id.is_none() {
        return refuse(StanzaError::bad_request());
    }
    if preauth.is_some() {
        return match registering.token.clone().filter(|_| set) {
            Some(token) => Some(Step::Ask(registering, Box::new(Output::CheckInvitation(token)))),
            None => refuse(StanzaError::bad_request()),
        };
    }
    if !set {
        return Some(Step::Send(registering.answer(
            "result",
            None,
            Some(fields(config, stream, random)),
        )));
    }
    if registration::is_removal(query) {
        // §3.2: nobody in particular asks.
        return refuse(StanzaError::unexpected_request());
    }
    if again {
        // §3.1.1
        return refuse(StanzaError::not_acceptable().with_text("this stream has registered an account"));
    }
    match submitted(query, config, stream) {
        Ok(request) => Some(Step::Ask(registering, Box::new(Output::Register(request)))),
        Err(error) => refuse(error),
    }
}

fn fields(config: &ResponderConfig, stream: &mut Opened, random: &mut dyn Random) -> Element {
    if !config.takes_signatures() || stream.invitation.is_some() {
        return registration::fields();
    }
    registration::fields_in(stream.challenge.insert(Box::new(Challenge::new(random))).form())
}

fn submitted(query: &Element, config: &ResponderConfig, stream: &Opened) -> Result<RegisterRequest, StanzaError> {
    let authorization = match registration::form(query).filter(signed_forms::is_signed) {
        Some(form) => {
            let challenge = stream.challenge.as_ref().ok_or_else(signed_forms::invalid)?;
            Some(Authorization::Signature(Box::new(
                challenge.signature(&form, stream.host())?,
            )))
        }
        None => stream.invitation.clone().map(Authorization::Invitation),
    };
    if authorization.is_none() && config.registration.is_none() {
        return Err(StanzaError::not_allowed().with_text("registration needs an invitation or a signed form"));
    }
    let (account, password) = registration::registration(query, stream.host())?;
    Ok(RegisterRequest {
        account,
        password,
        authorization,
    })
}

impl Registering {
    pub(super) fn done(&self) -> Vec<u8> {
        self.answer("result", None, None)
    }

    /// The error is from `host` unless the request has named an address.
    pub(super) fn refused(&self, host: &str, error: &StanzaError) -> Vec<u8> {
        self.answer("error", Some(host), Some(error.to_element()))
    }

    fn answer(&self, type_: &'static str, host: Option<&str>, payload: Option<Element>) -> Vec<u8> {
        let mut iq = Element::new("iq", CLIENT).with_attr("type", type_);
        if let Some(id) = &self.id {
            iq.set_attr("id", &**id);
        }
        if let Some(from) = self.to.as_deref().filter(|to| Jid::parse(to).is_ok()).or(host) {
            iq.set_attr("from", from);
        }
        let mut send = Vec::new();
        iq.with_children(payload).write(&mut send, CLIENT);
        send
    }
}
