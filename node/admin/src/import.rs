//! A million accounts: what a stream of requests names is checked, sorted by lane, and committed a batch at a time,
//! many lanes at once. At no time is more in memory than `[limits]` says: the stream is not read while enough is under
//! way.

use std::{mem, sync::Arc, time::Duration};

use futures::{StreamExt as _, TryFutureExt as _, TryStreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use heronry_broker::{
    identity::IdentityError,
    shard::{Existing, Imported, ImportedAccount},
};
use heronry_node_control::{BrokerError, DynBroker, patience::patiently_until};
use heronry_proto::admin::{
    ExistingUsers, ImportedUser, UserImportRefusal, UserImportReply, UserImportRequest, imported_user,
};
use prost::Message as _;
use tokio::{sync::mpsc, time::Instant};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::{
    Caller,
    clearances::Clearances,
    credentials, metrics,
    service::{AdminService, Credentials, Replies},
};

/// Accounts of one request.
const REQUEST_USERS_MAX: usize = 4096;

/// Requests whose accounts are checked, and keys derived, at a time.
const PREPARED_AT_ONCE: usize = 2;

/// How long a lane may be unavailable before its accounts are refused.
const UNAVAILABLE_MAX: Duration = Duration::from_secs(60);

/// How long a caller may leave its replies unread before the import ends.
const UNREAD_MAX: Duration = Duration::from_secs(120);

/// How long a caller other than the token's holder may send nothing before the import ends.
const SILENT_MAX: Duration = Duration::from_secs(120);

/// Bytes an account counts besides its keys and its address.
const ACCOUNT_BYTES: usize = 64;

/// Replies that wait for their caller. Full: the import waits.
const REPLIES_WAITING: usize = 16;

/// The requests of an import.
type Requests = Replies<UserImportRequest>;

/// One import.
struct Import {
    service: AdminService,
    existing: Existing,
    lanes: Vec<Lane>,
    clearances: Clearances,
    preparing: FuturesUnordered<BoxFuture<'static, Result<Vec<Prepared>, Status>>>,
    /// Batches under way, `limits.import_batches_max` at most. Full: the stream is not read.
    committing: FuturesUnordered<BoxFuture<'static, Committed>>,
    replies: mpsc::Sender<Result<UserImportReply, Status>>,
}

/// Accounts that wait until they are a batch.
#[derive(Default)]
struct Lane {
    users: Vec<User>,
    accounts: Vec<ImportedAccount>,
    bytes: usize,
}

/// How an account is called in replies.
struct User {
    number: u64,
    jid: String,
}

/// An account that was checked: what is to be written, or why it is refused.
struct Prepared {
    user: User,
    account: Result<ImportedAccount, String>,
}

struct Committed {
    users: Vec<User>,
    results: Result<Vec<Imported>, BrokerError>,
}

impl AdminService {
    /// Begins to import accounts. It ends early when the replies are dropped.
    pub(super) fn import_accounts(&self, requests: Requests) -> Replies<UserImportReply> {
        self.audit("import-accounts", self.caller().domain.as_deref().unwrap_or("*"));
        let (replies, answers) = mpsc::channel(REPLIES_WAITING);
        tokio::spawn(Import::new(self.clone(), replies).run(requests));
        ReceiverStream::new(answers).boxed()
    }
}

impl Import {
    fn new(service: AdminService, replies: mpsc::Sender<Result<UserImportReply, Status>>) -> Self {
        Self {
            service,
            existing: Existing::default(),
            lanes: Vec::new(),
            clearances: Clearances::default(),
            preparing: FuturesUnordered::new(),
            committing: FuturesUnordered::new(),
            replies,
        }
    }

    /// Takes the stream to its end; every account is answered. Ends early when nobody listens any more.
    async fn run(mut self, mut requests: Requests) {
        let service = self.service.clone();
        let turn = service.import_turn().await;
        let taken = self.take_all(&mut requests).await;
        drop(turn);
        if let Err(status) = taken {
            // Whoever asked may have gone.
            let _ = self.replies.send(Err(status)).await;
        }
    }

    async fn take_all(&mut self, requests: &mut Requests) -> Result<(), Status> {
        let (mut first, mut ended) = (true, false);
        // A key that sends nothing must not keep the turn of all imports.
        let has_token = *self.service.caller() == Caller::with_token();
        let patience = if has_token { Duration::MAX } else { SILENT_MAX };
        let silent = |_| Status::deadline_exceeded("the import has ended, because no more accounts were sent");
        loop {
            let next = tokio::time::timeout(patience, requests.try_next());
            tokio::select! {
                Some(committed) = self.committing.next() => self.report(committed).await?,
                Some(prepared) = self.preparing.next() => {
                    for prepared in prepared? {
                        self.sort(prepared).await?;
                    }
                }
                request = next, if !ended && self.preparing.len() < PREPARED_AT_ONCE => match request.map_err(silent)?? {
                    Some(request) => {
                        if mem::take(&mut first) {
                            self.existing = existing(&request);
                        }
                        self.prepare(request.users)?;
                    }
                    None => ended = true,
                },
                // Nothing is left but what is not a full batch.
                else => {
                    for lane in 0..self.lanes.len() {
                        self.commit(lane).await?;
                    }
                    while let Some(committed) = self.committing.next().await {
                        self.report(committed).await?;
                    }
                    return self.warn().await;
                }
            }
        }
    }

    async fn warn(&mut self) -> Result<(), Status> {
        let reply = UserImportReply {
            warnings: self.clearances.warnings(),
            ..UserImportReply::default()
        };
        match reply.warnings.is_empty() {
            true => Ok(()),
            false => self.reply(reply).await,
        }
    }

    fn prepare(&mut self, users: Vec<ImportedUser>) -> Result<(), Status> {
        if users.len() > REQUEST_USERS_MAX {
            return Err(Status::invalid_argument(format!(
                "a request may have {REQUEST_USERS_MAX} accounts, not {}",
                users.len()
            )));
        }
        let service = self.service.clone();
        let prepared = tokio::task::spawn_blocking(move || {
            let prepare = |user: ImportedUser| {
                let (number, jid) = (user.number, user.jid.clone());
                let account = account(&service, user).map_err(|status| status.message().to_owned());
                Prepared {
                    user: User { number, jid },
                    account,
                }
            };
            users.into_iter().map(prepare).collect()
        });
        let failed = |error| Status::internal(format!("accounts could not be checked: {error}"));
        self.preparing.push(Box::pin(prepared.map_err(failed)));
        Ok(())
    }

    async fn sort(&mut self, prepared: Prepared) -> Result<(), Status> {
        let account = match prepared.account {
            Ok(account) => account,
            Err(reason) => {
                let mut reply = UserImportReply::default();
                refuse(&mut reply, prepared.user, reason);
                return self.reply(reply).await;
            }
        };
        let attributes = &account.change.attributes;
        self.clearances.add(&self.service, &account.jid, attributes).await;
        let place = self.service.broker().import_lane(&account.jid);
        if self.lanes.len() <= place {
            self.lanes.resize_with(place + 1, Lane::default);
        }
        let lane = &mut self.lanes[place];
        lane.bytes += size(&account);
        lane.users.push(prepared.user);
        lane.accounts.push(account);
        if lane.bytes >= self.service.config().limits.import_batch_bytes {
            self.commit(place).await?;
        }
        Ok(())
    }

    async fn commit(&mut self, place: usize) -> Result<(), Status> {
        let Lane { users, accounts, .. } = mem::take(&mut self.lanes[place]);
        if accounts.is_empty() {
            return Ok(());
        }
        while self.committing.len() >= usize::from(self.service.config().limits.import_batches_max) {
            if let Some(committed) = self.committing.next().await {
                self.report(committed).await?;
            }
        }
        let (service, existing) = (self.service.clone(), self.existing);
        self.committing.push(Box::pin(async move {
            let results = write(service.broker(), accounts.into(), existing).await;
            Committed { users, results }
        }));
        Ok(())
    }

    async fn report(&mut self, committed: Committed) -> Result<(), Status> {
        let mut reply = UserImportReply::default();
        match committed.results {
            Ok(results) => {
                for (user, result) in committed.users.into_iter().zip(results) {
                    match result {
                        Imported::Created => reply.created += 1,
                        Imported::Replaced => reply.replaced += 1,
                        Imported::Kept => reply.kept += 1,
                        Imported::Exists | Imported::OtherName | Imported::TooMany => {
                            let reason = refusal(result, &user.jid).unwrap_or_default();
                            refuse(&mut reply, user, reason);
                        }
                    }
                }
            }
            Err(error) => {
                for user in committed.users {
                    refuse(&mut reply, user, error.to_string());
                }
            }
        }
        self.reply(reply).await
    }

    async fn reply(&mut self, reply: UserImportReply) -> Result<(), Status> {
        metrics::imported(&reply);
        // A caller that reads nothing must not keep the turn of all imports.
        let unread = |_| Status::deadline_exceeded("the import has ended, because its replies were not read");
        self.replies.send_timeout(Ok(reply), UNREAD_MAX).await.map_err(unread)
    }
}

/// Writes a batch; again, while its lane is unavailable for a moment.
async fn write(
    broker: &dyn DynBroker,
    accounts: Arc<[ImportedAccount]>,
    existing: Existing,
) -> Result<Vec<Imported>, BrokerError> {
    let until = Instant::now() + UNAVAILABLE_MAX;
    patiently_until(until, || broker.user_import(Arc::clone(&accounts), existing)).await
}

fn account(service: &AdminService, user: ImportedUser) -> Result<ImportedAccount, Status> {
    let jid = service.account(&user.jid)?;
    service.require_right_to_enter(&jid)?;
    let name = credentials::spelling(&user.jid, &jid).map_err(Status::invalid_argument)?;
    let keys = |credentials| service.keys_now(credentials).map(|keys| (keys, None));
    let (keys, old_hash) = match user.credentials {
        Some(imported_user::Credentials::Password(password)) => keys(Some(Credentials::Password(password)))?,
        Some(imported_user::Credentials::Keys(set)) => keys(Some(Credentials::Keys(set)))?,
        Some(imported_user::Credentials::Hash(hash)) => (
            Vec::new(),
            Some(credentials::old_hash(&hash).map_err(Status::invalid_argument)?),
        ),
        None if user.identity.is_some() => (Vec::new(), None),
        None => keys(None)?,
    };
    let change = credentials::change(user.identity.unwrap_or_default()).map_err(Status::invalid_argument)?;
    Ok(ImportedAccount {
        jid,
        keys,
        old_hash,
        name,
        change,
        is_disabled: user.disabled,
    })
}

/// Why the account `jid` was refused, if it was.
pub(super) fn refusal(result: Imported, jid: &str) -> Option<String> {
    match result {
        Imported::Created | Imported::Replaced | Imported::Kept => None,
        Imported::Exists => Some(format!("there is an account {jid} already")),
        Imported::OtherName => Some(format!(
            "there is an account {jid} already, in another spelling: names that differ only in letter case or in escapes are one account"
        )),
        Imported::TooMany => Some(IdentityError::TooMany.to_string()),
    }
}

fn existing(request: &UserImportRequest) -> Existing {
    match request.existing() {
        ExistingUsers::Replace | ExistingUsers::Unspecified => Existing::Replace,
        ExistingUsers::Keep => Existing::Keep,
        ExistingUsers::Refuse => Existing::Refuse,
    }
}

fn refuse(reply: &mut UserImportReply, user: User, reason: String) {
    let User { number, jid } = user;
    reply.refusals.push(UserImportRefusal { number, jid, reason });
}

fn size(account: &ImportedAccount) -> usize {
    let keys = account.keys.iter();
    let keys = keys.map(|keys| ACCOUNT_BYTES + keys.salt().len() + keys.stored_key().len() + keys.server_key().len());
    let old_hash = account.old_hash.as_ref().map_or(0, |hash| hash.expose().len());
    let identity = account.name.len() + account.change.encoded_len();
    ACCOUNT_BYTES + 2 * account.jid.as_str().len() + keys.sum::<usize>() + old_hash + identity
}
