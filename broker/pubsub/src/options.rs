//! The form with the options of a subscription (XEP-0060 §6.3, §16.4.2).

use super::config::{Config, NodeType};
use heronry_broker_engine::actors::body::ATOM;
use heronry_broker_engine::link::pubsub::options::{DIGEST_FREQUENCY_DEFAULT, Options, SHOWS, TYPES};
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

/// Whether the payloads of a node with this `pubsub#type` can be rendered as text.
pub(super) fn has_body(type_: &str) -> bool {
    type_ == ATOM || super::social_feed::is_profile(type_)
}

/// The options of a subscription as a data form.
pub(crate) trait OptionsForm: Sized {
    /// The form for a node of that configuration; `Form` has labels and choices, `Result` values alone.
    fn form(&self, kind: Kind, config: &Config) -> Form;

    /// These options with a submitted form applied. Omitted fields keep their values, and unknown fields are ignored.
    /// `None`: a value is invalid, or the expiry is before `now`.
    fn with_submitted(&self, form: &Form, now: Timestamp) -> Option<Self>;
}

impl OptionsForm for Options {
    fn form(&self, kind: Kind, config: &Config) -> Form {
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
        let of_known_payloads = has_body(&config.type_).then(|| {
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

    fn with_submitted(&self, form: &Form, now: Timestamp) -> Option<Self> {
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
    use heronry_broker_engine::link::pubsub::notice::Way;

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
            type_: ATOM.to_owned(),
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
