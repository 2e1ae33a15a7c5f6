//! Discovery: the resources below another that match a filter.

use std::{collections::BTreeMap, ops::Range, time::SystemTime};

use futures::{StreamExt, TryStreamExt, stream};
use heronry_gateway::ErrorKind;

use super::{CONCURRENT_READS, Kind, LISTED_MAX, Resource, Right, SEARCHED_MAX, Tree, resource::prefix};
use crate::{Result, unless};

/// Content that one response collects.
pub(crate) const CONTENT_BYTES_MAX: usize = 4 << 20;

/// Conditions that must all hold. An empty list is no condition.
#[derive(Default)]
pub(crate) struct Filter {
    pub(crate) kinds: Vec<Kind>,
    pub(crate) any_label: Vec<String>,
    /// Compared without regard to case.
    pub(crate) all_labels: Vec<String>,
    pub(crate) name: Option<String>,
    pub(crate) created: Range<Option<SystemTime>>,
    pub(crate) modified: Range<Option<SystemTime>>,
    /// 1 for children only.
    pub(crate) depth: Option<usize>,
    pub(crate) skip: usize,
    pub(crate) limit: Option<usize>,
}

#[derive(Default)]
pub(crate) struct Found {
    pub(crate) resources: Vec<Resource>,
    pub(crate) truncated: bool,
}

impl Filter {
    fn wants(&self, kind: Kind) -> bool {
        self.kinds.is_empty() || self.kinds.contains(&kind)
    }

    fn matches(&self, resource: &Resource) -> bool {
        let labels = &resource.attributes.labels;
        let within = |range: &Range<Option<SystemTime>>, time| {
            range.start.is_none_or(|start| start < time) && range.end.is_none_or(|end| time < end)
        };
        self.wants(resource.kind)
            && (self.any_label.is_empty() || self.any_label.iter().any(|wanted| labels.contains(wanted)))
            && self
                .all_labels
                .iter()
                .all(|wanted| labels.iter().any(|label| label.eq_ignore_ascii_case(wanted)))
            && self.name.as_ref().is_none_or(|name| name == resource.name())
            && within(&self.created, resource.created)
            && within(&self.modified, resource.modified)
    }
}

impl Tree {
    /// The matches to which the account has `right`, ordered by path, instances by age.
    ///
    /// Instances of containers other than `root` are searched only if the filter names their type.
    pub(crate) async fn discover(&self, root: &Resource, filter: &Filter, right: Right) -> Result<Found> {
        self.authorize(root, right).await?;
        let own = if filter.wants(Kind::Instance) {
            self.readable_instances(root).await?
        } else {
            Vec::new()
        };
        let (candidates, truncated) = self.candidates(root, filter).await?;
        let others = stream::iter(candidates).map(|candidate| self.expand(root, candidate, filter, right));
        // The instances of one container can be megabytes.
        let concurrent = if filter.kinds.contains(&Kind::Instance) {
            1
        } else {
            CONCURRENT_READS
        };
        let mut batches = stream::iter([Ok(own)]).chain(others.buffered(concurrent)).boxed();
        let limit = filter.limit.unwrap_or(LISTED_MAX).min(LISTED_MAX);
        let (mut resources, mut skip, mut bytes) = (Vec::new(), filter.skip, 0);
        while let Some(batch) = batches.try_next().await? {
            for resource in batch.into_iter().filter(|resource| filter.matches(resource)) {
                if skip > 0 {
                    skip -= 1;
                } else if resources.len() == limit || bytes > CONTENT_BYTES_MAX {
                    return Ok(Found {
                        resources,
                        truncated: true,
                    });
                } else {
                    bytes += resource.size();
                    resources.push(resource);
                }
            }
        }
        Ok(Found { resources, truncated })
    }

    /// Records, topics and the levels of their names, and whether there are more than were looked at.
    async fn candidates(&self, root: &Resource, filter: &Filter) -> Result<(Vec<Resource>, bool)> {
        let records = match filter.depth {
            Some(1) => self.catalog.children(&root.path).await?,
            _ => self.catalog.descendants(&root.path).await?,
        };
        let prefix = prefix(&root.path);
        let wants_topics = filter.wants(Kind::Container) || filter.wants(Kind::Instance);
        let topics = if wants_topics {
            self.session.topics(&prefix, SEARCHED_MAX).await?
        } else {
            Vec::new()
        };
        let mut truncated = records.len().max(topics.len()) >= SEARCHED_MAX;
        let mut all: BTreeMap<String, Resource> = records
            .into_iter()
            .map(|record| (record.path.clone(), record))
            .collect();
        for topic in &topics {
            let ends = topic.match_indices('/').map(|(end, _)| end).chain([topic.len()]);
            for path in ends.filter(|end| *end > prefix.len()).map(|end| &topic[..end]) {
                all.entry(path.to_owned())
                    .or_insert_with(|| Resource::new(Kind::Container, path));
            }
            if all.len() > 4 * SEARCHED_MAX {
                truncated = true;
                break;
            }
        }
        let near = |candidate: &Resource| filter.depth.is_none_or(|max| depth(root, candidate) <= max);
        Ok((all.into_values().filter(near).collect(), truncated))
    }

    /// The complete candidate with its instances, as far as the filter and the account's rights go.
    async fn expand(
        &self,
        root: &Resource,
        candidate: Resource,
        filter: &Filter,
        right: Right,
    ) -> Result<Vec<Resource>> {
        let descend =
            filter.kinds.contains(&Kind::Instance) && filter.depth.is_none_or(|max| depth(root, &candidate) < max);
        if !(descend || filter.wants(candidate.kind)) || !self.allows(self.account(), &candidate, right).await? {
            return Ok(Vec::new());
        }
        let record = candidate.stored.is_some().then(|| candidate.clone());
        let resource = match unless(
            &[ErrorKind::Forbidden, ErrorKind::BadRequest],
            self.with_topic(&candidate.path, record).await,
        )? {
            Some(Some(resource)) => resource,
            Some(None) if candidate.stored.is_none() => candidate,
            _ => return Ok(Vec::new()),
        };
        let mut all = if descend {
            self.readable_instances(&resource).await?
        } else {
            Vec::new()
        };
        all.insert(0, resource);
        Ok(all)
    }

    async fn readable_instances(&self, container: &Resource) -> Result<Vec<Resource>> {
        Ok(unless(
            &[ErrorKind::Forbidden, ErrorKind::NotFound],
            self.instances(container).await,
        )?
        .unwrap_or_default())
    }
}

fn depth(root: &Resource, descendant: &Resource) -> usize {
    descendant.path.split('/').count() - root.path.split_terminator('/').count()
}
