//! Kinds of targets: which one a URL names, and what is asked of each.

use std::{collections::HashSet, time::Duration};

use futures::future::BoxFuture;

use crate::{
    Access, Context, Problem, Record, Secret, Selected, Settings, Source, Target, Value,
    reading::Reading,
    secret::HIDDEN,
    verdict::{Judged, Transport},
};

const URL_BYTES_MAX: usize = 2048;
const COLUMNS_MAX: usize = 256;
const CONDITIONS_MAX: usize = 32;
const TIMEOUT_MAX: Duration = Duration::from_secs(3600);

/// The rows that [`try_rows`] shows at most.
const SHOWN_MAX: usize = 100;

/// The settings that every kind has.
const COMMON: [&str; 8] = [
    "to",
    "where",
    "time_zone",
    "password",
    "ca",
    "certificate",
    "certificate_key",
    "timeout",
];

/// The kinds of this build.
const KINDS: &[Kind] = &[
    #[cfg(feature = "http")]
    crate::http::KIND,
    #[cfg(feature = "kafka")]
    crate::kafka::KIND,
    #[cfg(feature = "mqtt")]
    crate::mqtt::KIND,
    #[cfg(feature = "s3")]
    crate::s3::KIND,
    #[cfg(feature = "postgres")]
    crate::postgres::KIND,
];

/// A function that connects to a sink's target.
type Connecting<T> = fn(Context) -> BoxFuture<'static, Result<T, Problem>>;

/// One kind of target.
pub(crate) struct Kind {
    /// The schemes of its URLs.
    pub(crate) schemes: &'static [&'static str],
    /// The names of the settings that it has besides the common ones. Any other is refused.
    pub(crate) settings: &'static [&'static str],
    /// Finds mistakes without I/O, and returns the hosts that the settings name.
    pub(crate) check: fn(&Settings, &Access) -> Result<Vec<String>, String>,
    /// Connects.
    pub(crate) open: Connecting<Box<dyn Transport>>,
    /// What it would send for a reading, if that is more than the row, or why the reading does not fit.
    pub(crate) preview: fn(&Settings, &Reading<'_>) -> Result<Option<String>, String>,
    /// Connects and writes nothing. It returns the settings with what the target decides, such as the types of columns.
    pub(crate) probe: Connecting<Settings>,
}

/// What a sink would do with a record.
#[derive(Clone, Debug, PartialEq)]
pub enum Trial {
    /// It would skip the record, which does not meet this condition.
    Skipped(String),
    /// It would make a dead letter with this reason.
    Rejected(String),
    /// It would write the record.
    Written {
        /// The values of its first row, each with the name of its column. There are none for an empty list.
        row: Vec<(String, Value)>,
        /// What the target would be sent, if that is more than the row.
        text: Option<String>,
    },
}

/// The rows of a record in a [`Trial`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TrialRows {
    /// The first hundred.
    pub shown: Vec<Vec<(String, Value)>>,
    /// The number of all.
    pub count: usize,
}

/// Checks settings before they are stored. It resolves the hosts of a sink that is not trusted, and connects to none.
///
/// # Errors
/// A sentence that says what to change.
#[inline(never)]
pub fn check<'a>(settings: &'a Settings, access: &'a Access) -> BoxFuture<'a, Result<(), String>> {
    Box::pin(async move {
        let hosts = checked(settings, access)?.1;
        for host in hosts.iter().filter(|_| !access.is_trusted) {
            access.addresses(host, 0).await.map_err(|problem| problem.0)?;
        }
        Ok(())
    })
}

/// Connects to the target of a sink.
///
/// # Errors
/// The settings are wrong, or the target cannot be used at present.
#[inline(never)]
pub fn open(context: Context) -> BoxFuture<'static, Result<Box<dyn Target>, Problem>> {
    Box::pin(async move {
        let (kind, _) = checked(&context.settings, &context.access).map_err(Problem)?;
        Ok(Box::new(Judged::new((kind.open)(context).await?)) as Box<dyn Target>)
    })
}

/// Connects to the target and writes nothing. It returns the settings with what the target decides, such as the types
/// of columns.
///
/// # Errors
/// As [`open`].
#[inline(never)]
pub fn probe(context: Context) -> BoxFuture<'static, Result<Settings, Problem>> {
    Box::pin(async move {
        let (kind, _) = checked(&context.settings, &context.access).map_err(Problem)?;
        (kind.probe)(context).await
    })
}

/// What a sink with these checked settings would do with a record.
pub fn try_record(settings: &Settings, record: &Record) -> Trial {
    try_rows(settings, record).0
}

