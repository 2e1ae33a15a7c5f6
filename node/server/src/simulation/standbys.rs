//! Stories of continuous backups and of standbys.

use std::{io::ErrorKind, sync::atomic::Ordering, time::Duration};

use heronry_broker::{link::ShardId, standby::is_staged, tables::Table};
use heronry_node_config::Config;
use heronry_node_control::{Broker as _, BrokerError, patiently};
use heronry_proto::backup::{Order, Promote, Promoted, Role, Status, order::What};

use super::{
    backups::{Backup, OTHER, URL, finish, rows_of},
    host::{BEGUN, Host},
    in_world,
    ledger::{Ledger, connect},
    net::HostId,
    plant::is_placed,
    world::{Layout, SHARDS, STEP, World},
};

/// A cluster with a backup, whose meters also know the first node of another.
struct Site {
    world: World,
    backup: Backup,
    ledger: Ledger,
}

fn play(change: fn(&mut Config), story: fn(&mut Site)) {
    in_world(1, move |seed, aloud| {
        let mut world = World::of(Some(Layout::Together), seed, aloud);
        let backup = Backup::of(&mut world);
        world.hosts.values_mut().for_each(|host| change(&mut host.config));
        world.found();
        world.until("all cores lead", |world| world.hosts.values().all(is_placed));
        let ledger = Ledger::start(&mut world, &[1, 2, 3, OTHER]);
        let mut site = Site { world, backup, ledger };
        site.pass(2000);
        story(&mut site);
        Default::default()
    });
}

impl Site {
    fn pass(&mut self, millis: u64) {
        (0..millis / STEP).for_each(|_| self.world.step());
    }

    fn order(&mut self, host: HostId, what: Option<What>) -> Result<Status, BrokerError> {
        self.world.on_node(host, "an order is answered", |node| async move {
            let (broker, order) = (node.broker(), Order { what });
            patiently(|| broker.backups(order.clone())).await
        })
    }

    #[track_caller]
    fn until(&mut self, host: HostId, holds: impl Fn(&Status) -> bool) -> Status {
        let mut status = Status::default();
        for _ in 0..120 {
            status = self.order(host, None).expect("a status");
            if holds(&status) {
                return status;
            }
            self.pass(500);
        }
        panic!("it stays {status:?}");
    }

    /// Waits until a cluster has shipped, or has taken, all up to now.
    #[track_caller]
    fn catches_up(&mut self, host: HostId) -> Status {
        let now = BEGUN + 1000 * self.world.now;
        self.until(host, |status| status.reaches > now)
    }

    fn standby(&mut self, nodes: HostId) {
        self.backup.found_other(&mut self.world, nodes, |_| ());
        assert_eq!(self.until(OTHER, |status| status.is_stuck).role(), Role::Awaiting);
        assert!(self.says_later(OTHER));
        self.order(OTHER, Some(What::Follow(URL.to_owned())))
            .expect("a standby");
        assert_eq!(self.catches_up(OTHER).role(), Role::Standby);
        assert!(self.says_later(OTHER));
    }

    fn promote(&mut self, is_rehearsal: bool) -> Promoted {
        let order = What::Promote(Promote {
            is_rehearsal,
            is_forced: false,
        });
        self.order(OTHER, Some(order)).expect("a promotion");
        self.until(OTHER, |status| status.promoted.is_some()).promoted.unwrap()
    }

    fn says_later(&mut self, edge: HostId) -> bool {
        let login = |plug| async move { connect(&plug, edge, "stranger").await.map(drop) };
        self.world.on_devices("a login is answered", login).unwrap_err().kind() == ErrorKind::WouldBlock
    }

    /// The machine that leads the first shard of a cluster.
    fn runner(&mut self, asked: HostId) -> HostId {
        let node = self.world.host(asked).node().expect("a process");
        node.broker.router.leader(ShardId(0)).expect("a leader").0 as HostId
    }

    fn restart_runner(&mut self, asked: HostId) {
        let runner = self.runner(asked);
        self.world.host(runner).crash(false);
        self.pass(2500);
        self.world.host(runner).start();
        self.world.until("all are back", |world| {
            world.hosts.values().chain(world.others.values()).all(Host::is_open)
        });
    }

