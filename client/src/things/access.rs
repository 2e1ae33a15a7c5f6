//! Access decisions of the provisioning service (XEP-0324), and their cache.
//!
//! The service can say two more things about a decision. With `once='true'` it has counted one use, so the decision
//! serves one request. With `contract` a contract has made it, which can end at any time, so it is not kept for an
//! outage.

use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

use heronry_xmpp::{
    jid::{BareJid, Jid},
    stanza::{Condition, ErrorType, Stanza, StanzaError},
    xep::iot::{
        self, Generation, NodeRef, Selection,
        provisioning::{Action, Query},
    },
    xml::Element,
};

use crate::{Client, Request, RequestError, SendError};

/// Cached decisions. Full: all are forgotten.
const DECISIONS_MAX: usize = 256;

/// Bytes of a query whose decision is cached; callers choose its size.
const CACHED_QUERY_BYTES_MAX: usize = 2048;

/// An answer of the service.
#[derive(Clone, Debug, Default)]
pub(crate) struct Decision {
    /// The part of the query that is allowed; `None` for a denial.
    pub(crate) allowed: Option<Selection>,
    /// It was counted as one use.
    pub(crate) is_once: bool,
    /// A contract has made it.
    #[cfg_attr(not(feature = "serverless"), allow(dead_code))]
    pub(crate) is_by_contract: bool,
}

/// A thing's connection to its service.
pub(super) struct Access {
    pub(super) client: Client,
    pub(super) service: BareJid,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    decisions: HashMap<Query, Decision>,
    /// How often the cache has been cleared.
    clearings: u64,
    /// The caller whose decision is awaited: a token challenge is passed on to it.
    caller: Option<Jid>,
}

impl Decision {
    /// Sends the service a query.
    pub(crate) async fn ask(client: &Client, service: &BareJid, query: Element) -> Result<Self, RequestError> {
        match client.request(Request::get(query).to(service)).await {
            // No owner allows anything before the thing has registered.
            Err(error) if error.condition() == Some(Condition::RegistrationRequired) => Ok(Self::default()),
            answer => answer?
                .and_then(|answer| Self::parse(&answer).ok())
                .ok_or(RequestError::Malformed),
        }
    }

    fn parse(answer: &Element) -> Result<Self, StanzaError> {
        Ok(Self {
            allowed: Query::parse_decision(answer)?,
            is_once: iot::flag(answer, "once")? == Some(true),
            is_by_contract: answer.attr("contract").is_some(),
        })
    }
}

impl Access {
    pub(super) fn new(client: Client, service: BareJid) -> Self {
        Self {
            client,
            service,
            state: Mutex::default(),
        }
    }

    pub(super) fn is_service(&self, address: &Jid) -> bool {
        address.as_str() == self.service.as_str()
    }

    /// Sends the service an iq set.
    pub(super) async fn tell(&self, payload: Element) -> Result<(), RequestError> {
        let told = self.client.request(Request::set(payload).to(&self.service));
        let told = self.client.unless_away(told).await;
        told.ok_or(RequestError::Disconnected)?.map(drop)
    }

    /// Sends a message. It does not wait for the end of an outage, in which peers are to be served.
    pub(super) async fn send(&self, to: &Jid, message: Stanza) -> Result<(), SendError> {
        if let Some(stream) = self.client.stream_to(to) {
            return stream.send(message).await;
        }
        let sent = self.client.send(message.with_to(to.clone()));
        self.client.unless_away(sent).await.ok_or(SendError::Disconnected)?
    }

    /// The part of a request that is allowed.
    ///
    /// # Errors
    /// `forbidden` when nothing is; of type `wait` when the service does not decide.
    pub(super) async fn check(
        &self,
        caller: &Jid,
        action: Action,
        selection: Selection,
    ) -> Result<Selection, StanzaError> {
        Ok(self.check_counted(caller, action, selection).await?.0)
    }

    /// As [`check`](Self::check); also returns whether that has cost the caller a use.
    pub(super) async fn check_counted(
        &self,
        caller: &Jid,
        action: Action,
        selection: Selection,
    ) -> Result<(Selection, bool), StanzaError> {
        if self.is_service(caller) {
            // The bridge has checked the rights of the real caller.
            return Ok((selection, false));
        }
        let query = Query {
            action,
            caller: caller.to_bare(),
            selection,
        };
        let decision = self.decision(caller, query).await;
        let decision = decision
            .map_err(|error| StanzaError::recipient_unavailable().with_text(format!("no access decision: {error}")))?;
        let mut allowed = decision.allowed.ok_or_else(|| {
            StanzaError::forbidden()
                .with_type(ErrorType::Cancel)
                .with_text("the owner has not allowed this")
        })?;
        if allowed.nodes.is_empty() {
            // The decision is about the thing itself, and its nodes may have other owners.
            allowed.nodes.push(NodeRef::default());
        }
        Ok((allowed, decision.is_once))
    }

    /// §3.5.1. What peers may do in an outage is forgotten too, and asked again.
    pub(super) fn clear_cache(&self) {
        self.forget_decisions();
        self.client.forget_rights_of_peers();
    }

    pub(super) fn forget_decisions(&self) {
        let mut state = self.state();
        state.decisions.clear();
        state.clearings += 1;
    }

    pub(super) fn caller(&self) -> Option<Jid> {
        self.state().caller.clone()
    }

    async fn decision(&self, caller: &Jid, query: Query) -> Result<Decision, RequestError> {
        let of_service = self.client.unless_away(self.decision_of_service(caller, &query)).await;
        self.state().caller = None;
        of_service.unwrap_or_else(|| {
            Ok(Decision {
                allowed: self.client.allowed_in_outage(caller, &query)?,
                ..Decision::default()
            })
        })
    }

    async fn decision_of_service(&self, caller: &Jid, query: &Query) -> Result<Decision, RequestError> {
        if let Some(cached) = self.state().decisions.get(query) {
            return Ok(cached.clone());
        }
        // The service need not clear the cache after each use of a device that knows the attribute.
        let payload = query.to_element(Generation::Xep).with_attr("once", "true");
        self.state().caller = Some(caller.clone());
        loop {
            let clearings = self.state().clearings;
            let decision = Decision::ask(&self.client, &self.service, payload.clone()).await?;
            if decision.is_once {
                // Asking again would cost a second use, and the last use is itself a reason to clear the cache.
                return Ok(decision);
            }
            let mut state = self.state();
            if state.clearings != clearings {
                // A rule has changed meanwhile, and the decision may be older.
                continue;
            }
            if state.decisions.len() >= DECISIONS_MAX {
                state.decisions.clear();
            }
            if payload.to_bytes().len() <= CACHED_QUERY_BYTES_MAX {
                state.decisions.insert(query.clone(), decision.clone());
            }
            return Ok(decision);
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
