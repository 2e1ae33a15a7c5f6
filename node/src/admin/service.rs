//! The Admin service: requests are checked here, then asked of the broker.

use std::{
    pin::Pin,
    sync::Arc,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use heronry_broker::shard::{HeldToken, Inspect, Listed};
use heronry_proto::admin::{
    BackupReply, BackupRequest, BackupSettleReply, BackupSettleRequest, BackupShardReply, BackupShardRequest,
    BanChangeManyReply, BanChangeManyRequest, BanChangeReply, BanChangeRequest, BanExportReply, BanListReply,
    BanListRequest, BannedNetwork, ClusterDrainReply, ClusterDrainRequest, ClusterEvictReply, ClusterEvictRequest,
    ClusterInitReply, ClusterInitRequest, ClusterRebalanceReply, ClusterRebalanceRequest, ClusterSettingsReply,
    ClusterSettingsRequest, ClusterStatusReply, ClusterStatusRequest, ClusterUpgradeReply, ClusterUpgradeRequest,
    ConfigurationReply, ConfigurationRequest, ExportedUser, Health, HeldToken as WireToken, ListedUser, LogFilterReply,
    LogFilterRequest, PubsubListReply, PubsubListRequest, PubsubQueryReply, PubsubQueryRequest, PubsubSubscribersReply,
    PubsubSubscribersRequest, RestoreAdvanceReply, RestoreAdvanceRequest, RestoreBeginReply, RestoreBeginRequest,
    RestoreRowsReply, RestoreRowsRequest, ScramHash as WireHash, ScramKeySet, ScramKeys as WireKeys, SendMessageReply,
    SendMessageRequest, SessionEndReply, SessionEndRequest, SessionListReply, SessionListRequest, StatusReply,
    StatusRequest, StopReply, StopRequest, TraceReply, TraceRequest, UserAddReply, UserAddRequest, UserCountReply,
    UserDeleteReply, UserDeleteRequest, UserDisableReply, UserDisableRequest, UserExportReply, UserImportReply,
    UserImportRequest, UserListReply, UserListRequest, UserMessagesReply, UserMessagesRequest, UserPasswdReply,
    UserPasswdRequest, UserRevokeRequest, UserTokensReply, UserTokensRequest, admin_server, user_add_request,
    user_passwd_request,
};
use heronry_proto::federation;
use heronry_proto::keys::{KeyCommand, KeyList};
use heronry_xmpp::{
    jid::BareJid,
    sasl::{Password, ScramHash, ScramKeys},
};
use tokio::sync::{Semaphore, SemaphorePermit, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming, async_trait};

use super::{
    BanChange, Broker, BrokerError, Cursor, NoNetwork, Until, UserFilter, credentials,
    import::{Import, ImportLimits},
    metrics,
};
use crate::{
    config::{self, Config},
    telemetry::{self, OPERATOR, audit},
};

/// Accounts asked of the broker at a time.
const PAGE: usize = 256;

/// Sessions that are ended at the same time, and so share commits.
const ENDED_AT_ONCE: usize = 64;

/// Networks that one request bans, at most.
const BANS_AT_ONCE_MAX: usize = 8192;

/// How long the node goes on after it was told to stop, so that the answer reaches whoever has said so.
const STOP_AFTER: Duration = Duration::from_millis(100);

/// Replies of an import that wait for its caller.
const REPLIES_WAITING: usize = 16;

/// The service; clones share everything.
pub(super) struct AdminService<B>(Arc<Inner<B>>);

struct Inner<B> {
    broker: Arc<B>,
    config: Config,
    hashes: Vec<ScramHash>,
    registration: crate::config::Registration,
    started: Instant,
    /// Deriving keys costs a core some 20 ms: two at a time, the rest wait.
    derivations: Semaphore,
    import_limits: ImportLimits,
    /// One import at a time; the next waits.
    imports: Semaphore,
}

/// What a request says an account logs in with.
pub(super) enum Credentials {
    Password(String),
    Keys(ScramKeySet),
}

impl<B> Clone for AdminService<B> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<B: Broker> AdminService<B> {
    pub(super) fn new(config: &Config, broker: Arc<B>) -> Self {
        Self(Arc::new(Inner {
            broker,
            config: config.clone(),
            hashes: config.auth.scram_hashes(),
            registration: config.registration.clone(),
            started: Instant::now(),
            derivations: Semaphore::new(2),
            import_limits: ImportLimits {
                batch_bytes: config.limits.import_batch_bytes,
                batches_max: usize::from(config.limits.import_batches_max),
            },
            imports: Semaphore::new(1),
        }))
    }

    pub(super) fn config(&self) -> &Config {
        &self.0.config
    }

    pub(super) fn broker(&self) -> &B {
        &self.0.broker
    }

    /// The bare JID of an account in one of our domains. When there is only one, a name is enough.
    pub(super) fn account(&self, text: &str) -> Result<BareJid, Status> {
        let domains = &self.0.config.domains;
        let is_name = self.is_name(text);
        let account = match &domains[..] {
            [domain] if is_name => credentials::address(&format!("{text}@{domain}")),
            several if is_name => {
                let accounts: Vec<_> = several.iter().map(|domain| format!("{text}@{domain}")).collect();
                Err(format!("{text:?} has no domain: write {}", accounts.join(" or ")))
            }
            _ => credentials::address(text),
        };
        let account = account.map_err(Status::invalid_argument)?;
        credentials::served(&account, domains).map_err(Status::invalid_argument)?;
        Ok(account)
    }

    /// Whether a text can only be a localpart.
    pub(super) fn is_name(&self, text: &str) -> bool {
        let is_domain = |domain: &String| domain.eq_ignore_ascii_case(text);
        !text.is_empty() && !text.contains(['@', '/', '.', ':']) && !self.0.config.domains.iter().any(is_domain)
    }

    async fn keys(&self, credentials: Option<Credentials>) -> Result<Vec<ScramKeys>, Status> {
        match credentials {
            Some(Credentials::Password(password)) => self.derive(&password).await,
            Some(Credentials::Keys(set)) => credentials::keys(set).map_err(Status::invalid_argument),
            None => Err(Status::invalid_argument("a password or keys are needed")),
        }
    }

    /// As [`Self::keys`], on a thread that may be busy for as long as deriving takes.
    pub(super) fn keys_now(&self, credentials: Option<Credentials>) -> Result<Vec<ScramKeys>, Status> {
        match credentials {
            Some(Credentials::Password(password)) => derive(&self.0.hashes, &prepared(&password)?),
            Some(Credentials::Keys(set)) => credentials::keys(set).map_err(Status::invalid_argument),
            None => Err(Status::invalid_argument("a password or keys are needed")),
        }
    }

    /// Keys for every enabled SCRAM hash.
    async fn derive(&self, password: &str) -> Result<Vec<ScramKeys>, Status> {
        let password = prepared(password)?;
        let _permit = self
            .0
            .derivations
            .acquire()
            .await
            .map_err(|_| Status::unavailable("the broker is stopping"))?;
        let hashes = self.0.hashes.clone();
        let derived = tokio::task::spawn_blocking(move || derive(&hashes, &password)).await;
        derived.unwrap_or_else(|error| Err(Status::internal(format!("keys were not derived: {error}"))))
    }

    /// Bans networks, or ends that, and notes it.
    async fn ban(&self, changes: Vec<BanChange>) -> Result<(), Status> {
        let Some(first) = changes.first() else {
            return Ok(());
        };
        let act = if first.banned.is_some() {
            "ban-address"
        } else {
            "unban-address"
        };
        let subject = match changes.len() {
            1 => first.network.to_string(),
            count => format!("{} and {} more", first.network, count - 1),
        };
        audit(OPERATOR, act, &subject);
        self.broker().ban(changes).await.map_err(status)
    }

    /// The networks that are banned; a page is asked for when the one before has been sent.
    fn ban_pages(&self) -> impl Stream<Item = Result<Vec<BanChange>, Status>> + Send + 'static {
        let broker = Arc::clone(&self.0.broker);
        stream::try_unfold(Some(None), move |after| {
            let broker = Arc::clone(&broker);
            async move {
                let Some(after) = after else { return Ok(None) };
                let (bans, more) = broker.banned(after).await.map_err(status)?;
                let next = bans.last().filter(|_| more).map(|ban| Some(ban.network));
                Ok(Some((bans, next)))
            }
        })
    }

    /// Waits until no other import is under way.
    pub(super) async fn import_turn(&self) -> Option<SemaphorePermit<'_>> {
        // It is never closed.
        self.0.imports.acquire().await.ok()
    }

    /// Accounts, a page at a time; a page is asked for when the one before has been sent.
    fn pages<T: Send + 'static>(
        &self,
        request: UserListRequest,
        reply: impl Fn(Vec<Listed>) -> T + Copy + Send + 'static,
    ) -> Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>> {
        let broker = Arc::clone(&self.0.broker);
        let filter = filter(request);
        Box::pin(stream::try_unfold(Some(None::<Cursor>), move |position| {
            let (broker, filter) = (Arc::clone(&broker), filter.clone());
            async move {
                let Some(after) = position else {
                    return Ok::<_, Status>(None);
                };
                let page = broker.user_list(filter, after, PAGE).await.map_err(status)?;
                Ok(Some((reply(page.accounts), page.next.map(Some))))
            }
        }))
    }
}

