use super::*;

const MS: Duration = Duration::from_millis(1);
const TARGET: Duration = Duration::from_millis(20);
const SHARDS: [ShardId; 2] = [ShardId(0), ShardId(1)];

/// A gate and its time.
struct Stand {
    gate: Gate,
    now: Instant,
    number: u64,
}

impl Stand {
    fn new(work: Work, is_far: bool) -> Self {
        let now = Instant::now();
        let gate = Gate::new(work.rules(TARGET), is_far, now);
        Self { gate, now, number: 0 }
    }

    /// A gate that a late probe has closed.
    fn closed(work: Work) -> Self {
        let mut stand = Self::new(work, false);
        stand.sample(2 * TARGET);
        assert!(stand.gate.is_closed());
        stand
    }

    fn sample(&mut self, took: Duration) {
        self.gate.sample(SHARDS[0], 0, self.now);
        self.release();
        self.answer(took, &SHARDS);
    }

    fn wait(&mut self, shard: ShardId, conns: impl IntoIterator<Item = u64>) {
        for conn in conns {
            self.number += 1;
            self.gate.wait(shard, self.number, Conn(conn));
        }
    }

    fn release(&mut self) -> Vec<u64> {
        self.release_if(|_| true)
    }

    fn release_if(&mut self, leads: impl Fn(ShardId) -> bool) -> Vec<u64> {
        let mut conns = Vec::new();
        self.gate.release(self.now, leads, &mut conns);
        self.number += 1;
        self.gate.send(self.number, self.now, drop);
        conns.into_iter().map(|conn| conn.0).collect()
    }

    /// After so long these shards answer the last probe.
    fn answer(&mut self, took: Duration, shards: &[ShardId]) {
        self.now += took;
        for shard in shards {
            self.gate.answered(*shard, self.number, self.now);
        }
    }

    /// Serves connections that wait again after each turn, of which each takes `each`. Returns the rounds.
    fn serve(&mut self, rounds: usize, link: Duration, each: Duration) -> Vec<Vec<u64>> {
        let round = |_| {
            let conns = self.release();
            self.answer(link + each * conns.len() as u32, &SHARDS);
            self.wait(SHARDS[0], conns.iter().copied());
            conns
        };
        (0..rounds).map(round).collect()
    }
}

#[test]
fn a_gate_is_open_and_idle_until_a_probe_is_late_and_again_afterwards() {
    let mut stand = Stand::new(Work::Turn, false);
    stand.sample(TARGET);
    stand.release();
    assert!(stand.gate.is_idle());
    stand.sample(TARGET + MS);
    assert!(stand.gate.is_closed());
    stand.sample(MS);
    assert!(!stand.gate.is_closed());
    stand.sample(TARGET + MS);
    stand.now += 1000 * MS;
    stand.release();
    assert!(stand.gate.is_idle());
}

#[test]
fn a_gate_closes_before_a_late_probe_is_back() {
    let mut stand = Stand::new(Work::Turn, false);
    stand.gate.sample(SHARDS[0], 0, stand.now);
    stand.gate.sample(SHARDS[1], 0, stand.now + TARGET + MS);
    assert!(stand.gate.is_closed());
}

#[test]
fn busy_connections_take_turns_in_order_and_have_about_the_target_of_work_in_flight() {
    for each in [MS / 10, MS, 4 * MS] {
        let mut stand = Stand::closed(Work::Turn);
        stand.wait(SHARDS[0], 0..1000);
        let rounds = stand.serve(200, Duration::ZERO, each);
        for round in &rounds[50..] {
            let work = each * round.len() as u32;
            assert!((TARGET * 3 / 4..=TARGET * 3 / 2).contains(&work), "{each:?}: {work:?}");
        }
        let served = rounds.concat();
        assert!(served.iter().copied().eq((0..1000).cycle().take(served.len())));
    }
}

#[test]
fn a_node_that_is_always_late_still_serves_everybody() {
    let mut stand = Stand::closed(Work::Turn);
    stand.wait(SHARDS[0], 0..3);
    assert_eq!(stand.serve(4, 90 * MS, MS), [[0], [1], [2], [0]]);
}

#[test]
fn a_slow_link_closes_no_gate_and_gets_as_much_work_as_a_fast_one() {
    let mut stand = Stand::new(Work::Turn, true);
    stand.sample(80 * MS);
    assert!(!stand.gate.is_closed());
    stand.sample(80 * MS + 2 * TARGET);
    stand.wait(SHARDS[0], 0..1000);
    let rounds = stand.serve(30, 80 * MS, MS / 10);
    assert!((150..300).contains(&rounds[29].len()), "{}", rounds[29].len());
}

#[test]
fn a_link_that_turns_slow_is_not_taken_for_a_queue_for_good() {
    let mut stand = Stand::new(Work::Turn, true);
    stand.sample(MS);
    stand.sample(80 * MS);
    stand.wait(SHARDS[0], 0..1000);
    let rounds = stand.serve(200, 80 * MS, MS / 10);
    assert_eq!(rounds[10].len(), 1);
    assert!(rounds[199].len() >= 150, "{}", rounds[199].len());
}

