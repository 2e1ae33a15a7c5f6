//! SenML (RFC 8428) in JSON or CBOR, as an array of resolved records (§4.6).

use std::borrow::Cow;

use heronry_xmpp::xep::iot::json::trimmed;

use crate::writer::{Writer, is_non_finite};
use crate::{Document, Invalid, Kind, Node, cbor};

/// The labels with their types, in the order of their numbers in CBOR from -6 on (§6). The first six are base fields.
const LABELS: [(&str, Kind); 15] = [
    ("bs", Kind::Number),
    ("bv", Kind::Number),
    ("bu", Kind::String),
    ("bt", Kind::Number),
    ("bn", Kind::String),
    ("bver", Kind::Number),
    ("n", Kind::String),
    ("u", Kind::String),
    ("v", Kind::Number),
    ("vs", Kind::String),
    ("vb", Kind::Boolean),
    ("s", Kind::Number),
    ("t", Kind::Number),
    ("ut", Kind::Number),
    ("vd", Kind::String),
];
const BASES: usize = 6;

/// That of RFC 8428, and the same with the secondary units of RFC 9100 §4.
const VERSION: f64 = 10.0;
const VERSION_WITH_UNITS: f64 = 26.0;

/// Earlier times are relative to now (§4.5.3).
const ABSOLUTE_FROM: f64 = (1 << 28) as f64;

/// Bytes of a base field, which is read again for each record.
const BASE_BYTES_MAX: usize = 1024;

/// The values by [`LABELS`]. Base fields stay from one record to the next.
type Fields<'a> = [Option<Node<'a>>; LABELS.len()];

/// Without `now`, which is in microseconds, relative times stay as they are.
pub(crate) fn read(payload: &[u8], now: Option<u64>) -> Result<Document<'static>, Invalid> {
    let pack = match trimmed(payload).first().is_none_or(u8::is_ascii) {
        true => Document::json(payload)?,
        false => cbor::read(payload)?,
    };
    if pack.root().kind() != Kind::Array {
        return Err(Invalid::new("is no SenML: that is an array of records"));
    }
    let (mut fields, mut out) = (Fields::default(), Writer::default());
    out.open(b'[')?;
    for (index, record) in pack.root().elements().enumerate() {
        let written = take(record, &mut fields).and_then(|others| write(fields, &others, now, &mut out));
        written.map_err(|invalid| invalid.below(index))?;
    }
    out.close(b']');
    Ok(out.finish())
}

/// Takes the fields of the next record, and returns those of extensions.
fn take<'a>(record: Node<'a>, fields: &mut Fields<'a>) -> Result<Vec<(Cow<'a, str>, Node<'a>)>, Invalid> {
    if record.kind() != Kind::Object {
        return Err(Invalid::new("is no record of SenML"));
    }
    fields[BASES..].fill(None);
    let mut others = Vec::new();
    for (name, value) in record.members() {
        let place = match name.parse() {
            Ok(number) => BASES.checked_add_signed(number).filter(|place| *place < LABELS.len()),
            Err(_) => LABELS.iter().position(|(label, _)| *label == name),
        };
        match place.map(|place| (place, LABELS[place])) {
            Some((_, (label, kind))) if value.kind() != kind && !is_failed_measurement(label, value) => {
                return Err(Invalid::new(format!("is no {kind:?}").to_lowercase()).below(label));
            }
            Some((..BASES, (label, _))) if value.as_json().len() > BASE_BYTES_MAX => {
                return Err(Invalid::new(format!("has more than {BASE_BYTES_MAX} bytes")).below(label));
            }
            Some((place, _)) => fields[place] = Some(value),
            // §4.4.
            None if name.ends_with('_') => return Err(Invalid::new("must be understood, and is unknown").below(name)),
            None => others.push((name, value)),
        }
    }
    Ok(others)
}

