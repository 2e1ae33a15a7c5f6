//! Templates of profiles: topics, JSON pointers and commands with variables such as `${node}`.

use serde_json::Value as Json;

/// What the variables of topics and pointers stand for; empty while that is open.
#[derive(Clone, Copy, Default)]
pub struct Bindings<'a> {
    /// `${name}`: what the thing is called in its topics.
    pub name: &'a str,
    /// `${node}`: a device behind it.
    pub node: &'a str,
    /// `${key}`: a part of the name of a field.
    pub key: &'a str,
}

impl<'a> Bindings<'a> {
    pub(crate) fn get(&self, variable: &str) -> Option<&'a str> {
        match variable {
            "name" => Some(self.name),
            "node" => Some(self.node),
            "key" => Some(self.key),
            _ => None,
        }
    }

    /// The bindings with which a template is this topic.
    pub(crate) fn of_topic(self, template: &str, topic: &'a str) -> Option<Self> {
        let (template, mut levels) = (template.replace("${name}", self.name), topic.split('/'));
        let bound = template
            .split('/')
            .try_fold(self, |bound, level| bound.of_level(level, levels.next()?))?;
        levels.next().is_none().then_some(bound)
    }

    /// Whether the key is a number from 1 to `channels`, unless that is 0.
    pub(crate) fn is_channel(&self, channels: u32) -> bool {
        channels == 0 || (!self.key.starts_with(['0', '+']) && self.key.parse().is_ok_and(|key: u32| key <= channels))
    }

    /// The values that a pointer (RFC 6901) finds. A variable in it stands for the names of members.
    pub(crate) fn find(self, pointer: &str, json: &'a Json) -> Vec<(Self, &'a Json)> {
        let mut found = Vec::new();
        self.collect(pointer, json, &mut found);
        found
    }

    fn collect(self, pointer: &str, json: &'a Json, found: &mut Vec<(Self, &'a Json)>) {
        let Some(tokens) = pointer.strip_prefix('/') else {
            return found.push((self, json));
        };
        let (first, rest) = pointer.split_at(1 + tokens.find('/').unwrap_or(tokens.len()));
        if !first.contains("${") {
            return json.pointer(first).map_or((), |inner| self.collect(rest, inner, found));
        }
        if first == "/${node}" && !self.node.is_empty() {
            return json.get(self.node).map_or((), |inner| self.collect(rest, inner, found));
        }
        let token = first[1..].replace("~1", "/").replace("~0", "~");
        for (member, inner) in json.as_object().into_iter().flatten() {
            if let Some(bound) = self.of_level(&token, member) {
                bound.collect(rest, inner, found);
            }
        }
    }

    pub(crate) fn of_level(mut self, template: &str, text: &'a str) -> Option<Self> {
        let Some((before, variable, after)) = first_variable(template) else {
            return (template == text).then_some(self);
        };
        let part = text.strip_prefix(before)?.strip_suffix(after)?;
        let bound = match variable {
            "any" => return Some(self),
            "node" => &mut self.node,
            _ => &mut self.key,
        };
        if bound.is_empty() {
            *bound = part;
        }
        (!part.is_empty() && *bound == part).then_some(self)
    }
}

/// Replaces the variables that have a value. What is put in stays text, also if it looks like a variable.
pub(crate) fn fill<'v>(mut template: &str, value_of: impl Fn(&str) -> Option<&'v str>) -> String {
    let mut text = String::new();
    while let Some((before, variable, after)) = first_variable(template) {
        text.extend([before, value_of(variable).unwrap_or_default()]);
        template = after;
    }
    text + template
}

/// The variables of a template, in their order.
pub(crate) fn variables(template: &str) -> impl Iterator<Item = &str> {
    let parts = std::iter::successors(first_variable(template), |(.., after)| first_variable(after));
    parts.map(|(_, variable, _)| variable)
}

/// Refuses a template with a variable that is not closed, or not one of these.
pub(crate) fn check(template: &str, known: &[&str]) -> Result<(), String> {
    if variables(template).count() != template.matches("${").count() {
        return Err(format!("`{template}` has a `${{` without its `}}`"));
    }
    match variables(template).find(|variable| !known.contains(variable)) {
        Some(variable) if known.is_empty() => Err(format!("`{template}` cannot have `${{{variable}}}`")),
        Some(variable) => Err(format!(
            "`{template}` cannot have `${{{variable}}}`, only `${{{}}}`",
            known.join("}`, `${")
        )),
        None => Ok(()),
    }
}

/// As [`check`], for a topic or a pointer that is matched: one level cannot be divided between two variables.
pub(crate) fn check_levels(template: &str, known: &[&str]) -> Result<(), String> {
    check(template, known)?;
    let is_divided = |level| variables(level).filter(|variable| *variable != "name").count() > 1;
    match template.split('/').any(is_divided) {
        true => Err(format!("`{template}` has two variables between two slashes")),
        false => Ok(()),
    }
}

/// Refuses what is no JSON pointer.
pub(crate) fn check_pointer(pointer: &str, known: &[&str]) -> Result<(), String> {
    if !pointer.is_empty() && !pointer.starts_with('/') {
        return Err(format!("the pointer `{pointer}` does not begin with a slash"));
    }
    if pointer.split('~').skip(1).any(|rest| !rest.starts_with(['0', '1'])) {
        return Err(format!("the pointer `{pointer}` has a `~` that is not `~0` or `~1`"));
    }
    check_levels(pointer, known)
}

/// The text before the first variable, its name, and the text after it.
pub(crate) fn first_variable(template: &str) -> Option<(&str, &str, &str)> {
    let (before, rest) = template.split_once("${")?;
    let (variable, after) = rest.split_once('}')?;
    Some((before, variable, after))
}

/// What `${name}` stands for if a template is this topic, and has that variable alone in a level.
pub(crate) fn name_in<'t>(template: &str, topic: &'t str) -> Option<&'t str> {
    if !topic.starts_with(template.split('$').next()?) {
        return None;
    }
    let (mut levels, mut name) = (topic.split('/'), None);
    for level in template.split('/') {
        let text = levels.next()?;
        match first_variable(level) {
            Some((before, variable, after)) => {
                let part = text.strip_prefix(before)?.strip_suffix(after)?;
                name = name.or_else(|| (variable == "name").then_some(part));
            }
            None if level == text => {}
            None => return None,
        }
    }
    name.filter(|_| levels.next().is_none())
}
