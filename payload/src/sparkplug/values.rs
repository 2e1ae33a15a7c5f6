//! Values of metrics, by their data types (§6.4.16, §6.4.17).

use base64::Engine as _;
use bytes::Bytes;
use chrono::{DateTime, SecondsFormat};
use serde_json::Value as Json;

use super::ELEMENTS_MAX;
use super::wire::{self, Value};

/// The year 10000, in milliseconds.
const TIME_MAX: u64 = 253_402_300_800_000;

#[rustfmt::skip]
const TYPES: [&str; 34] = [
    "Int8", "Int16", "Int32", "Int64", "UInt8", "UInt16", "UInt32", "UInt64", "Float", "Double", "Boolean", "String",
    "DateTime", "Text", "UUID", "DataSet", "Bytes", "File", "Template", "PropertySet", "PropertySetList",
    "Int8Array", "Int16Array", "Int32Array", "Int64Array", "UInt8Array", "UInt16Array", "UInt32Array", "UInt64Array",
    "FloatArray", "DoubleArray", "BooleanArray", "StringArray", "DateTimeArray",
];

/// The type of an array is that of its elements and this.
const ARRAY: u32 = 21;

/// The name of a data type in the specification, such as `Int32`.
pub fn type_name(datatype: u32) -> Option<&'static str> {
    TYPES.get(datatype.checked_sub(1)? as usize).copied()
}

/// Milliseconds since 1970 as RFC 3339 writes them.
pub(super) fn time(millis: u64) -> Option<String> {
    let time = DateTime::from_timestamp_millis(millis.cast_signed()).filter(|_| millis < TIME_MAX)?;
    Some(time.to_rfc3339_opts(SecondsFormat::Millis, true))
}

/// `elements` is how many more the arrays and data sets of the payload may have.
pub(super) fn read(value: Option<&Value>, datatype: u32, elements: &mut usize) -> Result<Json, String> {
    Ok(match value {
        None | Some(Value::Template(_)) => Json::Null,
        Some(&(Value::Int(whole) | Value::Long(whole))) => match type_name(datatype) {
            Some(name) if !fits(whole, name) => return Err(format!("is too large for the type {name}")),
            Some("Int8") => (whole as i8).into(),
            Some("Int16") => (whole as i16).into(),
            Some("Int32") => (whole as i32).into(),
            Some("Int64") => whole.cast_signed().into(),
            Some("UInt8") => (whole as u8).into(),
            Some("UInt16") => (whole as u16).into(),
            Some("UInt32") => (whole as u32).into(),
            Some("UInt64") => whole.into(),
            Some("DateTime") => time(whole).ok_or("is no time between the years 1970 and 9999")?.into(),
            Some("Boolean") if whole < 2 => (whole == 1).into(),
            // No type of integers reads these in another way.
            _ if whole < 128 => whole.into(),
            Some(name) => return Err(format!("is an integer, but has the type {name}")),
            None => return Err("is an integer whose sign only its birth tells".to_owned()),
        },
        // By its shortest decimals: 21.3, not 21.299999237060547.
        Some(Value::Float(number)) => number.to_string().parse::<f64>().ok().into(),
        Some(Value::Double(number)) => (*number).into(),
        Some(Value::Boolean(flag)) => (*flag).into(),
        Some(Value::Text(text)) => text.as_str().into(),
        Some(Value::Bytes(bytes)) => match type_name(datatype) {
            None => return Err("has bytes whose type only its birth tells".to_owned()),
            Some(_) if datatype > ARRAY => array(bytes, datatype - ARRAY, elements)?,
            Some(_) => base64::engine::general_purpose::STANDARD.encode(bytes).into(),
        },
        Some(Value::DataSet(bytes)) => data_set(bytes, elements)?,
    })
}

/// Whether the bits beyond a type are zeros, or a sign that is extended to 32 or 64 bits.
fn fits(whole: u64, name: &str) -> bool {
    let bits: u32 = match name {
        "Int8" | "UInt8" => 8,
        "Int16" | "UInt16" => 16,
        "Int32" | "UInt32" => 32,
        _ => return true,
    };
    let has_sign = |ones: u64| whole >> (bits - 1) == ones >> (bits - 1);
    whole >> bits == 0 || has_sign(u32::MAX.into()) || has_sign(u64::MAX)
}

