//! The gRPC methods of the Admin service. `Operate` reaches the operations of the API. The others are released, and
//! their wire form is frozen: each is an adapter that calls a function of [`AdminService`].

mod admission;
mod browsing;
mod devices;
mod things;

use std::sync::Arc;

use axum::http::request::Parts;
use futures::{StreamExt as _, TryStreamExt as _};
use heronry_broker::shard::Listed;
use heronry_cluster::bans::Until;
use heronry_node_config as config;
use heronry_node_control::BanChange;
use heronry_proto::admin::{
    ApiKeyAddReply, ApiKeyAddRequest, ApiKeyListReply, ApiKeyListRequest, ApiKeyRemoveReply, ApiKeyRemoveRequest,
    AuditListReply, AuditListRequest, BackupReply, BackupRequest, BackupSettleReply, BackupSettleRequest,
    BackupShardReply, BackupShardRequest, BanChangeManyReply, BanChangeManyRequest, BanChangeReply, BanChangeRequest,
    BanExportReply, BanListReply, BanListRequest, BannedNetwork, ClusterCancelSplitRequest, ClusterDrainReply,
    ClusterDrainRequest, ClusterEvictReply, ClusterEvictRequest, ClusterInitReply, ClusterInitRequest,
    ClusterRebalanceReply, ClusterRebalanceRequest, ClusterSettingsReply, ClusterSettingsRequest, ClusterSplitRequest,
    ClusterStatusReply, ClusterStatusRequest, ClusterUpgradeReply, ClusterUpgradeRequest, ConfigurationReply,
    ConfigurationRequest, ConsoleLinkReply, ConsoleLinkRequest, Device, DeviceSearchReply, DeviceSearchRequest,
    DeviceShowRequest, Domain, DomainChangeRequest, DomainListReply, DomainListRequest, DomainRemoveReply,
    DomainRemoveRequest, ListedUser, LogFilterReply, LogFilterRequest, PolicyApplyReply, PolicyApplyRequest,
    PolicyDryRunReply, PolicyDryRunRequest, PolicyExplainReply, PolicyExplainRequest, PolicyShowReply,
    PolicyShowRequest, PubsubListReply, PubsubListRequest, PubsubQueryReply, PubsubQueryRequest,
    PubsubSubscribersReply, PubsubSubscribersRequest, RestoreAdvanceReply, RestoreAdvanceRequest, RestoreBeginReply,
    RestoreBeginRequest, RestoreRowsReply, RestoreRowsRequest, RetainedImportReply, RetainedImportRequest,
    SendMessageReply, SendMessageRequest, SessionEndReply, SessionEndRequest, SessionListReply, SessionListRequest,
    Sharding, StatusReply, StatusRequest, StopReply, StopRequest, TraceReply, TraceRequest, UserAddReply,
    UserAddRequest, UserCountReply, UserDeleteReply, UserDeleteRequest, UserDisableReply, UserDisableRequest,
    UserExportReply, UserImportReply, UserImportRequest, UserListReply, UserListRequest, UserMessagesReply,
    UserMessagesRequest, UserPasswdReply, UserPasswdRequest, UserRevokeRequest, UserSetReply, UserSetRequest,
    UserShowRequest, UserTokensReply, UserTokensRequest, WhyNotReply, WhyNotRequest, admin_server,
};
use heronry_proto::admin::{ApplyReply, ApplyRequest, SinkRelayReply, SinkRelayRequest, StreamJson, StreamReadReply};
use heronry_proto::admin::{OperateReply, OperateRequest, TrustReply, TrustRequest};
use heronry_proto::browse;
use heronry_proto::federation;
use heronry_proto::keys::{KeyCommand, KeyList};
use tonic::{Request, Response, Status, Streaming, async_trait};

pub(super) use self::admission::router;
use super::{
    accounts::listed,
    api::Api,
    bans, metrics,
    service::{AdminService, Replies},
    sessions::{Ending, NewMessage},
    stored_messages::StoredMessages,
};

/// The result of a call.
type Answer<T> = Result<Response<T>, Status>;

