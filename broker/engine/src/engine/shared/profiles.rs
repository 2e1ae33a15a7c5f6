//! Profiles in a shard: whether any of its things may have one. Only then does MQTT look up the accounts of its clients.

use crate::engine::{Engine, Io};
use crate::tables::{Table, shard_key};
use heronry_rows::RowsError;

impl Engine {
    /// Whether a thing of this shard may have a profile. One that the configuration no longer has still protects it.
    #[inline]
    pub fn may_have_profiles(&self) -> bool {
        let things = &self.config.things;
        !things.profiles.is_empty() || (self.has_inherited_things && things.enabled)
    }

    /// Notes that a restore has brought a row of the things service.
    pub fn inherit_things(&mut self) {
        self.has_inherited_things = true;
    }

    /// Reads at the start of a term whether the things service has rows.
    pub(crate) fn load_things(&mut self, io: &Io<'_>) -> Result<(), RowsError> {
        let prefix = shard_key(Table::ThingIndex, self.own_slot(), &[]);
        self.has_inherited_things = !io.rows.scan(&prefix, &prefix, 1)?.is_empty();
        Ok(())
    }
}
