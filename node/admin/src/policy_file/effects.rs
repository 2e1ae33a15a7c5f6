//! Effects of replacing a policy: the protection and the stored values that are lost with the former one.

use std::collections::BTreeSet;

use heronry_broker::policy::{PolicyRow, TopicSettings};

use super::shortened;

/// The most filters that a sentence names.
const NAMED_MAX: usize = 3;

/// The warning about a policy that ends all access rules of a domain.
pub fn opening(former: &PolicyRow, new: &PolicyRow, domain: &str) -> Option<String> {
    let hint = match new.standing.is_empty() {
        true => "",
        false => ", and a rule with `things` governs no topic",
    };
    (new.rules.is_empty() && !former.rules.is_empty()).then(|| {
        format!(
            "no access rule protects the topics of {domain} any more: a policy replaces all of the former one{hint}"
        )
    })
}

/// One sentence for each loss, the [`opening`] first. `default_keep` is `limits.pubsub.default_items`.
pub fn effects(former: &PolicyRow, new: &PolicyRow, domain: &str, default_keep: u32) -> Vec<String> {
    let has_labels = |policy: &PolicyRow| policy.catalogue.as_ref().is_some_and(|it| !it.labels.is_empty());
    let (before, after) = (former.settings_by_topic(), new.settings_by_topic());
    let filters = BTreeSet::from_iter(former.topics.iter().chain(&new.topics).map(|it| it.filter.as_str()));
    // A topic that the filter matches, and no narrower one.
    let changes = Vec::from_iter(filters.into_iter().map(|filter| {
        let topic = filter.replace(['+', '#'], "\u{1}");
        (filter, before(&topic), after(&topic))
    }));
    let keep = |it: &TopicSettings| it.keep.unwrap_or(default_keep);
    let shorter = changes.iter().filter(|(_, before, after)| keep(after) < keep(before));
    let sooner = changes.iter().filter(|(_, before, after)| {
        after
            .expire_after
            .is_some_and(|new| before.expire_after.is_none_or(|former| new < former))
    });
    let all = [
        opening(former, new, domain),
        (new.standing.is_empty() && !former.standing.is_empty())
            .then(|| "all rules with `things` are removed".to_owned()),
        (new.requests.is_empty() && !former.requests.is_empty())
            .then(|| "all rules that allow `request` are removed".to_owned()),
        (has_labels(former) && !has_labels(new))
            .then(|| "all security labels are removed, so they protect nothing any more".to_owned()),
        named(refusing(former).difference(&refusing(new)).copied())
            .map(|filters| format!("`invalid = \"refuse\"` is removed for {filters}")),
        named(shorter.map(|it| it.0)).map(|filters| format!("a lower `keep` deletes older values of {filters}")),
        named(sooner.map(|it| it.0))
            .map(|filters| format!("a new or shorter `expire_after` deletes the values of idle topics in {filters}")),
    ];
    all.into_iter().flatten().collect()
}

/// The filters of the entries that refuse invalid payloads.
fn refusing(policy: &PolicyRow) -> BTreeSet<&str> {
    let entries = policy.payloads.iter().flat_map(|it| &it.topics);
    entries.filter(|it| it.refuses).map(|it| it.filter.as_str()).collect()
}

/// Such as `"a", "b", "c" and 2 more`; `None` without any.
fn named<'a>(mut filters: impl Iterator<Item = &'a str>) -> Option<String> {
    let first = Vec::from_iter(
        filters
            .by_ref()
            .take(NAMED_MAX)
            .map(|it| format!("{:?}", shortened(it))),
    );
    match filters.count() {
        _ if first.is_empty() => None,
        0 => Some(first.join(", ")),
        more => Some(format!("{} and {more} more", first.join(", "))),
    }
}

#[cfg(test)]
mod tests {
    use super::effects;
    use crate::policy_file::parse;

    #[test]
    fn each_loss_is_named_and_nothing_else() {
        let rule = "[[rule]]\nwho = '*'\nallow = 'publish'\ntopics = 'a'\n";
        let of_things = "[[rule]]\nwho = 'role:backend'\nallow = 'read'\nthings = '*'\n";
        let entry = |filter: &str, setting: &str| format!("[[topics]]\nfilter = '{filter}'\n{setting}\n");
        let (short, long) = (entry("a/#", "keep = 5"), entry("a/+/b", "keep = 50"));
        let (soon, never) = (
            entry("a/#", "expire_after = '1d'"),
            entry("a/b", "expire_after = 'never'"),
        );
        let strict = entry("a", "format = 'json'\ninvalid = 'refuse'");
        let (both, exempting) = (format!("{short}{long}"), format!("{soon}{never}"));
        for (former, new, loss) in [
            (rule, rule, None),
            ("#", of_things, None),
            (rule, of_things, Some("governs no topic")),
            (of_things, rule, Some("`things` are removed")),
            (strict.as_str(), "#", Some("is removed for \"a\"")),
            ("#", short.as_str(), Some("older values of \"a/#\"")),
            (short.as_str(), both.as_str(), None),
            (both.as_str(), short.as_str(), Some("older values of \"a/+/b\"")),
            (soon.as_str(), exempting.as_str(), None),
            (exempting.as_str(), soon.as_str(), Some("idle topics in \"a/b\"")),
        ] {
            let [former, new] = [former, new].map(|text| parse(text, 1000).unwrap());
            let all = effects(&former, &new, "example.org", 100);
            assert_eq!(all.len(), usize::from(loss.is_some()), "{}: {all:?}", new.text);
            assert!(all.iter().zip(loss).all(|(said, loss)| said.ends_with(loss)), "{all:?}");
        }
    }
}
