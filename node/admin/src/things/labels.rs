//! Labels that are taken. A claim gets the first unclaimed thing with its label, so no second one is registered.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::future::try_join_all;
use heronry_broker::browse::{Browse, LABELS_MAX, Labelled, Labels};
use heronry_node_control::{ShardOfMap, Target};
use heronry_xmpp::jid::BareJid;
use tonic::{Code, Status};

use crate::service::AdminService;

/// By [label](heronry_broker::things::label_term): the line that has it, and the thing that is to get it.
pub(super) type WantedLabels = BTreeMap<Bytes, (u64, BareJid)>;

impl AdminService {
    /// The lines whose label another unclaimed thing has, each with a sentence. Below feature level 30 there are none.
    pub(super) async fn taken_labels(&self, wanted: &WantedLabels) -> Result<BTreeMap<u64, String>, Status> {
        let (terms, mut taken) = (Vec::from_iter(wanted.keys().cloned()), BTreeMap::new());
        for terms in terms.chunks(LABELS_MAX) {
            let request = Browse::Labels(Labels { terms: terms.to_vec() });
            let ask = |shard: ShardOfMap| self.browse_patiently(Target::OfMap(shard), request.clone());
            let found = match self.on_all_shards(|all| try_join_all(all.into_iter().map(ask))).await {
                Err(refusal) if refusal.code() == Code::FailedPrecondition => break,
                found => found?,
            };
            for Labelled { term, name } in found.into_iter().flatten().flat_map(|found| found.labelled) {
                if let Some((line, account)) = wanted.get(&term)
                    && (name.address != account.as_str() || !name.node.is_device())
                {
                    let other = name.address;
                    taken.insert(
                        *line,
                        format!("the unclaimed thing {other} has the same tags, so one label would claim either"),
                    );
                }
            }
        }
        Ok(taken)
    }
}
