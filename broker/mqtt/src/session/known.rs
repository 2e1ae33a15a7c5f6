//! What a client has read about its account in the rows of the things service. It is one byte, for which an idle client
//! has room.

use std::cell::Cell;

const HAS_PROFILE: u8 = 1;
const HAS_NO_PROFILE: u8 = 2;
const OWES_NO_ANSWER: u8 = 4;

/// The default knows nothing.
#[derive(Debug, Default)]
pub(super) struct Known(Cell<u8>);

impl Known {
    /// Whether the account has a profile, once that is read.
    #[inline]
    pub(super) fn has_profile(&self) -> Option<bool> {
        self.has(HAS_PROFILE | HAS_NO_PROFILE).then(|| self.has(HAS_PROFILE))
    }

    pub(super) fn set_profile(&self, has_profile: Option<bool>) {
        self.set(HAS_PROFILE, has_profile == Some(true));
        self.set(HAS_NO_PROFILE, has_profile == Some(false));
    }

    /// Whether it is certain that no command awaits an answer at an ordinary topic.
    #[inline]
    pub(super) fn owes_no_answer(&self) -> bool {
        self.has(OWES_NO_ANSWER)
    }

    pub(super) fn set_owes_no_answer(&self, is_certain: bool) {
        self.set(OWES_NO_ANSWER, is_certain);
    }

    #[inline]
    fn has(&self, bits: u8) -> bool {
        self.0.get() & bits != 0
    }

    fn set(&self, bit: u8, holds: bool) {
        self.0.set(if holds { self.0.get() | bit } else { self.0.get() & !bit });
    }
}
