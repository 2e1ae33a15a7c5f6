//! The books: which subscriber is to get which messages, and whether it did.
//!
//! A *flow* is the numbered messages of one thing, a *reader* is a device or a shared subscription, and a *track* is
//! what one reader has of one flow. Tracks keep ranges of numbers, so memory does not grow with the number of messages.

use std::{
    collections::{HashMap, VecDeque},
    io::{self, Write},
};

use heronry_mqtt::{QoS, topic};

use super::{
    Failure,
    outcome::Counts,
    payload::{Origin, Stamp},
    plan::{GroupPlan, Plan, Target},
    scenario::Protocol,
};

/// Flows and tracks of one process, some 50 bytes each.
const ENTRIES_MAX: usize = 20_000_000;
/// The gaps that a track tells apart. Full: the oldest is only counted.
const GAPS_MAX: usize = 1024;

/// The books of one part.
#[derive(Debug)]
pub(super) struct Books {
    /// By group, device and thing.
    flows: Vec<Flow>,
    /// Where the flows of each group begin.
    first_flows: Vec<usize>,
    /// One for each device, in the order of the plan. A shared subscription is that of its first member.
    readers: Vec<Reader>,
}

#[derive(Debug, Default)]
struct Flow {
    sent: u32,
    acknowledged: u32,
    /// The highest number that was given up without an answer, and may or may not arrive.
    doubtful_until: u32,
    qos: QoS,
    /// In the order of their readers.
    tracks: Vec<Track>,
}

#[derive(Debug)]
struct Reader {
    group: usize,
    /// The reader that stands for this one: itself, or the first member of its shared subscription.
    head: u32,
    qos: QoS,
    is_shared: bool,
    flows: Vec<u32>,
}

#[derive(Debug, Default)]
struct Track {
    reader: u32,
    /// The highest number that has arrived.
    highest: u32,
    /// The messages up to this one were promised to no session of the reader that still exists.
    excused_until: u32,
    settled: Numbers,
}

/// A set of numbers from 1.
#[derive(Debug, Default)]
struct Numbers {
    /// The highest in the set.
    last: u32,
    /// The inclusive ranges below it that are missing, in order.
    gaps: VecDeque<(u32, u32)>,
    /// How many are missing in gaps that were dropped, and where the last of those ended.
    forgotten: u32,
    forgotten_until: u32,
}

/// What an arrival was.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Arrival {
    InOrder,
    OutOfOrder,
    /// Again, against the promise.
    Repeated,
    /// Again, as QoS 1 allows.
    Redelivered,
    /// Of a flow that the books do not follow to this reader.
    Unchecked,
}

/// The readers of each filter, by what the filter has before its first wildcard.
type Filters = HashMap<String, HashMap<String, Vec<u32>>>;

impl Books {
    /// Finds the readers of every flow.
    pub(super) fn new(plan: &Plan) -> Result<Self, Failure> {
        let too_many = || {
            Failure::Usage(format!(
                "one process follows at most {ENTRIES_MAX} things and pairs of thing and subscriber: use --part"
            ))
        };
        let flows = plan
            .groups
            .iter()
            .map(|group| group.slice.len() * group.things() as usize);
        let mut entries: usize = flows.sum();
        if entries > ENTRIES_MAX {
            return Err(too_many());
        }
        let (readers, filters) = readers(plan);
        let mut books = Self {
            flows: Vec::with_capacity(entries),
            first_flows: Vec::new(),
            readers,
        };
        for group in &plan.groups {
            books.first_flows.push(books.flows.len());
            let Some(publish) = &group.publish else { continue };
            // An XMPP subscriber would get a packed stamp as base64.
            let is_packed = group.protocol != Protocol::Xmpp && publish.payload.may_be_packed(&group.name);
            for (index, thing) in things(group) {
                let mut found = match &publish.target {
                    Target::Topic(_) if filters.is_empty() => Vec::new(),
                    Target::Topic(topic) => matching(&filters, &topic.text(&group.values(index, thing))),
                    Target::Group(to) => device(plan, *to, index % plan.groups[*to].count).into_iter().collect(),
                };
                let is_xmpp =
                    |reader: u32| plan.groups[books.readers[reader as usize].group].protocol == Protocol::Xmpp;
                found.retain(|reader| !(is_packed && is_xmpp(*reader)));
                entries += found.len();
                if entries > ENTRIES_MAX {
                    return Err(too_many());
                }
                books.add_flow(publish.qos, found);
            }
        }
        Ok(books)
    }

