//! Owners and other callers: claims, lists, reads, control, desired state, rules and questions.
//!
//! A `body` is JSON. Each function fails with `BadRequest` for one that it cannot read, and otherwise as the broker
//! refuses: `Forbidden` without a rule of the owner, and `NotFound` for what only the owner may ask.

use heronry_client::{
    Request,
    jid::Jid,
    things::{FoundThing, Listed, NodeRef, Order, Search, Value},
    xml::Element,
};
use heronry_xmpp::xep::iot::{NS_HERONRY, json, twin::twin_of};
use serde_json::{Map, Value as Json, json};

use super::{address, ask, check, invalid, object, rules, with_document};
use crate::{Error, Session};

/// A thing or one of its nodes, as a session asks it.
#[derive(Debug)]
pub struct Thing<'a> {
    session: &'a Session,
    jid: Jid,
    node: NodeRef,
}

/// Claims the thing with exactly these `tags`, or with this `code` on its label.
pub async fn claim(session: &Session, body: &[u8]) -> Result<Json, Error> {
    let (tags, registry, public) = json::claim(&object(body)?).map_err(|error| Error::from(&error))?;
    check(&[tags.to_uri(None)])?;
    let claimed = session.things().claim_tags(tags, registry.as_ref(), public);
    let (jid, node) = claimed.await?;
    Ok(json!({"jid": jid.as_str(), "node": node.id}))
}

/// A page of the account's things; or of all public things that meet the conditions of a `search`, such as
/// `CLASS=lamp;#LAT>59`.
pub async fn list(session: &Session, search: Option<&str>, cursor: &str, limit: usize) -> Result<Json, Error> {
    check(&[cursor, search.unwrap_or_default()])?;
    let listed = match search {
        Some(conditions) => {
            let uri = format!("iotdisco:{}", conditions.trim_start_matches("iotdisco:"));
            let (mut search, _) = Search::from_uri(&uri).map_err(|error| Error::from(&error))?;
            search.page.max_count = Some(limit);
            session.things().search_from(cursor, &search).await?
        }
        None => session.things().things_from(cursor, Some(limit)).await?,
    };
    Ok(page(
        "things",
        &listed,
        |thing: &FoundThing| json!({"jid": thing.jid.as_str(), "node": thing.node.id, "tags": json::of_tags(&thing.tags)}),
    ))
}

/// A page of the requests for the account's things that no rule decides.
pub async fn questions(session: &Session, cursor: &str) -> Result<Json, Error> {
    check(&[cursor])?;
    let listed = session.things().open_questions_from(cursor).await?;
    Ok(page("questions", &listed, rules::of_question))
}

impl<'a> Thing<'a> {
    /// The thing at an [`address`], or its node with this id.
    pub fn new(session: &'a Session, jid: &str, node: Option<&str>) -> Result<Self, Error> {
        check(node.as_slice())?;
        Ok(Self {
            session,
            jid: address(session, jid)?,
            node: NodeRef::new(node.unwrap_or_default()),
        })
    }

    /// Reads the fields with these names, or all.
    pub async fn read(&self, names: &[&str]) -> Result<Json, Error> {
        check(names)?;
        let reading = self.session.things().read_nodes(self.jid.clone(), self.nodes(), names);
        let readout = reading.await?;
        let fields: Vec<_> = readout.fields.iter().map(json::of_field).collect();
        let failures: Vec<_> = readout.failures.iter().map(|failure| &failure.text).collect();
        Ok(json!({"fields": fields, "failures": failures}))
    }

    /// Sets the parameters of the body, and returns when the thing has answered.
    pub async fn set(&self, body: &[u8]) -> Result<(), Error> {
        let members = object(body)?;
        let parameters = parameters(&members)?;
        if parameters.is_empty() {
            return Err(invalid("the body names no parameter"));
        }
        let order = Order::set_nodes(self.nodes(), parameters);
        self.session.control(self.jid.clone(), order).await.map(drop)
    }