/// A model of the benchmark `overload`, with one queue. The bystander sends more messages than a publisher is served,
/// but they are routine.
#[test]
fn at_150_percent_the_queue_stays_short_the_shard_busy_and_a_bystander_never_waits() {
    const PUBLISHERS: usize = 300;
    const WRITES_PER_MS: usize = 8;
    const OFFERED_PER_MS: usize = 12;
    const FRAMES_MAX: usize = 32;
    enum Job {
        Write(usize),
        Probe(u64),
    }
    let (mut stand, mut bystander) = (Stand::new(Work::Turn, false), Share::default());
    // What is unread, what is unanswered, and the share.
    let mut publishers = [(0_usize, 0_usize, Share::default()); PUBLISHERS];
    let (mut queue, costs) = (std::collections::VecDeque::new(), AtomicU32::new(0));
    let mut idle = 0;
    for ms in 0..4000 {
        (0..OFFERED_PER_MS).for_each(|n| publishers[(ms * OFFERED_PER_MS + n) % PUBLISHERS].0 += 1);
        let mut turns = Vec::new();
        stand.gate.release(stand.now, |_| true, &mut turns);
        turns.iter().for_each(|conn| publishers[conn.0 as usize].2.begin_turn());
        for (number, (unread, unanswered, share)) in publishers.iter_mut().enumerate() {
            let frames = (*unread).min(FRAMES_MAX - *unanswered);
            if frames == 0 || share.waits() {
                continue;
            }
            (*unread, *unanswered) = (*unread - frames, *unanswered + frames);
            queue.extend((0..frames).map(|_| Job::Write(number)));
            let (cost, has_more) = (frames as u32 * share::WRITE, *unanswered == FRAMES_MAX);
            if passes(&costs, cost, SAMPLE_COST) {
                stand.gate.sample(SHARDS[0], 0, stand.now);
            }
            stand.gate.spend(share, Sent { cost, has_more });
            stand.wait(SHARDS[0], share.waits().then_some(number as u64));
        }
        if ms % 20 == 0 {
            stand.gate.spend(&mut bystander, Sent::all(1));
            assert!(!bystander.waits(), "at {ms} ms");
        }
        let number = ms as u64;
        stand
            .gate
            .send(number, stand.now, |_| queue.push_back(Job::Probe(number)));
        let queued_ms = queue.len() / WRITES_PER_MS;
        assert!(queued_ms <= if ms < 2000 { 100 } else { 40 }, "{queued_ms} at {ms} ms");
        stand.now += MS;
        let mut writes = 0;
        while writes < WRITES_PER_MS
            && let Some(job) = queue.pop_front()
        {
            match job {
                Job::Write(of) => (publishers[of].1, writes) = (publishers[of].1 - 1, writes + 1),
                Job::Probe(number) => _ = stand.gate.answered(SHARDS[0], number, stand.now),
            }
        }
        idle += WRITES_PER_MS - writes;
    }
    assert!(idle < 4000 * WRITES_PER_MS / 20, "{idle}");
    let unread = publishers.map(|(unread, ..)| unread);
    let (least, most) = (unread.iter().min().unwrap(), unread.iter().max().unwrap());
    assert!(most - least <= 2 * FRAMES_MAX, "{least} to {most}");
}

#[test]
fn a_node_that_does_not_answer_gets_a_bounded_number_of_logins() {
    let mut stand = Stand::new(Work::Login, true);
    let mut passed = 0;
    while !stand.gate.is_closed() {
        stand.gate.sample(SHARDS[0], SAMPLE_LOGINS, stand.now);
        passed += SAMPLE_LOGINS;
    }
    assert_eq!(passed, LOGINS_UNPROBED_MAX);
    stand.wait(SHARDS[0], 0..1000);
    for _ in 0..40 {
        assert!(stand.release().is_empty());
        stand.now += REVIEW;
    }
    // The probe is lost, and its credit is not.
    assert_eq!(stand.release(), Vec::from_iter(0..64));
}

#[test]
fn the_delay_of_the_edge_itself_holds_back_busy_connections_and_no_logins() {
    for (work, is_closed) in [(Work::Turn, true), (Work::Login, false)] {
        let mut stand = Stand::new(work, false);
        stand.gate.sample(SHARDS[0], 1, stand.now);
        stand.now += 2 * TARGET;
        stand.release();
        stand.answer(MS, &SHARDS);
        assert_eq!(stand.gate.is_closed(), is_closed, "{work:?}");
    }
}

#[test]
fn a_shard_that_is_stuck_or_has_no_leader_does_not_block_the_others() {
    let mut stand = Stand::closed(Work::Login);
    stand.wait(SHARDS[0], 0..20);
    stand.wait(SHARDS[1], 100..200);
    assert_eq!(stand.release(), Vec::from_iter(0..16));
    assert!(stand.release().is_empty());
    stand.now += 200 * MS;
    assert_eq!(stand.release(), Vec::from_iter(100..116));
    assert_eq!(stand.release_if(|shard| shard == SHARDS[1]), Vec::from_iter(16..20));

    // Nor does its credit stay behind.
    stand.wait(SHARDS[0], 20..21);
    let released = stand.release_if(|shard| shard == SHARDS[0]);
    assert_eq!(released, Vec::from_iter((116..200).chain([20])));
}

#[test]
fn a_login_that_has_left_takes_no_turn() {
    let mut stand = Stand::closed(Work::Login);
    stand.wait(SHARDS[0], 0..1);
    stand.gate.leave(SHARDS[0], stand.number);
    stand.wait(SHARDS[0], 1..100);
    assert_eq!(stand.release(), Vec::from_iter(1..17));
}

#[test]
fn logins_wait_until_a_pause_is_over_and_then_the_gate_opens() {
    let mut stand = Stand::new(Work::Login, false);
    stand.gate.pause(500 * MS, stand.now);
    assert!(stand.gate.is_closed());
    stand.wait(SHARDS[0], 0..3);
    stand.now += 499 * MS;
    assert!(stand.release().is_empty());
    stand.now += MS;
    assert_eq!(stand.release(), [0, 1, 2]);
    stand.answer(MS, &SHARDS);
    assert!(!stand.gate.is_closed());
}