#[async_trait]
impl admin_server::Admin for AdminService {
    type OperateStream = Replies<OperateReply>;

    async fn operate(&self, request: Request<OperateRequest>) -> Answer<Self::OperateStream> {
        let (api, head): (Arc<Api>, Parts) = (attached(&request)?, attached(&request)?);
        api.operate(head, request.into_inner()).await.map(Response::new)
    }

    async fn status(&self, _: Request<StatusRequest>) -> Answer<StatusReply> {
        Ok(Response::new(self.node_status().await))
    }

    async fn user_add(&self, request: Request<UserAddRequest>) -> Answer<UserAddReply> {
        self.add_account(request.into_inner()).await.map(Response::new)
    }

    async fn user_show(&self, request: Request<UserShowRequest>) -> Answer<ListedUser> {
        Ok(Response::new(listed(
            self.listed_account(&request.get_ref().jid).await?,
        )))
    }

    async fn user_set(&self, request: Request<UserSetRequest>) -> Answer<UserSetReply> {
        self.set_identity(request.into_inner()).await.map(Response::new)
    }

    type UserListStream = Replies<UserListReply>;

    async fn user_list(&self, request: Request<UserListRequest>) -> Answer<Self::UserListStream> {
        let reply = |accounts: Vec<Listed>| UserListReply {
            users: accounts.into_iter().map(listed).collect(),
        };
        let pages = self.user_pages(request.into_inner());
        Ok(Response::new(pages.map_ok(reply).boxed()))
    }

    async fn user_count(&self, request: Request<UserListRequest>) -> Answer<UserCountReply> {
        self.count_accounts(request.into_inner()).await.map(Response::new)
    }

    type UserExportStream = Replies<UserExportReply>;

    async fn user_export(&self, request: Request<UserListRequest>) -> Answer<Self::UserExportStream> {
        Ok(Response::new(self.export_accounts(request.into_inner())))
    }

    async fn user_delete(&self, request: Request<UserDeleteRequest>) -> Answer<UserDeleteReply> {
        self.delete_account(request.into_inner()).await.map(Response::new)
    }

    async fn user_passwd(&self, request: Request<UserPasswdRequest>) -> Answer<UserPasswdReply> {
        self.set_password(request.into_inner()).await.map(Response::new)
    }

    async fn user_disable(&self, request: Request<UserDisableRequest>) -> Answer<UserDisableReply> {
        self.disable_account(request.into_inner()).await.map(Response::new)
    }

    async fn user_tokens(&self, request: Request<UserTokensRequest>) -> Answer<UserTokensReply> {
        self.account_tokens(request.into_inner()).await.map(Response::new)
    }

    async fn user_revoke(&self, request: Request<UserRevokeRequest>) -> Answer<UserTokensReply> {
        self.revoke_tokens(request.into_inner()).await.map(Response::new)
    }

    async fn registration_keys(&self, request: Request<KeyCommand>) -> Answer<KeyList> {
        self.execute_key_command(request.into_inner()).await.map(Response::new)
    }

    async fn domain_change(&self, request: Request<DomainChangeRequest>) -> Answer<Domain> {
        self.change_domain(request.into_inner()).await.map(Response::new)
    }

    async fn domain_list(&self, _: Request<DomainListRequest>) -> Answer<DomainListReply> {
        let domains = self.list_domains().await?;
        Ok(Response::new(DomainListReply { domains }))
    }

    async fn domain_remove(&self, request: Request<DomainRemoveRequest>) -> Answer<DomainRemoveReply> {
        self.remove_domain(&request.into_inner().name).await.map(Response::new)
    }

    async fn apply(&self, request: Request<ApplyRequest>) -> Answer<ApplyReply> {
        Ok(Response::new(self.apply_file(request.get_ref()).await?.into()))
    }

    async fn apply_diff(&self, request: Request<ApplyRequest>) -> Answer<ApplyReply> {
        Ok(Response::new(self.diff_file(request.get_ref()).await?.into()))
    }

    async fn stream_call(&self, request: Request<StreamJson>) -> Answer<StreamJson> {
        self.answer_stream_call(request.into_inner()).await.map(Response::new)
    }