    /// Executes an ad-hoc command (XEP-0050) with the arguments of the body.
    pub async fn execute(&self, name: &str, body: &[u8]) -> Result<Json, Error> {
        check(&[name])?;
        let members = object(body)?;
        let parameters = parameters(&members)?;
        let arguments: Vec<_> = parameters
            .iter()
            .map(|(name, value)| (*name, value.text.as_str()))
            .collect();
        let order = Order::command(name, &arguments);
        Ok(json!({"notes": self.session.control(self.jid.clone(), order).await?}))
    }

    /// The state of its twin: what is reported and desired, their difference, and the version.
    pub async fn state(&self) -> Result<Json, Error> {
        self.ask_twin(Request::get(self.state_element())).await
    }

    /// Merges the body into the state of its twin. `Conflict` when the body has a `version` and the twin another.
    pub async fn update_state(&self, body: &[u8]) -> Result<Json, Error> {
        let update = with_document(self.state_element(), body)?;
        self.ask_twin(Request::set(update)).await
    }

    /// Gives it up, with its rules and its twin.
    pub async fn disown(&self) -> Result<(), Error> {
        let owner = self.session.things();
        Ok(owner.disown_node(&self.jid.to_bare(), &self.node).await?)
    }

    /// Its owner's rules, and the rights that the domain's policy gives.
    pub async fn rules(&self) -> Result<Json, Error> {
        let rights = self.session.things().rights(&self.jid.to_bare(), &self.node).await?;
        let mut json = json!({"rules": rights.rules.iter().map(rules::of_rule).collect::<Vec<_>>()});
        if !rights.standing.is_empty() {
            json["standing"] = rights.standing.iter().map(rules::of_standing).collect();
        }
        Ok(json)
    }

    /// Sets a rule, in place of the one for the same action and callers.
    pub async fn set_rule(&self, body: &[u8]) -> Result<(), Error> {
        let rule = rules::rule(self.session, self.jid.to_bare(), self.node.clone(), body)?;
        Ok(self.session.things().set_any_rule(&rule).await?)
    }

    /// Deletes the rule for this action and these callers.
    pub async fn delete_rule(&self, action: &str, who: &str) -> Result<(), Error> {
        let like = json!({"action": action, "who": who, "allow": false}).to_string();
        let like = rules::rule(self.session, self.jid.to_bare(), self.node.clone(), like.as_bytes())?;
        Ok(self.session.things().delete_rule(&like).await?)
    }

    /// Deletes all its rules and questions.
    pub async fn delete_rules(&self) -> Result<(), Error> {
        let owner = self.session.things();
        Ok(owner.delete_node_rules(&self.jid.to_bare(), &self.node).await?)
    }

    fn state_element(&self) -> Element {
        self.node.onto(Element::new("state", NS_HERONRY))
    }

    async fn ask_twin(&self, request: Request) -> Result<Json, Error> {
        let document = ask(self.session, twin_of(&self.jid.to_bare()), request).await?;
        Ok(document.unwrap_or_default())
    }

    /// The nodes that a request names.
    fn nodes(&self) -> &[NodeRef] {
        match self.node.is_device() {
            true => &[],
            false => std::slice::from_ref(&self.node),
        }
    }
}

fn page<T>(name: &str, listed: &Listed<T>, item: impl Fn(&T) -> Json) -> Json {
    let items: Vec<_> = listed.items.iter().map(item).collect();
    json!({name: items, "more": listed.next.is_some(), "cursor": listed.next})
}

fn parameters(members: &Map<String, Json>) -> Result<Vec<(&str, Value)>, Error> {
    let parameters = json::parameters(members).map_err(|error| invalid(error.text.unwrap_or_default()))?;
    let texts = parameters.iter().map(|(name, value)| format!("{name}{}", value.text));
    check(&texts.collect::<Vec<_>>())?;
    Ok(parameters)
}
