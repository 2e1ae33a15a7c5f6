//! Figures of the parts of a shard, for operators.

use super::StreamsService;
use heronry_broker_engine::engine::Io;
use heronry_broker_engine::engine::streams::Part;
use heronry_broker_engine::link::streams::{Answer, PartFigures};

impl StreamsService<'_> {
    /// The figures of this shard's parts of a stream. An empty domain or name stands for all.
    pub(super) fn figures(&mut self, domain: &str, name: &str, io: &Io<'_>) -> Answer {
        let (catalogs, parts) = (self.engine.catalogs(), self.engine.parts());
        let domains = catalogs.domains().filter(|other| domain.is_empty() || *other == domain);
        let all = domains.flat_map(|domain| catalogs.of(domain));
        let wanted = all.filter(|definition| name.is_empty() || definition.stream.name == name);
        let parts = wanted.flat_map(|definition| parts.of(definition.stream.id));
        let found = Vec::from_iter(parts.map(|part| (part.id, figures_of(part))));
        let with_consumers = |(id, figures): (_, PartFigures)| PartFigures {
            consumers: self.consumer_figures(id, io),
            repeats: self.engine.repeats(id, io),
            ..figures
        };
        Answer {
            figures: found.into_iter().map(with_consumers).collect(),
            ..Answer::default()
        }
    }
}

fn figures_of(part: &Part) -> PartFigures {
    PartFigures {
        domain: part.domain.to_string(),
        stream: part.stream.to_string(),
        part: part.id.part,
        records: part.head.records - part.floor.records,
        bytes: part.bytes(),
        first_at: part.first_at,
        last_at: if part.first_at == 0 { 0 } else { part.head.at },
        appended: part.head.records,
        is_refusing: part.is_full(),
        consumers: Vec::new(),
        repeats: None,
    }
}
