//! Log lines on standard error. They carry no stanza bodies and no secrets, whatever the filter lets pass.

use std::{
    backtrace::{Backtrace, BacktraceStatus},
    io::{IsTerminal as _, Write as _},
    panic,
    sync::{Mutex, OnceLock, PoisonError},
    thread,
    time::Duration,
};

use heronry_node_config::{LogFormat, StartError};
use tracing::{Event, Level, Subscriber, level_filters::LevelFilter};
use tracing_subscriber::{
    EnvFilter, Layer, Registry, fmt,
    layer::{Context, SubscriberExt as _},
    reload,
    util::SubscriberInitExt as _,
};

use super::{log_writer::LogWriter, metrics};

/// Below this level these crates write what they read and send: headers with the token, frames with passwords.
const MUTED: [&str; 5] = ["h2=info", "hyper=info", "hyper_util=info", "tonic=info", "rustls=info"];

/// What a library says that tells of its own steps at every level: it is heard from this level on, unless the filter
/// names it. What an operator needs to know of elections and replicas, this program says itself. rustls warns of what
/// any stranger sends, and object_store and rskafka tell of each retry, where a sink has one sentence. openraft logs an
/// error for each call that meets a stopped group or peer, also in an orderly stop; only its core logs real failures.
const QUIET: [(&str, &str); 4] = [
    ("object_store", "warn"),
    ("openraft", "off,openraft::core::raft_core=error"),
    ("rskafka", "off"),
    ("rustls", "error"),
];

/// A directive for a module of `heronry_node`, such as `heronry_node::edge=debug`, with the crate that has the module.
/// `heronry_node` alone needs no change, because a target is matched by its beginning.
fn with_crate(directive: &str) -> String {
    if let Some(path) = directive.trim_start().strip_prefix("heronry_broker::") {
        return with_crate_of_broker(path);
    }
    let Some(path) = directive.trim_start().strip_prefix("heronry_node::") else {
        return directive.to_owned();
    };
    let (module, rest) = path.split_at(path.find([':', '[', '=']).unwrap_or(path.len()));
    match module {
        "" | "admin" | "cli" | "config" | "login" | "sinks" | "telemetry" | "tls" => format!("heronry_node_{path}"),
        "node" => format!("heronry_node_server{rest}"),
        "account_file" | "backup" | "key_file" | "policy_file" => format!("heronry_node_admin::{path}"),
        "data" | "text_file" => format!("heronry_node_config::{path}"),
        _ => format!("heronry_node_runtime::{path}"),
    }
}

/// The same for what follows `heronry_broker::`. A module whose parts are in several crates gives several directives.
fn with_crate_of_broker(path: &str) -> String {
    const SERVICES: [&str; 8] = [
        "archive", "mqtt", "muc", "pubsub", "streams", "things", "trust", "upload",
    ];
    let (module, rest) = path.split_at(path.find([':', '[', '=']).unwrap_or(path.len()));
    match (module, rest.strip_prefix("::")) {
        ("services", Some(service)) => format!("heronry_broker_{service}"),
        ("services", None) => SERVICES
            .map(|service| format!("heronry_broker_{service}{rest}"))
            .join(","),
        ("federation", Some(below)) if below.starts_with("stream") => format!("heronry_broker_edge::server_{below}"),
        ("federation", None) => format!("heronry_broker_engine::{path},heronry_broker_edge::server_stream{rest}"),
        ("" | "edge", _) => format!("heronry_broker_{path}"),
        _ => format!("heronry_broker_engine::{path}"),
    }
}

/// Refuses a filter that is one word, and neither a level nor a known module. It would be taken for a module, and let no
/// line pass.
fn check_spelling(filter: &str) -> Result<(), StartError> {
    let word = filter.trim();
    let is_module = word.starts_with("heronry") || word == "audit" || QUIET.iter().any(|(it, _)| *it == word);
    if is_module || !word.chars().all(char::is_alphabetic) || word.parse::<LevelFilter>().is_ok() {
        return Ok(());
    }
    Err(StartError::Failed(format!(
        "`{word}` is no log level: write error, warn, info, debug or trace, or `info,{word}=debug` for a module"
    )))
}

