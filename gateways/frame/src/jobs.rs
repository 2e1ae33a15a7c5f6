//! Jobs: work for an account that outlives requests and processes, such as a subscription with a callback.

use std::{marker::PhantomData, sync::Arc};

use heronry_client::jid::BareJid;
use serde::{
    Deserialize, Serialize,
    de::{DeserializeOwned, IgnoredAny},
};

use crate::{Error, ErrorKind, Feed, Gateway, Grant, Session, Store, claims::ignore_conflict};

const ID_BYTES_MAX: usize = 1024;

/// The jobs of one kind, each described by an `S`.
///
/// One process at a time runs a job, in its owner's session. It pauses while the account is disabled, stops when the
/// password changes or its token expires (until it is put again), and is removed with the account.
#[derive(Debug)]
pub struct Jobs<S> {
    gateway: Gateway,
    kind: &'static str,
    spec: PhantomData<fn(S) -> S>,
}

/// A running job.
#[derive(Clone, Debug)]
pub struct Job<S> {
    /// Its id among its owner's jobs of the kind.
    pub id: String,
    /// What it is to do.
    pub spec: S,
    /// Its owner's session.
    pub session: Session,
    /// The frame.
    pub gateway: Gateway,
    state: Store,
}

#[derive(Serialize, Deserialize)]
struct Stored<S> {
    spec: S,
    grant: Grant,
}

impl Gateway {
    /// Registers the function that runs jobs of a kind. `Ok` removes the job; after an error it is started again, with
    /// backoff.
    pub fn jobs<S, F, T>(&self, kind: &'static str, run: F) -> Jobs<S>
    where
        S: Serialize + DeserializeOwned + Send + Sync + 'static,
        F: Fn(Job<S>) -> T + Send + Sync + 'static,
        T: Future<Output = Result<(), Error>> + Send + 'static,
    {
        let jobs = Jobs {
            gateway: self.clone(),
            kind,
            spec: PhantomData,
        };
        let shared = Arc::new((jobs.clone(), run));
        self.0.claims.register(
            kind,
            Arc::new(move |name| {
                let shared = Arc::clone(&shared);
                Box::pin(async move { shared.0.run(&name, &shared.1).await })
            }),
        );
        jobs
    }
}

impl<S: Serialize + DeserializeOwned> Jobs<S> {
    /// Creates a job, or replaces and restarts it. Its progress is kept.
    ///
    /// # Errors
    /// `Forbidden` at `jobs_per_account_max`.
    pub async fn put(&self, owner: &Session, id: &str, spec: &S) -> Result<(), Error> {
        self.put_following::<&str>(owner, id, spec, &[]).await
    }

    /// As [`put`](Self::put); [`Job::follow`] will give all that is published to these topics from now on.
    ///
    /// # Errors
    /// Also `Forbidden` when the owner may not read a topic.
    pub async fn put_following<T: AsRef<str>>(
        &self,
        owner: &Session,
        id: &str,
        spec: &S,
        topics: &[T],
    ) -> Result<(), Error> {
        crate::topic::check_name("an id", id, ID_BYTES_MAX)?;
        let (account, max) = (owner.account(), self.gateway.limits().jobs_per_account_max);
        let existing = self.specs(account).list::<IgnoredAny>("", max).await?;
        let is_new = existing.iter().all(|job| job.key != id);
        if is_new && existing.len() >= max {
            let text = format!("an account has at most {max} standing subscriptions");
            return Err(Error::new(ErrorKind::Forbidden, text));
        }
        let written = async {
            for topic in topics {
                let name = topic.as_ref();
                Feed::mark(&owner.topic(name)?, &self.state(account, id), &position_key(name)).await?;
            }
            self.specs(account)
                .put(
                    id,
                    &Stored {
                        spec,
                        grant: owner.grant(),
                    },
                )
                .await
        }
        .await;
        if written.is_err() && is_new {
            self.clear_state(account, id).await?;
        }
        written?;
        self.gateway.restart_claim(&self.claim(account, id)).await
    }

    /// A job's description.
    pub async fn get(&self, owner: &BareJid, id: &str) -> Result<Option<S>, Error> {
        Ok(self.specs(owner).get::<Stored<S>>(id).await?.map(|job| job.value.spec))
    }

    /// An account's jobs, ordered by id.
    pub async fn list(&self, owner: &BareJid) -> Result<Vec<(String, S)>, Error> {
        let jobs = self.specs(owner).list::<Stored<S>>("", usize::MAX).await?;
        Ok(jobs.into_iter().map(|job| (job.key, job.value.spec)).collect())
    }

