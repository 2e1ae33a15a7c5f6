//! Labels: what finds the thing that some tags claim, and which unclaimed things have a label already.

use bytes::Bytes;

use super::{RecordRow, record};
use crate::Result;
use crate::index::{By, IndexTerm};
use crate::row::home_of;
use heronry_broker_engine::browse::{LABELS_MAX, Labelled, Labels, ThingName};
use heronry_broker_engine::engine::{Engine, Io};
use heronry_broker_engine::rows::{decode, unreadable};
use heronry_broker_engine::tables::{Table, shard_key};
use heronry_rows::Rows as _;
use heronry_xmpp::xep::iot::Tags;

/// Things with one label that are looked at. Claimed ones keep their entries in the index.
const HOLDERS_MAX: usize = 16;

/// The label with these tags, as one of [`Labels`].
pub fn label_term(domain: &str, tags: &Tags) -> Bytes {
    term(domain, tags).into_bytes()
}

pub(super) fn term(domain: &str, tags: &Tags) -> IndexTerm {
    IndexTerm::new(By::Claim).text(domain).bytes(&record::digest(tags))
}

/// The unclaimed things of this shard with these labels. All shards are asked for all labels, so each skips to its next entry.
pub(crate) fn holders(engine: &Engine, labels: &Labels, io: &Io<'_>) -> Result<Vec<Labelled>> {
    let (rows, index) = (engine.rows(io), IndexTerm::new(By::Claim).prefix(engine.own_slot()));
    let (mut found, mut next) = (Vec::new(), index.clone());
    for term in labels.terms.iter().take(LABELS_MAX) {
        let prefix = shard_key(Table::ThingIndex, engine.own_slot(), term);
        if next < prefix {
            match rows.scan(&index, &prefix, 1).map_err(unreadable)?.pop() {
                Some((entry, _)) => next = entry,
                None => break,
            }
        }
        if !next.starts_with(&prefix) {
            continue;
        }
        for (_, key) in rows.scan(&prefix, &prefix, HOLDERS_MAX).map_err(unreadable)? {
            let record: Option<RecordRow> = rows.row(&key).map_err(unreadable)?.map(decode).transpose()?;
            if let Some(RecordRow { node, .. }) = record.filter(|record| record.owner.is_empty()) {
                let address = home_of(&key)?.to_string();
                found.push(Labelled {
                    term: term.clone(),
                    name: ThingName { address, node },
                });
            }
        }
    }
    Ok(found)
}