    type StreamReadStream = Replies<StreamReadReply>;

    async fn stream_read(&self, request: Request<StreamJson>) -> Answer<Self::StreamReadStream> {
        self.record_replies(request.into_inner()).await.map(Response::new)
    }

    async fn policy_apply(&self, request: Request<PolicyApplyRequest>) -> Answer<PolicyApplyReply> {
        self.apply_policy(request.into_inner()).await.map(Response::new)
    }

    async fn policy_show(&self, request: Request<PolicyShowRequest>) -> Answer<PolicyShowReply> {
        self.show_policy(&request.into_inner().domain).await.map(Response::new)
    }

    async fn policy_explain(&self, request: Request<PolicyExplainRequest>) -> Answer<PolicyExplainReply> {
        self.explain_rules(request.into_inner()).await.map(Response::new)
    }

    type PolicyDryRunStream = Replies<PolicyDryRunReply>;

    async fn policy_dry_run(&self, request: Request<PolicyDryRunRequest>) -> Answer<Self::PolicyDryRunStream> {
        self.try_rules(request.into_inner()).await.map(Response::new)
    }

    async fn user_messages(&self, request: Request<UserMessagesRequest>) -> Answer<UserMessagesReply> {
        let UserMessagesRequest { jid, drop } = request.into_inner();
        let StoredMessages { messages, bytes, lost } = self.stored_messages(&jid, drop).await?;
        Ok(Response::new(UserMessagesReply { messages, bytes, lost }))
    }

    type SessionListStream = Replies<SessionListReply>;

    async fn session_list(&self, request: Request<SessionListRequest>) -> Answer<Self::SessionListStream> {
        let SessionListRequest { jid, details } = request.into_inner();
        let at = match jid.is_empty() {
            true => None,
            false => Some(self.address(&jid).await?),
        };
        let admin = self.clone();
        let pages = self.session_pages(at).and_then(move |sessions| {
            let admin = admin.clone();
            async move {
                let sessions = admin.described(sessions, details).await?;
                Ok(SessionListReply { sessions })
            }
        });
        Ok(Response::new(Box::pin(pages)))
    }

    async fn session_end(&self, request: Request<SessionEndRequest>) -> Answer<SessionEndReply> {
        let jid = request.into_inner().jid;
        let sessions = self.end_sessions(Ending { jid }).await?.ended;
        Ok(Response::new(SessionEndReply { sessions }))
    }

    async fn device_search(&self, request: Request<DeviceSearchRequest>) -> Answer<DeviceSearchReply> {
        let page = self.search_devices(request.into_inner().into()).await?;
        Ok(Response::new(page.into()))
    }

    async fn device_show(&self, request: Request<DeviceShowRequest>) -> Answer<Device> {
        self.known_device(&request.get_ref().device).await.map(Response::new)
    }

    async fn why_not(&self, request: Request<WhyNotRequest>) -> Answer<WhyNotReply> {
        self.explain_device(request.into_inner().into())
            .await
            .map(Response::new)
    }

    async fn send_message(&self, request: Request<SendMessageRequest>) -> Answer<SendMessageReply> {
        let SendMessageRequest { to, text } = request.into_inner();
        let id = self.send_message(NewMessage { to, text }).await?.id;
        Ok(Response::new(SendMessageReply { id }))
    }

    type PubsubListStream = Replies<PubsubListReply>;

    async fn pubsub_list(&self, request: Request<PubsubListRequest>) -> Answer<Self::PubsubListStream> {
        self.node_pages(&request.get_ref().service).map(Response::new)
    }

    async fn sink_relay(&self, request: Request<SinkRelayRequest>) -> Answer<SinkRelayReply> {
        let relayed = heronry_node_sinks::relay(self.broker(), self.config(), request.into_inner());
        relayed.await.map(Response::new)
    }

    async fn retained_import(&self, request: Request<RetainedImportRequest>) -> Answer<RetainedImportReply> {
        self.import_retained(request.into_inner()).await.map(Response::new)
    }

