//! Owner: claims, rules, questions and searches. Requests to things are in [`remote`](super::remote).

use std::sync::Arc;

use heronry_xmpp::{
    jid::BareJid,
    stanza::{Stanza, StanzaError},
    xep::iot::{
        self, Generation, Interface, NodeRef, Tags,
        provisioning::{Question, Rule},
        registry::{self, Notice},
        rights::{AnyRule, Rights},
        search::{CURSOR, Found, FoundThing, Page, Search},
    },
    xml::Element,
};
use tokio::sync::Mutex;

use super::routes::{Route, Routes, Topic};
use crate::{Client, ConnectError, Options, Presence, Presences, Reconnect, Request, RequestError};

/// A session that claims things, decides about them, and reads and controls those that allow it. Clones share the
/// session.
///
/// All requests fail as [`RequestError`] says; `forbidden` means that no rule of the thing's owner allows it.
#[derive(Clone, Debug)]
pub struct Owner {
    pub(super) client: Client,
    pub(super) routes: Routes,
    service: BareJid,
    questions: Arc<Mutex<Route>>,
    /// The client tracks presence while there is a reader.
    _presences: Arc<Presences>,
}

/// A page of a list that is read with a cursor.
#[derive(Clone, Debug, PartialEq)]
pub struct Listed<T> {
    /// What is on the page.
    pub items: Vec<T>,
    /// The cursor of the next page; `None` on the last.
    pub next: Option<String>,
}

impl Owner {
    /// Connects and becomes available. The session always reconnects: as the options say, or by [`Reconnect::default`].
    ///
    /// # Errors
    /// See [`ConnectError`].
    pub async fn connect(mut options: Options) -> Result<Self, ConnectError> {
        if options.reconnect == Reconnect::OnDemand {
            options.reconnect = Reconnect::default();
        }
        let (client, events) = Client::connect(options).await?;
        let owner = Self::attach(client.clone())?;
        tokio::spawn(owner.routes.clone().distribute(events));
        let servant = client.servant();
        let present = async move {
            // RFC 6121 §3.2.3: only a resource that has asked for the roster hears that a subscription is denied.
            let roster = servant.roster().await;
            if roster.is_err() && !servant.is_away() {
                return Err(ConnectError::Protocol("the server gives no roster"));
            }
            let present = servant.set_presence(&Presence::available()).await;
            present.map_err(|_| ConnectError::Closed)
        };
        // In an outage the task goes on by itself.
        if let Some(present) = client.unless_away(tokio::spawn(present)).await {
            present.map_err(|_| ConnectError::Closed)??;
        }
        Ok(owner)
    }

    /// An owner in a session whose events the application reads itself: it passes messages to
    /// [`receive`](Self::receive). To be called before the first presence. [`locate`](Self::locate) needs the
    /// [roster](Client::roster) to notice a refusal.
    ///
    /// # Errors
    /// [`ConnectError::NoService`] when the account's domain cannot have a things service.
    pub fn attach(client: Client) -> Result<Self, ConnectError> {
        let service = super::service_of(client.options())?;
        let routes = Routes::default();
        let questions = routes.open(Topic::Questions(service.clone()), client.options().limits.events_max);
        Ok(Self {
            _presences: Arc::new(client.presence()),
            client,
            routes,
            service,
            questions: Arc::new(Mutex::new(questions)),
        })
    }

    /// Hands a message to the calls of an [attached](Self::attach) owner that wait for it.
    pub fn receive(&self, message: &Stanza) {
        self.routes.receive(message);
    }

    /// The session, for pubsub and other requests.
    pub const fn client(&self) -> &Client {
        &self.client
    }

    /// Claims the thing with this label and returns its address (XEP-0347 §3.9). Searches do not find it.
    /// `item-not-found`: no unclaimed thing has exactly these tags.
    pub async fn claim(&self, label: &str) -> Result<BareJid, RequestError> {
        self.claim_as(label, false).await
    }

