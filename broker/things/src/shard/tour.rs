//! Tours: the sender's shard asks one shard after another, and stops when it has enough.
//!
//! A page is the shards' parts in the order of the shards, so nothing is merged and no shard reads rows that are not
//! returned. A claim stops at the first thing that it gets. A tour is not stored: after a failover the edge repeats its
//! frame.
//!
//! Shards are visited in the order of their slots, which a split keeps. A cursor is the label of a shard, a dot, and the
//! position of an item in that shard's [listing](crate::listing). After a split that position holds in each
//! successor, so the cursor stays behind a `~` in newer ones until the tour has passed them all.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64_URL;
use sha2::{Digest, Sha256};

use super::count_refusal;
use crate::listing::{PAGE_BYTES, POSITIONS, unknown_cursor};
use crate::route::{Request, Route};
use crate::{Result, ThingsService};
use heronry_broker_engine::engine::ServiceCollector;
use heronry_broker_engine::engine::{Collector, Config, Gathering, Io, Next, ShardMap};
use heronry_broker_engine::link::{Forward, SessionId, ShardId};
use heronry_broker_engine::tables::SHARD_SLOTS;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{IqType, Stanza, StanzaError};
use heronry_xmpp::xep::iot::search::{CURSOR, Page};
use heronry_xmpp::xep::iot::{self, NS_HERONRY};
use heronry_xmpp::xml::Element;

/// Positions in one cursor: one for each map that a cluster can have.
const POSITIONS_MAX: usize = 13;

/// A request on its way through the shards.
#[derive(Debug)]
pub struct Tour {
    /// The entity of the sender's session.
    account: BareJid,
    forward: Forward,
    request: Request,
    /// The query to each shard: the request itself, or one whose result the request needs first.
    question: Request,
    /// Where the request goes afterwards.
    home: Option<BareJid>,
    /// The shard that is asked.
    shard: ShardId,
    map: ShardMap,
    progress: Progress,
    /// Where a page ends so far; empty before the first item of a list. `None`: not all shards know cursors.
    cursor: Option<String>,
    bytes: usize,
    /// The result if the tour ends here.
    result: Result<Option<Element>>,
}

/// The state of the tour that the next shard needs.
#[derive(Debug)]
enum Progress {
    LookUp,
    /// What remains of the page.
    List(Page),
    /// Where the shard goes on; empty for its beginning.
    Sweep(String),
    /// The shards have answered, and the request is at its home.
    Home,
}

impl Tour {
    fn visit(&self) -> Vec<(ShardId, Forward)> {
        let payload = Element::clone(&self.question.payload);
        let payload = match &self.progress {
            Progress::List(page) => match &self.cursor {
                Some(_) => {
                    let here = self.positions_here().next();
                    page.onto(payload)
                        .with_attr(CURSOR, here.map_or("", |(_, position)| position))
                }
                None => page.onto(payload),
            },
            Progress::Sweep(cursor) => payload.with_attr(CURSOR, cursor),
            Progress::LookUp | Progress::Home => payload,
        };
        vec![(self.shard, self.forward(&self.question.stanza, payload))]
    }

    pub(super) fn new(
        account: BareJid,
        forward: Forward,
        request: Request,
        route: Route,
        config: &Config,
    ) -> Result<Self> {
        let (question, home) = match route {
            Route::After(first, home, _) => {
                let stanza = Stanza::iq(IqType::Get, "first", Some(&first))
                    .with_from(request.from.clone())
                    .with_to(request.to.clone());
                (Request::read(Arc::new(stanza), Some(Arc::new(first)))?, Some(home))
            }
            _ => (request.clone(), None),
        };
        let max = config.limits.things.page_max;
        let mut shard = ShardId(0);
        let progress = match question.route(config)? {
            Route::Home(home, _) => {
                shard = config.shard_of(home.as_str());
                Progress::Home
            }
            Route::List(_) => {
                let mut page = Page::of(&question.payload)?;
                page.max_count = Some(page.max_count.unwrap_or(max).min(max));
                Progress::List(page)
            }
            Route::Sweep(..) => Progress::Sweep(String::new()),
            _ => Progress::LookUp,
        };
        let result = match progress {
            Progress::LookUp => Err(StanzaError::item_not_found()),
            _ => Ok(None),
        };
        Ok(Self {
            account,
            forward,
            request,
            question,
            home,
            shard,
            map: config.map.clone(),
            progress,
            cursor: None,
            bytes: 0,
            result,
        })
    }

