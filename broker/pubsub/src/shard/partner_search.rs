//! Search at partners: a search for nodes (XEP-0055) goes on to the configured services of other domains, and their
//! results are added.
//!
//! It waits in the shard of the account that searches. Its frame is not accepted meanwhile, so the next leader searches
//! again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::PubsubService;
use crate::node_search;
use crate::node_search::PARTNERS;
use heronry_broker_engine::engine::session::Receipt;
use heronry_broker_engine::engine::{Config, Effect, Io, Transaction};
use heronry_broker_engine::link::{Forward, ShardId};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::random::token;
use heronry_xmpp::sasl::is_anonymous;
use heronry_xmpp::stanza::{IqType, Stanza};
use heronry_xmpp::xep::data_forms::{self, Form, boolean};
use heronry_xmpp::xep::rsm::{self, Page, Position};
use heronry_xmpp::xml::Element;

/// The namespace of `<incomplete/>`, which names a partner whose nodes are not all in a result.
const NS: &str = "urn:heronry:search:0";

/// The prefix of the id of a request to a partner. The number of the waiting shard follows.
const PREFIX: &str = "search-";

/// Bytes of a request that is passed on to partners. Beyond: it is answered without them.
const REQUEST_BYTES_MAX: usize = 16 << 10;

/// A search that waits for partners.
#[derive(Debug)]
pub(super) struct PartnerSearch {
    pub(super) request: Forward,
    /// The result of the service itself.
    own: Element,
    waiting: BTreeSet<Jid>,
    responses: BTreeMap<Jid, Arc<Stanza>>,
    deadline: Duration,
}

/// The shard that waits for a stanza, if it is a partner's response.
pub(super) fn waiting_shard(config: &Config, response: &Stanza) -> Option<ShardId> {
    let (shard, _) = response.id.as_deref()?.strip_prefix(PREFIX)?.split_once('-')?;
    let shard = shard.parse().ok().filter(|shard| *shard < config.map.shards())?;
    let is_partner = config.pubsub_partners.contains(response.from.as_ref()?);
    is_partner.then_some(ShardId(shard))
}

/// The query for partners, if an account asks for them on a first page. It lacks the partners field, so it goes no
/// further.
fn query_for_partners(config: &Config, request: &Stanza) -> Option<Element> {
    let from = request.from.as_ref().filter(|_| request.size() <= REQUEST_BYTES_MAX)?;
    if !request.is_payload("query", node_search::NS) || config.is_remote(from) || is_anonymous(&from.to_bare()) {
        return None;
    }
    let query = request.payload_element().ok()?;
    let mut form = Form::parse(query.child("x", data_forms::NS)?).ok()?;
    let is_first = Page::of(&query)
        .ok()?
        .is_none_or(|page| page.position == Position::First);
    let is_wanted = is_first && boolean(form.value(PARTNERS)?)?;
    form.fields.retain(|field| field.var != PARTNERS);
    is_wanted.then(|| Element::new("query", node_search::NS).with_child(form.to_element()))
}

