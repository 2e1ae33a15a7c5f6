//! Delivery of the values that a webhook's wildcards match. They wait at the broker until their request is answered.

use std::{
    collections::{HashMap, VecDeque},
    time::{Duration, Instant},
};

use futures::{StreamExt as _, stream::FuturesUnordered};
use heronry_gateway::{Backoff, ErrorKind, Job, Match, Matches};

use super::{
    Webhook,
    delivery::{RESUBSCRIBE_MAX, post, report},
};
use crate::event;

/// Values that are being sent, or wait for an earlier one of their topic. Full: the others stay at the broker.
const TAKEN_MAX: usize = 64;

/// The time for a request that has taken the connection over, to change the filters and restart the webhook.
const TAKEN_OVER_FOR: Duration = Duration::from_secs(1);

pub(super) async fn follow(job: &Job<Webhook>) {
    let Ok(Some(wildcards)) = job.spec.wildcards(&job.session, &job.id) else {
        return;
    };
    let mut backoff = Backoff::up_to(RESUBSCRIBE_MAX);
    loop {
        let began = Instant::now();
        match wildcards.resume(0).await {
            Ok(matches) => post_all(job, matches).await,
            Err(error) if matches!(error.kind, ErrorKind::Unavailable | ErrorKind::Timeout) => {}
            Err(error) => report(job, format!("the wildcards cannot be followed: {error}")).await,
        }
        tokio::time::sleep(TAKEN_OVER_FOR).await;
        backoff.wait(began.elapsed()).await;
    }
}

/// Runs until the connection ends.
async fn post_all(job: &Job<Webhook>, mut matches: Matches) {
    if let Some(refusal) = matches.refusal() {
        report(job, refusal.to_string()).await;
    } else if !matches.is_resumed() {
        report(
            job,
            "the session of the wildcards had ended: values were missed".to_owned(),
        )
        .await;
    }
    // For each topic that has a request in flight, the values behind it.
    let mut behind: HashMap<String, VecDeque<Match>> = HashMap::new();
    let (mut posts, mut taken) = (FuturesUnordered::new(), 0);
    loop {
        let next = tokio::select! {
            Some(done) = posts.next() => {
                matches.accept(&done);
                taken -= 1;
                after(&mut behind, &done)
            }
            found = matches.next(), if taken < TAKEN_MAX => {
                let Some(found) = found else { return };
                taken += 1;
                unless_behind(&mut behind, found)
            }
        };
        posts.extend(next.map(|found| post_one(job, found)));
    }
}

async fn post_one(job: &Job<Webhook>, found: Match) -> Match {
    if found.is_readable().await {
        post(job, &found.value.id, &event::value(&found.value)).await;
    }
    found
}

/// Returns a value that is the only one of its topic, and keeps any other.
fn unless_behind(behind: &mut HashMap<String, VecDeque<Match>>, found: Match) -> Option<Match> {
    if let Some(waiting) = behind.get_mut(&found.value.topic) {
        waiting.push_back(found);
        return None;
    }
    behind.insert(found.value.topic.clone(), VecDeque::new());
    Some(found)
}

/// The value whose turn has come after one that is done.
fn after(behind: &mut HashMap<String, VecDeque<Match>>, done: &Match) -> Option<Match> {
    let next = behind.get_mut(&done.value.topic)?.pop_front();
    if next.is_none() {
        behind.remove(&done.value.topic);
    }
    next
}
