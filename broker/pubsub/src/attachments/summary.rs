//! Attachment summaries: the counts of an item's attachments (§4.7.3, §4.8.2). Unknown kinds of attachments are left
//! out.

use std::collections::BTreeSet;

use super::{NS, NS_SUMMARY};
use heronry_xmpp::xml::{Element, Limits};

/// Different reactions to one item that are counted. Those beyond are attached, and not counted.
const REACTIONS_MAX: usize = 256;

/// Reactions of one entity that are examined.
const REACTIONS_EACH_MAX: usize = 64;

/// The longest reaction that is counted, in bytes: an emoji of several code points.
const REACTION_BYTES_MAX: usize = 64;

/// The countable attachments of one entity to an item.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Attachments {
    pub(super) noticed: bool,
    pub(super) reactions: BTreeSet<String>,
}

impl Attachments {
    /// Parses a payload; an invalid one counts as empty.
    pub(super) fn of(payload: &str) -> Self {
        // It was accepted as part of its stanza.
        let Ok(attachments) = Element::parse(payload, &Limits::trusted()) else {
            return Self::default();
        };
        let reactions = attachments
            .child("reactions", NS)
            .into_iter()
            .flat_map(Element::children);
        let reactions = reactions
            .filter(|reaction| reaction.is("reaction", NS))
            .map(|reaction| reaction.text().trim().to_owned())
            .filter(|reaction| !reaction.is_empty() && reaction.len() <= REACTION_BYTES_MAX);
        Self {
            noticed: attachments.child("noticed", NS).is_some(),
            reactions: reactions.take(REACTIONS_EACH_MAX).collect(),
        }
    }
}

/// The counts of all attachments of an item.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Summary {
    noticed: u64,
    /// In the order of their first appearance.
    reactions: Vec<(String, u64)>,
}

impl Summary {
    /// Reads what [`Self::to_element`] wrote.
    pub(super) fn of(payload: &str) -> Self {
        let Ok(summary) = Element::parse(payload, &Limits::trusted()) else {
            return Self::default();
        };
        let count = |element: &Element| element.attr("count").and_then(|count| count.parse().ok()).unwrap_or(1);
        let reactions = summary
            .child("reactions", NS_SUMMARY)
            .into_iter()
            .flat_map(Element::children);
        Self {
            noticed: summary.child("noticed", NS_SUMMARY).map_or(0, count),
            reactions: reactions.map(|reaction| (reaction.text(), count(reaction))).collect(),
        }
    }

    /// Applies the change of one entity's attachments.
    pub(super) fn change(&mut self, noticed: i32, added: &[String], removed: &[String]) {
        self.noticed = self.noticed.saturating_add_signed(noticed.into());
        for gone in removed {
            if let Some((_, count)) = self.reactions.iter_mut().find(|(reaction, _)| reaction == gone) {
                *count = count.saturating_sub(1);
            }
        }
        self.reactions.retain(|(_, count)| *count > 0);
        for new in added {
            let is_full = self.reactions.len() >= REACTIONS_MAX;
            match self.reactions.iter_mut().find(|(reaction, _)| reaction == new) {
                Some((_, count)) => *count += 1,
                None if is_full => {}
                None => self.reactions.push((new.clone(), 1)),
            }
        }
    }

    /// As the payload of a summary's item.
    pub(super) fn to_element(&self) -> Element {
        let noticed = (self.noticed > 0)
            .then(|| Element::new("noticed", NS_SUMMARY).with_attr("count", self.noticed.to_string()));
        let reaction = |(reaction, count): &(String, u64)| {
            let element = Element::new("reaction", NS_SUMMARY).with_text(reaction.clone());
            match count {
                0 | 1 => element,
                count => element.with_attr("count", count.to_string()),
            }
        };
        let reactions = (!self.reactions.is_empty())
            .then(|| Element::new("reactions", NS_SUMMARY).with_children(self.reactions.iter().map(reaction)));
        Element::new("summary", NS_SUMMARY)
            .with_children(noticed)
            .with_children(reactions)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(summary: &Summary) -> String {
        let mut text = String::new();
        summary.to_element().write_str(&mut text, "");
        text
    }

    #[test]
    fn a_reaction_counts_once_for_each_who_has_it() {
        let payload = format!(
            "<attachments xmlns='{NS}'><noticed/><reactions><reaction>🎉</reaction><reaction> 🎉 </reaction><reaction/></reactions>\
             <other xmlns='urn:x'/></attachments>"
        );
        let attached = Attachments::of(&payload);
        assert!(attached.noticed);
        assert_eq!(attached.reactions.into_iter().collect::<Vec<_>>(), ["🎉"]);
    }

    #[test]
    fn a_summary_follows_what_is_attached() {
        let list = |reactions: &[&str]| -> Vec<String> { reactions.iter().map(|one| (*one).to_owned()).collect() };
        let mut summary = Summary::default();
        summary.change(1, &list(&["🎉", "🩰"]), &[]);
        summary.change(1, &list(&["🩰"]), &[]);
        assert_eq!(Summary::of(&written(&summary)), summary);
        assert_eq!(
            written(&summary),
            "<summary xmlns='urn:xmpp:pubsub-attachments:summary:1'><noticed count='2'/><reactions><reaction>🎉</reaction>\
             <reaction count='2'>🩰</reaction></reactions></summary>"
        );
        summary.change(-1, &[], &list(&["🎉", "🩰"]));
        summary.change(-1, &[], &list(&["🩰"]));
        assert_eq!(summary, Summary::default());
    }
}
