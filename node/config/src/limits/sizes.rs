//! Sizes that follow from `limits.payload_bytes_max`.
//!
//! A payload travels in an item, that in a stanza, that in a frame, and so on outwards. A key that the configuration
//! names keeps its value. One that it does not name is as large as what it carries needs, as far as a named one around
//! it allows, and never smaller than below [`heronry_broker::levels::SIZES`]: so a configuration of that time stays
//! consistent.
//!
//! Bounds between cluster nodes are those of the largest payload there can be. Nodes with different values then work
//! together, and stored payloads survive a lower value.

use heronry_broker::sizes::{Bound, FORMER_ITEM_BYTES, FORMER_STANZA_BYTES};

use super::{Limits, component::ATTACHMENT_BYTES};

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

/// The range of `limits.payload_bytes_max`. A retained publish writes over three times its payload, and replicas must
/// get that well within a lease.
pub(crate) const PAYLOAD_BYTES: std::ops::RangeInclusive<usize> = KIB..=8 * MIB;

/// What a stanza has around an item.
const ENVELOPE_BYTES: usize = 128 * KIB;

const PAYLOAD: &str = "limits.payload_bytes_max";
const GATEWAY_PAYLOAD: &str = "limits.gateway.payload_bytes_max";
const ITEM: &str = "limits.pubsub.payload_bytes_max";
const STANZA: &str = "limits.stanza_bytes_max";
const FRAME: &str = "limits.frame_bytes_max";
const LINK_QUEUE: &str = "limits.link.queue_bytes_max";

/// Each key with its least value, and what it needs for the one before it: so many times that, and so many bytes.
const LADDER: [(&str, usize, usize, usize); 6] = [
    (ITEM, FORMER_ITEM_BYTES, 2, 0),
    (STANZA, FORMER_STANZA_BYTES, 1, ENVELOPE_BYTES),
    (FRAME, 512 * KIB, 2, 0),
    ("limits.entry_bytes_max", MIB, 3, 0),
    ("limits.link.call_bytes_max", 8 * MIB, 1, 7 * MIB),
    ("limits.link.call_queue_bytes_max", 32 * MIB, 1, 24 * MIB),
];

/// The bounds below [`heronry_broker::levels::SIZES`], in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Former {
    /// Bytes of a stanza.
    pub stanza: usize,
    pub(crate) item: usize,
}

impl Default for Former {
    fn default() -> Self {
        Self {
            stanza: FORMER_STANZA_BYTES,
            item: FORMER_ITEM_BYTES,
        }
    }
}

impl Limits {
    /// The bound on a stanza at a feature level.
    pub const fn stanza_bound(&self, level: u32) -> Bound {
        Bound::stanza(self.stanza_bytes_max, self.former.stanza, level)
    }

    /// Sets the sizes whose keys are not named.
    pub(crate) fn follow_payload(&mut self, is_named: &dyn Fn(&str) -> bool) {
        if !is_named(PAYLOAD) {
            let others = [
                (ITEM, self.pubsub.payload_bytes_max),
                (GATEWAY_PAYLOAD, self.gateway.payload_bytes_max),
            ];
            let named = others.iter().filter(|(key, _)| is_named(key));
            let largest = named.fold(self.payload_bytes_max, |most, (_, bytes)| most.max(*bytes));
            self.payload_bytes_max = largest.min(*PAYLOAD_BYTES.end());
        }
        self.climb_ladder(is_named);
        self.follow_ladder(is_named);
        // A program below the feature level does not start with the key of payloads.
        let is_former = |key| is_named(key) && !is_named(PAYLOAD);
        let former = |is_kept, bytes: usize, default| if is_kept { bytes } else { bytes.min(default) };
        let stanza_fits = is_named(FRAME) || self.stanza_bytes_max < 512 * KIB;
        self.former = Former {
            stanza: former(
                is_former(STANZA) && stanza_fits,
                self.stanza_bytes_max,
                FORMER_STANZA_BYTES,
            ),
            item: former(is_former(ITEM), self.pubsub.payload_bytes_max, FORMER_ITEM_BYTES),
        };
        if !is_named("limits.federation.stanza_bytes_max") {
            // What such a program sends to other servers still goes there.
            self.federation.stanza_bytes_max = self.former.stanza.saturating_mul(2).max(512 * KIB);
        }
    }