fn filter(request: UserListRequest) -> UserFilter {
    let UserListRequest { domain, prefix } = request;
    // Addresses are stored in lower case (RFC 7622 §3.2.2, §3.3.2).
    UserFilter {
        domain: domain.to_lowercase(),
        prefix: prefix.to_lowercase(),
    }
}

fn listed(account: Listed) -> ListedUser {
    ListedUser {
        jid: account.jid.as_str().to_owned(),
        created: account.created.0,
        hashes: account.keys.iter().map(|keys| wire_hash(keys.hash()).into()).collect(),
    }
}

fn exported(account: &Listed) -> ExportedUser {
    let keys = account.keys.iter().map(|keys| WireKeys {
        hash: wire_hash(keys.hash()).into(),
        iterations: keys.iterations(),
        salt: keys.salt().to_vec().into(),
        stored_key: keys.stored_key().to_vec().into(),
        server_key: keys.server_key().to_vec().into(),
    });
    ExportedUser {
        jid: account.jid.as_str().to_owned(),
        keys: Some(ScramKeySet { keys: keys.collect() }),
    }
}

fn wire_hash(hash: ScramHash) -> WireHash {
    match hash {
        ScramHash::Sha1 => WireHash::Sha1,
        ScramHash::Sha256 => WireHash::Sha256,
        ScramHash::Sha512 => WireHash::Sha512,
    }
}

