//! Encoding of pubsub effects, for outboxes and for messages between cluster nodes.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;

use super::{Finding, Notify, PubsubEffect, QuotaStep, SubscriberRow, Terms};
use crate::engine::account::roster::relation::RosterRelation;
use crate::link::address::NodeAddress;
use crate::link::pubsub::attachments::Attached;
use crate::link::pubsub::notice::{CollectionNotice, CollectionNoticeRow, Way, WayRow};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::Stanza;

/// [`PubsubEffect`] as bytes.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct EffectRow {
    #[prost(uint32, tag = "1")]
    pub(crate) kind: u32,
    #[prost(string, tag = "2")]
    pub(crate) entity: String,
    #[prost(uint64, tag = "3")]
    pub(crate) incarnation: u64,
    #[prost(string, tag = "4")]
    pub(crate) jid: String,
    #[prost(string, tag = "5")]
    pub(crate) subid: String,
    #[prost(message, optional, tag = "6")]
    pub(crate) follower: Option<SubscriberRow>,
    #[prost(uint64, tag = "7")]
    pub(crate) number: u64,
    #[prost(bool, tag = "8")]
    pub(crate) only_available: bool,
    #[prost(bool, tag = "9")]
    pub(crate) ends: bool,
    #[prost(bytes = "bytes", tag = "10")]
    pub(crate) stanza: Bytes,
    /// In an outbox row, instead of the stanza: the stamp under which the stanza is stored once for all shards.
    #[prost(uint64, tag = "11")]
    pub(crate) event: u64,
    #[prost(string, repeated, tag = "12")]
    pub(crate) contacts: Vec<String>,
    #[prost(bool, tag = "13")]
    pub(crate) has_followers: bool,
    #[prost(string, tag = "14")]
    pub(crate) owner: String,
    /// [`RosterRelation`].
    #[prost(bool, tag = "15")]
    pub(crate) subscribed: bool,
    #[prost(string, repeated, tag = "16")]
    pub(crate) groups: Vec<String>,
    #[prost(message, optional, tag = "20")]
    pub(crate) terms: Option<Terms>,
    #[prost(enumeration = "QuotaStep", tag = "25")]
    pub(crate) quota_step: i32,
    #[prost(message, optional, tag = "30")]
    pub(crate) way: Option<WayRow>,
    #[prost(message, optional, tag = "31")]
    pub(crate) kin: Option<CollectionNoticeRow>,
    #[prost(bool, tag = "32")]
    pub(crate) silent: bool,
    #[prost(message, optional, tag = "33")]
    pub(crate) attached: Option<Attached>,
}

pub(crate) const NOTIFY: u32 = 1;
pub(crate) const FOLLOW: u32 = 2;
pub(crate) const UNFOLLOW: u32 = 3;
pub(crate) const UNDELIVERABLE: u32 = 4;
pub(crate) const UNAVAILABLE: u32 = 5;
pub(crate) const AVAILABLE: u32 = 6;
pub(crate) const NOTIFY_CONTACTS: u32 = 7;
pub(crate) const GRANT: u32 = 8;
pub(crate) const RELATION_CHANGED: u32 = 9;
pub(crate) const COLLECTION_NOTICE: u32 = 20;
pub(crate) const ROOTED: u32 = 21;
pub(crate) const ATTACHED: u32 = 22;
pub(crate) const QUOTA: u32 = 25;

impl PubsubEffect {
    /// As bytes that [`Self::decode`] reads.
    pub fn encode(&self) -> Bytes {
        self.row().encode_to_vec().into()
    }

    /// As bytes that refer to the message by its stamp instead of holding it.
    pub fn encode_with_event(&self, event: u64) -> Bytes {
        let row = EffectRow {
            stanza: Bytes::new(),
            event,
            ..self.row()
        };
        row.encode_to_vec().into()
    }

