//! The pool that works on passwords, verifies them and makes keys of them: milliseconds each, so on threads of its own
//! and not many at a time.

use std::io;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use argon2::{Algorithm, Argon2, Params, Version};
use heronry_xmpp::sasl::{Argon2Cost, PasswordDone, PasswordJob, Rehashing, ScramHash, ScramKeys};
use quick_cache::sync::Cache;
use rustix::thread::{SecureComputingMode, secure_computing_mode};

use super::{
    mailbox::{ConnectionMailbox, ToConnection},
    metrics,
};

/// Replaced hashes whose keys are remembered.
const REPLACED_MAX: usize = 64;

/// What the threads add to their nice value. Beside a busy thread, one of them gets a tenth of a processor.
const NICER: i32 = 10;

/// A password that has waited for so long is dropped if its client has left. Before that, a client may send its login
/// with a message, and close the socket.
pub(super) const WAIT_FOR_GONE_MAX: Duration = Duration::from_millis(500);

/// The pool; its threads end when it is dropped.
pub(super) struct Passwords(SyncSender<Job>);

struct Job {
    since: Instant,
    password: Box<PasswordJob>,
    mailbox: Arc<ConnectionMailbox>,
}

/// The replacement of old hashes. The clients of a fleet have all been given the hash before the first has replaced it,
/// so its result is remembered for the others.
struct OldHashes {
    rehashing: Rehashing,
    /// The random key of fingerprints.
    key: [u8; 32],
    replaced: Cache<Vec<u8>, Box<[ScramKeys]>>,
}

impl Passwords {
    /// Starts `threads` threads, for which at most `waiting_max` passwords wait. Keys for `hashes` replace an
    /// old hash.
    ///
    /// # Errors
    /// When the operating system gives no threads.
    pub(super) fn start(threads: usize, waiting_max: usize, hashes: Vec<ScramHash>) -> io::Result<Self> {
        let old_hashes = Arc::new(OldHashes::new(hashes)?);
        let (jobs, waiting) = sync_channel(waiting_max);
        let waiting = Arc::new(Mutex::new(waiting));
        for _ in 0..threads.max(1) {
            let (waiting, old_hashes) = (Arc::clone(&waiting), Arc::clone(&old_hashes));
            std::thread::Builder::new().name("password".to_owned()).spawn(move || {
                lower_priority();
                while let Some(job) = next(&waiting) {
                    metrics::passwords_waiting(-1.0);
                    if job.since.elapsed() >= WAIT_FOR_GONE_MAX && job.mailbox.has_left() {
                        metrics::passwords_dropped();
                        job.mailbox.send(ToConnection::PasswordDropped);
                        continue;
                    }
                    let done = old_hashes.replace(&job.password).unwrap_or_else(|| job.password.run());
                    job.mailbox.send(ToConnection::Password(done));
                }
            })?;
        }
        Ok(Self(jobs))
    }

    /// Works on a password; what comes of it goes to `port`. Says whether there was room.
    pub(super) fn work_on(&self, password: Box<PasswordJob>, mailbox: &Arc<ConnectionMailbox>) -> bool {
        // A simulation has no other threads.
        #[cfg(feature = "simulation")]
        if heronry_node_clock::DRAWN.with_borrow(Option::is_some) {
            mailbox.send(ToConnection::Password(password.run()));
            return true;
        }
        let job = Job {
            since: Instant::now(),
            password,
            mailbox: Arc::clone(mailbox),
        };
        let taken = self.0.try_send(job).is_ok();
        if taken {
            metrics::passwords_waiting(1.0);
        } else {
            metrics::passwords_refused();
        }
        taken
    }
}

impl OldHashes {
    fn new(mut hashes: Vec<ScramHash>) -> io::Result<Self> {
        hashes.sort_unstable();
        hashes.dedup();
        if hashes.is_empty() {
            // PLAIN alone is checked against keys, too.
            hashes.push(ScramHash::Sha512);
        }
        let mut key = [0; 32];
        getrandom::fill(&mut key).map_err(|error| io::Error::other(error.to_string()))?;
        Ok(Self {
            rehashing: Rehashing { hashes, argon2id },
            key,
            replaced: Cache::new(REPLACED_MAX),
        })
    }

    /// Does a job if it is about an old hash.
    fn replace(&self, job: &PasswordJob) -> Option<PasswordDone> {
        let rehash = job.rehash()?;
        let work = || rehash.run(&self.rehashing).ok_or(());
        Some(
            rehash.done(
                self.replaced
                    .get_or_insert_with(&rehash.fingerprint(&self.key), work)
                    .ok(),
            ),
        )
    }
}

fn argon2id(cost: Argon2Cost, password: &[u8], salt: &[u8], digest: &mut [u8]) -> bool {
    let params = Params::new(cost.memory, cost.passes, cost.lanes, Some(digest.len()));
    let function = params.map(|params| Argon2::new(Algorithm::Argon2id, Version::V0x13, params));
    function
        .and_then(|function| function.hash_password_into(password, salt, digest))
        .is_ok()
}

/// Lets this thread yield to the others, so that a wave of logins does not delay messages and elections.
fn lower_priority() {
    // A filter may answer the call with SIGSYS.
    if secure_computing_mode() == Ok(SecureComputingMode::Disabled)
        && let Err(error) = rustix::process::nice(NICER)
    {
        tracing::debug!(%error, "the threads for passwords keep their priority");
    }
}

fn next(waiting: &Mutex<Receiver<Job>>) -> Option<Job> {
    waiting.lock().unwrap_or_else(PoisonError::into_inner).recv().ok()
}
