//! The gateways' store: versioned records in an account, for the gateways' service account only
//! (`docs/decisions/0028-gateways.md`).

use prost::Message;

use crate::devices::{Cause, Incident, IncidentKind};
use crate::engine::{Awake, Config, Hooks, Io, Loss, Router, Transaction};
use crate::feature::{Context, Feature, Payload, Target};
use crate::rows::decode;
use crate::tables::{Table, account_key};
use heronry_rows::{Key, Value};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{Kind, Stanza, StanzaError};
use heronry_xmpp::stream::StreamError;
use heronry_xmpp::xep::gateway_store::{ABSENT, Entry, NS, Operation, Page, SERVICE_ACCOUNT};
use heronry_xmpp::xml::Element;

/// Records of an account, and of the service account. Full: `resource-constraint`.
const RECORDS_MAX: u64 = 10_000;
const SERVICE_RECORDS_MAX: u64 = 1_000_000;

/// A put whose key is this prefix and the name of a [`Loss`] is not stored: its value is the number of messages that a
/// gateway has lost.
const LOST: &[u8] = b"heronry-lost\0";

/// As that, for a request that a gateway has refused: the value is a text, and the rest of the key is `too-large`, `quota` or
/// `error`. Older programs know no such loss, and store nothing.
const REFUSED: &[u8] = b"heronry-lost\0refused-";

/// A page ends with the record that reaches one of these.
const PAGE_ENTRIES_MAX: usize = 100;
const PAGE_BYTES_MAX: usize = 32 << 10;

/// Answers the gateways' requests.
#[derive(Debug)]
pub struct GatewayStore;

#[derive(Clone, PartialEq, Message)]
struct RecordRow {
    #[prost(uint64, tag = "1")]
    version: u64,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

/// The summary of an account's records, stored under the empty key.
#[derive(Clone, PartialEq, Message)]
struct SummaryRow {
    /// The version of the last write. It survives deletions, so a version is never used twice.
    #[prost(uint64, tag = "1")]
    version: u64,
    #[prost(uint64, tag = "2")]
    records: u64,
}

impl Config {
    /// Whether an address is of the gateways' service account.
    pub(crate) fn is_gateway(&self, jid: &Jid) -> bool {
        jid.local() == Some(SERVICE_ACCOUNT) && self.domains.first().is_some_and(|first| **first == *jid.domain())
    }

    /// The account of the gateways themselves.
    pub(crate) fn gateway_account(&self) -> Option<BareJid> {
        BareJid::new(Some(SERVICE_ACCOUNT), self.domains.first()?).ok()
    }
}

impl<H: Hooks> Router<'_, H> {
    /// A restore begins. Gateways can log in again when it is done, and then find the jobs of the backup.
    pub(crate) fn end_gateway_sessions(
        &mut self,
        transaction: &mut Transaction,
        account: &Awake<BareJid>,
        io: &mut Io<'_>,
    ) {
        if !self.engine.sessions.of_account(account).is_empty() {
            self.end_all(transaction, account, StreamError::reset(), "password-changed", io);
        }
    }
}

/// Whether a stanza is a gateway's request to its store. The gateway acts for the account, so the account's block list
/// does not apply.
pub(crate) fn is_request(config: &Config, stanza: &Stanza) -> bool {
    matches!(stanza.kind, Kind::Iq(_))
        && stanza.is_payload("store", NS)
        && stanza.from.as_ref().is_some_and(|from| config.is_gateway(from))
}

/// The name and the value of a record of the service account; `None` for any other row.
pub fn service_record<'k>(key: &'k [u8], row: &[u8]) -> Option<(&'k str, Vec<u8>)> {
    let (account, name) = std::str::from_utf8(key.get(3..)?).ok()?.split_once('\0')?;
    if Table::of_key(key)? != Table::GatewayRecord || account.split_once('@')?.0 != SERVICE_ACCOUNT {
        return None;
    }
    Some((name, RecordRow::decode(row).ok()?.value))
}

impl Feature for GatewayStore {
    fn spec(&self) -> &'static Spec {
        &Spec {
            document: NS,
            title: "Records of gateways",
            version: "0",
            host_features: &[],
            account_features: &[],
        }
    }

    fn payloads(&self) -> &'static [Payload] {
        const { &[Payload::new("store", NS)] }
    }

    fn iq(&self, context: &mut Context<'_>, target: Target, request: &Stanza) -> Result<Option<Element>, StanzaError> {
        if target != Target::Own || !context.config.is_gateway(context.origin) {
            return Err(StanzaError::service_unavailable());
        }
        let operation = request.payload_element().ok().as_ref().and_then(Operation::parse);
        let entry = match operation.ok_or_else(StanzaError::bad_request)? {
            Operation::List { prefix, after } => return Ok(Some(list(context, &prefix, &after)?.to_element())),
            Operation::Get { key } => get(context, &key)?,
            Operation::Put { key, value, .. } if key.starts_with(REFUSED) => Some(report_refusal(context, key, &value)),
            Operation::Put { key, value, .. } if key.starts_with(LOST) => Some(report_loss(context, key, &value)?),
            Operation::Put { key, version, value } => write(context, key, version, Some(value))?,
            Operation::Delete { key, version } => write(context, key, version, None)?,
        };
        let page = Page {
            entries: entry.into_iter().collect(),
            more: false,
        };
        Ok(Some(page.to_element()))
    }
}

