//! A gate: the credit that an edge has at one cluster node, for one kind of work. It has no I/O and no clock.
//!
//! A *probe* follows the work through the edge's workers, the link and the shard's inbox. It waits for no commit, so a
//! slow disk does not delay it. While probes are in time the gate is open, and only samples are probed. A late one
//! closes the gate: then connections wait, and a window bounds the work whose probes have not come back.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use heronry_broker::link::{Conn, ShardId};
use tokio::time::Instant;

use super::share::{BURST, Sent, Share};

/// A shard whose probe has been queued for so long gets no more work, and what it has does not count against the window.
const OVERDUE: Duration = Duration::from_millis(100);

/// A probe is taken for lost after this time. A closed gate that has nothing to do opens after it.
const LOST: Duration = Duration::from_secs(1);

/// A link's own delay is the fastest probe of two such periods.
const LINK_PERIOD: Duration = Duration::from_secs(5);

/// The most that is taken for a link's own delay.
const LINK_MAX: Duration = Duration::from_millis(250);

/// A turn is shared among at least so many connections. Otherwise the turns of the first few that wait would fill the
/// buckets of all the others, and those would never wait.
const SHARERS_MIN: usize = 64;

/// The bits of [`Gate::served`] after the point.
const FRACTION: u32 = 16;

/// What distinguishes kinds of work.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rules {
    /// How long a probe may wait in queues.
    pub(super) aim: Duration,
    /// Whether the edge's own workers are among those queues.
    pub(super) counts_edge: bool,
    /// The cost of a turn, until one has been measured.
    pub(super) turn: u32,
    /// The smallest window.
    pub(super) window_min: u32,
    /// The most work without an answer that an open gate passes. More closes it.
    pub(super) open_max: u32,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Gate {
    rules: Rules,
    /// `None` while the gate is open.
    window: Option<u32>,
    /// Whether connections were left waiting because the window was full.
    is_full: bool,
    /// When the window was made smaller last.
    cut_at: Instant,
    /// Until then nobody gets a turn.
    paused_until: Instant,
    /// The average cost of a turn.
    turn: u32,
    served: u32,
    /// The shards that have a probe or a waiting connection.
    lines: BTreeMap<ShardId, Line>,
    /// `None` for the edge's own node.
    link: Option<Link>,
}

#[derive(Debug, Default)]
struct Line {
    /// By ticket. A connection is in one line at most.
    waiting: BTreeMap<u64, Conn>,
    /// Oldest first.
    probes: VecDeque<Probe>,
}

#[derive(Debug)]
struct Probe {
    /// `None` until it is sent.
    number: Option<u64>,
    /// Of the work before it.
    cost: u32,
    /// `None` until its time counts.
    since: Option<Instant>,
}

/// The fastest probes of the last period and of this one.
#[derive(Debug, Default)]
struct Link {
    last: Option<Duration>,
    current: Option<(Duration, Instant)>,
}

impl Link {
    fn delay(&self) -> Duration {
        let times = self.last.into_iter().chain(self.current.map(|(time, _)| time));
        times.min().unwrap_or_default().min(LINK_MAX)
    }

    fn follow(&mut self, took: Duration, now: Instant) {
        match &mut self.current {
            Some((time, since)) if now < *since + LINK_PERIOD => *time = took.min(*time),
            current => self.last = current.replace((took, now)).map(|(time, _)| time),
        }
    }
}

impl Probe {
    fn age(&self, now: Instant) -> Duration {
        self.since.map_or(Duration::ZERO, |since| now.duration_since(since))
    }
}

impl Line {
    fn age(&self, now: Instant) -> Duration {
        self.probes.front().map_or(Duration::ZERO, |probe| probe.age(now))
    }

    fn cost(&self) -> u64 {
        self.probes.iter().map(|probe| u64::from(probe.cost)).sum()
    }