/// The filter with what holds whatever it says, and what holds unless it says otherwise.
fn complete(filter: &str) -> Result<EnvFilter, StartError> {
    let unreadable = |error| StartError::Failed(format!("the log filter `{filter}` cannot be read: {error}"));
    let directives = Vec::from_iter(filter.split(',').map(with_crate)).join(",");
    let mut complete = EnvFilter::try_new(directives).map_err(unreadable)?;
    let names = |library: &str| filter.split(',').any(|directive| directive.starts_with(library));
    let quiet = QUIET.iter().filter(|(library, _)| !names(library));
    let quiet = Vec::from_iter(quiet.map(|(library, level)| format!("{library}={level}")));
    for directive in MUTED.into_iter().chain(quiet.iter().flat_map(|it| it.split(','))) {
        let parsed = directive.parse();
        complete = complete.add_directive(parsed.map_err(|error| StartError::Failed(format!("{directive}: {error}")))?);
    }
    Ok(complete)
}

/// How long the end of the process waits for whoever reads its log.
pub const FLUSH_TIMEOUT: Duration = Duration::from_millis(500);

/// Where lines go, once [`logs`] has been called.
static WRITER: OnceLock<LogWriter> = OnceLock::new();

/// What lines are let through, once [`logs`] has been called: as it was said, and what applies it.
static FILTER: OnceLock<(Mutex<String>, reload::Handle<EnvFilter, Registry>)> = OnceLock::new();

/// Lets other lines through from now on: a filter as `log.filter` has it.
///
/// # Errors
/// When it cannot be read, or lines are not written by [`logs`].
pub fn set_log_filter(filter: &str) -> Result<(), StartError> {
    check_spelling(filter)?;
    let complete = complete(filter)?;
    let no_logs = || StartError::Failed("this process has no log of its own".to_owned());
    let (said, handle) = FILTER.get().ok_or_else(no_logs)?;
    let mut said = said.lock().unwrap_or_else(PoisonError::into_inner);
    handle
        .reload(complete)
        .map_err(|error| StartError::Failed(format!("the log filter cannot be changed: {error}")))?;
    filter.clone_into(&mut said);
    Ok(())
}

/// The filter that holds now, as it was said; empty when lines are not written by [`logs`].
pub fn log_filter() -> String {
    let filter = FILTER
        .get()
        .map(|(said, _)| said.lock().unwrap_or_else(PoisonError::into_inner).clone());
    filter.unwrap_or_default()
}

/// Where log lines go from now on: to standard error, when `filter` lets them pass (`info`, or
/// `warn,heronry_node=debug`). At most `bytes_max` bytes of them wait for whoever reads them; then they are dropped.
/// Panics are log lines, too.
///
/// # Errors
/// When the filter cannot be read, or logs have been set up before.
pub fn logs(filter: &str, format: LogFormat, bytes_max: usize) -> Result<(), StartError> {
    // A misspelt level does not keep a broker from starting.
    let misspelt = check_spelling(filter).err();
    let filter = if misspelt.is_some() { "info" } else { filter };
    let (layer, handle) = reload::Layer::new(complete(filter)?);
    let writer = LogWriter::start(std::io::stderr(), bytes_max)
        .map_err(|error| StartError::Failed(format!("the thread that writes the log cannot be started: {error}")))?;
    let to_queue = writer.clone();
    let lines = fmt::layer().with_writer(move || to_queue.clone());
    let lines = match format {
        LogFormat::Text => lines.with_ansi(std::io::stderr().is_terminal()).boxed(),
        LogFormat::Json => lines.json().flatten_event(true).boxed(),
    };
    let registry = tracing_subscriber::registry().with(layer).with(Count).with(lines);
    registry
        .try_init()
        .map_err(|error| StartError::Failed(format!("logs cannot be set up: {error}")))?;
    let _ = WRITER.set(writer);
    let _ = FILTER.set((Mutex::new(filter.to_owned()), handle));
    panic::set_hook(Box::new(log_panic));
    if let Some(error) = misspelt {
        tracing::warn!(%error, "the log filter is `info`");
    }
    Ok(())
}

/// The last line of the process, which is no log line; then waits a moment until everything has been read.
pub fn last_words(line: &str) {
    match WRITER.get() {
        Some(writer) => writer.put(format!("{line}\n").as_bytes()),
        None => drop(writeln!(std::io::stderr(), "{line}")),
    }
    flush_logs();
}

