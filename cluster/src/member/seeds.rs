//! Seeds of a member: a node that is in a cluster already is let into no other, so its seeds should be of its own.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{StreamExt as _, stream::FuturesUnordered};
use tokio::time::sleep;

use super::{Inner, Member};
use crate::transport::{CallError, RefusalReason};

/// How long a seed may take to answer.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// How often seeds are asked that are not known to be of this cluster.
const ASK_EVERY: Duration = Duration::from_secs(30);

/// Seeds that belong to another cluster: addresses, each with a sentence that says to which.
pub type ForeignSeeds = BTreeMap<String, String>;

/// Whose a seed is.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Whose {
    /// It is of this cluster, or waits to be let into it.
    Ours,
    /// It is of another one: a sentence.
    Foreign(String),
    /// It is this node itself, or nobody answers.
    Unknown,
}

/// Asks seeds to which cluster they belong, now and then, until each is known to be of this one.
pub(super) async fn run(inner: Arc<Inner>) {
    let mut maps = inner.map.subscribe();
    // It fails only when the node is stopped.
    if maps.wait_for(Option::is_some).await.is_err() {
        return;
    }
    let mut open = inner.options.seeds.clone();
    open.retain(|seed| *seed != inner.options.me.address);
    while !open.is_empty() {
        let asked = open.iter().map(|seed| ask(&inner, seed));
        let answers = futures::future::join_all(asked).await;
        inner.foreign_seeds.send_if_modified(|known| {
            let before = known.clone();
            for (seed, whose) in open.iter().zip(&answers) {
                match whose {
                    Whose::Ours => drop(known.remove(seed)),
                    Whose::Foreign(sentence) => drop(known.insert(seed.clone(), sentence.clone())),
                    Whose::Unknown => {}
                }
            }
            *known != before
        });
        let mut answers = answers.iter();
        open.retain(|_| answers.next() != Some(&Whose::Ours));
        sleep(ASK_EVERY).await;
    }
}

async fn ask(inner: &Inner, seed: &str) -> Whose {
    let Ok(transport) = inner.transport() else {
        return Whose::Unknown;
    };
    // Whose it is, both sides say before anything is asked; what is asked does not matter.
    match transport.call_address(seed, Bytes::new(), CALL_TIMEOUT).await {
        Err(CallError::Refused(refusal)) => match refusal.reason {
            RefusalReason::ClusterId | RefusalReason::ClusterName => Whose::Foreign(refusal.sentence),
            _ => Whose::Unknown,
        },
        Ok(_) | Err(CallError::Failed(_) | CallError::Busy) => Whose::Ours,
        Err(_) => Whose::Unknown,
    }
}

impl Member {
    /// Why this node would be alone in spite of its seeds: no other member of its cluster is reached, and a seed that
    /// is belongs to another cluster. A sentence; `None` as soon as one is found that does not. To be asked when the
    /// map is there; takes some seconds at most.
    pub async fn is_elsewhere(&self) -> Option<String> {
        let inner = &self.0.inner;
        let others = inner.options.seeds.iter();
        let others = others.filter(|seed| **seed != inner.options.me.address);
        let mut asked: FuturesUnordered<_> = others.map(|seed| ask(inner, seed)).collect();
        let mut foreign = None;
        while let Some(whose) = asked.next().await {
            match whose {
                Whose::Ours => return None,
                Whose::Foreign(sentence) => foreign = Some(sentence),
                Whose::Unknown => {}
            }
        }
        let map = inner.map.borrow().clone();
        let reached = map.is_some_and(|map| map.members().any(|(node, _)| self.connected(node).is_some()));
        foreign.filter(|_| !reached)
    }

    /// Seeds that belong to another cluster, as far as they have answered.
    pub fn foreign_seeds(&self) -> ForeignSeeds {
        self.0.foreign_seeds.borrow().clone()
    }
}