fn prepared(password: &str) -> Result<Password, Status> {
    credentials::password(password).map_err(Status::invalid_argument)
}

/// Keys for each of these hashes.
fn derive(hashes: &[ScramHash], password: &Password) -> Result<Vec<ScramKeys>, Status> {
    let mut failure = None;
    let mut random = |bytes: &mut [u8]| failure = getrandom::fill(bytes).err().or_else(|| failure.take());
    let keys = hashes
        .iter()
        .map(|hash| ScramKeys::generate(*hash, password, &mut random))
        .collect();
    match failure {
        None => Ok(keys),
        Some(error) => Err(Status::internal(format!("the system gives no random bytes: {error}"))),
    }
}

fn told(tokens: &[HeldToken]) -> UserTokensReply {
    let told = |token: &HeldToken| WireToken {
        client: token.client.to_string(),
        binding: token.binding.clone(),
        expires: token.expires.0,
        used: token.used,
    };
    UserTokensReply {
        tokens: tokens.iter().map(told).collect(),
    }
}

pub(super) fn status(error: BrokerError) -> Status {
    let sentence = error.to_string();
    match error {
        BrokerError::AlreadyExists(_) => Status::already_exists(sentence),
        BrokerError::NotFound(_) => Status::not_found(sentence),
        BrokerError::NoNode(_) => Status::invalid_argument(sentence),
        BrokerError::Refused(_) => Status::failed_precondition(sentence),
        BrokerError::Unavailable(_) => Status::unavailable(sentence),
        BrokerError::Failed(_) => Status::internal(sentence),
    }
}

