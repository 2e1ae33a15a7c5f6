//! The difference of two texts by lines, as people read it in a review.

/// Unchanged lines that are shown on each side of a change.
const CONTEXT: usize = 3;

/// The most lines of one difference. It also bounds the search for the shortest one.
const LINES_MAX: usize = 400;

/// A line with its mark: `+`, `-`, or a space if both texts have it.
type Marked<'t> = (char, &'t str);

/// The changed lines and those around them, each after its mark. It is empty if only line ends differ.
pub(super) fn diff(old: &str, new: &str) -> Vec<String> {
    let [old, new] = [old, new].map(|text| text.lines().collect::<Vec<_>>());
    let all = shortest(&old, &new).unwrap_or_else(|| marked('-', &old).chain(marked('+', &new)).collect());
    let is_shown = |index: &usize| {
        let near = &all[index.saturating_sub(CONTEXT)..all.len().min(index + CONTEXT + 1)];
        near.iter().any(|(mark, _)| *mark != ' ')
    };
    let mut shown = (0..all.len()).filter(is_shown);
    let (mut lines, mut next) = (Vec::new(), None);
    for index in shown.by_ref().take(LINES_MAX) {
        if next.is_some_and(|next| next < index) {
            lines.push("  …".to_owned());
        }
        lines.push(format!("{} {}", all[index].0, all[index].1));
        next = Some(index + 1);
    }
    match shown.count() {
        0 => {}
        more => lines.push(format!("  … and {more} more")),
    }
    lines
}

fn marked<'t>(mark: char, lines: &[&'t str]) -> impl DoubleEndedIterator<Item = Marked<'t>> {
    lines.iter().map(move |line| (mark, *line))
}

/// All lines with the fewest marks, by Myers' algorithm; `None` if that takes more than [`LINES_MAX`].
fn shortest<'t>(old: &[&'t str], new: &[&'t str]) -> Option<Vec<Marked<'t>>> {
    // `reach[edits][added]` is how many old lines can be passed with so many edits, of which so many add a line.
    let mut reach: Vec<Vec<usize>> = Vec::new();
    for edits in 0..=LINES_MAX {
        let mut round = Vec::with_capacity(edits + 1);
        for added in 0..=edits {
            let from = reach.last().map_or(0, |former| last_edit(former, added).1);
            let from_new = from + 2 * added - edits;
            let pairs = old.iter().skip(from).zip(new.iter().skip(from_new));
            let same = pairs.take_while(|(old, new)| old == new).count();
            if (from + same, from_new + same) == (old.len(), new.len()) {
                return Some(retrace(old, new, &reach, added));
            }
            round.push(from + same);
        }
        reach.push(round);
    }
    None
}

/// The mark of the edit that leads furthest from the former round, and the old lines that are passed with it.
fn last_edit(former: &[usize], added: usize) -> (char, usize) {
    let by_adding = added.checked_sub(1).map(|fewer| ('+', former[fewer]));
    let by_removing = former.get(added).map(|passed| ('-', passed + 1));
    let both = by_removing.into_iter().chain(by_adding);
    both.max_by_key(|(_, passed)| *passed).unwrap_or((' ', 0))
}

fn retrace<'t>(old: &[&'t str], new: &[&'t str], reach: &[Vec<usize>], mut added: usize) -> Vec<Marked<'t>> {
    let (mut all, mut end) = (Vec::new(), old.len());
    for former in reach.iter().rev() {
        let (mark, from) = last_edit(former, added);
        all.extend(marked(' ', &old[from..end]).rev());
        if mark == '+' {
            all.push((mark, new[from + 2 * added - former.len() - 1]));
            (added, end) = (added - 1, from);
        } else {
            all.push((mark, old[from - 1]));
            end = from - 1;
        }
    }
    all.extend(marked(' ', &old[..end]).rev());
    all.reverse();
    all
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn changes_are_shown_with_the_lines_around_them() {
        let old = String::from_iter((1..=1000).map(|number| format!("{number}\r\n")));
        let new = old
            .replace("\r", "")
            .replace("\n2\n", "\ntwo\n")
            .replace("\n1000\n", "");
        let shown = "  1|- 2|+ two|  3|  4|  5|  …|  997|  998|  999|- 1000";
        assert_eq!(diff(&old, &new).join("|"), shown);
        assert_eq!(diff(&old, old.replace('\r', "").trim_end()), [""; 0]);
        assert_eq!(diff("", &old).last().unwrap(), "  … and 600 more");
    }

    proptest! {
        #[test]
        fn the_marks_lead_from_one_text_to_the_other(old in "([abc] ){0,12}", new in "([abc] ){0,12}") {
            let [old, new] = [&old, &new].map(|text| text.split_whitespace().collect::<Vec<_>>());
            let all = shortest(&old, &new).unwrap();
            let without = |other| all.iter().filter(|it| it.0 != other).map(|it| it.1).collect::<Vec<_>>();
            prop_assert_eq!([without('+'), without('-')], [old.clone(), new.clone()]);
        }
    }
}
