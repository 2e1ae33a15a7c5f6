//! Creating, updating and deleting resources.

use std::time::SystemTime;

use heronry_client::pubsub::NodeConfig;
use heronry_gateway::{Error, ErrorKind, Payload, Value, clock, random_id};
use heronry_xmpp::xep::payload::TOPIC_FIELD;

use super::{
    Attributes, Event, Kind, MEMBERS_MAX, Resource, Right, Tree,
    access::{forbidden, with_models},
    is_name, join,
};
use crate::{Result, http::Failure, invalid, not_found, unless};

const POLICIES_MAX: usize = 8;
const URLS_MAX: usize = 8;
const HOLDERS_MAX: usize = 256;

impl Tree {
    /// Creates a content instance.
    pub(crate) async fn publish(
        &self,
        container: &Resource,
        name: Option<&str>,
        payload: Payload,
        expires: Option<SystemTime>,
    ) -> Result<Resource, Failure> {
        if !container.kind.may_contain(Kind::Instance) {
            return Err(Failure::InvalidChild);
        }
        let (topic, id) = (self.session.topic(&container.path)?, new_name(name)?);
        if name.is_some()
            && unless(&[ErrorKind::NotFound, ErrorKind::Forbidden], topic.item(&id).await)?
                .flatten()
                .is_some()
        {
            return Err(taken(&id).into());
        }
        let expiry = expires.map(|time| time.duration_since(clock::now())).transpose();
        let expiry = expiry.map_err(|_| invalid("the expiration time is in the past"))?;
        topic.expiring(expiry).publish_as(&id, &payload).await?;
        let (topic, time) = (container.path.clone(), Some(clock::now()));
        let mut instance = Resource::instance(Value {
            topic,
            id,
            payload,
            time,
            publisher: None,
            position: None,
        });
        instance.attributes.expires = expires;
        Ok(instance)
    }

    /// Creates any other resource. Without policies of its own it gets those of a parent with the same owner.
    pub(crate) async fn create(
        &self,
        parent: &Resource,
        kind: Kind,
        name: Option<&str>,
        attributes: Attributes,
    ) -> Result<Resource, Failure> {
        if !parent.kind.may_contain(kind) {
            return Err(Failure::InvalidChild);
        }
        self.authorize(
            parent,
            if kind == Kind::Subscription {
                Right::Retrieve
            } else {
                Right::Create
            },
        )
        .await?;
        let (path, owner, now) = (
            join(&parent.path, &new_name(name)?),
            self.account().to_owned(),
            clock::now(),
        );
        let mut resource = Resource {
            owner,
            created: now,
            modified: now,
            attributes,
            ..Resource::new(kind, &path)
        };
        // A subscription needs the right to its parent, not to a topic at its own path.
        let ignored: &[_] = if kind == Kind::Subscription {
            &[ErrorKind::Forbidden]
        } else {
            &[]
        };
        if unless(ignored, self.find(&path).await)?.flatten().is_some() {
            return Err(taken(resource.name()).into());
        }
        self.check(&mut resource, &Attributes::default()).await?;
        if matches!(kind, Kind::Container | Kind::Group)
            && resource.attributes.policies.is_empty()
            && parent.owner == resource.owner
        {
            resource.attributes.policies.clone_from(&parent.attributes.policies);
        }
        if kind == Kind::Container {
            self.create_topic(&mut resource).await?;
        }
        let restricted = !resource.attributes.policies.is_empty();
        if let Err(error) = self.save(&mut resource, restricted).await {
            self.remove(&resource).await?;
            return Err(error.into());
        }
        self.announce(Event::ChildCreated, &resource).await?;
        Ok(resource)
    }

    /// Replaces the attributes of a resource other than the base or an instance.
    pub(crate) async fn update(&self, mut resource: Resource, attributes: Attributes) -> Result<Resource, Failure> {
        self.authorize(&resource, Right::Update).await?;
        let before = std::mem::replace(&mut resource.attributes, attributes);
        let (after, is_owner) = (&resource.attributes, resource.owner == self.account());
        if !is_owner && (after.policies != before.policies || after.expires != before.expires) {
            return Err(forbidden("only the owner changes policies and the expiration time").into());
        }
        let restricted = !(before.policies.is_empty() && after.policies.is_empty());
        self.check(&mut resource, &before).await?;
        let limits = limits(&before, &resource.attributes);
        if resource.kind == Kind::Container && limits != NodeConfig::new() {
            self.session
                .topic(&resource.path)?
                .node()
                .configure(&limits)
                .await
                .map_err(Error::from)?;
        }
        resource.modified = clock::now();
        self.save(&mut resource, restricted).await?;
        self.announce(Event::Updated, &resource).await?;
        Ok(resource)
    }

    /// Deletes a resource, with the subscriptions to it and the descendants that have the same owner.
    pub(crate) async fn delete(&self, resource: &Resource) -> Result<(), Failure> {
        self.authorize(resource, Right::Delete).await?;
        if resource.kind == Kind::Instance {
            // No affiliation tells the right to delete from the right to publish.
            let container = self.find(resource.parent()).await?.ok_or_else(not_found)?;
            if !container.attributes.policies.is_empty() {
                self.authorize(&container, Right::Delete).await?;
            }
            self.session.topic(resource.parent())?.retract(resource.name()).await?;
            return Ok(self.announce(Event::ChildDeleted, resource).await?);
        }
        let mut doomed = self.catalog.descendants_of(&resource.path, &resource.owner).await?;
        doomed.retain(|below| below.kind != Kind::Subscription);
        doomed.insert(0, resource.clone());
        if resource.owner != self.account()
            && doomed
                .iter()
                .any(|each| matches!(each.kind, Kind::Container | Kind::Policy))
        {
            return Err(forbidden("only the owner deletes containers and policies").into());
        }
        for resource in doomed.iter().rev() {
            self.announce(Event::Deleted, resource).await?;
            self.announce(Event::ChildDeleted, resource).await?;
            for subscription in self.catalog.subscriptions(&resource.path).await? {
                self.remove(&subscription).await?;
            }
            self.remove(resource).await?;
        }
        Ok(())
    }

