//! The options of a subscription (XEP-0060 §6.3, §16.4.2).

use super::body;
use super::config::{Config, NodeType};
use crate::pubsub::collection_nodes::notice::Way;
use heronry_rows::Timestamp;
use heronry_xmpp::xep::data_forms::{Field, FieldType, Form, Kind, boolean};
use heronry_xmpp::xep::date_time::{date_time, parse_date_time};

/// The type of the form with a subscription's options.
pub(crate) const FORM_TYPE: &str = "http://jabber.org/protocol/pubsub#subscribe_options";

const DELIVER: &str = "pubsub#deliver";
const DIGEST: &str = "pubsub#digest";
const DIGEST_FREQUENCY: &str = "pubsub#digest_frequency";
const INCLUDE_BODY: &str = "pubsub#include_body";
const EXPIRE: &str = "pubsub#expire";
const SHOW_VALUES: &str = "pubsub#show-values";
const TYPE: &str = "pubsub#subscription_type";
const DEPTH: &str = "pubsub#subscription_depth";

/// The types of subscription to a collection (XEP-0248 §6.1), and their numbers in rows.
const TYPES: [(&str, u32); 3] = [("nodes", 0), ("items", 1), ("all", 2)];

/// The `show` values of an available resource (RFC 6121 §4.7.2.1), and the bit of each; `online` stands for no
/// `<show/>`.
const SHOWS: [(&str, u32); 5] = [("chat", 1), ("online", 2), ("away", 4), ("xa", 8), ("dnd", 16)];

/// The default time between two digests, in milliseconds.
const DIGEST_FREQUENCY_DEFAULT: u32 = 60_000;

/// All `show` values: subscribers are notified whether they are available or not.
const ANY_SHOW: u32 = 31;

/// The options of one subscription.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Options {
    /// Whether notifications are delivered.
    #[prost(bool, tag = "1")]
    pub(crate) deliver: bool,
    /// The `show` values with which a resource is notified, a bit each.
    #[prost(uint32, tag = "2")]
    pub(crate) shows: u32,
    /// When the subscription ends, in microseconds; 0: it does not.
    #[prost(uint64, tag = "3")]
    pub(crate) expire: u64,
    /// The subscription ends when the subscriber becomes unavailable (§12.5).
    #[prost(bool, tag = "4")]
    pub(crate) temporary: bool,
    /// At a collection: the subscription type, see [`TYPES`].
    #[prost(uint32, tag = "5")]
    pub(super) type_: u32,
    /// At a collection: the subscription depth; by default 1.
    #[prost(uint32, optional, tag = "6")]
    pub(super) depth: Option<u32>,
    /// Notifications are gathered, and come several in one message.
    #[prost(bool, tag = "7")]
    pub(crate) digest: bool,
    /// The minimum time between two digests in milliseconds; by default [`DIGEST_FREQUENCY_DEFAULT`].
    #[prost(uint32, optional, tag = "8")]
    pub(super) digest_frequency: Option<u32>,
    /// Notifications have a `<body/>` besides the payload (§12.8).
    #[prost(bool, tag = "9")]
    pub(crate) include_body: bool,
}

impl Options {
    /// The default options of a subscription.
    pub(crate) fn by_default() -> Self {
        Self {
            deliver: true,
            shows: ANY_SHOW,
            expire: 0,
            temporary: false,
            type_: 0,
            depth: None,
            digest: false,
            digest_frequency: None,
            include_body: false,
        }
    }

    /// Whether the subscriber gets the common notification, regardless of its presence.
    pub(crate) fn is_plain(&self) -> bool {
        !self.digest && !self.include_body && !self.asks_for_presence()
    }

    /// The time for which a notification waits for others to share a digest, in microseconds.
    pub(crate) fn digest_interval(&self) -> u64 {
        u64::from(self.digest_frequency.unwrap_or(DIGEST_FREQUENCY_DEFAULT)) * 1000
    }

    /// Whether the subscriber wants a notification that comes this way. Type and depth never exclude those of the
    /// subscribed node itself.
    pub(crate) fn wants(&self, way: &Way) -> bool {
        let of_that_type = match self.type_ {
            0 => way.of_nodes,
            1 => !way.of_nodes,
            _ => true,
        };
        self.deliver && (way.depth == 0 || (of_that_type && way.depth <= self.depth.unwrap_or(1)))
    }

