//! Tokens (XEP-0324 §3.1.3): short names of certificates. A token is no secret: each use is proven with the
//! certificate's private key.

use std::convert::Infallible;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD as BASE64, URL_SAFE_NO_PAD as BASE64_URL};
use rsa::pkcs8::DecodePublicKey;
use rsa::rand_core::{TryCryptoRng, TryRng, utils};
use rsa::traits::PublicKeyParts;
use sha2::{Digest, Sha256};

use super::{contracts, rules};
use crate::calls::{CallRow, Purpose};
use crate::evaluation::{Evaluation, Reply};
use crate::index::{By, IndexTerm};
use crate::route::{Request, Route};
use crate::row::Row;
use crate::{Limits, Result};
use heronry_broker_engine::engine::Config;
use heronry_broker_engine::rows::{Quota, at_most};
use heronry_broker_engine::tables::Table;
use heronry_rows::Key;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::random::Random;
use heronry_xmpp::stanza::{IqType, Stanza, StanzaError};
use heronry_xmpp::xep::iot::{self, Interface};
use heronry_xmpp::xml::Element;

/// §3.1.3.1: at least a minute.
const APPLICATION_LIFETIME: Duration = Duration::from_secs(120);

/// Each rule for a token has a copy of its certificate.
const CERTIFICATE_BYTES_MAX: usize = 4096;

/// What challenges have shown about the tokens of one request, and what the trust provider has said about its contracts.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Proofs {
    #[prost(string, repeated, tag = "1")]
    pub(super) proven: Vec<String>,
    /// While a challenge is under way, its token is the last of these.
    #[prost(string, repeated, tag = "2")]
    pub(super) failed: Vec<String>,
    /// The contract that allows it. As the next two, not below feature level 17.
    #[prost(message, optional, tag = "3")]
    pub(crate) contract: Option<contracts::Chosen>,
    /// The contracts that have counted it as a use.
    #[prost(string, repeated, tag = "4")]
    pub(super) counted: Vec<String>,
    /// Those that cannot.
    #[prost(string, repeated, tag = "5")]
    pub(super) refused: Vec<String>,
    /// The roles of its session, if they are not those of its account's last login. Not below feature level 23.
    #[prost(message, optional, tag = "6")]
    pub(super) session: Option<heronry_broker_engine::policy::HeldRoles>,
    /// Nobody has checked its session, and that is not known: any session of the account may be the caller.
    #[prost(bool, tag = "7")]
    pub(crate) is_of_any_session: bool,
}

/// A token, by its text; or an application for one, by its sequence number.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct TokenRow {
    /// DER.
    #[prost(bytes = "vec", tag = "1")]
    certificate: Vec<u8>,
    /// Empty in an application.
    #[prost(string, tag = "2")]
    token: String,
    /// The digest of the answer to an application's challenge.
    #[prost(bytes = "vec", tag = "3")]
    expected: Vec<u8>,
    /// When the application or the certificate expires.
    #[prost(uint64, tag = "4")]
    deadline: u64,
}

impl Row for TokenRow {
    const TABLE: Table = Table::ThingToken;

    fn terms(&self, _: &BareJid) -> Vec<IndexTerm> {
        let issued = (!self.token.is_empty()).then(|| term(&self.token));
        issued.into_iter().chain([IndexTerm::deadline(self.deadline)]).collect()
    }

    fn quota(&self, limits: &Limits) -> Option<Quota> {
        Some(Quota::new(
            "tokens of one account",
            [u8::from(self.token.is_empty())],
            limits.tokens_max,
        ))
    }
}

pub(crate) fn term(token: &str) -> IndexTerm {
    IndexTerm::new(By::Token).text(token)
}

/// `<getToken/>`: the answer is a challenge.
pub(crate) fn apply(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    let certificate = binary(&request.payload)?;
    at_most(CERTIFICATE_BYTES_MAX, "bytes in a certificate", certificate.len())?;
    let (challenge, expected) = encrypted_secret(cx, &certificate)?;
    let number = (cx.now % (1 << 31)).to_string();
    let application = TokenRow {
        certificate,
        token: String::new(),
        expected,
        deadline: cx.after(APPLICATION_LIFETIME),
    };
    cx.store(&number, &application)?;
    let reply = request.element("getTokenChallenge").with_attr("seqnr", number);
    Ok(Reply::With(reply.with_text(challenge)))
}