    async fn pubsub_query(&self, request: Request<PubsubQueryRequest>) -> Answer<PubsubQueryReply> {
        let mut xml = String::new();
        if let Some(content) = self.query_node(request.into_inner()).await? {
            content.write_str(&mut xml, "");
        }
        Ok(Response::new(PubsubQueryReply { xml }))
    }

    type PubsubSubscribersStream = Replies<PubsubSubscribersReply>;

    async fn pubsub_subscribers(
        &self,
        request: Request<PubsubSubscribersRequest>,
    ) -> Answer<Self::PubsubSubscribersStream> {
        self.subscriber_pages(request.get_ref()).map(Response::new)
    }

    type PubsubWatchStream = Replies<browse::WatchReply>;

    async fn pubsub_watch(&self, request: Request<browse::WatchRequest>) -> Answer<Self::PubsubWatchStream> {
        browsing::watch(self, request.into_inner()).await.map(Response::new)
    }

    type ThingListStream = Replies<browse::Things>;

    async fn thing_list(&self, request: Request<browse::SearchRequest>) -> Answer<Self::ThingListStream> {
        Ok(Response::new(browsing::things(self.clone(), request.into_inner())))
    }

    async fn thing_show(&self, request: Request<browse::ThingRequest>) -> Answer<browse::Thing> {
        browsing::one_thing(self, request.into_inner()).await.map(Response::new)
    }

    async fn thing_call(&self, request: Request<browse::ThingJson>) -> Answer<browse::ThingJson> {
        things::call(self, request.into_inner()).await.map(Response::new)
    }

    async fn trust_call(&self, request: Request<TrustRequest>) -> Answer<TrustReply> {
        self.answer_trust_call(request.into_inner()).await.map(Response::new)
    }

    type ThingImportStream = Replies<browse::ThingJson>;

    async fn thing_import(&self, request: Request<browse::ThingFile>) -> Answer<Self::ThingImportStream> {
        things::import(self, request.into_inner()).await.map(Response::new)
    }

    type RoomListStream = Replies<browse::Rooms>;

    async fn room_list(&self, request: Request<browse::SearchRequest>) -> Answer<Self::RoomListStream> {
        Ok(Response::new(browsing::rooms(self.clone(), request.into_inner())))
    }

    async fn room_show(&self, request: Request<browse::RoomRequest>) -> Answer<browse::Room> {
        let room = self.room(&request.get_ref().address).await?;
        Ok(Response::new(browsing::room(room)))
    }

    type RoomOccupantsStream = Replies<browse::Occupants>;

    async fn room_occupants(&self, request: Request<browse::RoomRequest>) -> Answer<Self::RoomOccupantsStream> {
        let address = request.into_inner().address;
        Ok(Response::new(browsing::occupants(self.clone(), address)))
    }

    async fn room_destroy(&self, request: Request<browse::RoomRequest>) -> Answer<browse::Destroyed> {
        let browse::RoomRequest { address, reason } = request.into_inner();
        self.destroy_room(&address, reason).await?;
        Ok(Response::new(browse::Destroyed {}))
    }

    type TraceStream = Replies<TraceReply>;

    async fn trace(&self, request: Request<TraceRequest>) -> Answer<Self::TraceStream> {
        let jid = self.traced_address(&request.get_ref().jid).await?;
        self.trace_steps(jid).map(Response::new)
    }

    async fn configuration(&self, _: Request<ConfigurationRequest>) -> Answer<ConfigurationReply> {
        let keys = config::without_secrets(self.config());
        Ok(Response::new(ConfigurationReply { keys }))
    }

    async fn log_filter(&self, request: Request<LogFilterRequest>) -> Answer<LogFilterReply> {
        self.change_log_filter(request.into_inner()).map(Response::new)
    }

    async fn stop(&self, _: Request<StopRequest>) -> Answer<StopReply> {
        self.stop_process();
        Ok(Response::new(StopReply {}))
    }

    async fn api_key_add(&self, request: Request<ApiKeyAddRequest>) -> Answer<ApiKeyAddReply> {
        self.add_api_key(request.into_inner()).await.map(Response::new)
    }

