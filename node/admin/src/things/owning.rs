//! Owning things: claims, searches, an owner's list, and the changes that end or limit a registration.

use heronry_xmpp::{
    jid::BareJid,
    stanza::{Condition, IqType, StanzaError},
    xep::iot::{
        Interface, TagValue, Tags,
        registry::{Notice, Request},
        search::{self, CURSOR, Comparison, Found, Search, Test},
    },
    xml::Element,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tonic::{Code, Status};

use super::{Acting, TagMap, ThingName, ThingRef, checked_tags, tag_map, tag_name};
use crate::{
    Page, Paging, Role,
    errands::{refused, service_of, unreadable},
    service::AdminService,
};

/// The most pages that [`AdminService::things_in_all_domains`] reads in one domain.
const PAGES_MAX: usize = 100;

/// A claim. It has either `label` or `tags`.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Claim {
    /// The account that gets the thing.
    #[schemars(example = &"juliet@example.org")]
    pub owner: String,
    /// The code of the thing's label, such as `iotdisco:KEY=7f3a9c1e55d2;SN=1042`.
    pub label: Option<String>,
    /// All tags that the thing has registered.
    pub tags: Option<TagMap>,
    /// Whether the searches of all clients find it.
    #[serde(default)]
    pub public: bool,
    /// The thing's domain. Without it: that which the label names, or else the owner's.
    pub domain: Option<String>,
}

/// Whose things are meant.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct OfOwner {
    /// An account.
    #[schemars(example = &"juliet@example.org")]
    pub owner: String,
    /// The domain of the things. Without it: the owner's.
    #[serde(default)]
    pub domain: String,
}

/// A search among public things.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TagSearch {
    /// Conditions that all hold, such as `SN=1042`, `SN=10*`, `V>=2` or `#WATT<>0`.
    pub condition: Vec<String>,
    /// Without it: the caller's own domain, or the first.
    pub domain: String,
}

/// A thing that has an owner.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct FoundThing {
    /// Its address and node.
    #[serde(flatten)]
    pub name: ThingName,
    /// Null in a search while the generation `xep` is off.
    pub owner: Option<String>,
    /// What it says about itself. Its `KEY` is never among them.
    pub tags: TagMap,
}

impl AdminService {
    /// Claims a thing for an account.
    pub(crate) async fn claim_thing(&self, claim: Claim) -> Result<ThingName, Status> {
        let owner = self.known_account(&claim.owner).await?;
        let (tags, registry) = match (&claim.label, &claim.tags) {
            (Some(label), None) => Tags::from_uri(label).map_err(refused)?,
            (None, Some(tags)) if !tags.is_empty() => (checked_tags(tags)?, None),
            _ => return Err(Status::invalid_argument("a claim has either a label or tags")),
        };
        let labelled = registry.as_ref().map(|it| it.domain());
        let labelled = labelled.map(|host| host.strip_prefix("things.").unwrap_or(host));
        let domain = claim.domain.as_deref().or(labelled).unwrap_or_else(|| owner.domain());
        let service = service_of(&self.domain_for(domain, Role::Operator)?)?;
        self.claim(&owner, &service, tags, claim.public).await
    }

    /// The audit log gets the attempt, and then the thing; it never gets tags.
    pub(super) async fn claim(
        &self,
        owner: &BareJid,
        service: &BareJid,
        tags: Tags,
        public: bool,
    ) -> Result<ThingName, Status> {
        self.audit("try-claim", owner.as_str());
        let request = Request::Claim { tags, public }.to_element(self.generation());
        let outcome = self.run_errand(owner, service, IqType::Set, &request).await?;
        let result = outcome.result.map_err(|error| match error.condition {
            Condition::ItemNotFound => Status::not_found("no unclaimed thing has exactly these tags"),
            _ => refused(error),
        })?;
        let Some(Ok(Notice::Claimed { jid, node, .. })) = result.as_ref().map(Notice::parse) else {
            return Err(unreadable());
        };
        let name = ThingName::new(&jid, node);
        self.audit("claim-thing", &format!("{name} as {owner}"));
        Ok(name)
    }

    /// A page of the public things that meet all conditions, such as `SN=10*` and `V>=2`.
    pub(crate) async fn search_things(&self, wanted: TagSearch, paging: Paging) -> Result<Page<FoundThing>, Status> {
        let domain = self.domain_for(&wanted.domain, Role::Reader)?;
        let from = BareJid::new(None, &domain).map_err(|error| Status::invalid_argument(error.to_string()))?;
        let request = search(&wanted.condition)?.to_element(self.generation());
        self.page_of_list(&from, &domain, &paging, request, found_things).await
    }

    /// A page of an owner's things.
    pub(crate) async fn list_owned_things(&self, of: OfOwner, paging: Paging) -> Result<Page<FoundThing>, Status> {
        let owner = self.known_account(&of.owner).await?;
        let request = self.generation().element(Interface::Rules, "getDevices");
        self.page_of_list(&owner, &of.domain, &paging, request, found_things)
            .await
    }

    /// The first `max` things of an owner, in all domains that the caller sees.
    pub(crate) async fn things_in_all_domains(&self, owner: &BareJid, max: usize) -> Result<Vec<ThingName>, Status> {
        let mut things = Vec::new();
        for domain in self.domain_names() {
            let mut cursor = None;
            for _ in 0..PAGES_MAX {
                let of = OfOwner {
                    owner: owner.to_string(),
                    domain: domain.clone(),
                };
                let page = match self.list_owned_things(of, Paging::largest(cursor)).await {
                    Ok(page) => page,
                    Err(error) if error.code() == Code::Unavailable => return Err(error),
                    // There may be no account, or no things service that it reaches.
                    Err(_) => break,
                };
                things.extend(page.items.into_iter().map(|it| it.name));
                if things.len() >= max {
                    things.truncate(max);
                    return Ok(things);
                }
                cursor = page.next;
                if cursor.is_none() {
                    break;
                }
            }
        }
        Ok(things)
    }

