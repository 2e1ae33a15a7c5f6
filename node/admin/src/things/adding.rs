//! Adding a thing: its account is made if there is none, and is registered as if the device had done it.

use heronry_broker::{
    browse,
    identity::IdentityChange,
    shard::{Existing, Imported, ImportedAccount},
    things::label_term,
};
use heronry_mqtt::topic::is_name;
use heronry_node_control::patiently;
use heronry_xmpp::{
    jid::BareJid,
    stanza::IqType,
    xep::iot::{
        Generation, NS_HERONRY, NodeRef, TagValue, Tags, json as forms,
        registry::{Notice, Request},
    },
    xml::Element,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tonic::{Code, Status};

use super::{TagMap, checked_tags, labels::WantedLabels};
use crate::{
    credentials,
    errands::{refused, service_of},
    service::{AdminService, Credentials},
    stanzas::random,
};

/// A thing to be registered.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewThing {
    /// Its account, which is made if there is none.
    #[schemars(example = &"lamp@example.org")]
    pub address: String,
    /// What a claim must repeat, such as `SN` and the secret `KEY`. A thing without a `KEY` gets a random one if it has no
    /// other tags or an `owner`.
    #[serde(default)]
    pub tags: TagMap,
    /// The password of a new account; that of an existing one stays. Without it, a new account logs in with a certificate
    /// or a token.
    pub password: Option<String>,
    /// The profile of an MQTT device that cannot be changed, one of `things.profiles`.
    pub profile: Option<String>,
    /// Its name in the topics of that profile. Without it: that of its account.
    pub name: Option<String>,
    /// An account that claims it at once.
    pub owner: Option<String>,
}

/// A thing that is in the registry.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct AddedThing {
    /// Its account.
    pub address: String,
    /// Whether that is new.
    pub account_created: bool,
    /// The code that claims it, for its label. Null if its tags are as they were: it had an owner, or none were given.
    pub label: Option<String>,
    /// The account that has claimed it.
    pub owner: Option<String>,
}

/// The device that is meant, without its nodes.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ThingAddress {
    /// The thing's account.
    #[schemars(example = &"lamp@example.org")]
    pub address: String,
}

/// Tags that change.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TagChange {
    /// The new values by name; an empty text deletes a tag.
    pub tags: TagMap,
}

/// A thing that the caller may register.
pub(super) struct Registration {
    pub(super) account: BareJid,
    /// The name of the account as it is spelled.
    name: String,
    pub(super) password: Option<String>,
    pub(super) tags: Tags,
    /// The account that an import gives it to.
    pub(super) owner: Option<BareJid>,
    /// The request that chooses its profile.
    pub(super) bridge: Option<Element>,
}

/// What has come of a registration.
pub(super) struct Registered {
    pub(super) is_account_new: bool,
    /// The owner of a thing that was claimed before, and is left as it was.
    pub(super) owner: Option<BareJid>,
}

