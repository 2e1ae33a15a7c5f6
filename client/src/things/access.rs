//! Access decisions of the provisioning service (XEP-0324), and their cache.

use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

use heronry_xmpp::{
    jid::{BareJid, Jid},
    stanza::{Condition, ErrorType, StanzaError},
    xep::iot::{
        Generation, NodeRef, Selection,
        provisioning::{Action, Query},
    },
    xml::Element,
};

use crate::{Client, Request, RequestError};

/// Cached decisions. Full: all are forgotten.
const DECISIONS_MAX: usize = 256;

/// Bytes of a query whose decision is cached; callers choose its size.
const CACHED_QUERY_BYTES_MAX: usize = 2048;

/// A thing's connection to its service.
pub(super) struct Access {
    pub(super) client: Client,
    pub(super) service: BareJid,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    decisions: HashMap<Query, Option<Selection>>,
    /// How often the cache has been cleared.
    clearings: u64,
    /// The caller whose decision is awaited: a token challenge is passed on to it.
    caller: Option<Jid>,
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
        self.client
            .request(Request::set(payload).to(&self.service))
            .await
            .map(drop)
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
        if self.is_service(caller) {
            // The bridge has checked the rights of the real caller.
            return Ok(selection);
        }
        let query = Query {
            action,
            caller: caller.to_bare(),
            selection,
        };
        match self.decision(caller, query).await {
            // The decision is about the thing itself, and its nodes may have other owners.
            Ok(Some(allowed)) if allowed.nodes.is_empty() => Ok(Selection {
                nodes: vec![NodeRef::default()],
                ..allowed
            }),
            Ok(Some(allowed)) => Ok(allowed),
            Ok(None) => Err(StanzaError::forbidden()
                .with_type(ErrorType::Cancel)
                .with_text("the owner has not allowed this")),
            Err(error) => Err(StanzaError::recipient_unavailable().with_text(format!("no access decision: {error}"))),
        }
    }

    /// §3.5.1.
    pub(super) fn clear_cache(&self) {
        let mut state = self.state();
        state.decisions.clear();
        state.clearings += 1;
    }

    pub(super) fn caller(&self) -> Option<Jid> {
        self.state().caller.clone()
    }

    async fn decision(&self, caller: &Jid, query: Query) -> Result<Option<Selection>, RequestError> {
        if let Some(cached) = self.state().decisions.get(&query) {
            return Ok(cached.clone());
        }
        let payload = query.to_element(Generation::Xep);
        loop {
            let clearings = self.state().clearings;
            self.state().caller = Some(caller.clone());
            let answer = self
                .client
                .request(Request::get(payload.clone()).to(&self.service))
                .await;
            let mut state = self.state();
            state.caller = None;
            if matches!(&answer, Err(RequestError::Refused(error)) if error.condition == Condition::RegistrationRequired)
            {
                // No owner allows anything before the thing has registered.
                return Ok(None);
            }
            let decision = answer?
                .and_then(|answer| Query::parse_decision(&answer).ok())
                .ok_or(RequestError::Malformed)?;
            if state.clearings != clearings {
                // A rule has changed meanwhile, and the decision may be older.
                continue;
            }
            if state.decisions.len() >= DECISIONS_MAX {
                state.decisions.clear();
            }
            if payload.to_bytes().len() <= CACHED_QUERY_BYTES_MAX {
                state.decisions.insert(query, decision.clone());
            }
            return Ok(decision);
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