    /// Whether two subscriptions to one collection have the same type and different depths (XEP-0248 §6.1.3).
    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        self.type_ == other.type_ && self.depth.unwrap_or(1) != other.depth.unwrap_or(1)
    }

    /// Whether delivery depends on presence. The set of all values is no restriction, because it is the form's default.
    pub(crate) fn asks_for_presence(&self) -> bool {
        self.shows != ANY_SHOW
    }

    /// Whether a resource that shows this is to be notified; `None` is mere availability.
    pub(crate) fn takes(&self, show: Option<&str>) -> bool {
        let show = show.unwrap_or("online");
        SHOWS.iter().any(|(word, bit)| *word == show && self.shows & bit != 0)
    }

    /// The form for a node of that configuration; `Form` has labels and choices, `Result` values alone.
    pub(crate) fn form(&self, kind: Kind, config: &Config) -> Form {
        let shows = SHOWS.iter().filter(|(_, bit)| self.shows & bit != 0);
        let expire = match self.expire {
            _ if self.temporary => "presence".to_owned(),
            0 => String::new(),
            at => date_time(at),
        };
        let depth = match self.depth {
            Some(u32::MAX) => "all".to_owned(),
            depth => depth.unwrap_or(1).to_string(),
        };
        let type_ = TYPES.iter().filter(|(_, number)| *number == self.type_);
        let of_collections = [
            (
                TYPE,
                FieldType::ListSingle,
                "Whether to be notified of items of the nodes in the collection, of those nodes, or of both",
                type_.map(|(word, _)| (*word).to_owned()).collect(),
            ),
            (
                DEPTH,
                FieldType::TextSingle,
                "How far below the collection nodes may be; `all` for however far",
                vec![depth],
            ),
        ];
        let flag = |is: bool| vec![u8::from(is).to_string()];
        let fields = [
            (
                DELIVER,
                FieldType::Boolean,
                "Whether to deliver notifications",
                flag(self.deliver),
            ),
            (
                DIGEST,
                FieldType::Boolean,
                "Whether to deliver several notifications in one message",
                flag(self.digest),
            ),
            (
                DIGEST_FREQUENCY,
                FieldType::TextSingle,
                "Milliseconds between two such messages, at least",
                vec![self.digest_frequency.unwrap_or(DIGEST_FREQUENCY_DEFAULT).to_string()],
            ),
            (
                EXPIRE,
                FieldType::TextSingle,
                "When the subscription ends: a date and time, or `presence`",
                vec![expire],
            ),
            (
                SHOW_VALUES,
                FieldType::ListMulti,
                "What a resource must show to be notified",
                shows.map(|(word, _)| (*word).to_owned()).collect(),
            ),
        ];
        let of_collections = of_collections
            .into_iter()
            .filter(|_| config.node_type() == NodeType::Collection);
        // §12.8: the option is not offered for payloads of an unknown format.
        let of_known_payloads = body::is_known(&config.type_).then(|| {
            (
                INCLUDE_BODY,
                FieldType::Boolean,
                "Whether notifications have a text for people besides the payload",
                flag(self.include_body),
            )
        });
        fields.into_iter().chain(of_known_payloads).chain(of_collections).fold(
            Form::new(kind, FORM_TYPE),
            |form, (var, type_, label, values)| {
                let field = Field::of(type_, var, values);
                let options: &[(&str, u32)] = match var {
                    SHOW_VALUES => &SHOWS,
                    TYPE => &TYPES,
                    _ => &[],
                };
                form.with(match kind {
                    Kind::Form => Field {
                        label: Some(label),
                        options: options.iter().map(|(word, _)| (*word).to_owned()).collect(),
                        ..field
                    },
                    _ => Field { type_: None, ..field },
                })
            },
        )
    }

    /// These options with a submitted form applied. Omitted fields keep their values, and unknown fields are ignored.
    /// `None`: a value is invalid, or the expiry is before `now`.
    pub(crate) fn with_submitted(&self, form: &Form, now: Timestamp) -> Option<Self> {
        if form.form_type().is_some_and(|type_| type_ != FORM_TYPE) {
            return None;
        }
        let mut options = *self;
        for field in form.own_fields() {
            let single = match &field.values[..] {
                [] => Some(""),
                [value] => Some(&**value),
                _ => None,
            };
            match &*field.var {
                DELIVER => options.deliver = boolean(single?)?,
                DIGEST => options.digest = boolean(single?)?,
                DIGEST_FREQUENCY => options.digest_frequency = Some(single?.parse().ok()?),
                INCLUDE_BODY => options.include_body = boolean(single?)?,
                EXPIRE => {
                    (options.temporary, options.expire) = match single? {
                        "" => (false, 0),
                        "presence" => (true, 0),
                        end => (false, parse_date_time(end).filter(|end| *end > now.0)?),
                    };
                }
                TYPE => options.type_ = TYPES.iter().find(|(word, _)| Some(*word) == single)?.1,
                DEPTH => {
                    options.depth = Some(match single? {
                        "all" => u32::MAX,
                        depth => depth.parse().ok()?,
                    });
                }
                SHOW_VALUES => {
                    options.shows = 0;
                    for value in &field.values {
                        let (_, bit) = SHOWS.iter().find(|(word, _)| word == value)?;
                        options.shows |= bit;
                    }
                }
                _ => {}
            }
        }
        Some(options)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn submit(fields: &[(&str, &[&str])]) -> Option<Options> {
        let form = fields
            .iter()
            .fold(Form::new(Kind::Submit, FORM_TYPE), |form, (var, values)| {
                let values = values.iter().map(|value| (*value).to_owned()).collect();
                form.with(Field {
                    values,
                    ..Field::new(var, "")
                })
            });
        Options::by_default().with_submitted(&form, Timestamp(1_000_000))
    }

    #[test]
    fn what_a_form_shows_can_be_submitted() {
        let options = [
            Options::by_default(),
            Options {
                deliver: false,
                shows: 3,
                ..Options::by_default()
            },
            Options {
                expire: 2_000_000,
                ..Options::by_default()
            },
            Options {
                temporary: true,
                ..Options::by_default()
            },
            Options {
                digest: true,
                include_body: true,
                ..Options::by_default()
            },
        ];
        let collection = Config {
            node_type: NodeType::Collection as i32,
            type_: body::ATOM.to_owned(),
            ..Config::default()
        };
        for options in options {
            let form = Form {
                kind: Kind::Submit,
                ..options.form(Kind::Form, &collection)
            };
            let options = Options {
                depth: Some(1),
                digest_frequency: Some(DIGEST_FREQUENCY_DEFAULT),
                ..options
            };
            assert_eq!(Options::by_default().with_submitted(&form, Timestamp(0)), Some(options));
        }
    }

    #[test]
    fn presence_decides_only_when_that_is_asked_for() {
        assert!(!Options::by_default().asks_for_presence());
        let some = submit(&[(SHOW_VALUES, &["chat", "online"])]).expect("proper");
        assert!(some.asks_for_presence());
        assert!(some.takes(None) && some.takes(Some("chat")) && !some.takes(Some("away")));
    }

    /// XEP-0248 §6.1.
    #[test]
    fn a_subscription_to_a_collection_chooses_type_and_depth() {
        let way = |depth, of_nodes| Way {
            depth,
            of_nodes,
            told: Vec::new(),
        };
        let options = submit(&[]).expect("proper");
        assert!(options.wants(&way(0, false)) && options.wants(&way(1, true)));
        assert!(!options.wants(&way(1, false)) && !options.wants(&way(2, true)));
        let options = submit(&[(TYPE, &["items"]), (DEPTH, &["all"])]).expect("proper");
        assert!(options.wants(&way(9, false)) && !options.wants(&way(1, true)));
        let options = submit(&[(TYPE, &["all"]), (DEPTH, &["2"])]).expect("proper");
        assert!(options.wants(&way(2, true)) && options.wants(&way(2, false)) && !options.wants(&way(3, false)));
    }

    #[test]
    fn values_that_make_no_sense_are_refused() {
        for (var, values) in [
            (DELIVER, &["perhaps"][..]),
            (EXPIRE, &["tomorrow"]),
            (EXPIRE, &["1970-01-01T00:00:01Z"]),
            (SHOW_VALUES, &["invisible"]),
            (DIGEST, &["often"]),
            (DIGEST_FREQUENCY, &["-1"]),
        ] {
            assert_eq!(submit(&[(var, values)]), None, "{var} {values:?}");
        }
        let other = Form::new(Kind::Submit, "urn:another");
        assert_eq!(Options::by_default().with_submitted(&other, Timestamp(0)), None);
    }
}
