//! Samples: the numbers that an item has for a field.

use heronry_xmpp::xml::Element;

/// The attributes for the name and the value of a field: in XEP-0323, in its successors, in Sensor-Over-XMPP.
const NAMED_VALUES: [(&str, &str); 3] = [("name", "value"), ("n", "v"), ("id", "typedValue")];

/// No sum of numbers up to this magnitude overflows.
const MAGNITUDE_MAX: f64 = 1e280;

/// The numbers for `field` in a payload, in document order: of sensor fields, elements and attributes of that name. Without a name, the payload's text.
pub(super) fn samples(payload: &Element, field: &str) -> Vec<f64> {
    if field.is_empty() {
        return Vec::from_iter(number(&payload.text()));
    }
    let (mut samples, mut ahead) = (Vec::new(), vec![payload]);
    while let Some(element) = ahead.pop() {
        let named = NAMED_VALUES
            .iter()
            .find_map(|(name, value)| element.attr(value).filter(|_| element.attr(name) == Some(field)));
        samples.extend(match named.or_else(|| element.attr(field)) {
            Some(value) => number(value),
            None if element.name() == field => number(&element.text()),
            None => None,
        });
        ahead.extend(element.children().rev());
    }
    samples
}

fn number(text: &str) -> Option<f64> {
    match text.trim() {
        "true" => Some(1.0),
        "false" => Some(0.0),
        text => text.parse().ok().filter(|number: &f64| number.abs() <= MAGNITUDE_MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use heronry_xmpp::xml::Limits;

    #[test]
    fn a_field_is_found_in_each_format() {
        let table: [(&str, &str, &[f64]); 7] = [
            ("<t> 21.5 </t>", "", &[21.5]),
            ("<r t='1'><t>2</t><u>3</u></r>", "t", &[1.0, 2.0]),
            (
                "<fields><numeric name='t' value='-1e1'/><numeric name='u' value='2'/></fields>",
                "t",
                &[-10.0],
            ),
            (
                "<resp><ts><q n='t' v='1'/></ts><ts><b n='t' v='false'/></ts></resp>",
                "t",
                &[1.0, 0.0],
            ),
            ("<data><transducerValue id='t' typedValue='7'/></data>", "t", &[7.0]),
            ("<r><t>NaN</t><t>inf</t><t>1e308</t><t>21,5</t><t/></r>", "t", &[]),
            ("<r><u>1</u></r>", "", &[]),
        ];
        for (xml, field, expected) in table {
            assert_eq!(
                samples(&Element::parse(xml, &Limits::trusted()).unwrap(), field),
                expected,
                "{xml}"
            );
        }
    }
}