    pub(crate) fn row(&self) -> EffectRow {
        let row = EffectRow {
            entity: self.address().entity().to_owned(),
            ..EffectRow::default()
        };
        let notified = |notify: &Notify| EffectRow {
            kind: NOTIFY,
            incarnation: notify.incarnation,
            number: notify.number,
            only_available: notify.only_available,
            ends: notify.ends,
            silent: notify.silent,
            terms: Some(notify.terms),
            way: (notify.way != Way::default()).then(|| notify.way.row()),
            stanza: notify.stanza.encode(),
            ..row.clone()
        };
        let about = |incarnation, contact: &BareJid, roster_relation: &RosterRelation| EffectRow {
            kind: RELATION_CHANGED,
            incarnation,
            jid: contact.to_string(),
            subscribed: roster_relation.subscribed,
            groups: roster_relation.groups.clone(),
            ..row.clone()
        };
        match self {
            Self::Notify(notify) => notified(notify),
            Self::NotifyContacts {
                notify,
                contacts,
                has_followers,
            } => EffectRow {
                kind: NOTIFY_CONTACTS,
                contacts: contacts.iter().map(ToString::to_string).collect(),
                has_followers: *has_followers,
                ..notified(notify)
            },
            Self::CollectionNotice(notice) => EffectRow {
                kind: COLLECTION_NOTICE,
                incarnation: notice.incarnation,
                kin: Some(notice.row()),
                ..row
            },
            Self::Attached { attached, .. } => EffectRow {
                kind: ATTACHED,
                attached: Some(attached.clone()),
                ..row
            },
            Self::Quota { account, step, .. } => EffectRow {
                kind: QUOTA,
                jid: account.to_string(),
                quota_step: *step as i32,
                ..row
            },
            Self::Rooted { incarnation, .. } => EffectRow {
                kind: ROOTED,
                incarnation: *incarnation,
                ..row
            },
            Self::Follow {
                incarnation,
                jid,
                subid,
                row: subscriber,
                ..
            } => EffectRow {
                kind: FOLLOW,
                incarnation: *incarnation,
                jid: jid.to_string(),
                subid: subid.clone(),
                follower: Some(*subscriber),
                ..row
            },
            Self::Unfollow {
                incarnation,
                jid,
                subid,
                ..
            } => EffectRow {
                kind: UNFOLLOW,
                incarnation: *incarnation,
                jid: jid.to_string(),
                subid: subid.clone(),
                ..row
            },
            Self::Grant {
                incarnation,
                owner,
                contact,
                roster_relation,
                ..
            } => EffectRow {
                kind: GRANT,
                owner: owner.to_string(),
                ..about(*incarnation, contact, roster_relation)
            },
            Self::RelationChanged {
                incarnation,
                contact,
                roster_relation,
                ..
            } => about(*incarnation, contact, roster_relation),
            Self::Report {
                incarnation,
                jid,
                subid,
                finding,
                ..
            } => EffectRow {
                kind: match finding {
                    Finding::Undeliverable => UNDELIVERABLE,
                    Finding::Unavailable => UNAVAILABLE,
                    Finding::Available { .. } => AVAILABLE,
                },
                number: match finding {
                    Finding::Available { since } => *since,
                    Finding::Undeliverable | Finding::Unavailable => 0,
                },
                incarnation: *incarnation,
                jid: jid.to_string(),
                subid: subid.clone(),
                ..row
            },
        }
    }

    /// Reads what [`Self::encode`] wrote; `None` when it is something else.
    pub fn decode(bytes: Bytes) -> Option<Self> {
        Self::of_row(EffectRow::decode(bytes).ok()?)
    }

    /// Decodes either encoding; `event` looks up a message by its stamp.
    pub fn decode_with_event(bytes: Bytes, event: impl FnOnce(u64) -> Option<Bytes>) -> Option<Self> {
        let mut row = EffectRow::decode(bytes).ok()?;
        if row.event > 0 {
            row.stanza = event(row.event)?;
        }
        Self::of_row(row)
    }

    /// The stamp of the message that these bytes refer to.
    pub fn event_of(bytes: Bytes) -> Option<u64> {
        let row = EffectRow::decode(bytes).ok()?;
        (row.event > 0).then_some(row.event)
    }

