//! Templates: the filters and recipients of rules, whose text may have placeholders such as `${account}`.

/// A value that a rule takes from the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placeholder<'a> {
    /// `${account}`: the name of an account of the policy's domain, as it was registered.
    Account,
    /// `${client}`: the MQTT client identifier or the XMPP resource.
    Client,
    /// `${attribute.NAME}`.
    Attribute(&'a str),
    /// `${claim.NAME}`.
    Claim(&'a str),
    /// `${thing}`: the name of a thing to which the client has the relation that `who` names.
    Thing,
}

/// A part of a template.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part<'a> {
    /// Text without escapes. It may have several levels.
    Text(&'a str),
    /// The value of a placeholder.
    Value(Placeholder<'a>),
}

/// The reason why a text is no template.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InvalidTemplate<'a> {
    /// A `${` has no `}`.
    Unclosed,
    /// The text between the braces, which names no placeholder.
    Unknown(&'a str),
}

/// The parts of a template, in which `$${` stands for the text `${`.
///
/// # Errors
/// The first placeholder that is not known or not closed.
pub fn parts(mut template: &str) -> Result<Vec<Part<'_>>, InvalidTemplate<'_>> {
    let mut parts = Vec::new();
    while let Some((before, rest)) = template.split_once("${") {
        if before.ends_with('$') {
            parts.extend([Part::Text(before), Part::Text("{")]);
            template = rest;
            continue;
        }
        let (name, rest) = rest.split_once('}').ok_or(InvalidTemplate::Unclosed)?;
        let placeholder = match name.split_once('.') {
            None if name == "account" => Placeholder::Account,
            None if name == "client" => Placeholder::Client,
            None if name == "thing" => Placeholder::Thing,
            Some(("attribute", key)) if !key.is_empty() => Placeholder::Attribute(key),
            Some(("claim", key)) if !key.is_empty() => Placeholder::Claim(key),
            _ => return Err(InvalidTemplate::Unknown(name)),
        };
        parts.extend([Part::Text(before), Part::Value(placeholder)]);
        template = rest;
    }
    parts.push(Part::Text(template));
    Ok(parts)
}

/// The template that stands for exactly this text.
pub fn literal(text: &str) -> String {
    text.replace("${", "$${")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_escaped_text_is_read_back() {
        for text in ["a", "$SYS/a", "${account}", "$${account}", "$$", "a/${", "${${}"] {
            let template = literal(text);
            let texts = parts(&template).unwrap().into_iter().map(|part| match part {
                Part::Text(text) => text,
                Part::Value(_) => panic!("{template} has a placeholder"),
            });
            assert_eq!(String::from_iter(texts), text);
        }
    }
}
