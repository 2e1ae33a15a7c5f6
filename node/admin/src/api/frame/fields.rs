//! Fields of a query or a path: names with texts, which serde reads as the types that a struct wants.

use percent_encoding::percent_decode_str;
use serde::{
    Deserializer,
    de::{
        DeserializeOwned, Error as _, IntoDeserializer, Visitor,
        value::{Error, MapDeserializer, SeqDeserializer, StringDeserializer},
    },
    forward_to_deserialize_any,
};

use super::Problem;

/// The fields that no input has taken yet. A name may be there several times.
#[derive(Debug, Default)]
pub(super) struct Fields(pub(super) Vec<(String, String)>);

/// The texts of one name; at least one.
struct Texts(Vec<String>);

impl Fields {
    /// The fields of a query, in which `+` is a blank.
    pub(super) fn of_query(query: &str) -> Result<Self, Problem> {
        let pairs = query.split('&').filter(|pair| !pair.is_empty()).map(|pair| {
            let pair = pair.replace('+', " ");
            let (name, text) = pair.split_once('=').unwrap_or((&pair, ""));
            Ok((decoded(name)?, decoded(text)?))
        });
        pairs.collect::<Result<_, _>>().map(Self)
    }

    /// Takes out the fields of a struct, which has no `#[serde(flatten)]`.
    pub(super) fn take<T: DeserializeOwned>(&mut self) -> Result<T, Problem> {
        serde_path_to_error::deserialize(self).map_err(|error| Problem::malformed(error.to_string()))
    }
}

/// A text without its percent-encoding.
pub(super) fn decoded(text: &str) -> Result<String, Problem> {
    let decoded = percent_decode_str(text).decode_utf8();
    Ok(decoded
        .map_err(|_| Problem::malformed(format!("{text:?} is not UTF-8")))?
        .into_owned())
}

impl<'de> Deserializer<'de> for &mut Fields {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom("only a plain struct can be read from fields"))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let fields = names.iter().filter_map(|name| {
            let taken = self.0.extract_if(.., |(given, _)| given == name);
            let texts: Vec<_> = taken.map(|(_, text)| text).collect();
            (!texts.is_empty()).then_some((*name, Texts(texts)))
        });
        visitor.visit_map(MapDeserializer::new(fields))
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct newtype_struct
        seq tuple tuple_struct map enum identifier ignored_any
    }
}

impl Texts {
    fn single(self) -> Result<String, Error> {
        let [text] = <[String; 1]>::try_from(self.0).map_err(|_| Error::custom("it is given more than once"))?;
        Ok(text)
    }

    fn parsed<T: std::str::FromStr>(self, expected: &str) -> Result<T, Error> {
        let text = self.single()?;
        text.parse()
            .map_err(|_| Error::custom(format!("{text:?} is not {expected}")))
    }
}

impl IntoDeserializer<'_, Error> for Texts {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

macro_rules! parse_for {
    ($visit:ident, $expected:literal: $($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            visitor.$visit(self.parsed($expected)?)
        }
    )*};
}

impl<'de> Deserializer<'de> for Texts {
    type Error = Error;

    parse_for!(visit_bool, "`true` or `false`": deserialize_bool);
    parse_for!(visit_u64, "a whole number from 0 on": deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64);
    parse_for!(visit_i64, "a whole number": deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64);
    parse_for!(visit_f64, "a number": deserialize_f32 deserialize_f64);

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_string(self.single()?)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_seq(SeqDeserializer::new(self.0.into_iter().map(|text| Self(vec![text]))))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_enum(StringDeserializer::new(self.single()?))
    }

    forward_to_deserialize_any! {
        char str string bytes byte_buf unit unit_struct tuple tuple_struct map struct identifier ignored_any
    }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;
    use crate::Role;

    #[derive(Debug, Default, PartialEq, Deserialize)]
    #[serde(default)]
    struct Asked {
        topic: String,
        count: Option<u8>,
        all: bool,
        role: Vec<Role>,
    }

    #[test]
    fn a_struct_takes_its_fields_and_leaves_the_others() {
        let mut fields = Fields::of_query("topic=a%2F%2B+b&role=reader&other&count=7&all=true&role=operator").unwrap();
        let expected = Asked {
            topic: "a/+ b".to_owned(),
            count: Some(7),
            all: true,
            role: vec![Role::Reader, Role::Operator],
        };
        assert_eq!(fields.take::<Asked>().unwrap(), expected);
        assert_eq!(fields.0, [("other".to_owned(), String::new())]);
    }

    #[test]
    fn a_bad_field_is_named() {
        for (query, said) in [
            ("count=256", "count: invalid value"),
            ("count=", "count: \\\"\\\" is not a whole number"),
            ("all=yes", "is not `true` or `false`"),
            ("topic=a&topic=b", "topic: it is given more than once"),
            ("role=king", "unknown variant `king`"),
            ("topic=%ff", "is not UTF-8"),
        ] {
            let problem = Fields::of_query(query).and_then(|mut fields| fields.take::<Asked>());
            let problem = problem.unwrap_err().to_json();
            assert!(problem.contains(said), "{query}: {problem}");
        }
    }
}