    pub(crate) fn of_row(row: EffectRow) -> Option<Self> {
        let address = NodeAddress::of_entity(&row.entity)?;
        let (incarnation, subid) = (row.incarnation, row.subid);
        let jid = || Jid::parse(&row.jid).ok();
        let roster_relation = RosterRelation {
            subscribed: row.subscribed,
            groups: row.groups,
        };
        Some(match row.kind {
            NOTIFY | NOTIFY_CONTACTS => {
                let notify = Notify {
                    address,
                    incarnation,
                    number: row.number,
                    only_available: row.only_available,
                    ends: row.ends,
                    silent: row.silent,
                    terms: row.terms.unwrap_or_default(),
                    way: row.way.as_ref().map(Way::of_row).unwrap_or_default(),
                    stanza: Arc::new(Stanza::decode(row.stanza).ok()?),
                };
                match row.kind {
                    NOTIFY => Self::Notify(notify),
                    _ => Self::NotifyContacts {
                        notify,
                        contacts: row.contacts.iter().filter_map(|jid| Jid::parse(jid).ok()).collect(),
                        has_followers: row.has_followers,
                    },
                }
            }
            FOLLOW => Self::Follow {
                address,
                incarnation,
                jid: jid()?,
                subid,
                row: row.follower?,
            },
            UNFOLLOW => Self::Unfollow {
                address,
                incarnation,
                jid: jid()?,
                subid,
            },
            GRANT => Self::Grant {
                address,
                incarnation,
                owner: BareJid::parse(&row.owner).ok()?,
                contact: BareJid::parse(&row.jid).ok()?,
                roster_relation,
            },
            RELATION_CHANGED => Self::RelationChanged {
                address,
                incarnation,
                contact: BareJid::parse(&row.jid).ok()?,
                roster_relation,
            },
            ATTACHED => Self::Attached {
                address,
                attached: row.attached?,
            },
            QUOTA => Self::Quota {
                address,
                account: BareJid::parse(&row.jid).ok()?,
                step: QuotaStep::try_from(row.quota_step).ok()?,
            },
            ROOTED => Self::Rooted { address, incarnation },
            COLLECTION_NOTICE => Self::CollectionNotice(CollectionNotice::of_row(address, incarnation, row.kin?)?),
            kind => Self::Report {
                address,
                incarnation,
                jid: jid()?,
                subid,
                finding: match kind {
                    UNDELIVERABLE => Finding::Undeliverable,
                    UNAVAILABLE => Finding::Unavailable,
                    AVAILABLE => Finding::Available { since: row.number },
                    _ => return None,
                },
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::link::pubsub::options::Options;
    use heronry_xmpp::stanza::MessageType;

    #[test]
    fn effects_are_read_back() {
        let address = NodeAddress::of_entity("pubsub.example.org/sensors").expect("an address");
        let jid = Jid::parse("juliet@example.org/balcony").expect("an address");
        let stanza = Arc::new(Stanza::message(MessageType::Headline, []).with_id("1:sensors"));
        let (incarnation, subid) = (9, "5f".to_owned());
        let mut effects = vec![
            PubsubEffect::Notify(Notify {
                address: address.clone(),
                incarnation,
                number: 7,
                only_available: true,
                ends: false,
                silent: false,
                terms: Terms {
                    at: 4,
                    within: 500,
                    slow: 1,
                    serial: 5,
                },
                way: Way::default(),
                stanza: Arc::clone(&stanza),
            }),
            PubsubEffect::Follow {
                address: address.clone(),
                incarnation,
                jid: jid.clone(),
                subid: subid.clone(),
                row: SubscriberRow {
                    options: Some(Options::by_default()),
                    since: 3,
                    last_on_presence: true,
                    is_by_office: true,
                    is_by_rules: true,
                },
            },
            PubsubEffect::Unfollow {
                address: address.clone(),
                incarnation,
                jid: jid.clone(),
                subid: subid.clone(),
            },
        ];
        if let Some(PubsubEffect::Notify(notify)) = effects.first().cloned() {
            effects.push(PubsubEffect::NotifyContacts {
                notify,
                contacts: vec![Jid::from(jid.to_bare()), jid.clone()],
                has_followers: true,
            });
        }
        let roster_relation = RosterRelation {
            subscribed: true,
            groups: vec!["Friends".to_owned()],
        };
        effects.push(PubsubEffect::Grant {
            address: address.clone(),
            incarnation,
            owner: BareJid::parse("romeo@example.org").expect("an address"),
            contact: jid.to_bare(),
            roster_relation: roster_relation.clone(),
        });
        effects.push(PubsubEffect::RelationChanged {
            address: address.clone(),
            incarnation,
            contact: jid.to_bare(),
            roster_relation,
        });
        for finding in [
            Finding::Undeliverable,
            Finding::Unavailable,
            Finding::Available { since: 5 },
        ] {
            effects.push(PubsubEffect::Report {
                address: address.clone(),
                incarnation,
                jid: jid.clone(),
                subid: subid.clone(),
                finding,
            });
        }
        effects.push(PubsubEffect::Attached {
            address: address.clone(),
            attached: Attached::default(),
        });
        effects.push(PubsubEffect::Rooted { address, incarnation });
        for effect in effects {
            assert_eq!(PubsubEffect::decode(effect.encode()), Some(effect));
        }
    }

    #[test]
    fn a_message_may_be_kept_elsewhere() {
        let notify = PubsubEffect::Notify(Notify {
            address: NodeAddress::of_entity("pubsub.example.org/sensors").expect("an address"),
            incarnation: 1,
            number: 7,
            only_available: false,
            ends: true,
            silent: true,
            terms: Terms::default(),
            way: Way {
                depth: 1,
                ..Way::default()
            },
            stanza: Arc::new(Stanza::message(MessageType::Normal, []).with_id("7:sensors")),
        });
        let PubsubEffect::Notify(Notify { stanza, .. }) = &notify else {
            panic!("a notification")
        };
        let bytes = notify.encode_with_event(5);
        assert_eq!(PubsubEffect::event_of(bytes.clone()), Some(5));
        let found = PubsubEffect::decode_with_event(bytes.clone(), |stamp| (stamp == 5).then(|| stanza.encode()));
        assert_eq!(found, Some(notify));
        assert_eq!(PubsubEffect::decode_with_event(bytes, |_| None), None);
    }
}