#[async_trait]
impl<B: Broker> admin_server::Admin for AdminService<B> {
    async fn status(&self, _: Request<StatusRequest>) -> Result<Response<StatusReply>, Status> {
        let status = self.broker().status().await;
        let health = if status.problems.is_empty() {
            Health::Healthy
        } else {
            Health::Degraded
        };
        Ok(Response::new(StatusReply {
            node_id: status.node_id,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            roles: self.0.config.roles.iter().map(|role| role.name().to_owned()).collect(),
            domains: self.0.config.domains.clone(),
            uptime_seconds: self.0.started.elapsed().as_secs(),
            health: health.into(),
            problems: status.problems,
            shards: status.shards,
            totals: Some(status.totals),
            fanout: Some(status.fanout),
            resources: Some(status.resources),
        }))
    }

    async fn user_add(&self, request: Request<UserAddRequest>) -> Result<Response<UserAddReply>, Status> {
        let request = request.into_inner();
        let account = self.account(&request.jid)?;
        let credentials = request.credentials.map(|credentials| match credentials {
            user_add_request::Credentials::Password(password) => Credentials::Password(password),
            user_add_request::Credentials::Keys(keys) => Credentials::Keys(keys),
        });
        let keys = self.keys(credentials).await?;
        audit(OPERATOR, "add-account", account.as_str());
        let jid = account.as_str().to_owned();
        self.broker().user_add(account, keys).await.map_err(status)?;
        Ok(Response::new(UserAddReply { jid }))
    }

    type UserListStream = Pin<Box<dyn Stream<Item = Result<UserListReply, Status>> + Send>>;

    async fn user_list(&self, request: Request<UserListRequest>) -> Result<Response<Self::UserListStream>, Status> {
        let reply = |accounts: Vec<Listed>| UserListReply {
            users: accounts.into_iter().map(listed).collect(),
        };
        Ok(Response::new(self.pages(request.into_inner(), reply)))
    }

    async fn user_count(&self, request: Request<UserListRequest>) -> Result<Response<UserCountReply>, Status> {
        let pages = self.pages(request.into_inner(), |accounts| accounts.len() as u64);
        let users = pages.try_fold(0, async |sum, page| Ok(sum + page)).await?;
        Ok(Response::new(UserCountReply { users }))
    }

    type UserExportStream = Pin<Box<dyn Stream<Item = Result<UserExportReply, Status>> + Send>>;

    async fn user_export(&self, request: Request<UserListRequest>) -> Result<Response<Self::UserExportStream>, Status> {
        audit(OPERATOR, "export-accounts", "*");
        let reply = |accounts: Vec<Listed>| UserExportReply {
            users: accounts.iter().map(exported).collect(),
        };
        Ok(Response::new(self.pages(request.into_inner(), reply)))
    }

    async fn user_delete(&self, request: Request<UserDeleteRequest>) -> Result<Response<UserDeleteReply>, Status> {
        let account = self.known_account(&request.into_inner().jid).await?;
        audit(OPERATOR, "delete-account", account.as_str());
        self.broker().user_delete(account).await.map_err(status)?;
        Ok(Response::new(UserDeleteReply {}))
    }

    async fn user_passwd(&self, request: Request<UserPasswdRequest>) -> Result<Response<UserPasswdReply>, Status> {
        let request = request.into_inner();
        let account = self.known_account(&request.jid).await?;
        let credentials = request.credentials.map(|credentials| match credentials {
            user_passwd_request::Credentials::Password(password) => Credentials::Password(password),
            user_passwd_request::Credentials::Keys(keys) => Credentials::Keys(keys),
        });
        let keys = self.keys(credentials).await?;
        audit(OPERATOR, "set-password", account.as_str());
        self.broker().user_passwd(account, keys).await.map_err(status)?;
        Ok(Response::new(UserPasswdReply {}))
    }

