//! Delivery of webhooks, signed as Standard Webhooks 1.0 says. Each topic has one request in flight: it keeps its order
//! and holds up no other.

use std::{
    convert::Infallible,
    time::{Duration, Instant, UNIX_EPOCH},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use futures::future::join_all;
use heronry_client::streams::WAIT_MAX;
use heronry_gateway::{Backoff, Error, ErrorKind, Job, Loss, Outcome, Outgoing, Queue, clock, random_id};
use ring::hmac;
use serde_json::json;

use super::{Webhook, matches};
use crate::event::{self, Event};

/// The longest wait before a source that is gone or forbidden is tried again.
pub(super) const RESUBSCRIBE_MAX: Duration = Duration::from_secs(60);

/// Runs until the webhook is removed or its session ends.
pub(crate) async fn deliver(job: Job<Webhook>) -> Result<(), Error> {
    let job = &job;
    let names = job.spec.names().into_iter();
    let topics = names.map(|name| follow(job, format!("the topic {name}"), move || post_values(job, name)));
    let topics: Vec<_> = topics.collect();
    let queue = async {
        if let Ok(Some(queue)) = job.spec.queue(&job.session) {
            follow(job, "the queue".to_owned(), || post_records(job, &queue)).await;
        }
    };
    tokio::join!(follow_connections(job), join_all(topics), matches::follow(job), queue);
    Ok(())
}

/// Posts what a source has, and begins again after an error.
async fn follow<F>(job: &Job<Webhook>, source: String, post_all: impl Fn() -> F)
where
    F: Future<Output = Result<Infallible, Error>>,
{
    let (mut backoff, mut reported) = (Backoff::up_to(RESUBSCRIBE_MAX), None);
    loop {
        let began = Instant::now();
        let Err(error) = post_all().await;
        if reported.replace(error.kind) != Some(error.kind) {
            report(job, format!("{source} cannot be followed: {error}")).await;
        }
        backoff.wait(began.elapsed()).await;
    }
}

/// Takes one record at a time, so that a receiver that is away uses up the tries of no other.
async fn post_records(job: &Job<Webhook>, queue: &Queue) -> Result<Infallible, Error> {
    let member = queue.member();
    loop {
        for record in member.fetch(1, WAIT_MAX).await? {
            let (id, name) = (&record.value.id, job.spec.queue.as_deref().unwrap_or_default());
            let parts = [job.session.account().as_str(), name, id].map(str::as_bytes);
            let webhook_id = job.gateway.secret().sign("webhook id", &parts);
            let outcome = match send(job, &webhook_id, &event::record(&record)).await {
                Ok(()) => Outcome::Acknowledge,
                Err(error) => {
                    report(job, format!("the record {id} was not delivered: {error}")).await;
                    match error.kind {
                        ErrorKind::BadRequest => Outcome::Reject(error.text),
                        _ => Outcome::Release,
                    }
                }
            };
            queue.settle(&[id], &outcome).await?;
        }
    }
}

async fn post_values(job: &Job<Webhook>, topic: &str) -> Result<Infallible, Error> {
    let mut feed = job.follow(topic).await?;
    loop {
        let value = feed.next().await?;
        if feed.missed() > 0 {
            report(
                job,
                format!("up to {} values of {topic} were no longer stored", feed.missed()),
            )
            .await;
        }
        let parts = [
            job.session.account().as_str(),
            &job.id,
            topic,
            &value.id,
            &feed.sequence(),
        ];
        let id = job.gateway.secret().sign("webhook id", &parts.map(str::as_bytes));
        post(job, &id, &event::value(&value)).await;
        feed.commit().await?;
    }
}

async fn follow_connections(job: &Job<Webhook>) {
    while job.spec.connections && !job.session.is_closed() {
        let mut connections = job.session.connections();
        while let Some(connection) = connections.next().await {
            post(job, &random_id(), &event::connection(&connection)).await;
        }
        report(job, "connect and disconnect events were missed".to_owned()).await;
    }
}

/// Sends an event, or drops it and says so.
pub(super) async fn post(job: &Job<Webhook>, id: &str, event: &Event) {
    if let Err(error) = send(job, id, event).await {
        job.gateway.report_loss(job.session.account(), Loss::Callback, 1).await;
        report(job, format!("an event was dropped: {error}")).await;
    }
}

async fn send(job: &Job<Webhook>, id: &str, event: &Event) -> Result<(), Error> {
    let body = event.to_string();
    let key = hmac::Key::new(hmac::HMAC_SHA256, &job.spec.key().unwrap_or_default());
    let request = || {
        let now = clock::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let signature = hmac::sign(&key, format!("{id}.{now}.{body}").as_bytes());
        Outgoing::post(&job.spec.url)
            .header("webhook-id", id)
            .header("webhook-timestamp", now.to_string())
            .header("webhook-signature", format!("v1,{}", STANDARD.encode(signature)))
            .body("application/json", body.clone())
    };
    job.gateway.http().deliver_with(request).await.map(drop)
}

/// Sets the webhook's `last_error`.
pub(super) async fn report(job: &Job<Webhook>, detail: String) {
    if let Err(error) = job
        .save(&json!({"time": event::time(clock::now()), "detail": detail}))
        .await
    {
        tracing::debug!(%error, "a webhook's error cannot be stored");
    }
}