    /// A tour whose only stop is the shard of the request's recipient, which is another service.
    pub(super) fn to_address(account: BareJid, forward: Forward, request: Request, config: &Config) -> Self {
        Self {
            account,
            forward,
            question: request.clone(),
            home: None,
            shard: config.shard_of(request.to.bare_str()),
            request,
            map: config.map.clone(),
            progress: Progress::Home,
            cursor: None,
            bytes: 0,
            result: Ok(None),
        }
    }

    /// The session that has sent the request.
    pub(super) const fn session(&self) -> SessionId {
        self.forward.session
    }

    /// The labels and positions in the cursor that hold in the shard that is asked, the newest first.
    fn positions_here(&self) -> impl Iterator<Item = (&str, &str)> {
        let parts = self
            .cursor
            .iter()
            .flat_map(|cursor| cursor.split('~').take(POSITIONS_MAX));
        parts.filter_map(|part| part.split_once('.')).filter(|(label, _)| {
            let shards = self.map.labelled(label);
            shards.is_some_and(|mut shards| shards.any(|shard| shard == self.shard))
        })
    }

    /// Moves the cursor to a position in the shard that is asked.
    fn move_cursor(&mut self, position: &str) {
        let own = self.map.label(self.shard);
        let older = self.positions_here().filter(|(label, _)| *label != own);
        let older: String = older.map(|(label, position)| format!("~{label}.{position}")).collect();
        self.cursor = Some(format!("{own}.{position}{older}"));
    }

    /// Turns to the next shard, unless a sweep goes on in this one. Returns whether one is left.
    fn advance(&mut self) -> bool {
        if matches!(&self.progress, Progress::Sweep(cursor) if !cursor.is_empty()) {
            return true;
        }
        let next = self.map.slots_of(self.shard).end;
        self.shard = self.map.shard_of(next);
        next < SHARD_SLOTS
    }

    /// Names the request among those of all brokers, and is the same for a repeat.
    fn id(&self) -> String {
        let digest = Sha256::new()
            .chain_update(self.forward.session.to_bytes())
            .chain_update(self.forward.frame.to_be_bytes())
            .chain_update(self.request.from.as_str());
        BASE64_URL.encode(&digest.finalize()[..15])
    }

    /// The frame with another payload.
    fn forward(&self, stanza: &Stanza, payload: Element) -> Forward {
        Forward {
            stanza: Arc::new(stanza.with_payload(&payload)),
            query: Some(Arc::new(payload)),
            ..self.forward.clone()
        }
    }

    /// Takes a shard's reply; returns whether the tour has enough.
    fn take(&mut self, reply: &Stanza) -> bool {
        if let Some(error) = reply.stanza_error() {
            self.result = Err(error);
            // A page with a gap would be wrong, but another shard may have what is looked up.
            return !matches!(self.progress, Progress::LookUp);
        }
        match (&mut self.progress, reply.payload_element().ok()) {
            (Progress::Sweep(cursor), next) => {
                *cursor = next.map(|next| next.text()).unwrap_or_default();
                false
            }
            (Progress::Home, _) | (_, None) => false,
            (Progress::LookUp, found) => {
                self.result = Ok(found);
                true
            }
            (&mut Progress::List(page), Some(part)) => self.add(part, page),
        }
    }

    fn add(&mut self, part: Element, mut page: Page) -> bool {
        let mut more = part.attr("more") == Some("true");
        page.offset = page
            .offset
            .saturating_sub(iot::integer(&part, "skipped").ok().flatten().unwrap_or(0));
        let before = self.result.as_mut().ok().and_then(Option::take);
        let mut list = before.unwrap_or_else(|| {
            let mut list = Element::new(part.name().to_owned(), part.ns().to_owned());
            if let Some(count) = part.attr("maxCount") {
                list.set_attr("maxCount", count);
            }
            list
        });
        let positions = part.attr(POSITIONS).unwrap_or_default().to_owned();
        let mut positions = positions.split_whitespace();
        for item in part.into_children() {
            self.bytes += item.to_bytes().len();
            if self.bytes > PAGE_BYTES && !list.nodes().is_empty() {
                more = true;
                break;
            }
            page.max_count = page.max_count.map(|count| count.saturating_sub(1));
            list.push_child(item);
            if let Some(position) = positions.next() {
                self.move_cursor(position);
            }
        }
        self.progress = Progress::List(page);
        self.result = Ok(Some(list.with_attr("more", more.to_string())));
        more
    }
}