    async fn api_key_list(&self, request: Request<ApiKeyListRequest>) -> Answer<ApiKeyListReply> {
        let keys = self.list_api_keys(&request.into_inner().domain).await?;
        Ok(Response::new(ApiKeyListReply { keys }))
    }

    async fn api_key_remove(&self, request: Request<ApiKeyRemoveRequest>) -> Answer<ApiKeyRemoveReply> {
        let ApiKeyRemoveRequest { name, domain } = request.into_inner();
        self.remove_api_key(&name, &domain).await?;
        Ok(Response::new(ApiKeyRemoveReply {}))
    }

    async fn console_link(&self, request: Request<ConsoleLinkRequest>) -> Answer<ConsoleLinkReply> {
        let head: Parts = attached(&request)?;
        self.one_time_link(&head).await.map(Response::new)
    }

    async fn audit_list(&self, request: Request<AuditListRequest>) -> Answer<AuditListReply> {
        self.list_audit_entries(request.into_inner()).await.map(Response::new)
    }

    async fn ban_change(&self, request: Request<BanChangeRequest>) -> Answer<BanChangeReply> {
        let BanChangeRequest { network, banned } = request.into_inner();
        let network = bans::network(&network)?;
        let banned = banned.then_some(Until::EVER);
        self.ban(vec![BanChange { network, banned }]).await?;
        Ok(Response::new(BanChangeReply {}))
    }

    async fn ban_change_many(&self, request: Request<BanChangeManyRequest>) -> Answer<BanChangeManyReply> {
        self.change_bans(request.into_inner()).await.map(Response::new)
    }

    async fn ban_list(&self, _: Request<BanListRequest>) -> Answer<BanListReply> {
        let names = |page: Vec<BanChange>| page.iter().map(|ban| ban.network.to_string()).collect::<Vec<_>>();
        let networks = self.ban_pages().map_ok(names).try_concat().await?;
        Ok(Response::new(BanListReply { networks }))
    }

    type BanExportStream = Replies<BanExportReply>;

    async fn ban_export(&self, _: Request<BanListRequest>) -> Answer<Self::BanExportStream> {
        let banned = |ban: BanChange| BannedNetwork {
            network: ban.network.to_string(),
            until: match ban.banned {
                Some(until) if until != Until::EVER => until.0,
                _ => 0,
            },
        };
        let pages = self.ban_pages().map_ok(move |page| BanExportReply {
            networks: page.into_iter().map(banned).collect(),
        });
        Ok(Response::new(pages.boxed()))
    }

    type UserImportStream = Replies<UserImportReply>;

    async fn user_import(&self, request: Request<Streaming<UserImportRequest>>) -> Answer<Self::UserImportStream> {
        Ok(Response::new(self.import_accounts(request.into_inner().boxed())))
    }

    async fn federation_status(&self, _: Request<federation::StatusRequest>) -> Answer<federation::StatusReply> {
        self.federation_pairs().await.map(Response::new)
    }

    async fn federation_test(&self, request: Request<federation::Pair>) -> Answer<federation::TestReply> {
        self.test_federation(request.into_inner()).await.map(Response::new)
    }

    async fn backup(&self, _: Request<BackupRequest>) -> Answer<BackupReply> {
        self.audit("backup", "*");
        Ok(Response::new(self.broker().backup().await?))
    }

    async fn backup_settle(&self, _: Request<BackupSettleRequest>) -> Answer<BackupSettleReply> {
        self.settle().await.map(|()| Response::new(BackupSettleReply {}))
    }

    type BackupShardStream = Replies<BackupShardReply>;