    /// The standby is down for a time, at whose end the original is lost. It is killed again when its rows begin to change,
    /// and then has to serve the newest mark without the store.
    fn is_forced_while_catching_up(&mut self, down_millis: u64) {
        let queued = |host: &Host| {
            let keys = rows_of(host).into_keys();
            keys.filter(|key| Table::of_key(key) == Some(Table::MqttQueue)).count()
        };
        self.standby(1);
        self.world.host(OTHER).crash(false);
        self.pass(500);
        let before = queued(self.world.host(1));
        self.pass(down_millis);
        self.world.hosts.values_mut().for_each(|host| host.crash(true));
        self.world.devices.calm.store(true, Ordering::Release);
        self.world.host(OTHER).start();
        self.world
            .until("its rows change", |world| queued(&world.others[&OTHER]) > before);
        assert!(has_staged(&self.world));
        self.world.host(OTHER).crash(true);
        self.backup.hang_for(self.world.host(OTHER));
        self.world.host(OTHER).start();
        self.world.until("it is back", |world| world.others[&OTHER].is_open());
        let forced = What::Promote(Promote {
            is_rehearsal: false,
            is_forced: true,
        });
        self.order(OTHER, Some(forced)).expect("a promotion");
        let promoted = self.until(OTHER, |status| status.promoted.is_some()).promoted.unwrap();
        assert_eq!(promoted.reaches, self.backup.mark(None).time);
        assert!(!promoted.is_fenced && !has_staged(&self.world));
        self.ledger
            .judge(&mut self.world, OTHER, |at| BEGUN + 1000 * at < promoted.reaches);
    }

    /// The meters get some more readings acknowledged, and stop.
    fn goes_on(&mut self) {
        let (ledger, before) = (&self.ledger, self.ledger.len());
        self.world
            .until("readings are acknowledged", |_| ledger.len() > before + 20);
        self.world.devices.calm.store(true, Ordering::Release);
        self.pass(1000);
    }
}

fn has_staged(world: &World) -> bool {
    rows_of(&world.others[&OTHER]).keys().any(|key| is_staged(key))
}

#[test]
fn a_standby_that_is_killed_amid_segments_is_promoted_without_its_store() {
    play(|_| (), |site| site.is_forced_while_catching_up(3000));
}

#[test]
fn a_standby_that_is_killed_amid_a_new_base_is_promoted_without_its_store() {
    play(
        // The segments that the standby has missed are deleted.
        |config| config.backup.keep = Duration::from_secs(6),
        |site| site.is_forced_while_catching_up(25_000),
    );
}

#[test]
fn no_mark_has_an_effect_without_its_cause_although_a_core_hears_of_it_late() {
    play(
        |_| (),
        |site| {
            let (runner, from) = (site.runner(1), BEGUN + 1000 * site.world.now);
            site.world.people(0);
            for late in (1..=3).filter(|host| *host != runner) {
                site.world.network.slow_down(runner, late, 300);
                site.pass(10_000);
                site.world.network.heal();
            }
            let times = site.backup.times();
            assert_eq!(times.len(), 1);
            for time in (from..*times[0].end()).step_by(600_000) {
                site.backup.check_cut(&site.backup.mark(Some(time)));
            }
        },
    );
}

#[test]
fn a_planned_switch_loses_nothing_after_a_split_and_failovers_at_both_sites() {
    play(
        |_| (),
        |site| {
            site.standby(3);
            site.world
                .until("the standby is spread", |world| world.others.values().all(is_placed));
            site.world.split(2 * SHARDS);
            site.pass(3000);
            site.restart_runner(1);
            site.restart_runner(OTHER);
            site.catches_up(OTHER);
            assert_eq!(site.world.host(OTHER).map().unwrap().shards_now(), 2 * SHARDS);
            assert_eq!(site.backup.times().len(), 1, "no gap");
            let promoted = site.promote(false);
            assert!(promoted.is_handed_over && promoted.is_fenced, "{promoted:?}");
            site.restart_runner(1);
            site.until(1, |status| status.role() == Role::Fenced);
            assert!(site.says_later(1) && !site.says_later(OTHER));
            assert_eq!(
                site.catches_up(OTHER).role(),
                Role::Shipping,
                "it goes on in the same path"
            );
            site.goes_on();
            site.ledger.judge(&mut site.world, OTHER, |_| true);
        },
    );
}

#[test]
fn a_cluster_that_comes_back_after_its_standby_was_promoted_serves_nobody() {
    play(
        |_| (),
        |site| {
            site.standby(1);
            site.world.hosts.values_mut().for_each(|host| host.crash(true));
            let (died, promoted) = (site.world.now, site.promote(false));
            assert!(promoted.is_fenced && !promoted.is_handed_over);
            let reaches = (promoted.reaches - BEGUN) / 1000;
            assert!(died - reaches < 1000, "{died} {reaches}");
            site.world.found();
            assert!(site.says_later(1));
            site.goes_on();
            site.ledger
                .judge(&mut site.world, OTHER, |at| at < reaches || at > died + 100);
        },
    );
}

