//! The term of a login that expires, and its renewal with a new token by AUTH (§4.12).

use bytes::Bytes;

use super::Context;
use crate::outside::{Expiry, Outside, Verdict};
use crate::{Judged, Output};
use heronry_broker_engine::identity::LoginGrant;
use heronry_broker_engine::link::admission::Refusal;
use heronry_mqtt::{Error, Outcome, Packet, Properties, Property, Reason};
use heronry_xmpp::sasl::{Condition, OutsideMethod, OutsideRequest, Presented, is_jwt};

/// The names under which clients bring a token. MQTT has no registry of them.
const METHODS: [&str; 4] = ["JWT", "OAUTH2-JWT", "CUSTOM-JWT", "OAUTHBEARER"];

pub(super) const EXPIRED: Error = Error::new(Reason::MAXIMUM_CONNECT_TIME, "the login has expired");
pub(super) const UNDECIDED: Error = Error::new(
    Reason::SERVER_UNAVAILABLE,
    "the login cannot be verified now; try again",
);
const REFUSED: Error = Error::new(Reason::NOT_AUTHORIZED, "the token is refused");

/// What a session keeps of a login that expires.
pub(super) struct Tenure {
    pub(super) expiry: Expiry,
    /// The Authentication Method of CONNECT, without which there is no AUTH.
    method: Option<Box<str>>,
    /// An AUTH is not answered.
    is_renewing: bool,
}

/// The Authentication Method and Data of a CONNECT or AUTH.
#[derive(Default)]
pub(super) struct Enhanced {
    pub(super) method: Option<Box<str>>,
    pub(super) data: Option<Bytes>,
}

impl Enhanced {
    pub(super) fn of(properties: &Properties) -> Self {
        let mut enhanced = Self::default();
        for property in properties.iter() {
            match property {
                Property::AuthenticationMethod(name) => enhanced.method = Some(name.as_str().into()),
                Property::AuthenticationData(data) => enhanced.data = Some(data),
                _ => {}
            }
        }
        enhanced
    }

    /// Refuses a CONNECT whose method is not served.
    pub(super) fn check(&self, takes_tokens: bool) -> Result<(), Error> {
        let is_known = |name: &str| METHODS.iter().any(|known| known.eq_ignore_ascii_case(name));
        let text = match (&self.method, &self.data) {
            (None, None) => return Ok(()),
            _ if !takes_tokens => "use a password or a certificate",
            (Some(name), _) if is_known(name) => return Ok(()),
            _ => "the only authentication method is JWT",
        };
        Err(Error::new(Reason::BAD_AUTHENTICATION_METHOD, text))
    }
}

impl Tenure {
    /// `None` for a login that neither expires nor can be renewed.
    pub(super) fn of(expiry: Expiry, method: Option<Box<str>>) -> Option<Box<Self>> {
        (expiry != Expiry::NEVER || method.is_some()).then(|| {
            Box::new(Self {
                expiry,
                method,
                is_renewing: false,
            })
        })
    }

    /// Takes the client's AUTH, and has its token verified.
    pub(super) fn renew(&mut self, auth: &Outcome, client: &str, cx: &mut Context<'_, '_>) -> Result<(), Error> {
        let Enhanced { method, data } = Enhanced::of(&auth.properties);
        if method.is_none() || method != self.method {
            return Err(Error::protocol("AUTH needs the authentication method of CONNECT"));
        }
        if auth.reason != Reason::REAUTHENTICATE || std::mem::replace(&mut self.is_renewing, true) {
            return Err(Error::protocol("no such AUTH is due"));
        }
        let token = data.filter(|data| is_jwt(data)).ok_or(REFUSED)?;
        let request = OutsideRequest {
            method: OutsideMethod::Token,
            presented: Presented::new("", None, &token),
            has_password: false,
        };
        Outside::verify(request, client, None, cx.io);
        Ok(())
    }

    /// Takes the verdict on that token. Returns the grant that the shard is to get.
    pub(super) fn verified(
        &mut self,
        verdict: Verdict,
        account: &str,
        cx: &mut Context<'_, '_>,
    ) -> Result<LoginGrant, Error> {
        let verified = verdict.map_err(|condition| match condition {
            Condition::TemporaryAuthFailure => UNDECIDED,
            _ => REFUSED,
        })?;
        let refusal = (verified.admission.account != account).then_some(Refusal::OtherAccount);
        cx.io.out.push(Output::Judged(Box::new(Judged {
            method: OutsideMethod::Token,
            account: verified.admission.account,
            refusal,
        })));
        if refusal.is_some() {
            return Err(REFUSED);
        }
        self.expiry = Expiry::after(verified.lifetime, cx.io.elapsed);
        Ok(verified.grant)
    }

    /// The shard has committed the new grant: the client is told.
    pub(super) fn renewed(&mut self, cx: &mut Context<'_, '_>) {
        self.is_renewing = false;
        let method = self
            .method
            .as_deref()
            .map(|name| Property::AuthenticationMethod(name.into()));
        cx.write(&Packet::Auth(Outcome {
            reason: Reason::SUCCESS,
            properties: Properties::from_iter(method),
        }));
    }
}