    /// The flow of a device's first thing; the others follow.
    pub(super) fn first_flow(&self, plan: &Plan, group: usize, index: u32) -> usize {
        let of = &plan.groups[group];
        self.first_flows[group] + (index - of.slice.start) as usize * of.things() as usize
    }

    /// Whether any device of a group is to get anything.
    pub(super) fn reaches(&self, group: usize) -> bool {
        let mut members = self.readers.iter().filter(|reader| reader.group == group);
        members.any(|member| !self.readers[member.head as usize].flows.is_empty())
    }

    /// The number of a flow's next message.
    pub(super) fn send(&mut self, flow: usize) -> u32 {
        let flow = &mut self.flows[flow];
        flow.sent += 1;
        flow.sent
    }

    pub(super) fn acknowledge(&mut self, flow: usize) {
        self.flows[flow].acknowledged += 1;
    }

    /// No reader is to expect a message that the server has refused.
    pub(super) fn refuse(&mut self, flow: usize, sequence: u32) {
        let flow = &mut self.flows[flow];
        if (1..=flow.sent).contains(&sequence) {
            for track in &mut flow.tracks {
                track.settled.insert(sequence);
            }
        }
    }

    /// A message that will get no answer may arrive or not.
    pub(super) fn abandon(&mut self, flow: usize, sequence: u32) {
        self.refuse(flow, sequence);
        self.flows[flow].doubtful_until = self.flows[flow].doubtful_until.max(sequence);
    }

    /// A device had no session for a while, so it is owed nothing of what was sent until now.
    pub(super) fn excuse(&mut self, device: u32) {
        let head = self.readers[device as usize].head;
        for flow in &self.readers[head as usize].flows {
            let flow = &mut self.flows[*flow as usize];
            if let Ok(position) = flow.tracks.binary_search_by_key(&head, |track| track.reader) {
                flow.tracks[position].excused_until = flow.sent;
            }
        }
    }

    /// Enters a message that a device has received.
    pub(super) fn arrive(&mut self, plan: &Plan, device: u32, stamp: &Stamp<'_>) -> Arrival {
        let Some(flow) = self.flow_of(plan, stamp.origin) else {
            return Arrival::Unchecked;
        };
        let (flow, sequence) = (&mut self.flows[flow], stamp.sequence);
        let head = self.readers[device as usize].head;
        let position = flow.tracks.binary_search_by_key(&head, |track| track.reader);
        let Some(position) = position.ok().filter(|_| (1..=flow.sent).contains(&sequence)) else {
            return Arrival::Unchecked;
        };
        let (track, reader) = (&mut flow.tracks[position], &self.readers[head as usize]);
        if !track.settled.insert(sequence) {
            // A shared subscription may hand an unconfirmed message to another member.
            let may_repeat = flow.qos == QoS::AtLeastOnce
                || (flow.qos == QoS::ExactlyOnce && reader.qos == QoS::AtLeastOnce)
                || sequence <= flow.doubtful_until
                || (reader.is_shared && sequence <= track.excused_until);
            return if may_repeat {
                Arrival::Redelivered
            } else {
                Arrival::Repeated
            };
        }
        let is_late = sequence < track.highest && sequence > track.excused_until && !reader.is_shared;
        track.highest = track.highest.max(sequence);
        if is_late { Arrival::OutOfOrder } else { Arrival::InOrder }
    }