/// Waits a moment until what has been logged has been read. To be called before the process ends.
pub fn flush_logs() {
    if let Some(writer) = WRITER.get() {
        writer.flush(FLUSH_TIMEOUT);
    }
}

/// Standard error may have no reader, and a thread that panics is not to wait for one either.
fn log_panic(panic: &panic::PanicHookInfo<'_>) {
    let thread = thread::current();
    let backtrace = Backtrace::capture();
    let backtrace = (backtrace.status() == BacktraceStatus::Captured).then(|| tracing::field::display(backtrace));
    tracing::error!(thread = thread.name(), backtrace, "{panic}");
    if thread.name() == Some("main") {
        // The process ends with it.
        flush_logs();
    }
}

/// Counts the lines that somebody should look at.
struct Count;

impl<S: Subscriber> Layer<S> for Count {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        match *event.metadata().level() {
            Level::ERROR => metrics::logged("error"),
            Level::WARN => metrics::logged("warn"),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use heronry_node_config::Config;

    #[test]
    fn a_filter_finds_a_module_by_its_path_in_heronry_broker() {
        let enabled = |filter: &str| {
            let subscriber = tracing_subscriber::registry().with(complete(filter).unwrap());
            tracing::subscriber::with_default(subscriber, || {
                [
                    tracing::enabled!(target: "heronry_broker_engine::engine::attach", Level::DEBUG),
                    tracing::enabled!(target: "heronry_broker_mqtt::session", Level::DEBUG),
                    tracing::enabled!(target: "heronry_broker_edge::server_stream::inbound", Level::DEBUG),
                ]
            })
        };
        assert_eq!(enabled("warn,heronry_broker=debug"), [true; 3]);
        assert_eq!(enabled("warn,heronry_broker::engine=debug"), [true, false, false]);
        assert_eq!(enabled("warn,heronry_broker::services=debug"), [false, true, false]);
        assert_eq!(
            enabled("warn,heronry_broker::services::mqtt=debug"),
            [false, true, false]
        );
        assert_eq!(enabled("warn,heronry_broker::federation=debug"), [false, false, true]);
        assert_eq!(
            enabled("warn,heronry_broker::federation::stream=debug"),
            [false, false, true]
        );
    }

    #[test]
    fn a_filter_finds_a_module_by_its_path_in_heronry_node() {
        let enabled = |filter: &str| {
            let subscriber = tracing_subscriber::registry().with(complete(filter).unwrap());
            tracing::subscriber::with_default(subscriber, || {
                [
                    tracing::enabled!(Level::DEBUG),
                    tracing::enabled!(target: "heronry_node_runtime::edge::listener", Level::DEBUG),
                    tracing::enabled!(target: "heronry_node_server::split", Level::DEBUG),
                ]
            })
        };
        assert_eq!(enabled("warn,heronry_node=debug"), [true; 3]);
        assert_eq!(
            enabled("warn,heronry_node::telemetry::logs=debug"),
            [true, false, false]
        );
        assert_eq!(enabled("warn,heronry_node::edge=debug"), [false, true, false]);
        assert_eq!(
            enabled("heronry_node=debug,heronry_node::node::split=off"),
            [true, true, false]
        );
    }

    #[test]
    fn a_misspelt_level_is_not_taken_for_a_module() {
        for filter in ["debgu", "warning", " verbose"] {
            let error = set_log_filter(filter).unwrap_err().to_string();
            assert!(error.contains("is no log level"), "{error}");
        }
        for filter in [
            "",
            "DEBUG",
            "off",
            "audit",
            "heronry",
            "openraft",
            "tokio_postgres",
            "warn,tower",
            "tower=debug",
        ] {
            assert!(check_spelling(filter).is_ok(), "{filter}");
        }
    }

    #[test]
    fn a_library_that_talks_much_is_heard_when_it_is_named() {
        let of_openraft = |filter: &str| {
            let filter = complete(filter).unwrap().to_string();
            Vec::from_iter(filter.split(',').filter(|directive| directive.starts_with("openraft"))).join(",")
        };
        for filter in [Config::default().log.filter.as_str(), "info", "trace"] {
            assert_eq!(of_openraft(filter), "openraft::core::raft_core=error,openraft=off");
        }
        assert_eq!(of_openraft("warn,openraft=debug"), "openraft=debug");
        assert_eq!(of_openraft("info,openraft::engine=trace"), "openraft::engine=trace");
    }
}
