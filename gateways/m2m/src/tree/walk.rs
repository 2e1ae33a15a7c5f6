//! Walks: all that is below a resource, in slices. First come the records of the catalog, then topics and the levels of
//! their names.

use super::{Kind, Resource, Tree, resource::prefix};
use crate::Result;

/// Records or names that are read at once.
const SLICE: usize = 100;

/// The longest name behind which topics can be listed.
const NAME_BYTES_MAX: usize = 1023;

/// Where a slice begins.
#[derive(Clone)]
pub(super) enum Cursor {
    /// At the resource itself.
    Root,
    /// Behind this key of the catalog's index.
    Records(Option<String>),
    Topics {
        after: String,
        /// The paths so far that `after` begins with. Only these can turn up again, as levels of later names.
        passed: Vec<String>,
    },
}

/// What a walk covers.
#[derive(Clone, Copy)]
pub(super) struct Scope<'a> {
    pub(super) root: &'a Resource,
    /// 1 for children only.
    pub(super) depth: Option<usize>,
    pub(super) has_topics: bool,
}

impl Scope<'_> {
    /// How many levels a path is below the root.
    pub(super) fn depth_of(self, path: &str) -> usize {
        path.split('/')
            .count()
            .saturating_sub(self.root.path.split_terminator('/').count())
    }

    fn reaches(self, path: &str) -> bool {
        self.depth.is_none_or(|max| self.depth_of(path) <= max)
    }
}

impl Tree {
    /// The slice at a cursor, and the cursor of the next. Topics and levels come as empty containers.
    pub(super) async fn slice(&self, scope: Scope<'_>, cursor: &Cursor) -> Result<(Vec<Resource>, Option<Cursor>)> {
        match cursor {
            Cursor::Root => Ok((vec![scope.root.clone()], Some(Cursor::Records(None)))),
            Cursor::Records(after) => {
                let (path, only_children) = (&scope.root.path, scope.depth == Some(1));
                let (mut records, next) = self.catalog.page(path, only_children, after.as_deref(), SLICE).await?;
                records.retain(|record| scope.reaches(&record.path));
                let topics = scope.has_topics.then(|| Cursor::Topics {
                    after: String::new(),
                    passed: Vec::new(),
                });
                Ok((records, next.map(Some).map(Cursor::Records).or(topics)))
            }
            Cursor::Topics { after, passed } => {
                let names = self
                    .session
                    .topics_after(&prefix(&scope.root.path), after, SLICE)
                    .await?;
                Ok(levels(scope, &names, passed.clone()))
            }
        }
    }
}

fn levels(scope: Scope<'_>, names: &[String], mut passed: Vec<String>) -> (Vec<Resource>, Option<Cursor>) {
    let (start, mut found, mut after) = (prefix(&scope.root.path).len(), Vec::new(), String::new());
    for name in names {
        passed.retain(|path| name.starts_with(path.as_str()));
        after.clone_from(name);
        let ends = name.match_indices('/').map(|(end, _)| end).chain([name.len()]);
        for path in ends.filter(|end| *end > start).map(|end| &name[..end]) {
            if !scope.reaches(path) {
                // Neither is anything else in this level within reach.
                let behind = format!("{}{}", &path[..path.rfind('/').map_or(0, |slash| slash + 1)], char::MAX);
                if behind.len() <= NAME_BYTES_MAX {
                    after = after.max(behind);
                }
                break;
            }
            if !passed.iter().any(|known| known == path) {
                passed.push(path.to_owned());
                found.push(Resource::new(Kind::Container, path));
            }
        }
    }
    (
        found,
        (names.len() == SLICE).then_some(Cursor::Topics { after, passed }),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn walk(depth: Option<usize>, names: &[String]) -> (Vec<String>, Option<Cursor>) {
        let scope = Scope {
            root: &Resource::new(Kind::Base, ""),
            depth,
            has_topics: true,
        };
        let (found, next) = levels(scope, names, Vec::new());
        (found.into_iter().map(|level| level.path).collect(), next)
    }

    #[test]
    fn a_level_comes_once_also_if_other_names_are_between() {
        let names = ["a", "a-b/c", "a/b", "a/c/d"].map(str::to_owned);
        assert_eq!(walk(None, &names).0, ["a", "a-b", "a-b/c", "a/b", "a/c", "a/c/d"]);
    }

    #[test]
    fn what_is_too_deep_is_skipped_unread() {
        let names: Vec<_> = (0..SLICE).map(|number| format!("plant/{number:03}/temp")).collect();
        let (found, next) = walk(Some(1), &names);
        assert_eq!(found, ["plant"]);
        assert!(matches!(next, Some(Cursor::Topics { after, .. }) if after == "plant/\u{10FFFF}"));
    }
}