impl AdminService {
    /// Registers a thing, and has its owner claim it if it names one.
    pub(crate) async fn add_thing(&self, thing: NewThing) -> Result<AddedThing, Status> {
        let mut tags = checked_tags(&thing.tags)?;
        let known = match tags.get(Tags::KEY) {
            None => self.labelled_thing(&thing.address).await?,
            Some(_) => None,
        };
        if let Some(known) = known.as_ref().filter(|known| known.owner.is_empty()) {
            if thing.owner.is_some() {
                keep_tags(known, &mut tags)?;
            } else if !thing.tags.is_empty() && !known.are_tags_secret {
                return Err(Status::failed_precondition(format!(
                    "these tags have no KEY, and would replace the label of {}: `heronry thing tag` changes only tags",
                    known.name.address
                )));
            }
        }
        let gets_key = tags.get(Tags::KEY).is_none() && (thing.tags.is_empty() || thing.owner.is_some());
        if gets_key {
            let key = format!("{:016x}{:016x}", random()?, random()?);
            tags.insert(Tags::KEY, key.as_str()).map_err(refused)?;
        }
        let registration =
            self.registration(&thing.address, thing.password, tags, (thing.profile, thing.name), None)?;
        self.require_key(&registration)?;
        let (account, tags) = (&registration.account, &registration.tags);
        let service = service_of(account.domain())?;
        let claimant = match &thing.owner {
            Some(owner) => Some(self.existing_account(owner).await?),
            None => None,
        };
        if !gets_key {
            let wanted = WantedLabels::from([(label_term(account.domain(), tags), (0, account.clone()))]);
            if let Some((_, sentence)) = self.taken_labels(&wanted).await?.pop_first() {
                return Err(Status::already_exists(sentence));
            }
        }
        self.audit("add-thing", account.as_str());
        // New tags would void a label that may be printed.
        if thing.tags.is_empty()
            && claimant.is_none()
            && let Some(known) = known
        {
            self.choose_profile(&registration).await?;
            return Ok(AddedThing {
                address: account.to_string(),
                account_created: false,
                label: None,
                owner: Some(known.owner).filter(|owner| !owner.is_empty()),
            });
        }
        let Registered { is_account_new, owner } = self.register(&registration).await?;
        let label = owner.is_none().then(|| tags.to_uri(Some(&service)));
        let owner = match (owner, claimant) {
            (Some(owner), Some(claimant)) if owner != claimant => {
                return Err(Status::already_exists(format!("{account} belongs to {owner} already")));
            }
            (None, Some(claimant)) => {
                let claimed = self.claim(&claimant, &service, tags.clone(), false).await?;
                if claimed.address != account.as_str() {
                    let sentence = format!("{claimed} has the same tags, and has been claimed in place of {account}");
                    return Err(Status::already_exists(sentence));
                }
                Some(claimant)
            }
            (owner, _) => owner,
        };
        Ok(AddedThing {
            address: account.to_string(),
            account_created: is_account_new,
            label,
            owner: owner.map(|owner| owner.to_string()),
        })
    }

    /// Merges tags into those of a thing, claimed or not. Its label stays valid.
    pub(crate) async fn tag_thing(&self, thing: ThingAddress, change: TagChange) -> Result<(), Status> {
        let (thing, tags) = (self.known_account(&thing.address).await?, checked_tags(&change.tags)?);
        self.audit("tag-thing", thing.as_str());
        let update = Element::new("json", NS_HERONRY).with_attr("request", "update");
        let document = json!({"tags": forms::of_tags(&tags)}).to_string();
        self.tell_registry(&thing, &update.with_text(document)).await.map(drop)
    }

    /// Checks all that can be checked without asking a shard.
    pub(super) fn registration(
        &self,
        address: &str,
        password: Option<String>,
        tags: Tags,
        (profile, name_in_topics): (Option<String>, Option<String>),
        owner: Option<&str>,
    ) -> Result<Registration, Status> {
        let account = self.account(address)?;
        self.require_right_to_enter(&account)?;
        let name = credentials::spelling(address, &account).map_err(Status::invalid_argument)?;
        if let Some(password) = &password {
            credentials::password(password).map_err(Status::invalid_argument)?;
        }
        let (tags_max, has_key) = (self.config().limits.things.tags_max, tags.get(Tags::KEY).is_some());
        if tags.iter().len() - usize::from(has_key) > tags_max {
            return Err(Status::invalid_argument(format!("a thing has {tags_max} tags at most")));
        }
        // Only cores need the profiles.
        let (config, is_core) = (
            self.config(),
            self.config().roles.contains(&heronry_node_config::Role::Core),
        );
        if let Some(unknown) = profile
            .as_ref()
            .filter(|name| is_core && config.things.lacks_profile(name))
        {
            return Err(Status::invalid_argument(format!(
                "there is no profile `{unknown}`; `things.profiles` in the configuration lists them"
            )));
        }
        let bridge = |profile: String| {
            let bridge = Element::new("bridge", NS_HERONRY).with_attr("generation", "profile");
            bridge.with_attr("profile", profile)
        };
        let bridge = match (profile, name_in_topics) {
            (profile, None) => profile.map(bridge),
            (Some(profile), Some(name)) if is_name(&name) => Some(bridge(profile).with_attr("name", name)),
            (Some(_), Some(name)) => return Err(Status::invalid_argument(format!("{name:?} is no part of a topic"))),
            (None, Some(_)) => return Err(Status::invalid_argument("a name in topics needs a profile")),
        };
        Ok(Registration {
            owner: owner.map(|owner| self.account(owner)).transpose()?,
            bridge,
            account,
            name,
            password,
            tags,
        })
    }

