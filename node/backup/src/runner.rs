//! The runner: the leader of the first shard ships or follows, and takes the orders of operators.
//!
//! All its progress is in the store or in the first shard, so its work may be dropped and begun again at any moment.

use std::{future::pending, sync::Arc, time::Duration};

use heronry_broker::{levels, policy::FIRST_SHARD, standby::State};
use heronry_cluster::{Leadership, ShardId};
use heronry_node_control::DynBroker;
use heronry_proto::backup::{Order, Role, Status, order::What};
use tokio::{
    sync::{mpsc, oneshot},
    time::sleep,
};

use crate::{
    Backups, Cluster, Error, Result,
    error::unavailable,
    questions::Question,
    shipping::{Shipper, take_over},
    standby::{Follower, Mirror, Progress},
};

/// The pause before work is begun again.
const AGAIN: Duration = Duration::from_secs(1);

/// An order, and the way for its result.
pub(crate) type Ordered = (What, oneshot::Sender<Result<()>>);

impl Backups {
    /// Does this node's part until it is dropped.
    pub async fn run(self: Arc<Self>, broker: Arc<dyn DynBroker>) {
        tokio::join!(self.follow_status(), self.lead(broker));
    }

    /// Has the runner take an order, wherever it is, and gives its status.
    ///
    /// # Errors
    /// When it refuses, or cannot be asked.
    pub async fn order(&self, order: Order) -> Result<Status> {
        let level = self.map()?.feature_level;
        if level >= levels::STANDBYS {
            let runner = self.leader(FIRST_SHARD.0.into())?;
            return Ok(self.ask(runner, Question::Order(order)).await?.status);
        }
        let problem = format!(
            "that needs feature level {}, and the cluster has {level}: see `heronry cluster upgrade`",
            levels::STANDBYS
        );
        match (order.what, self.config.backup.to.clone()) {
            (Some(_), _) => Err(Error::Unusable(problem)),
            (None, None) => Ok(Status {
                role: Role::Off.into(),
                ..Status::default()
            }),
            (None, Some(url)) => Ok(Status {
                role: Role::Shipping.into(),
                url,
                problem,
                is_stuck: true,
                ..Status::default()
            }),
        }
    }

    pub(crate) async fn order_here(&self, order: Order) -> Result<Status> {
        let gone = || unavailable("the first shard is changing its leader");
        let orders = self.orders.borrow().clone().ok_or_else(gone)?;
        if let Some(what) = order.what {
            let (answer, answered) = oneshot::channel();
            orders.send((what, answer)).await.map_err(|_| gone())?;
            answered.await.map_err(|_| gone())??;
        }
        Ok(self.judged_status())
    }

    /// Is the runner in each term in which this node leads the first shard. Returns when the node ends.
    async fn lead(self: &Arc<Self>, broker: Arc<dyn DynBroker>) -> Option<()> {
        let (groups, mut maps) = self.member().ok().map(|member| (member.groups(), member.map()))?;
        let is_able = maps.wait_for(|map| map.as_ref().is_some_and(|map| map.feature_level >= levels::STANDBYS));
        is_able.await.map(drop).ok()?;
        let (mut changes, mut last) = (groups.changes(), None);
        loop {
            changes.borrow_and_update();
            let leadership = groups.group(ShardId(FIRST_SHARD.0)).map(|group| group.leadership());
            let Some(mut leadership) = leadership.filter(|it| *it.borrow() != Leadership::Closed) else {
                changes.changed().await.ok()?;
                continue;
            };
            let now = *leadership.borrow();
            let work = async {
                let Leadership::Leader { term } = now else {
                    return pending().await;
                };
                // After a hand-over that has failed, the numbers of the term go on.
                last.take_if(|(known, _)| *known != term);
                let new = || (term, Cluster::new(Arc::clone(self), Arc::clone(&broker), term.0));
                last.get_or_insert_with(new).1.serve().await;
            };
            let is_over = tokio::select! {
                biased;
                changed = leadership.wait_for(|it| *it != now) => changed.is_err(),
                () = work => true,
            };
            if self.orders.send_replace(None).is_some() && self.config.backup.to.is_none() {
                self.status.send_replace(Status::default());
            }
            if is_over {
                sleep(AGAIN).await;
            }
        }
    }
}

impl Cluster {
    /// Works, and begins anew after each order that changes the work.
    async fn serve(&self) {
        let (sender, mut orders) = mpsc::channel(1);
        self.backups.orders.send_replace(Some(sender));
        loop {
            let (what, answer) = tokio::select! {
                biased;
                Some(ordered) = self.next_change(&mut orders) => ordered,
                () = self.work() => return,
            };
            let _ = answer.send(self.carry_out(what).await);
        }
    }