impl ThingsService<'_> {
    pub(super) fn begin_tour(&mut self, mut tour: Tour, io: &mut Io<'_>) -> Result<()> {
        if self.engine.gatherings_of("tour") >= self.engine.config().limits.things.searches_max {
            return Err(StanzaError::resource_constraint().with_text("too many searches are under way"));
        }
        self.open_list(&mut tour, io)?;
        let (account, requests) = (tour.account.clone(), tour.visit());
        let gathering = Gathering {
            kind: "tour",
            account,
            collector: Box::new(tour).into(),
        };
        self.engine.gather(gathering, requests, io);
        Ok(())
    }

    /// Lets a page begin at the request's cursor, or at the bookmark for its offset.
    fn open_list(&mut self, tour: &mut Tour, io: &Io<'_>) -> Result<()> {
        let Progress::List(page) = &mut tour.progress else {
            return Ok(());
        };
        let has_cursors = self.engine.feature_level() >= heronry_broker_engine::levels::THINGS_CURSOR;
        let cursor = match (tour.question.payload.attr(CURSOR), has_cursors) {
            (None, false) => return Ok(()),
            (Some(_), false) => {
                return Err(StanzaError::feature_not_implemented().with_text("cursors need feature level 10"));
            }
            (Some(cursor), true) => cursor.to_owned(),
            (None, true) => {
                let bookmark = self.things.bookmarks.take(&tour.question, page.offset, io.elapsed);
                bookmark.inspect(|_| page.offset = 0).unwrap_or_default()
            }
        };
        if !cursor.is_empty() {
            let shards = cursor.split_once('.').and_then(|(label, _)| tour.map.labelled(label));
            tour.shard = shards.and_then(|mut shards| shards.next()).ok_or_else(unknown_cursor)?;
        }
        tour.cursor = Some(cursor);
        Ok(())
    }

    /// Records where the next page begins: in the result if the request has a cursor, otherwise in a bookmark.
    fn close_list(&mut self, tour: &mut Tour, io: &Io<'_>) {
        let (Ok(Some(list)), Some(cursor)) = (&mut tour.result, tour.cursor.take()) else {
            return;
        };
        if list.attr("more") != Some("true") {
            return;
        }
        if tour.question.payload.attr(CURSOR).is_some() {
            list.set_attr(CURSOR, cursor);
        } else if let Ok(page) = Page::of(&tour.question.payload)
            && !cursor.is_empty()
        {
            let next = page.offset.saturating_add(list.children().count());
            self.things.bookmarks.put(&tour.question, next, cursor, io.elapsed);
        }
    }

    /// Takes the replies of one shard, and returns the tour's next request or the replies to its frame.
    pub(crate) fn toured(&mut self, mut tour: Box<Tour>, replies: Vec<Arc<Stanza>>, io: &mut Io<'_>) -> Next {
        if matches!(tour.progress, Progress::Home) {
            return Next::Reply(replies);
        }
        if replies.first().is_some_and(|reply| !tour.take(reply)) && tour.advance() {
            let requests = tour.visit();
            return Next::Ask(tour.into(), requests);
        }
        self.close_list(&mut tour, io);
        let stanza = &tour.request.stanza;
        let reply = match (&tour.result, &tour.home) {
            (Ok(found), Some(home)) => {
                let attachment = Element::new("attachment", NS_HERONRY)
                    .with_attr("id", tour.id())
                    .with_children(found.clone());
                let forward = tour.forward(stanza, Element::clone(&tour.request.payload).with_child(attachment));
                let requests = vec![(self.engine.config().shard_of(home.as_str()), forward)];
                tour.progress = Progress::Home;
                return Next::Ask(tour.into(), requests);
            }
            (Ok(found), None) => Some(stanza.result(found.as_ref())),
            (Err(error), _) => {
                count_refusal(stanza, error, io);
                stanza.error(error)
            }
        };
        Next::reply(reply)
    }
}

impl From<Box<Tour>> for Collector {
    fn from(collector: Box<Tour>) -> Self {
        Self::Service(ServiceCollector::of::<ThingsService>(collector))
    }
}