/// A text as a value of a simple type.
pub(super) fn write(written: &str, datatype: u32) -> Option<Value> {
    let text = written.trim();
    let whole = text.strip_suffix(".0").unwrap_or(text);
    let signed = |number: i32| Value::Int(number.cast_unsigned().into());
    Some(match type_name(datatype)? {
        "Int8" => signed(whole.parse::<i8>().ok()?.into()),
        "Int16" => signed(whole.parse::<i16>().ok()?.into()),
        "Int32" => signed(whole.parse().ok()?),
        "Int64" => Value::Long(whole.parse::<i64>().ok()?.cast_unsigned()),
        "UInt8" => Value::Int(whole.parse::<u8>().ok()?.into()),
        "UInt16" => Value::Int(whole.parse::<u16>().ok()?.into()),
        "UInt32" => Value::Int(whole.parse::<u32>().ok()?.into()),
        "UInt64" => Value::Long(whole.parse().ok()?),
        "Float" => Value::Float(text.parse().ok().filter(|number: &f32| number.is_finite())?),
        "Double" => Value::Double(text.parse().ok().filter(|number: &f64| number.is_finite())?),
        "Boolean" if matches!(text, "true" | "1" | "false" | "0") => Value::Boolean(matches!(text, "true" | "1")),
        "String" | "Text" | "UUID" => Value::Text(written.to_owned()),
        "DateTime" => Value::Long(
            DateTime::parse_from_rfc3339(text)
                .ok()?
                .timestamp_millis()
                .try_into()
                .ok()?,
        ),
        _ => return None,
    })
}

fn array(bytes: &[u8], datatype: u32, elements: &mut usize) -> Result<Json, String> {
    const CUT: &str = "is an array that is cut off";
    let name = type_name(datatype).unwrap_or_default();
    let width = match name {
        "Boolean" => {
            let (count, bits) = bytes.split_first_chunk().ok_or(CUT)?;
            let count = u32::from_le_bytes(*count) as usize;
            let bits = bits.get(..count.div_ceil(8)).ok_or(CUT)?;
            spend(elements, count)?;
            return Ok((0..count).map(|at| bits[at / 8] & (0x80 >> (at % 8)) != 0).collect());
        }
        "String" if bytes.last().is_some_and(|last| *last != 0) => return Err(CUT.to_owned()),
        "String" => {
            let texts = std::str::from_utf8(bytes)
                .map_err(|_| "is no UTF-8")?
                .split_terminator('\0');
            spend(elements, texts.clone().count())?;
            return Ok(texts.collect());
        }
        "Int8" | "UInt8" => 1,
        "Int16" | "UInt16" => 2,
        "Int32" | "UInt32" | "Float" => 4,
        _ => 8,
    };
    if !bytes.len().is_multiple_of(width) {
        return Err(CUT.to_owned());
    }
    spend(elements, bytes.len() / width)?;
    let element = |bytes: &[u8]| {
        let bits = bytes.iter().rfold(0, |bits, byte| (bits << 8) | u64::from(*byte));
        let value = match name {
            "Float" => Value::Float(f32::from_bits(bits as u32)),
            "Double" => Value::Double(f64::from_bits(bits)),
            _ => Value::Long(bits),
        };
        read(Some(&value), datatype, &mut 0)
    };
    bytes.chunks(width).map(element).collect()
}

fn data_set(bytes: &Bytes, elements: &mut usize) -> Result<Json, String> {
    const MALFORMED: &str = "is a malformed data set";
    let set: wire::DataSet = wire::decode(bytes).map_err(|_| MALFORMED)?;
    spend(elements, (set.rows.len() + 1).saturating_mul(set.columns.len() + 1))?;
    let cell = |(bytes, datatype): (&Bytes, &u32)| {
        let cell: wire::Cell = wire::decode(bytes).map_err(|_| MALFORMED)?;
        read(cell.value().as_ref(), *datatype, &mut 0)
    };
    let row = |bytes: &Bytes| match wire::decode(bytes) {
        Ok(wire::Row { cells }) if cells.len() == set.columns.len() && cells.len() == set.types.len() => {
            cells.iter().zip(&set.types).map(cell).collect::<Result<Json, String>>()
        }
        _ => Err(MALFORMED.to_owned()),
    };
    let rows = set.rows.iter().map(row).collect::<Result<Json, String>>()?;
    Ok(Json::from_iter([("columns", set.columns.into()), ("rows", rows)]))
}

fn spend(elements: &mut usize, count: usize) -> Result<(), String> {
    let too_many = || format!("is beyond the {ELEMENTS_MAX} elements that a payload may have");
    *elements = elements.checked_sub(count).ok_or_else(too_many)?;
    Ok(())
}