    /// Whether every message that can be expected has arrived.
    pub(super) fn are_balanced(&self) -> bool {
        let is_whole = |flow: &Flow, track: &Track| track.settled.missing(track.excused_until, flow.sent) == 0;
        self.flows
            .iter()
            .all(|flow| flow.tracks.iter().all(|track| is_whole(flow, track)))
    }

    /// Adds what is missing to the counts of the groups that were to receive it.
    pub(super) fn close(&self, counts: &mut [Counts]) {
        for flow in &self.flows {
            for track in &flow.tracks {
                let reader = &self.readers[track.reader as usize];
                let lost = match flow.qos.min(reader.qos) {
                    QoS::AtMostOnce => 0,
                    _ => track.settled.missing(track.excused_until, flow.sent),
                };
                counts[reader.group].lost += lost;
                counts[reader.group].dropped += track.settled.missing(0, flow.sent) - lost;
            }
        }
    }

    /// Writes the CSV of `--acknowledged`.
    pub(super) fn write_csv(&self, plan: &Plan, out: &mut impl Write) -> io::Result<()> {
        writeln!(out, "group,device,thing,sent,acknowledged")?;
        for (group, first) in plan.groups.iter().zip(&self.first_flows) {
            for ((index, thing), flow) in things(group).zip(&self.flows[*first..]) {
                let n = group.first + index;
                writeln!(out, "{},{n},{thing},{},{}", group.name, flow.sent, flow.acknowledged)?;
            }
        }
        out.flush()
    }

    fn add_flow(&mut self, qos: QoS, mut readers: Vec<u32>) {
        readers.sort_unstable();
        let mut tracks = Vec::with_capacity(readers.len());
        for reader in readers {
            self.readers[reader as usize].flows.push(self.flows.len() as u32);
            tracks.push(Track {
                reader,
                ..Track::default()
            });
        }
        self.flows.push(Flow {
            qos,
            tracks,
            ..Flow::default()
        });
    }

    fn flow_of(&self, plan: &Plan, origin: Origin<'_>) -> Option<usize> {
        plan.groups.iter().enumerate().find_map(|(position, group)| {
            let (index, thing) = match origin {
                Origin::Named(name, n, thing) => (n.checked_sub(group.first).filter(|_| name == group.name)?, thing),
                Origin::Numbered(number) => {
                    let number = number.checked_sub(group.first_thing)?;
                    (number.checked_div(group.things())?, number % group.things())
                }
            };
            let is_ours = group.slice.contains(&index) && thing < group.things();
            is_ours.then(|| self.first_flow(plan, position, index) + thing as usize)
        })
    }
}

impl Numbers {
    /// Whether the number was new.
    fn insert(&mut self, number: u32) -> bool {
        if number > self.last {
            if number > self.last + 1 {
                self.gaps.push_back((self.last + 1, number - 1));
            }
            self.last = number;
        } else if number <= self.forgotten_until {
            // It is not known any more which numbers are missing here. The benefit of the doubt is the server's.
            let was_missing = self.forgotten > 0;
            self.forgotten -= u32::from(was_missing);
            return was_missing;
        } else {
            let position = self.gaps.partition_point(|gap| gap.1 < number);
            let Some(&(low, high)) = self.gaps.get(position).filter(|gap| gap.0 <= number) else {
                return false;
            };
            self.gaps.remove(position);
            for rest in [(number + 1, high), (low, number - 1)] {
                if rest.0 <= rest.1 {
                    self.gaps.insert(position, rest);
                }
            }
        }
        if self.gaps.len() > GAPS_MAX
            && let Some((low, high)) = self.gaps.pop_front()
        {
            self.forgotten += high - low + 1;
            self.forgotten_until = high;
        }
        true
    }

