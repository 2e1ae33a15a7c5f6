//! The command line of `run`.

use std::{
    fs,
    path::PathBuf,
    time::{Duration, SystemTime},
};

use clap::Args;

use super::{
    Failure,
    file::{load, nearest},
    plan::{Part, host},
    progress::Style,
    scenario::Scenario,
    series::Pid,
};
use crate::shipped;

/// The latest time for `--start-at`, in seconds since 1970.
const TIME_SECONDS_MAX: f64 = 1e10;

/// Plays a scenario in TOML against any MQTT or XMPP server: rates, latencies, lost messages and thresholds.
///
/// Exit codes: 0 all thresholds were met; 1 one was missed; 2 the command line or the scenario is wrong; 3 the server cannot be
/// reached or refuses; 4 the load tool could not go on.
#[derive(Debug, Args)]
pub struct RunOptions {
    /// The scenario: a file, or the name of one that `scenarios` lists.
    pub file: PathBuf,
    /// Replaces the addresses of the server with that name, or of all.
    #[arg(long, value_name = "[NAME=]HOST:PORT,…")]
    pub server: Vec<String>,
    /// Replaces a key of the scenario, such as groups.sensors.count=1000.
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<String>,
    /// Multiplies the count and the rate of every group.
    #[arg(long, value_name = "FACTOR", default_value = "1", value_parser = factor)]
    pub scale: f64,
    /// Writes the result as JSON; `-` is standard output.
    #[arg(long, value_name = "FILE")]
    pub json: Option<PathBuf>,
    /// Writes the report as one HTML file.
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// Names the run in reports. Default: the first address.
    #[arg(long, value_name = "TEXT")]
    pub label: Option<String>,
    /// Watches the CPU time and memory of a local process. Repeat it for several.
    #[arg(long, value_name = "[NAME=]PID")]
    pub pid: Vec<Pid>,
    /// How progress is shown.
    #[arg(long, value_enum, default_value_t)]
    pub progress: Style,
    /// Only checks the scenario.
    #[arg(long)]
    pub check: bool,
    /// Runs one of several equal slices of every group. Parts count from 0.
    #[arg(long, value_name = "INDEX/COUNT", default_value = "0/1")]
    pub part: Part,
    /// Waits after the ramp for a line on standard input.
    #[arg(long, conflicts_with = "start_at")]
    pub hold: bool,
    /// Waits after the ramp until then: 2027-01-31T12:00:00Z, or seconds since 1970.
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub start_at: Option<Duration>,
    /// Writes CSV with how many messages of each thing were sent and acknowledged.
    #[arg(long, value_name = "FILE")]
    pub acknowledged: Option<PathBuf>,
}

impl RunOptions {
    /// The scenario, as the options change it.
    pub(super) fn scenario(&self) -> Result<Scenario, Failure> {
        let mut scenario = load(&self.text()?, &self.file.display().to_string(), &self.set)?;
        if scenario.name.is_empty() {
            scenario.name = self.file.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        }
        for group in scenario.groups.values_mut() {
            // A product such as 100 × 0.07 is a little above 7 in floating point.
            let count = f64::from(group.count.unwrap_or(1)) * self.scale - 1e-6;
            group.count = Some((count.ceil() as u32).max(1));
            if let Some(rate) = group.publish.as_mut().and_then(|publish| publish.rate.as_mut()) {
                *rate *= self.scale;
            }
        }
        for server in &self.server {
            redirect(&mut scenario, server).map_err(|problem| Failure::Usage(format!("--server: {problem}")))?;
        }
        Ok(scenario)
    }

    fn text(&self) -> Result<String, Failure> {
        let name = self.file.display().to_string();
        if let Some(text) = shipped::text(&name).filter(|_| !self.file.is_file()) {
            return Ok(text.to_owned());
        }
        let bytes = fs::read(&self.file).map_err(|error| match name.contains(['/', '.']) {
            false if !self.file.exists() => {
                let advice = nearest(&name, shipped::names().collect::<Vec<&str>>());
                Failure::Usage(format!("`{name}` is neither a file nor a shipped scenario; {advice}"))
            }
            _ => Failure::Usage(format!("{name} cannot be read: {error}")),
        })?;
        String::from_utf8(bytes).map_err(|_| Failure::Usage(format!("{name} is not text in UTF-8")))
    }
}

fn redirect(scenario: &mut Scenario, option: &str) -> Result<(), String> {
    let (name, list) = option
        .split_once('=')
        .map_or((None, option), |(name, list)| (Some(name), list));
    if let Some(wrong) = list.split(',').find(|address| host(address).is_none()) {
        return Err(format!("`{wrong}` is not HOST:PORT"));
    }
    if let Some(name) = name.filter(|name| !scenario.servers.contains_key(*name)) {
        return Err(format!(
            "`{name}` is unknown; {}",
            nearest(name, scenario.servers.keys().map(String::as_str))
        ));
    }
    for (known, server) in &mut scenario.servers {
        if name.is_none_or(|name| name == known) {
            server.addresses = list.split(',').map(str::to_owned).collect();
        }
    }
    Ok(())
}

fn factor(text: &str) -> Result<f64, &'static str> {
    let factor = text
        .parse::<f64>()
        .ok()
        .filter(|factor| factor.is_finite() && *factor > 0.0);
    factor.ok_or("write a number above 0")
}

/// The time since 1970. One without a zone is UTC, since the parts of a run may be in several zones.
fn time(text: &str) -> Result<Duration, &'static str> {
    let seconds = text.parse::<f64>().ok().or_else(|| {
        let time = humantime::parse_rfc3339_weak(text).ok()?;
        Some(time.duration_since(SystemTime::UNIX_EPOCH).ok()?.as_secs_f64())
    });
    let seconds = seconds.filter(|seconds| (0.0..TIME_SECONDS_MAX).contains(seconds));
    seconds
        .map(Duration::from_secs_f64)
        .ok_or("write a time in UTC such as 2027-01-31T12:00:00Z, or seconds since 1970")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_without_a_zone_is_utc() {
        for text in [
            "1970-01-02T00:00:00Z",
            "1970-01-02T00:00:00",
            "1970-01-02 00:00:00",
            "86400",
        ] {
            assert_eq!(time(text), Ok(Duration::from_secs(86_400)), "{text}");
        }
    }
}