impl PubsubService<'_> {
    /// The service has its own result for a request. Returns the reply, unless partners are asked first.
    pub(super) fn reply_or_ask_partners(&mut self, request: Forward, own: Element, io: &mut Io<'_>) -> Option<Stanza> {
        let partners = self.engine.config().pubsub_partners.iter();
        let reached = partners.filter(|partner| self.engine.reaches(partner));
        let waiting: BTreeSet<Jid> = reached.cloned().collect();
        let query = query_for_partners(self.engine.config(), &request.stanza).filter(|_| !waiting.is_empty());
        let Some((query, service)) = query.zip(request.stanza.to.as_ref().map(Jid::to_bare)) else {
            return Some(request.stanza.result(Some(&own)));
        };
        let id = format!("{PREFIX}{}-{}", self.engine.id().0, token(io.random));
        let question = Stanza::iq(IqType::Set, id.as_str(), Some(&query)).with_from(service);
        let deadline = io.elapsed + self.engine.config().limits.pubsub.partner_timeout;
        let search = PartnerSearch {
            request,
            own,
            waiting: waiting.clone(),
            responses: BTreeMap::new(),
            deadline,
        };
        self.pubsub.partner_searches.insert(id, search);
        for partner in waiting {
            let mut transaction = Transaction::of_shard();
            self.engine
                .durably(&mut transaction, Arc::new(question.clone().with_to(partner)), io);
            self.engine.finish(transaction, io);
        }
        None
    }

    /// A partner has answered, or cannot be reached. The search ends with the next tick if it was the last.
    pub(super) fn partner_answered(&mut self, response: &Arc<Stanza>) {
        if let Some(id) = response.id.as_deref()
            && let Some(search) = self.pubsub.partner_searches.get_mut(id)
            && let Some(partner) = response.from.as_ref().and_then(|from| search.waiting.take(from))
        {
            search.responses.insert(partner, Arc::clone(response));
        }
    }

    /// Answers the searches that have all responses, or have waited long enough.
    pub(super) fn end_partner_searches(&mut self, io: &mut Io<'_>) {
        let is_over =
            |_: &String, search: &mut PartnerSearch| search.waiting.is_empty() || search.deadline <= io.elapsed;
        let over: Vec<_> = self.pubsub.partner_searches.extract_if(.., is_over).collect();
        for (_, search) in over {
            let (session, frame) = (search.request.session, search.request.frame);
            let reply = search.reply(self.engine.config().limits.pubsub.page_bytes_max);
            let receipt = Receipt {
                shard: self.engine.id(),
                session,
                frame,
            };
            self.engine.defer(Effect::Answer(receipt, vec![Arc::new(reply)]));
        }
    }
}

impl PartnerSearch {
    /// All results, each with the address of its service. The partners share the part of `bytes_max` that the service's
    /// own results leave.
    fn reply(self, bytes_max: usize) -> Stanza {
        let incomplete = |partner: &Jid, reason: &str| {
            Element::new("incomplete", NS)
                .with_attr("jid", partner.as_str())
                .with_attr("reason", reason)
        };
        let mut notes: Vec<Element> = self.own.child("set", rsm::NS).cloned().into_iter().collect();
        for partner in &self.waiting {
            notes.push(incomplete(partner, "remote-server-timeout"));
        }
        let share = bytes_max.saturating_sub(self.own.to_bytes().len()) / self.responses.len().max(1);
        let mut items: Vec<Element> =
            found_at(self.request.stanza.to.as_ref().map_or("", Jid::bare_str), self.own).collect();
        for (partner, response) in &self.responses {
            if let Some(error) = response.stanza_error() {
                notes.push(incomplete(partner, error.condition.name()));
            } else if let Ok(result) = response.payload_element() {
                let (is_cut, mut bytes) = (result.child("set", rsm::NS).is_some(), 0);
                items.extend(found_at(partner.as_str(), result).take_while(|item| {
                    bytes += item.to_bytes().len();
                    bytes <= share
                }));
                notes.extend((is_cut || bytes > share).then(|| incomplete(partner, "more")));
            }
        }
        let results = node_search::results_with(&[("jid", "Its service")], items);
        self.request.stanza.result(Some(&results.with_children(notes)))
    }
}

/// The nodes in a service's result, each with that service as its `jid`, which replaces any `jid` in the result.
fn found_at(service: &str, result: Element) -> impl Iterator<Item = Element> {
    let jid = Element::new("field", data_forms::NS)
        .with_attr("var", "jid")
        .with_child(Element::new("value", data_forms::NS).with_text(service));
    node_search::items_of(result).into_iter().map(move |(_, item)| {
        let fields = item.into_children().filter(|field| field.attr("var") != Some("jid"));
        Element::new("item", data_forms::NS)
            .with_children(fields)
            .with_child(jid.clone())
    })
}