    /// Adds work to the last probe if that one `fits`, and otherwise to a new one.
    fn add(&mut self, cost: u32, since: Option<Instant>, fits: fn(&Probe) -> bool) {
        match self.probes.back_mut() {
            Some(probe) if fits(probe) => probe.cost = probe.cost.saturating_add(cost),
            _ => self.probes.push_back(Probe {
                number: None,
                cost,
                since,
            }),
        }
    }
}

impl Gate {
    /// An open gate. `is_far`: a link leads to the node.
    pub(super) fn new(rules: Rules, is_far: bool, now: Instant) -> Self {
        Self {
            rules,
            window: None,
            is_full: false,
            cut_at: now,
            paused_until: now,
            turn: rules.turn,
            served: BURST << FRACTION,
            lines: BTreeMap::new(),
            link: is_far.then(Link::default),
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.window.is_some()
    }

    /// Whether [`Self::release`] has nothing to do until something else is called.
    pub(super) fn is_idle(&self) -> bool {
        !self.is_closed() && self.lines.is_empty()
    }

    /// How many connections wait.
    pub(super) fn waiting(&self) -> usize {
        self.lines.values().map(|line| line.waiting.len()).sum()
    }

    /// The work that a connection has been allowed if it has always waited, modulo 2^16.
    pub(super) fn served(&self) -> u16 {
        (self.served >> FRACTION) as u16
    }

    /// Has a probe follow work that has not waited, unless one is on its way to that shard.
    pub(super) fn sample(&mut self, shard: ShardId, cost: u32, now: Instant) {
        let since = self.rules.counts_edge.then_some(now);
        self.lines.entry(shard).or_default().add(cost, since, |_| true);
        self.close_if_behind(now);
    }

    /// Closes the gate, and gives no turns for so long.
    pub(super) fn pause(&mut self, time: Duration, now: Instant) {
        if !time.is_zero() {
            self.window.get_or_insert(self.rules.open_max);
            (self.paused_until, self.cut_at) = (now + time, now);
        }
    }

    /// A connection waits at the closed gate. Lower tickets go first.
    pub(super) fn wait(&mut self, shard: ShardId, ticket: u64, conn: Conn) {
        self.lines.entry(shard).or_default().waiting.insert(ticket, conn);
    }

    /// A connection waits no more.
    pub(super) fn leave(&mut self, shard: ShardId, ticket: u64) {
        if let Some(line) = self.lines.get_mut(&shard) {
            line.waiting.remove(&ticket);
        }
    }

    /// While the gate is closed, takes what a connection has sent from its share.
    pub(super) fn spend(&mut self, share: &mut Share, sent: Sent) {
        if self.is_closed()
            && let Some(cost) = share.spend(sent, self.served())
        {
            self.turn = (self.turn.saturating_mul(3).saturating_add(cost) / 4).max(1);
        }
    }

    /// Adds the connections whose turn it is to `conns`, and all of the shards that the node no longer `leads`.
    pub(super) fn release(&mut self, now: Instant, leads: impl Fn(ShardId) -> bool, conns: &mut Vec<Conn>) {
        self.forget(now, leads, conns);
        self.close_if_behind(now);
        let Some(window) = self.window.filter(|_| now >= self.paused_until) else {
            return;
        };
        if self.lines.is_empty() && now >= self.cut_at + LOST {
            self.window = None;
        }
        let (mut waiting, overdue) = (self.waiting(), self.overdue());
        let since = self.rules.counts_edge.then_some(now);
        let mut lines: Vec<_> = self.lines.values_mut().filter(|it| it.age(now) < overdue).collect();
        let mut used: u64 = lines.iter().map(|line| line.cost()).sum();
        loop {
            let first = |line: &Line| line.waiting.keys().next().copied();
            let next = lines.iter_mut().filter_map(|line| Some((first(line)?, line)));
            let next = next.min_by_key(|(ticket, _)| *ticket);
            self.is_full = next.is_some();
            let Some((ticket, line)) = next.filter(|_| used < u64::from(window)) else {
                return;
            };
            conns.extend(line.waiting.remove(&ticket));
            line.add(self.turn, since, |probe| probe.number.is_none());
            used += u64::from(self.turn);
            let share = (self.turn << FRACTION) as usize / waiting.max(SHARERS_MIN);
            self.served = self.served.wrapping_add(share as u32);
            waiting -= 1;
        }
    }

    /// Gives back the credit of probes that will not be answered.
    fn forget(&mut self, now: Instant, leads: impl Fn(ShardId) -> bool, conns: &mut Vec<Conn>) {
        let mut is_lost = false;
        self.lines.retain(|shard, line| {
            if !leads(*shard) {
                conns.extend(line.waiting.values());
                return false;
            }
            if line.age(now) >= LOST {
                is_lost = true;
                line.probes.clear();
            }
            !(line.waiting.is_empty() && line.probes.is_empty())
        });
        if is_lost {
            self.cut(0.0, now);
        }
    }

    fn close_if_behind(&mut self, now: Instant) {
        if self.is_closed() {
            return;
        }
        let late = self.link_delay() + self.rules.aim..self.overdue();
        if self.lines.values().any(|line| late.contains(&line.age(now))) {
            self.cut(0.0, now);
        } else if self.lines.values().map(Line::cost).sum::<u64>() >= u64::from(self.rules.open_max) {
            (self.window, self.cut_at) = (Some(self.rules.open_max), now);
        }
    }

    /// Whether there are probes for [`Self::send`].
    pub(super) fn has_probes(&self) -> bool {
        let mut probes = self.lines.values().filter_map(|line| line.probes.back());
        probes.any(|probe| probe.number.is_none())
    }

    /// Gives the new probes a number that is higher than all before, and names their shards.
    pub(super) fn send(&mut self, number: u64, now: Instant, mut send: impl FnMut(ShardId)) {
        for (shard, line) in &mut self.lines {
            if let Some(probe) = line.probes.back_mut().filter(|probe| probe.number.is_none()) {
                probe.number = Some(number);
                probe.since.get_or_insert(now);
                send(*shard);
            }
        }
    }

    /// A shard has evaluated what was sent before the probe with this number. Returns how long that probe took.
    pub(super) fn answered(&mut self, shard: ShardId, number: u64, now: Instant) -> Option<Duration> {
        let probes = &mut self.lines.get_mut(&shard)?.probes;
        probes.retain(|probe| probe.number.is_none_or(|it| it >= number));
        let probe = probes.pop_front_if(|probe| probe.number == Some(number))?;
        let took = probe.age(now);
        if let Some(link) = &mut self.link {
            link.follow(took, now);
        }
        let (link, aim) = (self.link_delay(), self.rules.aim);
        if took > link + aim {
            // Work that was sent before the last cut says nothing about the present window.
            if !self.is_closed() || probe.since >= Some(self.cut_at) {
                self.cut((link + aim).div_duration_f64(took), now);
            }
        } else if self.waiting() == 0 && took <= link + aim / 2 {
            self.window = None;
        } else if let Some(window) = self.window.as_mut().filter(|_| self.is_full) {
            let part = if took <= link + aim / 2 { 2 } else { 8 };
            *window = window.saturating_add(probe.cost.div_ceil(part));
        }
        Some(took)
    }

    /// Closes the gate with the smallest window, or leaves this part of its window, but at least half.
    fn cut(&mut self, part: f64, now: Instant) {
        let window = f64::from(self.window.unwrap_or(0)) * part.max(0.5);
        (self.window, self.cut_at) = (Some((window as u32).max(self.rules.window_min)), now);
    }

    fn link_delay(&self) -> Duration {
        self.link.as_ref().map_or(Duration::ZERO, Link::delay)
    }

    fn overdue(&self) -> Duration {
        self.link_delay() + self.rules.aim + OVERDUE
    }
}