    async fn user_disable(&self, request: Request<UserDisableRequest>) -> Result<Response<UserDisableReply>, Status> {
        let UserDisableRequest { jid, disabled } = request.into_inner();
        let account = self.known_account(&jid).await?;
        let act = if disabled { "disable-account" } else { "enable-account" };
        audit(OPERATOR, act, account.as_str());
        self.broker().user_disable(account, disabled).await.map_err(status)?;
        Ok(Response::new(UserDisableReply {}))
    }

    async fn user_tokens(&self, request: Request<UserTokensRequest>) -> Result<Response<UserTokensReply>, Status> {
        let account = self.known_account(&request.into_inner().jid).await?;
        let tokens = self.broker().user_tokens(account).await.map_err(status)?;
        Ok(Response::new(told(&tokens)))
    }

    async fn user_revoke(&self, request: Request<UserRevokeRequest>) -> Result<Response<UserTokensReply>, Status> {
        let UserRevokeRequest { jid, client } = request.into_inner();
        let account = self.known_account(&jid).await?;
        let named = |_| Status::invalid_argument(format!("no client is named `{client}`"));
        let client = (!client.is_empty())
            .then(|| client.parse().map_err(named))
            .transpose()?;
        audit(OPERATOR, "revoke-tokens", account.as_str());
        let tokens = self.broker().user_revoke(account, client).await.map_err(status)?;
        Ok(Response::new(told(&tokens)))
    }

