//! Levels of the tree of topics, read from sorted names with one seek for each entry, however many topics are below it.

use std::collections::BTreeMap;

use heronry_broker_engine::browse::{Level, Topic};

/// The first entries of a level: one more than its limit, if there are so many. `first` gives the first name from a
/// text on that begins with the level's prefix.
///
/// # Errors
/// Those of `first`.
pub(super) fn entries<E>(
    level: &Level,
    mut first: impl FnMut(&str) -> Result<Option<String>, E>,
) -> Result<Vec<Topic>, E> {
    let (start, wanted) = (level.prefix.len(), level.limit as usize + 1);
    let is_due = |name: &str| level.after.as_deref().is_none_or(|after| name > after);
    let mut from = level.after.clone().unwrap_or_default().max(level.prefix.clone());
    let (mut found, mut last) = (BTreeMap::new(), String::new());
    while found.len() < wanted {
        let Some(topic) = first(&from)? else {
            return Ok(found.into_values().collect());
        };
        let end = topic[start..].find('/').map(|slash| start + slash);
        topic[..end.unwrap_or(topic.len())].clone_into(&mut last);
        // `0` is the character after `/`.
        from = format!("{last}{}", if end.is_some() { '0' } else { '\0' });
        // The root collection has no name.
        if is_due(&last) && !topic.is_empty() {
            let entry = entry(&mut found, &last);
            entry.has_children |= end.is_some();
            entry.exists |= end.is_none();
        }
    }
    // `a/b` sorts after `a-1`, and yet its entry `a` comes before that.
    let ends = last.char_indices().filter(|(end, next)| *end >= start && *next < '/');
    for name in ends.map(|(end, _)| &last[..end]).chain([last.as_str()]) {
        let below = format!("{name}/");
        if is_due(name) && first(&below)?.is_some_and(|topic| topic.starts_with(&below)) {
            entry(&mut found, name).has_children = true;
        }
    }
    Ok(found.into_values().take(wanted).collect())
}

fn entry<'f>(found: &'f mut BTreeMap<String, Topic>, name: &str) -> &'f mut Topic {
    found.entry(name.to_owned()).or_insert_with(|| Topic {
        name: name.to_owned(),
        ..Topic::default()
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::convert::Infallible;

    use super::*;

    /// All entries below a prefix, page by page, and the number of seeks.
    fn paged(topics: &BTreeSet<String>, prefix: &str, limit: u32) -> (Vec<(String, bool, bool)>, usize) {
        let (mut all, mut seeks) = (Vec::<(String, bool, bool)>::new(), 0);
        loop {
            let level = Level {
                prefix: prefix.to_owned(),
                after: all.last().map(|(name, ..)| name.clone()),
                limit,
                ..Level::default()
            };
            let first = |from: &str| {
                seeks += 1;
                let next = topics.range(from.to_owned()..).next();
                Ok::<_, Infallible>(next.filter(|topic| topic.starts_with(prefix)).cloned())
            };
            let Ok(page) = entries(&level, first);
            let is_last = page.len() <= limit as usize;
            let page = page.into_iter().take(limit as usize);
            all.extend(page.map(|topic| (topic.name, topic.exists, topic.has_children)));
            if is_last {
                return (all, seeks);
            }
        }
    }

    #[test]
    fn pages_have_each_entry_once_and_in_order_whatever_the_names_are() {
        let names = ["/a", "a", "a/", "a//b", "a/b", "a-", "a-/b", "a--", "a.é/b", "a0"];
        for (chosen, limit) in (0..1 << names.len()).flat_map(|chosen| [(chosen, 1), (chosen, 2)]) {
            let is_chosen = |(bit, _): &(usize, &&str)| chosen & (1 << bit) != 0;
            let topics = names.iter().enumerate().filter(is_chosen);
            let topics: BTreeSet<String> = topics.map(|(_, name)| (*name).to_owned()).collect();
            for prefix in ["", "a", "a-", "a/"] {
                let rests = topics.iter().filter_map(|topic| topic.strip_prefix(prefix));
                let level: BTreeSet<_> = rests
                    .map(|rest| format!("{prefix}{}", rest.split('/').next().unwrap()))
                    .collect();
                let expected = level.into_iter().map(|name| {
                    let has_children = topics.iter().any(|topic| topic.starts_with(&format!("{name}/")));
                    (name.clone(), topics.contains(&name), has_children)
                });
                let found = paged(&topics, prefix, limit).0;
                assert_eq!(found, Vec::from_iter(expected), "{topics:?} below {prefix:?}");
            }
        }
    }

    #[test]
    fn a_level_costs_one_seek_for_each_entry_among_100_000_topics() {
        let topics = (0..100_000).map(|number| format!("site{}/{number}/state", number % 20));
        let (level, seeks) = paged(&topics.collect(), "", 50);
        assert_eq!((level.len(), seeks), (20, 21));
    }
}