    /// Answers the orders that are refused or repeated, and returns the first other one.
    async fn next_change(&self, orders: &mut mpsc::Receiver<Ordered>) -> Option<Ordered> {
        loop {
            let (what, answer) = orders.recv().await?;
            match self.is_change(&what).await {
                Ok(true) => {
                    drop(self.advancing.lock().await);
                    return Some((what, answer));
                }
                other => drop(answer.send(other.map(drop))),
            }
        }
    }

    async fn is_change(&self, what: &What) -> Result<bool> {
        let first = self.step(FIRST_SHARD, None).await?;
        let progress = Progress::in_answer(&first)?;
        let wanted = match (what, &progress.url) {
            (What::Follow(url), None) => return Follower::check(self, url).await.map(|()| true),
            (What::Follow(url), Some(known)) if url == known => return Ok(false),
            (What::Follow(_), Some(known)) => {
                return Err(Error::Unusable(format!("this cluster follows {known} already")));
            }
            (What::Promote(wanted), _) => wanted,
        };
        let takes_over = wanted.is_forced && !wanted.is_rehearsal;
        // An earlier promotion is no reason to ignore one that the status asks for.
        let is_stuck = self.backups.status.borrow().is_stuck;
        let refusal = match (progress.order, progress.promoted) {
            (Some(known), _) if known.is_rehearsal != wanted.is_rehearsal => "another kind of promotion is under way",
            (Some(known), _) => return Ok(wanted.is_forced && !known.is_forced),
            _ if progress.url.is_some() => return Ok(true),
            _ if first.state() == State::Fenced && takes_over => return Ok(true),
            _ if first.state() == State::Fenced => {
                "a standby has taken over from this cluster: with --force this one fences that, and serves what it had before"
            }
            (_, Some(done)) if done.is_rehearsal && !wanted.is_rehearsal => {
                "this cluster is a rehearsal, and lacks what acts on other systems: promote another standby"
            }
            (_, Some(done))
                if done.is_rehearsal == wanted.is_rehearsal && ((done.is_fenced && !is_stuck) || !takes_over) =>
            {
                return Ok(false);
            }
            _ if takes_over && self.is_restoring().await? => {
                "a restore is unfinished here: run the same `heronry restore` again first"
            }
            _ if takes_over && first.awaits_restore => "this cluster has nothing yet: restore a backup first",
            _ if takes_over && self.backups.config.backup.to.is_some() => return Ok(true),
            _ => "this cluster is no standby: `heronry restore URL --follow` makes one of a new cluster",
        };
        Err(Error::Unusable(refusal.to_owned()))
    }

    async fn carry_out(&self, what: What) -> Result<()> {
        let mut progress = Progress::in_answer(&self.step(FIRST_SHARD, None).await?)?;
        match what {
            What::Follow(url) => progress = Progress::following(url, Mirror::of_standby(self).keys().await?),
            What::Promote(order) if progress.url.is_some() => (progress.order, progress.given_up) = (Some(order), None),
            What::Promote(_) => {
                if let Some(url) = &self.backups.config.backup.to {
                    take_over(self, &self.backups.store(url)?).await?;
                }
                self.enter(State::Serving).await?;
                (progress.promoted, progress.shipped) = (None, None);
            }
        }
        self.backups.report(None);
        progress.save(self).await
    }

    async fn work(&self) {
        loop {
            if let Err(error) = self.work_by_state().await {
                self.backups.report(Some(&error));
                sleep(AGAIN).await;
            }
        }
    }

    /// Returns when the state may have changed.
    async fn work_by_state(&self) -> Result<()> {
        let first = self.step(FIRST_SHARD, None).await?;
        let progress = Progress::in_answer(&first)?;
        progress.publish(&self.backups);
        if progress.url.is_some() {
            return Follower::new(self, progress).run().await;
        }
        if first.state() == State::Fenced {
            self.enter(State::Fenced).await?;
        }
        if let Some(url) = &self.backups.config.backup.to {
            return Shipper::new(self, self.backups.store(url)?, &first, progress)
                .run()
                .await;
        }
        let role = match first.state() {
            State::Awaiting => return self.enter(State::Serving).await,
            State::Fenced => Role::Fenced,
            _ if first.awaits_restore => Role::Awaiting,
            _ => Role::Off,
        };
        let (role, promoted) = (role.into(), progress.promoted);
        self.backups.status.send_replace(Status {
            role,
            promoted,
            ..Status::default()
        });
        if !first.awaits_restore {
            pending::<()>().await;
        }
        sleep(AGAIN).await;
        Ok(())
    }
}
