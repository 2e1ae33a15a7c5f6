//! Subscriber position: how far a subscriber has come.

use std::{fmt, str::FromStr};

use heronry_xmpp::xml::Element;

use super::SEQUENCE;

/// How far somebody has followed a node: up to which of its notifications. An application that keeps it over restarts
/// goes on there ([`Node::follow_after`](super::Node::follow_after)). Written and read back as text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Position {
    /// Which node: one that was deleted and made again counts from the beginning.
    pub(super) epoch: Box<str>,
    pub(super) number: u64,
}

/// A text that is no position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a position in a node")]
pub struct NotAPosition;

impl Position {
    /// Reads the `<sequence/>` of an answer, if there is one.
    pub(super) fn read(answer: &Element) -> Option<Self> {
        Self::of(answer.child("sequence", SEQUENCE)?)
    }

    /// Reads `<sequence/>`.
    pub(super) fn of(sequence: &Element) -> Option<Self> {
        Some(Self {
            epoch: sequence.attr("epoch")?.into(),
            number: sequence.attr("number")?.parse().ok()?,
        })
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.number, self.epoch)
    }
}

impl FromStr for Position {
    type Err = NotAPosition;

    fn from_str(text: &str) -> Result<Self, NotAPosition> {
        let (number, epoch) = text.split_once('@').ok_or(NotAPosition)?;
        Ok(Self {
            epoch: epoch.into(),
            number: number.parse().map_err(|_| NotAPosition)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_is_read_back() {
        let position: Position = "42@5f3a".parse().expect("a position");
        assert_eq!((position.number, &*position.epoch), (42, "5f3a"));
        assert_eq!(position.to_string().parse(), Ok(position));
        for text in ["", "42", "x@5f3a", "-1@5f3a"] {
            assert_eq!(text.parse::<Position>(), Err(NotAPosition), "{text}");
        }
    }
}