    /// Whether a job exists and was put with the password that this session has, or with a token that is valid.
    pub async fn is_authorized(&self, owner: &Session, id: &str) -> Result<bool, Error> {
        let job = self.specs(owner.account()).get::<Stored<IgnoredAny>>(id).await?;
        match job {
            Some(job) => Ok(owner.is_current(&job.value.grant).await),
            None => Ok(false),
        }
    }

    /// The session in which a job runs, for work that another process does in its name.
    ///
    /// # Errors
    /// `NotFound` when there is no such job, and `Unauthorized` when it no longer logs in.
    pub async fn session(&self, owner: &BareJid, id: &str) -> Result<Session, Error> {
        let job = self.specs(owner).get::<Stored<IgnoredAny>>(id).await?;
        let job = job.ok_or_else(|| Error::new(ErrorKind::NotFound, "there is no such job"))?;
        self.gateway.login_with_grant(&job.value.grant, None).await
    }

    /// What a job has [saved](Job::save) last.
    pub async fn progress<P: DeserializeOwned>(&self, owner: &BareJid, id: &str) -> Result<Option<P>, Error> {
        Ok(self.state(owner, id).get(PROGRESS).await?.map(|record| record.value))
    }

    /// Stops and removes a job, and returns whether it existed. A job ends itself by returning instead.
    pub async fn remove(&self, owner: &BareJid, id: &str) -> Result<bool, Error> {
        let existed = self.specs(owner).delete(id).await?;
        self.gateway.remove_claim(&self.claim(owner, id)).await?;
        if existed {
            self.clear_state(owner, id).await?;
        }
        Ok(existed)
    }

    async fn run<T: Future<Output = Result<(), Error>>>(
        &self,
        name: &str,
        run: &impl Fn(Job<S>) -> T,
    ) -> Result<(), Error> {
        let (owner, id) = name.split_once('/').unwrap_or_default();
        let owner = self.gateway.account(owner)?;
        let Some(record) = self.specs(&owner).get::<Stored<S>>(id).await? else {
            return Ok(());
        };
        let session = self.gateway.login_with_grant(&record.value.grant, None).await?;
        let job = Job {
            id: id.to_owned(),
            spec: record.value.spec,
            session: session.clone(),
            gateway: self.gateway.clone(),
            state: self.state(&owner, id),
        };
        session
            .while_open(Box::pin(run(job)))
            .await
            .ok_or_else(Error::disconnected)??;
        // A job may have taken the end of its session for its own.
        session.link.ping().await?;
        if ignore_conflict(self.specs(&owner).delete_if(id, Some(record.version)).await)?.is_some() {
            self.clear_state(&owner, id).await?;
        }
        Ok(())
    }

    async fn clear_state(&self, owner: &BareJid, id: &str) -> Result<(), Error> {
        let state = self.state(owner, id);
        for record in state.list::<IgnoredAny>("", usize::MAX).await? {
            state.delete(&record.key).await?;
        }
        Ok(())
    }

    fn claim(&self, owner: &BareJid, id: &str) -> String {
        format!("{}/{owner}/{id}", self.kind)
    }

    fn specs(&self, owner: &BareJid) -> Store {
        self.gateway.store(&format!("jobs/{}", self.kind)).of(owner)
    }

    fn state(&self, owner: &BareJid, id: &str) -> Store {
        self.gateway.store(&format!("jobs/{}/{id}", self.kind)).of(owner)
    }
}

impl<S> Clone for Jobs<S> {
    fn clone(&self) -> Self {
        Self {
            gateway: self.gateway.clone(),
            ..*self
        }
    }
}

const PROGRESS: &str = "progress";

impl<S> Job<S> {
    /// What was [saved](Self::save) last, also by another process.
    pub async fn progress<P: DeserializeOwned>(&self) -> Result<Option<P>, Error> {
        Ok(self.state.get(PROGRESS).await?.map(|record| record.value))
    }

    /// Saves how far the job has come.
    pub async fn save<P: Serialize>(&self, progress: &P) -> Result<(), Error> {
        self.state.put(PROGRESS, progress).await.map(drop)
    }

    /// The values of a topic after the last [commit](Feed::commit) of this job.
    pub async fn follow(&self, topic: &str) -> Result<Feed, Error> {
        Feed::open(&self.session.topic(topic)?, self.state.clone(), &position_key(topic)).await
    }
}

fn position_key(topic: &str) -> String {
    format!("position/{topic}")
}
