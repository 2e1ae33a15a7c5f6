//! TLS sessions that clients may go on with, for a day. One that is good for ever gives up forward secrecy (RFC 9325
//! §3.4).

use std::sync::Arc;
use std::time::{Duration, Instant};

use rustls::server::{ServerSessionMemoryCache, StoresServerSessions};

/// How long a session may be gone on with: so long rustls tells clients that their tickets are good.
const LIFETIME: Duration = Duration::from_secs(24 * 3600);

/// Remembers sessions, so many and no more. Full: the oldest is forgotten.
#[derive(Debug)]
pub(super) struct Sessions {
    memory: Arc<ServerSessionMemoryCache>,
    began: Instant,
}

impl Sessions {
    pub(super) fn new(max: usize) -> Arc<Self> {
        Arc::new(Self {
            memory: ServerSessionMemoryCache::new(max),
            began: Instant::now(),
        })
    }
}

/// A session with the time when it was made.
fn dated(mut session: Vec<u8>, now: Duration) -> Vec<u8> {
    session.extend_from_slice(&now.as_secs().to_le_bytes());
    session
}

/// The session, unless it is too old.
fn good(mut dated: Vec<u8>, now: Duration) -> Option<Vec<u8>> {
    let made = dated.split_off(dated.len().checked_sub(size_of::<u64>())?);
    let made = Duration::from_secs(u64::from_le_bytes(made.try_into().ok()?));
    (now.saturating_sub(made) < LIFETIME).then_some(dated)
}

impl StoresServerSessions for Sessions {
    fn put(&self, id: Vec<u8>, session: Vec<u8>) -> bool {
        self.memory.put(id, dated(session, self.began.elapsed()))
    }

    fn get(&self, id: &[u8]) -> Option<Vec<u8>> {
        good(self.memory.get(id)?, self.began.elapsed())
    }

    fn take(&self, id: &[u8]) -> Option<Vec<u8>> {
        good(self.memory.take(id)?, self.began.elapsed())
    }

    fn can_cache(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_is_good_for_a_day() {
        let made = Duration::from_secs(100);
        let session = dated(b"secrets".to_vec(), made);
        let after = |time: Duration| good(session.clone(), made + time);
        assert_eq!(after(Duration::ZERO).as_deref(), Some(&b"secrets"[..]));
        assert!(after(LIFETIME - Duration::from_secs(1)).is_some());
        assert_eq!(after(LIFETIME), None);
        assert_eq!(good(b"short".to_vec(), made), None);
        let sessions = Sessions::new(4);
        assert!(sessions.put(vec![1], b"secrets".to_vec()));
        assert_eq!(sessions.get(&[1]), sessions.take(&[1]));
        assert_eq!(sessions.take(&[1]), None);
    }
}