/// `<getTokenChallengeResponse/>`. A certificate always gets the same token, so rules outlive a holder that forgets it.
pub(crate) fn issue(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    let key = cx.key::<TokenRow>(iot::required(&request.payload, "seqnr")?);
    let application = cx.get::<TokenRow>(&key)?.filter(|row| row.token.is_empty());
    let TokenRow {
        certificate, expected, ..
    } = application.ok_or_else(StanzaError::item_not_found)?;
    cx.delete::<TokenRow>(&key)?;
    if !proves(&request.payload, &expected) {
        return Ok(Reply::Refused(iot::malformed(
            "the response does not match the challenge",
        )));
    }
    let digest = BASE64_URL.encode(Sha256::digest(&certificate));
    let token = format!("{}:{digest}", request.to.domain());
    let (_, deadline) = public_key(&certificate, cx.now)?;
    let row = TokenRow {
        certificate,
        token,
        expected: Vec::new(),
        deadline,
    };
    cx.store(&row.token, &row)?;
    Ok(Reply::With(
        request.element("getTokenResponse").with_attr("token", row.token),
    ))
}

/// `<getCertificate/>`.
pub(crate) fn certificate(cx: &mut Evaluation<'_>, request: &Request, key: &Key) -> Result<Option<Element>> {
    Ok(cx
        .get::<TokenRow>(key)?
        .map(|row| request.element("certificate").with_text(BASE64.encode(row.certificate))))
}

/// §3.1.3.2: challenges the sender of a request, which passes the challenge on when the token came from another.
pub(super) fn challenge(cx: &mut Evaluation<'_>, request: &Request, token: &str, certificate: &[u8]) -> Result<()> {
    cx.proofs.failed.push(token.to_owned());
    let Ok((challenge, expected)) = encrypted_secret(cx, certificate) else {
        // The certificate has expired.
        let reply = evaluate_again(cx, request);
        cx.reply(request, reply);
        return Ok(());
    };
    let mut call = CallRow::new(cx, Purpose::Challenge, request)?;
    call.expected = expected;
    call.store(cx)?;
    let payload = request
        .generation
        .element(Interface::Tokens, "tokenChallenge")
        .with_attr("token", token)
        .with_text(challenge);
    let stanza = Stanza::iq(IqType::Get, call.id(), Some(&payload));
    cx.caused
        .stanzas
        .push(stanza.with_from(request.to.clone()).with_to(request.from.clone()));
    Ok(())
}

/// A challenge is answered, or was not in time: the request is decided with its token, or without.
pub(crate) fn conclude(
    cx: &mut Evaluation<'_>,
    call: &CallRow,
    request: &Request,
    answer: Option<&Request>,
) -> Result<()> {
    if answer.is_some_and(|answer| proves(&answer.payload, &call.expected)) {
        cx.proofs.proven.extend(cx.proofs.failed.pop());
    }
    let reply = evaluate_again(cx, request);
    cx.reply(request, reply);
    call.end(cx)
}

/// The things service of a partner, if a token is of that one. §3.1.3: a token begins with the address of its issuer.
pub(super) fn partner_of(config: &Config, request: &Request, token: &str) -> Option<BareJid> {
    let issuer = BareJid::parse(token.split_once(':')?.0)
        .ok()
        .filter(|issuer| issuer.local().is_none())?;
    let domain = issuer.domain().split_once('.')?.1;
    (config.trust.lists_partner(domain) && !config.serves(domain) && domain != request.domain()).then_some(issuer)
}

/// Asks a partner for the certificate of its token, which a rule is to allow.
pub(super) fn ask_partner(
    cx: &mut Evaluation<'_>,
    request: &Request,
    partner: BareJid,
    look_up: &Element,
) -> Result<()> {
    if cx.engine.feature_level() < heronry_broker_engine::levels::TRUST {
        return Err(StanzaError::service_unavailable().with_text("tokens of partners need feature level 17"));
    }
    let twin = BareJid::new(cx.home.local(), request.to.domain()).map_err(|_| StanzaError::jid_malformed())?;
    let mut call = CallRow::new(cx, Purpose::Certificate, request)?;
    call.expected = partner.as_str().into();
    call.store(cx)?;
    let stanza = Stanza::iq(IqType::Get, call.id(), Some(look_up));
    cx.caused.stanzas.push(stanza.with_from(twin).with_to(partner));
    Ok(())
}