    async fn registration_keys(&self, request: Request<KeyCommand>) -> Result<Response<KeyList>, Status> {
        super::keys::execute(&*self.0.broker, &self.0.registration, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn user_messages(
        &self,
        request: Request<UserMessagesRequest>,
    ) -> Result<Response<UserMessagesReply>, Status> {
        let UserMessagesRequest { jid, drop } = request.into_inner();
        let account = self.known_account(&jid).await?;
        if drop {
            audit(OPERATOR, "drop-messages", account.as_str());
        }
        let (messages, bytes) = self
            .broker()
            .user_messages(account.clone(), drop)
            .await
            .map_err(status)?;
        let found = self
            .inspect_account(account.as_str(), Inspect::Account(account.to_string()))
            .await?;
        let lost = found.unwrap_or_default().lost_by_account;
        Ok(Response::new(UserMessagesReply { messages, bytes, lost }))
    }

    type SessionListStream = Pin<Box<dyn Stream<Item = Result<SessionListReply, Status>> + Send>>;

    async fn session_list(
        &self,
        request: Request<SessionListRequest>,
    ) -> Result<Response<Self::SessionListStream>, Status> {
        let SessionListRequest { jid, details } = request.into_inner();
        let at = match jid.is_empty() {
            true => None,
            false => Some(self.address(&jid).await?),
        };
        let admin = self.clone();
        let pages = self.session_pages(at).and_then(move |sessions| {
            let admin = admin.clone();
            async move {
                Ok(SessionListReply {
                    sessions: admin.described(sessions, details).await?,
                })
            }
        });
        Ok(Response::new(Box::pin(pages)))
    }

    async fn session_end(&self, request: Request<SessionEndRequest>) -> Result<Response<SessionEndReply>, Status> {
        let jid = self.address(&request.into_inner().jid).await?;
        audit(OPERATOR, "end-sessions", jid.as_str());
        let sessions: Vec<_> = self.session_pages(Some(jid.clone())).try_concat().await?;
        let ends = stream::iter(sessions).map(|session| {
            let admin = self.clone();
            async move { admin.broker().session_end(session.full).await.map_err(status) }
        });
        let ends: Vec<bool> = ends.buffer_unordered(ENDED_AT_ONCE).try_collect().await?;
        let ended: u32 = ends.into_iter().map(u32::from).sum();
        match ended {
            0 => Err(Status::not_found(format!("there is no session {jid}"))),
            sessions => Ok(Response::new(SessionEndReply { sessions })),
        }
    }

    async fn send_message(&self, request: Request<SendMessageRequest>) -> Result<Response<SendMessageReply>, Status> {
        let id = self.send(request.into_inner()).await?;
        Ok(Response::new(SendMessageReply { id }))
    }

    type PubsubListStream = stream::BoxStream<'static, Result<PubsubListReply, Status>>;

    async fn pubsub_list(
        &self,
        request: Request<PubsubListRequest>,
    ) -> Result<Response<Self::PubsubListStream>, Status> {
        self.node_pages(&request.get_ref().service).map(Response::new)
    }

    async fn pubsub_query(&self, request: Request<PubsubQueryRequest>) -> Result<Response<PubsubQueryReply>, Status> {
        let mut xml = String::new();
        if let Some(content) = self.query_node(request.into_inner()).await? {
            content.write_str(&mut xml, "");
        }
        Ok(Response::new(PubsubQueryReply { xml }))
    }

    type PubsubSubscribersStream = stream::BoxStream<'static, Result<PubsubSubscribersReply, Status>>;

    async fn pubsub_subscribers(
        &self,
        request: Request<PubsubSubscribersRequest>,
    ) -> Result<Response<Self::PubsubSubscribersStream>, Status> {
        self.subscriber_pages(request.get_ref()).map(Response::new)
    }

    type TraceStream = stream::BoxStream<'static, Result<TraceReply, Status>>;

    async fn trace(&self, request: Request<TraceRequest>) -> Result<Response<Self::TraceStream>, Status> {
        self.trace_steps(self.traced_address(&request.get_ref().jid).await?)
            .map(Response::new)
    }

    async fn configuration(&self, _: Request<ConfigurationRequest>) -> Result<Response<ConfigurationReply>, Status> {
        let keys = config::without_secrets(self.config());
        Ok(Response::new(ConfigurationReply { keys }))
    }

    async fn log_filter(&self, request: Request<LogFilterRequest>) -> Result<Response<LogFilterReply>, Status> {
        if let Some(filter) = request.into_inner().filter {
            telemetry::set_log_filter(&filter).map_err(|error| Status::invalid_argument(error.to_string()))?;
            audit(OPERATOR, "log-filter", &filter);
        }
        let filter = telemetry::log_filter();
        Ok(Response::new(LogFilterReply { filter }))
    }

    async fn stop(&self, _: Request<StopRequest>) -> Result<Response<StopReply>, Status> {
        audit(OPERATOR, "stop", "*");
        tokio::spawn(async {
            // The answer first.
            tokio::time::sleep(STOP_AFTER).await;
            let own = rustix::process::getpid();
            if let Err(error) = rustix::process::kill_process(own, rustix::process::Signal::TERM) {
                tracing::error!(%error, "the process cannot tell itself to stop");
            }
        });
        Ok(Response::new(StopReply {}))
    }

    async fn ban_change(&self, request: Request<BanChangeRequest>) -> Result<Response<BanChangeReply>, Status> {
        let BanChangeRequest { network, banned } = request.into_inner();
        let network = network
            .parse()
            .map_err(|error: NoNetwork| Status::invalid_argument(error.to_string()))?;
        let banned = banned.then_some(Until::EVER);
        self.ban(vec![BanChange { network, banned }]).await?;
        Ok(Response::new(BanChangeReply {}))
    }

    async fn ban_change_many(
        &self,
        request: Request<BanChangeManyRequest>,
    ) -> Result<Response<BanChangeManyReply>, Status> {
        let request = request.into_inner();
        if request.networks.len() > BANS_AT_ONCE_MAX {
            return Err(Status::invalid_argument(format!(
                "a request has {BANS_AT_ONCE_MAX} networks at most"
            )));
        }
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default()
            .as_secs();
        let ends = (request.seconds > 0).then(|| Until(now.saturating_add(request.seconds)));
        let change = |BannedNetwork { network, until }: BannedNetwork| {
            let network = network
                .parse()
                .map_err(|error: NoNetwork| Status::invalid_argument(error.to_string()))?;
            let until = if until > 0 {
                Until(until)
            } else {
                ends.unwrap_or(Until::EVER)
            };
            Ok::<_, Status>(BanChange {
                network,
                banned: request.banned.then_some(until),
            })
        };
        let changes = request.networks.into_iter().map(change).collect::<Result<_, _>>()?;
        self.ban(changes).await?;
        Ok(Response::new(BanChangeManyReply {}))
    }

    async fn ban_list(&self, _: Request<BanListRequest>) -> Result<Response<BanListReply>, Status> {
        let networks = self.ban_pages().try_fold(Vec::new(), async |mut all, page| {
            all.extend(page.into_iter().map(|ban| ban.network.to_string()));
            Ok(all)
        });
        let networks = networks.await?;
        Ok(Response::new(BanListReply { networks }))
    }

    type BanExportStream = Pin<Box<dyn Stream<Item = Result<BanExportReply, Status>> + Send>>;

    async fn ban_export(&self, _: Request<BanListRequest>) -> Result<Response<Self::BanExportStream>, Status> {
        let banned = |ban: BanChange| BannedNetwork {
            network: ban.network.to_string(),
            until: ban
                .banned
                .filter(|until| *until != Until::EVER)
                .map_or(0, |until| until.0),
        };
        let pages = self.ban_pages().map_ok(move |page| BanExportReply {
            networks: page.into_iter().map(banned).collect(),
        });
        Ok(Response::new(pages.boxed()))
    }

    type UserImportStream = ReceiverStream<Result<UserImportReply, Status>>;

    async fn user_import(
        &self,
        request: Request<Streaming<UserImportRequest>>,
    ) -> Result<Response<Self::UserImportStream>, Status> {
        audit(OPERATOR, "import-accounts", "*");
        let (replies, answers) = mpsc::channel(REPLIES_WAITING);
        let import = Import::new(self.clone(), self.0.import_limits, replies);
        tokio::spawn(import.run(request.into_inner()));
        Ok(Response::new(ReceiverStream::new(answers)))
    }

    async fn federation_status(
        &self,
        _: Request<federation::StatusRequest>,
    ) -> Result<Response<federation::StatusReply>, Status> {
        self.broker()
            .federation_status()
            .await
            .map(Response::new)
            .map_err(status)
    }

    async fn federation_test(
        &self,
        request: Request<federation::Pair>,
    ) -> Result<Response<federation::TestReply>, Status> {
        let mut pair = request.into_inner();
        if pair.local.is_empty() {
            pair.local = self.0.config.domains.first().cloned().unwrap_or_default();
        }
        let pair =
            crate::wire::federation::pair(&pair).map_err(|_| Status::invalid_argument("that is not a domain"))?;
        self.broker()
            .federation_test(pair)
            .await
            .map(Response::new)
            .map_err(status)
    }

    async fn backup(&self, _: Request<BackupRequest>) -> Result<Response<BackupReply>, Status> {
        audit(OPERATOR, "backup", "*");
        let reply = self.broker().backup().await.map_err(status)?;
        Ok(Response::new(reply))
    }

    async fn backup_settle(&self, _: Request<BackupSettleRequest>) -> Result<Response<BackupSettleReply>, Status> {
        self.settle().await.map(|()| Response::new(BackupSettleReply {}))
    }

    type BackupShardStream = Pin<Box<dyn Stream<Item = Result<BackupShardReply, Status>> + Send>>;

    async fn backup_shard(
        &self,
        request: Request<BackupShardRequest>,
    ) -> Result<Response<Self::BackupShardStream>, Status> {
        let shard = request.into_inner().shard;
        let shard = u16::try_from(shard).map_err(|_| Status::invalid_argument(format!("there is no shard {shard}")))?;
        let chunks = self.broker().backup_shard(shard).await.map_err(status)?;
        let replies = chunks.map(|chunk| match chunk {
            Ok(chunk) => {
                metrics::backed_up(chunk.len());
                Ok(BackupShardReply { chunks: vec![chunk] })
            }
            Err(error) => Err(status(error)),
        });
        Ok(Response::new(replies.boxed()))
    }

    async fn restore_begin(
        &self,
        request: Request<RestoreBeginRequest>,
    ) -> Result<Response<RestoreBeginReply>, Status> {
        audit(OPERATOR, "restore", "*");
        let phase = self
            .broker()
            .restore_begin(request.into_inner())
            .await
            .map_err(status)?;
        Ok(Response::new(RestoreBeginReply { phase: phase.into() }))
    }

    async fn restore_rows(&self, request: Request<RestoreRowsRequest>) -> Result<Response<RestoreRowsReply>, Status> {
        let request = request.into_inner();
        let rows = request.rows.len();
        self.broker().restore_rows(request).await.map_err(status)?;
        metrics::restored(rows);
        Ok(Response::new(RestoreRowsReply {}))
    }

    async fn restore_advance(
        &self,
        request: Request<RestoreAdvanceRequest>,
    ) -> Result<Response<RestoreAdvanceReply>, Status> {
        self.broker()
            .restore_advance(request.into_inner())
            .await
            .map_err(status)?;
        Ok(Response::new(RestoreAdvanceReply {}))
    }

    async fn cluster_status(&self, _: Request<ClusterStatusRequest>) -> Result<Response<ClusterStatusReply>, Status> {
        let reply = self.broker().cluster_status().await.map_err(status)?;
        Ok(Response::new(reply))
    }

    async fn cluster_init(&self, request: Request<ClusterInitRequest>) -> Result<Response<ClusterInitReply>, Status> {
        let force = request.into_inner().force;
        audit(OPERATOR, "cluster", "init");
        let reply = self.broker().cluster_init(force).await.map_err(status)?;
        Ok(Response::new(reply))
    }

    async fn cluster_drain(
        &self,
        request: Request<ClusterDrainRequest>,
    ) -> Result<Response<ClusterDrainReply>, Status> {
        let node = request.into_inner().node;
        audit(OPERATOR, "cluster", &format!("drain {node}"));
        let reply = self.broker().cluster_drain(node).await.map_err(status)?;
        Ok(Response::new(reply))
    }

    async fn cluster_cancel_drain(
        &self,
        request: Request<ClusterDrainRequest>,
    ) -> Result<Response<ClusterDrainReply>, Status> {
        let node = request.into_inner().node;
        audit(OPERATOR, "cluster", &format!("cancel drain {node}"));
        let reply = self.broker().cluster_cancel_drain(node).await.map_err(status)?;
        Ok(Response::new(reply))
    }

    async fn cluster_evict(
        &self,
        request: Request<ClusterEvictRequest>,
    ) -> Result<Response<ClusterEvictReply>, Status> {
        let ClusterEvictRequest { node, force } = request.into_inner();
        audit(OPERATOR, "cluster", &format!("evict {node}"));
        let reply = self.broker().cluster_evict(node, force).await.map_err(status)?;
        Ok(Response::new(reply))
    }

    async fn cluster_upgrade(
        &self,
        _: Request<ClusterUpgradeRequest>,
    ) -> Result<Response<ClusterUpgradeReply>, Status> {
        audit(OPERATOR, "cluster", "upgrade");
        let reply = self.broker().cluster_upgrade().await.map_err(status)?;
        Ok(Response::new(reply))
    }

    async fn cluster_settings(
        &self,
        request: Request<ClusterSettingsRequest>,
    ) -> Result<Response<ClusterSettingsReply>, Status> {
        let ClusterSettingsRequest { name, value } = request.into_inner();
        let change = (!name.is_empty()).then_some((name, value));
        if let Some((name, value)) = &change {
            let value = value.as_deref().unwrap_or("its default");
            audit(OPERATOR, "cluster", &format!("set {name} to {value}"));
        }
        let settings = self.broker().cluster_settings(change).await.map_err(status)?;
        Ok(Response::new(ClusterSettingsReply { settings }))
    }

    async fn cluster_rebalance(
        &self,
        _: Request<ClusterRebalanceRequest>,
    ) -> Result<Response<ClusterRebalanceReply>, Status> {
        audit(OPERATOR, "cluster", "rebalance");
        self.broker().cluster_rebalance().await.map_err(status)?;
        Ok(Response::new(ClusterRebalanceReply {}))
    }
}
