//! Telemetry. What operators see of the process: log lines, metrics, and traces of stanzas.

mod audit;
mod former_names;
mod log_writer;
pub mod logs;
pub mod metrics;
mod process;
mod traces;

pub use self::audit::{METRICS as AUDIT_METRICS, OPERATOR};
pub use self::logs::{FLUSH_TIMEOUT, flush_logs, last_words, log_filter, set_log_filter};
pub use self::traces::{Export, METRICS as TRACE_METRICS, Trace, Traces};
pub use self::{audit::AuditTrail, former_names::former_name, logs::logs, process::Usage};
pub use self::{former_names::RENAMED, process::METRICS as PROCESS_METRICS};
