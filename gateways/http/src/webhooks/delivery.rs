//! Delivery of webhooks, signed as Standard Webhooks 1.0 says. Each topic has one request in flight: it keeps its order
//! and holds up no other.

use std::{
    convert::Infallible,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use futures::future::join_all;
use heronry_gateway::{Backoff, Error, Job, Loss, Outgoing, random_id};
use ring::hmac;
use serde_json::json;

use super::Webhook;
use crate::event::{self, Event};

/// The longest wait before a topic that is gone or forbidden is tried again.
const RESUBSCRIBE_MAX: Duration = Duration::from_secs(60);

/// Runs until the webhook is removed or its session ends.
pub(crate) async fn deliver(job: Job<Webhook>) -> Result<(), Error> {
    let topics: Vec<_> = job.spec.topics.iter().map(|topic| follow_topic(&job, topic)).collect();
    tokio::join!(follow_connections(&job), join_all(topics));
    Ok(())
}

async fn follow_topic(job: &Job<Webhook>, topic: &str) {
    let (mut backoff, mut reported) = (Backoff::up_to(RESUBSCRIBE_MAX), None);
    loop {
        let began = Instant::now();
        let Err(error) = post_values(job, topic).await;
        if reported.replace(error.kind) != Some(error.kind) {
            report(job, format!("the topic {topic} cannot be followed: {error}")).await;
        }
        backoff.wait(began.elapsed()).await;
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

async fn post(job: &Job<Webhook>, id: &str, event: &Event) {
    let body = event.to_string();
    let key = hmac::Key::new(hmac::HMAC_SHA256, &job.spec.key().unwrap_or_default());
    let request = || {
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default()
            .as_secs();
        let signature = hmac::sign(&key, format!("{id}.{now}.{body}").as_bytes());
        Outgoing::post(&job.spec.url)
            .header("webhook-id", id)
            .header("webhook-timestamp", now.to_string())
            .header("webhook-signature", format!("v1,{}", STANDARD.encode(signature)))
            .body("application/json", body.clone())
    };
    if let Err(error) = job.gateway.http().deliver_with(request).await {
        job.gateway.report_loss(job.session.account(), Loss::Callback, 1).await;
        report(job, format!("an event was dropped: {error}")).await;
    }
}

/// Sets the webhook's `last_error`.
async fn report(job: &Job<Webhook>, detail: String) {
    if let Err(error) = job
        .save(&json!({"time": event::time(SystemTime::now()), "detail": detail}))
        .await
    {
        tracing::debug!(%error, "a webhook's error cannot be stored");
    }
}