    fn climb_ladder(&mut self, is_named: &dyn Fn(&str) -> bool) {
        let link_queue = Some(self.link.queue_bytes_max).filter(|_| is_named(LINK_QUEUE));
        let beside_stanza = self.component.credit_bytes.saturating_add(ATTACHMENT_BYTES);
        let mut inner = self.payload_bytes_max;
        let mut values = [
            &mut self.pubsub.payload_bytes_max,
            &mut self.stanza_bytes_max,
            &mut self.frame_bytes_max,
            &mut self.entry_bytes_max,
            &mut self.link.call_bytes_max,
            &mut self.link.call_queue_bytes_max,
        ];
        for (value, (key, least, times, more)) in values.iter_mut().zip(LADDER) {
            if key == FRAME {
                inner = inner.max(2 * PAYLOAD_BYTES.end() + ENVELOPE_BYTES);
            }
            if !is_named(key) {
                **value = inner.saturating_mul(times).saturating_add(more).max(least);
            }
            inner = **value;
        }
        let mut room = usize::MAX;
        for (value, (key, least, times, more)) in values.iter_mut().zip(LADDER).rev() {
            if key == FRAME {
                room = room.min(link_queue.map_or(room, |queue| queue / 2));
            }
            if !is_named(key) {
                **value = room.min(**value).max(least);
            }
            room = value.saturating_sub(more) / times;
            if key == FRAME {
                room = room.min(value.saturating_sub(beside_stanza));
            }
        }
    }

    /// Queues and bodies, which hold a few of the largest.
    fn follow_ladder(&mut self, is_named: &dyn Fn(&str) -> bool) {
        let (payload, frame) = (self.payload_bytes_max, self.frame_bytes_max);
        let payloads = |count| payload.saturating_mul(count);
        let stanza = self.stanza_bytes_max;
        let stanzas = |count| stanza.saturating_mul(count);
        // One entry stores the queue of a session that ends.
        let large = stanza.saturating_sub(FORMER_STANZA_BYTES).saturating_mul(4);
        let large = large.min((self.entry_bytes_max / 2).saturating_sub(512 * KIB));
        let body = payloads(6).saturating_add(64 * KIB).min(self.gateway.bodies_bytes_max);
        let link_queue = payloads(256).min(1024 * MIB).max(frame.saturating_add(16 * MIB));
        let copies = (self.entry_bytes_max / 4).min(16 * MIB);
        self.gateway.stanza_bytes_max = stanza;
        let Self {
            component,
            gateway,
            http,
            link,
            mqtt,
            shard,
            streams,
            ..
        } = self;
        #[rustfmt::skip]
        let followers = [
            (GATEWAY_PAYLOAD, &mut gateway.payload_bytes_max, payload),
            ("limits.gateway.body_bytes_max", &mut gateway.body_bytes_max, body.max(MIB)),
            ("limits.gateway.queue_bytes_max", &mut gateway.queue_bytes_max, stanzas(2).max(4 * MIB)),
            ("limits.http.bosh_bytes_max", &mut http.bosh_bytes_max, stanza.saturating_add(768 * KIB).max(MIB)),
            (LINK_QUEUE, &mut link.queue_bytes_max, link_queue),
            ("limits.shard.session_queue_large_bytes_max", &mut shard.session_queue_large_bytes_max, large),
            ("limits.shard.stored_bytes_max", &mut shard.stored_bytes_max, stanzas(4).max(4 * MIB)),
            ("limits.component.queue_bytes_max", &mut component.queue_bytes_max, stanzas(2).max(2 * MIB)),
            ("limits.mqtt.queue_bytes_max", &mut mqtt.queue_bytes_max, payloads(16).max(64 * MIB)),
            ("limits.mqtt.qos0_bytes_max", &mut mqtt.qos0_bytes_max, payloads(16).max(64 * MIB)),
            ("limits.streams.copies_bytes_max", &mut streams.copies_bytes_max, copies),
        ];
        for (key, value, bytes) in followers {
            if !is_named(key) {
                *value = bytes;
            }
        }
    }

