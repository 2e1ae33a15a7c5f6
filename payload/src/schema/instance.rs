//! Instances: the tokens of a payload, as the library of JSON Schema reads them.

use std::borrow::Cow;
use std::sync::OnceLock;

use jsonschema::JsonType;
use jsonschema_value::{Array, Json, LazyInstance, Node, NodeIdentity, Object, cmp};
use serde_json::{Number, Value};

use crate::tokens::{FEW_MEMBERS, Token, order};

/// Names this representation of JSON.
#[derive(Debug)]
pub(super) struct Tokens;

/// All tokens of one value.
#[derive(Clone, Copy)]
pub(super) struct Instance<'a>(pub(super) &'a [Token<'a>]);

/// The values in some tokens.
pub(super) struct Elements<'a>(&'a [Token<'a>]);

/// The names and values in some tokens.
pub(super) struct Members<'a>(Elements<'a>);

impl Json for Tokens {
    type Node<'a> = Instance<'a>;
    type PreparedKey = String;
    type StringBuffer = ();

    // One pass over the members is cheaper than a search for each.
    const KEYS_PER_LOOKUP: usize = 1 << 16;
    const MEMBERS_PER_PROPERTY: usize = 1 << 16;
    const ACYCLIC: bool = true;

    fn prepare_key(key: &str) -> String {
        key.to_owned()
    }

    fn with_string_node<T>((): &mut (), string: &str, with: impl FnOnce(Instance<'_>) -> T) -> T {
        with(Instance(&[Token::String(string.into())]))
    }
}

impl<'a> Node<'a, Tokens> for Instance<'a> {
    type Object = Self;
    type Array = Self;
    type Number = Number;

    fn as_object(&self) -> Option<Self> {
        matches!(self.0[0], Token::Object(_)).then_some(*self)
    }

    fn as_array(&self) -> Option<Self> {
        matches!(self.0[0], Token::Array(_)).then_some(*self)
    }

    fn as_string(&self) -> Option<Cow<'a, str>> {
        self.0[0].as_str().map(Cow::Borrowed)
    }

    fn as_number(&self) -> Option<Number> {
        let Token::Number(json) = self.0[0] else { return None };
        short_number(json).or_else(|| serde_json::from_slice(json).ok())
    }

    fn as_boolean(&self) -> Option<bool> {
        let Token::Boolean(truth) = self.0[0] else { return None };
        Some(truth)
    }

    fn is_null(&self) -> bool {
        matches!(self.0[0], Token::Null)
    }

    fn is_number(&self) -> bool {
        matches!(self.0[0], Token::Number(_))
    }

    fn json_type(&self) -> JsonType {
        match self.0[0] {
            Token::Null | Token::Index(_) => JsonType::Null,
            Token::Boolean(_) => JsonType::Boolean,
            Token::Number(_) => JsonType::Number,
            Token::String(_) => JsonType::String,
            Token::Array(_) => JsonType::Array,
            Token::Object(_) => JsonType::Object,
        }
    }

    fn equals_value(&self, expected: &Value) -> bool {
        match (&self.0[0], expected) {
            (Token::Null, Value::Null) => true,
            (Token::Boolean(own), Value::Bool(other)) => own == other,
            (Token::String(own), Value::String(other)) => own == other,
            (_, Value::Number(other)) => self.as_number().is_some_and(|own| cmp::equal_numbers(&own, other)),
            (Token::Array(own), Value::Array(other)) if own.len as usize == other.len() => {
                self.elements().zip(other).all(|(own, other)| own.equals_value(other))
            }
            (Token::Object(own), Value::Object(other)) if own.len as usize == other.len() => self
                .members()
                .all(|(name, own)| other.get(name).is_some_and(|other| own.equals_value(other))),
            _ => false,
        }
    }

    fn to_value(&self) -> Cow<'a, Value> {
        Cow::Owned(match &self.0[0] {
            Token::Null | Token::Index(_) => Value::Null,
            Token::Boolean(truth) => (*truth).into(),
            Token::Number(_) => self.as_number().into(),
            Token::String(text) => (&**text).into(),
            Token::Array(_) => self.elements().map(|it| it.to_value().into_owned()).collect(),
            Token::Object(_) => self
                .members()
                .map(|(name, it)| (name, it.to_value().into_owned()))
                .collect(),
        })
    }

    fn lazy_value(&self) -> LazyInstance<'a> {
        match &self.0[0] {
            Token::Array(it) | Token::Object(it) => LazyInstance::Deferred {
                bytes: it.json,
                tag: 0,
                make: |json, _| serde_json::from_slice(json).unwrap_or_default(),
                cell: OnceLock::new(),
            },
            _ => LazyInstance::Ready(self.to_value()),
        }
    }

    fn identity(&self) -> Option<NodeIdentity> {
        // The tokens of `with_string_node` all have one address.
        (!self.is_string()).then(|| NodeIdentity::new(self.0.as_ptr().addr()))
    }
}

impl<'a> Object<'a, Tokens> for Instance<'a> {
    type Node = Self;
    type MemberName = &'a str;
    type MembersIter = Members<'a>;

    fn len(&self) -> usize {
        Array::len(self)
    }

    fn get(&self, wanted: &String) -> Option<Self> {
        if let [Token::Object(object), .., Token::Index(index)] = self.0
            && object.len > FEW_MEMBERS
        {
            let found = index.binary_search_by_key(&Some(order(wanted)), |at| self.0[*at as usize].as_str().map(order));
            return Elements(&self.0[index[found.ok()?] as usize + 1..]).next();
        }
        Some(self.members().find(|(name, _)| name == wanted)?.1)
    }

    fn members(&self) -> Members<'a> {
        Members(self.elements())
    }
}

impl<'a> Array<'a, Tokens> for Instance<'a> {
    type Node = Self;
    type ElementsIter = Elements<'a>;

    fn len(&self) -> usize {
        match &self.0[0] {
            Token::Array(it) | Token::Object(it) => it.len as usize,
            _ => 0,
        }
    }

    fn elements(&self) -> Elements<'a> {
        Elements(&self.0[1..])
    }
}

impl<'a> Iterator for Elements<'a> {
    type Item = Instance<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Instance<'a>> {
        let (all, span) = (self.0, self.0.first()?.span());
        self.0 = &all[span..];
        Some(Instance(&all[..span]))
    }
}

impl<'a> Iterator for Members<'a> {
    type Item = (&'a str, Instance<'a>);

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let (name, rest) = self.0.0.split_first()?;
            self.0 = Elements(rest);
            if let (Some(name), value) = (name.as_str(), self.0.next()?) {
                return Some((name, value));
            }
        }
    }
}

/// A number without an exponent, whose digits a float holds exactly. So one division gives the nearest float.
fn short_number(json: &[u8]) -> Option<Number> {
    let (mut digits, mut sign, mut divisor) = (0_i64, 1, 0_i64);
    for byte in Some(json).filter(|json| json.len() <= f64::DIGITS as usize)? {
        match byte {
            b'0'..=b'9' => (digits, divisor) = (digits * 10 + i64::from(byte - b'0'), divisor * 10),
            b'.' => divisor = 1,
            b'-' => sign = -1,
            _ => return None,
        }
    }
    match divisor {
        0 => Some((sign * digits).into()),
        _ => Number::from_f64((sign * digits) as f64 / divisor as f64),
    }
}
