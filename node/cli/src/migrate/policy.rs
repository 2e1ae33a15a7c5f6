//! The policy of a migration: the translated rules, together with what the domain's policy has already.

use std::fmt::Write as _;

use heronry_node_admin::policy_file;
use toml::Table;

use super::{report::Written, rules::Rule};
use crate::Failure;

const DENIED_PUBLISH: &str = "\
# From mosquitto. A publish that is denied is acknowledged and dropped in MQTT 3.1.1, and the connection stays.
denied_publish = \"ignore\"
";

const KEEP_NOTHING: &str = "\
# A topic keeps its retained value and no history, as in mosquitto.
[[topics]]
filter = \"#\"
keep = 0
";

/// What a domain has before the migration.
pub(super) struct Present {
    /// The text of its policy; empty if it has none.
    pub(super) policy: String,
    /// Whether it has pubsub nodes, whose history `keep = 0` would delete.
    pub(super) has_nodes: bool,
}

/// The policy to apply. Other rules than these are replaced only if `replaces`.
///
/// # Errors
/// The domain has other rules, or these are more than a policy may have.
pub(super) fn compose(rules: &[Rule], present: &Present, replaces: bool) -> Result<Written, Failure> {
    let parse = |text: &str| {
        text.parse::<Table>()
            .map_err(|error| Failure::new(1, format!("a policy cannot be read: {error}")))
    };
    let ours = rules.iter().fold(String::new(), |mut text, rule| {
        let _ = write!(text, "\n{rule}");
        text
    });
    let (mut kept, mut table) = (
        present.policy.trim_start_matches('\u{feff}').to_owned(),
        parse(&present.policy)?,
    );
    match table.remove("rule") {
        Some(held) if Some(&held) == parse(&ours)?.get("rule") => {
            return Ok(Written {
                text: kept,
                is_new: false,
            });
        }
        Some(_) if !replaces => {
            let advice = "compare `heronry policy show` with `--dry-run --replace-rules`, then add --replace-rules";
            return Err(Failure::refused(format!(
                "the domain has other access rules, so nothing was changed: {advice}"
            )));
        }
        Some(_) => kept = table.to_string(),
        None => {}
    }
    if !table.contains_key("topics") && !present.has_nodes {
        kept = format!("{}\n\n{KEEP_NOTHING}", kept.trim_end());
    }
    let first = if table.contains_key("denied_publish") {
        ""
    } else {
        DENIED_PUBLISH
    };
    let text = format!("{}\n{ours}", format!("{first}\n{}", kept.trim()).trim());
    policy_file::parse(&text, u32::MAX)
        .map_err(|error| Failure::usage(format!("the ACL makes no policy, so nothing was changed ({error})")))?;
    Ok(Written { text, is_new: true })
}
