//! Requests that every archive answers: a query (XEP-0313 §4), its form (§4.1.5), the metadata (§5).

use std::sync::Arc;

use super::{Archive, Entry};
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xep::mam::{self, Query};
use heronry_xmpp::xep::rsm::Position;
use heronry_xmpp::xml::Element;

/// Whether [`Archive::answer`] answers this stanza.
pub fn is_request(stanza: &Stanza) -> bool {
    stanza.kind.is_request() && (stanza.is_payload("query", mam::NS) || stanza.is_payload("metadata", mam::NS))
}

impl Archive<'_> {
    /// The replies to a request of a client that may read the archive: the results, each as `present` makes it, and
    /// then the iq result.
    ///
    /// # Errors
    /// The request's error. `forbidden` for a filter by [`Entry::with`] unless the client `may_filter_by_jid` (§4.1.1).
    pub fn answer(
        &self,
        request: &Stanza,
        may_filter_by_jid: bool,
        present: impl FnMut(Entry) -> Stanza,
    ) -> Result<Vec<Arc<Stanza>>, StanzaError> {
        let (mut replies, content) = self.results(request, may_filter_by_jid, present)?;
        replies.push(Arc::new(request.result(Some(&content))));
        Ok(replies)
    }

    /// As [`Self::answer`]: the results, and the content of the iq result.
    pub(super) fn results(
        &self,
        request: &Stanza,
        may_filter_by_jid: bool,
        mut present: impl FnMut(Entry) -> Stanza,
    ) -> Result<(Vec<Arc<Stanza>>, Element), StanzaError> {
        let payload = request.payload_element().map_err(|_| StanzaError::bad_request())?;
        let query = match (payload.name(), request.kind) {
            ("query", Kind::Iq(IqType::Set)) => Query::parse(&payload)?,
            ("query", _) => return Ok((Vec::new(), mam::fields())),
            (_, Kind::Iq(IqType::Get)) => {
                let metadata = mam::metadata(self.end(Position::First)?, self.end(Position::Last)?);
                return Ok((Vec::new(), metadata));
            }
            _ => return Err(StanzaError::bad_request()),
        };
        if !may_filter_by_jid && query.with.as_ref().is_some_and(|with| !self.is_own_resource(with)) {
            return Err(StanzaError::forbidden());
        }
        let mut page = self.page(&query)?;
        if query.flip_page {
            page.entries.reverse();
        }
        let results = page.entries.into_iter().map(|entry| {
            let mut result = query.result(&entry.id.to_string(), entry.id.at.0, &present(entry));
            result.to.clone_from(&request.from);
            Arc::new(result.with_from(self.owner))
        });
        Ok((results.collect(), mam::fin(&page.set, page.is_complete)))
    }

    /// Id and time of the first or the last message.
    fn end(&self, position: Position) -> Result<Option<(String, u64)>, StanzaError> {
        let mut query = Query::default();
        (query.page.max, query.page.position) = (Some(1), position);
        let entry = self.page(&query)?.entries.pop();
        Ok(entry.map(|entry| (entry.id.to_string(), entry.id.at.0)))
    }
}