    async fn backup_shard(&self, request: Request<BackupShardRequest>) -> Answer<Self::BackupShardStream> {
        let BackupShardRequest { shard, shards } = request.into_inner();
        let shard = u16::try_from(shard).map_err(|_| Status::invalid_argument(format!("there is no shard {shard}")))?;
        let chunks = self.broker().backup_shard(shard).await;
        match self.shards().map(u32::from) {
            Ok(now) if shards != 0 && now > shards => {
                return Err(Status::aborted(
                    "the shards have been split during the backup: make it again",
                ));
            }
            Ok(now) if now < shards => return Err(Status::unavailable("this node has not heard of the split yet")),
            _ => {}
        }
        let chunks = chunks?;
        let replies = chunks.map_ok(|chunk| {
            metrics::backed_up(chunk.len());
            BackupShardReply { chunks: vec![chunk] }
        });
        Ok(Response::new(replies.err_into().boxed()))
    }

    async fn restore_begin(&self, request: Request<RestoreBeginRequest>) -> Answer<RestoreBeginReply> {
        self.audit("restore", "*");
        let phase = self.broker().restore_begin(request.into_inner()).await?;
        Ok(Response::new(RestoreBeginReply { phase: phase.into() }))
    }

    async fn restore_rows(&self, request: Request<RestoreRowsRequest>) -> Answer<RestoreRowsReply> {
        let request = request.into_inner();
        let rows = request.rows.len();
        self.broker().restore_rows(request).await?;
        metrics::restored(rows);
        Ok(Response::new(RestoreRowsReply {}))
    }

    async fn restore_advance(&self, request: Request<RestoreAdvanceRequest>) -> Answer<RestoreAdvanceReply> {
        self.broker().restore_advance(request.into_inner()).await?;
        Ok(Response::new(RestoreAdvanceReply {}))
    }

    async fn cluster_status(&self, _: Request<ClusterStatusRequest>) -> Answer<ClusterStatusReply> {
        Ok(Response::new(self.broker().cluster_status().await?))
    }

    async fn cluster_init(&self, request: Request<ClusterInitRequest>) -> Answer<ClusterInitReply> {
        let force = request.into_inner().force;
        Ok(Response::new(self.init_cluster(force).await?))
    }

    async fn cluster_drain(&self, request: Request<ClusterDrainRequest>) -> Answer<ClusterDrainReply> {
        let node = request.into_inner().node;
        Ok(Response::new(self.drain_node(node).await?))
    }

    async fn cluster_cancel_drain(&self, request: Request<ClusterDrainRequest>) -> Answer<ClusterDrainReply> {
        let node = request.into_inner().node;
        Ok(Response::new(self.cancel_drain(node).await?))
    }

    async fn cluster_evict(&self, request: Request<ClusterEvictRequest>) -> Answer<ClusterEvictReply> {
        let ClusterEvictRequest { node, force } = request.into_inner();
        Ok(Response::new(self.evict_node(node, force).await?))
    }

    async fn cluster_upgrade(&self, _: Request<ClusterUpgradeRequest>) -> Answer<ClusterUpgradeReply> {
        Ok(Response::new(self.upgrade_cluster().await?))
    }

    async fn cluster_settings(&self, request: Request<ClusterSettingsRequest>) -> Answer<ClusterSettingsReply> {
        let ClusterSettingsRequest { name, value } = request.into_inner();
        let change = (!name.is_empty()).then_some((name, value));
        let settings = self.settings_after(change).await?;
        Ok(Response::new(ClusterSettingsReply { settings }))
    }

    async fn cluster_split(&self, request: Request<ClusterSplitRequest>) -> Answer<Sharding> {
        Ok(Response::new(self.split_shards(request.into_inner().shards).await?))
    }

    async fn cluster_cancel_split(&self, _: Request<ClusterCancelSplitRequest>) -> Answer<Sharding> {
        Ok(Response::new(self.cancel_split().await?))
    }

    async fn cluster_rebalance(&self, _: Request<ClusterRebalanceRequest>) -> Answer<ClusterRebalanceReply> {
        self.rebalance_cluster().await?;
        Ok(Response::new(ClusterRebalanceReply {}))
    }
}

/// What [`admission`] has attached to a request.
fn attached<T: Clone + Send + Sync + 'static, R>(request: &Request<R>) -> Result<T, Status> {
    let found = request.extensions().get().cloned();
    found.ok_or_else(|| Status::internal("the request has lost its head"))
}
