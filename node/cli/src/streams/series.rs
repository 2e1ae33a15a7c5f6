//! `heronry stream series`.

use heronry_node_admin::{calls, streams::SeriesQuery};
use heronry_node_config::Config;
use humantime::format_rfc3339_seconds;
use serde_json::json;

use super::table;
use crate::{Failure, client, note, operate::time, output::counted, say};

pub(super) fn run(query: &SeriesQuery, is_json: bool, config: &Config) -> Result<(), Failure> {
    let chart = client::operate_for_long(config, calls::read_series(query))?;
    if is_json {
        say(json!(chart));
        return Ok(());
    }
    let rows = chart.series.iter().flat_map(|series| {
        series.points.iter().map(move |point| {
            let at = format_rfc3339_seconds(time(point.first.0)).to_string();
            let mut row = vec![String::new(), series.topic.clone(), series.field.clone(), at];
            row.extend([point.count as f64, point.min, point.mean, point.max].map(rounded));
            row.push(if point.follows_gap { "yes" } else { "no" }.to_owned());
            row
        })
    });
    match chart.series.is_empty() {
        true => note(format_args!(
            "the device has {} in that time, and no such number",
            counted(chart.records, "record")
        )),
        false => say(table("topic field time values min mean max after-gap", rows.collect())),
    }
    if chart.has_more_series {
        note("further fields are left out: name one with --field, or its topic with --topics");
    }
    if let Some(until) = chart.read_until {
        let until = format_rfc3339_seconds(time(until.0));
        note(format_args!(
            "the later records were too many: go on with --from {until}"
        ));
    }
    Ok(())
}

/// To 13 digits, which hides the errors of a mean.
fn rounded(value: f64) -> String {
    format!("{value:.12e}").parse().unwrap_or(value).to_string()
}