    /// Takes a thing out of searches.
    pub(crate) async fn hide_thing(&self, acting: Acting) -> Result<(), Status> {
        let act = self.audited_act(&acting, "hide-thing", "").await?;
        let request = Request::Remove(act.thing.clone(), act.node.clone()).to_element(self.generation());
        self.ask_as_owner(&act, IqType::Set, &request).await.map(drop)
    }

    /// Takes a thing from its owner, with its tags, rules and twin.
    pub(crate) async fn disown_thing(&self, acting: Acting) -> Result<(), Status> {
        let act = self.audited_act(&acting, "disown-thing", "").await?;
        let request = Request::Disown(act.thing.clone(), act.node.clone()).to_element(self.generation());
        self.ask_as_owner(&act, IqType::Set, &request).await.map(drop)
    }

    /// Removes a thing from the registry, in its own name.
    pub(crate) async fn remove_thing(&self, thing: ThingRef) -> Result<(), Status> {
        let act = self.audited_act(&thing.for_itself(), "remove-thing", "").await?;
        // The service does not say whether there was a record.
        self.thing(act.thing.as_str(), act.node.clone()).await?;
        let request = Request::Unregister(act.node.clone()).to_element(self.generation());
        self.ask_as_owner(&act, IqType::Set, &request).await.map(drop)
    }

    /// Each page costs the same, wherever in the list it is.
    pub(super) async fn page_of_list<T>(
        &self,
        from: &BareJid,
        domain: &str,
        paging: &Paging,
        request: Element,
        items: fn(&Element) -> Result<Vec<T>, StanzaError>,
    ) -> Result<Page<T>, Status> {
        let cursor: String = paging.position()?.unwrap_or_default();
        let named = Some(domain).filter(|domain| !domain.is_empty());
        let service = service_of(&self.domain_for(named.unwrap_or_else(|| from.domain()), Role::Reader)?)?;
        let page = search::Page {
            offset: 0,
            max_count: Some(paging.limit),
        };
        let request = page.onto(request).with_attr(CURSOR, &cursor);
        let outcome = self.run_errand(from, &service, IqType::Get, &request).await?;
        let page = outcome.result.map_err(refused)?.ok_or_else(unreadable)?;
        Ok(Page::new(items(&page).map_err(|_| unreadable())?, page.attr(CURSOR)))
    }
}

fn found_things(page: &Element) -> Result<Vec<FoundThing>, StanzaError> {
    let things = Found::parse(page)?.things.into_iter().map(|thing| FoundThing {
        name: ThingName::new(&thing.jid, thing.node),
        owner: thing.owner.map(|owner| owner.to_string()),
        tags: tag_map(&thing.tags),
    });
    Ok(things.collect())
}

/// Conditions as those of an `iotdisco:` URI, but that `*` after `=` is any text, and that known numbers need no `#`.
pub(super) fn search(conditions: &[String]) -> Result<Search, Status> {
    let mut search = Search::default();
    for written in conditions {
        let name_end = written.find(['<', '>', '=', '~']).ok_or_else(|| {
            Status::invalid_argument(format!("{written:?} is no condition such as SN=1042, SN=10* or V>=2"))
        })?;
        if written[..name_end].ends_with('!') || written[name_end..].starts_with("==") {
            return Err(Status::invalid_argument(format!(
                "{written:?} is no condition: equal is =, and not equal is <>"
            )));
        }
        let (name, is_number) = tag_name(written[..name_end].trim());
        let test = written[name_end..].replace('\\', "\\\\").replace(';', "\\;");
        let uri = format!("iotdisco:{}{name}{test}", if is_number { "#" } else { "" });
        let (found, None) = Search::from_uri(&uri).map_err(refused)? else {
            return Err(Status::invalid_argument("R names a registry, and is no tag"));
        };
        search.conditions.extend(found.conditions);
    }
    for condition in &mut search.conditions {
        if let Test::Compare(Comparison::Equal, TagValue::Text(text)) = &condition.test
            && text.contains('*')
        {
            let (mask, wildcard) = (text.clone(), "*".to_owned());
            condition.test = Test::Mask { mask, wildcard };
        }
    }
    Ok(search)
}

/// Whether a condition asks for the texts before or after one such as `1.9` or `v2.0.1-rc1`, or a version such as `2`.
pub(super) fn orders_versions(condition: &str) -> bool {
    let (name, test) = condition.split_at(condition.find(['<', '>', '=', '~']).unwrap_or_default());
    let value = test.trim_start_matches(['<', '>', '=', ' ']);
    let number = value.trim_start_matches(['v', 'V']);
    let names_version = ["FIRMWARE", "VERSION"]
        .iter()
        .any(|it| name.to_uppercase().contains(it));
    // A date, or a number with leading zeros, has a fixed width.
    let is_short = !number.starts_with('0') && (1..4).contains(&number.bytes().take_while(u8::is_ascii_digit).count());
    let is_dotted = test
        .as_bytes()
        .windows(3)
        .any(|it| matches!(it, [b'0'..=b'9', b'.', b'0'..=b'9']));
    let is_version = is_dotted || (is_short && (names_version || number != value));
    is_version && test.starts_with(['<', '>']) && !test.starts_with("<>") && !tag_name(name.trim()).1
}
