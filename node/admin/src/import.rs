//! A million accounts: what a stream of requests names is checked, sorted by lane, and committed a batch at a time,
//! many lanes at once. At no time is more in memory than `[limits]` says: the stream is not read while enough is under
//! way.

use std::{mem, sync::Arc, time::Duration};

use futures::{
    StreamExt as _, TryStreamExt as _,
    future::BoxFuture,
    stream::{self, FuturesUnordered},
};
use heronry_broker::{
    identity::IdentityError,
    shard::{Existing, Imported, ImportedAccount, Listed},
};
use heronry_node_control::{BrokerError, DynBroker, UserFilter, patience::patiently_until, patiently};
use heronry_proto::admin::{
    ExistingUsers, ImportedUser, UserImportRefusal, UserImportReply, UserImportRequest, imported_user,
};
use heronry_xmpp::sasl::ScramKeys;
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

/// Accounts of a request whose present keys are looked up at a time.
const LOOKED_UP_AT_ONCE: usize = 32;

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
    mode: Mode,
    lanes: Vec<Lane>,
    clearances: Clearances,
    preparing: FuturesUnordered<BoxFuture<'static, Result<Vec<Prepared>, Status>>>,
    /// Batches under way, `limits.import_batches_max` at most. Full: the stream is not read.
    committing: FuturesUnordered<BoxFuture<'static, Committed>>,
    replies: mpsc::Sender<Result<UserImportReply, Status>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Real,
    DryRun,
    /// A dry run below its feature level. It gets no replies, as from an older program.
    Ignored,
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
            mode: Mode::Real,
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
                            self.begin(&request).await;
                        }
                        match self.mode {
                            Mode::Real => self.prepare(request.users)?,
                            Mode::DryRun => self.prepare(request.dry_run_users)?,
                            Mode::Ignored => {}
                        }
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

    /// Takes from the first request how all are treated. A dry run is audited too, because it compares passwords.
    async fn begin(&mut self, request: &UserImportRequest) {
        self.existing = existing(request);
        if !request.dry_run_users.is_empty() {
            self.mode = match self
                .service
                .broker()
                .user_try_import(Vec::new().into(), self.existing)
                .await
            {
                Err(BrokerError::Refused(_)) => Mode::Ignored,
                _ => Mode::DryRun,
            };
        }
        let act = if self.mode == Mode::Real {
            "import-accounts"
        } else {
            "try-import"
        };
        self.service
            .audit(act, self.service.caller().domain.as_deref().unwrap_or("*"));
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
        self.preparing
            .push(Box::pin(prepared(self.service.clone(), users, self.existing)));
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
        let (service, existing, mode) = (self.service.clone(), self.existing, self.mode);
        self.committing.push(Box::pin(async move {
            let results = write(service.broker(), accounts.into(), existing, mode).await;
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
        if self.mode == Mode::Real {
            metrics::imported(&reply);
        }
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
    mode: Mode,
) -> Result<Vec<Imported>, BrokerError> {
    let until = Instant::now() + UNAVAILABLE_MAX;
    match mode {
        Mode::Real => patiently_until(until, || broker.user_import(Arc::clone(&accounts), existing)).await,
        Mode::DryRun | Mode::Ignored => {
            patiently_until(until, || broker.user_try_import(Arc::clone(&accounts), existing)).await
        }
    }
}

/// Checks the accounts of a request, and derives their keys.
async fn prepared(
    service: AdminService,
    users: Vec<ImportedUser>,
    existing: Existing,
) -> Result<Vec<Prepared>, Status> {
    let compares = existing != Existing::Keep;
    let present = Vec::from_iter(users.iter().map(|user| present_account(&service, user, compares)));
    let present: Vec<_> = stream::iter(present).buffered(LOOKED_UP_AT_ONCE).collect().await;
    let prepared = tokio::task::spawn_blocking(move || {
        let prepare = |(user, present): (ImportedUser, Option<Listed>)| {
            let (number, jid) = (user.number, user.jid.clone());
            let account = account(&service, user, present).map_err(|status| status.message().to_owned());
            Prepared {
                user: User { number, jid },
                account,
            }
        };
        users.into_iter().zip(present).map(prepare).collect()
    });
    let failed = |error| Status::internal(format!("accounts could not be checked: {error}"));
    prepared.await.map_err(failed)
}

/// The account with which a password is compared. If it cannot be read, the password counts as a new one.
async fn present_account(service: &AdminService, user: &ImportedUser, compares: bool) -> Option<Listed> {
    if !compares || !matches!(user.credentials, Some(imported_user::Credentials::Password(_))) {
        return None;
    }
    let (broker, jid) = (service.broker(), service.account(&user.jid).ok()?);
    let cursor = broker.user_cursor(&jid)?;
    // Without this, the rest of a shard would be searched for an account that does not exist.
    patiently(|| broker.user_tokens(jid.clone())).await.ok()?;
    let filter = || UserFilter {
        domain: jid.domain().to_owned(),
        prefix: jid.to_string(),
    };
    let page = patiently(|| broker.user_list(filter(), Some(cursor.clone()), 1))
        .await
        .ok()?;
    page.accounts.into_iter().find(|listed| listed.jid == jid)
}

/// The keys of an account, if it has this spelling and this password. Keys with a new salt would count as another password.
fn same_keys(present: Option<Listed>, name: &str, password: &str) -> Option<Vec<ScramKeys>> {
    let Listed { keys, .. } = present.filter(|present| present.identity.name == name)?;
    keys.first()?
        .verify(&credentials::password(password).ok()?)
        .then_some(keys)
}

fn account(service: &AdminService, user: ImportedUser, present: Option<Listed>) -> Result<ImportedAccount, Status> {
    let jid = service.account(&user.jid)?;
    service.require_right_to_enter(&jid)?;
    let name = credentials::spelling(&user.jid, &jid).map_err(Status::invalid_argument)?;
    let keys = |credentials| service.keys_now(credentials).map(|keys| (keys, None));
    let (keys, old_hash) = match user.credentials {
        Some(imported_user::Credentials::Password(password)) => match same_keys(present, &name, &password) {
            Some(same) => (same, None),
            None => keys(Some(Credentials::Password(password)))?,
        },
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