fn write(
    fields: Fields<'_>,
    others: &[(Cow<'_, str>, Node<'_>)],
    now: Option<u64>,
    out: &mut Writer,
) -> Result<(), Invalid> {
    let [bs, bv, bu, bt, bn, bver, n, u, v, vs, vb, s, t, ut, vd] = fields;
    if bver
        .and_then(Node::as_f64)
        .is_some_and(|version| version > VERSION && version != VERSION_WITH_UNITS)
    {
        return Err(Invalid::new("is an unknown version").below("bver"));
    }
    // §4.2. An extension may have the value, as `vlo` of LwM2M does.
    let has_other_value = vs.or(vb).or(vd).is_some() || others.iter().any(|(label, _)| label.starts_with('v'));
    match [v, vs, vb, vd].iter().flatten().count() {
        0 if others.is_empty() && fields[BASES..].iter().all(Option::is_none) => return Ok(()),
        0 if others.is_empty() && s.or(bs).or(bv).is_none() => return Err(Invalid::new("has no value")),
        2.. => return Err(Invalid::new("has several values")),
        _ => {}
    }
    let name = String::from_iter([bn, n].into_iter().flatten().filter_map(Node::as_str));
    if name.is_empty() {
        return Err(Invalid::new("has no name"));
    }
    out.element()?;
    out.open(b'{')?;
    out.member("n")?.string(&name);
    let time = sum(bt.map(Node::as_json), t.map_or("0", Node::as_json))?;
    let now = now.filter(|_| time.parse().is_ok_and(|time: f64| time < ABSOLUTE_FROM));
    if now.is_some() || bt.or(t).is_some() {
        let now = now.map(|micros| (micros as f64 / 1e6).to_string());
        out.member("t")?.literal(sum(now.as_deref(), &time)?);
    }
    for (label, value) in [("u", u.or(bu)), ("vs", vs), ("vb", vb), ("ut", ut)] {
        if let Some(value) = value {
            out.member(label)?.literal(value.as_json());
        }
    }
    // §4.5.4: beside its base, a missing value or sum is zero.
    let bv = bv.filter(|_| v.is_some() || !has_other_value);
    for (label, base, value) in [("v", bv, v), ("s", bs, s)] {
        match (base, value) {
            (Some(base), Some(value)) if base.kind() == Kind::String || value.kind() == Kind::String => {
                out.member(label)?.double(float(base) + float(value));
            }
            (Some(base), Some(value)) => out.member(label)?.literal(sum(Some(base.as_json()), value.as_json())?),
            (Some(only), None) | (None, Some(only)) => out.member(label)?.literal(only.as_json()),
            (None, None) => {}
        }
    }
    if let Some(data) = vd.and_then(Node::as_str) {
        // §5: base64url without padding.
        out.member("vd")?
            .string(&data.trim_end_matches('=').replace('+', "-").replace('/', "_"));
    }
    for (label, value) in others {
        out.member(label)?.literal(value.as_json());
    }
    out.close(b'}');
    Ok(())
}

/// Whether a value or sum is not finite. That does not make the other records of its pack invalid.
fn is_failed_measurement(label: &str, value: Node<'_>) -> bool {
    matches!(label, "v" | "bv" | "s" | "bs") && value.as_str().is_some_and(|text| is_non_finite(&text))
}

fn float(number: Node<'_>) -> f64 {
    number.as_json().trim_matches('"').parse().unwrap_or(f64::NAN)
}

/// A value, to which a base is added if there is one. The sum has no more decimals than the two have.
fn sum<'a>(base: Option<&str>, value: &'a str) -> Result<Cow<'a, str>, Invalid> {
    let Some(base) = base else { return Ok(value.into()) };
    if let (Ok(base), Ok(value)) = (base.parse::<i128>(), value.parse())
        && let Some(sum) = base.checked_add(value)
    {
        return Ok(sum.to_string().into());
    }
    let [base, value] = [base, value].map(|number| number.parse().unwrap_or(f64::NAN));
    let decimals = |number: f64| number.to_string().split_once('.').map_or(0, |(_, digits)| digits.len());
    match base + value {
        sum if sum.is_finite() => Ok(format!("{sum:.*}", decimals(base).max(decimals(value))).into()),
        _ => Err(Invalid::new("has a number beyond the range of a float")),
    }
}