    /// A container with policies begins closed, so that it is never open by accident.
    async fn create_topic(&self, container: &mut Resource) -> Result<()> {
        // Under access rules only a topic that is created with some setting has an owner, which a container needs.
        let mut config = limits(&Attributes::default(), &container.attributes)
            .field(TOPIC_FIELD, ["1"])
            .field("pubsub#persist_items", ["1"]);
        if !container.attributes.policies.is_empty() {
            config = with_models(config, false, false);
        }
        self.session.topic(&container.path)?.node().create(&config).await?;
        let topic = self.topic(&container.path).await?.ok_or_else(not_found)?;
        (container.created, container.modified) = (topic.created, topic.created);
        container.attributes.count_max = topic.attributes.count_max.or(container.attributes.count_max);
        Ok(())
    }

    /// Stores the resource and puts it into effect. `restricted`: it has policies, or had some until now.
    async fn save(&self, resource: &mut Resource, restricted: bool) -> Result<()> {
        self.catalog.save(resource).await?;
        match resource.kind {
            _ if resource.owner != self.account() => return Ok(()),
            Kind::Container if restricted => self.apply_rights(resource).await?,
            Kind::Policy => self.apply_policy(resource).await?,
            _ => {}
        }
        self.start_job(resource).await
    }

    async fn remove(&self, resource: &Resource) -> Result<()> {
        if resource.kind == Kind::Container {
            unless(
                &[ErrorKind::NotFound],
                self.session.topic(&resource.path)?.delete().await,
            )?;
        }
        self.catalog.remove(resource).await?;
        if resource.kind == Kind::Policy {
            self.apply_policy(resource).await?;
        }
        self.stop_job(resource).await
    }

    /// Checks bounds and new references, and resolves the holders of rights.
    async fn check(&self, resource: &mut Resource, before: &Attributes) -> Result<(), Failure> {
        let attributes = &mut resource.attributes;
        check_bounds(attributes)?;
        for rule in attributes.rules.iter_mut().chain(&mut attributes.self_rules) {
            self.resolve_holders(rule).await?;
        }
        for path in &attributes.policies {
            if !before.policies.contains(path) && self.policy(path, &resource.owner).await?.is_none() {
                return Err(invalid(format!("`{path}` is not an access control policy of this account")).into());
            }
        }
        for path in &attributes.members {
            let fits =
                |member: Resource| member.kind != Kind::Group && attributes.only.is_none_or(|only| only == member.kind);
            if !before.members.contains(path) && !self.find(path).await?.is_some_and(fits) {
                return Err(invalid(format!("the member `{path}` does not exist or has the wrong type")).into());
            }
        }
        match resource.kind {
            Kind::Subscription => self.check_targets(resource, before).await,
            _ => Ok(()),
        }
    }
}

fn check_bounds(attributes: &Attributes) -> Result<()> {
    let holders = attributes
        .rules
        .iter()
        .chain(&attributes.self_rules)
        .map(|rule| rule.holders.len())
        .sum();
    let members_max = attributes.count_max.unwrap_or(MEMBERS_MAX).min(MEMBERS_MAX);
    let counts = [
        ("policies", attributes.policies.len(), POLICIES_MAX),
        ("URLs", attributes.urls.len(), URLS_MAX),
        ("holders of rights", holders, HOLDERS_MAX),
        ("members", attributes.members.len(), members_max as usize),
    ];
    if let Some((what, _, max)) = counts.iter().find(|(_, count, max)| count > max) {
        return Err(invalid(format!("the resource may have at most {max} {what}")));
    }
    if attributes.expires.is_some_and(|time| time <= clock::now()) {
        return Err(invalid("the expiration time is in the past"));
    }
    Ok(())
}

/// The limits of a container that have changed, as fields of its topic.
fn limits(before: &Attributes, after: &Attributes) -> NodeConfig {
    let fields = [
        ("pubsub#max_items", before.count_max, after.count_max),
        ("pubsub#item_expire", before.age_seconds_max, after.age_seconds_max),
    ];
    let changed = fields.into_iter().filter(|(_, before, after)| before != after);
    changed.fold(NodeConfig::new(), |config, (name, _, limit)| {
        config.field(
            name,
            [limit.map_or_else(|| "max".to_owned(), |limit| limit.to_string())],
        )
    })
}

fn new_name(wanted: Option<&str>) -> Result<String> {
    match wanted {
        Some(name) if is_name(name) => Ok(name.to_owned()),
        Some(_) => Err(invalid(
            "a name has up to 128 letters, digits and `-._~`, and is not that of a virtual resource",
        )),
        None => Ok(random_id()),
    }
}

fn taken(name: &str) -> Error {
    Error::new(ErrorKind::Conflict, format!("`{name}` already exists"))
}