    /// As [`claim`](Self::claim), and all accounts can find it by its tags.
    pub async fn claim_public(&self, label: &str) -> Result<BareJid, RequestError> {
        self.claim_as(label, true).await
    }

    /// Claims the thing or node that has exactly these tags, at another `registry` if one is named. Returns its address
    /// and its node.
    pub async fn claim_tags(
        &self,
        tags: Tags,
        registry: Option<&BareJid>,
        public: bool,
    ) -> Result<(BareJid, NodeRef), RequestError> {
        let claim = Request::set(registry::Request::Claim { tags, public }.to_element(Generation::Xep));
        let result = self.client.request(claim.to(registry.unwrap_or(&self.service))).await?;
        match result.as_ref().map(Notice::parse) {
            Some(Ok(Notice::Claimed { jid, node, .. })) => Ok((jid, node)),
            _ => Err(RequestError::Malformed),
        }
    }

    /// Gives a thing up, with its rules (XEP-0347 §3.17). `not-allowed`: it is offline.
    pub async fn disown(&self, thing: &BareJid) -> Result<(), RequestError> {
        self.disown_node(thing, &NodeRef::default()).await
    }

    /// As [`disown`](Self::disown), for a node that was claimed by itself.
    pub async fn disown_node(&self, thing: &BareJid, node: &NodeRef) -> Result<(), RequestError> {
        self.change(registry::Request::Disown(thing.clone(), node.clone()).to_element(Generation::Xep))
            .await
    }

    /// Changes tags of a thing; an empty text deletes one (XEP-0347 §3.14).
    pub async fn update(&self, thing: &BareJid, tags: Tags) -> Result<(), RequestError> {
        self.change(
            registry::Request::Update {
                thing: Some(thing.clone()),
                node: NodeRef::default(),
                tags,
            }
            .to_element(Generation::Xep),
        )
        .await
    }

    /// A page of this account's things, after the first `offset`.
    pub async fn things(&self, offset: usize) -> Result<Found, RequestError> {
        self.query(list("getDevices", offset), Found::parse).await
    }

    /// A page of the public things that match (XEP-0347 §3.15).
    pub async fn search(&self, search: &Search) -> Result<Found, RequestError> {
        self.query(search.to_element(Generation::Xep), Found::parse).await
    }

    /// A page of this account's things, of `max_count` or as many as the service gives. `cursor` is empty for the first
    /// page, then [`Listed::next`]. Things that are claimed or disowned meanwhile do not shift the others.
    pub async fn things_from(
        &self,
        cursor: &str,
        max_count: Option<usize>,
    ) -> Result<Listed<FoundThing>, RequestError> {
        let request = Page { offset: 0, max_count }.onto(list("getDevices", 0));
        self.query(request.with_attr(CURSOR, cursor), listed_things).await
    }

    /// As [`search`](Self::search), from a cursor as in [`things_from`](Self::things_from).
    pub async fn search_from(&self, cursor: &str, search: &Search) -> Result<Listed<FoundThing>, RequestError> {
        let request = search.to_element(Generation::Xep);
        self.query(request.with_attr(CURSOR, cursor), listed_things).await
    }

    /// Sets a rule, such as the [answer](Question::answer) to a question.
    pub async fn set_rule(&self, rule: &Rule) -> Result<(), RequestError> {
        self.change(rule.to_element(Generation::Xep)).await
    }

    /// The rules of a thing, or of a node that was claimed by itself.
    pub async fn rules(&self, thing: &BareJid, node: &NodeRef) -> Result<Vec<Rule>, RequestError> {
        self.query(about("getRules", thing, node), |rules| {
            rules.children().map(Rule::parse).collect()
        })
        .await
    }

    /// As [`set_rule`](Self::set_rule), also for a role that the domain lets owners name.
    pub async fn set_any_rule(&self, rule: &AnyRule) -> Result<(), RequestError> {
        self.change(rule.to_element(Generation::Xep)).await
    }