    /// How many numbers after `after` and up to `until`, which is not below any in the set, are missing.
    fn missing(&self, after: u32, until: u32) -> u64 {
        let gaps = self.gaps.iter().copied().chain([(self.last + 1, until)]);
        let known: u32 = gaps
            .map(|(low, high)| (high + 1).saturating_sub(low.max(after + 1)))
            .sum();
        u64::from(
            known
                + if self.forgotten_until > after {
                    self.forgotten
                } else {
                    0
                },
        )
    }
}

/// The things of a group in this part, by the index of their device and their number there.
fn things(group: &GroupPlan) -> impl Iterator<Item = (u32, u32)> {
    let things = group.things();
    group
        .slice
        .clone()
        .flat_map(move |index| (0..things).map(move |thing| (index, thing)))
}

/// The number of a device among all of this part, if it is in it.
fn device(plan: &Plan, group: usize, index: u32) -> Option<u32> {
    let before: usize = plan.groups[..group].iter().map(|group| group.slice.len()).sum();
    let slice = &plan.groups[group].slice;
    slice.contains(&index).then(|| before as u32 + index - slice.start)
}

fn readers(plan: &Plan) -> (Vec<Reader>, Filters) {
    let (mut readers, mut filters, mut shares) = (Vec::<Reader>::new(), Filters::new(), HashMap::new());
    for (position, group) in plan.groups.iter().enumerate() {
        for index in group.slice.clone() {
            let own = readers.len() as u32;
            let filter = group.filter(index);
            let shared = filter.as_deref().and_then(topic::shared).map(|(_, filter)| filter);
            let head = match shared {
                Some(_) => *shares.entry(filter.clone()).or_insert(own),
                None => own,
            };
            let qos = group.subscribe.as_ref().map_or(QoS::AtLeastOnce, |(_, qos)| *qos);
            readers.push(Reader {
                group: position,
                head,
                qos,
                is_shared: shared.is_some(),
                flows: Vec::new(),
            });
            readers[head as usize].qos = readers[head as usize].qos.min(qos);
            // Members of a shared subscription in other parts take messages that these books never see.
            let is_followed = head == own && (shared.is_none() || plan.part.count == 1);
            if let Some(filter) = shared.or(filter.as_deref()).filter(|_| is_followed) {
                let literal = filter
                    .find(['+', '#'])
                    .map_or(filter, |wildcard| &filter[..wildcard.saturating_sub(1)]);
                let similar = filters.entry(literal.to_owned()).or_default();
                similar.entry(filter.to_owned()).or_default().push(own);
            }
        }
    }
    (readers, filters)
}

fn matching(filters: &Filters, name: &str) -> Vec<u32> {
    let ends = name.match_indices('/').map(|(end, _)| end).filter(|end| *end > 0);
    let similar = ends
        .chain([0, name.len()])
        .filter_map(|end| filters.get(&name[..end]))
        .flatten();
    let matched = similar.filter(|(filter, _)| topic::matches(filter, name));
    matched.flat_map(|(_, readers)| readers.iter().copied()).collect()
}

#[cfg(test)]
mod tests {
    use super::{Arrival::*, *};
    use crate::run::plan::{Part, tests::plan};

    /// Device 0 has sent five messages, and devices 1 and 2 subscribe.
    struct Five(Plan, Books);

    impl Five {
        fn new(published: u8, filter: &str, subscribed: u8) -> Self {
            let groups = format!(
                "a.publish = {{ topic = 't', qos = {published} }}
                b = {{ count = 2, subscribe = {{ topic = '{filter}', qos = {subscribed} }} }}"
            );
            let plan = plan(&groups, Part::WHOLE);
            let mut books = Books::new(&plan).unwrap();
            assert_eq!((0..5).map(|_| books.send(0)).last(), Some(5));
            Self(plan, books)
        }

