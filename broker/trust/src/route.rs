//! Routing at a provider: the function for each stanza, and for each deadline.

use std::sync::Arc;

use super::contracts::{self, ContractRow};
use super::evaluation::{Asker, Evaluation, Kind as RowKind};
use super::identities::{self, IdentityRow};
use super::waiting::{self, Findings, WaitingRow};
use super::{Result, keys, proposals, relying, signing, templates, uses};
use heronry_broker_engine::engine::account::ping;
use heronry_broker_engine::rows::at_most;
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xep::disco;
use heronry_xmpp::xep::trust::requests::{Compromised, End, Sign};
use heronry_xmpp::xep::trust::{self, Changed, NS, Request};
use heronry_xmpp::xml::Element;

/// Requests that give or take rights. Each may be evaluated again, and then waits for all shards again.
const ABOUT_RIGHTS: [&str; 3] = [Sign::NAME, End::NAME, Compromised::NAME];

/// How a stanza is answered.
pub(super) enum Reply {
    Now(Stanza),
    /// When all shards know of the rights that it has given or taken.
    WhenKnown(Stanza),
    /// By a later evaluation, or not at all.
    Later,
}

/// Evaluates a stanza for the provider.
pub(super) fn evaluate(cx: &mut Evaluation<'_>, stanza: &Arc<Stanza>, findings: Findings) -> Result<Reply> {
    let from = stanza.from.as_ref().ok_or_else(StanzaError::bad_request)?;
    let account = from.to_bare();
    if !stanza.kind.is_request() {
        return hear(cx, stanza, &account).map(|()| Reply::Later);
    }
    if cx.engine.is_departing(account.as_str()) {
        // Rows still take it for the removed account that had its address.
        return Err(StanzaError::recipient_unavailable());
    }
    let payload = stanza.payload_element().map_err(|_| StanzaError::bad_request())?;
    if payload.ns() != NS {
        return describe(stanza, &payload).map(Reply::Now);
    }
    at_most(cx.limits.document_bytes_max, "bytes in a request", payload.text().len())?;
    let is_operator = cx.engine.config().is_operator(from) && from.domain() == cx.domain;
    let asker = Asker {
        request: Arc::clone(stanza),
        account,
        is_operator,
        findings,
    };
    let Some(answer) = dispatch(cx, &asker, &payload)? else {
        return Ok(Reply::Later);
    };
    Ok(match ABOUT_RIGHTS.contains(&payload.name()) {
        true => Reply::WhenKnown(stanza.result(Some(&answer))),
        false => Reply::Now(stanza.result(Some(&answer))),
    })
}

/// Does what a deadline is for. `name` is a kind of row and the name of one.
pub(super) fn meet(cx: &mut Evaluation<'_>, name: &[u8]) -> Result<()> {
    let (kind, name) = name.split_first().ok_or_else(StanzaError::internal_server_error)?;
    let (is, name) = (|of: RowKind| *kind == of as u8, &*String::from_utf8_lossy(name));
    let gone = StanzaError::item_not_found;
    if is(RowKind::Identity) {
        let row = cx.get::<IdentityRow>(name)?.ok_or_else(gone)?;
        return identities::due(cx, row);
    }
    if is(RowKind::Waiting) {
        let row = cx.get::<WaitingRow>(name)?.ok_or_else(gone)?;
        return waiting::due(cx, row);
    }
    match cx.get::<ContractRow>(name)? {
        Some(row) if is(RowKind::Restored) => contracts::restored(cx, &row),
        Some(row) => contracts::due(cx, row),
        None => Ok(()),
    }
}

/// The result's payload; `None` if the request waits.
fn dispatch(cx: &mut Evaluation<'_>, asker: &Asker, payload: &Element) -> Result<Option<Element>> {
    macro_rules! requests {
        (at once: $($now:path),*; may wait: $($later:path),*;) => {
            $(if let Some(request) = read($now, asker, payload)? {
                return $now(cx, asker, request).map(|answer| Some(trust::element(payload.name(), &answer)));
            })*
            $(if let Some(request) = read($later, asker, payload)? {
                return $later(cx, asker, request).map(|answer| Some(trust::element(payload.name(), &answer?)));
            })*
        };
    }
    requests! {
        at once:
            keys::get, keys::rotate,
            identities::get, identities::list, identities::approve, identities::reject, identities::obsolete,
            identities::show, identities::verify,
            templates::put, templates::delete, templates::list,
            contracts::get, contracts::list, contracts::end, uses::statement;
        may wait:
            identities::apply, identities::compromised, proposals::propose, signing::sign;
    }
    Err(StanzaError::feature_not_implemented().with_text(format!("there is no request <{}/>", payload.name())))
}

/// The request in a payload, if it is of the kind that this function takes.
fn read<R: Request, A>(
    _: fn(&mut Evaluation<'_>, &Asker, R) -> Result<A>,
    asker: &Asker,
    payload: &Element,
) -> Result<Option<R>> {
    if payload.name() != R::NAME {
        return Ok(None);
    }
    match asker.request.kind == Kind::Iq(R::TYPE) {
        true => trust::content(payload).map(Some),
        false => Err(StanzaError::bad_request().with_text(format!("<{}/> needs an iq {}", R::NAME, R::TYPE.as_str()))),
    }
}

/// Takes what another provider says about an identity: an answer, or a message.
fn hear(cx: &mut Evaluation<'_>, stanza: &Stanza, from: &heronry_xmpp::jid::BareJid) -> Result<()> {
    if stanza.kind.is_iq() {
        let content = || trust::content(&stanza.payload_element().map_err(|_| StanzaError::bad_request())?);
        let (id, answer) = (
            stanza.id.as_deref().unwrap_or_default(),
            stanza.stanza_error().map_or_else(content, Err),
        );
        return match trust::domain_of_id(id) {
            Some(_) => relying::answered(cx, from, id, answer),
            None => waiting::answered(cx, from, id, answer),
        };
    }
    let message = stanza.root_element().ok().filter(|_| !stanza.kind.is_error());
    match message
        .as_ref()
        .and_then(|message| message.child(Changed::NAME, NS))
        .map(trust::content)
    {
        Some(Ok(Changed::Identity { id, status })) => relying::learn(cx, from, &id, status),
        _ => Ok(()),
    }
}

/// XEP-0030 and XEP-0199.
fn describe(request: &Stanza, payload: &Element) -> Result<Stanza> {
    let element = |name| Element::new(name, payload.ns().to_owned());
    let result = match (payload.name(), payload.ns(), payload.attr("node")) {
        _ if request.kind != Kind::Iq(IqType::Get) => return Err(StanzaError::service_unavailable()),
        ("ping", ping::NS, _) => None,
        ("query", disco::NS_INFO | disco::NS_ITEMS, Some(_)) => return Err(StanzaError::item_not_found()),
        ("query", disco::NS_ITEMS, None) => Some(element("query")),
        ("query", disco::NS_INFO, None) => {
            let identity = element("identity")
                .with_attr("category", "component")
                .with_attr("type", "generic");
            let features =
                [disco::NS_INFO, disco::NS_ITEMS, NS, ping::NS].map(|var| element("feature").with_attr("var", var));
            Some(
                element("query")
                    .with_child(identity.with_attr("name", "Trust provider"))
                    .with_children(features),
            )
        }
        _ => return Err(StanzaError::service_unavailable()),
    };
    Ok(request.result(result.as_ref()))
}
