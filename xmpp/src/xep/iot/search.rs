//! Search in the Thing Registry (XEP-0347 §3.15): conditions, and the things that are found.

use std::ops::Bound;

use super::{
    Generation, Interface, NodeRef, TagValue, Tags, address, flag, integer, malformed, own_children, required,
    required_address, unknown,
};
use crate::jid::BareJid;
use crate::stanza::StanzaError;
use crate::xml::Element;

/// How a tag is compared with a constant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison {
    /// `=`
    Equal,
    /// `<>`
    NotEqual,
    /// `>`
    Greater,
    /// `>=`
    GreaterOrEqual,
    /// `<`
    Less,
    /// `<=`
    LessOrEqual,
}

impl Comparison {
    /// All of them.
    pub const ALL: [Self; 6] = [
        Self::Equal,
        Self::NotEqual,
        Self::Greater,
        Self::GreaterOrEqual,
        Self::Less,
        Self::LessOrEqual,
    ];

    const fn suffix(self) -> &'static str {
        ["Eq", "NEq", "Gt", "GtEq", "Lt", "LtEq"][self as usize]
    }
}

/// An end of a range.
#[derive(Clone, Debug, PartialEq)]
pub struct End {
    /// Where it is.
    pub value: TagValue,
    /// Whether it belongs to the range.
    pub included: bool,
}

impl End {
    /// The end as a bound of the range, or of what is `outside` of it.
    pub fn bound(&self, outside: bool) -> Bound<TagValue> {
        match self.included != outside {
            true => Bound::Included(self.value.clone()),
            false => Bound::Excluded(self.value.clone()),
        }
    }
}

/// What is asked of a tag. A tag that is missing, or of the other type, passes no test.
#[derive(Clone, Debug, PartialEq)]
pub enum Test {
    /// A comparison with a constant.
    Compare(Comparison, TagValue),
    /// Between the lower and the upper end.
    Within(End, End),
    /// Not between them.
    Outside(End, End),
    /// The whole text fits a mask.
    Mask {
        /// The mask.
        mask: String,
        /// What stands for any text in it.
        wildcard: String,
    },
    /// The whole text matches a regular expression.
    Regex(String),
}

/// A condition of a search.
#[derive(Clone, Debug, PartialEq)]
pub struct Condition {
    /// The name of the tag.
    pub name: String,
    /// What is asked of it.
    pub test: Test,
}

impl Condition {
    fn parse(element: &Element) -> Result<Self, StanzaError> {
        let Some((kind @ ("str" | "num"), operator)) = element.name().split_at_checked(3) else {
            return Err(unknown(element));
        };
        let name = Tags::name(required(element, "name")?)?;
        let value = |attribute| TagValue::parse(&name, required(element, attribute)?, kind == "num");
        let end = |attribute, included| {
            let included = flag(element, included)?.unwrap_or(true);
            value(attribute).map(|value| End { value, included })
        };
        let test = match (kind, operator) {
            (_, "Range") => Test::Within(end("min", "minIncluded")?, end("max", "maxIncluded")?),
            (_, "NRange") => Test::Outside(end("min", "minIncluded")?, end("max", "maxIncluded")?),
            ("str", "RegEx") => Test::Regex(required(element, "value")?.to_owned()),
            ("str", "Mask") => match required(element, "wildcard")? {
                "" => return Err(malformed("the wildcard is empty")),
                wildcard => Test::Mask {
                    mask: required(element, "value")?.to_owned(),
                    wildcard: wildcard.to_owned(),
                },
            },
            _ => {
                let comparison = Comparison::ALL
                    .into_iter()
                    .find(|comparison| comparison.suffix() == operator);
                Test::Compare(comparison.ok_or_else(|| unknown(element))?, value("value")?)
            }
        };
        Ok(Self { name, test })
    }