    /// Refuses a registration that nothing could claim.
    pub(super) fn require_key(&self, Registration { tags, owner, .. }: &Registration) -> Result<(), Status> {
        match tags.get(Tags::KEY).is_none() && owner.is_none() && self.generation() != Generation::Xep {
            true => Err(Status::invalid_argument("a registration needs the tag KEY")),
            false => Ok(()),
        }
    }

    /// The thing at an address, if it has a label or an owner.
    async fn labelled_thing(&self, address: &str) -> Result<Option<browse::Thing>, Status> {
        match self.thing(self.account(address)?.as_str(), NodeRef::default()).await {
            Err(error) if error.code() == Code::Unavailable => Err(error),
            found => Ok(found.ok().filter(|thing| thing.has_label)),
        }
    }

    /// Registers a thing. Doing it again does no harm.
    pub(super) async fn register(&self, registration: &Registration) -> Result<Registered, Status> {
        let request = Request::Register {
            node: NodeRef::default(),
            tags: registration.tags.clone(),
            self_owned: false,
        };
        let (account, request) = (&registration.account, request.to_element(self.generation()));
        let (is_account_new, result) = match self.tell_registry(account, &request).await {
            Err(error) if error.code() == Code::NotFound => (
                self.make_account(registration).await?,
                self.tell_registry(account, &request).await?,
            ),
            result => (false, result?),
        };
        self.choose_profile(registration).await?;
        let owner = match result.as_ref().map(Notice::parse) {
            Some(Ok(Notice::Claimed { jid, .. })) => Some(jid),
            _ => None,
        };
        Ok(Registered { is_account_new, owner })
    }

    async fn choose_profile(&self, Registration { account, bridge, .. }: &Registration) -> Result<(), Status> {
        let Some(bridge) = bridge else { return Ok(()) };
        self.tell_registry(account, bridge).await.map(drop).map_err(|error| {
            let sentence = format!("{account} is registered, but without its profile: {}", error.message());
            Status::new(error.code(), sentence)
        })
    }

    /// Sends the service an iq set in the name of a thing.
    pub(super) async fn tell_registry(&self, thing: &BareJid, payload: &Element) -> Result<Option<Element>, Status> {
        let service = service_of(thing.domain())?;
        let outcome = self.run_errand(thing, &service, IqType::Set, payload).await?;
        outcome.result.map_err(refused)
    }

    /// Whether the account is new.
    async fn make_account(&self, registration: &Registration) -> Result<bool, Status> {
        let account = self.account_for(registration).await?;
        let results = patiently(|| self.broker().user_import([account.clone()].into(), Existing::Keep)).await?;
        Ok(results.first() == Some(&Imported::Created))
    }

    /// The account that a thing gets if it has none.
    pub(super) async fn account_for(&self, registration: &Registration) -> Result<ImportedAccount, Status> {
        let keys = match registration.password.clone() {
            Some(password) => self.keys(Some(Credentials::Password(password))).await?,
            None => Vec::new(),
        };
        Ok(ImportedAccount {
            jid: registration.account.clone(),
            keys,
            old_hash: None,
            name: registration.name.clone(),
            change: IdentityChange::default(),
            is_disabled: false,
        })
    }

    async fn existing_account(&self, text: &str) -> Result<BareJid, Status> {
        let account = self.known_account(text).await?;
        patiently(|| self.broker().user_tokens(account.clone())).await?;
        Ok(account)
    }
}

/// Adds those tags of a registered thing that are not given anew.
fn keep_tags(known: &browse::Thing, tags: &mut Tags) -> Result<(), Status> {
    for tag in &known.tags {
        if tags.get(&tag.name).is_none() {
            let value = TagValue::parse(&tag.name, &tag.value, tag.is_number).map_err(refused)?;
            tags.insert(&tag.name, value).map_err(refused)?;
        }
    }
    Ok(())
}
