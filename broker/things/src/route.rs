//! Routing of requests: where each is evaluated, and by which function. The sender's shard and the evaluating one come
//! to the same result.

use std::sync::Arc;

use super::bridge::{self, control, json, read, sox, state, twin};
use super::evaluation::{Evaluation, Reply};
use super::index::IndexTerm;
use super::listing::Lister;
use super::provisioning::{self, questions, rules, tokens};
use super::registry::{self, distributed, location, search, teds};
use super::rollouts::jobs;
use super::{Result, calls, geo, info, updates};
use heronry_broker_engine::engine::Config;
use heronry_broker_engine::engine::account::ping;
use heronry_broker_engine::rows::at_most;
use heronry_broker_pubsub::topic::things::PUBLISHED;
use heronry_rows::Key;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::sasl::is_anonymous;
use heronry_xmpp::stanza::{IqType, Kind, MessageType, Stanza, StanzaError};
use heronry_xmpp::xep::iot::{self, Generation, Interface, NS_HERONRY};
use heronry_xmpp::xep::{disco, pubsub};
use heronry_xmpp::xml::Element;

/// What the domain of a service begins with.
pub(super) const LABEL: &str = heronry_broker_engine::config::Subdomain::THINGS_PREFIX;

/// Evaluates a request at its home.
pub(super) type Handler = fn(&mut Evaluation<'_>, &Request) -> Result<Reply>;

/// Evaluates a request at the home of a row that was looked up: the result, or `None` to try the next row.
pub(super) type Finder = fn(&mut Evaluation<'_>, &Request, &Key) -> Result<Option<Element>>;

/// Evaluates a request at the home of one of many rows. Doing it twice does no harm.
pub(super) type Sweeper = fn(&mut Evaluation<'_>, &Request, &Key) -> Result<()>;

/// Where a request is evaluated.
pub(super) enum Route {
    /// At one home.
    Home(BareJid, Handler),
    /// At one home, with the result of this list or look-up as its last child.
    After(Element, BareJid, Handler),
    /// By shard after shard, until the page is full.
    List(Lister),
    /// By shard after shard, until a row with one of these terms gives a result.
    LookUp(Vec<IndexTerm>, Finder),
    /// By all shards, for every row with this term.
    Sweep(IndexTerm, Sweeper),
}

/// A stanza for the service or a twin.
#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) stanza: Arc<Stanza>,
    pub(super) from: Jid,
    /// The bare JID of `from`.
    pub(super) sender: BareJid,
    pub(super) to: Jid,
    /// The child that says what it wants; an element without namespace when there is none.
    pub(super) payload: Arc<Element>,
    /// That of the payload; the XEPs' for other namespaces.
    pub(super) generation: Generation,
    pub(super) interface: Option<Interface>,
}

impl Request {
    /// `payload` is what an earlier reading in this process has found.
    pub(super) fn read(stanza: Arc<Stanza>, payload: Option<Arc<Element>>) -> Result<Self> {
        let (from, to) = stanza
            .from
            .clone()
            .zip(stanza.to.clone())
            .ok_or_else(StanzaError::bad_request)?;
        let payload =
            payload.unwrap_or_else(|| Arc::new(payload_of(&stanza).unwrap_or_else(|| Element::new("none", ""))));
        let (generation, interface) = Generation::of(payload.ns()).unzip();
        Ok(Self {
            sender: from.to_bare(),
            stanza,
            from,
            to,
            payload,
            generation: generation.unwrap_or_default(),
            interface,
        })
    }

    /// The domain whose service is asked.
    pub(super) fn domain(&self) -> &str {
        self.to.domain().strip_prefix(LABEL).unwrap_or_default()
    }

    /// An empty element in the namespace of the payload.
    pub(super) fn element(&self, name: &'static str) -> Element {
        Element::new(name, self.payload.ns().to_owned())
    }

    /// A message to the sender from the address that it has asked.
    pub(super) fn message<'a>(&self, children: impl IntoIterator<Item = &'a Element>) -> Stanza {
        Stanza::message(MessageType::Normal, children)
            .with_from(self.to.clone())
            .with_to(self.from.clone())
    }

    /// What [`Route::After`] has added.
    pub(super) fn attachment(&self) -> Option<&Element> {
        self.payload.children().next_back()?.children().next()
    }

    /// The name that [`Route::After`] has given to the request. A repeat has the same.
    pub(super) fn tour_id(&self) -> Option<&str> {
        self.payload.children().next_back()?.attr("id")
    }

    pub(super) fn route(&self, config: &Config) -> Result<Route> {
        let is_answer = !self.stanza.kind.is_request() && self.stanza.kind.is_iq();
        let is_readout = self.stanza.kind.is_message() && self.interface == Some(Interface::SensorData);
        let twin_of = self.to.local().map(|local| BareJid::new(Some(local), self.domain()));
        let twin_of = twin_of.transpose().map_err(|_| StanzaError::jid_malformed())?;
        if self.stanza.kind == Kind::Message(MessageType::Error) {
            return Ok(match twin_of {
                Some(thing) => Route::Home(thing, bridge::undeliverable),
                None => Route::Home(self.to.to_bare(), geo::subscriptions::undeliverable),
            });
        }
        if is_answer {
            return Ok(Route::Home(twin_of.map_or_else(|| self.member(), Ok)?, calls::answered));
        }
        if self.interface.is_some() && !config.things.generations.contains(&self.generation) {
            let text = format!(
                "the generation {} is not enabled in [things] generations",
                self.generation.name()
            );
            return Err(StanzaError::service_unavailable().with_text(text));
        }
        if is_readout && twin_of.as_ref().is_none_or(|thing| *thing == self.sender) {
            return Ok(Route::Home(self.member()?, twin::reported));
        }
        match twin_of {
            Some(thing) => Ok(Route::Home(thing, self.of_twin()?)),
            None => self.of_service(config),
        }
    }

    /// Refuses a request that is too large. Answers, sensor data and the results of peers are passed on, not kept.
    pub(super) fn check_size(&self, config: &Config) -> Result<()> {
        let is_passed_on = match self.stanza.kind {
            Kind::Message(_) => self.interface == Some(Interface::SensorData),
            kind => !kind.is_request() || self.payload.name() == "result",
        };
        let size = if is_passed_on { 0 } else { self.stanza.size() };
        at_most(config.limits.things.request_bytes_max, "bytes", size)
    }

    fn of_twin(&self) -> Result<Handler> {
        use Interface::{Concentrator, Control, Events, SensorData};
        let is_get = self.stanza.kind == Kind::Iq(IqType::Get);
        Ok(match (self.interface, self.payload.ns(), self.payload.name()) {
            (Some(Control), _, "set") if !is_get => control::set,
            _ if json::is_publish(self) => json::published,
            _ if !self.stanza.kind.is_request() => return Err(StanzaError::service_unavailable()),
            (Some(Control), _, "getForm") | (Some(Concentrator), ..) => control::browse,
            (Some(SensorData), _, "req") => read::read,
            (Some(Events), _, "subscribe") => read::subscribe,
            (Some(SensorData), _, "cancel") | (Some(Events), _, "unsubscribe") => read::cancel,
            (_, pubsub::NS, "pubsub") => sox::request,
            (_, NS_HERONRY, "state") => state::request,
            (_, NS_HERONRY, "commands") if !is_get => super::commands::accounts::request,
            (_, location::NS, "locationquery") if is_get => location::of_thing,
            (_, NS_HERONRY, "teds") if is_get => teds::read,
            (_, disco::NS_INFO, "query") if is_get => info::describe,
            _ => return Err(StanzaError::service_unavailable()),
        })
    }

    fn of_service(&self, config: &Config) -> Result<Route> {
        use Interface::{Clock, Decisions, Geo, Registry, Rules, Tokens, Updates};
        use IqType::{Get, Set};
        let own = |handler| Ok(Route::Home(self.member()?, handler));
        let owned = |handler| Ok(Route::Home(self.thing()?, handler));
        let stateless = |handler| Ok(Route::Home(self.sender.clone(), handler));
        let is_admin = || config.administers(&self.from, self.to.domain());
        let shared = |handler| match config.things.peers.contains(&self.sender) || is_admin() {
            true => Ok(Route::Home(self.to.to_bare(), handler)),
            false => self.member().map(|_| Route::Home(self.to.to_bare(), handler)),
        };
        let Kind::Iq(type_) = self.stanza.kind else {
            return match (self.interface, self.payload.name()) {
                (Some(Registry), "query") => distributed::route(self, config),
                _ => Err(StanzaError::service_unavailable()),
            };
        };
        let Some(interface) = self.interface else {
            return match (type_, self.payload.ns(), self.payload.name()) {
                (Get, disco::NS_INFO | disco::NS_ITEMS, "query") => stateless(info::describe),
                (Get, ping::NS, "ping") => stateless(|_, _| Ok(Reply::Done)),
                (Get, location::NS, "locationquery") => Ok(Route::LookUp(
                    location::references(self, config)?,
                    location::of_reference,
                )),
                (Set, NS_HERONRY, "bridge") => own(bridge::accept),
                (Set, NS_HERONRY, "json") => own(bridge::gateway::request),
                (Set, NS_HERONRY, "teds") => own(teds::store),
                (Set, NS_HERONRY, "jobState") => own(jobs::state),
                (Set, NS_HERONRY, "publishPackage" | "deletePackage") => shared(updates::administer),
                (Set, pubsub::NS, "pubsub") => shared(distributed::subscribe),
                _ => Err(StanzaError::service_unavailable()),
            };
        };
        match (interface, type_, self.payload.name()) {
            // XEP-0347 has these in an iq set; Smack sends most of them in an iq get.
            (Registry, _, "register" | "unregister") => own(registry::change),
            (Registry, _, "update") if self.payload.attr("jid").is_none() => own(registry::change),
            (Registry, _, "update" | "remove" | "disown") => owned(registry::change),
            (Registry, _, "mine") => Ok(Route::LookUp(registry::claim_terms(self)?, registry::claim)),
            (Registry, Get, "search") if iot::flag(&self.payload, "distributed")? != Some(true) => {
                Ok(Route::List(search::public))
            }
            (Registry, Get, "search" | "query") => distributed::route(self, config),
            (Registry, Set, "result") => shared(distributed::relay),
            (Decisions, Get, "isFriend" | "canRead" | "canControl") => own(provisioning::answer),
            (Rules, Set, "isFriendRule" | "canReadRule" | "canControlRule") => {
                match rules::certificate_request(self)? {
                    Some(look_up) if !rules::is_for_partner(config, self, &look_up) => {
                        Ok(Route::After(look_up, self.thing()?, rules::set))
                    }
                    _ => owned(rules::set),
                }
            }
            (Rules, Set, "clearCache" | "deleteRules")
                if self.payload.attr("jid").is_none() && iot::NodeRef::of(&self.payload).is_device() =>
            {
                let owned_things = registry::owner_term(self.domain(), self.sender.as_str());
                Ok(Route::Sweep(owned_things, rules::reset_each))
            }
            (Rules, Set, "clearCache" | "deleteRules") => owned(rules::reset),
            (Rules, Set, "deleteRule") => owned(rules::delete),
            (Rules, Get, "getRules") => owned(rules::list),
            (Rules, Get, "getDevices") => Ok(Route::List(search::owned)),
            (Rules, Get, "getQuestions") if self.payload.attr("jid").is_some() => owned(questions::of_thing),
            (Rules, Get, "getQuestions") => Ok(Route::List(questions::list)),
            (Tokens | Decisions, Get, "getToken") => own(tokens::apply),
            (Tokens | Decisions, Get, "getTokenChallengeResponse") => own(tokens::issue),
            (Tokens | Decisions, Get, "getCertificate") => {
                let term = tokens::term(iot::required(&self.payload, "token")?);
                Ok(Route::LookUp(vec![term], tokens::certificate))
            }
            (Updates, Get, "getPackageInfo" | "getPackages") => shared(updates::packages),
            (Updates, Get, "getSubscriptions") | (Updates, Set, "subscribe" | "unsubscribe") => {
                shared(updates::subscriptions)
            }
            (Clock, Get, "req" | "sourceReq") => stateless(info::clock),
            (Geo, Set, "publish") => shared(geo::publish),
            (Geo, Set, "delete") => shared(geo::delete),
            (Geo, Set, "subscribe") => shared(geo::subscriptions::subscribe),
            (Geo, Set, "unsubscribe") => shared(geo::subscriptions::unsubscribe),
            (Geo, Get, "search") => Ok(Route::List(geo::search)),
            (_, _, name) => Err(StanzaError::feature_not_implemented()
                .with_text(format!("there is no iq {} with <{name}/>", type_.as_str()))),
        }
    }

    /// The sender, if it may have rows: they are bounded by account, and only accounts of the domain are bounded in
    /// number.
    pub(super) fn member(&self) -> Result<BareJid> {
        match self.sender.local().is_some() && self.sender.domain() == self.domain() && !is_anonymous(&self.sender) {
            true => Ok(self.sender.clone()),
            false => Err(StanzaError::forbidden().with_text(format!("only for accounts of {}", self.domain()))),
        }
    }

    /// The thing that an owner names.
    fn thing(&self) -> Result<BareJid> {
        let thing = iot::address(&self.payload, "jid")?.ok_or_else(|| iot::missing(&self.payload, "jid"))?;
        let is_here = thing.local().is_some() && thing.domain() == self.domain();
        is_here.then_some(thing).ok_or_else(StanzaError::item_not_found)
    }
}

/// The domain that a home belongs to.
pub(super) fn domain_of(home: &BareJid) -> &str {
    match home.local() {
        Some(_) => home.domain(),
        None => home.domain().strip_prefix(LABEL).unwrap_or_default(),
    }
}

/// The service that a home belongs to.
pub(super) fn service_of(home: &BareJid) -> Option<BareJid> {
    iot::twin::service_of(domain_of(home))
}

/// Libraries add children of their own to messages, also before the payload.
fn payload_of(stanza: &Stanza) -> Option<Element> {
    if !stanza.kind.is_message() {
        return stanza.payload_element().ok();
    }
    let mut children = stanza.root_element().ok()?.into_children();
    children.find_map(|child| match Generation::of(child.ns()) {
        Some(_) => Some(child),
        None if child.is(PUBLISHED, NS_HERONRY) => Some(child),
        None => distributed::in_event(&child).cloned(),
    })
}
