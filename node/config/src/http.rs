//! The keys of `[edge]` and `[limits.http]` for WebSocket and BOSH: their checks, and the edge's form of them.

use std::time::Duration;

use heronry_broker::edge::bosh;
use heronry_cluster::bans::Network;
use hyper::Uri;

use super::{
    Config, OriginPattern,
    problem::{Problem, require, require_each},
};

/// Settings of the HTTP listeners.
#[derive(Debug)]
pub struct HttpConfig {
    /// Pages that may open streams.
    pub origins: Vec<OriginPattern>,
    /// Reverse proxies whose `X-Forwarded-For` is trusted.
    pub proxies: Vec<Network>,
    /// The public URL for host-meta, without a slash at its end; `None`: that of each request.
    pub url: Option<String>,
    /// How long a connection may be without a request. Then it is closed.
    pub idle_timeout: Duration,
    /// Bytes of a request's line and headers. More: status 431.
    pub head_bytes_max: usize,
    /// Bytes of a BOSH request after login. More: `policy-violation`.
    pub bosh_bytes_max: usize,
    /// Time limits of BOSH sessions.
    pub bosh: bosh::Limits,
}

impl Config {
    /// The settings of the HTTP listeners. Invalid entries were refused when the configuration was read.
    pub fn http(&self) -> HttpConfig {
        let (edge, limits) = (&self.edge, &self.limits.http);
        HttpConfig {
            origins: edge
                .origins
                .iter()
                .filter_map(|origin| OriginPattern::parse(origin))
                .collect(),
            proxies: edge
                .http_proxies
                .iter()
                .filter_map(|network| network.parse().ok())
                .collect(),
            url: edge.http_url.as_ref().map(|url| url.trim_end_matches('/').to_owned()),
            idle_timeout: limits.idle_timeout,
            head_bytes_max: limits.head_bytes_max,
            bosh_bytes_max: limits.bosh_bytes_max,
            bosh: bosh::Limits {
                wait_max: limits.bosh_wait_max,
                inactivity: limits.bosh_inactivity,
                pause_max: limits.bosh_pause_max,
            },
        }
    }

    /// Finds the first of these keys that makes no sense.
    pub(super) fn check_http(&self) -> Result<(), Problem> {
        let (edge, limits) = (&self.edge, &self.limits.http);
        check_url("edge.http_url", edge.http_url.as_deref())?;
        let is_origin = |origin: &str| OriginPattern::parse(origin).is_some();
        let verdict = "no origin such as `https://app.example.org`, `https://*.example.org` or `*`";
        require_each("edge.origins", &edge.origins, is_origin, verdict)?;
        let holds_head = limits.head_bytes_max >= 8 << 10;
        require(holds_head, "limits.http.head_bytes_max", "must be at least 8 KiB")?;
        let is_served = !(edge.http.is_empty() && edge.https.is_empty());
        let holds_stanza = limits.bosh_bytes_max > self.limits.stanza_bytes_max;
        let problem = "must be larger than `limits.stanza_bytes_max`";
        require(holds_stanza || !is_served, "limits.http.bosh_bytes_max", problem)?;
        check_times(&[
            ("limits.http.idle_timeout", limits.idle_timeout),
            ("limits.http.bosh_wait_max", limits.bosh_wait_max),
            ("limits.http.bosh_inactivity", limits.bosh_inactivity),
            ("limits.http.bosh_pause_max", limits.bosh_pause_max),
        ])
    }
}

/// Refuses what is no HTTP URL to which a path can be appended.
pub(super) fn check_url(key: &'static str, url: Option<&str>) -> Result<(), Problem> {
    let is_base = |url: &str| {
        let has_host = url
            .parse::<Uri>()
            .is_ok_and(|url| url.host().is_some_and(|host| !host.is_empty()));
        has_host && (url.starts_with("https://") || url.starts_with("http://")) && !url.contains(['?', '#', '@'])
    };
    match url {
        Some(url) if !is_base(url) => Err((key, format!("must be a URL such as `https://example.org`, not `{url}`"))),
        _ => Ok(()),
    }
}

/// Refuses times that whole seconds or a date cannot express.
pub(super) fn check_times(times: &[(&'static str, Duration)]) -> Result<(), Problem> {
    let allowed = Duration::from_secs(1)..=Duration::from_hours(36_525 * 24);
    let problem = "must be between 1s and 100years";
    times
        .iter()
        .try_for_each(|(key, time)| require(allowed.contains(time), key, problem))
}