    fn to_element(&self, ns: &'static str) -> Element {
        let typed = |value: &TagValue, operator: &str| {
            let kind = if matches!(value, TagValue::Text(_)) {
                "str"
            } else {
                "num"
            };
            Element::new(format!("{kind}{operator}"), ns)
        };
        let range = |operator, min: &End, max: &End| {
            typed(&min.value, operator)
                .with_attr("min", min.value.to_string())
                .with_attr("minIncluded", min.included.to_string())
                .with_attr("max", max.value.to_string())
                .with_attr("maxIncluded", max.included.to_string())
        };
        let element = match &self.test {
            Test::Compare(comparison, value) => typed(value, comparison.suffix()).with_attr("value", value.to_string()),
            Test::Within(min, max) => range("Range", min, max),
            Test::Outside(min, max) => range("NRange", min, max),
            Test::Mask { mask, wildcard } => Element::new("strMask", ns)
                .with_attr("value", mask)
                .with_attr("wildcard", wildcard),
            Test::Regex(pattern) => Element::new("strRegEx", ns).with_attr("value", pattern),
        };
        element.with_attr("name", &self.name)
    }
}

/// Heronry's attribute of a list request that names where its page begins; empty for the first page. The result of such
/// a request has it, too, when there is another page.
pub const CURSOR: &str = "cursor";

/// Which part of a list is wanted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// How many are skipped.
    pub offset: usize,
    /// How many are wanted; the registry may give fewer.
    pub max_count: Option<usize>,
}

impl Page {
    /// The page that the attributes of a request name.
    pub fn of(request: &Element) -> Result<Self, StanzaError> {
        Ok(Self {
            offset: integer(request, "offset")?.unwrap_or(0),
            max_count: integer(request, "maxCount")?,
        })
    }

    /// The request with attributes that name this page.
    pub fn onto(self, mut request: Element) -> Element {
        if let Some(count) = self.max_count {
            request.set_attr("maxCount", count.to_string());
        }
        request.with_attr("offset", self.offset.to_string())
    }
}

/// A search for public things, in an iq get.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Search {
    /// All of them must hold.
    pub conditions: Vec<Condition>,
    /// Which of the results.
    pub page: Page,
}

impl Search {
    /// Reads `<search/>`.
    pub fn parse(element: &Element) -> Result<Self, StanzaError> {
        Ok(Self {
            conditions: own_children(element).map(Condition::parse).collect::<Result<_, _>>()?,
            page: Page::of(element)?,
        })
    }

    /// Writes `<search/>`.
    pub fn to_element(&self, generation: Generation) -> Element {
        let ns = generation.ns(Interface::Registry);
        self.page
            .onto(Element::new("search", ns))
            .with_children(self.conditions.iter().map(|condition| condition.to_element(ns)))
    }
}

/// A thing in a result.
#[derive(Clone, Debug, PartialEq)]
pub struct FoundThing {
    /// Its address.
    pub jid: BareJid,
    /// Its node.
    pub node: NodeRef,
    /// Its owner, where the registry discloses that.
    pub owner: Option<BareJid>,
    /// Its tags.
    pub tags: Tags,
}

impl FoundThing {
    /// Writes `<thing/>` in the namespace of the request.
    pub fn to_element(&self, ns: &'static str) -> Element {
        let mut thing = Element::new("thing", ns).with_attr("jid", self.jid.as_str());
        if let Some(owner) = &self.owner {
            thing.set_attr("owner", owner.as_str());
        }
        self.tags.onto(self.node.onto(thing))
    }
}

/// A page of things: the result of a search, and of an owner's `<getDevices/>`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Found {
    /// The things.
    pub things: Vec<FoundThing>,
    /// Whether there is another page.
    pub more: bool,
}

impl Found {
    /// Reads `<found/>`.
    pub fn parse(element: &Element) -> Result<Self, StanzaError> {
        let thing = |thing: &Element| {
            Ok(FoundThing {
                jid: required_address(thing, "jid")?,
                node: NodeRef::of(thing),
                owner: address(thing, "owner")?,
                tags: Tags::of(thing)?,
            })
        };
        Ok(Self {
            things: own_children(element).map(thing).collect::<Result<_, StanzaError>>()?,
            more: flag(element, "more")? == Some(true),
        })
    }
}
