//! What a node says of its health: by `status`, `cluster status`, probes, metrics and exit codes. All of it must be the
//! same.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
    time::{Duration, Instant},
};

use serde_json::{Value, json};

use crate::process::{PATIENCE, Place};

/// What a node says of its health, everywhere.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Said {
    pub(crate) degraded: bool,
    pub(crate) ready: bool,
    /// What is wrong, a sentence each.
    pub(crate) problems: Vec<String>,
    /// What `cluster status` says is to do; null when the node is no member.
    pub(crate) to_do: Value,
}

impl Said {
    /// Whether a sentence has these words in it.
    pub(crate) fn names(&self, words: &str) -> bool {
        self.problems.iter().any(|problem| problem.contains(words))
    }
}

/// What the node said that did not agree.
type Differs = String;

/// Asks a node everywhere until it says the same everywhere. While something changes it need not: a leadership that is
/// handed over is gone before the next question.
#[track_caller]
pub(crate) fn said(place: &Place) -> Said {
    let until = Instant::now() + PATIENCE;
    loop {
        let before = status(place);
        let cluster = cluster_status(place);
        let probes = [get(place, "/healthz"), get(place, "/readyz"), get(place, "/metrics")];
        let checked = place.run(&["cluster", "status", "--check"]).code;
        match compared(&before, &cluster, &probes, checked) {
            Ok(said) => return said,
            Err(differs) => assert!(Instant::now() < until, "it does not say the same everywhere: {differs}"),
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Exit code, word and sentences of `heronry status`.
fn status(place: &Place) -> (Option<i32>, Value, Value) {
    let ended = place.run(&["status", "--json"]);
    let json: Value = serde_json::from_str(&ended.stdout).unwrap_or_else(|error| panic!("{error}: {ended:?}"));
    (ended.code, json["health"].clone(), json["problems"].clone())
}

fn cluster_status(place: &Place) -> Value {
    let ended = place.run(&["cluster", "status", "--json"]).ok();
    serde_json::from_str(&ended.stdout).unwrap()
}

fn compared(
    (code, health, problems): &(Option<i32>, Value, Value),
    cluster: &Value,
    [healthz, readyz, metrics]: &[(u16, String); 3],
    checked: Option<i32>,
) -> Result<Said, Differs> {
    let same = |what: &str, said: &Value, expected: &Value| match said == expected {
        true => Ok(()),
        false => Err(format!("{what} is {said}, not {expected}, with {problems}")),
    };
    let degraded = problems.as_array().is_some_and(|problems| !problems.is_empty());
    let (word, number) = if degraded { ("degraded", 1) } else { ("healthy", 0) };
    same("the exit code of status", &json!(code), &json!(number))?;
    same("health of status", health, &json!(word))?;
    same("health of cluster status", &cluster["health"], &json!(word))?;
    same("what is wrong in cluster status", &cluster["problems"], problems)?;
    same(
        "the exit code of cluster status --check",
        &json!(checked),
        &json!(number),
    )?;
    same("/healthz", &json!(healthz), &json!((200, "ok\n")))?;

    let ready = readyz.0 == 200;
    let mut lines = readyz.1.lines();
    same("/readyz", &json!(readyz.0), &json!(if ready { 200 } else { 503 }))?;
    same(
        "the first line of /readyz",
        &json!(lines.next()),
        &json!(if ready { "ready" } else { "not ready" }),
    )?;
    same("the others", &json!(lines.collect::<Vec<_>>()), problems)?;
    same("not ready, and degraded", &json!(ready || degraded), &json!(true))?;

    let metric = |name: &str| {
        metrics
            .1
            .lines()
            .find_map(|line| line.strip_prefix(name)?.parse::<usize>().ok())
    };
    same(
        "heronry_health_degraded",
        &json!(metric("heronry_health_degraded ")),
        &json!(number),
    )?;
    same(
        "heronry_health_ready",
        &json!(metric("heronry_health_ready ")),
        &json!(usize::from(ready)),
    )?;
    let counted = metrics
        .1
        .lines()
        .filter(|line| line.starts_with("heronry_health_problems{"));
    let counted = counted.filter_map(|line| line.rsplit(' ').next()?.parse::<usize>().ok());
    let problems: Vec<String> = serde_json::from_value(problems.clone()).map_err(|error| error.to_string())?;
    same(
        "heronry_health_problems",
        &json!(counted.sum::<usize>()),
        &json!(problems.len()),
    )?;
    Ok(Said {
        degraded,
        ready,
        problems,
        to_do: cluster["to_do"].clone(),
    })
}

/// The status and the body of a page of the admin port.
fn get(place: &Place, path: &str) -> (u16, String) {
    let mut socket = TcpStream::connect((place.ip, 5280)).unwrap();
    write!(socket, "GET {path} HTTP/1.0\r\n\r\n").unwrap();
    let mut answer = String::new();
    socket.read_to_string(&mut answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
}
