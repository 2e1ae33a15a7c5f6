//! Notifications and expiry.
//!
//! New instances come from any protocol, so a durable job follows the topic and delivers them in order. Other changes
//! are announced by the process that makes them.

use std::{
    future::pending,
    sync::Arc,
    time::{Duration, SystemTime},
};

use futures::{FutureExt, future::BoxFuture};
use heronry_gateway::{ErrorKind, Job, Outgoing, Protocol, clock};
use tokio::time::sleep;

use super::{Attributes, Event, Kind, Resource, Right, Tree, access::forbidden};
use crate::{Result, Service, Standard, etsi, http::Failure, invalid, onem2m, unless};

/// Announcements that one process is delivering. More are dropped and counted as busy.
pub(crate) const ANNOUNCEMENTS_MAX: usize = 4096;
/// Subscriptions to one resource.
const SUBSCRIPTIONS_MAX: usize = 256;

/// Notifies and expires the resource whose path is the job's description.
pub(crate) fn run_job(service: Arc<Service>, job: Job<String>) -> BoxFuture<'static, Result<()>> {
    async move {
        let tree = Tree::new(service, job.session.clone());
        let Some(resource) = tree.resource_of(&job).await? else {
            return Ok(());
        };
        let follows = tree.follows_topic(&resource).await?;
        tokio::select! {
            biased;
            () = until(resource.attributes.expires) => {}
            result = tree.follow(&job, &resource), if follows => return result,
        }
        match tree.resource_of(&job).await? {
            Some(current) if current.attributes.expires == resource.attributes.expires => {
                // Stripped of what needs a job, so that deleting it does not stop this job halfway.
                let expired = Resource {
                    attributes: Attributes {
                        expires: None,
                        events: Vec::new(),
                        ..current.attributes
                    },
                    ..current
                };
                tree.delete(&expired).await.map_err(|failure| failure.to_error())
            }
            _ => Ok(()),
        }
    }
    .boxed()
}

async fn until(time: Option<SystemTime>) {
    match time {
        Some(time) => sleep(time.duration_since(clock::now()).unwrap_or_default()).await,
        None => pending().await,
    }
}

/// The ID of the resource's job, if it needs one. Every subscription does, so that the limit of jobs applies.
fn job_id(resource: &Resource) -> Option<&str> {
    let needed = resource.attributes.expires.is_some() || !resource.attributes.events.is_empty();
    Some(&resource.stored.as_ref().filter(|_| needed)?.id)
}

fn reports(subscription: &Resource, event: Event, kind: Kind) -> bool {
    subscription.attributes.events.contains(&event) && subscription.attributes.only.is_none_or(|only| only == kind)
}

impl Tree {
    pub(super) async fn start_job(&self, resource: &Resource) -> Result<()> {
        let Some(id) = job_id(resource) else { return Ok(()) };
        let topic = self.follows_topic(resource).await?.then(|| resource.parent());
        self.service
            .jobs()
            .put_following(&self.session, id, &resource.path, topic.as_slice())
            .await
    }

    pub(super) async fn stop_job(&self, resource: &Resource) -> Result<()> {
        let Some(id) = job_id(resource) else { return Ok(()) };
        self.service
            .jobs()
            .remove(&self.service.gateway.account(&resource.owner)?, id)
            .await
            .map(drop)
    }

    /// Checks that callbacks may reach the new targets of a subscription and, for oneM2M, that these agree.
    pub(super) async fn check_targets(&self, subscription: &Resource, before: &Attributes) -> Result<(), Failure> {
        let (attributes, http) = (&subscription.attributes, self.service.gateway.http());
        if attributes.urls.is_empty() || attributes.events.is_empty() {
            return Err(invalid("a subscription needs a notification target and an event type").into());
        }
        if subscription.stored.is_none()
            && self.catalog.subscriptions(subscription.parent()).await?.len() >= SUBSCRIPTIONS_MAX
        {
            return Err(forbidden(&format!("a resource has at most {SUBSCRIPTIONS_MAX} subscriptions")).into());
        }
        for url in &attributes.urls {
            http.check(url).await?;
            if attributes.standard == Standard::OneM2m && !before.urls.contains(url) {
                let reply = http
                    .send(&onem2m::verification(self.config(), url, subscription))
                    .await
                    .map_err(Failure::Unverified)?;
                if !reply.status.is_success() {
                    return Err(Failure::Unverified(invalid(format!("it answered {}", reply.status))));
                }
            }
        }
        Ok(())
    }

