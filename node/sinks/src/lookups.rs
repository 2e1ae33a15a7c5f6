//! Lookups: what a sink needs of the cluster to read records. These are the formats of their topics, Sparkplug's births
//! and the attributes of their accounts. A sink asks only for what its settings use.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures::future::BoxFuture;
use heronry_broker::{
    link::streams::{self, Answer, LOOKUPS_MAX, Lookup, Stream, What},
    streams::Births,
};
use heronry_mqtt::{Properties, relay};
use heronry_payload::Readers;
use heronry_sinks::{Decoder, Problem, Record, RecordId, Settings};
use heronry_xmpp::xep::date_time::parse_date_time;

/// Stands for the version of a policy where no page has told it.
pub(super) const UNKNOWN_POLICY: u64 = u64::MAX;

/// Brings a request to the shard of a part.
type Ask<'a> = Box<dyn Fn(u32, What) -> BoxFuture<'a, Result<Answer, Problem>> + Send + Sync + 'a>;

/// What one reader of a part has looked up.
pub(super) struct Lookups<'a> {
    ask: Ask<'a>,
    stream: &'a Stream,
    part: u32,
    reads_payloads: bool,
    reads_attributes: bool,
    /// The version of the policy that `readers` are of.
    policy_version: u64,
    readers: Readers,
    births: Births,
}

impl<'a> Lookups<'a> {
    pub(super) fn new(ask: Ask<'a>, stream: &'a Stream, part: u32, settings: &Settings) -> Self {
        Self {
            ask,
            stream,
            part,
            reads_payloads: settings.reads_payloads(),
            reads_attributes: settings.reads_attributes(),
            policy_version: 0,
            readers: Readers::default(),
            births: Births::default(),
        }
    }

    /// Records as targets see them, with formats that are no older than [`Answer::policy_version`].
    pub(super) async fn complete(
        &mut self,
        records: Vec<streams::Record>,
        policy_version: u64,
    ) -> Result<Vec<Record>, Problem> {
        if self.reads_payloads && !records.is_empty() && policy_version != self.policy_version {
            let lookup = Lookup {
                wants_formats: true,
                ..Lookup::default()
            };
            let formats = self.look_up(lookup).await?.formats.unwrap_or_default();
            (self.readers, self.policy_version) = (Readers::new(&formats), policy_version);
        }
        let mut accounts = BTreeMap::new();
        if self.reads_attributes {
            let names = Vec::from_iter(BTreeSet::from_iter(records.iter().map(|it| account(it).to_owned())));
            for names in names.chunks(LOOKUPS_MAX) {
                let lookup = Lookup {
                    accounts: names.to_vec(),
                    ..Lookup::default()
                };
                let found = self.look_up(lookup).await?.accounts.into_iter();
                accounts.extend(found.map(|it| (it.account, (it.created, Arc::new(it.attributes)))));
            }
        }
        let ask = |part, what| (self.ask)(part, what);
        let births = self.births.of(self.stream, &self.readers, &records, ask).await?;
        let completed = records.into_iter().zip(births).map(|(stored, birth)| {
            let account = accounts.get(account(&stored));
            let reader = Some(self.readers.of(&stored.message.topic)).filter(|it| it.format().is_some());
            Record {
                attributes: account.and_then(|(created, all)| (*created <= stored.at).then(|| Arc::clone(all))),
                decoder: reader.cloned().map(|reader| Decoder { reader, birth }),
                ..record(stored)
            }
        });
        Ok(completed.collect())
    }

    async fn look_up(&self, lookup: Lookup) -> Result<streams::Found, Problem> {
        let answer = (self.ask)(self.part, What::Lookup(Box::new(lookup))).await?;
        Ok(answer.found.unwrap_or_default())
    }
}

fn record(record: streams::Record) -> Record {
    let streams::Record {
        at,
        part,
        publisher,
        message,
        is_relayed,
        epoch,
        ..
    } = record;
    let properties = Properties::new(message.properties).unwrap_or_default();
    let origin = |name| is_relayed.then(|| relay::values(&properties, name).last())?;
    Record {
        id: RecordId { at, part },
        topic: message.topic,
        publisher: origin(relay::ORIGIN_PUBLISHER).map_or(publisher, |name| name.as_str().to_owned()),
        origin_at: origin(relay::ORIGIN_TIME).and_then(|time| parse_date_time(time.as_str())),
        payload: message.payload,
        properties,
        qos: message.qos.min(2) as u8,
        retain: message.retain,
        expiry: message.expiry,
        epoch,
        decoder: None,
        attributes: None,
    }
}

/// That of a relayed record is the bridge's: an account here with the name of the first publisher is another.
fn account(record: &streams::Record) -> &str {
    record.publisher.split('/').next().unwrap_or_default()
}