/// As [`try_record`], with the rows that `each` gives.
pub fn try_rows(settings: &Settings, record: &Record) -> (Trial, TrialRows) {
    match settings.select(record) {
        Ok(Selected::Unmet(condition)) => return (Trial::Skipped(condition.to_string()), TrialRows::default()),
        Ok(_) => {}
        Err(reason) => return (Trial::Rejected(reason), TrialRows::default()),
    }
    let (columns, mut rows, mut texts) = (settings.columns_or_default(), Vec::new(), Vec::new());
    let made = settings.rows(record, |reading| {
        let (values, text) = (reading.row(&columns)?, (kind_of(settings)?.preview)(settings, reading)?);
        if rows.len() < SHOWN_MAX {
            rows.push(columns.iter().map(|it| it.name.clone()).zip(values).collect());
            texts.extend(text);
        }
        Ok(())
    });
    let (row, text) = (
        rows.first().cloned().unwrap_or_default(),
        (!texts.is_empty()).then(|| texts.join("\n")),
    );
    match made.map(|all| all.len()) {
        Ok(count) => (Trial::Written { row, text }, TrialRows { shown: rows, count }),
        Err(reason) => (Trial::Rejected(reason), TrialRows::default()),
    }
}

fn kind_of(settings: &Settings) -> Result<&'static Kind, String> {
    let kind = KINDS.iter().find(|kind| kind.schemes.contains(&settings.scheme()));
    kind.ok_or_else(|| {
        let schemes: Vec<_> = KINDS.iter().flat_map(|kind| kind.schemes).copied().collect();
        format!(
            "the URL of the target must begin with one of {}://",
            schemes.join("://, ")
        )
    })
}

/// The kind and the hosts of settings that have no mistake.
fn checked(settings: &Settings, access: &Access) -> Result<(&'static Kind, Vec<String>), String> {
    let kind = kind_of(settings)?;
    let named = serde_json::to_value(settings).map_err(|error| error.to_string())?;
    let mut names = named.as_object().into_iter().flat_map(serde_json::Map::keys);
    if let Some(name) = names.find(|name| !COMMON.iter().chain(kind.settings).any(|known| known == name)) {
        return Err(format!("`{name}` is no setting of a {}:// target", settings.scheme()));
    }
    check_sizes(settings)?;
    check_each(settings)?;
    check_secrets(settings, access)?;
    Ok((kind, (kind.check)(settings, access)?))
}

fn check_sizes(settings: &Settings) -> Result<(), String> {
    if settings.to.len() > URL_BYTES_MAX || settings.to.contains(|c: char| c.is_whitespace() || c.is_control()) {
        return Err(format!(
            "a URL has at most {URL_BYTES_MAX} bytes, and a blank is written as %20"
        ));
    }
    if settings.columns.len() > COLUMNS_MAX || settings.conditions.len() > CONDITIONS_MAX {
        return Err(format!(
            "a sink has at most {COLUMNS_MAX} columns and {CONDITIONS_MAX} conditions"
        ));
    }
    if settings.timeout().is_zero() || settings.timeout() > TIMEOUT_MAX {
        return Err("`timeout` is more than 0s and at most 1h".to_owned());
    }
    let mut seen = HashSet::new();
    let mut names = settings.columns.iter().map(|column| &column.name);
    match names.find(|name| name.is_empty() || name.contains(char::is_control) || !seen.insert(*name)) {
        Some(name) => Err(format!(
            "the name of the column {name:?} is empty, repeated or has a control character"
        )),
        None => Ok(()),
    }
}

fn check_each(settings: &Settings) -> Result<(), String> {
    match (
        &settings.each,
        settings.sources().into_iter().find(Source::is_of_element),
    ) {
        (Some(Source::Payload | Source::Pointer(_)), _) | (None, None) => Ok(()),
        (Some(_), _) => Err("`each` is a JSON pointer such as /metrics, or `payload`".to_owned()),
        (None, Some(source)) => Err(format!("`{source}` needs a list: name one with --each")),
    }
}

fn check_secrets(settings: &Settings, access: &Access) -> Result<(), String> {
    let again = |name: &str| format!("{name} has {HIDDEN} in place of a secret: give that again for this URL");
    if settings.to.contains(HIDDEN) {
        return Err(again("the URL"));
    }
    if settings.certificate.is_some() != settings.certificate_key.is_some() {
        return Err("`certificate` and `certificate_key` are given together".to_owned());
    }
    for (name, secret) in settings.clone().secrets() {
        access.permit(secret)?;
        if matches!(secret, Secret::Value(text) if text == HIDDEN) {
            return Err(again(&format!("`{name}`")));
        }
    }
    Ok(())
}
