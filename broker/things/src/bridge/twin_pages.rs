//! Pages of a large twin. Its fields are spread over rows by their names, so that a report of one value among thousands
//! writes little.

use super::twin::TwinRow;
use crate::Result;
use crate::device::DeviceRow;
use crate::evaluation::Evaluation;
use crate::profiles::availability::Judge;
use crate::profiles::digest;
use crate::row::node_key;
use heronry_broker_engine::levels;
use heronry_broker_engine::rows::read_row;
use heronry_broker_engine::tables::{Table, account_key};
use heronry_rows::Rows;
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

    /// The last value of one field of a device, unless it is of the time before this owner. It reads one page at most.
    pub(crate) fn last_value(
        rows: &dyn Rows,
        (home, owner): (&str, &str),
        name: &str,
        now: u64,
    ) -> Result<Option<serde_json::Value>> {
        let (node, read) = (NodeRef::default(), |rest: &[u8]| {
            read_row::<Self>(rows, &account_key(Table::ThingTwin, home, rest))
        });
        let twin = match read(&node_key(&node))?.filter(|twin| twin.owner.is_empty() || twin.owner == owner) {
            Some(twin) if twin.has_pages => read(&page_key(&node, &[page_of(name)]))?,
            twin => twin,
        };
        let Some(field) = twin
            .iter()
            .flat_map(|twin| &twin.fields)
            .find(|field| field.name == name)
        else {
            return Ok(None);
        };
        match read_row::<DeviceRow>(rows, &account_key(Table::ThingDevice, home, &[]))? {
            Some(device) if field.received < device.changed_hands => Ok(None),
            _ => field.last_value(&mut Judge::over(rows, home, now)),
        }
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
            pages[usize::from(page_of(&field.name))].push(field);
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

fn page_of(field: &str) -> u8 {
    digest(field.as_bytes()) as u8 % PAGES
}

/// Pages sort behind all twins, as no UTF-8 has their first byte.
fn page_key(node: &NodeRef, number: &[u8]) -> Vec<u8> {
    [&[0xff], &node_key(node)[..], number].concat()
}