    /// As [`rules`](Self::rules), with those for roles and with the rights that the domain's policy gives.
    pub async fn rights(&self, thing: &BareJid, node: &NodeRef) -> Result<Rights, RequestError> {
        self.query(about("getRules", thing, node).with_attr("all", "true"), Rights::parse)
            .await
    }

    /// Deletes the rule that has the same thing, node, action and callers. `item-not-found`: there is none.
    pub async fn delete_rule(&self, like: &AnyRule) -> Result<(), RequestError> {
        let request = about("deleteRule", &like.rule.thing, &like.rule.node);
        self.change(request.with_child(like.to_element(Generation::Xep))).await
    }

    /// Deletes all rules and questions of a thing.
    pub async fn delete_rules(&self, thing: &BareJid) -> Result<(), RequestError> {
        self.delete_node_rules(thing, &NodeRef::default()).await
    }

    /// As [`delete_rules`](Self::delete_rules), for a node that was claimed by itself.
    pub async fn delete_node_rules(&self, thing: &BareJid, node: &NodeRef) -> Result<(), RequestError> {
        self.change(about("deleteRules", thing, node)).await
    }

    /// Waits for the next request that no rule decides; `None` when the session is over. Cancel safe.
    pub async fn next_question(&self) -> Option<Question> {
        let mut questions = self.questions.lock().await;
        loop {
            if let Ok(question) = Question::parse(&questions.next().await.ok()?.1) {
                return Some(question);
            }
        }
    }

    /// A page of the questions that no rule has answered, after the first `offset`.
    pub async fn open_questions(&self, offset: usize) -> Result<Vec<Question>, RequestError> {
        self.query(list("getQuestions", offset), |page| {
            page.children().map(Question::parse).collect()
        })
        .await
    }

    /// As [`open_questions`](Self::open_questions), from a cursor as in [`things_from`](Self::things_from).
    pub async fn open_questions_from(&self, cursor: &str) -> Result<Listed<Question>, RequestError> {
        self.query(list("getQuestions", 0).with_attr(CURSOR, cursor), |page| {
            listed(page, page.children().map(Question::parse).collect::<Result<_, _>>()?)
        })
        .await
    }

    async fn claim_as(&self, label: &str, public: bool) -> Result<BareJid, RequestError> {
        let (tags, registry) = Tags::from_uri(label).map_err(|error| RequestError::Refused(Box::new(error)))?;
        Ok(self.claim_tags(tags, registry.as_ref(), public).await?.0)
    }

    async fn change(&self, payload: Element) -> Result<(), RequestError> {
        self.client
            .request(Request::set(payload).to(&self.service))
            .await
            .map(drop)
    }

    async fn query<T>(
        &self,
        payload: Element,
        parse: fn(&Element) -> Result<T, StanzaError>,
    ) -> Result<T, RequestError> {
        let result = self.client.request(Request::get(payload).to(&self.service)).await?;
        result
            .and_then(|result| parse(&result).ok())
            .ok_or(RequestError::Malformed)
    }
}

fn listed_things(page: &Element) -> Result<Listed<FoundThing>, StanzaError> {
    listed(page, Found::parse(page)?.things)
}

/// A registry that knows no cursors has more and names none: its first page must not pass for the whole list.
fn listed<T>(page: &Element, items: Vec<T>) -> Result<Listed<T>, StanzaError> {
    let next = (iot::flag(page, "more")? == Some(true)).then(|| iot::required(page, CURSOR));
    let next = next.transpose()?.map(str::to_owned);
    Ok(Listed { items, next })
}

fn about(name: &'static str, thing: &BareJid, node: &NodeRef) -> Element {
    let request = Generation::Xep.element(Interface::Rules, name);
    node.onto(request.with_attr("jid", thing.as_str()))
}

fn list(name: &'static str, offset: usize) -> Element {
    Page {
        offset,
        max_count: None,
    }
    .onto(Generation::Xep.element(Interface::Rules, name))
}