#[test]
fn a_rehearsal_fences_nothing_even_by_force() {
    play(
        |_| (),
        |site| {
            site.standby(1);
            let promoted = site.promote(true);
            let forced = What::Promote(Promote {
                is_rehearsal: false,
                is_forced: true,
            });
            assert!(matches!(site.order(OTHER, Some(forced)), Err(BrokerError::Refused(_))));
            assert_eq!(site.catches_up(1).role(), Role::Shipping);
            site.goes_on();
            site.ledger
                .judge(&mut site.world, OTHER, |at| BEGUN + 1000 * at < promoted.reaches);
            site.ledger.judge(&mut site.world, 1, |_| true);
        },
    );
}

#[test]
fn a_store_that_hangs_holds_up_no_device_and_its_gap_is_closed_also_at_a_standby() {
    let short_logs = |config: &mut Config| {
        (
            config.limits.group.log_bytes_max,
            config.limits.group.log_held_bytes_max,
        ) = (1, 1);
    };
    play(short_logs, |site| {
        site.standby(1);
        site.backup.delay(25_000);
        let before = site.ledger.len();
        site.world.people(0);
        site.pass(20_000);
        assert!(site.ledger.len() > before + 200);
        site.backup.delay(0);
        let status = site.catches_up(1);
        assert!(0 < status.gap_from && status.gap_from < status.gap_until, "{status:?}");
        assert!(finish(site.backup.store.mark(Some(status.gap_from + 1000))).is_err());
        site.goes_on();
        site.world.end();
        site.world.until("the standby has the same rows", |world| {
            let plain = |host| {
                let mut rows = rows_of(host);
                rows.retain(|key, _| !matches!(Table::of_key(key), Some(Table::Standby | Table::MqttSession)));
                rows
            };
            world.now.is_multiple_of(1000) && plain(&world.hosts[&1]) == plain(&world.others[&OTHER])
        });
    });
}

#[test]
fn the_times_without_marks_while_a_store_hangs_are_a_gap_although_no_write_is_missing() {
    play(
        |_| (),
        |site| {
            let began = BEGUN + 1000 * site.world.now;
            site.backup.delay(20_000);
            site.pass(15_000);
            site.backup.delay(0);
            site.pass(10_000);
            let (status, times) = (site.catches_up(1), site.backup.times());
            assert_eq!(times.len(), 2, "{times:?}");
            assert_eq!(
                (status.gap_from, status.gap_until),
                (*times[0].end(), *times[1].start())
            );
            assert!(status.gap_from < began + 2_000_000, "{status:?}");
            assert!(finish(site.backup.store.mark(Some(began + 10_000_000))).is_err());
            assert_eq!(finish(site.backup.store.outline()).unwrap().unwrap().1, times);
        },
    );
}

/// A runner whose disk hangs does not learn that it has a successor, so two write by turns.
#[test]
fn two_runners_name_no_base_that_the_other_has_deleted() {
    let often = |config: &mut Config| config.backup.base_interval = Duration::from_secs(1);
    play(often, |site| {
        for delay in [20, 200, 700] {
            let (runner, now) = (site.runner(1), site.world.now);
            site.backup.delay(delay);
            site.world.host(runner).hung_disk = Some(now);
            for round in 0..40 {
                site.pass(250);
                site.backup.check_cut(&site.backup.mark(None));
                site.world.host(runner).hung_disk.take_if(|_| round == 24);
            }
        }
    });
}

#[test]
fn old_objects_are_deleted_and_the_kept_time_can_be_restored() {
    play(
        |config| config.backup.keep = Duration::from_secs(6),
        |site| {
            let first = site.backup.mark(None);
            site.pass(25_000);
            let oldest = *site.backup.times()[0].start();
            assert!((6_000..16_000).contains(&(site.world.now - (oldest - BEGUN) / 1000)));
            assert!(finish(futures::TryStreamExt::try_concat(site.backup.store.replay(&first))).is_err());
            let mark = site.backup.mark(Some(BEGUN + 1000 * (site.world.now - 2000)));
            site.backup.restore(&mut site.world, &mark, &site.ledger);
        },
    );
}

#[test]
fn an_idle_cluster_writes_one_segment_a_minute() {
    play(
        |config| config.backup.base_interval = Duration::from_hours(24),
        |site| {
            site.goes_on();
            site.pass(10_000);
            let before = site.backup.mark(None).number;
            site.pass(61_000);
            assert_eq!(site.backup.mark(None).number, before + 1);
            assert!(site.order(1, None).unwrap().reaches > BEGUN + 1000 * (site.world.now - 1000));
        },
    );
}
