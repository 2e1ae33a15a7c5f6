//! Wildcards: the filters of one reader, which are the subscriptions of an MQTT session of its account. So the broker
//! matches, checks rights and queues as for any MQTT client.

use std::{collections::BTreeSet, time::Duration};

use heronry_mqtt::{Text, topic};
use tokio::time::timeout;

use crate::{
    Error, ErrorKind, Matches, Session,
    mqtt::Connection,
    topic::{NAME_BYTES_MAX, check_name},
};

/// The identifiers of these MQTT sessions begin with this.
pub(crate) const CLIENT_PREFIX: &str = "gateway-wildcards-";

/// The longest lifetime of a reader that only listens while it is there. Its identifier goes on with `live-`, which tells
/// the broker that what waits when the session ends is no loss.
const LIVE_LIFETIME_MAX: Duration = Duration::from_secs(60);

/// First levels that mean something else than topics in MQTT.
const RESERVED: [&str; 4] = ["$SYS", "$queue", "$share", "$xmpp"];

/// Attempts to change a session, whose reader may connect meanwhile and take it over.
const ATTEMPTS: usize = 3;

/// The filters among the topics of a reader. One connection at a time reads them: a new one ends the former.
#[derive(Clone, Debug)]
pub struct Wildcards {
    pub(crate) session: Session,
    pub(crate) client_id: String,
    pub(crate) lifetime: Duration,
    pub(crate) filters: BTreeSet<String>,
    /// The reader follows these by name.
    names: BTreeSet<String>,
}

/// Whether a name is a filter: one of its levels is `+` or `#`. A name such as `c++` is a topic.
pub fn is_wildcard(name: &str) -> bool {
    name.split('/').any(|level| matches!(level, "+" | "#"))
}

impl Session {
    /// The filters among the topics of the reader with this name; `None` if there is none. The values of its other
    /// topics are left out of their matches. While it is not connected, values wait for it for `lifetime`. If
    /// that is more than a minute, those that it never fetches are reported as lost.
    ///
    /// # Errors
    /// `BadRequest` for a malformed filter.
    pub fn wildcards<T: AsRef<str>>(
        &self,
        reader: &str,
        topics: impl IntoIterator<Item = T>,
        lifetime: Duration,
    ) -> Result<Option<Wildcards>, Error> {
        let topics = topics.into_iter().map(|topic| topic.as_ref().to_owned());
        let (filters, names): (BTreeSet<_>, _) = topics.partition(|topic| is_wildcard(topic));
        filters.iter().try_for_each(|filter| check_filter(filter))?;
        let parts = [self.account().as_str(), reader].map(str::as_bytes);
        let kind = if lifetime <= LIVE_LIFETIME_MAX { "live-" } else { "" };
        let name = self.gateway.secret().sign("wildcards", &parts);
        Ok((!filters.is_empty()).then(|| Wildcards {
            session: self.clone(),
            client_id: format!("{CLIENT_PREFIX}{kind}{name}"),
            lifetime,
            filters,
            names,
        }))
    }
}

impl Wildcards {
    /// The values that are published from now on.
    ///
    /// # Errors
    /// `Forbidden` when access rules let a filter get nothing.
    pub async fn subscribe(&self) -> Result<Matches, Error> {
        let matches = self.open(true, 0).await?;
        match matches.refusal().cloned() {
            Some(refusal) => self.discard().await.and(Err(refusal)),
            None => Ok(matches),
        }
    }

    /// The values that have waited, without those up to a [stamp](crate::Match::stamp), and then new ones. A filter
    /// that is [refused](Matches::refusal) does not stop the others.
    pub async fn resume(&self, after: u64) -> Result<Matches, Error> {
        self.open(false, after).await
    }

    /// Has the values wait that are published from now on, in place of those of the same reader's `former` filters.
    /// What waits for a filter that stays is kept.
    ///
    /// # Errors
    /// As [`subscribe`](Self::subscribe). The former filters stay then.
    pub async fn replace(&self, former: Option<&Self>) -> Result<(), Error> {
        let mut replaced = Err(Error::disconnected());
        for _ in 0..ATTEMPTS {
            replaced = self.in_time(self.replace_once(former)).await;
            if !matches!(&replaced, Err(error) if error.kind == ErrorKind::Unavailable) {
                break;
            }
        }
        replaced
    }

    /// Ends the subscriptions, and drops what waits.
    pub async fn discard(&self) -> Result<(), Error> {
        self.in_time(async {
            let (connection, _) = Connection::open(&self.session, &self.client_id, true, Duration::ZERO).await?;
            connection.close().await;
            Ok(())
        })
        .await
    }

    /// Whether the values of a topic are for the reader. Some that wait may be of filters which it no longer has.
    pub(crate) fn wants(&self, name: &str) -> bool {
        !self.names.contains(name) && self.filters.iter().any(|filter| topic::matches(filter, name))
    }

    async fn replace_once(&self, former: Option<&Self>) -> Result<(), Error> {
        let Some(former) = former else {
            return self.subscribe().await?.leave(Vec::new()).await;
        };
        let matches = self.resume(0).await?;
        match matches.refusal().cloned() {
            Some(refusal) => matches.leave(self.without(former)).await.and(Err(refusal)),
            None => matches.leave(former.without(self)).await,
        }
    }

    /// The filters that the other does not have.
    fn without(&self, other: &Self) -> Vec<Text> {
        let filters = self.filters.difference(&other.filters);
        filters.map(|filter| filter.as_str().into()).collect()
    }

    async fn open(&self, clean_start: bool, after: u64) -> Result<Matches, Error> {
        self.in_time(Matches::open(self.clone(), clean_start, after)).await
    }

    async fn in_time<T>(&self, work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        timeout(self.session.gateway.limits().request_timeout, Box::pin(work)).await?
    }
}

fn check_filter(filter: &str) -> Result<(), Error> {
    check_name("a filter", filter, NAME_BYTES_MAX)?;
    let text = match filter.split('/').next() {
        Some(first) if RESERVED.contains(&first) => format!("only MQTT has filters below `{first}`"),
        _ if topic::is_filter(filter) => return Ok(()),
        _ => format!("`{filter}` is not a filter: `+` and `#` are whole levels there, and `#` is the last"),
    };
    Err(Error::new(ErrorKind::BadRequest, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_level_makes_a_filter() {
        assert!(["#", "+", "a/+/b", "a/#/b", "c++/#"].into_iter().all(is_wildcard));
        assert!(!["a", "c++", "a/#1", "+49/a"].into_iter().any(is_wildcard));
    }

    #[test]
    fn malformed_and_reserved_filters_are_refused() {
        for filter in ["#", "+/+", "$sparkplug/#", "a b/+"] {
            assert_eq!(check_filter(filter), Ok(()));
        }
        for filter in ["a/#/b", "c++/#", "a\0/#", "$share/g/#", "$xmpp/from/#", "$queue/s/+"] {
            assert_eq!(check_filter(filter).unwrap_err().kind, ErrorKind::BadRequest);
        }
    }
}
