//! Mirrors: a partner's Objects become topics here, and topics here are written to the partner.
//!
//! A mirror only calls out, so it works behind a firewall. The partner reaches it by piggy-backing.

use std::{collections::VecDeque, sync::Arc};

use heronry_gateway::{Credentials, Error, ErrorKind, Session, Store};
use serde::{Deserialize, Serialize};
use tokio::{sync::Mutex, time::sleep};

use super::Partner;
use crate::{
    envelope::{Envelope, Interval, Msg, Outcome, Request, Ttl, Verb, outcomes_of},
    node::Node,
    odf::{Path, Tree},
    subscription::{Subscription, Updates},
    topics,
};

/// Piggy-backed requests that are answered in a row. The partner has to repeat further ones.
const DIALOGUE_MAX: usize = 256;

const IMPORT: &str = "import";
const EXPORT: &str = "export";

struct Mirror {
    node: Arc<Node>,
    partner: Arc<Partner>,
    session: Session,
    state: Store,
    /// Held from a request until the last answer to what was piggy-backed on it, because the partner may match answers
    /// by order.
    turn: Mutex<()>,
}

/// Our subscription at the partner.
#[derive(Serialize, Deserialize)]
struct Import {
    id: String,
    url: String,
    paths: Vec<Path>,
}

/// Each mirror runs in one process of the cluster.
pub(crate) fn start_mirrors(node: &Arc<Node>) {
    for partner in node
        .partners
        .iter()
        .filter(|partner| partner.import.len() + partner.export.len() > 0)
    {
        let (name, shared) = (
            format!("omi/partners/{}", partner.name),
            (node.clone(), partner.clone()),
        );
        node.gateway.singleton(&name.clone(), move || {
            Mirror::run(shared.0.clone(), shared.1.clone(), name.clone())
        });
    }
}

impl Mirror {
    async fn run(node: Arc<Node>, partner: Arc<Partner>, name: String) -> Result<(), Error> {
        let credentials = Credentials::password(&partner.account.user, &partner.account.password);
        let session = node.gateway.login(&credentials, None).await?;
        let state = node.gateway.store(&name).of(session.account());
        let mirror = Self {
            node,
            partner,
            session,
            state,
            turn: Mutex::default(),
        };
        tokio::select! {
            failed = mirror.keep_importing(), if !mirror.partner.import.is_empty() => failed,
            failed = mirror.export(), if !mirror.partner.export.is_empty() => failed,
            () = mirror.session.closed() => Err(Error::new(ErrorKind::Unavailable, "the mirror's session has ended")),
        }
    }

    /// A failed import is retried here, so that it does not hold up the export.
    async fn keep_importing(&self) -> Result<(), Error> {
        let mut last = Ok(());
        loop {
            let result = self.import().await;
            if let (Err(error), true) = (&result, result != last) {
                tracing::warn!(partner = self.partner.name, %error, "the import from an O-MI partner fails; retrying");
            }
            last = result;
            sleep(self.partner.poll_interval).await;
        }
    }

    /// Polls our subscription, or makes it.
    async fn import(&self) -> Result<(), Error> {
        let stored = self.state.get::<Import>(IMPORT).await?.map(|record| record.value);
        let Some(Import { id, paths, .. }) = stored.filter(|import| import.url == self.partner.url) else {
            return self.subscribe().await;
        };
        let verb = if paths == self.partner.import {
            Verb::Read
        } else {
            Verb::Cancel
        };
        let outcomes = self.ask(Ttl::Connection, Request::about(verb, &id)).await?;
        if verb == Verb::Cancel || outcomes.first().is_some_and(|outcome| outcome.code == 404) {
            return self.state.delete(IMPORT).await.map(drop);
        }
        self.store_all(outcomes).await
    }

    /// Subscribes, and then reads the current values.
    async fn subscribe(&self) -> Result<(), Error> {
        let paths = self.partner.import.clone();
        let read = Request::new(Verb::Read, paths.iter().cloned().collect());
        let outcomes = self
            .ask(
                Ttl::Forever,
                Request {
                    interval: Some(Interval::Event),
                    ..read.clone()
                },
            )
            .await?;
        let first = outcomes.into_iter().next().unwrap_or_default();
        first.check()?;
        let id = first
            .id
            .ok_or_else(|| Error::new(ErrorKind::Unavailable, "the subscription has got no requestID"))?;
        self.state
            .put(
                IMPORT,
                &Import {
                    id,
                    url: self.partner.url.clone(),
                    paths,
                },
            )
            .await?;
        self.store_all(self.ask(Ttl::Connection, read).await?).await
    }