/// The partner has answered, or has not in time: the rule is set with its certificate, or refused.
pub(crate) fn partner_answered(
    cx: &mut Evaluation<'_>,
    call: &CallRow,
    request: &Request,
    answer: Option<&Request>,
) -> Result<Reply> {
    let partner = String::from_utf8_lossy(&call.expected);
    let silent = || StanzaError::remote_server_timeout().with_text(format!("{partner} has not answered"));
    let answer = answer.ok_or_else(silent)?;
    if let Some(error) = answer.stanza.stanza_error() {
        let text = format!(
            "{partner} gives no certificate for this token: {}",
            error.condition.name()
        );
        return Err(error.with_text(text));
    }
    let certificate = binary(&answer.payload)?;
    at_most(CERTIFICATE_BYTES_MAX, "bytes in a certificate", certificate.len())?;
    public_key(&certificate, cx.now)?;
    let reply = rules::set_with(cx, request, Some(certificate));
    reply.inspect_err(|_| cx.start_over())
}

/// The base64 text of an element; white space is ignored.
pub(crate) fn binary(element: &Element) -> Result<Vec<u8>> {
    let text: String = element.text().split_ascii_whitespace().collect();
    BASE64
        .decode(text)
        .map_err(|_| iot::malformed(format!("the text of <{}/> is not base64", element.name())))
}

/// Evaluates a request that has waited. That may start over, so nothing is written before.
pub(super) fn evaluate_again(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    let reply = request.route(cx.engine.config()).and_then(|route| match route {
        Route::Home(_, handler) => contracts::counting(cx, request, handler),
        _ => Err(StanzaError::internal_server_error()),
    });
    reply.inspect_err(|_| cx.start_over())
}

fn proves(response: &Element, expected: &[u8]) -> bool {
    binary(response).is_ok_and(|secret| Sha256::digest(secret)[..] == *expected)
}

/// A random secret for the holder of a certificate, in base64 (RSA-OAEP with SHA-1, as clients expect), and its digest.
fn encrypted_secret(cx: &mut Evaluation<'_>, certificate: &[u8]) -> Result<(String, Vec<u8>)> {
    let (key, _) = public_key(certificate, cx.now)?;
    let mut secret = [0; 32];
    cx.random.fill(&mut secret);
    let encrypted = key.oaep_encrypt_with_rng::<sha1::Sha1, _>(&mut Padding(&mut *cx.random), &secret);
    let encrypted = encrypted.map_err(|_| iot::malformed("the key of the certificate cannot encrypt"))?;
    Ok((BASE64.encode(encrypted), Sha256::digest(secret).to_vec()))
}

/// The key of a certificate that is valid at this time, and when it expires. Its issuer does not matter: an owner
/// trusts the key.
fn public_key(certificate: &[u8], now: u64) -> Result<(rsa::PublicKey, u64)> {
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate)
        .map_err(|_| iot::malformed("this is no X.509 certificate in DER"))?;
    let validity = certificate.validity();
    let [from, until] = [validity.not_before, validity.not_after]
        .map(|time| u64::try_from(time.timestamp()).unwrap_or(0).saturating_mul(1_000_000));
    if !(from..until).contains(&now) {
        return Err(StanzaError::not_acceptable().with_text("the certificate has expired, or is not valid yet"));
    }
    match rsa::PublicKey::from_public_key_der(certificate.public_key().raw) {
        Ok(key) if (256..=512).contains(&key.size()) => Ok((key, until)),
        _ => Err(StanzaError::not_acceptable().with_text("the certificate needs an RSA key of 2048 to 4096 bits")),
    }
}

/// The shard's randomness, for OAEP.
struct Padding<'a>(&'a mut dyn Random);

impl TryRng for Padding<'_> {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> std::result::Result<u32, Infallible> {
        utils::next_word_via_fill(self)
    }

    fn try_next_u64(&mut self) -> std::result::Result<u64, Infallible> {
        utils::next_word_via_fill(self)
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> std::result::Result<(), Infallible> {
        self.0.fill(bytes);
        Ok(())
    }
}

impl TryCryptoRng for Padding<'_> {}