    /// Tells of a change those subscribers who may retrieve the resource.
    pub(super) async fn announce(&self, event: Event, resource: &Resource) -> Result<()> {
        let watched = match event {
            _ if resource.kind == Kind::Subscription => return Ok(()),
            Event::Updated | Event::Deleted => &resource.path,
            Event::ChildCreated | Event::ChildDeleted => resource.parent(),
        };
        // Only the broker knows who may read an item, so a deleted one is named without its content.
        let anonymous = Resource::new(Kind::Instance, &resource.path);
        let resource = if resource.kind == Kind::Instance {
            &anonymous
        } else {
            resource
        };
        for subscription in self.catalog.subscriptions(watched).await? {
            if reports(&subscription, event, resource.kind)
                && self.allows(&subscription.owner, resource, Right::Retrieve).await?
            {
                let gateway = &self.service.gateway;
                let Ok(permit) = self.service.announcements.clone().try_acquire_owned() else {
                    gateway.count(Protocol::OneM2m, Err(ErrorKind::Busy));
                    continue;
                };
                let requests = match Box::pin(self.announcement(&subscription, event, resource)).await {
                    Ok(requests) => requests,
                    Err(error) => {
                        gateway.count(Protocol::OneM2m, Err(error.kind));
                        continue;
                    }
                };
                gateway
                    .spawn(deliver(self.service.clone(), subscription.owner.clone(), requests).map(|()| drop(permit)));
            }
        }
        Ok(())
    }

    /// The notifications of a change, made in the subscriber's session. So the broker refuses them when that account may
    /// no longer log in, or not read the topic.
    async fn announcement(&self, subscription: &Resource, event: Event, resource: &Resource) -> Result<Vec<Outgoing>> {
        let (owner, id) = (self.service.gateway.account(&subscription.owner)?, job_id(subscription));
        let session = self.service.jobs().session(&owner, id.unwrap_or_default()).await?;
        let subscriber = Self::new(self.service.clone(), session);
        let topic = match resource.kind {
            Kind::Container => Some(resource.path.as_str()),
            Kind::Instance => Some(resource.parent()),
            _ => None,
        };
        if let Some(topic) = topic {
            let position = subscriber.session.topic(topic)?.position().await;
            unless(&[ErrorKind::NotFound], position)?;
        }
        subscriber.notifications(subscription, event, resource).await
    }

    async fn resource_of(&self, job: &Job<String>) -> Result<Option<Resource>> {
        Ok(self
            .find(&job.spec)
            .await?
            .filter(|resource| job_id(resource) == Some(&job.id)))
    }

    async fn follows_topic(&self, resource: &Resource) -> Result<bool> {
        Ok(reports(resource, Event::ChildCreated, Kind::Instance)
            && self
                .find(resource.parent())
                .await?
                .is_none_or(|parent| parent.kind == Kind::Container))
    }

    async fn follow(&self, job: &Job<String>, subscription: &Resource) -> Result<()> {
        let mut feed = job.follow(subscription.parent()).await?;
        loop {
            let instance = Resource::instance(feed.next().await?);
            deliver(
                self.service.clone(),
                subscription.owner.clone(),
                self.notifications(subscription, Event::ChildCreated, &instance).await?,
            )
            .await;
            feed.commit().await?;
            if let Some(millis) = subscription.attributes.interval_millis {
                sleep(Duration::from_millis(millis.into())).await;
            }
        }
    }

    async fn notifications(&self, subscription: &Resource, event: Event, resource: &Resource) -> Result<Vec<Outgoing>> {
        let mut requests = Vec::new();
        for url in &subscription.attributes.urls {
            requests.push(match subscription.attributes.standard {
                Standard::OneM2m => onem2m::notification(self.config(), url, subscription, event, resource),
                Standard::Etsi => etsi::notification(self, url, subscription, event, resource).await?,
            });
        }
        Ok(requests)
    }
}

/// The frame retries, and counts what it gives up on.
async fn deliver(service: Arc<Service>, owner: String, requests: Vec<Outgoing>) {
    for request in &requests {
        if let Err(error) = service.gateway.http().deliver(request).await {
            tracing::debug!(%error, "an M2M notification was dropped");
            if let Ok(owner) = service.gateway.account(&owner) {
                service
                    .gateway
                    .report_loss(&owner, heronry_gateway::Loss::Callback, 1)
                    .await;
            }
        }
    }
}