    async fn store_all(&self, outcomes: Vec<Outcome>) -> Result<(), Error> {
        for outcome in outcomes {
            outcome.check()?;
            if let Some(Msg::Odf(tree)) = &outcome.msg {
                self.store(tree).await?.iter().try_for_each(Outcome::check)?;
            }
        }
        Ok(())
    }

    /// Publishes the values of imported paths, and nothing else that the partner has sent.
    async fn store(&self, tree: &Tree) -> Result<Vec<Outcome>, Error> {
        let imported = tree
            .iter()
            .filter(|(path, entry)| !entry.values.is_empty() && is_within(path, &self.partner.import));
        let tree = imported
            .map(|(path, entry)| (self.partner.prefix.join(path), entry.clone()))
            .collect();
        topics::write(&self.session, &tree).await
    }

    /// After an error it starts again behind the last value that the partner has acknowledged.
    async fn export(&self) -> Result<(), Error> {
        let saved = self.state.get::<Subscription>(EXPORT).await?.map(|record| record.value);
        let state = Subscription::backlog(self.partner.export.clone(), saved);
        let mut updates = Updates::new(self.session.clone(), state, self.node.config.rescan_interval);
        loop {
            let write = Request::new(Verb::Write, updates.next().await?);
            match self
                .ask(Ttl::Connection, write)
                .await?
                .iter()
                .try_for_each(Outcome::check)
            {
                Err(error) if matches!(error.kind, ErrorKind::BadRequest | ErrorKind::TooLarge) => {
                    tracing::warn!(partner = self.partner.name, %error, "an O-MI partner refuses values; skipping them");
                }
                result => result?,
            }
            self.state.put(EXPORT, &updates.state).await?;
        }
    }

    /// Sends a request, and answers what the partner piggy-backs.
    async fn ask(&self, ttl: Ttl, request: Request) -> Result<Vec<Outcome>, Error> {
        let _turn = self.turn.lock().await;
        let outcomes = self.send(Envelope::request(self.partner.dialect, ttl, request)).await?;
        if let Err(error) = self.converse(outcomes.clone()).await {
            tracing::warn!(partner = self.partner.name, %error, "a request of an O-MI partner cannot be answered");
        }
        Ok(outcomes)
    }

    async fn converse(&self, outcomes: Vec<Outcome>) -> Result<(), Error> {
        let mut unread = VecDeque::from(outcomes);
        for _ in 0..DIALOGUE_MAX {
            unread.retain(|outcome| outcome.piggyback.is_some());
            let Some(Outcome {
                id,
                piggyback: Some(envelope),
                ..
            }) = unread.pop_front()
            else {
                break;
            };
            let mut answers = Vec::new();
            for request in envelope.requests() {
                let outcomes = outcomes_of(self.serve(request).await);
                answers.extend(outcomes.into_iter().map(|outcome| Outcome {
                    id: id.clone(),
                    ..outcome
                }));
            }
            unread.extend(self.send(Envelope::response(self.partner.dialect, answers)).await?);
        }
        Ok(())
    }

    async fn serve(&self, request: &Request) -> Result<Vec<Outcome>, Error> {
        let tree = request.tree()?;
        let is_in = |paths: &[Path]| tree.leaves().iter().all(|leaf| is_within(leaf, paths));
        match request.verb {
            Verb::Read if request.interval.is_none() && is_in(&self.partner.export) => {
                topics::read(&self.session, tree, request.query).await
            }
            Verb::Write if is_in(&self.partner.import) => self.store(tree).await,
            _ => Err(Error::new(
                ErrorKind::Forbidden,
                "a partner may read what is exported and write what is imported",
            )),
        }
    }

    async fn send(&self, envelope: Envelope) -> Result<Vec<Outcome>, Error> {
        let login = Some(&self.partner.login).filter(|login| !login.password.is_empty());
        self.partner.exchange(&self.node.gateway, login, envelope).await
    }
}

fn is_within(path: &Path, allowed: &[Path]) -> bool {
    allowed.iter().any(|allowed| allowed.contains(path))
}
