//! Former names of metrics. They had no prefix once, and dashboards and alerts that ask for those names go on working
//! (`admin.former_metric_names`).

/// What every metric of ours begins with.
const PREFIX: &str = "heronry_";

/// Metrics that got more than the prefix, and what they were called.
pub const RENAMED: [(&str, &str); 7] = [
    ("heronry_edge_connections_unauthenticated", "edge_strangers"),
    (
        "heronry_edge_connections_deferred_total",
        "edge_connections_put_off_total",
    ),
    ("heronry_edge_scheduling_delay_seconds", "edge_behind_seconds"),
    ("heronry_link_connections_unauthenticated", "link_strangers"),
    ("heronry_raft_entries_skipped_total", "raft_entries_passed_over_total"),
    ("heronry_raft_snapshots_resumed_total", "raft_snapshots_gone_on_total"),
    ("heronry_shard_lease_waits_total", "shard_unleased_total"),
];

/// What `name` was called; `None` when that has not changed.
pub fn former_name(name: &str) -> Option<&str> {
    let renamed = RENAMED.iter().find(|(today, _)| *today == name);
    match renamed {
        Some((_, former)) => Some(former),
        None if name == "heronry_build_info" => None,
        None => name.strip_prefix(PREFIX),
    }
}

/// Adds each metric of `page`, in Prometheus' text format, under its former name.
pub(super) fn add(page: &mut String) {
    let mut former = String::with_capacity(page.len());
    for line in page.lines() {
        let comment = ["# HELP ", "# TYPE "]
            .into_iter()
            .find(|comment| line.starts_with(comment));
        let before = comment.unwrap_or_default();
        let metric = &line[before.len()..];
        let name = &metric[..metric.find(['{', ' ']).unwrap_or(metric.len())];
        if let Some(was) = former_name(name) {
            former.extend([before, was, &metric[name.len()..], "\n"]);
        } else if line.is_empty() {
            former.push('\n');
        }
    }
    page.push_str(&former);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_metric_is_there_under_its_former_name() {
        let today = "# HELP heronry_edge_strange Connections\n# TYPE heronry_edge_strange gauge\nheronry_edge_strange{a=\"b c\"} 2\n\n\
                     heronry_edge_login_seconds_bucket{le=\"1\"} 3\nheronry_raft_entries_skipped_total 4\n";
        let rest = "heronry_build_info{version=\"1\"} 1\nprocess_open_fds 5\n";
        let mut page = format!("{today}{rest}");
        add(&mut page);
        let former = today
            .replace("heronry_raft_entries_skipped_total", "raft_entries_passed_over_total")
            .replace("heronry_", "");
        assert_eq!(page, format!("{today}{rest}{former}"));
    }
}