        fn arrive<const N: usize>(&mut self, device: u32, sequences: [u32; N]) -> [Arrival; N] {
            sequences.map(|sequence| {
                let stamp = Stamp {
                    origin: Origin::Named("a", 0, 0),
                    sequence,
                    due_us: 0,
                };
                self.1.arrive(&self.0, device, &stamp)
            })
        }

        fn lost_and_dropped(&self) -> (u64, u64) {
            let mut counts = [Counts::default(); 2];
            self.1.close(&mut counts);
            (counts[1].lost, counts[1].dropped)
        }
    }

    #[test]
    fn losses_and_repeats_are_judged_by_the_qos() {
        for (published, subscribed, again, missing) in [
            (0, 1, Repeated, (0, 7)),
            (1, 0, Redelivered, (0, 7)),
            (1, 2, Redelivered, (7, 0)),
            (2, 1, Redelivered, (7, 0)),
            (2, 2, Repeated, (7, 0)),
        ] {
            let mut five = Five::new(published, "#", subscribed);
            assert_eq!(
                five.arrive(1, [1, 4, 4, 2, 6]),
                [InOrder, InOrder, again, OutOfOrder, Unchecked]
            );
            assert_eq!(five.lost_and_dropped(), missing, "QoS {published} to {subscribed}");
        }
    }

    #[test]
    fn what_was_refused_or_sent_to_no_session_is_not_lost() {
        let mut five = Five::new(1, "t", 1);
        five.1.refuse(0, 3);
        assert_eq!(five.arrive(1, [1, 2, 4, 5]), [InOrder; 4]);
        assert!(!five.1.are_balanced());
        five.1.excuse(2);
        assert!(five.1.are_balanced());
        assert_eq!(five.lost_and_dropped(), (0, 4));
        five.1.send(0);
        assert_eq!(five.lost_and_dropped(), (2, 4));
    }

    #[test]
    fn a_shared_subscription_gets_each_message_once_in_any_order() {
        let mut five = Five::new(2, "$share/g/+", 2);
        assert_eq!(five.arrive(1, [2, 4]), [InOrder; 2]);
        assert_eq!(five.arrive(2, [1, 3, 4]), [InOrder, InOrder, Repeated]);
        assert_eq!(five.lost_and_dropped(), (1, 0));
    }

    #[test]
    fn each_flow_has_the_readers_whose_filters_match() {
        let groups = "a = { count = 4, publish = { topic = 'a/{n}/{thing}', things = 2 } }
            b = { count = 4, subscribe.topic = 'a/{n}/#' }
            c = { count = 2, subscribe.topic = '+/+/1' }
            d = { count = 2, subscribe.topic = '$share/g/a/2/0' }";
        let readers = |part| {
            let books = Books::new(&plan(groups, part)).unwrap();
            let of = |flow: &Flow| flow.tracks.iter().map(|track| track.reader).collect::<Vec<_>>();
            books.flows.iter().map(of).collect::<Vec<_>>()
        };
        assert_eq!(readers(Part::WHOLE)[4..6], [vec![6, 10], vec![6, 8, 9]]);
        assert_eq!(
            readers(Part { index: 1, count: 2 }),
            [vec![2], vec![2, 4], vec![3], vec![3, 4]]
        );
    }

    #[test]
    fn numbers_agree_with_a_plain_set() {
        let (mut numbers, mut set) = (Numbers::default(), std::collections::BTreeSet::new());
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..1000 {
            let (number, after) = (random.u32(1..=300), random.u32(0..300));
            assert_eq!(numbers.insert(number), set.insert(number));
            let missing = (after + 1..=300).filter(|number| !set.contains(number)).count();
            assert_eq!(numbers.missing(after, 300), missing as u64);
        }
    }

    #[test]
    fn losses_without_end_are_counted_in_bounded_memory() {
        let mut numbers = Numbers::default();
        assert!((1..=50_000).all(|half| numbers.insert(2 * half)));
        assert_eq!((numbers.gaps.len(), numbers.missing(0, 100_000)), (GAPS_MAX, 50_000));
    }
}