fn get(context: &Context<'_>, key: &[u8]) -> Result<Option<Entry>, StanzaError> {
    let row = context.row(&row_key(context, key))?;
    row.map(|row| entry(key, row)).transpose()
}

fn list(context: &Context<'_>, prefix: &[u8], after: &[u8]) -> Result<Page, StanzaError> {
    let from = row_key(context, prefix.max(&[after, &[0]].concat()));
    let key_start = row_key(context, &[]).len();
    let (mut page, mut bytes) = (Page::default(), 0);
    for (key, row) in context.scan(&row_key(context, prefix), &from, PAGE_ENTRIES_MAX + 1)? {
        if page.entries.len() == PAGE_ENTRIES_MAX || bytes >= PAGE_BYTES_MAX {
            page.more = true;
            break;
        }
        bytes += key.len() + row.len();
        page.entries.push(entry(&key[key_start..], row)?);
    }
    Ok(page)
}

fn report_loss(context: &mut Context<'_>, key: Vec<u8>, value: &[u8]) -> Result<Entry, StanzaError> {
    let is_named = |loss: &Loss| key.strip_prefix(LOST) == Some(loss.name().as_bytes());
    let loss = Loss::ALL
        .into_iter()
        .find(is_named)
        .ok_or_else(StanzaError::bad_request)?;
    let text = std::str::from_utf8(value).map_err(|_| StanzaError::bad_request())?;
    let messages: u32 = text.parse().map_err(|_| StanzaError::bad_request())?;
    context.count_loss(loss, messages.into());
    Ok(Entry {
        key,
        version: ABSENT,
        value: Vec::new(),
    })
}

fn report_refusal(context: &mut Context<'_>, key: Vec<u8>, text: &[u8]) -> Entry {
    let is_named = |cause: &Cause| key.strip_prefix(REFUSED) == Some(cause.name().as_bytes());
    let cause = [Cause::TooLarge, Cause::Quota].into_iter().find(is_named);
    let incident = Incident::new(IncidentKind::Refusal, cause.unwrap_or(Cause::Error));
    context.report(incident.with_detail(&String::from_utf8_lossy(text)));
    Entry {
        key,
        version: ABSENT,
        value: Vec::new(),
    }
}

/// Without a value the record is deleted.
fn write(
    context: &mut Context<'_>,
    key: Vec<u8>,
    expected: Option<u64>,
    value: Option<Vec<u8>>,
) -> Result<Option<Entry>, StanzaError> {
    if context.feature_level < crate::levels::GATEWAY_STORE {
        return Err(StanzaError::feature_not_implemented().with_text("the cluster has to be upgraded first"));
    }
    let mut version = get(context, &key)?.map_or(ABSENT, |entry| entry.version);
    if expected.is_some_and(|expected| expected != version) {
        return Err(StanzaError::conflict());
    }
    let mut summary: SummaryRow = context.rows.read(&row_key(context, &[]))?.unwrap_or_default();
    let is_service = context.account.as_str() == context.origin.bare_str();
    let is_full = summary.records >= if is_service { SERVICE_RECORDS_MAX } else { RECORDS_MAX };
    match value {
        None if version == ABSENT => return Ok(None),
        None => {
            summary.records = summary.records.saturating_sub(1);
            context.delete(row_key(context, &key));
        }
        Some(_) if version == ABSENT && is_full => {
            return Err(StanzaError::resource_constraint().with_text("gateways store too many records for the account"));
        }
        Some(value) => {
            summary.records += u64::from(version == ABSENT);
            summary.version += 1;
            version = summary.version;
            context.put(row_key(context, &key), RecordRow { version, value }.encode_to_vec());
        }
    }
    context.put(row_key(context, &[]), summary.encode_to_vec());
    Ok(Some(Entry {
        key,
        version,
        value: Vec::new(),
    }))
}

fn entry(key: &[u8], row: Value) -> Result<Entry, StanzaError> {
    let RecordRow { version, value } = decode(row)?;
    Ok(Entry {
        key: key.to_vec(),
        version,
        value,
    })
}

fn row_key(context: &Context<'_>, key: &[u8]) -> Key {
    account_key(Table::GatewayRecord, context.account.as_str(), key)
}
