//! Security labels in the policy file: the entries of `[[label]]`, and the labels that those of `[[topics]]` name.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use toml::de::DeTable;

use heronry_broker::policy::{CatalogueRow, LABEL_BYTES_MAX, LabelRow, TopicLabelsRow, is_label_name};

use super::{Problem, Value, filter, nearest, only_keys, shortened, tables, wrong};

/// The most entries of `[[label]]`. A shard tries them one by one for each message that has a label.
const LABELS_MAX: usize = 64;

/// The longest marking, colour or ESS label, in bytes. Each labelled message carries them.
const TEXT_BYTES_MAX: usize = 256;

pub(super) const KEYS: [&str; 5] = ["name", "marking", "color", "background", "ess"];

/// The keys of `[[topics]]` that name a label.
pub(super) const OF_TOPICS: [&str; 2] = ["default_label", "clearance"];

/// The catalogue of a file whose entries of `[[topics]]` are otherwise checked; `None` if it does not name `label`.
pub(super) fn catalogue(file: &DeTable<'_>) -> Result<Option<CatalogueRow>, Problem> {
    let mut row = CatalogueRow::default();
    for (start, table) in tables(file, "label")? {
        let label = label(table, start)?;
        let is_repeat = |other: &LabelRow| other.name == label.name || (other.ess.is_some() && other.ess == label.ess);
        if let Some(other) = row.labels.iter().find(|other| is_repeat(other)) {
            return Err((
                start,
                format!("the label `{}` has this `name` or `ess` already", other.name),
            ));
        }
        if row.labels.len() == LABELS_MAX {
            return Err((
                start,
                format!("a policy has at most {LABELS_MAX} entries of `[[label]]`"),
            ));
        }
        row.labels.push(label);
    }
    let names = Vec::from_iter(row.labels.iter().map(|label| label.name.as_str()));
    for (start, table) in tables(file, "topics")? {
        let [default, clearance] = OF_TOPICS.map(|key| table.get(key).map(|value| position(value, &names)).transpose());
        let (default, clearance) = (default?, clearance?);
        if clearance.is_some() && default > clearance {
            return Err((start, "`default_label` is above `clearance`".to_owned()));
        }
        if let Some(named) = table.get("filter").filter(|_| default.or(clearance).is_some()) {
            row.topics.push(TopicLabelsRow {
                filter: filter(named)?,
                default_label: default.map(|at| names[at].to_owned()),
                clearance: clearance.map(|at| names[at].to_owned()),
            });
        }
    }
    Ok(file.contains_key("label").then_some(row))
}

fn label(table: &DeTable<'_>, start: usize) -> Result<LabelRow, Problem> {
    only_keys(table, &KEYS)?;
    let text = |key: &str, what: &str, is_valid: fn(&str) -> bool| {
        let read = |value: &Value<'_>| match value.get_ref().as_str() {
            Some(text) if (1..=TEXT_BYTES_MAX).contains(&text.len()) && is_valid(text) => Ok(text.to_owned()),
            _ => Err(wrong(value, format!("`{key}` must be {what}, in quotes"))),
        };
        table.get(key).map(read).transpose()
    };
    let name = format!("1 to {LABEL_BYTES_MAX} ASCII letters, digits and `-_.`");
    let (line, color) = (
        format!("one line of at most {TEXT_BYTES_MAX} bytes"),
        "a colour such as \"red\" or \"#ff0000\"",
    );
    Ok(LabelRow {
        name: text("name", &name, is_label_name)?.ok_or_else(|| (start, "this entry has no `name`".to_owned()))?,
        marking: text("marking", &line, |text| {
            heronry_xmpp::xml::are_chars(text) && !text.contains(char::is_control)
        })?,
        color: text("color", color, is_color)?,
        background: text("background", color, is_color)?,
        ess: text("ess", &format!("{line} of base64"), |text| {
            STANDARD.decode(text).is_ok()
        })?,
    })
}

fn is_color(text: &str) -> bool {
    match text.strip_prefix('#') {
        Some(digits) => digits.len() == 6 && digits.bytes().all(|byte| byte.is_ascii_hexdigit()),
        None => text.bytes().all(|byte| byte.is_ascii_alphabetic()),
    }
}

/// The position of the label that a value names.
fn position(value: &Value<'_>, names: &[&str]) -> Result<usize, Problem> {
    let Some(name) = value.get_ref().as_str() else {
        return Err(wrong(value, "this must be the name of one label, in quotes"));
    };
    names.iter().position(|known| *known == name).ok_or_else(|| {
        let name = shortened(name);
        let advice = nearest(&name, names).map(|nearest| format!(": did you mean `{nearest}`?"));
        wrong(
            value,
            format!("no `[[label]]` has the name {name:?}{}", advice.unwrap_or_default()),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::super::parse;

    const CLEAN: &str = "[[label]]\nname = 'open'\n[[label]]\nname = 'secret'\ncolor = '#ff0000'\ness = 'MQYCAQQGASk='\n\
        [[topics]]\nfilter = 'a/#'\ndefault_label = 'open'\nclearance = 'secret'\n";

    #[test]
    fn labels_keep_their_order_and_an_empty_list_differs_from_none() {
        let row = parse(CLEAN, 1).unwrap().catalogue.unwrap();
        assert_eq!(
            Vec::from_iter(row.labels.iter().map(|it| &*it.name)),
            ["open", "secret"]
        );
        let topics = &row.topics[0];
        assert_eq!(
            (topics.default_label.as_deref(), topics.clearance.as_deref()),
            (Some("open"), Some("secret"))
        );
        assert_eq!(parse("label = []", 1).unwrap().catalogue.unwrap().labels, []);
        assert_eq!(parse("# nothing", 1).unwrap().catalogue, None);
    }

    #[test]
    fn a_mistake_is_named_with_its_line() {
        let many = String::from_iter((0..65).map(|number| format!("[[label]]\nname = 'l{number}'\n")));
        for (right, mistaken, sentence) in [
            ("name = 'open'", "", "line 1: this entry has no `name`"),
            ("name = 'open'", "name = 'top secret'", "line 2: `name` must be 1 to 64"),
            (
                "name = 'open'",
                "name = 'secret'",
                "line 3: the label `secret` has this `name`",
            ),
            ("color", "colour", "line 5: unknown key `colour`: did you mean `color`?"),
            ("#ff0000", "#f", "line 5: `color` must be a colour"),
            ("Sk=", "S!", "line 6: `ess` must be one line"),
            (
                "= 'open'\nclearance = 'secret'",
                "= 'secret'\nclearance = 'open'",
                "line 7: `default_label` is above",
            ),
            (
                "clearance = 'secret'",
                "clearance = 'Secret'",
                "line 10: no `[[label]]` has the name \"Secret\": did",
            ),
            (
                "clearance = 'secret'",
                "clearance = 1",
                "line 10: this must be the name",
            ),
            (CLEAN, &many, "line 129: a policy has at most 64"),
        ] {
            let error = parse(&CLEAN.replace(right, mistaken), 1).unwrap_err().to_string();
            assert!(error.starts_with(sentence), "{error}, not {sentence}");
        }
    }
}
