//! Streams in the world: `catalog` for their definitions, `recording` for publishes of every kind while leaders fail,
//! `reading`, `retention`, `backups`, and `split`.

mod backups;
mod births;
mod bridging;
mod catalog;
mod consuming;
mod consuming_faults;
pub(crate) mod erasing;
mod events;
mod index;
mod leases;
mod reading;
mod recording;
mod relayed;
mod reports;
mod resent;
mod retention;
mod split;
mod unique;
mod xmpp;

use crate::world::World;
use heronry_broker::link::streams::{
    Answer, Change, Changing, PartFigures, Read, Record, Refusal, Request, Stream, What,
};
use heronry_broker::shard::{Administer, Administered};

/// The domain of the world's accounts.
const DOMAIN: &str = "example.org";

/// A stream of one filter, without bounds.
pub(crate) fn stream(name: &str, filter: &str) -> Stream {
    Stream {
        name: name.to_owned(),
        topics: vec![filter.to_owned()],
        ..Stream::default()
    }
}

/// A request about the world's domain.
pub(crate) fn request(what: What) -> Administer {
    Administer::Streams(Box::new(Request {
        domain: DOMAIN.to_owned(),
        what: Some(what),
    }))
}

/// A record as `topic payload`.
pub(crate) fn text(record: &Record) -> String {
    let payload = String::from_utf8_lossy(&record.message.payload);
    format!("{} {}", record.message.topic, payload.trim_end())
}

impl World {
    /// Asks a shard until it answers.
    pub(crate) fn ask_streams(&mut self, shard: usize, what: What) -> Answer {
        match crate::mqtt::rules::insist(self, shard, &request(what)) {
            Administered::Streams(answer) => *answer,
            other => panic!("{other:?}"),
        }
    }

    /// Changes the catalog, unless that is refused.
    pub(crate) fn try_change(&mut self, changing: impl Into<Changing>) -> Result<(), Refusal> {
        let answer = self.ask_streams(0, What::Change(Box::new(changing.into())));
        answer.refusal.map_or(Ok(()), Err)
    }

    /// Makes or changes a stream.
    pub(crate) fn put_stream(&mut self, stream: Stream) {
        self.try_change(Change::PutStream(stream)).unwrap();
    }

    /// The figures of all parts of a stream.
    pub(crate) fn part_figures(&mut self, stream: &str) -> Vec<PartFigures> {
        let shards = 0..self.disks().count();
        let of_shard = |shard| self.ask_streams(shard, What::Figures(stream.to_owned())).figures;
        shards.flat_map(of_shard).collect()
    }

    /// All that a read finds in all parts, page by page, in the order of the ids.
    pub(crate) fn read_all(&mut self, read: &Read) -> Vec<Record> {
        let mut records = Vec::new();
        let mut parts = Vec::new();
        for shard in 0..self.disks().count() {
            let figures = self.ask_streams(shard, What::Figures(read.stream.clone())).figures;
            parts.extend(figures.into_iter().map(|figures| (shard, figures.part)));
        }
        for (shard, part) in parts {
            let mut next = Some(read.after);
            while let Some(after) = next {
                let read = Read {
                    part,
                    after,
                    ..read.clone()
                };
                let page = self.ask_streams(shard, What::Read(read)).page.unwrap();
                next = page.has_more.then_some(page.through);
                records.extend(page.records);
            }
        }
        records.sort_by_key(Record::id);
        records
    }

    /// The records of a stream, once everything has happened that takes no time.
    pub(crate) fn records(&mut self, stream: &str) -> Vec<Record> {
        self.drain();
        self.read_all(&Read {
            stream: stream.to_owned(),
            ..Read::default()
        })
    }

    /// As [`Self::records`], each as [`text`].
    pub(crate) fn recorded(&mut self, stream: &str) -> Vec<String> {
        self.records(stream).iter().map(text).collect()
    }
}
