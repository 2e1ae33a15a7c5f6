//! Pages of a large twin. Its fields are spread over rows by their names, so that a report of one value among thousands
//! writes little.

use super::twin::TwinRow;
use crate::Result;
use crate::evaluation::Evaluation;
use crate::profiles::digest;
use crate::row::node_key;
use heronry_broker_engine::levels;
use heronry_xmpp::xep::iot::NodeRef;

/// Fields of a twin that is one row.
const UNPAGED_FIELDS_MAX: usize = 128;

const PAGES: u8 = 64;

impl TwinRow {
    /// The stored twin of a node, with all its fields.
    pub(super) fn load(cx: &Evaluation<'_>, node: &NodeRef) -> Result<Option<Self>> {
        cx.get::<Self>(&cx.key::<Self>(node_key(node)))?
            .map(|twin| twin.with_pages(cx))
            .transpose()
    }

    pub(super) fn with_pages(mut self, cx: &Evaluation<'_>) -> Result<Self> {
        if self.has_pages {
            let pages = cx.all::<Self>(page_key(&self.node, &[]), PAGES.into())?;
            self.fields.extend(pages.into_iter().flat_map(|(_, page)| page.fields));
            self.fields
                .sort_by(|one, other| (one.received, &one.name).cmp(&(other.received, &other.name)));
        }
        Ok(self)
    }

    /// Writes the rows that have changed.
    pub(super) fn store(&self, cx: &mut Evaluation<'_>) -> Result<()> {
        let has_pages = self.fields.len() > UNPAGED_FIELDS_MAX && cx.engine.feature_level() >= levels::RUN_TEMPLATES;
        if !has_pages && !self.has_pages {
            return cx.store(node_key(&self.node), self);
        }
        let mut head = Self {
            has_pages,
            ..self.clone()
        };
        let mut pages = vec![Vec::new(); PAGES.into()];
        for field in head.fields.extract_if(.., |_| has_pages) {
            pages[usize::from(digest(field.name.as_bytes()) as u8 % PAGES)].push(field);
        }
        cx.store(node_key(&self.node), &head)?;
        for (number, mut fields) in (0..).zip(pages) {
            fields.sort_by(|one, other| one.name.cmp(&other.name));
            let key = cx.key::<Self>(page_key(&self.node, &[number]));
            match fields.is_empty() {
                true => cx.delete::<Self>(&key)?,
                false => cx.put(
                    &key,
                    &Self {
                        fields,
                        is_page: true,
                        ..Self::default()
                    },
                )?,
            }
        }
        Ok(())
    }

    pub(crate) fn delete(cx: &mut Evaluation<'_>, node: &NodeRef) -> Result<()> {
        let key = cx.key::<Self>(node_key(node));
        if cx.get::<Self>(&key)?.is_some_and(|twin| twin.has_pages) {
            (0..PAGES).try_for_each(|number| cx.delete::<Self>(&cx.key::<Self>(page_key(node, &[number]))))?;
        }
        cx.delete::<Self>(&key)
    }
}

/// Pages sort behind all twins, as no UTF-8 has their first byte.
fn page_key(node: &NodeRef, number: &[u8]) -> Vec<u8> {
    [&[0xff], &node_key(node)[..], number].concat()
}
