//! Transducer electronic data sheets (IEEE 1451.0) of a registered node. For its owner's rules they are the field
//! `TEDS`.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::RecordRow;
use crate::evaluation::{Evaluation, Reply};
use crate::provisioning::tokens::binary;
use crate::route::Request;
use crate::row::{Row, node_key};
use crate::{Result, provisioning};
use heronry_broker_engine::tables::Table;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::iot::{self, NodeRef};

/// The sheets of a node.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct TedsRow {
    /// By access code: 1 is the Meta-TEDS, 3 that of a transducer channel.
    #[prost(btree_map = "uint32, bytes", tag = "1")]
    sheets: BTreeMap<u32, Vec<u8>>,
}

impl Row for TedsRow {
    const TABLE: Table = Table::ThingTeds;
}

/// A thing stores a sheet, or deletes it with an empty element.
pub(crate) fn store(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    let (node, code) = (NodeRef::of(&request.payload), access_code(request)?);
    let sheet = binary(&request.payload)?;
    RecordRow::of(cx, &node)?.ok_or_else(StanzaError::registration_required)?;
    let key = cx.key::<TedsRow>(node_key(&node));
    let mut row: TedsRow = cx.get(&key)?.unwrap_or_default();
    if sheet.is_empty() {
        row.sheets.remove(&code);
    } else if is_intact(&sheet) {
        row.sheets.insert(code, sheet);
    } else {
        return Err(iot::malformed("the length or the checksum of the TEDS is wrong"));
    }
    cx.put(&key, &row)?;
    Ok(Reply::Done)
}

/// A caller reads a sheet at the twin.
pub(crate) fn read(cx: &mut Evaluation<'_>, request: &Request) -> Result<Reply> {
    let (node, code) = (NodeRef::of(&request.payload), access_code(request)?);
    if provisioning::decide(cx, &provisioning::about_metadata(request, &node, &["TEDS"]))?.is_none() {
        return Ok(Reply::Refused(provisioning::denied()));
    }
    let row: TedsRow = cx.get(&cx.key::<TedsRow>(node_key(&node)))?.unwrap_or_default();
    let sheet = row.sheets.get(&code).ok_or_else(StanzaError::item_not_found)?;
    let teds = node.onto(request.element("teds")).with_attr("type", code.to_string());
    Ok(Reply::With(teds.with_text(BASE64.encode(sheet))))
}

fn access_code(request: &Request) -> Result<u32> {
    iot::integer::<u8>(&request.payload, "type")?
        .map(u32::from)
        .ok_or_else(|| iot::missing(&request.payload, "type"))
}

/// A sheet begins with the number of octets that follow, and ends with the one's complement of the sum of all octets
/// before.
fn is_intact(sheet: &[u8]) -> bool {
    let Some((content, checksum)) = sheet.split_last_chunk() else {
        return false;
    };
    let sum = content
        .iter()
        .fold(0u16, |sum, octet| sum.wrapping_add(u16::from(*octet)));
    content
        .first_chunk()
        .is_some_and(|length| u32::from_be_bytes(*length) as usize == sheet.len() - 4)
        && !sum == u16::from_be_bytes(*checksum)
}
