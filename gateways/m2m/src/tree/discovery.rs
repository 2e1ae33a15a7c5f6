//! Discovery: the resources below another that match a filter.

use std::{
    collections::VecDeque,
    ops::Range,
    sync::{Mutex, PoisonError},
    time::SystemTime,
};

use futures::{StreamExt, TryStreamExt, stream};
use heronry_gateway::{Error, ErrorKind};

use super::{
    CONCURRENT_READS, Kind, LISTED_MAX, Resource, Right, Tree,
    walk::{Cursor, Scope},
};
use crate::{Result, unless};

/// Slices of a walk that one request looks at: some 100 000 resources.
const SLICES_MAX: usize = 1000;

/// Discoveries whose next page a process can find without counting from the first. One more evicts the oldest.
const BOOKMARKS_MAX: usize = 256;

/// Content that one response collects.
pub(crate) const CONTENT_BYTES_MAX: usize = 4 << 20;

/// Conditions that must all hold. An empty list is no condition.
#[derive(Clone, Default, PartialEq)]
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

/// Where partial results have ended, so that following their offsets reads each resource once.
#[derive(Default)]
pub(crate) struct Bookmarks(Mutex<VecDeque<(Search, Place)>>);

/// The request for a page.
#[derive(PartialEq)]
struct Search {
    account: String,
    root: String,
    right: Right,
    /// Without a limit.
    filter: Filter,
}

/// A place in a walk.
struct Place {
    cursor: Cursor,
    /// Resources of that slice that are done.
    done: usize,
    /// Matches from there on that are not wanted.
    skip: usize,
}

impl Bookmarks {
    fn take(&self, search: &Search) -> Option<Place> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let index = all.iter().rposition(|(known, _)| known == search)?;
        all.remove(index).map(|(_, place)| place)
    }

    fn keep(&self, search: Search, place: Place) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if all.len() == BOOKMARKS_MAX {
            all.pop_front();
        }
        all.push_back((search, place));
    }
}

impl Filter {
    /// Whether a topic without a record can match, or have instances that do.
    fn wants_topics(&self) -> bool {
        let has_labels = !self.any_label.is_empty() || !self.all_labels.is_empty();
        self.kinds.contains(&Kind::Instance) || (self.wants(Kind::Container) && !has_labels)
    }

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
    /// A page of the matches to which the account has `right`, ordered by path, instances by age.
    ///
    /// Instances of containers other than `root` are searched only if the filter names their type.
    pub(crate) async fn discover(&self, root: &Resource, filter: &Filter, right: Right) -> Result<Found> {
        self.authorize(root, right).await?;
        let search = |skip| Search {
            account: self.account().to_owned(),
            root: root.path.clone(),
            right,
            filter: Filter {
                skip,
                limit: None,
                ..filter.clone()
            },
        };
        let place = self.service.bookmarks.take(&search(filter.skip)).unwrap_or(Place {
            cursor: Cursor::Root,
            done: 0,
            skip: filter.skip,
        });
        let (mut resources, next) = self.matches_from(root, filter, right, place).await?;
        let truncated = next.is_some();
        if let Some(next) = next.filter(|_| !resources.is_empty()) {
            self.service.bookmarks.keep(search(filter.skip + resources.len()), next);
        }
        resources.sort_by_cached_key(|resource| match resource.kind {
            Kind::Instance => resource.parent().to_owned(),
            _ => resource.path.clone(),
        });
        Ok(Found { resources, truncated })
    }

    /// The matches from a place on, and the place of the next page.
    async fn matches_from(
        &self,
        root: &Resource,
        filter: &Filter,
        right: Right,
        mut place: Place,
    ) -> Result<(Vec<Resource>, Option<Place>)> {
        let scope = Scope {
            root,
            depth: filter.depth,
            has_topics: filter.wants_topics(),
        };
        // The instances of one container can be megabytes.
        let concurrent = if filter.kinds.contains(&Kind::Instance) {
            1
        } else {
            CONCURRENT_READS
        };
        let limit = filter.limit.unwrap_or(LISTED_MAX).min(LISTED_MAX);
        let (mut resources, mut bytes) = (Vec::new(), 0);
        for _ in 0..SLICES_MAX {
            let (candidates, next) = self.slice(scope, &place.cursor).await?;
            let candidates = stream::iter(candidates).skip(place.done);
            let batches = candidates.map(|candidate| self.expand(scope, candidate, filter, right));
            let mut batches = batches.buffered(concurrent).boxed();
            while let Some(mut batch) = batches.try_next().await? {
                batch.retain(|resource| filter.matches(resource));
                let skipped = place.skip.min(batch.len());
                place.skip -= skipped;
                for (skip, resource) in batch.into_iter().enumerate().skip(skipped) {
                    if resources.len() == limit || bytes > CONTENT_BYTES_MAX {
                        return Ok((resources, Some(Place { skip, ..place })));
                    }
                    bytes += resource.size();
                    resources.push(resource);
                }
                place.done += 1;
            }
            let Some(cursor) = next else {
                return Ok((resources, None));
            };
            (place.cursor, place.done) = (cursor, 0);
        }
        if resources.is_empty() {
            let text = "the discovery has looked at 100 000 resources without a result: begin at a lower level";
            return Err(Error::new(ErrorKind::TooLarge, text));
        }
        Ok((resources, Some(place)))
    }

    /// The complete candidate with its instances, as far as the filter and the account's rights go.
    async fn expand(
        &self,
        scope: Scope<'_>,
        candidate: Resource,
        filter: &Filter,
        right: Right,
    ) -> Result<Vec<Resource>> {
        if candidate.path == scope.root.path {
            return match filter.wants(Kind::Instance) {
                true => self.readable_instances(&candidate).await,
                false => Ok(Vec::new()),
            };
        }
        let descend = filter.kinds.contains(&Kind::Instance)
            && filter.depth.is_none_or(|max| scope.depth_of(&candidate.path) < max);
        let may_match =
            filter.wants(candidate.kind) && filter.name.as_ref().is_none_or(|name| name == candidate.name());
        if !(descend || may_match) || !self.allows(self.account(), &candidate, right).await? {
            return Ok(Vec::new());
        }
        // A topic that has a record has come with that.
        if candidate.stored.is_none() && self.catalog.at(&candidate.path).await?.is_some() {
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
