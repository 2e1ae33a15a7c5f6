//! Credit for QoS 0. Such messages are not acknowledged, so a probe is sent among them now and then, and its echo shows
//! how far the receiver is.

/// Memory that one delivery takes besides its content, in bytes.
pub const DELIVERY_BYTES: usize = 256;

/// Probes among the bytes that may be under way.
const PROBES: u64 = 64;

/// How far another shard, or an edge, is behind with the messages of this one.
#[derive(Clone, Copy, Debug, Default)]
pub struct Credit {
    /// Bytes for it so far. Dropped ones count, so probes go on while there is no room.
    offered: u64,
    probed: u64,
    echoed: u64,
}

impl Credit {
    /// Counts a message, and returns whether there is room for it.
    #[inline]
    pub fn take(&mut self, bytes: usize, bytes_max: usize) -> bool {
        let has_room = self.offered - self.echoed <= bytes_max as u64;
        self.offered += bytes as u64;
        has_room
    }

    /// The number of the probe that is due.
    #[inline]
    pub fn probe(&mut self, bytes_max: usize) -> Option<u64> {
        (self.offered - self.probed > bytes_max as u64 / PROBES).then(|| {
            self.probed = self.offered;
            self.probed
        })
    }

    /// Notes the answer to the probe with this number.
    pub fn echo(&mut self, probe: u64) {
        self.echoed = probe.clamp(self.echoed, self.probed);
    }
}
