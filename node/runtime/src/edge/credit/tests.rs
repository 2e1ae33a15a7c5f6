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

/// The benchmark `overload`: the bystander sends more messages than a publisher is served, but they are routine.
#[test]
fn a_connection_below_the_share_of_those_who_wait_never_waits() {
    let mut stand = Stand::closed(Work::Turn);
    stand.wait(SHARDS[0], 0..300);
    let (mut bystander, mut publisher) = (Share::default(), Share::default());
    for _ in 0..1000 {
        stand.serve(1, Duration::ZERO, 4 * MS);
        bystander.spend(Sent::all(1), stand.gate.served());
        assert!(!bystander.waits());
        publisher.spend(Sent::all(share::WRITE), stand.gate.served());
    }
    assert!(publisher.waits());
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