    /// A sentence for the operator, if named keys keep a payload of the allowed size from passing.
    pub(crate) fn payload_notice(&self, is_named: &dyn Fn(&str) -> bool) -> Option<String> {
        let (payload, item) = (self.payload_bytes_max, self.pubsub.payload_bytes_max);
        let base64 = payload / 3 * 4;
        if item.min(self.stanza_bytes_max) > base64 && self.gateway.payload_bytes_max >= payload {
            return None;
        }
        let keys = LADDER.iter().map(|(key, ..)| *key).chain([LINK_QUEUE, GATEWAY_PAYLOAD]);
        let named: Vec<_> = keys.filter(|key| is_named(key)).collect();
        Some(format!(
            "payloads of {payload} bytes (`{PAYLOAD}`) do not pass everywhere, because `{}` {} set: what is not set \
             follows that key, from feature level {} on",
            named.join("`, `"),
            if named.len() == 1 { "is" } else { "are" },
            heronry_broker::levels::SIZES,
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Loaded, Sources};

    fn load(set: &str) -> Loaded {
        let sources = Sources {
            set: set.split_whitespace().map(|one| format!("limits.{one}")).collect(),
            ..Sources::default()
        };
        Loaded::load(&sources).unwrap_or_else(|error| panic!("{set}: {error}"))
    }

    /// Payload, item, stanza and the two former ones, in KiB.
    fn kibibytes(set: &str) -> [usize; 5] {
        let limits = load(set).config.limits;
        let (item, Former { stanza, item: former }) = (limits.pubsub.payload_bytes_max, limits.former);
        [limits.payload_bytes_max, item, limits.stanza_bytes_max, former, stanza].map(|bytes| bytes / KIB)
    }

    #[test]
    fn one_key_moves_the_others_and_leaves_the_bounds_between_nodes() {
        let default = load("").config.limits;
        assert_eq!(default, Limits::default());
        assert_eq!(kibibytes(""), [1024, 2048, 2176, 128, 256]);
        assert_eq!(
            default.stanza_bytes_max,
            heronry_client::Limits::default().stanza_bytes_max
        );
        for (set, expected) in [
            ("payload_bytes_max=8MiB", [8192, 16_384, 16_512, 128, 256]),
            ("payload_bytes_max=1KiB", [1, 128, 256, 128, 256]),
        ] {
            let (loaded, between) = (load(set), |limits: &Limits| {
                [
                    limits.frame_bytes_max,
                    limits.entry_bytes_max,
                    limits.link.call_bytes_max,
                ]
            });
            assert_eq!(kibibytes(set), expected);
            assert_eq!(between(&loaded.config.limits), between(&default));
            assert_eq!(loaded.config.limits.gateway.payload_bytes_max, expected[0] * KIB);
            assert_eq!(loaded.notices().count(), 0);
        }
    }

    #[test]
    fn a_named_key_wins_and_what_it_carries_fits_into_it() {
        for (set, expected) in [
            ("stanza_bytes_max=100KiB", [1024, 128, 100, 128, 100]),
            ("stanza_bytes_max=400KiB", [1024, 272, 400, 128, 400]),
            ("frame_bytes_max=512KiB", [1024, 128, 256, 128, 256]),
            ("entry_bytes_max=1MiB", [1024, 128, 256, 128, 256]),
            ("link.queue_bytes_max=1MiB", [1024, 128, 256, 128, 256]),
            ("link.call_bytes_max=2MiB", [1024, 128, 256, 128, 256]),
            ("link.call_queue_bytes_max=32MiB", [1024, 128, 256, 128, 256]),
            ("pubsub.payload_bytes_max=64KiB", [1024, 64, 256, 64, 256]),
            ("gateway.payload_bytes_max=92KiB", [1024, 2048, 2176, 128, 256]),
            (
                "pubsub.payload_bytes_max=2MiB stanza_bytes_max=2100KiB frame_bytes_max=3MiB entry_bytes_max=7MiB",
                [2048, 2048, 2100, 2048, 2100],
            ),
        ] {
            assert_eq!(kibibytes(set), expected, "{set}");
            let key = set.split('=').next().unwrap();
            assert!(load(set).notices().any(|notice| notice.contains(key)), "{set}");
        }
    }

    #[test]
    fn a_payload_beyond_the_maximum_is_refused_with_the_maximum() {
        let sources = Sources {
            set: vec!["limits.payload_bytes_max=9MiB".to_owned()],
            ..Sources::default()
        };
        assert_eq!(
            Loaded::load(&sources).unwrap_err().to_string(),
            "`limits.payload_bytes_max` in --set must be between 1 KiB and 8 MiB"
        );
    }
}
